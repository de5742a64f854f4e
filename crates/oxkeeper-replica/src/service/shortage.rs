//! Reaches and carries out the [decisions](SpaceDecision) on writes during a shortage of memory or
//! disk space.
//!
//! A **refused** write gets an error, and later writes of its connection proceed. It keeps its
//! place like a sync, and takes no space in the log. When its response is due, the tree has all
//! earlier writes, so an ordinary error that it would get there is linearizable. That error takes
//! precedence.
//!
//! A **denied** write closes its connection, so no later write of that connection may take effect.
//! Only the server that orders the session's writes can ensure that: the leader, or the member that
//! has a local session. It takes the session from the connection, as if the session had moved.

use super::Service;
use crate::interface::denial::Denial;
use crate::interface::footprint::held_size;
use crate::interface::input::Submitted;
use crate::interface::output::CloseReason;
use crate::interface::step::Step;
use crate::pipeline::flight::{ClientSync, NO_SPACE};
use crate::pipeline::prep::{Failure, Prep, PrepRequest};
use crate::service::space::{Shortage, SpaceDecision};
use crate::service::write_load::{QUEUED_BYTES, WriteLoad};
use oxkeeper_proto::txn::{Txn, TxnEntry};
use oxkeeper_tree::Tree;
use oxkeeper_types::{ConnId, ErrorCode, OpCode, Xid};

/// What the leader logs in place of a denied write of a learner that knows about shortages.
pub(crate) const DENIED: ErrorCode = ErrorCode::ConnectionLoss;

/// The body of the delete that an observer master sends in place of a write for which it has no
/// memory. The leader denies it.
pub(crate) const DROPPED: &[u8] = b"\0\0\0\x09no memory\xff\xff\xff\xff";

impl Service {
    /// Decides on a request of this server's client, and charges the reserves for it.
    #[cold]
    pub(crate) fn ration_own(&mut self, cx: &mut Step, request: &Submitted) -> SpaceDecision {
        let verdict = self.verdict_on_own(cx, request);
        match verdict {
            SpaceDecision::Accept => {}
            SpaceDecision::Refuse => cx.signals.note_verdict(request, Denial::Refused),
            SpaceDecision::Deny => cx.signals.note_verdict(request, Denial::Disconnected),
        }
        verdict
    }

    fn verdict_on_own(&mut self, cx: &Step, request: &Submitted) -> SpaceDecision {
        let write = &prep_request(request);
        let verdict = self
            .space
            .ration(cx, self.shortage(), write, self.flight.last_prepared());
        if verdict != SpaceDecision::Deny {
            return verdict;
        }

        let failure = if self.clients.is_primary() {
            self.failure_in_order(cx.tree, write)
        } else if self.clients.is_local(request.session) {
            self.ordinary_error(cx.tree, write)
        } else {
            // The leader decides.
            return SpaceDecision::Accept;
        };
        failure.map_or(SpaceDecision::Deny, |_| SpaceDecision::Refuse)
    }

    /// Decides on a learner's request. A ZooKeeper learner has no window, which would bound the bytes
    /// that it forwards.
    #[inline]
    pub(crate) fn admit_forwarded(
        &mut self,
        cx: &mut Step,
        request: &PrepRequest,
        has_window: impl FnOnce() -> bool,
    ) -> SpaceDecision {
        let verdict = if self.is_overrun_by(request, has_window) {
            cx.signals.overrun_by = Some(request.session);
            cx.signals.overruns += 1;
            SpaceDecision::Deny
        } else if self.is_short() {
            self.ration_forwarded(cx, request)
        } else {
            SpaceDecision::Accept
        };

        // The leader does not see the connections of a local session, so it cannot fence one.
        let sessions = self.clients.sessions();
        if verdict == SpaceDecision::Deny && sessions.is_presumed_local(request.session) {
            return SpaceDecision::Refuse;
        }
        verdict
    }

    /// Whether the transactions in flight leave no memory for a forwarded write. It cannot wait in
    /// its socket, because the ACKs that would free the memory are behind it.
    #[inline]
    fn is_overrun_by(&self, request: &PrepRequest, has_window: impl FnOnce() -> bool) -> bool {
        if request.op == OpCode::Delete && request.body == DROPPED {
            return true;
        }

        let load = self.write_load();
        load.exceeds_room()
            && !has_window()
            && load.stops(
                request.op,
                held_size(request.op, request.body, request.auth),
                |bytes| self.flight.has_more_of(request.session, bytes),
            )
    }

    #[inline]
    pub(crate) fn write_load(&self) -> WriteLoad {
        let queued = self.flight.len_without_errors() * QUEUED_BYTES;
        WriteLoad {
            bytes: (self.flight.weights().txn + queued) as u64,
            small_bytes: self.flight.weights().small,
            // A transaction is held both decoded and encoded.
            room: self.clients.writes_room / 2,
        }
    }

    /// Charges the reserves for a learner's request. A write that fails anyway is accepted, and gets
    /// its ordinary error.
    #[cold]
    fn ration_forwarded(&mut self, cx: &Step, request: &PrepRequest) -> SpaceDecision {
        let shortage = self.shortage();
        let verdict = self
            .space
            .ration(cx, shortage, request, self.flight.last_prepared());

        // A failed multi is logged with the data of its earlier parts.
        let would_fill_the_log = verdict == SpaceDecision::Refuse
            && shortage == Shortage::Disk
            && request.op == OpCode::Multi;
        if verdict == SpaceDecision::Accept || would_fill_the_log {
            return verdict;
        }

        if self.failure_in_order(cx.tree, request).is_some() {
            SpaceDecision::Accept
        } else {
            verdict
        }
    }

    /// Call this before applying a transaction for which [`is_denial`] holds.
    #[cold]
    pub(super) fn on_denied_by_leader(&mut self, cx: &mut Step, entry: &TxnEntry) {
        if let Some(conn) = self.clients.forwarding_connection_of(entry) {
            self.close_denied(cx, conn);
        }
    }

    /// Closes a connection in place of a response to its write, unless it is already closed.
    fn close_denied(&mut self, cx: &mut Step, conn: ConnId) {
        if self.clients.sessions().session_of(conn).is_none() {
            return;
        }

        self.clients.on_disconnected(conn);
        cx.out.close(conn, CloseReason::NotServing);
        cx.signals.denials.insert(conn, Denial::Disconnected);
    }

    /// Responds to a sync, or to a write that has kept its place like one.
    pub(crate) fn respond_to_sync(&mut self, cx: &mut Step, sync: &ClientSync) {
        let request = &sync.request;
        let zxid = cx.tree.last_processed();
        if request.op == OpCode::Sync {
            return self.clients.respond_to_sync(sync, zxid, cx.out);
        }

        let sessions = self.clients.sessions();
        if sessions.denied_write(request.conn) == Some(request.xid) {
            return self.close_denied(cx, request.conn);
        }

        let ordinary = self.ordinary_error(cx.tree, &prep_request(request));
        if ordinary.is_none() && sessions.session_of(request.conn).is_some() {
            cx.signals.denials.insert(request.conn, Denial::Refused);
        }
        self.clients.respond_with_failure(
            request,
            ordinary.unwrap_or(NO_SPACE.into()),
            zxid,
            cx.out,
        );
    }

    /// During a hold, before `entry` is applied: the ordinary errors of the refused writes that
    /// precede it on its connection. The tree will have moved on when their responses are sent.
    #[cold]
    pub(super) fn failures_before(&self, tree: &Tree, entry: &TxnEntry) -> Vec<(Xid, Failure)> {
        let Some(conn) = self.clients.forwarding_connection_of(entry) else {
            return Vec::new();
        };

        let failure =
            |write: &Submitted| Some((write.xid, self.ordinary_error(tree, &prep_request(write))?));
        self.clients
            .sessions()
            .refused_before(conn, Xid(entry.header.cxid))
            .filter_map(failure)
            .collect()
    }

    /// On the primary: the error that the write would get after all writes in flight.
    fn failure_in_order(&mut self, tree: &Tree, request: &PrepRequest) -> Option<Failure> {
        let prep = self.writes.prep_mut();
        prep.is_local_session = self.clients.sessions().is_presumed_local(request.session);
        prep.dry_run(tree, &self.settings, request).err()
    }

    /// The error that the write would get without a shortage, ignoring the writes in flight.
    fn ordinary_error(&self, tree: &Tree, request: &PrepRequest) -> Option<Failure> {
        let mut prep = Prep::new(self.settings.seed);
        prep.is_local_session = self.clients.is_local(request.session);
        prep.session_ephemerals_max = self.writes.prep().session_ephemerals_max;
        prep.multi_parts_max = self.writes.prep().multi_parts_max;

        prep.dry_run(tree, &self.settings, request).err()
    }
}

/// Whether the leader has logged [`SpaceDecision::Deny`] in place of a forwarded write.
#[inline]
pub(crate) fn is_denial(txn: &Txn) -> bool {
    matches!(*txn, Txn::Error { code } if code == DENIED.number())
}

fn prep_request(request: &Submitted) -> PrepRequest<'_> {
    PrepRequest {
        xid: request.xid,
        auth: &request.auth,
        ..PrepRequest::own(request.session, request.op, &request.body)
    }
}
