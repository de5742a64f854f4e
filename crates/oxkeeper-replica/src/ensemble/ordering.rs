//! On the leader: puts the requests of its clients and learners in order. A write becomes a
//! proposal, and a sync waits until a quorum has confirmed the leadership.

use super::sessions::NO_ROUND;
use super::zookeeper_observers::strip_mark;
use super::{Ensemble, fences, send_syncs};
use crate::clients::MOVED;
use crate::interface::output::CloseReason;
use crate::interface::step::Step;
use crate::pipeline::flight::{ClientSync, MOVE_XID, NO_SPACE, Origin, Proposed};
use crate::pipeline::prep::{PrepRequest, Prepared};
use crate::service::Service;
use crate::service::shortage::DENIED;
use crate::service::space::SpaceDecision;
use crate::session::Speaker;
use oxkeeper_proto::extension::capability::DISK_SPACE;
use oxkeeper_proto::quorum::Forwarded;
use oxkeeper_proto::txn::TxnHeader;
use oxkeeper_types::persist::TxnBytes;
use oxkeeper_types::{ErrorCode, Id, Millis, OpCode, SessionId, Xid, Zxid};
use oxkeeper_zab::{Event, LinkId};

impl Ensemble {
    /// `None` once the epoch's counter is exhausted. The leader then steps down, and clients retry
    /// under the next one.
    pub(super) fn next_zxid(&mut self, cx: &mut Step, service: &mut Service) -> Option<Zxid> {
        let zxid = self.zab().next_zxid();
        if zxid.is_none() {
            self.drive(cx, service, Event::Tick);
        }
        zxid
    }

    /// On the leader: turns a write into the next transaction, and broadcasts it.
    pub(crate) fn propose(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        origin: Origin,
        request: &PrepRequest<'_>,
    ) {
        let Some(zxid) = self.next_zxid(cx, service) else {
            // A hold replays requests, but finds a new session's handshake only by its transaction.
            if let Origin::Handshake { conn, .. } = origin {
                service.clients.on_disconnected(conn);
                cx.out.close(conn, CloseReason::NotServing);
            }
            return;
        };

        let txn = service.prepare(cx, Some(self.zab()), zxid, origin, request);
        self.broadcast(cx, service, zxid, txn);
    }

    /// Proposes an error transaction in place of a learner's request.
    fn propose_refusal(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        session: SessionId,
        xid: Xid,
        code: ErrorCode,
    ) {
        self.propose_error(cx, service, Origin::Elsewhere, session, xid, code);
    }

    /// Logs that the session has a new connection, so that every later leader's history shows which
    /// ones are stale. Returns false if the epoch has no zxid left.
    pub(crate) fn record_move(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        session: SessionId,
        origin: Origin,
    ) -> bool {
        let is_logged = self.propose_error(
            cx,
            service,
            origin,
            session,
            MOVE_XID,
            ErrorCode::SessionMoved,
        );
        if is_logged {
            self.note_waiting_handshake(
                cx.now.monotonic,
                session,
                service.flight.last_prepared(),
                NO_ROUND,
            );
        }
        is_logged
    }

    /// Proposes a transaction that changes nothing. Returns false if the epoch has no zxid left.
    fn propose_error(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        origin: Origin,
        session: SessionId,
        xid: Xid,
        code: ErrorCode,
    ) -> bool {
        let Some(zxid) = self.next_zxid(cx, service) else {
            return false;
        };

        let prepared = Prepared::refusal(
            TxnHeader {
                session,
                cxid: xid.0,
                zxid,
                time: cx.now.wall.0,
            },
            code,
        );
        let txn = service.enqueue(Proposed { prepared, origin }, 0);
        self.broadcast(cx, service, zxid, txn);
        true
    }

    fn broadcast(&mut self, cx: &mut Step, service: &mut Service, zxid: Zxid, txn: TxnBytes) {
        let bytes = txn.len();
        self.drive(cx, service, Event::Propose { zxid, txn });
        service.on_logged(bytes, cx.tree, cx.out);
    }

    /// Asks a quorum to confirm that this server still leads, and returns the round that a sync
    /// must wait for.
    ///
    /// If the epoch has no zxid left, the sync is dropped: an earlier write may have got no
    /// transaction, and the sync's response would be taken for that write's.
    pub(super) fn confirm_leadership(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
    ) -> Option<u64> {
        self.next_zxid(cx, service)?;
        self.drive(cx, service, Event::ConfirmLeadership);
        Some(self.zab().confirm_number())
    }

    pub(crate) fn on_client_sync(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        sync: ClientSync,
    ) {
        if let Some(round) = self.confirm_leadership(cx, service) {
            service.flight.push_sync(sync, round);
        }
    }

    /// On the leader: orders a forwarded request. Every request gets a transaction or a SYNC, even
    /// if it fails, because the learner waits for one.
    pub(super) fn on_learner_request(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        link: LinkId,
        request: Forwarded,
        auth: &[Id],
    ) {
        let Forwarded {
            session,
            xid,
            op,
            ref body,
        } = request;
        let unmarked = strip_mark(auth);
        let auth = unmarked.unwrap_or(auth);
        let is_link_oxkeeper = || self.consensus.supports(link, DISK_SPACE);
        let is_origin_oxkeeper = || unmarked.is_none() && is_link_oxkeeper();

        let sessions = service.clients.sessions_mut();
        sessions.touch_global(session, cx.now.monotonic);

        let op = match OpCode::from_number(op) {
            Some(OpCode::Sync) => {
                let Some(round) = self.confirm_leadership(cx, service) else {
                    return;
                };
                service.flight.push_learner_sync(link, round);
                return send_syncs(service.flight.released(), &mut service.flight, cx.out);
            }
            // An observer master sends this in place of a write from a stale connection.
            Some(OpCode::Delete) if body == MOVED => {
                return self.propose_refusal(cx, service, session, xid, ErrorCode::SessionMoved);
            }
            Some(OpCode::CreateSession) => {
                // The learner has clamped the timeout.
                let timeout = Millis(
                    body.first_chunk()
                        .map_or(0, |ms| i32::from_be_bytes(*ms))
                        .into(),
                );
                sessions.assign(
                    session,
                    timeout,
                    Some(Speaker::Learner(link)),
                    cx.now.monotonic,
                );
                OpCode::CreateSession
            }
            // A ZooKeeper learner ends the session whatever the transaction says
            // (`ZooKeeperServer.processTxnForSessionEvents`), so its close must not fail.
            Some(OpCode::CloseSession)
                if sessions.fences_close(session, xid) && is_origin_oxkeeper() =>
            {
                return self.propose_refusal(cx, service, session, xid, ErrorCode::SessionMoved);
            }
            // Only the leader deletes containers, and a check outside a multi has no
            // transaction (ZOOKEEPER-2623).
            Some(op) if op.is_write() && op != OpCode::DeleteContainer => op,
            _ => return self.propose_refusal(cx, service, session, xid, ErrorCode::Unimplemented),
        };

        let session_check = sessions.check_forwarded(session, link);
        let request = PrepRequest {
            xid,
            auth,
            session_check,
            ..PrepRequest::own(session, op, body)
        };
        let verdict = match session_check {
            Ok(()) => service.admit_forwarded(cx, &request, is_origin_oxkeeper),
            // With an error for each part, it would take the memory that a denial is to save.
            Err(code) if op == OpCode::Multi => {
                return self.propose_refusal(cx, service, session, xid, code);
            }
            Err(_) => SpaceDecision::Accept,
        };

        match verdict {
            SpaceDecision::Accept => self.propose(cx, service, Origin::Learner(link), &request),
            SpaceDecision::Refuse => self.propose_refusal(cx, service, session, xid, NO_SPACE),
            SpaceDecision::Deny => {
                service.clients.sessions_mut().deny_forwarded(session);

                // ZooKeeper closes a connection only for a session that has moved. An observer
                // master must recognise the denial, to raise its own fence.
                let code = if is_link_oxkeeper() {
                    DENIED
                } else {
                    let sessions = service.clients.sessions();
                    let zab = self.consensus.zab();
                    let queued = fences::queued_max(service.settings.outstanding_limit, cx.tree);
                    self.fences.raise(link, session, queued, |link, session| {
                        zab.has_link(link) && sessions.open(session).is_some()
                    });
                    ErrorCode::SessionMoved
                };
                self.propose_refusal(cx, service, session, xid, code);
            }
        }
    }
}
