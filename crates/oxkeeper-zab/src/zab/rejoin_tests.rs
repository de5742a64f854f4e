//! Servers that must not be locked out: one with a slow disk, and a removed one with a higher
//! accepted epoch.

use oxkeeper_proto::quorum::Packet;
use oxkeeper_types::{ServerId, Zxid};

use crate::testing::{Bench, durable, ensemble, new_leader, z};
use crate::{Event, LinkId, ZabSettings};

/// Sends a snapshot to a learner that needs three times `initLimit` to store it. Returns whether
/// the learner gets to serve.
fn slow_snapshot(b: &mut Bench, server: i64, heartbeat: impl Fn(&mut Bench)) -> bool {
    let link = LinkId(30);
    b.join(link.0, server, 0);
    b.disk();
    b.ack_epoch(link.0, Some(0), Zxid::ZERO);
    b.disk();
    let epoch = b.zab.report().epoch.unwrap().0;

    b.step(Event::ImageFrozen {
        link,
        zxid: z(1, 3),
    });
    b.step(Event::ImageSent { link });
    for _ in 0..60 {
        b.pass(1000);
        heartbeat(b);
    }

    let serves = b.ack(link.0, z(epoch, 0)).contains(&"30 UPTODATE".into());
    b.ack(link.0, z(epoch, 0));
    serves
}

#[test]
fn a_slow_disk_gets_more_time_with_each_snapshot_until_it_succeeds() {
    let mut l = Bench::established(3);
    assert_eq!(
        [(); 4].map(|()| slow_snapshot(&mut l, 3, |l| drop(l.pong(2)))),
        [false, false, true, false]
    );
}

#[test]
fn a_slow_disk_that_the_quorum_needs_gets_more_time() {
    let mut l = Bench::new(1, durable(3));
    let attempt = |()| {
        l.elect(1);
        slow_snapshot(&mut l, 3, |_| {})
    };
    assert_eq!([(); 3].map(attempt), [false, false, true]);
}

#[test]
fn a_slow_disk_gets_more_time_from_an_observer_master() {
    let mut m = Bench::following(1, 3);
    m.zab.observer_master_bytes = Some(0);
    m.pass(0);
    let ping = |m: &mut Bench| {
        drop(m.packet(
            9,
            Packet::Ping {
                zxid: z(2, 0),
                touched: None,
            },
        ))
    };
    assert_eq!(
        [(); 4].map(|()| slow_snapshot(&mut m, 4, ping)),
        [false, false, true, false]
    );
}

#[test]
fn a_learner_does_not_time_out_while_it_stores_a_snapshot() {
    let mut f = Bench::discovered(1, 1);
    f.packet(9, Packet::Snap { zxid: z(1, 3) });
    f.step(Event::SnapshotReceived { link: LinkId(9) });
    f.packet(9, new_leader(2));
    assert!(f.pass(60_000).is_empty());
    assert_eq!(f.disk(), ["current 2", "9 ACK 2.0"]);
}

#[test]
fn a_removed_server_with_a_higher_epoch_gets_one_that_it_can_follow() {
    let settings = ZabSettings {
        reconfig_enabled: true,
        ..ZabSettings::new(ServerId(1), ensemble())
    };
    let mut l = Bench::established_with(settings, 3);
    assert_eq!(
        l.join(6, 6, 5000),
        ["6 LEADERINFO 2"],
        "an implausible epoch causes no election"
    );
    assert_eq!(l.join(5, 5, 7).last().unwrap(), "looking");
    l.elect(1);
    assert_eq!(l.join(2, 2, 2), ["accepted 8"]);
}
