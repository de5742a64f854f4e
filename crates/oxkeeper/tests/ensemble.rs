//! Three server processes elect a leader, write, lose the leader to SIGKILL, and converge.

use crate::processes::*;
use oxkeeper_client::CreateMode;
use oxkeeper_launcher::wire;
use std::collections::BTreeMap;
use std::io::Write;

#[test]
fn three_servers_elect_serve_lose_their_leader_and_agree() {
    let mut ensemble = Trio::start("kill-leader");
    let (leader, followers) = ensemble.wait_for_leader(3);
    let writer = ensemble.client(followers[0]);
    create(&writer, "/a", b"one");
    let reader = ensemble.client(followers[1]);
    reader.sync("/").unwrap();
    assert_eq!(
        reader.get("/a", false).unwrap().0.as_deref(),
        Some(&b"one"[..]),
        "a write on a follower is read on another"
    );

    ensemble.kill(leader);
    let (second, _) = ensemble.wait_for_leader(2);
    assert_ne!(second, leader);
    let client = ensemble.client(second);
    for n in 0..50 {
        create(&client, &format!("/n{n}"), b"");
    }
    ensemble.start_again(leader);
    ensemble.wait_for_leader(3);
    let late = ensemble.client(leader);
    late.sync("/").unwrap();
    assert_eq!(
        late.get("/n49", false).unwrap().0.as_deref(),
        Some(&b""[..]),
        "it has what was written without it"
    );
    let trees: Vec<BTreeMap<String, Vec<u8>>> =
        (1..=3).map(|id| tree(&ensemble.client(id))).collect();
    assert_eq!(trees[0], trees[1]);
    assert_eq!(trees[1], trees[2]);
    assert!(trees[0].len() > 50);
    ensemble.stop();
}

#[test]
fn a_server_that_lost_its_data_is_given_a_snapshot() {
    let mut ensemble = Trio::start("snapshot");
    let (leader, followers) = ensemble.wait_for_leader(3);
    let client = ensemble.client(leader);
    for n in 0..600 {
        client
            .create(&format!("/n{n}"), [7; 100], CreateMode::Persistent)
            .unwrap();
    }

    let poor = followers[0];
    ensemble.kill(poor);
    std::fs::remove_dir_all(ensemble.data(poor).join("version-2")).unwrap();
    ensemble.start_again(poor);
    ensemble.wait_for_leader(3);

    let late = ensemble.client(poor);
    late.sync("/").unwrap();
    assert_eq!(tree(&late), tree(&client));

    // It is on its disk, too.
    ensemble.kill(poor);
    ensemble.start_again(poor);
    ensemble.wait_for_leader(3);
    assert_eq!(tree(&ensemble.client(poor)), tree(&client));
    ensemble.stop();
}

#[test]
fn an_idle_follower_shows_the_leaders_zxid_after_a_snapshot() {
    let mut ensemble = Trio::start("zxid-shown");
    let (first, _) = ensemble.wait_for_leader(3);
    create(&ensemble.client(first), "/a", b"");

    ensemble.kill(first);
    std::fs::remove_dir_all(ensemble.data(first).join("version-2")).unwrap();
    let (second, _) = ensemble.wait_for_leader(2);
    ensemble.start_again(first);
    ensemble.wait_for_leader(3);

    // Rolling restart scripts compare these lines.
    let zxid = |id| {
        ensemble
            .ask(id, "srvr")
            .lines()
            .find(|l| l.starts_with("Zxid: 0x"))
            .unwrap_or("")
            .to_owned()
    };
    assert!(
        zxid(second).ends_with("00000000"),
        "leader at {}",
        zxid(second)
    );
    eventually("the zxid of the leader", || zxid(first) == zxid(second));
    ensemble.stop();
}

#[test]
fn without_a_quorum_no_client_is_served_and_commands_report_it() {
    let mut ensemble = Trio::start("no-quorum");
    let (leader, followers) = ensemble.wait_for_leader(3);

    ensemble.kill(followers[0]);
    ensemble.kill(leader);
    let alone = followers[1];
    eventually("it knows that it is alone", || {
        ensemble
            .ask(alone, "srvr")
            .contains("not currently serving")
    });
    assert_eq!(ensemble.ask(alone, "ruok"), "imok");
    assert_eq!(ensemble.ask(alone, "isro"), "null");

    // The connection is accepted, and closed after the client's handshake.
    let mut client = wire::dial(ensemble.port(alone));
    client
        .write_all(&wire::connect_request(10_000, 0, &[0; 16]))
        .unwrap();
    assert!(wire::is_closed(&mut client));

    ensemble.start_again(leader);
    ensemble.wait_for_leader(2);
    let text = ensemble.ask(alone, "conf");
    assert!(
        text.contains("membership: \nserver.1=127.0.0.1:") && text.contains("peerType=0\n"),
        "{text}"
    );
    ensemble.stop();
}

#[test]
fn commands_and_the_log_report_roles_and_synced_followers() {
    let mut ensemble = Trio::start("commands");
    let (leader, followers) = ensemble.wait_for_leader(3);
    let follower = followers[0];
    let has = |id, word: &str, line: &str| {
        eventually(&format!("{line:?} in {word} of {id}"), || {
            ensemble.ask(id, word).lines().any(|l| l == line)
        })
    };

    // Before the first transaction, the leader reports the start of its epoch and its followers
    // report zero.
    let zxid = |id| {
        ensemble
            .ask(id, "srvr")
            .lines()
            .find_map(|l| l.strip_prefix("Zxid: 0x"))
            .unwrap_or("")
            .to_owned()
    };
    let began = zxid(leader);
    assert!(
        began.len() == 9 && began.ends_with("00000000"),
        "leader at {began}"
    );
    has(follower, "srvr", "Zxid: 0x0");

    let client = ensemble.client(follower);
    create(&client, "/a", b"");
    has(leader, "srvr", &format!("Zxid: 0x{}2", &began[..8]));

    let lines = [
        "server_state\tleader",
        "peer_state\tleading - broadcast",
        "quorum_size\t3",
        "learners\t2",
    ];
    lines
        .iter()
        .for_each(|line| has(leader, "mntr", &format!("zk_{line}")));
    ["synced_followers\t2", "synced_observers\t0"]
        .iter()
        .for_each(|line| has(leader, "mntr", &format!("zk_{line}")));
    let lines = [
        "server_state\tfollower",
        "peer_state\tfollowing - broadcast",
        "quorum_size\t3",
    ];
    lines
        .iter()
        .for_each(|line| has(follower, "mntr", &format!("zk_{line}")));
    assert!(
        ensemble.ask(leader, "mntr").contains("zk_leader_uptime\t")
            && ensemble
                .ask(leader, "srvr")
                .contains("Proposal sizes last/min/max: ")
    );
    assert!(
        !ensemble
            .ask(follower, "mntr")
            .contains("zk_synced_followers")
    );

    let conf = [
        "serverId=",
        "initLimit=10",
        "syncLimit=5",
        "electionAlg=3",
        "electionPort=",
        "quorumPort=",
        "peerType=0",
    ];
    let text = ensemble.ask(follower, "conf");
    assert!(
        conf.iter()
            .all(|line| text.lines().any(|l| l.starts_with(line))),
        "{text}"
    );

    has(follower, "dump", "Global Sessions(1):");
    assert!(ensemble.ask(leader, "dump").contains("Session Sets ("));
    assert_eq!(ensemble.ask(follower, "isro"), "rw");

    let said = [
        (leader, "LEADING - LEADER ELECTION TOOK - "),
        (follower, "FOLLOWING - LEADER ELECTION TOOK - "),
    ];
    for (id, line) in said {
        [line, "PeerState set to ", "binding to port "]
            .iter()
            .for_each(|text| ensemble.wait_for_log(id, text));
    }
    ensemble.stop();
}
