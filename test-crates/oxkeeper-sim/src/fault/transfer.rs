//! Leader transfers, requested through any server or caused by stopping the leader, often with a
//! fault in their midst.

use super::Strain;
use super::kinds::{Fault, Target, Undo, target};
use crate::machine;
use crate::swarm::RunOptions;
use crate::trace::Actor;
use crate::variants::Others;
use crate::workload::Burst;
use crate::world::{Event, World};
use oxkeeper_machine::thread;
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_types::ServerId;
use oxkeeper_types::internal::Rng;

/// Time for a client to resume its session on another server.
const MOVE_TIME: Duration = Duration::from_millis(100);

pub(super) fn plan(options: &RunOptions) -> Vec<(u64, Fault)> {
    let r = &mut Rng::named(options.seed, "transfers");
    let span = options.duration_ms * 1000;
    let servers = options.servers();
    let mut faults = Vec::new();
    if !options.wide || servers == 1 || !r.chance(60) {
        return faults;
    }

    // Hops slow down links, which rules out the checks that depend on real time.
    let hops = options.network_faults && options.faults > 0 && r.chance(30);
    for _ in 0..r.between(2, 8) {
        let at = r.between(span / 10, span * 9 / 10);
        let to = r.index(servers);
        let via = target(r, options);
        let stops = options.crashes && r.chance(10);
        faults.push((
            at,
            if stops {
                Fault::OrderlyStop {
                    target: Target::Leader,
                }
            } else {
                Fault::Transfer { via, to }
            },
        ));

        if hops {
            let hops = Strain::Hops {
                client: r.index(options.clients),
                seed: r.draw(),
                left: r.between(1, 5),
            };
            faults.push((at.saturating_sub(r.below(100_000)), Fault::Strain(hops)));
        }

        // Latencies differ by orders of magnitude between runs.
        let scale = 500 << r.below(9);
        let during = at + r.below(scale);
        let us = r.between(100_000, 3_000_000);
        let target = if r.chance(40) {
            Target::Server(to)
        } else {
            target(r, options)
        };

        let flood = Strain::Flood {
            client: r.index(options.clients),
            seed: r.draw(),
            requests: r.between(5, 30),
        };
        faults.push((at + r.below(2_000), Fault::Strain(flood)));

        let fault = match r.below(10) {
            0 if options.crashes => Fault::Kill {
                target,
                restart_us: us,
            },
            1 if options.network_faults => Fault::Isolate { target, us },
            2 if options.network_faults => Fault::ResetConnections { percent: 30 },
            3 => Fault::Transfer {
                via: target,
                to: r.index(servers),
            },
            4 => Fault::Burst(Burst {
                server: r.index(servers),
                seed: r.draw(),
                waves: 1,
            }),
            5 | 6 => Fault::ClientMoves {
                client: r.index(options.clients),
            },
            _ => continue,
        };
        faults.push((during, fault));
    }

    faults
}

/// Whether clients leave delayed writes on their previous server before each transfer.
fn has_stale_writes(options: &RunOptions) -> bool {
    let may_cut = options.network_faults && options.faults > 0;
    may_cut && !Others::of(options).members && Rng::named(options.seed, "stale writes").chance(15)
}

impl World {
    /// Moves a client to another server. Its last writes and its FIN reach the previous one only
    /// after the transfer.
    fn leave_stale_writes(&mut self) {
        let r = &mut Rng::named(self.options.seed ^ self.now, "stale connection");
        let c = r.index(self.clients.len());
        let servers = self.hosts.len();
        let Some((_, previous)) = self.clients[c].conn else {
            return;
        };

        self.trace.note(
            self.now,
            Actor::Client(c),
            "leaves stale writes",
            &[],
            String::new,
        );

        let node = self.client_node(c);
        self.net.set_cut(node, previous, true);
        self.after(
            r.between(200_000, 1_500_000),
            Event::Undo(Undo::Cut(node, previous, false)),
        );

        self.flood(c, r.draw(), 8);
        self.client_goes_to(c, (previous + 1 + r.index(servers - 1)) % servers);
    }

    /// Server `h` has paused its writes. Faults at planned times rarely hit so short a window, so
    /// some start from here.
    pub(crate) fn disturb_transfer(&mut self, h: usize, target: ServerId) {
        let r = &mut Rng::named(self.options.seed ^ self.now, "disturbed transfers");
        let target = target.0 as usize - 1;
        let may_cut = self.options.wide && self.options.network_faults && self.options.faults > 0;
        if may_cut && !self.faults_ended && r.chance(8) {
            self.trace.note(
                self.now,
                Actor::Server(h),
                "cut from target",
                &[],
                String::new,
            );
            self.cut_where(r.between(500_000, 6_000_000), |a, b| {
                a != b && [(a, b), (b, a)].contains(&(h, target))
            });
        }
    }

    /// Moves the leader to `to`, and straight on to the next servers while that is quick.
    pub(super) fn request_transfer(&mut self, via: Target, to: usize) {
        let h = self.find(via);
        let Some(server) = self.hosts[h]
            .running
            .as_ref()
            .and_then(|running| running.server.as_ref())
        else {
            return;
        };

        let leadership = server.leadership();
        let servers = self.options.servers();
        let moves_client = !self.faults_ended && servers > 1 && has_stale_writes(&self.options);
        if moves_client {
            self.leave_stale_writes();
        }

        let operator = move || {
            if moves_client {
                thread::sleep(MOVE_TIME);
            }
            let start = Instant::now();
            for to in (to..to + 3).take_while(|_| start.elapsed() < Duration::from_millis(500)) {
                // Refusals are expected: the target is any server, in any state.
                let _ = leadership.move_to(ServerId((to % servers) as i64 + 1));
            }
        };

        machine::spawn(h, "operator".into(), Box::new(operator));
        self.process_orders();
    }
}
