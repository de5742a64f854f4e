//! Electors and candidates that die, or only seem to, before the epoch is established.

use oxkeeper_proto::election::PeerState;
use oxkeeper_types::{Millis, ServerId};

use crate::testing::{Bench, durable, heard, note, z};
use crate::{Event, LinkId, Output, Standing};

/// The default `finalize_wait`, for which a voter may reconnect by itself.
const GRACE: i64 = 200;

fn set_link(bench: &mut Bench, peer: i64, up: bool) {
    bench.step(Event::ElectionLink {
        peer: ServerId(peer),
        up,
    });
}

fn vote_for_3(bench: &mut Bench, voter: i64) {
    let notification = note(
        PeerState::Looking,
        3,
        z(1, 3),
        bench.zab.report().election_round,
        1,
    );

    bench.step(heard(voter, notification));
}

/// Server `me`, in the finalize wait after `voter` has voted for server 3.
fn deciding(me: i64, voter: i64) -> Bench {
    let mut bench = Bench::new(me, durable(3));
    set_link(&mut bench, voter, true);
    vote_for_3(&mut bench, voter);
    bench
}

fn decide(mut bench: Bench) -> Bench {
    bench.pass(GRACE);
    assert_eq!(bench.zab.report().leader, Some(ServerId(3)));
    bench
}

/// Server 3, elected by server 1 alone.
fn candidate() -> Bench {
    decide(deciding(3, 1))
}

/// Closes the election connection to `peer`, and refuses its redial.
fn disconnect(bench: &mut Bench, peer: i64) {
    set_link(bench, peer, false);
    refuse_redial(bench, peer);
}

/// Lets the grace pass. As in the I/O layer, there is no tick before the deadline, and no refusal
/// without a dial.
fn refuse_redial(bench: &mut Bench, peer: i64) {
    bench.now += GRACE;
    if bench.zab.next_deadline() > Millis(bench.now) {
        return;
    }

    let outputs = bench.outputs(Event::Tick);
    if outputs
        .iter()
        .any(|output| matches!(output, Output::Ask { to, .. } if to.0 == peer))
    {
        set_link(bench, peer, false);
    }
}

fn is_looking(bench: &Bench) -> bool {
    bench.zab.report().standing == Standing::Looking
}

fn start_sync(candidate: &mut Bench) {
    candidate.join(1, 1, 1);
    candidate.disk();
    candidate.ack_epoch(1, Some(1), z(1, 3));
    candidate.disk();
}

#[test]
fn a_death_before_the_decision_restarts_the_election() {
    for (me, peer) in [(3, 1), (1, 3)] {
        let mut bench = deciding(me, peer);
        set_link(&mut bench, peer, false);

        let mut bench = decide(bench);
        refuse_redial(&mut bench, peer);
        assert!(is_looking(&bench), "server {me}");
    }
}

#[test]
fn a_death_after_the_decision_restarts_the_election() {
    for (me, peer) in [(3, 1), (1, 3)] {
        let mut bench = decide(deciding(me, peer));

        disconnect(&mut bench, peer);
        assert!(is_looking(&bench), "server {me}");
    }
}

#[test]
fn a_death_in_discovery_restarts_the_election_even_if_the_link_stays_open() {
    let mut candidate = candidate();
    candidate.join(1, 1, 1);
    disconnect(&mut candidate, 1);
    assert!(is_looking(&candidate));

    let mut learner = decide(deciding(1, 3));
    learner.step(Event::LeaderConnected { link: LinkId(9) });
    disconnect(&mut learner, 3);
    assert!(is_looking(&learner));
}

#[test]
fn a_death_in_synchronisation_restarts_the_election_whichever_connection_closes_first() {
    let mut bench = candidate();
    start_sync(&mut bench);
    bench.closed(1);
    disconnect(&mut bench, 1);
    assert!(is_looking(&bench));

    let mut bench = candidate();
    start_sync(&mut bench);
    disconnect(&mut bench, 1);
    assert_eq!(bench.closed(1), ["looking"]);
}

#[test]
fn a_death_behind_a_proxy_restarts_the_election() {
    let mut bench = candidate();
    set_link(&mut bench, 1, false);

    for _ in 0..2 {
        assert!(!is_looking(&bench));
        assert_eq!(bench.probes(GRACE), [1]);
        set_link(&mut bench, 1, true);
        set_link(&mut bench, 1, false);
    }

    assert!(is_looking(&bench));
}

#[test]
fn synchronisation_needs_no_election_connection() {
    let mut candidate = candidate();
    start_sync(&mut candidate);
    disconnect(&mut candidate, 1);
    candidate.ack(1, z(2, 0));
    assert!(candidate.zab.report().is_established_leader());

    let mut learner = Bench::discovered(1, 3);
    disconnect(&mut learner, 3);
    assert!(!is_looking(&learner));
}

#[test]
fn a_voter_that_the_quorum_does_not_need_may_die() {
    for (me, peer) in [(3, 1), (1, 3)] {
        let mut bench = decide(deciding(me, peer));
        vote_for_3(&mut bench, 2);

        disconnect(&mut bench, 2);
        assert!(!is_looking(&bench), "server {me}");
    }
}

#[test]
fn a_connection_that_its_peer_replaces_is_not_redialled() {
    let mut bench = candidate();

    for _ in 0..4 {
        set_link(&mut bench, 1, false);
        assert!(bench.probes(GRACE - 1).is_empty());
        set_link(&mut bench, 1, true);
    }

    assert!(!is_looking(&bench));
}

#[test]
fn slow_reconnections_cause_no_election() {
    for (me, peer) in [(3, 1), (1, 3)] {
        let mut bench = decide(deciding(me, peer));

        for _ in 0..4 {
            set_link(&mut bench, peer, false);
            bench.pass(GRACE);
            bench.pass(4000);
            assert!(!is_looking(&bench), "server {me}");

            set_link(&mut bench, peer, true);
            vote_for_3(&mut bench, peer);
        }
    }
}

#[test]
fn an_earlier_outage_does_not_count_against_a_designated_leader() {
    let mut bench = candidate();
    disconnect(&mut bench, 2);
    disconnect(&mut bench, 1);

    bench.step(Event::SwitchLeader {
        leader: ServerId(3),
    });
    set_link(&mut bench, 2, false);
    assert!(!is_looking(&bench));
}
