//! Servers in one thread, with ordered links, instant disks and a clock that advances when they are
//! idle. The faults are stopped servers, lost packets and stalled disks; the simulator covers the
//! rest.

mod leases;
mod membership;

use bytes::Bytes;
pub(crate) use membership::ensemble;
use oxkeeper_proto::client::{ConnectRequest, ConnectResponse, ReplyHeader};
use oxkeeper_proto::frame::{self, Frame};
use oxkeeper_proto::internal::SESSION_LEASES;
use oxkeeper_proto::jute::{Reader, Writer};
use oxkeeper_proto::quorum::{LEARNER_PROTOCOL, LearnerInfo, Packet};
use oxkeeper_replica::internal::LeaseEvent;
use oxkeeper_replica::pipeline::route::{Route, route};
use oxkeeper_replica::state::Caller;
use oxkeeper_replica::transfer::is_transfer_packet;
use oxkeeper_replica::{
    Control, Effects, Event, Mode, Now, Options, PeerOutput, RecoveredState, Replica,
    ReplicaSettings, Signals, State, Submitted, WatchTable,
};
use oxkeeper_tree::{ImageId, ImageLoader, ImageProgress, Tree, TreeOptions};
use oxkeeper_types::ensemble::Ensemble;
use oxkeeper_types::persist::{Persist, Persisted};
use oxkeeper_types::{ConnId, Epoch, Id, Millis, ServerId, SessionId, Xid, Zxid};
use oxkeeper_zab::{Durable, Event as ZabEvent, LEASES, LinkId, ZabSettings};
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// What a client got, in order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Got {
    Connected {
        session: SessionId,
        password: [u8; 16],
    },
    Frame {
        xid: i32,
        zxid: i64,
        error: i32,
        body: Vec<u8>,
    },
    Closed,
}

pub(crate) struct Conn {
    pub session: SessionId,
    pub got: Vec<Got>,
    closed: bool,
}

pub(crate) struct Server {
    pub replica: Replica,
    /// Accumulates until a test takes them.
    pub signals: Signals,
    pub state: State,
    watches: RefCell<WatchTable>,
    pub conns: BTreeMap<ConnId, Conn>,
    up: bool,
    pub mode: Mode,
    /// A received snapshot, or a checkpoint.
    received: Option<Box<Tree>>,
    /// The zxid of a snapshot stream that was announced: its bytes follow.
    announced: Option<Zxid>,
}

/// A queued event.
enum Queued {
    Event(Event),
    Image(LinkId, Vec<u8>),
    Lease(LeaseEvent),
}

pub(crate) struct Cluster {
    pub servers: BTreeMap<i64, Server>,
    pub options: Options,
    /// Local sessions on the next server that starts, with or without upgrading.
    pub local_sessions: Option<bool>,
    /// `keepConnectionsOnLeaderLoss` on the next server that starts.
    pub keep_connections: bool,
    /// Whether the next server that starts has `observerMasterPort`.
    pub observer_masters: bool,
    /// The membership in the configuration of the next server that starts.
    pub ensemble: Ensemble,
    events: VecDeque<(i64, Queued)>,
    /// Both ends: link of one server to (other server, its link).
    links: BTreeMap<LinkId, (i64, LinkId)>,
    owners: BTreeMap<LinkId, i64>,
    /// The recipients of COMMITs, in sending order.
    pub told: Vec<i64>,
    next_id: u64,
    /// What the next client has seen elsewhere.
    pub last_zxid_seen: Zxid,
    pub now: Now,
    /// What went over links, in order: from, to, and the packet.
    pub sent: Vec<(i64, i64, Packet)>,
    /// A server that applies nothing for now.
    pub behind: Option<i64>,
    /// Links that a server has closed.
    pub links_closed: usize,
    /// Servers that send ZooKeeper's protocol version, without capability flags, and know no
    /// leases.
    pub legacy: Vec<i64>,
    /// Servers that know only long leases, as release 0.1.2 does.
    pub previous_release: Vec<i64>,
    /// `syncLimit` on the next server that starts.
    pub sync_limit: u32,
    /// A server that accepts connections and processes nothing.
    pub frozen: Option<i64>,
    /// A server that receives nothing from its peers.
    pub isolated: Option<i64>,
    /// Pairs of servers between which everything is lost, including the end of a connection.
    pub partitioned: Vec<(i64, i64)>,
    /// Pairs of servers whose quorum connections are refused.
    pub refused: Vec<(i64, i64)>,
    /// A server that receives its packets only through [`Cluster::deliver_backlog`].
    pub lagging: Option<i64>,
    backlog: VecDeque<Event>,
    /// While `Some`, it collects the disks' completions.
    stalled: Option<Vec<(i64, Queued)>>,
}

impl Cluster {
    pub(crate) fn new(voters: i64, observers: i64) -> Cluster {
        let options = Options {
            tick: Millis(1000),
            session_timeout_min: Millis(2000),
            ..Options::default()
        };
        Cluster {
            servers: BTreeMap::new(),
            options,
            local_sessions: None,
            keep_connections: false,
            observer_masters: false,
            ensemble: ensemble(voters, observers),
            events: VecDeque::new(),
            links: BTreeMap::new(),
            owners: BTreeMap::new(),
            told: Vec::new(),
            next_id: 1,
            last_zxid_seen: Zxid::ZERO,
            now: Now {
                monotonic: Millis(1_000_000),
                wall: Millis(1_700_000_000_000),
            },
            sent: Vec::new(),
            behind: None,
            links_closed: 0,
            legacy: Vec::new(),
            previous_release: Vec::new(),
            sync_limit: 5,
            frozen: None,
            isolated: None,
            partitioned: Vec::new(),
            refused: Vec::new(),
            lagging: None,
            backlog: VecDeque::new(),
            stalled: None,
        }
    }

    /// A fresh server, with nothing on its disk.
    pub(crate) fn start(&mut self, id: i64) {
        self.start_as(id, false);
    }

    /// Optionally starts it degraded.
    pub(crate) fn start_as(&mut self, id: i64, is_degraded: bool) {
        let options = Options {
            server: ServerId(id),
            ..self.options.clone()
        };
        let tree = TreeOptions {
            digest_enabled: options.digest_enabled,
            owner_rules: options.owner_rules,
            hash_seed: 0,
        };
        let mut state = State {
            tree: Tree::new(tree),
        };
        let last_logged = if is_degraded { Zxid::NONE } else { Zxid::ZERO };
        state.tree.set_last_processed(last_logged);

        let mut zab = ZabSettings::new(ServerId(id), self.ensemble.clone());
        zab.tick = options.tick;
        zab.reconfig_enabled = options.reconfig_enabled;
        zab.sync_limit = self.sync_limit;
        zab.observer_master_bytes = self.observer_masters.then_some(0);

        let durable = Durable {
            accepted_epoch: Epoch(0),
            current_epoch: Epoch(0),
            last_logged,
            is_wounded: is_degraded,
            recent: Vec::new(),
            recent_after: last_logged,
        };
        let mut recovered = RecoveredState::default();
        recovered.durable = Some(durable);

        let mut settings = ReplicaSettings::new(options);
        settings.zab = Some(zab);
        settings.local_sessions = self.local_sessions.is_some();
        settings.local_session_upgrading = self.local_sessions == Some(true);
        settings.keep_connections = self.keep_connections;
        let mut server = Server {
            replica: Replica::with_settings(settings, recovered, &state, self.now),
            signals: Signals::default(),
            state,
            watches: RefCell::new(WatchTable::new()),
            conns: BTreeMap::new(),
            up: true,
            mode: Mode::Looking,
            received: None,
            announced: None,
        };

        let mut out = Effects::default();
        server
            .replica
            .handle(&server.state, self.now, Event::Start, &mut out);
        self.servers.insert(id, server);

        for other in self.up_servers().into_iter().filter(|other| *other != id) {
            for (at, peer) in [(id, other), (other, id)] {
                let link = ZabEvent::ElectionLink {
                    peer: ServerId(peer),
                    up: true,
                };
                self.events
                    .push_back((at, Queued::Event(Event::Peer(link))));
            }
        }
        self.carry_out(id, out);
    }

    fn up_servers(&self) -> Vec<i64> {
        self.servers
            .iter()
            .filter(|(_, s)| s.up)
            .map(|(id, _)| *id)
            .collect()
    }

    /// Like `kill -9`: its links break and it receives nothing more.
    pub(crate) fn kill(&mut self, id: i64) {
        self.servers.get_mut(&id).expect("it runs").up = false;
        for other in self.up_servers() {
            let link = ZabEvent::ElectionLink {
                peer: ServerId(id),
                up: false,
            };
            self.events
                .push_back((other, Queued::Event(Event::Peer(link))));
        }
        let broken: Vec<LinkId> = self
            .owners
            .iter()
            .filter(|(_, owner)| **owner == id)
            .map(|(l, _)| *l)
            .collect();
        broken.into_iter().for_each(|link| self.break_link(link));
    }

    /// Resets the quorum connection between two servers.
    pub(crate) fn cut(&mut self, at: i64, peer: i64) {
        let link = self.link(at, peer);
        self.break_link(link);
        self.events.push_back((
            at,
            Queued::Event(Event::Peer(ZabEvent::LinkClosed { link })),
        ));
    }

    /// Silently separates two groups of servers.
    pub(crate) fn partition(&mut self, some: &[i64], others: &[i64]) {
        self.partitioned.extend(
            some.iter()
                .flat_map(|a| others.iter().flat_map(move |b| [(*a, *b), (*b, *a)])),
        );
    }

    /// Returns false if the backlog is empty.
    pub(crate) fn deliver_backlog(&mut self) -> bool {
        self.backlog
            .pop_front()
            .map(|input| self.input(self.lagging.expect("a server lags"), input))
            .is_some()
    }

    /// Delivers only the part of the backlog that has come from `peer`.
    pub(crate) fn deliver_backlog_from(&mut self, peer: i64) {
        let server = self.lagging.expect("a server lags");
        let wanted = self.link(server, peer);
        let is_from_peer = |input: &Event| matches!(input, Event::Peer(ZabEvent::Packet { link, .. }) if *link == wanted);

        let (from_peer, others) = self.backlog.drain(..).partition(is_from_peer);
        self.backlog = others;
        for input in from_peer {
            self.input(server, input);
        }
    }

    /// Saves the tree for a later truncation to its zxid, because there is no log to rebuild it
    /// from.
    pub(crate) fn checkpoint(&mut self, id: i64) {
        let Server {
            state: State { tree },
            received,
            ..
        } = self.servers.get_mut(&id).expect("it runs");
        let image = tree.freeze();
        *received = Some(deserialize(
            tree.options(),
            &serialize(tree, image),
            tree.last_processed(),
        ));
        tree.thaw(image);
    }

    pub(crate) fn stall_disks(&mut self) {
        self.stalled = Some(Vec::new());
    }

    pub(crate) fn resume_disks(&mut self) {
        self.events
            .extend(self.stalled.take().expect("the disks are stalled"));
    }

    fn break_link(&mut self, link: LinkId) {
        if let Some((other, there)) = self.links.remove(&link) {
            if self.partitioned.contains(&(self.owners[&link], other)) {
                return;
            }
            self.links.remove(&there);
            let closed = Event::Peer(ZabEvent::LinkClosed { link: there });
            self.events.push_back((other, Queued::Event(closed)));
        }
    }

    /// Whether no event is queued.
    pub(crate) fn is_idle(&self) -> bool {
        self.events.is_empty()
    }

    /// Until `done`, or a minute has passed.
    pub(crate) fn run_until(&mut self, what: &str, done: impl Fn(&Cluster) -> bool) {
        let end = self.now.monotonic + Millis(60_000);
        while !done(self) {
            assert!(self.now.monotonic < end, "a minute without {what}");
            self.turn();
        }
    }

    /// What `at` calls its link to this peer.
    pub(crate) fn link(&self, at: i64, peer: i64) -> LinkId {
        let is_it = |link: &LinkId| self.owners[link] == at && self.links[link].0 == peer;
        self.links
            .keys()
            .copied()
            .rfind(is_it)
            .expect("they are connected")
    }

    /// Delivers one event, or advances the clock.
    fn turn(&mut self) {
        match self.events.pop_front() {
            Some((id, event)) => self.deliver(id, event),
            None => {
                self.now.monotonic = self.now.monotonic + Millis(10);
                self.now.wall = self.now.wall + Millis(10);
                for id in self.up_servers() {
                    if self.servers[&id].replica.next_deadline() <= self.now.monotonic {
                        self.input(id, Event::Tick);
                    }
                }
            }
        }
    }

    fn deliver(&mut self, id: i64, event: Queued) {
        if !self.servers.get(&id).is_some_and(|s| s.up) {
            return;
        }
        if let (Queued::Event(Event::Persisted(_)), Some(stalled)) = (&event, &mut self.stalled) {
            return stalled.push((id, event));
        }

        match event {
            Queued::Event(input) => {
                if let Event::Peer(ZabEvent::Packet {
                    packet: Packet::Snap { zxid },
                    ..
                }) = &input
                {
                    self.servers.get_mut(&id).expect("up").announced = Some(*zxid);
                }
                self.input(id, input);
            }
            Queued::Lease(event) => self.lease_event(id, event),
            Queued::Image(link, bytes) => {
                let server = self.servers.get_mut(&id).expect("up");
                let zxid = server
                    .announced
                    .take()
                    .expect("an image follows its packet");
                server.received = Some(deserialize(server.state.tree.options(), &bytes, zxid));
                self.input(id, Event::Peer(ZabEvent::SnapshotReceived { link }));
            }
        }
    }

    pub(crate) fn input(&mut self, id: i64, input: Event) {
        if self.frozen == Some(id) || (self.isolated == Some(id) && matches!(input, Event::Peer(_)))
        {
            return;
        }
        let mut out = Effects::default();
        let server = self.servers.get_mut(&id).expect("it runs");
        server
            .replica
            .handle(&server.state, self.now, input, &mut out);
        self.carry_out(id, out);
    }

    fn carry_out(&mut self, id: i64, out: Effects) {
        self.dispatch(id, out);
        if self.behind != Some(id) {
            self.apply(id);
        }
    }

    /// All that is committed.
    pub(crate) fn apply(&mut self, id: i64) {
        loop {
            let server = self.servers.get_mut(&id).expect("it runs");
            if !server.replica.has_committed() {
                break;
            }
            let mut out = Effects::default();
            let Server {
                replica,
                state,
                watches,
                ..
            } = server;
            replica.apply(state, &mut watches.borrow_mut(), self.now, &mut out);
            self.dispatch(id, out);
        }
    }

    fn dispatch(
        &mut self,
        id: i64,
        Effects {
            io: mut out,
            signals,
            ..
        }: Effects,
    ) {
        self.dispatch_leases(id, signals.leases);
        let server = self.servers.get_mut(&id).expect("it runs");
        server
            .signals
            .transfer_events
            .extend(signals.transfer_events);
        server
            .signals
            .failover_events
            .extend(signals.failover_events);
        server
            .signals
            .finished_commands
            .extend(signals.finished_commands);

        for delivery in &out.deliveries {
            if let Some(conn) = server.conns.get_mut(&delivery.conn) {
                conn.receive(&out.frames[delivery.range.clone()]);
            }
        }

        let mut through = None;
        for persist in out.persist {
            let done = match persist {
                Persist::Append { zxid, .. } => {
                    through = Some(zxid);
                    continue;
                }
                Persist::RollLog => continue,
                Persist::TruncateLog { zxid } | Persist::InstallSnapshot { zxid } => {
                    let tree = server
                        .received
                        .take()
                        .expect("a received snapshot, or a checkpoint");
                    assert_eq!(tree.last_processed(), zxid);
                    self.events
                        .push_back((id, Queued::Event(Event::StateReplaced { tree })));
                    continue;
                }
                Persist::AcceptedEpoch(epoch) => Persisted::AcceptedEpoch(epoch),
                Persist::CurrentEpoch(epoch) => Persisted::CurrentEpoch(epoch),
                Persist::Healed => Persisted::Healed,
            };

            if let Some(through) = through.take() {
                self.events.push_back((
                    id,
                    Queued::Event(Event::Persisted(Persisted::Log { through })),
                ));
            }
            self.events
                .push_back((id, Queued::Event(Event::Persisted(done))));
        }
        if let Some(through) = through {
            self.events.push_back((
                id,
                Queued::Event(Event::Persisted(Persisted::Log { through })),
            ));
        }

        for control in out.controls {
            self.control(id, control);
        }

        // As the I/O layer does.
        out.peers.sort_by_key(
            |peer| matches!(peer, PeerOutput::Send { link, .. } if out.last.contains(link)),
        );
        for peer in out.peers {
            self.peer(id, peer);
        }
    }

    fn control(&mut self, id: i64, control: Control) {
        let server = self.servers.get_mut(&id).expect("it runs");
        match control {
            Control::Established { conn, session, .. } => {
                server.conns.get_mut(&conn).expect("known").session = session;
                server.watches.borrow_mut().open(conn, session, auth());
            }
            Control::Close { conn, .. } => {
                let Some(c) = server.conns.get_mut(&conn).filter(|c| !c.closed) else {
                    return;
                };
                c.closed = true;
                c.got.push(Got::Closed);
                server.watches.borrow_mut().close(conn);
                self.events
                    .push_back((id, Queued::Event(Event::Disconnected { conn })));
            }
            Control::Serve { mode } => server.mode = mode,
            Control::Snapshot { zxid, .. } => {
                self.events
                    .push_back((id, Queued::Event(Event::SnapshotDone { zxid: Some(zxid) })));
            }
        }
    }

    /// The bits of the protocol version that remain in a handshake from `id` to `recipient`.
    fn capability_mask(&self, id: i64, recipient: Option<i64>) -> i32 {
        let is_involved = |server: &i64| *server == id || Some(*server) == recipient;

        if self.legacy.contains(&id) {
            LEARNER_PROTOCOL
        } else if recipient.is_some_and(|to| self.legacy.contains(&to)) {
            !(LEASES | SESSION_LEASES.bits())
        } else if self.previous_release.iter().any(is_involved) {
            !SESSION_LEASES.bits()
        } else {
            !0
        }
    }

    fn peer(&mut self, id: i64, output: PeerOutput) {
        let me = ServerId(id);
        let recipient = match &output {
            PeerOutput::Notify { to, .. }
            | PeerOutput::Ask { to, .. }
            | PeerOutput::DialLeader { leader: to } => Some(to.0),
            PeerOutput::Send { link, .. } => self.links.get(link).map(|(other, _)| *other),
            _ => None,
        };

        match output {
            _ if recipient.is_some_and(|to| self.partitioned.contains(&(id, to))) => {}
            PeerOutput::DialLeader { leader } if self.refused.contains(&(id, leader.0)) => {
                // The I/O layer is still retrying.
            }
            PeerOutput::Notify { to, notification } | PeerOutput::Ask { to, notification } => {
                let input = Event::Peer(ZabEvent::Notification {
                    from: me,
                    notification,
                });
                self.events.push_back((to.0, Queued::Event(input)));
            }
            PeerOutput::DialLeader { leader }
                if self.servers.get(&leader.0).is_some_and(|s| s.up) =>
            {
                let here = LinkId(self.next_id);
                let there = LinkId(self.next_id + 1);
                self.next_id += 2;
                self.links.insert(here, (leader.0, there));
                self.links.insert(there, (id, here));
                self.owners.insert(here, id);
                self.owners.insert(there, leader.0);

                let connected = Event::Peer(ZabEvent::LearnerConnected { link: there });
                self.events.push_back((leader.0, Queued::Event(connected)));
                let connected = Event::Peer(ZabEvent::LeaderConnected { link: here });
                self.events.push_back((id, Queued::Event(connected)));
            }
            PeerOutput::DialLeader { leader } => {
                self.events.push_back((
                    id,
                    Queued::Event(Event::Peer(ZabEvent::LeaderUnreachable { leader })),
                ));
            }
            PeerOutput::Send { link, mut packet } => {
                if let Packet::FollowerInfo {
                    info:
                        LearnerInfo {
                            protocol_version, ..
                        },
                    ..
                }
                | Packet::ObserverInfo {
                    info:
                        LearnerInfo {
                            protocol_version, ..
                        },
                    ..
                }
                | Packet::LeaderInfo {
                    protocol_version, ..
                } = &mut packet
                {
                    *protocol_version &= self.capability_mask(id, recipient);
                }

                let is_withheld = self.legacy.contains(&id) && is_transfer_packet(&packet);
                if let Some((other, there)) = self.links.get(&link).filter(|_| !is_withheld) {
                    self.sent.push((id, *other, packet.clone()));
                    if matches!(packet, Packet::Commit { .. } | Packet::Inform { .. }) {
                        self.told.push(*other);
                    }
                    let input = Event::Peer(ZabEvent::Packet {
                        link: *there,
                        packet,
                    });
                    match self.lagging == Some(*other) {
                        true => self.backlog.push_back(input),
                        false => self.events.push_back((*other, Queued::Event(input))),
                    }
                }
            }
            PeerOutput::CloseLink { link, .. } => {
                self.links_closed += 1;
                self.break_link(link);
            }
            PeerOutput::SendImage { link, image } => {
                let bytes = serialize(&self.servers[&id].state.tree, image);
                if let Some((other, there)) = self.links.get(&link) {
                    self.events
                        .push_back((*other, Queued::Image(*there, bytes)));
                }
                self.events
                    .push_back((id, Queued::Event(Event::ImageSent { image })));
            }
            PeerOutput::ReadHistory { link, after } => {
                let read = ZabEvent::HistoryRead {
                    link,
                    after,
                    txns: None,
                };
                self.events
                    .push_back((id, Queued::Event(Event::Peer(read))));
            }
            PeerOutput::Role { .. } | PeerOutput::Tell(_) => {}
        }
    }

    // Clients.

    pub(crate) fn open(&mut self, id: i64, session: SessionId, password: [u8; 16]) -> ConnId {
        self.open_for(id, session, password, false)
    }

    pub(crate) fn open_for(
        &mut self,
        id: i64,
        session: SessionId,
        password: [u8; 16],
        read_only: bool,
    ) -> ConnId {
        let conn = ConnId(self.next_id);
        self.next_id += 1;
        let client = Conn {
            session: SessionId::NONE,
            got: Vec::new(),
            closed: false,
        };
        self.servers
            .get_mut(&id)
            .expect("it runs")
            .conns
            .insert(conn, client);

        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: self.last_zxid_seen,
            timeout_ms: 10_000,
            session,
            password: password.to_vec(),
            read_only: Some(read_only),
        };
        self.input(id, Event::Connect { conn, request });
        conn
    }

    /// A connection with a session of its own.
    pub(crate) fn client(&mut self, id: i64) -> ConnId {
        self.session(id).0
    }

    /// A new client's connection, and what it needs to go on with its session elsewhere.
    pub(crate) fn session(&mut self, id: i64) -> (ConnId, SessionId, [u8; 16]) {
        let conn = self.open(id, SessionId::NONE, [0; 16]);
        self.run_until("a session", |c| !c.got(id, conn).is_empty());
        let [Got::Connected { session, password }] = self.take(id, conn)[..] else {
            panic!("a session was asked for")
        };
        (conn, session, password)
    }

    pub(crate) fn send(
        &mut self,
        id: i64,
        conn: ConnId,
        xid: i32,
        op: i32,
        body: impl FnOnce(&mut Writer),
    ) {
        let mut bytes = Vec::new();
        body(&mut Writer::new(&mut bytes));

        let server = self.servers.get_mut(&id).expect("it runs");
        let session = server.conns[&conn].session;
        match route(op) {
            Route::Submit(op) => {
                let request = Submitted {
                    conn,
                    session,
                    xid: Xid(xid),
                    op,
                    body: Bytes::from(bytes),
                    auth: auth(),
                };
                self.input(id, Event::Submit(request));
            }
            Route::Read(op) => {
                let ids = auth();
                let mut out = Vec::new();
                let caller = Caller {
                    conn,
                    session,
                    auth: &ids,
                };
                let Server { state, watches, .. } = server;
                let mut reads = oxkeeper_replica::namespaces::Namespaces::default();
                state.read(
                    &self.options,
                    &caller,
                    &*watches,
                    &mut reads,
                    Xid(xid),
                    op,
                    &bytes,
                    &mut out,
                );
                server.conns.get_mut(&conn).expect("known").receive(&out);
            }
            other => panic!("{other:?} is handled by the I/O layer"),
        }
    }

    /// Sends one request and takes its reply.
    pub(crate) fn call(
        &mut self,
        id: i64,
        conn: ConnId,
        op: i32,
        body: impl FnOnce(&mut Writer),
    ) -> (i32, i64, Vec<u8>) {
        self.take(id, conn);
        self.send(id, conn, 77, op, body);
        let is_response = |got: &Got| matches!(got, Got::Frame { xid: 77, .. } | Got::Closed);
        self.run_until("a reply", |c| c.got(id, conn).iter().any(is_response));
        match self.take(id, conn).pop() {
            Some(Got::Frame {
                zxid, error, body, ..
            }) => (error, zxid, body),
            other => panic!("no reply but {other:?}"),
        }
    }

    pub(crate) fn got(&self, id: i64, conn: ConnId) -> &[Got] {
        &self.servers[&id].conns[&conn].got
    }

    pub(crate) fn take(&mut self, id: i64, conn: ConnId) -> Vec<Got> {
        std::mem::take(
            &mut self
                .servers
                .get_mut(&id)
                .expect("it runs")
                .conns
                .get_mut(&conn)
                .expect("known")
                .got,
        )
    }

    pub(crate) fn mode(&self, id: i64) -> Mode {
        self.servers[&id].mode
    }

    pub(crate) fn leader(&self) -> Option<i64> {
        self.up_servers()
            .into_iter()
            .find(|id| self.mode(*id) == Mode::Leader)
    }
}

fn serialize(tree: &Tree, image: ImageId) -> Vec<u8> {
    let mut cursor = tree.image_cursor(image);
    let mut bytes = Vec::new();
    while tree.image_next(&mut cursor, &mut bytes, 1 << 16) != ImageProgress::Done {}
    bytes
}

fn deserialize(options: TreeOptions, bytes: &[u8], zxid: Zxid) -> Box<Tree> {
    let (mut loaded, used) = ImageLoader::load(options, bytes).expect("a whole image");
    assert_eq!(used, bytes.len());
    loaded.tree.set_last_processed(zxid);
    Box::new(loaded.tree)
}

fn auth() -> Arc<[Id]> {
    Arc::new([Id::new("ip", "127.0.0.1")])
}

impl Conn {
    fn receive(&mut self, mut frames: &[u8]) {
        while let Frame::Whole { body, consumed } = frame::next(frames, usize::MAX) {
            frames = &frames[consumed..];
            let mut r = Reader::unbounded(body);
            if self.session == SessionId::NONE && self.got.is_empty() {
                let response = ConnectResponse::read(&mut r).expect("a connect response");
                self.got.push(Got::Connected {
                    session: response.session,
                    password: response.password,
                });
                continue;
            }

            let header = ReplyHeader::read(&mut r).expect("a reply");
            let body = r.remaining().to_vec();
            self.got.push(Got::Frame {
                xid: header.xid.0,
                zxid: header.zxid.0,
                error: header.error,
                body,
            });
        }
        assert!(frames.is_empty(), "half a frame was delivered");
    }
}
