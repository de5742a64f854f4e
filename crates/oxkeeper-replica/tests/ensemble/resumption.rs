//! A session that is resumed while the disks stall keeps its order, and stays alive.

use super::failover::{keeping, write};
use super::*;

#[test]
fn resumed_connection_gets_its_response_but_waits_for_the_sessions_write() {
    // Whether moves are logged, local sessions, a ZooKeeper leader, and the pairs of old and new
    // server. Server 3 leads.
    let any = [(1, 1), (3, 3), (1, 2), (1, 3), (3, 4)];
    let voters = [(1, 1), (1, 2)];
    let same = [(1, 1), (3, 3), (4, 4)];
    let modes = [
        (true, None, false, &any[..]),
        (false, None, false, &any),
        (false, None, true, &voters),
        (true, Some(false), false, &same),
    ];

    for (logs_moves, local_sessions, is_zookeeper, moves) in modes {
        for &(from, to) in moves {
            let case = format!("{logs_moves} {local_sessions:?} {is_zookeeper}, {from} to {to}");
            let (mut c, _) = keeping(3, 1, |c, _| {
                c.keep_connections = logs_moves;
                c.local_sessions = local_sessions;
                c.options.session_timeout_max = Millis(2000);
                c.legacy = if is_zookeeper { vec![3] } else { Vec::new() };
            });
            let (old, session, password) = c.session(from);
            assert_eq!(create(&mut c, from, old, "/a", 0).0, 0);
            c.run_until("delivery", Cluster::is_idle);

            c.stall_disks();
            write(&mut c, from, old, 1);
            c.run_until("the proposal", Cluster::is_idle);

            let new = c.open(to, session, password);
            let start = c.now.monotonic;
            c.run_until("the response", |c| !c.got(to, new).is_empty());
            assert!(c.now.monotonic - start <= Millis(200), "{case}");

            c.run_until("two session timeouts", |c| {
                c.now.monotonic - start >= Millis(4000)
            });
            assert_eq!(
                c.servers[&to].conns[&new].session,
                SessionId::NONE,
                "{case}: established too early"
            );

            c.resume_disks();
            c.run_until(&case, |c| c.servers[&to].conns[&new].session == session);
            assert_eq!(
                c.servers[&to].state.tree.node("/").unwrap().stat().version,
                1,
                "{case}"
            );
            assert_eq!(
                c.got(to, new),
                [Got::Connected { session, password }],
                "{case}"
            );
            assert_eq!(create(&mut c, to, new, "/b", 0).0, 0, "{case}");
        }
    }
}

#[test]
fn leader_without_a_quorum_lets_no_resumed_connection_read() {
    // The other voters may have committed a write of the session under a new leader. Server 4 is an
    // observer.
    for (logs_moves, to) in [(true, 3), (false, 3), (true, 4), (false, 4)] {
        let (mut c, leader) = keeping(3, 1, |c, _| c.keep_connections = logs_moves);
        let (_, session, password) = c.session(1);
        c.run_until("delivery", Cluster::is_idle);

        c.partitioned.extend([(1, leader), (2, leader)]);
        let conn = c.open(to, session, password);
        c.run_until("the response", |c| !c.got(to, conn).is_empty());

        assert_eq!(
            c.got(to, conn),
            [Got::Connected { session, password }],
            "{logs_moves}, server {to}"
        );
        assert_eq!(
            c.servers[&to].conns[&conn].session,
            SessionId::NONE,
            "{logs_moves}, server {to}"
        );
    }
}

#[test]
fn handshake_that_has_its_response_is_not_replayed_and_yields_to_a_newer_one() {
    for (id, is_leader_killed) in [(2, true), (2, false), (3, false)] {
        let (mut c, leader) = keeping(3, 0, |_, _| {});
        let (_, session, password) = c.session(1);
        c.run_until("delivery", Cluster::is_idle);
        c.stall_disks();
        let conn = c.open(id, session, password);
        c.run_until("the response", |c| !c.got(id, conn).is_empty());

        if is_leader_killed {
            c.kill(leader);
        } else {
            c.open(id, session, password);
        }
        c.resume_disks();

        c.run_until("the close", |c| c.got(id, conn).contains(&Got::Closed));
        assert_eq!(
            c.servers[&id].conns[&conn].session,
            SessionId::NONE,
            "its requests were let in"
        );
    }
}

#[test]
fn handshake_that_the_leader_has_not_seen_gets_no_response() {
    let (mut c, leader) = keeping(3, 0, |_, _| {});
    let (_, session, password) = c.session(1);
    c.run_until("delivery", Cluster::is_idle);
    c.stall_disks();
    let seen = c.open(2, session, password);
    c.run_until("the move record", Cluster::is_idle);
    c.partitioned.push((2, leader));
    let unseen = c.open(2, session, password);
    c.run_until("the response", |c| !c.got(2, seen).is_empty());
    assert_eq!(c.got(2, unseen), []);
}
