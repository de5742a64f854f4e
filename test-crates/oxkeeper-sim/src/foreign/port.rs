//! Connects the simulated peers to the world's network.
//!
//! A ZooKeeper member occupies a host instead of its Oxkeeper process. Election connections follow
//! `QuorumCnxManager`: the higher ID connects, and a server that accepts a connection from a lower
//! ID closes it and connects back.

mod faulty_peers;
pub(crate) mod state;

use super::files::keep_history_record;
use super::plan;
use super::wire::{self, Ballots, Link, Received};
use super::{Database, Input, Output, Peer, PeerEvent, Release, Settings};
use crate::host::log_from;
use crate::machine::{self, SERVER_PORTS};
use crate::network::{ConnKey, Kind, Message};
use crate::server::address;
use crate::settings;
use crate::trace::Actor;
use crate::variants::Others;
use crate::wires::wire::Wire;
use crate::world::{Crash, Event, World};
use oxkeeper_storage::fault_disk::FaultDisk;
use oxkeeper_types::{Millis, ServerId, Zxid};
use oxkeeper_zab::LinkId;
use state::{End, ForeignHost, Member, Stream};
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;

pub use state::{ForeignPeers, PortEvent};

/// A learner's attempts to connect to its leader, and the pause between them.
const DIALS_MAX: u32 = 5;
const DIAL_PAUSE_US: u64 = 100_000;

/// The downtime of a replacement.
const REPLACED_US: u64 = 300_000;

/// How long an operator stops a leader, so that the others elect.
const OPERATOR_STOP_US: u64 = 4_000_000;

impl World {
    pub(crate) fn create_foreign_hosts(&mut self) {
        for (h, release) in plan::first(&self.options) {
            let foreign_host = ForeignHost {
                release,
                history: Database::default(),
                life: 0,
                member: None,
            };
            self.foreign_peers.hosts.insert(h, foreign_host);
        }

        self.check.is_mixed = Others::of(&self.options).members;
        if self.check.is_mixed {
            self.check.set_has_zookeeper(true);
        }
    }

    pub(crate) fn is_foreign(&self, h: usize) -> bool {
        self.foreign_peers.hosts.contains_key(&h)
    }

    fn member(&mut self, h: usize) -> Option<&mut Member> {
        self.foreign_peers.hosts.get_mut(&h)?.member.as_mut()
    }

    /// Whether its election port is open.
    pub(crate) fn is_foreign_up(&self, h: usize) -> bool {
        self.foreign_peers
            .hosts
            .get(&h)
            .is_some_and(|foreign_host| foreign_host.member.is_some())
    }

    /// Whether its quorum port is open.
    pub(crate) fn foreign_listens(&self, h: usize) -> bool {
        self.foreign_peers
            .hosts
            .get(&h)
            .and_then(|foreign_host| foreign_host.member.as_ref())
            .is_some_and(|m| m.peer.listens())
    }

    pub(crate) fn foreign_leader(&self) -> Option<usize> {
        self.foreign_peers
            .hosts
            .keys()
            .copied()
            .find(|h| self.foreign_listens(*h))
    }

    // ---- processes

    /// Returns false if the host runs Oxkeeper.
    pub(crate) fn start_foreign(&mut self, h: usize) -> bool {
        if !self.is_foreign(h) {
            return false;
        }

        let settings = self.foreign_settings(h);
        let now = self.hosts[h].clock.now(self.now);
        let foreign_host = self
            .foreign_peers
            .hosts
            .get_mut(&h)
            .expect("looked up above");
        if foreign_host.member.is_some() {
            return true;
        }

        foreign_host.life += 1;
        let history = std::mem::take(&mut foreign_host.history);
        let detail = format!("{:?} at {}", foreign_host.release, history.last_shown());
        let (peer, out) = Peer::start(settings, history, now);
        foreign_host.member = Some(Member {
            peer,
            last: BTreeMap::new(),
            election: BTreeMap::new(),
            dialling: BTreeSet::new(),
            dial: None,
            wake_at: u64::MAX,
        });

        self.trace
            .note(self.now, Actor::Server(h), "foreign", &[], || detail);
        for (key, side) in std::mem::take(&mut self.hosts[h].silent) {
            self.net.notify_closed(self.now, key, side);
        }

        self.check.on_foreign_start(h);
        self.carry_out_foreign(h, out);
        true
    }

    fn foreign_settings(&self, h: usize) -> Settings {
        let options = &self.options;
        let host = &self.hosts[h];
        let ours = settings::of_host(options, host);
        Settings {
            me: host.id,
            has_pipeliner: crate::fault::memory::is_limited(options),
            release: self.foreign_peers.hosts[&h].release,
            voters: (0..options.voters)
                .map(|voter| self.hosts[voter].id)
                .collect(),
            config: host.list.to_string(),
            tick: Millis(options.tick_ms as i64),
            init_limit: i64::from(options.init_limit),
            sync_limit: i64::from(options.sync_limit),
            window: options.commit_log_count,
            counter_max: options.counter_max().unwrap_or(0xffff_fffe),
            tree: ours.files.recover.tree,
            prep: ours.replica,
            seed: options.seed ^ (host.id.0 as u64) << 40 ^ self.foreign_peers.hosts[&h].life,
        }
    }

    /// Returns false if the host runs Oxkeeper.
    pub(crate) fn crash_foreign(&mut self, h: usize, crash: Crash) -> bool {
        let Some(foreign_host) = self.foreign_peers.hosts.get_mut(&h) else {
            return false;
        };
        let Some(member) = foreign_host.member.take() else {
            return true;
        };

        foreign_host.life += 1;
        foreign_host.history = member.peer.end();
        self.trace
            .note(self.now, Actor::Server(h), "crash", &[], || {
                format!("{crash:?}")
            });

        let ends: Vec<u64> = self
            .foreign_peers
            .ends
            .iter()
            .filter(|(_, end)| end.h == h)
            .map(|(name, _)| *name)
            .collect();
        for name in ends {
            let End { key, side, .. } = self.foreign_peers.ends.remove(&name).expect("found above");
            if crash == Crash::Killed {
                self.net.close(self.now, key, side);
            } else if self.net.silence(key, side) {
                self.hosts[h].silent.push((key, side));
            }
        }

        true
    }

    /// Replaces a member with Oxkeeper or with this release, keeping its files. One Oxkeeper voter
    /// always remains for the clients.
    pub(crate) fn replace_member(&mut self, h: usize, by: Option<Release>) {
        let ours = (0..self.options.voters)
            .filter(|voter| !self.is_foreign(*voter))
            .count();
        let is_unchanged = by.is_some() == self.is_foreign(h);
        let removes_last_of_ours = by.is_some() && h < self.options.voters && ours < 2;
        if is_unchanged || removes_last_of_ours {
            return;
        }

        self.trace
            .note(self.now, Actor::Server(h), "replaced", &[], || {
                format!("{by:?}")
            });
        self.crash(h, Crash::Killed);

        let files = settings::of_host(&self.options, &self.hosts[h]).files;
        let host = &mut self.hosts[h];
        let done = match by {
            Some(release) => {
                let log = log_from(&host.disk, &host.dirs, Zxid::ZERO).unwrap_or_default();
                let logged: Vec<Zxid> = log.iter().map(|(zxid, _)| *zxid).collect();
                Database::of_files(&host.disk, &host.dirs, &files.recover, log).map(|history| {
                    self.check
                        .on_files_taken(history.base.zxid, logged.into_iter());
                    self.foreign_peers.hosts.insert(
                        h,
                        ForeignHost {
                            release,
                            history,
                            life: 1 << 32,
                            member: None,
                        },
                    );
                })
            }
            None => {
                let foreign_host = self.foreign_peers.hosts.remove(&h).expect("it is foreign");
                let previous = host.disk.clone();
                host.replace_disk(FaultDisk::new());
                let seed = self.options.seed ^ self.now;
                let written =
                    foreign_host
                        .history
                        .write(&host.disk, &files, self.check.model.last, seed);
                written.map(|()| keep_history_record(&previous, &host.disk, &host.dirs))
            }
        };

        if let Err(error) = done
            && !self.hosts[h].disk_full
        {
            self.check.fail(
                "recovery",
                format!("the files of server {} cannot be handed on: {error}", h + 1),
            );
        }

        self.check.counts.replaced += 1;
        self.check
            .set_has_zookeeper(!self.foreign_peers.hosts.is_empty());
        self.restart_after(h, REPLACED_US);
    }

    /// Completes the upgrade: replaces all ZooKeeper members. Returns false on a violation.
    pub(crate) fn replace_foreign_members(&mut self) -> bool {
        let foreign: Vec<usize> = self.foreign_peers.hosts.keys().copied().collect();
        for h in foreign {
            self.replace_member(h, None);
            self.schedule_pipes();
            if !self.run_until(self.now + 2 * REPLACED_US) {
                return false;
            }
        }
        true
    }

    // ---- steps

    fn step_foreign(&mut self, h: usize, input: Input) {
        let now = self.hosts[h].clock.now(self.now);
        let Some(member) = self.member(h) else { return };
        let out = member.peer.step(now, input);
        self.carry_out_foreign(h, out);
    }

    fn carry_out_foreign(&mut self, h: usize, out: Vec<Output>) {
        for output in out {
            self.carry_out_one(h, output);
        }

        let Some(member) = self
            .foreign_peers
            .hosts
            .get_mut(&h)
            .and_then(|foreign_host| foreign_host.member.as_mut())
        else {
            return;
        };
        let deadline = member.peer.deadline();
        if deadline == Millis(i64::MAX) {
            return;
        }

        let at = self.hosts[h].clock.when(deadline).max(self.now + 1);
        if at < member.wake_at {
            member.wake_at = at;
            self.foreign_at(at, h, PortEvent::Wake);
        }
    }

    fn foreign_at(&mut self, at: u64, h: usize, event: PortEvent) {
        let life = self
            .foreign_peers
            .hosts
            .get(&h)
            .map_or(0, |foreign_host| foreign_host.life);
        self.at(at, Event::Foreign(h, life, event));
    }

    fn carry_out_one(&mut self, h: usize, output: Output) {
        let now = self.now;
        match output {
            Output::Notify { to, notification } => {
                let Some(member) = self.member(h) else { return };
                member.last.insert(to, notification.clone());
                match member.election.get(&to).copied() {
                    Some(name) => self.write_foreign(name, wire::notification(&notification)),
                    None => self.dial_elections(h, to),
                }
            }
            Output::Dial { leader } => {
                let number = machine::with(|kernel| kernel.name());
                let Some(member) = self.member(h) else { return };
                member.dial = Some((leader, number));
                self.dial_foreign_leader(h, leader, number, 1);
            }
            Output::Send { link, packet } => {
                self.trace.note(now, Actor::Server(h), "sends", &[], || {
                    format!("{packet:?}")
                });
                self.write_foreign(link.0, wire::packet(&packet));
            }
            Output::SendImage { link, image } => self.write_foreign(link.0, wire::image(&image)),
            Output::Close { link } => self.close_foreign(link.0),
            Output::Write => {
                let us = self.disk_random.around(self.options.disk_sync_us);
                self.foreign_at(now + us, h, PortEvent::Written);
            }
            Output::Report(event) => self.on_peer_event(h, event),
        }
    }

    fn on_peer_event(&mut self, h: usize, event: PeerEvent) {
        self.trace
            .note(self.now, Actor::Server(h), "deed", &[], || {
                format!("{event:?}")
            });

        let Some(member) = self
            .foreign_peers
            .hosts
            .get(&h)
            .and_then(|foreign_host| foreign_host.member.as_ref())
        else {
            return;
        };

        let history = member.peer.history();
        match event {
            PeerEvent::Proposes { zxid, txn } => self.check.on_foreign_proposal(h, zxid, &txn),
            PeerEvent::Leads { epoch } => self.check.on_foreign_leads(h, epoch, history),
            PeerEvent::Delivers { through } => self.check.on_foreign_delivers(h, history, through),
            PeerEvent::SendsState { zxid } => self.check.on_foreign_state(history, zxid),
            PeerEvent::Acknowledges { .. } => self.check.counts.foreign_acks += 1,
            PeerEvent::Resumes => self.check.count("resumptions behind a fence"),
            PeerEvent::Violation(text) => {
                let release = member.peer.release();
                self.check.fail(
                    "ForeignPeer",
                    format!("server {}, of release {release:?}, is sent {text}", h + 1),
                );
            }
            PeerEvent::NeedsHelp => self.replace_member(h, None),
            PeerEvent::LocksOut { .. } => {
                self.crash(h, Crash::Killed);
                self.restart_after(h, OPERATOR_STOP_US);
            }
        }
    }

    pub(crate) fn on_foreign_event(&mut self, h: usize, life: u64, event: PortEvent) {
        if let PortEvent::CheckClosed(check) = event {
            return self.check_faulty_link(h, check);
        }

        if self
            .foreign_peers
            .hosts
            .get(&h)
            .is_none_or(|foreign_host| foreign_host.life != life)
        {
            return;
        }

        match event {
            PortEvent::Wake => {
                if let Some(member) = self.member(h) {
                    member.wake_at = u64::MAX;
                    self.step_foreign(h, Input::Tick);
                }
            }
            PortEvent::Written => self.step_foreign(h, Input::Written),
            PortEvent::LeaderDialled { number, attempt } => {
                self.on_foreign_leader_dialled(h, number, attempt)
            }
            PortEvent::ElectionDialled { peer } => {
                if let Some(member) = self.member(h) {
                    member.dialling.remove(&peer);
                    self.on_elections_dialled(h, peer);
                }
            }
            PortEvent::CheckClosed(_) => unreachable!("handled above"),
        }
    }

    // ---- connections

    fn write_foreign(&mut self, name: u64, bytes: Vec<u8>) {
        if let Some(end) = self.foreign_peers.ends.get(&name) {
            self.net
                .send(self.now, end.key, end.side, Message::Bytes(bytes));
        }
    }

    fn close_foreign(&mut self, name: u64) {
        if let Some(end) = self.foreign_peers.ends.remove(&name) {
            self.net.close(self.now, end.key, end.side);
        }
    }

    /// Opens a connection to another machine's port. Returns the local end, or `None` if the port
    /// is closed.
    fn open_from(&mut self, kind: Kind, from: [usize; 2], to: usize) -> Option<(u64, ConnKey)> {
        let mine = machine::with(|kernel| kernel.name());
        let port = if kind == Kind::Election {
            SERVER_PORTS[2]
        } else {
            SERVER_PORTS[1]
        };

        if self.is_foreign(to) {
            let listens = if kind == Kind::Election {
                self.is_foreign_up(to)
            } else {
                self.foreign_listens(to)
            };
            let theirs = machine::with(|kernel| kernel.name());
            let key = listens.then(|| self.net.open(kind, [from[1], to], [mine, theirs]))?;
            self.accept_foreign(kind, to, theirs, key);
            return Some((mine, key));
        }

        let theirs = machine::with(|kernel| kernel.arrive(to, port, address(from[0], 50_000)))?;
        let key = self.net.open(kind, [from[1], to], [mine, theirs]);
        machine::with(|kernel| kernel.joined(theirs, (key, 1), None));
        self.process_orders();
        Some((mine, key))
    }

    fn accept_foreign(&mut self, kind: Kind, h: usize, name: u64, key: ConnKey) {
        let is_link = kind == Kind::Quorum;
        let received = if is_link {
            Stream::Link(Link::default())
        } else {
            Stream::Ballots(Ballots::default())
        };
        self.foreign_peers.ends.insert(
            name,
            End {
                h,
                key,
                side: 1,
                received,
            },
        );

        if is_link {
            self.step_foreign(h, Input::Accepted { link: LinkId(name) });
        }
    }

    /// Handles an Oxkeeper server's connection to a ZooKeeper member or a faulty leader. Returns
    /// false for any other connection.
    pub(crate) fn dialled_foreign(
        &mut self,
        from: usize,
        socket: u64,
        to: usize,
        port: u16,
    ) -> bool {
        let kind = if port == SERVER_PORTS[2] {
            Kind::Election
        } else {
            Kind::Quorum
        };
        let faulty_peer = if kind == Kind::Quorum {
            self.foreign_peers.faulty_leaders.pop_front()
        } else {
            None
        };
        if faulty_peer.is_none() && !self.is_foreign(to) {
            return false;
        }

        let listens = if kind == Kind::Election {
            self.is_foreign_up(to)
        } else {
            self.foreign_listens(to)
        };
        if faulty_peer.is_none() && !(listens && self.reachable(from, to)) {
            machine::with(|kernel| kernel.dialled(socket, Err(ErrorKind::ConnectionRefused)));
            self.process_orders();
            return true;
        }

        let name = machine::with(|kernel| kernel.name());
        let key = self.net.open(
            kind,
            [from, if faulty_peer.is_some() { from } else { to }],
            [socket, name],
        );
        machine::with(|kernel| {
            kernel.joined(socket, (key, 0), None);
            kernel.dialled(socket, Ok(address(to, port)));
        });

        match faulty_peer {
            Some(seed) => self.foreign_peers.add_faulty_leader(seed, from, name, key),
            None => {
                if kind == Kind::Quorum {
                    self.wires.insert(socket, Wire::of_leader(to));
                }
                self.accept_foreign(kind, to, name, key);
            }
        }

        self.process_orders();
        true
    }

    /// Consumes a message for a simulated peer, and returns any other. `other` names the sender's
    /// end.
    pub(crate) fn take_foreign(
        &mut self,
        other: Option<u64>,
        name: u64,
        message: Message,
    ) -> Option<Message> {
        let is_faulty = self.foreign_peers.faulty_peers.contains_key(&name);
        if !is_faulty && !self.foreign_peers.ends.contains_key(&name) {
            return Some(message);
        }

        if let (Some(other), Message::Bytes(bytes)) = (other, &message) {
            machine::with(|kernel| kernel.was_read(other, bytes.len()));
        }
        if is_faulty {
            self.deliver_to_faulty_peer(name, message);
        } else {
            self.on_foreign_message(name, &message);
        }
        None
    }

    fn on_foreign_message(&mut self, name: u64, message: &Message) {
        let end = self
            .foreign_peers
            .ends
            .get_mut(&name)
            .expect("looked up by the caller");
        let h = end.h;
        let link = LinkId(name);

        match (&mut end.received, message) {
            (Stream::Link(received), Message::Bytes(bytes)) => match received.take(bytes) {
                Ok(received) => {
                    for received in received {
                        self.step_foreign(
                            h,
                            match received {
                                Received::Packet(packet) => Input::Packet { link, packet },
                                Received::Image(image) => Input::Image { link, image },
                            },
                        );
                    }
                }
                Err(error) => {
                    self.on_peer_event(h, PeerEvent::Violation(format!("malformed bytes: {error}")))
                }
            },
            (Stream::Link(_), Message::Closed) => {
                self.foreign_peers.ends.remove(&name);
                self.step_foreign(h, Input::Closed { link });
            }
            (Stream::Ballots(received), Message::Bytes(bytes)) => {
                let is_new = received.peer.is_none();
                let notifications = received.take(bytes);
                let Some(from) = received.peer else { return };
                if is_new && !self.keep_election(h, from, name) {
                    return;
                }
                for notification in notifications {
                    self.step_foreign(h, Input::Notification { from, notification });
                }
            }
            (Stream::Ballots(received), Message::Closed) => {
                let peer = received.peer;
                self.foreign_peers.ends.remove(&name);
                if let Some(member) = self.member(h) {
                    member
                        .election
                        .retain(|id, of| Some(*id) != peer || *of != name);
                }
            }
        }
    }

    // ---- the quorum port

    fn dial_foreign_leader(&mut self, h: usize, leader: ServerId, number: u64, attempt: u32) {
        let to = leader.0 as usize - 1;
        let us = if self.reachable(h, to) {
            self.net.delay(h, to) + self.net.delay(to, h)
        } else {
            20 * DIAL_PAUSE_US
        };
        let pause = if attempt > 1 { DIAL_PAUSE_US } else { 0 };
        self.foreign_at(
            self.now + us + pause,
            h,
            PortEvent::LeaderDialled { number, attempt },
        );
    }

    fn on_foreign_leader_dialled(&mut self, h: usize, number: u64, attempt: u32) {
        let Some((leader, _)) = self
            .member(h)
            .and_then(|member| member.dial)
            .filter(|dial| dial.1 == number)
        else {
            return;
        };

        let to = leader.0 as usize - 1;
        let opened = if self.reachable(h, to) {
            self.open_from(Kind::Quorum, [h, h], to)
        } else {
            None
        };

        match opened {
            Some((name, key)) => {
                let received = Stream::Link(Link::default());
                self.foreign_peers.ends.insert(
                    name,
                    End {
                        h,
                        key,
                        side: 0,
                        received,
                    },
                );
                if let Some(member) = self.member(h) {
                    member.dial = None;
                }
                self.step_foreign(h, Input::Connected { link: LinkId(name) });
            }
            None if attempt < DIALS_MAX => self.dial_foreign_leader(h, leader, number, attempt + 1),
            None => self.step_foreign(h, Input::Unreachable),
        }
    }

    // ---- the election port

    fn dial_elections(&mut self, h: usize, peer: ServerId) {
        let to = peer.0 as usize - 1;
        if to >= self.hosts.len() || !self.reachable(h, to) {
            return;
        }

        let us = self.net.delay(h, to) + self.net.delay(to, h);
        if self
            .member(h)
            .is_some_and(|member| member.dialling.insert(peer))
        {
            self.foreign_at(self.now + us, h, PortEvent::ElectionDialled { peer });
        }
    }

    /// Sends the handshake. The lower ID then closes the connection and waits to be connected to.
    fn on_elections_dialled(&mut self, h: usize, peer: ServerId) {
        let to = peer.0 as usize - 1;
        let me = self.hosts[h].id;
        let release = self.foreign_peers.hosts[&h].release;
        if !self.reachable(h, to) {
            return;
        }

        let Some((name, key)) = self.open_from(Kind::Election, [h, h], to) else {
            return;
        };
        let received = Stream::Ballots(Ballots::with(peer));
        self.foreign_peers.ends.insert(
            name,
            End {
                h,
                key,
                side: 0,
                received,
            },
        );

        self.write_foreign(name, wire::greeting(me, release));
        if me < peer {
            return self.close_foreign(name);
        }
        self.use_election(h, peer, name);
    }

    /// Handles an inbound election handshake. Returns false if this member connects back instead.
    fn keep_election(&mut self, h: usize, from: ServerId, name: u64) -> bool {
        if from < self.hosts[h].id {
            self.close_foreign(name);
            let before = self
                .member(h)
                .and_then(|member| member.election.remove(&from));
            before
                .into_iter()
                .for_each(|before| self.close_foreign(before));
            self.dial_elections(h, from);
            return false;
        }

        self.use_election(h, from, name);
        true
    }

    /// The newest connection replaces the previous one, and starts with the latest notification.
    fn use_election(&mut self, h: usize, peer: ServerId, name: u64) {
        let Some(member) = self.member(h) else { return };
        let last = member.last.get(&peer).cloned();
        let before = member.election.insert(peer, name);
        before
            .into_iter()
            .for_each(|before| self.close_foreign(before));
        if let Some(last) = last {
            self.write_foreign(name, wire::notification(&last));
        }
    }
}
