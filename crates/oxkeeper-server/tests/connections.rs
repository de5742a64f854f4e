//! Connections over real sockets: ordering, back-pressure and protocol violations.

use super::TestServer;
use crate::common::*;
use crate::watched_disk::{Call, WatchedDisk};
use std::io::Write;
use std::net::Shutdown;
use std::path::Path;
use std::sync::{Arc, Mutex};

#[test]
fn pipelined_requests_complete_in_order_and_read_their_own_writes() {
    let server = TestServer::start("");
    let mut client = server.client();

    let mut all = create(1, "/a", b"0", 0);
    for i in 1..=50 {
        all.extend(set(2 * i, "/a", i.to_string().as_bytes()));
        all.extend(get(2 * i + 1, "/a", false));
    }
    client.send(&all);

    assert_eq!(client.receive().xid, 1);
    for i in 1..=50 {
        assert_eq!(client.receive().xid, 2 * i);
        let got = client.receive();
        let value = i.to_string();
        assert_eq!(
            (got.xid, &got.body[4..4 + value.len()]),
            (2 * i + 1, value.as_bytes())
        );
    }
}

#[test]
fn request_sent_byte_by_byte_gets_a_response() {
    let server = TestServer::start("");
    let mut client = server.client();
    client.call(&create(1, "/a", b"x", 0));
    for byte in get(2, "/a", false) {
        client.send(&[byte]);
        std::thread::yield_now();
    }
    assert_eq!(client.receive().error, 0);
}

#[test]
fn many_large_responses_to_one_small_packet_all_arrive() {
    let server = TestServer::start("");
    let mut client = server.client();
    let data = vec![b'x'; 1_000_000];
    assert_eq!(client.call(&create(1, "/big", &data, 0)).error, 0);
    let mut all = Vec::new();
    for xid in 2..66 {
        all.extend(get(xid, "/big", false));
    }
    client.send(&all);
    for xid in 2..66 {
        let reply = client.receive();
        assert_eq!(
            (reply.xid, reply.error, reply.body.len() > data.len()),
            (xid, 0, true)
        );
    }
}

#[test]
fn a_client_that_does_not_read_is_served_again_when_it_does() {
    let server = TestServer::start("");
    let mut slow = server.client();
    let mut other = server.client();
    slow.call(&create(1, "/big", &vec![b'x'; 1_000_000], 0));
    let gets: Vec<u8> = (2..102).flat_map(|xid| get(xid, "/big", false)).collect();
    slow.send(&gets);
    for xid in 1..20 {
        assert_eq!(
            other.call(&get(xid, "/big", false)).error,
            0,
            "other clients are not blocked"
        );
    }
    for xid in 2..102 {
        assert_eq!(slow.receive().xid, xid);
    }
}

#[test]
fn a_client_that_never_reads_its_events_is_closed() {
    // Its session would outlive the test.
    let server = TestServer::start(
        "minSessionTimeout=600000\nmaxSessionTimeout=600000\nmemoryLimitInMb=128",
    );
    let mut slow = server.client();
    let mut other = server.client();
    let path = format!("/{}", "p".repeat(500_000));
    other.call(&create(1, &path, b"", 0));
    let mut add = text(&path);
    add.extend_from_slice(&0i32.to_be_bytes());
    assert_eq!(slow.call(&request(1, 106, &add)).error, 0);
    // More than the sockets and the memory limit hold.
    for xid in 2..302 {
        assert_eq!(other.call(&set(xid, &path, b"")).error, 0);
    }
    server.wait_for_metric("num_alive_connections", "2");
}

#[test]
fn a_client_that_does_not_read_is_closed_when_its_session_expires() {
    let server = TestServer::start("minSessionTimeout=1000\nnio.sessionlessCnxnTimeout=5000");
    let mut writer = server.client();
    writer.call(&create(1, "/big", &vec![b'x'; 1_000_000], 0));
    let mut slow = Client::resume(server.socket(), 1000, 0, &[0; 16]);
    let gets: Vec<u8> = (2..202).flat_map(|xid| get(xid, "/big", false)).collect();
    slow.send(&gets);
    eventually("the slow one is gone", || {
        writer.call(&request(-2, PING, b""));
        server.metric("num_alive_connections") == "2"
    });
}

#[test]
fn an_event_arrives_before_the_new_data_is_read() {
    let server = TestServer::start("");
    let mut reader = server.client();
    let mut writer = server.client();
    writer.call(&create(1, "/w", b"00000000", 0));

    let mut version = -1;
    let stop = std::sync::atomic::AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for xid in 2.. {
                if stop.load(std::sync::atomic::Ordering::Relaxed) {
                    break;
                }
                assert_eq!(writer.call(&set(xid, "/w", b"11111111")).error, 0);
            }
        });

        let mut event_due = false;
        for xid in 1..2000 {
            reader.send(&get(xid, "/w", true));
            loop {
                let reply = reader.receive();
                if reply.xid == -1 {
                    assert!(event_due, "an event without a watch");
                    event_due = false;
                    continue;
                }

                // The stat follows the data: czxid, mzxid, ctime, mtime, version.
                let seen = i32::from_be_bytes(reply.body[12 + 32..12 + 36].try_into().unwrap());
                assert!(
                    seen == version || !event_due,
                    "version {seen} after {version} came before its event"
                );
                version = seen;
                event_due = true;
                break;
            }
        }

        stop.store(true, std::sync::atomic::Ordering::Relaxed);
    });
}

#[test]
fn bad_lengths_close_only_their_own_connection() {
    let server = TestServer::start("");
    let mut good = server.client();

    for length in [-1i32, -2, i32::MIN, 1_048_576, i32::MAX] {
        let mut fresh = server.socket();
        fresh.write_all(&length.to_be_bytes()).unwrap();
        assert!(is_closed(&mut fresh), "{length} on a fresh connection");
        let mut established = server.client();
        established.send(&length.to_be_bytes());
        assert!(
            is_closed(&mut established.socket),
            "{length} after the handshake"
        );
    }

    for length in 0..8usize {
        let mut established = server.client();
        established.send(&frame(&vec![0; length]));
        assert!(
            is_closed(&mut established.socket),
            "a request of {length} bytes"
        );
    }

    assert_eq!(good.call(&request(1, PING, b"")).error, 0);
}

#[test]
fn invalid_handshake_closes_the_connection() {
    let server = TestServer::start("");
    for body in [&b""[..], b"GET / HTTP/1.1\r\n", &[0x11; 43]] {
        let mut socket = server.socket();
        socket.write_all(&frame(body)).unwrap();
        assert!(is_closed(&mut socket), "{body:?}");
    }
    let mut socket = server.socket();
    socket.write_all(b"GET / HTTP/1.1\r\n\r\n").unwrap();
    assert!(
        is_closed(&mut socket),
        "text is read as a length that is too large"
    );
    let mut socket = server.socket();
    socket.write_all(&[0xff, 0xf4, 0xff, 0xfd, 6]).unwrap();
    assert!(is_closed(&mut socket), "telnet");
}

#[test]
fn largest_frame_is_accepted() {
    let server = TestServer::start("");
    let mut client = server.client();
    let overhead = create(1, "/full", b"", 0).len() - 4;
    let reply = client.call(&create(1, "/full", &vec![1; 1_048_575 - overhead], 0));
    assert_eq!(reply.error, 0);
}

#[test]
fn unknown_operations_are_refused_and_close() {
    let server = TestServer::start("");
    for op in [999, 10, 13, 20, -10, 0, -1] {
        let mut client = server.client();
        let reply = client.call(&request(7, op, b""));
        assert_eq!(
            (reply.xid, reply.zxid, reply.error, reply.body.len()),
            (7, -1, -6, 0),
            "{op}"
        );
        assert!(is_closed(&mut client.socket), "{op}");
    }
}

#[test]
fn malformed_body_gets_an_error_and_keeps_the_connection() {
    let server = TestServer::start("");
    let mut client = server.client();
    for (xid, op) in [(1, 4), (2, 1), (3, 5), (4, 14)] {
        let reply = client.call(&request(xid, op, &[0, 0, 0, 9, b'/']));
        assert_eq!((reply.xid, reply.error), (xid, -5), "op {op}");
    }
    assert_eq!(client.call(&request(5, PING, b"")).error, 0);
}

#[test]
fn a_connection_without_a_handshake_is_closed_in_time() {
    // `None` if the machine was so busy that another connection missed the limit too.
    let attempt = || {
        let server = TestServer::start("nio.sessionlessCnxnTimeout=300");
        let handshake = connect_request(10_000, 0, &[0; 16]);
        let mut silent = server.socket();
        let mut half = server.socket();
        half.write_all(&handshake[..20]).ok()?;
        let mut good = Client::try_resume(server.socket(), 10_000, 0, &[0; 16]).ok()?;
        assert!(is_closed(&mut silent));
        assert!(is_closed(&mut half));
        assert_eq!(good.call(&request(1, PING, b"")).error, 0);

        let mut query = server.socket();
        query.write_all(b"mntr").ok()?;
        let mntr = std::io::read_to_string(query).ok()?;
        let expired = oxkeeper_launcher::metric(&mntr, "sessionless_connections_expired")?;
        assert_eq!(expired, "2");
        Some(())
    };
    eventually("the other connections are in time", || attempt().is_some());
}

#[test]
fn a_client_that_shuts_down_its_side_is_closed() {
    let server = TestServer::start("");
    for _ in 0..50 {
        let mut client = server.client();
        client.send(&request(1, PING, b""));
        client.socket.shutdown(Shutdown::Write).unwrap();
    }
    server.wait_for_metric("num_alive_connections", "1");
}

#[test]
fn close_session_responds_before_disconnecting() {
    let server = TestServer::start("");
    let mut client = server.client();
    let mut other = server.client();
    client.call(&create(1, "/e", b"", 1));
    let reply = client.call(&request(2, CLOSE, b""));
    assert_eq!((reply.xid, reply.error), (2, 0));
    assert_eq!(
        other.call(&get(1, "/e", false)).error,
        -101,
        "its ephemerals are gone by then"
    );
    assert!(is_closed(&mut client.socket));
}

#[test]
fn a_session_moves_to_its_newest_connection() {
    let server = TestServer::start("");
    let mut first = server.client();
    first.call(&create(1, "/e", b"", 1));
    let mut second = Client::resume(
        server.socket(),
        10_000,
        first.session,
        &first.password.clone(),
    );
    assert_eq!(second.session, first.session);
    assert!(is_closed(&mut first.socket));
    assert_eq!(second.call(&get(1, "/e", false)).error, 0);
}

#[test]
fn wrong_password_gets_an_empty_session_and_closes() {
    let server = TestServer::start("");
    let first = server.client();
    let mut refused = Client::resume(server.socket(), 10_000, first.session, &[9; 16]);
    assert_eq!(
        (
            refused.session,
            refused.timeout,
            refused.password.as_slice()
        ),
        (0, 0, &[0; 16][..])
    );
    assert!(is_closed(&mut refused.socket));
}

#[test]
fn client_ahead_of_the_server_is_closed_without_a_response() {
    let server = TestServer::start("");
    let mut ahead = connect_request(10_000, 0, &[0; 16]);
    // lastZxidSeen follows the length and the protocol version.
    ahead[8..16].copy_from_slice(&0x1_0000_0000i64.to_be_bytes());
    let mut socket = server.socket();
    socket.write_all(&ahead).unwrap();
    assert!(is_closed(&mut socket));
}

#[test]
fn failed_authentication_responds_without_a_zxid_and_closes() {
    let server = TestServer::start("");
    let mut client = server.client();
    let auth = [&0i32.to_be_bytes()[..], &text("unheard-of"), &frame(b"x")].concat();
    let reply = client.call(&request(-4, 100, &auth));
    assert_eq!((reply.xid, reply.zxid, reply.error), (-4, 0, -115));
    assert!(is_closed(&mut client.socket));
}

#[test]
fn session_id_starts_with_the_server_id() {
    let server = TestServer::start("");
    assert_eq!(
        server.client().session >> 56,
        1,
        "a standalone server is number 1"
    );
}

#[test]
fn trailing_bytes_in_a_request_are_ignored() {
    let server = TestServer::start("");
    let mut client = server.client();
    for request in [
        create(1, "/a", b"x", 0),
        get(1, "/a", false),
        set(1, "/a", b"y"),
    ] {
        let longer = [&request[4..], b"what a later release may add"].concat();
        assert_eq!(client.call(&frame(&longer)).error, 0);
    }
}

#[test]
fn a_first_frame_is_read_as_a_handshake_whatever_it_is() {
    let server = TestServer::start("");
    let mut socket = server.socket();

    // The server reads xid -8 and op 0 as the protocol version and the start of lastZxidSeen.
    let body = [
        &[0; 4][..],
        &10_000i32.to_be_bytes(),
        &[0; 8],
        &frame(&[0; 16]),
        b"surplus",
    ]
    .concat();
    socket.write_all(&request(-8, 0, &body)).unwrap();

    let response = read_frame(&mut socket).unwrap();
    assert_eq!(
        i32::from_be_bytes(response[4..8].try_into().unwrap()),
        10_000
    );
    assert_ne!(
        i64::from_be_bytes(response[8..16].try_into().unwrap()),
        0,
        "a session"
    );
}

#[test]
fn request_uses_the_identities_held_on_arrival() {
    let server = TestServer::start("");
    let mut client = server.client();
    let auth = [
        &0i32.to_be_bytes()[..],
        &text("digest"),
        &frame(b"ann:secret"),
    ]
    .concat();

    let mut other = server.client();
    assert_eq!(other.call(&request(-4, 100, &auth)).error, 0);
    let acl = [
        &1i32.to_be_bytes()[..],
        &31i32.to_be_bytes(),
        &text("auth"),
        &text(""),
    ]
    .concat();
    let body = [&text("/a")[..], &frame(b""), &acl, &0i32.to_be_bytes()].concat();
    assert_eq!(other.call(&request(1, 1, &body)).error, 0);

    // Pipelined, so the first write is in flight when the identity arrives.
    let all = [
        set(1, "/a", b"x"),
        request(-4, 100, &auth),
        set(2, "/a", b"y"),
    ]
    .concat();
    client.send(&all);

    let mut errors: Vec<(i32, i32)> = (0..3)
        .map(|_| client.receive())
        .map(|r| (r.xid, r.error))
        .collect();
    errors.sort();
    assert_eq!(errors, [(-4, 0), (1, -102), (2, 0)]);
}

#[test]
fn a_silent_session_expires() {
    let server = TestServer::start("minSessionTimeout=1000");
    eventually("a session creates its node before it expires", || {
        let mut socket = Client::resume(server.socket(), 1000, 0, &[0; 16]).socket;
        let sent = socket.write_all(&create(1, "/e", b"", 1));
        let has_response = sent.is_ok() && read_frame(&mut socket).is_ok();
        assert!(is_closed(&mut socket));
        has_response
    });
    let mut other = server.client();
    assert_eq!(other.call(&get(1, "/e", false)).error, -101);
}

#[test]
fn connections_of_one_address_are_limited() {
    let server = TestServer::start("maxClientCnxns=2");
    let first = server.client();
    let _second = server.client();
    let mut third = server.socket();
    assert!(is_closed(&mut third));
    drop(first);
    eventually("its connection slot is free", || {
        let mut socket = server.socket();
        let sent = socket.write_all(&connect_request(10_000, 0, &[0; 16]));
        sent.is_ok() && !is_closed(&mut socket)
    });
}

#[test]
fn large_requests_share_a_budget() {
    let server = TestServer::start("largeRequestThreshold=1000\nlargeRequestMaxBytes=5000");
    let mut client = server.client();
    for xid in 1..20 {
        let reply = client.call(&create(xid, &format!("/{xid}"), &vec![1; 2000], 0));
        assert_eq!(reply.error, 0, "one at a time fits");
    }
    client.send(&create(20, "/20", &vec![1; 6000], 0));
    assert!(is_closed(&mut client.socket));
    assert_eq!(server.metric("large_requests_rejected"), "1");
}

#[test]
fn too_many_handshakes_at_once_are_refused() {
    let server =
        TestServer::start("connection_throttle_tokens=2\nconnection_throttle_fill_time=1000000");
    let _first = server.client();
    let _second = server.client();
    let mut third = server.socket();
    third
        .write_all(&connect_request(10_000, 0, &[0; 16]))
        .unwrap();
    assert!(is_closed(&mut third));
    assert_eq!(server.metric("connection_rejected"), "1");
}

#[test]
fn requests_beyond_the_outstanding_limit_complete() {
    let server = TestServer::start("globalOutstandingLimit=5");
    let mut clients: Vec<Client> = (0..4).map(|_| server.client()).collect();
    clients[0].call(&create(1, "/a", b"", 0));
    for client in &mut clients {
        let all: Vec<u8> = (2..102).flat_map(|xid| set(xid, "/a", b"x")).collect();
        client.send(&all);
    }
    for client in &mut clients {
        for xid in 2..102 {
            let reply = client.receive();
            assert_eq!((reply.xid, reply.error), (xid, 0));
        }
    }
}

#[test]
fn acknowledged_writes_survive_a_restart() {
    let server = TestServer::start("");
    let mut client = server.client();
    client.call(&create(1, "/kept", b"value", 0));
    let disk = server.stop();
    let server = TestServer::start_on(disk, "");
    let mut client = server.client();
    let reply = client.call(&get(1, "/kept", false));
    assert_eq!((reply.error, &reply.body[4..9]), (0, &b"value"[..]));
}

#[test]
fn snapshots_are_written_while_requests_go_on() {
    let server = TestServer::start("snapCount=100");
    let mut client = server.client();

    for xid in 1..500 {
        assert_eq!(
            client
                .call(&create(xid, &format!("/n{xid}"), b"x", 0))
                .error,
            0
        );
    }
    eventually("a snapshot is written", || {
        server.metric("cnt_snapshottime") != "0"
    });

    let disk = server.stop();
    let files = disk.list(Path::new("/data/version-2")).unwrap();
    assert!(
        files
            .iter()
            .filter(|file| file.name.starts_with("log."))
            .count()
            > 1,
        "the log rolls with each: {files:?}"
    );

    let server = TestServer::start_on(disk, "");
    assert_eq!(server.metric("znode_count"), "504");
}

#[test]
fn ipv4_clients_keep_their_ipv4_address() {
    let server = TestServer::start("clientPortAddress=0.0.0.0");
    let mut client = server.client();
    let cons = server.query("cons");
    assert!(
        cons.lines().next().unwrap().starts_with(" /127.0.0.1:"),
        "{cons}"
    );
    // An ACL for this address only lets this address in.
    let mut b = text("/mine");
    b.extend(frame(b""));
    b.extend_from_slice(&1i32.to_be_bytes());
    b.extend_from_slice(&31i32.to_be_bytes());
    b.extend(text("ip"));
    b.extend(text("127.0.0.1"));
    b.extend_from_slice(&0i32.to_be_bytes());
    assert_eq!(client.call(&request(1, 1, &b)).error, 0);
    assert_eq!(client.call(&get(2, "/mine", false)).error, 0);
}

/// Nothing is synced before three transactions wait for it; handshakes count, and are not
/// throttled.
const THREE_AT_A_TIME: &str = "flushDelay=600000\n\
                               maxWriteQueuePollTime=600000\n\
                               maxBatchSize=3\n\
                               minSessionTimeout=1000\n\
                               maxSessionTimeout=600000\n";

fn is_silent(client: &mut Client) -> bool {
    client
        .socket
        .set_read_timeout(Some(std::time::Duration::from_millis(50)))
        .unwrap();
    let silent = client.socket.peek(&mut [0]).is_err();
    client.socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    silent
}

/// Opens one session per timeout concurrently, so that the handshakes share a batch.
fn join(server: &TestServer, timeouts: &[i32]) -> Vec<Client> {
    std::thread::scope(|scope| {
        let open = |timeout: i32| move || Client::resume(server.socket(), timeout, 0, &[0; 16]);
        let threads: Vec<_> = timeouts
            .iter()
            .map(|timeout| scope.spawn(open(*timeout)))
            .collect();
        threads
            .into_iter()
            .map(|thread| thread.join().unwrap())
            .collect()
    })
}

const FOR_EVER: i32 = 600_000;

#[test]
fn a_batch_waits_for_its_size_or_its_delay() {
    let server = TestServer::start(THREE_AT_A_TIME);
    let mut clients = join(&server, &[FOR_EVER; 3]);
    clients[0].send(&create(1, "/a", b"", 0));
    clients[1].send(&create(1, "/b", b"", 0));
    assert!(
        is_silent(&mut clients[0]) && is_silent(&mut clients[1]),
        "two do not make a batch"
    );
    clients[2].send(&create(1, "/c", b"", 0));
    for client in &mut clients {
        assert_eq!(client.receive().error, 0);
    }
}

#[test]
fn a_deep_pipeline_leaves_part_of_the_outstanding_limit_to_another_writer() {
    let stall = Arc::new(Mutex::new(()));
    let shared = stall.clone();
    let disk = Arc::new(WatchedDisk::new(move |call| {
        if call == Call::Sync {
            drop(shared.lock());
        }
    }));
    let lines = format!("globalOutstandingLimit=17\nmaxSessionTimeout={FOR_EVER}");
    let server = TestServer::start_on(disk, &lines);
    let mut clients = join(&server, &[FOR_EVER; 2]);
    let await_outstanding = |count: &str| {
        oxkeeper_launcher::eventually(&format!("{count} outstanding requests"), || {
            server.metric("outstanding_requests") == count
        });
    };

    let stalled = stall.lock().unwrap();
    clients[0].send(&set(1, "/", b""));
    await_outstanding("1");
    clients[1].send(&Vec::from_iter((1..=20).flat_map(|xid| set(xid, "/", b""))));
    await_outstanding("17");

    clients[0].send(&set(2, "/", b""));
    await_outstanding("18");

    drop(stalled);
    for xid in 1..=2 {
        let reply = clients[0].receive();
        assert_eq!((reply.xid, reply.error), (xid, 0));
    }
}

#[test]
fn two_pipelines_fill_a_batch_as_large_as_the_outstanding_limit() {
    let batches = THREE_AT_A_TIME.replace("maxBatchSize=3", "maxBatchSize=40");
    let server = TestServer::start(&format!("{batches}globalOutstandingLimit=40"));
    let mut clients = join(&server, &[FOR_EVER; 40]);
    let writes = |count| Vec::from_iter((1..=count).flat_map(|xid| set(xid, "/", b"")));

    clients[0].send(&writes(3));
    server.wait_for_metric("outstanding_requests", "3");
    clients[1].send(&writes(37));
    assert_eq!(clients[1].receive().error, 0);
}

/// The first client has a request in flight, and the throttle holds back the second client's.
fn with_a_waiting_request(lines: &str, timeout: i32) -> (TestServer, Vec<Client>) {
    with_waiting(lines, timeout, &create(1, "/b", b"", 0))
}

fn with_waiting(lines: &str, timeout: i32, waiting: &[u8]) -> (TestServer, Vec<Client>) {
    let lines = format!(
        "{THREE_AT_A_TIME}request_throttle_max_requests=1\nrequest_throttle_stall_time=5\n{lines}"
    );
    let server = TestServer::start(&lines);
    let mut clients = join(&server, &[FOR_EVER, timeout, FOR_EVER]);
    // They come back in the order of their threads.
    assert_eq!(
        (clients[0].timeout, clients[1].timeout),
        (FOR_EVER, timeout)
    );

    clients[0].send(&create(1, "/a", b"", 0));
    server.wait_for_metric("outstanding_requests", "1");

    clients[1].send(waiting);
    eventually("the second request waits", || {
        server.metric("request_throttle_wait_count") != "0"
    });

    (server, clients)
}

#[test]
fn a_waiting_request_is_served_when_the_load_falls() {
    let (server, mut clients) = with_a_waiting_request("", FOR_EVER);
    assert!(is_silent(&mut clients[1]));
    // Two handshakes fill the batch.
    let _more = join(&server, &[FOR_EVER; 2]);
    assert_eq!(clients[0].receive().error, 0);
    server.wait_for_metric("outstanding_requests", "1");
    let _more = join(&server, &[FOR_EVER; 2]);
    assert_eq!(clients[1].receive().error, 0);
}

#[test]
fn throttled_request_is_never_proposed() {
    let (server, mut clients) = with_a_waiting_request("throttled_op_wait_time=50", FOR_EVER);
    let reply = clients[1].receive();
    assert_eq!((reply.xid, reply.error), (1, -127));
    assert_eq!(server.metric("throttled_ops"), "1");
    let _more = join(&server, &[FOR_EVER; 2]);
    assert_eq!(clients[0].receive().error, 0);
    assert_eq!(clients[0].call(&get(2, "/b", false)).error, -101);
}

#[test]
fn a_waiting_request_of_a_client_that_has_gone_is_dropped() {
    let (server, mut clients) = with_a_waiting_request("", FOR_EVER);
    clients[1].socket.shutdown(Shutdown::Both).unwrap();
    server.wait_for_metric("stale_requests_dropped", "1");
    let _more = join(&server, &[FOR_EVER; 2]);
    assert_eq!(clients[0].receive().error, 0);
    assert_eq!(clients[0].call(&get(2, "/b", false)).error, -101);
}

#[test]
fn close_session_is_never_stale_or_throttled() {
    let (server, mut clients) = with_waiting(
        "throttled_op_wait_time=50",
        FOR_EVER,
        &request(1, CLOSE, b""),
    );
    clients[1].socket.shutdown(Shutdown::Both).unwrap();

    let _more = join(&server, &[FOR_EVER; 2]);
    assert_eq!(clients[0].receive().error, 0);
    // Five handshakes, a create and the closeSession.
    server.wait_for_metric("sync_processor_request_queued", "7");

    let _more = join(&server, &[FOR_EVER; 2]);
    server.wait_for_metric("global_sessions", "6");
    assert_eq!(
        (
            server.metric("stale_requests_dropped"),
            server.metric("throttled_ops")
        ),
        ("0".into(), "0".into())
    );
}

#[test]
fn stale_request_runs_when_dropping_is_disabled() {
    for (lines, stale) in [
        ("request_throttle_drop_stale=false", "1"),
        ("request_stale_connection_check=false", "0"),
    ] {
        let (server, mut clients) = with_a_waiting_request(lines, FOR_EVER);
        clients[1].socket.shutdown(Shutdown::Both).unwrap();

        let _more = join(&server, &[FOR_EVER; 2]);
        assert_eq!(clients[0].receive().error, 0);
        let counts = || {
            (
                server.metric("stale_requests"),
                server.metric("sync_processor_request_queued"),
            )
        };
        // Five handshakes and both creates.
        eventually("the request is in flight", || {
            counts() == (stale.to_string(), "7".to_string())
        });

        let _more = join(&server, &[FOR_EVER; 2]);
        eventually("it is done", || {
            clients[0].call(&get(2, "/b", false)).error == 0
        });
        assert_eq!(
            (
                server.metric("stale_requests_dropped"),
                server.metric("stale_replies")
            ),
            ("0".into(), stale.into())
        );
    }
}

#[test]
fn latency_check_drops_requests_older_than_the_session_timeout() {
    let (server, mut clients) = with_a_waiting_request("request_stale_latency_check=true", 1000);
    assert!(is_closed(&mut clients[1].socket));
    assert_eq!(server.metric("stale_requests_dropped"), "1");
}

#[test]
fn enforced_authentication_rejects_anonymous_clients() {
    for lines in [
        "enforce.auth.enabled=true\nenforce.auth.schemes=digest",
        "sessionRequireClientSASLAuth=true\n\
         authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
    ] {
        let server = TestServer::start(lines);
        let mut client = server.client();
        let reply = client.call(&get(1, "/", false));
        assert_eq!((reply.xid, reply.error), (1, -124), "{lines}");
        assert!(is_closed(&mut client.socket));

        let mut client = server.client();
        let mut auth = 0i32.to_be_bytes().to_vec();
        auth.extend(text("digest"));
        auth.extend(text("u:p"));
        assert_eq!(client.call(&request(-4, 100, &auth)).error, 0);
        let expected = if lines.contains("SASL") { -124 } else { 0 };
        assert_eq!(client.call(&get(1, "/", false)).error, expected, "{lines}");
    }
}

#[test]
fn only_a_null_or_malformed_sasl_token_closes_the_connection() {
    for demanded in [
        "",
        "sessionRequireClientSASLAuth=true\nauthProvider.1=SASLAuthenticationProvider",
    ] {
        let server = TestServer::start(demanded);
        let mut client = server.client();
        for token in [&b""[..], b"token"] {
            let reply = client.call(&request(1, SASL, &frame(token)));
            assert_eq!(
                (reply.error, reply.zxid, reply.body),
                (0, 0, vec![0xff; 4]),
                "a null token comes back"
            );
        }

        for body in [
            &[0xff; 4][..],
            b"",
            &[0, 0],
            &[0xff, 0xff, 0xff, 0xfe],
            &[0, 0, 0, 9, 1],
        ] {
            let mut client = server.client();
            client.send(&request(1, SASL, body));
            assert!(is_closed(&mut client.socket), "{body:?}");
        }
    }
}
