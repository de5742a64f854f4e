//! The long leases of release 0.1.2, and the detection of a silent leader. A tick is 1 s, and
//! `syncLimit` 5.

use super::failover::keeping;
use super::*;
use oxkeeper_proto::election::{Notification, PeerState};
use oxkeeper_replica::FailoverEvent;
use oxkeeper_types::{Epoch, ServerId};

pub(crate) const TICK: i64 = 1000;

/// `syncLimit` plus one tick, and a sixteenth for drift.
const LEASE_WAIT: i64 = 6375;

/// Rounding up to a tick, the wait for late activity, and the step of the cluster's clock.
pub(crate) const ROUNDING: i64 = TICK + 100 + 10;

/// An ensemble whose sessions have this timeout. Its leader is the last voter.
fn ensemble(voters: i64, observers: i64, timeout: i64) -> Cluster {
    ensemble_with(voters, observers, timeout, &[])
}

/// The same with long leases only.
fn previous_release(voters: i64, observers: i64, timeout: i64) -> Cluster {
    ensemble_with(
        voters,
        observers,
        timeout,
        &Vec::from_iter(1..=voters + observers),
    )
}

fn ensemble_with(voters: i64, observers: i64, timeout: i64, previous_release: &[i64]) -> Cluster {
    let (c, leader) = keeping(voters, observers, |c, _| {
        c.previous_release = previous_release.to_vec();
        c.options.session_timeout_min = Millis(timeout);
        c.options.session_timeout_max = Millis(timeout);
        c.observer_masters = observers > 0;
    });
    assert_eq!(leader, voters);
    c
}

pub(crate) fn wait(c: &mut Cluster, ms: i64) {
    let end = c.now.monotonic + Millis(ms);
    c.run_until("the time", |c| c.now.monotonic >= end);
}

pub(crate) fn is_alive(c: &Cluster, id: i64, session: SessionId) -> bool {
    c.servers[&id].state.tree.sessions().contains(session)
}

/// Pings until the server closes the connection. The session must be alive on `witness` until then.
/// Returns how long it took.
fn ping_until_closed(
    c: &mut Cluster,
    (id, conn, session): (i64, ConnId, SessionId),
    witness: i64,
) -> i64 {
    let start = c.now.monotonic;
    while !c.got(id, conn).contains(&Got::Closed) {
        assert!(
            is_alive(c, witness, session),
            "expired after {:?} on a live connection",
            c.now.monotonic - start
        );
        assert!(
            c.now.monotonic - start < Millis(60_000),
            "the connection stays open"
        );
        c.input(id, Event::Touched(vec![session]));
        wait(c, 10);
    }
    (c.now.monotonic - start).0
}

pub(crate) fn time_to_expiry(c: &mut Cluster, id: i64, session: SessionId) -> i64 {
    let start = c.now.monotonic;
    c.run_until("the expiry", |c| !is_alive(c, id, session));
    (c.now.monotonic - start).0
}

#[test]
fn clients_of_a_minority_have_a_full_timeout_to_move() {
    // The voters, the isolated servers and the client's.
    let cases: [(i64, &[i64], i64); 5] = [
        (3, &[3], 3),
        (3, &[1], 1),
        (5, &[1, 5], 1),
        (5, &[1, 5], 5),
        (5, &[1, 2], 2),
    ];
    for (voters, minority, id) in cases {
        for timeout in [2 * TICK, 5 * TICK, 20 * TICK] {
            let mut c = previous_release(voters, 0, timeout);
            let majority: Vec<i64> = (1..=voters).filter(|id| !minority.contains(id)).collect();
            let (conn, session, _) = c.session(id);
            wait(&mut c, 700);

            c.partition(minority, &majority);
            let told = ping_until_closed(&mut c, (id, conn, session), majority[0]);
            assert!(
                (4 * TICK..=6 * TICK).contains(&told),
                "{minority:?}: told after {told} ms"
            );

            let left = time_to_expiry(&mut c, majority[0], session);
            let max = timeout + 4 * TICK;
            assert!(
                (timeout..=max).contains(&left),
                "{minority:?}: {left} ms left of {timeout}"
            );
        }
    }
}

#[test]
fn follower_of_a_deposed_leader_stops_when_the_leaders_lease_ends() {
    let mut c = previous_release(5, 0, 2 * TICK);
    let (conn, session, _) = c.session(1);
    c.partition(&[1, 5], &[2, 3, 4]);
    for _ in 0..8 {
        c.input(1, Event::Touched(vec![session]));
        wait(&mut c, TICK / 2);
    }
    // Alone, it would serve for another `syncLimit`.
    c.partition(&[1], &[5]);
    assert!(ping_until_closed(&mut c, (1, conn, session), 2) <= 2 * TICK);
    assert_eq!(
        c.servers[&1].signals.failover_events,
        [FailoverEvent::LeaseEnded]
    );
    let refused = c.open(1, SessionId::NONE, [0; 16]);
    assert_eq!(c.got(1, refused), [Got::Closed]);
    assert!(time_to_expiry(&mut c, 2, session) >= 2 * TICK);
}

#[test]
fn clients_of_an_isolated_observer_behind_a_master_have_a_full_timeout_to_move() {
    let mut c = previous_release(3, 1, 2 * TICK);
    let (conn, session, _) = c.session(4);
    wait(&mut c, 700);
    c.partition(&[4], &[1, 2, 3]);
    ping_until_closed(&mut c, (4, conn, session), 3);
    let left = time_to_expiry(&mut c, 3, session);
    assert!((2 * TICK..=6 * TICK).contains(&left), "{left} ms");
}

#[test]
fn without_faults_an_expiry_waits_only_for_the_next_report_of_an_observer_master() {
    for (id, delay) in [(1, 0), (3, 0), (4, TICK / 2)] {
        let mut c = ensemble(3, 1, 4 * TICK);
        let (_, session, _) = c.session(id);
        let left = time_to_expiry(&mut c, 3, session);
        assert!(
            (4 * TICK..=4 * TICK + ROUNDING + delay).contains(&left),
            "server {id}: {left} ms"
        );
        wait(&mut c, 20 * TICK);
        assert!(
            c.servers
                .values()
                .all(|server| server.signals.failover_events.is_empty())
        );
    }
}

#[test]
fn leader_keeps_its_lease_while_the_follower_that_it_needs_synchronises() {
    for legacy in [vec![], vec![1]] {
        let mut c = ensemble(3, 0, 20 * TICK);
        let conn = c.client(3);
        c.kill(1);
        // It cannot install its snapshot.
        c.legacy = legacy;
        c.behind = Some(1);
        c.start(1);
        wait(&mut c, TICK);
        c.kill(2);
        wait(&mut c, 8 * TICK);
        assert_eq!(
            (c.mode(1), c.mode(3), c.got(3, conn)),
            (Mode::Looking, Mode::Leader, &[][..])
        );
    }
}

#[test]
fn observer_that_lags_by_more_than_a_lease_keeps_its_clients() {
    for interval in [TICK / 2, TICK, 2 * TICK] {
        let mut c = previous_release(3, 1, 10 * TICK);
        let (conn, session, _) = c.session(4);
        c.lagging = Some(4);
        for _ in 0..40 {
            c.input(4, Event::Touched(vec![session]));
            wait(&mut c, interval);
            c.deliver_backlog();
        }
        while c.deliver_backlog() {}
        c.lagging = None;
        wait(&mut c, 2 * TICK);
        assert!(
            is_alive(&c, 3, session) && c.got(4, conn).is_empty(),
            "one packet in {interval} ms"
        );
    }
}

#[test]
fn silent_follower_delays_only_its_own_sessions() {
    let mut c = ensemble(3, 0, 2 * TICK);
    let (_, session, _) = c.session(2);
    c.partition(&[1], &[2, 3]);
    assert!(time_to_expiry(&mut c, 3, session) <= 2 * TICK + ROUNDING);
}

#[test]
fn new_leader_waits_for_earlier_leases_until_every_member_has_joined() {
    for returns in [false, true] {
        let mut c = previous_release(3, 1, 4 * TICK);
        let (_, session, _) = c.session(3);
        c.run_until("delivery", Cluster::is_idle);

        c.kill(3);
        c.run_until("the next leader", |c| c.leader().is_some());
        if returns {
            c.start(3);
        }

        let left = time_to_expiry(&mut c, 1, session);
        let least = if returns {
            4 * TICK
        } else {
            LEASE_WAIT + 4 * TICK
        };
        assert!(
            (least..=least + ROUNDING + TICK).contains(&left),
            "{left} ms"
        );
    }
}

#[test]
fn dead_session_expires_although_its_follower_keeps_reconnecting() {
    let mut c = previous_release(3, 0, 5 * TICK);
    let (_, dead, _) = c.session(1);
    let (conn, live, _) = c.session(1);
    for elapsed in 1..=12 {
        c.input(1, Event::Touched(vec![live]));
        // The report of this activity is lost with the link.
        c.partition(&[1], &[3]);
        wait(&mut c, TICK / 10);
        c.partitioned.clear();
        c.cut(1, 3);
        wait(&mut c, TICK * 9 / 10);
        assert!(
            elapsed < 8 || !is_alive(&c, 3, dead),
            "alive after {elapsed} s"
        );
    }
    assert!(is_alive(&c, 3, live) && c.got(1, conn).is_empty());
}

#[test]
fn no_voter_leaves_early_for_an_election_with_zookeeper() {
    let mut c = ensemble(3, 0, 10 * TICK);
    c.partition(&[1], &[2, 3]);
    wait(&mut c, 2 * TICK);

    // Server 2 votes, and has never sent a probe.
    let from = ServerId(2);
    let peer_epoch = Epoch(1);
    let vote = Notification {
        state: PeerState::Looking,
        leader: from,
        zxid: Zxid(1),
        round: 9,
        peer_epoch,
        version: 2,
        config: None,
    };
    c.input(
        1,
        Event::Peer(ZabEvent::Notification {
            from,
            notification: vote.clone(),
        }),
    );
    assert_eq!(c.mode(1), Mode::Follower);

    c.input(
        1,
        Event::Peer(ZabEvent::Notification {
            from,
            notification: Notification {
                zxid: Zxid::NONE,
                ..vote
            },
        }),
    );
    assert_eq!(c.mode(1), Mode::Looking);
}

#[test]
fn followers_that_probe_at_the_same_time_need_only_one_round() {
    for voters in [4, 5, 7] {
        let mut c = ensemble(voters, 0, 10 * TICK);
        c.partition(&[voters], &Vec::from_iter(1..voters));
        let start = c.now.monotonic;
        c.run_until("the next leader", |c| c.mode(voters - 1) == Mode::Leader);
        assert!(
            c.now.monotonic - start < Millis(2 * TICK),
            "{voters} voters"
        );
    }
}

#[test]
fn followers_leave_together_although_the_probes_of_one_were_lost() {
    let mut c = ensemble(3, 0, 10 * TICK);
    let conn = c.client(1);
    c.partition(&[3], &[1, 2]);
    c.partitioned.extend([(1, 2), (2, 1)]);
    wait(&mut c, 3 * TICK / 2);

    // Only the first probes are lost. Then server 2 probes alone.
    c.partitioned.truncate(4);
    let from = ServerId(2);
    let state = PeerState::Looking;
    let zxid = Zxid::NONE;
    let probe = Notification {
        state,
        leader: ServerId(i64::MIN),
        zxid,
        round: 1,
        peer_epoch: Epoch(0),
        version: 2,
        config: None,
    };
    c.input(
        1,
        Event::Peer(ZabEvent::Notification {
            from,
            notification: probe,
        }),
    );

    c.run_until("delivery", Cluster::is_idle);
    assert_eq!((c.mode(1), c.mode(2)), (Mode::Looking, Mode::Looking));
    c.run_until("the next leader", |c| c.mode(1) == Mode::Follower);
    assert_eq!(c.got(1, conn), []);
}

#[test]
fn follower_leaves_a_silent_leader_early_if_the_other_has_lost_its_link() {
    let mut c = ensemble(3, 0, 10 * TICK);
    c.partition(&[3], &[1, 2]);
    c.cut(2, 3);
    let start = c.now.monotonic;
    c.run_until("the next leader", |c| c.mode(2) == Mode::Leader);
    assert!(c.now.monotonic - start < Millis(2 * TICK));
}

#[test]
fn a_paused_leader_is_not_deposed_early_unless_connections_would_be_kept() {
    // The server that has the feature off, and the one that runs ZooKeeper.
    for (off, legacy) in [(1, 0), (3, 0), (0, 3)] {
        let (mut c, leader) = keeping(3, 0, |c, id| {
            c.keep_connections = id != off;
            c.legacy = vec![legacy];
        });
        let conn = c.client(1);
        c.run_until("delivery", Cluster::is_idle);
        c.frozen = Some(leader);
        wait(&mut c, 4 * TICK);
        c.frozen = None;
        assert_eq!(sync(&mut c, 1, conn), 0, "{off} {legacy}");
        assert_eq!(c.leader(), Some(leader));
    }
}
