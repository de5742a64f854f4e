//! Decides whether a request proceeds, waits or is refused. The decision changes nothing;
//! [`super::waiting`] carries out a wait.
//!
//! # Deadlines
//!
//! A client gives up on a server that has sent nothing for two thirds of the session timeout, and
//! may have been idle for one third when it sends a request. A wait that the server chooses takes
//! at most half of the third that is left ([`wait_max`]). That also suits the `zookeeper-client`
//! crate, which gives up after two fifths and is idle for one.
//!
//! A write that finds the window or the disk's queue full has no deadline, because those limits
//! bound memory. `docs/internals/ARCHITECTURE.md` lists the deadline of each wait.

use super::buffers::SMALL_OUTPUT_BYTES;
use super::limits::Pacing;
use super::port::ClientPort;
use super::protocol::{Request, class_of};
use super::waiting::Flow;
use crate::observability::metrics::wait::Wait;
use crate::shared::connection::handle::ConnectionHandle;
use crate::shared::connection::order::Class;
use crate::shared::connection::sender::Sender;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_proto::extension::command::IncidentQuery;
use oxkeeper_proto::internal::WritePause;
use oxkeeper_replica::internal::Permit;
use oxkeeper_replica::output::Mode;
use oxkeeper_replica::pipeline::route::Route;
use oxkeeper_types::limits::OUTBOX_BYTES_HIGH;
use oxkeeper_types::{Millis, OpCode};

/// A connection with more than this in flight is a bulk writer.
pub(super) const BULK_BYTES: usize = 512 << 10;

/// A lone write up to this size finds room even when larger ones have filled the window.
const SMALL_WRITE_BYTES: usize = 64 << 10;

/// A read that has waited for this long closes stuck clients, and goes ahead of newer reads.
pub(super) const OVERDUE: Millis = Millis(1000);

/// What a request needs from the server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Demand {
    /// A response of the I/O thread that needs no tree, such as that to a login.
    Local,
    /// A read on the I/O thread. Its size is known only once it has been tried.
    Read { is_large: bool },
    /// A read that the core serves between the connection's writes. `bytes` go in flight with it.
    PipelinedRead { bytes: usize, is_large: bool },
    /// A write or a sync.
    Write { op: OpCode, bytes: usize },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Decision {
    Proceed,
    Wait(Wait),
    /// It fails with `ThrottledOp`, because it has waited for `throttled_op_wait_time`.
    Throttled,
    /// Its connection closes for this reason (`request_throttle_drop_stale`).
    Stale(&'static str),
}

/// The longest wait that the server imposes on a request of this connection.
pub(super) fn wait_max(link: &ConnectionHandle) -> Millis {
    Millis(link.timeout().0 / 6)
}

/// Whether connections are held open while the ensemble elects a leader. Without a leader no
/// request gets a response, so that no client trusts its session for longer than with ZooKeeper.
/// The core closes or wakes the connection when the hold ends.
pub(super) fn is_held(port: &ClientPort) -> bool {
    port.serving.role() == Mode::Looking
}

/// What the decision on a connection's next request depends on.
pub(super) struct Gate<'a> {
    pub port: &'a ClientPort,
    pub link: &'a ConnectionHandle,
    pub sender: &'a Sender,
    pub flow: &'a Flow,
    pub pacing: &'a Pacing,
    pub permit: Permit,
    pub has_client_left: bool,
    pub now: Millis,
}

impl Gate<'_> {
    /// The least that the request needs. A read is decided again when its size is known.
    #[inline]
    pub(super) fn demand_of(&self, request: &Request) -> Demand {
        let order = &self.sender.order;
        let bytes = request.frame_bytes;

        match (request.route, class_of(request.route, order)) {
            (Route::Read(_), Class::Here) => Demand::Read {
                is_large: self.flow.reason() == Some(Wait::Buffers),
            },
            (Route::Read(_), Class::Core) => Demand::PipelinedRead {
                bytes,
                is_large: false,
            },
            // An operator must be able to investigate the overload.
            (Route::Submit(OpCode::Sync), _) if self.is_incident_query(request) => Demand::Local,
            (Route::Submit(op), Class::Core) => Demand::Write { op, bytes },
            (Route::Submit(_), Class::Here) | (Route::Auth | Route::Sasl | Route::Refuse, _) => {
                Demand::Local
            }
        }
    }

    #[inline(always)]
    pub(super) fn decide(&self, demand: Demand) -> Decision {
        let needs_all_responses = matches!(demand, Demand::Local | Demand::Read { .. });
        if needs_all_responses && self.sender.order.outstanding() > 0 {
            return Decision::Wait(Wait::Order);
        }
        if self.permit != Permit::Now || is_held(self.port) {
            return Decision::Wait(Wait::Leader);
        }
        if self.pacing.delays(self.now) {
            return Decision::Wait(Wait::Pace);
        }

        let wait = match demand {
            Demand::Local => None,
            Demand::Read { is_large } => self.wait_of_read(is_large),
            Demand::PipelinedRead { bytes, is_large } => self
                .wait_of_read(is_large)
                .or_else(|| self.is_pipeline_full(bytes).then_some(Wait::Pipeline)),
            Demand::Write { op, bytes } => return self.decide_write(op, bytes),
        };
        wait.map_or(Decision::Proceed, Decision::Wait)
    }

    /// Why a stalled write is stale, if it is (ZooKeeper's `Request.isStale`).
    #[inline]
    pub(super) fn stale_reason(&self, op: OpCode) -> Option<&'static str> {
        let stalled = self.stalled_for(op)?;
        let timeout = self.link.timeout();
        let options = &self.port.options;

        if options.stale_by_connection && self.has_client_left {
            Some("the client disconnected")
        } else if options.stale_by_latency && stalled > timeout {
            Some("it has waited longer than the session's timeout")
        } else {
            None
        }
    }

    fn is_incident_query(&self, request: &Request) -> bool {
        IncidentQuery::parse(request.body).is_some() && self.port.core.incidents.service().is_some()
    }

    /// Only reads wait for output: a write's response is smaller than the input that it frees.
    #[inline(always)]
    fn wait_of_read(&self, is_large: bool) -> Option<Wait> {
        let unsent = self.sender.waiting();
        if unsent <= SMALL_OUTPUT_BYTES && !is_large {
            return None;
        }

        let memory = &self.port.core.memory;
        let is_short = memory.are_buffers_half_full();
        if unsent > OUTBOX_BYTES_HIGH || unsent > SMALL_OUTPUT_BYTES && is_short {
            return (!self.is_client_blocked()).then_some(Wait::Output);
        }

        let waited = self.flow.waited(self.now);
        let is_overdue =
            waited >= wait_max(self.link) || waited >= OVERDUE && !memory.are_buffers_nearly_full();
        (is_large && is_short && !is_overdue).then_some(Wait::Buffers)
    }

    /// Whether the client has stopped reading while it cannot send, as kazoo does. It is then
    /// waiting for the server, which has no memory left to read its input ahead.
    #[cold]
    fn is_client_blocked(&self) -> bool {
        let micros = wait_max(self.link).0.unsigned_abs() * 1000;
        let now = self.port.serving.clock.micros();

        self.flow.is_input_full
            && self.link.buffered.is_idle_for(micros, now)
            && self.sender.socket.arrived() > 0
    }

    #[inline]
    fn decide_write(&self, op: OpCode, bytes: usize) -> Decision {
        let options = &self.port.options;
        if let Some(reason) = self.stale_reason(op)
            && options.drop_stale
            && options.requests_max > 0
        {
            return Decision::Stale(reason);
        }

        let stalled = self.stalled_for(op).zip(options.throttled_op_wait);
        if stalled.is_some_and(|(stalled, max)| stalled > max) {
            return Decision::Throttled;
        }

        // ZooKeeper's `RequestThrottler`.
        let is_throttled =
            options.requests_max > 0 && self.port.outstanding.load(Relaxed) >= options.requests_max;
        if self.is_pipeline_full(bytes) {
            Decision::Wait(Wait::Pipeline)
        } else if is_throttled {
            Decision::Wait(Wait::Throttle)
        } else if self.is_window_full(bytes) || self.is_paused() {
            Decision::Wait(Wait::Window)
        } else {
            Decision::Proceed
        }
    }

    /// Whether a request must wait for a response to an earlier one. Pipelines take only a part of
    /// the window, which leaves room for the connections with nothing in flight.
    #[inline]
    fn is_pipeline_full(&self, bytes: usize) -> bool {
        let order = &self.sender.order;
        if order.outstanding() == 0 {
            return false;
        }

        let core = &self.port.core;
        let window = core.memory.window();
        let share = if order.bytes() + bytes > BULK_BYTES {
            window / 2
        } else {
            window / 4 * 3
        };

        let is_saturated = core.memory.in_flight.load(Relaxed) >= share
            || self.port.outstanding.load(Relaxed) > self.port.options.outstanding_max
            || core.logs_failures_on_full_disk.load(Relaxed);
        !order.may_take(Class::Core, is_saturated)
    }

    /// Whether the write would exceed the memory for writes in flight, or overtake one that waits
    /// for it.
    #[inline]
    fn is_window_full(&self, bytes: usize) -> bool {
        let memory = &self.port.core.memory;
        let in_flight = memory.in_flight.load(Relaxed);
        let window = memory.window();

        // The writes of closed connections have left the window, but still wait for the disk.
        if self.port.serving.history.backlog.is_full() {
            return true;
        }
        if bytes <= SMALL_WRITE_BYTES {
            // The last large write may have exceeded the window by its size.
            return in_flight >= 2 * window + self.port.options.frame_bytes_max;
        }

        let since = self.flow.waits_since(self.now);
        in_flight >= window || !self.is_overdue() && self.port.waiting_writes.has_older(since)
    }

    /// Whether a backlog holds the write back. The connections that have caused it wait first.
    #[inline]
    fn is_paused(&self) -> bool {
        let is_paused = match self.port.core.write_pause.get() {
            WritePause::None => false,
            WritePause::Large => self.flow.is_heavy_writer(self.now),
            WritePause::All => true,
        };
        is_paused && !self.is_overdue()
    }

    fn is_overdue(&self) -> bool {
        self.flow.waited(self.now) >= wait_max(self.link)
    }

    /// For how long the server's load has held the write back. ZooKeeper's throttler exempts a
    /// closeSession.
    #[inline]
    fn stalled_for(&self, op: OpCode) -> Option<Millis> {
        (self.flow.is_stalled() && op != OpCode::CloseSession).then(|| self.flow.waited(self.now))
    }
}
