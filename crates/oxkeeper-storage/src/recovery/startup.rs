//! Rebuilds a server's state from its newest valid snapshot, the log after it and the epoch files.
//!
//! Recovery must never lose data silently. It reports what it repairs, such as a torn tail or an
//! unfinished file, and fails on anything that it cannot repair without loss. The rules are
//! DK005-DK010 (directories), DK051 (snapshots), DK061 (ephemeral nodes), DK078-DK080 (epochs) and
//! DK092-DK097 (missing files).
//!
//! It must not run while another server uses the directories. [`crate::persist`] continues from
//! [`Recovered::last`].

use crate::disk::Disk;
use crate::epoch_file::{read_epoch, write_epoch};
use crate::error::{GAP_ADVICE, StorageError, StorageResult};
use crate::last_synced::{self, LastSynced};
use crate::log::RawRecord;
use crate::log::order::{comes_next, is_next_number};
use crate::log::reader::last_logged_zxid;
use crate::log::replay::{Gap, LogReport, Range, replay_log};
use crate::log::truncate::history_before;
use crate::names::{
    ACCEPTED_EPOCH, CURRENT_EPOCH, Dirs, INITIALIZE, SnapshotFile, is_tmp_name, list_logs,
    list_snapshots, looks_like_log, looks_like_snapshot, tmp_name,
};
use crate::recovery::continuity::Continuity;
use crate::recovery::gap::Hole;
use crate::recovery::replaced::Replaced;
use crate::snapshot::{self, LoadedSnapshot, SnapshotOptions, looks_valid, write_frozen};
use bytes::Bytes;
use oxkeeper_proto::txn::{DIGEST_VERSION, TxnEntry};
use oxkeeper_tree::{DigestCheck, Tree, TreeOptions};
use oxkeeper_types::limits::{EPOCH_LEAP_MAX, RECORD_BYTES_MAX};
use oxkeeper_types::{Epoch, SessionId, Zxid};
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The most snapshots to try (ZooKeeper's `FileSnap.deserialize`).
const SNAPSHOTS_TRIED_MAX: usize = 100;

/// Bounds [`Recovered::recent`] so that it fits alongside a tree that fills a small memory limit.
const RECENT_BYTES_MAX: usize = 8 << 20;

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
    /// Nodes whose ACL is missing from the snapshot. Only super users can access them.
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

    let markers = find_markers(&*disk, dirs);
    if !markers.is_empty()
        && list_snapshots(&*disk, &dirs.snapshots)?.is_empty()
        && list_logs(&*disk, &dirs.logs)?.is_empty()
    {
        // The operator has asked for an empty database.
        last_synced::remove(&*disk, dirs)?;
    }

    let noted = if options.heals {
        load_last_synced(&*disk, dirs, &mut report)?
    } else {
        None
    };
    let synced = noted.as_ref().map_or(Zxid::NONE, |noted| noted.last);

    let mut tail = Tail {
        max: options.recent_max,
        ..Tail::default()
    };
    let mut tree = match choose_snapshot(&*disk, dirs, options, &mut report)? {
        Some(loaded) => {
            let after = loaded.tree.last_processed();
            noted
                .iter()
                .try_for_each(|noted| noted.check_logs(&*disk, dirs, after))?;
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
            noted.as_ref(),
            &mut tail,
            &mut report,
        )?,
    };

    report.stale_sessions = tree.remove_stale_ephemerals();
    let last = tree.last_processed();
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
    let Some(noted) = LastSynced::load(disk, dirs)? else {
        return Ok(None);
    };

    report.epochs_derived = noted.repair_epochs(disk, dirs)?;
    Ok(if noted.counts(disk, dirs)? {
        Some(noted)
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
fn find_markers(disk: &dyn Disk, dirs: &Dirs) -> Vec<PathBuf> {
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
            let why = format!(
                "it is incomplete ({} bytes): its writer was interrupted",
                file.length
            );
            report.rejected.push((file.path, why));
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

/// Where replay starts, and the zxid that it must reach.
#[derive(Clone, Copy)]
struct ReplayRange {
    after: Zxid,
    synced: Zxid,
}

/// Replays the log on top of a snapshot.
fn replay(
    disk: &dyn Disk,
    dirs: &Dirs,
    loaded: LoadedSnapshot,
    ReplayRange { after, synced }: ReplayRange,
    options: &RecoverOptions,
    tail: &mut Tail,
    report: &mut RecoveryReport,
) -> StorageResult<Tree> {
    let mut tree = loaded.tree;
    if let Some(digest) = loaded.trailers.digest {
        if digest.zxid == after && after > Zxid::ZERO {
            let comparable = digest.version == DIGEST_VERSION && tree.options().digest_enabled;
            if comparable && !tree.matches_digest(digest.digest) {
                report.digest_mismatch = Some(after);
            }
        } else {
            tree.await_snapshot_digest(digest.zxid, digest.version, digest.digest, after);
        }
    }
    // After falling back to an older snapshot, the log must cover everything since.
    let refuse_gap = !report.rejected.is_empty();
    let mut replayer = Replayer {
        tree,
        record_bytes_max: options.record_bytes_max,
        refused: 0,
        first: None,
        digest_matched: false,
        digest_mismatch: None,
        continuity: Continuity::new(after, report.digest_mismatch.is_some(), options.epochs),
    };
    tail.after = after;
    let snapshots: Vec<Zxid> = list_snapshots(disk, &dirs.snapshots)?
        .iter()
        .map(|snapshot| snapshot.zxid)
        .collect();
    let synced_after_snapshot = if synced > after { synced } else { Zxid::NONE };
    let range = Range {
        after,
        refuse_gap,
        synced: synced_after_snapshot,
        snapshots: &snapshots,
    };
    let started = std::time::Instant::now();
    report.log = replay_log(disk, &dirs.logs, range, &mut |path, record| {
        replayer.replay(path, &record)?;
        tail.push(record);
        Ok(())
    })?;
    report.replay_time = started.elapsed();
    if let Some(Gap { path, after, found }) = &report.log.gap {
        // With `.lastSynced`, every transaction is logged, so any gap is a loss, even beyond the
        // recorded zxid (simulator seed 95816).
        if synced != Zxid::NONE
            || (!comes_next(*after, *found) && replayer.continues_another_tree())
        {
            let path = path.clone();
            let last = *after;
            let got = *found;
            return Err(StorageError::Gap {
                path,
                offset: 0,
                last,
                got,
                advice: GAP_ADVICE,
            });
        }
        tail.forget_before(*found);
    }
    // Zxids show no gap between epochs. But if the log does not reach back to the snapshot and no
    // digest in it fits, it continues some other snapshot.
    if let (Some(got), Some(path)) = (replayer.first, report.log.files.first())
        && options.epochs
        && *path == dirs.log_path(got)
        && !is_next_number(after, got)
        // An older release's blank snapshot has another digest, and only a standalone run can
        // precede the first leader.
        && ((after, got) != (Zxid::ZERO, Zxid::new(Epoch(1), 1)) || replayer.continuity.lacks_a_write())
        && replayer.continues_another_tree()
    {
        return Err(StorageError::Gap {
            path: path.clone(),
            offset: 0,
            last: after,
            got,
            advice: GAP_ADVICE,
        });
    }
    replayer.continuity.refuse_gap(disk, dirs)?;
    if options.epochs
        && report.log.transactions == 0
        && report.log.last_logged.is_some_and(|last| last < after)
    {
        // An interrupted installation of a leader's snapshot leaves such logs, and they may belong
        // to another history. Once more transactions follow, the break would be undetectable and
        // learners would get them as committed (BG013, simulator seed 2808). Move them aside
        // instead of deleting them, since they may be the only copy.
        let older = history_before(disk, dirs, after)?;
        Replaced::create(disk, dirs, report.log.last_logged.unwrap_or(after))?
            .take(disk, dirs, &older)?;
        report.log.removed.extend(older);
    }
    report.refused = replayer.refused;
    report.digest_mismatch = report.digest_mismatch.or(replayer.digest_mismatch);
    report.snapshot_digest_missed = replayer.tree.is_awaiting_snapshot_digest();
    replayer
        .tree
        .set_recovery_mismatch(replayer.continuity.lasting_mismatch());
    Ok(replayer.tree)
}

/// Keeps the most recently replayed transactions.
#[derive(Default)]
struct Tail {
    max: usize,
    records: VecDeque<RawRecord>,
    bytes: usize,
    after: Zxid,
}

impl Tail {
    fn push(&mut self, record: RawRecord) {
        self.bytes += record.body.len();
        self.records.push_back(record);
        while self.records.len() > self.max || self.bytes > RECENT_BYTES_MAX {
            self.drop_oldest();
        }
    }

    fn drop_oldest(&mut self) {
        let oldest = self.records.pop_front().expect("the tail is not empty");
        self.bytes -= oldest.body.len();
        self.after = oldest.zxid;
    }

    /// The transaction before `first` is unknown, so no learner can be synchronised from there.
    fn forget_before(&mut self, first: Zxid) {
        if self
            .records
            .front()
            .is_some_and(|oldest| oldest.zxid == first)
        {
            self.drop_oldest();
        }
    }

    /// Copies the bodies, so that they do not keep whole read buffers alive.
    fn finish(self, last: Zxid) -> Recent {
        let txns: Vec<_> = self
            .records
            .into_iter()
            .map(|r| (r.zxid, Bytes::copy_from_slice(&r.body)))
            .collect();
        let after = if txns.is_empty() { last } else { self.after };
        Recent { txns, after }
    }
}

struct Replayer {
    tree: Tree,
    record_bytes_max: usize,
    refused: u64,
    first: Option<Zxid>,
    digest_matched: bool,
    digest_mismatch: Option<Zxid>,
    continuity: Continuity,
}

impl Replayer {
    /// Whether no digest in the log matches, for a reason other than the charset of the JVM that
    /// wrote it.
    fn continues_another_tree(&mut self) -> bool {
        let never_matches = self.digest_mismatch.is_some() && !self.digest_matched;
        never_matches && (self.continuity.lacks_a_write() || !self.tree.digest_depends_on_charset())
    }

    fn replay(&mut self, path: &Path, record: &RawRecord) -> StorageResult<()> {
        let bytes = record.body.len();
        let max = self.record_bytes_max;
        if bytes > max {
            let path = path.to_path_buf();
            let offset = record.offset;
            let zxid = record.zxid;
            return Err(StorageError::RecordTooLong {
                path,
                offset,
                zxid,
                bytes,
                max,
            });
        }

        let entry = TxnEntry::read(&record.body).map_err(|e| StorageError::Replay {
            path: path.to_path_buf(),
            offset: record.offset,
            zxid: record.zxid,
            what: format!("its checksum is valid, but {e}"),
            advice: "A newer release may have written it. Start that release, or run `oxkeeper \
                     resolve --discard ZOO_CFG` so that this server resyncs from its ensemble",
        })?;

        let mismatches = self.tree.digest_mismatches();
        self.continuity
            .before_txn(&self.tree, path, record, &entry.txn);
        let outcome = self.tree.replay(&entry);
        self.continuity.after_txn(path, outcome.digest);

        self.first.get_or_insert(record.zxid);
        self.digest_matched |= outcome.digest == DigestCheck::Match;
        self.refused += u64::from(outcome.refused);
        let mismatch = matches!(outcome.digest, DigestCheck::Mismatch { .. })
            || self.tree.digest_mismatches() > mismatches;
        if mismatch && self.digest_mismatch.is_none() {
            self.digest_mismatch = Some(record.zxid);
        }
        Ok(())
    }
}

/// Handles a missing snapshot, which means either a new server or data loss (DK092-DK094,
/// ZOOKEEPER-2325).
fn without_snapshot(
    disk: &Arc<dyn Disk>,
    dirs: &Dirs,
    options: &RecoverOptions,
    marked: bool,
    noted: Option<&LastSynced>,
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

        noted
            .iter()
            .try_for_each(|noted| noted.check_logs(&**disk, dirs, Zxid::ZERO))?;
        let range = ReplayRange {
            after: Zxid::ZERO,
            synced: noted.map_or(Zxid::NONE, |noted| noted.last),
        };
        return replay(&**disk, dirs, loaded, range, options, tail, report);
    }

    let epoch_file = [CURRENT_EPOCH, ACCEPTED_EPOCH]
        .map(|name| dirs.snapshots.join(name))
        .into_iter()
        .find(|p| disk.exists(p));
    if let Some(path) = epoch_file.filter(|_| options.heals && !marked) {
        let snapshots = dirs.snapshots.clone();
        let logs = dirs.logs.clone();
        return Err(StorageError::LostHistory {
            path,
            snapshots,
            logs,
        });
    }

    let mut tree = tree;
    if marked || options.database_autocreate {
        write_frozen(disk.clone(), dirs, &mut tree, &options.snapshot)?;
        report.created = true;
    } else {
        tree.set_last_processed(Zxid::NONE);
    }
    Ok(tree)
}

/// Reads the epoch files and derives missing values (DK078-DK080, `QuorumPeer.loadDataBase`). If
/// peers can repair this server, it derives only values that are certain.
fn recover_epochs(
    disk: &dyn Disk,
    dirs: &Dirs,
    last: Zxid,
    options: &RecoverOptions,
    report: &mut RecoveryReport,
) -> StorageResult<Epochs> {
    let dir = &dirs.snapshots;
    // With db.autocreate=false an empty member has no zxid. Its epoch is still 0: leaders refuse a
    // negative one.
    let last = last.max(Zxid::ZERO);
    for name in [ACCEPTED_EPOCH, CURRENT_EPOCH] {
        if matches!(read_epoch(disk, dir, name), Ok(Some(Epoch(-1)))) {
            write_epoch(disk, dir, name, Epoch(0))?;
        }
    }
    let found = [CURRENT_EPOCH, ACCEPTED_EPOCH].map(|name| read_epoch(disk, dir, name));
    match found {
        // The lost value could be anything between the last transaction's epoch and the accepted
        // one.
        [Ok(None), Ok(Some(promised))] if options.heals && promised > last.epoch() => {
            return Err(StorageError::LostEpoch {
                path: dir.join(CURRENT_EPOCH),
            });
        }
        [Ok(Some(_)), Ok(None)] if options.heals => {
            return Err(StorageError::LostEpoch {
                path: dir.join(ACCEPTED_EPOCH),
            });
        }
        // Write `acceptedEpoch` first, so that a crash between the two writes does not look like a
        // loss.
        [Ok(None), Ok(None)] => {
            write_epoch(disk, dir, ACCEPTED_EPOCH, last.epoch())?;
            report.epochs_derived.push((ACCEPTED_EPOCH, last.epoch()));
        }
        _ => {}
    }
    let mut derive = |name: &'static str, epoch: Epoch| -> StorageResult<Epoch> {
        write_epoch(disk, dir, name, epoch)?;
        report.epochs_derived.push((name, epoch));
        Ok(epoch)
    };
    let mut current = match read_epoch(disk, dir, CURRENT_EPOCH)? {
        Some(epoch) => epoch,
        None => derive(CURRENT_EPOCH, last.epoch())?,
    };
    let promised = read_epoch(disk, dir, ACCEPTED_EPOCH)?;
    if last.epoch() > current {
        // A crash between syncing and renaming the temporary file leaves the valid epoch there
        // (BG016).
        match read_epoch(disk, dir, &tmp_name(CURRENT_EPOCH))
            .ok()
            .flatten()
            .filter(|tmp| *tmp >= last.epoch())
        {
            Some(tmp) => current = derive(CURRENT_EPOCH, tmp)?,
            // A crash during synchronisation. The leader's history is written before
            // `currentEpoch`, so that NEWLEADER is never acknowledged without it, and the epoch was
            // already accepted. Until the rest arrives, this server loses elections to any that has
            // it.
            None if promised.is_some_and(|promised| promised >= last.epoch()) => {}
            None => {
                return Err(StorageError::CurrentEpochBehind {
                    path: dir.join(CURRENT_EPOCH),
                    current,
                    last,
                });
            }
        }
    }
    let accepted = match promised {
        Some(epoch) => epoch,
        // ZooKeeper uses the last zxid's epoch even if `currentEpoch` is later, and then refuses to
        // start.
        None => derive(ACCEPTED_EPOCH, last.epoch().max(current))?,
    };
    if accepted < current {
        return Err(StorageError::AcceptedEpochBehind {
            path: dir.join(ACCEPTED_EPOCH),
            accepted,
            current,
        });
    }
    if options.heals && accepted.0 > current.max(last.epoch()).0 + EPOCH_LEAP_MAX {
        // Elections cannot plausibly reach this epoch, and every leader would reject the server.
        return Err(StorageError::BadEpochFile {
            path: dir.join(ACCEPTED_EPOCH),
            got: accepted.0.to_string(),
        });
    }
    for name in [CURRENT_EPOCH, ACCEPTED_EPOCH].map(tmp_name) {
        let path = dir.join(name);
        if disk.exists(&path) {
            disk.remove(&path)
                .map_err(|e| StorageError::io("remove", &path, e))?;
            report.removed.push(path);
        }
    }
    Ok(Epochs { accepted, current })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_recent_transactions_are_bounded_by_bytes() {
        let mut tail = Tail {
            max: 500,
            ..Tail::default()
        };
        let body = Bytes::from(vec![0; 1 << 20]);
        (1..=100).for_each(|zxid| {
            tail.push(RawRecord {
                zxid: Zxid(zxid),
                offset: 0,
                body: body.clone(),
            })
        });
        assert_eq!((tail.records.len(), tail.after), (8, Zxid(92)));
    }
}
