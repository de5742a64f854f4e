//! Consensus's part of a leader transfer: a server leaves its role for a designated leader, without
//! an election.
//!
//! An election only nominates a leader, so any server may do this at any time. Discovery still
//! decides who can lead.

use oxkeeper_types::{Millis, ServerId, Zxid};

use super::{Role, Zab};
use crate::core::RoleOutcome;
use crate::input::LinkId;
use crate::output::{LinkEnd, Output};
use crate::quorum::Quorums;

impl Zab {
    /// The quorum rules in force.
    pub fn quorum_rules(&self) -> &Quorums {
        self.core.quorums()
    }

    /// Whether a new membership is proposed, or has designated a leader that has yet to take over.
    pub fn is_reconfiguring(&self) -> bool {
        self.proposed_ensemble().is_some()
            || matches!(&self.role, Role::Leading(leader) if leader.has_successor())
    }

    /// Whether a committed reconfiguration has changed this server's role or leader, and the old
    /// role has yet to end. Not API.
    #[doc(hidden)]
    pub fn is_role_ending(&self) -> bool {
        match &self.role {
            Role::Looking(_) => false,
            Role::Leading(leader) => leader.has_successor(),
            Role::Following(follower) => follower.is_switching(),
        }
    }

    /// Whether `link` is an open connection between a leader, or a candidate, and a learner.
    pub fn has_link(&self, link: LinkId) -> bool {
        match &self.role {
            Role::Looking(looking) => looking.early.contains_key(&link),
            Role::Leading(leader) => leader.has_link(link),
            Role::Following(follower) => follower.link() == Some(link),
        }
    }

    /// Leading only: whether the follower on `link` has acknowledged the proposals up to `zxid`.
    pub fn has_acknowledged(&self, link: LinkId, zxid: Zxid) -> bool {
        matches!(&self.role, Role::Leading(leader) if leader.has_acknowledged(link, zxid))
    }

    pub(super) fn on_switch_leader(
        &mut self,
        now: Millis,
        leader: ServerId,
        out: &mut Vec<Output>,
    ) {
        self.settle(now, RoleOutcome::Succeeded(leader), out);
        self.core.disk.keep_time(now);
    }

    pub(super) fn on_abandon_switch(&mut self, now: Millis, out: &mut Vec<Output>) {
        if matches!(&self.role, Role::Following(follower) if follower.epoch().is_none()) {
            self.end_role(now, LinkEnd::RoleOver, out);
        }
    }

    /// Leaves the role and schedules no election, because the server is about to stop.
    pub(super) fn on_retire(&mut self, now: Millis, out: &mut Vec<Output>) {
        self.close_links(&LinkEnd::RoleOver, out);
        self.leave_role(now, out);

        if let Role::Looking(looking) = &mut self.role {
            looking.begins = None;
        }
    }
}
