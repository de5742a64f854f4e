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

use super::connection::Connection;
use super::io_thread::{Buffers, READ_BYTES};
use super::port::ClientPort;
use super::protocol::{Request, write_status};
use super::read_ahead::ReadAhead;
use super::requests::{End, is_held};
use crate::shared::limits::{Limit, Target};
use oxkeeper_machine::net::TcpStream;
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_proto::client::XID_PING;
use oxkeeper_proto::extension::command::IncidentQuery;
use oxkeeper_replica::pipeline::route::Route;
use oxkeeper_types::{ErrorCode, OpCode, SessionId, Zxid};
use std::cmp::Reverse;
use std::io::{self, ErrorKind, Read};

/// The `zookeeper-client` crate disconnects after 2/5 of the session timeout without input, and may
/// be idle for half of that.
const WAITS_PER_TIMEOUT: u64 = 6;
const AHEAD_BYTES_MAX: usize = 16 << 20;

/// What the sending and the receiving socket can hold, with Linux's defaults.
const SOCKET_BYTES_MAX: usize = 10 << 20;

/// It takes a runaway loop to fill the read-ahead with smaller requests, and draining those would
/// void its limit.
const DRAINED_REQUEST_BYTES_MIN: usize = 256;

/// All times are in microseconds.
#[derive(Default)]
pub(super) struct Pacing {
    /// Of the table when `limits` were looked up.
    generation: u64,
    limits: Vec<Arc<Limit>>,
    /// When the rate allows the next request.
    slot: Option<u64>,
    /// When the next request proceeds regardless of the rate.
    deadline: Option<u64>,
    /// A request was delayed in this turn.
    pub has_delayed: bool,
    /// The timer that is set.
    wakes_at: u64,
    ahead: ReadAhead,
    /// Since when input has been left in the socket for lack of room.
    full_since: Option<u64>,
    /// Bytes of requests that proceed at once, to make that room.
    drain_bytes: usize,
    /// The socket has had input since `heard_at`.
    has_input: bool,
    heard_at: u64,
}

impl Pacing {
    /// Forces a new lookup of the limits, because the session or the identities have changed.
    pub(crate) fn invalidate(&mut self) {
        self.generation = 0;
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

    /// A slot is void once the table has changed.
    pub(crate) fn is_waiting(&self, port: &ClientPort) -> bool {
        self.deadline.is_some() && self.generation == port.core.incidents.limits.generation()
    }

    /// When the next request may proceed.
    fn turn_at(&mut self, now: u64, wait_max: u64) -> u64 {
        let reserve = || {
            self.limits
                .iter()
                .map(|limit| limit.reserve(now))
                .max()
                .unwrap_or(0)
        };
        let slot = *self.slot.get_or_insert_with(reserve);
        let deadline = *self.deadline.get_or_insert(now + wait_max);
        slot.min(deadline)
    }

    /// Whether the request proceeds at once, because the client's write may be blocked, or its ping
    /// stuck in the socket.
    fn is_draining(&mut self, request: &Request, now: u64, wait_max: u64) -> bool {
        if self
            .full_since
            .take_if(|since| now - *since >= wait_max)
            .is_some()
        {
            self.drain_bytes = SOCKET_BYTES_MAX;
        }

        self.drain_bytes > 0 && request.frame_bytes >= DRAINED_REQUEST_BYTES_MIN
    }

    pub(crate) fn ahead_bytes(&self) -> usize {
        self.ahead.capacity()
    }

    /// Reads the connection's input. Returns its length, and whether more may follow without an
    /// event.
    #[inline]
    pub(crate) fn read(
        &mut self,
        mut socket: &TcpStream,
        buffer: &mut [u8],
    ) -> io::Result<(usize, bool)> {
        if self.ahead.is_empty() {
            let length = socket.read(buffer)?;
            self.has_input = true;
            self.ahead.on_bypassed();
            // A short read means that the socket is empty; more input will raise an event.
            return Ok((length, !socket.is_emptied(length, READ_BYTES)));
        }

        Ok((self.ahead.read(buffer)?, true))
    }

    /// Buffers the socket's input while a request waits, as far as memory allows. Returns whether
    /// the client has shown that it is alive.
    fn read_ahead(&mut self, mut socket: &TcpStream, port: &ClientPort, now: u64) -> bool {
        let mut buffer = [0; 16 << 10];
        let bytes_max = AHEAD_BYTES_MAX.min((port.core.memory.buffers_max() / 8) as usize);
        while self.ahead.len() + buffer.len() <= bytes_max
            && !port.core.memory.are_buffers_half_full()
        {
            match socket.read(&mut buffer) {
                Ok(length @ 1..) => {
                    self.ahead.push(&buffer[..length]);
                    self.has_input = true;
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                // A close or an error also raises an event.
                _ => {
                    self.full_since = None;
                    self.drain_bytes = 0;
                    return std::mem::take(&mut self.has_input);
                }
            }
        }

        self.full_since.get_or_insert(now);
        // It cannot send, so only its host can be observed.
        self.has_input = false;
        !socket.is_retransmitting()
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

impl Connection {
    /// Refreshes the limits that apply to this client, if the table has changed. Fails if the
    /// client is blocked. `session` is its own, or the one that it wants to resume.
    #[cold]
    pub(super) fn look_up_limits(
        &mut self,
        port: &ClientPort,
        session: SessionId,
    ) -> Result<(), End> {
        let table = &port.core.incidents.limits;
        let pacing = &mut self.pacing;
        let generation = table.generation();
        if std::mem::replace(&mut pacing.generation, generation) != generation {
            pacing.limits = table.matching(&Target::all_of(
                &port.serving.options.auth,
                session,
                self.protocol.ids(),
            ));
            pacing.limits.extend(table.blocking(session));
            pacing.slot = None;
            pacing.full_since = None;
            pacing.drain_bytes = 0;
        }

        let Some(limit) = pacing.limits.iter().find(|limit| limit.blocks()) else {
            return Ok(());
        };
        limit.block_session(session);
        self.drops_backlog = true;
        Err(End::Because(format!(
            "an administrator has blocked its {}; see `limit`",
            limit.target().kind()
        )))
    }

    /// Applies the client's rate limits. Returns false if the request must wait, in which case a
    /// timer gives the connection its next turn.
    #[cold]
    pub(super) fn pace(
        &mut self,
        port: &ClientPort,
        scratch: &mut Buffers,
        request: &Request,
    ) -> Result<bool, End> {
        self.look_up_limits(port, self.protocol.session())?;
        if self.pacing.limits.is_empty() || is_exempt(request) || is_held(port) {
            return Ok(true);
        }

        let now = port.serving.clock.micros();
        let timeout = u64::try_from(self.link.figures.timeout_ms.load(Relaxed)).unwrap_or(0) * 1000;
        let wait_max = timeout / WAITS_PER_TIMEOUT;
        let pacing = &mut self.pacing;
        if pacing.is_draining(request, now, wait_max) {
            return Ok(true);
        }

        let is_silent = |pacing: &Pacing| !pacing.has_input && now - pacing.heard_at >= timeout / 2;
        if !is_silent(pacing) && pacing.turn_at(now, wait_max) <= now {
            return Ok(true);
        }

        if pacing.read_ahead(&self.sender.socket, port, now) {
            pacing.heard_at = now;
        }
        self.readable = true;
        if self.peer_closed {
            self.drops_backlog = true;
            return Err(End::Because(
                "the client has left while its requests waited for `limit`".into(),
            ));
        } else if is_silent(pacing) {
            return Ok(true);
        }

        let wakes_at = pacing.turn_at(now, wait_max);
        if std::mem::replace(&mut pacing.wakes_at, wakes_at) != wakes_at {
            scratch.timers.push(Reverse((wakes_at, self.link.conn)));
        }
        pacing.has_delayed = true;
        Ok(false)
    }

    /// Responds to the pings that are queued after the request that [`Connection::pace`] has just
    /// delayed.
    #[cold]
    pub(super) fn respond_to_queued_pings(&mut self, scratch: &mut Buffers, out: &mut Vec<u8>) {
        for _ in 0..self.pacing.ahead.take_pings(&mut self.pending) {
            self.touch(scratch);
            write_status(XID_PING, Zxid::ZERO, ErrorCode::Ok, out);
        }
    }
}
