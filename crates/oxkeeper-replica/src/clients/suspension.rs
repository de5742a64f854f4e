//! Connections that stay open while this server has no leader.
//!
//! The I/O layer serves no request meanwhile, so no client sees the tree. Transactions are applied
//! as usual, including uncommitted ones, but their watch events and responses are deferred until
//! the next leader has committed them. Requests that the history does not hold by then are
//! submitted again.
//!
//! For example, a connection has writes 1 and 2 in flight when the leader fails, and then sends
//! write 3. The next leader's history has only write 1. The client gets the deferred response to 1,
//! and then 2 is replayed ahead of the held 3.

use super::forwarded::{Forwarded, Handshake};
use super::{Clients, OwnWrite, Upstream};
use crate::interface::footprint::weight;
use crate::interface::input::{Event, Now};
use crate::interface::output::{CloseReason, Mode, Outputs};
use crate::interface::step::Step;
use crate::pipeline::flight::{Origin, Proposed, is_move_record};
use crate::pipeline::prep::Failure;
use crate::session::connect::timeout_ms;
use oxkeeper_proto::client::ConnectRequest;
use oxkeeper_tree::{Applied, Change};
use oxkeeper_types::{ConnId, Millis, OpCode, SessionId, Xid, Zxid};
use std::collections::BTreeSet;

/// A client pings after a third of its session timeout, and gives up on a silent server after two
/// thirds. A hold of at most a quarter therefore ends first, and leaves the client time to find
/// another server.
const TIMEOUT_DIVISOR: i64 = 4;

/// A request may itself be what ends the link, as when it exceeds the leader's `jute.maxbuffer`.
const REPLAYS_MAX: u8 = 3;

/// The most that a suspension keeps, however much memory is free.
const BYTES_MAX: u64 = 64 << 20;

#[derive(Debug)]
pub(super) struct Suspension {
    /// The last transaction that clients may have seen.
    visible: Zxid,
    /// In zxid order.
    deferred: Vec<Deferred>,
    deadlines: BTreeSet<Deadline>,
    /// How many connections were closed at their deadline.
    timed_out: usize,
    /// The size of the requests, transactions and responses that are kept.
    bytes: usize,
}

/// When a suspended connection is closed. The earliest sorts first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Deadline {
    at: Millis,
    conn: ConnId,
    /// The connection waits for its handshake, so it may have no session yet.
    is_handshake: bool,
}

/// An applied transaction that no client has seen.
#[derive(Debug)]
pub(crate) struct Deferred {
    pub proposed: Proposed,
    pub applied: Applied,
    pub changes: Vec<Change>,
    /// The tree's zxid before it.
    pub previous: Zxid,
    /// The ordinary errors of the refused writes that directly precede it on its connection.
    pub failures_before: Vec<(Xid, Failure)>,
}

impl Clients {
    pub(crate) fn is_suspended(&self) -> bool {
        self.suspension.is_some()
    }

    /// Stops serving, and keeps the connections. `in_flight` are the transactions that are logged
    /// but not applied.
    pub(crate) fn suspend<'a>(
        &mut self,
        cx: &mut Step,
        in_flight: impl Iterator<Item = &'a Proposed>,
    ) {
        let now = cx.now.monotonic;
        self.sessions.close_stale(cx.out);
        self.close_responded(
            self.forwarded
                .revalidations()
                .map(|(_, handshake)| handshake)
                .collect(),
            cx.out,
        );

        if self.is_primary() {
            self.treat_as_forwarded(in_flight);
            self.sessions.restart(std::iter::empty(), now);
        }

        self.held.push_front(
            self.local
                .take_unsent()
                .into_iter()
                .map(Event::Submit)
                .collect(),
        );

        let deadline = |(conn, timeout): (ConnId, Millis)| Deadline {
            at: now + Millis(timeout.0 / TIMEOUT_DIVISOR),
            conn,
            is_handshake: false,
        };
        let deadlines = self.sessions.timeouts().map(deadline).collect();
        let visible = cx.tree.last_processed();
        let bytes = self.sessions.outstanding_bytes();
        self.suspension = Some(Suspension {
            visible,
            deferred: Vec::new(),
            deadlines,
            timed_out: 0,
            bytes,
        });
        for (_, Handshake { conn, timeout, .. }) in self.handshakes(&self.forwarded) {
            self.limit_wait(conn, timeout, cx.now);
        }

        self.serve(Mode::Looking, cx.out);
    }

    /// On a former leader: from here on, it finds its clients' transactions as a learner does. A
    /// handshake with a move record is already among the revalidations.
    fn treat_as_forwarded<'a>(&mut self, in_flight: impl Iterator<Item = &'a Proposed>) {
        for Proposed { prepared, origin } in in_flight {
            let is_from_own_client =
                matches!(origin, Origin::Client { .. } | Origin::Handshake { .. });
            if is_from_own_client && !is_move_record(&prepared.entry) {
                self.forwarded
                    .push_write(prepared.entry.header.session, origin.clone(), weight(0));
            }
        }
    }

    /// The handshakes that wait for the leader, each with the session that it resumes, if any.
    pub(super) fn handshakes(&self, forwarded: &Forwarded) -> Vec<(SessionId, Handshake)> {
        let creations = forwarded
            .creations()
            .into_iter()
            .filter(|new| self.sessions.session_of(new.conn).is_some());
        creations
            .map(|handshake| (SessionId::NONE, handshake))
            .chain(forwarded.revalidations())
            .collect()
    }

    /// Sets the deadline of a connection that waits for its handshake.
    pub(super) fn limit_wait(&mut self, conn: ConnId, timeout: Millis, now: Now) {
        if let Some(suspension) = &mut self.suspension {
            suspension.deadlines.insert(Deadline {
                at: now.monotonic + Millis(timeout.0 / TIMEOUT_DIVISOR),
                conn,
                is_handshake: true,
            });
        }
    }

    /// Keeps a transaction for [`Clients::take_deferred`].
    pub(crate) fn defer(&mut self, deferred: Deferred) {
        self.suspension
            .as_mut()
            .expect("only a suspension defers")
            .deferred
            .push(deferred);
    }

    /// Accounts for a transaction of this encoded size, which will be deferred.
    pub(crate) fn on_logged(&mut self, bytes: usize) {
        self.count_deferred(bytes + size_of::<Deferred>());
    }

    pub(super) fn count_deferred(&mut self, bytes: usize) {
        if let Some(suspension) = &mut self.suspension {
            suspension.bytes += bytes;
        }
    }

    pub(super) fn suspended_bytes_max(&self) -> usize {
        self.writes_room.min(BYTES_MAX) as usize
    }

    #[inline]
    pub(crate) fn suspends_too_much(&self) -> bool {
        self.is_suspended() && self.suspended_bytes() > self.suspended_bytes_max()
    }

    pub(crate) fn suspended_bytes(&self) -> usize {
        self.suspension
            .as_ref()
            .map_or(0, |suspension| suspension.bytes)
    }

    /// The history now ends at `last`. Returns false if clients may have seen more.
    pub(crate) fn truncate(&mut self, last: Zxid) -> bool {
        let Some(Suspension {
            visible, deferred, ..
        }) = &mut self.suspension
        else {
            return true;
        };

        deferred.retain(|deferred| deferred.proposed.prepared.entry.header.zxid <= last);
        self.reads.truncate(last);
        *visible <= last
    }

    pub(super) fn next_suspension_deadline(&self) -> Option<Millis> {
        self.suspension
            .as_ref()?
            .deadlines
            .first()
            .map(|deadline| deadline.at)
    }

    /// Closes the connections that cannot wait any longer.
    pub(super) fn close_overdue(&mut self, now: Now, out: &mut Outputs) {
        let Some(suspension) = &mut self.suspension else {
            return;
        };

        while let Some(&deadline) = suspension.deadlines.first()
            && deadline.at <= now.monotonic
        {
            suspension.deadlines.pop_first();

            let conn = deadline.conn;
            let may_be_open = deadline.is_handshake || self.sessions.session_of(conn).is_some();
            if may_be_open && self.held.cancel_handshake(conn) {
                self.sessions.disconnected(conn);
                out.close(conn, CloseReason::NotServing);
                suspension.timed_out += 1;
            }
        }
    }

    /// The number of connections that this suspension has closed at their deadline.
    pub(crate) fn timed_out(&self) -> usize {
        self.suspension
            .as_ref()
            .map_or(0, |suspension| suspension.timed_out)
    }

    /// Whether the transaction `zxid` is deferred.
    pub(crate) fn has_deferred(&self, zxid: Zxid) -> bool {
        let mut deferred = self
            .suspension
            .iter()
            .flat_map(|suspension| &suspension.deferred);
        deferred.any(|deferred| deferred.proposed.prepared.entry.header.zxid == zxid)
    }

    /// Sends a sync of this server's own. Its response follows the commit of everything that the
    /// leader has proposed.
    pub(crate) fn send_barrier(&mut self, upstream: Upstream, out: &mut Outputs) {
        self.forward_own(
            upstream,
            OwnWrite::new(SessionId::NONE, OpCode::Sync, super::SYNC_BODY),
            out,
        );
    }

    /// Ends the suspension. For each transaction, the owner calls [`Clients::respond_before`],
    /// fires the watches and calls [`Clients::respond_deferred`]. Then it calls
    /// [`Clients::resume`].
    pub(crate) fn take_deferred(&mut self) -> Vec<Deferred> {
        self.suspension
            .take()
            .map(|suspension| suspension.deferred)
            .unwrap_or_default()
    }

    pub(crate) fn respond_deferred(
        &mut self,
        now: Now,
        Deferred {
            proposed, applied, ..
        }: Deferred,
        out: &mut Outputs,
    ) {
        let entry = &proposed.prepared.entry;
        let origin = self.forwarded.claim(entry);
        let refused = super::requests::refusal_of(&applied);
        self.send_response(now, entry, origin, refused, &applied, out);
    }

    /// Serves again. Handshakes and requests without a response are replayed ahead of the held
    /// inputs.
    pub(crate) fn resume(&mut self, cx: &mut Step) {
        // Reads that are still deferred wait again.
        self.reads.truncate(Zxid::ZERO);
        self.sessions.close_stale(cx.out);
        for conn in self.sessions.count_replays(REPLAYS_MAX) {
            self.sessions.disconnected(conn);
            cx.out.close(conn, CloseReason::NotServing);
        }

        let forwarded = std::mem::take(&mut self.forwarded);
        let mut inputs = Vec::new();
        for (session, handshake) in self.handshakes(&forwarded) {
            inputs.push(self.connect_event(session, handshake));
        }
        inputs.extend(
            self.sessions
                .take_outstanding()
                .into_iter()
                .map(Event::Submit),
        );
        self.held.push_front(inputs);

        self.sessions.rewind_local(cx.tree, cx.now.monotonic);
        self.end_all_waits(cx.now, cx.out);
        self.serve_role(cx.out);
    }

    /// Rebuilds a connect request for a replay. The original has passed the checks of its password
    /// and zxid.
    fn connect_event(&self, session: SessionId, handshake: Handshake) -> Event {
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: Zxid::ZERO,
            timeout_ms: timeout_ms(handshake.timeout),
            session,
            password: self.passwords.issue(session).to_vec(),
            read_only: handshake.read_only,
        };
        Event::Connect {
            conn: handshake.conn,
            request,
        }
    }
}
