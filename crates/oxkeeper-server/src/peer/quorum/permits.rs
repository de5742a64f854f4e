//! On a leader or observer master: lets the learners send their large writes in turn.
//!
//! The windows bound what all members have in flight, except for one write each, which may have any
//! size. A learner therefore [holds](super::held_requests) a write that exceeds the window until it
//! has a permit, which it gets once there is memory for it.
//!
//! A permit keeps its room until the write arrives. Voters disregard the room that is kept for
//! observers, so that slow observers delay no voter's clients.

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

#[derive(Clone, Copy)]
pub(super) struct Request {
    pub link: LinkId,
    /// The write's weight.
    pub bytes: usize,
    pub is_observer: bool,
}

#[derive(Default)]
pub(super) struct Permits {
    /// Oldest first.
    waiting: VecDeque<Request>,
    /// Those whose writes the ledger does not show yet.
    given: Vec<Given>,
    /// Where the log was when the first in `waiting` got that place, with the last permitted write.
    waits_from: u64,
}

struct Given {
    request: Request,
    until: Millis,
}

impl Permits {
    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.given.is_empty()
    }

    pub(super) fn request(&mut self, request: Request, load: Load) {
        if self.waiting.is_empty() {
            self.waits_from = self.waits_from.max(load.logged);
        }
        self.waiting.retain(|other| other.link != request.link);
        self.waiting.push_back(request);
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
            .retain(|request| awaits_write(request.link).is_some());
        self.given.retain_mut(|given| {
            // The core enters a write into the ledger only after it has processed it.
            if awaits_write(given.request.link) != Some(true) {
                given.until = given.until.min(now + REVIEW_INTERVAL);
            }
            now < given.until
        });

        let mut permitted = Vec::new();
        while let Some(index) = self.next_to_permit(load) {
            let request = self.waiting.remove(index).expect("it is waiting");
            if index == 0 {
                // A write can weigh more than it adds to the log, which must not accumulate.
                let latest = load.logged.saturating_add(load.room);
                self.waits_from = self.waits_from.clamp(load.logged, latest) + request.bytes as u64;
            }

            let until = now + USE_WITHIN;
            self.given.push(Given { request, until });
            permitted.push(request.link);
        }
        permitted
    }

    /// An index into `waiting`.
    fn next_to_permit(&self, load: Load) -> Option<usize> {
        // Other writes could otherwise keep the memory full for ever.
        if !self.waiting.is_empty() && load.logged.saturating_sub(self.waits_from) > load.room {
            return Some(0);
        }

        self.waiting.iter().position(|request| {
            let given = self.given.iter().map(|given| given.request);
            let ahead = given.filter(|other| request.is_observer || !other.is_observer);
            let promised: usize = ahead.map(|other| other.bytes).sum();
            load.used + ((WRITE_COPIES * promised) as u64) < load.room
        })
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

    fn request(link: u64, is_observer: bool) -> Request {
        Request {
            link: LinkId(link),
            bytes: MB,
            is_observer,
        }
    }

    fn requested_by_three() -> Permits {
        let mut permits = Permits::default();
        (1..=3).for_each(|link| permits.request(request(link, true), load(0, 0)));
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
    fn a_voter_waits_for_other_voters_and_not_for_observers() {
        let mut permits = requested_by_three();
        let review = |permits: &mut Permits| permits.review(Millis(0), load(0, 0), |_| Some(true));
        assert_eq!(review(&mut permits), [LinkId(1)]);

        (4..=5).for_each(|link| permits.request(request(link, false), load(0, 0)));
        assert_eq!(review(&mut permits), [LinkId(4)]);
    }

    #[test]
    fn writes_that_log_less_than_their_weight_do_not_delay_later_ones() {
        let mut permits = Permits::default();
        let mut is_permitted = |second: i64, load_then| {
            permits.request(request(1, false), load(0, 0));
            permits.review(Millis(1000 * second), load_then, |_| Some(true)) == [LinkId(1)]
        };

        assert!((0..100).all(|second| is_permitted(second, load(0, 0))));
        assert!(is_permitted(100, load(ROOM, 3 * ROOM)));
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
