//! Losses of the leader while clients have requests in flight, and the hazards around them:
//! sessions that have just moved, proposals that only the old leader has logged, and a second
//! failure during the hold.
//!
//! The losses are ordinary faults. The [`Step`]s are attached to them, so that the shrinker removes
//! both together.

use super::kinds::{Fault, Step, Target, Undo};
use crate::network::Kind;
use crate::swarm::RunOptions;
use crate::trace::Actor;
use crate::world::{Crash, Event, World};
use oxkeeper_storage::fault_disk::Loss;
use oxkeeper_types::internal::Rng;

fn is_enabled(options: &RunOptions) -> bool {
    options.servers() > 1
        && options.faults > 0
        && Rng::named(options.seed, "failover hazards").chance(45)
}

pub(super) fn plan(options: &RunOptions) -> Vec<(u64, Fault)> {
    let r = &mut Rng::named(options.seed, "failovers");
    let span = options.duration_ms * 1000;
    let target = Target::Leader;

    let mut faults = Vec::new();
    let count = if is_enabled(options) {
        r.between(2, 8)
    } else {
        0
    };
    for _ in 0..count {
        let us = 5_000 << r.below(8);
        let fault = match r.below(10) {
            0..=3 if options.crashes => Fault::Kill {
                target,
                restart_us: us,
            },
            4 if options.crashes => Fault::PowerLoss {
                target,
                loss: Loss::Random(r.draw()),
                restart_us: us,
            },
            5..=7 if options.network_faults => Fault::Isolate { target, us },
            8 | 9 if options.network_faults => Fault::ResetConnections { percent: 30 },
            _ => continue,
        };
        faults.push((r.between(span / 10, span * 9 / 10), fault));
    }

    faults
}

/// The steps that precede a fault, by how many microseconds.
pub(crate) fn steps_before(options: &RunOptions, at: u64, fault: &Fault) -> Vec<(u64, Step)> {
    let r = &mut Rng::named(options.seed ^ at, "failover steps");
    let is_isolation = matches!(
        fault,
        Fault::Isolate {
            target: Target::Leader,
            ..
        }
    );
    let is_crash = matches!(
        fault,
        Fault::Kill {
            target: Target::Leader,
            ..
        } | Fault::PowerLoss {
            target: Target::Leader,
            ..
        }
    );

    if !is_enabled(options)
        || !(is_isolation || is_crash || matches!(fault, Fault::ResetConnections { .. }))
    {
        return Vec::new();
    }

    let delay = options.network_delay_us;
    let sync = options.disk_sync_us;
    let mut steps = match is_isolation && r.chance(70) {
        // The others elect at once, so the leader can return with its lost proposals before its
        // hold ends.
        true => vec![(3 * delay, Step::Load), (2 * delay, Step::ResetLinks)],
        false => vec![(r.below(5 * delay + sync), Step::Load)],
    };

    let abandoned = if options.network_faults {
        r.below(3)
    } else {
        0
    };
    for _ in 0..abandoned {
        // About twice the time to reconnect, resume the session and sync.
        let before = r.below(2_000 + 30 * delay + 4 * sync) << r.below(3);
        let scale = delay << r.between(1, 8);
        steps.push((
            before,
            Step::Abandon {
                stuck_us: before + r.below(scale),
            },
        ));
    }

    steps
}

impl World {
    pub(crate) fn take_failover_step(&mut self, step: Step) {
        if self.faults_ended {
            return;
        }

        self.trace
            .note(self.now, Actor::World, "failover step", &[], || {
                format!("{step:?}")
            });

        let r = &mut Rng::named(self.options.seed ^ self.now, "failover step");
        let leader = self.find(Target::Leader);
        match step {
            Step::Load => {
                for c in 0..self.clients.len() {
                    if r.chance(70) && self.now >= self.clients[c].silent_until {
                        self.flood(c, r.draw(), r.between(1, 6));
                    }
                }
            }
            Step::Abandon { stuck_us } => self.abandon_connection(r, leader, stuck_us),
            Step::ResetLinks => {
                for key in self.net.keys() {
                    if self
                        .net
                        .conn(key)
                        .is_some_and(|conn| conn.kind == Kind::Quorum && conn.ends[1] == leader)
                    {
                        self.net.reset(self.now, key);
                    }
                }
            }
            Step::KillSuccessor => {
                let successor = self.check.elected().unwrap_or(leader);
                self.stop(
                    Target::Server(successor),
                    Crash::Killed,
                    r.between(1_000, 100_000),
                );
            }
        }
    }

    /// The client then resumes its session elsewhere, syncs and reads. It does not write, as a
    /// later write would expose a stale one to the server itself.
    fn abandon_connection(&mut self, r: &mut Rng, leader: usize, stuck_us: u64) {
        let c = r.index(self.clients.len());
        let servers = self.hosts.len();
        let Some((key, previous)) = self.clients[c].conn else {
            return;
        };

        let cuts = match r.below(3) {
            0 if previous != leader => vec![(previous, leader)],
            // The previous server does not learn of the move either.
            1 if previous != leader => vec![(previous, leader), (leader, previous)],
            _ => vec![(self.client_node(c), previous)],
        };
        for (from, to) in cuts {
            self.net.set_cut(from, to, true);
            self.after(stuck_us, Event::Undo(Undo::Cut(from, to, false)));
        }

        self.flood(c, r.draw(), r.between(1, 6));
        self.net.silence(key, 0);
        self.client_goes_to(c, (previous + 1 + r.index(servers - 1)) % servers);
        self.sync_and_read(c, r);
        self.clients[c].silent_until = self.clients[c]
            .silent_until
            .max(self.now + stuck_us + r.below(300_000));
    }

    /// A server has begun to hold its connections. Faults at planned times rarely hit so short a
    /// window, so some start from here.
    pub(crate) fn disturb_hold(&mut self) {
        if self.faults_ended || !is_enabled(&self.options) {
            return;
        }

        let r = &mut Rng::named(self.options.seed ^ self.now, "disturbed holds");
        let scale = self.options.network_delay_us << r.between(1, 8);
        let servers = self.options.servers() as u64;
        let step = match r.below(5 * servers) {
            0 if self.options.crashes => Step::KillSuccessor,
            1 if self.options.network_faults => Step::ResetLinks,
            2 if self.options.network_faults => Step::Abandon {
                stuck_us: r.below(scale),
            },
            3 => Step::Load,
            _ => return,
        };

        self.at(self.now + r.below(scale), Event::Failover(step));
    }
}
