//! Local sessions (`localSessionsEnabled`): sessions that only their own server knows.
//!
//! Opening, closing and expiring one takes no transaction. Its writes go to the leader like any other. Before its first
//! ephemeral node it is upgraded: a createSession precedes the write on the same ordered path, and from then on the
//! session is global.

use super::closed::ClosedSessions;
use super::{Speaker, Tracker};
use crate::input::{Now, Submitted};
use crate::output::Outputs;
use crate::pipeline::flight::Origin;
use crate::pipeline::prep::PrepRequest;
use crate::replica::{Replica, reply_with_error};
use crate::state::State;
use bytes::Bytes;
use oxkeeper_proto::client::{CreateRequest, MultiOp, SetDataRequest, read_multi};
use oxkeeper_proto::jute::{Reader, Writer};
use oxkeeper_proto::quorum::{Forwarded, Packet};
use oxkeeper_proto::txn::TxnHeader;
use oxkeeper_tree::Applied;
use oxkeeper_types::{ConnId, CreateMode, ErrorCode, Millis, OpCode, SessionId, Xid};
use oxkeeper_zab::LinkId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Expiry deadlines on the monotonic clock, each with its sessions in order.
pub type ExpiryBuckets = Vec<(Millis, Vec<SessionId>)>;

#[derive(Debug)]
pub(crate) struct LocalSessions {
    enabled: bool,
    upgrading: bool,
    pub tracker: Tracker,
    /// Connections of local sessions that are owed responses.
    in_flight: BTreeMap<ConnId, InFlight>,
    /// Forwarded ephemeral creates that the leader will reject, because upgrading is off.
    denied: BTreeSet<(SessionId, i32)>,
    probe: Option<Probe>,
    /// Requests that wait for the probe, in order.
    held: Vec<Submitted>,
    closed: ClosedSessions,
}

#[derive(Debug, Default)]
struct InFlight {
    requests: usize,
    /// A closeSession to answer after those requests.
    close: Option<Submitted>,
}

/// Finds out whether a leader accepts writes of sessions that it does not know.
///
/// The protocol cannot say so, and during a rolling restart the leader may not have local sessions yet. The probe is a
/// setData with an invalid path: it changes nothing, and every leader checks the session before the path.
#[derive(Debug)]
struct Probe {
    link: LinkId,
    session: SessionId,
    accepted: Option<bool>,
}

impl LocalSessions {
    pub fn new(tick: Millis) -> LocalSessions {
        LocalSessions {
            enabled: false,
            upgrading: false,
            tracker: Tracker::new(tick, std::iter::empty(), Millis(0)),
            in_flight: BTreeMap::new(),
            denied: BTreeSet::new(),
            probe: None,
            held: Vec::new(),
            closed: ClosedSessions::default(),
        }
    }

    pub fn is_enabled(&self) -> bool {
        self.enabled
    }

    pub fn contains(&self, session: SessionId) -> bool {
        self.enabled && self.tracker.get(session).is_some()
    }

    pub fn has_held_requests(&self) -> bool {
        !self.held.is_empty()
    }

    /// Ends all local sessions, as ZooKeeper does when a server stops serving.
    pub fn clear(&mut self, tick: Millis) {
        *self = LocalSessions { enabled: self.enabled, upgrading: self.upgrading, ..LocalSessions::new(tick) };
    }

    pub fn disconnected(&mut self, conn: ConnId) {
        if let Some(close) = self.in_flight.remove(&conn).and_then(|in_flight| in_flight.close) {
            self.tracker.remove(close.session);
        }
    }

    /// Observes a transaction's result before it becomes a response.
    pub fn applied(&mut self, header: &TxnHeader, applied: &mut Applied, now: Now) {
        if applied.op == OpCode::CloseSession {
            self.closed.insert(header.session, now.monotonic);
        }
        if let Some(probe) = self.probe.as_mut().filter(|probe| probe.session == header.session) {
            probe.accepted = Some(applied.error == ErrorCode::BadArguments);
        }
        if self.denied.remove(&(header.session, header.cxid)) {
            // A ZooKeeper leader reports SessionExpired and leaves the real reason to the learner.
            let errors = applied.multi.iter_mut().map(|part| &mut part.error).chain([&mut applied.error]);
            for error in errors.filter(|error| **error == ErrorCode::SessionExpired) {
                *error = ErrorCode::EphemeralOnLocalSession;
            }
        }
    }
}

impl Replica {
    /// Makes new sessions local. With `upgrading`, an ephemeral create makes its session global; without, it fails.
    /// Call this before the first step. As in ZooKeeper, it has no effect on a standalone server.
    pub fn enable_local_sessions(&mut self, upgrading: bool) {
        (self.local.enabled, self.local.upgrading) = (self.ensemble.is_some(), upgrading);
    }

    /// This server's local sessions, or `None` if they are disabled.
    pub fn local_sessions(&self) -> Option<ExpiryBuckets> {
        self.local.enabled.then(|| self.local.tracker.buckets().collect())
    }

    pub(crate) fn tracker_of(&mut self, session: SessionId) -> &mut Tracker {
        if self.local.contains(session) { &mut self.local.tracker } else { &mut self.tracker }
    }

    /// On the leader: whether a learner may write for `session`. An unknown session is taken to be local to that learner.
    pub(crate) fn check_forwarded(&mut self, session: SessionId, speaker: Speaker) -> Result<(), ErrorCode> {
        let is_unknown = self.local.enabled && self.tracker.get(session).is_none();
        if is_unknown && !self.local.closed.contains(session) { Ok(()) } else { self.tracker.check(session, speaker) }
    }

    /// Takes a request of a local session, and returns it if it continues on the usual path.
    pub(crate) fn on_local_request(
        &mut self,
        state: &State,
        now: Now,
        request: Submitted,
        out: &mut Outputs,
    ) -> Option<Submitted> {
        let Submitted { conn, session, xid, op, .. } = request;
        self.local.tracker.touch(session, now.monotonic);
        // On failure the connection was superseded and closed, or will close once its closeSession is answered.
        self.local.tracker.check(session, Speaker::Conn(conn)).ok()?;
        let is_write = !matches!(op, OpCode::Sync | OpCode::CloseSession);
        let is_ephemeral = creates_ephemeral(op, &request.body);
        let needs_upgrade = match (is_write, is_ephemeral && self.local.upgrading) {
            (true, false) => self.leader_accepts_local_writes(out).map(|accepts| !accepts),
            (_, upgrades) => Some(upgrades),
        };
        let Some(needs_upgrade) = needs_upgrade.filter(|_| self.local.held.is_empty()) else {
            self.local.held.push(request);
            return None;
        };
        if op == OpCode::CloseSession {
            self.local.tracker.set_closing(session);
            match self.local.in_flight.get_mut(&conn) {
                Some(in_flight) => in_flight.close = Some(request),
                None => self.close_local_session(state, &request, out),
            }
            return None;
        }
        if needs_upgrade {
            self.upgrade(state, now, session, out);
        } else {
            self.local.in_flight.entry(conn).or_default().requests += 1;
            if is_ephemeral {
                self.local.denied.insert((session, xid.0));
            }
        }
        Some(request)
    }

    /// `None` while the probe is in flight.
    fn leader_accepts_local_writes(&mut self, out: &mut Outputs) -> Option<bool> {
        let Some(link) = self.peers().zab.leader_link() else { return Some(true) };
        if let Some(probe) = self.local.probe.as_ref().filter(|probe| probe.link == link) {
            return probe.accepted;
        }
        let (session, mut body) = (self.new_session(), Vec::new());
        SetDataRequest { path: "".into(), data: None, version: -1 }.write(&mut Writer::new(&mut body));
        self.send_own(link, session, OpCode::SetData, body.into(), out);
        self.local.probe = Some(Probe { link, session, accepted: None });
        None
    }

    fn upgrade(&mut self, state: &State, now: Now, session: SessionId, out: &mut Outputs) {
        let live = self.local.tracker.remove(session).expect("the session is local");
        self.tracker.track(session, live.timeout, live.speaker, now.monotonic);
        let timeout_ms = i32::try_from(live.timeout.0).expect("timeouts come from 32-bit numbers");
        let (op, body) = (OpCode::CreateSession, Bytes::copy_from_slice(&timeout_ms.to_be_bytes()));
        match self.peers().zab.leader_link() {
            Some(link) => self.send_own(link, session, op, body, out),
            None => self.propose(state, now, Origin::Elsewhere, &PrepRequest::own(session, op, &body), out),
        }
    }

    fn close_local_session(&mut self, state: &State, request: &Submitted, out: &mut Outputs) {
        reply_with_error(request.conn, request.xid, state.tree.last_processed(), ErrorCode::Ok, out);
        self.end_session(request.session, true, out);
    }

    /// Continues the requests that waited for the probe, or for the responses in `out.deliveries[first..]`.
    pub(crate) fn resume_local_requests(&mut self, state: &State, now: Now, first: usize, out: &mut Outputs) {
        let mut closes = Vec::new();
        for response in out.deliveries[first..].iter().filter(|delivery| delivery.is_reply) {
            let Some(in_flight) = self.local.in_flight.get_mut(&response.conn) else { continue };
            in_flight.requests -= 1;
            if in_flight.requests == 0 {
                closes.extend(self.local.in_flight.remove(&response.conn).and_then(|in_flight| in_flight.close));
            }
        }
        closes.iter().for_each(|request| self.close_local_session(state, request, out));
        if self.local.probe.as_ref().is_some_and(|probe| probe.accepted.is_some()) {
            for request in std::mem::take(&mut self.local.held) {
                self.on_submit(state, now, request, out);
            }
        }
    }

    pub(crate) fn expire_local_sessions(&mut self, now: Now, out: &mut Outputs) {
        for session in self.local.tracker.expire(now.monotonic) {
            self.counters.sessions_expired += 1;
            self.end_session(session, false, out);
        }
    }

    /// Forwards a request that no client waits for.
    fn send_own(&mut self, link: LinkId, session: SessionId, op: OpCode, body: Bytes, out: &mut Outputs) {
        let request = Forwarded { session, xid: Xid(0), op: op.number(), body };
        self.send_to_leader(link, Packet::Request { request, auth: Arc::new([]) }, out);
    }
}

/// A malformed request counts as not ephemeral; the leader rejects it.
fn creates_ephemeral(op: OpCode, body: &[u8]) -> bool {
    let is_ephemeral = |flags| CreateMode::from_flag(flags).is_some_and(CreateMode::is_ephemeral);
    let mut reader = Reader::unbounded(body);
    match op {
        OpCode::Create | OpCode::Create2 => CreateRequest::read(&mut reader).is_ok_and(|r| is_ephemeral(r.flags)),
        OpCode::Multi => read_multi(&mut reader).unwrap_or_default().iter().any(|part| match part {
            MultiOp::Create { request, .. } => is_ephemeral(request.flags),
            MultiOp::CreateTtl(request) => is_ephemeral(request.flags),
            _ => false,
        }),
        _ => false,
    }
}
