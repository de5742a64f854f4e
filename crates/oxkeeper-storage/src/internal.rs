//! Shared with the other Oxkeeper crates, which pin this one's version. Not API.

pub use crate::access::{AccessDenied, check_access};
pub use crate::error::message::fit_advice;
pub use crate::log::large_body::LargeBody;
pub use crate::log::position::LogPositions;
pub use crate::recovery::resolve::report::{InvalidRequest, ResolveError, pending_warning};

use crate::dir_lock::DirLock;
use crate::error::StorageResult;
use crate::log::LogReader;
use crate::log::record::RawRecord;
use std::path::Path;

/// Like [`DirLock::take`], but succeeds on a file system without locks, and records that in the
/// result.
pub fn lock_if_supported(dir: &Path) -> StorageResult<DirLock> {
    DirLock::take_if_supported(dir)
}

/// Like [`LogReader::read_next`], but leaves a body above `bytes_max` in the file. The record then
/// has only its start.
pub fn read_log_within(
    log: &mut LogReader,
    bytes_max: usize,
) -> StorageResult<Option<(RawRecord, Option<LargeBody>)>> {
    log.read_next_within(bytes_max)
}
