//! Fast leader election (ZooKeeper's `FastLeaderElection`). It only nominates a leader; discovery
//! provides safety. The I/O layer queues, resends and drops the notifications.
//!
//! This module owns the round and the vote. Once a leader is elected, this server is *settled*, and
//! reports that leader to the servers that are still LOOKING.
//!
//! A LOOKING server takes these steps, each of which may repeat:
//!
//! 1. [`Election::look`]: the next round; propose ourselves, notify every voter.
//! 2. A better vote of the same round is adopted and broadcast. A later round is joined; an earlier
//!    one gets a response.
//! 3. A quorum votes as we do: wait for something better, see [`finalize_wait`].
//! 4. Alternatively, a quorum follows a server that reports LEADING, see [`late_joiner`].
//!
//! A server counts its own vote directly instead of sending it to itself. During step 3, ZooKeeper
//! discards everything but a better vote; this implementation also counts votes of the same round
//! and accepts an established leader.

mod electorate;
mod finalize_wait;
mod late_joiner;
mod notify;
mod outages;
mod tally;
#[cfg(test)]
mod tests;
mod vote;

use std::collections::BTreeSet;
use std::sync::Arc;

use oxkeeper_proto::election::{Notification, PeerState};
use oxkeeper_types::ensemble::Ensemble;
use oxkeeper_types::{Epoch, Millis, ServerId, Zxid};

pub use vote::Vote;

use crate::epochs::EPOCH_MAX;
use crate::options::ZabSettings;
use crate::output::Output;
use crate::quorum::{AckSet, Quorums};
use electorate::{Electorate, News};
use finalize_wait::{FinalizeWait, Links};
use notify::BackOff;
use outages::Outages;
use tally::Tally;
use vote::Ballot;

/// The notification format that includes the membership.
const FORMAT: i32 = 2;

/// Rounds count up from 1, so a higher one is bogus. Rejecting it prevents overflow.
const ROUND_MAX: i64 = 1 << 62;

/// The election side of one server.
#[derive(Clone, Debug)]
pub struct Election {
    electorate: Electorate,
    /// `finalize_wait`, `notification_min`, `notification_max` of the settings.
    finalize_wait: Millis,
    notification_min: Millis,
    notification_max: Millis,
    reconfig_enabled: bool,
    links: Links,
    outages: Outages,
    /// Votes for these candidates are ignored.
    excluded: BTreeSet<ServerId>,
    /// The logical clock: the current round, or the one that elected the leader. 0 before the
    /// first.
    round: i64,
    phase: Phase,
}

#[derive(Clone, Debug)]
enum Phase {
    /// From the start or [`Election::leave`] until [`Election::look`]. Notifications get no
    /// response.
    Idle,
    Looking(Looking),
    Settled(Settled),
}

impl Phase {
    fn looking_mut(&mut self) -> &mut Looking {
        match self {
            Phase::Looking(looking) => looking,
            Phase::Idle | Phase::Settled(_) => unreachable!("only called while looking"),
        }
    }
}

#[derive(Clone, Debug)]
struct Looking {
    /// A vote for this server, even if the membership gives it no vote. [`Vote::NOBODY`] if it only
    /// supports others, and [`Vote::ABSTAIN`] if it must not be counted.
    own: Vote,
    /// The vote with which this server starts a round.
    initial: Vote,
    /// The current vote. Invariant: never below `initial` within a round.
    proposal: Vote,
    /// The ballots of this round (`recvset`), including our own if it counts.
    in_round: Tally,
    /// The ballots of FOLLOWING and LEADING servers, from any round (`outofelection`).
    settled: Tally,
    wait: FinalizeWait,
    resend: BackOff,
}

#[derive(Clone, Debug)]
struct Settled {
    /// Following, Leading or Observing.
    state: PeerState,
    vote: Vote,
    /// Voters whose last notification supported this outcome.
    supporters: BTreeSet<ServerId>,
}

/// The end of an election, as one server sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Elected {
    pub leader: ServerId,
    /// The round in which it was elected.
    pub round: i64,
    /// The vote it was elected with.
    pub vote: Vote,
    /// Leading if `leader` is this server, otherwise Following or Observing.
    pub state: PeerState,
}

impl Election {
    pub fn with_settings(settings: &ZabSettings) -> Election {
        Election {
            electorate: Electorate::new(settings),
            finalize_wait: settings.finalize_wait,
            notification_min: settings.notification_min,
            notification_max: settings.notification_max,
            reconfig_enabled: settings.reconfig_enabled,
            links: Links::default(),
            outages: Outages::default(),
            excluded: BTreeSet::new(),
            round: 0,
            phase: Phase::Idle,
        }
    }

    /// Starts a round (EL034) and notifies every voter. A voter proposes itself, and others
    /// [`Vote::NOBODY`] (EL035). A sole voter's decision is due at once; see
    /// [`Election::next_deadline`].
    pub fn look(
        &mut self,
        now: Millis,
        last_logged: Zxid,
        current_epoch: Epoch,
        out: &mut Vec<Output>,
    ) {
        let own = Vote {
            leader: self.electorate.me(),
            zxid: last_logged,
            peer_epoch: current_epoch,
        };
        self.start_round(now, own, out);
    }

    /// As [`Election::look`], for a server that must not be counted. It only searches for an
    /// existing leader.
    pub fn look_without_vote(&mut self, now: Millis, out: &mut Vec<Output>) {
        self.start_round(now, Vote::ABSTAIN, out);
    }

    /// As [`Election::look`], for a server whose vote counts but which must not be elected.
    pub(crate) fn look_as_supporter(&mut self, now: Millis, out: &mut Vec<Output>) {
        self.start_round(now, Vote::NOBODY, out);
    }

    /// Sets the candidates to ignore, see [`crate::failed_leaders`].
    pub(crate) fn exclude(&mut self, candidates: BTreeSet<ServerId>) {
        self.excluded = candidates;
    }

    /// Whether `voter` is this server or has an election connection to it.
    pub(crate) fn is_connected(&self, voter: ServerId) -> bool {
        voter == self.electorate.me() || self.links.is_up(voter)
    }

    /// Whether the election connection to `voter` was closed or refused.
    pub(crate) fn is_refused(&self, voter: ServerId) -> bool {
        self.links.is_down(voter)
    }

    /// Whether `voter` is taken to be dead, see [`outages`].
    pub(crate) fn is_lost(&self, voter: ServerId) -> bool {
        self.outages.is_lost(voter)
    }

    /// A role begins. Voters that were unreachable may have returned unnoticed, so each gets
    /// another redial.
    pub(crate) fn reset_outages(&mut self, now: Millis) {
        self.outages = Outages::default();

        for voter in self
            .electorate
            .others()
            .filter(|voter| self.links.is_down(*voter))
        {
            self.outages.on_down(voter, now + self.finalize_wait);
        }
    }

    /// When [`Election::redial`] is next due.
    pub(crate) fn next_redial(&self) -> Option<Millis> {
        self.outages.next_redial()
    }

    /// Probes the voters that have not reconnected in time, which makes the I/O layer dial them.
    pub(crate) fn redial(&mut self, now: Millis, out: &mut Vec<Output>) {
        let due = self.outages.start_redials(now);
        self.ask(|voter| due.contains(&voter), out);
    }

    /// The role has ended, but the next round must wait for a history replacement or an observer's
    /// pause. Until then this server reports neither the old leader nor a candidate.
    pub fn leave(&mut self) {
        self.phase = Phase::Idle;
    }

    /// Handles a notification. A settled server only responds, to LOOKING voters (EL046) and
    /// non-voters (EL047).
    pub fn on_notification(
        &mut self,
        now: Millis,
        from: ServerId,
        n: Notification,
        out: &mut Vec<Output>,
    ) -> Option<Elected> {
        // A bogus round would spread to every LOOKING server.
        let is_impossible = n.round > ROUND_MAX || n.peer_epoch > EPOCH_MAX;
        let is_impostor = from == self.electorate.me();
        if is_impostor || is_impossible {
            return None;
        }

        self.outages.on_notification(from);
        if self.is_looking() && self.learn_ensemble(now, &n, out) == News::Members {
            // The election has restarted with the new members.
            return None;
        }

        if !self.electorate.is_voter(from) {
            // A settled non-voter's notification is itself a response.
            if n.state == PeerState::Looking {
                self.respond_to_non_voter(from, out);
            }
            return None;
        }

        match self.phase {
            Phase::Idle => None,
            Phase::Settled(_) => {
                self.receive_while_settled(from, &n, out);
                None
            }
            Phase::Looking(_) => self.receive_while_looking(now, from, &n, out),
        }
    }

    /// Records whether a voter still supports the elected leader, and reports that leader to a
    /// LOOKING one.
    fn receive_while_settled(&mut self, from: ServerId, n: &Notification, out: &mut Vec<Output>) {
        let Phase::Settled(settled) = &mut self.phase else {
            unreachable!("only called while settled")
        };
        let sender_is_looking = n.state == PeerState::Looking;

        // A LOOKING vote supports this outcome only in the same round. Settled servers keep the
        // round in which they found their leader.
        let is_current = n.round == self.round || !sender_is_looking;
        if n.leader == settled.vote.leader && is_current {
            settled.supporters.insert(from);
        } else {
            settled.supporters.remove(&from);
        }

        if sender_is_looking && self.electorate.merits_response(n) {
            let state = settled.state;
            let vote = settled.vote;
            self.send(from, state, vote, out);
        }
    }

    /// Counts a voter's notification in this server's election, if it names an eligible candidate.
    fn receive_while_looking(
        &mut self,
        now: Millis,
        from: ServerId,
        n: &Notification,
        out: &mut Vec<Output>,
    ) -> Option<Elected> {
        let looking = self.phase.looking_mut();
        looking.resend.heard(now);

        let sender_is_looking = n.state == PeerState::Looking;
        let sender_abstains = sender_is_looking && n.zxid == Zxid::NONE;
        if sender_abstains {
            // No better vote will come from it, so the finalize wait need not wait for one.
            looking.wait.heard(from);
        }

        // The sender may know this server from before it lost its data or its candidacy.
        let declines_nomination =
            n.leader == self.electorate.me() && looking.own.leader != n.leader;

        // Our notification brings a lagging server into the current round.
        let sender_lags = sender_is_looking && n.round < self.round;
        if sender_lags && self.electorate.merits_response(n) {
            let proposal = looking.proposal;
            self.send(from, PeerState::Looking, proposal, out);
        }

        if sender_abstains {
            return self.try_decide(now);
        }
        if !self.electorate.is_voter(n.leader) {
            return None;
        }
        if declines_nomination || self.excluded.contains(&n.leader) {
            return self.withdraw_vote(now, from);
        }

        match n.state {
            PeerState::Looking => self.on_vote(now, from, n, out),
            PeerState::Following | PeerState::Leading => self.on_settled(from, n),
            PeerState::Observing => None,
        }
    }

    /// The connection to `peer` came up or went down. This can only end a wait early; the I/O layer
    /// resends our last notification on a new connection.
    pub fn on_link(
        &mut self,
        now: Millis,
        peer: ServerId,
        up: bool,
        _out: &mut Vec<Output>,
    ) -> Option<Elected> {
        if self.electorate.is_voter(peer) {
            self.links.set(peer, up);
            if up {
                self.outages.on_up(peer);
            } else {
                self.outages.on_down(peer, now + self.finalize_wait);
            }
        }

        self.try_decide(now)
    }

    /// Decides if the finalize wait is over. Without a quorum, resends our vote when that is due.
    pub fn on_tick(&mut self, now: Millis, out: &mut Vec<Output>) -> Option<Elected> {
        let Phase::Looking(looking) = &mut self.phase else {
            return None;
        };

        if looking.wait.until().is_some() {
            return self.try_decide(now);
        }

        if looking.resend.due() <= now {
            looking.resend.repeated(now);
            self.notify_all(out);
        }
        None
    }

    /// When [`Election::on_tick`] is next due. `None` unless looking.
    pub fn next_deadline(&self) -> Option<Millis> {
        match &self.phase {
            Phase::Looking(looking) => Some(looking.wait.until().unwrap_or(looking.resend.due())),
            Phase::Idle | Phase::Settled(_) => None,
        }
    }

    /// Probes the selected voters. Settled ones respond with their leader, and LOOKING ones do not
    /// count the probe as a vote.
    pub fn ask(&self, is_selected: impl Fn(ServerId) -> bool, out: &mut Vec<Output>) {
        for to in self.electorate.others().filter(|voter| is_selected(*voter)) {
            out.push(Output::Ask {
                to,
                notification: self.notification(PeerState::Looking, Vote::ABSTAIN),
            });
        }
    }

    /// Changes the state reported in responses, which is initially [`Elected::state`].
    pub fn settle(&mut self, state: PeerState) {
        assert_ne!(state, PeerState::Looking, "looking is started by `look`");
        let Phase::Settled(settled) = &mut self.phase else {
            panic!("no leader is elected, so nothing is {state:?}")
        };
        settled.state = state;
    }

    /// Puts the established epoch into the vote, so that late joiners get matching responses
    /// (EL055, ZooKeeper's `updateElectionVote`, ZOOKEEPER-1732).
    pub fn set_peer_epoch(&mut self, epoch: Epoch) {
        let Phase::Settled(settled) = &mut self.phase else {
            panic!("no leader is elected for epoch {epoch:?}")
        };
        settled.vote.peer_epoch = epoch;
    }

    /// Settles on a designated leader without a round (ZooKeeper's `QuorumPeer.updateVote`). All
    /// voters count as supporters until they notify otherwise.
    pub fn appoint(
        &mut self,
        leader: ServerId,
        last_logged: Zxid,
        current_epoch: Epoch,
    ) -> Elected {
        let mut supporters = self.quorums().count();
        for voter in self.quorums().voters() {
            supporters.add(voter);
        }

        self.decide(
            Vote {
                leader,
                zxid: last_logged,
                peer_epoch: current_epoch,
            },
            supporters,
        )
    }

    /// Adopts memberships from the leader. Not allowed while looking.
    pub fn reconfigure(&mut self, active: Ensemble, last_seen: Option<Ensemble>) {
        assert!(
            !self.is_looking(),
            "configurations come from a leader or, while looking, from notifications"
        );
        self.electorate.reconfigure(active, last_seen);
    }

    /// Whether the remaining supporters and the servers that satisfy `joined` are still a quorum.
    pub fn is_still_elected(&self, joined: impl Fn(ServerId) -> bool) -> bool {
        let Phase::Settled(settled) = &self.phase else {
            panic!("no leader is elected")
        };
        let remains = |voter| settled.supporters.contains(&voter) && !self.is_lost(voter);
        self.quorums()
            .elects_where(|voter| remains(voter) || joined(voter))
    }

    /// Whether `n` is a vote of this round for a better candidate than ours.
    pub(crate) fn is_better_vote(&self, n: &Notification) -> bool {
        let is_vote = n.state == PeerState::Looking && n.round == self.round;
        let is_eligible = self.electorate.is_voter(n.leader) && !self.excluded.contains(&n.leader);
        is_vote && is_eligible && self.electorate.prefers(&Vote::of(n), &self.vote())
    }

    /// Whether `voter` was heard to support the elected leader.
    pub(crate) fn is_supporter(&self, voter: ServerId) -> bool {
        matches!(&self.phase, Phase::Settled(settled) if settled.supporters.contains(&voter))
    }

    pub fn round(&self) -> i64 {
        self.round
    }

    /// The current vote, or the winning one.
    pub fn vote(&self) -> Vote {
        match &self.phase {
            Phase::Idle => Vote::NOBODY,
            Phase::Looking(looking) => looking.proposal,
            Phase::Settled(settled) => settled.vote,
        }
    }

    pub fn is_looking(&self) -> bool {
        matches!(self.phase, Phase::Looking(_))
    }

    /// The active configuration. A newer one may have come with a notification while looking.
    pub fn ensemble(&self) -> &Ensemble {
        self.electorate.active()
    }

    /// The newest configuration known, active or not.
    pub fn last_seen(&self) -> Option<&Ensemble> {
        self.electorate.last_seen()
    }

    /// The proposed membership, which a quorum must satisfy along with the active one.
    pub fn proposed(&self) -> Option<&Ensemble> {
        self.last_seen()
            .filter(|seen| seen.version() > self.ensemble().version())
    }

    /// The proposed membership if there is one, otherwise the active one.
    pub(crate) fn newest_ensemble(&self) -> &Ensemble {
        self.proposed().unwrap_or(self.ensemble())
    }

    /// Whether only the proposed membership makes `server` a voter. It may not know that yet.
    pub fn is_to_vote(&self, server: ServerId) -> bool {
        let votes = |membership: &Ensemble| membership.voters().any(|member| member.id == server);
        self.proposed().is_some_and(votes) && !votes(self.ensemble())
    }

    /// Whether this server is an observer by the active configuration.
    pub fn observes(&self) -> bool {
        self.electorate.i_observe()
    }

    /// The quorum rules in force.
    pub fn quorums(&self) -> &Arc<Quorums> {
        self.electorate.quorums()
    }

    pub(crate) fn quorums_mut(&mut self) -> &mut Quorums {
        self.electorate.quorums_mut()
    }
}

/// While looking.
impl Election {
    /// Forgets all ballots and casts the first vote of a new round. See [`Looking::own`] for `own`.
    fn start_round(&mut self, now: Millis, own: Vote, out: &mut Vec<Output>) {
        let initial = if self.electorate.i_vote() {
            own
        } else {
            Vote::NOBODY
        };

        // No server joins the round of a supporter's empty vote, but all respond to one from an
        // earlier round.
        let next = self
            .round
            .checked_add(1)
            .expect("a later round than ROUND_MAX is ignored");
        self.round = if own == Vote::NOBODY { 0 } else { next };

        self.phase = Phase::Looking(Looking {
            own,
            initial,
            proposal: initial,
            in_round: Tally::default(),
            settled: Tally::default(),
            wait: FinalizeWait::default(),
            resend: BackOff::new(now, self.notification_min, self.notification_max),
        });

        self.propose(initial, out);
        // Our vote alone may be a quorum. The decision is left to a tick, which may be due at once.
        self.update_wait(now);
    }

    /// Adopts `vote`, counts it and notifies every voter.
    fn propose(&mut self, vote: Vote, out: &mut Vec<Output>) {
        let looking = self.phase.looking_mut();
        looking.proposal = vote;
        looking.wait.stop();

        // A server with an untrusted database (EL036) and an observer (EL035) do not count their
        // own vote.
        let names_candidate = vote.zxid != Zxid::NONE && vote != Vote::NOBODY;
        if names_candidate && self.electorate.is_voter(self.electorate.me()) {
            looking
                .in_round
                .cast(self.electorate.me(), Ballot::looking(vote, self.round));
        }

        self.notify_all(out);
    }

    /// Handles the vote of another LOOKING server.
    ///
    /// | Its round | Its vote | This server |
    /// |---|---|---|
    /// | Earlier | Any | Ignores it |
    /// | Ours | Better | Adopts and counts it |
    /// | Ours | Equal | Counts it |
    /// | Ours | Worse | Counts it, and responds with its own |
    /// | Later | Any | Joins that round and counts it, unless it is about to decide |
    fn on_vote(
        &mut self,
        now: Millis,
        from: ServerId,
        n: &Notification,
        out: &mut Vec<Output>,
    ) -> Option<Elected> {
        let looking = self.phase.looking_mut();
        // The sender has left the leader that it reported before, and must not complete that
        // leader's quorum.
        looking.settled.withdraw(from);

        let we_abstain = looking.initial.zxid == Zxid::NONE;
        if we_abstain || n.round < self.round {
            return None;
        }

        let vote = Vote::of(n);
        let is_better = self.electorate.prefers(&vote, &looking.proposal);
        if n.round > self.round {
            // Only a better vote is worth abandoning a quorum for. Otherwise the sender will find
            // the leader as a late joiner.
            let is_about_to_decide = looking.wait.until().is_some();
            if is_about_to_decide && !is_better {
                return None;
            }
            self.join_round(n.round, vote, out);
        } else if is_better {
            self.propose(vote, out);
        } else if self.electorate.prefers(&looking.proposal, &vote) {
            // The sender may have missed our vote while it was still following. Respond at once
            // instead of with ZooKeeper's next resend, 200 ms later. Only a strictly worse vote
            // gets a response, so the exchange ends, even between two candidates without weight.
            let proposal = looking.proposal;
            self.send(from, PeerState::Looking, proposal, out);
        }

        let looking = self.phase.looking_mut();
        looking.in_round.cast(from, Ballot::looking(vote, n.round));
        looking.wait.heard(from);
        self.try_decide(now)
    }

    /// Moves to a later round, in which another server has cast `vote`.
    ///
    /// Ballots count only in their own round. So `vote` competes with our initial vote, not with
    /// one adopted since, whose candidate may be gone.
    fn join_round(&mut self, round: i64, vote: Vote, out: &mut Vec<Output>) {
        let looking = self.phase.looking_mut();
        looking.in_round.clear();
        looking.wait = FinalizeWait::default();
        self.round = round;

        let best = if self.electorate.prefers(&vote, &looking.initial) {
            vote
        } else {
            looking.initial
        };
        self.propose(best, out);
    }

    /// `voter` now supports an excluded candidate, so its earlier vote no longer counts.
    fn withdraw_vote(&mut self, now: Millis, voter: ServerId) -> Option<Elected> {
        let looking = self.phase.looking_mut();
        looking.in_round.withdraw(voter);
        looking.settled.withdraw(voter);
        self.try_decide(now)
    }

    /// Handles a notification from a FOLLOWING or LEADING server, and joins its leader once a
    /// quorum reports the same one.
    fn on_settled(&mut self, from: ServerId, n: &Notification) -> Option<Elected> {
        let looking = self.phase.looking_mut();
        if n.round == self.round {
            looking.wait.heard(from);
        }

        let Looking {
            in_round, settled, ..
        } = looking;
        let found =
            late_joiner::on_settled(&self.electorate, self.round, in_round, settled, from, n)?;

        self.round = found.round;
        Some(self.decide(found.vote, found.supporters))
    }

    /// Decides if a quorum shares our vote and the finalize wait is over (EL041).
    fn try_decide(&mut self, now: Millis) -> Option<Elected> {
        self.update_wait(now);

        let Phase::Looking(looking) = &self.phase else {
            return None;
        };
        // The wait runs only while a quorum shares our vote, so its end implies that quorum.
        let is_wait_over = looking.wait.until().is_some_and(|until| until <= now);
        if !is_wait_over {
            return None;
        }

        let proposal = looking.proposal;
        let supporters = looking.in_round.supporters(
            &Ballot::looking(proposal, self.round),
            self.electorate.quorums(),
        );
        Some(self.decide(proposal, supporters))
    }

    /// Starts, cancels or shortens the finalize wait, in which a better vote may still arrive. It
    /// runs only while a quorum shares our vote.
    pub(crate) fn update_wait(&mut self, now: Millis) {
        let Phase::Looking(looking) = &mut self.phase else {
            return;
        };

        let ballot = Ballot::looking(looking.proposal, self.round);
        let supporters = looking
            .in_round
            .supporters(&ballot, self.electorate.quorums());
        if !supporters.elects() {
            looking.wait.stop();
            return;
        }

        looking.wait.start(now + self.finalize_wait);

        // A non-voter is not notified of changed votes, so it always waits in full.
        let sees_all_votes = self.electorate.i_vote();
        let candidate = ballot.vote.leader;
        let others = self.electorate.others();
        if sees_all_votes && looking.wait.can_end_early(candidate, others, &self.links) {
            looking.wait.end_now(now);
        }
    }

    /// Ends the election with `vote` as the winner.
    fn decide(&mut self, vote: Vote, supporters: AckSet) -> Elected {
        let state = if vote.leader == self.electorate.me() {
            PeerState::Leading
        } else if self.electorate.i_observe() {
            PeerState::Observing
        } else {
            PeerState::Following
        };
        self.phase = Phase::Settled(Settled {
            state,
            vote,
            supporters: supporters.into_servers(),
        });
        Elected {
            leader: vote.leader,
            round: self.round,
            vote,
            state,
        }
    }

    /// Adopts a newer membership if `reconfigEnabled`. Different members restart the election.
    fn learn_ensemble(&mut self, now: Millis, n: &Notification, out: &mut Vec<Output>) -> News {
        let Phase::Looking(Looking { own, .. }) = self.phase else {
            unreachable!("only called while looking")
        };
        let Some(text) = n.config.as_deref().filter(|_| self.reconfig_enabled) else {
            return News::Nothing;
        };

        let news = self.electorate.learn(text);
        if news == News::Members {
            // ZooKeeper resets its round here; ours only increases.
            self.start_round(now, own, out);
        }

        news
    }
}

/// Sending.
impl Election {
    fn notify_all(&self, out: &mut Vec<Output>) {
        for voter in self.electorate.others() {
            self.send(voter, PeerState::Looking, self.vote(), out);
        }
    }

    /// A non-voter only needs the current state (EL047).
    fn respond_to_non_voter(&self, to: ServerId, out: &mut Vec<Output>) {
        match &self.phase {
            Phase::Idle => {}
            Phase::Looking(looking) => self.send(to, PeerState::Looking, looking.proposal, out),
            Phase::Settled(settled) => self.send(to, settled.state, settled.vote, out),
        }
    }

    fn send(&self, to: ServerId, state: PeerState, vote: Vote, out: &mut Vec<Output>) {
        out.push(Output::Notify {
            to,
            notification: self.notification(state, vote),
        });
    }

    fn notification(&self, state: PeerState, mut vote: Vote) -> Notification {
        // With `group.N`, ZooKeeper's finalize wait throws on a voter's notification for an unknown
        // server.
        if vote == Vote::ABSTAIN && self.electorate.i_vote() {
            vote.leader = self.electorate.me();
        }

        Notification {
            state,
            leader: vote.leader,
            zxid: vote.zxid,
            round: self.round,
            peer_epoch: vote.peer_epoch,
            version: FORMAT,
            config: Some(self.electorate.text().to_owned()),
        }
    }
}
