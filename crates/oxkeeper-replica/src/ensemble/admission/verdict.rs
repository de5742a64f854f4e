//! The rule that decides which history wins: one function of the statuses of the voters that are
//! present. Members with the same evidence therefore agree. `docs/ZAB.md` gives the argument.

use super::lineage::{
    Relation, ends_standalone, faces_standalone, leads, rank, relation, shared_until,
};
use oxkeeper_types::history::MemberStatus;
use oxkeeper_types::{Epoch, ServerId, Zxid};
use oxkeeper_zab::Participation;
use std::collections::{BTreeMap, BTreeSet};

pub(super) type Servers = BTreeSet<ServerId>;

/// What one member knows of the voters, itself included.
pub(super) struct Evidence<'a> {
    pub voters: &'a Servers,
    pub is_quorum: &'a dyn Fn(&Servers) -> bool,
    pub statuses: BTreeMap<ServerId, &'a MemberStatus>,
    /// ZooKeeper and release 0.1.0 report no status. This is the highest epoch that their votes
    /// allow.
    pub opaque: BTreeMap<ServerId, Epoch>,
}

impl Evidence<'_> {
    pub(crate) fn present(&self) -> Servers {
        self.statuses
            .keys()
            .chain(self.opaque.keys())
            .copied()
            .collect()
    }
}

/// The default leaves the election to Zab.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Verdict {
    /// The voters that are not candidates.
    restricted: BTreeMap<ServerId, Participation>,
    /// The voters that may have acknowledged more than they hold.
    pub doubtful: Servers,
    /// A voter whose rolled-back files win. The others wait while it restarts with them.
    pub resumes: Option<ServerId>,
    /// The winner may lack committed transactions.
    pub may_lose: bool,
    /// Several histories could win, so the operator must choose.
    pub is_fork: bool,
}

impl Verdict {
    pub(crate) fn part(&self, server: ServerId) -> Participation {
        self.restricted.get(&server).copied().unwrap_or_default()
    }
}

pub(super) fn judge(evidence: &Evidence) -> Verdict {
    let present = evidence.present();
    let doubtful: Servers = present
        .iter()
        .copied()
        .filter(|id| is_doubtful(evidence, *id))
        .collect();
    let histories = Comparison::new(evidence, &doubtful);
    let trusted = &present - &doubtful;
    let is_quorum = evidence.is_quorum;
    // Corrupt files may hold anything, so their member counts as absent.
    let readable = &present
        - &histories.those(|status| status.is_degraded && status.last_logged == Zxid::NONE);
    let may_lose = |winner| is_quorum(&(evidence.voters - &histories.supporters(winner, &trusted)));

    let is_serving = is_quorum(&histories.those(|status| status.is_serving));
    let chosen = histories.those(|status| {
        status.is_chosen && !status.is_degraded && !is_serving && is_quorum(&present)
    });
    let has_quorum = |winner, pool| is_quorum(&histories.supporters(winner, pool));
    let by_trusted = histories.among(&trusted, |winner| has_quorum(winner, &trusted));
    let by_all = histories.among(&readable, |winner| {
        has_quorum(winner, &readable) && (readable == *evidence.voters || !may_lose(winner))
    });
    let (contenders, pool) = match () {
        () if !chosen.is_empty() => (&chosen, &present),
        () if !by_trusted.is_empty() => (&by_trusted, &trusted),
        () => (&by_all, &readable),
    };

    let mut verdict = Verdict {
        doubtful,
        ..Verdict::default()
    };
    let winner = histories.best(contenders, pool);
    verdict.is_fork = winner.is_none() && !contenders.is_empty();
    verdict.resumes = winner.filter(|winner| evidence.statuses[winner].is_degraded);
    let Some(winner) = winner.filter(|_| verdict.resumes.is_none()) else {
        let may_vote = contenders.is_empty() && histories.are_shared(&trusted);
        let waiting = if may_vote {
            &verdict.doubtful
        } else {
            &present
        };
        verdict.restricted = waiting
            .iter()
            .map(|id| (*id, Participation::Abstainer))
            .collect();
        return verdict;
    };
    let voting = if chosen.is_empty() {
        histories.supporters(winner, pool)
    } else {
        present.clone()
    };
    let is_behind = |id: &ServerId| {
        histories
            .relations(winner, *id)
            .any(|relation| relation != Relation::Shared)
    };
    // Otherwise any of them may lead, since Zab's own order is right.
    let must_win =
        !voting.is_subset(&trusted) || !chosen.is_empty() || voting.iter().any(is_behind);
    let is_equal = |id| {
        let has_same_data = trusted.contains(&id) && histories.supporters(id, pool) == voting;
        id == winner || (chosen.is_empty() && (has_same_data || evidence.opaque.contains_key(&id)))
    };
    for &id in &present {
        if !voting.contains(&id) {
            verdict.restricted.insert(id, Participation::Abstainer);
        } else if must_win && !is_equal(id) {
            verdict.restricted.insert(id, Participation::Supporter);
        }
    }
    verdict.may_lose = !chosen.is_empty() || (by_trusted.is_empty() && may_lose(winner));
    verdict
}

/// Whether a voter no longer has the files with which the others knew it.
fn is_doubtful(evidence: &Evidence, id: ServerId) -> bool {
    let others = || {
        evidence
            .statuses
            .iter()
            .filter(move |(other, _)| **other != id)
            .map(|(_, status)| status)
    };
    let witnesses = || others().filter(|witness| !witness.is_empty && !witness.is_degraded);
    let remembered = |witness: &MemberStatus| witness.directories.get(&id).copied();
    let Some(member) = evidence.statuses.get(&id) else {
        // It has gone back to ZooKeeper, and would win with an epoch that no witness has been in.
        let is_unexplained =
            witnesses().all(|witness| witness.current_epoch < evidence.opaque[&id]);
        return is_unexplained
            && witnesses().any(|witness| remembered(witness).is_some_and(|known| known != 0));
    };
    let is_replaced = |witness: &&MemberStatus| {
        // 0 stands for ZooKeeper, whose data Oxkeeper takes over.
        let has_changed = remembered(witness)
            .is_some_and(|known| known != member.directory && (known != 0 || member.is_empty));
        has_changed
            && match relation(witness, member) {
                Relation::Shared => !member.is_trusted,
                Relation::Ahead => !member.is_trusted || member.is_empty,
                Relation::Behind | Relation::Forked => false,
            }
    };
    member.is_degraded || member.is_doubtful || witnesses().any(is_replaced)
}

/// Each status as it was reported, and with what the others add to it: a transaction that a quorum
/// holds is committed.
///
/// A member gives up its history only if both agree, because its leader's handshake shows it only
/// the former.
struct Comparison<'a> {
    statuses: BTreeMap<ServerId, &'a MemberStatus>,
    completed: BTreeMap<ServerId, MemberStatus>,
}

impl<'a> Comparison<'a> {
    fn new(evidence: &Evidence<'a>, doubtful: &Servers) -> Comparison<'a> {
        let Evidence {
            voters,
            is_quorum,
            statuses,
            ..
        } = evidence;
        // No quorum took part in a standalone run, so the tail that it overlaps may have been on
        // any voter that is absent or replaced.
        let complete = |member: &MemberStatus| {
            let any_standalone = statuses
                .values()
                .any(|other| faces_standalone(member, other));
            let held = |id: &ServerId| {
                let shown = statuses
                    .get(id)
                    .and_then(|holder| shared_until(member, holder));
                let may_hold = (shown.is_none() || doubtful.contains(id))
                    && any_standalone
                    && !ends_standalone(member);
                if may_hold {
                    shared_until(member, member)
                } else {
                    shown
                }
            };
            let held: Vec<(ServerId, Zxid)> = voters
                .iter()
                .filter_map(|id| Some((*id, held(id)?)))
                .collect();
            let holders = |zxid| {
                held.iter()
                    .filter(|(_, until)| *until >= zxid)
                    .map(|(id, _)| *id)
                    .collect()
            };
            let on_quorum = held
                .iter()
                .map(|(_, until)| *until)
                .filter(|zxid| is_quorum(&holders(*zxid)));
            let mut completed = member.clone();
            completed.committed = on_quorum.fold(member.committed, Zxid::max);
            completed
        };
        Comparison {
            statuses: statuses.iter().map(|(id, status)| (*id, *status)).collect(),
            completed: statuses
                .iter()
                .map(|(id, status)| (*id, complete(status)))
                .collect(),
        }
    }

    fn those(&self, test: impl Fn(&MemberStatus) -> bool) -> Servers {
        self.statuses
            .iter()
            .filter(|(_, status)| test(status))
            .map(|(id, _)| *id)
            .collect()
    }

    fn among(&self, pool: &Servers, test: impl Fn(ServerId) -> bool) -> Servers {
        pool.iter()
            .copied()
            .filter(|id| self.statuses.contains_key(id) && test(*id))
            .collect()
    }

    /// Nothing if one of the two reports no status.
    fn pairs(
        &self,
        a: ServerId,
        b: ServerId,
    ) -> impl Iterator<Item = (&MemberStatus, &MemberStatus)> {
        let reported = self
            .statuses
            .get(&a)
            .copied()
            .zip(self.statuses.get(&b).copied());
        reported
            .into_iter()
            .chain(self.completed.get(&a).zip(self.completed.get(&b)))
    }

    fn relations(&self, a: ServerId, b: ServerId) -> impl Iterator<Item = Relation> {
        self.pairs(a, b).map(|(a, b)| relation(a, b))
    }

    fn leads(&self, a: ServerId, b: ServerId) -> bool {
        self.pairs(a, b).all(|(a, b)| leads(a, b))
    }

    fn supporters(&self, winner: ServerId, pool: &Servers) -> Servers {
        pool.iter()
            .copied()
            .filter(|id| self.leads(winner, *id))
            .collect()
    }

    fn are_shared(&self, servers: &Servers) -> bool {
        servers.iter().all(|a| {
            servers
                .range(a..)
                .skip(1)
                .all(|b| self.relations(*a, *b).all(|r| r == Relation::Shared))
        })
    }

    /// The longest history, unless it has forked from a supporter of another. Then only a side that
    /// has been serving wins.
    fn best(&self, contenders: &Servers, pool: &Servers) -> Option<ServerId> {
        let merit = |id: &ServerId| {
            (
                self.supporters(*id, pool).len(),
                rank(self.statuses[id]),
                self.statuses[id].is_trusted,
            )
        };
        let is_undisputed = |best: ServerId, side: &Servers| {
            let are_forked = |a, b| {
                self.relations(a, b)
                    .any(|relation| relation == Relation::Forked)
            };
            let mut others = side
                .iter()
                .flat_map(|contender| self.supporters(*contender, pool));
            // A copy without hidden files can seem to contain both sides of a fork, which no
            // history does.
            let own = self.supporters(best, pool);
            let spans_fork = own.iter().any(|a| own.iter().any(|b| are_forked(*a, *b)));
            !others.any(|other| are_forked(best, other))
                && (self.statuses[&best].is_trusted || !spans_fork)
        };
        let serving = contenders & &self.those(|status| status.has_served);
        let mut sides = [contenders, &serving].into_iter();
        sides.find_map(|side| {
            side.iter()
                .copied()
                .max_by_key(merit)
                .filter(|best| is_undisputed(*best, side))
        })
    }
}
