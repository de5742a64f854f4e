//! A seeded simulation of several `Zab` instances: ordered links that break, delayed disks,
//! crashes, and a replica that only keeps a list of transactions. It checks the invariants that
//! span servers.

mod check;
mod node;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use oxkeeper_proto::election::Notification;
use oxkeeper_proto::quorum::Packet;
use oxkeeper_types::ensemble::{Ensemble, Member, MemberRules, Role};
use oxkeeper_types::internal::Rng;
use oxkeeper_types::{Epoch, Millis, ServerId, Zxid};
use oxkeeper_zab::quorum::Quorums;
use oxkeeper_zab::{Event, LinkEnd, LinkId, Output, Outputs, RoleChange, ZabReport, ZabSettings};

pub(crate) use check::Check;
use node::{DiskRequest, Node};

/// A transaction as the replica keeps it.
pub(crate) type Txn = (Zxid, u64);

#[derive(Clone, Debug)]
pub(crate) enum Message {
    Packet(Packet),
    /// SNAP with its stream.
    Image(Vec<Txn>),
}

#[derive(Clone, Debug)]
enum Scheduled {
    Tick(usize),
    Notify {
        to: usize,
        from: ServerId,
        notification: Notification,
    },
    ElectionLink {
        to: usize,
        peer: ServerId,
        up: bool,
    },
    Dialled {
        from: usize,
        leader: ServerId,
        incarnation: u64,
    },
    Message {
        to: usize,
        link: LinkId,
        message: Message,
    },
    Closed {
        to: usize,
        link: LinkId,
    },
    Disk(usize),
}

/// A connection of the quorum port.
struct Link {
    learner: usize,
    leader: usize,
    /// Per end: whether it is still there.
    open: [bool; 2],
    /// Per direction, toward this end: when the last message arrives.
    busy: [i64; 2],
}

pub(crate) struct Options {
    pub voters: usize,
    pub observers: usize,
    pub commit_log_count: usize,
    pub groups: bool,
    /// Members may change while servers run.
    pub reconfigures: bool,
}

pub(crate) struct World {
    pub rng: Rng,
    pub now: i64,
    sequence: u64,
    events: BinaryHeap<Reverse<(i64, u64, usize)>>,
    pending: BTreeMap<usize, Scheduled>,
    pub nodes: Vec<Node>,
    links: BTreeMap<LinkId, Link>,
    next_link: u64,
    /// Pairs that cannot talk.
    cut: BTreeSet<(usize, usize)>,
    notify_busy: BTreeMap<(usize, usize), i64>,
    last_notified: BTreeMap<(usize, usize), Notification>,
    pub check: Check,
    next_payload: u64,
    ensemble: Ensemble,
    /// Servers whose files list other members.
    lists: BTreeMap<usize, Ensemble>,
    options: Options,
    /// How often each way of synchronisation was taken.
    pub ways: BTreeMap<&'static str, u64>,
}

impl World {
    pub(crate) fn new(seed: u64, options: Options) -> World {
        let mut world = World::prepare(seed, options);
        (0..world.nodes.len()).for_each(|at| world.start(at));
        world
    }

    /// Starts no server.
    pub(crate) fn prepare(seed: u64, options: Options) -> World {
        let mut lines = Vec::new();
        for id in 1..=options.voters + options.observers {
            let role = if id > options.voters {
                "observer"
            } else {
                "participant"
            };
            lines.push((format!("server.{id}"), format!("h{id}:1:2:{role}")));
        }
        if options.groups {
            // Three groups of a third of the voters each.
            for group in 0..3 {
                let ids: Vec<String> = (1..=options.voters)
                    .filter(|id| id % 3 == group)
                    .map(|id| id.to_string())
                    .collect();
                lines.push((format!("group.{}", group + 1), ids.join(":")));
            }
        }

        let entries = lines.iter().map(|(k, v)| (k.as_str(), v.as_str()));
        let ensemble =
            Ensemble::from_entries(entries, MemberRules::default()).expect("an ensemble");
        let ids: Vec<ServerId> = ensemble.members().values().map(|m: &Member| m.id).collect();
        World {
            rng: Rng(seed),
            now: 0,
            sequence: 0,
            events: BinaryHeap::new(),
            pending: BTreeMap::new(),
            nodes: ids.into_iter().map(Node::new).collect(),
            links: BTreeMap::new(),
            next_link: 1,
            cut: BTreeSet::new(),
            notify_busy: BTreeMap::new(),
            last_notified: BTreeMap::new(),
            check: Check::default(),
            next_payload: 1,
            ensemble,
            lists: BTreeMap::new(),
            options,
            ways: BTreeMap::new(),
        }
    }

    /// The files of this server list only these voters from its next start on.
    pub(crate) fn write_list(&mut self, at: usize, voters: &[i64]) {
        let members = voters
            .iter()
            .map(|id| self.ensemble.members()[&ServerId(*id)].clone());
        self.lists
            .insert(at, Ensemble::of_majority(members, Zxid::ZERO));
    }

    /// Whether by its list this server may follow that one.
    pub(crate) fn may_follow(&self, at: usize, leader: usize) -> bool {
        self.lists[&at].member(self.nodes[leader].id).is_some()
    }

    fn zab_settings(&self, at: usize) -> ZabSettings {
        let mut settings = ZabSettings::new(self.nodes[at].id, self.list_of(at).clone());
        settings.tick = Millis(20);
        settings.notification_min = Millis(10);
        settings.notification_max = Millis(100);
        settings.finalize_wait = Millis(15);
        settings.commit_log_count = self.options.commit_log_count;
        settings.observer_election_delay = Millis(5);
        settings.reconfig_enabled = self.options.reconfigures;
        settings.last_seen = self.nodes[at].last_seen();
        settings
    }

    /// What the files of this server list.
    fn list_of(&self, at: usize) -> &Ensemble {
        self.nodes[at]
            .list
            .as_ref()
            .or(self.lists.get(&at))
            .unwrap_or(&self.ensemble)
    }

    fn at(&mut self, time: i64, event: Scheduled) {
        let key = self.sequence as usize;
        self.events.push(Reverse((time, self.sequence, key)));
        self.pending.insert(key, event);
        self.sequence += 1;
    }

    fn later(&mut self, max: u64, event: Scheduled) {
        let time = self.now + 1 + self.rng.below(max) as i64;
        self.at(time, event);
    }

    fn index(&self, id: ServerId) -> Option<usize> {
        self.nodes.iter().position(|node| node.id == id)
    }

    fn is_cut(&self, a: usize, b: usize) -> bool {
        self.cut.contains(&(a.min(b), a.max(b)))
    }

    // ---- faults

    pub(crate) fn start(&mut self, at: usize) {
        if self.nodes[at].zab.is_some() {
            return;
        }
        let options = self.zab_settings(at);
        let now = self.now;
        self.nodes[at].start(options, Millis(now));
        self.step(at, Event::Start);
        for peer in 0..self.nodes.len() {
            if peer != at && !self.is_cut(at, peer) && self.nodes[peer].zab.is_some() {
                self.reconnect_election(at, peer);
            }
        }
    }

    /// Connections that come back carry the last message again (EL031).
    fn reconnect_election(&mut self, a: usize, b: usize) {
        for (from, to) in [(a, b), (b, a)] {
            let peer = self.nodes[from].id;
            self.later(3, Scheduled::ElectionLink { to, peer, up: true });
            if let Some(notification) = self.last_notified.get(&(from, to)).cloned() {
                self.notify(from, to, notification);
            }
        }
    }

    pub(crate) fn crash(&mut self, at: usize) {
        if self.nodes[at].zab.is_none() {
            return;
        }

        let survives = self.rng.below(4) as usize;
        let list_survives = self.rng.one_in(2);
        self.nodes[at].crash(survives, list_survives);
        self.last_notified.retain(|(from, _), _| *from != at);

        let links: Vec<LinkId> = self.links_of(|link| link.learner == at || link.leader == at);
        for link in links {
            self.break_link(link, Some(at));
        }
        for to in 0..self.nodes.len() {
            if to != at {
                self.later(
                    3,
                    Scheduled::ElectionLink {
                        to,
                        peer: self.nodes[at].id,
                        up: false,
                    },
                );
            }
        }
    }

    /// Crashes a server and loses some of its synced data, if the intact voters remain a quorum.
    pub(crate) fn corrupt(&mut self, at: usize) {
        let is_whole = |id| {
            self.index(id)
                .is_some_and(|other| other != at && !self.nodes[other].is_degraded())
        };
        let is_voter = at < self.options.voters;
        // Where members change, it is not looked at which lists have a whole quorum.
        if self.options.reconfigures
            || is_voter && !Quorums::of(&self.ensemble).contains_where(is_whole)
        {
            return;
        }
        self.crash(at);
        let log_left = self.rng.below(40) as usize;
        let accepted = Epoch(self.rng.below(100) as i64);
        self.nodes[at].corrupt(log_left, accepted);
        *self.ways.entry("degraded").or_default() += 1;
    }

    fn links_of(&self, which: impl Fn(&Link) -> bool) -> Vec<LinkId> {
        self.links
            .iter()
            .filter(|(_, link)| which(link))
            .map(|(id, _)| *id)
            .collect()
    }

    /// Both ends notice at different times, except `silent`, which has crashed.
    fn break_link(&mut self, id: LinkId, silent: Option<usize>) {
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        let ends = [link.learner, link.leader];
        let open = std::mem::take(&mut link.open);
        for side in 0..2 {
            if open[side] && Some(ends[side]) != silent {
                self.later(
                    5,
                    Scheduled::Closed {
                        to: ends[side],
                        link: id,
                    },
                );
            }
        }
    }

    pub(crate) fn break_some_link(&mut self) {
        let links = self.links_of(|link| link.open == [true, true]);
        if !links.is_empty() {
            let id = links[self.rng.below(links.len() as u64) as usize];
            self.break_link(id, None);
        }
    }

    /// Nothing goes through any more; with `notice`, links break at once, otherwise by the servers'
    /// clocks.
    pub(crate) fn cut(&mut self, a: usize, b: usize, notice: bool) {
        if a == b || !self.cut.insert((a.min(b), a.max(b))) {
            return;
        }
        if notice {
            for id in self
                .links_of(|l| (l.learner, l.leader) == (a, b) || (l.learner, l.leader) == (b, a))
            {
                self.break_link(id, None);
            }
            for (to, peer) in [(a, b), (b, a)] {
                let peer = self.nodes[peer].id;
                self.later(
                    3,
                    Scheduled::ElectionLink {
                        to,
                        peer,
                        up: false,
                    },
                );
            }
        }
    }

    pub(crate) fn end_partitions(&mut self) {
        for (a, b) in std::mem::take(&mut self.cut) {
            // What was lost is lost: such a connection is never used again.
            for id in self
                .links_of(|l| (l.learner, l.leader) == (a, b) || (l.learner, l.leader) == (b, a))
            {
                self.break_link(id, None);
            }
            if self.nodes[a].zab.is_some() && self.nodes[b].zab.is_some() {
                self.reconnect_election(a, b);
            }
        }
    }

    // ---- clients

    /// The leaders that would take a transaction, of whatever epoch.
    pub(crate) fn leaders(&self) -> Vec<usize> {
        let leads = |node: &Node| {
            node.zab
                .as_ref()
                .is_some_and(|zab| zab.report().is_established_leader())
        };
        (0..self.nodes.len())
            .filter(|at| leads(&self.nodes[*at]))
            .collect()
    }

    pub(crate) fn propose(&mut self, at: usize) {
        let Some(zxid) = self.nodes[at].zab.as_ref().and_then(|zab| zab.next_zxid()) else {
            return;
        };
        let payload = self.next_payload;
        self.next_payload += 1;
        self.nodes[at].line.push_back((zxid, payload));
        self.step(
            at,
            Event::Propose {
                zxid,
                txn: node::encode(zxid, payload),
            },
        );
    }

    /// Proposes a membership in which each server in `changes` is a voter, an observer or removed.
    /// Returns false if that is impossible now.
    pub(crate) fn reconfigure(&mut self, at: usize, changes: &[(i64, Option<Role>)]) -> bool {
        let Some(zab) = self.nodes[at]
            .zab
            .as_ref()
            .filter(|zab| zab.proposed_ensemble().is_none())
        else {
            return false;
        };
        let Some(zxid) = zab.next_zxid() else {
            return false;
        };

        let mut roles: BTreeMap<i64, Role> = zab
            .ensemble()
            .members()
            .values()
            .map(|m| (m.id.0, m.role))
            .collect();
        for (id, role) in changes {
            match role {
                Some(role) => drop(roles.insert(*id, *role)),
                None => drop(roles.remove(id)),
            }
        }
        let payload = node::payload_of(&roles);
        if !zab.has_synced(&node::members_of(payload, zxid)) {
            return false;
        }

        self.nodes[at].line.push_back((zxid, payload));
        self.step(
            at,
            Event::Propose {
                zxid,
                txn: node::encode(zxid, payload),
            },
        );
        *self.ways.entry("list").or_default() += 1;
        true
    }

    pub(crate) fn confirm(&mut self, at: usize) {
        if !self.leaders().contains(&at) {
            return;
        }
        let epoch = self
            .report(at)
            .and_then(|report| report.epoch)
            .expect("an established leader has an epoch");
        let highest = self.check.highest_established();
        let mut out = Outputs::default();
        let node = &mut self.nodes[at];
        let zab = node.zab.as_mut().expect("it is up");
        zab.handle(Millis(self.now), Event::ConfirmLeadership, &mut out);
        node.confirmations
            .push((zab.confirm_number(), epoch, highest));
        self.carry_out(at, out.ordered);
    }

    pub(crate) fn report(&self, at: usize) -> Option<ZabReport> {
        self.nodes[at].zab.as_ref().map(|zab| zab.report())
    }

    // ---- time

    /// Runs until `end`.
    pub(crate) fn run_until(&mut self, end: i64) {
        while let Some(Reverse((time, _, key))) = self.events.peek().copied() {
            if time > end {
                break;
            }
            self.events.pop();
            self.now = self.now.max(time);
            let event = self.pending.remove(&key).expect("an event that was put in");
            self.handle(event);
        }
        self.now = end;
    }

    fn handle(&mut self, event: Scheduled) {
        match event {
            Scheduled::Tick(at) => {
                let due = self.nodes[at].zab.as_ref().map(|zab| zab.next_deadline().0);
                if due.is_some_and(|due| due <= self.now) {
                    self.step(at, Event::Tick);
                }
            }
            Scheduled::Notify {
                to,
                from,
                notification,
            } => self.step(to, Event::Notification { from, notification }),
            Scheduled::ElectionLink { to, peer, up } => {
                self.step(to, Event::ElectionLink { peer, up })
            }
            Scheduled::Dialled {
                from,
                leader,
                incarnation,
            } => self.dialled(from, leader, incarnation),
            Scheduled::Message { to, link, message } => self.arrive(to, link, message),
            Scheduled::Closed { to, link } => {
                self.nodes[to].forget_image(link);
                self.step(to, Event::LinkClosed { link });
            }
            Scheduled::Disk(at) => self.disk(at),
        }
    }

    fn dialled(&mut self, from: usize, leader: ServerId, incarnation: u64) {
        let node = &self.nodes[from];
        let dials = node.dials == Some((leader, incarnation));
        if node.zab.is_none() || !dials {
            return;
        }

        self.nodes[from].dials = None;
        let target = self
            .index(leader)
            .filter(|to| self.nodes[*to].zab.is_some() && !self.is_cut(from, *to));
        let Some(to) = target else {
            self.step(from, Event::LeaderUnreachable { leader });
            return;
        };

        let link = LinkId(self.next_link);
        self.next_link += 1;
        self.links.insert(
            link,
            Link {
                learner: from,
                leader: to,
                open: [true, true],
                busy: [0, 0],
            },
        );

        self.step(to, Event::LearnerConnected { link });
        self.step(from, Event::LeaderConnected { link });
    }

    fn arrive(&mut self, to: usize, id: LinkId, message: Message) {
        let Some(link) = self.links.get(&id) else {
            return;
        };
        let side = usize::from(link.leader == to);
        if !link.open[side]
            || self.is_cut(link.learner, link.leader)
            || self.nodes[to].zab.is_none()
        {
            return;
        }

        match message {
            Message::Packet(packet) => {
                let response = match &packet {
                    Packet::Ping { zxid, .. } if side == 0 && self.nodes[to].is_serving => {
                        Some(Packet::Ping {
                            zxid: *zxid,
                            touched: Some(Vec::new()),
                        })
                    }
                    _ => None,
                };
                self.step(to, Event::Packet { link: id, packet });

                // The replica's response, if the link is still its leader's.
                let zab = self.nodes[to].zab.as_ref();
                if let Some(packet) =
                    response.filter(|_| zab.is_some_and(|zab| zab.leader_link() == Some(id)))
                {
                    self.send(to, id, Message::Packet(packet));
                }
            }
            Message::Image(txns) => {
                let zxid = txns.last().map_or(Zxid::ZERO, |(zxid, _)| *zxid);
                self.step(
                    to,
                    Event::Packet {
                        link: id,
                        packet: Packet::Snap { zxid },
                    },
                );
                self.nodes[to].received = Some((id, txns));
                self.step(to, Event::SnapshotReceived { link: id });
            }
        }
    }

    fn ask_disk(&mut self, at: usize, request: DiskRequest) {
        self.nodes[at].requests.push_back(request);
        if !self.nodes[at].disk_is_busy {
            self.nodes[at].disk_is_busy = true;
            self.later(6, Scheduled::Disk(at));
        }
    }

    /// The disk has done some of what it was asked for.
    fn disk(&mut self, at: usize) {
        self.nodes[at].disk_is_busy = false;
        if self.nodes[at].zab.is_none() {
            return;
        }
        let batch = 1 + self.rng.below(6) as usize;
        for input in self.nodes[at].work(batch) {
            if self.nodes[at].zab.is_some() {
                self.step(at, input);
            }
        }
        if !self.nodes[at].requests.is_empty() && !self.nodes[at].disk_is_busy {
            self.nodes[at].disk_is_busy = true;
            self.later(6, Scheduled::Disk(at));
        }
    }

    // ---- servers

    fn step(&mut self, at: usize, event: Event) {
        let Some(zab) = self.nodes[at].zab.as_mut() else {
            return;
        };
        let mut out = Outputs::default();
        zab.handle(Millis(self.now), event, &mut out);
        self.carry_out(at, out.ordered);
    }

    fn carry_out(&mut self, at: usize, out: Vec<Output>) {
        let mut responses = Vec::new();
        for output in out {
            match output {
                Output::Notify { to, notification } => {
                    if let Some(to) = self.index(to) {
                        self.last_notified.insert((at, to), notification.clone());
                        self.notify(at, to, notification);
                    }
                }
                Output::Ask { to, notification } => {
                    if let Some(to) = self.index(to) {
                        self.notify(at, to, notification);
                    }
                }
                Output::DialLeader { leader } => {
                    let node = &mut self.nodes[at];
                    node.incarnation += 1;
                    let incarnation = node.incarnation;
                    node.dials = Some((leader, incarnation));
                    self.later(
                        5,
                        Scheduled::Dialled {
                            from: at,
                            leader,
                            incarnation,
                        },
                    );
                }
                Output::Send { link, packet } => self.send(at, link, Message::Packet(packet)),
                Output::CloseLink { link, why: reason } => self.close(at, link, reason),
                Output::Persist(oxkeeper_types::persist::Persist::InstallSnapshot { .. }) => {
                    let (_, txns) = self.nodes[at]
                        .received
                        .take()
                        .expect("a snapshot was received");
                    self.ask_disk(at, DiskRequest::Install { txns });
                }
                Output::Persist(persist) => self.ask_disk(at, DiskRequest::Persist(persist)),
                Output::Proposed { zxid, txn } => {
                    self.nodes[at].line.push_back((zxid, node::decode(&txn)))
                }
                Output::Commit { through } => {
                    self.nodes[at].commit(through);
                    let node = &mut self.nodes[at];
                    self.check
                        .on_commit(node.id, through, &node.applied, &mut node.checked);
                }
                Output::FreezeImage { link } => {
                    let txns = self.nodes[at].applied.clone();
                    let zxid = txns.last().map_or(Zxid::ZERO, |(zxid, _)| *zxid);
                    responses.push((Event::ImageFrozen { link, zxid }, Some((link, txns))));
                }
                Output::ReadHistory { link, after } => {
                    *self.ways.entry("log").or_default() += 1;
                    let txns = if self.rng.one_in(5) {
                        None
                    } else {
                        self.nodes[at].read_log(after)
                    };
                    responses.push((Event::HistoryRead { link, after, txns }, None));
                }
                Output::Role(change) => self.on_role(at, change),
                Output::Tell(_) => {}
                Output::Members(members) => self.nodes[at].on_members(&members),
                Output::LeadershipConfirmed { number } => self.nodes[at].confirmed(number),
            }
        }

        for (input, image) in responses {
            if let Some((link, txns)) = image {
                self.send(at, link, Message::Image(txns));
                self.step(at, input);
                self.step(at, Event::ImageSent { link });
                continue;
            }
            self.step(at, input);
        }

        if let Some(zab) = self.nodes[at].zab.as_ref() {
            let due = zab.next_deadline().0;
            if due < i64::MAX / 2 && self.nodes[at].next_tick != due.max(self.now) {
                self.nodes[at].next_tick = due.max(self.now);
                self.at(due.max(self.now), Scheduled::Tick(at));
            }
        }
    }

    fn on_role(&mut self, at: usize, change: RoleChange) {
        let node = &mut self.nodes[at];
        node.is_serving = matches!(
            change,
            RoleChange::Following { serving: true, .. }
                | RoleChange::Observing { serving: true, .. }
        );
        match change {
            RoleChange::Looking => node.apply_all(),
            RoleChange::Leading { epoch } => {
                self.check.on_established(node.id, epoch, &node.applied)
            }
            _ => {}
        }
    }

    fn notify(&mut self, from: usize, to: usize, notification: Notification) {
        if self.is_cut(from, to) || self.nodes[to].zab.is_none() {
            return;
        }
        let time = self.now + 1 + self.rng.below(4) as i64;
        let busy = self.notify_busy.entry((from, to)).or_default();
        *busy = (*busy).max(time);
        let time = *busy;
        let from = self.nodes[from].id;
        self.at(
            time,
            Scheduled::Notify {
                to,
                from,
                notification,
            },
        );
    }

    fn send(&mut self, from: usize, id: LinkId, message: Message) {
        let way = match &message {
            Message::Packet(Packet::Diff { .. }) => Some("DIFF"),
            Message::Packet(Packet::Trunc { .. }) => Some("TRUNC"),
            Message::Image(_) => Some("SNAP"),
            Message::Packet(_) => None,
        };
        if let Some(way) = way {
            *self.ways.entry(way).or_default() += 1;
        }

        let Some(link) = self.links.get(&id) else {
            return;
        };
        let side = usize::from(link.learner == from);
        let to = if side == 1 { link.leader } else { link.learner };
        let is_open = link.open[side];
        if !is_open || self.is_cut(link.learner, link.leader) {
            return;
        }

        let time = self.now + 1 + self.rng.below(4) as i64;
        let link = self.links.get_mut(&id).expect("looked up above");
        link.busy[side] = link.busy[side].max(time);
        let time = link.busy[side];
        self.at(
            time,
            Scheduled::Message {
                to,
                link: id,
                message,
            },
        );
    }

    /// Our end is gone at once; what was sent before arrives, then the other end hears of it.
    fn close(&mut self, at: usize, id: LinkId, reason: LinkEnd) {
        let is_violation =
            |words: &str| matches!(&reason, LinkEnd::Misbehaved(text) if text.contains(words));
        // A correct leader is refused only by a learner that promised a higher epoch to a failed
        // candidate.
        let is_promise = is_violation("in LEADERINFO");
        // A learner may have heard that a membership is committed before its next leader has.
        let is_newer_membership =
            self.options.reconfigures && is_violation("the learner is ahead of the leader");
        let is_proper =
            is_promise || is_newer_membership || !matches!(reason, LinkEnd::Misbehaved(_));
        assert!(
            is_proper,
            "a server misbehaved, according to {:?}: {reason:?}",
            self.nodes[at].id
        );

        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        let ours = usize::from(link.leader == at);
        link.open[ours] = false;

        let other = if ours == 0 { link.leader } else { link.learner };
        let time = link.busy[1 - ours].max(self.now) + 1;
        if link.open[1 - ours] && !self.is_cut(at, other) {
            self.at(
                time,
                Scheduled::Closed {
                    to: other,
                    link: id,
                },
            );
        }
    }

    /// A summary for messages.
    pub(crate) fn epochs(&self) -> Vec<(ServerId, Option<Epoch>)> {
        (0..self.nodes.len())
            .map(|at| (self.nodes[at].id, self.report(at).and_then(|r| r.epoch)))
            .collect()
    }
}
