//! Checks that `dataDir` and a separate `dataLogDir` are both mounted, and belong together.

use crate::disk::Disk;
use crate::epoch_file::read_epoch;
use crate::error::{Mismatch, PairingError, StorageError, StorageResult};
use crate::last_synced::LastSynced;
use crate::names::{CURRENT_EPOCH, Dirs, list_snapshots};
use crate::recovery::history_file::{
    HISTORY_FILE, HistoryRecord, PAIRING_FILE, has_data, has_logs, read_text, value,
};
use crate::recovery::startup::RecoverOptions;
use oxkeeper_types::Epoch;
use std::io;

impl Mismatch {
    pub(crate) fn find(
        disk: &dyn Disk,
        dirs: &Dirs,
        options: &RecoverOptions,
    ) -> StorageResult<Option<Mismatch>> {
        let has_snapshots =
            disk.is_dir(&dirs.snapshots) && !list_snapshots(disk, &dirs.snapshots)?.is_empty();
        let record = if has_snapshots {
            HistoryRecord::load(disk, &dirs.snapshots)?
        } else {
            None
        };
        let pairing = if dirs.are_one() {
            None
        } else {
            read_text(disk, &dirs.logs.join(PAIRING_FILE))?
        };

        Ok(match (has_snapshots, has_logs(disk, dirs)?, pairing) {
            (true, false, None) if expects_log_dir(disk, dirs, record.as_ref())? => {
                Some(Mismatch::NoLogs)
            }
            (false, true, Some(_))
                if !disk.exists(&dirs.snapshots.join(HISTORY_FILE))
                    && !options.trust_empty_snapshot =>
            {
                Some(Mismatch::NoSnapshots)
            }
            (true, true, Some(theirs))
                if record.is_some_and(|record| is_foreign(&record.pairing(), &theirs)) =>
            {
                Some(Mismatch::Foreign)
            }
            _ => None,
        })
    }

    pub(crate) fn describe(self, dirs: &Dirs) -> String {
        let snapshots = dirs.snapshots.display();
        let logs = dirs.logs.display();
        match self {
            Mismatch::NoLogs => format!(
                "this server kept its transaction logs in a separate dataLogDir, but {logs} is \
                 empty. Mount that volume, or correct dataLogDir"
            ),
            Mismatch::NoSnapshots => {
                format!(
                    "{logs} holds transaction logs, but {snapshots} is empty. Mount that volume, \
                     or correct dataDir"
                )
            }
            Mismatch::Foreign => format!(
                "the snapshots in {snapshots} and the logs in {logs} belong to different \
                 ensembles. Check dataDir, dataLogDir and their mounts"
            ),
        }
    }
}

/// Fails if one of `dataDir` and `dataLogDir` is not mounted, or belongs to another ensemble.
/// Changes nothing.
pub fn check_pairing(disk: &dyn Disk, dirs: &Dirs, options: &RecoverOptions) -> StorageResult<()> {
    let Some(mismatch) = Mismatch::find(disk, dirs, options)? else {
        return Ok(());
    };

    let error = PairingError {
        mismatch,
        dirs: dirs.clone(),
        can_resync: options.epochs && mismatch != Mismatch::Foreign,
    };
    Err(StorageError::io(
        "start from",
        &dirs.snapshots,
        io::Error::other(error),
    ))
}

/// Whether [`check_pairing`] returned this error.
pub fn is_pairing_error(error: &StorageError) -> bool {
    matches!(error, StorageError::Io { source, .. } if PairingError::inside(source).is_some())
}

/// Whether the snapshots were written by a server that kept its logs in a separate directory.
fn expects_log_dir(
    disk: &dyn Disk,
    dirs: &Dirs,
    record: Option<&HistoryRecord>,
) -> StorageResult<bool> {
    if let Some(record) = record {
        return Ok(record.has_log_dir);
    }
    if dirs.are_one() {
        return Ok(false);
    }

    // Releases without `.history` list their logs in `.lastSynced`.
    if LastSynced::load(disk, dirs)?.is_some_and(|synced| !synced.logs.is_empty()) {
        return Ok(true);
    }

    // ZooKeeper writes neither file, but it creates the log directory at every start. Without that
    // directory, a member that has had a leader must not start with an empty tree.
    if disk.is_dir(&dirs.logs) {
        return Ok(false);
    }
    let has_had_leader = matches!(
        read_epoch(disk, &dirs.snapshots, CURRENT_EPOCH),
        Ok(Some(Epoch(1..)))
    );
    Ok(has_had_leader && !has_data(disk, dirs)?)
}

/// Directories of one cluster may be mixed, because a restore by copying files does that.
fn is_foreign(ours: &str, theirs: &str) -> bool {
    let differs = |key| {
        value(ours, key)
            .zip(value(theirs, key))
            .is_some_and(|(a, b)| a != b && !a.is_empty() && !b.is_empty())
    };
    differs("directory") && differs("cluster")
}
