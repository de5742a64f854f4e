//! The pairwise rules of release 0.1.1. `oxkeeper_replica::admission` has replaced them, and no
//! server calls them.

pub use crate::recovery::rollback::DataState;
pub use oxkeeper_tree::content_proof::{is_pristine, oldest_node, unproven_after};
pub use oxkeeper_types::history::audit::{Audit, Digests, agrees, audit, positions};
pub use oxkeeper_types::history::tail::{Tail, tail};

use oxkeeper_types::history::tail::last_common;
use oxkeeper_types::history::{Identity, MemberStatus, Term, TermKind};
use oxkeeper_types::{Epoch, ServerId, Zxid};
use std::collections::{BTreeMap, BTreeSet};

/// How a peer's history relates to this server's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Relation {
    /// The same, or nothing shows otherwise.
    Same,
    /// The peer's history was started from this one.
    Descendant,
    Ancestor,
    Foreign,
}

/// Both servers reach the same result from their own side.
pub fn relation(me: &MemberStatus, peer: &MemberStatus) -> Relation {
    if is_foreign(me, peer) || is_foreign(peer, me) {
        return Relation::Foreign;
    }

    match (precedes(me, peer), precedes(peer, me)) {
        (true, false) => Relation::Descendant,
        (false, true) => Relation::Ancestor,
        _ => Relation::Same,
    }
}

fn holds(member: &MemberStatus, identity: Identity) -> bool {
    member.identity.is_some_and(|own| own.id == identity.id)
}

/// Whether `later` holds a history that `earlier` should adopt, and that `earlier` must not
/// overwrite.
fn precedes(earlier: &MemberStatus, later: &MemberStatus) -> bool {
    match (earlier.confirmed(), later.confirmed()) {
        // An ensemble that started empty may have run up a higher epoch.
        (Some(own), _) if earlier.is_empty => !later.is_empty && !holds(later, own),
        (_, Some(theirs)) if holds(earlier, theirs) || earlier.is_empty => false,
        (Some(own), Some(theirs)) => {
            theirs.id.descends_from(own.id) || theirs.origin.matches(earlier.position)
        }
        (None, Some(theirs)) => {
            theirs.id.generation > 0 && earlier.position.zxid < theirs.origin.zxid
        }
        (_, None) => false,
    }
}

fn is_foreign(a: &MemberStatus, b: &MemberStatus) -> bool {
    let Some(identity) = a.confirmed() else {
        return false;
    };
    if a.is_empty || b.is_empty || precedes(a, b) || precedes(b, a) {
        return false;
    }

    if holds(b, identity) {
        return lacks_commits(b, a);
    }

    // A history that began empty has given its identity to every member, unless that ran ZooKeeper
    // or lost the file.
    let began_empty = identity.origin.zxid <= Zxid::ZERO;
    let is_stranger = b.identity.is_some() || a.remembered.is_none();
    let is_copy = a.position.matches(b.position)
        || (a.oldest_node.is_some() && a.oldest_node == b.oldest_node);
    b.confirmed().is_some() || (began_empty && is_stranger && !is_copy)
}

/// Whether an established leader in the history of `b` lacked transactions that `a` knows to be
/// committed.
fn lacks_commits(b: &MemberStatus, a: &MemberStatus) -> bool {
    let Some((in_a, in_b)) = last_common(&a.terms, &b.terms) else {
        return false;
    };
    let Some(fork) = b.terms.get(in_b + 1) else {
        return false;
    };

    has_writes_from(b, in_b + 1) && (has_writes_from(a, in_a + 1) || a.committed > fork.after)
}

/// Whether an ensemble term from index `from` on holds a transaction, which only an established
/// leader proposes.
fn has_writes_from(member: &MemberStatus, from: usize) -> bool {
    let ends = member
        .terms
        .iter()
        .skip(from + 1)
        .map(|term| term.after)
        .chain([member.position.zxid]);
    let has_writes =
        |(term, end): (&Term, Zxid)| term.kind != TermKind::Standalone && end.epoch() == term.epoch;
    member.terms.iter().skip(from).zip(ends).any(has_writes)
}

/// Why a member of the same history must not be counted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Distrust {
    /// It is empty, and may have acknowledged writes in the directory that it had before.
    Emptied,
    /// It has data of unknown origin instead of its previous directory.
    Unknown,
    /// It took writes as a standalone server while the ensemble used the same zxids.
    Standalone,
}

/// Why `witness` must not count `member`, if there is a reason.
pub fn distrust(member: &MemberStatus, witness: &MemberStatus) -> Option<Distrust> {
    if member.is_degraded
        || witness.is_degraded
        || witness.is_empty
        || member.position.matches(witness.position)
    {
        return None;
    }

    if let Some(run) = member
        .terms
        .last()
        .filter(|term| term.kind == TermKind::Standalone)
    {
        let last_writer = witness
            .terms
            .iter()
            .rfind(|term| term.after < witness.position.zxid);
        // No ensemble writes in epoch 0.
        let conflicts = witness.position.zxid > run.after
            && witness.position.zxid.epoch() > Epoch(0)
            && last_writer.is_none_or(|term| term.kind != TermKind::Standalone)
            && witness.terms.iter().all(|term| term.token != run.token);
        return conflicts.then_some(Distrust::Standalone);
    }

    if member.is_trusted {
        return None;
    }

    let previous = witness
        .remembered
        .filter(|directory| *directory != member.directory);
    if member.is_empty {
        // A member that every quorum needs has acknowledged nothing that the others lack.
        return previous.and(member.can_abstain.then_some(Distrust::Emptied));
    }

    // Even if its previous directory is not known, it must not win an election with other nodes.
    let has_other_nodes = is_ahead(member, witness) && member.oldest_node != witness.oldest_node;
    let is_suspect = previous.is_some_and(|directory| directory != 0) || has_other_nodes;
    (is_suspect && lacks_identity(member, witness)).then_some(Distrust::Unknown)
}

/// Remembered as the directory of a member that has none, once it has shown an epoch that this
/// ensemble never had.
pub const STRAY_DIRECTORY: u64 = u64::MAX;

/// Whether `witness` must ignore the vote of a member that runs ZooKeeper or an older release and
/// is in `epoch`.
///
/// It would win the election, and nothing shows where its data comes from. A member that `witness`
/// has already met without a status is taken to have been in the elections that `witness` missed.
pub fn is_unexplained(epoch: Epoch, witness: &MemberStatus) -> bool {
    let has_changed = witness.remembered.is_some_and(|directory| directory != 0);
    let has_history = witness.confirmed().is_some() && !witness.is_empty && !witness.is_degraded;
    // A server that has just lost its quorum may not know of the next epoch yet.
    let is_beyond_quorum =
        witness.is_serving && epoch.0 > witness.current_epoch.0.saturating_add(1);
    has_history && epoch > witness.current_epoch && (has_changed || is_beyond_quorum)
}

/// Whether `member` has the same state as `witness`, but may have acknowledged more in its previous
/// directory.
///
/// It counts once every voter has shown that it has no more, as when the survivor's files were
/// copied to the others.
pub fn is_copy_on_new_disk(member: &MemberStatus, witness: &MemberStatus) -> bool {
    let is_replaced = witness
        .remembered
        .is_some_and(|directory| directory != 0 && directory != member.directory);
    let is_copy = member.position.matches(witness.position)
        && !witness.is_empty
        && lacks_identity(member, witness);
    is_replaced && is_copy && !member.is_trusted && !member.is_degraded && !witness.is_degraded
}

/// Whether an election prefers `a` to `b`.
pub fn is_ahead(a: &MemberStatus, b: &MemberStatus) -> bool {
    (a.current_epoch, a.position.zxid) > (b.current_epoch, b.position.zxid)
}

fn lacks_identity(member: &MemberStatus, witness: &MemberStatus) -> bool {
    witness
        .confirmed()
        .is_some_and(|identity| member.confirmed().is_none() || !holds(member, identity))
}

/// Whether a majority of `new` voters can exist without a member of some majority of `old`, so that
/// both could commit.
pub fn is_override(old: &BTreeSet<ServerId>, new: &BTreeSet<ServerId>) -> bool {
    let majority = |voters: &BTreeSet<ServerId>| voters.len() / 2 + 1;
    let needed_from_old = majority(new).saturating_sub(new.difference(old).count());
    !old.is_empty() && old.len() >= needed_from_old + majority(old)
}

/// Whether `me` may vote again with its rolled-back files. `voters` must hold the state of every
/// voter.
///
/// Only just enough members resume to form a quorum, newest data first. That quorum needs all of
/// them, so it elects a leader with the newest data that is left. The other members are repaired
/// from that leader.
pub fn should_resume(
    me: ServerId,
    voters: &BTreeMap<ServerId, DataState>,
    is_quorum: impl Fn(&BTreeSet<ServerId>) -> bool,
) -> bool {
    let mut voting = BTreeSet::new();
    let mut candidates = BTreeSet::new();
    for (id, state) in voters {
        match state {
            DataState::NotRolledBack => return false,
            DataState::RolledBack(last) => candidates.insert((*last, *id)),
            DataState::Resumed => voting.insert(*id),
        };
    }

    while !is_quorum(&voting) {
        let Some((_, id)) = candidates.pop_last() else {
            return false;
        };
        voting.insert(id);
    }
    voting.contains(&me)
}
