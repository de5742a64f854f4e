//! Rules for what a client connection carries. They are checked on its bytes, and so rely on none
//! of the server's own records.
//!
//! | Rule | Violated when |
//! |---|---|
//! | ExactlyOnce | a write has two transactions, or a response and none, unless it is refused |
//! | DeniedWrite | a write that was denied gets a response, although recipes need a lost connection |
//! | StaleWrite | a write takes effect that was proposed after its session had moved to a later connection (ZOOKEEPER-417) |
//! | OvertakenWrite | a write takes effect after the zxid at which its session has read on a later connection |
//! | Leaderless | a request arrives at a server without a leader, and gets its response before the server has one |
//!
//! NoHole (`holes`) and Stalled (`progress`) build on the same records.

use super::Checks;
use super::holes::{Fate, Fates};
use crate::fault::volumes::may_refuse;
use crate::swarm::RunOptions;
use oxkeeper_proto::client::{ConnectResponse, ReplyHeader, XID_EVENT, XID_PING, XID_SET_WATCHES};
use oxkeeper_proto::txn::{Txn, TxnEntry};
use oxkeeper_replica::pipeline::route::{Route, route};
use oxkeeper_types::{ErrorCode, OpCode, SessionId, Zxid};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// One client connection, as its server's socket sees it.
#[derive(Default)]
pub(crate) struct Connection {
    pub(super) server: usize,
    /// Later connections have larger numbers.
    number: u64,
    /// Known from the handshake's response.
    pub session: Option<SessionId>,
    /// When the latest request arrived that has a response, in simulated microseconds.
    pub served_request_at: u64,
    /// The xid of the last response, or 0 for that of the handshake.
    pub last_xid_answered: Option<i32>,
    pub has_ping_response: bool,
    /// A read has had its response.
    has_read: bool,
    /// A `setWatches` has had its response.
    has_restored_any: bool,
    /// Its handshake has a transaction.
    is_move_logged: bool,
    is_read_only: bool,
    /// Requests without a response, oldest first. The handshake is among them, with xid 0.
    pending: VecDeque<Request>,
    /// The same for pings and other requests with a reserved xid, which have an order of their own.
    reserved: VecDeque<Request>,
    /// The session timeout, and the times below, are in simulated microseconds.
    pub(super) timeout_us: u64,
    /// When the oldest pending request became the oldest, and in which of the server's rounds.
    pub(super) waits_since: u64,
    pub(super) waits_since_round: usize,
    /// When the server last sent something, and the same as of `waits_since`.
    sent_at: u64,
    pub(super) sent_before_wait_at: u64,
    /// The client has stopped reading, so the server cannot send.
    pub is_blocked: bool,
}

impl Connection {
    pub(crate) fn new(server: usize, number: u64) -> Connection {
        Connection {
            server,
            number,
            ..Connection::default()
        }
    }

    pub(super) fn oldest(&self) -> Option<&Request> {
        self.pending.front()
    }

    /// Whether some of its `setWatches` requests have a response, and others have none.
    pub(crate) fn has_restored_in_part(&self) -> bool {
        let is_set_watches = |request: &Request| request.xid == XID_SET_WATCHES.0;
        self.has_restored_any && self.reserved.iter().any(is_set_watches)
    }

    /// Whether this is the response to a ping, without a zxid, while an earlier request has none.
    pub(crate) fn is_overtaking_ping(&self, header: ReplyHeader) -> bool {
        let follows_pending = |ping: &Request| {
            ping.xid == XID_PING.0
                && self
                    .oldest()
                    .is_some_and(|it| it.arrived_at <= ping.arrived_at)
        };
        header.xid == XID_PING
            && header.zxid == Zxid::ZERO
            && self.reserved.iter().any(follows_pending)
    }

    fn begin_wait(&mut self, now: u64, round: usize) {
        self.waits_since = now;
        self.waits_since_round = round;
        self.sent_before_wait_at = self.sent_at;
    }

    pub(super) fn label(&self, request: &Request) -> String {
        let session = self.session.unwrap_or(SessionId::NONE);
        let at = request.arrived_at;
        format!(
            "request {} ({}) of session {session}, which reached server {} at {}.{:06},",
            request.xid,
            request.op.map_or("unknown", OpCode::name),
            self.server + 1,
            at / 1_000_000,
            at % 1_000_000
        )
    }
}

#[derive(Clone, Copy)]
pub(super) struct Request {
    xid: i32,
    pub op: Option<OpCode>,
    /// The server's round and the simulated microseconds at its arrival.
    round: usize,
    arrived_at: u64,
    /// When the server had lost its leader, if it had none at that time.
    leaderless_since: Option<u64>,
}

impl Request {
    pub(super) fn is_write(&self) -> bool {
        self.xid > 0 && self.op.is_some_and(OpCode::is_write)
    }
}

/// A write that has reached a server.
struct Write {
    server: usize,
    connection: u64,
}

pub(super) struct Ledger {
    arrived: BTreeMap<(SessionId, i32), Write>,
    pub fates: Fates,
    /// Each write's transaction.
    committed: BTreeMap<(SessionId, i32), Zxid>,
    /// Since when a client could rely on each connection having replaced its session's earlier
    /// ones.
    fences: BTreeMap<(SessionId, u64), u64>,
    /// The server and the zxid of each connection's first read.
    first_reads: BTreeMap<(SessionId, u64), (usize, Zxid)>,
    /// The server and the zxid of each connection's last write that took effect.
    last_writes: BTreeMap<(SessionId, u64), (usize, Zxid)>,
    /// If leaders commit handshakes, the first response after one is a fence. A ZooKeeper leader,
    /// or one with `keepConnectionsOnLeaderLoss=false`, can accept a handshake after it has been
    /// deposed. In such runs, and for local sessions, the fence is the first successful write or
    /// sync.
    commits_handshakes: bool,
    may_refuse: bool,
    /// The zxids of the responses that have no transaction and may be those of refused writes.
    pub unlogged: BTreeSet<(SessionId, Zxid)>,
    /// The writes that have got a response without a transaction.
    refused: BTreeSet<(SessionId, i32)>,
}

impl Ledger {
    pub(crate) fn new(options: &RunOptions) -> Ledger {
        Ledger {
            arrived: BTreeMap::new(),
            fates: Fates::default(),
            committed: BTreeMap::new(),
            fences: BTreeMap::new(),
            first_reads: BTreeMap::new(),
            last_writes: BTreeMap::new(),
            commits_handshakes: crate::settings::all_keep_connections(options),
            may_refuse: may_refuse(options),
            unlogged: BTreeSet::new(),
            refused: BTreeSet::new(),
        }
    }

    /// When the session first had a fence on a connection after this one.
    fn superseded_at(&self, session: SessionId, connection: u64) -> Option<u64> {
        self.fences
            .range((session, connection + 1)..=(session, u64::MAX))
            .map(|(_, at)| *at)
            .min()
    }

    /// Whether the session's last write on this server is uncommitted and must stay so.
    pub(crate) fn has_stale_write(&self, h: usize, session: SessionId) -> bool {
        let mut writes = self.arrived.range((session, 0)..=(session, i32::MAX));
        writes
            .rfind(|(_, write)| write.server == h)
            .is_some_and(|(key, write)| {
                !self.committed.contains_key(key)
                    && self.superseded_at(session, write.connection).is_some()
            })
    }
}

impl Checks {
    /// A request has arrived. A handshake counts as a createSession with xid 0.
    pub(crate) fn on_request_arrived(
        &mut self,
        connection: &mut Connection,
        xid: i32,
        op: Option<OpCode>,
    ) {
        self.check_progress(connection);

        let round = self.progress.round(connection.server);
        let leaderless_since = self.leaderless_since(connection.server);
        let request = Request {
            xid,
            op,
            round,
            arrived_at: self.now,
            leaderless_since,
        };

        if xid < 0 {
            return connection.reserved.push_back(request);
        }

        if connection.pending.is_empty() {
            connection.begin_wait(self.now, round);
        }
        connection.pending.push_back(request);
        if let Some(session) = connection.session.filter(|_| request.is_write()) {
            self.record_write(connection, session, &request);
        }
    }

    fn record_write(&mut self, connection: &Connection, session: SessionId, request: &Request) {
        let key = (session, request.xid);
        let write = Write {
            server: connection.server,
            connection: connection.number,
        };
        self.ledger.arrived.insert(key, write);

        let is_close = request.op == Some(OpCode::CloseSession);
        if let Some(hole) = self
            .ledger
            .fates
            .on_arrival(key, connection.number, is_close)
        {
            self.fail("NoHole", hole);
        }
    }

    pub(crate) fn on_handshake_sent(
        &mut self,
        connection: &mut Connection,
        response: &ConnectResponse,
    ) {
        let Some(request) = connection.pending.pop_front() else {
            return;
        };

        connection.timeout_us = response.timeout_ms.max(0) as u64 * 1000;
        connection.sent_at = self.now;
        connection.begin_wait(self.now, self.progress.round(connection.server));
        connection.served_request_at = request.arrived_at;
        // A refusal does not show whether the server is read-only.
        connection.is_read_only =
            response.read_only == Some(true) || self.is_read_only(connection.server);
        self.check_has_leader(connection, &request);

        if response.timeout_ms <= 0 || connection.is_read_only {
            return;
        }

        let session = response.session;
        connection.session = Some(session);
        connection.last_xid_answered = Some(0);
        // A local session is resumed without the leader.
        connection.is_move_logged =
            self.ledger.commits_handshakes && !self.is_mixed && !self.is_local(session);
        for request in connection.pending.iter().filter(|r| r.is_write()) {
            self.record_write(connection, session, request);
        }
    }

    /// A response or a watch event is sent. The client checks their order.
    pub(crate) fn on_response_sent(&mut self, connection: &mut Connection, header: ReplyHeader) {
        let h = connection.server;
        connection.sent_at = self.now;
        if header.xid == XID_EVENT {
            // The model can lag behind a fuzzy snapshot.
            if header.zxid > self.model.last && !self.is_mixed {
                self.fail(
                    "Watch",
                    format!(
                        "server {} sends an event of {}, which is not committed",
                        h + 1,
                        header.zxid
                    ),
                );
            }
            return;
        }

        let queue = if header.xid.0 < 0 {
            &mut connection.reserved
        } else {
            &mut connection.pending
        };
        let position = queue.iter().position(|request| request.xid == header.xid.0);
        let Some(request) = position.and_then(|position| queue.remove(position)) else {
            return;
        };

        self.check_has_leader(connection, &request);
        connection.served_request_at = connection.served_request_at.max(request.arrived_at);
        connection.has_ping_response |= header.xid == XID_PING;
        if header.xid == XID_SET_WATCHES
            && std::mem::replace(&mut connection.has_restored_any, true)
        {
            self.count("further setWatches");
        }
        if header.xid.0 > 0 {
            connection.last_xid_answered = Some(header.xid.0);
            connection.begin_wait(self.now, self.progress.round(h));
        }

        let Some(session) = connection.session else {
            return;
        };

        let is_denied = header.error == ErrorCode::ConnectionLoss.number()
            || self.ledger.fates.is_denied(session, request.xid);
        if is_denied {
            let label = connection.label(&request);
            let text = format!("{label} is denied, and gets the code {}", header.error);
            return self.fail("DeniedWrite", text);
        }

        // A lone Keeper write has no standard op. The client checks that the write has failed.
        let may_be_refused = self.ledger.may_refuse
            && (request.is_write() || request.op.is_none())
            && !matches!(
                request.op,
                Some(OpCode::Delete | OpCode::CloseSession | OpCode::Reconfig)
            );
        if may_be_refused && !self.ledger.committed.contains_key(&(session, request.xid)) {
            self.ledger.unlogged.insert((session, header.zxid));
            self.ledger.refused.insert((session, request.xid));
            return;
        }

        let is_sync = request.op == Some(OpCode::Sync) && !self.has_foreign_led;
        let shows_state =
            header.xid.0 > 0 && (header.error == 0 || header.error == ErrorCode::NoNode.number());
        let is_confirmed_by_quorum = header.error == 0 && (is_sync || request.is_write());
        let is_fence = is_confirmed_by_quorum || (shows_state && connection.is_move_logged);
        if is_fence {
            self.ledger
                .fences
                .entry((session, connection.number))
                .or_insert(self.now);
        }

        let is_read = request
            .op
            .is_some_and(|op| matches!(route(op.number()), Route::Read(_)));
        if shows_state && is_read && !std::mem::replace(&mut connection.has_read, true) {
            self.ledger
                .first_reads
                .insert((session, connection.number), (h, header.zxid));
            let earlier = self
                .ledger
                .last_writes
                .range((session, 0)..(session, connection.number));
            for write in Vec::from_iter(earlier.map(|(_, write)| *write)) {
                self.check_not_overtaken(session, write, (h, header.zxid));
            }
        }

        if request.is_write() {
            self.on_write_response(connection, session, &request, header);
        }
    }

    /// The write's connection is older than the read's. Under a ZooKeeper leader, only one server
    /// can order the two.
    fn check_not_overtaken(
        &mut self,
        session: SessionId,
        write: (usize, Zxid),
        read: (usize, Zxid),
    ) {
        if write.1 > read.1 && (write.0 == read.0 || !self.has_foreign_led) {
            let text = format!(
                "session {session} reads at {} on server {}; its earlier write through server {} \
                 takes effect at {}",
                read.1,
                read.0 + 1,
                write.0 + 1,
                write.1
            );
            self.fail("OvertakenWrite", text);
        }
    }

    fn check_has_leader(&mut self, connection: &Connection, request: &Request) {
        if request.leaderless_since.is_none() || connection.is_read_only {
            return;
        }
        if request.leaderless_since == self.leaderless_since(connection.server) {
            let text = format!(
                "{} gets a response, although the server has no leader",
                connection.label(request)
            );
            self.fail("Leaderless", text);
        }
        self.count("requests held");
    }

    fn on_write_response(
        &mut self,
        connection: &Connection,
        session: SessionId,
        request: &Request,
        header: ReplyHeader,
    ) {
        let h = connection.server;
        let committed = self.ledger.committed.get(&(session, request.xid)).copied();

        let is_local_close = request.op == Some(OpCode::CloseSession) && self.is_local(session);
        if committed.is_none()
            && (header.error == ErrorCode::NotReadOnly.number() || is_local_close)
        {
            return;
        }

        if committed != Some(header.zxid) {
            let label = connection.label(request);
            let text = format!(
                "{label} gets a response at {}; its transaction is {committed:?}",
                header.zxid
            );
            return self.fail("ExactlyOnce", text);
        }

        self.on_write_response_in(h, request.round);
        if let Some(began) = self
            .last_hold(h)
            .filter(|began| request.arrived_at < *began)
        {
            let was_proposed = self
                .broadcast
                .get(&header.zxid)
                .is_some_and(|broadcast| broadcast.at < began);
            self.count(if was_proposed {
                "writes recovered"
            } else {
                "writes resubmitted"
            });
        }
    }

    /// A transaction is committed, which was first proposed at `proposed_at`.
    pub(super) fn check_write(&mut self, entry: &TxnEntry, proposed_at: u64) {
        let session = entry.header.session;
        let xid = entry.header.cxid;
        let zxid = entry.header.zxid;
        let describe = || {
            format!(
                "request {} of session {session} is committed at {zxid}",
                xid
            )
        };

        if xid <= 0 && !matches!(entry.txn, Txn::CreateSession { .. }) {
            return;
        }
        if self.ledger.refused.contains(&(session, xid)) {
            return self.fail(
                "ExactlyOnce",
                format!("{} after it was refused", describe()),
            );
        }

        if let Some(first) = self.ledger.committed.insert((session, xid), zxid) {
            return self.fail("ExactlyOnce", format!("{} and at {first}", describe()));
        }

        let fate = Fate::of(&entry.txn);
        self.on_write_decided(session, xid, fate);

        let Some(write) = self
            .ledger
            .arrived
            .get(&(session, xid))
            .filter(|_| fate == Fate::TookEffect)
        else {
            return;
        };
        let server = write.server;
        let connection = write.connection;

        if let Some(at) = self
            .ledger
            .superseded_at(session, write.connection)
            .filter(|at| *at < proposed_at)
        {
            let text = format!(
                "{}; it was proposed {} us after the session had moved",
                describe(),
                proposed_at - at
            );
            self.fail("StaleWrite", text);
        }

        self.ledger
            .last_writes
            .insert((session, connection), (server, zxid));
        let later = self
            .ledger
            .first_reads
            .range((session, connection + 1)..=(session, u64::MAX));
        for read in Vec::from_iter(later.map(|(_, read)| *read)) {
            self.check_not_overtaken(session, (server, zxid), read);
        }
    }
}
