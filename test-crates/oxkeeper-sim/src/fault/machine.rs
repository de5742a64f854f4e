//! Single-machine faults: clean shutdowns, slow access to one kind of file, and crashes while a
//! history is replaced.

use super::kinds::{Fault, Target, Undo, target};
use crate::machine;
use crate::machine::disk::KINDS;
use crate::points;
use crate::swarm::RunOptions;
use crate::trace::Actor;
use crate::world::{Event, World};
use oxkeeper_types::internal::Rng;
use std::sync::atomic::Ordering::Relaxed;

pub(super) fn plan(options: &RunOptions) -> Vec<(u64, Fault)> {
    let r = &mut Rng::named(options.seed, "machines");
    let span = options.duration_ms * 1000;
    let mut faults = Vec::new();
    if options.faults == 0 {
        return faults;
    }

    let mut at = |r: &mut Rng, fault| faults.push((r.between(span / 20, span * 19 / 20), fault));
    if options.crashes && r.chance(40) {
        for _ in 0..r.between(1, 3) {
            let target = target(r, options);
            at(r, Fault::OrderlyStop { target });
        }
    }

    if options.disk_faults && r.chance(40) {
        let target = target(r, options);
        let kind = r.between(1, KINDS.len() as u64 - 1) as usize;
        let times = r.between(5, 200);
        let us = r.between(300_000, 8_000_000);
        at(
            r,
            Fault::FilesSlow {
                target,
                kind,
                times,
                us,
            },
        );
    }

    // Truncations and snapshot installations are rare and brief, so these crashes target them.
    let r = &mut Rng::named(options.seed, "half replaced");
    if options.wide && options.crashes && r.chance(40) {
        for _ in 0..r.between(1, 2 * options.servers() as u64) {
            let target = Target::Server(r.index(options.servers()));
            let point = *r.pick(&points::REPLACING);
            let nth = r.between(1, 2) as u32;
            at(r, Fault::Failpoint { target, point, nth });
        }
    }

    faults
}

impl World {
    /// Like SIGTERM: the server makes all pending writes durable and exits.
    pub(super) fn orderly_stop(&mut self, target: Target) {
        let h = self.find(target);
        if self.hosts[h].paused {
            return;
        }

        let server = self.hosts[h]
            .running
            .as_mut()
            .and_then(|running| running.server.take());
        let Some(server) = server else { return };

        self.trace
            .note(self.now, Actor::Server(h), "stop", &[], String::new);
        self.check.counts.orderly_stops += 1;

        machine::spawn(
            h,
            "signal".into(),
            Box::new(move || {
                server.stop_before_exit();
                oxkeeper_machine::process::exit(0);
            }),
        );
        self.process_orders();
    }

    pub(super) fn slow_files(&mut self, target: Target, kind: usize, times: u64, us: u64) {
        let h = self.find(target);
        let pace = &self.hosts[h].pace;
        pace.slow_kind.store(kind, Relaxed);
        pace.slow_times.store(times, Relaxed);
        self.after(us, Event::Undo(Undo::FilesSlow(h)));
    }
}
