//! In a third of the ensembles only a quorum is restarted after the faults, and must elect,
//! synchronise and serve alone.
//!
//! Restarting every server would hide dependencies on one that should be dispensable, such as a
//! history that only the failed leader has.

use crate::network::Kind;
use crate::swarm::RunOptions;
use crate::trace::Actor;
use crate::variants::{LeftDead, Members, Others};
use crate::world::{Crash, World};
use oxkeeper_replica::output::Mode;
use oxkeeper_storage::fault_disk::Loss;
use oxkeeper_types::ServerId;
use oxkeeper_types::ensemble::Ensemble;
use oxkeeper_types::internal::Rng;
use oxkeeper_zab::quorum::Quorums;
use std::collections::BTreeSet;

impl LeftDead {
    /// Runs with membership changes have their own check ([`World::check_membership_changes`]).
    pub fn draw(r: &mut Rng, voters: usize, members: Members) -> LeftDead {
        match r.below(9) {
            _ if voters < 3 || members != Members::Same => LeftDead::None,
            0 | 1 => LeftDead::Failed,
            2 => LeftDead::Any,
            _ => LeftDead::None,
        }
    }
}

/// Whether these voters are a quorum. Without weights this avoids the production code, which is
/// under test.
fn can_serve(options: &RunOptions, list: &Ensemble, alive: &BTreeSet<ServerId>) -> bool {
    if options.weighted {
        Quorums::of(list).contains(alive)
    } else {
        2 * alive.len() > options.voters
    }
}

impl World {
    /// Runs before any restart at the end of the faults. Stops as many voters as the quorum can
    /// spare.
    pub(super) fn leave_dead(&mut self) {
        let policy = self.options.left_dead();
        let will_start_empty = self.has_impostors()
            && !(0..self.options.voters).all(|h| self.check.has_ever_started(h));
        if policy == LeftDead::None || will_start_empty {
            return;
        }

        let r = &mut Rng::named(self.options.seed, "who stays dead");
        let mut order: Vec<(u32, u64, usize)> = (0..self.options.voters)
            .map(|h| {
                let rank = match self.hosts[h].running.as_ref().map(|running| running.mode) {
                    _ if self.hosts[h].dead => 0,
                    _ if policy == LeftDead::Any => 3,
                    None => 1,
                    Some(Mode::Leader) => 2,
                    Some(_) => 3,
                };
                (rank, r.draw(), h)
            })
            .collect();
        order.sort_unstable();

        let list = self.options.ensemble();
        let mut alive: BTreeSet<ServerId> =
            (0..self.options.voters).map(|h| self.hosts[h].id).collect();
        for (_, _, h) in order {
            let id = self.hosts[h].id;
            alive.remove(&id);
            if can_serve(&self.options, &list, &alive)
                || (self.options.voters == 2 && alive.len() == 1 && self.authorise(1 - h))
            {
                self.trace
                    .note(self.now, Actor::Server(h), "left dead", &[], String::new);
                self.crash(
                    h,
                    if r.chance(50) {
                        Crash::Killed
                    } else {
                        Crash::Power(Loss::Nothing)
                    },
                );
                self.hosts[h].dead = true;
                self.check.counts.left_dead += 1;
            } else {
                alive.insert(id);
            }
        }
    }

    fn has_impostors(&self) -> bool {
        self.check.has_faulty_peers || Others::of(&self.options).faulty_peers
    }

    /// A power loss sends no FIN, so the peers must close their links by timeout.
    fn check_dead_links_closed(&mut self) -> bool {
        let limit = u64::from(self.options.init_limit.max(self.options.sync_limit)) + 3;
        if !self.run_until(self.now + limit * self.options.tick_ms * 1000) {
            return false;
        }

        for h in (0..self.hosts.len()).filter(|h| self.hosts[*h].dead) {
            for (key, side) in &self.hosts[h].silent {
                let Some(conn) = self.net.conn(*key).filter(|conn| conn.kind == Kind::Quorum)
                else {
                    continue;
                };
                let other = conn.ends[1 - side];
                // Dead servers close nothing, and a server may have connected to itself.
                if !conn.closed[1 - side] && !self.hosts[other].dead && !self.is_foreign(other) {
                    let text = format!(
                        "server {} waits for server {}, which is dead",
                        other + 1,
                        h + 1
                    );
                    self.check.fail("Liveness", text);
                    return false;
                }
            }
        }

        true
    }

    /// Restarts the dead servers after the others have served every client. Returns false on a
    /// violation.
    pub(crate) fn restart_dead_servers(&mut self) -> bool {
        if self.options.left_dead() == LeftDead::None {
            return true;
        }
        if !self.options.has_long_sync_limit() && !self.check_dead_links_closed() {
            return false;
        }

        (0..self.hosts.len()).for_each(|h| self.revive(h));
        self.clients
            .iter_mut()
            .for_each(|client| client.served = false);
        self.schedule_pipes();
        self.wait_until_served()
    }
}
