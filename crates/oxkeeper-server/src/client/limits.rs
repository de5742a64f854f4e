//! Enforces the [limits](crate::shared::limits) on one connection: closes it if it is blocked, and paces its requests.
//!
//! A request that waits for its turn also holds up the pings after it, so the server sends ping responses unasked. Clients
//! accept those at any time, and they renew the session like any response.

use super::connection::Connection;
use super::io_thread::Buffers;
use super::port::ClientPort;
use super::protocol::{Request, write_status};
use super::requests::{End, is_held};
use crate::shared::limits::{Limit, Target};
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_proto::client::XID_PING;
use oxkeeper_proto::extension::command::IncidentQuery;
use oxkeeper_replica::pipeline::route::Route;
use oxkeeper_types::{ErrorCode, OpCode, SessionId, Zxid};
use std::cmp::Reverse;

/// Per session timeout. kazoo gives up on a ping after less than a third of it.
const PINGS_PER_TIMEOUT: u64 = 8;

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
    /// Since when the client has acknowledged no packet.
    unreachable_since: Option<u64>,
}

impl Pacing {
    /// The session or the identities have changed.
    pub fn invalidate(&mut self) {
        self.generation = 0;
    }

    pub fn on_request_taken(&mut self) {
        self.slot = None;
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
            pacing.slot = None;
        }
        let Some(limit) = pacing.limits.iter().find(|limit| limit.blocks()) else { return Ok(()) };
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
        let (now, Pacing { limits, slot, .. }) = (port.serving.clock.micros(), &mut self.pacing);
        let slot = *slot.get_or_insert_with(|| limits.iter().map(|limit| limit.reserve(now)).max().unwrap_or(0));
        if slot <= now {
            return Ok(true);
        }
        // Otherwise its remaining requests would keep the session of a dead client, and so its locks.
        let timeout = u64::try_from(self.link.figures.timeout_ms.load(Relaxed)).unwrap_or(0) * 1000;
        let since = &mut self.pacing.unreachable_since;
        *since = self.sender.socket.is_retransmitting().then(|| since.unwrap_or(now));
        if self.peer_closed || since.is_some_and(|since| now - since >= timeout / 2) {
            self.drops_backlog = true;
            return Err(End::Because("the client has left while its requests waited for `limit`".into()));
        }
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
