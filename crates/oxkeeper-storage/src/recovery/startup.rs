//! Rebuilds a server's state from its newest valid snapshot, the log after it and the epoch files.
//!
//! Recovery must never lose data silently. It reports what it repairs, such as a torn tail or an
//! unfinished file, and fails on anything that it cannot repair without loss. Otherwise it follows
//! ZooKeeper's rules for directories, snapshots, ephemeral nodes, epochs and missing files.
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
use crate::snapshot::{
    self, LoadedSnapshot, SnapshotDigest, SnapshotOptions, looks_valid, write_frozen,
};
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
        check_snapshot_digest(&mut tree, digest, after, report);
    }

    let snapshots: Vec<Zxid> = list_snapshots(disk, &dirs.snapshots)?
        .iter()
        .map(|snapshot| snapshot.zxid)
        .collect();
    let range = Range {
        after,
        // After falling back to an older snapshot, the log must cover everything since.
        refuse_gap: !report.rejected.is_empty(),
        synced: if synced > after { synced } else { Zxid::NONE },
        snapshots: &snapshots,
    };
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

    let started = std::time::Instant::now();
    report.log = replay_log(disk, &dirs.logs, range, &mut |path, record| {
        replayer.replay(path, &record)?;
        tail.push(record);
        Ok(())
    })?;
    report.replay_time = started.elapsed();

    if let Some(gap) = &report.log.gap {
        replayer.check_gap_after_snapshot(gap, synced)?;
        tail.forget_before(gap.found);
    }
    if options.epochs {
        replayer.check_log_continues_snapshot(dirs, after, &report.log)?;
    }
    replayer.continuity.refuse_gap(disk, dirs)?;

    let log_ends_before_snapshot =
        report.log.transactions == 0 && report.log.last_logged.is_some_and(|last| last < after);
    if options.epochs && log_ends_before_snapshot {
        move_older_history_aside(disk, dirs, after, &mut report.log)?;
    }

    Ok(replayer.finish(report))
}

/// Compares the tree with the digest of its snapshot, whose name has the zxid `after`. The digest
/// of a fuzzy snapshot belongs to a later transaction, so the tree compares it when replay gets
/// there.
fn check_snapshot_digest(
    tree: &mut Tree,
    digest: SnapshotDigest,
    after: Zxid,
    report: &mut RecoveryReport,
) {
    let is_point_in_time = digest.zxid == after && after > Zxid::ZERO;
    if !is_point_in_time {
        tree.await_snapshot_digest(digest.zxid, digest.version, digest.digest, after);
        return;
    }

    let is_comparable = digest.version == DIGEST_VERSION && tree.options().digest_enabled;
    if is_comparable && !tree.matches_digest(digest.digest) {
        report.digest_mismatch = Some(after);
    }
}

/// Moves aside a log that ends before the snapshot at `after`, and the older snapshots.
///
/// An interrupted installation of a leader's snapshot leaves such a log, and it may belong to
/// another history. Suppose that it ends with ⟨1, 7⟩, which was never committed, and that the
/// snapshot is at ⟨2, 0⟩. Once ⟨2, 1⟩ is appended the zxids look contiguous, and a learner could
/// get ⟨1, 7⟩ as committed (BG013). The files are not deleted, because they may be the only copy.
fn move_older_history_aside(
    disk: &dyn Disk,
    dirs: &Dirs,
    after: Zxid,
    log: &mut LogReport,
) -> StorageResult<()> {
    let older = history_before(disk, dirs, after)?;
    let replaced = Replaced::create(disk, dirs, log.last_logged.unwrap_or(after))?;
    replaced.take(disk, dirs, &older)?;
    log.removed.extend(older);
    Ok(())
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
    fn new(max: usize) -> Tail {
        Tail {
            max,
            ..Tail::default()
        }
    }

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

/// Applies transactions to the tree, and collects the evidence that some are missing.
struct Replayer {
    tree: Tree,
    record_bytes_max: usize,
    /// Transactions that a fuzzy snapshot already contained.
    refused: u64,
    /// The first transaction that was replayed.
    first: Option<Zxid>,
    /// At least one transaction's digest has matched the tree's.
    digest_matched: bool,
    /// The first transaction whose digest has not.
    digest_mismatch: Option<Zxid>,
    continuity: Continuity,
}

impl Replayer {
    /// Fails if a gap between the snapshot and the first replayed transaction is a proven loss.
    /// Otherwise the server starts as ZooKeeper would, and reports the gap.
    fn check_gap_after_snapshot(&mut self, gap: &Gap, synced: Zxid) -> StorageResult<()> {
        // A server that maintains `.lastSynced` logs every transaction, so any gap is a loss, even
        // beyond the recorded zxid.
        let logs_everything = synced != Zxid::NONE;
        let skips_zxids = !comes_next(gap.after, gap.found);
        if logs_everything || (skips_zxids && self.continues_another_tree()) {
            return Err(StorageError::Gap {
                path: gap.path.clone(),
                offset: 0,
                last: gap.after,
                got: gap.found,
                advice: GAP_ADVICE,
            });
        }
        Ok(())
    }

    /// Fails if the log continues a snapshot other than the one at `after`.
    ///
    /// Zxids show no gap between epochs. A snapshot at ⟨1, 5⟩ and a log from ⟨2, 1⟩ on look
    /// complete, even if epoch 1 went on to ⟨1, 9⟩. But no digest in that log then matches the
    /// tree.
    fn check_log_continues_snapshot(
        &mut self,
        dirs: &Dirs,
        after: Zxid,
        log: &LogReport,
    ) -> StorageResult<()> {
        let (Some(first), Some(path)) = (self.first, log.files.first()) else {
            return Ok(());
        };

        // A file is named after its first transaction, so under another name it began earlier.
        let reaches_snapshot = *path != dirs.log_path(first) || is_next_number(after, first);
        if reaches_snapshot {
            return Ok(());
        }

        // An older release's blank snapshot has another digest, so a mismatch proves nothing here.
        // Only a standalone run can precede the first leader.
        let is_first_write_ever = after == Zxid::ZERO && first == Zxid::new(Epoch(1), 1);
        if is_first_write_ever && !self.continuity.lacks_a_write() {
            return Ok(());
        }

        if self.continues_another_tree() {
            return Err(StorageError::Gap {
                path: path.clone(),
                offset: 0,
                last: after,
                got: first,
                advice: GAP_ADVICE,
            });
        }
        Ok(())
    }

    fn finish(mut self, report: &mut RecoveryReport) -> Tree {
        report.refused = self.refused;
        report.digest_mismatch = report.digest_mismatch.or(self.digest_mismatch);
        report.snapshot_digest_missed = self.tree.is_awaiting_snapshot_digest();

        self.tree
            .set_recovery_mismatch(self.continuity.lasting_mismatch());
        self.tree
    }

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
            return Err(StorageError::RecordTooLong {
                path: path.to_path_buf(),
                offset: record.offset,
                zxid: record.zxid,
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

/// Reads the epoch files and derives missing values (DK078-DK080, `QuorumPeer.loadDataBase`). If
/// peers can repair this server, it derives only values that are certain.
fn recover_epochs(
    disk: &dyn Disk,
    dirs: &Dirs,
    last: Zxid,
    options: &RecoverOptions,
    report: &mut RecoveryReport,
) -> StorageResult<Epochs> {
    // With db.autocreate=false an empty member has no zxid. Its epoch is still 0: leaders refuse a
    // negative one.
    let last = last.max(Zxid::ZERO);
    let dir = &dirs.snapshots;
    let mut files = EpochFiles {
        disk,
        dir,
        last,
        peers_can_repair: options.heals,
        report,
    };

    files.reset_negative()?;
    files.check_missing()?;

    let mut current = match files.read(CURRENT_EPOCH)? {
        Some(epoch) => epoch,
        None => files.derive(CURRENT_EPOCH, last.epoch())?,
    };
    let promised = files.read(ACCEPTED_EPOCH)?;
    if last.epoch() > current {
        current = files.resolve_stale_current(current, promised)?;
    }
    let accepted = match promised {
        Some(epoch) => epoch,
        // ZooKeeper uses the last zxid's epoch even if `currentEpoch` is later, and then refuses to
        // start.
        None => files.derive(ACCEPTED_EPOCH, last.epoch().max(current))?,
    };

    files.check_accepted(accepted, current)?;
    files.remove_temporary()?;
    Ok(Epochs { accepted, current })
}

struct EpochFiles<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
    /// The last recovered transaction.
    last: Zxid,
    peers_can_repair: bool,
    report: &'a mut RecoveryReport,
}

impl EpochFiles<'_> {
    /// Replaces -1, the epoch of [`Zxid::NONE`], with 0.
    fn reset_negative(&self) -> StorageResult<()> {
        for name in [ACCEPTED_EPOCH, CURRENT_EPOCH] {
            if matches!(self.read(name), Ok(Some(Epoch(-1)))) {
                write_epoch(self.disk, self.dir, name, Epoch(0))?;
            }
        }
        Ok(())
    }

    /// Fails if one file is missing, its value would be a guess, and peers can supply it instead.
    /// If both are missing, the server is new to an ensemble, and this creates the first.
    fn check_missing(&mut self) -> StorageResult<()> {
        let current = self.read(CURRENT_EPOCH);
        let accepted = self.read(ACCEPTED_EPOCH);

        match (current, accepted) {
            // The lost value could be anything between the last transaction's epoch and the
            // accepted one.
            (Ok(None), Ok(Some(promised)))
                if self.peers_can_repair && promised > self.last.epoch() =>
            {
                Err(StorageError::LostEpoch {
                    path: self.dir.join(CURRENT_EPOCH),
                })
            }
            // The server may have promised any later epoch.
            (Ok(Some(_)), Ok(None)) if self.peers_can_repair => Err(StorageError::LostEpoch {
                path: self.dir.join(ACCEPTED_EPOCH),
            }),
            // Write `acceptedEpoch` first, so that a crash between the two writes does not look
            // like a loss.
            (Ok(None), Ok(None)) => self.derive(ACCEPTED_EPOCH, self.last.epoch()).map(drop),
            _ => Ok(()),
        }
    }

    /// The current epoch of a server whose last transaction is from an epoch after `current`. Two
    /// kinds of crash explain that. Otherwise a write of the file was lost.
    fn resolve_stale_current(
        &mut self,
        current: Epoch,
        promised: Option<Epoch>,
    ) -> StorageResult<Epoch> {
        let last = self.last;

        // A crash between syncing and renaming the temporary file leaves the valid epoch there
        // (BG016).
        if let Ok(Some(epoch)) = self.read(&tmp_name(CURRENT_EPOCH))
            && epoch >= last.epoch()
        {
            return self.derive(CURRENT_EPOCH, epoch);
        }

        // A crash during synchronisation. The leader's history is written before `currentEpoch`, so
        // that NEWLEADER is never acknowledged without it, and the epoch was already accepted.
        // Until the rest arrives, this server loses elections to any that has it.
        if promised.is_some_and(|promised| promised >= last.epoch()) {
            return Ok(current);
        }

        Err(StorageError::CurrentEpochBehind {
            path: self.dir.join(CURRENT_EPOCH),
            current,
            last,
        })
    }

    fn check_accepted(&self, accepted: Epoch, current: Epoch) -> StorageResult<()> {
        // A server accepts an epoch before it synchronises with that epoch's leader.
        if accepted < current {
            return Err(StorageError::AcceptedEpochBehind {
                path: self.dir.join(ACCEPTED_EPOCH),
                accepted,
                current,
            });
        }

        // Elections cannot plausibly reach this epoch, and every leader would reject the server.
        if self.peers_can_repair && accepted.0 > current.max(self.last.epoch()).0 + EPOCH_LEAP_MAX {
            return Err(StorageError::BadEpochFile {
                path: self.dir.join(ACCEPTED_EPOCH),
                got: accepted.0.to_string(),
            });
        }
        Ok(())
    }

    /// Must come last, because until then a temporary file may hold the only valid epoch.
    fn remove_temporary(&mut self) -> StorageResult<()> {
        for name in [CURRENT_EPOCH, ACCEPTED_EPOCH].map(tmp_name) {
            let path = self.dir.join(name);
            if self.disk.exists(&path) {
                self.disk
                    .remove(&path)
                    .map_err(|e| StorageError::io("remove", &path, e))?;
                self.report.removed.push(path);
            }
        }
        Ok(())
    }

    fn read(&self, name: &str) -> StorageResult<Option<Epoch>> {
        read_epoch(self.disk, self.dir, name)
    }

    /// Writes and reports a value that was derived from the other files.
    fn derive(&mut self, name: &'static str, epoch: Epoch) -> StorageResult<Epoch> {
        write_epoch(self.disk, self.dir, name, epoch)?;
        self.report.epochs_derived.push((name, epoch));
        Ok(epoch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_recent_transactions_are_bounded_by_bytes() {
        let mut tail = Tail::new(500);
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
