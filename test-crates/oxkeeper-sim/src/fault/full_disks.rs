//! Disks of limited size, which the servers' own files and another program fill, and an operator
//! frees.
//!
//! The rule `FullDisk`: no server exits for lack of space, only writes that add data are refused,
//! and only in runs with such disks or a memory budget. Once space has returned, `Liveness`
//! requires that every client gets a write accepted.

use super::kinds::{Fault, Fill};
use super::volumes::{capacity, may_refuse};
use crate::swarm::RunOptions;
use crate::trace::Actor;
use crate::workload::Operation;
use crate::world::World;
use oxkeeper_types::internal::Rng;
use std::sync::atomic::Ordering::Relaxed;

pub(super) fn plan(options: &RunOptions) -> Vec<(u64, Fault)> {
    let Some(capacity) = capacity(options) else {
        return Vec::new();
    };

    let r = &mut Rng::named(options.seed, "full disks");
    let span = options.duration_ms * 1000;

    let mut faults = Vec::new();
    for _ in 0..r.between(1, 4) {
        let servers = if r.chance(30) { u64::MAX } else { r.draw() };
        let leaves = Some(if r.chance(50) {
            0
        } else {
            r.below(capacity / 4)
        });
        let at = r.between(span / 20, span * 3 / 4);

        let fill = Fill {
            servers,
            is_log_volume: r.chance(60),
            leaves,
        };
        let freed = Fill {
            servers: servers & (r.draw() | r.draw()),
            leaves: None,
            ..fill
        };
        faults.extend([
            (at, Fault::Fill(fill)),
            (at + r.between(200_000, span / 4), Fault::Fill(freed)),
        ]);
    }

    faults
}

impl World {
    pub(super) fn fill(&mut self, fill: &Fill) {
        for (_, host) in self
            .hosts
            .iter()
            .enumerate()
            .filter(|(h, _)| (fill.servers >> h) & 1 == 1)
        {
            let volume = usize::from(fill.is_log_volume && !host.dirs.are_one());
            let unused = host.volumes.unused(&host.disk, &host.dirs, volume);
            let taken = fill.leaves.map_or(0, |free| unused.saturating_sub(free));
            host.volumes.foreign[volume].store(if self.faults_ended { 0 } else { taken }, Relaxed);
        }
    }

    /// A server that was told to stop gives up a stalled write, and other faults may end one at any
    /// time.
    pub(crate) fn check_exit_for_space(&mut self, h: usize, code: i32) {
        let host = &self.hosts[h];
        let is_serving = host
            .running
            .as_ref()
            .is_some_and(|running| running.server.is_some());
        let has_other_fault = host.disk_full || host.is_damaged || host.conf.has_failed();

        if code == 1 && is_serving && host.volumes.has_refused() && !has_other_fault {
            self.check.fail(
                "FullDisk",
                format!("server {} exits because its disk is full", h + 1),
            );
        }
    }

    pub(crate) fn check_refusal_for_space(&mut self, c: usize, operation: &Operation) {
        self.trace.note(
            self.now,
            Actor::Client(c),
            "refused for space",
            &[],
            String::new,
        );
        if !operation.adds_data() || !may_refuse(&self.options) {
            self.check.fail(
                "FullDisk",
                format!(
                    "client {} is refused {operation:?} for lack of space",
                    c + 1
                ),
            );
        }
    }
}
