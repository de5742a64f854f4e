//! The unusual settings of a run, and how to reset each by name. The shrinker resets those that a
//! failure does not need, and reports the rest.
//!
//! Faults are drawn from the seed's original settings, so they stay the same.

use crate::fault::kinds::{Fault, ProtocolFault, Target};
use crate::fault::{self, LeftDead};
use crate::swarm::RunOptions;
use crate::variants::Members;
use crate::workload::Locks;
use oxkeeper_types::Zxid;

/// A setting that can differ from its default.
pub struct Setting {
    /// The name for `--simplify`.
    pub name: &'static str,
    /// Describes the value if it is not the default.
    pub unusual: fn(&RunOptions) -> Option<String>,
    pub reset: fn(&mut RunOptions),
}

const fn setting(
    name: &'static str,
    unusual: fn(&RunOptions) -> Option<String>,
    reset: fn(&mut RunOptions),
) -> Setting {
    Setting {
        name,
        unusual,
        reset,
    }
}

/// Ordered by decreasing effect.
pub const SETTINGS: &[Setting] = &[
    setting(
        "members",
        |o| {
            (o.members != Members::Same)
                .then(|| format!("the membership changes ({:?})", o.members))
        },
        |o| o.members = Members::Same,
    ),
    setting(
        "left-dead",
        |o| {
            (o.left_dead() != LeftDead::None)
                .then(|| "some stay dead when faults are over".to_string())
        },
        |o| o.left_dead = LeftDead::None,
    ),
    setting(
        "locks",
        |o| (o.locks != Locks::None).then(|| "clients contend for a lock".to_string()),
        |o| o.locks = Locks::None,
    ),
    setting(
        "local-sessions",
        |o| o.local_sessions.map(|_| "sessions are local".to_string()),
        |o| o.local_sessions = None,
    ),
    setting(
        "weights",
        |o| o.weighted.then(|| "voters have weights".to_string()),
        |o| {
            o.weighted = false;
            o.weights = Vec::new();
        },
    ),
    setting(
        "observers",
        |o| (o.observers > 0).then(|| format!("{} observers", o.observers)),
        |o| o.observers = 0,
    ),
    setting(
        "observer-masters",
        |o| {
            o.observer_masters
                .then(|| "observers connect to followers".to_string())
        },
        |o| o.observer_masters = false,
    ),
    setting(
        "voters",
        |o| (o.voters != 3).then(|| format!("{} voters", o.voters)),
        |o| {
            if o.voters > 3 {
                o.voters = 3;
                o.weighted = false;
                o.members = Members::Same;
                o.left_dead = LeftDead::None;
                o.weights.clear();
            }
        },
    ),
    setting(
        "clocks",
        |o| o.clock_faults.then(|| "clocks differ".to_string()),
        |o| o.clock_faults = false,
    ),
    setting(
        "old-learners",
        |o| {
            o.old_learners
                .then(|| "learners acknowledge as release 3.8 does".to_string())
        },
        |o| o.old_learners = false,
    ),
    setting(
        "counter",
        |o| {
            o.counter_max()
                .map(|last| format!("an epoch has {last} transactions"))
        },
        |o| o.counter_max = None,
    ),
    setting(
        "late-readers",
        |o| {
            o.late_readers
                .then(|| "learners are late in reading".to_string())
        },
        |o| o.late_readers = false,
    ),
    setting(
        "begins",
        |o| (o.begins_at > Zxid::ZERO).then(|| format!("the history begins at {}", o.begins_at)),
        |o| o.begins_at = Zxid::ZERO,
    ),
    setting(
        "pipeline",
        |o| (o.pipeline > 1).then(|| format!("up to {} requests of a client at once", o.pipeline)),
        |o| o.pipeline = 1,
    ),
    // Not reported: the trace shows the request rate.
    setting(
        "requests",
        |_| None,
        |o| o.think_us = o.think_us.max(1_000_000),
    ),
    setting(
        "snapshots",
        |o| {
            (o.snap_count < 100_000)
                .then(|| format!("a snapshot every {} transactions", o.snap_count))
        },
        |o| o.snap_count = 100_000,
    ),
    setting(
        "window",
        |o| {
            (o.commit_log_count < 500)
                .then(|| format!("{} transactions in memory for learners", o.commit_log_count))
        },
        |o| o.commit_log_count = 500,
    ),
    setting(
        "limits",
        |o| ((o.tick_ms, o.init_limit, o.sync_limit) != LIMITS).then(|| limits(o)),
        |o| {
            let (tick_ms, init_limit, sync_limit) = LIMITS;
            o.tick_ms = tick_ms;
            o.init_limit = init_limit;
            o.sync_limit = sync_limit;
        },
    ),
    setting(
        "session",
        |o| {
            (o.session_timeout_ms != 4_000)
                .then(|| format!("sessions of {} ms", o.session_timeout_ms))
        },
        |o| o.session_timeout_ms = 4_000,
    ),
    setting(
        "network",
        |o| {
            (o.network_delay_us != 200).then(|| format!("{} us on the network", o.network_delay_us))
        },
        |o| o.network_delay_us = 200,
    ),
    setting(
        "disk",
        |o| {
            (o.disk_sync_us != 300).then(|| format!("{} us for a sync of the disk", o.disk_sync_us))
        },
        |o| o.disk_sync_us = 300,
    ),
];

/// Milliseconds of a tick, `initLimit`, `syncLimit`.
const LIMITS: (u64, u32, u32) = (500, 10, 5);

fn limits(o: &RunOptions) -> String {
    format!(
        "ticks of {} ms, initLimit {}, syncLimit {}",
        o.tick_ms, o.init_limit, o.sync_limit
    )
}

/// Applies `--simplify`: setting names, `until=MILLISECONDS` (the length of the fault phase) and
/// `clients=NUMBER`.
pub fn simplify(options: RunOptions, words: &[String]) -> Result<RunOptions, String> {
    if words.is_empty() {
        return Ok(options);
    }

    let faults = fault::plan(&options);
    let mut simple = options;
    for word in words {
        match word
            .split_once('=')
            .map(|(name, number)| (name, number.parse::<u64>()))
        {
            Some(("until", Ok(ms))) => simple.duration_ms = ms,
            Some(("clients", Ok(clients))) if clients > 0 => simple.clients = clients as usize,
            _ => {
                let setting = SETTINGS
                    .iter()
                    .find(|setting| setting.name == word)
                    .ok_or_else(|| format!("--simplify does not know '{word}'"))?;
                (setting.reset)(&mut simple);
            }
        }
    }

    let mut planned = Vec::with_capacity(faults.len());
    for (n, (at, fault)) in faults.into_iter().enumerate() {
        let fitted = fitted(&fault, &simple).filter(|_| at < simple.duration_ms * 1000);
        if fitted.is_none() && !simple.faults_skipped.contains(&n) {
            simple.faults_skipped.push(n);
        }
        planned.push((at, fitted.unwrap_or(fault)));
    }

    simple.planned = Some(planned);
    Ok(simple)
}

/// Retargets a fault whose server or client was removed. `None` if no target remains.
fn fitted(fault: &Fault, options: &RunOptions) -> Option<Fault> {
    use Fault::*;
    let servers = options.servers();
    let clients = options.clients;
    let mut fault = fault.clone();

    match &mut fault {
        Kill { target, .. }
        | PowerLoss { target, .. }
        | Failpoint { target, .. }
        | Pause { target, .. }
        | Isolate { target, .. }
        | OneWay { target, .. }
        | Slow { target, .. }
        | ClockJump { target, .. }
        | ClockRate { target, .. }
        | DiskSlow { target, .. }
        | DiskHangs { target, .. }
        | DiskFails { target, .. }
        | DiskFull { target, .. }
        | WrongAddress { target, .. }
        | Swizzle { target, .. }
        | OrderlyStop { target }
        | FilesSlow { target, .. }
        | Transfer { via: target, .. }
        | Protocol(ProtocolFault::Vote { target, .. } | ProtocolFault::Learner { target, .. })
        | Impostor { target, .. } => {
            if let Target::Server(h) = target {
                *h %= servers;
            }
        }
        Wipe { server } if options.observers > 0 => {
            *server = options.voters + *server % options.observers
        }
        Wipe { .. } => return None,
        NextList { .. } if options.members == Members::Same => return None,
        Burst(burst) => burst.server %= servers,
        Corruption { server, .. } | Replaced { server, .. } if *server >= servers => return None,
        Strain(fault::Strain::Flood { client, .. } | fault::Strain::Hops { client, .. })
        | ClientMoves { client }
        | HolderAlone { client, .. }
        | ClientVanishes { client, .. } => *client %= clients,
        _ => {}
    }

    Some(fault)
}
