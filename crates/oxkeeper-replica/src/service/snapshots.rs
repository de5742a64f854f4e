//! Decides when this server takes a snapshot, and tracks the tree images that are in use.

use crate::interface::options::Options;
use crate::interface::output::{Control, Outputs};
use crate::observability::report::Counters;
use crate::pipeline::snapshot_policy::SnapshotPolicy;
use oxkeeper_tree::internal::ImageMark;
use oxkeeper_tree::{ImageId, Tree};
use oxkeeper_types::persist::Persist;
use oxkeeper_types::{Millis, Zxid};

/// Below this size, snapshots follow `snapCount` and `snapSizeLimitInKb` alone.
pub const LARGE_TREE_BYTES: u64 = 16 << 20;

/// The log that a large tree's snapshot waits for, in percent of the snapshot's size. More would
/// save writes and prolong a restart. Each server picks its own value, so that they do not all take
/// their snapshots at once.
const LOG_PERCENT: std::ops::Range<u64> = 51..55;

/// The checksum, length and end marker of a log record.
const RECORD_OVERHEAD_BYTES: u64 = 13;

#[derive(Debug)]
pub(crate) struct Snapshots {
    policy: SnapshotPolicy,
    /// 0 unless snapshots are proportional.
    log_percent: u64,
    /// The log's growth since the last successful snapshot began, and how much of it the one being
    /// written covers.
    log_bytes: u64,
    covered_bytes: u64,
    /// The log was rolled for a snapshot that has not started yet.
    is_due: bool,
    writing: Option<ImageId>,
    /// Images that the disk or a learner no longer needs. Thawing them takes the write lock.
    released: Vec<ImageId>,
    /// The same for parts of images.
    written: Vec<ImageMark>,
    /// When to free more pre-images of thawed images, so that an idle server frees them too.
    free_at: Option<Millis>,
    is_free_due: bool,
    last: Option<Zxid>,
    started: u64,
    skipped: u64,
}

impl Snapshots {
    pub(crate) fn new(
        options: &Options,
        is_proportional: bool,
        replayed: u64,
        mut is_due: bool,
    ) -> Snapshots {
        let mut policy = SnapshotPolicy::new(
            options.snap_count,
            options.snap_size_limit_bytes,
            options.seed,
        );
        for _ in 0..replayed {
            is_due |= policy.logged(0);
        }

        let percent = LOG_PERCENT.start + options.seed % (LOG_PERCENT.end - LOG_PERCENT.start);
        let log_percent = if is_proportional { percent } else { 0 };
        Snapshots {
            policy,
            log_percent,
            log_bytes: 0,
            covered_bytes: 0,
            is_due,
            writing: None,
            released: Vec::new(),
            written: Vec::new(),
            free_at: None,
            is_free_due: false,
            last: None,
            started: 0,
            skipped: 0,
        }
    }

    pub(crate) fn last(&self) -> Option<Zxid> {
        self.last
    }

    /// Fills in this component's part of `counters`.
    pub(crate) fn count(&self, counters: Counters) -> Counters {
        Counters {
            snapshots_started: self.started,
            snapshots_skipped: self.skipped,
            ..counters
        }
    }

    /// Counts a logged transaction, and requests a snapshot if one is due. A large tree that skips
    /// the snapshot keeps its log file too, because a cleanup job may keep only the newest few.
    pub(crate) fn on_logged(&mut self, bytes: usize, tree: &Tree, out: &mut Outputs) {
        self.log_bytes += bytes as u64 + RECORD_OVERHEAD_BYTES;
        if !self.policy.logged(bytes) {
            return;
        }

        let image_bytes = tree.image_bytes();
        let uncovered_bytes = self.log_bytes - self.covered_bytes;
        let has_log_grown = uncovered_bytes * 100 >= image_bytes * self.log_percent;
        if image_bytes < LARGE_TREE_BYTES || has_log_grown {
            self.request(out);
        }
    }

    /// Makes a snapshot due, or counts it as skipped if one is already due or being written. It
    /// rolls the log either way, so that recovery from the snapshot does not need the old file.
    pub(crate) fn request(&mut self, out: &mut Outputs) {
        out.persist.push(Persist::RollLog);
        self.skipped += u64::from(self.is_due || self.writing.is_some());
        self.is_due |= self.writing.is_none();
    }

    pub(crate) fn can_start(&self) -> bool {
        self.is_due && self.writing.is_none()
    }

    pub(crate) fn start(&mut self, tree: &mut Tree, out: &mut Outputs) {
        let image = tree.freeze();
        let zxid = tree.last_processed();

        self.is_due = false;
        self.writing = Some(image);
        self.covered_bytes = self.log_bytes;
        self.started += 1;
        out.controls.push(Control::Snapshot { image, zxid });
    }

    /// `zxid` is `None` if the snapshot failed.
    pub(crate) fn on_done(&mut self, zxid: Option<Zxid>) {
        self.released.extend(self.writing.take());
        self.last = zxid.or(self.last);
        let covered = std::mem::take(&mut self.covered_bytes);
        if zxid.is_some() {
            self.log_bytes -= covered;
        }
    }

    pub(crate) fn release(&mut self, image: ImageId) {
        self.released.push(image);
    }

    pub(crate) fn on_written(&mut self, mark: ImageMark) {
        self.written.push(mark);
    }

    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        self.free_at
    }

    pub(crate) fn on_tick(&mut self) {
        self.is_free_due |= self.free_at.take().is_some();
    }

    /// Whether [`Snapshots::thaw_released`] has work to do.
    pub(crate) fn has_released(&self) -> bool {
        !self.released.is_empty() || !self.written.is_empty() || self.is_free_due
    }

    /// Frees the old node versions that the tree has saved for images. The tree frees a limited
    /// number at a time, so this sets a timer if more remain.
    pub(crate) fn thaw_released(&mut self, tree: &mut Tree, now: Millis) {
        if !self.has_released() {
            return;
        }

        self.written
            .drain(..)
            .for_each(|mark| tree.free_written(mark));
        for image in self.released.drain(..) {
            // A replaced tree takes its images with it, and an image may have been abandoned.
            if tree.has_image(image) {
                tree.thaw(image);
            }
        }

        self.is_free_due = false;
        self.free_at = tree.free_thawed().then_some(now + Millis(1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_launcher::records;

    use oxkeeper_types::SessionId;

    fn schedule(tree_bytes: usize, is_proportional: bool) -> (Snapshots, Tree) {
        let mut tree = Tree::new(Default::default());
        let txn = records::set_txn("/", Some(vec![0; tree_bytes / 2].into()), 1);
        // The root's data counts twice.
        tree.replay(&records::entry(SessionId(1), Zxid(1), txn));

        (
            Snapshots::new(
                &Options {
                    snap_count: 100,
                    ..Options::default()
                },
                is_proportional,
                0,
                false,
            ),
            tree,
        )
    }

    #[test]
    fn a_snapshot_may_finish_after_its_tree_was_replaced() {
        let (mut snapshots, mut old) = schedule(0, false);
        snapshots.start(&mut old, &mut Outputs::default());
        let mut tree = Tree::new(Default::default());
        tree.succeed(&old);
        snapshots.on_done(None);
        snapshots.thaw_released(&mut tree, Millis(0));
        assert!(!snapshots.has_released());
    }

    /// Logs 1 KB transactions until a snapshot is due. Returns their size and how often the log was
    /// rolled.
    fn log_until_due((snapshots, tree): &mut (Snapshots, Tree)) -> (usize, usize) {
        let mut out = Outputs::default();
        let is_due = |_: &usize| {
            snapshots.on_logged(1000 - RECORD_OVERHEAD_BYTES as usize, tree, &mut out);
            snapshots.can_start()
        };
        ((1..).find(is_due).unwrap() * 1000, out.persist.len())
    }

    #[test]
    fn a_large_tree_waits_for_a_log_of_half_its_size_in_one_file() {
        let (log_bytes, rolls) = log_until_due(&mut schedule(20_000_000, true));
        assert!(
            (10_000_000..12_000_000).contains(&log_bytes) && rolls == 1,
            "{log_bytes} bytes in {rolls} files"
        );
    }

    #[test]
    fn only_a_failed_snapshot_is_retried_early() {
        let mut both = schedule(20_000_000, true);
        log_until_due(&mut both);
        for (result, expected) in [(None, 0..102_000), (Some(Zxid(1)), 10_000_000..12_000_000)] {
            both.0.start(&mut both.1, &mut Outputs::default());
            both.0.on_done(result);
            assert!(expected.contains(&log_until_due(&mut both).0), "{result:?}");
        }
    }

    #[test]
    fn a_small_tree_or_an_explicit_limit_follows_snap_count() {
        for (tree_bytes, is_proportional) in [(15_000_000, true), (20_000_000, false)] {
            let (log_bytes, rolls) = log_until_due(&mut schedule(tree_bytes, is_proportional));
            assert!(
                log_bytes <= 101_000 && rolls == 1,
                "{log_bytes} bytes in {rolls} files"
            );
        }
    }
}
