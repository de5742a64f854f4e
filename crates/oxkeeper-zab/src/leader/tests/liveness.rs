//! Failure detection and leadership confirmation (ZOOKEEPER-1675).

use super::*;

#[test]
fn synced_learners_are_pinged_twice_per_tick() {
    let mut l = Bench::established(3);
    l.join(3, 3, 1);
    l.ack_epoch(3, Some(1), z(1, 3));
    assert_eq!(l.pass(1000), ["2 PING 2.0"]);
    assert!(l.pass(999).is_empty());
    assert_eq!(l.pass(1), ["2 PING 2.0"]);
    assert!(l.pong(2).is_empty() && l.pong(2).is_empty());
    assert!(l.pong(2)[0].contains("no unsolicited PING"));
}

#[test]
fn a_ping_before_uptodate_expects_no_response() {
    let mut l = Bench::new(1, durable(3));
    l.elect(1);
    l.join(2, 2, 1);
    l.disk();
    l.ack_epoch(2, Some(1), z(1, 3));
    assert!(l.pass(1000).is_empty(), "it has not acknowledged NEWLEADER");

    // The quorum still lacks the leader's own disk.
    l.ack(2, z(2, 0));
    assert_eq!(l.pass(1000), ["2 PING 1.3"]);

    assert!(l.disk().contains(&"2 UPTODATE".to_string()));
    assert_eq!(l.zab.unanswered_pings(LinkId(2)), 0);
}

fn report_unread(l: &mut Bench, is_unread: bool) -> Option<Millis> {
    let link = LinkId(2);
    l.step(Event::LinkUnread { link, is_unread });
    l.zab.unread_since()
}

#[test]
fn a_link_that_was_held_up_is_unread_until_a_later_ping_has_its_response() {
    let mut l = Bench::established(3);
    let start = report_unread(&mut l, true).unwrap();
    l.pass(1000);
    l.pass(500);
    assert_eq!(report_unread(&mut l, true), Some(start));

    l.pong(2);
    assert_eq!(l.zab.unread_since(), Some(start + Millis(1000)));

    l.pass(500);
    l.pong(2);
    assert_eq!(l.zab.unread_since(), None);
}

#[test]
fn a_learner_that_lags_is_unread_only_while_its_link_is_held_up() {
    let mut l = Bench::established(3);
    let first = report_unread(&mut l, true).unwrap();
    assert_eq!(report_unread(&mut l, false), None);

    l.pass(3000);
    assert_eq!(report_unread(&mut l, true), Some(first + Millis(3000)));
}

#[test]
fn a_link_is_unread_for_at_most_ten_seconds_after_it_was_held_up() {
    let mut l = Bench::established(3);
    report_unread(&mut l, true);

    let seconds = (1..100).find(|_| {
        l.pass(1000);
        l.ack(2, z(2, 0));
        l.zab.unread_since().is_none()
    });
    assert_eq!(seconds, Some(10));
    assert!(l.zab.report().is_established_leader());
}

#[test]
fn a_long_snapshot_keeps_a_leader_in_office_only_while_it_moves() {
    for (moves_for, steps_down_after) in [(0, 30), (50, 60)] {
        let link = LinkId(3);
        let zxid = z(1, 3);
        let mut l = Bench::established(3);
        l.join(3, 3, 1);
        l.ack_epoch(3, Some(1), Zxid::ZERO);
        l.step(Event::ImageFrozen { link, zxid });
        l.closed(2);

        let seconds = (1..100).find(|second| {
            let lines = l.pass(1000);
            if *second <= moves_for {
                l.step(Event::ImageProgress { link });
            }
            lines.contains(&"looking".to_string())
        });
        assert_eq!(seconds, Some(steps_down_after));
    }
}

#[test]
fn extra_time_to_catch_up_keeps_no_leader_in_office() {
    let mut l = Bench::established(3);
    l.join(3, 3, 1);
    l.ack_epoch(3, Some(1), z(1, 2));
    for _ in 0..20 {
        l.pass(1000);
        l.pong(2);
    }

    l.join(4, 3, 1);
    l.ack_epoch(4, Some(1), z(1, 2));
    l.closed(2);
    let seconds = (1..100).find(|_| l.pass(1000).contains(&"looking".to_string()));
    assert_eq!(seconds, Some(20));
}

#[test]
fn without_a_quorum_of_links_the_leader_steps_down() {
    let mut l = Bench::established(3);
    assert_eq!(l.closed(2), ["looking"]);
    let mut l = Bench::established(3);
    l.sync(3, 3, z(1, 3));
    assert!(l.closed(2).is_empty());
    assert!(l.zab.report().is_established_leader());
}

#[test]
fn silent_followers_are_dropped_and_then_the_leader_steps_down() {
    // QP097: syncLimit is 5 ticks of 2 s.
    let mut l = Bench::established(3);
    let mut lines = Vec::new();
    for _ in 0..10 {
        lines.extend(l.pass(1000));
    }
    assert_eq!(lines[lines.len() - 2..], ["close 2: Silent", "looking"]);
}

#[test]
fn follower_that_pings_without_acks_is_dropped() {
    // QP096, its oldest proposal without an ACK is older than syncLimit.
    let mut l = Bench::established(3);
    l.sync(3, 3, z(1, 3));
    l.propose();
    l.disk();
    let mut lines = Vec::new();
    for _ in 0..11 {
        lines.extend(l.pass(1000));
        l.ack(2, z(2, 1));
        if !lines.iter().any(|l| l.starts_with("close")) {
            l.pong(2);
            l.pong(3);
        }
    }
    assert!(lines.contains(&"close 3: Silent".to_string()), "{lines:?}");
    assert!(l.zab.report().is_established_leader());
}

#[test]
fn follower_with_a_long_queue_stays_while_it_acknowledges() {
    let mut l = Bench::established(3);
    for _ in 0..5 {
        l.propose();
    }
    l.disk();

    for counter in 1..=4 {
        assert_eq!(l.pass(9000), ["2 PING 2.5"]);
        l.ack(2, z(2, counter));
    }

    // A repeated ACK is no progress.
    assert_eq!(l.pass(9000), ["2 PING 2.5"]);
    l.ack(2, z(2, 4));
    assert_eq!(l.pass(1000), ["close 2: Silent", "looking"]);
}

#[test]
fn newer_connection_replaces_older() {
    // ZOOKEEPER-3240 (BG026, a connection that is left over keeps its learner out)
    let mut l = Bench::established(3);
    assert_eq!(l.join(7, 2, 2), ["close 2: Replaced", "7 LEADERINFO 2"]);
    assert!(
        l.packet(2, Packet::Ack { zxid: z(2, 1) }).is_empty(),
        "what still comes from the old one is dropped"
    );
}

#[test]
fn only_later_pings_confirm_leadership() {
    let mut l = Bench::established(3);
    l.pass(1000);
    assert_eq!(l.step(Event::ConfirmLeadership), ["2 PING 2.0"]);
    assert_eq!(l.zab.confirm_number(), 1);
    assert!(l.pong(2).is_empty(), "that responds to the earlier PING");
    assert_eq!(l.pong(2), ["confirmed 1"]);
}

#[test]
fn requests_during_a_round_share_the_next_one() {
    let mut l = Bench::established(3);
    l.step(Event::ConfirmLeadership);
    for _ in 0..3 {
        assert!(l.step(Event::ConfirmLeadership).is_empty());
        assert_eq!(l.zab.confirm_number(), 2);
    }
    assert_eq!(l.pong(2), ["confirmed 1", "2 PING 2.0"]);
    assert_eq!(l.pong(2), ["confirmed 2"]);
}

#[test]
fn a_commit_of_a_later_proposal_confirms_before_it_is_applied() {
    let mut l = Bench::established(3);
    l.propose();
    l.disk();
    l.step(Event::ConfirmLeadership);
    assert_eq!(
        l.ack(2, z(2, 1)),
        ["2 COMMIT 2.1", "commit 2.1"],
        "proposed before the request"
    );

    l.propose();
    l.step(Event::ConfirmLeadership);
    l.propose();
    l.disk();

    // The first round is confirmed by 2.2, the second one by 2.3.
    assert_eq!(
        l.ack(2, z(2, 2)),
        ["confirmed 1", "2 COMMIT 2.2", "commit 2.2", "2 PING 2.3"]
    );
    assert_eq!(
        l.ack(2, z(2, 3)),
        ["confirmed 2", "2 COMMIT 2.3", "commit 2.3"]
    );
}

#[test]
fn a_follower_s_ack_confirms_though_our_own_disk_is_slow() {
    let mut l = Bench::established(3);
    l.step(Event::ConfirmLeadership);
    l.propose();
    assert_eq!(
        l.ack(2, z(2, 1)),
        ["confirmed 1"],
        "it was proposed after the request"
    );
}
