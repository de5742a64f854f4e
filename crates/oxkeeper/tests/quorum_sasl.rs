//! DIGEST-MD5 between servers. `tests/ensemble/quorum_auth` covers Kerberos and ensembles mixed
//! with ZooKeeper.

use crate::processes::*;
use oxkeeper_client::CreateMode;
use oxkeeper_launcher::wire::dial;
use oxkeeper_proto::election::{Greeting, write_lost};
use oxkeeper_sasl::quorum::MAGIC;
use oxkeeper_types::{ServerId, Zxid};
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;

pub(crate) const STEPS: [&str; 3] = [
    "quorum.auth.enableSasl=true\n",
    "quorum.auth.learnerRequireSasl=true\n",
    "quorum.auth.serverRequireSasl=true\n",
];

pub(crate) const JAAS: &str = r#"
QuorumServer { org.apache.zookeeper.server.auth.DigestLoginModule required user_zk="hunter2"; };
QuorumLearner { org.apache.zookeeper.server.auth.DigestLoginModule required username="zk" password="hunter2"; };
Wrong { org.apache.zookeeper.server.auth.DigestLoginModule required username="zk" password="hunter3"; };
"#;

/// Starts an ensemble that has completed `steps` steps of enabling SASL.
pub(crate) fn start(name: &str, steps: usize) -> Trio {
    let trio = Trio::start_edited(name, |_, text, trio| {
        let jaas = trio.dir().join("jaas.conf");
        std::fs::write(&jaas, JAAS).unwrap();
        format!(
            "{text}java.security.auth.login.config={}\n{}",
            jaas.display(),
            STEPS[..steps].concat()
        )
    });
    trio.wait_for_leader(3);
    trio
}

fn restart_with(trio: &mut Trio, id: usize, line: &str) {
    trio.kill(id);
    std::fs::write(
        trio.config(id),
        std::fs::read_to_string(trio.config(id)).unwrap() + line,
    )
    .unwrap();
    trio.start_again(id);
}

fn packet(status: i32, length: i32, token: &[u8]) -> Vec<u8> {
    [
        &MAGIC[..],
        &status.to_be_bytes(),
        &length.to_be_bytes(),
        token,
    ]
    .concat()
}

fn greeting(trio: &Trio, id: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    let addresses = vec![format!("127.0.0.1:{}", trio.peer_port(id, true))];
    Greeting {
        server: ServerId(id as i64),
        addresses,
    }
    .write(&mut bytes);
    bytes
}

fn send(port: u16, bytes: &[u8]) -> TcpStream {
    let mut socket = dial(port);
    socket.write_all(bytes).unwrap();
    socket
}

/// Everything that the server sends before it closes the connection.
fn response(mut socket: TcpStream) -> Vec<u8> {
    let mut bytes = Vec::new();
    if let Err(error) = socket.read_to_end(&mut bytes) {
        assert_eq!(error.kind(), ErrorKind::ConnectionReset);
    }
    bytes
}

#[test]
fn three_rolling_restarts_enable_sasl() {
    let mut trio = start("sasl-rolling", 0);
    for line in STEPS {
        for id in [2, 1, 3] {
            restart_with(&mut trio, id, line);
            trio.wait_for_leader(3);
            trio.client(id)
                .create("/n", b"", CreateMode::PersistentSequential)
                .unwrap();
        }
    }
    assert_eq!(trio.client(3).children("/", false).unwrap().0.len(), 10);
    trio.wait_for_log(1, "without SASL");
    trio.wait_for_log(1, "as \"zk\"");
}

/// CVE-2018-8012
#[test]
fn no_peer_port_serves_a_connection_without_valid_credentials() {
    let trio = start("sasl-required", 3);
    let (leader, followers) = trio.wait_for_leader(3);

    let lost = |after, before| {
        let mut bytes = Vec::new();
        write_lost(ServerId(9), after, before, &mut bytes);
        bytes
    };
    let observer_info = [16, 0, 0, 20, 0, 9, 0x10000, 0, 0, -1]
        .map(i32::to_be_bytes)
        .concat();
    let first = packet(0, 0, b"");
    let error = packet(-1, 0, b"");

    for (is_election, prefix) in [
        (false, Vec::new()),
        (true, greeting(&trio, followers[0])),
        (true, lost(Zxid(0), Zxid(0x1_0000_0002))),
        (true, lost(Zxid::NONE, Zxid::NONE)),
    ] {
        let exchange = |bytes: &[u8]| {
            response(send(
                trio.peer_port(leader, is_election),
                &[&prefix, bytes].concat(),
            ))
        };
        assert_eq!(exchange(&observer_info), b"");
        for bad in [
            packet(0, i32::MAX, b""),
            packet(0, -2, b""),
            first.repeat(8),
            [first.clone(), packet(1, -1, b"")].concat(),
            [first.clone(), packet(0, 4, b"\x60\x02\x06\0")].concat(),
            [first.clone(), observer_info.clone()].concat(),
        ] {
            assert!(exchange(&bad).ends_with(&error), "{prefix:?} {bad:?}");
        }
    }

    assert_eq!(trio.wait_for_leader(3).0, leader);
}

#[test]
fn a_wrong_password_keeps_a_server_out_and_is_not_logged() {
    let mut trio = start("sasl-wrong", 3);
    restart_with(&mut trio, 3, "quorum.auth.learner.saslLoginContext=Wrong\n");
    trio.wait_for_log(3, "the server rejected our credentials");
    trio.wait_for_leader(2);
    assert_eq!(trio.mode(3), None);
    restart_with(
        &mut trio,
        3,
        "quorum.auth.server.saslLoginContext=Missing\n",
    );
    assert_eq!(trio.wait(3).code(), Some(2));
    assert!((1..=3).all(|id| !trio.log(id).contains("hunter")));
}

#[test]
fn unfinished_exchanges_are_bounded_in_count_and_time() {
    let mut trio = start("sasl-stalled", 3);
    let (leader, followers) = trio.wait_for_leader(3);
    let mut stalled = Vec::new();
    let greeting = greeting(&trio, followers[0]);
    for (is_election, prefix) in [(false, &[][..]), (true, &greeting)] {
        let port = trio.peer_port(leader, is_election);
        stalled.extend((0..100).map(|_| send(port, &[prefix, &packet(0, 100_000, b"")].concat())));
        let name = if is_election {
            "an election connection"
        } else {
            "connection of learner"
        };
        let is_eviction =
            |line: &str| line.contains(name) && line.contains("too many pending handshakes");
        eventually("the oldest is closed", || {
            trio.log(leader).lines().any(is_eviction)
        });
    }
    restart_with(&mut trio, followers[1], "quorumCnxnTimeoutMs=2000\n");
    assert_eq!(trio.wait_for_leader(3).0, leader);

    let mut slow = send(
        trio.peer_port(followers[1], true),
        &[greeting, packet(0, 100_000, b"")].concat(),
    );
    eventually("a trickle does not extend the deadline", || {
        slow.write_all(b"x").is_err()
    });
}

#[test]
fn members_that_were_all_rolled_back_poll_each_other() {
    for steps in [1, 3] {
        let mut trio = start("sasl-poll", steps);
        create(&trio.client(1), "/a", b"");
        (2..=3).for_each(|id| drop(trio.client(id).sync("/")));
        trio.stop();

        let wipe = std::process::Command::new("sh")
            .args(["-c", "rm data?/version-2/*"])
            .current_dir(trio.dir())
            .status();
        assert!(wipe.unwrap().success());

        trio.start_all();
        let (leader, _) = trio.wait_for_leader(3);
        trio.wait_for_log(
            leader,
            "no voter has more than this server's restored files",
        );
    }
}
