//! Finds an existing leader from the notifications of FOLLOWING and LEADING servers, in our round
//! (EL048) or another (EL049). The leader itself must confirm its role (EL050). This is ZooKeeper's
//! `receivedFollowingNotification`.

use oxkeeper_proto::election::Notification;
use oxkeeper_types::ServerId;

use super::electorate::Electorate;
use super::tally::Tally;
use super::vote::{Ballot, Vote};
use crate::quorum::AckSet;

/// A leader that a quorum follows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Found {
    pub vote: Vote,
    pub round: i64,
    pub supporters: AckSet,
}

/// Handles a notification from a settled server. `round` and `in_round` are this server's round and
/// its ballots.
///
/// `settled` holds the ballots of settled servers from any round. For example, server 1 of three
/// restarts in round 1, while 2 follows 3 since round 7. The notification of 2 is no quorum. That
/// of 3 completes one and reports LEADING, so 1 follows 3 and adopts round 7.
pub(super) fn on_settled(
    electorate: &Electorate,
    round: i64,
    in_round: &mut Tally,
    settled: &mut Tally,
    from: ServerId,
    n: &Notification,
) -> Option<Found> {
    let ballot = Ballot::of(n);
    let found = |supporters| Found {
        vote: ballot.vote,
        round: n.round,
        supporters,
    };

    if n.round == round {
        // ZooKeeper drops the version here, so the epochs of one round's settled ballots are not
        // compared.
        in_round.cast(
            from,
            Ballot {
                version: 0,
                ..ballot
            },
        );
        if let Some(supporters) = established(electorate, round, in_round, &ballot) {
            return Some(found(supporters));
        }
    }

    settled.cast(from, ballot);
    established(electorate, round, settled, &ballot).map(found)
}

/// The supporting quorum, if the leader has confirmed its role or is this server in the same round.
/// For another leader, a quorum of either membership suffices: the proposed one may never have
/// committed, and its members may be absent.
fn established(
    electorate: &Electorate,
    round: i64,
    tally: &Tally,
    ballot: &Ballot,
) -> Option<AckSet> {
    let leader = ballot.vote.leader;
    let supporters = tally.supporters(ballot, electorate.quorums());

    let is_established = if leader == electorate.me() {
        ballot.round == round && supporters.elects()
    } else {
        // With an oracle, one of two voters may be leading without a follower.
        let may_be_alone =
            electorate.quorums().oracle_pair().is_some() && supporters.contains(leader);
        tally.reports_leading(leader) && (supporters.has_quorum_in_any() || may_be_alone)
    };

    is_established.then_some(supporters)
}
