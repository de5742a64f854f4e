//! Shared with the other Oxkeeper crates, which pin this one's version. Not API.

pub use crate::access::{AccessDenied, check_access};
pub use crate::error::message::fit_advice;
pub use crate::log::position::LogPositions;
pub use crate::recovery::resolve::report::{InvalidRequest, ResolveError, pending_warning};

use crate::dir_lock::DirLock;
use crate::error::StorageResult;
use crate::log::LogReader;
use std::path::Path;

/// Like [`DirLock::take`], but succeeds on a file system without locks, and records that in the
/// result.
pub fn lock_if_supported(dir: &Path) -> StorageResult<DirLock> {
    DirLock::take_if_supported(dir)
}

/// Reads from the file of the transaction that `log` has returned last.
pub fn read_log_at(log: &LogReader, offset: u64, buffer: &mut [u8]) -> std::io::Result<usize> {
    log.read_at(offset, buffer)
}
