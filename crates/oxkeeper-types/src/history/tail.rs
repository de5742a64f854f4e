//! Compares two lists of terms, to find what a learner holds beyond its leader.

use super::{Term, TermKind};
use crate::Zxid;

/// The indexes of the newest term that both lists have.
pub fn last_common(a: &[Term], b: &[Term]) -> Option<(usize, usize)> {
    let in_b = |term: &Term| b.iter().position(|other| other.token == term.token);
    a.iter()
        .enumerate()
        .rev()
        .find_map(|(in_a, term)| Some((in_a, in_b(term)?)))
}

/// What a learner holds beyond its leader's history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Tail {
    /// The two remember no common term, or the leader's own history is in doubt.
    Unknown,
    /// Nothing, or nothing that was committed.
    Expendable,
    /// The transactions after this zxid may have been committed.
    After(Zxid),
    /// Likewise, and the leader may have other transactions under the same zxids, so only a
    /// snapshot can synchronise them.
    Conflicting(Zxid),
}

/// Classifies the end of a learner's log. `own` and `leader` are their terms, oldest first, and
/// `last` is the learner's last zxid.
pub fn tail(own: &[Term], last: Zxid, leader: &[Term]) -> Tail {
    let Some((in_own, in_leader)) = last_common(own, leader) else {
        return Tail::Unknown;
    };
    let own_later = &own[in_own + 1..];
    let leader_later = &leader[in_leader + 1..];

    // The histories are the same up to the point where either side began another term.
    let next_terms = own_later.first().into_iter().chain(leader_later.first());
    let fork = next_terms.map(|term| term.after).min();
    let Some(shared) = fork.filter(|shared| *shared < last) else {
        let is_verified = leader_later
            .iter()
            .all(|term| term.kind != TermKind::Unverified);
        return if is_verified {
            Tail::Expendable
        } else {
            Tail::Unknown
        };
    };

    // The tail's zxids are unambiguous only if the leader went on in a later epoch. A standalone
    // server continues with the zxids of the last epoch, on either side.
    let Some(next) = leader_later.first() else {
        return Tail::Conflicting(shared);
    };
    let has_standalone_writes = own_later
        .iter()
        .chain(leader_later)
        .any(|term| term.kind == TermKind::Standalone && term.after < last);
    if has_standalone_writes || last.epoch() >= next.epoch {
        return Tail::Conflicting(shared);
    }

    match next.kind {
        TermKind::Standalone => Tail::Conflicting(shared),
        TermKind::Unverified => Tail::Unknown,
        _ if is_abandoned(own_later, leader_later) => Tail::Expendable,
        _ => Tail::After(shared),
    }
}

/// Whether the terms that only the learner and only the leader have prove that the learner's tail
/// was never committed.
///
/// A failover proves it only up to its own epoch: its candidate may have failed, and a later leader
/// committed the tail.
fn is_abandoned(own: &[Term], leader: &[Term]) -> bool {
    let own_epoch = own.last().map(|term| term.epoch);
    let Some(first_later) = leader.iter().position(|term| Some(term.epoch) > own_epoch) else {
        return false;
    };

    leader[..=first_later]
        .iter()
        .all(|next| next.kind == TermKind::Failover)
}
