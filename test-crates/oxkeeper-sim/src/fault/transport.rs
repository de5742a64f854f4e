//! Faults below TCP and at its ends: staggered cuts, little bandwidth, resets that one end sees,
//! refused connections and new addresses.

use super::kinds::{Fault, Target, Transport, Undo};
use crate::network::{ConnKey, Kind};
use crate::swarm::RunOptions;
use crate::variants::Others;
use crate::world::{Event, World};
use oxkeeper_types::internal::Rng;
use std::sync::atomic::Ordering::Relaxed;

/// Time for clients to move to the servers that are about to be cut off.
const GATHER_US: u64 = 200_000;

/// The longest time for which one link outlasts the others.
const STAGGER_US_MAX: u64 = 2_000_000;

/// Whether TCP retransmits with backoff. Otherwise data flows as soon as a cut ends, which brief
/// failover hazards need.
pub(crate) fn has_backoff(options: &RunOptions) -> bool {
    !Others::of(options).faulty_peers
        && Rng::named(options.seed, "retransmission backoff").chance(50)
}

pub(super) fn plan(options: &RunOptions) -> Vec<(u64, Fault)> {
    let r = &mut Rng::named(options.seed, "transport faults");
    let span = options.duration_ms * 1000;
    let mut faults = Vec::new();

    let count = if options.faults > 0 && r.chance(70) {
        r.between(1, 4)
    } else {
        0
    };
    for _ in 0..count {
        let at = r.between(span / 10, span * 8 / 10);
        faults.extend(draw(r, options).map(|fault| (at, Fault::Transport(fault))));
    }

    faults
}

fn draw(r: &mut Rng, options: &RunOptions) -> Option<Transport> {
    let seed = r.draw();
    let others = Others::of(options);
    let sync_us = options.capped_sync_us();
    let us = r.between(sync_us / 2, 2 * sync_us + options.session_timeout_ms * 1500);
    let is_ensemble = options.servers() > 1;

    Some(match r.below(13) {
        0..=2 => Transport::StalledWrites {
            seed,
            us: r.between(sync_us / 20, sync_us),
        },
        _ if !options.network_faults => return None,
        3..=7 if is_ensemble => Transport::StaggeredCut { seed, us },
        // LiarBelieved assumes that a faulty peer's packets arrive promptly.
        _ if others.faulty_peers => return None,
        8 => Transport::OneSidedResets { seed },
        9 if is_ensemble => Transport::Refusals { seed, us: us / 2 },
        10 if is_ensemble => Transport::DeadClient {
            seed,
            period_us: options.session_timeout_ms * 400,
            us,
        },
        // ZooKeeper never ends a dead election connection.
        11 if !others.members => Transport::NewAddress { seed },
        _ => Transport::Bandwidth {
            seed,
            bytes_per_second: 500 << r.below(8),
            us: us / 2,
        },
    })
}

impl World {
    pub(super) fn inject_transport_fault(&mut self, fault: Transport) {
        if self.faults_ended {
            return;
        }

        let servers = self.options.servers();
        let leader = self.find(Target::Leader);
        let nodes = self.hosts.len() + self.clients.len();
        let choose = |seed: u64, length: usize| Rng::named(seed, "target").index(length);

        match fault {
            Transport::StaggeredCut { seed, us } => self.cut_from_peers(seed, us),
            Transport::Bandwidth {
                seed,
                bytes_per_second,
                us,
            } => {
                self.check.count("bandwidth limits");
                let node = choose(seed, nodes);
                for other in 0..nodes {
                    self.net.set_bandwidth(node, other, bytes_per_second);
                    self.net.set_bandwidth(other, node, bytes_per_second);
                }
                self.after(us, Event::Undo(Undo::Network));
            }
            Transport::OneSidedResets { seed } => {
                let r = &mut Rng::named(seed, "one-sided resets");
                let spares_elections = self.check.is_mixed;
                for key in self.connections(|kind, _| kind != Kind::Election || !spares_elections) {
                    if r.chance(30) {
                        self.check.count("one-sided resets");
                        self.net.reset_one_end(self.now, key, r.index(2));
                    }
                }
            }
            Transport::Refusals { seed, us } => {
                self.refuse(
                    (leader + 1 + choose(seed, servers.max(2) - 1)) % servers,
                    leader,
                );
                self.after(us, Event::Undo(Undo::Network));
            }
            Transport::DeadClient {
                seed,
                period_us,
                us,
            } => {
                let c = choose(seed, self.clients.len());
                let Some((_, server)) = self.clients[c].conn else {
                    return;
                };

                self.client_vanishes(c, false);
                self.after(us, Event::Undo(Undo::Client(c)));
                for at in (period_us..us).step_by(period_us as usize) {
                    self.after(
                        at,
                        Event::Undo(Undo::Transport(Transport::ResetLink { server })),
                    );
                }
            }
            Transport::ResetLink { server } => self.reset_link_to_leader(server),
            Transport::NewAddress { seed } => self.change_address(choose(seed, servers)),
            Transport::StalledWrites { seed, us } => self.stall_writes(seed, us),
            Transport::Reconnect { client, seed } => self.reconnect_and_read(client, seed),
        }
    }

    /// As in ZooKeeper, only `syncLimit` ends a dead connection between live servers.
    pub(super) fn skip_link_timeouts(&mut self) {
        if self.options.has_long_sync_limit() {
            self.net.reset_dead_links(self.now);
        }
    }

    pub(super) fn connections(&self, is_chosen: impl Fn(Kind, [usize; 2]) -> bool) -> Vec<ConnKey> {
        let mut keys = self.net.keys();
        keys.retain(|key| {
            self.net
                .conn(*key)
                .is_some_and(|conn| is_chosen(conn.kind, conn.ends))
        });
        keys
    }

    pub(super) fn reset_link_to_leader(&mut self, server: usize) {
        for key in self.connections(|kind, ends| kind == Kind::Quorum && ends[0] == server) {
            self.net.reset(self.now, key);
        }
    }

    pub(super) fn refuse(&mut self, server: usize, leader: usize) {
        self.check.count("refused followers");
        self.net.refuse(server, leader);
        self.net.refuse(leader, server);
        for key in self.connections(|_, ends| ends == [server, leader] || ends == [leader, server])
        {
            self.net.reset(self.now, key);
        }
    }

    pub(super) fn change_address(&mut self, h: usize) {
        self.check.count("address changes");
        for key in self.connections(|_, ends| ends.contains(&h)) {
            self.net.black_hole(key);
        }
    }

    fn cut_from_peers(&mut self, seed: u64, us: u64) {
        self.check.count("staggered cuts");
        let r = &mut Rng::named(seed, "staggered cut");
        let servers = self.hosts.len();
        let voters = self.options.voters;

        let first = if r.chance(70) {
            self.find(Target::Leader)
        } else {
            r.index(servers)
        };
        let mut is_inside = vec![false; servers];
        for _ in 0..r.index((voters - 1) / 2) {
            is_inside[r.index(voters)] = true;
        }
        (voters..servers).for_each(|h| is_inside[h] = r.chance(30));
        is_inside[first] = true;
        let (inside, outside): (Vec<usize>, Vec<usize>) = (0..servers).partition(|h| is_inside[*h]);

        let holder = self.hold_on(GATHER_US + us);
        for c in 0..self.clients.len() {
            if holder == Some(c) || r.chance(50) {
                self.client_goes_to(c, *r.pick(&inside));
                // A pending write would hold back the responses to its pings.
                self.clients[c].silent_until =
                    self.now + if r.chance(80) { GATHER_US + us } else { 0 };
            }
        }

        let late = r.index(servers);
        let late_us = r.below(STAGGER_US_MAX).min(us / 2);
        for (a, b) in inside
            .iter()
            .flat_map(|a| outside.iter().map(move |b| (*a, *b)))
        {
            let from = GATHER_US + if late == a || late == b { late_us } else { 0 };
            for (a, b) in [(a, b), (b, a)] {
                self.after(from, Event::Undo(Undo::Cut(a, b, true)));
                self.after(GATHER_US + us, Event::Undo(Undo::Cut(a, b, false)));
            }
        }
    }

    fn stall_writes(&mut self, seed: u64, us: u64) {
        let r = &mut Rng::named(seed, "stalled writes");
        let client = r.index(self.clients.len());
        for h in 0..self.hosts.len() {
            self.hosts[h].pace.hangs.store(true, Relaxed);
            self.after(us, Event::Undo(Undo::DiskHangs(h)));
        }

        self.flood(client, r.draw(), r.between(2, 6));
        let reconnect = Transport::Reconnect {
            client,
            seed: r.draw(),
        };
        self.after(
            4 * self.options.network_delay_us + r.below(us / 4),
            Event::Undo(Undo::Transport(reconnect)),
        );
    }

    fn reconnect_and_read(&mut self, c: usize, seed: u64) {
        let r = &mut Rng::named(seed, "reconnect");
        let Some((key, previous)) = self.clients[c].conn else {
            return;
        };

        self.check.count("reconnects during a disk stall");
        if r.chance(30) {
            self.net.silence(key, 0);
        }

        self.client_goes_to(
            c,
            if r.chance(70) {
                previous
            } else {
                r.index(self.hosts.len())
            },
        );
        self.submit_read(c, r);
    }
}
