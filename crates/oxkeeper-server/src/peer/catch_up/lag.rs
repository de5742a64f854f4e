//! Decides whether a snapshot should replace a learner's backlog: the transactions that are
//! committed, although they have not been sent to it yet. A follower that the quorum needs has no
//! such backlog, however slow it is.

use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_proto::internal::LagNotice;
use std::collections::VecDeque;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// Bounds the samples of a learner that lags for long. Its lag is then above ten minutes, and may
/// be overestimated.
const SAMPLES_MAX: usize = 8192;

/// Zab's history in memory holds no more. A learner that has not been told to request a snapshot
/// would get a smaller backlog again, as a DIFF that must arrive within `initLimit`.
const DIFF_BYTES_MAX: u64 = 32 << 20;

/// Positions count the bytes of a link's packets.
#[derive(Default)]
pub(crate) struct Lag {
    /// The end of the last committed transaction.
    pub committed: u64,
    /// What the socket has accepted.
    pub sent: u64,
    /// The last notice that the learner was sent. `None` if it does not support them.
    pub notified: Option<LagNotice>,
    /// Values of `committed` beyond `sent`, and when they were reached. Oldest first.
    samples: VecDeque<(u64, Instant)>,
    /// When the current period of [`Lag::needs_snapshot`] began, and the lag in bytes then.
    period: Option<(Instant, u64)>,
}

impl Lag {
    #[inline]
    pub(crate) fn bytes(&self) -> u64 {
        self.committed.saturating_sub(self.sent)
    }

    /// Call this after each flush that leaves a backlog.
    pub(crate) fn sample(&mut self, now: Instant) {
        self.forget_sent();
        if self.bytes() == 0 {
            return;
        }

        let is_full = self.samples.len() == SAMPLES_MAX;
        match self.samples.back_mut() {
            Some((end, at)) if is_full || now - *at < SAMPLE_INTERVAL => *end = self.committed,
            Some((end, _)) if *end == self.committed => {}
            _ => self.samples.push_back((self.committed, now)),
        }
    }

    /// For how long the oldest unsent transaction has been committed.
    fn age(&mut self, now: Instant) -> Duration {
        self.forget_sent();
        self.samples
            .front()
            .map_or(Duration::ZERO, |(_, at)| now - *at)
    }

    /// The notice for the learner, if it differs from the last one. `request_bytes` is the backlog
    /// beyond which it should request a snapshot.
    pub(crate) fn take_notice(
        &mut self,
        limit: Duration,
        request_bytes: impl FnOnce() -> Option<u64>,
        now: impl FnOnce() -> Instant,
    ) -> Option<LagNotice> {
        let last = self.notified?;
        let was_current = last == LagNotice::Current;
        if was_current && self.bytes() == 0 {
            return None;
        }

        // The lower threshold keeps a learner at the limit from changing back and forth.
        let threshold = if was_current { limit } else { limit / 4 };
        let is_beyond_tree = self.age(now()) > threshold
            && request_bytes().is_some_and(|bytes| self.bytes() > bytes);
        let notice = if is_beyond_tree {
            LagNotice::BeyondTree
        } else {
            LagNotice::Current
        };

        self.notified = Some(notice);
        (notice != last).then_some(notice)
    }

    /// Whether the learner should be disconnected, so that it returns for a snapshot.
    pub(crate) fn should_rejoin(&mut self, limit: Duration, tree_bytes: u64, now: Instant) -> bool {
        let beyond_diff = tree_bytes.max(DIFF_BYTES_MAX);
        match self.notified {
            Some(LagNotice::BeyondTree) => self.needs_snapshot(limit, tree_bytes, now),
            Some(_) => self.needs_snapshot(limit, beyond_diff, now),
            None => self.age(now) > limit && self.bytes() > beyond_diff,
        }
    }

    /// Whether a snapshot would help a learner that lags by more than `limit`.
    ///
    /// It must be smaller than the backlog that it replaces, so snapshots never cost the leader
    /// more than a healthy learner does. Nor does one help while the lag still grows, because the
    /// learner would only fall behind again. That ends when the writers slow down, or when the
    /// quorum needs this learner.
    fn needs_snapshot(&mut self, limit: Duration, tree_bytes: u64, now: Instant) -> bool {
        let bytes = self.bytes();
        if self.age(now) <= limit || bytes <= tree_bytes {
            self.period = None;
            return false;
        }

        let (since, before) = *self.period.get_or_insert((now, bytes));
        if now - since < limit / 2 {
            return false;
        }
        self.period = Some((now, bytes));

        // At this rate, the rest would take longer than `limit`.
        before
            .checked_sub(bytes)
            .is_some_and(|gained| 2 * gained < bytes)
    }

    fn forget_sent(&mut self) {
        let sent = self.samples.partition_point(|(end, _)| *end <= self.sent);
        self.samples.drain(..sent);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(10);

    /// A learner reads one byte per second, and `written` gives the commits of each second. Returns
    /// the second in which it first needs a snapshot.
    fn first_snapshot(tree_bytes: u64, written: impl Fn(u64) -> u64) -> Option<u64> {
        let start = Instant::now();
        let mut lag = Lag::default();

        (0..1000).find(|second| {
            let now = start + Duration::from_secs(*second);
            lag.committed += written(*second);
            lag.sent = lag.committed.min(lag.sent + 1);
            lag.sample(now);
            lag.needs_snapshot(LIMIT, tree_bytes, now)
        })
    }

    #[test]
    fn the_age_is_that_of_the_oldest_unsent_commit() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut lag = Lag::default();
        for second in 0..3 {
            lag.committed += 10;
            lag.sample(at(second));
        }

        let ages = [0, 9, 10, 29, 30].map(|sent| {
            lag.sent = sent;
            lag.age(at(5)).as_secs()
        });
        assert_eq!(ages, [5, 5, 4, 3, 0]);
    }

    #[test]
    fn a_learner_gets_no_snapshot_while_it_would_fall_behind_again() {
        assert_eq!(first_snapshot(0, |_| 8), None);
    }

    #[test]
    fn a_learner_gets_a_snapshot_soon_after_the_writes_end() {
        let second = first_snapshot(100, |second| if second < 600 { 8 } else { 0 });
        assert!((600..=610).contains(&second.unwrap()));
    }

    #[test]
    fn a_learner_catches_up_from_the_log_if_that_is_less_or_soon_done() {
        let burst = |bytes| move |second| if second == 0 { bytes } else { 0 };
        assert_eq!(first_snapshot(1000, burst(900)), None);
        assert_eq!(first_snapshot(0, burst(25)), None);
    }
}
