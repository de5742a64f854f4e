//! Exchanges statuses on the election port to compare digests, and to agree on an identity.
//!
//! A digest mismatch does not show which server is wrong. So the server that detects one requests the digests of all
//! voters, and [`decision::audit`] decides. The request makes them compare too, which is how a leader finds out.

use super::history_gate::KEEPS_A_COPY;
use super::shared::PeerShared;
use crate::shared::member_history::{MemberState, Repair, position_of};
use oxkeeper_machine::sync::atomic::AtomicBool;
use oxkeeper_machine::sync::atomic::Ordering::{Relaxed, SeqCst};
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_storage::recovery::decision::{self, Audit, Digests};
use oxkeeper_types::history::{MemberStatus, Position};
use oxkeeper_types::{Epoch, ServerId};
use std::collections::{BTreeMap, BTreeSet};

const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// A voter that is connected but frozen must not keep this server from admitting clients.
const WITHHOLD_PAUSE_MAX: Duration = Duration::from_millis(320);

/// Digest mismatches that other threads have detected.
#[derive(Default)]
pub(crate) struct Suspicion {
    is_pending: AtomicBool,
    /// A transaction's digest differed since this server last looked for a leader.
    has_mismatch: AtomicBool,
    /// Clients are refused at most once per role, in case the mismatches are ZooKeeper's and never end.
    has_withheld: AtomicBool,
}

impl PeerShared {
    pub(super) fn suspect_digest(&self, withholds: bool) {
        let is_first = withholds && !self.suspicion.has_withheld.swap(true, SeqCst);
        let was_pending = self.suspicion.is_pending.swap(true, SeqCst);
        if is_first {
            self.server.history.member.is_withheld.store(true, SeqCst);
        }
        if is_first || !was_pending {
            self.tell(|_| {});
        }
    }

    pub(crate) fn on_digest_mismatch(&self) {
        if !self.suspicion.has_mismatch.swap(true, SeqCst) {
            self.server.history.member.update(MemberState::forget_terms);
        }
        self.suspect_digest(true);
    }

    pub(super) fn reset_suspicion(&self) {
        self.suspicion.has_mismatch.store(false, SeqCst);
        self.suspicion.has_withheld.store(false, SeqCst);
    }
}

/// Owned by the `peers` thread.
#[derive(Default)]
pub(super) struct Auditor {
    /// The statuses received since the audit began.
    reports: Option<BTreeMap<ServerId, MemberStatus>>,
    /// A voter that has not reported by then counts as absent. A dead host's connection can look open for many minutes.
    reports_due: Option<Instant>,
    /// No exchange begins before this.
    due: Option<Instant>,
    pause: Duration,
    /// Whether the identity still needs exchanges.
    is_proposing: bool,
    /// A second verdict in one epoch means that the leader's snapshot does not help.
    outvoted_in: Option<Epoch>,
    is_beyond_repair: bool,
}

impl Auditor {
    pub fn on_status(&mut self, peer: ServerId, status: MemberStatus) {
        self.reports.iter_mut().for_each(|reports| drop(reports.insert(peer, status.clone())));
    }

    pub fn on_role(&mut self) {
        (self.due, self.pause, self.is_beyond_repair) = (None, PAUSE_MIN, false);
    }

    pub fn next_time(&self, shared: &PeerShared) -> Option<Instant> {
        self.due.filter(|_| self.is_proposing || self.reports.is_some() || shared.suspicion.is_pending.load(SeqCst))
    }

    /// Returns the peers to request a status from. `connected` are those with an open election connection.
    pub fn poll(&mut self, shared: &PeerShared, connected: &BTreeSet<ServerId>, now: Instant) -> Vec<ServerId> {
        let member = &shared.server.history.member;
        let mut peers = shared.with_history(|state, tree| state.advance_identity(tree));
        let began_proposing = !std::mem::replace(&mut self.is_proposing, !peers.is_empty()) && self.is_proposing;
        let is_urgent =
            began_proposing || (member.is_withheld.load(SeqCst) && !self.is_beyond_repair && self.reports.is_none());
        if is_urgent {
            (self.due, self.pause) = (None, PAUSE_MIN);
        }
        let is_due = self.due.is_none_or(|due| due <= now);
        if is_due && (shared.suspicion.is_pending.swap(false, SeqCst) || member.is_withheld.load(SeqCst)) {
            self.reports.get_or_insert_default();
            self.reports_due.get_or_insert(now + PAUSE_MAX);
        }
        self.conclude(shared, connected, now);
        if self.reports.is_some() {
            peers.extend(member.state().peers.iter().filter(|(_, status)| status.is_some()).map(|(id, _)| *id));
        }
        if !is_due || peers.is_empty() {
            return Vec::new();
        }
        self.pause = (2 * self.pause).clamp(PAUSE_MIN, PAUSE_MAX);
        self.due = Some(now + self.pause);
        peers.sort_unstable();
        peers.dedup();
        peers.retain(|peer| *peer != shared.options.me);
        peers
    }

    fn conclude(&mut self, shared: &PeerShared, connected: &BTreeSet<ServerId>, now: Instant) {
        let Some(reports) = &self.reports else { return };
        let member = &shared.server.history.member;
        let (audit, zxid, epoch, has_snapshot) = shared.with_history(|state, tree| {
            let log = tree.digest_log().map(|(zxid, digest)| Position { zxid, digest });
            let own: Vec<_> = log.chain([position_of(tree)]).collect();
            let leader = state.leader.filter(|leader| *leader != state.me);
            let reachable = state.peers.iter().filter(|(id, status)| {
                // A voter that cannot join, as with wrong server lines, never reaches a comparable zxid.
                let is_stuck = |status: &MemberStatus| {
                    self.pause > WITHHOLD_PAUSE_MAX && !status.is_serving && decision::agrees(&own, status).is_none()
                };
                let is_useless = |status: &MemberStatus| status.is_degraded || status.is_empty || is_stuck(status);
                let is_responsive = reports.contains_key(id) || self.reports_due > Some(now);
                state.is_voter(**id)
                    && ((connected.contains(id) && (is_responsive || status.is_none())) || leader == Some(**id))
                    && !status.as_ref().is_some_and(is_useless)
            });
            let (reporting, silent): (Vec<_>, Vec<_>) =
                reachable.partition(|(_, status)| status.as_ref().is_some_and(|status| status.position.digest != 0));
            let digests = Digests {
                me: state.me,
                own: &own,
                reports: reporting.iter().map(|(id, _)| (**id, reports.get(id))).collect(),
                silent: silent.iter().map(|(id, _)| **id).collect(),
                leader,
                has_mismatch: shared.suspicion.has_mismatch.load(SeqCst),
            };
            let audit = if state.wants_snapshot {
                Audit::Passed
            } else {
                decision::audit(&digests, |ids| state.is_quorum(ids))
            };
            (audit, tree.last_processed(), state.current_epoch, state.snapshot_epoch >= Some(state.current_epoch))
        });
        let repair = match audit {
            Audit::Pending => {
                if self.pause > WITHHOLD_PAUSE_MAX && !self.is_beyond_repair {
                    member.is_withheld.store(false, SeqCst);
                }
                return;
            }
            Audit::Outvoted if self.outvoted_in == Some(epoch) && has_snapshot => {
                if !std::mem::replace(&mut self.is_beyond_repair, true) {
                    member.divergences.fetch_add(1, Relaxed);
                    tracing::error!(
                        "this server's tree differs from its quorum's again after a repair, so it refuses clients. Check its \
                         memory, and compare its configuration with the leader's"
                    );
                }
                None
            }
            Audit::Outvoted => {
                self.outvoted_in = Some(epoch);
                Some((Repair::Degrade, "a quorum of voters agrees on another"))
            }
            // A snapshot from ZooKeeper is fuzzy, so mismatches after it prove nothing.
            Audit::DiffersFromLeader if !has_snapshot => Some((Repair::Resync, "the leader has another")),
            Audit::DiffersFromLeader | Audit::Passed => {
                self.is_beyond_repair = false;
                None
            }
        };
        if let Some((repair, evidence)) = repair {
            let why = format!("this server has diverged: at zxid {zxid} it has one digest, and {evidence}");
            member.divergences.fetch_add(shared.repair(repair, &why, KEEPS_A_COPY).into(), Relaxed);
        }
        member.is_withheld.store(self.is_beyond_repair, SeqCst);
        (self.reports, self.reports_due, self.due) = (None, None, Some(now + PAUSE_MAX));
    }
}
