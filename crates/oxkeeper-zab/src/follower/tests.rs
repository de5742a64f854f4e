//! Transcripts of a follower and of an observer, phase by phase.

mod members;

use super::super::testing::{
    Bench, commit, durable, ensemble, error_txn, new_leader, proposal, txn, up_to_date, z,
};
use crate::testing::{heard, note};
use crate::{Event, LinkId, Standing, ZabSettings};
use oxkeeper_proto::election::PeerState;
use oxkeeper_proto::quorum::{LEARNER_PROTOCOL, Packet};
use oxkeeper_types::persist::Persisted;
use oxkeeper_types::{Epoch, ServerId};

fn leader_info(epoch: i64) -> Packet {
    Packet::LeaderInfo {
        epoch: Epoch(epoch),
        protocol_version: LEARNER_PROTOCOL,
    }
}

/// Elects server 3 again and runs discovery. Returns the last outputs.
fn meet_next_leader(f: &mut Bench, epoch: i64) -> Vec<String> {
    f.elect(3);
    f.step(Event::LeaderConnected { link: LinkId(9) });
    f.packet(9, leader_info(epoch));
    f.disk()
}

fn assert_over(lines: &[String], reason: &str) {
    assert!(
        lines[0].starts_with("close 9: ") && lines[0].contains(reason),
        "{reason}: {lines:?}"
    );
    assert_eq!(lines[1], "looking", "{lines:?}");
}

// ---- phase 1, paper: f.p is stored before ACK-E

#[test]
fn accepted_epoch_is_durable_before_ackepoch() {
    let mut f = Bench::new(1, durable(3));
    assert_eq!(f.elect(3), ["following 3 false", "dial 3"]);
    assert_eq!(
        f.step(Event::LeaderConnected { link: LinkId(9) }),
        ["9 FOLLOWERINFO 1"]
    );
    assert_eq!(f.packet(9, leader_info(2)), ["accepted 2"]);
    assert_eq!(f.disk(), ["9 ACKEPOCH 1 1.3"]);
}

#[test]
fn epoch_is_promised_only_once() {
    // Given a promise of epoch 2 to a leader that was lost
    let mut f = Bench::discovered(1, 3);
    f.closed(9);
    f.elect(3);
    // When the same epoch is proposed again
    assert_eq!(
        f.step(Event::LeaderConnected { link: LinkId(10) }),
        ["10 FOLLOWERINFO 2"]
    );
    // Then it responds with -1 at once
    assert_eq!(f.packet(10, leader_info(2)), ["10 ACKEPOCH -1 1.3"]);
}

#[test]
fn next_role_waits_for_pending_epoch_write() {
    let mut f = Bench::new(1, durable(3));
    f.elect(3);
    f.step(Event::LeaderConnected { link: LinkId(9) });
    f.packet(9, leader_info(2));
    f.closed(9);
    f.elect(3);
    f.step(Event::LeaderConnected { link: LinkId(10) });
    assert!(
        f.packet(10, leader_info(2)).is_empty(),
        "epoch 2 is not durable yet"
    );
    assert_eq!(f.disk(), ["10 ACKEPOCH -1 1.3"]);
}

#[test]
fn an_epoch_below_the_promise_ends_the_role() {
    let mut f = Bench::discovered(1, 3);
    f.closed(9);
    f.elect(3);
    f.step(Event::LeaderConnected { link: LinkId(9) });
    assert_over(
        &f.packet(9, leader_info(1)),
        "at least 2 in LEADERINFO, got 1",
    );
}

/// A leader of an epoch below the promise is found again at once, and would be dialled without end.
#[test]
fn voter_pauses_after_repeated_failed_attempts() {
    let mut f = Bench::discovered(1, 3);
    f.closed(9);
    for _ in 0..2 {
        f.elect(3);
        f.step(Event::LeaderConnected { link: LinkId(9) });
        f.packet(9, leader_info(1));
    }
    // It pauses before the next election.
    assert_eq!(f.zab.next_deadline().0, f.now + 200);
    f.pass(200);
    assert_eq!(f.elect(3), ["following 3 false", "dial 3"]);
}

#[test]
fn epoch_near_maximum_is_refused() {
    for epoch in [0x7fff_ffff, 0x7fff_0000] {
        let mut f = Bench::new(1, durable(3));
        f.elect(3);
        f.step(Event::LeaderConnected { link: LinkId(9) });
        assert_over(&f.packet(9, leader_info(epoch)), "close to the maximum");
        assert_eq!(f.zab.report().accepted_epoch, Epoch(1));
    }
}

#[test]
fn a_leader_with_an_old_protocol_gets_no_promise() {
    let mut f = Bench::new(1, durable(3));
    f.elect(3);
    f.step(Event::LeaderConnected { link: LinkId(9) });

    let old = Packet::LeaderInfo {
        epoch: Epoch(2),
        protocol_version: 1,
    };
    assert_over(&f.packet(9, old), "protocol");
    assert_eq!(f.zab.report().accepted_epoch, Epoch(1));
}

#[test]
fn a_leader_that_cannot_be_reached_ends_the_role() {
    let mut f = Bench::new(1, durable(3));
    f.elect(3);
    assert_eq!(
        f.step(Event::LeaderUnreachable {
            leader: oxkeeper_types::ServerId(3)
        }),
        ["looking"]
    );
}

// ---- phase 2, paper: history, then f.a, then ACK-LD

#[test]
fn committed_history_then_the_epoch_then_the_ack_of_newleader() {
    // ZOOKEEPER-4643, 4646, 4785 (BG005 to BG007) and 3911 (BG004): the epoch or the ACK before the
    // history is on disk; ZOOKEEPER-4394, 4685 (BG008, BG009): a COMMIT or an ACK around the ACK of
    // NEWLEADER.
    let mut f = Bench::discovered(1, 3);
    for packet in [
        Packet::Diff { zxid: z(1, 5) },
        proposal(1, 4),
        commit(1, 4),
        proposal(1, 5),
        commit(1, 5),
    ] {
        assert!(f.packet(9, packet).is_empty());
    }

    // Given a proposal that has no COMMIT yet
    assert!(f.packet(9, proposal(2, 1)).is_empty());

    let lines = f.packet(9, new_leader(2));
    assert_eq!(
        lines,
        [
            "append 1.4",
            "proposed 1.4",
            "append 1.5",
            "proposed 1.5",
            "current 2"
        ]
    );
    assert!(
        f.disk_once().is_empty() && f.disk_once().is_empty(),
        "the log is there, the epoch is not"
    );
    assert_eq!(f.disk_once(), ["9 ACK 2.0"]);

    // A COMMIT between the ACK and UPTODATE finds its proposal (BG008).
    assert!(f.packet(9, commit(2, 1)).is_empty() && f.packet(9, proposal(2, 2)).is_empty());

    let lines = f.packet(9, up_to_date());
    let expected = ["9 ACK 2.0", "commit 1.5", "following 3 true"];
    assert_eq!(lines[..3], expected);
    assert_eq!(
        lines[3..],
        [
            "append 2.1",
            "proposed 2.1",
            "append 2.2",
            "proposed 2.2",
            "commit 2.1"
        ]
    );

    // Then each of these is acknowledged for itself; what came before NEWLEADER is not.
    assert_eq!(f.disk(), ["9 ACK 2.1", "9 ACK 2.2"]);
}

#[test]
fn snapshot_holds_later_packets_until_installed() {
    let mut f = Bench::discovered(1, 3);
    assert!(f.packet(9, Packet::Snap { zxid: z(1, 8) }).is_empty());

    // A ZooKeeper leader begins to forward before it takes the snapshot's zxid: 1.7 and 1.8 are in
    // it.
    for packet in [
        proposal(1, 7),
        commit(1, 7),
        proposal(1, 8),
        commit(1, 8),
        proposal(1, 9),
        commit(1, 9),
        new_leader(2),
    ] {
        assert!(f.packet(9, packet).is_empty());
    }

    // While the I/O layer reads, it is the one that watches the link.
    assert!(f.pass(1_000_000).is_empty());

    assert_eq!(
        f.step(Event::SnapshotReceived { link: LinkId(9) }),
        ["install 1.8"]
    );
    assert_eq!(f.disk_once(), ["append 1.9", "proposed 1.9", "current 2"]);
    assert_eq!(f.disk(), ["9 ACK 2.0"]);
    assert_eq!(
        f.packet(9, up_to_date()),
        ["9 ACK 2.0", "commit 1.9", "following 3 true"]
    );
}

#[test]
fn second_sync_during_replacement_is_refused() {
    let first = [
        Packet::Snap { zxid: z(1, 8) },
        Packet::Trunc { zxid: z(1, 2) },
    ];
    let then = [
        Packet::Snap { zxid: z(1, 9) },
        Packet::Trunc { zxid: z(1, 1) },
        Packet::Diff { zxid: z(1, 8) },
    ];

    for announced in &first {
        for (other, installing) in then
            .iter()
            .flat_map(|other| [(other, false), (other, true)])
        {
            let mut f = Bench::discovered(1, 3);
            f.packet(9, announced.clone());
            if installing && matches!(announced, Packet::Snap { .. }) {
                f.step(Event::SnapshotReceived { link: LinkId(9) });
            }
            assert_over(&f.packet(9, other.clone()), "after TRUNC or SNAP");
            // The late stream is ignored.
            assert!(
                f.step(Event::SnapshotReceived { link: LinkId(9) })
                    .is_empty()
            );
        }
    }
}

#[test]
fn zxid_beyond_leader_epoch_is_refused() {
    let mut f = Bench::discovered(1, 3);
    assert_over(
        &f.packet(9, Packet::Snap { zxid: z(3, 1) }),
        "up to the leader's epoch 2",
    );

    let mut f = Bench::discovered(1, 3);
    f.packet(9, Packet::Diff { zxid: z(1, 3) });
    assert_over(&f.packet(9, proposal(3, 1)), "up to the leader's epoch 2");

    let mut f = Bench::following(1, 3);
    assert_over(&f.packet(9, proposal(3, 1)), "up to the leader's epoch 2");

    let mut o = Bench::following(4, 3);
    assert_over(
        &o.packet(
            9,
            Packet::Inform {
                zxid: z(3, 1),
                txn: txn(),
            },
        ),
        "up to the leader's epoch 2",
    );
}

#[test]
fn truncation_to_missing_zxid_ends_role() {
    // BG029: the log ends earlier, so the leader must plan again.
    let mut f = Bench::discovered(1, 5);
    f.packet(9, Packet::Trunc { zxid: z(1, 3) });
    assert_over(
        &f.step(Event::StateReplaced { last: z(1, 2) }),
        "TRUNC to a transaction of our log",
    );
    assert_eq!(
        f.zab.last_logged(),
        z(1, 2),
        "and the election knows what there is"
    );
}

#[test]
fn newleader_waits_for_truncation() {
    let mut f = Bench::discovered(1, 5);
    assert_eq!(
        f.packet(9, Packet::Trunc { zxid: z(1, 3) }),
        ["truncate 1.3"]
    );
    assert!(f.packet(9, new_leader(2)).is_empty());
    assert_eq!(f.disk_once(), ["current 2"]);
    assert_eq!(f.disk_once(), ["9 ACK 2.0"]);
}

#[test]
fn election_waits_for_truncation() {
    // ZOOKEEPER-5094 (BG015): a server must not vote with a zxid that is being truncated.
    let mut f = Bench::discovered(1, 5);
    f.packet(9, Packet::Trunc { zxid: z(1, 3) });
    let round = f.zab.report().election_round;
    assert_eq!(f.closed(9), ["looking"]);
    assert_eq!(f.zab.report().election_round, round);
    f.disk();
    assert_eq!(
        (f.zab.report().election_round, f.zab.last_logged()),
        (round + 1, z(1, 3))
    );
}

#[test]
fn a_snapshot_whose_leader_fails_leaves_the_epoch_alone() {
    for newleader_came in [false, true] {
        let mut f = Bench::discovered(1, 3);
        f.packet(9, Packet::Snap { zxid: z(1, 8) });
        if newleader_came {
            f.packet(9, new_leader(2));
        }
        assert_eq!(
            f.step(Event::SnapshotReceived { link: LinkId(9) }),
            ["install 1.8"]
        );
        assert_eq!(f.closed(9), ["looking"]);
        f.disk();
        assert_eq!(
            (f.zab.last_logged(), f.zab.report().current_epoch),
            (z(1, 8), Epoch(1))
        );
    }
}

#[test]
fn impossible_truncation_requests_snapshot() {
    for link_breaks in [false, true] {
        let mut f = Bench::discovered(1, 5);
        assert_eq!(
            f.packet(9, Packet::Trunc { zxid: z(1, 2) }),
            ["truncate 1.2"]
        );
        let round = f.zab.report().election_round;
        if link_breaks {
            f.closed(9);
        }

        f.forget_disk();
        let over = f.step(Event::Persisted(Persisted::CannotTruncate {
            last: z(1, 5),
        }));
        if !link_breaks {
            assert_eq!(over[..2], ["close 9: CannotTruncate", "looking"]);
        }

        // It votes with what it has,
        assert_eq!(
            (f.zab.last_logged(), f.zab.report().election_round),
            (z(1, 5), round + 1)
        );

        // and requests a snapshot from the next leader.
        assert_eq!(meet_next_leader(&mut f, 3), ["9 ACKEPOCH 1 -1 kept 1.5"]);
        f.packet(9, Packet::Snap { zxid: z(2, 1) });
        assert_eq!(
            f.step(Event::SnapshotReceived { link: LinkId(9) }),
            ["install 2.1"]
        );

        f.closed(9);
        f.disk();
        assert_eq!(
            meet_next_leader(&mut f, 4),
            ["9 ACKEPOCH 1 2.1"],
            "that is a history again"
        );
    }
}

#[test]
fn a_preference_for_a_snapshot_lapses_if_a_leader_does_not_respond() {
    let request = ["9 ACKEPOCH 1 -1 kept 1.5"];
    let mut f = Bench::discovered(1, 5);
    f.step(Event::PreferSnapshot);
    assert_eq!(meet_next_leader(&mut f, 3), request);

    f.packet(9, Packet::Snap { zxid: z(2, 1) });
    f.closed(9);
    assert_eq!(meet_next_leader(&mut f, 4), request, "it had responded");

    f.closed(9);
    f.pass(200);
    assert_eq!(meet_next_leader(&mut f, 5), ["9 ACKEPOCH 1 1.5"]);
}

#[test]
fn a_preference_for_a_snapshot_lapses_once_the_server_has_led() {
    let mut f = Bench::discovered(1, 5);
    f.step(Event::PreferSnapshot);
    f.elect(1);
    f.join(2, 2, 2);
    f.disk();
    f.ack_epoch(2, Some(1), z(1, 5));
    f.disk();
    f.ack(2, z(3, 0));
    assert!(f.zab.report().is_established_leader());

    f.closed(2);
    assert_eq!(meet_next_leader(&mut f, 4), ["9 ACKEPOCH 3 1.5"]);
}

#[test]
fn learner_needing_snapshot_refuses_diff_and_trunc() {
    for packet in [
        Packet::Diff { zxid: z(1, 5) },
        Packet::Trunc { zxid: z(1, 2) },
    ] {
        let mut f = Bench::discovered(1, 5);
        f.packet(9, Packet::Trunc { zxid: z(1, 2) });
        f.forget_disk();
        f.step(Event::Persisted(Persisted::CannotTruncate {
            last: z(1, 5),
        }));
        meet_next_leader(&mut f, 3);
        let lines = f.packet(9, packet);
        assert!(lines[0].starts_with("close 9: Misbehaved"), "{lines:?}");
    }
}

#[test]
fn committed_history_is_never_removed() {
    // Agreement: a leader whose history lacks it cannot be one.
    for packet in [
        Packet::Trunc { zxid: z(1, 2) },
        Packet::Snap { zxid: z(1, 2) },
    ] {
        let mut f = Bench::following(1, 3);
        f.closed(9);
        meet_next_leader(&mut f, 3);
        assert_over(
            &f.packet(9, packet),
            "everything through 0x100000003, which is committed",
        );
    }
}

#[test]
fn snapshot_may_precede_committed_epoch_start() {
    // A ZooKeeper leader names its snapshot for the beginning of its epoch, and fails
    // before it has proposed anything.
    for (next, keeps) in [(z(2, 5), true), (z(1, 2), false)] {
        let mut f = Bench::following(1, 3);
        f.closed(9);
        meet_next_leader(&mut f, 3);
        f.packet(9, Packet::Snap { zxid: z(3, 0) });
        f.step(Event::SnapshotReceived { link: LinkId(9) });
        f.disk();
        f.packet(9, new_leader(3));
        f.disk();
        assert!(
            f.packet(9, Packet::UpToDate { zxid: z(3, 0) })
                .contains(&"commit 3.0".to_string())
        );

        f.closed(9);
        meet_next_leader(&mut f, 4);
        let lines = f.packet(9, Packet::Snap { zxid: next });

        if keeps {
            assert_eq!(
                f.step(Event::SnapshotReceived { link: LinkId(9) }),
                ["install 2.5"]
            );
            f.disk();
            assert_eq!(
                (f.zab.last_logged(), f.zab.report().last_committed),
                (next, next)
            );
        } else {
            assert_over(&lines, "everything through 0x100000003, which is committed");
        }
    }
}

#[test]
fn gap_in_history_ends_role() {
    // ZOOKEEPER-4925 (BG011, a hole is passed on; QP077, each proposal follows the last)
    let mut f = Bench::discovered(1, 3);
    f.packet(9, Packet::Diff { zxid: z(1, 5) });
    assert_over(
        &f.packet(9, proposal(1, 5)),
        "follows 0x100000003, got 0x100000005",
    );
}

#[test]
fn a_duplicate_proposal_ends_the_role() {
    let mut f = Bench::following(1, 3);
    f.packet(9, proposal(2, 1));
    assert_over(&f.packet(9, proposal(2, 1)), "follows");
}

#[test]
fn commit_mismatch_ends_role() {
    // BG032, ZooKeeper warns of it in synchronisation (QP081) and ends its process in broadcast
    // (QP086).
    let mut f = Bench::discovered(1, 3);
    f.packet(9, Packet::Diff { zxid: z(1, 5) });
    f.packet(9, proposal(1, 4));
    assert_over(
        &f.packet(9, commit(1, 5)),
        "COMMIT of the oldest proposal, 0x100000004, got COMMIT of 0x100000005",
    );
    let mut f = Bench::following(1, 3);
    assert_over(&f.packet(9, commit(2, 1)), "no COMMIT without a proposal");
}

#[test]
fn newleader_of_another_epoch_and_uptodate_before_our_ack_end_the_role() {
    let mut f = Bench::discovered(1, 3);
    f.packet(9, Packet::Diff { zxid: z(1, 3) });
    assert_over(
        &f.packet(9, new_leader(3)),
        "NEWLEADER of epoch 2, got epoch 3",
    );
    let mut f = Bench::discovered(1, 3);
    f.packet(9, Packet::Diff { zxid: z(1, 3) });
    f.packet(9, new_leader(2));
    assert_over(&f.packet(9, up_to_date()), "got UPTODATE");
}

/// A follower of `leader` 3 that got this configuration with NEWLEADER.
fn with_newleader_config(reconfig_enabled: bool, config: &str) -> Bench {
    let settings = ZabSettings {
        reconfig_enabled,
        ..ZabSettings::new(ServerId(1), ensemble())
    };
    let mut f = Bench::with(settings, durable(3));

    f.elect(3);
    f.step(Event::LeaderConnected { link: LinkId(9) });
    f.packet(9, leader_info(2));
    f.disk();
    f.packet(9, Packet::Diff { zxid: z(1, 3) });
    f.packet(
        9,
        Packet::NewLeader {
            epoch: Epoch(2),
            config: Some(config.into()),
        },
    );
    f
}

#[test]
fn the_configuration_of_newleader_counts_from_then_on() {
    // QP044: version 0 of everybody becomes the first epoch's; a quorum is one of both.
    let mut named = ensemble();
    named.set_version(z(2, 0));
    let mut f = with_newleader_config(true, &named.to_string());
    assert_eq!(f.zab.report().voters.len(), 3);
    f.disk();
    assert!(
        f.packet(9, up_to_date())
            .ends_with(&["following 3 true".into(), "members 2.0".into()])
    );
}

#[test]
fn leader_membership_is_ignored_without_reconfig() {
    // ZOOKEEPER-3814, 3829: this server's file lists three voters, the leader's list has another,
    // and a version.
    let larger = format!("{}\nserver.7=h7:1:2:participant", ensemble())
        .replace("version=0", "version=100000000");
    let mut f = with_newleader_config(false, &larger);

    let voters = f.zab.report().voters;
    assert_eq!(voters, [1, 2, 3].map(ServerId).into());
    f.disk();
    assert_eq!(
        f.packet(9, up_to_date()).last().map(String::as_str),
        Some("following 3 true")
    );
    assert_eq!(
        (f.zab.ensemble(), f.zab.report().voters),
        (&ensemble(), voters)
    );

    // With it, a quorum is one of both lists.
    assert_eq!(
        with_newleader_config(true, &larger).zab.report().voters,
        [1, 2, 3, 7].map(ServerId).into()
    );
}

#[test]
fn follower_leaves_non_voting_leader() {
    let list = crate::testing::members(&[1, 2], &[3], z(2, 0));
    let mut f = with_newleader_config(true, &list.to_string());
    f.disk();
    f.packet(9, up_to_date());
    assert_eq!(f.pass(1), ["close 9: RoleOver", "looking"]);
}

// ---- phase 3, paper: ACK after the log, deliver on COMMIT

#[test]
fn a_proposal_is_acknowledged_once_it_is_on_disk() {
    let mut f = Bench::following(1, 3);
    assert_eq!(f.packet(9, proposal(2, 1)), ["append 2.1", "proposed 2.1"]);
    assert_eq!(f.packet(9, proposal(2, 2)), ["append 2.2", "proposed 2.2"]);
    assert_eq!(f.disk_once(), ["9 ACK 2.1"]);
    // The other voters can commit without our ACK.
    assert_eq!(f.packet(9, commit(2, 1)), ["commit 2.1"]);
    assert_eq!(f.disk_once(), ["9 ACK 2.2"]);
    assert_eq!(f.packet(9, commit(2, 2)), ["commit 2.2"]);
    assert_over(&f.packet(9, proposal(2, 4)), "follows");
}

#[test]
fn new_role_does_not_ack_old_appends() {
    // ZOOKEEPER-4541, 4712 (BG010, the disk thread of a server that was stopped goes on)
    let mut f = Bench::following(1, 3);
    f.packet(9, proposal(2, 1));
    // Unlike an election, a transfer does not wait for the log.
    f.step(Event::SwitchLeader {
        leader: ServerId(3),
    });
    f.step(Event::LeaderConnected { link: LinkId(10) });
    assert!(
        f.disk().is_empty(),
        "2.1 is in the log, and is not acknowledged"
    );
    assert_eq!(f.packet(10, leader_info(3)), ["accepted 3"]);
    assert_eq!(f.disk(), ["10 ACKEPOCH 2 2.1"]);
}

#[test]
fn silent_leader_times_out() {
    let mut f = Bench::discovered(1, 3);
    assert!(f.pass(19_999).is_empty(), "initLimit is 10 ticks of 2 s");
    assert_eq!(f.pass(1), ["close 9: Silent", "looking"]);
    let mut f = Bench::following(1, 3);
    f.now += 9_000;
    f.packet(
        9,
        Packet::Ping {
            zxid: z(2, 0),
            touched: None,
        },
    );
    assert!(f.pass(9_999).is_empty(), "syncLimit is 5");
    assert_eq!(f.pass(1), ["close 9: Silent", "looking"]);
}

#[test]
fn long_sync_limit_does_not_extend_the_wait_for_uptodate() {
    let settings = ZabSettings {
        sync_limit: 2000,
        ..ZabSettings::new(ServerId(1), ensemble())
    };
    let mut f = Bench::discovered_with(settings, 3);

    f.packet(9, Packet::Diff { zxid: z(1, 3) });
    f.packet(9, new_leader(2));
    assert_eq!(f.disk(), ["9 ACK 2.0"]);

    assert!(f.pass(19_999).is_empty(), "initLimit is 10 ticks of 2 s");
    assert_eq!(f.pass(1), ["close 9: Silent", "looking"]);
}

/// Delivers a voter's notification from the round that elected the leader.
fn notify(f: &mut Bench, from: i64, state: PeerState, leader: i64) -> Vec<String> {
    let notification = note(state, leader, z(1, 3), 1, 2);
    f.step(heard(from, notification))
}

#[test]
fn follower_leaves_leader_that_quorum_suspects() {
    let mut f = Bench::following(1, 3);
    assert_eq!(f.probes(2_500), [2]);
    assert!(
        notify(&mut f, 2, PeerState::Looking, 2).is_empty(),
        "server 2 may run ZooKeeper"
    );

    let notification = note(
        PeerState::Looking,
        i64::MIN,
        oxkeeper_types::Zxid::NONE,
        1,
        i64::MIN,
    );

    assert_eq!(
        f.step(Event::Notification {
            from: ServerId(2),
            notification
        }),
        ["close 9: Unheard", "looking"]
    );
}

#[test]
fn a_voters_probe_names_a_server_that_zookeeper_knows() {
    let mut f = Bench::following(1, 3);
    f.now += 2_500;
    let Some(crate::Output::Ask { notification, .. }) = f.outputs(Event::Tick).pop() else {
        panic!("no probe")
    };
    assert_eq!(
        (notification.leader, notification.zxid),
        (ServerId(1), oxkeeper_types::Zxid::NONE)
    );
}

#[test]
fn a_probe_is_repeated_on_a_new_election_connection() {
    let mut f = Bench::following(1, 3);
    let probes = |f: &mut Bench, peer| {
        let outputs = f.outputs(Event::ElectionLink {
            peer: ServerId(peer),
            up: true,
        });
        outputs
            .iter()
            .filter(|output| matches!(output, crate::Output::Ask { to, .. } if to.0 == peer))
            .count()
    };
    assert_eq!(probes(&mut f, 2), 0, "the leader is not suspected");
    f.pass(2_500);
    assert_eq!([probes(&mut f, 2), probes(&mut f, 3)], [1, 0]);
}

#[test]
fn a_voter_in_an_election_probes_a_follower_whose_probe_precedes_its_state() {
    let mut f = Bench::new(1, crate::testing::durable(3));
    let mut probes = |state, leader, zxid| {
        let from = ServerId(2);
        let notification = note(state, leader, zxid, 1, 1);
        let outputs = f.outputs(Event::Notification { from, notification });
        outputs
            .iter()
            .filter(|output| matches!(output, crate::Output::Ask { to, .. } if *to == from))
            .count()
    };

    assert_eq!(probes(PeerState::Looking, 2, oxkeeper_types::Zxid::NONE), 0);
    assert_eq!(
        [0; 2].map(|_| probes(PeerState::Following, 3, z(1, 3))),
        [1, 0]
    );
}

#[test]
fn a_learner_leaves_a_candidate_that_has_joined_a_later_round() {
    let mut f = Bench::new(1, crate::testing::durable(3));
    f.elect(3);
    let round = f.zab.report().election_round;
    let mut vote = |from, round| {
        let from = ServerId(from);
        let notification = note(PeerState::Looking, from.0, z(1, 3), round, 1);
        f.step(Event::Notification { from, notification })
    };

    assert!(vote(3, round).is_empty(), "it is still counting");
    assert!(vote(2, round + 1).is_empty());
    assert_eq!(vote(3, round + 1), ["looking"]);
}

#[test]
fn a_learner_leaves_a_candidate_that_votes_for_a_better_one() {
    let mut f = Bench::new(1, crate::testing::durable(3));
    f.elect(2);
    let round = f.zab.report().election_round;
    let vote = |epoch| note(PeerState::Looking, 3, z(epoch, 0), round, epoch);

    assert!(f.step(heard(2, vote(1))).is_empty());
    assert!(f.step(heard(3, vote(1 << 20))).is_empty());
    assert_eq!(f.step(heard(2, vote(1 << 20))), ["looking"]);
}

#[test]
fn lone_suspicion_waits_for_sync_limit() {
    let mut f = Bench::following(1, 3);
    f.pass(2_500);
    assert!(notify(&mut f, 2, PeerState::Following, 3).is_empty());
    assert!(f.pass(7_499).is_empty(), "syncLimit is 5 ticks of 2 s");
    assert_eq!(f.pass(1), ["close 9: Silent", "looking"]);
}

#[test]
fn leader_packet_resets_suspicion() {
    let mut f = Bench::following(1, 3);
    assert!(
        notify(&mut f, 2, PeerState::Looking, 2).is_empty(),
        "it was heard just now"
    );
    f.packet(
        9,
        Packet::Ping {
            zxid: z(2, 0),
            touched: None,
        },
    );
    assert!(f.pass(2_500).is_empty());
    assert!(notify(&mut f, 2, PeerState::Following, 3).is_empty());
}

#[test]
fn paused_follower_probes_before_leaving() {
    let mut f = Bench::following(1, 3);
    assert!(notify(&mut f, 2, PeerState::Looking, 2).is_empty());
    assert!(
        f.pass(9_000).is_empty(),
        "what the leader has said meanwhile may not be read yet"
    );
    f.packet(
        9,
        Packet::Ping {
            zxid: z(2, 0),
            touched: None,
        },
    );
    assert!(f.pass(100).is_empty());
}

#[test]
fn an_observer_leaves_when_the_voters_have_another_leader() {
    let mut f = Bench::following(4, 3);
    f.pass(2_500);
    assert!(
        notify(&mut f, 1, PeerState::Following, 2).is_empty(),
        "one of three is no quorum, and its own word does not count"
    );
    assert_eq!(
        notify(&mut f, 2, PeerState::Leading, 2),
        ["close 9: Unheard", "looking"]
    );
}

#[test]
fn hung_disk_ends_follower_role() {
    let mut f = Bench::following(1, 3);
    f.packet(9, proposal(2, 1));
    f.pass(9_999);
    f.packet(
        9,
        Packet::Ping {
            zxid: z(2, 1),
            touched: None,
        },
    );

    assert_eq!(
        f.pass(1)[..3],
        ["tell DiskSilent", "close 9: DiskSilent", "looking"]
    );

    let round = f.zab.report().election_round;
    f.pass(100_000);
    assert_eq!(f.zab.report().election_round, round);

    assert_eq!(f.disk_once(), ["tell DiskAnswers"]);
    f.pass(1_000);
    assert!(f.zab.report().election_round > round);
}

#[test]
fn voter_finishes_its_log_before_it_votes() {
    let mut f = Bench::following(1, 3);
    f.packet(9, proposal(2, 1));
    let round = f.zab.report().election_round;

    f.closed(9);
    f.pass(5_000);
    assert_eq!(f.zab.report().election_round, round);

    f.disk_once();
    assert!(f.zab.report().election_round > round);
}

#[test]
fn vote_that_arrives_before_the_log_is_finished_counts() {
    for (is_connected, leader) in [(true, Some(ServerId(2))), (false, None)] {
        let mut f = Bench::following(1, 3);
        f.packet(9, proposal(2, 1));
        f.closed(9);

        let round = f.zab.report().election_round + 1;
        f.step(heard(2, note(PeerState::Looking, 2, z(2, 1), round, 2)));
        if !is_connected {
            f.step(Event::ElectionLink {
                peer: ServerId(2),
                up: false,
            });
        }

        f.disk();
        f.pass(200);
        assert_eq!(f.zab.report().leader, leader);
    }
}

#[test]
fn early_vote_for_another_server_counts_only_while_it_is_fresh() {
    for (age, leader) in [(100, Some(ServerId(3))), (1_000, None)] {
        let mut f = Bench::following(1, 3);
        f.packet(9, proposal(2, 1));
        f.closed(9);

        let round = f.zab.report().election_round + 1;
        f.step(heard(2, note(PeerState::Looking, 3, z(2, 1), round, 2)));
        f.pass(age);

        f.disk();
        f.pass(200);
        assert_eq!(f.zab.report().leader, leader);
    }
}

#[test]
fn observer_serves_while_its_disk_hangs() {
    let mut f = Bench::following(4, 3);
    f.packet(
        9,
        Packet::Inform {
            zxid: z(2, 1),
            txn: txn(),
        },
    );

    for _ in 0..60 {
        f.packet(
            9,
            Packet::Ping {
                zxid: z(2, 1),
                touched: None,
            },
        );
        assert!(f.pass(1_000).is_empty());
    }
}

#[test]
fn failed_write_with_reused_zxid_is_skipped() {
    // ZooKeeper 3.9.0 to 3.9.6 propose a malformed request under the previous zxid, or ⟨e, 0⟩.
    let refusal = |epoch, counter| Packet::Proposal {
        zxid: z(epoch, counter),
        txn: error_txn(),
    };
    let mut times_told = 0;
    let mut f = Bench::discovered(1, 3);
    let sent = [
        proposal(1, 4),
        commit(1, 4),
        refusal(1, 4),
        commit(1, 4),
        proposal(1, 5),
        commit(1, 5),
    ];
    let told = |bench: &mut Bench, packet, at| {
        bench.packet(9, packet) == [format!("tell PassedOver {{ zxid: {at:?} }}")]
    };

    for packet in [Packet::Diff { zxid: z(1, 5) }].into_iter().chain(sent) {
        let lines = f.packet(9, packet);
        assert!(
            lines.iter().all(|line| line.starts_with("tell PassedOver")),
            "{lines:?}"
        );
        times_told += lines.len();
    }
    assert_eq!(times_told, 1);

    let lines = f.packet(9, new_leader(2));
    assert_eq!(
        lines,
        [
            "append 1.4",
            "proposed 1.4",
            "append 1.5",
            "proposed 1.5",
            "current 2"
        ]
    );
    f.disk();
    f.packet(9, up_to_date());

    assert!(told(&mut f, refusal(2, 0), z(2, 0)));
    assert_eq!(f.packet(9, proposal(2, 1)), ["append 2.1", "proposed 2.1"]);
    assert!(told(&mut f, refusal(2, 1), z(2, 1)) && told(&mut f, refusal(2, 1), z(2, 1)));
    assert_eq!(f.packet(9, commit(2, 1)), ["commit 2.1"]);
    assert_eq!(f.packet(9, proposal(2, 2)), ["append 2.2", "proposed 2.2"]);
    assert_eq!(f.disk(), ["9 ACK 2.1", "9 ACK 2.2"]);

    // Any other transaction with a reused zxid is a violation.
    assert_over(&f.packet(9, proposal(2, 2)), "follows");

    let mut o = Bench::following(4, 3);
    let inform = |counter, txn| Packet::Inform {
        zxid: z(2, counter),
        txn,
    };
    assert_eq!(
        o.packet(9, inform(1, txn())),
        ["append 2.1", "proposed 2.1", "commit 2.1"]
    );
    assert!(told(&mut o, inform(1, error_txn()), z(2, 1)));
    assert_eq!(
        o.packet(9, inform(2, txn())),
        ["append 2.2", "proposed 2.2", "commit 2.2"]
    );
}

// ---- observers

#[test]
fn observers_pause_randomly_before_election() {
    // EL058: a random part of `observer.election.DelayMs`, 200 by default. Voters and servers that
    // have just started do not pause.
    let round = |bench: &Bench| bench.zab.report().election_round;
    assert_eq!(round(&Bench::new(4, durable(3))), 1);

    let mut pauses = std::collections::BTreeSet::new();
    for seed in 0..50 {
        let settings = ZabSettings {
            seed,
            ..ZabSettings::new(ServerId(4), ensemble())
        };
        let mut o = Bench::following_with(settings, 3);
        let before = round(&o);

        assert_eq!(o.closed(9), ["looking"]);
        let pause = if round(&o) > before {
            0
        } else {
            o.zab.next_deadline().0 - o.now
        };
        assert!((0..200).contains(&pause), "{pause} ms");
        if pause > 0 {
            o.pass(pause - 1);
            assert_eq!(round(&o), before, "after one less than {pause} ms");
            o.pass(1);
        }
        assert_eq!(round(&o), before + 1);
        pauses.insert(pause / 20);
    }

    assert!(
        pauses.len() >= 8,
        "fifty observers come back in {} of ten parts of the delay",
        pauses.len()
    );

    let mut f = Bench::following(1, 3);
    let before = round(&f);
    f.closed(9);
    assert_eq!(round(&f), before + 1);
}

#[test]
fn former_follower_is_idle_during_truncation() {
    let mut f = Bench::discovered(1, 5);
    f.packet(9, Packet::Trunc { zxid: z(1, 3) });
    assert_eq!(f.responses(2), [PeerState::Following]);
    f.closed(9);
    assert_eq!(f.responses(2), [], "it is neither following nor looking");
    f.disk();
    assert_eq!(f.responses(2), [PeerState::Looking]);
}

#[test]
fn an_observer_is_informed_and_acknowledges_the_handshake_only() {
    let mut o = Bench::discovered(4, 3);
    for packet in [Packet::Diff { zxid: z(1, 4) }, proposal(1, 4), commit(1, 4)] {
        assert!(o.packet(9, packet).is_empty());
    }
    assert_eq!(
        o.packet(9, new_leader(2)),
        ["append 1.4", "proposed 1.4", "current 2"]
    );
    assert_eq!(o.disk(), ["9 ACK 2.0"]);

    let inform = |counter| Packet::Inform {
        zxid: z(2, counter),
        txn: txn(),
    };
    assert!(
        o.packet(9, inform(1)).is_empty(),
        "before UPTODATE it is kept"
    );

    let lines = o.packet(9, up_to_date());
    assert_eq!(lines[..3], ["9 ACK 2.0", "commit 1.4", "observing 3 true"]);
    assert_eq!(lines[3..], ["append 2.1", "proposed 2.1", "commit 2.1"]);

    assert_eq!(
        o.packet(9, inform(2)),
        ["append 2.2", "proposed 2.2", "commit 2.2"]
    );
    assert!(o.disk().is_empty(), "an observer's ack is never sent");
    assert_over(&o.packet(9, inform(4)), "follows");
    assert_eq!(o.zab.report().standing, Standing::Looking);
}
