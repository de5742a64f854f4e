//! File-based membership changes: one voter at a time joins or leaves, by a rolling restart with
//! the new configuration.
//!
//! Changes can overlap other faults. After the faults, each membership is checked: all servers have
//! it, removed servers are gone, as many of the oldest voters as the quorum can spare are down, and
//! the rest must elect and serve.

pub(crate) mod changes;

use crate::host::Host;
use crate::trace::Actor;
use crate::world::{Crash, Event, World};
use changes::Step;
use oxkeeper_replica::output::Mode;
use oxkeeper_storage::recovery::identity::has_data;
use oxkeeper_types::internal::Rng;
use std::collections::VecDeque;

pub use crate::variants::Members;

/// The interval between checks that the current membership serves, so that the next may follow.
const AGAIN_US: u64 = 1_000_000;

/// Microseconds of a restart.
const RESTART_US: u64 = 200_000;

impl Members {
    /// Draws a sequence of changes for this many unweighted voters.
    pub fn draw(r: &mut Rng, voters: usize) -> Members {
        match voters {
            3 => *r.pick(&[Members::Grow, Members::Exchange, Members::Replace]),
            5 => Members::Retire,
            _ => Members::Same,
        }
    }

    /// Whether the changes are made by editing files.
    pub fn are_written(self) -> bool {
        !self.steps().is_empty()
    }

    fn steps(self) -> &'static [Step] {
        use Step::{Joins, Leaves};
        match self {
            Members::Same | Members::Asked => &[],
            Members::Grow => &[Joins, Joins],
            Members::Exchange => &[Joins, Leaves, Joins, Leaves],
            Members::Replace => &[Joins, Joins, Leaves, Leaves],
            Members::Retire => &[Leaves, Leaves],
        }
    }

    /// Machines that are not members at first.
    pub fn spares(self) -> usize {
        self.steps()
            .iter()
            .filter(|step| **step == Step::Joins)
            .count()
    }

    /// The voters' machine indices in each membership. `spare` is the first machine that is not an
    /// initial member.
    fn lists(self, voters: usize, spare: usize) -> Vec<Vec<usize>> {
        let mut lists = vec![(0..voters).collect::<Vec<usize>>()];
        let mut spares = spare..;
        for step in self.steps() {
            let mut list = lists[lists.len() - 1].clone();
            match step {
                Step::Joins => list.extend(spares.next()),
                Step::Leaves => drop(list.remove(0)),
            }
            lists.push(list);
        }
        lists
    }
}

impl World {
    /// Starts the next change once the previous one is rolled out and serving. With two at once,
    /// quorums might not intersect.
    pub(crate) fn next_list(&mut self, pause_us: u64, seed: u64) {
        if self.faults_ended || self.changes.given + 1 == self.changes.lists.len() {
            return;
        }
        if !self.list_is_in_force() {
            return self.after(AGAIN_US, Event::NextList { pause_us, seed });
        }

        self.begin_list(pause_us, seed);
        self.after(pause_us, Event::GiveList);
    }

    fn list_is_in_force(&self) -> bool {
        let leads = |h: usize| {
            self.hosts[h]
                .running
                .as_ref()
                .is_some_and(|running| running.mode == Mode::Leader)
        };
        self.changes.turns.is_empty() && self.check.last_leader().is_some_and(leads)
    }

    /// A joining server starts first. The others, including a leaving one, follow in random order.
    fn begin_list(&mut self, pause_us: u64, seed: u64) {
        let r = &mut Rng::named(seed, "list");
        let before = self.changes.voters().to_vec();
        self.changes.given += 1;
        self.changes.pause_us = pause_us;

        let joins = self
            .changes
            .voters()
            .iter()
            .copied()
            .filter(|h| !before.contains(h));
        let mut turns: VecDeque<usize> = joins.collect();
        let mut others = before.clone();
        others.extend(self.options.voters..self.options.servers());
        while !others.is_empty() {
            turns.push_back(others.swap_remove(r.index(others.len())));
        }

        self.trace.note(
            self.now,
            Actor::World,
            "list",
            &[self.changes.given as i64],
            || {
                format!(
                    "{:?} after {before:?}, given to {turns:?}",
                    self.changes.voters()
                )
            },
        );
        self.changes.turns = turns;
    }

    /// Updates the next server. After the faults, [`World::check_membership_changes`] takes over.
    pub(crate) fn give_list(&mut self) {
        if self.faults_ended {
            return;
        }
        self.give_list_to_next();
        if !self.changes.turns.is_empty() {
            self.after(self.changes.pause_us, Event::GiveList);
        }
    }

    fn give_list_to_next(&mut self) {
        let Some(h) = self.changes.turns.pop_front() else {
            return;
        };

        let voters = self.changes.voters();
        let stays =
            voters.contains(&h) || (self.options.voters..self.options.servers()).contains(&h);
        let list = self.options.ensemble_of(voters);
        self.trace.note(
            self.now,
            Actor::Server(h),
            "gets list",
            &[i64::from(stays)],
            || format!("{voters:?}"),
        );

        self.crash(h, Crash::Killed);
        self.hosts[h].absent = !stays;
        if stays {
            self.hosts[h].list = list;
            self.hosts[h].settings = None;
            self.restart_after(h, RESTART_US);
        }
    }

    /// After the faults, rolls out each remaining membership. Returns whether all of them served.
    pub(crate) fn check_membership_changes(&mut self) -> bool {
        loop {
            while !self.changes.turns.is_empty() {
                self.give_list_to_next();
                self.schedule_pipes();
                if !self.run_until(self.now + self.changes.pause_us) {
                    return false;
                }
            }

            let voters = self.changes.voters().to_vec();
            // A voter that has never synchronised may be unable to vote, so the quorum cannot spare
            // another yet.
            let is_empty = |host: &Host| !has_data(&host.disk, &host.dirs).unwrap_or(true);
            let limit = self.now + self.options.recovery_ms_max() * 1000;
            while self.now < limit && voters.iter().any(|h| is_empty(&self.hosts[*h])) {
                if !self.run_until(self.now + AGAIN_US) {
                    return false;
                }
            }

            let dying = (voters.len() - 1) / 2;
            for h in voters.into_iter().take(dying) {
                self.crash(h, Crash::Killed);
                self.hosts[h].dead = true;
            }

            self.clients
                .iter_mut()
                .for_each(|client| client.served = false);
            self.schedule_pipes();
            if !self.wait_until_served() {
                return false;
            }
            self.check.counts.memberships_checked += 1;

            (0..self.hosts.len()).for_each(|h| self.revive(h));
            if self.changes.are_done() {
                return true;
            }

            // The server that last served a client may have lost its role since.
            while !self.list_is_in_force() {
                if !self.run_until(self.now + AGAIN_US) {
                    return false;
                }
            }

            let pause_us = self.random.between(300_000, 3_000_000);
            let seed = self.random.draw();
            self.begin_list(pause_us, seed);
        }
    }
}
