//! Removes old snapshots and logs by the rules of ZooKeeper's `PurgeTxnLog` (DK098). Files with
//! other names are ignored.

use crate::disk::Disk;
use crate::error::{StorageError, StorageResult};
use crate::names::{Dirs, list_logs, list_snapshots, logs_from};
use crate::snapshot::{looks_valid, verify};
use oxkeeper_types::Zxid;
use std::path::PathBuf;

/// The least number of snapshots to keep (`autopurge.snapRetainCount`, the tool's `-n`).
pub const KEEP_MIN: usize = 3;

/// What was removed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Purged {
    /// Snapshots oldest first, then logs oldest first.
    pub removed: Vec<PathBuf>,
    /// The oldest snapshot that was kept. If there is none, nothing was removed.
    pub kept_from: Option<Zxid>,
}

/// The files that a purge may remove.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Surplus {
    /// Oldest first.
    pub snapshots: Vec<PathBuf>,
    /// Oldest first.
    pub logs: Vec<PathBuf>,
    /// The oldest snapshot to keep. If there is none, nothing may be removed.
    pub kept_from: Option<Zxid>,
}

/// Finds the files to purge. Keeps the `keep` newest snapshots that look valid, the log that starts
/// at or before the oldest of them, and all later logs. Fails unless one kept snapshot is fully
/// readable, because trusting a snapshot that only looks valid has caused data loss
/// (ZOOKEEPER-2325, BG020).
pub fn surplus(disk: &dyn Disk, dirs: &Dirs, keep: usize) -> StorageResult<Surplus> {
    assert!(
        keep >= KEEP_MIN,
        "count should be greater than or equal to {KEEP_MIN}, got {keep}"
    );
    surplus_beyond(disk, dirs, keep)
}

/// Like [`surplus`], without the lower limit on `keep`.
pub(crate) fn surplus_beyond(disk: &dyn Disk, dirs: &Dirs, keep: usize) -> StorageResult<Surplus> {
    let snapshots = list_snapshots(disk, &dirs.snapshots)?;
    let mut kept = Vec::new();
    for snapshot in &snapshots {
        if kept.len() < keep && looks_valid(disk, snapshot)? {
            kept.push(snapshot);
        }
    }
    let Some(oldest) = kept.last().map(|s| s.zxid) else {
        return Ok(Surplus::default());
    };

    let logs = list_logs(disk, &dirs.logs)?;
    let logs_kept = logs_from(&logs, oldest);
    let old_snapshots: Vec<_> = snapshots
        .iter()
        .rev()
        .filter(|s| s.zxid < oldest)
        .map(|s| s.path.clone())
        .collect();
    let old_logs: Vec<_> = logs[..logs.len() - logs_kept.len()]
        .iter()
        .map(|l| l.path.clone())
        .collect();
    let found = Surplus {
        snapshots: old_snapshots,
        logs: old_logs,
        kept_from: Some(oldest),
    };
    if found.snapshots.is_empty() && found.logs.is_empty() {
        return Ok(found);
    }

    let mut first_error = None;
    for snapshot in kept {
        match verify(disk, snapshot) {
            Ok(_) => return Ok(found),
            Err(error) => {
                first_error.get_or_insert(error);
            }
        }
    }
    Err(first_error.expect("a snapshot was verified"))
}

/// Removes the [`surplus`] files, snapshots first.
pub fn purge(disk: &dyn Disk, dirs: &Dirs, keep: usize) -> StorageResult<Purged> {
    let Surplus {
        snapshots,
        logs,
        kept_from,
    } = surplus(disk, dirs, keep)?;
    let mut purged = Purged {
        removed: Vec::new(),
        kept_from,
    };

    for path in snapshots.into_iter().chain(logs) {
        disk.remove(&path)
            .map_err(|e| StorageError::io("remove", &path, e))?;
        purged.removed.push(path);
    }
    Ok(purged)
}
