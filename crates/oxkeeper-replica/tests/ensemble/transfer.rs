//! Leader transfer: kept connections, refusals, fallbacks and peers without the feature.

use super::*;
use oxkeeper_replica::transfer::is_transfer_packet;

const PAUSE: i32 = 7;
const SWITCH: i32 = 10;

fn move_leader(c: &mut Cluster, via: i64, conn: ConnId, target: i64) -> String {
    let (error, _, body) = c.call(via, conn, SYNC, |w| w.string(&format!("move-leader {target}")));
    assert_eq!(error, 0);
    String::from_utf8(body[4..].to_vec()).unwrap()
}

/// Starts a transfer and runs until the leader has sent a message of this type.
fn transfer_until(c: &mut Cluster, via: i64, conn: ConnId, target: i64, kind: i32) {
    c.sent.clear();
    c.send(via, conn, 1, SYNC, |w| w.string(&format!("move-leader {target}")));
    let is_it =
        |p: &Packet| is_transfer_packet(p) && matches!(p, Packet::Request { request, .. } if request.xid.0 == kind);
    c.run_until("the transfer message", |c| c.sent.iter().any(|(_, _, packet)| is_it(packet)));
}

fn write(c: &mut Cluster, id: i64, conn: ConnId, xid: i32) {
    c.send(id, conn, xid, SET, |w| SetDataRequest { path: "/".into(), data: Some(b"x"), version: -1 }.write(w));
}

/// The xids and epochs of the next responses, which must be successes.
fn responses(c: &mut Cluster, id: i64, conn: ConnId, count: usize) -> Vec<(i32, i64)> {
    c.run_until("the responses", |c| c.got(id, conn).len() >= count);
    let success = |got| match got {
        Got::Frame { xid, zxid, error: 0, .. } => (xid, zxid >> 32),
        other => panic!("server {id}: {other:?}"),
    };
    c.take(id, conn).into_iter().map(success).collect()
}

#[test]
fn connections_watches_and_order_survive_on_every_server() {
    for via in 1..=4 {
        let (mut c, leader) = serving(3, 1);
        let (target, operator) = (followers(&c, leader)[0], c.client(via));
        let clients = [1, 2, 3, 4].map(|id| (id, c.client(id)));
        for (id, conn) in clients {
            assert_eq!(exists(&mut c, id, conn, "/later", true), NO_NODE);
        }
        transfer_until(&mut c, via, operator, target, PAUSE);
        write(&mut c, via, operator, 2);
        // The learners have not received the pause yet, so they forward the first write and hold the others.
        for xid in 1..=3 {
            clients.iter().for_each(|&(id, conn)| write(&mut c, id, conn, xid));
            c.run_until("delivery", Cluster::is_idle);
        }
        let newcomer = c.open(target, SessionId::NONE, [0; 16]);
        for (id, conn) in clients {
            assert_eq!(responses(&mut c, id, conn, 3), [(1, if id == leader { 2 } else { 1 }), (2, 2), (3, 2)]);
        }
        assert!(matches!(responses(&mut c, via, operator, 2)[..], [(1, _), (2, 2)]));
        assert_eq!((c.leader(), create(&mut c, via, operator, "/later", 0).0), (Some(target), 0));
        assert!(matches!(c.got(target, newcomer), [Got::Connected { .. }]));
        for (id, conn) in clients {
            assert!(matches!(responses(&mut c, id, conn, 1)[..], [(-1, _)]), "one watch event");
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
        let (target, operator) = (followers(&c, leader)[0], c.client(leader));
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
    let [down, lagging, follower, ..] = followers(&c, leader)[..] else { panic!("five voters") };
    c.kill(down);
    c.behind = Some(lagging);
    for via in [leader, follower] {
        let conn = c.client(via);
        for (target, reason) in [(9, "not a member"), (6, "observer"), (down, "down"), (lagging, "lagging")] {
            let response = move_leader(&mut c, via, conn, target);
            assert!(response.starts_with("error: ") && response.contains(reason), "{response}");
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
        let (target, operator, conn) = (followers(&c, leader)[0], c.client(leader), c.client(leader));
        transfer_until(&mut c, leader, operator, target, kind);
        write(&mut c, leader, conn, 1);
        c.kill(target);
        if kind == PAUSE {
            assert_eq!(responses(&mut c, leader, conn, 1), [(1, 1)]);
        } else {
            c.run_until("a new leader", |c| c.leader().is_some());
            assert_eq!(c.got(leader, conn), [Got::Closed]);
        }
    }
}

#[test]
fn a_peer_without_the_feature_gets_no_transfer_message_and_rejoins_by_election() {
    let mut c = Cluster::new(3, 0);
    c.legacy = vec![1];
    (1..=3).for_each(|id| c.start(id));
    all_serve(&mut c);
    let (old, conn) = (c.client(1), c.client(3));
    assert_eq!(c.leader(), Some(3));
    assert!(move_leader(&mut c, 3, conn, 1).contains("must support transfers"));
    assert_eq!(move_leader(&mut c, 3, conn, 2), "ok");
    all_serve(&mut c);
    assert_eq!((c.leader(), c.got(1, old)), (Some(2), &[Got::Closed][..]));
    assert!(!c.sent.iter().any(|(_, to, packet)| *to == 1 && is_transfer_packet(packet)));
}

#[test]
fn malformed_or_misplaced_messages_close_only_the_link() {
    for (kind, length) in [(0, 0), (1, 7), (3, 8), (3, 16), (4, 8), (8, 0), (SWITCH, 8)] {
        for at_leader in [true, false] {
            let (mut c, leader) = serving(3, 0);
            let follower = followers(&c, leader)[0];
            let (at, peer) = if at_leader { (leader, follower) } else { (follower, leader) };
            let body = Bytes::from(vec![0x7f; length]);
            let request = Forwarded { session: SessionId::NONE, xid: Xid(kind), op: 0x4f58_0001, body };
            let (packet, closed) = (Packet::Request { request, auth: Arc::new([]) }, c.links_closed);
            c.input(at, Input::Peer(ZabInput::Packet { link: c.link(at, peer), packet }));
            assert_eq!((c.links_closed, c.leader()), (closed + 1, Some(leader)), "type {kind}");
        }
    }
}

#[test]
fn a_target_that_hangs_at_the_switch_is_replaced_within_sync_limit() {
    let (mut c, leader) = serving(3, 0);
    let (target, operator) = (followers(&c, leader)[0], c.client(leader));
    transfer_until(&mut c, leader, operator, target, SWITCH);
    c.frozen = Some(target);
    let start = c.now.monotonic;
    c.run_until("a new leader", |c| c.leader().is_some());
    assert!(c.now.monotonic - start < Millis(3000));
    assert_eq!(c.got(leader, operator), [Got::Closed]);
}
