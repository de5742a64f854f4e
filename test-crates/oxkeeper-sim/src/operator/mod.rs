//! The last phase of some runs: an operator makes mistakes on any subset of the voters, and then
//! repairs the ensemble as the manual says.
//!
//! Several histories can exist here, so the checkers of the earlier phases, which assume one, are
//! off. These rules apply:
//!
//! | Rule | Requirement |
//! |---|---|
//! | WriteOnDisk | Every acknowledged write is on some disk, unless the operator removed all its copies |
//! | ServingAgree | A leader and the servers that serve with it have the same digest at the same zxid |
//! | MinorityHarmless | While only a minority has had its data replaced, the others serve every write that they acknowledged |
//! | FailedStart | A server without its `dataLogDir` changes no snapshot, unless a leader repairs it |
//! | Unattended | After a routine, all servers serve without a manual step |
//! | Repairable | After `resolve`, or `rejoin` and `--accept-data-loss-after`, all servers serve again |

mod mistakes;
mod routines;
mod rules;
pub(crate) mod state;
#[cfg(test)]
mod tests;
mod writer;

use crate::machine::Observation;
use crate::swarm::RunOptions;
use crate::trace::Actor;
use crate::variants::{Members, Others};
use crate::world::{Crash, World};
use oxkeeper_replica::Control;
use oxkeeper_replica::output::{Mode, PeerOutput};
use oxkeeper_storage::fault_disk::Loss;
use oxkeeper_types::internal::Rng;
use oxkeeper_zab::RoleChange;
use state::Operator;

/// The share of eligible runs that have this phase.
const PERCENT: u64 = 40;

/// The share of mild runs that begin with [`World::replace_disk_while_others_lag`].
const OPENING_PERCENT: u64 = 20;

/// Long enough for an election, a digest comparison and a repair.
const SETTLE_US: u64 = 8_000_000;

fn is_eligible(options: &RunOptions) -> bool {
    let is_plain =
        options.members == Members::Same && !options.weighted && !options.observer_masters;
    is_plain
        && options.voters >= 3
        && options.mutant.is_none()
        && options.overload.is_none()
        && !Others::of(options).members
        && options.faults > 0
}

impl World {
    pub(crate) fn operate(&mut self) {
        let r = &mut Rng::named(self.options.seed, "operator");
        if self.check.violation.is_some()
            || !is_eligible(&self.options)
            || !(r.chance(PERCENT) || self.options.always_operates)
        {
            return;
        }

        self.trace
            .note(self.now, Actor::World, "operator", &[], String::new);
        (0..self.clients.len()).for_each(|c| self.client_vanishes(c, true));
        self.operator = Some(Operator::default());

        let routines = &mut Rng::named(self.options.seed, "operator's routines");
        if !(0..routines.below(3)).all(|_| self.perform_routine(routines)) {
            return;
        }

        // Half of the runs have only mistakes after which the majority must carry on.
        let is_mild = r.chance(50);
        let opening = &mut Rng::named(self.options.seed, "operator's opening");
        if is_mild
            && opening.chance(OPENING_PERCENT)
            && !self.replace_disk_while_others_lag(opening)
        {
            return;
        }

        for _ in 0..r.between(3, 9) {
            self.write_everywhere(r);
            self.take_backups(r);

            let subset = self.draw_voters(r);
            subset.iter().for_each(|h| self.shut_down(*h, r));
            self.make_mistake(&subset, is_mild, r);

            let stopped: Vec<usize> = (0..self.hosts.len())
                .filter(|h| self.hosts[*h].dead)
                .collect();
            for h in stopped
                .into_iter()
                .filter(|_| r.chance(65))
                .collect::<Vec<_>>()
            {
                self.hosts[h].dead = false;
                self.restart_after(h, *r.pick(&[1_000, 20_000, 1_500_000]));
            }

            if !self.run_until(self.now + SETTLE_US) || !self.check_operator_rules() {
                return;
            }
        }

        self.repair_as_documented(r);
    }

    /// Only an emptied voter and lagging ones run, and they would be a quorum. Random subsets
    /// almost never get here. Returns whether all rules hold.
    fn replace_disk_while_others_lag(&mut self, r: &mut Rng) -> bool {
        let voters = self.options.voters;
        let first = r.index(self.options.voters);
        let order: Vec<usize> = (0..voters).map(|n| (first + n) % voters).collect();
        let (lagging, current) = order.split_at(voters / 2);

        self.write_everywhere(r);
        lagging.iter().for_each(|h| self.shut_down(*h, r));
        self.run_until(self.now + SETTLE_US);
        current.iter().for_each(|h| self.write_on(*h));
        current.iter().for_each(|h| self.shut_down(*h, r));

        self.wipe_voter(current[0]);
        lagging
            .iter()
            .chain(&current[..1])
            .for_each(|h| self.run_for_a_while(*h));

        self.check_operator_rules()
    }

    fn operator(&mut self) -> &mut Operator {
        self.operator.as_mut().expect("the phase has begun")
    }

    fn draw_voters(&self, r: &mut Rng) -> Vec<usize> {
        let mut voters: Vec<usize> = (0..self.options.voters).collect();
        let count = if r.chance(50) {
            1
        } else {
            1 + r.index(voters.len())
        };
        (0..count)
            .map(|_| voters.swap_remove(r.index(voters.len())))
            .collect()
    }

    /// It stays down until the operator starts it.
    fn shut_down(&mut self, h: usize, r: &mut Rng) {
        self.crash(
            h,
            if r.chance(70) {
                Crash::Killed
            } else {
                Crash::Power(Loss::Random(r.draw()))
            },
        );
        self.hosts[h].dead = true;
        self.schedule_pipes();
    }

    /// Replaces the checkers' view of a server.
    pub(crate) fn watch_for_operator(&mut self, h: usize, seen: Observation) {
        let is_standalone = self.hosts[h].list.members().len() == 1;
        let mode = match seen {
            Observation::Started { last, .. } => {
                self.trace
                    .note(self.now, Actor::Server(h), "start", &[last.0], || {
                        format!("at zxid {last}")
                    });
                if is_standalone {
                    Mode::Standalone
                } else {
                    Mode::Looking
                }
            }
            Observation::Control(Control::Serve { mode }) => mode,
            Observation::Peer(PeerOutput::Role { role, .. }) => {
                let leader = match role {
                    RoleChange::Following { leader, .. } | RoleChange::Observing { leader, .. } => {
                        leader.0 as usize - 1
                    }
                    _ => h,
                };
                self.operator().leaders.insert(h, leader);
                return;
            }
            Observation::Logged(text) => {
                return self
                    .trace
                    .note(self.now, Actor::Server(h), "log", &[], || text);
            }
            _ => return,
        };

        self.hosts[h]
            .running
            .iter_mut()
            .for_each(|running| running.mode = mode);
    }

    pub(crate) fn on_refused_start(&mut self, h: usize) {
        self.operator().failed_starts.insert(h);
        self.hosts[h].dead = true;
    }
}
