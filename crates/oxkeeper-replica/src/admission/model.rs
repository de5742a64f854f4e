//! Checks [`judge`] and [`plan`] in every reachable state of a small ensemble, by breadth-first search.
//!
//! Servers crash and start in any order. Each running server judges the statuses of all that run, and votes for the best
//! candidate that its verdict allows. Synchronisation compares only zxids, as Zab does, so a wrong plan blends two logs.

use super::joining::plan;
use super::lineage::{Relation, relation};
use super::verdict::{Evidence, Servers, Verdict, judge};
use oxkeeper_types::history::tail::{Tail, tail};
use oxkeeper_types::history::{HistoryId, Identity, MemberStatus, Position, Term, TermKind};
use oxkeeper_types::{Epoch, ServerId, Zxid};
use oxkeeper_zab::Participation::{Abstainer, Candidate};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{BuildHasher, Hash};

#[derive(Clone, Copy, Debug)]
struct Bounds {
    voters: usize,
    elections: u8,
    writes: u8,
    operator_actions: u8,
}

/// Each one breaks one part of the rule.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Mutant {
    MetadataOutranksContent,
    ExtensionIsAnotherHistory,
    DoubtfulMemberVotes,
    ForkGoesUnnoticed,
    PairwiseVerdicts,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Crash(usize),
    Start(usize),
    /// This server wins, and is preferred among equals.
    Elect(usize),
    /// It stores its term and crashes.
    FailElection(usize),
    Join(usize),
    Write,
    /// Only the leader logs it, and crashes.
    LoseProposal,
    /// The operator's, on a stopped server.
    Operate(Operation, usize),
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Operation {
    Wipe,
    MoveWithoutHiddenFiles,
    CopyMember(usize),
    RollBack,
    WriteStandalone,
    MountForeignVolume,
    CopyForeignFiles,
    Keep,
}

use Operation::*;
const OPERATIONS: [Operation; 7] =
    [Wipe, MoveWithoutHiddenFiles, RollBack, WriteStandalone, MountForeignVolume, CopyForeignFiles, Keep];

/// A set of writes, one bit each. Bit 0 is the initial write.
type Writes = u16;
const FOREIGN_WRITE: Writes = 1 << 15;

#[derive(Clone, Default)]
struct Member {
    log: Vec<(Zxid, Writes)>,
    copies: Writes,
    accepted: Epoch,
    current: Epoch,
    /// Epoch, token, preceding zxid and kind.
    terms: Vec<(Epoch, u64, Zxid, u8)>,
    cluster: Option<u64>,
    directory: u64,
    directories: BTreeMap<ServerId, u64>,
    is_trusted: bool,
    is_chosen: bool,
    is_rolled_back: bool,
    /// The operator has changed its files since it last served.
    is_touched: bool,
    process: Option<Process>,
}

#[derive(Clone, Copy, Hash, Default)]
struct Process {
    is_serving: bool,
    has_served: bool,
    is_doubtful: bool,
    committed: Zxid,
}

#[derive(Clone)]
struct World {
    members: Vec<Member>,
    leader: Option<usize>,
    /// Acknowledged, and not destroyed by the operator.
    committed: Writes,
    /// Those that a quorum has acknowledged, and that no leader has reported as possibly lost.
    promised: Writes,
    /// Those that some leader has lacked.
    overruled: Writes,
    /// A standalone server has run, or a quorum that need not overlap the previous one.
    has_parted: bool,
    elections: u8,
    writes: u8,
    operator_actions: u8,
}

fn id(index: usize) -> ServerId {
    ServerId(index as i64)
}

impl Member {
    fn last(&self) -> Zxid {
        self.log.last().map_or(Zxid::ZERO, |(zxid, _)| *zxid)
    }

    fn writes(&self) -> Writes {
        self.log.iter().fold(0, |all, (_, write)| all | write)
    }

    fn is_serving(&self) -> bool {
        self.process.is_some_and(|process| process.is_serving)
    }

    fn status(&self, mutant: Option<Mutant>) -> MemberStatus {
        let mut status =
            MemberStatus::new(self.directory, Position { zxid: self.last(), digest: self.writes() as u64 + 1 });
        let (process, origin) = (self.process.unwrap_or_default(), Position { zxid: Zxid::ZERO, digest: 1 });
        status.identity =
            self.cluster.map(|id| Identity { id: HistoryId::new(id), origin, confirmed: !self.is_rolled_back });
        (status.current_epoch, status.committed, status.is_empty) =
            (self.current, process.committed, self.log.is_empty());
        status.oldest_node = self.log.first().map(|(zxid, write)| (*zxid, i64::from(*write)));
        (status.is_trusted, status.is_chosen, status.is_degraded) =
            (self.is_trusted, self.is_chosen, self.is_rolled_back);
        (status.is_serving, status.has_served, status.is_doubtful) =
            (process.is_serving, process.has_served, process.is_doubtful);
        for &(epoch, token, after, kind) in self.terms.iter().filter(|_| !self.is_rolled_back) {
            status.terms.push(Term { epoch, token, after, kind: TermKind::from_number(kind.into()).unwrap() });
        }
        match mutant {
            Some(Mutant::DoubtfulMemberVotes) => return status,
            Some(Mutant::ForkGoesUnnoticed) => (status.identity, status.oldest_node) = (None, None),
            _ => {}
        }
        status.directories.clone_from(&self.directories);
        status
    }
}

fn hash(value: impl Hash) -> u64 {
    foldhash::quality::FixedState::default().hash_one(value)
}

impl World {
    /// The same for worlds that differ only in the servers' IDs.
    fn fingerprint(&self) -> u64 {
        let unnamed = |(index, member): (usize, &Member)| {
            let Member { log, copies, accepted, current, terms, cluster, process, .. } = member;
            let flags = [member.is_trusted, member.is_chosen, member.is_rolled_back, member.is_touched];
            hash((log, copies, accepted, current, terms, cluster, process, flags, self.leader == Some(index)))
        };
        let alone: Vec<u64> = self.members.iter().enumerate().map(unnamed).collect();
        let with_memory = self.members.iter().zip(&alone).map(|(member, own)| {
            let memory = member.directories.iter().map(|(peer, directory)| {
                hash((alone[peer.0 as usize], self.members[peer.0 as usize].directory == *directory))
            });
            hash((own, memory.fold(0, u64::wrapping_add)))
        });
        let counts = (self.elections, self.writes, self.operator_actions);
        hash((
            with_memory.fold(0, u64::wrapping_add),
            self.committed,
            self.promised,
            self.overruled,
            self.has_parted,
            counts,
        ))
    }
}

struct Model {
    bounds: Bounds,
    mutant: Option<Mutant>,
    voters: Servers,
}

type Checked<T> = Result<T, &'static str>;

impl Model {
    fn is_quorum(&self, servers: &Servers) -> bool {
        2 * servers.len() > self.bounds.voters
    }

    fn initial(&self) -> World {
        let member = |index: usize| Member {
            log: vec![(Zxid::new(Epoch(1), 1), 1)],
            accepted: Epoch(1),
            current: Epoch(1),
            terms: vec![(Epoch(1), 1, Zxid::ZERO, TermKind::Restart as u8)],
            cluster: Some(1),
            directory: index as u64 + 1,
            directories: self.voters.iter().map(|voter| (*voter, voter.0 as u64 + 1)).collect(),
            is_trusted: true,
            process: Some(Process { is_serving: true, has_served: true, ..Process::default() }),
            ..Member::default()
        };
        let members = (0..self.bounds.voters).map(member).collect();
        World {
            members,
            leader: Some(0),
            committed: 1,
            promised: 1,
            overruled: 0,
            has_parted: false,
            elections: 0,
            writes: 0,
            operator_actions: 0,
        }
    }

    fn statuses(&self, world: &World) -> BTreeMap<ServerId, MemberStatus> {
        let running = world.members.iter().enumerate().filter(|(_, member)| member.process.is_some());
        running.map(|(index, member)| (id(index), member.status(self.mutant))).collect()
    }

    fn judge<'a>(&self, statuses: impl Iterator<Item = (&'a ServerId, &'a MemberStatus)>) -> Verdict {
        let (statuses, is_quorum) =
            (statuses.map(|(id, status)| (*id, status)).collect(), &|ids: &Servers| self.is_quorum(ids));
        judge(&Evidence { voters: &self.voters, is_quorum, statuses, opaque: BTreeMap::new() })
    }

    /// The leader that the running servers elect, its followers and its verdict.
    fn election(
        &self,
        world: &World,
        statuses: &BTreeMap<ServerId, MemberStatus>,
        preferred: usize,
    ) -> Option<(ServerId, Servers, Verdict)> {
        let common = self.judge(statuses.iter());
        let part = |voter: ServerId, of: ServerId| {
            if self.mutant != Some(Mutant::PairwiseVerdicts) {
                return common.part(of);
            }
            self.judge(statuses.iter().filter(|(id, _)| [voter, of].contains(id))).part(of)
        };
        let claim = |of: &ServerId| (statuses[of].current_epoch, statuses[of].last_logged);
        let vote = |voter: ServerId| {
            let candidates = statuses.keys().copied().filter(|of| part(voter, *of) == Candidate);
            candidates
                .max_by_key(|of| (claim(of), *of == id(preferred), *of))
                .filter(|_| part(voter, voter) != Abstainer)
        };
        statuses.keys().copied().filter(|leader| world.leader.is_none() && vote(*leader) == Some(*leader)).find_map(
            |leader| {
                let accepts = |voter: &ServerId| {
                    let plan = plan(&common, (*voter, &statuses[voter]), (leader, &statuses[&leader]), false);
                    *voter == leader || plan.is_some_and(|plan| plan.disowns || claim(voter) <= claim(&leader))
                };
                let quorum: Servers =
                    statuses.keys().copied().filter(|voter| vote(*voter) == Some(leader)).filter(accepts).collect();
                self.is_quorum(&quorum).then(|| (leader, quorum, common.clone()))
            },
        )
    }

    /// What running servers do at once: they note each other's directories, and rolled-back files that win are accepted.
    fn settle(&self, world: &mut World) {
        let statuses = self.statuses(world);
        let verdict = self.judge(statuses.iter());
        let serving: Servers = statuses.iter().filter(|(_, status)| status.is_serving).map(|(id, _)| *id).collect();
        if !world.leader.is_some_and(|leader| serving.contains(&id(leader)) && self.is_quorum(&serving)) {
            world.leader = None;
        }
        for (index, member) in world.members.iter_mut().enumerate() {
            let Some(process) = &mut member.process else { continue };
            process.is_serving &= world.leader.is_some();
            process.is_doubtful |= !process.is_serving && verdict.doubtful.contains(&id(index));
            member.is_chosen &= world.leader.is_none();
            if process.is_serving {
                member.directories.extend(serving.iter().map(|peer| (*peer, statuses[peer].directory)));
            }
        }
        if let Some(member) = verdict.resumes.map(|id| &mut world.members[id.0 as usize]) {
            (member.is_rolled_back, member.is_trusted, member.process) = (false, true, Some(Process::default()));
            (member.current, member.terms, member.cluster) = (member.last().epoch(), Vec::new(), None);
            world.promised &= member.writes();
            self.settle(world);
        }
    }

    fn synchronise(
        &self,
        world: &mut World,
        index: usize,
        leader: (ServerId, &MemberStatus),
        verdict: &Verdict,
    ) -> Checked<bool> {
        let (theirs, member) = (world.members[leader.0.0 as usize].clone(), &mut world.members[index]);
        let own = member.status(self.mutant);
        let Some(plan) = plan(verdict, (id(index), &own), leader, false) else { return Ok(false) };
        let dropped = member.writes() & !theirs.writes();
        let is_unrelated = !member.is_touched && !member.log.is_empty() && member.writes() & theirs.writes() == 0;
        if is_unrelated && dropped & world.committed != 0 && !leader.1.is_chosen && member.cluster != theirs.cluster {
            return Err("a forked history was replaced without the operator");
        }
        let is_snapshot = plan.needs_snapshot || member.is_rolled_back;
        if is_snapshot || tail(&own.terms, own.last_logged, &leader.1.terms) != Tail::Expendable {
            member.copies |= dropped;
        }
        // DIFF if the leader knows the last zxid; otherwise TRUNC or SNAP, which both end with the leader's log.
        let known = theirs.log.iter().position(|(zxid, _)| *zxid == member.last()).filter(|_| !is_snapshot);
        member.log.truncate(if known.is_some() { usize::MAX } else { 0 });
        member.log.extend(&theirs.log[known.map_or(0, |at| at + 1)..]);
        (member.accepted, member.current, member.cluster) = (theirs.current, theirs.current, theirs.cluster);
        member.terms = theirs.terms;
        Ok(true)
    }

    fn serve(world: &mut World, index: usize) {
        let member = &mut world.members[index];
        (member.is_trusted, member.is_chosen, member.is_rolled_back, member.is_touched) = (true, false, false, false);
        member.process =
            Some(Process { is_serving: true, has_served: true, is_doubtful: false, committed: member.last() });
    }

    fn elect(&self, world: &mut World, winner: usize, fails: bool) -> Checked<bool> {
        let statuses = self.statuses(world);
        let Some((leader, quorum, verdict)) =
            self.election(world, &statuses, winner).filter(|(leader, ..)| *leader == id(winner))
        else {
            return Ok(false);
        };
        let members = || quorum.iter().map(|voter| &world.members[voter.0 as usize]);
        let epoch = Epoch(members().map(|member| member.accepted.0).max().unwrap() + 1);
        let kind =
            if quorum.iter().all(|voter| statuses[voter].has_served) { TermKind::Failover } else { TermKind::Restart };
        // Without a witness, nothing shows that there was more.
        let is_blind = members().all(|member| member.is_touched || member.log.is_empty());
        let held = world.members[leader.0 as usize].writes();
        if !verdict.may_lose && !is_blind && world.promised & !held != 0 {
            return Err("a leader silently lacks an acknowledged write");
        }
        if self.must_elect(world)
            && !statuses[&leader].is_chosen
            && self.on_intact_logs(world) & !world.overruled & !held != 0
        {
            return Err("the longest history has lost");
        }
        let is_shared = |voter: &&ServerId| relation(&statuses[&leader], &statuses[voter]) == Relation::Shared;
        let inherited =
            quorum.iter().filter(is_shared).find_map(|voter| statuses[voter].confirmed()).map(|it| it.id.cluster);
        (world.elections, world.overruled) = (world.elections + 1, world.overruled | (world.committed & !held));
        world.has_parted |= verdict.may_lose || is_blind;
        quorum.iter().for_each(|voter| world.members[voter.0 as usize].accepted = epoch);
        let (token, elected) = (10 + u64::from(world.elections), &mut world.members[leader.0 as usize]);
        elected.terms.push((epoch, token, elected.last(), kind as u8));
        elected.cluster = elected.cluster.or(inherited).or((!fails).then_some(token));
        let mut offer = statuses[&leader].clone();
        (offer.terms, elected.current) = (elected.status(None).terms, epoch);
        if fails {
            (elected.process, world.promised) = (None, world.promised & held);
            return Ok(true);
        }
        for voter in quorum.iter().filter(|voter| **voter != leader) {
            self.synchronise(world, voter.0 as usize, (leader, &offer), &verdict)?;
        }
        quorum.iter().for_each(|voter| Model::serve(world, voter.0 as usize));
        (world.leader, world.promised, world.committed) = (Some(leader.0 as usize), held, world.committed | held);
        Ok(true)
    }

    fn on_intact_logs(&self, world: &World) -> Writes {
        world.members.iter().filter(|member| !member.is_touched).fold(0, |all, member| all | member.writes())
            & world.committed
    }

    /// All voters run, and the committed writes in their logs have not forked. Once a second quorum or a standalone server
    /// has written, nothing shows whether a proposal was committed, so those count too.
    fn must_elect(&self, world: &World) -> bool {
        let entries = || world.members.iter().flat_map(|member| &member.log);
        let all =
            entries().fold(0, |all, (_, write)| all | write) & if world.has_parted { !0 } else { world.committed };
        // Copies without their hidden files that have served by themselves are another ensemble.
        let clusters: BTreeSet<_> =
            world.members.iter().filter_map(|it| it.cluster.filter(|_| !it.log.is_empty())).collect();
        world.members.iter().all(|member| member.process.is_some())
            && (clusters.len() <= 1 || self.mutant == Some(Mutant::ExtensionIsAnotherHistory))
            && entries().all(|(_, write)| *write != FOREIGN_WRITE)
            && world.members.iter().any(|member| member.writes() & all == all)
    }

    fn operate(&self, world: &mut World, operation: Operation, index: usize) -> bool {
        world.operator_actions += 1;
        let source = world.members[if let CopyMember(source) = operation { source } else { index }].clone();
        let fresh = 100 + u64::from(world.operator_actions);
        let member = &mut world.members[index];
        let blank = Member { directory: fresh, is_touched: true, ..Member::default() };
        let files = |from: &Member| Member {
            log: from.log.clone(),
            accepted: from.accepted,
            current: from.current,
            ..blank.clone()
        };
        let log = vec![(Zxid::new(Epoch(2), 1), FOREIGN_WRITE)];
        let foreign = Member { log, accepted: Epoch(2), current: Epoch(2), ..blank.clone() };
        match operation {
            Wipe => *member = blank,
            MoveWithoutHiddenFiles | CopyMember(_) => *member = files(&source),
            RollBack if member.log.len() < 2 => return false,
            RollBack => {
                (_, member.is_rolled_back, member.is_touched) = (member.log.pop(), true, true);
                // Recovery forgets the terms that begin after the log's end.
                let last = member.last();
                member.terms.retain(|(_, _, after, _)| *after <= last);
            }
            WriteStandalone if member.is_rolled_back => return false,
            WriteStandalone => {
                let (last, write) = (member.last(), 1 << (8 + world.operator_actions));
                member.terms.push((last.epoch(), fresh, last, TermKind::Standalone as u8));
                member.log.push((Zxid(last.0 + 1), write));
                member.cluster.get_or_insert(fresh);
                (world.committed, world.has_parted) = (world.committed | write, true);
                if self.mutant == Some(Mutant::ExtensionIsAnotherHistory) {
                    (member.cluster, member.terms) = (Some(fresh), Vec::new());
                }
            }
            MountForeignVolume => *member = Member { cluster: Some(99), is_trusted: true, ..foreign },
            CopyForeignFiles if self.mutant == Some(Mutant::MetadataOutranksContent) => {
                *member = Member {
                    log: foreign.log,
                    accepted: Epoch(2),
                    current: Epoch(2),
                    is_touched: true,
                    ..member.clone()
                }
            }
            CopyForeignFiles => *member = foreign,
            Keep => (member.is_chosen, member.is_trusted, member.is_rolled_back) = (true, true, false),
        }
        world.committed &= world.members.iter().fold(0, |all, member| all | member.writes() | member.copies);
        true
    }

    /// `None` if the step is not possible.
    fn take(&self, before: &World, step: Step) -> Checked<Option<World>> {
        let (is_up, bounds) = (|index: usize| before.members[index].process.is_some(), self.bounds);
        let is_enabled = match step {
            Step::Crash(index) | Step::Join(index) => is_up(index),
            Step::Start(index) => !is_up(index),
            Step::Elect(index) | Step::FailElection(index) => is_up(index) && before.elections < bounds.elections,
            Step::Write | Step::LoseProposal => before.writes < bounds.writes,
            Step::Operate(_, index) => !is_up(index) && before.operator_actions < bounds.operator_actions,
        };
        let Some(mut world) = is_enabled.then(|| before.clone()) else { return Ok(None) };
        let is_possible = match (step, before.leader) {
            (Step::Crash(index), _) => world.members[index].process.take().is_some(),
            (Step::Start(index), _) => world.members[index].process.replace(Process::default()).is_none(),
            (Step::Elect(index) | Step::FailElection(index), None) => {
                self.elect(&mut world, index, matches!(step, Step::FailElection(_)))?
            }
            (Step::Join(index), Some(leader)) if !before.members[index].is_serving() => {
                let statuses = self.statuses(before);
                let joins = before.members[index].accepted <= before.members[leader].current
                    && self.synchronise(
                        &mut world,
                        index,
                        (id(leader), &statuses[&id(leader)]),
                        &self.judge(statuses.iter()),
                    )?;
                Model::serve(&mut world, index);
                joins
            }
            (Step::Write | Step::LoseProposal, Some(leader)) => {
                world.writes += 1;
                let (last, epoch, write) =
                    (before.members[leader].last(), before.members[leader].current, 1 << world.writes);
                let zxid = Zxid(last.max(Zxid::new(epoch, 0)).0 + 1);
                if matches!(step, Step::LoseProposal) {
                    world.members[leader].log.push((zxid, write));
                    world.members[leader].process = None;
                } else {
                    for index in (0..bounds.voters).filter(|index| before.members[*index].is_serving()) {
                        world.members[index].log.push((zxid, write));
                        Model::serve(&mut world, index);
                    }
                    (world.committed, world.promised) = (world.committed | write, world.promised | write);
                }
                true
            }
            (Step::Operate(operation, index), _) => self.operate(&mut world, operation, index),
            _ => false,
        };
        Ok(is_possible.then(|| {
            self.settle(&mut world);
            world
        }))
    }

    fn check(&self, world: &World) -> Checked<()> {
        if world.committed & !world.members.iter().fold(0, |all, member| all | member.writes() | member.copies) != 0 {
            return Err("a committed write was erased");
        }
        if let Some(leader) = world.leader {
            let agrees = |member: &Member| !member.is_serving() || member.log == world.members[leader].log;
            return if world.members.iter().all(agrees) { Ok(()) } else { Err("serving members disagree") };
        }
        let statuses = self.statuses(world);
        let is_untouched = world.operator_actions == 0 && self.is_quorum(&statuses.keys().copied().collect());
        let chosen = statuses.values().filter(|status| status.is_chosen).count();
        let is_decided = chosen == 1 && statuses.len() == self.bounds.voters;
        if (is_untouched || is_decided || (chosen == 0 && self.must_elect(world)))
            && self.election(world, &statuses, 0).is_none()
        {
            return Err("no leader is elected");
        }
        Ok(())
    }

    /// Returns the number of states, or a shortest sequence of steps that breaks a property.
    fn explore(&self) -> Result<usize, String> {
        let mut steps = vec![Step::Write, Step::LoseProposal];
        for index in 0..self.bounds.voters {
            steps.extend([
                Step::Crash(index),
                Step::Start(index),
                Step::Join(index),
                Step::Elect(index),
                Step::FailElection(index),
            ]);
            let sources = (0..self.bounds.voters).filter(|source| *source != index);
            steps.extend(sources.map(|source| Step::Operate(CopyMember(source), index)));
            steps.extend(OPERATIONS.map(|operation| Step::Operate(operation, index)));
        }
        let (mut seen, mut queue) = (BTreeSet::new(), VecDeque::from([(self.initial(), Vec::new())]));
        while let Some((world, path)) = queue.pop_front() {
            for (number, step) in steps.iter().enumerate() {
                let path = || [&path[..], &[number as u8]].concat();
                let failure = |why| format!("{why}: {:?}", Vec::from_iter(path().iter().map(|n| steps[*n as usize])));
                if let Some(next) =
                    self.take(&world, *step).map_err(failure)?.filter(|next| seen.insert(next.fingerprint()))
                {
                    self.check(&next).map_err(failure)?;
                    queue.push_back((next, path()));
                }
            }
        }
        Ok(seen.len())
    }
}

fn explore(bounds: Bounds, mutant: Option<Mutant>) -> Result<usize, String> {
    let result = Model { bounds, mutant, voters: (0..bounds.voters).map(id).collect() }.explore();
    println!("{bounds:?}, mutant {mutant:?}: {result:?}");
    result
}

const SMALL: Bounds = Bounds { voters: 3, elections: 1, writes: 1, operator_actions: 1 };

/// An optimised build checks the larger bounds.
#[test]
fn ensembles_are_safe_and_live() {
    let larger = [(3, 2, 1, 2), (3, 1, 2, 2), (4, 1, 1, 2), (5, 1, 1, 2)];
    let bounds: &[_] = if cfg!(debug_assertions) { &[(3, 1, 1, 1), (4, 1, 1, 1)] } else { &larger };
    for &(voters, elections, writes, operator_actions) in bounds {
        explore(Bounds { voters, elections, writes, operator_actions }, None).unwrap();
    }
}

#[test]
fn each_mutant_of_the_rule_is_found() {
    let two_actions = Bounds { operator_actions: 2, ..SMALL };
    for (mutant, bounds) in [
        (Mutant::MetadataOutranksContent, SMALL),
        (Mutant::ExtensionIsAnotherHistory, SMALL),
        (Mutant::DoubtfulMemberVotes, SMALL),
        (Mutant::ForkGoesUnnoticed, two_actions),
        (Mutant::PairwiseVerdicts, two_actions),
    ] {
        assert!(explore(bounds, Some(mutant)).is_err(), "{mutant:?} survives");
    }
}
