//! Draws the faults that `peers` injects.

use super::kinds::{Fault, Target};
use crate::swarm::RunOptions;
use crate::variants::{Members, Others};
use oxkeeper_types::internal::Rng;

pub(super) fn plan(options: &RunOptions) -> Vec<(u64, Fault)> {
    let r = &mut Rng::named(options.seed, "peers");
    let span = options.duration_ms * 1000;
    let mut faults = Vec::new();
    if options.servers() == 1 || options.faults == 0 {
        return faults;
    }

    if r.chance(25) {
        for _ in 0..r.between(1, 3) {
            let target = if r.chance(70) {
                Target::Leader
            } else {
                Target::Server(r.index(options.servers()))
            };
            let epoch = *r.pick(&[0x7fff_ffff, 0x7fff_fffe, 0x7fff_0000, 100_000]);
            let member = r.index(options.servers());
            faults.push((
                r.between(span / 20, span * 19 / 20),
                Fault::Impostor {
                    target,
                    epoch,
                    member,
                },
            ));
        }
    }

    let is_same = options.members == Members::Same && !Others::of(options).members;
    let may_leave = options.crashes && options.network_faults && options.disk_faults;
    if r.chance(50)
        && options.voters == 3
        && may_leave
        && options.commit_log_count <= WINDOW_MAX
        && is_same
        && options.weights.is_empty()
    {
        faults.push((r.between(span / 20, span / 3), Fault::LeaderLeavesHalf));
    }

    faults
}

/// Whether the run has [`Fault::LeaderLeavesHalf`], which needs a learner that is synchronised by
/// snapshot.
pub fn leaves_half(options: &RunOptions) -> bool {
    plan(options)
        .iter()
        .any(|(_, fault)| matches!(fault, Fault::LeaderLeavesHalf))
}

/// The largest `commitLogCount` with which a learner soon needs a snapshot.
const WINDOW_MAX: usize = 20;
