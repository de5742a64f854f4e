//! Slows writers before a queue exceeds its memory, and handles learners that lag.
//!
//! A server applies the strictest pause that its disk, its snapshots or its leader asks for, and
//! passes it on to its learners. A lagging learner receives it late, but the commits of its own
//! writes are just as late, so it adds no more than its
//! [window](crate::shared::memory::MemoryState::window).
//!
//! A slow follower causes no pause. If the quorum needs it, the windows slow the writers. If not,
//! it catches up [from the log](crate::peer::catch_up::logged_run), or from a snapshot.

use super::link::{PeerLink, Side};
use super::permits::{self, Load, Permits, Request};
use crate::peer::shared::{Links, PeerShared};
use crate::shared::memory::Use;
use crate::util::clock::Clock;
use crate::util::lock::lock;
use oxkeeper_machine::sync::atomic::Ordering::{Acquire, Relaxed};
use oxkeeper_proto::internal::WritePause;
use oxkeeper_proto::quorum::Packet;
use oxkeeper_replica::Event;
use oxkeeper_types::Millis;

/// How often a pause is reviewed without an event, since a follower that has stopped causes none.
const REVIEW_INTERVAL: Millis = Millis(20);

/// Writes resume for at least this long, or this server's clients would take all the room before
/// those of its learners.
const RESUME_MIN: Millis = Millis(5);

/// ZooKeeper's `globalOutstandingLimit` bounds the memory of smaller requests.
const HARMLESS_REQUEST_BYTES: usize = 1024;

#[derive(Default)]
pub(crate) struct FlowControl {
    resumed_until: Millis,
    next_review: Option<Millis>,
    permits: Permits,
}

impl FlowControl {
    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        self.next_review
    }

    /// Sets the strictest pause that is needed, and announces it to the learners.
    ///
    /// Call this after each flush. `has_backlog` is whether that left anything queued.
    pub(crate) fn review(&mut self, shared: &PeerShared, has_backlog: bool, clock: Clock) {
        let mut for_disk = shared.server.history.backlog.needed_pause();
        let mut needed = shared.core.memory.snapshot_pause.get();
        let is_notified =
            shared.has_flow_news.load(Relaxed) && shared.has_flow_news.swap(false, Acquire);
        let has_news = has_backlog || is_notified;
        if needed.max(for_disk) == WritePause::None && !has_news && self.next_review.is_none() {
            return;
        }

        let now = clock.monotonic();
        let directory = shared.directory.get();
        let links = lock(&shared.links);

        if is_notified {
            let window = links.values().filter_map(|link| link.leader_window()).min();
            shared.core.memory.set_leader_window(window);
        }

        for link in links.values() {
            needed = needed.max(link.leader_pause.get());

            // A backup or a trial has no clients to send away.
            if directory.members.contains_key(&link.server()) {
                replace_backlog_with_snapshot(shared, link);

                // Renewing keeps dead sessions too, so reads that are merely slow must not count.
                if link.take_read_stall(shared.ping_interval) {
                    shared.core.enqueue(Event::PingsHeldUp { link: link.id });
                }

                // A ZooKeeper learner would take the room that the light writers leave.
                if for_disk == WritePause::All && link.side == Side::Leader && link.ignores_pauses()
                {
                    for_disk = WritePause::Large;
                }
            }
        }

        let pause = self.decide(shared.core.write_pause.get(), needed.max(for_disk), now);
        shared.core.write_pause.set(pause);
        links.values().for_each(|link| link.announce_pause(pause));

        if is_notified || !self.permits.is_idle() {
            self.review_permits(shared, &links, now);
        }
    }

    fn review_permits(&mut self, shared: &PeerShared, links: &Links, now: Millis) {
        let memory = &shared.core.memory;
        let load = Load {
            used: memory.ledger.used_by(Use::Writes),
            room: memory.room(Use::Writes),
            logged: shared.core.space.queued(),
        };
        for link in links.values() {
            if let bytes @ 1.. = link.permit_request.swap(0, Relaxed) {
                let request = Request {
                    link: link.id,
                    bytes,
                    is_observer: link.is_observer.load(Relaxed),
                };
                self.permits.request(request, load);
            }
        }

        let awaits_write = |id| Some(links.get(&id)?.awaits_write.load(Relaxed));
        for id in self.permits.review(now, load, awaits_write) {
            links[&id].give_permit();
        }

        if !self.permits.is_idle() {
            let due = now + permits::REVIEW_INTERVAL;
            self.next_review = Some(self.next_review.map_or(due, |other| other.min(due)));
        }
    }

    /// Returns `needed`, unless that would tighten a pause within [`RESUME_MIN`] of easing it.
    /// Schedules the next review.
    fn decide(&mut self, current: WritePause, needed: WritePause, now: Millis) -> WritePause {
        if needed > current && now < self.resumed_until {
            self.next_review = Some(self.resumed_until);
            return current;
        }

        if needed < current {
            self.resumed_until = now + RESUME_MIN;
        }
        self.next_review = (needed != WritePause::None).then(|| now + REVIEW_INTERVAL);
        needed
    }
}

/// On an observer master: whether this is a ZooKeeper observer's request for which the queue to the
/// leader has no memory. An Oxkeeper leader denies such writes long before that.
#[inline]
pub(super) fn overruns_uplink(shared: &PeerShared, link: &PeerLink, packet: &Packet) -> bool {
    let Packet::Request { request, .. } = packet else {
        return false;
    };
    if request.body.len() <= HARMLESS_REQUEST_BYTES || !link.is_observer.load(Relaxed) {
        return false;
    }

    let memory = &shared.core.memory;
    let room = memory.room(Use::Writes);
    let is_full = |other: &PeerLink| other.side != Side::Leader && other.queued().1 as u64 > room;
    memory.ledger.used_by(Use::Writes) / 2 >= room
        && link.ignores_pauses()
        && lock(&shared.links).values().any(|other| is_full(other))
}

fn replace_backlog_with_snapshot(shared: &PeerShared, link: &PeerLink) {
    if link.needs_snapshot(shared.lag_limit, shared.core.memory.used()) {
        tracing::warn!(
            "closing the connection with {}: it is more than syncLimit behind, and a snapshot is \
             smaller than its backlog. Check its disk, its CPU and the network",
            link.peer()
        );
        link.shut_down();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_resume_for_a_moment_before_the_next_pause() {
        let mut flow = FlowControl::default();
        let now = Millis(100);
        assert_eq!(
            flow.decide(WritePause::Large, WritePause::None, now),
            WritePause::None
        );
        assert_eq!(flow.next_deadline(), None);

        let later = now + RESUME_MIN;
        assert_eq!(
            flow.decide(WritePause::None, WritePause::Large, now),
            WritePause::None
        );
        assert_eq!(flow.next_deadline(), Some(later));

        assert_eq!(
            flow.decide(WritePause::None, WritePause::Large, later),
            WritePause::Large
        );
        assert_eq!(flow.next_deadline(), Some(later + REVIEW_INTERVAL));
    }
}
