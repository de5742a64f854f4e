//! Rolled-back members: their files are consistent, but older than what the member had synced.
//!
//! On one member that is data loss, and the member must not vote. On all of them it is a restore
//! from a backup, and the ensemble must serve. The files look the same in both cases, so
//! `oxkeeper_replica::admission` decides from the statuses of all voters. The decision is stored in
//! a marker file, and the next recovery applies it.

use crate::disk::{Disk, read_all};
use crate::epoch_file::replace_file;
use crate::error::loss::is_bad_medium;
use crate::error::{StorageError, StorageResult};
use crate::log::truncate::remove_if_present;
use crate::names::Dirs;
use crate::recovery::degraded::promised;
use oxkeeper_types::Zxid;
use std::io::ErrorKind;

/// Exists from the decision until the member has synchronised with a leader.
const MARKER: &str = ".restored";

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::legacy::decision::should_resume;

/// What recovery found on a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DataState {
    /// Intact or corrupt. Either may hold transactions that resuming would discard.
    NotRolledBack,
    /// Consistent up to this zxid, or it was until a repair began. Not voting.
    RolledBack(Zxid),
    /// Voting, but with nothing that contradicts a restore: it has already resumed, or it has no
    /// transaction log.
    Resumed,
}

/// Lets the next recovery accept files that end at `last`.
pub fn approve(disk: &dyn Disk, dirs: &Dirs, last: Zxid) -> StorageResult<()> {
    replace_file(
        disk,
        &dirs.snapshots,
        MARKER,
        marker_text(disk, dirs, last)?.as_bytes(),
    )
}

pub(crate) fn is_approved(disk: &dyn Disk, dirs: &Dirs, last: Zxid) -> StorageResult<bool> {
    let path = dirs.snapshots.join(MARKER);
    match read_all(disk, &path) {
        Ok(found) => Ok(found == marker_text(disk, dirs, last)?.as_bytes()),
        Err(error) if error.kind() == ErrorKind::NotFound || is_bad_medium(&error) => Ok(false),
        Err(error) => Err(StorageError::io("read", &path, error)),
    }
}

pub(crate) fn remove_marker(disk: &dyn Disk, dirs: &Dirs) -> StorageResult<()> {
    remove_if_present(disk, &dirs.snapshots, MARKER)
}

pub(crate) fn has_marker(disk: &dyn Disk, dirs: &Dirs) -> bool {
    disk.exists(&dirs.snapshots.join(MARKER))
}

/// The epoch makes a marker that ended up in a backup worthless after the next election.
fn marker_text(disk: &dyn Disk, dirs: &Dirs, last: Zxid) -> StorageResult<String> {
    Ok(format!(
        "acceptedEpoch={}\nlastZxid={:x}\n",
        promised(disk, dirs)?.0,
        last.0
    ))
}
