//! Membership changes in a serving ensemble.

use crate::cluster::{self, Cluster, Got};
use oxkeeper_launcher::records;
use oxkeeper_proto::client::ReconfigRequest;
use oxkeeper_proto::jute::{Reader, read_stat};
use oxkeeper_replica::Mode;
use oxkeeper_types::ensemble::Ensemble;
use oxkeeper_types::{ConnId, ErrorCode, ServerId, Zxid, path};

use super::CREATE;

const RECONFIG: i32 = 16;

/// `voters` are serving. Server `voters + 1` has started with a membership that lists it as an
/// observer, unknown to the others.
fn with_newcomer(voters: i64) -> (Cluster, i64) {
    let mut c = Cluster::new(voters, 0);
    c.options.reconfig_enabled = true;
    c.options.skip_acl = true;
    (1..=voters).for_each(|id| c.start(id));
    let newcomer = voters + 1;
    c.ensemble = cluster::ensemble(voters, 1);
    c.run_until("service", |c| {
        (1..=voters).all(|id| c.mode(id) != Mode::Looking)
    });
    c.start(newcomer);
    c.run_until("the newcomer in service", |c| {
        c.mode(newcomer) == Mode::Follower
    });
    let leader = c.leader().expect("one leads");
    (c, leader)
}

fn line(id: i64, role: &str) -> String {
    format!(
        "server.{id}=127.0.0.1:{}:{}:{role};127.0.0.1:{}",
        2000 + id,
        3000 + id,
        4000 + id
    )
}

/// Joining, leaving, or all members.
fn reconfig(
    c: &mut Cluster,
    at: i64,
    conn: ConnId,
    [joining, leaving, all]: [&str; 3],
    version: i64,
) -> (i32, Vec<u8>) {
    let some = |text: &str| (!text.is_empty()).then(|| text.to_owned().into());
    let joining = some(joining);
    let leaving = some(leaving);
    let new_members = some(all);
    let request = ReconfigRequest {
        joining,
        leaving,
        new_members,
        config_version: version,
    };

    let (error, _, body) = c.call(at, conn, RECONFIG, |w| request.write(w));
    (error, body)
}

fn list_of(c: &Cluster, id: i64) -> Ensemble {
    let data = c.servers[&id]
        .state
        .tree
        .node(path::CONFIG)
        .and_then(|node| node.data().map(<[u8]>::to_vec));
    Ensemble::from_text(
        &String::from_utf8(data.unwrap()).unwrap(),
        Default::default(),
    )
    .unwrap()
}

fn write(c: &mut Cluster, id: i64, path: &str) -> i32 {
    let conn = c.client(id);
    let request = records::create(path, None, 0);
    c.call(id, conn, CREATE, |w| request.write(w)).0
}

#[test]
fn added_voter_counts_towards_the_quorum() {
    let (mut c, leader) = with_newcomer(3);
    let follower = (1..=3).find(|id| *id != leader).unwrap();
    let conn = c.client(follower);

    let (error, body) = reconfig(
        &mut c,
        follower,
        conn,
        [&line(4, "participant"), "", ""],
        -1,
    );
    assert_eq!(error, 0);
    let mut r = Reader::unbounded(&body);
    let text = String::from_utf8(r.buffer().unwrap().unwrap().to_vec()).unwrap();
    let stat = read_stat(&mut r).unwrap();
    assert_eq!(text.lines().count(), 5, "{text}");
    assert_eq!(
        (
            stat.version,
            text.ends_with(&format!("version={:x}", stat.mzxid.0))
        ),
        (-1, true)
    );

    c.run_until("the membership everywhere", |c| {
        (1..=4).all(|id| list_of(c, id).to_string() == text)
    });
    assert!(
        (1..=4).all(|id| c.mode(id) != Mode::Looking),
        "no server lost its role"
    );
    assert!(
        c.servers
            .values()
            .all(|server| server.replica.report().counters.digest_mismatches == 0)
    );

    // Three of four are a quorum only with the new server.
    c.kill(follower);
    assert_eq!(write(&mut c, 4, "/a"), 0);
    c.kill(leader);
    c.run_until("no quorum", |c| {
        c.servers
            .keys()
            .all(|id| [follower, leader].contains(id) || c.mode(*id) == Mode::Looking)
    });
}

#[test]
fn removed_leader_responds_before_it_is_replaced() {
    let (mut c, leader) = with_newcomer(3);
    let conn = c.client(leader);

    let (error, _) = reconfig(
        &mut c,
        leader,
        conn,
        [&line(4, "participant"), &leader.to_string(), ""],
        -1,
    );
    assert_eq!(error, 0);

    c.run_until("another leader", |c| {
        c.leader().is_some_and(|next| next != leader)
    });
    c.run_until("service everywhere", |c| {
        (1..=4).all(|id| c.mode(id) != Mode::Looking)
    });
    assert_eq!(
        c.mode(leader),
        Mode::Follower,
        "not a member, and without a vote"
    );
    assert_eq!(write(&mut c, leader, "/a"), 0);
    assert!(list_of(&c, 4).member(ServerId(leader)).is_none());
}

#[test]
fn the_quorum_system_changes_to_weights_and_back() {
    for returns_to_majority in [false, true] {
        let (mut c, leader) = with_newcomer(3);
        let conn = c.client(leader);
        let majority = [1, 2, 3].map(|id| line(id, "participant")).join(",");
        let weighted = format!("{majority},group.1=1:2:3,weight.{leader}=3");
        assert_eq!(reconfig(&mut c, leader, conn, ["", "", &weighted], -1).0, 0);
        if returns_to_majority {
            assert_eq!(reconfig(&mut c, leader, conn, ["", "", &majority], -1).0, 0);
        }

        (1..=3).filter(|id| *id != leader).for_each(|id| c.kill(id));
        if returns_to_majority {
            c.run_until("no quorum", |c| c.mode(leader) == Mode::Looking);
        } else {
            assert_eq!(
                write(&mut c, leader, "/a"),
                0,
                "its weight alone is a quorum"
            );
        }
    }
}

#[test]
fn roles_change_both_ways() {
    let (mut c, leader) = with_newcomer(3);
    let other = (1..=3).find(|id| *id != leader).unwrap();
    let conn = c.client(leader);
    let lines = format!("{},{}", line(4, "participant"), line(other, "observer"));
    assert_eq!(reconfig(&mut c, leader, conn, [&lines, "", ""], -1).0, 0);
    c.run_until("the new roles", |c| {
        c.mode(other) == Mode::Observer && c.mode(4) == Mode::Follower
    });
    let lines = format!("{},{}", line(4, "observer"), line(other, "participant"));
    assert_eq!(reconfig(&mut c, leader, conn, [&lines, "", ""], -1).0, 0);
    c.run_until("the old roles", |c| {
        c.mode(other) == Mode::Follower && c.mode(4) == Mode::Observer
    });
    assert_eq!(c.leader(), Some(leader));
}

#[test]
fn removing_an_unknown_server_changes_only_the_version() {
    let (mut c, leader) = with_newcomer(3);
    let conn = c.client(leader);
    let mut expected = list_of(&c, leader);
    assert_eq!(reconfig(&mut c, leader, conn, ["", "77", ""], -1).0, 0);
    let changed = list_of(&c, leader);
    assert!(changed.version() > expected.version());
    expected.set_version(changed.version());
    assert_eq!(changed, expected);
}

#[test]
fn invalid_reconfig_is_refused_in_zookeeper_order() {
    let (mut c, leader) = with_newcomer(3);
    let conn = c.client(leader);
    let version = list_of(&c, leader).version();
    assert!(version > Zxid::ZERO);
    let one = line(1, "participant");
    let three = [1, 2, 3].map(|id| line(id, "participant")).join(",");
    let with = |more: &str| format!("{three},{more}");

    let rows: [([&str; 3], i64, ErrorCode); 13] = [
        (["", "x", ""], 5, ErrorCode::BadVersion),
        (["", "x", ""], version.0, ErrorCode::MarshallingError),
        (["server.5", "", ""], -1, ErrorCode::BadArguments),
        (["server.5=h:1:2", "", ""], -1, ErrorCode::BadArguments),
        (
            [
                "server.5=10.0.0.1:1:2;10.0.0.1:3,server.6=10.0.0.1:4:5;10.0.0.1:1",
                "",
                "",
            ],
            -1,
            ErrorCode::BadArguments,
        ),
        (["", "1,2", ""], -1, ErrorCode::BadArguments),
        (["", "", &one], -1, ErrorCode::BadArguments),
        (["", "", &with("clientPort=1")], -1, ErrorCode::BadArguments),
        (
            ["", "", &format!("{one},{}", line(4, "observer"))],
            -1,
            ErrorCode::MarshallingError,
        ),
        (
            [
                "server.5=h:1:2;3,server.6=i:1:2;3,server.7=j:1:2;3,server.8=k:1:2;3",
                "",
                "",
            ],
            -1,
            ErrorCode::NewConfigNoQuorum,
        ),
        (
            ["", "", &format!("{one},{}", line(9, "participant"))],
            -1,
            ErrorCode::NewConfigNoQuorum,
        ),
        (["", "77", ""], -1, ErrorCode::Ok),
        (["", "", &with(&line(4, "observer"))], -1, ErrorCode::Ok),
    ];

    for (asked, version, code) in rows {
        assert_eq!(
            reconfig(&mut c, leader, conn, asked, version).0,
            code.number(),
            "{asked:?}"
        );
    }
    c.run_until("the newcomer's role", |c| c.mode(4) == Mode::Observer);

    // Both are sent before one is committed.
    c.take(leader, conn);
    for xid in [1, 2] {
        let leaving = Some("4".into());
        let request = ReconfigRequest {
            joining: None,
            leaving,
            new_members: None,
            config_version: -1,
        };
        c.send(leader, conn, xid, RECONFIG, |w| request.write(w));
    }
    c.run_until("both responses", |c| c.got(leader, conn).len() == 2);
    let errors = c.take(leader, conn).into_iter().map(|got| match got {
        Got::Frame { error, .. } => error,
        other => panic!("{other:?}"),
    });
    assert_eq!(
        errors.collect::<Vec<_>>(),
        [0, ErrorCode::ReconfigInProgress.number()]
    );
}

fn observers(ids: std::ops::Range<i64>) -> String {
    ids.map(|id| format!("server.{id}=h{id}:1:2:observer;3"))
        .collect::<Vec<_>>()
        .join(",")
}

#[test]
fn members_that_cannot_be_stored_or_started_are_refused() {
    let (mut c, leader) = with_newcomer(3);
    let conn = c.client(leader);
    let before = list_of(&c, leader);

    for joining in [
        "server.-4=h:1:2:observer;3",
        "server.5=h:1:2:observer;3;4",
        "server.5=h:0:2:observer;3",
        "server.5=h:1:2:observer;2",
        "server.5=h\u{e9}:1:2:observer;3",
        "server.5=[fe80::1%a\nb]:1:2:observer;3",
        "server.5=[fe80::1%\\u]:1:2:observer;3",
        &format!("server.5={}:1:2:observer;3", "h".repeat(3000)),
        // Too large as a request, and too large only as a membership.
        &observers(10..5000),
        &observers(10..3700),
    ] {
        let (error, _) = reconfig(&mut c, leader, conn, [joining, "", ""], -1);
        assert_eq!(error, ErrorCode::BadArguments.number(), "{joining:.60}");
    }

    assert_eq!(list_of(&c, leader), before);
    assert_eq!(
        reconfig(&mut c, leader, conn, [&observers(10..255), "", ""], -1).0,
        0
    );
}

#[test]
fn an_unauthorised_request_gets_only_a_bounded_syntax_check() {
    let mut c = Cluster::new(3, 0);
    c.options.reconfig_enabled = true;
    (1..=3).for_each(|id| c.start(id));
    c.run_until("service", |c| (1..=3).all(|id| c.mode(id) != Mode::Looking));
    let conn = c.client(1);

    assert_eq!(
        reconfig(&mut c, 1, conn, ["some thing", "", ""], -1).0,
        ErrorCode::BadArguments.number()
    );
    for joining in [
        &observers(10..11),
        &"some thing".repeat(500),
        &observers(10..5000),
    ] {
        assert_eq!(
            reconfig(&mut c, 1, conn, [joining, "", ""], -1).0,
            ErrorCode::NoAuth.number()
        );
    }
}
