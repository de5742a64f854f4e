//! The limits on memory, disk space, single sessions and single requests.

use super::positive;
use crate::reader::Reader;
use crate::report::ConfigError;
use crate::sources::Found;

const MIB: u64 = 1 << 20;

/// An empty server needs about half of this.
const MEMORY_MIB_MIN: u64 = 32;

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
    /// `multiRead.maxOps`
    pub multi_read_ops_max: Option<usize>,
    /// `multiRead.maxResponseBytes`
    pub multi_read_bytes_max: Option<usize>,
}

impl Budgets {
    pub(crate) fn read(r: &mut Reader) -> Result<Budgets, ConfigError> {
        let memory_bytes = r.scaled_size("memoryLimitInMb", MIB)?;
        if memory_bytes.is_some_and(|bytes| (1..MEMORY_MIB_MIN * MIB).contains(&bytes)) {
            let row = r.row("memoryLimitInMb");
            let Found { at, value, .. } = r.sources.find(row).expect("it has a value");
            let text = format!(
                "memoryLimitInMb={value} is too small: give at least {MEMORY_MIB_MIN} (MiB), or 0 \
                 for no limit"
            );
            return Err(ConfigError::Conflict { at, text });
        }

        Ok(Budgets {
            memory_bytes,
            disk_margin_bytes: r.scaled_size("diskMarginInMb", MIB)?,
            session_watches_max: positive(r.int("maxSessionWatches")?),
            session_ephemerals_max: positive(r.int("maxSessionEphemerals")?),
            multi_read_ops_max: positive(r.int("multiRead.maxOps")?),
            multi_read_bytes_max: positive(r.int("multiRead.maxResponseBytes")?),
        })
    }
}
