//! Accepts or forwards writes and syncs, and responds to them.

use super::forwarded::ForwardedSync;
use super::forwarded::Handshake;
use super::relay::Sender;
use super::sessions::Outstanding;
use super::{Accepted, Clients, OwnWrite, Role, SYNC_BODY, Upstream, is_replicated, local};
use crate::interface::input::{Now, Submitted};
use crate::interface::output::{CloseReason, Mode, Outputs};
use crate::interface::step::Step;
use crate::observability::audit::Asked;
use crate::pipeline::flight::{ClientSync, Flight, NO_SPACE, Origin, Proposed, is_move_record};
use crate::pipeline::prep::Failure;
use crate::pipeline::reply::{send_failure, send_reply, send_status, send_sync_reply};
use crate::session::Speaker;
use oxkeeper_proto::client::SetDataRequest;
use oxkeeper_proto::client::keeper::is_envelope;
use oxkeeper_proto::jute::Writer;
use oxkeeper_proto::quorum::{self, Packet};
use oxkeeper_proto::txn::{Txn, TxnEntry};
use oxkeeper_tree::Applied;
use oxkeeper_types::{ConnId, ErrorCode, OpCode, SessionId, Xid, Zxid};
use std::sync::Arc;

impl Clients {
    pub(crate) fn is_local(&self, session: SessionId) -> bool {
        self.sessions.is_local(session)
    }

    /// Takes a request of a local session. Returns it if it continues to [`Clients::on_request`],
    /// together with the upgrade that the primary must propose first.
    pub(crate) fn on_local_request(
        &mut self,
        cx: &mut Step,
        request: Submitted,
        upstream: Option<Upstream>,
    ) -> Option<(Submitted, Option<OwnWrite>)> {
        let Submitted {
            conn, session, op, ..
        } = request;
        self.sessions.touch(session, cx.now.monotonic);
        // On failure the connection was superseded and closed, or will close after the response to
        // its closeSession.
        self.sessions.check(session, conn).ok()?;

        let is_write = !matches!(op, OpCode::Sync | OpCode::CloseSession);
        let is_ephemeral = local::creates_ephemeral(op, &request.body);
        let needs_upgrade = if is_ephemeral && self.upgrades_local {
            Some(true)
        } else if is_write {
            // A leader without local sessions rejects the writes of a session that it does not
            // know.
            self.leader_accepts_local_writes(upstream, cx.out)
                .map(|accepts| !accepts)
        } else {
            Some(false)
        };

        // A request waits if it needs the probe's result, or would overtake one that does.
        let Some(needs_upgrade) = needs_upgrade.filter(|_| !self.local.has_waiting()) else {
            self.local.wait_for_probe(request);
            return None;
        };

        if op == OpCode::CloseSession {
            self.sessions.set_local_closing(session);
            let request = self.local.on_close(request)?;
            self.close_local(cx, &request);
            return None;
        }

        if !needs_upgrade {
            self.local.on_submitted(&request, is_ephemeral);
            return Some((request, None));
        }

        let timeout = self.sessions.upgrade(session, cx.now.monotonic);
        super::leased::start_lease(cx, conn, timeout);
        let upgrade = OwnWrite::create_session(session, timeout);
        let Some(upstream) = upstream else {
            return Some((request, Some(upgrade)));
        };
        self.forward_own(upstream, upgrade, cx.out);
        Some((request, None))
    }

    /// Whether the leader accepts writes of sessions that it does not know. The first call on a
    /// link sends a probe, a setData with an invalid path, and the result is `None` until that
    /// returns.
    fn leader_accepts_local_writes(
        &mut self,
        upstream: Option<Upstream>,
        out: &mut Outputs,
    ) -> Option<bool> {
        let Some(upstream) = upstream else {
            return Some(true);
        };

        if let Some(probe) = self.local.probe(upstream.link) {
            return probe.accepted;
        }

        let session = self.ids.take();
        let mut body = Vec::new();
        SetDataRequest {
            path: "".into(),
            data: None,
            version: -1,
        }
        .write(&mut Writer::new(&mut body));
        self.forward_own(
            upstream,
            OwnWrite::new(session, OpCode::SetData, body.into()),
            out,
        );
        self.local.start_probe(upstream.link, session);
        None
    }

    fn close_local(&mut self, cx: &mut Step, request: &Submitted) {
        send_status(request, cx.tree.last_processed(), ErrorCode::Ok, cx.out);
        self.sessions
            .end(request.session, CloseReason::SessionClosed, cx.out);
    }

    /// Completes the closes of local sessions that waited for the responses in
    /// `deliveries[first..]`. Returns the requests that waited for the probe, which the owner
    /// submits again.
    pub(crate) fn resume_local_requests(&mut self, cx: &mut Step, first: usize) -> Vec<Submitted> {
        if !self.sessions.has_local() {
            return Vec::new();
        }
        for request in self.local.on_delivered(&cx.out.deliveries[first..]) {
            self.close_local(cx, &request);
        }
        self.local.take_ready()
    }

    /// Forwards or refuses a write or sync. On the primary, returns it instead.
    #[inline]
    pub(crate) fn on_request(
        &mut self,
        cx: &mut Step,
        request: Submitted,
        lacks_space: bool,
        upstream: Option<Upstream>,
    ) -> Option<Accepted> {
        match (self.forwards_to(upstream), self.mode) {
            (Some(upstream), _) => self.forward(cx, request, lacks_space, upstream),
            (None, Mode::ReadOnly) => self.refuse_write(cx, &request),
            // The connection is being closed, or the role has ended on the upgrade that precedes
            // this request.
            (None, Mode::Looking) => self.retain(&request, request.op == OpCode::Sync),
            (None, _) => return self.accept(cx, request, lacks_space),
        }
        None
    }

    /// On the primary: decides whether a request is ordered as a write or as a sync. A write that
    /// fails its session check still gets a transaction, which carries the error.
    #[inline]
    fn accept(&mut self, cx: &mut Step, request: Submitted, lacks_space: bool) -> Option<Accepted> {
        self.sessions
            .touch_global(request.session, cx.now.monotonic);
        let session_check = self.sessions.check(request.session, request.conn);
        let refused = match (request.op, session_check) {
            (OpCode::Sync, Err(ErrorCode::SessionMoved)) => {
                cx.out.close(request.conn, CloseReason::SessionMoved);
                return None;
            }
            // A new leader does not know that the session's owner has ended, so check the
            // connection too.
            (OpCode::CloseSession, Err(ErrorCode::SessionMoved))
                if self.sessions.fences_close(request.session, request.xid)
                    || self.sessions.is_ending(request.conn) =>
            {
                cx.out.close(request.conn, CloseReason::SessionMoved);
                return None;
            }
            (OpCode::Sync, _) => session_check.err(),
            // Like a sync, the refusal keeps its place among the responses and takes no space in
            // the log.
            (_, Ok(())) if lacks_space => Some(NO_SPACE),
            _ => {
                self.retain(&request, false);
                return Some(Accepted::Write {
                    origin: self.origin_of(&request),
                    request,
                    session_check,
                });
            }
        };

        self.retain(&request, true);
        Some(Accepted::Sync(ClientSync { request, refused }))
    }

    /// Keeps a request until its response, in case it has to be replayed under another leader.
    #[inline]
    fn retain(&mut self, request: &Submitted, is_sync: bool) {
        if self.keeps_connections {
            self.sessions.push_outstanding(Outstanding {
                request: request.clone(),
                is_sync,
            });
        }
    }

    fn origin_of(&self, request: &Submitted) -> Origin {
        // The response to an envelope depends on the request.
        let asked = if self.is_audited || is_envelope(request.op, &request.body) {
            Asked::of(request)
        } else {
            None
        };
        Origin::Client {
            conn: request.conn,
            xid: request.xid,
            asked,
        }
    }

    /// A read-only server accepts only the closeSession of a session that it opened itself.
    fn refuse_write(&mut self, cx: &mut Step, request: &Submitted) {
        let is_close =
            request.op == OpCode::CloseSession && !is_replicated(cx.tree, request.session);
        let code = if is_close {
            ErrorCode::Ok
        } else {
            ErrorCode::NotReadOnly
        };
        send_status(request, cx.tree.last_processed(), code, cx.out);
        if is_close {
            self.sessions
                .end_read_only(request.session, request.conn, cx.out);
        }
    }

    // Forwarding

    /// The link to the leader, if this server serves as a learner.
    pub(super) fn forwards_to(&self, upstream: Option<Upstream>) -> Option<Upstream> {
        matches!(self.mode, Mode::Follower | Mode::Observer)
            .then(|| upstream.expect("a serving learner has a leader"))
    }

    /// On a learner: sends a request to the leader, and remembers it until its transaction or SYNC.
    fn forward(
        &mut self,
        cx: &mut Step,
        request: Submitted,
        lacks_space: bool,
        upstream: Upstream,
    ) {
        let Submitted {
            conn,
            session,
            xid,
            op,
            ..
        } = request;
        self.touch(session, cx.now);
        if self.sessions.check(session, conn).is_err() {
            return cx.out.close(conn, CloseReason::SessionMoved);
        }

        // A write that the leader would refuse travels as a sync, which keeps its place and takes
        // no space in the log.
        let (op, body) = if lacks_space {
            (OpCode::Sync, SYNC_BODY)
        } else {
            (op, request.body.clone())
        };
        self.retain(&request, op == OpCode::Sync);
        let auth = request.auth.clone();
        if op == OpCode::Sync {
            self.forwarded.push_sync(request);
        } else {
            self.forwarded
                .push_write(session, self.origin_of(&request), request.weight());
        }

        let request = quorum::Forwarded {
            session,
            xid,
            op: op.number(),
            body,
        };
        self.send_to_leader(upstream, Packet::Request { request, auth }, cx.out);
    }

    pub(super) fn forward_own(&mut self, upstream: Upstream, write: OwnWrite, out: &mut Outputs) {
        let OwnWrite {
            session, op, body, ..
        } = write;
        let request = quorum::Forwarded {
            session,
            xid: Xid(0),
            op: op.number(),
            body,
        };
        self.send_to_leader(
            upstream,
            Packet::Request {
                request,
                auth: Arc::new([]),
            },
            out,
        );
    }

    /// On an observer master, a write whose session has moved to an observer is replaced by one
    /// that fails, and its connection is closed.
    pub(super) fn send_to_leader(
        &mut self,
        upstream: Upstream,
        mut packet: Packet,
        out: &mut Outputs,
    ) {
        if upstream.is_shared
            && let Some(moved) = self.relay.record(Sender::OwnClient, &mut packet)
            && let Some(conn) = self
                .sessions
                .global()
                .get(moved)
                .and_then(|live| live.conn())
        {
            out.close(conn, CloseReason::SessionMoved);
        }
        out.send_packet(upstream.link, packet);
    }

    /// Handles the leader's SYNC. Returns false if no sync is in flight.
    pub(crate) fn on_sync(&mut self, cx: &mut Step, flight: &mut Flight) -> bool {
        match self.forwarded.pop_sync() {
            Some(ForwardedSync::Client(request)) => flight.push_answered_sync(request),
            Some(ForwardedSync::Barrier(session)) => self.on_barrier(cx, session, flight),
            None => return false,
        }
        true
    }

    /// Zab has skipped a transaction of the leader, whose request therefore gets no response.
    pub(crate) fn on_transaction_skipped(&mut self) {
        self.forwarded.write_off();
    }

    /// The weight of the requests that wait here, or are on their way to the leader and back.
    pub(crate) fn unfinished_weight(&self) -> usize {
        self.forwarded.unfinished_weight() + self.held.own_weight() + self.local.waiting_weight()
    }

    /// The connection whose forwarded write became this transaction.
    pub(crate) fn forwarding_connection_of(&self, entry: &TxnEntry) -> Option<ConnId> {
        self.forwarded.connection_of(entry)
    }

    // Responses

    /// Observes a transaction's result, whether or not clients may see it.
    #[inline]
    pub(crate) fn on_applied(
        &mut self,
        entry: &TxnEntry,
        applied: &mut Applied,
        now: Now,
        out: &mut Outputs,
    ) {
        let header = &entry.header;
        if self.sessions.has_local() {
            if applied.op == OpCode::CloseSession {
                self.sessions.record_closed(header.session, now.monotonic);
            }
            self.local.on_applied(header, applied);
        }

        // A move record makes the older connection stale. During a suspension it is closed at once,
        // so that its session is not claimed and its requests are not replayed.
        if is_move_record(entry)
            && self.sessions.on_move_record(header.session, header.zxid)
            && self.is_suspended()
        {
            self.sessions.close_moved(&[header.session], out);
        }
    }

    /// Responds to the request or handshake that became this transaction, and ends a session that
    /// it closes.
    #[inline]
    pub(crate) fn respond(
        &mut self,
        now: Now,
        Proposed { prepared, origin }: &mut Proposed,
        applied: &Applied,
        out: &mut Outputs,
    ) {
        // The primary kept the origin when it prepared the write. A learner has to look it up.
        let (origin, refused) = match self.role {
            Role::Learner => (self.forwarded.claim(&prepared.entry), refusal_of(applied)),
            _ => (
                std::mem::replace(origin, Origin::Elsewhere),
                prepared.refused,
            ),
        };
        self.send_response(now, &prepared.entry, origin, refused, applied, out);
    }

    /// Responds to `origin` if it is one of this server's clients. Whatever the origin, the
    /// transaction may end its session, or the wait of a connection that has resumed it.
    #[inline]
    pub(super) fn send_response(
        &mut self,
        now: Now,
        entry: &TxnEntry,
        origin: Origin,
        refused: Option<ErrorCode>,
        applied: &Applied,
        out: &mut Outputs,
    ) {
        let session = entry.header.session;
        // A closeSession that no client of this server has sent counts as an expiry.
        let mut reason = CloseReason::SessionExpired;
        match origin {
            Origin::Elsewhere | Origin::Learner(_) => {}
            Origin::Handshake { .. } if is_move_record(entry) => {
                self.on_own_move(session, entry.header.zxid, now, out)
            }
            Origin::Handshake {
                conn,
                session,
                timeout,
                read_only,
            } => {
                let handshake = Handshake {
                    conn,
                    timeout,
                    read_only,
                };
                self.on_session_created(session, handshake, now, out);
            }
            Origin::Client { conn, xid, asked } => {
                reason = CloseReason::SessionClosed;
                // A refused multi may be too large to decode.
                let accepted = asked.as_deref().filter(|_| applied.op == OpCode::Multi);
                let extended = accepted.and_then(|asked| asked.extended(usize::MAX));
                if self.admit_response(conn, out)
                    && !send_reply(conn, xid, extended, entry, applied, refused, out)
                {
                    self.sessions.set_stale(conn);
                }
                self.on_responded(conn);
                if let Some(asked) = asked.filter(|_| self.is_audited) {
                    asked.complete(session, applied.clone(), refused, &mut out.audited);
                }
            }
        }

        if let Txn::CloseSession { .. } = entry.txn {
            self.sessions.end(session, reason, out);
        }
        self.on_session_write(session, entry.header.zxid, now, out);
    }

    /// The createSession of one of this server's handshakes has committed.
    fn on_session_created(
        &mut self,
        session: SessionId,
        handshake: Handshake,
        now: Now,
        out: &mut Outputs,
    ) {
        let Handshake { conn, timeout, .. } = handshake;
        let is_connected = self.sessions.session_of(conn) == Some(session);

        // The primary tracks the session even if its client has left, so that it expires.
        if is_connected || self.is_primary() {
            let owner = is_connected.then_some(Speaker::Conn(conn));
            self.sessions.assign(session, timeout, owner, now.monotonic);
        }

        if is_connected {
            self.sessions.record_activity(session, now.monotonic);
            self.establish(session, handshake, out);
        }
    }

    pub(crate) fn respond_to_sync(
        &mut self,
        sync: &ClientSync,
        last_processed: Zxid,
        out: &mut Outputs,
    ) {
        if self.admit_response(sync.request.conn, out) {
            send_sync_reply(sync, last_processed, out);
        }
        self.on_responded(sync.request.conn);
    }

    pub(crate) fn respond_with_failure(
        &mut self,
        request: &Submitted,
        failure: Failure,
        zxid: Zxid,
        out: &mut Outputs,
    ) {
        if self.admit_response(request.conn, out) {
            send_failure(request, zxid, failure, out);
        }
        self.on_responded(request.conn);
    }

    #[inline]
    fn on_responded(&mut self, conn: ConnId) {
        if self.keeps_connections {
            self.sessions.pop_outstanding(conn);
        }
    }
}

/// The error to respond with, for a transaction that another role prepared.
#[inline]
pub(super) fn refusal_of(applied: &Applied) -> Option<ErrorCode> {
    (applied.is_refused() || applied.op == OpCode::Error).then_some(applied.error)
}
