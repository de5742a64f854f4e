//! Routes the disk's completions to the current role.

use oxkeeper_types::persist::Persisted;
use oxkeeper_types::{Millis, Zxid};

use super::{Role, Zab};
use crate::misbehaved::Misbehaved;
use crate::output::{LinkEnd, Notice, Output};

impl Zab {
    /// Any completion ends a disk hang.
    pub(super) fn on_disk_completion(
        &mut self,
        now: Millis,
        was_silent: bool,
        out: &mut Vec<Output>,
    ) {
        if was_silent {
            out.push(Output::Tell(Notice::DiskAnswers));
            self.begin_election(now, out);
        }
    }

    /// An append, an epoch or the removal of the degraded marker is durable.
    pub(super) fn on_persisted(
        &mut self,
        now: Millis,
        persisted: Persisted,
        out: &mut Vec<Output>,
    ) {
        let core = &mut self.core;
        match persisted {
            Persisted::Log { through } => {
                let logged = &mut self.logged;
                logged.clear();
                core.disk
                    .logged(through, core.generation, |zxid| logged.push(zxid));

                match &mut self.role {
                    Role::Looking(_) => self.begin_election(now, out),
                    Role::Leading(leader) => {
                        let verdict = leader.on_logged(core, logged, out);
                        self.settle(now, verdict, out);
                    }
                    Role::Following(follower) => follower.on_logged(logged, out),
                }
                return;
            }
            Persisted::AcceptedEpoch(epoch) => core.epochs.accepted_done(epoch),
            Persisted::CurrentEpoch(epoch) => core.epochs.current_done(epoch),
            Persisted::Healed => core.health.finish_repair(),
            Persisted::Truncated { .. } | Persisted::CannotTruncate { .. } => {
                unreachable!("truncations are routed by `on_event`")
            }
        }

        let requested_by = core.disk.mark_done(persisted);
        match &mut self.role {
            Role::Looking(_) => {}
            Role::Leading(leader) => leader.on_epoch_durable(core, now, out),
            Role::Following(follower) => follower.on_epoch_durable(core, now, requested_by, out),
        }

        // An election may have waited for the removal of the degraded marker.
        self.begin_election(now, out);
    }

    /// A truncation or snapshot installation is durable. `last` is below the requested zxid if the
    /// log did not have that transaction.
    pub(super) fn on_state_replaced(&mut self, now: Millis, last: Zxid, out: &mut Vec<Output>) {
        let (requested_by, requested) = self.core.disk.replaced(last);
        if requested != last {
            self.core.history.truncate(last);
        }

        if requested_by != self.core.generation {
            // The role that requested this has ended, and the election was waiting for it.
            self.begin_election(now, out);
            return;
        }

        let Role::Following(follower) = &mut self.role else {
            panic!("the state was replaced by one through {last}, which no role has requested");
        };
        let result = if requested == last {
            follower.on_state_replaced(&mut self.core, now, last, out)
        } else {
            // The log ends earlier than the leader assumes, so it must plan the synchronisation
            // again.
            Err(Misbehaved::TruncAway {
                wanted: requested,
                got: last,
            }
            .into())
        };
        self.settle(now, result.into(), out);
    }

    /// The truncation point lies inside our snapshot, which came from an interrupted
    /// synchronisation. Falling back to an older snapshot would drop acknowledged writes, so the
    /// history stays until a leader's snapshot replaces it.
    pub(super) fn on_cannot_truncate(&mut self, now: Millis, last: Zxid, out: &mut Vec<Output>) {
        let requested_by = self.core.disk.not_replaced();
        self.core.history.reset(last);
        self.core.needs_snapshot = true;

        if requested_by == self.core.generation {
            self.end_role(now, LinkEnd::CannotTruncate, out);
        } else {
            self.begin_election(now, out);
        }
    }
}
