//! The tail of the log in memory: committed transactions for lagging learners, and outstanding
//! proposals (ZooKeeper's `ZKDatabase.committedLog` and `Leader.outstandingProposals`).
//!
//! Invariants: the entries are contiguous from `after`, and
//! `after <= settled <= offered <= last_logged()`.

use std::collections::VecDeque;

use oxkeeper_types::Zxid;
use oxkeeper_types::persist::TxnBytes;

/// Committed entries are dropped above this size, whatever `commitLogCount` allows. Learners then
/// sync from disk.
const BYTES_MAX: usize = 32 << 20;

#[derive(Clone, Debug)]
pub(crate) struct History {
    /// The zxid before the oldest entry, or the last logged zxid if there are no entries.
    after: Zxid,
    entries: VecDeque<(Zxid, TxnBytes)>,
    /// Total size of `entries`.
    bytes: usize,
    /// Entries up to this zxid are sent to learners as committed. On an established leader and on a
    /// learner it equals [`crate::core::Core::committed`]. A new leader offers its whole log, which
    /// NEWLEADER will commit.
    offered: Zxid,
    /// `offered` at the end of the previous step. Later entries are kept, because the replica may
    /// not have applied them.
    settled: Zxid,
    offered_max: usize,
    bytes_max: usize,
    /// An observer master keeps this much regardless of the other limits.
    retained_bytes: usize,
}

impl History {
    /// The history that recovery found: `recent` leads from `after` to `last_logged`.
    pub(crate) fn found(
        last_logged: Zxid,
        after: Zxid,
        recent: Vec<(Zxid, TxnBytes)>,
        offered_max: usize,
    ) -> History {
        let mut last = after;
        for (zxid, _) in &recent {
            assert!(
                zxid.follows(last),
                "the log on disk goes from {last} to {zxid}"
            );
            last = *zxid;
        }
        assert_eq!(
            last, last_logged,
            "the end of the log in memory and the last zxid logged"
        );

        let bytes = recent.iter().map(|(_, txn)| txn.len()).sum();
        let entries = recent.into();
        History {
            after,
            entries,
            bytes,
            offered: after,
            settled: after,
            offered_max,
            bytes_max: BYTES_MAX,
            retained_bytes: 0,
        }
    }

    pub(crate) fn limit(&mut self, bytes: usize) {
        self.bytes_max = bytes.min(BYTES_MAX);
    }

    pub(crate) fn retain(&mut self, bytes: usize) {
        self.retained_bytes = bytes;
    }

    pub(crate) fn last_logged(&self) -> Zxid {
        self.entries.back().map_or(self.after, |(zxid, _)| *zxid)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn offered(&self) -> Zxid {
        self.offered
    }

    pub(crate) fn after(&self) -> Zxid {
        self.after
    }

    pub(crate) fn append(&mut self, zxid: Zxid, txn: TxnBytes) {
        let last = self.last_logged();
        assert!(
            zxid.follows(last),
            "appending {zxid} after {last} leaves a gap"
        );

        self.bytes += txn.len();
        self.entries.push_back((zxid, txn));
    }

    /// Everything through `through` is offered as committed.
    pub(crate) fn offer(&mut self, through: Zxid) {
        assert!(
            self.offered <= through && through <= self.last_logged(),
            "offering {through} where {} was offered and {} is logged",
            self.offered,
            self.last_logged()
        );
        self.offered = through;
    }

    /// Drops old entries that exceed the limits. Runs at the end of a step.
    ///
    /// Without `limits_count`, only the size in bytes is limited.
    #[inline(always)]
    pub(crate) fn trim(&mut self, limits_count: bool) {
        let count_max = if limits_count {
            self.offered_max
        } else {
            usize::MAX
        };
        let settled = std::mem::replace(&mut self.settled, self.offered);

        while (self.entries.len() > count_max || self.bytes > self.bytes_max)
            && self.entries[0].0 <= settled
        {
            if self.bytes < self.retained_bytes {
                break;
            }

            self.after = self.entries[0].0;
            self.bytes -= self.entries[0].1.len();
            self.entries.pop_front();
        }
    }

    /// All entries after `after`, in order.
    pub(crate) fn entries_after(&self, after: Zxid) -> impl Iterator<Item = &(Zxid, TxnBytes)> {
        let from = self.entries.partition_point(|(zxid, _)| *zxid <= after);
        self.entries.range(from..)
    }

    /// Entries that are offered as committed.
    pub(crate) fn offered_entries(&self) -> impl DoubleEndedIterator<Item = &(Zxid, TxnBytes)> {
        self.entries.range(
            ..self
                .entries
                .partition_point(|(zxid, _)| *zxid <= self.offered),
        )
    }

    pub(crate) fn outstanding(&self) -> usize {
        self.entries.len()
            - self
                .entries
                .partition_point(|(zxid, _)| *zxid <= self.offered)
    }

    /// TRUNC: removes everything after `last`.
    pub(crate) fn truncate(&mut self, last: Zxid) {
        self.bytes -= self
            .entries_after(last)
            .map(|(_, txn)| txn.len())
            .sum::<usize>();
        self.entries
            .truncate(self.entries.partition_point(|(zxid, _)| *zxid <= last));
        // If `last` is not in the window, the window starts again from there.
        if self.last_logged() != last {
            self.reset(last);
        }

        self.offered = self.offered.min(last);
        self.settled = self.settled.min(last);
    }

    /// SNAP: replaces the history with one that ends at `last`.
    pub(crate) fn reset(&mut self, last: Zxid) {
        self.entries.clear();
        self.bytes = 0;
        self.after = last;
        self.offered = last;
        self.settled = last;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn history(n: i64, max: usize) -> History {
        let recent = (1..=n)
            .map(|i| (Zxid(0x1_0000_0000 + i), Bytes::new()))
            .collect();
        History::found(Zxid(0x1_0000_0000 + n), Zxid(0), recent, max)
    }

    #[test]
    fn only_what_was_committed_a_step_ago_is_dropped() {
        let mut h = history(5, 2);
        h.offer(Zxid(0x1_0000_0004));
        h.trim(true);
        assert_eq!(
            h.entries_after(Zxid(0)).count(),
            5,
            "perhaps not applied yet"
        );
        h.trim(true);
        assert_eq!(
            (h.after(), h.entries_after(Zxid(0)).count()),
            (Zxid(0x1_0000_0003), 2)
        );
    }

    #[test]
    fn truncation_inside_and_before_the_window() {
        let mut h = history(5, 2);
        h.truncate(Zxid(0x1_0000_0003));
        assert_eq!(
            (h.last_logged(), h.entries_after(Zxid(0)).count()),
            (Zxid(0x1_0000_0003), 3)
        );

        let mut h = History::found(
            Zxid(9),
            Zxid(7),
            vec![(Zxid(8), Bytes::new()), (Zxid(9), Bytes::new())],
            9,
        );
        h.truncate(Zxid(5));
        assert_eq!(
            (h.last_logged(), h.after(), h.outstanding()),
            (Zxid(5), Zxid(5), 0)
        );
    }

    #[test]
    #[should_panic(expected = "leaves a gap")]
    fn a_gap_stops_the_server() {
        history(2, 9).append(Zxid(0x1_0000_0004), Bytes::new());
    }

    #[test]
    fn large_entries_are_dropped_by_size_once_committed() {
        let txn = Bytes::from(vec![0; 1 << 20]);
        let mut h = History::found(Zxid(1), Zxid(0), vec![(Zxid(1), txn.clone())], 500);
        (2..=100).for_each(|n| h.append(Zxid(n), txn.clone()));
        h.trim(true);
        assert_eq!(h.outstanding(), 100);

        h.truncate(Zxid(90));
        h.offer(Zxid(90));
        h.trim(true);
        h.trim(true);
        assert_eq!((h.after(), h.bytes), (Zxid(90 - 32), BYTES_MAX));

        h.reset(Zxid(200));
        assert_eq!(h.bytes, 0);
    }
}
