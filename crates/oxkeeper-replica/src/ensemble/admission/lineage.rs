//! Compares the histories of two members. As long as no operator touches their files, every pair is
//! [`Relation::Shared`].

use oxkeeper_types::history::tail::last_common;
use oxkeeper_types::history::{MemberStatus, Term, TermKind};
use oxkeeper_types::{Epoch, Zxid};
use std::cmp::Ordering;

/// How one history relates to another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Relation {
    /// Zab's order of epochs and zxids decides.
    Shared,
    /// It wins whatever that order says, because the other has no change to lose.
    Ahead,
    Behind,
    /// Each has committed changes that the other lacks.
    Forked,
}

/// What is known to be committed in one history after it has parted from another, by increasing
/// worth.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Surplus {
    /// At most a tail whose fate is unknown, as after any failover.
    None,
    /// Transactions that changed no node.
    Sessions,
    /// The same, known to a running server or held by a quorum, so their clients may still be
    /// there. Or a tail that may be more.
    LiveSessions,
    Changes,
}

/// One side of two histories that have a term in common.
struct Branch<'a> {
    member: &'a MemberStatus,
    /// The terms that the other side lacks.
    terms: &'a [Term],
    /// The last transaction that both have.
    shared: Zxid,
    /// One of the two has a term of its own. Otherwise one is a prefix of the other.
    has_parted: bool,
    /// The other side has run standalone since, and this side's tail may still be committed. See
    /// [`faces_standalone`].
    faces_standalone: bool,
}

impl<'a> Branch<'a> {
    fn of(member: &'a MemberStatus, other: &MemberStatus) -> Option<Branch<'a>> {
        let (own, theirs) = last_common(&member.terms, &other.terms)?;
        let terms = &member.terms[own + 1..];
        let others = &other.terms[theirs + 1..];
        let end =
            |terms: &[Term], last: Zxid| terms.first().map_or(last, |term| term.after.min(last));
        let shared = end(terms, member.last_logged).min(end(others, other.last_logged));

        let is_standalone = |term: &Term| term.kind == TermKind::Standalone;
        let is_superseded = |term: &Term| terms.last().is_some_and(|own| own.epoch > term.epoch);
        let faces_standalone = others.iter().any(is_standalone)
            && others
                .iter()
                .all(|term| is_standalone(term) || is_superseded(term));

        Some(Branch {
            member,
            terms,
            shared,
            has_parted: !terms.is_empty() || !others.is_empty(),
            faces_standalone,
        })
    }

    /// The kinds of its own terms that hold a transaction. Only an established leader or a
    /// standalone server writes one.
    fn writers(&self) -> impl Iterator<Item = TermKind> {
        let ends = self
            .terms
            .iter()
            .skip(1)
            .map(|term| term.after)
            .chain([self.member.last_logged]);
        // A learner logs a leader's transactions before it stores that leader's term.
        let has_writes = |(term, end): &(&Term, Zxid)| {
            *end > term.after && (term.kind == TermKind::Standalone || end.epoch() == term.epoch)
        };
        self.terms
            .iter()
            .zip(ends)
            .filter(has_writes)
            .map(|(term, _)| term.kind)
    }

    fn is_committed(&self) -> bool {
        self.has_parted && self.member.committed > self.shared
    }

    fn surplus(&self) -> Surplus {
        match (self.is_committed(), self.writers().next().is_some()) {
            (false, false) if self.faces_standalone && self.member.last_logged > self.shared => {
                Surplus::LiveSessions
            }
            (false, false) => Surplus::None,
            _ if self.member.last_change > self.shared => Surplus::Changes,
            (true, _) => Surplus::LiveSessions,
            (false, true) => Surplus::Sessions,
        }
    }
}

/// A member's place in Zab's order. Files that were rolled back or copied prove no epoch beyond
/// their last transaction.
pub(super) fn rank(member: &MemberStatus) -> (Epoch, Zxid, bool) {
    let epoch = if member.is_degraded || member.is_doubtful {
        member.last_logged.epoch()
    } else {
        member.current_epoch
    };
    (epoch, member.last_logged, !member.is_degraded)
}

/// Whether the member's last run was as a standalone server.
pub(super) fn ends_standalone(member: &MemberStatus) -> bool {
    member
        .terms
        .last()
        .is_some_and(|term| term.kind == TermKind::Standalone)
}

/// Whether `other` has run standalone, and nothing since shows that the tail of `member` was
/// abandoned.
///
/// Only an election shows that, and only until `member` enters a later epoch, whose leader commits
/// the tail.
pub(super) fn faces_standalone(member: &MemberStatus, other: &MemberStatus) -> bool {
    ends_standalone(other)
        || Branch::of(member, other).is_some_and(|branch| branch.faces_standalone)
}

/// How `a` relates to `b`. Swapping them swaps [`Relation::Ahead`] and [`Relation::Behind`].
pub(super) fn relation(a: &MemberStatus, b: &MemberStatus) -> Relation {
    if a.is_degraded || b.is_degraded {
        return if is_other_cluster(a, b) {
            Relation::Forked
        } else {
            Relation::Shared
        };
    }
    // Two transactions under one zxid.
    if a.oldest_node
        .zip(b.oldest_node)
        .is_some_and(|(a, b)| a.0 == b.0 && a.1 != b.1)
    {
        return Relation::Forked;
    }
    let Some((of_a, of_b)) = Branch::of(a, b).zip(Branch::of(b, a)) else {
        return without_common_term(a, b);
    };
    let of_a = of_a.surplus();
    let of_b = of_b.surplus();
    let order = (of_a, rank(a)).cmp(&(of_b, rank(b)));
    match of_a.min(of_b) {
        Surplus::Changes => Relation::Forked,
        Surplus::None if order == rank(a).cmp(&rank(b)) => Relation::Shared,
        _ => decided_by(
            order.then(
                a.terms
                    .last()
                    .map(|term| term.token)
                    .cmp(&b.terms.last().map(|term| term.token)),
            ),
        ),
    }
}

fn decided_by(order: Ordering) -> Relation {
    match order {
        Ordering::Greater => Relation::Ahead,
        Ordering::Less => Relation::Behind,
        Ordering::Equal => Relation::Shared,
    }
}

/// One of them is new, restored or foreign, has run ZooKeeper, has lost its hidden files, or is
/// many terms behind.
fn without_common_term(a: &MemberStatus, b: &MemberStatus) -> Relation {
    let either = |test: fn(&MemberStatus, &MemberStatus) -> bool| test(a, b) || test(b, a);
    let id = |member: &MemberStatus| member.identity.map(|identity| identity.id);
    let has_same_id = id(a).is_some() && id(a) == id(b);
    if either(|blank, _| blank.last_logged <= Zxid::ZERO && blank.current_epoch == Epoch(0)) {
        return Relation::Shared;
    }
    if either(|restored, other| is_restore_of(restored, other) && !other.is_empty) {
        return Relation::Forked;
    }
    if a.is_empty != b.is_empty && !has_same_id {
        return if either(may_have_dropped) {
            Relation::Shared
        } else {
            decided_by(b.is_empty.cmp(&a.is_empty))
        };
    }
    let (Some(of_a), Some(of_b)) = (a.confirmed(), b.confirmed()) else {
        let is_stranger = |ahead: &MemberStatus, known: &MemberStatus| {
            // An empty learner logs its leader's history before it applies it.
            let is_catching_up =
                ahead.oldest_node.is_none() && ahead.position.zxid < ahead.last_logged;
            let has_other_nodes = ahead.oldest_node != known.oldest_node && !is_catching_up;
            known.confirmed().is_some() && rank(ahead) >= rank(known) && has_other_nodes
        };
        return if either(is_stranger) {
            Relation::Forked
        } else {
            Relation::Shared
        };
    };
    // Two copies of one tree get different identities if each is started by itself.
    let is_same =
        |digest: u64, member: &MemberStatus| digest != 0 && digest == member.position.digest;
    match () {
        () if has_same_id => Relation::Shared,
        () if a.is_empty || is_same(a.position.digest, b) => {
            decided_by((rank(a), of_a.id).cmp(&(rank(b), of_b.id)))
        }
        () if of_a.id.generation.max(of_b.id.generation) > 0 => Relation::Forked,
        () => match (
            is_same(of_a.origin.digest, b),
            is_same(of_b.origin.digest, a),
        ) {
            (false, false) => Relation::Forked,
            (extends_b, extends_a) => decided_by(extends_b.cmp(&extends_a)),
        },
    }
}

/// Whether `empty` may continue the history of `other` without its nodes, which were never
/// committed. ZooKeeper leaves no terms that would show it. An ensemble that Oxkeeper has started
/// on empty volumes has its origin in epoch 0.
fn may_have_dropped(empty: &MemberStatus, other: &MemberStatus) -> bool {
    let began_in_zookeeper = empty
        .identity
        .is_none_or(|identity| identity.origin.zxid.epoch() > Epoch(0));
    // A later leader writes only after it has committed the history that it found.
    let is_committed = |(created, _): (Zxid, i64)| {
        created <= other.committed || created.epoch() < other.last_logged.epoch()
    };
    let is_tail = other.identity.is_none() && !other.oldest_node.is_some_and(is_committed);
    empty.is_empty && began_in_zookeeper && is_tail && empty.current_epoch > other.current_epoch
}

pub(super) fn is_other_cluster(a: &MemberStatus, b: &MemberStatus) -> bool {
    let differs = a
        .confirmed()
        .zip(b.confirmed())
        .is_some_and(|(a, b)| a.id.cluster != b.id.cluster);
    differs && !a.is_empty && !b.is_empty
}

fn is_restore_of(restored: &MemberStatus, other: &MemberStatus) -> bool {
    restored
        .confirmed()
        .is_some_and(|new| match other.confirmed() {
            Some(old) => new.id.descends_from(old.id),
            None => new.id.generation > 0 && other.last_logged < new.origin.zxid,
        })
}

/// Whether `follower` loses nothing that is known to be committed if `leader` leads.
pub(super) fn leads(leader: &MemberStatus, follower: &MemberStatus) -> bool {
    match relation(leader, follower) {
        Relation::Shared => rank(leader) >= rank(follower),
        relation => relation == Relation::Ahead,
    }
}

/// Whether `member` joins the quorum with which `serving` serves. It does unless another quorum has
/// committed more in it.
pub(super) fn may_join(member: &MemberStatus, serving: &MemberStatus) -> bool {
    match (Branch::of(member, serving), relation(serving, member)) {
        (Some(branch), _) => {
            let is_standalone =
                !branch.is_committed() && branch.writers().all(|kind| kind == TermKind::Standalone);
            branch.surplus() < Surplus::Changes || is_standalone
        }
        (None, Relation::Shared) => {
            member.is_degraded || member.current_epoch <= serving.current_epoch
        }
        (None, relation) => relation == Relation::Ahead || is_restore_of(serving, member),
    }
}

/// The last transaction of `member` that `holder` provably has too.
pub(super) fn shared_until(member: &MemberStatus, holder: &MemberStatus) -> Option<Zxid> {
    // The terms of a learner that was interrupted do not describe the end of its log.
    let is_described = |status: &MemberStatus| {
        status
            .terms
            .last()
            .is_some_and(|t| t.epoch >= status.last_logged.epoch())
    };
    Branch::of(member, holder)
        .filter(|_| is_described(member) && is_described(holder))
        .map(|branch| branch.shared)
}
