//! Routes the disk's completions to the current role.

use oxkeeper_types::persist::Persisted;
use oxkeeper_types::{Millis, Zxid};

use super::{Role, Zab};
use crate::misbehaved::Misbehaved;
use crate::output::{LinkEnd, Notice, Output};

impl Zab {
    /// An answer of the disk, whatever it is: it is not silent any more.
    pub(super) fn on_disk_answer(&mut self, now: Millis, was_silent: bool, out: &mut Vec<Output>) {
        if was_silent {
            out.push(Output::Tell(Notice::DiskAnswers));
            self.begin_election(now, out);
        }
    }

    pub(super) fn on_persisted(&mut self, now: Millis, persisted: Persisted, out: &mut Vec<Output>) {
        let core = &mut self.core;
        match persisted {
            Persisted::Log { through } => {
                let logged = &mut self.logged;
                logged.clear();
                core.disk.logged(through, core.reign, |zxid| logged.push(zxid));
                match &mut self.role {
                    Role::Looking(_) => {}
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
            Persisted::Healed => core.wound.closed(),
            Persisted::Truncated { .. } | Persisted::CannotTruncate { .. } => unreachable!("handled in step"),
        }
        let asked_by = core.disk.mark_done(persisted);
        match &mut self.role {
            Role::Looking(_) => {}
            Role::Leading(leader) => leader.on_epoch_durable(core, now, out),
            Role::Following(follower) => follower.on_epoch_durable(core, now, asked_by, out),
        }
        // An election may have waited for the mark of a wound to go.
        self.begin_election(now, out);
    }

    pub(super) fn on_state_replaced(&mut self, now: Millis, last: Zxid, out: &mut Vec<Output>) {
        let (asked_by, asked) = self.core.disk.replaced(last);
        if asked != last {
            self.core.history.truncate(last);
        }
        if asked_by != self.core.reign {
            // The link broke meanwhile, and the election has waited for this.
            self.begin_election(now, out);
            return;
        }
        let Role::Following(follower) = &mut self.role else {
            panic!("the state was replaced by one through {last}, which no role has asked for");
        };
        let result = if asked == last {
            follower.on_state_replaced(&mut self.core, now, last, out)
        } else {
            // Our history is a beginning of what the leader takes it for: it has to look at it again.
            Err(Misbehaved::TruncAway { wanted: asked, got: last }.into())
        };
        self.settle(now, result.into(), out);
    }

    /// Our history begins with a snapshot that holds what the leader wants cut off: of an epoch that was never accepted, as this
    /// process or its leader ended in the middle of the synchronisation. To cut what can be cut would take back what we have
    /// acknowledged before, so it stays until a leader's snapshot takes its place.
    pub(super) fn on_cannot_truncate(&mut self, now: Millis, last: Zxid, out: &mut Vec<Output>) {
        let asked_by = self.core.disk.not_replaced();
        self.core.history.reset(last);
        self.core.needs_snapshot = true;
        if asked_by == self.core.reign {
            self.end_role(now, LinkEnd::CannotTruncate, out);
        } else {
            self.begin_election(now, out);
        }
    }
}
