//! Candidates that win elections but cannot be followed, for example because their quorum port is
//! blocked or their certificate is refused. Votes are ordered by history and id, so such a
//! candidate would win every round.
//!
//! After repeated failures it is excluded from the first part of each election: other servers
//! ignore votes for it, and the candidate itself abstains, which also works with ZooKeeper peers.
//! This is equivalent to losing notifications, so it cannot affect safety.

use std::collections::BTreeSet;

use oxkeeper_types::{Millis, ServerId};

use crate::core::Core;

/// A single failure is normal: the candidate crashed, or changed its vote.
const FAILURES_TO_EXCLUDE: u32 = 2;

/// Failures since this server last served clients.
#[derive(Clone, Debug, Default)]
pub(crate) struct FailedLeaders {
    /// The most recent one is last.
    failures: Vec<(ServerId, u32)>,
    elected_at: Millis,
    /// How long the last failed attempt took.
    last_attempt: Millis,
}

impl FailedLeaders {
    pub(crate) fn on_elected(&mut self, now: Millis) {
        self.elected_at = now;
    }

    /// The role ended before `leader`, which may be this server, proposed an epoch.
    pub(crate) fn on_failure(&mut self, now: Millis, leader: ServerId) {
        let known = self
            .failures
            .iter()
            .position(|(server, _)| *server == leader);
        let count = known.map_or(0, |at| self.failures.remove(at).1);

        self.failures.push((leader, count.saturating_add(1)));
        self.last_attempt = now - self.elected_at;
    }

    /// The role ended after an epoch was proposed, but before this server could serve. An excluded
    /// candidate may be the cause, because a leader steps down if a voter is ahead of it. Each
    /// therefore gets one more attempt.
    pub(crate) fn on_unfinished_epoch(&mut self) {
        for (_, count) in &mut self.failures {
            *count = (*count).min(FAILURES_TO_EXCLUDE - 1);
        }
    }

    pub(crate) fn on_success(&mut self) {
        self.failures.clear();
    }

    /// The candidates to exclude. One that the connected voters need for a quorum stays in.
    pub(crate) fn excluded(&self, core: &Core) -> BTreeSet<ServerId> {
        let mut excluded = BTreeSet::new();
        if !core.quorums().is_voter(core.me()) || core.health.is_degraded() {
            return excluded;
        }

        for (server, _) in self
            .failures
            .iter()
            .rev()
            .filter(|(_, count)| *count >= FAILURES_TO_EXCLUDE)
        {
            let remains = |voter| {
                voter != *server && !excluded.contains(&voter) && core.election.is_connected(voter)
            };
            if core.quorums().elects_where(remains) {
                excluded.insert(*server);
            }
        }

        excluded
    }

    /// Long enough for the other voters to fail in the same way, and then to hold an election.
    pub(crate) fn exclusion_time(&self, core: &Core) -> Millis {
        self.last_attempt.min(core.init_time()) + Millis(5 * core.settings.finalize_wait.0)
    }
}

#[cfg(test)]
mod tests {
    use oxkeeper_proto::election::PeerState;

    use super::*;
    use crate::testing::{Bench, durable, heard, note, z};
    use crate::{Event, Output};

    fn connected(me: i64, peers: &[i64]) -> Bench {
        let mut bench = Bench::new(me, durable(1));
        for peer in peers {
            bench.step(Event::ElectionLink {
                peer: ServerId(*peer),
                up: true,
            });
        }
        bench
    }

    fn fail_to_follow_3(bench: &mut Bench) {
        bench.elect(3);
        bench.step(Event::LeaderUnreachable {
            leader: ServerId(3),
        });
    }

    /// Delivers each `(voter, candidate)` and returns the winner.
    fn winner(bench: &mut Bench, votes: &[(i64, i64)]) -> Option<i64> {
        for &(from, leader) in votes {
            let notification = note(
                PeerState::Looking,
                leader,
                z(1, 1),
                bench.zab.report().election_round,
                1,
            );
            bench.step(heard(from, notification));
        }

        bench.pass(200);
        bench.zab.report().leader.map(|leader| leader.0)
    }

    #[test]
    fn a_candidate_that_failed_twice_loses_unless_the_quorum_needs_it() {
        for (failures, peers, expected) in [(1, &[2, 3][..], 3), (2, &[2, 3], 2), (2, &[3], 3)] {
            let mut bench = connected(1, peers);
            (0..failures).for_each(|_| fail_to_follow_3(&mut bench));
            assert_eq!(
                winner(&mut bench, &[(3, 3), (2, 2)]),
                Some(expected),
                "{failures} failures, {peers:?}"
            );
        }
    }

    #[test]
    fn an_excluded_candidate_that_is_ahead_of_the_winner_gets_another_attempt() {
        let mut bench = connected(2, &[1, 3]);
        (0..2).for_each(|_| fail_to_follow_3(&mut bench));
        assert_eq!(winner(&mut bench, &[(3, 3), (1, 2)]), Some(2));

        bench.join(3, 3, 1);
        bench.disk();
        assert!(
            bench
                .ack_epoch(3, Some(1), z(1, 9))
                .contains(&"looking".to_string())
        );

        bench.pass(200);
        assert_eq!(winner(&mut bench, &[(3, 3), (1, 2)]), Some(3));
    }

    #[test]
    fn the_exclusion_ends_if_no_other_candidate_wins() {
        let mut bench = connected(1, &[2, 3]);
        (0..2).for_each(|_| fail_to_follow_3(&mut bench));
        assert_eq!(winner(&mut bench, &[(2, 2), (2, 3), (3, 3)]), None);
        bench.pass(1000);
        assert_eq!(winner(&mut bench, &[(2, 3), (3, 3)]), Some(3));
    }

    #[test]
    fn a_leader_that_no_follower_reached_twice_abstains() {
        let mut bench = connected(3, &[1, 2]);
        let mut next_vote = || {
            bench.elect(3);
            bench.now += 20_000;
            bench
                .outputs(Event::Tick)
                .into_iter()
                .find_map(|output| match output {
                    Output::Notify { notification, .. } => {
                        Some(notification.zxid != oxkeeper_types::Zxid::NONE)
                    }
                    _ => None,
                })
        };

        assert_eq!([next_vote(), next_vote()], [Some(true), Some(false)]);
    }
}
