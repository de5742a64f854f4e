//! A new membership, as learners hear of it.

use crate::testing::{
    Bench, ensemble, members, members_txn, new_leader, proposal, txn, up_to_date, z,
};
use crate::{LinkId, Standing, ZabSettings};
use oxkeeper_proto::quorum::Packet;
use oxkeeper_types::ensemble::Ensemble;
use oxkeeper_types::{Epoch, ServerId};

/// Server 1, or the observer 4, is in sync with server 3 in epoch 2.
fn learner(me: i64) -> Bench {
    let mut settings = ZabSettings::new(ServerId(me), ensemble());
    settings.reconfig_enabled = true;
    Bench::following_with(settings, 3)
}

/// It is proposed and committed; `leader` leads by it.
fn reconfigure(f: &mut Bench, list: &Ensemble, leader: i64) -> Vec<String> {
    let zxid = list.version();
    let txn = members_txn(list);
    let leader = ServerId(leader);
    if f.zab.report().me == ServerId(4) {
        return f.packet(9, Packet::InformAndActivate { zxid, leader, txn });
    }
    f.packet(9, Packet::Proposal { zxid, txn });
    f.packet(9, Packet::CommitAndActivate { zxid, leader })
}

#[test]
fn proposed_membership_joins_quorum() {
    let mut f = learner(1);
    let list = members(&[1, 2, 5], &[], z(2, 1));

    let lines = f.packet(
        9,
        Packet::Proposal {
            zxid: z(2, 1),
            txn: members_txn(&list),
        },
    );
    assert!(
        lines.contains(&"members 0.0, proposed 2.1".to_string()),
        "{lines:?}"
    );
    assert_eq!(f.zab.report().voters, [1, 2, 3, 5].map(ServerId).into());

    let lines = f.packet(
        9,
        Packet::CommitAndActivate {
            zxid: z(2, 1),
            leader: ServerId(3),
        },
    );
    assert_eq!(lines, ["commit 2.1", "members 2.1"]);
    assert!(f.pass(20).is_empty(), "nothing has changed for this server");
}

#[test]
fn designated_leader_needs_no_election() {
    let list = members(&[1, 2, 5], &[], z(2, 1));
    let mut f = learner(1);
    assert_eq!(reconfigure(&mut f, &list, 1), ["commit 2.1", "members 2.1"]);
    let lines = f.pass(1);
    assert_eq!(
        lines,
        ["close 9: RoleOver", "looking", "preparing"],
        "committed writes get their responses first"
    );

    // It leads where a quorum by the new list comes.
    f.join(2, 2, 2);
    f.disk();
    f.ack_epoch(2, Some(2), z(2, 1));
    f.disk();
    assert!(f.ack(2, z(3, 0)).contains(&"leading 3".to_string()));

    let mut f = learner(1);
    reconfigure(&mut f, &list, 2);
    assert!(f.pass(1).is_empty(), "it may not have heard yet");
    assert_eq!(
        f.pass(19),
        [
            "close 9: RoleOver",
            "looking",
            "following 2 false",
            "dial 2"
        ]
    );
}

#[test]
fn promoted_and_demoted_learners_rejoin() {
    let list = members(&[2, 3, 4], &[1], z(2, 1));
    for (me, role) in [(4, "following 3 false"), (1, "observing 3 false")] {
        let mut f = learner(me);
        reconfigure(&mut f, &list, 3);
        assert_eq!(f.pass(20), ["close 9: RoleOver", "looking", role, "dial 3"]);
    }
}

#[test]
fn removed_server_follows_without_vote() {
    let mut f = learner(1);
    reconfigure(&mut f, &members(&[2, 3], &[], z(2, 1)), 3);
    assert!(f.pass(20).is_empty());
    assert_eq!(f.zab.report().voters, [2, 3].map(ServerId).into());
    f.closed(9);
    f.disk();
    f.find_leader(3);
    assert_eq!(
        f.zab.report().standing,
        Standing::Following(crate::Phase::Discovery)
    );
}

#[test]
fn newleader_discards_unknown_membership() {
    let mut f = learner(1);
    let list = members(&[1, 6, 7], &[], z(2, 1));
    f.packet(
        9,
        Packet::Proposal {
            zxid: z(2, 1),
            txn: members_txn(&list),
        },
    );
    f.disk();
    f.closed(9);
    assert_eq!(f.zab.report().voters.len(), 5);

    // 6 and 7 never started, so no quorum satisfies both memberships. Server 3 leads with only the
    // old one.
    f.find_leader(3);
    f.step(crate::Event::LeaderConnected { link: LinkId(9) });
    f.packet(9, super::leader_info(3));
    f.disk();
    f.packet(9, Packet::Trunc { zxid: z(1, 3) });
    f.disk();
    f.packet(
        9,
        Packet::NewLeader {
            epoch: Epoch(3),
            config: Some(ensemble().to_string()),
        },
    );

    assert_eq!(f.zab.report().voters.len(), 3);
}

#[test]
fn reconfig_during_sync_activates_at_uptodate() {
    let mut settings = ZabSettings::new(ServerId(1), ensemble());
    settings.reconfig_enabled = true;
    let mut f = Bench::discovered_with(settings, 3);
    f.packet(9, Packet::Diff { zxid: z(1, 3) });
    f.packet(9, new_leader(2));
    f.disk();

    f.packet(9, proposal(2, 1));
    let list = members(&[1, 2, 5], &[], z(2, 2));
    f.packet(
        9,
        Packet::Proposal {
            zxid: z(2, 2),
            txn: members_txn(&list),
        },
    );
    f.packet(
        9,
        Packet::Proposal {
            zxid: z(2, 3),
            txn: txn(),
        },
    );
    f.packet(9, Packet::Commit { zxid: z(2, 1) });
    f.packet(
        9,
        Packet::CommitAndActivate {
            zxid: z(2, 2),
            leader: ServerId(5),
        },
    );

    let lines = f.packet(9, up_to_date());
    assert!(lines.contains(&"members 2.2".to_string()), "{lines:?}");
    assert!(f.pass(20).contains(&"following 5 false".to_string()));
}
