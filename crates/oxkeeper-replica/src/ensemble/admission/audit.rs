//! Finds out whether this server has diverged.
//!
//! A digest mismatch does not show which server is wrong. So the server that detects one requests
//! the statuses of all voters, and [`audit`] decides. The request makes them compare too, which is
//! how a leader finds out.

use super::ledger::{checkpoints_of, position_of};
use super::verdict::Servers;
use oxkeeper_tree::Tree;
use oxkeeper_types::history::MemberStatus;
use oxkeeper_types::history::audit::{Audit, Digests, agrees, audit};
use oxkeeper_types::{Epoch, Millis, ServerId};
use std::collections::BTreeMap;

/// A voter that is connected but frozen must not keep this server from admitting clients.
const WITHHOLD_MAX: Millis = Millis(600);

/// A voter that has not reported by then counts as absent. It is also the pause between two audits.
const RESPONSE_MAX: Millis = Millis(2000);

/// How a server gives up data that it cannot trust. Both ways end with a snapshot from the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Outcome {
    /// The leader has another digest. The server keeps its vote.
    Resync,
    /// A quorum agrees on another digest.
    Degrade,
    /// The same after a repair in this epoch, so the leader's snapshot does not help.
    BeyondRepair,
}

/// The reachable voters of this server's history.
pub(super) struct Panel<'a> {
    pub me: ServerId,
    /// `None` for ZooKeeper and release 0.1.0.
    pub voters: BTreeMap<ServerId, Option<&'a MemberStatus>>,
    pub is_quorum: &'a dyn Fn(&Servers) -> bool,
    /// Set on a learner.
    pub leader: Option<ServerId>,
    pub epoch: Epoch,
    /// The leader of this epoch has sent a snapshot.
    pub has_snapshot: bool,
}

#[derive(Debug, Default)]
pub(super) struct Auditor {
    is_suspicious: bool,
    /// A transaction's digest has differed in this role.
    has_mismatch: bool,
    /// Clients are refused at most once per role, in case the mismatches are ZooKeeper's and never
    /// end.
    has_withheld: bool,
    pub is_withheld: bool,
    /// When the current audit began, and the voters that have reported since.
    current: Option<(Millis, Servers)>,
    not_before: Option<Millis>,
    outvoted_in: Option<Epoch>,
    is_beyond_repair: bool,
}

impl Auditor {
    pub(crate) fn suspect(&mut self, withholds: bool) {
        self.is_suspicious = true;
        if withholds && !std::mem::replace(&mut self.has_withheld, true) {
            self.is_withheld = true;
            self.not_before = None;
        }
    }

    /// Returns true for the first mismatch of a role.
    pub(crate) fn on_mismatch(&mut self) -> bool {
        self.suspect(true);
        !std::mem::replace(&mut self.has_mismatch, true)
    }

    pub(crate) fn on_status(&mut self, peer: ServerId) {
        self.current
            .iter_mut()
            .for_each(|(_, reported)| _ = reported.insert(peer));
    }

    pub(crate) fn on_role(&mut self, is_serving: bool) {
        self.not_before = None;
        self.is_beyond_repair = false;
        if !is_serving {
            self.has_mismatch = false;
            self.has_withheld = false;
        }
    }

    /// Whether it needs the voters' statuses.
    pub(crate) fn is_running(&self) -> bool {
        self.current.is_some()
    }

    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        self.not_before
            .filter(|_| self.current.is_none() && (self.is_suspicious || self.is_withheld))
    }

    pub(crate) fn review(&mut self, now: Millis, tree: &Tree, panel: &Panel) -> Option<Outcome> {
        if (self.is_suspicious || self.is_withheld) && self.not_before.is_none_or(|at| at <= now) {
            self.is_suspicious = false;
            self.current.get_or_insert_with(|| (now, Servers::new()));
        }
        let (began, reported) = self.current.as_ref()?;
        let is_late = now - *began > WITHHOLD_MAX;
        let is_overdue = now - *began > RESPONSE_MAX;
        let own: Vec<_> = checkpoints_of(tree).chain([position_of(tree)]).collect();
        let mut digests = Digests {
            me: panel.me,
            own: &own,
            reports: BTreeMap::new(),
            silent: Servers::new(),
            leader: panel.leader,
            has_mismatch: self.has_mismatch,
        };
        for (&id, status) in &panel.voters {
            match status {
                Some(_) if is_overdue && !reported.contains(&id) && panel.leader != Some(id) => {}
                Some(status)
                    if status.is_degraded
                        || (status.is_empty && status.position.zxid.counter() == 0) => {}
                // A voter that cannot join, as with wrong server lines, never reaches a comparable
                // zxid.
                Some(status) if is_late && !status.is_serving && agrees(&own, status).is_none() => {
                }
                Some(status) if status.position.digest != 0 => {
                    digests
                        .reports
                        .insert(id, reported.contains(&id).then_some(*status));
                }
                _ => _ = digests.silent.insert(id),
            }
        }
        let outcome = match audit(&digests, panel.is_quorum) {
            Audit::Pending => {
                self.is_withheld &= !is_late || self.is_beyond_repair;
                return None;
            }
            Audit::Outvoted if self.outvoted_in == Some(panel.epoch) && panel.has_snapshot => {
                (!std::mem::replace(&mut self.is_beyond_repair, true))
                    .then_some(Outcome::BeyondRepair)
            }
            Audit::Outvoted => {
                self.outvoted_in = Some(panel.epoch);
                Some(Outcome::Degrade)
            }
            // A snapshot from ZooKeeper is fuzzy, so mismatches after it prove nothing.
            Audit::DiffersFromLeader if !panel.has_snapshot => Some(Outcome::Resync),
            Audit::DiffersFromLeader | Audit::Passed => {
                self.is_beyond_repair = false;
                None
            }
        };
        self.conclude(now);
        outcome
    }

    pub(crate) fn conclude(&mut self, now: Millis) {
        self.is_withheld = self.is_beyond_repair;
        self.is_suspicious = false;
        self.current = None;
        self.not_before = Some(now + RESPONSE_MAX);
    }
}
