//! A new membership, from its proposal to who leads by it.

use crate::testing::{Bench, durable, ensemble, heard, hello, members, members_txn, note, z};
use crate::{Event, LinkId, ZabSettings};
use oxkeeper_proto::election::PeerState;
use oxkeeper_proto::quorum::{LearnerInfo, Packet};
use oxkeeper_types::ensemble::Ensemble;
use oxkeeper_types::{Epoch, ServerId};

/// Server 1 leads epoch 2; 2 and 3 vote, 4 observes, 5 is in no list and follows. Server N has link
/// N.
fn leader() -> Bench {
    let mut settings = ZabSettings::new(ServerId(1), ensemble());
    settings.reconfig_enabled = true;
    let mut l = Bench::established_with(settings, 3);
    l.sync(3, 3, z(1, 3));
    l.sync(4, 4, z(1, 3));

    l.step(Event::LearnerConnected { link: LinkId(5) });
    let Packet::FollowerInfo {
        accepted_epoch,
        info,
    } = hello(3, 1)
    else {
        panic!("server 3 votes")
    };
    let info = LearnerInfo {
        server: Some(ServerId(5)),
        ..info
    };
    l.packet(
        5,
        Packet::FollowerInfo {
            accepted_epoch,
            info,
        },
    );
    l.ack_epoch(5, Some(1), z(1, 3));
    l.ack(5, z(2, 0));
    l
}

fn propose(l: &mut Bench, list: &Ensemble) -> Vec<String> {
    assert_eq!(l.zab.next_zxid(), Some(list.version()));
    l.step(Event::Propose {
        zxid: list.version(),
        txn: members_txn(list),
    })
}

#[test]
fn reconfig_needs_old_and_new_quorum() {
    let mut l = leader();

    // 4 joins as a voter, 3 leaves.
    let list = members(&[1, 2, 4], &[], z(2, 1));
    let lines = propose(&mut l, &list);
    assert_eq!(
        lines,
        [
            "append 2.1",
            "2 PROPOSAL 2.1",
            "3 PROPOSAL 2.1",
            "5 PROPOSAL 2.1",
            "members 2.0, proposed 2.1"
        ]
    );

    assert_eq!(l.disk(), [""; 0]);
    assert!(
        l.ack(3, z(2, 1)).is_empty(),
        "with 3 the old ones are two of three, the new ones one of three"
    );
    let lines = l.ack(2, z(2, 1));
    assert_eq!(
        lines,
        [
            "2 COMMITANDACTIVATE 2.1 1",
            "3 COMMITANDACTIVATE 2.1 1",
            "4 INFORMANDACTIVATE 2.1 1",
            "5 COMMITANDACTIVATE 2.1 1",
            "commit 2.1",
            "members 2.1"
        ]
    );

    // Only the new list counts.
    l.propose();
    l.disk();
    assert!(l.ack(3, z(2, 2)).is_empty());
    assert!(l.ack(2, z(2, 2)).contains(&"commit 2.2".to_string()));
}

#[test]
fn reconfig_commits_before_later_proposals() {
    let mut l = leader();
    propose(&mut l, &members(&[1, 2, 4], &[], z(2, 1)));
    l.propose();
    l.disk();
    let lines = l.ack(2, z(2, 2));
    let to_2: Vec<&String> = lines.iter().filter(|line| line.starts_with("2 ")).collect();
    assert_eq!(to_2, ["2 COMMITANDACTIVATE 2.1 1", "2 COMMIT 2.2"]);
}

#[test]
fn only_followers_in_sync_make_a_quorum_of_new_members() {
    let l = leader();
    let has = |voters: &[i64]| l.zab.has_synced(&members(voters, &[], z(2, 1)));
    assert!(
        has(&[1, 2, 5]) && has(&[2, 3, 5]),
        "a non-voting follower may be promoted"
    );
    assert!(
        has(&[1, 2, 4]) && !has(&[1, 4]),
        "an observer may, too, where the others are a quorum"
    );
    assert!(!has(&[1, 6, 7]) && has(&[1, 2, 6]));
}

#[test]
fn removed_leader_designates_most_advanced_voter() {
    let mut l = leader();
    propose(&mut l, &members(&[2, 3, 5], &[], z(2, 1)));
    l.propose();
    l.disk();
    l.ack(2, z(2, 1));

    let lines = l.ack(5, z(2, 2));
    assert!(
        lines.contains(&"2 COMMITANDACTIVATE 2.1 5".to_string()),
        "{lines:?}"
    );
    assert!(
        l.ack(3, z(2, 2)).is_empty(),
        "later proposals are for the next leader to commit"
    );

    assert!(l.closed(5).is_empty(), "2 and 3 are a quorum");
    assert_eq!(
        l.closed(3),
        [
            "close 2: RoleOver",
            "close 4: RoleOver",
            "looking",
            "following 5 false",
            "dial 5"
        ]
    );
}

#[test]
fn replaced_leader_steps_down_on_timer() {
    let mut l = leader();
    propose(&mut l, &members(&[2, 3, 5], &[], z(2, 1)));
    l.disk();
    l.ack(2, z(2, 1));
    l.ack(3, z(2, 1));
    assert!(
        !l.pass(1000).contains(&"looking".to_string()),
        "its COMMIT may be on the way"
    );
    assert!(l.pass(1000).ends_with(&[
        "looking".into(),
        "following 3 false".into(),
        "dial 3".into()
    ]));
}

#[test]
fn leader_with_new_address_is_replaced() {
    let mut l = leader();
    let mut list = members(&[1, 2, 3], &[4], z(2, 1));
    list.member_mut(ServerId(1)).expect("a member").addresses[0].quorum_port = 7;
    propose(&mut l, &list);
    l.disk();
    assert!(
        l.ack(3, z(2, 1))
            .contains(&"3 COMMITANDACTIVATE 2.1 3".to_string())
    );
}

/// Data directories were erased, and the files with the list were kept.
#[test]
fn first_epoch_exceeds_membership_version() {
    let mut settings = ZabSettings::new(ServerId(1), members(&[1, 2, 3], &[4], z(7, 5)));
    settings.reconfig_enabled = true;
    let mut l = Bench::established_with(settings, 0);
    assert_eq!(l.zab.next_zxid(), Some(z(8, 1)));
    propose(&mut l, &members(&[1, 2], &[], z(8, 1)));
    l.disk();
    assert!(l.ack(2, z(8, 1)).contains(&"members 8.1".to_string()));
}

#[test]
fn an_observer_that_the_proposed_membership_promotes_counts_for_a_new_epoch() {
    let mut settings = ZabSettings::new(ServerId(1), ensemble());
    settings.reconfig_enabled = true;
    settings.last_seen = Some(members(&[1, 4], &[], z(1, 3)));
    let mut l = Bench::with(settings, durable(3));
    let notification = note(PeerState::Looking, 1, z(1, 3), 1, 1);
    l.step(heard(4, notification));

    l.elect(1);
    l.join(2, 2, 1);
    l.disk();
    assert_eq!(
        l.zab.report().epoch,
        None,
        "the proposed membership has no quorum"
    );

    l.join(4, 4, 1);
    l.disk();
    assert_eq!(l.zab.report().epoch, Some(Epoch(2)));
}
