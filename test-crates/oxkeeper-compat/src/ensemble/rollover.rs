//! Zxid rollover in a mixed ensemble: the counter is exhausted under load, the leader steps down
//! and a new epoch begins. ZooKeeper's hook `testingonly.initialZxid` starts the leader near the
//! limit, which leaves a gap in the log that real files never have.

use super::load::{Load, Outcome};
use super::member::Member;
use super::{Ensemble, EnsembleError, Layout, TIMEOUT};
use crate::servers::{ServerError, ServerKind};
use oxkeeper_types::Zxid;
use std::time::{Duration, Instant};

/// Highest, so that it wins a tie.
const LEADER: u8 = 3;
const COUNTER_MAX: u32 = 0xffff_fffe;

/// Transactions left in an epoch that the hook starts.
const EPOCH_TXNS: u32 = 1500;

/// Oxkeeper refuses a log with a gap unless a later snapshot covers it.
const SNAP_COUNT: u32 = 100;

/// Enough for every server to have a snapshot of the epoch.
const WRITES_AFTER: usize = 400;

/// One voter of kind `leader` that leads, and two of kind `followers`.
pub fn run(
    leader: &ServerKind,
    followers: &ServerKind,
    seed: u64,
    step: &mut dyn FnMut(&str),
) -> Result<String, EnsembleError> {
    let voter = |kind: &ServerKind| (kind.clone(), false);
    let members = vec![voter(followers), voter(followers), voter(leader)];
    let layout = Layout {
        snap_count: SNAP_COUNT,
        ..Layout::of(members)
    };

    let mut ensemble = Ensemble::prepare(&layout)?;
    let result = legs(&mut ensemble, seed, step);
    ensemble.explained(result)
}

fn legs(
    ensemble: &mut Ensemble,
    seed: u64,
    step: &mut dyn FnMut(&str),
) -> Result<String, EnsembleError> {
    let mut outcome = Outcome::default();
    // Followers that already have data sync by DIFF. A snapshot would be at the start of the epoch,
    // and the proposals after the hook would not follow it.
    start_in_order(ensemble)?;
    write(ensemble, seed, 50, &mut outcome)?;
    ensemble.stop_caught_up()?;
    set_hook(ensemble, true)?;
    start_in_order(ensemble)?;

    let load = Load::start(ensemble, seed + 1, Some(400));
    load.wait(50)?;
    let first = last_zxid(ensemble)?;
    if first.counter() < COUNTER_MAX - EPOCH_TXNS {
        let text = format!(
            "the epoch begins at {first}: the hook does nothing in one of {}",
            ensemble.names()
        );
        return Err(EnsembleError::Wrong(text));
    }

    let started = Instant::now();
    while last_zxid(ensemble)?.epoch() == first.epoch() {
        if started.elapsed() > TIMEOUT {
            return Err(EnsembleError::Late {
                what: format!("the epoch of {first} ends"),
                state: ensemble.state(),
            });
        }
        std::thread::sleep(Duration::from_millis(20));
    }

    ensemble.wait_serving()?;
    load.wait(WRITES_AFTER)?;
    outcome.merge(load.finish()?);
    let nodes = outcome.check(ensemble)?.len();

    let next = last_zxid(ensemble)?;
    let leader = ensemble.leader().unwrap_or_default();
    let name = ensemble.member(leader).name();
    step(&format!(
        "the epoch of {first} came to its end; {name} leads at {next}, {nodes} nodes identical"
    ));

    ensemble.stop_caught_up()?;
    set_hook(ensemble, false)?;
    ensemble.start_all()?;
    outcome.check(ensemble)?;
    write(ensemble, seed + 2, 100, &mut outcome)?;
    let nodes = outcome.check(ensemble)?.len();
    ensemble.stop_caught_up()?;
    step(&format!(
        "all were started again on their files and serve, {nodes} nodes identical"
    ));
    Ok(outcome.summary())
}

fn start_in_order(ensemble: &mut Ensemble) -> Result<(), EnsembleError> {
    ensemble.start_some(&[LEADER, 2])?;
    ensemble.expect_leader(LEADER)?;
    ensemble.start_all()
}

fn write(
    ensemble: &Ensemble,
    seed: u64,
    writes: usize,
    outcome: &mut Outcome,
) -> Result<(), EnsembleError> {
    let load = Load::start(ensemble, seed, None);
    load.wait(writes)?;
    outcome.merge(load.finish()?);
    outcome.check(ensemble).map(|_| ())
}

/// Sets whether the first leader starts its epochs near the counter's limit.
fn set_hook(ensemble: &mut Ensemble, on: bool) -> Result<(), ServerError> {
    let mut lines: Vec<String> = ensemble.members.iter().map(|m| m.line()).collect();
    if on {
        lines.push(format!(
            "testingonly.initialZxid={}",
            COUNTER_MAX - EPOCH_TXNS
        ));
    }
    ensemble.write_membership(LEADER, &lines)
}

/// The highest zxid that any member reports.
fn last_zxid(ensemble: &Ensemble) -> Result<Zxid, EnsembleError> {
    let started = Instant::now();
    while started.elapsed() < TIMEOUT {
        if let Some(last) = ensemble.members.iter().filter_map(Member::zxid).max() {
            return Ok(last);
        }
    }
    Err(EnsembleError::Late {
        what: "a member reports a zxid".into(),
        state: ensemble.state(),
    })
}
