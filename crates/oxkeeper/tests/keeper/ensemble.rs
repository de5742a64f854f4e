//! Keeper's writes through a follower and an observer master, and a leader that lacks them.

use super::wire::{create, *};
use super::{F220, ON};
use crate::processes::*;
use oxkeeper_launcher::Flow;
use oxkeeper_types::ErrorCode;
use std::io::{Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

/// Relays a follower's links to its leader, which it can disguise as an older release.
fn relay(mut flow: Flow, hides_support: &AtomicBool) -> std::io::Result<()> {
    if !flow.is_from_client {
        // LEADERINFO's type, zxid, data length and protocol version.
        let mut info = [0; 20];
        flow.from.read_exact(&mut info)?;
        if hides_support.load(SeqCst) {
            info[19] &= !0x20;
        }
        flow.to.write_all(&info)?;
    }
    flow.forward()
}

#[test]
fn learners_offer_writes_only_while_their_leader_accepts_them() {
    let master_port = free_ports(1)[0];
    let mut trio = Trio::new("keeper-ensemble", |id, text, trio| {
        let text = text.replace(&trio.member(3), &format!("{}:observer", trio.member(3)));
        // The leader needs no key. The long tick keeps connections open through an election on a
        // slow machine.
        let key = if id == 2 { "" } else { ON };
        let text = text.replace("tickTime=2000", "tickTime=30000");
        format!(
            "{text}observerMasterPort={master_port}\n\
             localSessionsEnabled=true\n\
             localSessionsUpgradingEnabled=true\n\
             {key}\n"
        )
    });

    let hides_support = Arc::new(AtomicBool::new(false));
    let shared = hides_support.clone();
    let leader = ([127, 0, 0, 1], trio.peer_port(2, false)).into();
    let proxy = Proxy::with(leader, move |flow| relay(flow, &shared));
    let text = std::fs::read_to_string(trio.config(1)).unwrap();
    let text = text.replace(&leader.to_string(), &proxy.address());
    std::fs::write(trio.config(1), text).unwrap();

    (1..=2).for_each(|id| trio.start_again(id));
    assert_eq!(trio.wait_for_leader(2).0, 2);
    trio.start_again(3);
    eventually("the observer serves", || trio.mode(3).is_some());

    let mut clients = [1, 3].map(|id| Wire::keeper(trio.port(id), F220));
    for (client, path) in clients.iter_mut().zip(["/follower", "/observer"]) {
        // An ephemeral node upgrades the local session.
        assert_eq!(client.ok(create_if_not_exists(path, b"", 1)), sized(path));
        assert_eq!(
            client.status(check_not_exists(path, -1)),
            ErrorCode::NodeExists
        );
        let stat = client.stat(path);
        let results = client.ok(multi(
            MULTI,
            [
                check_stat(path, 0, stat),
                create_if_not_exists(path, b"", 0),
            ],
        ));
        assert_eq!(
            results,
            parts([part(504, 0, &[]), part(502, 0, &sized(path))])
        );
    }
    let mut ordinary = Wire::plain(trio.port(1));
    ordinary.ok(create("/ordinary", b"", 1));

    // An observer that its master refuses closes every connection, so it waits until the master is
    // back.
    trio.signal(3, libc::SIGSTOP);
    let master_starts = || trio.log(1).matches("serving observers at").count();
    let starts_before = master_starts();
    hides_support.store(true, SeqCst);
    proxy.disconnect();
    eventually("the master is back", || master_starts() > starts_before);
    trio.signal(3, libc::SIGCONT);

    // On a slow machine, a server that is still dialling may close all its connections first.
    let gave_up = |id| trio.log(id).contains("cannot find or reach a leader");
    for (client, id) in clients.iter_mut().zip([1, 3]) {
        assert!(client.is_closed());
        eventually("the reason is logged", || {
            trio.log(id)
                .contains("which the new leader or observer master lacks")
                || gave_up(id)
        });
        eventually("it serves", || trio.mode(id).is_some());
        let mut client = Wire::keeper(trio.port(id), [0xc0, 0x20]);
        client.ok(op(506, "/", &[0, EPHEMERAL, 1, 1]));
        assert_eq!(
            client.ok(multi(MULTI, [op(13, "/", &int(-1))])),
            parts([part(13, 0, &[])])
        );
        assert_eq!(
            client.status(multi(MULTI, [check_not_exists("/x", -1)])),
            ErrorCode::MarshallingError
        );
        assert_eq!(
            client.status(check_not_exists("/x", -1)),
            ErrorCode::Unimplemented
        );
    }
    if !gave_up(1) {
        ordinary.ok(create("/still-connected", b"", 0));
    }
}
