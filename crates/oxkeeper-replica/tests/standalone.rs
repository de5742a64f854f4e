//! A whole standalone server, request by request: sessions, order, durability, watches, the reaper.

use crate::common::{Got, Server};
use oxkeeper_launcher::records;
use oxkeeper_proto::client::{CreateTtlRequest, EventType};
use oxkeeper_proto::jute::{Reader, read_acl_list};
use oxkeeper_replica::Options;
use oxkeeper_types::acl::open_acl;
use oxkeeper_types::node::OwnerRules;
use oxkeeper_types::{Acl, ConnId, Id, Millis, Perms, SessionId};

const CREATE: i32 = 1;
const DELETE: i32 = 2;
const EXISTS: i32 = 3;
const GET: i32 = 4;
const SET: i32 = 5;
const GET_ACL: i32 = 6;
const CHILDREN: i32 = 8;
const SYNC: i32 = 9;
const CREATE_CONTAINER: i32 = 19;
const CREATE_TTL: i32 = 21;
const SET_WATCHES: i32 = 101;
const GET_EPHEMERALS: i32 = 103;
const CLOSE: i32 = -11;

fn server() -> Server {
    Server::new(Options {
        tick: Millis(1000),
        session_timeout_min: Millis(2000),
        ..Options::default()
    })
}

fn create(s: &mut Server, conn: ConnId, path: &str, flags: i32) -> i32 {
    let request = records::create(path, Some(b"x"), flags);
    s.call(conn, CREATE, |w| request.write(w)).0
}

/// Sends the request without waiting for the response.
fn send_create(s: &mut Server, conn: ConnId, xid: i32, path: &str) {
    let request = records::create(path, None, 0);
    s.send(conn, xid, CREATE, |w| request.write(w));
}

fn credentials(s: &mut Server, conn: ConnId) -> (SessionId, [u8; 16]) {
    match s.got(conn)[..] {
        [
            Got::Connected {
                session, password, ..
            },
        ] => (session, password),
        _ => panic!("not connected"),
    }
}

fn exists(s: &mut Server, conn: ConnId, path: &str, watch: bool) -> i32 {
    s.call(conn, EXISTS, |w| records::read(path, watch).write(w))
        .0
}

#[test]
fn write_response_waits_for_disk_sync() {
    let mut s = server();
    let conn = s.client();
    s.auto_sync = false;

    send_create(&mut s, conn, 1, "/a");
    assert_eq!(s.got(conn), []);
    assert!(s.state.tree.node("/a").is_none(), "nor can anybody see it");

    s.sync_disk();
    assert!(matches!(
        s.got(conn)[..],
        [Got::Reply {
            xid: 1,
            error: 0,
            ..
        }]
    ));

    let late = s.client();
    assert_eq!(s.got(late), [], "a session is a transaction, too");
    s.sync_disk();
    assert!(matches!(s.got(late)[..], [Got::Connected { .. }]));
}

#[test]
fn replies_come_in_the_order_of_the_requests_and_a_refused_write_takes_a_zxid() {
    let mut s = server();
    let conn = s.client();
    s.auto_sync = false;

    for (xid, path) in [(1, "/a"), (2, "/a"), (3, "/b")] {
        send_create(&mut s, conn, xid, path);
    }
    s.send(conn, 4, SYNC, |w| w.string("/anywhere"));
    s.sync_disk();

    let seen: Vec<_> = s
        .got(conn)
        .into_iter()
        .map(|g| match g {
            Got::Reply {
                xid, zxid, error, ..
            } => (xid, zxid, error),
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(seen, [(1, 2, 0), (2, 3, -110), (3, 4, 0), (4, 4, 0)]);
}

#[test]
fn watch_event_precedes_the_write_response() {
    let mut s = server();
    let conn = s.client();
    create(&mut s, conn, "/a", 0);
    exists(&mut s, conn, "/a", true);

    s.send(conn, 5, SET, |w| records::set("/a", Some(b"y")).write(w));

    match &s.got(conn)[..] {
        [
            Got::Event {
                zxid,
                kind: EventType::NodeDataChanged,
                path,
            },
            Got::Reply {
                xid: 5,
                zxid: z,
                error: 0,
                ..
            },
        ] => {
            assert_eq!((zxid, path.as_str()), (z, "/a"));
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn session_close_deletes_ephemerals_and_disconnects() {
    let mut s = server();
    let owner = s.client();
    let other = s.client();
    create(&mut s, owner, "/e", 1);
    exists(&mut s, other, "/e", true);

    s.send(owner, 9, CLOSE, |_| {});
    assert!(matches!(
        s.got(owner)[..],
        [
            Got::Reply {
                xid: 9,
                error: 0,
                ..
            },
            Got::Closed
        ]
    ));
    assert!(
        matches!(&s.got(other)[..], [Got::Event { kind: EventType::NodeDeleted, path, .. }] if path == "/e")
    );
    assert_eq!(s.state.tree.sessions().len(), 1);
}

#[test]
fn killing_a_session_twice_logs_one_close() {
    let mut s = server();
    let owner = s.client();
    let other = s.client();
    create(&mut s, owner, "/e", 1);
    let session = s.session(owner);
    let before = s.state.tree.last_processed();
    s.auto_sync = false;
    (0..2).for_each(|_| s.input(oxkeeper_replica::Event::KillSession(session)));
    s.auto_sync = true;
    s.input(oxkeeper_replica::Event::KillSession(SessionId(42)));
    assert_eq!(
        (s.got(owner).last(), &s.got(other)[..]),
        (Some(&Got::Closed), &[][..])
    );
    assert!(s.state.tree.node("/e").is_none() && !s.state.tree.sessions().contains(session));
    assert_eq!(s.state.tree.last_processed().0, before.0 + 1);
}

#[test]
fn only_idle_sessions_expire() {
    let mut s = server();
    let silent = s.client();
    let heard = s.client();
    create(&mut s, silent, "/e", 1);

    for _ in 0..6 {
        s.advance(2000);
        let session = s.session(heard);
        s.input(oxkeeper_replica::Event::Touched(vec![session]));
    }

    assert_eq!(s.got(silent).last(), Some(&Got::Closed));
    assert_eq!(s.got(heard), []);
    assert!(s.state.tree.node("/e").is_none());
    assert_eq!(
        s.state
            .tree
            .sessions()
            .iter()
            .map(|(id, _)| id)
            .collect::<Vec<_>>(),
        [s.session(heard)]
    );
}

#[test]
fn wall_clock_steps_do_not_affect_expiry() {
    for step in [3_600_000, -3_600_000] {
        let mut s = server();
        let conn = s.client();
        s.now.wall = Millis(s.now.wall.0 + step);
        s.advance(9000);
        assert_eq!(s.got(conn), [], "{step} ms");
        s.advance(3000);
        assert_eq!(s.got(conn), [Got::Closed], "{step} ms");
    }
}

#[test]
fn a_session_moves_to_a_new_connection_with_its_password() {
    let mut s = server();
    let first = s.open(SessionId::NONE, [0; 16], 10_000);
    let [
        Got::Connected {
            session,
            password,
            timeout_ms: 10_000,
        },
    ] = s.got(first)[..]
    else {
        panic!("not connected")
    };
    create(&mut s, first, "/e", 1);

    let second = s.open(session, password, 4000);
    assert_eq!(
        s.got(second),
        [Got::Connected {
            session,
            password,
            timeout_ms: 4000
        }]
    );
    assert_eq!(s.got(first), [Got::Closed]);
    assert_eq!(
        exists(&mut s, second, "/e", false),
        0,
        "the session lived on"
    );
}

#[test]
fn resumed_connection_gets_its_response_but_waits_for_the_sessions_write() {
    let mut s = server();
    let first = s.open(SessionId::NONE, [0; 16], 10_000);
    let (session, password) = credentials(&mut s, first);

    s.auto_sync = false;
    send_create(&mut s, first, 1, "/mine");
    let second = s.open(session, password, 10_000);
    assert_eq!(
        s.got(second),
        [Got::Connected {
            session,
            password,
            timeout_ms: 10_000
        }]
    );

    s.advance(30_000);
    assert_eq!(s.session(second), SessionId::NONE, "its requests wait");

    s.sync_disk();
    assert_eq!((s.session(second), s.got(second)), (session, Vec::new()));
    assert_eq!(exists(&mut s, second, "/mine", false), 0);
}

#[test]
fn a_wrong_password_leaves_the_live_connection_alone() {
    let mut s = server();
    let owner = s.client();
    let session = s.session(owner);
    let thief = s.open(session, [7; 16], 10_000);
    let refused = Got::Connected {
        session: SessionId::NONE,
        timeout_ms: 0,
        password: [0; 16],
    };
    assert_eq!(s.got(thief), [refused, Got::Closed]);
    assert_eq!(s.got(owner), []);
    assert_eq!(create(&mut s, owner, "/still-mine", 1), 0);
}

#[test]
fn a_closed_connection_leaves_its_session_until_it_expires() {
    let mut s = server();
    let conn = s.client();
    create(&mut s, conn, "/e", 1);
    s.close(conn);
    s.advance(5000);
    assert!(s.state.tree.node("/e").is_some());
    s.advance(10_000);
    assert!(s.state.tree.node("/e").is_none());
}

#[test]
fn a_sync_that_is_refused_overtakes_no_write() {
    let mut s = server();
    let conn = s.client();
    s.auto_sync = false;

    send_create(&mut s, conn, 1, "/before");
    s.advance(60_000);
    send_create(&mut s, conn, 2, "/after");
    s.send(conn, 3, SYNC, |w| w.string("/"));
    assert_eq!(s.got(conn), [], "nothing is on disk yet");

    s.sync_disk();
    let expired = Got::Reply {
        xid: 3,
        zxid: 4,
        error: -112,
        body: vec![],
    };
    assert!(
        matches!(&s.got(conn)[..], [_, Got::Reply { xid: 2, error: -112, .. }, last, Got::Closed] if *last == expired)
    );
}

#[test]
fn closing_or_unknown_session_cannot_be_resumed() {
    let mut s = server();
    let conn = s.open(SessionId::NONE, [0; 16], 10_000);
    let (session, password) = credentials(&mut s, conn);

    s.auto_sync = false;
    s.send(conn, 1, CLOSE, |_| {});
    let refused = Got::Connected {
        session: SessionId::NONE,
        timeout_ms: 0,
        password: [0; 16],
    };
    let closing = s.open(session, password, 10_000);
    assert_eq!(s.got(closing), [refused.clone(), Got::Closed]);

    s.sync_disk();
    let closed = s.open(session, password, 10_000);
    assert_eq!(s.got(closed), [refused, Got::Closed]);
}

/// A server with TTL nodes, and a client whose session outlives the test.
fn with_reaper(options: Options) -> (Server, ConnId) {
    let mut s = Server::new(Options {
        owner_rules: OwnerRules {
            extended_types: true,
            emulate_353_ttl: false,
        },
        session_timeout_max: Millis(10_000_000),
        ..options
    });
    let conn = s.open(SessionId::NONE, [0; 16], 10_000_000);
    (s, conn)
}

fn create_container(s: &mut Server, conn: ConnId, path: &str) {
    let request = records::create(path, None, 4);
    assert_eq!(s.call(conn, CREATE_CONTAINER, |w| request.write(w)).0, 0);
}

fn create_ttl(s: &mut Server, conn: ConnId, path: &str, ttl_ms: i64) {
    let request = CreateTtlRequest {
        path: path.into(),
        data: None,
        acl: Some(open_acl()),
        flags: 5,
        ttl_ms,
    };
    assert_eq!(s.call(conn, CREATE_TTL, |w| request.write(w)).0, 0);
}

/// A child comes and goes.
fn use_container(s: &mut Server, conn: ConnId, path: &str) {
    let child = format!("{path}/child");
    assert_eq!(create(s, conn, &child, 0), 0);
    assert_eq!(
        s.call(conn, DELETE, |w| records::delete(&child, -1).write(w))
            .0,
        0
    );
}

#[test]
fn empty_containers_and_old_ttl_nodes_are_reaped() {
    let (mut s, conn) = with_reaper(Options::default());
    create_container(&mut s, conn, "/used");
    create_container(&mut s, conn, "/unused");
    create_ttl(&mut s, conn, "/ttl", 90_000);
    use_container(&mut s, conn, "/used");
    s.advance(60_000);
    let left = |s: &Server| ["/used", "/unused", "/ttl"].map(|p| s.state.tree.node(p).is_some());
    assert_eq!(left(&s), [false, true, true]);
    s.advance(60_000);
    assert_eq!(left(&s), [false, true, false]);
}

#[test]
fn the_reaper_keeps_a_pause_between_its_deletes() {
    let (mut s, conn) = with_reaper(Options {
        containers_per_minute_max: 60,
        ..Options::default()
    });
    for path in ["/a", "/b", "/c"] {
        create_container(&mut s, conn, path);
        use_container(&mut s, conn, path);
    }
    let left = |s: &Server| {
        ["/a", "/b", "/c"]
            .iter()
            .filter(|p| s.state.tree.node(p).is_some())
            .count()
    };

    s.advance(60_000);
    assert_eq!(left(&s), 2);
    s.advance(999);
    assert_eq!(left(&s), 2);
    s.advance(1);
    assert_eq!(left(&s), 1);
    s.advance(1000);
    assert_eq!(left(&s), 0);
}

#[test]
fn unused_containers_are_reaped_only_if_configured() {
    for (max, is_left) in [(None, true), (Some(Millis(90_000)), false)] {
        let (mut s, conn) = with_reaper(Options {
            container_never_used_max: max,
            ..Options::default()
        });
        create_container(&mut s, conn, "/unused");
        s.advance(60_000);
        assert!(
            s.state.tree.node("/unused").is_some(),
            "its time is not over"
        );
        s.advance(60_000);
        assert_eq!(s.state.tree.node("/unused").is_some(), is_left, "{max:?}");
    }
}

#[test]
fn ttl_restarts_on_set_data_but_not_on_child_changes() {
    let (mut s, conn) = with_reaper(Options::default());
    create_ttl(&mut s, conn, "/written", 90_000);
    create_ttl(&mut s, conn, "/parent", 90_000);

    s.advance(60_000);
    s.call(conn, SET, |w| records::set("/written", None).write(w));
    use_container(&mut s, conn, "/parent");

    s.advance(60_000);
    let left = |s: &Server| ["/written", "/parent"].map(|p| s.state.tree.node(p).is_some());
    assert_eq!(left(&s), [true, false]);
    s.advance(60_000);
    assert_eq!(left(&s), [false, false]);
}

#[test]
fn ttl_uses_the_wall_clock() {
    for (step, is_left) in [(0, true), (40_000, false)] {
        let (mut s, conn) = with_reaper(Options::default());
        create_ttl(&mut s, conn, "/ttl", 90_000);
        s.now.wall = Millis(s.now.wall.0 + step);
        s.advance(60_000);
        assert_eq!(
            s.state.tree.node("/ttl").is_some(),
            is_left,
            "{step} ms more by the clock on the wall"
        );
    }
}

#[test]
fn malformed_read_fails_without_disconnecting() {
    let mut s = server();
    let conn = s.client();
    assert_eq!(s.call(conn, GET, |w| w.int(1000)).0, -5);
    assert_eq!(
        s.call(conn, CHILDREN, |w| records::read("/", false).write(w))
            .0,
        0
    );

    assert_eq!(exists(&mut s, conn, "/a\0", false), -8);
    for path in ["a", "/a/", "//"] {
        assert_eq!(exists(&mut s, conn, path, false), -101, "{path}");
        assert_eq!(
            s.call(conn, GET, |w| records::read(path, false).write(w)).0,
            -101
        );
    }
}

#[test]
fn get_acl_masks_hashes_without_admin() {
    let mut s = server();
    let conn = s.client();
    let list = |id: &str| {
        vec![
            Acl::new(Perms::ADMIN, Id::new("digest", id)),
            Acl::new(Perms::READ, Id::anyone()),
        ]
    };
    let request = records::create_with_acl("/a", Some(list("ann:hash")), 0);
    assert_eq!(s.call(conn, CREATE, |w| request.write(w)).0, 0);

    let got = |s: &mut Server| {
        let (error, _, body) = s.call(conn, GET_ACL, |w| w.string("/a"));
        assert_eq!(error, 0);
        read_acl_list(&mut Reader::unbounded(&body)).unwrap()
    };
    assert_eq!(got(&mut s), Some(list("ann:x")));

    s.set_auth(conn, vec![Id::new("digest", "ann:hash")]);
    assert_eq!(got(&mut s), Some(list("ann:hash")));
}

#[test]
fn exists_needs_read_permission() {
    let mut s = server();
    let conn = s.client();
    let acl = Some(vec![Acl::new(Perms::READ, Id::new("digest", "ann:hash"))]);
    let request = records::create_with_acl("/a", acl, 0);
    assert_eq!(s.call(conn, CREATE, |w| request.write(w)).0, 0);

    assert_eq!(
        (
            exists(&mut s, conn, "/a", false),
            exists(&mut s, conn, "/b", false)
        ),
        (-102, -101)
    );

    s.set_auth(conn, vec![Id::new("digest", "ann:hash")]);
    assert_eq!(exists(&mut s, conn, "/a", false), 0);
}

#[test]
fn get_ephemerals_filters_by_string_prefix() {
    let mut s = server();
    let conn = s.client();
    let other = s.client();
    for (conn, path) in [(conn, "/ab"), (conn, "/b"), (other, "/ac")] {
        assert_eq!(create(&mut s, conn, path, 1), 0);
    }

    for (prefix, expected) in [
        ("", &["/ab", "/b"][..]),
        (" ", &["/ab", "/b"]),
        ("/", &["/ab", "/b"]),
        ("/a", &["/ab"]),
        ("/ab/", &[]),
    ] {
        let (error, _, body) = s.call(conn, GET_EPHEMERALS, |w| w.string(prefix));
        let mut paths = Reader::unbounded(&body).strings().unwrap();
        paths.sort();
        assert_eq!(
            (error, paths),
            (0, expected.iter().map(|path| (*path).into()).collect()),
            "{prefix:?}"
        );
    }
}

#[test]
fn set_watches_events_precede_its_response() {
    let mut s = server();
    let conn = s.client();
    create(&mut s, conn, "/a", 0);
    s.got(conn);

    s.send(conn, -8, SET_WATCHES, |w| {
        w.long(0);
        w.int(1);
        w.string("/a");
        w.int(0);
        w.int(0);
    });

    let [
        Got::Event {
            zxid: -1,
            kind,
            path,
        },
        Got::Reply {
            xid: -8, error: 0, ..
        },
    ] = &s.got(conn)[..]
    else {
        panic!("an event, then the reply")
    };
    assert_eq!((*kind, path.as_str()), (EventType::NodeDataChanged, "/a"));
}

#[test]
fn snapshots_start_by_count_and_one_at_a_time() {
    let mut s = Server::new(Options {
        snap_count: 10,
        ..Options::default()
    });
    let conn = s.client();
    for n in 0..100 {
        create(&mut s, conn, &format!("/n{n}"), 0);
    }
    let started = s.replica.report().counters.snapshots_started;
    assert!(
        (9..=18).contains(&started),
        "{started} snapshots for 100 transactions"
    );
}

#[test]
fn restart_reuses_no_session_id_after_clock_steps_back() {
    let mut s = server();
    let clients = [s.client(), s.client(), s.client()];
    let before: Vec<SessionId> = clients.iter().map(|conn| s.session(*conn)).collect();
    // By the clock alone, this run's first ID would equal the previous run's second.
    s.now.wall = Millis(s.now.wall.0 - 3_600_000);
    let earlier = s.restart();
    assert!(
        before.iter().all(|old| earlier.0 > old.0),
        "{earlier:?} after {before:?}"
    );
    s.now.wall = Millis(s.now.wall.0 + 7_200_000);
    let later = s.restart();
    assert!(
        later.0 > earlier.0 + 1,
        "with a clock that goes on, ids follow the clock: {later:?} after {earlier:?}"
    );
}

#[test]
fn null_path_sets_no_watch_and_ends_multi_read() {
    let mut s = server();
    let conn = s.client();
    for op in [17, 18] {
        let asked = |kind: i32| {
            move |w: &mut oxkeeper_proto::jute::Writer| {
                w.int(-1);
                w.int(kind);
            }
        };
        assert_eq!(s.call(conn, op, asked(3)).0, -121, "{op}");
        assert_eq!(
            s.call(conn, op, asked(9)).0,
            -5,
            "{op}: there is no such type"
        );
    }

    let (error, _, body) = s.call(conn, 22, |w| {
        w.int(GET);
        w.boolean(false);
        w.int(-1);
        w.int(-1);
        w.boolean(false);
        w.int(-1);
        w.boolean(true);
        w.int(-1);
    });
    assert_eq!(
        (error, body),
        (-5, vec![0xff, 0xff, 0xff, 0xff, 1, 0xff, 0xff, 0xff, 0xff])
    );
    assert_eq!(s.call(conn, GET, |w| w.int(-1)), (-5, 1, vec![]));
}

#[test]
fn only_transactions_count_towards_a_snapshot() {
    let mut s = Server::new(Options {
        snap_count: 10,
        ..Options::default()
    });
    let conn = s.client();
    create(&mut s, conn, "/a", 0);
    for _ in 0..100 {
        assert_eq!(exists(&mut s, conn, "/a", false), 0);
        assert_eq!(s.call(conn, SYNC, |w| w.string("/")).0, 0);
    }
    assert_eq!(s.replica.report().counters.snapshots_started, 0);
}

#[test]
fn the_reaper_continues_after_a_container_that_was_refilled() {
    let (mut s, conn) = with_reaper(Options {
        containers_per_minute_max: 60,
        ..Options::default()
    });
    for path in ["/a", "/b", "/c"] {
        create_container(&mut s, conn, path);
        use_container(&mut s, conn, path);
    }
    s.advance(60_000);
    assert_eq!(create(&mut s, conn, "/b/child", 0), 0);
    s.advance(2000);
    assert_eq!(
        ["/a", "/b", "/c"].map(|path| s.state.tree.node(path).is_some()),
        [false, true, false]
    );
}
