//! Draws a run's faults from its seed. Each kind has its own random stream, so that adding a kind
//! does not change the others.

use super::kinds::{Fault, target};
use super::{Strain, Transport, corruption, machine, peer_plan, strain, transfer};
use crate::foreign::plan as foreign;
use crate::points;
use crate::swarm::RunOptions;
use crate::variants::Members;
use crate::workload::{Burst, Locks};
use oxkeeper_storage::fault_disk::Loss;
use oxkeeper_types::internal::Rng;

/// The faults of a run with their times.
pub fn plan(options: &RunOptions) -> Vec<(u64, Fault)> {
    if let Some(planned) = &options.planned {
        return planned.clone();
    }

    let r = &mut Rng::named(options.seed, "faults");
    let span = options.duration_ms * 1000;
    let mut faults: Vec<(u64, Fault)> = (0..options.faults)
        .map(|_| (r.between(span / 20, span * 19 / 20), draw(r, options)))
        .collect();
    faults.extend(hanging_disks(options));
    faults.extend(isolated_lock_holders(options));
    faults.sort_by_key(|(at, _)| *at);

    faults.extend(peer_plan::plan(options));
    faults.extend(machine::plan(options));
    faults.extend(bursts(options));
    faults.extend(membership_changes(options));
    faults.extend(strain::plan(options));
    faults.extend(foreign::faults(options));
    faults.extend(corruption::plan(options));
    faults.extend(transfer::plan(options));
    faults.extend(super::full_disks::plan(options));
    faults.extend(super::failover::plan(options));
    faults.extend(super::transport::plan(options));
    faults.extend(super::watch_budgets::plan(options));
    faults.extend(super::limited::plan(options, &faults));

    faults
}

/// Request bursts, in two thirds of the ensembles.
fn bursts(options: &RunOptions) -> Vec<(u64, Fault)> {
    let r = &mut Rng::named(options.seed, "bursts");
    let span = options.duration_ms * 1000;
    if options.servers() == 1 || !r.chance(67) {
        return Vec::new();
    }

    let burst = |r: &mut Rng| Burst {
        server: r.index(options.servers()),
        seed: r.draw(),
        waves: r.between(1, 6),
    };
    (0..r.between(2, 8))
        .map(|_| (r.between(span / 20, span * 19 / 20), Fault::Burst(burst(r))))
        .collect()
}

/// Disks that hang, nearly always for longer than `syncLimit`. Not in runs with clock faults, so
/// that those still check expiry times ([`times_are_kept`]).
fn hanging_disks(options: &RunOptions) -> Vec<(u64, Fault)> {
    let r = &mut Rng::named(options.seed, "hanging disks");
    let span = options.duration_ms * 1000;
    if !options.disk_faults || options.clock_faults || options.faults == 0 || !r.chance(60) {
        return Vec::new();
    }

    let hang = |r: &mut Rng| Fault::DiskHangs {
        target: target(r, options),
        us: r.between(1_000_000, 15_000_000),
    };
    (0..r.between(1, 3))
        .map(|_| (r.between(span / 20, span * 19 / 20), hang(r)))
        .collect()
}

/// Isolates the lock holder, often for longer than its session timeout.
fn isolated_lock_holders(options: &RunOptions) -> Vec<(u64, Fault)> {
    let r = &mut Rng::named(options.seed, "lonely clients");
    let span = options.duration_ms * 1000;
    if options.locks == Locks::None || !options.network_faults || options.faults == 0 {
        return Vec::new();
    }

    let us = 1_000 * options.session_timeout_ms;
    let alone = |r: &mut Rng| Fault::HolderAlone {
        client: r.index(options.clients),
        us: r.between(us / 2, us * 2),
    };
    (0..r.between(0, 3))
        .map(|_| (r.between(span / 20, span * 19 / 20), alone(r)))
        .collect()
}

/// Membership changes during the fault phase. The remaining ones follow after it.
fn membership_changes(options: &RunOptions) -> Vec<(u64, Fault)> {
    let r = &mut Rng::named(options.seed, "lists");
    if !options.members.are_written() {
        return Vec::new();
    }

    let span = options.duration_ms * 1000;
    let list = |r: &mut Rng| Fault::NextList {
        pause_us: r.between(300_000, 3_000_000),
        seed: r.draw(),
    };
    (0..r.below(4))
        .map(|_| (r.between(span / 20, span * 19 / 20), list(r)))
        .collect()
}

/// Mostly within 2%, so that ToldBeforeExpiry applies, and otherwise within 10%.
fn clock_rate(r: &mut Rng) -> i64 {
    let off = r.between(0, 200_000) as i64 - 100_000;
    1_000_000 + if off % 4 == 0 { off } else { off / 5 }
}

fn draw(r: &mut Rng, options: &RunOptions) -> Fault {
    loop {
        let target = target(r, options);
        let us = r.between(300_000, 8_000_000);
        let fault = match r.below(27) {
            0 => Fault::Kill {
                target,
                restart_us: r.between(1_000, 5_000_000),
            },
            1 | 2 => {
                let loss = if r.chance(30) {
                    Loss::Everything
                } else {
                    Loss::Random(r.draw())
                };
                Fault::PowerLoss {
                    target,
                    loss,
                    restart_us: r.between(1_000, 5_000_000),
                }
            }
            3 => Fault::PowerLossOfAll {
                seed: r.draw(),
                restart_us: r.between(1_000, 3_000_000),
            },
            4..=8 => Fault::Failpoint {
                target,
                point: points::ALL[r.index(points::ALL.len())],
                nth: r.between(1, 12) as u32,
            },
            9 => Fault::Pause { target, us },
            10 => Fault::Partition { side: r.draw(), us },
            11 => Fault::Isolate { target, us },
            12 => Fault::OneWay {
                target,
                deaf: r.chance(50),
                us,
            },
            13 => Fault::Bridge {
                middle: r.index(options.servers()),
                us,
            },
            14 => Fault::Swiss { seed: r.draw(), us },
            15 => Fault::Slow {
                target,
                extra_us: r.between(10_000, 800_000),
                us,
            },
            16 => Fault::ResetConnections {
                percent: r.between(10, 100),
            },
            17 if r.chance(50) => Fault::ClockJump {
                target,
                ms: r.between(0, 7_200_000) as i64 - 3_600_000,
            },
            17 => Fault::ClockRate {
                target,
                rate_ppm: clock_rate(r),
                us,
            },
            18 => Fault::DiskSlow {
                target,
                times: r.between(5, 400),
                us,
            },
            19 => Fault::DiskFails {
                target,
                nth: r.between(1, 40),
            },
            20 => Fault::DiskFull { target, us },
            21 if options.observers > 0 && options.members != Members::Asked => Fault::Wipe {
                server: options.voters + r.index(options.observers),
            },
            21 | 22 => Fault::ClientMoves {
                client: r.index(options.clients),
            },
            24 => Fault::WrongAddress { target, us },
            25 => Fault::Swizzle {
                target,
                seed: r.draw(),
            },
            26 => Fault::Rolling {
                pause_us: r.between(300_000, 3_000_000),
            },
            _ => Fault::ClientVanishes {
                client: r.index(options.clients),
                politely: r.chance(50),
                us,
            },
        };

        if allowed(&fault, options) {
            return fault;
        }
    }
}

fn allowed(fault: &Fault, options: &RunOptions) -> bool {
    use Fault::*;
    match fault {
        Kill { .. }
        | PowerLoss { .. }
        | PowerLossOfAll { .. }
        | Failpoint { .. }
        | Pause { .. }
        | Wipe { .. }
        | Rolling { .. } => options.crashes,
        WrongAddress { .. } => options.crashes && options.network_faults,
        Swizzle { .. } => options.network_faults,
        Partition { .. }
        | Isolate { .. }
        | OneWay { .. }
        | Bridge { .. }
        | Swiss { .. }
        | Slow { .. } => options.network_faults,
        ResetConnections { .. } => options.network_faults,
        ClockJump { .. } | ClockRate { .. } => options.clock_faults,
        DiskSlow { .. } | DiskHangs { .. } | DiskFails { .. } | DiskFull { .. } | Fill(_) => {
            options.disk_faults
        }
        ClientMoves { .. }
        | HolderAlone { .. }
        | OrderlyStop { .. }
        | Transfer { .. }
        | FilesSlow { .. }
        | ClientVanishes { .. }
        | Impostor { .. }
        | LeaderLeavesHalf
        | NextList { .. }
        | Strain(_)
        | Transport(_)
        | Replaced { .. }
        | Protocol(_)
        | Corruption { .. }
        | WatchBudget(_)
        | LargeValues { .. }
        | Burst(_) => true,
    }
}

/// Whether no fault pauses or delays a server. Clock drift is allowed.
pub fn times_are_kept(options: &RunOptions) -> bool {
    !plan(options).iter().any(|(_, fault)| is_late(fault))
}

fn is_late(fault: &Fault) -> bool {
    use Fault::{DiskHangs, DiskSlow, FilesSlow, Pause, Slow, Strain as Besides};
    matches!(
        fault,
        FilesSlow { .. } | Pause { .. } | Slow { .. } | DiskSlow { .. } | DiskHangs { .. }
    ) || matches!(
        fault,
        Besides(Strain::Deposed { .. } | Strain::Hops { .. }) | Fault::Fill(_)
    ) || matches!(
        fault,
        Fault::Transport(Transport::Bandwidth { .. } | Transport::StalledWrites { .. })
    )
}
