//! Determinism, and tests of the checkers. The part `sim` of `./test` runs many more seeds, in an
//! optimised build.

use oxkeeper_sim::foreign::plan::Others;
use oxkeeper_sim::members::Members;
use oxkeeper_sim::mutants::Mutant;
use oxkeeper_sim::{RunOptions, run};

/// Bounds each search for a run that shows something.
const SEEDS_MAX: usize = 20;

fn violated_rule(mutant: Mutant, options: RunOptions) -> Option<&'static str> {
    run(
        &RunOptions {
            mutant: Some(mutant),
            ..options
        },
        false,
    )
    .violation
    .map(|violation| violation.rule)
}

#[test]
fn same_seed_gives_same_trace() {
    for seed in [1, 3, 5] {
        let options = RunOptions::of_seed(seed);
        let first = run(&options, false);
        let second = run(&options, false);

        assert_eq!(
            (first.hash, first.events),
            (second.hash, second.events),
            "{options}"
        );
        assert_eq!(first.violation, None, "{options}");
        assert!(
            first.counts.writes_acked > 0,
            "a run without a write shows nothing: {options}"
        );
    }
}

#[test]
fn servers_that_need_longer_than_init_limit_for_a_snapshot_join() {
    let fits = |o: &RunOptions| {
        o.voters == 3
            && o.members == Members::Same
            && o.locks == oxkeeper_sim::workload::Locks::None
    };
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
    options.knobs.snapshot_us = 1_500_000;
    options.knobs.force_snapshot_sync = true;

    assert_eq!(run(&options, false).violation, None, "{options}");
}

/// Each file-based membership serves while its oldest members are down, unless a mutant keeps the
/// first one.
#[test]
fn new_membership_serves_without_its_oldest_members() {
    for members in [
        Members::Replace,
        Members::Grow,
        Members::Exchange,
        Members::Retire,
    ] {
        let runs = (1..)
            .map(RunOptions::plain)
            .filter(|options| options.members == members);
        let mut runs = runs.take(SEEDS_MAX).peekable();
        let options = runs.peek().expect("there are always more seeds");

        let outcome = run(options, false);
        assert_eq!(outcome.violation, None, "{options}");
        assert!(
            outcome.counts.memberships_checked > 0,
            "no membership was checked: {options}"
        );

        assert!(
            runs.any(|options| violated_rule(Mutant::OldListKept, options).is_some()),
            "{members:?} with the first membership"
        );
    }
}

/// Adds ZooKeeper members and faulty peers.
fn with_others(seed: u64) -> RunOptions {
    RunOptions {
        others: Others::ALL,
        ..RunOptions::of_seed(seed)
    }
}

/// ZooKeeper members lead, follow, complete quorums and hand over their files.
#[test]
fn zookeeper_peers_participate_and_faulty_peers_are_disconnected() {
    let mut totals = [0; 5];
    let has_all = |totals: &[u64; 5]| totals.iter().all(|sum| *sum > 0);
    for seed in 1..=SEEDS_MAX as u64 {
        if has_all(&totals) {
            break;
        }

        let outcome = run(&with_others(seed), false);
        assert_eq!(outcome.violation, None, "{}", outcome.options);
        let c = outcome.counts;
        let counts = [
            c.foreign_leaders,
            c.foreign_snapshots,
            c.foreign_acks_needed,
            c.replaced,
            c.protocol_faults_refused,
        ];
        totals
            .iter_mut()
            .zip(counts)
            .for_each(|(sum, count)| *sum += count);
    }

    assert!(
        has_all(&totals),
        "leaders, snapshots, needed ACKs, replaced, refused: {totals:?}"
    );
}

/// Shows that the checkers work. The part `sim` tries more mutants.
#[test]
fn mutants_are_found() {
    for (mutant, rule) in [
        (Mutant::AckBeforeSync, "PersistBeforeSend"),
        (Mutant::EventLost, "Watch"),
        (Mutant::TimerFiresEarly, "PastDeadline"),
    ] {
        let mut runs = mutant
            .candidates(1..)
            .take(SEEDS_MAX)
            .map(RunOptions::plain);
        let options = runs.find(|options| violated_rule(mutant, options.clone()) == Some(rule));
        let options =
            options.unwrap_or_else(|| panic!("no seed finds {} by {rule}", mutant.name()));
        assert_eq!(run(&options, false).violation, None, "{options}");
    }
}
