//! The rule that decides which history wins: one function of the statuses of the voters that are
//! present. Members with the same evidence therefore agree. `docs/internals/ZAB.md` gives the
//! argument.
//!
//! - A voter is *doubtful* if it may have acknowledged more than it holds, and otherwise *intact*.
//! - A voter *supports* a history if its own is behind it, or is shared with it and no later in
//!   Zab's order. A voter that reports no status supports every history.
//! - A *pool* is the set of voters whose support counts in one case of the rule, and a *contender*
//!   is a voter whose history qualifies in that case.

use super::lineage::{Relation, ends_standalone, is_bypassed, leads, rank, relation, shared_until};
use oxkeeper_types::history::MemberStatus;
use oxkeeper_types::{Epoch, ServerId, Zxid};
use oxkeeper_zab::Participation;
use std::collections::{BTreeMap, BTreeSet};

pub(super) type Servers = BTreeSet<ServerId>;

/// Remembered as the directory of a member that runs ZooKeeper or release 0.1.0, and reports none.
pub const OPAQUE_DIRECTORY: u64 = 0;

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
    /// The voters that are connected, with or without a status.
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
    caveat: Option<Caveat>,
}

/// Why an election needs more than the voters' participation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Caveat {
    /// The winner may lack committed transactions, and must report that.
    PossibleLoss,
    /// This voter's rolled-back files win. The others wait while it restarts with them.
    Resumes(ServerId),
    /// Several histories could win, so the operator must choose.
    Fork,
}

impl Verdict {
    pub(crate) fn part(&self, server: ServerId) -> Participation {
        self.restricted.get(&server).copied().unwrap_or_default()
    }

    /// Whether the winner may lack committed transactions.
    pub(crate) fn may_lose(&self) -> bool {
        self.caveat == Some(Caveat::PossibleLoss)
    }

    /// The voter that must restart with its rolled-back files.
    pub(crate) fn resumes(&self) -> Option<ServerId> {
        match self.caveat {
            Some(Caveat::Resumes(server)) => Some(server),
            _ => None,
        }
    }

    pub(crate) fn is_fork(&self) -> bool {
        self.caveat == Some(Caveat::Fork)
    }
}

/// Decides which voters may lead, which only vote, and which abstain. The first case that applies
/// decides.
pub(super) fn judge(evidence: &Evidence) -> Verdict {
    let election = Election::new(evidence);

    if let Some(verdict) = election.chosen_by_operator() {
        return verdict;
    }

    if let Some(verdict) = election.backed_by_intact_quorum() {
        return verdict;
    }

    if let Some(verdict) = election.backed_with_doubtful_voters() {
        return verdict;
    }

    election.wait_for_more_voters()
}

/// The evidence, and what every case of the rule derives from it.
struct Election<'a> {
    evidence: &'a Evidence<'a>,
    histories: Comparison<'a>,
    /// Each of these is either doubtful or intact.
    present: Servers,
    doubtful: Servers,
    intact: Servers,
}

impl<'a> Election<'a> {
    fn new(evidence: &'a Evidence<'a>) -> Election<'a> {
        let present = evidence.present();
        let (doubtful, intact) = present.iter().partition(|id| is_doubtful(evidence, **id));

        Election {
            evidence,
            histories: Comparison::new(evidence, &doubtful),
            present,
            doubtful,
            intact,
        }
    }

    /// Case 1: the operator has chosen a history with `resolve --keep`. All voters support it,
    /// whatever they lose.
    fn chosen_by_operator(&self) -> Option<Verdict> {
        let chosen = self
            .histories
            .matching(|status| status.is_chosen && !status.is_degraded);
        if chosen.is_empty() || !self.is_quorum(&self.present) {
            return None;
        }

        // A serving quorum is never deposed.
        let serving = self.histories.matching(|status| status.is_serving);
        if self.is_quorum(&serving) {
            return None;
        }

        let Some(winner) = self.histories.best(&chosen, &self.present) else {
            return Some(self.all_abstain(Caveat::Fork));
        };
        let others = self.present.iter().filter(|id| **id != winner);
        Some(self.restrict(others, Participation::Supporter, Some(Caveat::PossibleLoss)))
    }

    /// Case 2: a history has a quorum of intact supporters. They still have the files with which
    /// they acknowledged writes, so Zab's own argument applies. This is the ordinary election.
    fn backed_by_intact_quorum(&self) -> Option<Verdict> {
        let contenders = self.backed_by_quorum(&self.intact);
        if contenders.is_empty() {
            return None;
        }

        Some(match self.histories.best(&contenders, &self.intact) {
            Some(winner) => self.elect(winner, &self.intact, None),
            None => self.all_abstain(Caveat::Fork),
        })
    }

    /// Case 3: a history has a quorum only with doubtful voters, and no missing voter can hold
    /// more.
    ///
    /// For example, of three voters, B and C commit a write that A lacks. Then B's volume is
    /// emptied. A and B are a quorum, but would lose the write, so they wait for C. If C returns
    /// empty too, waiting cannot help any more: A wins, and reports a possible loss.
    fn backed_with_doubtful_voters(&self) -> Option<Verdict> {
        // Corrupt files may hold anything, so their member counts as missing.
        let readable = &self.present - &self.histories.matching(has_corrupt_files);
        let are_all_readable = readable == *self.evidence.voters;

        let mut contenders = self.backed_by_quorum(&readable);
        contenders.retain(|id| are_all_readable || !self.may_lack_commits(*id));
        if contenders.is_empty() {
            return None;
        }

        let Some(winner) = self.histories.best(&contenders, &readable) else {
            return Some(self.all_abstain(Caveat::Fork));
        };

        // Degraded but readable files were rolled back. They can win only in this case, because a
        // degraded voter is always doubtful.
        if self.evidence.statuses[&winner].is_degraded {
            return Some(self.all_abstain(Caveat::Resumes(winner)));
        }

        let caveat = self
            .may_lack_commits(winner)
            .then_some(Caveat::PossibleLoss);
        Some(self.elect(winner, &readable, caveat))
    }

    /// Case 4: no history qualifies. The doubtful voters abstain. So do the intact ones, unless
    /// they share one history, in which Zab's order is right.
    fn wait_for_more_voters(&self) -> Verdict {
        let waiting = if self.histories.are_shared(&self.intact) {
            &self.doubtful
        } else {
            &self.present
        };

        self.restrict(waiting, Participation::Abstainer, None)
    }

    /// The voters in `pool` that report a history which a quorum within `pool` supports.
    fn backed_by_quorum(&self, pool: &Servers) -> Servers {
        pool.iter()
            .copied()
            .filter(|id| self.evidence.statuses.contains_key(id))
            .filter(|id| self.is_quorum(&self.histories.supporters(*id, pool)))
            .collect()
    }

    /// Whether a quorum could have committed a write without any intact supporter of `contender`.
    /// Otherwise one of them has logged each committed write, and so has `contender`.
    ///
    /// For example, two of four voters are no quorum, but every quorum includes one of them.
    fn may_lack_commits(&self, contender: ServerId) -> bool {
        let supporters = self.histories.supporters(contender, &self.intact);
        self.is_quorum(&(self.evidence.voters - &supporters))
    }

    /// The verdict under which the supporters of `winner` in `pool` elect its history. All other
    /// voters abstain.
    fn elect(&self, winner: ServerId, pool: &Servers, caveat: Option<Caveat>) -> Verdict {
        let voting = self.histories.supporters(winner, pool);
        let abstaining = self.present.difference(&voting);
        let mut verdict = self.restrict(abstaining, Participation::Abstainer, caveat);

        // Among intact voters of one history, Zab's own order is right, so all stay candidates.
        let is_behind = |id: &ServerId| !self.histories.is_shared(winner, *id);
        if voting.is_subset(&self.intact) && !voting.iter().any(is_behind) {
            return verdict;
        }

        // Zab might prefer a history that has lost, for its later epoch.
        for &id in &voting {
            let is_as_good =
                self.intact.contains(&id) && self.histories.supporters(id, pool) == voting;
            let ignores_verdicts = self.evidence.opaque.contains_key(&id);
            let may_lead = id == winner || is_as_good || ignores_verdicts;
            if !may_lead {
                verdict.restricted.insert(id, Participation::Supporter);
            }
        }

        verdict
    }

    fn all_abstain(&self, caveat: Caveat) -> Verdict {
        self.restrict(&self.present, Participation::Abstainer, Some(caveat))
    }

    /// The verdict that gives `part` to `servers`. The other voters are candidates.
    fn restrict<'s>(
        &self,
        servers: impl IntoIterator<Item = &'s ServerId>,
        part: Participation,
        caveat: Option<Caveat>,
    ) -> Verdict {
        Verdict {
            restricted: servers.into_iter().map(|id| (*id, part)).collect(),
            doubtful: self.doubtful.clone(),
            caveat,
        }
    }

    fn is_quorum(&self, servers: &Servers) -> bool {
        (self.evidence.is_quorum)(servers)
    }
}

/// A degraded member whose files were only rolled back still reports their last zxid.
fn has_corrupt_files(status: &MemberStatus) -> bool {
    status.is_degraded && status.last_logged == Zxid::NONE
}

/// Whether a present voter no longer has the files with which the others knew it. Either it reports
/// that itself, or a *witness* shows it: another voter that has data and is not degraded.
fn is_doubtful(evidence: &Evidence, id: ServerId) -> bool {
    let witnesses = || {
        evidence
            .statuses
            .iter()
            .filter(move |(other, _)| **other != id)
            .map(|(_, status)| *status)
            .filter(|status| !status.is_empty && !status.is_degraded)
    };

    let Some(member) = evidence.statuses.get(&id) else {
        // It is doubtful if it has gone back to ZooKeeper, and would win with an epoch that no
        // witness has been in.
        let has_unknown_epoch =
            witnesses().all(|witness| witness.current_epoch < evidence.opaque[&id]);
        let had_directory = witnesses()
            .filter_map(|witness| witness.directories.get(&id))
            .any(|known| *known != OPAQUE_DIRECTORY);
        return has_unknown_epoch && had_directory;
    };

    let is_replaced = |witness: &MemberStatus| shows_replacement(witness, id, member);
    member.is_degraded || member.is_doubtful || witnesses().any(is_replaced)
}

/// Whether `witness` knew voter `id` with another directory, which may have held more than the one
/// that it now reports in `member`.
fn shows_replacement(witness: &MemberStatus, id: ServerId, member: &MemberStatus) -> bool {
    let Some(&known) = witness.directories.get(&id) else {
        return false;
    };

    // ZooKeeper's data gets its first directory ID when Oxkeeper takes it over.
    let has_migrated = known == OPAQUE_DIRECTORY && !member.is_empty;
    if known == member.directory || has_migrated {
        return false;
    }

    match relation(witness, member) {
        // If the new directory has served, the witness has only missed its synchronisation.
        Relation::Shared => !member.is_trusted,
        // Having served proves nothing for an empty tree in a history that has lost.
        Relation::Ahead => !member.is_trusted || member.is_empty,
        // The witness's own history is in question.
        Relation::Behind | Relation::Forked => false,
    }
}

/// The last transaction of `member` that counts as committed, because it reports so or because a
/// quorum holds it.
///
/// For example, if three voters hold its history up to zxids 9, 7 and 4, a quorum holds 7.
fn committed_until(evidence: &Evidence, doubtful: &Servers, member: &MemberStatus) -> Zxid {
    let held = held_by_voters(evidence, doubtful, member);
    let is_on_quorum = |zxid: &Zxid| {
        let holders = held.iter().filter(|(_, until)| until >= zxid);
        (evidence.is_quorum)(&holders.map(|(id, _)| *id).collect())
    };

    let on_quorum = held.iter().map(|(_, until)| *until).filter(is_on_quorum);
    on_quorum.fold(member.committed, Zxid::max)
}

/// Up to which zxid each voter counts as holding the history of `member`.
///
/// That needs proof, unless another server has bypassed these voters. For example, A and B commit a
/// write, and C runs without it, standalone or with a membership that lists only itself. C asked no
/// quorum of the three, so its new term does not show that the write was abandoned. While B is
/// missing or doubtful, it is therefore assumed to hold all of A's log.
fn held_by_voters(
    evidence: &Evidence,
    doubtful: &Servers,
    member: &MemberStatus,
) -> Vec<(ServerId, Zxid)> {
    let statuses = &evidence.statuses;
    let is_tail_at_risk =
        !ends_standalone(member) && statuses.values().any(|other| is_bypassed(member, other));

    let mut held = Vec::new();
    for id in evidence.voters {
        let proven = statuses
            .get(id)
            .and_then(|holder| shared_until(member, holder));
        let may_have_held_more = proven.is_none() || doubtful.contains(id);
        let until = if is_tail_at_risk && may_have_held_more {
            // The whole log, provided that the member's terms describe it.
            shared_until(member, member)
        } else {
            proven
        };
        held.extend(until.map(|until| (*id, until)));
    }

    held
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
        let complete = |member: &MemberStatus| {
            let mut completed = member.clone();
            completed.committed = committed_until(evidence, doubtful, member);
            completed
        };

        Comparison {
            statuses: evidence.statuses.clone(),
            completed: evidence
                .statuses
                .iter()
                .map(|(id, status)| (*id, complete(status)))
                .collect(),
        }
    }

    /// The voters whose reported status passes `test`.
    fn matching(&self, test: impl Fn(&MemberStatus) -> bool) -> Servers {
        self.statuses
            .iter()
            .filter(|(_, status)| test(status))
            .map(|(id, _)| *id)
            .collect()
    }

    /// The two voters' statuses as reported, and then as completed. Nothing if one of the two
    /// reports no status.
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

    /// The voters in `pool` that support the history of `winner`, which supports itself.
    fn supporters(&self, winner: ServerId, pool: &Servers) -> Servers {
        pool.iter()
            .copied()
            .filter(|id| self.leads(winner, *id))
            .collect()
    }

    fn is_shared(&self, a: ServerId, b: ServerId) -> bool {
        self.relations(a, b)
            .all(|relation| relation == Relation::Shared)
    }

    fn are_forked(&self, a: ServerId, b: ServerId) -> bool {
        self.relations(a, b)
            .any(|relation| relation == Relation::Forked)
    }

    /// Whether every pair of `servers` shares its history.
    fn are_shared(&self, servers: &Servers) -> bool {
        servers.iter().all(|a| {
            let mut later = servers.range(a..).skip(1);
            later.all(|b| self.is_shared(*a, *b))
        })
    }

    /// The contender that wins, or `None` if they have forked and the operator must choose.
    ///
    /// For example, A and B have forked, and C stopped before they parted. C supports both, so both
    /// have a quorum. If only A's process has served, its files cannot have been swapped, and it
    /// wins. If both or neither have, there is no winner.
    fn best(&self, contenders: &Servers, pool: &Servers) -> Option<ServerId> {
        self.undisputed_best(contenders, pool).or_else(|| {
            let have_served = contenders & &self.matching(|status| status.has_served);
            self.undisputed_best(&have_served, pool)
        })
    }

    /// The contender with the most supporters, and then the latest in Zab's order, unless electing
    /// it would decide a fork.
    fn undisputed_best(&self, contenders: &Servers, pool: &Servers) -> Option<ServerId> {
        let best = contenders.iter().copied().max_by_key(|id| {
            let status = self.statuses[id];
            let support = self.supporters(*id, pool).len();
            (support, rank(status), status.is_trusted)
        })?;

        let mut all_supporters = contenders
            .iter()
            .flat_map(|contender| self.supporters(*contender, pool));
        if all_supporters.any(|other| self.are_forked(best, other)) {
            return None;
        }

        // A copy without hidden files can seem to contain both sides of a fork, which no history
        // does.
        let may_be_copy = !self.statuses[&best].is_trusted;
        if may_be_copy && self.contains_fork(&self.supporters(best, pool)) {
            return None;
        }

        Some(best)
    }

    fn contains_fork(&self, servers: &Servers) -> bool {
        servers
            .iter()
            .any(|a| servers.iter().any(|b| self.are_forked(*a, *b)))
    }
}
