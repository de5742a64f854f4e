//! How a server checks an election connection that has gone silent.

use crate::processes::*;
use crate::scripted::SCRIPTED;
use oxkeeper_launcher::wire;
use oxkeeper_proto::election::{Greeting, Notification, PeerState};
use oxkeeper_proto::status;
use oxkeeper_types::history::{MemberStatus, Position};
use oxkeeper_types::{Epoch, ServerId, Zxid};
use std::io::{ErrorKind, Write};
use std::net::TcpStream;
use std::time::Instant;

/// `None` once the server has closed the connection.
fn read_body(socket: &mut TcpStream) -> Option<Vec<u8>> {
    let is_close = |kind| matches!(kind, ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset);
    wire::read_frame(socket)
        .inspect_err(|error| assert!(is_close(error.kind()), "{error}"))
        .ok()
}

#[test]
fn an_unresponsive_peer_that_reports_a_status_is_probed_with_a_status_request() {
    let mut trio = Trio::new("election-probe", |_, text, _| {
        text + "quorumCnxnTimeoutMs=4000\n"
    });
    trio.start_again(1);
    eventually("it responds", || trio.ask(1, "ruok") == "imok");

    // It abstains, so the server keeps looking and has no other reason to request a status.
    let leader = ServerId(SCRIPTED as i64);
    let state = PeerState::Looking;
    let peer_epoch = Epoch(0);
    let mut vote = Vec::new();
    let mut bytes = Vec::new();
    Notification {
        state,
        leader,
        zxid: Zxid::NONE,
        round: 1,
        peer_epoch,
        version: 2,
        config: Some(String::new()),
    }
    .write_frame(&mut vote);
    Greeting {
        server: leader,
        addresses: vec!["127.0.0.1:1".into()],
    }
    .write(&mut bytes);
    status::add_to_frame(
        &vote,
        &MemberStatus::new(
            3,
            Position {
                zxid: Zxid::ZERO,
                digest: 0,
            },
        ),
        &mut bytes,
    );
    let mut socket = wire::dial(trio.peer_port(1, true));
    socket.write_all(&bytes).unwrap();

    let started = Instant::now();
    let mut requests = 0;
    while let Some(body) = read_body(&mut socket) {
        assert!(started.elapsed() < TIMEOUT, "the connection stays open");
        match status::read_frame(&body) {
            Some((_, wants_response)) => requests += usize::from(wants_response),
            None => assert_eq!(
                Notification::read(&body).unwrap().unwrap().leader,
                ServerId(1)
            ),
        }
    }
    assert_eq!(requests, 1);
}
