//! Collects the values from which the [gate](crate::client::gate) decides, and carries out its waits:
//! counts them, and arranges the connection's next turn.

use super::Connection;
use crate::client::end::{End, Stop};
use crate::client::gap::Gap;
use crate::client::gate::{
    Basics, Decision, Demand, Outstanding, Pipeline, Read, Write, patience, wait_max,
};
use crate::client::port::ClientPort;
use crate::client::protocol::{Request, class_of};
use crate::client::restriction::{CLOSE_DELAY, EVICTED, PAUSE, WATCH_DENIED, shortened};
use crate::client::scratch::Buffers;
use crate::observability::metrics::bump;
use crate::observability::metrics::wait::Wait;
use crate::shared::connection::order::Class;
use crate::shared::connection::restriction::Restriction;
use oxkeeper_machine::sync::atomic::Ordering::{Relaxed, SeqCst};
use oxkeeper_proto::extension::command::IncidentQuery;
use oxkeeper_proto::internal::WritePause;
use oxkeeper_replica::internal::{LeaseEvent, Permit};
use oxkeeper_replica::pipeline::route::Route;
use oxkeeper_replica::{Event, Mode};
use oxkeeper_types::{Millis, OpCode, SessionId};

/// No event announces free memory, the end of a pause, or that a client has stopped reading.
const BUFFERS_RETRY: Millis = Millis(5);
const PAUSE_RETRY: Millis = Millis(1);
pub(super) const OUTPUT_RETRY: Millis = Millis(50);

/// The queue wakes a write when it may proceed. Until then, its turns only renew the session and
/// notice the throttle's deadlines.
const QUEUE_RETRY: Millis = Millis(100);

/// What holds for all requests of one pass over a connection's input.
#[derive(Clone, Copy)]
pub(super) struct Pass {
    pub now: Millis,
    pub input_bytes: usize,
    permit: Permit,
}

impl Connection {
    /// The I/O thread checks the leases itself, because the core may be blocked.
    #[inline]
    pub(super) fn begin_pass(&self, port: &ClientPort, now: Millis, input_bytes: usize) -> Pass {
        let mode = &port.serving.mode;
        if !mode.has_long_lease(now) {
            let permit = Permit::AfterRenewal;
            return Pass {
                now,
                input_bytes,
                permit,
            };
        }

        let timeout = self.link.timeout();
        let own_end = Millis(self.link.lease_end.load(SeqCst));
        let is_leader = mode.get() == Mode::Leader;
        let permit = mode
            .session_lease()
            .permit(now, is_leader, timeout, own_end);
        Pass {
            now,
            input_bytes,
            permit,
        }
    }

    /// The least that the request needs. A read is decided again when its size is known.
    #[inline]
    pub(super) fn demand_of(&self, port: &ClientPort, request: &Request) -> Demand {
        let is_incident_query = || {
            IncidentQuery::parse(request.body).is_some() && port.core.incidents.service().is_some()
        };

        match (
            request.route,
            class_of(request.route, &self.output.sender.order),
        ) {
            (Route::Read(_), Class::Here) => Demand::Read {
                is_large: self.flow.reason() == Some(Wait::Buffers)
                    && self.output.is_large(self.reads.response_cost),
            },
            (Route::Read(_), Class::Core) => Demand::PipelinedRead { is_large: false },
            // An operator must be able to investigate the overload.
            (Route::Submit(OpCode::Sync), _) if is_incident_query() => Demand::Local,
            (Route::Submit(op), Class::Core) => Demand::Write(op),
            (Route::Submit(_), Class::Here) | (Route::Auth | Route::Sasl | Route::Refuse, _) => {
                Demand::Local
            }
        }
    }

    /// Changes nothing. It collects only the values that this kind of request depends on.
    #[inline(always)]
    pub(super) fn decide(&self, port: &ClientPort, demand: Demand, pass: Pass) -> Decision {
        let basics = Basics {
            has_outstanding: self.output.sender.order.outstanding() > 0,
            lacks_leader: pass.permit != Permit::Now || port.is_held(),
            has_gaps: self.output.sender.has_gaps(),
            is_paced: self.flow.pacing.delays(pass.now),
        };
        if let Some(reason) = basics.wait_of(demand) {
            return Decision::Wait(reason);
        }

        let wait = match demand {
            Demand::Local => None,
            Demand::Read { is_large } => self.wait_of_read(port, is_large, pass.now),
            Demand::PipelinedRead { is_large } => self
                .wait_of_read(port, is_large, pass.now)
                .or_else(|| self.pipeline(port).wait_of_read(self.flow.has_credit())),
            Demand::Write(op) => return self.decide_write(port, op, pass.now),
        };
        wait.map_or(Decision::Proceed, Decision::Wait)
    }

    /// Asks the gate about a request that is no write, and therefore cannot be refused.
    pub(super) fn pass_gate(
        &self,
        port: &ClientPort,
        demand: Demand,
        pass: Pass,
    ) -> Result<(), Stop> {
        match self.decide(port, demand, pass) {
            Decision::Proceed => Ok(()),
            Decision::Wait(reason) => Err(reason.into()),
            refusal => unreachable!("{refusal:?} for {demand:?}"),
        }
    }

    #[inline(always)]
    fn wait_of_read(&self, port: &ClientPort, is_large: bool, now: Millis) -> Option<Wait> {
        if Read::is_negligible(is_large, self.output.backlog(), self.output.allowance) {
            return None;
        }
        self.read_facts(port, is_large, self.flow.waited(now))
            .wait()
    }

    pub(super) fn read_facts(&self, port: &ClientPort, is_large: bool, waited: Millis) -> Read {
        let memory = &port.core.memory;
        Read {
            is_large,
            unsent: self.output.backlog(),
            allowance: self.output.allowance,
            is_client_blocked: self.flow.blockage.is_blocked(),
            are_buffers_half_full: memory.are_buffers_half_full(),
            are_buffers_nearly_full: memory.are_buffers_nearly_full(),
            waited,
            wait_max: wait_max(self.link.timeout()),
        }
    }

    #[inline]
    pub(super) fn review_blockage(&mut self, port: &ClientPort) {
        let sender = &self.output.sender;
        let is_stalled_for = |time: Millis| {
            let now = port.serving.clock.micros();
            self.link
                .buffered
                .is_idle_for(time.0.unsigned_abs() * 1000, now)
                && sender.socket.arrived() > 0
        };
        self.flow.blockage.review(
            self.output.backlog() > 0,
            || self.link.timeout(),
            is_stalled_for,
        );
    }

    #[inline]
    pub(super) fn outstanding_facts(&self, port: &ClientPort) -> Outstanding {
        Outstanding {
            own: self.output.sender.order.writes(),
            all: port.outstanding.load(Relaxed),
            limit: port.options.outstanding_max,
            must_fill_batches: port.has_flush_delay.load(Relaxed),
        }
    }

    #[inline]
    pub(super) fn pipeline(&self, port: &ClientPort) -> Pipeline {
        let order = &self.output.sender.order;
        let is_saturated = self.outstanding_facts(port).holds_back()
            || port.core.logs_failures_on_full_disk.load(Relaxed);

        Pipeline {
            is_at_limit: !order.may_take(Class::Core, is_saturated),
            bytes: order.bytes(),
            write_bytes: order.bytes() - order.read_bytes(),
            room: port.core.writes.room(&port.core.memory),
            output_share: self.output.share,
        }
    }

    fn decide_write(&self, port: &ClientPort, op: OpCode, now: Millis) -> Decision {
        let options = &port.options;
        let has_throttle = options.requests_max > 0;
        let stalled = self.stalled_for(op, now).zip(options.throttled_op_wait);
        let pause = port.core.write_pause.get();
        let has_pause = pause != WritePause::None;

        let write = Write {
            stale_reason: self
                .stale_reason(port, op, now)
                .filter(|_| options.drop_stale && has_throttle),
            has_timed_out: stalled.is_some_and(|(stalled, max)| stalled > max),
            pipeline: self.pipeline(port),
            is_throttled: has_throttle && port.outstanding.load(Relaxed) >= options.requests_max,
            pause,
            is_heavy_writer: has_pause && self.flow.is_heavy_writer(now),
            is_overdue: has_pause && !self.may_wait(now),
            is_disk_behind: port.serving.history.backlog.room_for_clients() == 0,
            queue: self.flow.standing_in(&port.core.writes),
        };
        write.decide()
    }

    /// Why a stalled write is stale, if it is (ZooKeeper's `Request.isStale`).
    #[inline]
    pub(super) fn stale_reason(
        &self,
        port: &ClientPort,
        op: OpCode,
        now: Millis,
    ) -> Option<&'static str> {
        let stalled = self.stalled_for(op, now)?;

        if port.options.stale_by_connection && self.input.has_ended {
            Some("the client disconnected")
        } else if port.options.stale_by_latency && stalled > self.link.timeout() {
            Some("it has waited longer than the session's timeout")
        } else {
            None
        }
    }

    /// For how long the server's load has held the write back. ZooKeeper's throttler exempts a
    /// closeSession.
    #[inline]
    fn stalled_for(&self, op: OpCode, now: Millis) -> Option<Millis> {
        (self.flow.is_stalled() && op != OpCode::CloseSession).then(|| self.flow.waited(now))
    }

    /// Whether the next request has waited for less than [`wait_max`].
    #[inline]
    pub(super) fn may_wait(&self, now: Millis) -> bool {
        self.flow.waited(now) < wait_max(self.link.timeout())
    }

    /// Records that the next request waits. The caller holds no lock.
    pub(super) fn wait(
        &mut self,
        port: &ClientPort,
        scratch: &mut Buffers,
        reason: Wait,
        Pass { now, permit, .. }: Pass,
    ) {
        let metrics = &port.metrics.io[self.link.thread];
        if self.flow.begin_wait(reason, now) {
            bump(&metrics.requests.waits[reason as usize], 1);
        }

        if reason != Wait::Window {
            self.flow.leave_queue();
        }

        match reason {
            // The core wakes the connection when it renews the lease, or else closes it.
            Wait::Leader if permit == Permit::AfterReport && !port.is_held() => {
                let session = self.protocol.session();
                port.core.enqueue(Event::Lease(LeaseEvent::Wanted(session)));
            }
            // Stuck clients must not keep the share in force.
            Wait::Pipeline if self.output.share.is_some() => port.evict_stuck(),
            Wait::Order | Wait::Leader | Wait::Pipeline | Wait::Output => {}
            Wait::Pace => {
                self.flow
                    .wake_at(scratch, self.link.conn, self.flow.pacing.proceeds_at())
            }
            Wait::Throttle => {
                self.touch(scratch);
                bump(&metrics.throttle_waits, 1);
            }
            Wait::Window => {
                self.touch(scratch);
                let delay = if self.flow.is_in_queue() {
                    QUEUE_RETRY
                } else {
                    PAUSE_RETRY
                };
                self.flow.retry_within(scratch, self.link.conn, delay, now);
            }
            Wait::Buffers => self.wait_for_buffers(port, scratch, self.flow.waited(now), now),
        }
    }

    /// Records that the first gap in the output waits.
    pub(super) fn wait_at_gap(
        &mut self,
        port: &ClientPort,
        scratch: &mut Buffers,
        gap: &mut Gap,
        reason: Wait,
        now: Millis,
    ) {
        if gap.begin_wait(reason, now) {
            let metrics = &port.metrics.io[self.link.thread];
            bump(&metrics.requests.waits[reason as usize], 1);
        }

        match reason {
            Wait::Buffers => self.wait_for_buffers(port, scratch, gap.waited(now), now),
            Wait::Output => self
                .flow
                .retry_within(scratch, self.link.conn, OUTPUT_RETRY, now),
            // The queue of large reads wakes it.
            _ => {}
        }
    }

    fn wait_for_buffers(
        &mut self,
        port: &ClientPort,
        scratch: &mut Buffers,
        waited: Millis,
        now: Millis,
    ) {
        self.touch(scratch);
        if waited >= patience(self.link.timeout()) {
            port.evict_stuck();
        }
        self.flow
            .retry_within(scratch, self.link.conn, BUFFERS_RETRY, now);
    }

    /// How much to read from the socket. `None` if a large request waits there for memory, because
    /// reading it would close other connections.
    #[inline]
    pub(super) fn admit_input(
        &mut self,
        port: &ClientPort,
        scratch: &mut Buffers,
    ) -> Option<usize> {
        let memory = &port.core.memory;
        let growth = self.input.growth().filter(|_| self.has_session());

        if growth.is_some_and(|bytes| !memory.have_buffers_room_for(bytes)) {
            let now = port.serving.clock.monotonic();
            if self.may_wait(now) {
                self.wait(port, scratch, Wait::Buffers, self.begin_pass(port, now, 0));
                return None;
            }
        }

        let Some(share) = memory.pipeline_share() else {
            return Some(scratch.read.len());
        };

        // The requests after the next one may have to wait, and can do that in the socket.
        let bytes = self.input.missing_bytes() + share;
        Some(bytes.min(scratch.read.len()))
    }

    /// Fails if an administrator has blocked the client. `session` is its own, or the one that it
    /// wants to resume.
    #[cold]
    pub(super) fn look_up_limits(
        &mut self,
        port: &ClientPort,
        session: SessionId,
    ) -> Result<(), End> {
        let looked_up = self
            .flow
            .pacing
            .look_up_limits(port, session, self.protocol.ids());
        self.output.drops_backlog |= looked_up.is_err();
        looked_up
    }

    /// Gives the request its turn under the client's rate limits. `micros` is the current time.
    #[cold]
    pub(super) fn schedule(
        &mut self,
        port: &ClientPort,
        request: &Request,
        micros: u64,
    ) -> Result<(), End> {
        self.look_up_limits(port, self.protocol.session())?;

        let has_new_input = self.input.take_has_new_bytes();
        self.flow
            .pacing
            .schedule(request, has_new_input, self.link.timeout(), micros);
        Ok(())
    }

    /// Runs at the start of a turn.
    #[cold]
    pub(super) fn enforce_restriction(&mut self, port: &ClientPort) {
        match self.link.restriction.get() {
            Restriction::Paused if self.link.restriction.end_pause() => {
                let pause = shortened(PAUSE, &self.link);
                self.flow
                    .pacing
                    .pause_until(port.serving.clock.monotonic() + pause);
            }
            // The core closes the connection after the responses to its earlier requests.
            Restriction::None | Restriction::Paused | Restriction::WriteDenied => {}
            Restriction::WatchDenied => self.finish(port, End::Because(WATCH_DENIED.into())),
            Restriction::Evicted => self.finish(port, End::Because(EVICTED.into())),
        }
    }

    /// Whether a closing connection with a restriction may close its socket now. If not, it gets a
    /// turn when it may.
    #[cold]
    pub(super) fn has_served_restriction(
        &mut self,
        port: &ClientPort,
        scratch: &mut Buffers,
    ) -> bool {
        // A large read in progress would hold up those of other connections.
        self.abandon_large_read(&mut scratch.large_reads);
        self.output.drops_backlog = true;

        let since = self.protocol.waiting_since().expect("it is closing");
        let due = since + shortened(CLOSE_DELAY, &self.link);
        self.flow.wake_at(scratch, self.link.conn, due);

        self.link.restriction.get() == Restriction::Evicted
            || self.input.has_ended
            || port.serving.clock.monotonic() >= due
    }
}
