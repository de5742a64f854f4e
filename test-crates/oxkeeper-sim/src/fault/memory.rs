//! Memory budgets that the workload's tree outgrows for part of a run.
//!
//! The rule `Memory`: without a reserve for small writes, a leader proposes no create while its
//! tree is at the ceiling of its budget, and a standalone server none at the budget itself.
//! `FullDisk` checks what is refused, and `Liveness` that writes resume.

use crate::mutants::Mutant;
use crate::swarm::RunOptions;
use crate::variants::{Others, Overload};
use oxkeeper_proto::txn::{Txn, TxnEntry};
use oxkeeper_replica::Mode;
use oxkeeper_replica::space::memory_ceiling;
use oxkeeper_server::settings::ServerSettings;
use oxkeeper_tree::Tree;
use oxkeeper_types::internal::Rng;
use oxkeeper_types::persist::Persist;
use std::ops::Range;

pub(crate) fn is_limited(options: &RunOptions) -> bool {
    match (options.mutant, options.overload) {
        (Some(mutant), _) => mutant == Mutant::MemoryBudgetIgnored,
        (None, Some(overload)) => overload == Overload::FullTree,
        (None, None) => {
            // Only these runs reach the fence for a ZooKeeper learner.
            let percent = if Others::of(options).members { 75 } else { 25 };
            options.wide && Rng::named(options.seed, "memory limits").chance(percent)
        }
    }
}

/// In some runs there is no room for a second tree, and little for the nodes that snapshots save.
pub(crate) fn lacks_spare(options: &RunOptions) -> bool {
    draw_spare(options).is_some()
}

fn draw_spare(options: &RunOptions) -> Option<Rng> {
    let mut r = Rng::named(options.seed, "spare memory");
    (options.wide && options.mutant.is_none() && r.chance(40)).then_some(r)
}

pub(crate) fn limit_spare(options: &RunOptions, settings: &mut ServerSettings) {
    if let Some(mut r) = draw_spare(options) {
        let second_tree = r.below(3000);
        let saved = r.between(2000, 16_000) + 8 * options.knobs.data_bytes as u64;
        settings.set_memory_shares(second_tree, saved);
    }
}

/// One process's budget.
pub(crate) struct Budget {
    /// In microseconds. It ends before the faults do.
    period: Range<u64>,
    /// What the tree may grow by once the period has begun.
    growth: u64,
    /// For small writes.
    pub reserve: u64,
    bytes: Option<u64>,
    is_ignored: bool,
}

impl Budget {
    /// `None` if this machine has no limit.
    pub(crate) fn of(options: &RunOptions, machine: usize) -> Option<Budget> {
        let r = &mut Rng::named(options.seed, "memory budgets");
        let span = options.duration_ms * 1000;
        let machines = if r.chance(50) { u64::MAX } else { r.draw() };
        let start = r.between(span / 20, span / 2);
        let growth = r.below(1000);
        let period = start..start + r.between(span / 20, span / 4);

        let is_ignored = options.mutant.is_some();
        // ZooKeeper members count as having room, so their clients meet a denial only if the other
        // members have none at all.
        let is_mixed = Others::of(options).members;
        let reserve = if is_ignored || is_mixed {
            0
        } else {
            *r.pick(&[0, 0, 4 << 10, 32 << 10])
        };

        let is_chosen = is_mixed || (machines >> machine) & 1 == 1;
        (is_limited(options) && is_chosen).then_some(Budget {
            period,
            growth,
            reserve,
            bytes: None,
            is_ignored,
        })
    }

    /// The new budget, if the replica must learn of one.
    pub(crate) fn advance(&mut self, now: u64, tree: &Tree) -> Option<Option<u64>> {
        let bytes = self
            .period
            .contains(&now)
            .then(|| self.bytes.unwrap_or(tree.memory().needed() + self.growth));
        (std::mem::replace(&mut self.bytes, bytes) != bytes && !self.is_ignored).then_some(bytes)
    }

    /// Checks the disk requests of one step.
    pub(crate) fn check(
        &self,
        tree: &Tree,
        requests: &[Persist],
        mode: impl FnOnce() -> Mode,
    ) -> Result<(), String> {
        let Some(budget) = self
            .bytes
            .filter(|_| self.reserve == 0 && !requests.is_empty())
        else {
            return Ok(());
        };

        let creates = |request: &Persist| {
            let Persist::Append { txn, .. } = request else {
                return false;
            };
            TxnEntry::read(txn).is_ok_and(|entry| matches!(entry.txn, Txn::Create { .. }))
        };

        let needed = tree.memory().needed();
        match (needed >= budget && requests.iter().any(creates)).then(mode) {
            Some(mode)
                if mode == Mode::Standalone
                    || mode == Mode::Leader && needed >= memory_ceiling(budget) =>
            {
                Err(format!(
                    "proposes a create although its tree needs {needed} bytes of a budget of \
                     {budget}"
                ))
            }
            _ => Ok(()),
        }
    }
}
