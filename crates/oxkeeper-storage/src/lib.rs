//! Transaction logs, snapshots and epoch files in ZooKeeper's formats, and recovery from them.
//!
//! File access goes through the [`disk::Disk`] trait, so the same code runs on real files, under
//! fault injection and in the simulator.
//!
//! - Writing: [`persist`] (log and epochs) and [`snapshot`].
//! - Reading: [`recovery::startup`] at start-up, and [`log::LogReader`] for learners.
//! - Lost, replaced and foreign data: [`recovery`].
//! - Maintenance: [`purge`] and [`scrub`].

mod access;
pub mod dir_lock;
pub mod disk;
pub mod epoch_file;
pub mod error;
pub mod fault_disk;
pub mod findings;
pub mod frozen_view;
#[doc(hidden)]
pub mod internal;
pub mod last_synced;
mod legacy;
pub mod log;
pub mod names;
pub mod overlay_disk;
pub mod persist;
pub mod purge;
mod read_only_disk;
pub mod real_disk;
pub mod recovery;
pub mod scrub;
pub mod snapshot;
pub mod space;
mod staged_disk;

pub use dir_lock::DirLock;
pub use disk::{Disk, DiskFile};
pub use error::{StorageError, StorageResult};
pub use names::{Compression, Dirs};
pub use overlay_disk::OverlayDisk;
pub use persist::Persister;
pub use real_disk::RealDisk;
pub use recovery::degraded::recover_member;
/// The released name. It is not deprecated, because that would also warn about imports of the
/// function.
pub use recovery::startup as recover;
pub use recovery::startup::{RecoverOptions, Recovered, recover};

#[doc(hidden)]
#[allow(deprecated)]
pub use legacy::{hole, restore, set_aside, upload, wound};
