//! Phase 2: every learner gets what it lacks, then NEWLEADER.

use super::*;

#[test]
fn newleader_needs_a_quorum_with_the_leader_s_own_epoch_on_disk() {
    let mut l = Bench::new(1, durable(3));
    l.elect(1);
    l.join(2, 2, 1);
    l.disk();

    let lines = l.ack_epoch(2, Some(1), z(1, 2));
    assert_eq!(lines[..3], ["current 2", "preparing 2", "2 DIFF 1.3"]);
    assert_eq!(
        lines[3..],
        ["2 PROPOSAL 1.3", "2 COMMIT 1.3", "2 NEWLEADER 2"]
    );

    // QP049: the follower's ACK is there before our own epoch is on disk.
    assert!(l.ack(2, z(2, 0)).is_empty());
    assert_eq!(l.zab.next_zxid(), None);
    assert_eq!(l.disk(), ["leading 2", "commit 1.3", "2 UPTODATE"]);
    assert_eq!(
        l.zab.next_zxid(),
        Some(z(2, 1)),
        "QP043, the first of the epoch"
    );
}

#[test]
fn an_ack_of_another_epoch_closes_the_link() {
    let lines = awaiting_ack().ack(2, z(1, 0));
    assert!(lines[0].contains("epoch 2, got epoch 1"), "{lines:?}");
}

#[test]
fn a_repeated_ackepoch_closes_the_link() {
    let lines = awaiting_ack().ack_epoch(2, Some(1), z(1, 3));
    assert!(lines[0].contains("expected ACK of NEWLEADER"), "{lines:?}");
}

/// The leader has sent NEWLEADER on link 2.
fn awaiting_ack() -> Bench {
    let mut l = Bench::new(1, durable(3));
    l.elect(1);
    l.join(2, 2, 1);
    l.disk();
    l.ack_epoch(2, Some(1), z(1, 3));
    l
}

#[test]
fn a_follower_of_3_8_may_acknowledge_proposals_before_newleader() {
    // BG009: kept, and counted as soon as NEWLEADER is acknowledged.
    let mut l = Bench::established(3);
    l.propose();
    l.join(3, 3, 1);
    let lines = l.ack_epoch(3, Some(1), z(1, 3));
    assert_eq!(lines, ["3 DIFF 1.3", "3 PROPOSAL 2.1", "3 NEWLEADER 2"]);
    l.disk();
    assert!(
        l.ack(3, z(2, 1)).is_empty(),
        "no vote of a server that has not accepted the epoch"
    );
    // The ACK is not repeated.
    assert_eq!(
        l.ack(3, z(2, 0)),
        ["3 UPTODATE", "2 COMMIT 2.1", "3 COMMIT 2.1", "commit 2.1"]
    );
}

#[test]
fn an_acknowledgement_from_before_newleader_confirms_leadership_like_a_later_one() {
    // Of five, so that neither a commit nor the first follower's response is enough.
    let five: Vec<(String, String)> = (1..=5)
        .map(|id| (format!("server.{id}"), format!("h{id}:1:2")))
        .collect();
    let five = five.iter().map(|(k, v)| (k.as_str(), v.as_str()));
    let five = Ensemble::from_entries(five, MemberRules::default()).expect("five");
    let voter = |id: i64| Packet::FollowerInfo {
        accepted_epoch: Epoch(1),
        info: LearnerInfo {
            server: Some(ServerId(id)),
            protocol_version: 0x1_0000,
            config_version: Zxid::ZERO,
        },
    };

    let mut l = Bench::with(ZabSettings::new(ServerId(1), five), durable(3));
    l.elect(1);
    let join = |l: &mut Bench, id: u64| {
        l.step(Event::LearnerConnected { link: LinkId(id) });
        l.packet(id, voter(id as i64));
    };
    join(&mut l, 2);
    join(&mut l, 3);
    l.disk();
    for id in [2, 3] {
        l.ack_epoch(id, Some(1), z(1, 3));
    }
    l.disk();
    for id in [2, 3] {
        l.ack(id, z(2, 0));
    }

    l.step(Event::ConfirmLeadership);
    l.propose();
    l.pong(2);

    join(&mut l, 4);
    l.ack_epoch(4, Some(1), z(1, 3));
    l.ack(4, z(2, 1));
    assert_eq!(l.ack(4, z(2, 0)), ["4 UPTODATE", "confirmed 1"]);
}

#[test]
fn late_learners_get_what_they_lack_and_then_everything_live() {
    let mut l = Bench::established(3);
    l.propose();
    l.disk();
    l.ack(2, z(2, 1));
    l.propose();

    // A follower: committed pairs, then outstanding proposals (QP074).
    l.join(3, 3, 1);
    let lines = l.ack_epoch(3, Some(1), z(1, 2));
    let pairs = [
        "3 DIFF 2.1",
        "3 PROPOSAL 1.3",
        "3 COMMIT 1.3",
        "3 PROPOSAL 2.1",
        "3 COMMIT 2.1",
    ];
    assert_eq!(lines[..5], pairs);
    assert_eq!(lines[5..], ["3 PROPOSAL 2.2", "3 NEWLEADER 2"]);

    // An observer: pairs only (QP073), INFORM from then on.
    l.join(4, 4, 1);
    let lines = l.ack_epoch(4, Some(1), z(2, 0));
    assert_eq!(
        lines,
        [
            "4 DIFF 2.1",
            "4 PROPOSAL 2.1",
            "4 COMMIT 2.1",
            "4 NEWLEADER 2"
        ]
    );

    l.disk();
    let lines = l.ack(2, z(2, 2));
    assert_eq!(
        lines,
        ["2 COMMIT 2.2", "3 COMMIT 2.2", "4 INFORM 2.2", "commit 2.2"]
    );
    assert_eq!(l.ack(4, z(2, 0)), ["4 UPTODATE"]);
}

#[test]
fn uncommitted_tail_is_truncated() {
    let mut l = Bench::established(3);
    l.propose();
    l.join(3, 3, 1);
    let lines = l.ack_epoch(3, Some(1), z(2, 1));
    // 2.1 has no quorum yet: truncated, and proposed again (QP062).
    assert_eq!(lines, ["3 TRUNC 1.3", "3 PROPOSAL 2.1", "3 NEWLEADER 2"]);
}

#[test]
fn learner_in_log_gap_gets_trunc_and_diff() {
    // QP070, the learner's last zxid is absent and of the epoch of what comes next: epoch 2 began
    // behind 2.2 with us.
    let recent = [z(1, 3), z(2, 3), z(2, 4)]
        .map(|zxid| (zxid, txn()))
        .to_vec();
    let durable = Durable {
        accepted_epoch: Epoch(2),
        current_epoch: Epoch(2),
        last_logged: z(2, 4),
        is_wounded: false,
        recent,
        recent_after: z(1, 2),
    };
    let mut l = Bench::new(1, durable);
    l.elect(1);
    l.join(2, 2, 2);
    l.disk();

    let lines = l.ack_epoch(2, Some(2), z(2, 2));
    let expected = [
        "2 TRUNC 1.3",
        "2 PROPOSAL 2.3",
        "2 COMMIT 2.3",
        "2 PROPOSAL 2.4",
        "2 COMMIT 2.4",
        "2 NEWLEADER 3",
    ];
    assert_eq!(lines[lines.len() - expected.len()..], expected);
}

#[test]
fn a_snapshot_is_followed_by_what_was_committed_since_it_was_frozen() {
    let mut l = Bench::established(3);
    l.join(3, 3, 1);
    assert_eq!(l.ack_epoch(3, Some(1), Zxid::ZERO), ["freeze for 3"]);

    // While the tree is frozen, two more are proposed and one is committed.
    l.propose();
    l.propose();
    l.disk();
    assert_eq!(
        l.ack(2, z(2, 1)),
        ["2 COMMIT 2.1", "commit 2.1"],
        "link 3 hears nothing yet"
    );

    let lines = l.step(Event::ImageFrozen {
        link: LinkId(3),
        zxid: z(1, 3),
    });
    assert_eq!(
        lines,
        [
            "3 PROPOSAL 2.1",
            "3 COMMIT 2.1",
            "3 PROPOSAL 2.2",
            "3 NEWLEADER 2"
        ]
    );
}

#[test]
fn init_limit_starts_after_snapshot_is_sent() {
    // initLimit is 10 ticks of 2 s.
    let mut l = Bench::established(3);
    l.join(3, 3, 1);
    l.ack_epoch(3, Some(1), Zxid::ZERO);
    l.step(Event::ImageFrozen {
        link: LinkId(3),
        zxid: z(1, 3),
    });
    let mut lines = Vec::new();
    let mut pass = |l: &mut Bench, seconds| {
        for _ in 0..seconds {
            lines.extend(l.pass(1000));
            l.pong(2);
        }
        lines.contains(&"close 3: Silent".to_string())
    };

    assert!(!pass(&mut l, 60), "the snapshot is on its way");
    l.step(Event::ImageSent { link: LinkId(3) });
    assert!(!pass(&mut l, 19));
    assert!(pass(&mut l, 2));
}

#[test]
fn a_diff_that_outlasts_init_limit_gets_twice_as_long_next_time() {
    let mut l = Bench::established(3);
    let seconds_until_closed = [3, 4].map(|link| {
        l.join(link, 3, 1);
        l.ack_epoch(link, Some(1), z(1, 2));
        (1..100).find(|_| {
            let lines = l.pass(1000);
            l.pong(2);
            lines.contains(&format!("close {link}: Silent"))
        })
    });

    assert_eq!(seconds_until_closed, [Some(20), Some(40)]);
}

#[test]
fn diff_from_disk_has_only_commits() {
    // QP064, older than what is in memory; ZOOKEEPER-2846 (BG019), the log holds what was never
    // committed.
    let log = |from: i64, to: i64| (from..=to).map(|i| (z(1, i), txn())).collect::<Vec<_>>();
    let mut found = durable(6);
    found.recent.drain(..4);
    found.recent_after = z(1, 4);
    let mut l = Bench::new(1, found);
    l.elect(1);
    l.join(2, 2, 1);
    l.disk();

    let lines = l.ack_epoch(2, Some(1), z(1, 2));
    assert_eq!(lines[2..], ["read after 1.2 for 2"]);

    let mut txns = log(3, 6);
    txns.push((z(1, 7), txn()));
    let lines = l.step(Event::HistoryRead {
        link: LinkId(2),
        after: z(1, 2),
        txns: Some(txns),
    });

    let sent: Vec<&str> = lines
        .iter()
        .map(String::as_str)
        .filter(|l| l.contains("PROPOSAL"))
        .collect();
    assert_eq!(lines[0], "2 DIFF 1.6");
    assert_eq!(
        sent,
        [
            "2 PROPOSAL 1.3",
            "2 PROPOSAL 1.4",
            "2 PROPOSAL 1.5",
            "2 PROPOSAL 1.6"
        ]
    );
    assert_eq!(lines.last().map(String::as_str), Some("2 NEWLEADER 2"));
}

#[test]
fn a_log_that_is_not_available_leads_to_a_snapshot() {
    let mut found = durable(6);
    found.recent.clear();
    found.recent_after = z(1, 6);
    let mut l = Bench::new(1, found);
    l.elect(1);
    l.join(2, 2, 1);
    l.disk();
    l.ack_epoch(2, Some(1), z(1, 2));
    let lines = l.step(Event::HistoryRead {
        link: LinkId(2),
        after: z(1, 2),
        txns: None,
    });
    assert_eq!(lines, ["freeze for 2"]);
}

#[test]
fn an_observer_that_waits_for_a_snapshot_slot_does_not_reread_the_log() {
    let mut found = durable(6);
    found.recent.clear();
    found.recent_after = z(1, 6);
    let mut l = Bench::with(
        ZabSettings {
            snapshot_syncs_max: 1,
            ..settings()
        },
        found,
    );
    l.elect(1);
    l.join(2, 2, 1);
    l.disk();
    l.ack_epoch(2, Some(1), z(1, 6));

    for (link, expected) in [(4, &["freeze for 4"][..]), (5, &[])] {
        l.step(Event::LearnerConnected { link: LinkId(link) });
        l.packet(link, hello(link as i64, 1));
        assert_eq!(
            l.ack_epoch(link, Some(1), z(1, 2)),
            [format!("read after 1.2 for {link}")]
        );
        assert_eq!(
            l.step(Event::HistoryRead {
                link: LinkId(link),
                after: z(1, 2),
                txns: None
            }),
            expected
        );
    }

    assert_eq!(l.closed(4), ["freeze for 5"]);
}

#[test]
fn only_observers_wait_for_sync_slot() {
    // QP080, so many observers are brought up to date at a time.
    let mut l = Bench::established_with(
        ZabSettings {
            snapshot_syncs_max: 1,
            diff_syncs_max: 1,
            ..settings()
        },
        3,
    );
    for link in [4, 5] {
        l.step(Event::LearnerConnected { link: LinkId(link) });
        l.packet(link, hello(link as i64, 1));
    }

    assert_eq!(
        l.ack_epoch(4, Some(1), z(1, 3)),
        ["4 DIFF 1.3", "4 NEWLEADER 2"]
    );
    assert!(l.ack_epoch(5, Some(1), z(1, 3)).is_empty());
    l.join(3, 3, 1);
    assert_eq!(
        l.ack_epoch(3, Some(1), z(1, 3)),
        ["3 DIFF 1.3", "3 NEWLEADER 2"]
    );
    l.ack(3, z(2, 0));
    assert_eq!(
        l.ack(4, z(2, 0)),
        ["4 UPTODATE", "5 DIFF 1.3", "5 NEWLEADER 2"]
    );

    // A slot is also freed when its observer disconnects.
    l.step(Event::LearnerConnected { link: LinkId(6) });
    l.packet(6, hello(6, 1));
    assert!(l.ack_epoch(6, Some(1), z(1, 3)).is_empty());
    assert_eq!(l.closed(5), ["6 DIFF 1.3", "6 NEWLEADER 2"]);
}

/// The configuration in the NEWLEADER of a leader in epoch 1.
fn newleader_config(settings: ZabSettings) -> String {
    let mut l = Bench::with(settings, durable(0));
    l.elect(1);
    l.join(2, 2, 0);
    l.disk();

    let ack = oxkeeper_proto::quorum::AckEpoch {
        current_epoch: Some(Epoch(0)),
        last_zxid: Zxid::ZERO,
        kept: None,
    };
    let input = Event::Packet {
        link: LinkId(2),
        packet: Packet::AckEpoch(ack),
    };
    let out = l.outputs(input);

    let config = out.iter().find_map(|output| match output {
        crate::Output::Send {
            packet: Packet::NewLeader { config, .. },
            ..
        } => config.clone(),
        _ => None,
    });
    config.expect("NEWLEADER has one")
}

#[test]
fn the_first_configuration_is_named_after_the_first_epoch() {
    // QP044, the first list gets the epoch for a version (ZOOKEEPER-1783).
    let settings = ZabSettings {
        reconfig_enabled: true,
        ..ZabSettings::new(ServerId(1), ensemble())
    };
    assert!(newleader_config(settings).ends_with("version=100000000"));
}

#[test]
fn newleader_has_configured_membership_without_reconfig() {
    // ZOOKEEPER-3829, 3842: no version is made up, and a list that was proposed before the last
    // stop does not count.
    let mut settings = ZabSettings::new(ServerId(1), ensemble());
    assert_eq!(newleader_config(settings.clone()), ensemble().to_string());
    let mut proposed = ensemble();
    proposed.set_version(z(9, 0));
    settings.last_seen = Some(proposed);
    assert_eq!(newleader_config(settings), ensemble().to_string());
}
