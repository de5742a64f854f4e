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

pub fn tail(own: &[Term], last: Zxid, leader: &[Term]) -> Tail {
    let Some((in_own, in_leader)) = last_common(own, leader) else {
        return Tail::Unknown;
    };
    let own_next = own.get(in_own + 1);
    let next = leader.get(in_leader + 1);
    // A standalone server continues with the zxids of the last epoch, on either side.
    let mut later = own[in_own + 1..].iter().chain(&leader[in_leader + 1..]);
    let standalone = later.find(|term| term.kind == TermKind::Standalone && term.after < last);
    let is_verified = leader[in_leader + 1..]
        .iter()
        .all(|term| term.kind != TermKind::Unverified);
    let Some(shared) = own_next
        .into_iter()
        .chain(next)
        .map(|term| term.after)
        .min()
        .filter(|shared| *shared < last)
    else {
        return if is_verified {
            Tail::Expendable
        } else {
            Tail::Unknown
        };
    };
    match next {
        Some(next)
            if next.kind == TermKind::Unverified
                && standalone.is_none()
                && last.epoch() < next.epoch =>
        {
            Tail::Unknown
        }
        Some(next)
            if standalone.is_none()
                && last.epoch() < next.epoch
                && next.kind != TermKind::Standalone =>
        {
            if is_abandoned(&own[in_own + 1..], &leader[in_leader + 1..]) {
                Tail::Expendable
            } else {
                Tail::After(shared)
            }
        }
        _ => Tail::Conflicting(shared),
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
