//! Random and scripted fault schedules. `ZAB_SEED` runs one seed, and `ZAB_SEEDS` sets their
//! number.

mod members;
mod reconfiguration;
mod world;

use std::collections::BTreeMap;

use world::{Options, World};

fn options(seed: u64) -> Options {
    let voters = [1, 3, 3, 3, 5, 5, 4][(seed % 7) as usize];
    Options {
        voters,
        observers: (seed / 7 % 2) as usize,
        commit_log_count: [3, 10, 500][(seed / 14 % 3) as usize],
        groups: voters == 5 && seed.is_multiple_of(2),
        reconfigures: false,
    }
}

/// First faults, then none: what was committed stays, and the ensemble works again.
fn run(seed: u64) -> World {
    let mut world = World::new(seed, options(seed));
    fail_for_a_while(&mut world, |_, _| {});
    recover(&mut world, seed);
    world
}

/// `also` performs further operations on a leader.
fn fail_for_a_while(world: &mut World, mut also: impl FnMut(&mut World, usize)) {
    let calm = 1 + world.rng.below(60);
    while world.now < 3000 {
        let pause = 1 + world.rng.below(20) as i64;
        world.run_until(world.now + pause);
        for at in world.leaders() {
            for _ in 0..world.rng.below(4) {
                world.propose(at);
            }
            if world.rng.one_in(3) {
                world.confirm(at);
            }
            also(world, at);
        }
        if world.rng.one_in(calm) {
            fault(world);
        }
    }
}

fn fault(world: &mut World) {
    let n = world.nodes.len() as u64;
    let a = world.rng.below(n) as usize;
    let b = world.rng.below(n) as usize;

    match world.rng.below(9) {
        0 => world.crash(a),
        1 | 2 => (0..n as usize).for_each(|at| world.start(at)),
        3 => world.break_some_link(),
        4 => {
            let notice = world.rng.one_in(2);
            world.cut(a, b, notice);
        }
        5 => {
            // One is cut off from all others.
            let notice = world.rng.one_in(2);
            (0..n as usize).for_each(|other| world.cut(a, other, notice));
        }
        6 => world.corrupt(a),
        _ => world.end_partitions(),
    }
}

fn recover(world: &mut World, seed: u64) {
    world.end_partitions();
    (0..world.nodes.len()).for_each(|at| world.start(at));
    let calm = world.now + 3000;
    while world.now < calm {
        world.run_until(world.now + 20);
    }
    let leaders = world.leaders();
    assert_eq!(
        leaders.len(),
        1,
        "seed {seed}: one leader once faults have ended; epochs {:?}",
        world.epochs()
    );

    let before = world.check.committed.len();
    let asked = world.nodes[leaders[0]].confirmed_count;
    for _ in 0..20 {
        world.propose(leaders[0]);
        world.confirm(leaders[0]);
        world.run_until(world.now + 5);
    }
    world.run_until(world.now + 200);

    assert_eq!(
        world.check.committed.len(),
        before + 20,
        "seed {seed}: transactions are committed"
    );
    assert_eq!(
        world.nodes[leaders[0]].confirmed_count,
        asked + 20,
        "seed {seed}: leadership is confirmed"
    );
    for node in &world.nodes {
        assert_eq!(
            node.applied, world.check.committed,
            "seed {seed}: {:?} has everything",
            node.id
        );
        assert!(
            !node.is_degraded(),
            "seed {seed}: {:?} is repaired",
            node.id
        );
    }
}

#[test]
fn nothing_committed_is_lost_under_random_faults() {
    if let Ok(seed) = std::env::var("ZAB_SEED") {
        run(seed.parse().expect("a number"));
        return;
    }

    let seeds: u64 = std::env::var("ZAB_SEEDS").map_or(1000, |n| n.parse().expect("a number"));
    let mut committed = 0;
    let mut epochs = 0;
    let mut confirmed = 0;
    let mut ways = BTreeMap::new();

    for seed in 0..seeds {
        let result = std::panic::catch_unwind(|| run(seed));
        let world =
            result.unwrap_or_else(|_| panic!("seed {seed} failed; ZAB_SEED={seed} runs it alone"));
        for (way, n) in &world.ways {
            *ways.entry(*way).or_insert(0) += n;
        }
        committed += world.check.committed.len();
        epochs += world.check.epochs_established();
        confirmed += world
            .nodes
            .iter()
            .map(|node| node.confirmed_count)
            .sum::<u64>();
    }

    println!(
        "{seeds} seeds: {epochs} epochs, {committed} transactions, {confirmed} confirmations, by \
         {ways:?}"
    );
    assert!(
        seeds < 100 || ways.len() == 5,
        "every way of synchronisation was taken, and disks were damaged: {ways:?}"
    );
}

#[test]
fn two_degraded_of_three_elect_no_leader() {
    let options = Options {
        voters: 3,
        observers: 0,
        commit_log_count: 10,
        groups: false,
        reconfigures: false,
    };
    let mut world = World::new(7, options);
    world.run_until(1000);
    let leader = world.leaders()[0];
    (0..10).for_each(|_| world.propose(leader));
    world.run_until(1200);
    assert_eq!(world.check.committed.len(), 10);

    // Given two degraded servers and an intact one
    (0..3).for_each(|at| world.crash(at));
    (0..2).for_each(|at| world.nodes[at].corrupt(0, oxkeeper_types::Epoch(0)));
    (0..3).for_each(|at| world.start(at));

    // Then no leader is elected: the third may lack writes that the two acknowledged
    world.run_until(10_000);
    assert!(world.leaders().is_empty());
    assert!(world.nodes[0].is_degraded() && world.nodes[1].is_degraded());
}

#[test]
fn degraded_server_is_repaired_by_intact_quorum() {
    let options = Options {
        voters: 3,
        observers: 0,
        commit_log_count: 10,
        groups: false,
        reconfigures: false,
    };
    let mut world = World::new(8, options);
    world.run_until(1000);
    let leader = world.leaders()[0];
    (0..10).for_each(|_| world.propose(leader));
    world.run_until(1200);

    (0..3).for_each(|at| world.crash(at));
    world.nodes[0].corrupt(0, oxkeeper_types::Epoch(0));
    world.start(0);
    world.start(1);
    world.run_until(6000);
    assert!(world.leaders().is_empty() && world.nodes[0].is_degraded());

    world.start(2);
    world.run_until(9000);
    assert_eq!(world.leaders().len(), 1);
    assert!(!world.nodes[0].is_degraded());
    assert_eq!(world.nodes[0].applied, world.check.committed);
}
