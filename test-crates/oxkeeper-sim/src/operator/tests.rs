//! Scripted routines, for faults that random runs rarely reach.

use super::mistakes::{is_visible, mirror};
use super::*;
use crate::host::Host;
use oxkeeper_storage::recovery::degraded::is_permanent;
use std::sync::atomic::Ordering::Relaxed;

/// A serving ensemble, handed to the operator.
fn ensemble(voters: usize) -> World {
    let mut world = World::new(RunOptions::scripted(voters), false);
    assert!(
        world.run_until(2_000_000) && world.all_serve_soon(),
        "{:?}",
        world.check.violation
    );
    (0..world.clients.len()).for_each(|c| world.client_vanishes(c, true));
    world.operator = Some(Operator::default());
    world
}

#[test]
fn rolled_back_voters_are_repaired_although_the_first_attempts_are_interrupted() {
    for restarts in [false, true] {
        let mut world = ensemble(4);
        let r = &mut Rng::named(1, "script");
        let rolled_back = [1, 3];
        let earlier = rolled_back.map(|h| world.hosts[h].disk.copy());

        // The loss shows because a new epoch begins a new log.
        (0..4).for_each(|h| world.shut_down(h, r));
        (0..4).for_each(|h| world.run_for_a_while(h));
        world.write_everywhere(r);
        (0..4).for_each(|h| world.shut_down(h, r));

        for (h, backup) in rolled_back.into_iter().zip(&earlier) {
            mirror(backup, &world.hosts[h].disk, is_visible);
            world.hosts[h].pace.snapshot_us.store(3_000_000, Relaxed);
        }

        for h in 0..4 {
            world.hosts[h].dead = false;
            world.restart_after(h, 1_000);
        }

        let is_being_replaced = |host: &Host| is_permanent(&host.disk, &host.dirs);
        let limit = world.now + SETTLE_US;
        while !rolled_back
            .iter()
            .all(|h| is_being_replaced(&world.hosts[*h]))
        {
            assert!(
                world.now < limit && world.run_until(world.now + 10_000),
                "no repair has begun"
            );
        }

        if restarts {
            rolled_back.into_iter().for_each(|h| world.shut_down(h, r));
            rolled_back
                .into_iter()
                .for_each(|h| world.run_for_a_while(h));
        }

        assert!(world.all_serve_soon(), "restarts: {restarts}");
        assert!(world.check_operator_rules(), "{:?}", world.check.violation);
    }
}
