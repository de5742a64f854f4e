//! Two voters and an observer that connects through the follower. `tests/ensemble/test_modes.py`
//! covers failover and ZooKeeper peers.

use crate::processes::*;
use crate::quorum_sasl::{JAAS, STEPS};
use crate::scripted::{Link, follower_info, info};
use oxkeeper_client::CreateMode;
use oxkeeper_launcher::wire::dial;
use oxkeeper_proto::quorum::Packet;
use oxkeeper_types::Epoch;
use std::io::{Read, Write};
use std::net::TcpListener;

fn start(port: u16, lines: &str) -> Trio {
    let mut trio = Trio::new("observer-masters", |_, text, trio| {
        let text = text.replace(&trio.member(3), &format!("{}:observer", trio.member(3)));
        format!("{text}observerMasterPort={port}\n{lines}\n")
    });
    (1..=2).for_each(|id| trio.start_again(id));
    assert_eq!(trio.wait_for_leader(2).0, 2);
    trio.start_again(3);
    eventually("the observer serves", || trio.mode(3).is_some());
    trio
}

fn assert_relayed(trio: &Trio) {
    let client = trio.client(3);
    client
        .create("/through", b"", CreateMode::Ephemeral)
        .unwrap();
    create(&trio.client(2), "/direct", b"");
    client.sync("/").unwrap();
    client.get("/direct", false).unwrap();
    assert_eq!(trio.metric(3, "observer_master_id"), 1);
    assert_eq!([1, 2].map(|id| trio.metric(id, "synced_observers")), [1, 0]);
}

/// Whether a plaintext, unauthenticated observer gets LEADERINFO.
fn admits_anonymous(port: u16) -> bool {
    let mut socket = dial(port);
    let mut hello = Vec::new();
    let mut kind = [0; 4];
    Packet::ObserverInfo {
        accepted_epoch: Epoch(0),
        info: info(9),
    }
    .write(&mut hello);
    socket.write_all(&hello).unwrap();
    socket.read_exact(&mut kind).is_ok() && i32::from_be_bytes(kind) == 17
}

#[test]
fn a_follower_serves_observers_and_refuses_followers() {
    let port = free_ports(1)[0];
    let trio = start(port, "");
    assert!(admits_anonymous(port));
    let mut link = Link::dial(port);
    link.send(&follower_info(2));
    assert!(link.closed().is_empty());
    assert_relayed(&trio);
    for name in [
        "cnt_om_proposal_process_time_ms",
        "cnt_om_commit_process_time_ms",
    ] {
        assert_eq!(
            [1, 2].map(|id| trio.metric(id, name) > 0),
            [true, false],
            "{name}"
        );
    }
}

#[test]
fn an_occupied_port_is_retried_and_the_observer_uses_the_leader_meanwhile() {
    let port = free_ports(1)[0];
    let occupant = TcpListener::bind(("127.0.0.1", port)).unwrap();
    let trio = start(port, "initLimit=2");
    assert_eq!(trio.metric(3, "observer_master_id"), 2);
    trio.wait_for_log(1, "cannot listen on observerMasterPort");
    drop(occupant);
    trio.wait_for_log(1, "serving observers at");
    assert!(admits_anonymous(port));
}

#[test]
fn quorum_sasl_covers_the_observer_port() {
    let port = free_ports(1)[0];
    let scratch = Scratch::new("observer-jaas");
    let jaas = scratch.0.join("jaas.conf");
    std::fs::write(&jaas, JAAS).unwrap();
    let trio = start(
        port,
        &format!(
            "java.security.auth.login.config={}\n{}",
            jaas.display(),
            STEPS.concat()
        ),
    );
    assert!(!admits_anonymous(port));
    assert_relayed(&trio);
}

#[test]
fn quorum_tls_covers_the_observer_port() {
    let port = free_ports(1)[0];
    let stores = oxkeeper_launcher::store_lines("ssl.quorum.");
    let lines = format!("sslQuorum=true\n{stores}ssl.quorum.hostnameVerification=false");
    let trio = start(port, &lines);
    assert!(!admits_anonymous(port));
    assert_relayed(&trio);
}
