//! Enforces the [limits](crate::shared::limits) on one connection: closes it if it is blocked, and paces its requests.
//!
//! A request that waits for its turn also holds up the pings after it, so the server sends ping responses unasked. Clients
//! accept those at any time. It also reads ahead, because some clients fail when a write to their socket blocks.
//!
//! A frozen client looks like a live C client, which sends no pings while it has requests in flight. The backlog of a silent
//! client is therefore served at full speed: a live one then speaks again, and the session of a dead one expires.

use super::connection::Connection;
use super::io_thread::{Buffers, READ_BYTES};
use super::port::ClientPort;
use super::protocol::{Request, write_status};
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
use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read};

/// Per session timeout. kazoo gives up on a ping after less than a third of it.
const PINGS_PER_TIMEOUT: u64 = 8;
const AHEAD_BYTES_MAX: usize = 16 << 20;

/// All times are in microseconds.
#[derive(Default)]
pub(super) struct Pacing {
    /// Of the table when `limits` were looked up.
    generation: u64,
    limits: Vec<Arc<Limit>>,
    /// When the next request may proceed.
    slot: Option<u64>,
    /// The timer that is set.
    wakes_at: u64,
    pinged_at: u64,
    /// Input that precedes what is in the socket.
    ahead: VecDeque<u8>,
    /// The socket has had input since `heard_at`.
    has_input: bool,
    heard_at: u64,
}

impl Pacing {
    /// The session or the identities have changed.
    pub fn invalidate(&mut self) {
        self.generation = 0;
    }

    pub fn on_request_taken(&mut self) {
        self.slot = None;
    }

    /// A slot is void once the table has changed.
    pub fn is_waiting(&self, port: &ClientPort) -> bool {
        self.slot.is_some() && self.generation == port.core.incidents.limits.generation()
    }

    fn reserve(&mut self, now: u64) -> u64 {
        *self.slot.get_or_insert_with(|| self.limits.iter().map(|limit| limit.reserve(now)).max().unwrap_or(0))
    }

    pub fn ahead_bytes(&self) -> usize {
        self.ahead.capacity()
    }

    /// Reads the connection's input. Returns its length, and whether more may follow without an event.
    #[inline]
    pub fn read(&mut self, mut socket: &TcpStream, buffer: &mut [u8]) -> io::Result<(usize, bool)> {
        if self.ahead.is_empty() {
            let length = socket.read(buffer)?;
            self.has_input = true;
            // A short read means that the socket is empty; more input will raise an event.
            return Ok((length, !socket.is_emptied(length, READ_BYTES)));
        }
        let length = self.ahead.read(buffer)?;
        if self.ahead.is_empty() {
            self.ahead = VecDeque::new();
        }
        Ok((length, true))
    }

    /// Returns whether the client has shown that it is alive.
    fn read_ahead(&mut self, mut socket: &TcpStream, port: &ClientPort) -> bool {
        let mut buffer = [0; 16 << 10];
        let bytes_max = AHEAD_BYTES_MAX.min((port.core.memory.buffers_max() / 8) as usize);
        while self.ahead.len() + buffer.len() <= bytes_max && !port.core.memory.are_buffers_above(2) {
            match socket.read(&mut buffer) {
                Ok(length @ 1..) => {
                    self.ahead.extend(&buffer[..length]);
                    self.has_input = true;
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                // A close or an error also raises an event.
                _ => return std::mem::take(&mut self.has_input),
            }
        }
        // It cannot send, so only its host can be observed.
        self.has_input = false;
        !socket.is_retransmitting()
    }
}

/// What keeps a session, and the command that lifts a limit.
fn is_exempt(request: &Request) -> bool {
    match request.route {
        Route::Auth | Route::Sasl | Route::Read(OpCode::Ping | OpCode::SetWatches | OpCode::SetWatches2) => true,
        Route::Submit(OpCode::Sync) => IncidentQuery::parse(request.body).is_some_and(|q| q.0.starts_with(b"limit")),
        _ => false,
    }
}

impl Connection {
    /// Fails if the client is blocked. `session` is its own, or the one that it wants to resume.
    #[cold]
    pub(super) fn look_up_limits(&mut self, port: &ClientPort, session: SessionId) -> Result<(), End> {
        let (table, pacing) = (&port.core.incidents.limits, &mut self.pacing);
        let generation = table.generation();
        if std::mem::replace(&mut pacing.generation, generation) != generation {
            pacing.limits = table.matching(&Target::all_of(&port.serving.options.auth, session, self.protocol.ids()));
            pacing.limits.extend(table.blocking(session));
            pacing.slot = None;
        }
        let Some(limit) = pacing.limits.iter().find(|limit| limit.blocks()) else { return Ok(()) };
        limit.block_session(session);
        self.drops_backlog = true;
        Err(End::Because(format!("an administrator has blocked its {}; see `limit`", limit.target().kind())))
    }

    /// Returns false if the request must wait.
    #[cold]
    pub(super) fn pace(
        &mut self,
        port: &ClientPort,
        scratch: &mut Buffers,
        request: &Request,
        out: &mut Vec<u8>,
    ) -> Result<bool, End> {
        self.look_up_limits(port, self.protocol.session())?;
        if self.pacing.limits.is_empty() || is_exempt(request) || is_held(port) {
            return Ok(true);
        }
        let (now, pacing) = (port.serving.clock.micros(), &mut self.pacing);
        let timeout = u64::try_from(self.link.figures.timeout_ms.load(Relaxed)).unwrap_or(0) * 1000;
        let is_silent = |pacing: &Pacing| !pacing.has_input && now - pacing.heard_at >= timeout / 2;
        if !is_silent(pacing) && pacing.reserve(now) <= now {
            return Ok(true);
        }
        if pacing.read_ahead(&self.sender.socket, port) {
            pacing.heard_at = now;
        }
        self.readable = true;
        if self.peer_closed {
            self.drops_backlog = true;
            return Err(End::Because("the client has left while its requests waited for `limit`".into()));
        } else if is_silent(pacing) {
            return Ok(true);
        }
        let slot = pacing.reserve(now);
        let interval = (timeout / PINGS_PER_TIMEOUT).max(1000);
        if now - self.pacing.pinged_at >= interval {
            self.pacing.pinged_at = now;
            self.touch(scratch);
            write_status(XID_PING, Zxid::ZERO, ErrorCode::Ok, out);
        }
        let wakes_at = slot.min(self.pacing.pinged_at + interval);
        if std::mem::replace(&mut self.pacing.wakes_at, wakes_at) != wakes_at {
            scratch.timers.push(Reverse((wakes_at, self.link.conn)));
        }
        Ok(false)
    }
}
