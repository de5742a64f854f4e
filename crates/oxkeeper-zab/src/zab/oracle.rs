//! `oraclePath`: an external failure detector may authorise one of two voters to form a quorum
//! alone.
//!
//! The oracle is consulted only while the other voter is missing. Its grant becomes a [`Waiver`] in
//! the quorum rule, so elections, discovery, commits and `sync` all follow it. Safety then rests on
//! the oracle never authorising both voters, or a stale one.
//!
//! The I/O layer reads the file after a batch of inputs has arrived, and passes the result ahead of
//! them, so no commit or `sync` rests on an older grant.

use oxkeeper_types::Millis;

use super::{Role, Zab};
use crate::output::{LinkEnd, Output};
use crate::quorum::Waiver;

/// How often an idle server consults the oracle while it needs it.
const POLL_INTERVAL: Millis = Millis(100);

/// How long an election waits for the other voter, which may have newer data.
const ELECTION_GRACE: Millis = Millis(1000);

impl Zab {
    /// Whether this server is without the other voter, so that the oracle decides whether it has a
    /// quorum.
    pub(crate) fn depends_on_oracle(&self) -> bool {
        let Some(partner) = self.core.oracle_partner() else {
            return false;
        };

        match &self.role {
            Role::Looking(_) => true,
            Role::Leading(leader) if leader.is_established() => !leader.has_follower(partner),
            Role::Leading(_) => self.core.quorums().waiver().is_some(),
            Role::Following(_) => false,
        }
    }

    /// Sets or revokes the waiver, and lets the role act on the changed quorum rule at once.
    pub(super) fn on_oracle_response(
        &mut self,
        now: Millis,
        is_granted: bool,
        out: &mut Vec<Output>,
    ) {
        let Some(absent) = self
            .core
            .oracle_partner()
            .filter(|_| self.depends_on_oracle())
        else {
            return;
        };

        self.core.oracle_responded = Some(now);
        let is_early =
            matches!(&self.role, Role::Looking(looking) if now < looking.since + ELECTION_GRACE);
        let waiver = (is_granted && !is_early).then_some(Waiver {
            survivor: self.core.me(),
            absent,
        });
        if waiver == self.core.quorums().waiver() {
            return;
        }

        self.core.election.quorums_mut().set_waiver(waiver);
        match &mut self.role {
            Role::Leading(leader) if waiver.is_some() => {
                let verdict = leader.commit_acked(&mut self.core, out);
                self.settle(now, verdict, out);
            }
            // The acknowledgements of these phases are counted under the waiver.
            Role::Leading(leader) if !leader.is_established() => {
                self.end_role(now, LinkEnd::RoleOver, out)
            }
            Role::Looking(_) => self.core.election.update_wait(now),
            _ => {}
        }

        self.on_tick(now, out);
        self.finish_step(now, out);
    }

    pub(super) fn oracle_deadline(&self) -> Option<Millis> {
        self.depends_on_oracle().then(|| {
            self.core
                .oracle_responded
                .map_or(Millis(0), |at| at + POLL_INTERVAL)
        })
    }

    pub(super) fn forget_oracle(&mut self) {
        if self.core.oracle_responded.take().is_some() {
            self.core.election.quorums_mut().set_waiver(None);
        }
    }
}
