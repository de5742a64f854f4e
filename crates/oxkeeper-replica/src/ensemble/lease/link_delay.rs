//! Decides whether a learner is too far behind to serve clients.
//!
//! A grant on the quorum link follows every commit that the leader made before it sent that grant.
//! While the link is slow, newer grants arrive on the lease connection. The time between the newest
//! of each route is therefore the age of this server's data, whether the backlog is in the leader's
//! log, in a socket, in a proxy or behind the local disk. Distance delays both routes alike.
//!
//! The link's backlog may also consist of proposals that are not committed, because the whole quorum
//! is slow. That is no lag, so a grant counts like one on the link as soon as this server has the
//! last commit that the grant names.

use oxkeeper_types::{Millis, Zxid};
use std::collections::VecDeque;

/// Further commits share the last entry, which only makes a member that is far behind look more so.
const AWAITED_MAX: usize = 256;

/// Its times are on the leader's clock.
#[derive(Debug)]
pub(super) struct LinkDelay {
    /// `syncLimit`
    limit: Millis,
    /// When the newest grant on the link was sent, or else the first one on the other route.
    current_at: Option<Millis>,
    /// When the newest grant of either route was sent.
    newest_at: Option<Millis>,
    /// The commits that this server lacks, each with the time of the grant that named it.
    awaited: VecDeque<(Millis, Zxid)>,
    /// It has a snapshot of unknown age, and no grant has arrived on the link since.
    has_only_snapshot: bool,
    is_behind: bool,
}

impl LinkDelay {
    pub(super) fn new(limit: Millis) -> LinkDelay {
        LinkDelay {
            limit,
            current_at: None,
            newest_at: None,
            awaited: VecDeque::new(),
            has_only_snapshot: false,
            is_behind: false,
        }
    }

    pub(super) fn limit(&self) -> Millis {
        self.limit
    }

    /// The time from which the lag counts. Grants can be seconds apart, so a missing commit counts
    /// from the first one that named it, but at most `limit` later than the last proof of progress.
    pub(super) fn lag_start(&self) -> Option<Millis> {
        let current_at = self.current_at?;
        let named = self.awaited.front().filter(|_| !self.is_behind);
        let named_at = named.map_or(current_at, |(named_at, _)| *named_at);
        Some(named_at.min(current_at + self.limit).max(current_at))
    }

    /// After a snapshot, the leader lets a learner start before it has sent the later transactions.
    pub(super) fn on_snapshot(&mut self) {
        self.has_only_snapshot = true;
    }

    pub(super) fn has_only_snapshot(&self) -> bool {
        self.has_only_snapshot
    }

    /// Call this before [`LinkDelay::on_grant`] for a grant that came on the link.
    pub(super) fn on_link_grant(&mut self, sent_at: Millis) {
        self.has_only_snapshot = false;
        self.current_at = self.current_at.map(|current_at| current_at.max(sent_at));
    }

    /// Call this before [`LinkDelay::on_grant`] for a grant that names the leader's last commit.
    pub(super) fn on_commit_named(&mut self, sent_at: Millis, committed: Zxid, logged: Zxid) {
        if self.awaited.len() < AWAITED_MAX {
            self.awaited.push_back((sent_at, committed));
        } else if let Some((_, last)) = self.awaited.back_mut() {
            *last = committed.max(*last);
        }

        while let Some(&(named_at, _)) = self.awaited.front().filter(|(_, zxid)| *zxid <= logged) {
            self.awaited.pop_front();
            self.on_link_grant(named_at);
        }
    }

    /// Returns whether the learner is behind.
    pub(super) fn on_grant(&mut self, sent_at: Millis) -> bool {
        let newest_at = self.newest_at.map_or(sent_at, |newest| newest.max(sent_at));
        self.newest_at = Some(newest_at);
        self.current_at.get_or_insert(sent_at);
        let age = newest_at - self.lag_start().unwrap_or(sent_at);

        // The lower threshold keeps a learner at the limit from changing back and forth.
        let threshold = if self.is_behind {
            Millis(self.limit.0 / 4)
        } else {
            self.limit
        };
        self.is_behind = age > threshold || self.has_only_snapshot;
        self.is_behind
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn on_link(delay: &mut LinkDelay, sent_at: i64) -> bool {
        delay.on_link_grant(Millis(sent_at));
        delay.on_grant(Millis(sent_at))
    }

    #[test]
    fn a_link_that_is_slow_from_the_start_is_behind_until_it_has_caught_up() {
        let mut delay = LinkDelay::new(Millis(10_000));
        assert!(!delay.on_grant(Millis(500)));
        assert!(!delay.on_grant(Millis(10_500)));
        assert!(delay.on_grant(Millis(10_501)));

        assert!(delay.on_grant(Millis(60_000)));
        assert!(on_link(&mut delay, 0));
        assert!(on_link(&mut delay, 57_499));
        assert!(!on_link(&mut delay, 57_500));
    }

    #[test]
    fn only_missing_commits_are_a_lag() {
        let mut delay = LinkDelay::new(Millis(400));
        let mut is_behind = |sent_at, committed, logged| {
            delay.on_commit_named(Millis(sent_at), Zxid(committed), Zxid(logged));
            delay.on_grant(Millis(sent_at))
        };

        // It is always one commit short of the quorum, and no grant arrives on the link.
        assert!((0..100).all(|step| !is_behind(100 * step, step + 1, step)));
        assert!(!is_behind(10_300, 103, 99));
        assert!(is_behind(10_301, 104, 99));
        assert!(!is_behind(10_400, 104, 104));

        assert!(!is_behind(10_900, 105, 104), "a gap between grants");
        assert!((1..=300).all(|ms| !is_behind(10_900 + ms, 105 + ms, 104)));
        assert!(is_behind(11_600, 600, 400), "more than AWAITED_MAX");
        assert!(!is_behind(11_700, 600, 600));
        assert!(is_behind(12_501, 601, 600), "a gap of twice the limit");
    }

    #[test]
    fn a_backlog_after_a_snapshot_is_a_lag_at_once() {
        let mut delay = LinkDelay::new(Millis(10_000));
        delay.on_snapshot();
        assert!(delay.on_grant(Millis(500)));
        assert!(!on_link(&mut delay, 600));
    }

    #[test]
    fn a_pause_of_both_routes_is_no_lag() {
        let mut delay = LinkDelay::new(Millis(400));
        assert!(!on_link(&mut delay, 0));
        assert!(!on_link(&mut delay, 5000));
    }
}
