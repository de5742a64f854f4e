//! Packet transcripts of observer masters, and the observer's choice among them.

use oxkeeper_proto::election::PeerState;
use oxkeeper_proto::quorum::{LEARNER_PROTOCOL, LearnerInfo, Packet};
use oxkeeper_types::{Epoch, ServerId, Zxid};

use crate::testing::{
    Bench, commit, durable, ensemble, heard, members, members_txn, note, proposal, txn, z,
};
use crate::{Event, LinkId, ZabSettings};

/// Server 1 follows on link 9 in epoch 2, with a log through ⟨1,3⟩.
fn master_with(retained_bytes: usize, change: impl FnOnce(&mut ZabSettings)) -> Bench {
    let mut settings = ZabSettings::new(ServerId(1), ensemble());
    change(&mut settings);
    let mut bench = Bench::following_with(settings, 3);
    bench.zab.observer_master_bytes = Some(retained_bytes);
    bench.pass(0);
    bench
}

fn master() -> Bench {
    master_with(0, |_| {})
}

fn ping(bench: &mut Bench) -> Vec<String> {
    bench.packet(
        9,
        Packet::Ping {
            zxid: z(2, 0),
            touched: None,
        },
    )
}

#[test]
fn a_proposal_from_before_the_observer_joined_is_relayed_once_committed() {
    let mut m = master();
    m.packet(9, proposal(2, 1));
    assert_eq!(m.join(4, 4, 1), ["4 LEADERINFO 2"]);
    assert_eq!(
        m.ack_epoch(4, Some(1), z(1, 2)),
        [
            "4 DIFF 1.3",
            "4 PROPOSAL 1.3",
            "4 COMMIT 1.3",
            "4 NEWLEADER 2"
        ]
    );
    assert_eq!(m.packet(9, commit(2, 1)), ["commit 2.1", "4 INFORM 2.1"]);
    assert_eq!(m.ack(4, z(2, 0)), ["4 UPTODATE"]);
    assert_eq!(m.zab.report().synced_observers(), 1);
    assert_eq!(m.closed(9), ["close 4: RoleOver", "looking"]);
}

#[test]
fn an_observer_ahead_of_its_master_waits_and_only_older_epochs_are_truncated() {
    let mut m = master();
    m.join(4, 4, 2);
    assert!(m.ack_epoch(4, None, z(2, 1)).is_empty());
    assert_eq!(m.sync(5, 5, z(1, 4))[1], "5 TRUNC 1.3");
    m.packet(9, proposal(2, 1));
    assert_eq!(
        m.packet(9, commit(2, 1)),
        ["commit 2.1", "5 INFORM 2.1", "4 DIFF 2.1", "4 NEWLEADER 2"]
    );
}

#[test]
fn followers_and_packets_out_of_order_are_refused() {
    let mut m = master();
    assert!(m.join(2, 2, 1)[0].contains("expected OBSERVERINFO"));
    m.join(4, 4, 1);
    assert!(m.ack(4, z(2, 0))[0].contains("expected ACKEPOCH"));
    m.join(6, 4, 1);
    m.ack_epoch(6, Some(1), z(1, 3));
    assert!(m.ack(6, z(1, 3))[0].contains("only the ACK of NEWLEADER"));
    m.sync(5, 4, z(1, 3));
    assert!(m.packet(5, proposal(2, 1))[0].starts_with("close 5: Misbehaved"));
    assert!(m.zab.is_observer_master());
    assert_eq!(m.zab.last_logged(), z(1, 3));
}

#[test]
fn an_observer_that_cannot_follow_this_master_is_refused() {
    for (id, protocol_version, config_version, reason) in [
        (4, 1, Zxid::ZERO, "servers before 3.4"),
        (4, LEARNER_PROTOCOL, z(9, 1), "got version 900000001"),
        (1, LEARNER_PROTOCOL, Zxid::ZERO, "also has myid 1"),
    ] {
        let hello = Packet::ObserverInfo {
            accepted_epoch: Epoch(1),
            info: LearnerInfo {
                server: Some(ServerId(id)),
                protocol_version,
                config_version,
            },
        };
        let mut m = master();
        m.step(Event::LearnerConnected { link: LinkId(4) });

        let line = &m.packet(4, hello)[0];
        assert!(
            line.starts_with("close 4") && line.contains(reason),
            "{line}"
        );
        assert!(m.zab.is_observer_master());
    }
}

#[test]
fn the_size_limit_decides_between_memory_and_the_log() {
    let mut m = master_with(1000, |settings| settings.commit_log_count = 1);
    m.packet(9, proposal(2, 1));
    m.packet(9, commit(2, 1));
    m.join(4, 4, 1);
    assert_eq!(m.ack_epoch(4, Some(1), z(1, 1))[0], "4 DIFF 2.1");

    let mut m = master_with(1, |settings| settings.commit_log_count = 1);
    m.join(4, 4, 1);
    assert_eq!(m.ack_epoch(4, Some(1), z(1, 1)), ["read after 1.1 for 4"]);
    let txns = Some(vec![(z(1, 2), txn()), (z(1, 3), txn())]);
    assert_eq!(
        m.step(Event::HistoryRead {
            link: LinkId(4),
            after: z(1, 1),
            txns
        }),
        [
            "4 DIFF 1.3",
            "4 PROPOSAL 1.2",
            "4 COMMIT 1.2",
            "4 PROPOSAL 1.3",
            "4 COMMIT 1.3",
            "4 NEWLEADER 2"
        ]
    );
}

#[test]
fn snapshots_wait_for_a_slot() {
    let mut m = master_with(0, |settings| settings.snapshot_syncs_max = 1);
    m.join(4, 4, 0);
    m.join(5, 5, 0);
    assert_eq!(m.ack_epoch(4, Some(0), Zxid::ZERO), ["freeze for 4"]);
    assert!(m.ack_epoch(5, Some(0), Zxid::ZERO).is_empty());
    assert_eq!(
        m.step(Event::ImageFrozen {
            link: LinkId(4),
            zxid: z(1, 3)
        }),
        ["4 NEWLEADER 2"]
    );
    assert_eq!(m.ack(4, z(2, 0)), ["4 UPTODATE", "freeze for 5"]);
}

#[test]
fn pings_follow_the_leader_and_a_silent_observer_is_closed() {
    let mut m = master();
    m.sync(4, 4, z(1, 3));
    assert!(m.pass(9000).is_empty());
    assert_eq!(ping(&mut m), ["4 PING 1.3"]);
    assert!(ping(&mut m).is_empty());
    assert_eq!(m.pass(1000), ["close 4: Silent"]);
}

#[test]
fn a_master_counts_the_pings_that_an_observer_has_not_answered() {
    let mut m = master();
    m.sync(4, 4, z(1, 3));
    ping(&mut m);
    assert_eq!(m.step(Event::PingObservers).len(), 1);
    assert_eq!(m.zab.unanswered_pings(LinkId(4)), 2);

    let (zxid, touched) = (z(2, 0), Some(Vec::new()));
    m.packet(4, Packet::Ping { zxid, touched });
    assert_eq!(m.zab.unanswered_pings(LinkId(4)), 1);
}

#[test]
fn a_reconfiguration_is_relayed_with_its_leader() {
    let mut m = master_with(0, |settings| settings.reconfig_enabled = true);
    m.sync(4, 4, z(1, 3));

    let zxid = z(2, 1);
    m.packet(
        9,
        Packet::Proposal {
            zxid,
            txn: members_txn(&members(&[1, 2], &[4], zxid)),
        },
    );
    let lines = m.packet(
        9,
        Packet::CommitAndActivate {
            zxid,
            leader: ServerId(2),
        },
    );

    assert!(
        lines.contains(&"4 INFORMANDACTIVATE 2.1 2".into()),
        "{lines:?}"
    );
}

/// The servers that observer 4 dials if all refuse. Server 3 leads.
fn dials(seed: u64, count: usize) -> Vec<i64> {
    let mut o = Bench::with(
        ZabSettings {
            seed,
            ..ZabSettings::new(ServerId(4), ensemble())
        },
        durable(1),
    );
    o.zab.observer_master_bytes = Some(0);
    (0..count).map(|_| refused_dial(&mut o, 3, 2)).collect()
}

/// The server that the observer dials once it has heard `leader` and `follower`. The dial is
/// refused.
fn refused_dial(o: &mut Bench, leader: i64, follower: i64) -> i64 {
    refused_dial_in_round(o, leader, follower, 7)
}

fn refused_dial_in_round(o: &mut Bench, leader: i64, follower: i64, round: i64) -> i64 {
    let mut lines = o.pass(200);
    for (from, state) in [
        (leader, PeerState::Leading),
        (follower, PeerState::Following),
    ] {
        let leader = ServerId(leader);
        let notification = note(state, leader.0, z(1, 1), round, 2);
        lines.extend(o.step(heard(from, notification)));
    }

    let dialled = lines
        .iter()
        .find_map(|line| line.strip_prefix("dial "))
        .unwrap()
        .parse()
        .unwrap();
    assert_eq!(
        o.step(Event::LeaderUnreachable {
            leader: ServerId(dialled)
        }),
        ["looking"]
    );
    dialled
}

#[test]
fn an_observer_rotates_through_the_followers_before_it_tries_the_leader() {
    let all = dials(0, 24);
    let a = all[0];
    let b = 3 - all[0];
    assert_eq!(all[..20], [a, b].repeat(10));
    assert_eq!(all[20..], [3, a, b, 3]);
    let first_choices = (0..100).filter(|seed| dials(*seed, 1) == [1]).count();
    assert!((30..70).contains(&first_choices), "{first_choices}");
}

#[test]
fn after_a_change_of_leader_an_observer_first_dials_the_followers_that_it_heard() {
    for seed in 0..20 {
        let mut o = Bench::following_with(
            ZabSettings {
                seed,
                ..ZabSettings::new(ServerId(4), ensemble())
            },
            1,
        );
        o.zab.observer_master_bytes = Some(0);

        // The former leader, server 3, has vanished without closing its connection.
        for peer in 1..=3 {
            o.step(Event::ElectionLink {
                peer: ServerId(peer),
                up: true,
            });
        }
        o.closed(9);

        let dialled: Vec<i64> = (0..5).map(|_| refused_dial(&mut o, 2, 1)).collect();
        assert_eq!(dialled, [1, 1, 1, 1, 3], "seed {seed}");
    }
}

#[test]
fn a_later_round_counts_as_a_change_of_leader_even_if_the_same_server_wins() {
    for seed in 0..20 {
        let settings = ZabSettings {
            seed,
            ..ZabSettings::new(ServerId(4), ensemble())
        };
        let mut o = Bench::following_with(settings, 1);
        o.zab.observer_master_bytes = Some(0);
        o.closed(9);

        // Server 2 has led meanwhile, and has vanished.
        assert_eq!(refused_dial_in_round(&mut o, 3, 1, 9), 1, "seed {seed}");
    }
}

/// Observer 4 has elected server 3, and has received LEADERINFO of epoch 5 from the master that is
/// returned.
fn observer_behind_master() -> (Bench, ServerId) {
    let mut o = Bench::with(ZabSettings::new(ServerId(4), ensemble()), durable(1));
    o.zab.observer_master_bytes = Some(0);
    o.find_leader(3);
    o.step(Event::LeaderConnected { link: LinkId(9) });

    let leader_info = Event::Packet {
        link: LinkId(9),
        packet: Packet::LeaderInfo {
            epoch: Epoch(5),
            protocol_version: LEARNER_PROTOCOL,
        },
    };
    let [master] = queried(&mut o, leader_info)[..] else {
        panic!("exactly one voter must be queried")
    };
    (o, master)
}

fn queried(o: &mut Bench, event: Event) -> Vec<ServerId> {
    let recipient = |output| match output {
        crate::Output::Ask { to, .. } => Some(to),
        _ => None,
    };
    o.outputs(event).into_iter().filter_map(recipient).collect()
}

/// The observer's leader after `from` has reported that it follows `leader`.
fn leader_after_report(o: &mut Bench, from: ServerId, leader: ServerId, epoch: i64) -> ServerId {
    let notification = note(PeerState::Following, leader.0, z(1, 1), 7, epoch);
    o.step(Event::Notification { from, notification });
    o.zab.report().leader.unwrap()
}

#[test]
fn an_observer_adopts_the_leader_that_its_master_names_for_the_epoch() {
    let (mut o, master) = observer_behind_master();
    let loser = ServerId(3);
    let winner = ServerId(3 - master.0);

    assert_eq!(leader_after_report(&mut o, master, winner, 4), loser);
    assert_eq!(leader_after_report(&mut o, loser, winner, 5), loser);
    assert_eq!(leader_after_report(&mut o, master, winner, 5), winner);

    // The master has moved on to the next election's winner.
    assert_eq!(leader_after_report(&mut o, master, loser, 5), winner);
}

#[test]
fn an_observer_queries_its_master_on_each_new_connection_until_it_responds() {
    let (mut o, master) = observer_behind_master();
    let connected = || Event::ElectionLink {
        peer: master,
        up: true,
    };
    assert_eq!(queried(&mut o, connected()), [master]);

    leader_after_report(&mut o, master, ServerId(3), 5);
    assert_eq!(queried(&mut o, connected()), []);
}

#[test]
fn a_burst_of_commits_contains_pings() {
    let large = || oxkeeper_types::persist::TxnBytes::from([&txn()[..], &[0; 100_000]].concat());
    let pings = |outputs: Vec<crate::Output>| {
        let is_ping = |output: &&crate::Output| {
            matches!(
                output,
                crate::Output::Send {
                    packet: Packet::Ping { .. },
                    ..
                }
            )
        };
        outputs.iter().filter(is_ping).count()
    };

    let mut leader = Bench::established(3);
    let mut master = master();
    for bench in [&mut leader, &mut master] {
        bench.sync(4, 4, z(1, 3));
        bench.ack(4, z(2, 0));
    }
    for zxid in (1..=10).map(|counter| z(2, counter)) {
        leader.step(Event::Propose { zxid, txn: large() });
        master.packet(9, Packet::Proposal { zxid, txn: large() });
    }

    leader.disk();
    let acked = Event::Packet {
        link: LinkId(2),
        packet: Packet::Ack { zxid: z(2, 10) },
    };
    assert_eq!(pings(leader.outputs(acked)), 5);

    let committed = |counter| Event::Packet {
        link: LinkId(9),
        packet: commit(2, counter),
    };
    assert_eq!(
        (1..=10)
            .map(|counter| pings(master.outputs(committed(counter))))
            .sum::<usize>(),
        5
    );
}
