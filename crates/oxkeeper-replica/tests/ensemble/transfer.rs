//! Leader transfer: kept connections, refusals, fallbacks and peers without the feature.

use super::*;
use oxkeeper_launcher::records;
use oxkeeper_proto::client::ReconfigRequest;
use oxkeeper_replica::transfer::{TransferError, TransferEvent, TransferGoal, is_transfer_packet};
use oxkeeper_types::ensemble::Ensemble;
use oxkeeper_types::{OpCode, ServerId};
use oxkeeper_zab::LinkId;

const DRAINED: i32 = 4;
pub(crate) const PAUSE: i32 = 7;
const RESUME: i32 = 8;
const SWITCH: i32 = 10;

fn move_leader(c: &mut Cluster, via: i64, conn: ConnId, target: i64) -> String {
    let (error, _, body) = c.call(via, conn, SYNC, |w| {
        w.string(&format!("move-leader {target}"))
    });
    assert_eq!(error, 0);
    String::from_utf8(body[4..].to_vec()).unwrap()
}

/// Starts a transfer and runs until the leader has sent a message of this type.
pub(crate) fn transfer_until(c: &mut Cluster, via: i64, conn: ConnId, target: i64, kind: i32) {
    c.sent.clear();
    c.send(via, conn, 1, SYNC, |w| {
        w.string(&format!("move-leader {target}"))
    });
    c.run_until("the transfer message", |c| {
        senders(c, kind).next().is_some()
    });
}

fn senders(c: &Cluster, kind: i32) -> impl Iterator<Item = i64> {
    let is_it = move |p: &Packet| {
        is_transfer_packet(p)
            && matches!(p, Packet::Request { request, .. } if request.xid.0 == kind)
    };
    c.sent
        .iter()
        .filter(move |(.., packet)| is_it(packet))
        .map(|(from, ..)| *from)
}

fn write(c: &mut Cluster, id: i64, conn: ConnId, xid: i32) {
    c.send(id, conn, xid, SET, |w| {
        records::set("/", Some(b"x")).write(w)
    });
}

/// The xids and epochs of the next responses, which must be successes.
fn responses(c: &mut Cluster, id: i64, conn: ConnId, count: usize) -> Vec<(i32, i64)> {
    c.run_until("the responses", |c| c.got(id, conn).len() >= count);
    let success = |got| match got {
        Got::Frame {
            xid,
            zxid,
            error: 0,
            ..
        } => (xid, zxid >> 32),
        other => panic!("server {id}: {other:?}"),
    };
    c.take(id, conn).into_iter().map(success).collect()
}

#[test]
fn connections_watches_and_order_survive_on_every_server() {
    for via in 1..=4 {
        let (mut c, leader) = serving(3, 1);
        let target = followers(&c, leader)[0];
        let operator = c.client(via);
        let clients = [1, 2, 3, 4].map(|id| (id, c.client(id)));
        for (id, conn) in clients {
            assert_eq!(exists(&mut c, id, conn, "/later", true), NO_NODE);
        }

        transfer_until(&mut c, via, operator, target, PAUSE);
        write(&mut c, via, operator, 2);
        // The learners have not received the pause yet, so they forward the first write and hold
        // the others.
        for xid in 1..=3 {
            clients
                .iter()
                .for_each(|&(id, conn)| write(&mut c, id, conn, xid));
            c.run_until("delivery", Cluster::is_idle);
        }
        let newcomer = c.open(target, SessionId::NONE, [0; 16]);

        for (id, conn) in clients {
            assert_eq!(
                responses(&mut c, id, conn, 3),
                [(1, if id == leader { 2 } else { 1 }), (2, 2), (3, 2)]
            );
        }
        assert!(matches!(
            responses(&mut c, via, operator, 2)[..],
            [(1, _), (2, 2)]
        ));

        assert_eq!(
            (c.leader(), create(&mut c, via, operator, "/later", 0).0),
            (Some(target), 0)
        );
        assert!(matches!(c.got(target, newcomer), [Got::Connected { .. }]));
        for (id, conn) in clients {
            assert!(
                matches!(responses(&mut c, id, conn, 1)[..], [(-1, _)]),
                "one watch event"
            );
        }
        assert_eq!(move_leader(&mut c, via, operator, leader), "ok");
    }
}

#[test]
fn a_connection_that_lost_its_session_cannot_write_under_the_new_leader() {
    for (old, new) in [(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)] {
        let (mut c, leader) = serving(3, 0);
        let (stale, session, password) = c.session(old);
        let current = c.open(new, session, password);
        c.run_until("the handshake", |c| !c.got(new, current).is_empty());
        let target = followers(&c, leader)[0];
        let operator = c.client(leader);
        transfer_until(&mut c, leader, operator, target, SWITCH);
        write(&mut c, old, stale, 1);
        responses(&mut c, leader, operator, 1);
        assert_eq!(create(&mut c, new, current, "/a", 0).0, 0);
        assert_eq!(c.got(old, stale), [Got::Closed]);
    }
}

#[test]
fn refusals_change_nothing() {
    let (mut c, leader) = serving(5, 1);
    let [down, lagging, follower, ..] = followers(&c, leader)[..] else {
        panic!("five voters")
    };
    c.kill(down);
    c.behind = Some(lagging);

    for via in [leader, follower] {
        let conn = c.client(via);
        for (target, reason) in [
            (9, "not a member"),
            (6, "observer"),
            (down, "down"),
            (lagging, "lagging"),
        ] {
            let response = move_leader(&mut c, via, conn, target);
            assert!(
                response.starts_with("error: ") && response.contains(reason),
                "{response}"
            );
            write(&mut c, via, conn, 1);
            assert_eq!(responses(&mut c, via, conn, 1), [(1, 1)]);
        }
        assert_eq!(move_leader(&mut c, via, conn, leader), "ok");
    }
}

#[test]
fn losing_the_target_resumes_writes_before_the_switch_and_starts_an_election_after_it() {
    for kind in [PAUSE, SWITCH] {
        let (mut c, leader) = serving(3, 0);
        let target = followers(&c, leader)[0];
        let operator = c.client(leader);
        let conn = c.client(leader);
        transfer_until(&mut c, leader, operator, target, kind);
        write(&mut c, leader, conn, 1);
        c.kill(target);
        assert_eq!(
            responses(&mut c, leader, conn, 1),
            [(1, if kind == PAUSE { 1 } else { 2 })]
        );
    }
}

#[test]
fn a_peer_without_the_feature_gets_no_transfer_message_and_rejoins_by_election() {
    let mut c = Cluster::new(3, 0);
    c.legacy = vec![1];
    (1..=3).for_each(|id| c.start(id));
    all_serve(&mut c);
    let old = c.client(1);
    let conn = c.client(3);
    assert_eq!(c.leader(), Some(3));
    assert!(move_leader(&mut c, 3, conn, 1).contains("must support transfers"));
    assert_eq!(move_leader(&mut c, 3, conn, 2), "ok");
    all_serve(&mut c);
    assert_eq!((c.leader(), c.got(1, old)), (Some(2), &[Got::Closed][..]));
    assert!(
        !c.sent
            .iter()
            .any(|(_, to, packet)| *to == 1 && is_transfer_packet(packet))
    );
}

#[test]
fn malformed_or_misplaced_messages_close_only_the_link() {
    for (kind, length) in [(0, 0), (1, 7), (3, 8), (3, 16), (4, 8), (8, 0), (SWITCH, 8)] {
        for at_leader in [true, false] {
            let (mut c, leader) = serving(3, 0);
            let follower = followers(&c, leader)[0];
            let (at, peer) = if at_leader {
                (leader, follower)
            } else {
                (follower, leader)
            };
            let body = Bytes::from(vec![0x7f; length]);
            let request = Forwarded {
                session: SessionId::NONE,
                xid: Xid(kind),
                op: 0x4f58_0001,
                body,
            };
            let packet = Packet::Request {
                request,
                auth: Arc::new([]),
            };

            let closed = c.links_closed;
            c.input(
                at,
                Event::Peer(ZabEvent::Packet {
                    link: c.link(at, peer),
                    packet,
                }),
            );
            assert_eq!(
                (c.links_closed, c.leader()),
                (closed + 1, Some(leader)),
                "type {kind}"
            );
        }
    }
}

#[test]
fn a_target_that_hangs_at_the_switch_is_replaced_within_sync_limit() {
    let (mut c, leader) = serving(3, 0);
    let target = followers(&c, leader)[0];
    let operator = c.client(leader);
    transfer_until(&mut c, leader, operator, target, SWITCH);
    c.frozen = Some(target);
    let start = c.now.monotonic;
    c.run_until("a new leader", |c| c.leader().is_some());
    assert!(c.now.monotonic - start < Millis(2000));
    assert_eq!(
        responses(&mut c, leader, operator, 1).len(),
        1,
        "the connection stays open"
    );
}

/// Three voters, led by server 3, and the observers from server 4 on.
fn configured(observers: i64, configure: impl FnOnce(&mut Cluster)) -> Cluster {
    let mut c = Cluster::new(3, observers);
    configure(&mut c);
    for id in 1..=3 + observers {
        c.start(id);
        if id >= 3 {
            all_serve(&mut c);
        }
    }
    assert_eq!(c.leader(), Some(3));
    c
}

/// Also returns the master of observer 4, and the other follower.
fn with_observer_master() -> (Cluster, i64, i64) {
    let c = configured(1, |c| c.observer_masters = true);
    let master = c.sent.iter().rfind(|(from, ..)| *from == 4).unwrap().1;
    assert_ne!(master, 3);
    (c, master, 3 - master)
}

fn events(c: &mut Cluster, id: i64) -> Vec<TransferEvent> {
    std::mem::take(&mut c.servers.get_mut(&id).unwrap().signals.transfer_events)
}

fn result(c: &mut Cluster, via: i64, operator: ConnId) -> Result<(), TransferError> {
    responses(c, via, operator, 1);
    c.servers
        .get_mut(&via)
        .unwrap()
        .signals
        .finished_commands
        .remove(0)
        .result
}

#[test]
fn continuous_writes_through_an_observer_master_do_not_cancel_a_transfer() {
    let (mut c, master, _) = with_observer_master();
    let operator = c.client(3);
    let writer = c.client(4);
    transfer_until(&mut c, 3, operator, master, PAUSE);

    // At each tick, the master has yet to apply the last write that it relayed.
    c.behind = Some(master);
    for xid in 1..200 {
        if senders(&c, SWITCH).next().is_some() {
            break;
        }
        c.apply(master);
        write(&mut c, 4, writer, xid);
        let now = c.now.monotonic;
        c.run_until("a tick", |c| c.now.monotonic > now);
    }

    c.behind = None;
    assert_eq!(
        (result(&mut c, 3, operator), c.leader()),
        (Ok(()), Some(master))
    );
    assert_eq!(
        events(&mut c, master)[1..],
        [TransferEvent::Completed, TransferEvent::Resumed]
    );
    all_serve(&mut c);
    assert_eq!(c.got(4, writer), [Got::Closed]);
    assert!(
        c.servers
            .values()
            .all(|server| server.state.tree.node("/").unwrap().data() != Some(b"x"))
    );
}

#[test]
fn a_cancelled_transfer_relays_the_requests_of_observers_in_order() {
    let (mut c, master, target) = with_observer_master();
    let operator = c.client(3);
    let writer = c.client(4);
    let (_, session, password) = c.session(3);
    transfer_until(&mut c, 3, operator, target, PAUSE);
    c.frozen = Some(target);
    write(&mut c, 4, writer, 1);
    c.send(4, writer, 2, SYNC, |w| w.string("/"));
    let moved = c.open(4, session, password);
    c.run_until("the cancellation", |c| senders(c, RESUME).next().is_some());
    assert_eq!(c.servers[&master].replica.held_inputs(), 3);
    // This one reaches the master between the cancellation and the replay.
    write(&mut c, 4, writer, 3);
    assert_eq!(responses(&mut c, 4, writer, 3), [(1, 1), (2, 1), (3, 1)]);
    assert_eq!(c.got(4, moved), [Got::Connected { session, password }]);
    assert_eq!(
        events(&mut c, master)[1..],
        [TransferEvent::Cancelled, TransferEvent::Resumed]
    );
}

#[test]
fn too_many_held_requests_of_learners_cancel_the_transfer_and_are_all_committed() {
    let legacy = configured(1, |c| c.legacy = vec![1]);
    let (relaying, master, other) = with_observer_master();
    for (mut c, writes_to, via, target) in [(legacy, 1, 4, 2), (relaying, 4, master, other)] {
        let operator = c.client(via);
        let writer = c.client(writes_to);
        transfer_until(&mut c, via, operator, target, PAUSE);
        c.frozen = Some(target);
        c.run_until("the drain", |c| senders(c, DRAINED).any(|from| from == via));

        let data = vec![0; 1_000_000];
        for xid in 1..=9 {
            assert_eq!(senders(&c, RESUME).count(), 0, "below the limit");
            let request = SetDataRequest {
                path: "/".into(),
                data: Some(&data),
                version: xid - 1,
            };
            c.send(writes_to, writer, xid, SET, |w| request.write(w));
            let now = c.now.monotonic;
            c.run_until("a tick", |c| c.now.monotonic > now);
        }

        assert_eq!(
            result(&mut c, via, operator),
            Err(TransferError::Overloaded)
        );
        assert_eq!(
            responses(&mut c, writes_to, writer, 9),
            (1..=9).map(|xid| (xid, 1)).collect::<Vec<_>>()
        );
        assert!(
            move_leader(&mut c, via, operator, target).contains("lagging"),
            "the next attempt counts from zero"
        );
    }
}

#[test]
fn a_target_of_weight_zero_is_refused() {
    let mut c = configured(0, |c| {
        let text = format!("group.1=1:2:3\nweight.1=0\n{}", c.ensemble);
        c.ensemble = Ensemble::from_text(&text, Default::default()).unwrap();
    });
    for via in 1..=3 {
        let conn = c.client(via);
        assert!(move_leader(&mut c, via, conn, 1).contains("weight 0"));
        assert_eq!((c.leader(), events(&mut c, via)), (Some(3), vec![]));
    }
    let conn = c.client(1);
    assert_eq!(move_leader(&mut c, 1, conn, 2), "ok");
}

#[test]
fn a_transfer_is_refused_until_a_pending_reconfiguration_is_committed() {
    for via in [1, 3] {
        let mut c = configured(1, |c| {
            c.options.reconfig_enabled = true;
            c.options.skip_acl = true;
        });
        let admin = c.client(3);
        let operator = c.client(via);
        let request = ReconfigRequest {
            joining: None,
            leaving: Some("4".into()),
            new_members: None,
            config_version: -1,
        };
        c.send(3, admin, 1, OpCode::Reconfig.number(), |w| request.write(w));

        let leader = c.servers.get_mut(&3).unwrap();
        let mut effects = oxkeeper_replica::Effects::default();
        let stop = oxkeeper_replica::Event::TransferLeadership(TransferGoal::Shutdown);
        leader
            .replica
            .handle(&leader.state, c.now, stop, &mut effects);
        assert_eq!(
            effects.signals.transfer_result,
            Some(Err(TransferError::Reconfiguring))
        );
        assert!(move_leader(&mut c, via, operator, 2).contains("membership change"));

        assert_eq!(responses(&mut c, 3, admin, 1), [(1, 1)]);
        assert_eq!(move_leader(&mut c, via, operator, 2), "ok");
        assert_eq!(
            events(&mut c, via)[0],
            TransferEvent::Paused {
                target: ServerId(2)
            }
        );
    }
}

#[test]
fn a_paused_leader_refuses_the_request_of_a_peer_that_has_not_joined() {
    let (mut c, leader) = serving(3, 0);
    let target = followers(&c, leader)[0];
    let operator = c.client(leader);
    transfer_until(&mut c, leader, operator, target, PAUSE);

    let link = LinkId(9999);
    let closed = c.links_closed;
    c.input(leader, Event::Peer(ZabEvent::LearnerConnected { link }));
    let request = Forwarded {
        session: SessionId(1),
        xid: Xid(1),
        op: SYNC,
        body: Bytes::new(),
    };
    c.input(
        leader,
        Event::Peer(ZabEvent::Packet {
            link,
            packet: Packet::Request {
                request,
                auth: Arc::new([]),
            },
        }),
    );

    assert_eq!(
        (c.servers[&leader].replica.held_inputs(), c.links_closed),
        (0, closed + 1)
    );
}

#[test]
fn a_held_request_counts_as_session_activity() {
    let (mut c, leader) = serving(3, 0);
    let [target, other] = followers(&c, leader)[..] else {
        panic!("two followers")
    };
    let (conn, session, _) = c.session(other);
    let operator = c.client(leader);
    let is_reported = |c: &Cluster| {
        let lists = |packet: &Packet| match packet {
            Packet::Ping {
                touched: Some(all), ..
            } => all.iter().any(|one| one.session == session),
            _ => false,
        };
        c.sent
            .iter()
            .any(|(from, _, packet)| *from == other && lists(packet))
    };

    let start = c.now.monotonic;
    c.run_until("the report of the handshake", |c| {
        c.now.monotonic > start + Millis(2000)
    });
    transfer_until(&mut c, leader, operator, target, PAUSE);
    c.frozen = Some(target);
    c.run_until("the drain", |c| {
        senders(c, DRAINED).any(|from| from == other)
    });

    write(&mut c, other, conn, 1);
    assert!(!is_reported(&c));
    c.run_until("the report", is_reported);
    assert_eq!(c.servers[&other].replica.held_inputs(), 1);
}
