//! Members change by transactions, amid faults: servers get a vote, lose it, leave and come back,
//! the leader among them, and the files of a server that crashes may be a list behind. `ZAB_SEED`
//! and `ZAB_SEEDS` as for the others.

use std::collections::BTreeMap;

use oxkeeper_types::ensemble::Role;

use crate::world::{Options, World};
use crate::{fail_for_a_while, recover};

fn run(seed: u64) -> World {
    let voters = [3, 3, 4, 5][(seed % 4) as usize];
    let commit_log_count = [3, 10, 500][(seed / 4 % 3) as usize];
    let options = Options {
        voters,
        observers: 7 - voters,
        commit_log_count,
        groups: false,
        reconfigures: true,
    };
    let mut world = World::new(seed, options);

    let pause = 10 + world.rng.below(60);
    fail_for_a_while(&mut world, |world, leader| {
        if world.rng.one_in(pause) {
            let changes: Vec<(i64, Option<Role>)> =
                (0..1 + world.rng.below(3)).map(|_| change(world)).collect();
            world.reconfigure(leader, &changes);
        }
    });

    recover(&mut world, seed);
    world
}

fn change(world: &mut World) -> (i64, Option<Role>) {
    let role = [
        Some(Role::Participant),
        Some(Role::Participant),
        Some(Role::Observer),
        None,
    ];
    (
        1 + world.rng.below(7) as i64,
        role[world.rng.below(4) as usize],
    )
}

#[test]
fn nothing_committed_is_lost_while_members_change_amid_faults() {
    if let Ok(seed) = std::env::var("ZAB_SEED") {
        run(seed.parse().expect("a number"));
        return;
    }

    let seeds: u64 = std::env::var("ZAB_SEEDS").map_or(1000, |n| n.parse().expect("a number"));
    let mut ways: BTreeMap<&str, u64> = BTreeMap::new();
    for seed in 0..seeds {
        let result = std::panic::catch_unwind(|| run(seed));
        let world =
            result.unwrap_or_else(|_| panic!("seed {seed} failed; ZAB_SEED={seed} runs it alone"));
        world
            .ways
            .iter()
            .for_each(|(way, n)| *ways.entry(way).or_default() += n);
    }

    println!("{seeds} seeds: {ways:?}");
    assert!(
        seeds < 100 || ways["list"] > 5 * seeds,
        "memberships were proposed: {ways:?}"
    );
}
