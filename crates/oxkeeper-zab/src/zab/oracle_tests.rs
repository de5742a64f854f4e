//! Transcripts of two voters with an oracle.

use oxkeeper_proto::election::PeerState;
use oxkeeper_types::{ServerId, Zxid};

use crate::testing::{Bench, durable, ensemble, members, note, z};
use crate::{Event, ZabSettings};

fn settings(me: i64) -> ZabSettings {
    ZabSettings {
        reconfig_enabled: true,
        oracle: true,
        ..ZabSettings::new(ServerId(me), members(&[1, 2], &[4], Zxid::ZERO))
    }
}

fn elected_alone(me: i64) -> Bench {
    let mut b = Bench::with(settings(me), durable(3));
    assert!(
        b.oracle(true).is_empty() && b.pass(999).is_empty(),
        "the other voter gets time to respond"
    );
    b.pass(1);
    assert!(b.oracle(false).is_empty() && b.pass(5000).is_empty());
    b.oracle(true);
    assert_eq!(b.pass(200)[0], "preparing");
    b
}

#[test]
fn an_authorised_voter_leads_alone_in_an_epoch_that_the_other_cannot_choose() {
    for (me, epoch) in [(1, 3), (2, 2)] {
        let mut b = elected_alone(me);
        assert!(b.disk().contains(&format!("leading {epoch}")));
        assert_eq!(b.propose(), [format!("append {epoch}.1")]);
        assert_eq!(b.disk(), [format!("commit {epoch}.1")]);
    }
}

#[test]
fn the_oracle_counts_only_while_the_follower_is_missing() {
    let mut l = Bench::established_with(settings(1), 3);
    l.propose();
    assert!(!l.queries_oracle && l.oracle(true).is_empty() && l.disk().is_empty());
    assert!(l.closed(2).is_empty() && l.queries_oracle);
    assert!(l.zab.next_deadline().0 <= l.now);
    assert_eq!(l.oracle(true), ["commit 2.1"]);
    assert!(l.queries_oracle, "each batch needs a fresh response");
    l.sync(3, 2, z(2, 1));
    assert!(!l.queries_oracle);
    l.propose();
    assert!(l.disk().is_empty());
    assert_eq!(l.ack(3, z(2, 2)), ["3 COMMIT 2.2", "commit 2.2"]);
}

#[test]
fn a_revoked_grant_stops_commits_and_syncs_at_once() {
    assert_eq!(elected_alone(1).oracle(false), ["looking"]);
    let mut l = elected_alone(1);
    l.disk();
    l.propose();
    l.oracle(false);
    assert!(l.disk().is_empty() && l.step(Event::ConfirmLeadership).is_empty());
    assert_eq!([l.pass(1000), l.pass(1000)].concat(), ["looking"]);
}

#[test]
fn a_returning_voter_and_an_observer_join_a_lone_leader() {
    for me in [1, 4] {
        let mut b = Bench::with(settings(me), durable(3));
        b.oracle(true);
        let leader = ServerId(2);
        let notification = note(PeerState::Leading, leader.0, z(1, 3), 7, 2);

        assert_eq!(
            b.step(Event::Notification {
                from: leader,
                notification
            })[1],
            "dial 2"
        );
    }
}

#[test]
fn three_voters_ignore_the_oracle() {
    let mut l = Bench::established_with(
        ZabSettings {
            oracle: true,
            ..ZabSettings::new(ServerId(1), ensemble())
        },
        3,
    );
    assert_eq!(l.closed(2), ["looking"]);
    l.pass(5000);
    assert!(!l.queries_oracle && l.oracle(true).is_empty() && l.pass(5000).is_empty());
}
