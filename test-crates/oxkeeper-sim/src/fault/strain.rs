//! Stress scenarios of wide runs: leaders that do not know that they are deposed, many idle
//! sessions and request floods.
//!
//! The sessions and floods are generated in `workload/crowd.rs`.

use super::kinds::{Fault, Strain, Target, Undo};
use crate::swarm::RunOptions;
use crate::trace::Actor;
use crate::world::{Crash, Event, World};
use oxkeeper_types::internal::Rng;

/// Time for clients to move to their side before the partition.
const GATHER_US: u64 = 1_000_000;

/// The longest interval between two rounds of requests on both sides.
const WAVE_US_MAX: u64 = 400_000;

/// How far the leader's crash may be from the expiry of the idle sessions.
const KILL_JITTER_US: u64 = 400_000;

/// Clock rates of a deposed leader, in parts per million.
const SLOW_PPM: [i64; 6] = [10_000, 20_000, 40_000, 80_000, 200_000, 500_000];

pub(super) fn plan(options: &RunOptions) -> Vec<(u64, Fault)> {
    let r = &mut Rng::named(options.seed, "strain");
    let span = options.duration_ms * 1000;
    let mut strains = Vec::new();
    if !options.wide {
        return strains;
    }

    let mut add = |at: u64, strain| strains.push((at, Fault::Strain(strain)));
    let may_depose = options.network_faults && options.faults > 0;
    if options.voters > 2 && options.clients > 1 && may_depose && r.chance(60) {
        for _ in 0..r.between(1, 2) {
            let strain = Strain::Deposed {
                seed: r.draw(),
                us: r.between(5_000_000, 15_000_000),
            };
            add(r.between(span / 20, span * 2 / 3), strain);
        }
    }

    // The expiries would exhaust one short epoch after another, and each new leader resets all
    // timeouts.
    if options.counter_max().is_none() && r.chance(40) {
        let sessions = match r.below(20) {
            0 => r.between(1000, 3000),
            1..=5 => r.between(100, 400),
            _ => r.between(5, 60),
        };
        add(
            r.between(span / 20, span * 2 / 3),
            Strain::Crowd {
                seed: r.draw(),
                sessions,
                falls: options.crashes,
            },
        );
    }

    if r.chance(40) {
        let requests = if r.chance(10) {
            r.between(1000, 2000)
        } else {
            r.between(50, 400)
        };
        add(
            r.between(span / 20, span * 9 / 10),
            Strain::Flood {
                client: r.index(options.clients),
                seed: r.draw(),
                requests,
            },
        );
    }

    if options.servers() > 1 && may_depose && r.chance(40) {
        let client = r.index(options.clients);
        add(
            r.between(span / 20, span * 9 / 10),
            Strain::Hops {
                client,
                seed: r.draw(),
                left: r.between(2, 12),
            },
        );
    }

    strains
}

impl World {
    pub(super) fn strain(&mut self, strain: Strain) {
        match strain {
            Strain::Deposed { seed, us } => {
                let leader = self.find(Target::Leader);
                let sides = self.sides(seed, leader);
                self.gather(&sides, seed);
                self.after(
                    GATHER_US,
                    Event::Undo(Undo::Strain(Strain::Cut { seed, us, leader })),
                );
            }
            _ if self.faults_ended => {}
            Strain::Cut { seed, us, leader } => self.depose(seed, us, leader),
            Strain::Wave { seed, leader } => self.submit_on_both_sides(seed, leader),
            Strain::Cross { seed, leader } => {
                let r = &mut Rng::named(seed, "cross");
                for c in (0..self.clients.len()).filter(|_| r.chance(50)) {
                    let node = self.client_node(c);
                    self.net.set_cut(node, leader, false);
                    self.net.set_cut(leader, node, false);
                    self.client_goes_to(c, leader);
                }
            }
            Strain::Over { leader } => self.set_clock_rate(leader, 1_000_000),
            Strain::Crowd {
                seed,
                sessions,
                falls,
            } => {
                let timeout_ms = self.open_idle_sessions(seed, sessions);
                if falls {
                    let until = timeout_ms * 1000 + self.options.tick_ms * 1000;
                    let r = &mut Rng::named(seed, "fall");
                    self.after(
                        (until + r.below(2 * KILL_JITTER_US)).saturating_sub(KILL_JITTER_US),
                        Event::Undo(Undo::Strain(Strain::Fall)),
                    );
                }
            }
            Strain::Flood {
                client,
                seed,
                requests,
            } => self.flood(client, seed, requests),
            Strain::Fall => self.stop(Target::Leader, Crash::Killed, 200_000),
            Strain::Hops { client, seed, left } => self.hop(client, seed, left),
            Strain::Left { client, seed, left } => self.finish_hop(client, seed, left),
        }
    }

    /// Slows the path from the client's server to the leader, and submits some requests.
    fn hop(&mut self, c: usize, seed: u64, left: u64) {
        let r = &mut Rng::named(seed, "hop");
        let leader = self.find(Target::Leader);
        if let Some((_, server)) = self.clients[c].conn {
            if server != leader {
                self.net
                    .set_slow(server, leader, r.between(10_000, 600_000));
            }
            // This server lags behind the leader.
            let late = r.index(self.hosts.len());
            if late != leader && r.chance(50) {
                self.net.set_slow(leader, late, r.between(10_000, 400_000));
            }
            self.flood(c, r.draw(), r.between(1, 8));
        }

        // Time for the server to forward the requests. With a long delay, the client stays and the
        // previous server's requests arrive late.
        let us = if r.chance(30) {
            r.between(20_000, 800_000)
        } else {
            r.between(500, 20_000)
        };
        self.after(
            us,
            Event::Undo(Undo::Strain(Strain::Left {
                client: c,
                seed: r.draw(),
                left,
            })),
        );
    }

    /// The client moves to the next server before its earlier requests reach the leader.
    fn finish_hop(&mut self, c: usize, seed: u64, left: u64) {
        let r = &mut Rng::named(seed, "hops on");
        let leader = self.find(Target::Leader);
        let next = if r.chance(50) {
            leader
        } else {
            r.index(self.hosts.len())
        };
        self.client_goes_to(c, next);

        let undo = match left {
            0 => Undo::Network,
            _ => Undo::Strain(Strain::Hops {
                client: c,
                seed: r.draw(),
                left: left - 1,
            }),
        };
        self.after(r.between(5_000, 100_000), Event::Undo(undo));
    }

    /// Whether each node (servers first) is on the leader's side: a minority of the voters, some
    /// observers and some clients.
    fn sides(&self, seed: u64, leader: usize) -> Vec<bool> {
        let r = &mut Rng::named(seed, "sides");
        let servers = self.hosts.len();
        let voters = self.options.voters;
        let mut sides = vec![false; servers + self.clients.len()];

        for _ in 0..r.index((voters - 1) / 2) {
            sides[r.index(voters)] = true;
        }
        (voters..servers).for_each(|h| sides[h] = r.chance(30));
        sides[leader] = true;

        // At least one client on each side.
        (servers..sides.len()).for_each(|node| {
            sides[node] = if node < servers + 2 {
                node == servers
            } else {
                r.chance(50)
            }
        });

        sides
    }

    /// Clients go to servers of their own side.
    fn gather(&mut self, sides: &[bool], seed: u64) {
        let r = &mut Rng::named(seed, "gather");
        let servers = self.hosts.len();
        for c in 0..self.clients.len() {
            let side = sides[servers + c];
            let there: Vec<usize> = (0..servers).filter(|h| sides[*h] == side).collect();
            let stays = self.clients[c]
                .conn
                .is_none_or(|(_, server)| sides[server] == side);
            if !stays {
                self.clients[c].next_is(*r.pick(&there), servers);
                self.client_disconnects(c, true);
            }
        }
    }

    fn depose(&mut self, seed: u64, us: u64, leader: usize) {
        let sides = self.sides(seed, leader);
        let r = &mut Rng::named(seed, "depose");
        self.cut_where(us, |a, b| sides[a] != sides[b]);

        // The followers time out at once and the leader late, so two leaders coexist for a while.
        if r.chance(60) {
            let ms = (self.options.capped_sync_us() / 1000) as i64;
            for h in (0..self.hosts.len()).filter(|h| !sides[*h]) {
                self.clocks_leap(h, ms);
            }
        }

        if r.chance(80) {
            self.set_clock_rate(leader, *r.pick(&SLOW_PPM));
            self.after(us, Event::Undo(Undo::Strain(Strain::Over { leader })));
        }

        self.after(
            r.between(us / 2, us),
            Event::Undo(Undo::Strain(Strain::Cross {
                seed: r.draw(),
                leader,
            })),
        );

        // A stale confirmation would affect only the first sync, so these clients wait until the
        // other side has written.
        if r.chance(60) {
            let servers = self.hosts.len();
            for (c, client) in self
                .clients
                .iter_mut()
                .enumerate()
                .filter(|(c, _)| sides[servers + c])
            {
                self.trace
                    .note(self.now, Actor::Client(c), "falls silent", &[], String::new);
                client.silent_until = self.now + us;
            }
        }

        let mut at = 0;
        while at < us {
            at += r.between(WAVE_US_MAX / 4, WAVE_US_MAX);
            self.after(
                at,
                Event::Undo(Undo::Strain(Strain::Wave {
                    seed: r.draw(),
                    leader,
                })),
            );
        }
    }

    /// Changes the rate of a machine's clock and of the checkers' copy.
    pub(super) fn set_clock_rate(&mut self, h: usize, rate_ppm: i64) {
        self.check.on_rate_ended(self.hosts[h].clock.rate_ppm());
        self.hosts[h].clock.set_rate(self.now, rate_ppm);
        self.check.clocks[h].set_rate(self.now, rate_ppm);

        // Their timers were computed at the old rate.
        crate::machine::with(|kernel| kernel.unpark_all(h));
        self.process_orders();
    }

    fn clocks_leap(&mut self, h: usize, ms: i64) {
        self.hosts[h].clock.leap(ms);
        self.check.clock_leaps(h, ms);
    }
}
