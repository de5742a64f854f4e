//! Gives up a history that has lost against another, or has diverged.

use oxkeeper_types::{Millis, Zxid};

use super::{Role, Zab};
use crate::core::ExpectedSnapshot;
use crate::degraded::Health;
use crate::input::Participation;
use crate::output::{LinkEnd, Output};

impl Zab {
    /// Restarts a running election under the new participation. A leader that is not established
    /// yet steps down if it may no longer be a candidate.
    pub(super) fn participate(
        &mut self,
        now: Millis,
        participation: Participation,
        out: &mut Vec<Output>,
    ) {
        self.core.participation = participation;

        match &mut self.role {
            Role::Looking(looking) if self.core.election.is_looking() => {
                looking.begins = Some(now);
                looking.exclusion_ends = None;
                self.begin_election(now, out);
            }
            Role::Leading(leader)
                if !leader.is_established() && participation != Participation::Candidate =>
            {
                self.end_role(now, LinkEnd::RoleOver, out);
            }
            _ => {}
        }
    }

    /// Requests a snapshot from the current leader, unless its LEADERINFO has already arrived.
    pub(super) fn expect_snapshot(&mut self, disown: bool) {
        let Role::Following(follower) = &self.role else {
            return;
        };

        if follower.epoch().is_none() {
            // The leader's history need not contain what was committed in this one.
            self.core.committed = Zxid::ZERO;
            self.core.committed_txn = Zxid::ZERO;
            self.core.expected_snapshot = Some(if disown {
                ExpectedSnapshot::DisowningHistory
            } else {
                ExpectedSnapshot::ReportingHistory
            });
        }
    }

    /// Whether the disk is replacing the history, or removing the degraded marker afterwards.
    pub(super) fn is_replacing_history(&self) -> bool {
        self.core.health.is_repairing() || self.core.disk.is_replacing()
    }

    pub(super) fn prefer_snapshot(&mut self, now: Millis, out: &mut Vec<Output>) {
        if self.is_replacing_history() {
            return;
        }

        self.end_role(now, LinkEnd::RoleOver, out);
        self.core.prefers_snapshot = true;
    }

    /// Returns false, and does nothing, while the disk is finishing an earlier repair.
    pub(super) fn start_repair(
        &mut self,
        now: Millis,
        abstain: bool,
        out: &mut Vec<Output>,
    ) -> bool {
        if self.is_replacing_history() {
            return false;
        }

        // The leader's history need not contain what was committed in this one.
        self.core.committed = Zxid::ZERO;
        self.core.committed_txn = Zxid::ZERO;
        self.core.needs_snapshot = true;
        if abstain {
            self.core.health = Health::Degraded;
        }

        self.end_role(now, LinkEnd::RoleOver, out);
        true
    }
}
