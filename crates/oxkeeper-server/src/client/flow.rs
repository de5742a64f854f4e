//! A connection's part of the flow control: what its next request waits for, and since when.

use super::blockage::Blockage;
use super::gate::Queue;
use super::pacing::Pacing;
use super::scratch::Buffers;
use crate::observability::metrics::wait::Wait;
use crate::shared::connection::handle::ConnectionHandle;
use crate::shared::write_queue::{Debt, Place, WriteQueue, Writes};
use oxkeeper_machine::sync::Arc;
use oxkeeper_types::{ConnId, Millis};
use std::cmp::Reverse;

/// A connection is a heavy writer while it exceeds this many bytes per millisecond by more than
/// [`BURST_BYTES`].
const LIGHT_RATE: usize = 128;
const BURST_BYTES: usize = 64 << 10;

/// A heavy writer that stops counts as a light one again within two seconds.
const WRITTEN_BYTES_MAX: usize = BURST_BYTES + 2000 * LIGHT_RATE;

/// A client that writes this long after its last write's response does not keep the queue full.
const IDLE_MIN: Millis = Millis(1000);

#[derive(Default)]
pub(super) struct Flow {
    /// Why the next request waits, and since when.
    wait: Option<(Wait, Millis)>,
    /// The next request's place in the queue of writes.
    place: Option<Place>,
    /// What is left of a granted place, until the end of the turn unless it is `extended`.
    credit: Option<usize>,
    /// A batch's granted place, which keeps the room for its credit through several turns.
    extended: Option<Place>,
    /// Reads have used some of its last place.
    has_spent_on_reads: bool,
    debt: Debt,
    /// The largest [`Writes::following`] since a write last joined the queue with nothing behind it.
    /// A batch thereby keeps its share until its end.
    most_following: usize,
    /// Its last write came through the queue, and it has not paused since.
    was_queued: bool,
    /// Since when, in microseconds, the next request has been complete but unable to start.
    pub blocked_since: Option<u64>,
    pub pacing: Pacing,
    pub blockage: Blockage,
    /// A leaky bucket of the bytes of its writes, as of `written_at`.
    written_bytes: usize,
    written_at: Millis,
    /// The last timer that was set.
    wakes_at: Millis,
}

impl Flow {
    #[inline]
    pub(super) fn reason(&self) -> Option<Wait> {
        self.wait.map(|(reason, _)| reason)
    }

    #[inline]
    pub(super) fn is_stalled(&self) -> bool {
        self.reason().is_some_and(Wait::is_stall)
    }

    /// Since when the next request has waited for the server. A wait for the connection's own
    /// responses does not count: the client's timeout starts again with each.
    #[inline]
    pub(super) fn waits_since(&self, now: Millis) -> Millis {
        match self.wait {
            None | Some((Wait::Pipeline | Wait::Output, _)) => now,
            Some((_, since)) => since,
        }
    }

    #[inline]
    pub(super) fn waited(&self, now: Millis) -> Millis {
        now - self.waits_since(now)
    }

    /// Returns whether the reason is new.
    pub(super) fn begin_wait(&mut self, reason: Wait, now: Millis) -> bool {
        let is_new = self.reason() != Some(reason);
        self.wait = Some((reason, self.waits_since(now)));
        is_new
    }

    #[inline]
    pub(super) fn end_wait(&mut self) {
        self.wait = None;
        if let Some(place) = self.place.take() {
            self.debt = place.debt();
            self.extended = (place.extension() > 0).then_some(place);
        }
    }

    #[inline]
    pub(super) fn standing_in(&self, queue: &WriteQueue) -> Queue {
        match &self.place {
            Some(place) if place.is_granted() => Queue::Granted,
            None if !queue.has_waiters() && self.extended.is_none() => Queue::Empty,
            _ => Queue::Occupied,
        }
    }

    pub(super) fn is_in_queue(&self) -> bool {
        self.place.is_some()
    }

    /// Whether its next request has passed the check of the lease, and waits for earlier writes.
    #[inline]
    pub(super) fn waits_for_commits(&self) -> bool {
        self.is_in_queue() || self.reason() == Some(Wait::Pipeline)
    }

    /// Whether its next request is a write in the queue, or waits for the writes that came through it.
    pub(super) fn depends_on_queue(&self) -> bool {
        self.is_in_queue() || self.was_queued && self.reason() == Some(Wait::Pipeline)
    }

    /// Whether it is one of the connections that keep the queue or the window full.
    #[inline]
    pub(super) fn is_backlogged(&self) -> bool {
        self.was_queued && self.is_in_queue() || self.reason() == Some(Wait::Pipeline)
    }

    /// Call this before a write joins the queue with none in flight.
    pub(super) fn note_idle_for(&mut self, time: Millis) {
        self.was_queued &= time < IDLE_MIN;
    }

    pub(super) fn join(
        &mut self,
        queue: &Arc<WriteQueue>,
        link: &ConnectionHandle,
        mut writes: Writes,
    ) {
        if writes.following > 0 {
            writes.following = writes.following.max(self.most_following);
        }
        self.most_following = writes.following;

        self.has_spent_on_reads = false;
        let owner = (link.thread, link.conn);
        self.place = Some(queue.join(owner, writes, self.debt));
    }

    pub(super) fn has_following(&self) -> bool {
        self.most_following > 0
    }

    /// A batch's first writes join the queue before the rest has arrived.
    pub(super) fn note_following(&mut self, following: usize) {
        if following > self.most_following
            && let Some(place) = &mut self.place
        {
            self.most_following = following;
            place.deepen(self.debt, following);
        }
    }

    /// Returns whether the place of an earlier write covers this one too.
    pub(super) fn spend_credit(&mut self, weight: usize) -> bool {
        self.credit = self.credit.and_then(|credit| credit.checked_sub(weight));
        if !self.has_credit() {
            self.extended = None;
        }
        self.has_credit()
    }

    #[inline]
    pub(super) fn has_credit(&self) -> bool {
        self.credit.is_some()
    }

    /// Returns true if the credit is too little for this read.
    #[inline]
    pub(super) fn spend_on_read(&mut self, read_bytes: usize) -> bool {
        self.has_spent_on_reads = true;
        !self.spend_credit(read_bytes)
    }

    pub(super) fn has_spent_on_reads(&self) -> bool {
        self.has_spent_on_reads
    }

    #[inline]
    pub(super) fn holds_grant(&self) -> bool {
        self.credit.is_some() || self.extended.is_some()
    }

    /// Ends a turn. The queue has given the unused room to other connections by the next one, unless
    /// a batch keeps it because it `goes_on` at once.
    #[inline]
    pub(super) fn forfeit_credit(&mut self, goes_on: bool) {
        if self.extended.is_none() || !goes_on {
            self.credit = None;
            self.extended = None;
        }
    }

    /// A write that cannot use its turn must not keep the room from others.
    pub(super) fn leave_queue(&mut self) {
        self.place = None;
        if self.extended.take().is_some() {
            self.credit = None;
        }
    }

    /// Ends a pass that began at `start`, in microseconds. Returns when its requests arrived.
    #[inline]
    pub(super) fn end_pass(&mut self, start: u64, has_taken: bool, has_unsent: bool) -> u64 {
        let arrived = self.blocked_since.unwrap_or(start);

        // Waiting for the client to send or to read, or for its `limit`, is not the server's
        // latency.
        let is_blocked = self.reason().is_some_and(|reason| reason != Wait::Pace) && !has_unsent;
        self.blocked_since = is_blocked.then_some(if has_taken { start } else { arrived });
        arrived
    }

    /// Gives the connection a turn at this time.
    pub(super) fn wake_at(&mut self, scratch: &mut Buffers, conn: ConnId, at: Millis) {
        if std::mem::replace(&mut self.wakes_at, at) != at {
            scratch.timers.push(Reverse((at, conn)));
        }
    }

    pub(super) fn retry_within(
        &mut self,
        scratch: &mut Buffers,
        conn: ConnId,
        delay: Millis,
        now: Millis,
    ) {
        if self.wakes_at <= now || self.wakes_at > now + delay {
            self.wake_at(scratch, conn, now + delay);
        }
    }

    #[inline]
    pub(super) fn on_write(&mut self, bytes: usize, now: Millis) {
        self.written_bytes = (self.recent_bytes(now) + bytes).min(WRITTEN_BYTES_MAX);
        self.written_at = now;

        if let Some(place) = &self.place {
            self.credit = Some(place.spare + place.extension());
        }
        self.was_queued = self.has_credit();
    }

    pub(super) fn is_heavy_writer(&self, now: Millis) -> bool {
        self.recent_bytes(now) > BURST_BYTES
    }

    #[inline]
    fn recent_bytes(&self, now: Millis) -> usize {
        let elapsed = usize::try_from((now - self.written_at).0).unwrap_or(0);
        self.written_bytes
            .saturating_sub(elapsed.saturating_mul(LIGHT_RATE))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_depends_on_the_queue_only_behind_a_write_that_came_through_it() {
        let now = Millis(0);
        let queue = Arc::new(WriteQueue::default());
        let place = queue.join((0, ConnId(1)), Writes::default(), Debt::default());
        let mut flow = Flow {
            place: Some(place),
            ..Flow::default()
        };

        let mut after_a_write = || {
            flow.on_write(1000, now);
            flow.end_wait();
            flow.forfeit_credit(false);
            flow.begin_wait(Wait::Pipeline, now);
            flow.depends_on_queue()
        };
        assert!(after_a_write());
        // This write has found room without a place.
        assert!(!after_a_write());
    }

    #[test]
    fn a_writer_is_heavy_by_its_rate_and_not_by_the_size_of_its_writes() {
        let mut steady = Flow::default();
        let mut bulk = Flow::default();
        for now in (0..10_000).map(Millis) {
            steady.on_write(LIGHT_RATE, now);
            bulk.on_write(2 * LIGHT_RATE, now);
        }

        assert!(!steady.is_heavy_writer(Millis(10_000)));
        assert!(bulk.is_heavy_writer(Millis(11_000)));
        assert!(!bulk.is_heavy_writer(Millis(12_000)));
    }

    #[test]
    fn waits_share_their_deadline_unless_the_client_has_had_output() {
        let mut flow = Flow::default();
        flow.begin_wait(Wait::Pipeline, Millis(0));
        flow.begin_wait(Wait::Pace, Millis(100));
        flow.begin_wait(Wait::Window, Millis(200));
        assert_eq!(flow.waited(Millis(300)), Millis(200));
    }
}
