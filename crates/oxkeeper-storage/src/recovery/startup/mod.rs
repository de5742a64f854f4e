//! Rebuilds a server's state from its newest valid snapshot, the log after it and the epoch files.
//!
//! Recovery must never lose data silently. It reports what it repairs, such as a torn tail or an
//! unfinished file, and fails on anything that it cannot repair without loss. Otherwise it follows
//! ZooKeeper's rules for directories, snapshots, ephemeral nodes, epochs and missing files.
//!
//! It must not run while another server uses the directories. [`crate::persist`] continues from
//! [`Recovered::last`].

mod epochs;
mod replay;

use crate::disk::Disk;
use crate::error::{StorageError, StorageResult};
use crate::last_synced::{self, LastSynced};
use crate::log::reader::last_logged_zxid;
use crate::log::replay::LogReport;
use crate::names::{
    ACCEPTED_EPOCH, CURRENT_EPOCH, Dirs, INITIALIZE, SnapshotFile, is_tmp_name, list_logs,
    list_snapshots, looks_like_log, looks_like_snapshot,
};
use crate::recovery::gap::Hole;
use crate::snapshot::{self, LoadedSnapshot, SnapshotOptions, looks_valid, write_frozen};
use bytes::Bytes;
use epochs::recover_epochs;
use oxkeeper_tree::{Tree, TreeOptions};
use oxkeeper_types::limits::RECORD_BYTES_MAX;
use oxkeeper_types::{Epoch, SessionId, Zxid};
use replay::{ReplayRange, Tail, replay};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The most snapshots to try (ZooKeeper's `FileSnap.deserialize`).
const SNAPSHOTS_TRIED_MAX: usize = 100;

#[derive(Clone, Debug)]
pub struct RecoverOptions {
    pub tree: TreeOptions,
    /// How the snapshot of an empty database is written.
    pub snapshot: SnapshotOptions,
    /// `snapshot.trust.empty`: logs without a snapshot are the whole history.
    pub trust_empty_snapshot: bool,
    /// `db.autocreate`: a directory without files is a new database, not a lost one.
    pub database_autocreate: bool,
    /// The server is already running, so temporary files may be in use.
    pub in_service: bool,
    /// `datadir.autocreate`
    pub directory_autocreate: bool,
    /// The server is part of an ensemble: epoch files are used (DK081).
    pub epochs: bool,
    /// The other servers form a quorum without this one, so they can repair its losses
    /// ([`crate::recovery::degraded::recover_member`]).
    pub heals: bool,
    /// How many of the last replayed transactions to keep in [`Recovered::recent`]
    /// (`commitLogCount`).
    pub recent_max: usize,
    /// `jute.maxbuffer` plus the extra size. Recovery fails on a longer log record (DK031).
    pub record_bytes_max: usize,
}

impl Default for RecoverOptions {
    fn default() -> RecoverOptions {
        RecoverOptions {
            tree: TreeOptions::default(),
            snapshot: SnapshotOptions::default(),
            trust_empty_snapshot: false,
            database_autocreate: true,
            in_service: false,
            directory_autocreate: true,
            epochs: false,
            heals: false,
            recent_max: 0,
            record_bytes_max: RECORD_BYTES_MAX,
        }
    }
}

impl RecoverOptions {
    /// The options that judge the files by themselves, as ZooKeeper would. Recovery then ignores
    /// `.lastSynced`, so it accepts a consistent history that is shorter than it once was.
    pub(super) fn without_peers(&self) -> RecoverOptions {
        RecoverOptions {
            heals: false,
            ..self.clone()
        }
    }
}

/// The numbers in the epoch files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Epochs {
    pub accepted: Epoch,
    pub current: Epoch,
}

/// The result of recovery.
#[derive(Debug)]
pub struct Recovered {
    pub tree: Tree,
    /// The last transaction. [`Zxid::NONE`] for an untrusted empty database, so that the server
    /// does not vote (DK092).
    pub last: Zxid,
    /// `None` for a standalone server.
    pub epochs: Option<Epochs>,
    pub recent: Recent,
    pub report: RecoveryReport,
}

/// The end of the log, which a leader sends to slightly lagging learners.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Recent {
    /// Contiguous and oldest first, ending with the last transaction.
    pub txns: Vec<(Zxid, Bytes)>,
    /// The transaction before `txns`, or the last transaction if `txns` is empty.
    pub after: Zxid,
}

/// What recovery found and did. The server logs everything here except the counts.
#[derive(Debug, Default)]
pub struct RecoveryReport {
    /// Why the server is degraded: it has lost synced data, and has no history and no vote until
    /// its peers repair it.
    pub wound: Option<String>,
    /// Set if the loss is a gap in the log, which a peer can fill without a leader.
    pub hole: Option<Hole>,
    /// The snapshot that was used.
    pub snapshot: Option<SnapshotFile>,
    /// Newer snapshots that could not be used, and why.
    pub rejected: Vec<(PathBuf, String)>,
    pub log: LogReport,
    /// Time spent replaying the log on top of the snapshot. Only for metrics: it is real time, even
    /// in a simulation.
    pub replay_time: std::time::Duration,
    /// Transactions that the fuzzy snapshot already contained, in whole or in part.
    pub refused: u64,
    /// The first zxid at which the tree's digest differed from that in a transaction or the
    /// snapshot.
    pub digest_mismatch: Option<Zxid>,
    /// The digest of a fuzzy snapshot refers to a transaction that is not in the log, so the state
    /// may be inconsistent.
    pub snapshot_digest_missed: bool,
    /// Nodes whose ACL is missing from the snapshot, or 0 if the log has supplied them all. Only
    /// super users can access such a node.
    pub acls_missing: usize,
    /// The path and size of the snapshot's largest node, if ZooKeeper would refuse to read it.
    /// Recovery continues, because the write was accepted and clients can read the node.
    pub too_long: Option<(String, usize)>,
    /// Unknown sessions whose ephemeral nodes were removed.
    pub stale_sessions: Vec<SessionId>,
    /// `initialize` files that were found and removed.
    pub initialize_markers: Vec<PathBuf>,
    /// Unfinished files from an earlier run that were removed.
    pub removed: Vec<PathBuf>,
    /// A snapshot of the empty database was written.
    pub created: bool,
    /// The log was read without a snapshot: write one as soon as the server is in sync (DK094).
    pub snapshot_wanted: bool,
    /// Epoch files that were missing or stale, and the values written to them.
    pub epochs_derived: Vec<(&'static str, Epoch)>,
}

/// Recovers a server's state and prepares its directories for writing.
pub fn recover(
    disk: Arc<dyn Disk>,
    dirs: &Dirs,
    options: &RecoverOptions,
) -> StorageResult<Recovered> {
    let mut report = RecoveryReport::default();
    prepare_dirs(&*disk, dirs, options)?;
    if !options.in_service {
        remove_leftovers(&*disk, dirs, &mut report)?;
    }

    let markers = find_initialize_markers(&*disk, dirs);
    let wants_empty_database = !markers.is_empty()
        && list_snapshots(&*disk, &dirs.snapshots)?.is_empty()
        && list_logs(&*disk, &dirs.logs)?.is_empty();
    if wants_empty_database {
        // The operator has given up the old data, so its absence must not count as a loss.
        last_synced::remove(&*disk, dirs)?;
    }

    let last_synced = if options.heals {
        load_last_synced(&*disk, dirs, &mut report)?
    } else {
        None
    };
    let synced = last_synced
        .as_ref()
        .map_or(Zxid::NONE, |last_synced| last_synced.last);

    let mut tail = Tail::new(options.recent_max);
    let mut tree = match choose_snapshot(&*disk, dirs, options, &mut report)? {
        Some(loaded) => {
            let after = loaded.tree.last_processed();
            if let Some(last_synced) = &last_synced {
                last_synced.check_logs(&*disk, dirs, after)?;
            }
            replay(
                &*disk,
                dirs,
                loaded,
                ReplayRange { after, synced },
                options,
                &mut tail,
                &mut report,
            )?
        }
        None => without_snapshot(
            &disk,
            dirs,
            options,
            !markers.is_empty(),
            last_synced.as_ref(),
            &mut tail,
            &mut report,
        )?,
    };

    report.stale_sessions = tree.remove_stale_ephemerals();
    if !oxkeeper_tree::internal::may_lack_acls(&tree) {
        report.acls_missing = 0;
    }

    let last = tree.last_processed();
    // A log that has lost its end is valid in itself. Only `.lastSynced` shows that it had more.
    if last < synced {
        return Err(StorageError::LostEnd {
            logs: dirs.logs.clone(),
            last,
            synced,
        });
    }

    let epochs = if options.epochs {
        Some(recover_epochs(&*disk, dirs, last, options, &mut report)?)
    } else {
        None
    };

    // Remove the markers last, so that they survive a crash during recovery. ZooKeeper removes them
    // first.
    for marker in markers {
        disk.remove(&marker)
            .map_err(|e| StorageError::io("remove", &marker, e))?;
        sync_dir(&*disk, marker.parent().unwrap_or(Path::new("")))?;
        report.initialize_markers.push(marker);
    }

    Ok(Recovered {
        tree,
        last,
        epochs,
        recent: tail.finish(last),
        report,
    })
}

/// Loads [`crate::last_synced`] if it still applies, and repairs the epoch files from it.
fn load_last_synced(
    disk: &dyn Disk,
    dirs: &Dirs,
    report: &mut RecoveryReport,
) -> StorageResult<Option<LastSynced>> {
    let Some(last_synced) = LastSynced::load(disk, dirs)? else {
        return Ok(None);
    };

    report.epochs_derived = last_synced.repair_epochs(disk, dirs)?;
    Ok(if last_synced.counts(disk, dirs)? {
        Some(last_synced)
    } else {
        None
    })
}

fn sync_dir(disk: &dyn Disk, dir: &Path) -> StorageResult<()> {
    disk.sync_dir(dir)
        .map_err(|e| StorageError::io("sync directory", dir, e))
}

/// Creates missing directories if that is allowed (DK009), and checks that logs and snapshots are
/// not mixed (DK008).
pub fn prepare_dirs(disk: &dyn Disk, dirs: &Dirs, options: &RecoverOptions) -> StorageResult<()> {
    for dir in [&dirs.logs, &dirs.snapshots] {
        if disk.is_dir(dir) {
            continue;
        }
        if !options.directory_autocreate {
            return Err(StorageError::MissingDir { path: dir.clone() });
        }

        disk.create_dir_all(dir)
            .map_err(|e| StorageError::io("create directory", dir, e))?;

        // Makes two new names durable: `version-2`, and the configured directory that holds it.
        for parent in dir
            .ancestors()
            .skip(1)
            .take(2)
            .filter(|parent| !parent.as_os_str().is_empty())
        {
            sync_dir(disk, parent)?;
        }
    }

    refuse_mixed_dirs(disk, dirs)
}

/// Fails if separate directories are configured, and one holds files that belong in the other.
pub fn refuse_mixed_dirs(disk: &dyn Disk, dirs: &Dirs) -> StorageResult<()> {
    if dirs.are_one() {
        return Ok(());
    }
    refuse_mixed(
        disk,
        &dirs.logs,
        looks_like_snapshot,
        "snapshot",
        "transaction logs (dataLogDir)",
    )?;
    refuse_mixed(
        disk,
        &dirs.snapshots,
        looks_like_log,
        "log",
        "snapshots (dataDir)",
    )
}

fn refuse_mixed(
    disk: &dyn Disk,
    dir: &Path,
    is_foreign: fn(&str) -> bool,
    kind: &'static str,
    expected: &'static str,
) -> StorageResult<()> {
    let entries = disk
        .list(dir)
        .map_err(|e| StorageError::io("list", dir, e))?;
    match entries.into_iter().find(|e| is_foreign(&e.name)) {
        Some(found) => Err(StorageError::MixedDirs {
            dir: dir.to_path_buf(),
            found: found.name,
            kind,
            expected,
        }),
        None => Ok(()),
    }
}

/// Removes unfinished snapshots (DK005). Temporary epoch files stay, because one may hold the valid
/// epoch (DK079).
pub(crate) fn remove_leftovers(
    disk: &dyn Disk,
    dirs: &Dirs,
    report: &mut RecoveryReport,
) -> StorageResult<()> {
    let entries = disk
        .list(&dirs.snapshots)
        .map_err(|e| StorageError::io("list", &dirs.snapshots, e))?;
    for entry in entries {
        let snapshot = looks_like_snapshot(entry.name.strip_prefix('.').unwrap_or(&entry.name));
        if is_tmp_name(&entry.name) && snapshot {
            let path = dirs.snapshots.join(&entry.name);
            disk.remove(&path)
                .map_err(|e| StorageError::io("remove", &path, e))?;
            report.removed.push(path);
        }
    }

    // This also makes the unsynced renames of a killed process durable.
    sync_dir(disk, &dirs.snapshots)
}

/// ZooKeeper documents the marker in dataDir but reads it from dataLogDir, so both count (TL064).
fn find_initialize_markers(disk: &dyn Disk, dirs: &Dirs) -> Vec<PathBuf> {
    let mut markers: Vec<PathBuf> = [&dirs.snapshots, &dirs.logs]
        .into_iter()
        .filter_map(|dir| Some(dir.parent()?.join(INITIALIZE)))
        .filter(|path| disk.exists(path))
        .collect();
    markers.dedup();
    markers
}

/// Loads the newest valid snapshot. Returns `None` if there are no snapshots.
fn choose_snapshot(
    disk: &dyn Disk,
    dirs: &Dirs,
    options: &RecoverOptions,
    report: &mut RecoveryReport,
) -> StorageResult<Option<LoadedSnapshot>> {
    let mut tried = 0;
    for file in list_snapshots(disk, &dirs.snapshots)? {
        if tried == SNAPSHOTS_TRIED_MAX {
            break;
        }
        if !looks_valid(disk, &file)? {
            let reason = format!(
                "it is incomplete ({} bytes): its writer was interrupted",
                file.length
            );
            report.rejected.push((file.path, reason));
            continue;
        }

        tried += 1;
        match snapshot::load(disk, &file, options.tree) {
            Ok(loaded) => {
                // ZooKeeper may not have synced this snapshot, and the state now depends on it.
                let handle = disk
                    .open_read(&file.path)
                    .map_err(|e| StorageError::io("open", &file.path, e))?;
                handle
                    .sync_data()
                    .map_err(|e| StorageError::io("sync", &file.path, e))?;

                report.acls_missing = loaded.acls_missing;
                report.too_long = Some(loaded.longest.clone())
                    .filter(|(_, bytes)| *bytes > options.record_bytes_max);
                report.snapshot = Some(file);
                return Ok(Some(loaded));
            }
            Err(error) => report.rejected.push((file.path, error.to_string())),
        }
    }

    match report.rejected.first() {
        // Unreadable snapshots must not be mistaken for an empty database (BG020).
        Some((_, newest)) => Err(StorageError::NoReadableSnapshot {
            dir: dirs.snapshots.clone(),
            tried: report.rejected.len(),
            newest: newest.clone(),
        }),
        None => Ok(None),
    }
}

/// Handles a missing snapshot, which means either a new server or data loss (DK092-DK094,
/// ZOOKEEPER-2325).
fn without_snapshot(
    disk: &Arc<dyn Disk>,
    dirs: &Dirs,
    options: &RecoverOptions,
    has_initialize_marker: bool,
    last_synced: Option<&LastSynced>,
    tail: &mut Tail,
    report: &mut RecoveryReport,
) -> StorageResult<Tree> {
    let tree = Tree::new(options.tree);
    if last_logged_zxid(&**disk, &dirs.logs)?.is_some() {
        if !options.trust_empty_snapshot {
            let log = list_logs(&**disk, &dirs.logs)?.swap_remove(0).path;
            return Err(StorageError::LogsWithoutSnapshot {
                snapshots: dirs.snapshots.clone(),
                log,
            });
        }

        report.snapshot_wanted = true;
        let loaded = LoadedSnapshot {
            tree,
            trailers: Default::default(),
            acls_missing: 0,
            longest: Default::default(),
        };

        if let Some(last_synced) = last_synced {
            last_synced.check_logs(&**disk, dirs, Zxid::ZERO)?;
        }
        let range = ReplayRange {
            after: Zxid::ZERO,
            synced: last_synced.map_or(Zxid::NONE, |last_synced| last_synced.last),
        };
        return replay(&**disk, dirs, loaded, range, options, tail, report);
    }

    // A member writes its epoch files after its first snapshot, so they show that it had one.
    let epoch_file = [CURRENT_EPOCH, ACCEPTED_EPOCH]
        .map(|name| dirs.snapshots.join(name))
        .into_iter()
        .find(|p| disk.exists(p));
    if let Some(path) = epoch_file.filter(|_| options.heals && !has_initialize_marker) {
        return Err(StorageError::LostHistory {
            path,
            snapshots: dirs.snapshots.clone(),
            logs: dirs.logs.clone(),
        });
    }

    let mut tree = tree;
    if has_initialize_marker || options.database_autocreate {
        write_frozen(disk.clone(), dirs, &mut tree, &options.snapshot)?;
        report.created = true;
    } else {
        tree.set_last_processed(Zxid::NONE);
    }
    Ok(tree)
}
