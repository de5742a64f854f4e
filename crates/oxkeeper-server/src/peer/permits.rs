//! On a leader or observer master: lets the learners send their large writes in turn.
//!
//! The windows bound what all members have in flight, except for one write each, which may have any
//! size. A learner therefore [holds](super::held_requests) a write that exceeds the window until it
//! has a permit, which it gets once there is memory for it.

use crate::shared::memory::WRITE_COPIES;
use oxkeeper_types::Millis;
use oxkeeper_zab::LinkId;
use std::collections::VecDeque;

/// After this long, a learner that has not used its permit no longer keeps the others waiting.
const USE_WITHIN: Millis = Millis(1000);

/// How often the permits are reviewed while there are any.
pub(super) const REVIEW_INTERVAL: Millis = Millis(5);

/// The memory for writes, and the progress of the log. All are in bytes.
#[derive(Clone, Copy)]
pub(super) struct Load {
    pub used: u64,
    pub room: u64,
    /// Since the server's start.
    pub logged: u64,
}

#[derive(Default)]
pub(super) struct Permits {
    /// Each with the size of its write, oldest first.
    waiting: VecDeque<(LinkId, usize)>,
    /// Those whose writes the ledger does not show yet.
    given: Vec<Given>,
    /// Where the log was when the first in `waiting` got that place, with the last permitted write.
    waits_from: u64,
}

struct Given {
    link: LinkId,
    bytes: usize,
    until: Millis,
}

impl Permits {
    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.given.is_empty()
    }

    pub(super) fn request(&mut self, link: LinkId, bytes: usize, load: Load) {
        if self.waiting.is_empty() {
            self.waits_from = self.waits_from.max(load.logged);
        }
        self.waiting.retain(|(other, _)| *other != link);
        self.waiting.push_back((link, bytes));
    }

    /// Returns the links that get a permit. `awaits_write` is whether a link has yet to deliver the
    /// write of its last permit, or `None` if it is closed.
    pub(super) fn review(
        &mut self,
        now: Millis,
        load: Load,
        awaits_write: impl Fn(LinkId) -> Option<bool>,
    ) -> Vec<LinkId> {
        self.waiting
            .retain(|(link, _)| awaits_write(*link).is_some());
        self.given.retain_mut(|given| {
            // The core enters a write into the ledger only after it has processed it.
            if awaits_write(given.link) != Some(true) {
                given.until = given.until.min(now + REVIEW_INTERVAL);
            }
            now < given.until
        });

        let mut permitted = Vec::new();
        while let Some(&(link, bytes)) = self.waiting.front() {
            let promised: usize = self.given.iter().map(|given| given.bytes).sum();
            let has_room = load.used + ((WRITE_COPIES * promised) as u64) < load.room;
            // Writes that need no permit could otherwise keep the memory full for ever.
            let is_overtaken = load.logged.saturating_sub(self.waits_from) > load.room;
            if !has_room && !is_overtaken {
                break;
            }

            self.waiting.pop_front();
            self.waits_from = self.waits_from.max(load.logged) + bytes as u64;
            let until = now + USE_WITHIN;
            self.given.push(Given { link, bytes, until });
            permitted.push(link);
        }
        permitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: usize = 1_000_000;
    const ROOM: u64 = 4 * MB as u64;
    const NOBODY: [LinkId; 0] = [];

    fn load(used: u64, logged: u64) -> Load {
        Load {
            used,
            room: ROOM,
            logged,
        }
    }

    fn requested_by_three() -> Permits {
        let mut permits = Permits::default();
        (1..=3).for_each(|link| permits.request(LinkId(link), MB, load(0, 0)));
        permits
    }

    #[test]
    fn a_write_counts_from_its_permit_until_the_ledger_has_it() {
        let mut permits = requested_by_three();
        let mut review =
            |now, used, awaits| permits.review(Millis(now), load(used, 0), |_| Some(awaits));

        assert_eq!(review(0, 0, true), [LinkId(1)]);
        assert_eq!(review(100, 0, true), NOBODY);
        assert_eq!(review(200, 0, false), NOBODY);
        assert_eq!(review(205, ROOM, false), NOBODY);
        assert_eq!(review(210, 0, false), [LinkId(2)]);
    }

    #[test]
    fn neither_a_slow_nor_a_closed_link_stops_the_others() {
        let mut permits = requested_by_three();
        let is_open = |link| (link != LinkId(2)).then_some(true);

        assert_eq!(permits.review(Millis(0), load(0, 0), is_open), [LinkId(1)]);
        assert_eq!(permits.review(USE_WITHIN, load(0, 0), is_open), [LinkId(3)]);
        assert_eq!(permits.review(Millis(2000), load(0, 0), is_open), NOBODY);
        assert!(permits.is_idle());
    }

    #[test]
    fn other_writes_overtake_each_one_only_by_the_size_of_the_room() {
        let mut permits = requested_by_three();
        let mut review = |logged| permits.review(Millis(0), load(ROOM, logged), |_| Some(true));

        assert_eq!(review(ROOM), NOBODY);
        assert_eq!(review(ROOM + 1), [LinkId(1)]);
        assert_eq!(review(2 * ROOM + MB as u64), NOBODY);
        assert_eq!(review(2 * ROOM + MB as u64 + 2), [LinkId(2)]);
    }
}
