//! Determinism, and tests of the checkers. Bugs that seeds have found are kept as source mutants (`cargo xtask mutants`).

use oxkeeper_sim::foreign::plan::Others;
use oxkeeper_sim::members::Members;
use oxkeeper_sim::mutants::Mutant;
use oxkeeper_sim::{RunOptions, run};

/// Whether a mutant shows depends on which servers are up.
const SEEDS_PER_MUTANT: usize = 20;
/// Changes to the server move the seeds. These are searched when a mutant's recorded seed no longer finds it.
const SEARCH_SEEDS_MAX: u64 = 400;

fn planted(bug: Mutant, options: RunOptions) -> Option<&'static str> {
    run(&RunOptions { planted: Some(bug), ..options }, false).violation.map(|violation| violation.rule)
}

#[test]
fn same_seed_gives_same_trace() {
    for seed in [1, 3, 5] {
        let options = RunOptions::of_seed(seed);
        let (first, second) = (run(&options, false), run(&options, false));
        assert_eq!((first.hash, first.events), (second.hash, second.events), "{options}");
        assert_eq!(first.violation, None, "{options}");
        assert!(first.counts.writes_acked > 0, "a run without a write shows nothing: {options}");
    }
}

#[test]
fn servers_that_need_longer_than_init_limit_for_a_snapshot_join() {
    let fits =
        |o: &RunOptions| o.voters == 3 && o.members == Members::Same && o.locks == oxkeeper_sim::workload::Locks::None;
    let mut options = RunOptions {
        observers: 1,
        observer_masters: true,
        clients: 1,
        faults: 0,
        duration_ms: 40_000,
        tick_ms: 200,
        init_limit: 5,
        snap_count: 100_000,
        counter_max: None,
        others: Others::NONE,
        ..(1..).map(RunOptions::plain).find(fits).unwrap()
    };
    (options.knobs.snapshot_us, options.knobs.force_snapshot_sync) = (1_500_000, true);
    assert_eq!(run(&options, false).violation, None, "{options}");
}

/// Each file-based membership serves while its oldest members are down, unless a mutant keeps the first one.
#[test]
fn new_membership_serves_without_its_oldest_members() {
    for members in [Members::Replace, Members::Grow, Members::Exchange, Members::Retire] {
        let runs = (1..).map(RunOptions::plain).filter(|options| options.members == members);
        let mut runs = runs.take(SEEDS_PER_MUTANT).peekable();
        let options = runs.peek().expect("there are always more seeds");
        let outcome = run(options, false);
        assert_eq!(outcome.violation, None, "{options}");
        assert!(outcome.counts.lists_judged > 0, "no list had to be served: {options}");
        assert!(runs.any(|options| planted(Mutant::OldListKept, options).is_some()), "{members:?} with the first list");
    }
}

/// Adds ZooKeeper members and faulty peers.
fn with_others(seed: u64) -> RunOptions {
    RunOptions { others: Others::ALL, ..RunOptions::of_seed(seed) }
}

/// ZooKeeper members lead, follow, complete quorums and hand over their files.
#[test]
fn zookeeper_peers_participate_and_faulty_peers_are_disconnected() {
    let mut totals = [0; 5];
    for seed in 1..=12 {
        let outcome = run(&with_others(seed), false);
        assert_eq!(outcome.violation, None, "{}", outcome.options);
        let c = outcome.counts;
        let counts = [c.foreign_leaders, c.foreign_snapshots, c.foreign_acks_needed, c.replaced, c.lies_refused];
        totals.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
    }
    assert!(totals.iter().all(|sum| *sum > 0), "leaders, snapshots, needed ACKs, replaced, refused: {totals:?}");
}

/// A sample of the mutants, so that `cargo test` alone shows that the checkers work.
#[test]
fn planted_bugs_are_found() {
    for (bug, rule) in [
        (Mutant::AckBeforeSync, "PersistBeforeSend"),
        (Mutant::FullDiskUnnoticed, "FullDisk"),
        (Mutant::MemoryBudgetIgnored, "Memory"),
        (Mutant::EventLost, "Watch"),
        (Mutant::RecoveryForgets, "Integrity"),
        (Mutant::SyncAtApply, "LearnerOrder"),
        (Mutant::PassedEpochRefused, "recovery"),
        (Mutant::PromiseNotCounted, "Liveness"),
        (Mutant::LockByName, "LockOwner"),
        (Mutant::LockAfterEvent, "LockLine"),
        (Mutant::LockUnwatched, "Liveness"),
        (Mutant::LockForever, "LockExclusive"),
        (Mutant::LockLateWrite, "LockLate"),
        (Mutant::LearnerWithoutLease, "ToldBeforeExpiry"),
        (Mutant::ReadOvertakesWrite, "OvertakenWrite"),
    ] {
        let mut runs = bug.candidates(1..=SEARCH_SEEDS_MAX).map(RunOptions::plain);
        let options = runs.find(|options| planted(bug, options.clone()) == Some(rule));
        let options = options.unwrap_or_else(|| panic!("no seed finds {} by {rule}", bug.name()));
        assert_eq!(run(&options, false).violation, None, "{options}");
    }
}

/// 1530: a leader held an unsynchronised peer's request during a transfer. 7579: a log is deleted during recovery.
/// 11104: a held request did not count as session activity. 27628: a new leader activates a membership that no log holds.
#[test]
fn seeds_that_once_failed_pass() {
    for seed in [1530, 7579, 11104, 27628] {
        assert_eq!(run(&RunOptions::of_seed(seed), false).violation, None, "seed {seed}");
    }
}
