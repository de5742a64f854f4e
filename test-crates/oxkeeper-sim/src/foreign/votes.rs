//! A model of ZooKeeper's election (`FastLeaderElection.lookForLeader`, `WorkerReceiver`).
//!
//! It differs from Oxkeeper's: a quorum waits 200 ms for a better vote and discards others
//! meanwhile; a settled server responds with the vote of its election; and a looking server
//! responds only to an older round.

use super::Release;
use oxkeeper_proto::election::{Notification, PeerState};
use oxkeeper_types::{Epoch, Millis, ServerId, Zxid};
use std::collections::{BTreeMap, BTreeSet};

/// ZooKeeper's timeouts.
const FINALIZE_MS: i64 = 200;
const SILENCE_MS_MIN: i64 = 200;
const SILENCE_MS_MAX: i64 = 60_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Vote {
    pub leader: ServerId,
    pub zxid: Zxid,
    pub epoch: Epoch,
}

impl Vote {
    /// The vote of an observer.
    pub const NONE: Vote = Vote {
        leader: ServerId(i64::MIN),
        zxid: Zxid(i64::MIN),
        epoch: Epoch(i64::MIN),
    };

    fn of(n: &Notification) -> Vote {
        Vote {
            leader: n.leader,
            zxid: n.zxid,
            epoch: n.peer_epoch,
        }
    }

    fn is_above(&self, other: &Vote) -> bool {
        (self.epoch, self.zxid, self.leader) > (other.epoch, other.zxid, other.leader)
    }
}

#[derive(Clone, Copy, Debug)]
struct Ballot {
    vote: Vote,
    round: i64,
    state: PeerState,
    version: i32,
}

impl Ballot {
    /// `Vote.equals`.
    fn is_like(&self, other: &Ballot) -> bool {
        if self.state == PeerState::Looking || other.state == PeerState::Looking {
            return self.vote == other.vote && self.round == other.round;
        }
        let one_is_old = (self.version > 0) != (other.version > 0);
        self.vote.leader == other.vote.leader && (one_is_old || self.vote.epoch == other.vote.epoch)
    }
}

pub struct Votes {
    me: ServerId,
    voters: BTreeSet<ServerId>,
    release: Release,
    config: String,
    /// `logicalclock`.
    round: i64,
    state: PeerState,
    /// What is proposed while looking.
    proposal: Vote,
    own: Vote,
    /// The outcome of the last election, and its round.
    settled: (Vote, i64),
    in_round: BTreeMap<ServerId, Ballot>,
    outside: BTreeMap<ServerId, Ballot>,
    silence_ms: i64,
    /// When the notification timeout, or the wait for a better vote, ends.
    due: Millis,
    is_deciding: bool,
}

/// Outgoing notifications with their recipients.
pub type Sent = Vec<(ServerId, Notification)>;

impl Votes {
    pub fn new(
        me: ServerId,
        voters: BTreeSet<ServerId>,
        release: Release,
        config: String,
    ) -> Votes {
        Votes {
            me,
            voters,
            release,
            config,
            round: 0,
            state: PeerState::Looking,
            proposal: Vote::NONE,
            own: Vote::NONE,
            settled: (Vote::NONE, 0),
            in_round: BTreeMap::new(),
            outside: BTreeMap::new(),
            silence_ms: SILENCE_MS_MIN,
            due: Millis(0),
            is_deciding: false,
        }
    }

    pub fn is_voter(&self, server: ServerId) -> bool {
        self.voters.contains(&server)
    }

    pub fn has_quorum(&self, servers: &BTreeSet<ServerId>) -> bool {
        2 * servers.intersection(&self.voters).count() > self.voters.len()
    }

    pub fn config(&self) -> &str {
        &self.config
    }

    pub fn state(&self) -> PeerState {
        self.state
    }

    pub fn due(&self) -> Option<Millis> {
        (self.state == PeerState::Looking).then_some(self.due)
    }

    /// Starts a new round.
    pub fn look(&mut self, now: Millis, last: Zxid, epoch: Epoch, out: &mut Sent) {
        let vote = Vote {
            leader: self.me,
            zxid: last,
            epoch,
        };
        self.own = if self.is_voter(self.me) {
            vote
        } else {
            Vote::NONE
        };

        self.state = PeerState::Looking;
        self.round = self.round.wrapping_add(1);
        self.in_round.clear();
        self.outside.clear();
        self.silence_ms = SILENCE_MS_MIN;

        self.propose(now, self.own, out);
        self.count(now);
    }

    /// Puts the established leader's epoch into the vote (`QuorumPeer.updateElectionVote`,
    /// ZOOKEEPER-1732).
    pub fn establish(&mut self, epoch: Epoch) {
        self.settled.0.epoch = epoch;
    }

    pub fn on_tick(&mut self, now: Millis, out: &mut Sent) -> Option<ServerId> {
        if self.state != PeerState::Looking || now < self.due {
            return None;
        }
        if self.is_deciding {
            return Some(self.decide(self.proposal, self.round));
        }

        self.silence_ms = (self.silence_ms * 2).min(SILENCE_MS_MAX);
        self.due = now + Millis(self.silence_ms);
        self.notify_all(out);
        None
    }

    pub fn on_notification(
        &mut self,
        now: Millis,
        from: ServerId,
        n: &Notification,
        out: &mut Sent,
    ) -> Option<ServerId> {
        let looks = self.state == PeerState::Looking;
        if !self.is_voter(from) {
            // A non-voter always gets the result of the last election.
            out.push((from, self.notification(self.settled.0, self.round)));
            return None;
        }

        if !looks {
            if n.state == PeerState::Looking {
                out.push((from, self.notification(self.settled.0, self.settled.1)));
            }
            return None;
        }

        if n.state == PeerState::Looking && n.round < self.round {
            out.push((from, self.notification(self.proposal, self.round)));
        }

        let vote = Vote::of(n);
        if self.is_deciding {
            if !vote.is_above(&self.proposal) {
                self.due = now + Millis(FINALIZE_MS);
                return None;
            }
            self.is_deciding = false;
        }

        self.due = now + Millis(self.silence_ms);
        if !self.is_voter(n.leader) {
            return None;
        }

        match n.state {
            PeerState::Looking => {
                self.on_vote(now, from, n, vote, out);
                None
            }
            PeerState::Following | PeerState::Leading => self.on_settled(from, n, vote),
            PeerState::Observing => None,
        }
    }

    fn on_vote(
        &mut self,
        now: Millis,
        from: ServerId,
        n: &Notification,
        vote: Vote,
        out: &mut Sent,
    ) {
        if n.zxid == Zxid::NONE || n.round < self.round {
            return;
        }

        if n.round > self.round {
            self.round = n.round;
            self.in_round.clear();
            let best = if vote.is_above(&self.own) {
                vote
            } else {
                self.own
            };
            self.propose(now, best, out);
        } else if vote.is_above(&self.proposal) {
            self.propose(now, vote, out);
        }

        self.in_round.insert(
            from,
            Ballot {
                vote,
                round: n.round,
                state: PeerState::Looking,
                version: 0,
            },
        );
        self.count(now);
    }

    /// With a quorum for the proposal, waits for a better vote.
    fn count(&mut self, now: Millis) {
        let mine = Ballot {
            vote: self.proposal,
            round: self.round,
            state: PeerState::Looking,
            version: 0,
        };
        if self.agree(&self.in_round, &mine) {
            self.is_deciding = true;
            self.due = now + Millis(FINALIZE_MS);
        }
    }

    /// Joins an existing leader if a quorum agrees on it (`receivedFollowingNotification`).
    fn on_settled(&mut self, from: ServerId, n: &Notification, vote: Vote) -> Option<ServerId> {
        let ballot = Ballot {
            vote,
            round: n.round,
            state: n.state,
            version: n.version,
        };

        if n.round == self.round {
            self.in_round.insert(
                from,
                Ballot {
                    version: 0,
                    ..ballot
                },
            );
            if self.agree(&self.in_round, &ballot) && self.leads(&self.in_round, n) {
                return Some(self.decide(vote, n.round));
            }
        }

        self.outside.insert(from, ballot);
        if self.agree(&self.outside, &ballot) && self.leads(&self.outside, n) {
            self.round = n.round;
            return Some(self.decide(vote, n.round));
        }

        None
    }

    fn agree(&self, ballots: &BTreeMap<ServerId, Ballot>, ballot: &Ballot) -> bool {
        self.has_quorum(
            &ballots
                .iter()
                .filter(|(_, other)| ballot.is_like(other))
                .map(|(id, _)| *id)
                .collect(),
        )
    }

    fn leads(&self, ballots: &BTreeMap<ServerId, Ballot>, n: &Notification) -> bool {
        if n.leader == self.me {
            return n.round == self.round;
        }
        ballots
            .get(&n.leader)
            .is_some_and(|ballot| ballot.state == PeerState::Leading)
    }

    fn decide(&mut self, vote: Vote, round: i64) -> ServerId {
        self.is_deciding = false;
        self.settled = (vote, round);
        self.state = match vote.leader {
            leader if leader == self.me => PeerState::Leading,
            _ if self.is_voter(self.me) => PeerState::Following,
            _ => PeerState::Observing,
        };
        vote.leader
    }

    fn propose(&mut self, now: Millis, vote: Vote, out: &mut Sent) {
        self.proposal = vote;
        self.is_deciding = false;
        self.due = now + Millis(self.silence_ms);

        if self.is_voter(self.me) {
            let mine = Ballot {
                vote,
                round: self.round,
                state: PeerState::Looking,
                version: 0,
            };
            self.in_round.insert(self.me, mine);
        }

        self.notify_all(out);
    }

    fn notify_all(&self, out: &mut Sent) {
        let others = self.voters.iter().filter(|voter| **voter != self.me);
        out.extend(others.map(|voter| (*voter, self.notification(self.proposal, self.round))));
    }

    fn notification(&self, vote: Vote, round: i64) -> Notification {
        let is_old = self.release == Release::V34;
        Notification {
            state: self.state,
            leader: vote.leader,
            zxid: vote.zxid,
            round,
            peer_epoch: vote.epoch,
            version: if is_old { 1 } else { 2 },
            config: (!is_old).then(|| self.config.clone()),
        }
    }
}
