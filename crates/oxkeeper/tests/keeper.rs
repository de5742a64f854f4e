//! ClickHouse Keeper's extensions on the wire and in the Rust client.
//! `tests/applications/clickhouse` has ClickHouse and ZooKeeper.

mod ensemble;
mod wire;

use crate::processes::*;
use oxkeeper_client::{ChildFilter, CreateMode, retry};
use oxkeeper_types::ErrorCode::{self, *};
use oxkeeper_types::{Stat, Zxid};
use wire::{create, *};

const ON: &str = "keeperExtensions=true";
const F220: [u8; 2] = [0xf2, 0x20];

fn start(lines: &str) -> (Scratch, Single, Wire) {
    let (scratch, server) = single("keeper", &format!("{ON}\nforceSync=no\n{lines}"));
    let client = Wire::keeper(server.port, F220);
    (scratch, server, client)
}

fn vector(items: impl IntoIterator<Item = Vec<u8>>) -> Vec<u8> {
    let items = Vec::from_iter(items);
    [int(items.len() as i32), items.concat()].concat()
}

#[test]
fn only_a_connection_that_has_read_the_flags_differs_from_zookeeper() {
    let (_scratch, off) = single("keeper-off", "");
    let mut client = Wire::plain(off.port);
    assert_eq!(client.status(get(FLAGS)), NoNode);
    assert_eq!(client.status(op(500, "/", &[0, ALL])), Unimplemented);

    let (_scratch, server, mut keeper) = start("");
    assert_eq!(keeper.ok(op(8, "/", &[0])), vector([sized("zookeeper")]));
    assert_eq!(
        keeper.status(op(503, "/a", &int(1))),
        Unimplemented,
        "it was not announced"
    );
    let mut client = Wire::plain(server.port);
    assert_eq!(
        client.stat(FLAGS),
        Stat {
            data_length: 2,
            ..Stat::default()
        }
    );
    assert_eq!(
        client.ok(multi(MULTI_READ, [get("/none")])),
        failure(&[NoNode])
    );
    assert_eq!(
        client.status(multi(MULTI_READ, [op(3, "/", &[0])])),
        MarshallingError
    );
    assert_eq!(
        client.status(multi(MULTI, [check_not_exists("/a", -1)])),
        MarshallingError
    );
    let envelope =
        oxkeeper_proto::client::keeper::envelope(502, &create_if_not_exists("/a", b"", 0).1);
    assert_eq!(client.status((MULTI, envelope.clone())), MarshallingError);
    assert_eq!(
        Wire::keeper(server.port, F220).status((MULTI, envelope)),
        MarshallingError
    );
    assert_eq!(
        client.status(create_if_not_exists("/a", b"", 0)),
        Unimplemented
    );
    assert!(client.is_closed());

    let mut client = Wire::plain(server.port);
    client
        .raw
        .send(&[int(2 << 20), int(1), int(MULTI_READ)].concat());
    assert!(client.is_closed());
}

#[test]
fn lists_filter_children_and_return_their_content() {
    let (_scratch, server, mut client) = start("");
    for (path, flags) in [("/d", 0), ("/d/p", 0), ("/d/e", 1), ("/d/c", 4)] {
        client.ok(create_as(
            if flags == 4 { 19 } else { 1 },
            path,
            path.as_bytes(),
            31,
            flags,
        ));
    }
    let parent = stat_bytes(&client.stat("/d"));
    for (filter, names) in [
        (ALL, &["p", "e", "c"][..]),
        (PERSISTENT, &["p", "c"]),
        (EPHEMERAL, &["e"]),
    ] {
        let list = [vector(names.iter().map(sized)), parent.clone()].concat();
        assert_eq!(client.ok(op(500, "/d", &[0, filter])), list);
        for (has_stats, has_data) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
            let paths = |is_wanted: u8| {
                names
                    .iter()
                    .filter(move |_| is_wanted == 1)
                    .map(|name| format!("/d/{name}"))
            };
            let stats = vector(paths(has_stats).map(|path| stat_bytes(&client.stat(&path))));
            let expected = [list.clone(), stats, vector(paths(has_data).map(sized))].concat();
            assert_eq!(
                client.ok(op(506, "/d", &[0, filter, has_stats, has_data])),
                expected
            );
        }
    }
    assert_eq!(client.status(op(500, "/none", &[1, EPHEMERAL])), NoNode);

    client.ok(op(506, "/d", &[1, EPHEMERAL, 0, 1]));
    let mut writer = Wire::plain(server.port);
    writer.ok(op(5, "/d/e", &[sized("new"), int(-1)].concat()));
    client.ok(get("/d"));
    writer.ok(create_as(1, "/d/secret", b"", 2, 0));
    assert_eq!(
        client.receive().body,
        [int(4), int(3), sized("/d")].concat(),
        "NodeChildrenChanged"
    );

    // Names are no secret.
    client.ok(op(500, "/d", &[0, ALL]));
    assert_eq!(client.status(op(500, "/d", &[0, EPHEMERAL])), NoAuth);
    for list in [
        op(500, "/d", &[1, PERSISTENT]),
        op(506, "/d", &[1, ALL, 1, 0]),
        op(500, "/d/secret", &[1, EPHEMERAL]),
    ] {
        assert_eq!(client.status(list), NoAuth);
    }
    assert!(
        ask(server.port, "mntr").contains("zk_watch_count\t0\n"),
        "a failed list sets no watch"
    );
}

#[test]
fn parts_of_a_multi_read_fail_alone_in_keepers_form() {
    let (_scratch, _server, mut client) = start("");
    client.ok(create("/d", b"data", 0));
    client.ok(create_as(1, "/d/secret", b"", 2, 0));

    let reads = [
        get("/d"),
        get("/none"),
        op(3, "/d", &[0]),
        op(3, "/none", &[0]),
        op(8, "/d", &[0]),
        op(12, "/d", &[0]),
        op(500, "/d", &[0, EPHEMERAL]),
        op(506, "/d", &[0, ALL, 1, 1]),
        op(506, "/d", &[0, ALL, 0, 0]),
        get("/d/secret"),
    ];

    let alone = reads.clone().map(|read| (read.0, client.call(read)));
    assert_eq!(
        alone.iter().filter(|(_, reply)| reply.error != Ok).count(),
        5
    );
    let expected = parts(alone.map(|(code, reply)| part(code, reply.error.number(), &reply.body)));
    assert_eq!(client.ok(multi(MULTI_READ, reads)), expected);
}

#[test]
fn lone_writes_have_plain_responses() {
    let (_scratch, _server, mut client) = start("");

    let created = client.call(create_if_not_exists("/a", b"first", 0));
    let stat = client.stat("/a");
    assert_eq!((created.body, created.zxid), (sized("/a"), stat.czxid));
    assert_eq!(
        client.ok(op(502, "/a", &[sized("second"), int(0), int(1)].concat())),
        sized("/a"),
        "its ACL is ignored"
    );
    assert_eq!(
        client.ok(get("/a")),
        [sized("first"), stat_bytes(&stat)].concat()
    );
    assert_eq!(client.ok(create_if_not_exists("/", b"", 0)), sized("/"));

    client.ok(create_if_not_exists("/e", b"", 1));
    client.ok(create("/a/b", b"", 0));
    client.ok(op(
        7,
        "/a",
        &[int(1), int(2), sized("world"), sized("anyone"), int(-1)].concat(),
    ));
    assert_eq!(
        client.ok(create_if_not_exists("/a/b", b"", 0)),
        sized("/a/b"),
        "it needs no CREATE on /a"
    );

    let stat = client.stat("/e");
    assert_ne!(stat.ephemeral_owner, 0);
    let mut cases = vec![
        (create_if_not_exists("/none/b", b"", 0), NoNode),
        (
            create_if_not_exists("/e/b", b"", 0),
            NoChildrenForEphemerals,
        ),
        (create_if_not_exists("/s", b"", 2), BadArguments),
        (create_if_not_exists("relative", b"", 0), BadArguments),
        (check_not_exists("/a", -1), NodeExists),
        (create_if_not_exists("/a/c", b"", 0), NoAuth),
        (check_not_exists("/none/b", -1), Ok),
        (check_not_exists("/e", -1), NodeExists),
        (check_not_exists("/e", 0), NodeExists),
        (check_not_exists("/e", 1), Ok),
        (check_not_exists("/a", 1), NoAuth),
        (check_stat("/e", 0, stat), Ok),
        (check_stat("/e", -1, ANY), Ok),
        (check_stat("/e", 1, ANY), BadVersion),
        (check_stat("/none", -1, ANY), NoNode),
        (check_stat("/a", -1, ANY), NoAuth),
    ];
    for last_byte_of_field in [7, 15, 23, 31, 35, 39, 43, 51, 55, 59, 67] {
        let mut other = stat_bytes(&stat);
        other[last_byte_of_field] ^= 1;
        cases.push((op(504, "/e", &[int(-1), other].concat()), BadVersion));
    }

    for (request, expected) in cases {
        assert_eq!(client.status(request.clone()), expected, "{request:?}");
    }
}

#[test]
fn parts_of_a_multi_see_earlier_parts_and_fail_together() {
    let (_scratch, _server, mut client) = start("");
    let changed = Stat {
        cversion: 3,
        num_children: 1,
        data_length: 2,
        ephemeral_owner: 0,
        ..ANY
    };
    let results = client.ok(multi(
        MULTI,
        [
            check_not_exists("/a", -1),
            create_if_not_exists("/a", b"xy", 0),
            create_if_not_exists("/a", b"", 0),
            create("/a/b", b"", 0),
            create("/a/s", b"", 2),
            op(2, "/a/b", &int(-1)),
            check_stat("/a", 0, changed),
        ],
    ));
    let created = |code, path| part(code, 0, &sized(path));
    let first = [part(501, 0, &[]), created(502, "/a"), created(502, "/a")];
    let last = [part(2, 0, &[]), part(504, 0, &[])];
    assert_eq!(
        results,
        parts(
            [
                &first[..],
                &[created(1, "/a/b"), created(1, "/a/s0000000001")],
                &last
            ]
            .concat()
        )
    );
    assert_eq!(client.stat("/a").cversion, 3);

    let failing = [
        create_if_not_exists("/b", b"", 0),
        check_not_exists("/b", -1),
        check_stat("/a", -1, ANY),
    ];
    assert_eq!(
        client.ok(multi(MULTI, failing)),
        failure(&[Ok, NodeExists, RuntimeInconsistency])
    );
    assert_eq!(client.status(get("/b")), NoNode);
}

#[test]
fn quotas_and_the_audit_log_treat_create_if_not_exists_as_a_create() {
    let logs = Scratch::new("keeper-audit");
    let (_scratch, server, mut client) = start(&format!(
        "enforceQuota=true\naudit.enable=true\nlog.dir={}",
        logs.0.display()
    ));

    client.ok(create("/q", b"", 0));
    client.ok(create("/zookeeper/quota/q", b"", 0));
    client.ok(create(
        "/zookeeper/quota/q/zookeeper_limits",
        b"count=-1,bytes=-1=;countHardLimit=2",
        0,
    ));
    client.ok(create(
        "/zookeeper/quota/q/zookeeper_stats",
        b"count=0,bytes=0",
        0,
    ));

    client.ok(create_if_not_exists("/q/a", b"", 1));
    client.ok(create_if_not_exists("/q/a", b"", 1));
    assert_eq!(
        client.status(create_if_not_exists("/q/b", b"", 0)),
        QuotaExceeded
    );
    assert_eq!(client.status(check_not_exists("/q/a", -1)), NodeExists);
    client.ok(multi(MULTI, [check_not_exists("/q/a", -1)]));
    client.ok(multi(
        MULTI,
        [
            check_not_exists("/m", -1),
            create_if_not_exists("/m", b"", 0),
        ],
    ));

    server.stop();
    let log = std::fs::read_to_string(logs.0.join("zookeeper_audit.log")).unwrap();
    let records = log
        .lines()
        .filter(|line| line.contains("session="))
        .filter_map(|line| line.split_once("operation="));
    assert_eq!(
        records
            .map(|(_, record)| record)
            .skip(4)
            .collect::<Vec<_>>(),
        [
            "create\tznode=/q/a\tznode_type=ephemeral\tresult=success",
            "create\tznode=/q/b\tznode_type=persistent\tresult=failure",
            "multiOperation\tresult=failure",
            "create\tznode=/m\tznode_type=persistent\tresult=success",
        ]
    );
}

#[test]
fn a_sliced_list_shows_one_state_and_precedes_its_watch_event() {
    const CHILDREN: usize = 4000;
    let (_scratch, server, mut client) = start("");
    client.ok(create("/d", b"", 0));
    client.ok(multi(
        MULTI,
        (0..CHILDREN).map(|n| create(&format!("/d/n{n:04}"), b"data", n as i32 % 2)),
    ));
    let base = client.stat("/d").pzxid;
    let mut writer = Wire::plain(server.port);
    for round in 0..3 {
        client.send([op(506, "/d", &[1, PERSISTENT, 1, 1])]);
        (0..5).for_each(|n| drop(writer.ok(create(&format!("/d/m{round}{n:03}"), b"data", 0))));
        let Reply {
            xid, zxid, body, ..
        } = client.receive();
        // The writer's session took one zxid, and each later one added a child.
        let count = CHILDREN / 2 + (zxid.0 - base.0 - 1) as usize;
        assert_eq!(
            (xid, &body[..4], body.len()),
            (1, &int(count as i32)[..], 12 + 68 + count * (9 + 68 + 8))
        );
        writer.ok(create(&format!("/d/z{round:04}"), b"data", 0));
        assert_eq!(client.receive().xid, -1);
    }
    let list = op(506, "/d", &[0, EPHEMERAL, 0, 1]);
    let alone = client.ok(list.clone());
    let node = client.ok(get("/d"));
    assert_eq!(
        client.ok(multi(MULTI_READ, [list, get("/d")])),
        parts([part(506, 0, &alone), part(4, 0, &node)])
    );

    writer.ok(create_as(1, "/d/secret", b"", 2, 0));
    let list = op(500, "/d", &[0, PERSISTENT]);
    assert_eq!(client.status(list.clone()), NoAuth);
    assert_eq!(
        client.ok(multi(MULTI_READ, [list])),
        parts([part(500, NoAuth.number(), &[])])
    );
}

#[test]
fn malformed_and_oversized_requests_fail_alone_and_in_order() {
    let (_scratch, server, mut client) = start("largeRequestMaxBytes=16777216");
    let missing = |count| {
        multi(
            MULTI_READ,
            vec![get(&format!("/{}", "x".repeat(100_000))); count],
        )
    };
    let cases: [(Op, ErrorCode); 13] = [
        (create("/big", &[0; 1_000_000], 0), Ok),
        (create("/bigger", &[0; 1 << 20], 0), BadArguments),
        (create_if_not_exists("/a", b"", 0), Ok),
        (op(502, "/b", &[]), MarshallingError),
        (
            multi(MULTI, [check_not_exists("/b", -1), get("/a")]),
            MarshallingError,
        ),
        (op(500, "/", &[0, 3]), MarshallingError),
        (op(506, "/", &[0, ALL]), MarshallingError),
        (
            multi(MULTI_READ, [get("/a"), check_not_exists("/b", -1)]),
            MarshallingError,
        ),
        (multi(MULTI_READ, vec![get("/big"); 6]), Ok),
        (missing(160), Ok),
        (missing(170), BadArguments),
        (
            multi(MULTI_READ, vec![op(506, "/", &[0, ALL, 0, 1]); 6]),
            BadArguments,
        ),
        (get("/a"), Ok),
    ];
    client.send(cases.iter().map(|(request, _)| request.clone()));
    for ((_, expected), xid) in cases.iter().zip(1..) {
        let reply = client.receive();
        assert_eq!((reply.xid, reply.error), (xid, *expected));
    }
    server.wait_for_log("and the limit is 1048575. Send smaller batches, or raise jute.maxbuffer");
    server.wait_for_log(
        "and the limit is 16777216. Send smaller batches, or raise largeRequestMaxBytes",
    );
    server.wait_for_log("a request of type 502 cannot be decoded: record ends at byte 6");
    server.wait_for_log("unknown list filter 3 at byte 6");
    server.wait_for_log("its response would exceed the size limit");

    assert!(ask(server.port, "mntr").contains("zk_large_requests_rejected\t2\n"));

    let before = server.status("VmHWM:");
    assert_eq!(client.status((5, vec![0; 128 << 20])), BadArguments);
    assert_ne!(client.stat("/a").czxid, Zxid::ZERO);
    // Linux updates this peak lazily from approximate counters, so it can fall.
    let grown = server.status("VmHWM:").saturating_sub(before);
    assert!(grown < 64 << 10, "the request was buffered");
}

#[test]
fn a_second_oversized_multi_closes_the_connection() {
    let (_scratch, _server, mut client) = start("jute.maxbuffer=4096");
    let entry = || create("/queue-", &[0; 5000], 2);
    for _ in 0..2 {
        assert_eq!(
            client.status(multi(MULTI, [check_stat("/", -1, ANY), entry()])),
            BadArguments
        );
    }
    assert_eq!(client.status(multi(MULTI, [entry()])), BadArguments);
    client.ok(get("/"));
    client.send([multi(MULTI, [entry()])]);
    assert!(client.is_closed());
}

#[test]
fn a_long_replication_queue_is_read_at_once() {
    let (_scratch, _server, mut client) = start("");
    let entry = |n| {
        get(&format!(
            "/clickhouse/tables/{:x>36}/shard-01/replicas/{:y>36}/queue/queue-{n:010}",
            "", ""
        ))
    };
    let request = multi(MULTI_READ, (0..135_000).map(entry));
    assert!(request.1.len() > 16 << 20);
    assert_eq!(
        client.ok(request),
        parts(vec![part(4, NoNode.number(), &[]); 135_000])
    );
}

#[test]
fn only_repeated_data_counts_against_the_standard_response_limit() {
    let (_scratch, _server, mut client) = start("");
    (0..140).for_each(|n| drop(client.ok(create(&format!("/{n}"), &[0; 1_000_000], 0))));
    assert!(
        client
            .ok(multi(MULTI_READ, (0..140).map(|n| get(&format!("/{n}")))))
            .len()
            > 128 << 20
    );
    assert_eq!(
        client.status(multi(MULTI_READ, vec![get("/0"); 140])),
        BadArguments
    );
}

#[test]
fn large_multi_reads_share_one_budget() {
    let (_scratch, server, mut client) = start("largeRequestMaxBytes=8000000");
    let (code, body) = multi(
        MULTI_READ,
        vec![get(&format!("/{}", "x".repeat(100_000))); 60],
    );

    let mut stalled = [(); 2].map(|()| Wire::keeper(server.port, F220));
    for wire in &mut stalled {
        // One of the two is closed meanwhile.
        let _ = std::io::Write::write_all(
            &mut wire.raw.socket,
            &sized([&int(1), &int(code), &body[..]].concat())[..5_000_000],
        );
    }
    server.wait_for_log("its multiRead exceeds largeRequestMaxBytes");

    drop(stalled);
    eventually("both are gone", || {
        ask(server.port, "mntr").contains("zk_num_alive_connections\t2\n")
    });
    (0..3).for_each(|_| drop(client.ok((code, body.clone()))));
}

#[test]
fn a_multi_that_outgrows_its_record_is_explained_in_the_log() {
    let (_scratch, server, mut client) = start("jute.maxbuffer=4096");
    client.ok((
        100,
        [
            int(0),
            sized("digest"),
            sized(format!("{}:secret", "u".repeat(1000))),
        ]
        .concat(),
    ));

    let owned = |n| {
        op(
            1,
            &format!("/{n}"),
            &[sized(""), int(1), int(31), sized("auth"), sized(""), int(0)].concat(),
        )
    };

    assert_eq!(
        client.status(multi(MULTI, (0..20).map(owned))),
        MarshallingError
    );
    server.wait_for_log("once its `auth` ACLs are expanded");
}

#[test]
fn a_request_that_the_leader_cannot_take_is_not_replayed_for_ever() {
    let mut trio = Trio::new("keeper-limits", |id, text, _| {
        if id == 1 {
            text + "jute.maxbuffer=8000000\n"
        } else {
            text
        }
    });

    (2..=3).for_each(|id| trio.start_again(id));
    let (leader, _) = trio.wait_for_leader(2);
    trio.start_again(1);
    trio.wait_for_leader(3);

    let mut client = Wire::plain(trio.port(1));
    client.send([create("/big", &[0; 4_000_000], 0)]);
    assert!(client.is_closed());

    trio.wait_for_log(leader, "use the same jute.maxbuffer");
    assert!(
        trio.log(leader)
            .matches("use the same jute.maxbuffer")
            .count()
            <= 4
    );
}

#[tokio::test]
async fn the_rust_client_gives_the_same_results_with_and_without_the_extensions() {
    for lines in [ON, ""] {
        let (_scratch, server) = single("keeper-client", lines);
        let mut wire = Wire::plain(server.port);
        wire.ok(multi(
            MULTI,
            [
                create("/app", b"", 0),
                create("/keeper", b"", 0),
                create(FLAGS, &F220, 0),
            ],
        ));
        let proxy = Proxy::to(server.port);
        let client = oxkeeper_client::Client::builder()
            .connect_timeout(TIMEOUT)
            .connect(&format!("{}/app", proxy.address()))
            .await
            .unwrap();
        client
            .create_if_not_exists("/p", "first", CreateMode::Persistent)
            .await
            .unwrap();
        client
            .create_if_not_exists("/p", "second", CreateMode::Ephemeral)
            .await
            .unwrap();
        let orphan = client
            .create_if_not_exists("/none/a", "", CreateMode::Persistent)
            .await;
        let sequential = client
            .create_if_not_exists("/s", "", CreateMode::PersistentSequential)
            .await;
        assert_eq!(
            [orphan, sequential].map(|result| result.unwrap_err().code()),
            [Some(NoNode), Some(BadArguments)]
        );
        assert_eq!(proxy.connections(), 1, "a stored node announces nothing");

        proxy.cut();
        proxy.restore();
        retry(|| client.create_if_not_exists("/e", "mine", CreateMode::Ephemeral))
            .await
            .unwrap();
        let parent = wire.stat("/app");
        assert_eq!(
            client.children_filtered("/", ChildFilter::Ephemeral).await,
            Result::Ok((vec!["e".into()], parent))
        );
        let (children, stat) = client
            .children_with_data("/", ChildFilter::Persistent)
            .await
            .unwrap();
        let children: Vec<_> = children
            .iter()
            .map(|child| (&*child.name, &child.data[..], child.stat))
            .collect();
        assert_eq!(
            (children, stat),
            (vec![("p", &b"first"[..], wire.stat("/app/p"))], parent)
        );
        assert!(
            client
                .children_with_data("/none", ChildFilter::All)
                .await
                .unwrap_err()
                .is(NoNode)
        );
        let results = client
            .multi_read()
            .get("/none")
            .children("/p")
            .fetch()
            .await
            .unwrap();
        assert_eq!(
            results,
            [
                oxkeeper_client::ReadAnswer::Error(-101),
                oxkeeper_client::ReadAnswer::Children(vec![])
            ]
        );

        wire.ok(create_as(1, "/app/secret", b"", 2, 0));
        assert!(
            client
                .children_with_data("/", ChildFilter::Ephemeral)
                .await
                .unwrap_err()
                .is(NoAuth)
        );
    }
}
