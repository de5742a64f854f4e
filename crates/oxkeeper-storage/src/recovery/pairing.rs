//! Checks that `dataDir` and a separate `dataLogDir` are both mounted, and belong together.

use super::identity::{HISTORY_FILE, HistoryRecord, PAIRING_FILE, has_data, has_logs, read_text, value};
use crate::disk::Disk;
use crate::epoch_file::read_epoch;
use crate::error::{StorageError, StorageResult};
use crate::last_synced::LastSynced;
use crate::names::{CURRENT_EPOCH, Dirs, list_snapshots};
use crate::recover::RecoverOptions;
use oxkeeper_types::Epoch;
use std::io;

/// Fails if one of `dataDir` and `dataLogDir` is not mounted, or belongs to another ensemble. Changes nothing.
pub fn check_pairing(disk: &dyn Disk, dirs: &Dirs, options: &RecoverOptions) -> StorageResult<()> {
    let has_snapshots = disk.is_dir(&dirs.snapshots) && !list_snapshots(disk, &dirs.snapshots)?.is_empty();
    let record = if has_snapshots { HistoryRecord::load(disk, &dirs.snapshots)? } else { None };
    let pairing = if dirs.are_one() { None } else { read_text(disk, &dirs.logs.join(PAIRING_FILE))? };
    let (snapshots, logs) = (dirs.snapshots.display(), dirs.logs.display());
    let problem = match (has_snapshots, has_logs(disk, dirs)?, pairing) {
        (true, false, None) if expects_log_dir(disk, dirs, record.as_ref())? => format!(
            "this server kept its transaction logs in a separate dataLogDir, but {logs} is empty. Mount that volume, or \
             correct dataLogDir. If the logs are lost, `oxkeeper rejoin ZOO_CFG` copies the ensemble's data, and \
             `oxkeeper verify ZOO_CFG` shows how to continue from the snapshot"
        ),
        (false, true, Some(_)) if !disk.exists(&dirs.snapshots.join(HISTORY_FILE)) && !options.trust_empty_snapshot => {
            format!(
                "{logs} holds transaction logs, but {snapshots} is empty. Mount that volume, or correct dataDir. If the \
                 snapshots are lost, `oxkeeper rejoin ZOO_CFG` copies the ensemble's data"
            )
        }
        (true, true, Some(theirs)) if record.is_some_and(|record| is_foreign(&record.pairing(), &theirs)) => format!(
            "the snapshots in {snapshots} and the logs in {logs} belong to different ensembles. Check dataDir, \
             dataLogDir and their mounts"
        ),
        _ => return Ok(()),
    };
    Err(StorageError::io(PAIRING_ACTION, &dirs.snapshots, io::Error::other(problem)))
}

pub(crate) const PAIRING_ACTION: &str = "start from";

/// Whether [`check_pairing`] returned this error.
pub fn is_pairing_error(error: &StorageError) -> bool {
    matches!(error, StorageError::Io { action: PAIRING_ACTION, .. })
}

/// Before the first start of this release, only `.lastSynced` shows that there were logs; or, after ZooKeeper, a member that has
/// had a leader but would start with an empty tree. ZooKeeper creates the log directory at every start.
fn expects_log_dir(disk: &dyn Disk, dirs: &Dirs, record: Option<&HistoryRecord>) -> StorageResult<bool> {
    match record {
        Some(record) => Ok(record.has_log_dir),
        None if dirs.are_one() => Ok(false),
        None => Ok(LastSynced::load(disk, dirs)?.is_some_and(|synced| !synced.logs.is_empty())
            || (!disk.is_dir(&dirs.logs)
                && matches!(read_epoch(disk, &dirs.snapshots, CURRENT_EPOCH), Ok(Some(Epoch(1..))))
                && !has_data(disk, dirs)?)),
    }
}

/// Directories of one cluster may be mixed, because a restore by copying files does that.
fn is_foreign(ours: &str, theirs: &str) -> bool {
    let differs =
        |key| value(ours, key).zip(value(theirs, key)).is_some_and(|(a, b)| a != b && !a.is_empty() && !b.is_empty());
    differs("directory") && differs("cluster")
}
