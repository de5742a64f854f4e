//! Decides whether a learner follows the leader that has sent LEADERINFO, and how it must be
//! synchronised.

use super::lineage::{Relation, may_join, relation};
use super::verdict::Verdict;
use oxkeeper_types::history::tail::{Tail, tail};
use oxkeeper_types::history::{MemberStatus, TermKind};
use oxkeeper_types::{ServerId, Zxid};
use oxkeeper_zab::Participation::{Abstainer, Candidate, Supporter};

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
    let has_lost = match (verdict.part(me), relation) {
        _ if leader.is_serving => may_join(own, leader).then_some(relation != Relation::Shared)?,
        _ if verdict.part(id) != Candidate => return None,
        (Supporter, _) => own.is_degraded || relation != Relation::Shared || outranks,
        (Abstainer, _) | (_, Relation::Forked | Relation::Behind) => return None,
        (_, relation) => relation == Relation::Ahead,
    };
    let id_of = |status: &MemberStatus| status.confirmed().map(|identity| identity.id);
    let has_same_id = id_of(own).is_some() && id_of(own) == id_of(leader);
    let has_other_nodes = !has_same_id
        && own
            .oldest_node
            .is_some_and(|node| Some(node) != leader.oldest_node);
    let is_replaced = verdict.doubtful.contains(&me) && own.last_logged > Zxid::ZERO;
    let ran_standalone = own
        .terms
        .iter()
        .any(|term| term.kind == TermKind::Standalone);
    let ours = own.position;
    let theirs = leader.position;
    let is_comparable = ours.zxid == theirs.zxid && ours.digest != 0 && theirs.digest != 0;
    let may_differ = has_other_nodes || is_comparable || is_replaced || ran_standalone;
    let is_suspect = match tail(&own.terms, own.last_logged, &leader.terms) {
        _ if own.is_degraded => false,
        Tail::Conflicting(_) => true,
        Tail::Unknown if !ours.matches(theirs) && may_differ => true,
        // After a truncation, no transaction may follow whose digest would show that the rest
        // differs too.
        _ => is_unverified && own.last_logged > leader.last_logged,
    };
    let disowns = has_lost && !leader.is_serving && (own.is_degraded || outranks);
    Some(Plan {
        needs_snapshot: has_lost || is_suspect,
        disowns,
    })
}
