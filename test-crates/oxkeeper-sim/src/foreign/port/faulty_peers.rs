//! Connects faulty peers to Oxkeeper servers. Both ends of such a link are on the server's own
//! node.

use super::state::{CloseCheck, FaultyLink, ForeignPeers, PortEvent};
use crate::fault::kinds::ProtocolFault;
use crate::foreign::Release;
use crate::foreign::faulty_peer::{FaultyPeer, WireOutput, forged_vote};
use crate::foreign::wire::{self, Link, Received};
use crate::network::{ConnKey, Kind, Message};
use crate::trace::Actor;
use crate::world::{Event, World};
use oxkeeper_replica::output::Mode;
use oxkeeper_types::ServerId;
use oxkeeper_types::internal::Rng;

/// The time within which a link must close after a violation.
const CLOSE_WITHIN_US: u64 = 1_000_000;

impl ForeignPeers {
    /// A learner has connected to a faulty leader.
    pub(super) fn add_faulty_leader(&mut self, seed: u64, of: usize, name: u64, key: ConnKey) {
        let link = FaultyLink {
            peer: FaultyPeer::leader(seed),
            of,
            key,
            side: 1,
            received: Link::default(),
        };
        self.faulty_peers.insert(name, link);
    }
}

impl World {
    pub(crate) fn inject_protocol_fault(&mut self, fault: ProtocolFault) {
        self.check.counts.protocol_faults += 1;
        self.check.has_faulty_peers = true;
        match fault {
            ProtocolFault::Leader { seed } => self.foreign_peers.faulty_leaders.push_back(seed),
            ProtocolFault::Vote { target, seed } => {
                let h = self.find(target);
                self.foreign_peers.forged_votes.push((h, seed));
                if seed % 4 == 0 {
                    self.send_forged_votes(h);
                }
            }
            ProtocolFault::Learner { target, seed } => {
                let h = self.find(target);
                if self.is_foreign(h) {
                    return;
                }

                let observers: Vec<ServerId> = self.hosts[self.options.voters..]
                    .iter()
                    .map(|host| host.id)
                    .collect();
                let machine = (h + 1) % self.hosts.len();
                if !self.reachable(machine, h) {
                    return;
                }
                let Some((name, key)) = self.open_from(Kind::Quorum, [machine, h], h) else {
                    return;
                };

                let mut peer = FaultyPeer::learner(seed, &observers);
                let outputs = peer.begin();
                self.foreign_peers.faulty_peers.insert(
                    name,
                    FaultyLink {
                        peer,
                        of: h,
                        key,
                        side: 0,
                        received: Link::default(),
                    },
                );
                self.send_faulty(name, outputs);
            }
        }
    }

    /// Sends the votes queued for this server. They matter most while it is looking.
    pub(crate) fn send_forged_votes(&mut self, h: usize) {
        if self.faults_ended || self.is_foreign(h) {
            return;
        }

        let of_it = |(to, _): &mut (usize, u64)| *to == h;
        let seeds: Vec<u64> = self
            .foreign_peers
            .forged_votes
            .extract_if(.., of_it)
            .map(|(_, seed)| seed)
            .collect();

        let members: Vec<ServerId> = self.hosts.iter().map(|host| host.id).collect();
        // The server accepts election connections only from higher IDs.
        let me = self.hosts[h].id;
        let above: Vec<ServerId> = members
            .iter()
            .copied()
            .filter(|id| *id > me && id.0 as usize <= self.options.voters)
            .collect();

        for seed in seeds.into_iter().filter(|_| !above.is_empty()) {
            let r = &mut Rng::named(seed, "false vote");
            let from = *r.pick(&above);
            let notification = forged_vote(r, &members);
            self.trace
                .note(self.now, Actor::Server(h), "false vote", &[], || {
                    format!("{from:?} {notification:?}")
                });

            let machine = from.0 as usize - 1;
            let Some((_, key)) = self.open_from(Kind::Election, [machine, h], h) else {
                continue;
            };
            for bytes in [
                wire::greeting(from, Release::V395),
                wire::notification(&notification),
            ] {
                self.net.send(self.now, key, 0, Message::Bytes(bytes));
            }
            self.net.close(self.now, key, 0);
        }
    }

    pub(super) fn deliver_to_faulty_peer(&mut self, name: u64, message: Message) {
        let link = self
            .foreign_peers
            .faulty_peers
            .get_mut(&name)
            .expect("looked up by the caller");

        let mut outputs = Vec::new();
        match message {
            Message::Bytes(bytes) => {
                for received in link.received.take(&bytes).unwrap_or_default() {
                    if let Received::Packet(packet) = received {
                        outputs.extend(link.peer.on_packet(&packet));
                    }
                }
            }
            Message::Closed => {
                self.check.counts.protocol_faults_refused += u64::from(link.peer.expects_close());
                self.foreign_peers.faulty_peers.remove(&name);
                return;
            }
        }

        self.send_faulty(name, outputs);
    }

    fn send_faulty(&mut self, name: u64, outputs: Vec<WireOutput>) {
        let Some(FaultyLink {
            peer,
            of,
            key,
            side,
            ..
        }) = self.foreign_peers.faulty_peers.get(&name)
        else {
            return;
        };
        let h = *of;
        let key = *key;
        let side = *side;
        let expects_close = peer.expects_close();
        if outputs.is_empty() {
            return;
        }

        self.trace
            .note(self.now, Actor::Server(h), "is lied to", &[], || {
                format!("{outputs:?}")
            });
        for output in outputs {
            match output {
                WireOutput::Packet(packet) => {
                    self.net
                        .send(self.now, key, side, Message::Bytes(wire::packet(&packet)))
                }
                WireOutput::Bytes(bytes) => {
                    self.net.send(self.now, key, side, Message::Bytes(bytes))
                }
                WireOutput::Cut => {
                    self.net.close(self.now, key, side);
                    self.check.counts.protocol_faults_refused += 1;
                    self.foreign_peers.faulty_peers.remove(&name);
                    return;
                }
            }
        }

        if expects_close {
            let host = &self.hosts[h];
            let check = CloseCheck {
                faulty_peer: name,
                life: host.life,
                due_on_server_us: host.clock.monotonic_us(self.now) + CLOSE_WITHIN_US,
            };
            self.check_closed_at(self.now + CLOSE_WITHIN_US, h, check);
        }
    }

    fn check_closed_at(&mut self, at: u64, h: usize, check: CloseCheck) {
        self.at(at, Event::Foreign(h, 0, PortEvent::CheckClosed(check)));
    }

    /// The link must be closed by now, unless the server was paused, unreachable or not leading.
    pub(super) fn check_faulty_link(&mut self, h: usize, check: CloseCheck) {
        let name = check.faulty_peer;
        let Some(FaultyLink { of, key, side, .. }) = self.foreign_peers.faulty_peers.get(&name)
        else {
            return;
        };
        assert_eq!(*of, h, "the link belongs to this server");

        let is_reachable = |[from, to]: [usize; 2]| self.reachable(from, to);
        let is_open = self
            .net
            .conn(*key)
            .is_some_and(|conn| !conn.closed[1 - *side] && is_reachable(conn.ends));

        let host = &self.hosts[h];
        let Some(running) = host
            .running
            .as_ref()
            .filter(|_| host.life == check.life && !host.paused)
        else {
            return;
        };

        // After a pause, the time counts from the resumption.
        if host.resumed_at + CLOSE_WITHIN_US > self.now {
            return self.check_closed_at(host.resumed_at + CLOSE_WITHIN_US, h, check);
        }
        if !is_open || running.mode != Mode::Leader {
            return;
        }

        // A leader stops reading while its disk is behind, and can be held only to time that it can
        // measure. A slow clock's rate may be restored at any moment.
        if host.clock.monotonic_us(self.now) < check.due_on_server_us {
            let due = host.clock.when_us(check.due_on_server_us);
            return self.check_closed_at(due.min(self.now + CLOSE_WITHIN_US), h, check);
        }

        self.check.fail(
            "LiarBelieved",
            format!("server {} keeps the link of a faulty peer", h + 1),
        );
    }
}
