//! Connections that stay open when the leader is lost, and the cases in which they close.

use super::*;
use oxkeeper_launcher::records;
use oxkeeper_proto::election::{Notification, PeerState};
use oxkeeper_proto::jute::Writer;
use oxkeeper_replica::{DisconnectReason, FailoverEvent};
use std::cell::Cell;

pub(crate) fn keeping(
    voters: i64,
    observers: i64,
    configure: impl Fn(&mut Cluster, i64),
) -> (Cluster, i64) {
    let mut c = Cluster::new(voters, observers);
    for id in 1..=voters + observers {
        c.keep_connections = true;
        configure(&mut c, id);
        c.start(id);
    }
    all_serve(&mut c);
    let leader = c.leader().expect("one leads");
    // A learner with an empty history would get a snapshot.
    let conn = c.client(leader);
    assert_eq!(create(&mut c, leader, conn, "/first", 0).0, 0);
    c.run_until("delivery", Cluster::is_idle);
    (c, leader)
}

pub(crate) fn write(c: &mut Cluster, id: i64, conn: ConnId, xid: i32) {
    c.send(id, conn, xid, SET, |w| records::set("/", None).write(w));
}

/// Waits for `count` frames, which must report success, and returns their xids.
fn xids(c: &mut Cluster, id: i64, conn: ConnId, count: usize) -> Vec<i32> {
    c.run_until("the responses", |c| {
        c.got(id, conn).len() >= count || c.got(id, conn).contains(&Got::Closed)
    });
    let events = c.servers[&id].signals.failover_events.clone();
    let xid = |got| match got {
        Got::Frame { xid, error: 0, .. } => xid,
        other => panic!("server {id}: {other:?} after {events:?}"),
    };
    c.take(id, conn).into_iter().map(xid).collect()
}

/// The number of writes to the root that the server has applied, after a sync.
fn writes(c: &mut Cluster, id: i64) -> i32 {
    let conn = c.client(id);
    assert_eq!(sync(c, id, conn), 0);
    c.servers[&id].state.tree.node("/").unwrap().stat().version
}

pub(crate) fn deliver(c: &mut Cluster, events: usize) {
    let left = Cell::new(events);
    c.run_until("the events", |c| {
        c.is_idle() || left.replace(left.get().saturating_sub(1)) == 0
    });
}

pub(crate) fn close_reason(c: &mut Cluster, id: i64, conn: ConnId) -> DisconnectReason {
    c.run_until("the close", |c| c.got(id, conn).contains(&Got::Closed));
    match c.servers[&id].signals.failover_events.last() {
        Some(FailoverEvent::Closed { reason, .. }) => *reason,
        other => panic!("{other:?}"),
    }
}

#[test]
fn each_write_happens_once_wherever_the_crash_falls() {
    for (local_sessions, observer_masters) in [(None, false), (Some(true), false), (None, true)] {
        for events in 0..70 {
            let (mut c, leader) = keeping(3, 1, |c, _| {
                c.local_sessions = local_sessions;
                c.observer_masters = observer_masters;
            });
            let clients: Vec<_> = followers(&c, leader)
                .into_iter()
                .map(|id| (id, c.client(id)))
                .collect();
            let watchers: Vec<_> = clients.iter().map(|&(id, _)| (id, c.client(id))).collect();
            watchers
                .iter()
                .for_each(|&(id, conn)| assert_eq!(exists(&mut c, id, conn, "/", true), 0));

            for &(id, conn) in &clients {
                write(&mut c, id, conn, 1);
                c.send(id, conn, 2, SYNC, |w| w.string("/"));
                write(&mut c, id, conn, 3);
                let path = format!("/{id}").into();
                let acl = Some(open_acl());
                c.send(id, conn, 4, CREATE, |w| {
                    CreateRequest {
                        path,
                        data: None,
                        acl,
                        flags: EPHEMERAL,
                    }
                    .write(w)
                });
            }

            deliver(&mut c, events);
            c.kill(leader);
            for &(id, conn) in &clients {
                write(&mut c, id, conn, 5);
                assert_eq!(
                    xids(&mut c, id, conn, 5),
                    [1, 2, 3, 4, 5],
                    "after {events} events"
                );
            }

            watchers.iter().for_each(|&(id, conn)| {
                assert_eq!(xids(&mut c, id, conn, 1), [-1], "one watch event")
            });
            assert_eq!(writes(&mut c, clients[0].0), 9, "after {events} events");
        }
    }
}

#[test]
fn handshakes_and_closes_in_flight_complete() {
    for local_sessions in [None, Some(true)] {
        for events in 0..40 {
            let (mut c, leader) = keeping(3, 0, |c, _| c.local_sessions = local_sessions);
            let id = followers(&c, leader)[events % 2];
            let (_, session, password) = c.session(id);
            let closing = c.client(id);
            let resumed = c.open(id, session, password);
            let new = c.open(id, SessionId::NONE, [0; 16]);
            write(&mut c, id, closing, 1);
            c.send(id, closing, 2, CLOSE, |_| {});

            deliver(&mut c, events / 2);
            c.kill(leader);

            c.run_until("the close", |c| c.got(id, closing).contains(&Got::Closed));
            let got = c.got(id, closing);
            assert!(
                matches!(
                    got,
                    [
                        Got::Frame {
                            xid: 1,
                            error: 0,
                            ..
                        },
                        Got::Frame {
                            xid: 2,
                            error: 0,
                            ..
                        },
                        _
                    ]
                ),
                "{got:?}"
            );
            assert_eq!(writes(&mut c, id), 1);
            assert_eq!(c.got(id, resumed), [Got::Connected { session, password }]);
            assert_eq!((sync(&mut c, id, new), sync(&mut c, id, resumed)), (0, 0));
        }
    }
}

/// ZOOKEEPER-417. The old server has neither applied the move nor delivered the write when the
/// leader dies.
#[test]
fn write_on_an_abandoned_connection_is_not_replayed() {
    for moves_to_leader in [false, true] {
        let (mut c, leader) = keeping(3, 0, |_, _| {});
        let [old, other] = followers(&c, leader)[..] else {
            unreachable!()
        };
        let new = if moves_to_leader { leader } else { other };
        let (stale, session, password) = c.session(old);
        c.run_until("delivery", Cluster::is_idle);

        c.frozen = Some(old);
        let current = c.open(new, session, password);
        c.run_until("the handshake", |c| {
            !c.got(new, current).is_empty() && c.is_idle()
        });

        c.frozen = None;
        c.kill(leader);
        write(&mut c, old, stale, 1);

        assert_eq!(writes(&mut c, old), 0);
        assert_eq!(c.got(old, stale), [Got::Closed]);
        if !moves_to_leader {
            assert_eq!(create(&mut c, new, current, "/a", 0).0, 0);
        }
    }
}

#[test]
fn master_fences_a_session_that_its_observer_kept() {
    let (mut c, leader) = keeping(3, 1, |c, _| c.observer_masters = true);
    let (stale, session, password) = c.session(4);
    c.kill(leader);
    assert_eq!(sync(&mut c, 4, stale), 0);
    // Server 2 leads now, so server 1 is the master.
    let current = c.open(1, session, password);
    write(&mut c, 4, stale, 1);
    c.run_until("the handshake", |c| {
        !c.got(1, current).is_empty() && c.is_idle()
    });
    assert_eq!(writes(&mut c, 1), 0);
}

#[test]
fn connections_survive_the_loss_of_the_next_leader() {
    for events in 0..60 {
        let (mut c, leader) = keeping(5, 0, |_, _| {});
        let conn = c.client(1);
        write(&mut c, 1, conn, 1);

        c.kill(leader);
        let is_chosen = |c: &Cluster| {
            c.servers[&1]
                .replica
                .zab_report()
                .unwrap()
                .leader
                .is_some_and(|id| id.0 != leader)
        };
        c.run_until("a candidate", is_chosen);
        let candidate = c.servers[&1]
            .replica
            .zab_report()
            .unwrap()
            .leader
            .unwrap()
            .0;

        deliver(&mut c, events);
        c.kill(candidate);
        assert_eq!(xids(&mut c, 1, conn, 1), [1], "after {events} events");
        assert_eq!(writes(&mut c, 1), 1);
    }
}

#[test]
fn write_that_the_same_leader_has_yet_to_commit_is_not_replayed() {
    let (mut c, leader) = keeping(3, 0, |_, _| {});
    let conn = c.client(1);
    c.run_until("delivery", Cluster::is_idle);
    // Neither follower gets the proposal, so it is outstanding when server 1 returns.
    c.frozen = Some(2);
    write(&mut c, 1, conn, 1);
    c.isolated = Some(1);
    c.run_until("the proposal", Cluster::is_idle);
    c.frozen = None;
    c.isolated = None;
    c.cut(1, leader);
    assert_eq!(xids(&mut c, 1, conn, 1), [1]);
    assert_eq!(writes(&mut c, 1), 1);
}

#[test]
fn follower_resumes_under_the_same_leader_but_an_observer_does_not() {
    for events in 0..8 {
        let (mut c, leader) = keeping(3, 1, |_, _| {});
        let conn = c.client(1);
        let observed = c.client(4);

        write(&mut c, 1, conn, 1);
        deliver(&mut c, events);
        c.cut(1, leader);
        write(&mut c, 1, conn, 2);
        assert_eq!(
            (xids(&mut c, 1, conn, 2), writes(&mut c, 1)),
            (vec![1, 2], 2)
        );

        c.cut(4, leader);
        assert_eq!(
            close_reason(&mut c, 4, observed),
            DisconnectReason::Uncertain
        );
    }
}

#[test]
fn leader_without_a_quorum_keeps_its_own_clients() {
    for events in 0..8 {
        let (mut c, leader) = keeping(3, 0, |_, _| {});
        let conn = c.client(leader);
        write(&mut c, leader, conn, 1);
        c.send(leader, conn, 2, SYNC, |w| w.string("/"));
        deliver(&mut c, events);
        followers(&c, leader)
            .into_iter()
            .for_each(|id| c.cut(id, leader));
        write(&mut c, leader, conn, 3);
        assert_eq!(
            (xids(&mut c, leader, conn, 3), writes(&mut c, leader)),
            (vec![1, 2, 3], 2)
        );
    }
}

#[test]
fn isolated_server_responds_to_nothing_and_closes_at_the_deadline() {
    let (mut c, leader) = keeping(3, 0, |_, _| {});
    let conn = c.client(1);
    write(&mut c, 1, conn, 1);
    deliver(&mut c, 2);
    c.frozen = Some(2);
    c.kill(leader);
    let lost_at = c.now.monotonic;
    assert_eq!(close_reason(&mut c, 1, conn), DisconnectReason::Timeout);
    assert_eq!(
        (c.got(1, conn), c.now.monotonic - lost_at),
        (&[Got::Closed][..], Millis(2000))
    );
}

#[test]
fn hold_ends_early_if_the_leader_can_be_neither_reached_nor_replaced() {
    let faults: [fn(&mut Cluster); 3] = [
        |c| {
            c.refused = vec![(1, 3)];
            c.cut(1, 3);
        },
        |c| {
            c.partition(&[1], &[3]);
            c.cut(1, 3);
        },
        |c| [2, 3].into_iter().for_each(|id| c.kill(id)),
    ];

    for (n, fault) in faults.into_iter().enumerate() {
        let (mut c, _) = keeping(3, 0, |_, _| {});
        let conn = c.client(1);
        c.run_until("delivery", Cluster::is_idle);

        fault(&mut c);
        let lost_at = c.now.monotonic;
        assert_eq!(close_reason(&mut c, 1, conn), DisconnectReason::Timeout);
        assert_eq!(c.now.monotonic - lost_at, Millis(300), "fault {n}");
    }
}

#[test]
fn membership_that_changes_without_a_transaction_closes_connections() {
    let (mut c, leader) = keeping(3, 0, |c, _| c.options.reconfig_enabled = true);
    let conn = c.client(1);
    c.run_until("delivery", Cluster::is_idle);

    c.kill(leader);
    c.run_until("the election", |c| {
        c.mode(1) == Mode::Looking && c.mode(2) == Mode::Looking
    });

    // Server 2 learns of a membership whose transaction no log has.
    let mut next = cluster::ensemble(3, 1);
    next.set_version(Zxid(c.servers[&2].state.tree.last_processed().0 + 1));
    let zxid = Zxid::NONE;
    let peer_epoch = oxkeeper_types::Epoch(1);
    let config = Some(next.to_string());
    let from = oxkeeper_types::ServerId(leader);
    let notification = Notification {
        state: PeerState::Looking,
        leader: from,
        zxid,
        round: 1,
        peer_epoch,
        version: 2,
        config,
    };
    c.input(
        2,
        Event::Peer(ZabEvent::Notification { from, notification }),
    );

    assert_eq!(close_reason(&mut c, 1, conn), DisconnectReason::Uncertain);
    c.run_until("the new leader", |c| c.mode(1) == Mode::Follower);
    assert_eq!(
        c.servers[&1]
            .state
            .tree
            .node("/zookeeper/config")
            .unwrap()
            .stat()
            .mzxid,
        next.version()
    );
}

#[test]
fn new_leader_whose_own_hold_times_out_still_knows_the_sessions() {
    let (mut c, leader) = keeping(3, 0, |_, _| {});
    let (conn, session, password) = c.session(2);
    c.run_until("delivery", Cluster::is_idle);
    // A hold ends in an apply, so this one outlasts the election.
    c.behind = Some(2);
    c.kill(leader);
    assert_eq!(close_reason(&mut c, 2, conn), DisconnectReason::Timeout);
    assert_eq!(c.leader(), Some(2));
    c.behind = None;
    let conn = c.open(2, session, password);
    c.run_until("the handshake", |c| !c.got(2, conn).is_empty());
    assert_eq!(c.got(2, conn), [Got::Connected { session, password }]);
}

#[test]
fn new_leader_drops_a_held_close_whose_earlier_write_it_has_given_up() {
    let (mut c, leader) = keeping(3, 0, |c, _| c.options.session_timeout_max = Millis(4000));
    let (conn, session, _) = c.session(2);
    c.run_until("delivery", Cluster::is_idle);

    c.frozen = Some(1);
    write(&mut c, 2, conn, 1);
    c.kill(leader);
    c.run_until("the hold", |c| c.mode(2) == Mode::Looking);
    c.send(2, conn, 2, CLOSE, |_| {});

    // A quarter of its timeout has passed, and the hold goes on.
    c.run_until("the close", |c| c.got(2, conn).contains(&Got::Closed));
    c.frozen = None;
    all_serve(&mut c);

    assert_eq!(writes(&mut c, 2), 0);
    assert_eq!(c.leader(), Some(2));
    assert!(c.servers[&2].state.tree.sessions().contains(session));
}

#[test]
fn server_that_is_cut_off_lets_its_clients_go_within_sync_limit() {
    for is_leader in [false, true] {
        let (mut c, leader) = keeping(3, 0, |c, _| c.options.session_timeout_min = Millis(60_000));
        let id = if is_leader { leader } else { 1 };
        let conn = c.client(id);
        c.run_until("delivery", Cluster::is_idle);
        c.isolated = Some(id);
        assert_eq!(close_reason(&mut c, id, conn), DisconnectReason::Timeout);
        assert!(
            !c.servers[&id]
                .signals
                .failover_events
                .contains(&FailoverEvent::Began)
        );
    }
}

#[test]
fn late_observer_gets_a_diff_beyond_commit_log_count() {
    let (mut c, leader) = keeping(3, 1, |_, _| {});
    let conn = c.client(1);
    let observed = c.client(4);
    c.run_until("delivery", Cluster::is_idle);
    c.kill(leader);
    c.run_until("the hold", |c| c.mode(4) == Mode::Looking);
    c.frozen = Some(4);
    (1..=600).for_each(|xid| write(&mut c, 1, conn, xid));
    assert_eq!(xids(&mut c, 1, conn, 600).len(), 600);
    c.frozen = None;
    assert_eq!(sync(&mut c, 4, observed), 0);
}

#[test]
fn connections_close_if_a_leader_logs_no_moves_or_the_key_is_off() {
    use DisconnectReason::{Disabled, Unsupported};
    // Server 3 leads first, and then server 2.
    for (off, legacy, expected) in [
        (1, 0, Disabled),
        (3, 0, Unsupported),
        (0, 3, Unsupported),
        (0, 2, Unsupported),
    ] {
        let (mut c, leader) = keeping(3, 0, |c, id| {
            c.keep_connections = id != off;
            c.legacy = vec![legacy];
        });
        let conn = c.client(1);
        c.run_until("delivery", Cluster::is_idle);

        c.kill(leader);
        assert_eq!(close_reason(&mut c, 1, conn), expected);
        c.run_until("a leader", |c| c.mode(1) == Mode::Follower);
        assert_eq!(writes(&mut c, 1), 0, "new clients are served");
    }
}

#[test]
fn missed_epoch_closes_connections_only_if_its_leader_logged_no_moves() {
    for logs_moves in [true, false] {
        let (mut c, leader) = keeping(5, 0, |c, id| c.keep_connections = logs_moves || id != 4);
        let conn = c.client(1);
        c.run_until("delivery", Cluster::is_idle);
        c.cut(1, leader);
        c.run_until("the hold", |c| c.mode(1) == Mode::Looking);
        c.frozen = Some(1);
        c.kill(leader);
        c.run_until("the next epoch", |c| c.leader() == Some(4) && c.is_idle());
        c.frozen = None;
        c.kill(4);
        match logs_moves {
            true => assert_eq!(sync(&mut c, 1, conn), 0),
            false => assert_eq!(close_reason(&mut c, 1, conn), DisconnectReason::Uncertain),
        }
    }
}

#[test]
fn connections_close_if_the_hold_takes_too_much_memory() {
    let (mut c, leader) = keeping(3, 0, |_, _| {});
    let conn = c.client(1);
    let data = vec![0; 1_000_000];
    for xid in 1..=68 {
        c.send(1, conn, xid, SET, |w| {
            records::set("/", Some(&data)).write(w)
        });
    }
    [2, leader].into_iter().for_each(|id| c.kill(id));
    assert_eq!(close_reason(&mut c, 1, conn), DisconnectReason::Overflow);
}

fn create_if_not_exists(c: &mut Cluster, id: i64, conn: ConnId, xid: i32) {
    let mut body = Vec::new();
    let acl = Some(oxkeeper_types::acl::open_acl());
    records::create_with_acl("/new", acl, 0).write(&mut Writer::new(&mut body));
    c.send(id, conn, xid, 14, |w| {
        w.out
            .extend(oxkeeper_proto::client::keeper::envelope(502, &body))
    });
}

#[test]
fn a_keeper_write_keeps_its_response_format_wherever_the_crash_falls() {
    for events in 0..12 {
        let (mut c, leader) = keeping(3, 0, |_, _| {});
        let conn = c.client(1);
        create_if_not_exists(&mut c, 1, conn, 1);
        deliver(&mut c, events);
        c.kill(leader);
        c.run_until("the response", |c| !c.got(1, conn).is_empty());
        let got = c.take(1, conn);
        assert!(
            matches!(&got[..], [Got::Frame { error: 0, body, .. }] if body == b"\0\0\0\x04/new"),
            "{got:?}"
        );
    }
}

#[test]
fn a_keeper_write_passes_only_between_servers_with_the_capability() {
    let (mut c, _) = keeping(3, 0, |c, _| c.legacy = vec![3]);
    let conn = c.client(1);
    create_if_not_exists(&mut c, 1, conn, 1);
    write(&mut c, 1, conn, 2);
    assert_eq!(c.take(1, conn).first(), Some(&Got::Closed));
    assert_eq!(writes(&mut c, 1), 0, "the later write must not overtake it");
    assert!(
        !c.sent.iter().any(
            |(.., packet)| matches!(packet, Packet::Request { request, .. } if request.op == 14)
        )
    );

    // From a ZooKeeper follower, it can only be a client's imitation.
    let (mut c, _) = keeping(3, 0, |c, _| c.legacy = vec![1]);
    let conn = c.client(1);
    create_if_not_exists(&mut c, 1, conn, 1);
    c.run_until("the response", |c| !c.got(1, conn).is_empty());
    assert!(matches!(
        c.take(1, conn)[..],
        [Got::Frame { error: -5, .. }]
    ));
}

#[test]
fn a_leader_that_is_elected_again_has_forgotten_its_truncated_writes() {
    let (mut c, leader) = serving(3, 0);
    let (conn, session, password) = c.session(leader);
    let others = followers(&c, leader);
    c.checkpoint(leader);

    // Applying the write would also retire its prepared change.
    c.behind = Some(leader);
    c.partition(&[leader], &others);
    let request = records::create("/a", None, 0);
    c.send(leader, conn, 1, CREATE, |w| request.write(w));
    others.iter().for_each(|id| c.cut(*id, leader));
    c.run_until("a successor", |c| {
        others.iter().any(|id| c.mode(*id) == Mode::Leader)
    });

    c.partitioned.clear();
    c.run_until("the truncation", |c| {
        c.is_idle()
            && c.sent
                .iter()
                .any(|sent| matches!(sent.2, Packet::Trunc { .. }))
    });
    c.behind = None;
    c.apply(leader);
    c.run_until("the old leader to follow", |c| {
        c.mode(leader) == Mode::Follower
    });

    c.kill(c.leader().unwrap());
    c.run_until("its second term", |c| c.mode(leader) == Mode::Leader);

    // A new session would be a transaction, which hides the fault.
    let conn = c.open(leader, session, password);
    c.run_until("the session", |c| {
        c.servers[&leader].conns[&conn].session == session
    });
    assert_eq!(c.take(leader, conn), [Got::Connected { session, password }]);
    assert_eq!(create(&mut c, leader, conn, "/a", 0).0, 0);
}
