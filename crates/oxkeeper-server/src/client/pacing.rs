//! Enforces the [limits](crate::shared::limits) on one connection: closes it if it is blocked, and
//! paces its requests.
//!
//! A paced client must not time out. Its pings overtake the waiting requests. Most clients do not
//! ping while they keep sending, and some reject a ping response that they have not requested, so
//! the wait for each request is bounded too.
//!
//! A frozen client looks like a live C client, which sends no pings while it has requests in
//! flight. The backlog of a silent client is therefore served at full speed: a live one then speaks
//! again, and the session of a dead one expires.

use super::end::End;
use super::gate::wait_max;
use super::port::ClientPort;
use super::protocol::Request;
use crate::shared::limits::{Limit, Target};
use crate::util::clock::to_millis;
use oxkeeper_machine::net::TcpStream;
use oxkeeper_machine::sync::Arc;
use oxkeeper_proto::extension::command::IncidentQuery;
use oxkeeper_replica::pipeline::route::Route;
use oxkeeper_types::{Id, Millis, OpCode, SessionId};

/// What the sending and the receiving socket can hold, with Linux's defaults.
const SOCKET_BYTES_MAX: usize = 10 << 20;

/// It takes a runaway loop to fill the read-ahead with smaller requests, and draining those would
/// void its limit.
const DRAINED_REQUEST_BYTES_MIN: usize = 256;

/// The time at which a connection's next request may proceed.
#[derive(Default)]
pub(super) struct Pacing {
    /// Of the table when `limits` were looked up.
    generation: u64,
    limits: Vec<Arc<Limit>>,
    /// When the rate allows the next request.
    slot: Option<Millis>,
    /// When the next request proceeds regardless of the rate.
    deadline: Option<Millis>,
    /// The earlier of those two, unless the request is exempt.
    turn_at: Option<Millis>,
    /// After a refused write.
    paused_until: Millis,
    /// Since when input has been left in the socket for lack of room.
    full_since: Option<Millis>,
    /// Bytes of requests that proceed at once, to make that room.
    drain_bytes: usize,
    /// When the client last showed that it is alive.
    heard_at: Millis,
}

impl Pacing {
    /// Forces a new lookup of the limits, because the session or the identities have changed.
    pub(crate) fn invalidate(&mut self) {
        self.generation = 0;
    }

    pub(super) fn pause_until(&mut self, end: Millis) {
        self.paused_until = end;
    }

    #[inline]
    pub(super) fn proceeds_at(&self) -> Millis {
        self.turn_at
            .map_or(self.paused_until, |at| at.max(self.paused_until))
    }

    #[inline]
    pub(super) fn delays(&self, now: Millis) -> bool {
        now < self.proceeds_at()
    }

    /// Whether the next request has a place in the schedule of a `limit`.
    pub(super) fn is_limited(&self) -> bool {
        self.turn_at.is_some()
    }

    /// The last limit has been lifted.
    #[inline]
    pub(super) fn lift(&mut self) {
        self.turn_at = None;
    }

    #[cold]
    pub(crate) fn on_request_taken(&mut self, bytes: usize) {
        // A request that proceeded early leaves its slot to the next, or reservations would run
        // ever further ahead.
        let deadline = self.deadline.take();
        self.slot
            .take_if(|slot| deadline.is_some_and(|deadline| *slot <= deadline));
        self.drain_bytes = self.drain_bytes.saturating_sub(bytes);
    }

    pub(super) fn on_read_ahead(&mut self, is_full: bool, socket: &TcpStream, now: Millis) {
        if !is_full {
            self.full_since = None;
            self.drain_bytes = 0;
            return;
        }

        self.full_since.get_or_insert(now);
        // The client cannot send, so only its host can be observed.
        if !socket.is_retransmitting() {
            self.heard_at = now;
        }
    }

    /// Refreshes the limits that apply to this client, if the table has changed. Fails if the
    /// client is blocked. `session` is its own, or the one that it wants to resume.
    #[cold]
    pub(super) fn look_up_limits(
        &mut self,
        port: &ClientPort,
        session: SessionId,
        ids: &[Id],
    ) -> Result<(), End> {
        let table = &port.core.incidents.limits;
        let generation = table.generation();
        if std::mem::replace(&mut self.generation, generation) != generation {
            self.limits = table.matching(&Target::all_of(&port.serving.options.auth, session, ids));
            self.limits.extend(table.blocking(session));
            self.slot = None;
            self.full_since = None;
            self.drain_bytes = 0;
        }

        let Some(limit) = self.limits.iter().find(|limit| limit.blocks()) else {
            return Ok(());
        };
        limit.block_session(session);
        Err(End::Because(format!(
            "an administrator has blocked its {}; see `limit`",
            limit.target().kind()
        )))
    }

    /// Gives the request its turn under the client's rate limits. `micros` is the current time.
    #[cold]
    pub(super) fn schedule(
        &mut self,
        request: &Request,
        has_new_input: bool,
        timeout: Millis,
        micros: u64,
    ) {
        let now = to_millis(micros);
        if has_new_input {
            self.heard_at = now;
        }

        let wait_max = wait_max(timeout);
        let is_silent = now - self.heard_at >= Millis(timeout.0 / 2);
        let proceeds_at_once = self.limits.is_empty()
            || is_exempt(request)
            || is_silent
            || self.is_draining(request, now, wait_max);

        self.turn_at = (!proceeds_at_once).then(|| self.reserve(micros, wait_max));
    }

    /// Reserves the next request's slot, unless it has one. `micros` is the current time.
    fn reserve(&mut self, micros: u64, wait_max: Millis) -> Millis {
        let reserve = || {
            let slots = self.limits.iter().map(|limit| limit.reserve(micros));
            to_millis(slots.max().unwrap_or(0))
        };
        let slot = *self.slot.get_or_insert_with(reserve);
        let deadline = *self.deadline.get_or_insert(to_millis(micros) + wait_max);
        slot.min(deadline)
    }

    /// Whether the request proceeds at once, because the client's write may be blocked, or its ping
    /// stuck in the socket.
    fn is_draining(&mut self, request: &Request, now: Millis, wait_max: Millis) -> bool {
        if self
            .full_since
            .take_if(|since| now - *since >= wait_max)
            .is_some()
        {
            self.drain_bytes = SOCKET_BYTES_MAX;
        }

        self.drain_bytes > 0 && request.frame_bytes >= DRAINED_REQUEST_BYTES_MIN
    }
}

/// Whether no limit delays the request: it keeps the session, or may lift a limit.
fn is_exempt(request: &Request) -> bool {
    match request.route {
        Route::Auth
        | Route::Sasl
        | Route::Read(OpCode::Ping | OpCode::SetWatches | OpCode::SetWatches2) => true,
        Route::Submit(OpCode::Sync) => {
            IncidentQuery::parse(request.body).is_some_and(|q| q.0.starts_with(b"limit"))
        }
        _ => false,
    }
}
