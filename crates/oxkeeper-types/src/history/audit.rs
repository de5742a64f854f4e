//! Compares the digests of the voters, to find out which of them has diverged.

use super::{MemberStatus, Position};
use crate::{ServerId, Zxid};
use std::collections::{BTreeMap, BTreeSet};

/// The result of comparing digests with the voters.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Audit {
    /// A quorum agrees with this server, or nothing shows that it is wrong.
    Passed,
    /// A voter has not reported a comparable position yet.
    Pending,
    /// A quorum agrees on another digest.
    Outvoted,
    /// No quorum agrees on any digest, and the leader's differs.
    DiffersFromLeader,
}

/// The evidence for an [`audit`].
pub struct Digests<'a> {
    pub me: ServerId,
    /// This server's recent positions, oldest first.
    pub own: &'a [Position],
    /// The reachable voters that report digests, with their response if it has arrived.
    pub reports: BTreeMap<ServerId, Option<&'a MemberStatus>>,
    /// The reachable voters that do not: ZooKeeper, older releases, `digest.enabled=false`.
    pub silent: BTreeSet<ServerId>,
    /// Set on a learner.
    pub leader: Option<ServerId>,
    /// The digest in a transaction differed from the tree's.
    pub has_mismatch: bool,
}

/// Only a quorum without this server can take its vote away, so a false alarm cannot take down a
/// majority.
pub fn audit(digests: &Digests, is_quorum: impl Fn(&BTreeSet<ServerId>) -> bool) -> Audit {
    let Digests {
        me,
        own,
        reports,
        silent,
        leader,
        has_mismatch,
    } = digests;
    let compared_with = |positions: &[Position], wanted: bool| -> BTreeSet<ServerId> {
        let is_wanted = |report: &MemberStatus| agrees(positions, report) == Some(wanted);
        reports
            .iter()
            .filter(|(_, report)| report.is_some_and(is_wanted))
            .map(|(id, _)| *id)
            .collect()
    };

    let mut allies = compared_with(own, true);
    let dissenters = compared_with(own, false);

    // Dissenters may also differ from each other, so each side is counted on its own.
    let side_of = |id: &ServerId| {
        reports[id].map(|report| &compared_with(&positions(report), true) & &dissenters)
    };
    if dissenters
        .iter()
        .filter_map(side_of)
        .any(|side| is_quorum(&side))
    {
        return Audit::Outvoted;
    }

    let is_alone = allies.is_empty();
    let is_complete = allies.len() + dissenters.len() == reports.len();
    allies.insert(*me);

    if is_quorum(&allies) {
        return Audit::Passed;
    }
    if !is_complete {
        return Audit::Pending;
    }

    // No digest has a quorum, so the leader's decides.
    let Some(leader) = leader else {
        return Audit::Passed;
    };
    if dissenters.contains(leader) {
        return Audit::DiffersFromLeader;
    }

    // A silent leader's digest shows only in its transactions. ZooKeeper sometimes puts a wrong one
    // there, but then all its followers agree with each other.
    let is_lone_mismatch = silent.contains(leader) && *has_mismatch && is_alone;
    if is_lone_mismatch && is_quorum(&(silent | &dissenters)) {
        Audit::DiffersFromLeader
    } else {
        Audit::Passed
    }
}

/// A member's checkpoints and current position, oldest first.
pub fn positions(status: &MemberStatus) -> Vec<Position> {
    status
        .checkpoints
        .iter()
        .copied()
        .chain([status.position])
        .collect()
}

/// Compares the digests at the newest zxid that both have. `None` if there is none.
pub fn agrees(own: &[Position], peer: &MemberStatus) -> Option<bool> {
    let comparable = |position: &Position| position.digest != 0 && position.zxid >= Zxid::ZERO;
    positions(peer)
        .into_iter()
        .rev()
        .filter(comparable)
        .find_map(|theirs| {
            own.iter()
                .rfind(|own| own.zxid == theirs.zxid && comparable(own))
                .map(|own| own.digest == theirs.digest)
        })
}
