//! Applies the log to a snapshot's tree, and checks that the two form one history.
//!
//! [`replay_log`] finds the gaps that zxids reveal. Those between two epochs show only in the
//! digests, which need the tree. The examples write a zxid as ⟨epoch, counter⟩.

use super::{Recent, RecoverOptions, RecoveryReport};
use crate::disk::Disk;
use crate::error::{GAP_ADVICE, StorageError, StorageResult};
use crate::log::RawRecord;
use crate::log::order::{comes_next, is_next_number};
use crate::log::replay::{Gap, LogReport, Range, replay_recorded_log};
use crate::log::truncate::history_before;
use crate::names::{Dirs, list_snapshots};
use crate::recovery::continuity::Continuity;
use crate::recovery::replaced::Replaced;
use crate::snapshot::{LoadedSnapshot, SnapshotDigest};
use bytes::Bytes;
use oxkeeper_proto::txn::{DIGEST_VERSION, TxnEntry};
use oxkeeper_tree::{DigestCheck, Tree};
use oxkeeper_types::{Epoch, Zxid};
use std::collections::VecDeque;
use std::path::Path;

/// Bounds [`Recent`] by what a server with a memory limit of 64 MiB keeps of its history. A leader
/// reads earlier transactions from its log.
const RECENT_BYTES_MAX: usize = 1 << 20;

/// Where replay starts, and the zxid that it must reach.
#[derive(Clone, Copy)]
pub(super) struct ReplayRange {
    pub after: Zxid,
    pub synced: Zxid,
}

/// Replays the log on top of a snapshot.
pub(super) fn replay(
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
    report.log = replay_recorded_log(disk, &dirs.logs, range, synced, &mut |path, record| {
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
pub(super) struct Tail {
    max: usize,
    records: VecDeque<RawRecord>,
    bytes: usize,
    after: Zxid,
}

impl Tail {
    pub(super) fn new(max: usize) -> Tail {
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
    pub(super) fn finish(self, last: Zxid) -> Recent {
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
            advice: "A newer release may have written it. If the rest of the ensemble is \
                     healthy, run `oxkeeper resolve --discard ZOO_CFG` so that this server \
                     resyncs. Otherwise start that release",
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_recent_transactions_are_bounded_by_bytes() {
        let mut tail = Tail::new(500);
        let body = Bytes::from(vec![0; 128 << 10]);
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
