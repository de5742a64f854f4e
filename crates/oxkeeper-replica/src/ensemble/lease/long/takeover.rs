//! A new leader keeps all sessions while a missing member may hold a long lease of an earlier one.

use crate::clients::Clients;
use crate::consensus::Consensus;
use crate::interface::step::Step;
use oxkeeper_types::{Epoch, Millis, ServerId};
use std::collections::BTreeSet;

/// What a server notes in any role about the holders of leases, in case it leads next.
#[derive(Debug, Default)]
pub(super) struct EarlierHolders {
    /// The leader that last transferred its role, and its epoch.
    pub predecessor: Option<(ServerId, Epoch)>,
    /// Until then, a server that is no longer a member may hold a lease.
    pub members_settled_at: Option<Millis>,
}

impl EarlierHolders {
    /// The other members, except a leader of the previous epoch that transferred its role. `None`
    /// if a server that was just removed may hold a lease too, because that one will never join.
    pub(super) fn members(&self, now: Millis, consensus: &Consensus) -> Option<BTreeSet<ServerId>> {
        if self.members_settled_at.is_some_and(|at| now < at) {
            return None;
        }

        let zab = consensus.zab();
        let report = zab.report();
        let has_transferred = |id| {
            report
                .epoch
                .is_some_and(|ours| self.predecessor == Some((id, Epoch(ours.0 - 1))))
        };

        let memberships = [zab.ensemble()].into_iter().chain(zab.proposed_ensemble());
        let members = memberships.flat_map(|membership| membership.members().keys().copied());
        Some(
            members
                .filter(|id| *id != report.me && !has_transferred(*id))
                .collect(),
        )
    }
}

#[derive(Debug)]
pub(super) struct Takeover {
    /// When the earlier leases end. `None` once the leader waits for them, or need not.
    inherited_end: Option<Millis>,
    /// The members whose joining ends the wait sooner.
    absent: Option<BTreeSet<ServerId>>,
}

impl Takeover {
    pub(super) fn new(inherited_end: Millis, absent: Option<BTreeSet<ServerId>>) -> Takeover {
        Takeover {
            inherited_end: Some(inherited_end),
            absent,
        }
    }

    /// Keeps all sessions until the earlier leases have ended. Only the first call has an effect.
    pub(super) fn inherit(&mut self, cx: &Step, clients: &mut Clients) {
        if let Some(end) = self.inherited_end.take()
            && cx.now.monotonic < end
        {
            clients.inherit_sessions(cx.tree, end);
        }
    }

    pub(super) fn on_joined(&mut self, member: ServerId) {
        if let Some(absent) = &mut self.absent {
            absent.remove(&member);
        }
    }

    /// Stops waiting once every member has joined, because a server gives up its lease with its
    /// role.
    pub(super) fn review(&mut self, now: Millis, consensus: &Consensus, clients: &mut Clients) {
        let Some(absent) = &mut self.absent else {
            return;
        };

        for learner in consensus.zab().report().learners {
            if learner.synced {
                absent.remove(&learner.server);
            }
        }

        if absent.is_empty() {
            self.absent = None;
            self.inherited_end = None;
            clients.long_leases_mut().end_inherited(now);
        }
    }
}
