//! Keeps a client from giving up while its next request waits: reads its input ahead, so that its
//! send does not block, and responds to the pings in that input.

use super::Connection;
use super::waits::{OUTPUT_RETRY, Pass};
use crate::client::end::End;
use crate::client::gate::stall::{
    Ping, ReadAhead, STALL, STALL_BYTES_MAX, STALL_REQUESTS_MAX, stall_period,
};
use crate::client::port::ClientPort;
use crate::client::protocol::{Request, write_status};
use crate::client::scratch::Buffers;
use crate::observability::metrics::wait::Wait;
use crate::util::clock::to_millis;
use oxkeeper_proto::client::XID_PING;
use oxkeeper_replica::Mode;
use oxkeeper_types::{ErrorCode, Millis, Zxid};

impl Connection {
    /// Reads ahead during a wait. Some clients read nothing while a send blocks, or fail when one
    /// does.
    pub(super) fn keep_client_sending(
        &mut self,
        port: &ClientPort,
        scratch: &mut Buffers,
        out: &mut Vec<u8>,
    ) -> Result<(), End> {
        let reason = match self.flow.reason() {
            Some(reason @ (Wait::Output | Wait::Pace)) => reason,
            Some(Wait::Order | Wait::Leader | Wait::Pipeline | Wait::Window)
                if self.input.is_readable || self.flow.waits_for_commits() =>
            {
                self.tend_stall(port, scratch, out);
                return Ok(());
            }
            _ => return Ok(()),
        };

        let now = port.serving.clock.monotonic();
        let is_full = self.read_ahead(port, port.core.memory.read_ahead_max());
        self.flow.blockage.is_input_full = is_full;

        if reason == Wait::Output {
            if is_full {
                self.flow
                    .retry_within(scratch, self.link.conn, OUTPUT_RETRY, now);
            }
            return Ok(());
        }

        // After a refused write, the pause is too short to matter to the client.
        if !self.flow.pacing.is_limited() {
            return Ok(());
        }
        if self.input.has_ended {
            self.output.drops_backlog = true;
            return Err(End::Because(
                "the client has left while its requests waited for `limit`".into(),
            ));
        }

        self.flow
            .pacing
            .on_read_ahead(is_full, &self.output.sender.socket, now);
        self.respond_to_pings(out);
        Ok(())
    }

    /// Lets them overtake the requests that wait. Those have passed the check of the lease.
    fn respond_to_pings(&mut self, out: &mut Vec<u8>) {
        for _ in 0..self.input.take_pings() {
            write_status(XID_PING, Zxid::ZERO, ErrorCode::Ok, out);
        }
    }

    /// Keeps the client of a stalled request from giving up where ZooKeeper would have served it.
    fn tend_stall(&mut self, port: &ClientPort, scratch: &mut Buffers, out: &mut Vec<u8>) {
        let Some(blocked_since) = self.flow.blocked_since.map(to_millis) else {
            return;
        };
        let now = to_millis(port.serving.clock.micros());
        let oldest = self.output.sender.order.oldest_since();
        let unanswered = now - oldest.map_or(blocked_since, |since| since.min(blocked_since));

        // A full socket raises no event.
        self.flow.retry_within(scratch, self.link.conn, STALL, now);
        if unanswered < STALL {
            return;
        }

        let blocked_for = now - blocked_since;
        let do_pings_overtake =
            self.flow.waits_for_commits() && self.ping_facts(port, blocked_for, now).overtakes();

        self.read_ahead_in_stall(port, blocked_for, do_pings_overtake, now);
        if do_pings_overtake {
            self.respond_to_pings(out);
        }
    }

    fn ping_facts(&self, port: &ClientPort, blocked_for: Millis, now: Millis) -> Ping {
        // Checks are up to a retry apart.
        let recently = now - stall_period(self.link.timeout()) - STALL;
        let writes = &port.core.writes;

        Ping {
            has_recent_response: self.output.sender.responded_at >= recently,
            is_in_moving_queue: self.flow.is_in_queue() && writes.has_moved_since(recently),
            is_primary: matches!(port.serving.role(), Mode::Leader | Mode::Standalone),
            has_backlog: self.flow.has_following(),
            room: writes.room(&port.core.memory),
            blocked_for,
            timeout: self.link.timeout(),
        }
    }

    fn read_ahead_in_stall(
        &mut self,
        port: &ClientPort,
        blocked_for: Millis,
        do_pings_overtake: bool,
        now: Millis,
    ) {
        let period = stall_period(self.link.timeout());
        let stuck_periods = (blocked_for.0 / period.0).max(0) as usize;

        // A connection's share of the queue can be too small to wake its client's send.
        let is_held_back = stuck_periods > 0 || self.flow.depends_on_queue();
        if is_held_back {
            self.input.ahead.plan_to_wake_sender(period, now);
        }

        // All writers stall together, so they must leave room for other clients' reads.
        let memory = &port.core.memory;
        let reserved = memory.buffers_half() as usize / 4;
        let room = memory.read_ahead_max().saturating_sub(reserved);

        let room_at_once = room.saturating_sub(reserved / 2);
        let room = room.max(self.input.ahead.capacity());

        if do_pings_overtake {
            let socket = &self.output.sender.socket;
            self.input.ahead.find_final_ping(socket, room, period, now);
        }

        let is_at_limit = self.flow.reason() == Some(Wait::Pipeline)
            && !self.flow.depends_on_queue()
            && self.outstanding_facts(port).holds_back();
        let within_count = self.input.ahead_within(STALL_REQUESTS_MAX);
        let read_ahead = ReadAhead {
            level: self.input.ahead.review_level(within_count),
            room_at_once,
            room,
            is_at_limit,
            through_ping: self.input.ahead.through_ping(),
            within_count,
            to_wake_sender: self.input.ahead.to_wake_sender(),
            stuck_periods,
        };
        let is_full = self.read_ahead(port, read_ahead.bytes());
        self.input.is_backed_up = is_full && self.output.sender.socket.is_input_backed_up();
    }

    /// Estimates how many requests follow the next one, as if all were alike. It includes the socket,
    /// because short reads must not reduce a pipeline's share.
    pub(super) fn requests_after(&mut self, request: &Request, pass: Pass) -> usize {
        let input_bytes = pass.input_bytes + self.input.unread(&self.output.sender.socket);
        let seen = (input_bytes / request.frame_bytes).saturating_sub(1);

        // Nor must a lack of memory, so a full socket counts like a complete read-ahead.
        if std::mem::take(&mut self.input.is_backed_up) && seen > 0 {
            return seen.max(STALL_REQUESTS_MAX.min(STALL_BYTES_MAX / request.frame_bytes));
        }
        seen
    }

    /// Returns whether it stopped at `bytes_max`.
    fn read_ahead(&mut self, port: &ClientPort, bytes_max: usize) -> bool {
        let socket = &self.output.sender.socket;
        let ahead = self.input.read_ahead(socket, bytes_max, port.turn_work_max);

        self.turn.is_interrupted |= ahead.has_more;
        if ahead.bytes > 0 {
            self.activity.on_read();
        }
        ahead.is_full
    }
}
