//! Runs whose servers have a memory limit from the start, and meet large writes during the faults.
//!
//! The rules of [`crate::check::heap`] then apply through failovers, and beside ZooKeeper members.
//! The tree always fits, so no write may be refused.

use super::kinds::Fault;
use crate::settings::LIMITED_VALUE_BYTES_MAX;
use crate::swarm::RunOptions;
use crate::variants::Overload;
use crate::world::World;
use oxkeeper_client::core::session::SessionState;
use oxkeeper_types::internal::Rng;

/// Of the runs that are not wide. Those limit the parts of memory separately.
const RUNS_PERCENT: u64 = 20;

const NODE: &str = "/large";
const WAVES_MAX: u64 = 4;

/// A wave is often still in flight after this long.
const LEAD_US_MAX: u64 = 20_000;

pub(crate) fn has_memory_limit(options: &RunOptions) -> bool {
    let is_drawn = match options.overload {
        Some(overload) => overload == Overload::LimitedMemory,
        None => Rng::named(options.seed, "limited memory").chance(RUNS_PERCENT),
    };
    is_drawn && !options.wide && options.mutant.is_none()
}

/// Waves of large writes, each shortly before one of the `others`.
pub(super) fn plan(options: &RunOptions, others: &[(u64, Fault)]) -> Vec<(u64, Fault)> {
    if !has_memory_limit(options) || others.is_empty() {
        return Vec::new();
    }

    let r = &mut Rng::named(options.seed, "large writes");
    let wave = |r: &mut Rng| {
        let at = r.pick(others).0.saturating_sub(r.below(LEAD_US_MAX));
        (at, Fault::LargeValues { seed: r.draw() })
    };
    (0..r.between(1, WAVES_MAX)).map(|_| wave(r)).collect()
}

impl World {
    /// Every client pipelines values that can exceed its server's window, and reads them back. Some
    /// then give up on their connection.
    pub(super) fn submit_large_values(&mut self, seed: u64) {
        let r = &mut Rng::named(seed, "wave");
        for c in 0..self.clients.len() {
            let client = &self.clients[c];
            if client.away || client.retired || client.session.state() != SessionState::Connected {
                continue;
            }

            self.submit_create(c, NODE, Vec::new());
            for _ in 0..r.between(1, 3) {
                let mut value = format!("{c}.large.{}", r.draw()).into_bytes();
                value.resize(*r.pick(&[8 << 10, 70_000, LIMITED_VALUE_BYTES_MAX]), b'l');
                self.submit_set(c, NODE, value);
                self.submit_get(c, NODE, false);
            }

            // Snapshots of a large value would take most of the run's time.
            self.submit_set(c, NODE, format!("{c}.small.{seed}").into_bytes());
            self.check.count("large writes under faults");

            if r.chance(20) {
                self.client_disconnects(c, true);
            }
        }
    }
}
