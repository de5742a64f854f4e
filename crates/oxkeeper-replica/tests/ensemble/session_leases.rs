//! The five rules of session leases in `docs/internals/ZAB.md`, with short and long `syncLimit`s.

use super::failover::keeping;
use super::leases::{ROUNDING, TICK, is_alive, time_to_expiry, wait};
use super::*;
use oxkeeper_replica::internal::LeaseEvent;

const TIMEOUTS: [i64; 3] = [2 * TICK, 6 * TICK, 20 * TICK];
const LONG_SYNC_LIMIT: u32 = 2000;

/// An ensemble with one observer behind a master. Its leader is the last voter.
fn ensemble(voters: i64, timeout: i64, sync_limit: u32) -> Cluster {
    let (mut c, leader) = keeping(voters, 1, |c, _| {
        c.options.session_timeout_min = Millis(timeout);
        c.options.session_timeout_max = Millis(timeout);
        c.sync_limit = sync_limit;
        c.observer_masters = true;
    });

    assert_eq!(leader, voters);
    wait(&mut c, TICK);
    c
}

fn isolate(c: &mut Cluster, minority: &[i64]) -> i64 {
    let others = Vec::from_iter(
        c.servers
            .keys()
            .copied()
            .filter(|id| !minority.contains(id)),
    );
    c.partition(minority, &others);
    others[0]
}

/// A client that pings a fixed time after each response.
struct Pinger {
    server: i64,
    conn: ConnId,
    session: SessionId,
    pause: i64,
    served_at: Millis,
}

impl Pinger {
    fn new(c: &mut Cluster, server: i64, pause: i64) -> Pinger {
        let (conn, session, _) = c.session(server);
        Pinger {
            server,
            conn,
            session,
            pause,
            served_at: c.now.monotonic,
        }
    }

    fn silence(&self, c: &Cluster) -> i64 {
        (c.now.monotonic - self.served_at).0
    }

    fn is_closed(&self, c: &Cluster) -> bool {
        c.got(self.server, self.conn).contains(&Got::Closed)
    }

    /// Returns the longest time without a response.
    fn run(&mut self, c: &mut Cluster, ms: i64) -> i64 {
        let mut longest = 0;
        for _ in 0..ms / 10 {
            wait(c, 10);
            longest = longest.max(self.silence(c));
            if self.silence(c) >= self.pause && c.ping(self.server, self.conn) {
                self.served_at = c.now.monotonic;
            }
        }
        longest
    }
}

#[test]
fn a_client_of_a_minority_gives_up_before_its_expiry_and_has_time_to_move() {
    // The voters, the isolated servers and the client's.
    let cases: [(i64, &[i64], i64); 5] = [
        (3, &[3], 3),
        (3, &[1], 1),
        (3, &[4], 4),
        (5, &[1, 5], 1),
        (5, &[1, 5], 5),
    ];

    for (voters, minority, server) in cases {
        for timeout in TIMEOUTS {
            for (sync_limit, pause) in
                [(2, 0), (LONG_SYNC_LIMIT, 0), (LONG_SYNC_LIMIT, timeout / 3)]
            {
                let case = format!(
                    "{minority:?}, timeout {timeout}, syncLimit {sync_limit}, pause {pause}"
                );
                let c = &mut ensemble(voters, timeout, sync_limit);
                let mut client = Pinger::new(c, server, pause);
                client.run(c, timeout / 3 - 50);

                let witness = isolate(c, minority);
                let cut_at = c.now.monotonic;
                while !client.is_closed(c) {
                    assert!(
                        (c.now.monotonic - cut_at).0 < timeout / 2 + TICK,
                        "{case}: still connected"
                    );
                    client.run(c, 10);
                }

                let left = time_to_expiry(c, witness, client.session);
                assert!(
                    client.silence(c) >= timeout * 5 / 6,
                    "{case}: served {} ms before",
                    client.silence(c)
                );
                assert!(
                    (timeout / 4..=timeout + 3 * TICK).contains(&left),
                    "{case}: {left} ms to move"
                );
            }
        }
    }
}

#[test]
fn a_client_that_dies_with_its_server_expires_after_its_timeout() {
    for timeout in TIMEOUTS {
        for server in [1, 3, 4] {
            let c = &mut ensemble(3, timeout, LONG_SYNC_LIMIT);
            let mut client = Pinger::new(c, server, 0);
            client.run(c, TICK);
            c.run_until("delivery", Cluster::is_idle);

            c.kill(server);
            let took = time_to_expiry(c, 2, client.session);
            assert!(
                took <= timeout + ROUNDING + TICK / 2,
                "server {server}: {took} ms for {timeout}"
            );
        }
    }
}

#[test]
fn a_server_that_fails_after_a_missed_ping_does_not_delay_the_expiry() {
    let c = &mut ensemble(3, 20 * TICK, LONG_SYNC_LIMIT);
    let (_, session, _) = c.session(1);
    wait(c, 9 * TICK);

    c.kill(1);
    assert!(time_to_expiry(c, 3, session) <= 11 * TICK + ROUNDING);
}

#[test]
fn a_clean_stop_does_not_delay_the_expiry() {
    let c = &mut ensemble(3, 20 * TICK, LONG_SYNC_LIMIT);
    let (_, session, _) = c.session(1);
    wait(c, 5 * TICK);

    c.lease_event(1, LeaseEvent::Stopping);
    c.kill(1);
    assert!(time_to_expiry(c, 3, session) <= 15 * TICK + ROUNDING);
}

#[test]
fn a_request_after_a_missed_ping_waits_for_one_round_trip() {
    let c = &mut ensemble(3, 20 * TICK, 5);
    let conn = c.client(1);
    wait(c, 15 * TICK);

    assert!(!c.ping(1, conn));
    wait(c, 20);
    assert!(c.ping(1, conn));
}

#[test]
fn a_dead_session_expires_while_its_follower_keeps_reconnecting() {
    let c = &mut ensemble(3, 6 * TICK, LONG_SYNC_LIMIT);
    let (_, dead, _) = c.session(1);
    let mut live = Pinger::new(c, 1, 2 * TICK);

    for _ in 0..8 {
        live.run(c, TICK);
        c.cut(1, 3);
    }
    assert!(!is_alive(c, 3, dead));
    assert!(is_alive(c, 3, live.session) && !live.is_closed(c));
}

#[test]
fn a_leader_without_a_quorum_expires_nothing_and_counts_refused_clients_as_alive() {
    let c = &mut ensemble(3, 2 * TICK, LONG_SYNC_LIMIT);
    let (_, dead, _) = c.session(3);
    let live = [1, 2, 3].map(|server| (server, c.session(server)));
    c.run_until("delivery", Cluster::is_idle);
    isolate(c, &[1]);
    isolate(c, &[2]);

    wait(c, 2 * TICK);
    for _ in 0..4 {
        wait(c, TICK);
        for (server, (_, session, password)) in live {
            let conn = c.open(server, session, password);
            assert_eq!(c.got(server, conn), [Got::Closed]);
        }
    }
    assert_eq!(c.servers[&3].replica.report().counters.sessions_expired, 0);

    // The followers must not meet each other first, or they would elect a leader.
    c.partitioned = vec![(1, 2), (2, 1)];
    assert!(time_to_expiry(c, 3, dead) <= TICK);
    assert!(
        live.iter()
            .all(|(_, (_, session, _))| is_alive(c, 3, *session))
    );
}

#[test]
fn a_follower_that_reaches_no_voter_leaves_its_role_before_a_long_sync_limit() {
    let c = &mut ensemble(3, 20 * TICK, LONG_SYNC_LIMIT);
    isolate(c, &[1]);

    wait(c, 10 * TICK);
    assert_eq!(c.mode(1), Mode::Follower);

    wait(c, TICK);
    assert_eq!(c.mode(1), Mode::Looking);
}

#[test]
fn a_congested_quorum_link_withholds_nothing() {
    for (server, clients_server) in [(1, 1), (1, 3), (4, 4)] {
        let c = &mut ensemble(3, 2 * TICK, LONG_SYNC_LIMIT);
        c.kill(2);
        wait(c, 3 * TICK);
        let mut client = Pinger::new(c, clients_server, 0);

        c.lagging = Some(server);
        assert_eq!(client.run(c, 20 * TICK), 10, "server {server} lags");
        assert!(is_alive(c, 3, client.session));
    }
}

#[test]
fn a_learner_that_leaves_its_link_unread_keeps_the_sessions_alive() {
    // The ZooKeeper members, and the client's server. Server 4 is an observer behind a master.
    let cases: [(&[i64], i64); 4] = [(&[3], 1), (&[3], 4), (&[4], 4), (&[], 4)];

    for (legacy, server) in cases {
        let (mut cluster, _) = keeping(3, 1, |c, _| {
            c.options.session_timeout_max = Millis(4 * TICK);
            c.sync_limit = 20;
            c.observer_masters = true;
            c.legacy = legacy.to_vec();
        });
        let c = &mut cluster;

        // Server 1 becomes the master, and the others can commit an expiry without it.
        c.kill(2);
        wait(c, 3 * TICK);
        c.start(2);
        wait(c, 3 * TICK);
        let mut client = Pinger::new(c, server, TICK);

        c.lagging = Some(1);
        c.sent.clear();
        for _ in 0..15 {
            client.run(c, TICK);
            c.deliver_backlog_from(4);
            leave_unread(c, 1, 3);
        }

        assert!(is_alive(c, 3, client.session), "{legacy:?}, {server}");
        assert_eq!(pings(c, 1, 3) > 0, legacy == [3], "{legacy:?}, {server}");
    }
}

#[test]
fn a_slow_learner_keeps_reporting_although_zookeepers_ping_is_sync_limit_late() {
    for server in [1, 4] {
        let (mut cluster, _) = keeping(3, 1, |c, _| {
            c.sync_limit = 4;
            c.legacy = vec![3];
        });
        let c = &mut cluster;
        let writer = c.client(3);
        c.lagging = Some(server);

        // The leader's next PING is behind these.
        for n in 0..20 {
            create(c, 3, writer, &format!("/{n}"), 0);
        }
        let sent_each_tick = [(); 8].map(|()| {
            c.sent.clear();
            wait(c, TICK);
            c.deliver_backlog();
            leave_unread(c, server, 3);
            c.run_until("delivery", Cluster::is_idle);
            pings(c, server, 3)
        });

        assert_eq!(sent_each_tick, [1; 8], "server {server}");
    }
}

fn leave_unread(c: &mut Cluster, server: i64, leader: i64) {
    let link = c.link(server, leader);
    let is_unread = true;
    c.input(
        server,
        Event::Peer(ZabEvent::LinkUnread { link, is_unread }),
    );
}

fn pings(c: &Cluster, from: i64, to: i64) -> usize {
    let on_link = c.sent.iter().filter(|sent| (sent.0, sent.1) == (from, to));
    on_link
        .filter(|(.., packet)| matches!(packet, Packet::Ping { .. }))
        .count()
}

#[test]
fn a_learner_is_behind_from_sync_limit_until_its_link_has_drained() {
    // A slow link is no lag while a learner of the leader has every commit.
    for (server, has_writes) in [(1, true), (4, true), (1, false)] {
        let c = &mut ensemble(3, 20 * TICK, 10);
        let is_behind = |c: &Cluster| c.servers[&server].signals.leases.is_behind;
        let writer = c.client(3);

        // The link is slow but not silent, or it would time out.
        let trickle = |c: &mut Cluster, ticks| {
            for tick in 0..ticks {
                if has_writes {
                    create(c, 3, writer, &format!("/{ticks}-{tick}"), 0);
                }

                wait(c, TICK);
                for _ in 0..1 + usize::from(has_writes) {
                    c.deliver_backlog();
                }
                assert_ne!(c.mode(server), Mode::Looking, "tick {tick} of {ticks}");
            }
        };

        c.lagging = Some(server);
        trickle(c, 9);
        assert_eq!(is_behind(c), Some(false), "server {server}");

        trickle(c, 11);
        assert_eq!(is_behind(c), Some(has_writes), "server {server}");

        while c.deliver_backlog() {}
        c.lagging = None;
        wait(c, TICK);
        assert_eq!(is_behind(c), Some(false), "server {server}");
        assert_ne!(c.mode(server), Mode::Looking);
    }
}

#[test]
fn clients_sit_out_a_silent_outage_of_half_their_timeout() {
    // The isolated server, and the client's.
    for (isolated, server) in [(1, 1), (4, 4), (3, 3), (3, 1)] {
        for timeout in TIMEOUTS {
            for phase in 0..4 {
                let c = &mut ensemble(3, timeout, LONG_SYNC_LIMIT);
                let mut client = Pinger::new(c, server, timeout / 3);
                client.run(c, TICK + phase * timeout / 12);

                isolate(c, &[isolated]);
                let during = client.run(c, timeout / 2);
                c.partitioned.clear();
                let longest = during.max(client.run(c, timeout / 2));

                let case = format!(
                    "server {isolated} is isolated, the client is on {server}, timeout {timeout}"
                );
                assert!(
                    longest <= timeout * 2 / 3 && !client.is_closed(c),
                    "{case}: waited {longest} ms"
                );
            }
        }
    }
}

#[test]
fn a_new_leader_honours_the_long_lease_of_a_member_that_it_has_not_met() {
    let c = &mut ensemble(5, 2 * TICK, 20);
    c.kill(1);
    c.previous_release = vec![1];
    c.start(1);
    wait(c, 3 * TICK);
    let (_, session, _) = c.session(1);
    c.run_until("delivery", Cluster::is_idle);

    isolate(c, &[1]);
    c.kill(5);
    assert!(time_to_expiry(c, 2, session) >= 23 * TICK);
}

#[test]
fn long_leases_end_with_the_upgrade_of_their_last_holder() {
    let c = &mut ensemble(3, 6 * TICK, LONG_SYNC_LIMIT);
    for previous_release in [vec![1], vec![]] {
        c.kill(1);
        c.previous_release = previous_release;
        c.start(1);
        wait(c, 3 * TICK);
    }
    let (_, session, _) = c.session(3);
    c.run_until("delivery", Cluster::is_idle);

    c.kill(3);
    assert!(time_to_expiry(c, 2, session) <= 6 * TICK + ROUNDING + TICK / 2);
}

#[test]
fn a_master_obtains_a_long_lease_for_an_observer_of_the_previous_release() {
    let c = &mut ensemble(3, 2 * TICK, 20);
    c.kill(4);
    c.previous_release = vec![4];
    c.start(4);
    wait(c, 3 * TICK);
    let (_, session, _) = c.session(4);

    isolate(c, &[4]);
    assert!(time_to_expiry(c, 3, session) >= 22 * TICK);
}

#[test]
fn with_a_zookeeper_member_servers_serve_until_sync_limit_as_it_does() {
    let c = &mut ensemble(3, 2 * TICK, 20);
    c.kill(1);
    c.legacy = vec![1];
    c.start(1);
    wait(c, 3 * TICK);
    let mut client = Pinger::new(c, 2, 0);

    c.frozen = Some(3);
    assert_eq!(client.run(c, 15 * TICK), 10);
}
