//! `events` and `status` when members or the quorum are lost.

use crate::incidents::{assert_line, json, shell};
use crate::processes::*;
use oxkeeper_client::blocking::{Client, Options};
use oxkeeper_client::{Acl, CreateMode, Id, Perms};
use oxkeeper_proto::extension::command::IncidentQuery;
use std::process::Command;

#[test]
fn events_and_status_explain_a_lost_quorum_across_a_restart() {
    let mut trio = Trio::start("outage");
    let (leader, followers) = trio.wait_for_leader(3);
    assert_eq!(shell(&trio, leader, "status").err, "");
    let admin = trio.client(leader);
    admin.auth("digest", b"admin:secret").unwrap();
    admin
        .set_acl("/", &[Acl::new(Perms::ALL, Id::new("auth", ""))], -1)
        .unwrap();
    admin.close().unwrap();
    std::fs::write(trio.dir().join("auth"), "admin:secret\n").unwrap();
    let as_admin =
        |trio: &Trio, line: &str| shell(trio, leader, &format!("--auth-file auth {line}"));
    let stored = |trio: &Trio| {
        let output = Command::new(env!("CARGO_BIN_EXE_oxkeeper"))
            .arg("events")
            .arg(trio.config(leader))
            .output()
            .unwrap();
        String::from_utf8(output.stdout).unwrap()
    };

    trio.kill(followers[0]);
    let status = as_admin(&trio, "status");
    assert_line(
        &status.err,
        &[&format!("warning: server {} is unreachable", followers[0])],
    );
    assert_eq!((status.code, status.err.lines().count()), (0, 1));
    assert_line(
        &shell(&trio, leader, "status").err,
        &["warning: the state of servers", "cdrwa"],
    );
    eventually("the loss is an event", || {
        as_admin(&trio, "events")
            .text()
            .contains(&format!("lost follower {}", followers[0]))
    });

    trio.kill(followers[1]);
    eventually("the file has the lost quorum", || {
        stored(&trio).contains("it has had no leader since")
    });
    for is_restarted in [false, true] {
        if is_restarted {
            trio.kill(leader);
            trio.start_again(leader);
            eventually("it listens", || trio.ask(leader, "ruok") == "imok");
        }
        let events = as_admin(&trio, "events --since -1h");
        let status = as_admin(&trio, "status");
        assert_eq!(
            (events.code, status.code),
            (3, 1),
            "{}{}",
            events.err,
            status.err
        );
        assert_line(events.text(), &["leader_lost", "lost its quorum"]);
        assert_line(
            &status.err,
            &[&format!(
                "server {leader} is running, but has no leader; its last zxid is 0x1"
            )],
        );
        assert_line(
            &shell(&trio, leader, "events").refused(),
            &["all permissions (cdrwa) on /"],
        );
    }

    let events = |trio: &Trio| {
        Vec::from_iter(
            as_admin(trio, "--output json events")
                .text()
                .lines()
                .map(|line| line.parse::<serde_json::Value>().unwrap()),
        )
    };
    let lost = events(&trio)
        .into_iter()
        .rfind(|row| row["kind"] == "leader_lost")
        .unwrap();
    followers.iter().for_each(|id| trio.start_again(*id));
    trio.wait_for_leader(3);
    let election = events(&trio)
        .into_iter()
        .rfind(|row| row["kind"] == "election")
        .unwrap();
    assert!(
        election["time_ms"].as_i64() <= lost["time_ms"].as_i64(),
        "{election} {lost}"
    );
    assert_line(
        &election.to_string(),
        &["lost its quorum", "crashed or was killed"],
    );
}

#[test]
fn a_connection_without_a_session_can_only_query() {
    let (_scratch, server) = crate::incidents::single("sessionless", "");
    let options = Options {
        resume: Some(IncidentQuery::SESSIONLESS),
        ..Options::default()
    };
    let client = Client::connect(&format!("127.0.0.1:{}", server.port), options).unwrap();
    assert!(
        client.get("/", false).is_err()
            && client.create("/a", b"", CreateMode::Persistent).is_err()
    );
    assert!(ask(server.port, "srvr").contains("Zxid: 0x0\n"));
    server.wait_for_log("may only send incident queries");
}

#[test]
fn a_rollover_is_named_as_the_cause() {
    let trio = Trio::start_edited("rollover", |_, text, _| {
        text + &format!("testingonly.initialZxid={}\n", u32::MAX - 20)
    });
    let (_, followers) = trio.wait_for_leader(3);

    let client = trio.client(followers[0]);
    eventually("the epoch ends", || {
        client
            .set("/", b"", -1)
            .is_ok_and(|stat| stat.mzxid.epoch().0 > 1)
    });
    trio.wait_for_leader(3);

    let events = json(&trio, followers[0], "events");
    assert!(
        events.iter().any(|row| row["text"]
            .as_str()
            .unwrap()
            .ends_with("used up its zxids, which forces an election (rollover)")),
        "{events:?}"
    );
}
