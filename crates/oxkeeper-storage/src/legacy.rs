//! Released names, kept so that existing programs compile. Nothing in the workspace uses them.

#[doc(hidden)]
#[deprecated(note = "`oxkeeper_replica::admission` decides which history wins")]
pub mod decision;

use crate::fault_disk::FaultDisk;
use crate::last_synced::LastSynced;
use crate::log::LogReader;
use crate::names::SnapshotFile;
use crate::recovery::marker::is_degraded;
use crate::recovery::resolve::{Decision, Outcome, Request};
use crate::recovery::startup::RecoverOptions;
use crate::{Dirs, Disk, StorageResult};
use oxkeeper_types::{Epoch, Millis};
use std::path::Path;
use std::sync::Arc;

#[doc(hidden)]
#[deprecated(note = "use `recovery::gap`")]
pub mod hole {
    pub use crate::recovery::gap::*;
}

#[doc(hidden)]
#[deprecated(note = "use `recovery::rollback`")]
pub mod restore {
    pub use crate::recovery::rollback::*;
}

#[doc(hidden)]
#[deprecated(note = "use `recovery::accept_loss`")]
pub mod set_aside {
    pub use crate::recovery::accept_loss::*;
}

#[doc(hidden)]
#[deprecated(note = "use `recovery::degraded`")]
pub mod wound {
    pub use crate::recovery::degraded::*;
}

#[doc(hidden)]
#[deprecated(note = "use `recovery::restore`")]
pub mod upload {
    pub use crate::recovery::restore::{EPOCH_MAX, PENDING, Pending, Upload};
    use crate::{Dirs, Disk, RecoverOptions, StorageResult};
    use oxkeeper_types::Zxid;

    pub fn install(
        disk: &dyn Disk,
        dirs: &Dirs,
        options: &RecoverOptions,
    ) -> StorageResult<Option<Zxid>> {
        Ok(
            crate::recovery::restore::install(disk, dirs, options.epochs)?
                .map(|installed| installed.zxid),
        )
    }
}

#[doc(hidden)]
#[deprecated(note = "use `DEGRADED_MARKER`")]
pub const WOUNDED: &str = crate::names::DEGRADED_MARKER;

#[doc(hidden)]
#[deprecated(note = "use `CorruptFile`")]
pub type Rotten = crate::scrub::CorruptFile;

#[doc(hidden)]
#[deprecated(note = "use `is_degraded`")]
pub fn is_wounded(disk: &dyn Disk, dirs: &Dirs) -> bool {
    is_degraded(disk, dirs)
}

impl FaultDisk {
    #[doc(hidden)]
    #[deprecated(note = "use `make_unreadable`")]
    pub fn spoil(&self, path: &Path, offset: usize) {
        self.make_unreadable(path, offset);
    }
}

impl LastSynced {
    #[doc(hidden)]
    #[deprecated(note = "use `repair_epochs`")]
    pub fn mend_epochs(
        &self,
        disk: &dyn Disk,
        dirs: &Dirs,
    ) -> StorageResult<Vec<(&'static str, Epoch)>> {
        self.repair_epochs(disk, dirs)
    }
}

impl LogReader {
    #[doc(hidden)]
    #[deprecated(note = "use `with_snapshots`")]
    pub fn beside(self, snapshots: &[SnapshotFile]) -> LogReader {
        self.with_snapshots(snapshots)
    }
}

impl Decision {
    #[doc(hidden)]
    #[deprecated(note = "run `oxkeeper resolve`")]
    pub fn check(
        self,
        disk: Arc<dyn Disk>,
        dirs: &Dirs,
        options: &RecoverOptions,
    ) -> Result<(), String> {
        self.validate(disk, dirs, options)
            .map_err(|error| error.to_string())
    }

    #[doc(hidden)]
    #[deprecated(note = "run `oxkeeper resolve`")]
    pub fn apply(self, disk: Arc<dyn Disk>, dirs: &Dirs, options: &RecoverOptions) -> Outcome {
        self.apply_at(None, disk, dirs, options)
            .map_err(|error| error.to_string())
    }
}

impl Request {
    #[doc(hidden)]
    #[deprecated(note = "run `oxkeeper resolve`")]
    pub fn submit(&self, disk: &dyn Disk, dirs: &Dirs) -> Result<(), String> {
        self.store(disk, dirs).map_err(|error| error.to_string())
    }

    #[doc(hidden)]
    #[deprecated(note = "run `oxkeeper resolve`")]
    pub fn find(disk: &dyn Disk, dirs: &Dirs, now: Millis) -> Option<Result<Request, String>> {
        Some(Request::load(disk, dirs, now)?.map_err(|error| error.to_string()))
    }
}

#[doc(hidden)]
#[deprecated(note = "the fault disk's random numbers are not meant for other programs")]
pub struct Random(pub u64);

#[allow(deprecated)]
impl Random {
    pub fn draw(&mut self) -> u64 {
        oxkeeper_types::history::split_mix(&mut self.0)
    }

    /// A number in `0..n`.
    pub fn below(&mut self, n: usize) -> usize {
        (self.draw() % n.max(1) as u64) as usize
    }
}
