//! Decides whether a learner follows the leader that has sent LEADERINFO, and how it must be
//! synchronised.

use super::lineage::{Relation, may_join, relation};
use super::verdict::Verdict;
use oxkeeper_types::history::tail::{Tail, tail};
use oxkeeper_types::history::{MemberStatus, TermKind};
use oxkeeper_types::{ServerId, Zxid};
use oxkeeper_zab::Participation::{self, Abstainer, Candidate, Supporter};

/// How a learner is synchronised. The default leaves that to Zab, which compares only zxids.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Plan {
    /// The leader's transactions may not belong on top of the learner's, whatever their zxids
    /// suggest.
    pub needs_snapshot: bool,
    /// The learner's history has lost, and would otherwise keep the leader from being established.
    pub disowns: bool,
}

/// `None` if the learner must not follow. With `is_unverified`, another program may have written
/// the end of its log.
pub(super) fn plan(
    verdict: &Verdict,
    (me, own): (ServerId, &MemberStatus),
    (id, leader): (ServerId, &MemberStatus),
    is_unverified: bool,
) -> Option<Plan> {
    let relation = relation(leader, own);
    let outranks =
        (own.current_epoch, own.last_logged) > (leader.current_epoch, leader.last_logged);
    let part = verdict.part(me);

    // The verdict governs elections, so it does not apply to a leader that is already serving.
    let may_follow = if leader.is_serving {
        may_join(own, leader)
    } else {
        verdict.part(id) == Candidate && may_establish(part, relation)
    };
    if !may_follow {
        return None;
    }

    // In Zab, a new leader steps down for a voter with a later history. A supporter must not cause
    // that, so it gives up even a shared history if that is later, or degraded.
    let would_obstruct = !leader.is_serving && (own.is_degraded || outranks);
    let has_lost = relation != Relation::Shared || (part == Supporter && would_obstruct);

    let is_doubtful = verdict.doubtful.contains(&me);
    let is_suspect = zxids_may_mislead(own, leader, is_doubtful, is_unverified);

    Some(Plan {
        needs_snapshot: has_lost || is_suspect,
        disowns: has_lost && would_obstruct,
    })
}

/// Whether a learner with this `part` may help to establish a new leader. `relation` is that of the
/// leader's history to the learner's.
fn may_establish(part: Participation, relation: Relation) -> bool {
    match part {
        Candidate => matches!(relation, Relation::Shared | Relation::Ahead),
        // The verdict has already decided against its history.
        Supporter => true,
        Abstainer => false,
    }
}

/// Whether the two may have different transactions under the same zxids, so that a DIFF or TRUNC
/// would blend two histories.
///
/// For example, a member leaves at zxid 5, runs standalone and logs zxid 6. Meanwhile the ensemble
/// commits its own 6 and 7. Zab would send only 7.
fn zxids_may_mislead(
    own: &MemberStatus,
    leader: &MemberStatus,
    is_doubtful: bool,
    is_unverified: bool,
) -> bool {
    // A degraded learner gets a snapshot anyway.
    if own.is_degraded {
        return false;
    }

    match tail(&own.terms, own.last_logged, &leader.terms) {
        Tail::Conflicting(_) => true,
        Tail::Unknown if content_may_differ(own, leader, is_doubtful) => true,
        // An unverified log is not truncated: no transaction may follow whose digest would show
        // that the rest differs too.
        _ => is_unverified && own.last_logged > leader.last_logged,
    }
}

/// Where the terms prove nothing: whether anything else suggests that the learner has other data.
fn content_may_differ(own: &MemberStatus, leader: &MemberStatus, is_doubtful: bool) -> bool {
    let ours = own.position;
    let theirs = leader.position;
    if ours.matches(theirs) {
        return false;
    }

    // The positions do not match, so digests that can be compared count against the learner.
    let is_comparable = ours.zxid == theirs.zxid && ours.digest != 0 && theirs.digest != 0;

    let id_of = |status: &MemberStatus| status.confirmed().map(|identity| identity.id);
    let has_same_id = id_of(own).is_some() && id_of(own) == id_of(leader);
    let has_other_nodes =
        !has_same_id && own.oldest_node.is_some() && own.oldest_node != leader.oldest_node;

    let is_replaced = is_doubtful && own.last_logged > Zxid::ZERO;
    let ran_standalone = own
        .terms
        .iter()
        .any(|term| term.kind == TermKind::Standalone);

    is_comparable || has_other_nodes || is_replaced || ran_standalone
}
