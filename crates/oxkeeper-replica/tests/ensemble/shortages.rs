//! Pipelines that meet a full tree.

use super::failover::{deliver, keeping, write};
use super::*;
use oxkeeper_launcher::records;

const NODE_EXISTS: i32 = -110;
const REFUSED: i32 = -119;

/// Larger than any write that may use the reserve.
const LARGE: usize = 5000;

/// Leaves three members no memory, and no reserve.
fn fill(c: &mut Cluster) {
    for id in 1..=3 {
        c.input(id, Event::MemoryReserve(0));
        c.input(id, Event::MemoryBudget(Some(0)));
    }
    c.run_until("the reports", Cluster::is_idle);
}

fn full(local_sessions: Option<bool>) -> (Cluster, i64) {
    let (mut c, leader) = keeping(3, 0, |c, _| c.local_sessions = local_sessions);
    fill(&mut c);
    (c, leader)
}

fn send_create(c: &mut Cluster, (id, conn): (i64, ConnId), xid: i32, path: &str, bytes: usize) {
    let data = vec![0; bytes];
    let request = records::create(path, Some(&data), 0);
    c.send(id, conn, xid, CREATE, |w| request.write(w));
}

/// The error of each response, and `None` for the close.
fn results(c: &mut Cluster, (id, conn): (i64, ConnId), count: usize) -> Vec<Option<i32>> {
    c.run_until("the responses", |c| {
        c.got(id, conn).len() >= count || c.got(id, conn).contains(&Got::Closed)
    });
    let error = |got| match got {
        Got::Frame { error, .. } => Some(error),
        Got::Connected { .. } | Got::Closed => None,
    };
    c.take(id, conn).into_iter().map(error).collect()
}

#[test]
fn a_denial_follows_the_earlier_responses_and_fences_the_later_writes() {
    for (local_sessions, is_on_leader) in [None, Some(true)]
        .into_iter()
        .flat_map(|local| [(local, false), (local, true)])
    {
        let (mut c, leader) = full(local_sessions);
        let id = if is_on_leader {
            leader
        } else {
            followers(&c, leader)[0]
        };
        let (conn, session, password) = c.session(id);

        send_create(&mut c, (id, conn), 1, "/large", LARGE);
        write(&mut c, id, conn, 2);
        send_create(&mut c, (id, conn), 3, "/parent", 0);
        write(&mut c, id, conn, 4);
        c.send(id, conn, 5, CLOSE, |_| {});
        assert_eq!(
            results(&mut c, (id, conn), 5),
            [Some(REFUSED), Some(0), None]
        );

        let conn = c.open(id, session, password);
        c.run_until("the session", |c| !c.got(id, conn).is_empty());
        c.take(id, conn);
        write(&mut c, id, conn, 6);
        assert_eq!(results(&mut c, (id, conn), 1), [Some(0)]);

        let root = c.servers[&id].state.tree.node("/").unwrap();
        assert_eq!(root.stat().version, 2, "writes 2 and 6");
    }
}

#[test]
fn a_zookeeper_followers_close_succeeds_after_a_denial() {
    let (mut c, leader) = keeping(3, 0, |c, _| c.legacy = [1].into());
    fill(&mut c);
    assert_ne!(leader, 1);
    let (conn, session, _) = c.session(1);

    send_create(&mut c, (1, conn), 1, "/parent", 0);
    write(&mut c, 1, conn, 2);
    c.send(1, conn, 3, CLOSE, |_| {});
    assert_eq!(results(&mut c, (1, conn), 3), [None]);

    c.run_until("delivery", Cluster::is_idle);
    let tree = &c.servers[&leader].state.tree;
    assert_eq!(tree.node("/").unwrap().stat().version, 0);
    assert!(!tree.sessions().contains(session));
}

#[test]
fn a_refused_write_keeps_its_ordinary_error_wherever_the_crash_falls() {
    for events in 0..30 {
        let (mut c, leader) = full(None);
        let id = followers(&c, leader)[0];
        let conn = c.client(id);

        send_create(&mut c, (id, conn), 1, "/first", LARGE);
        send_create(&mut c, (id, conn), 2, "/first", LARGE);
        write(&mut c, id, conn, 3);
        deliver(&mut c, events);
        c.kill(leader);

        assert_eq!(
            results(&mut c, (id, conn), 3),
            [Some(NODE_EXISTS), Some(NODE_EXISTS), Some(0)],
            "after {events} events"
        );
    }
}

#[test]
fn a_leader_without_memory_for_more_proposals_stops_only_a_zookeeper_followers_pipeline() {
    let (mut c, leader) = keeping(3, 0, |c, _| c.legacy = [1].into());
    let oxkeeper = 5 - leader;
    let [pipeline, light, single, late, small, windowed] =
        [1, 1, 1, 1, 1, oxkeeper].map(|id| (id, c.client(id)));
    c.input(leader, Event::WritesRoom(1_100_000));
    c.stall_disks();

    for xid in 1..=10 {
        send_create(&mut c, pipeline, xid, &format!("/p{xid}"), 100_000);
    }
    send_create(&mut c, light, 1, "/l1", LARGE);
    send_create(&mut c, light, 2, "/l2", LARGE);
    send_create(&mut c, single, 1, "/single", 300_000);
    send_create(&mut c, late, 1, "/late", 100_000);
    send_create(&mut c, small, 1, "/small", 1000);
    send_create(&mut c, windowed, 1, "/w1", 100_000);
    send_create(&mut c, windowed, 2, "/w2", 100_000);
    c.run_until("the proposals", Cluster::is_idle);
    c.resume_disks();

    let six_and_a_close = [[Some(0); 6].as_slice(), &[None]].concat();
    assert_eq!(results(&mut c, pipeline, 10), six_and_a_close);
    assert_eq!(results(&mut c, light, 2), [Some(0); 2]);
    assert_eq!(results(&mut c, single, 1), [Some(0)]);
    assert_eq!(results(&mut c, late, 1), [None]);
    assert_eq!(results(&mut c, small, 1), [Some(0)]);
    assert_eq!(results(&mut c, windowed, 2), [Some(0); 2]);

    c.run_until("delivery", Cluster::is_idle);
    let tree = &c.servers[&leader].state.tree;
    assert!((7..=10).all(|xid| tree.node(&format!("/p{xid}")).is_none()));
}
