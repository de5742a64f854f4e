//! The limits on memory, disk space and single sessions.

use super::{checked, positive};
use crate::ConfigError;
use crate::reader::Reader;

/// An empty server needs about half of this.
const MEMORY_MIB_MIN: i64 = 32;

#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Budgets {
    /// `memoryLimitInMb`, in bytes. `None`: the system's limit applies. 0: there is none.
    pub memory_bytes: Option<u64>,
    /// `diskMarginInMb`, in bytes.
    pub disk_margin_bytes: Option<u64>,
    /// `maxSessionWatches`
    pub session_watches_max: Option<usize>,
    /// `maxSessionEphemerals`
    pub session_ephemerals_max: Option<usize>,
}

impl Budgets {
    pub(crate) fn read(r: &mut Reader) -> Result<Budgets, ConfigError> {
        let bytes = |mib| checked::<u64>(mib) << 20;
        let memory = r.int_opt("memoryLimitInMb")?;
        if let Some(mib @ 1..MEMORY_MIB_MIN) = memory {
            let row = r.row("memoryLimitInMb");
            let at = r.sources.find(row).expect("it has a value").at;
            let text =
                format!("memoryLimitInMb={mib} is too small: give at least {MEMORY_MIB_MIN} (MiB), or 0 for no limit");
            return Err(ConfigError::Conflict { at, text });
        }
        Ok(Budgets {
            memory_bytes: memory.map(bytes),
            disk_margin_bytes: r.int_opt("diskMarginInMb")?.map(bytes),
            session_watches_max: positive(r.int("maxSessionWatches")?),
            session_ephemerals_max: positive(r.int("maxSessionEphemerals")?),
        })
    }
}
