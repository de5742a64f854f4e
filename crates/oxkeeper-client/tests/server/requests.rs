//! The async client against a real server: request order, chroot views, watches and streams, also
//! across outages.

use crate::common::*;
use oxkeeper_client::{
    Acl, Client, ClientError, Connecting, Connection, CreateMode, ErrorCode, Event, EventType, Id,
    NodeOptions, Perms, ReadAnswer, SessionState, Tcp, Transport, WatchEvent, WatchKind, Watched,
    call,
};
use std::io::Write;
use std::net::TcpListener;
use std::time::{Duration, Instant};

async fn event(stream: &mut oxkeeper_client::WatchStream) -> (EventType, String) {
    match soon("event", stream.next()).await {
        Some(Watched::Event(event)) => (event.kind, event.path),
        other => panic!("expected an event, got {other:?}"),
    }
}

#[tokio::test]
async fn requests_are_queued_when_called() {
    let server = start("");
    let client = direct(&server).await;
    create(&client, "/a", "").await;

    let sets: Vec<_> = (0..100)
        .map(|i| client.set("/a", i.to_string(), -1))
        .collect();
    let mut versions = Vec::new();
    for set in sets.into_iter().rev() {
        versions.push(set.await.unwrap().version);
    }
    assert_eq!(versions, (1..=100).rev().collect::<Vec<_>>());

    // A request is sent even if its future is never polled.
    drop(client.set("/a", "unpolled", -1));
    assert_eq!(client.get("/a").await.unwrap().0, b"unpolled");

    client.close().await.unwrap();
    assert_eq!(client.get("/a").await.unwrap_err(), ClientError::Closed);
    assert_eq!(client.current_state(), SessionState::Closed);
}

/// A transport that buffers output until it is full or flushed, as TLS does.
struct KeepsBack;

impl Transport for KeepsBack {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> Connecting<'a> {
        Box::pin(async move {
            let plain = Tcp.connect(host, port).await?;
            Ok(Box::new(tokio::io::BufStream::new(plain)) as Box<dyn Connection>)
        })
    }
}

#[tokio::test]
async fn a_buffering_transport_is_flushed() {
    let server = start("");
    let builder = Client::builder()
        .connect_timeout(TIMEOUT)
        .transport(KeepsBack);
    let client = soon("session", builder.connect(&server.connect_string()))
        .await
        .unwrap();
    let data = vec![b'x'; 100_000];
    soon(
        "creation",
        client.create("/a", &data, CreateMode::Persistent),
    )
    .await
    .unwrap();
    client.close().await.unwrap();
}

#[tokio::test]
async fn views_have_their_own_root_on_the_same_session() {
    let server = start("");
    let root = direct(&server).await;
    create(&root, "/app", "").await;
    create(&root, "/apple", "").await;
    let app = root.at("/app").unwrap();
    let mut below = app.watch("/").recursive().await.unwrap();

    let (path, stat) = app
        .create("/member-", "x", CreateMode::EphemeralSequential)
        .await
        .unwrap();
    assert_eq!(
        (path.as_str(), stat.ephemeral_owner),
        ("/member-0000000000", root.session().0)
    );
    assert_eq!(
        event(&mut below).await,
        (EventType::NodeCreated, path.clone())
    );
    assert_eq!(
        root.children("/app").await.unwrap().0,
        ["member-0000000000"]
    );

    root.create("/apps", "", CreateMode::Ephemeral)
        .await
        .unwrap();
    assert_eq!(app.ephemerals("/").await.unwrap(), [path.as_str()]);
    assert_eq!(app.at("/x").unwrap().chroot(), "/app/x");

    let done = app
        .transaction()
        .set("/", "here", -1)
        .delete(&path, -1)
        .commit()
        .await
        .unwrap();
    assert_eq!(done.len(), 2);
    assert_eq!(root.get("/app").await.unwrap().0, b"here");

    root.close().await.unwrap();
    assert_eq!(app.get("/").await.unwrap_err(), ClientError::Closed);
}

#[tokio::test]
async fn transactions_and_reads_of_several_nodes() {
    let server = start("");
    let client = direct(&server).await;
    create(&client, "/a", "1").await;

    let refused = client
        .transaction()
        .create("/b", "", CreateMode::Persistent)
        .check("/a", 7)
        .set("/a", "2", -1);
    let error = refused.commit().await.unwrap_err();
    assert!(
        matches!(&error, ClientError::Refused { at: 1, path, .. } if path == "/a"),
        "{error}"
    );
    assert!(error.is(ErrorCode::BadVersion) && !error.may_have_happened());
    assert_eq!(client.exists("/b").await.unwrap(), None);

    let results = client
        .multi_read()
        .get("/a")
        .children("/")
        .get("/b")
        .fetch()
        .await
        .unwrap();
    assert!(
        matches!(&results[0], ReadAnswer::Data(data, _) if data == b"1"),
        "{results:?}"
    );
    assert!(
        matches!(&results[1], ReadAnswer::Children(names) if names.contains(&"a".into())),
        "{results:?}"
    );
    assert_eq!(results[2], ReadAnswer::Error(ErrorCode::NoNode.number()));

    // The node options are passed on.
    let options =
        NodeOptions::from(CreateMode::Persistent).acl(vec![Acl::new(Perms::READ, Id::anyone())]);
    client
        .transaction()
        .create("/c", "", options.clone())
        .commit()
        .await
        .unwrap();
    assert_eq!(client.get_acl("/c").await.unwrap().0, options.acl);
}

#[tokio::test]
async fn streams_deliver_their_events_and_the_last_removes_the_watch() {
    let server = start("");
    let client = direct(&server).await;
    let mut node = client.watch("/a").await.unwrap();
    let mut twin = client.watch("/a").children().await.unwrap();
    let mut all = client.watch("/").recursive().await.unwrap();
    let (found, once) = client.exists_and_watch("/a/b").await.unwrap();
    assert_eq!(found, None);

    create(&client, "/a", "").await;
    create(&client, "/a/b", "").await;
    client.set("/a", "1", -1).await.unwrap();
    use EventType::{NodeChildrenChanged, NodeCreated, NodeDataChanged};
    let a = || "/a".to_string();

    for expected in [(NodeCreated, a()), (NodeDataChanged, a())] {
        assert_eq!(event(&mut node).await, expected);
    }
    for expected in [
        (NodeCreated, a()),
        (NodeChildrenChanged, a()),
        (NodeDataChanged, a()),
    ] {
        assert_eq!(event(&mut twin).await, expected);
    }
    for expected in [
        (NodeCreated, a()),
        (NodeCreated, "/a/b".into()),
        (NodeDataChanged, a()),
    ] {
        assert_eq!(event(&mut all).await, expected);
    }
    assert_eq!(soon("event", once).await.unwrap().kind, NodeCreated);

    let watches = || ask(port(&server), "wchs");
    drop(node);
    drop(all);
    client.sync("/").await.unwrap();
    assert!(
        watches().contains("1 paths"),
        "the twin's watch stays: {}",
        watches()
    );

    drop(twin);
    client.sync("/").await.unwrap();
    assert!(watches().contains("Total watches:0"), "{}", watches());
}

#[tokio::test]
async fn a_stream_reports_a_gap_only_if_events_may_be_missing() {
    let server = start("");
    let proxy = Proxy::to(port(&server));
    let client = connect(&proxy.address()).await;
    let other = direct(&server).await;
    create(&other, "/a", "").await;
    let mut changes = client.watch("/").recursive().await.unwrap();
    client.sync("/").await.unwrap();

    // No change during the outage, so no gap.
    proxy.cut();
    let mut states = client.state();
    until(&mut states, SessionState::Disconnected).await;
    proxy.restore();
    // Waits until the watches are restored, because an earlier change would cause a gap.
    soon("connection", client.sync("/")).await.unwrap();
    other.set("/a", "1", -1).await.unwrap();
    assert_eq!(
        event(&mut changes).await,
        (EventType::NodeDataChanged, "/a".into())
    );

    // One change during the outage.
    proxy.cut();
    until(&mut states, SessionState::Disconnected).await;
    other.set("/a", "2", -1).await.unwrap();
    proxy.restore();
    assert_eq!(soon("gap", changes.next()).await, Some(Watched::Gap));

    other.set("/a", "3", -1).await.unwrap();
    assert_eq!(
        event(&mut changes).await,
        (EventType::NodeDataChanged, "/a".into())
    );
    assert!(client.lives_until().unwrap() > Instant::now());
}

/// Reads events until the expected one or a gap arrives.
async fn event_or_gap(stream: &mut oxkeeper_client::WatchStream, kind: EventType, path: &str) {
    loop {
        match soon(&format!("{kind:?} {path}"), stream.next()).await {
            Some(Watched::Event(event)) if (event.kind, event.path.as_str()) == (kind, path) => {
                return;
            }
            Some(Watched::Event(_)) => {}
            Some(Watched::Gap) => return,
            None => panic!("the stream ended before {kind:?} {path}"),
        }
    }
}

#[tokio::test]
async fn streams_without_persistent_watches_report_every_gap() {
    let server = start("");
    let proxy = Proxy::to_older(port(&server));
    let client = connect(&proxy.address()).await;
    let other = direct(&server).await;
    create(&other, "/r", "").await;
    create(&other, "/r/x", "").await;
    let mut node = client.watch("/n").await.unwrap();
    let mut list = client.watch("/r").children().await.unwrap();
    let mut all = client.watch("/r").recursive().await.unwrap();
    use EventType::{NodeChildrenChanged, NodeCreated, NodeDataChanged, NodeDeleted};

    other.set("/r/x", "1", -1).await.unwrap();
    assert_eq!(event(&mut all).await, (NodeDataChanged, "/r/x".into()));
    create(&other, "/r/y", "").await;
    assert_eq!(event(&mut list).await, (NodeChildrenChanged, "/r".into()));
    assert_eq!(event(&mut all).await, (NodeCreated, "/r/y".into()));

    create(&other, "/r/y/z", "").await;
    event_or_gap(&mut all, NodeCreated, "/r/y/z").await;
    other.set("/r/y/z", "1", -1).await.unwrap();
    event_or_gap(&mut all, NodeDataChanged, "/r/y/z").await;
    other.delete("/r/y/z", -1).await.unwrap();
    event_or_gap(&mut all, NodeDeleted, "/r/y/z").await;

    create(&other, "/n", "").await;
    assert_eq!(event(&mut node).await, (NodeCreated, "/n".into()));

    // Two changes during the outage: one event, and a gap for the other.
    proxy.cut();
    let mut states = client.state();
    until(&mut states, SessionState::Disconnected).await;
    for data in ["1", "2"] {
        other.set("/n", data, -1).await.unwrap();
    }
    proxy.restore();
    assert_eq!(event(&mut node).await, (NodeDataChanged, "/n".into()));
    assert_eq!(soon("gap", node.next()).await, Some(Watched::Gap));

    // Dropping the last stream and clone closes the session.
    client
        .create("/mine", "", CreateMode::Ephemeral)
        .await
        .unwrap();
    let (_, gone) = other.exists_and_watch("/mine").await.unwrap();
    drop((node, list, all, states, client));
    assert_eq!(soon("end", gone).await.unwrap().kind, NodeDeleted);
}

#[tokio::test]
async fn the_end_of_a_session_is_a_state_an_error_and_the_end_of_streams() {
    let server = start("tickTime=200");
    let proxy = Proxy::to(port(&server));
    let client = short_lived(&proxy.address()).await;

    client
        .create("/e", "", CreateMode::Ephemeral)
        .await
        .unwrap();
    let mut changes = client.watch("/e").await.unwrap();
    let (_, once) = client.get_and_watch("/e").await.unwrap();
    let mut states = client.state();
    let other = direct(&server).await;
    let (_, gone) = other.exists_and_watch("/e").await.unwrap();

    proxy.cut();
    let lived_until = client.lives_until().unwrap();
    assert_eq!(
        soon("event", gone).await.unwrap().kind,
        EventType::NodeDeleted
    );
    assert!(
        lived_until <= Instant::now(),
        "the client must know of the end before others do"
    );

    proxy.restore();
    let mut seen = Vec::new();
    while let Some(state) = soon("state", states.next()).await {
        seen.push(state);
    }
    assert_eq!(seen.first(), Some(&SessionState::Connected));
    assert_eq!(seen.last(), Some(&SessionState::Expired));

    let expired = ClientError::SessionExpired {
        session: client.session(),
    };
    assert_eq!(soon("end", once).await.unwrap_err(), expired);
    assert_eq!(client.get("/").await.unwrap_err(), expired);
    assert_eq!(client.ended().await, expired);
    while soon("end", changes.next()).await.is_some() {}
    assert_eq!(client.lives_until(), None);
}

#[tokio::test]
async fn invalid_requests_fail_before_they_are_sent() {
    let server = start("");
    let client = direct(&server).await;

    for wrong in ["", "a", "/a/", "/a//b", "/a/../b"] {
        let error = client.get(wrong).await.unwrap_err();
        assert!(
            matches!(error, ClientError::Path { .. }) && !error.may_have_happened(),
            "{wrong}: {error}"
        );
    }

    let error = client
        .create("/big", vec![0; 1 << 20], CreateMode::Persistent)
        .await
        .unwrap_err();
    assert!(
        matches!(error, ClientError::TooLarge { .. }) && !error.may_have_happened(),
        "{error}"
    );
    assert_eq!(
        client.exists("/big").await.unwrap(),
        None,
        "the connection is as it was"
    );

    for wrong in ["", "/x", "host:port", "host//x"] {
        assert!(
            matches!(
                Client::connect(wrong).await,
                Err(ClientError::ConnectString { .. })
            ),
            "{wrong}"
        );
    }
}

#[tokio::test]
async fn events_arrive_in_order_and_before_later_responses() {
    let server = start("");
    let client = direct(&server).await;
    create(&client, "/app", "").await;
    let app = client.at("/app").unwrap();
    let mut events = app.events();
    assert_eq!(
        events.try_next(),
        Some(Event::State(SessionState::Connected))
    );

    // Only the stream waits for this watch.
    client.call(call::get_data("/app", true)).await.unwrap();
    assert_eq!(app.watches_at("/").unwrap(), [WatchKind::Data]);

    app.set("/", "x", -1).await.unwrap();
    let received = events.try_next();
    let is_change =
        |event: &WatchEvent| event.kind == EventType::NodeDataChanged && event.path == "/";
    assert!(
        matches!(&received, Some(Event::Watch(event)) if is_change(event)),
        "{received:?}"
    );
    assert_eq!(
        (events.try_next(), app.watches_at("/").unwrap()),
        (None, vec![])
    );

    client.close().await.unwrap();
    assert_eq!(
        soon("end", events.next()).await,
        Some(Event::State(SessionState::Closed))
    );
    assert_eq!(soon("nothing", events.next()).await, None);
}

#[tokio::test]
async fn a_fail_fast_client_does_not_wait_for_unreachable_servers() {
    let server = start("");
    let proxy = Proxy::to(port(&server));
    let hosts = format!("127.0.0.1:{}", proxy.port()).parse().unwrap();
    let client = Client::builder().impatient().start(&hosts).unwrap();
    client
        .create("/a", "", CreateMode::Ephemeral)
        .await
        .unwrap();

    proxy.cut();
    let lost = |error: &ClientError| {
        matches!(
            error,
            ClientError::Unreachable { .. } | ClientError::ConnectionLost { .. }
        )
    };
    let error = soon("refusal", client.get("/a")).await.unwrap_err();
    assert!(lost(&error), "{error}");

    proxy.restore();
    soon("connection", client.connected()).await.unwrap();
    client.get("/a").await.unwrap();

    // The session and its nodes stay on the server.
    client.abandon();
    assert_eq!(client.current_state(), SessionState::Closed);
    let other = direct(&server).await;
    assert!(other.exists("/a").await.unwrap().is_some());
}

#[tokio::test]
async fn recursive_delete_removes_leaves_first_and_ignores_missing_nodes() {
    let server = start("");
    let root = direct(&server).await;
    create(&root, "/app", "").await;
    create(&root, "/apple", "").await;
    let app = root.at("/app").unwrap();
    for path in ["/a", "/a/b", "/a/b/c", "/a/d", "/e"] {
        create(&app, path, "").await;
    }

    app.delete_all("/a").await.unwrap();
    assert_eq!(app.children("/").await.unwrap().0, ["e"]);
    app.delete_all("/a").await.unwrap();

    app.delete_all("/").await.unwrap();
    let mut left = root.children("/").await.unwrap().0;
    left.sort();
    assert_eq!(left, ["apple", "zookeeper"]);

    let error = root.delete_all("/").await.unwrap_err();
    assert!(
        error.is(ErrorCode::BadArguments),
        "the server's root cannot be deleted: {error}"
    );
    assert!(matches!(
        root.delete_all("/a/").await,
        Err(ClientError::Path { .. })
    ));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silent_server_does_not_use_up_the_connect_timeout() {
    let server = start("");
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let servers = format!(
        "{},127.0.0.1:{}",
        silent.local_addr().unwrap(),
        port(&server)
    );
    let options = oxkeeper_client::blocking::Options {
        session_timeout: Duration::from_secs(3600),
        connect_timeout: Duration::from_secs(30),
        ..Default::default()
    };

    let builder = Client::builder()
        .in_order()
        .session_timeout(options.session_timeout)
        .connect_timeout(options.connect_timeout);
    let hosts = servers.clone();
    let blocking = std::thread::spawn(move || {
        oxkeeper_client::blocking::Client::connect(&hosts, options).map(drop)
    });

    builder.connect(&servers).await.unwrap();
    blocking.join().unwrap().unwrap();
}

#[tokio::test]
async fn the_client_leaves_a_silent_or_malformed_server() {
    let server = start("");
    let babbler = TcpListener::bind("127.0.0.1:0").unwrap();
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let proxy = Proxy::to(port(&server));
    let servers = format!(
        "{},{},{}",
        babbler.local_addr().unwrap(),
        silent.local_addr().unwrap(),
        proxy.address()
    );

    std::thread::spawn(move || {
        for stream in babbler.incoming() {
            // The client may be gone already.
            let _ = stream
                .unwrap()
                .write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n");
        }
    });

    let builder = Client::builder()
        .in_order()
        .session_timeout(Duration::from_secs(4))
        .connect_timeout(TIMEOUT);
    let client = builder.connect(&servers).await.unwrap();
    create(&client, "/a", "").await;

    proxy.mute();
    let error = client
        .get("/a")
        .timeout(Duration::from_millis(50))
        .await
        .unwrap_err();
    proxy.cut();
    proxy.restore();
    assert!(
        matches!(error, ClientError::Timeout { sent: true, .. }),
        "{error}"
    );

    soon("response", oxkeeper_client::retry(|| client.get("/a")))
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hundred_thousand_watches_survive_a_restart_of_the_server() {
    let mut server = start("");
    let client = direct(&server).await;
    let paths: Vec<String> = (0..100_000)
        .map(|i| format!("/watched/by/one/client/{i:06}"))
        .collect();
    let requests: Vec<_> = paths
        .iter()
        .map(|path| client.exists_and_watch(path))
        .collect();
    let mut watches = Vec::new();
    for watch in requests {
        watches.push(watch.await.unwrap().1);
    }

    server.restart().unwrap();
    let other = direct(&server).await;
    watches_are(&server, 100_000).await;

    for path in [
        "/watched",
        "/watched/by",
        "/watched/by/one",
        "/watched/by/one/client",
        &paths[99_999],
    ] {
        create(&other, path, "").await;
    }
    let fired = soon("event", watches.pop().unwrap()).await.unwrap();
    assert_eq!(
        (fired.kind, &fired.path),
        (EventType::NodeCreated, &paths[99_999])
    );
}

#[tokio::test]
async fn a_multi_read_cannot_multiply_one_large_node() {
    let server = start("");
    let client = direct(&server).await;
    client
        .create("/large", vec![0; 1_000_000], CreateMode::Persistent)
        .await
        .unwrap();
    let read = |times| {
        (0..times)
            .fold(client.multi_read(), |reads, _| reads.get("/large"))
            .fetch()
    };
    assert!(
        read(6)
            .await
            .is_err_and(|error| error.is(ErrorCode::MarshallingError))
    );
    assert_eq!(read(5).await.unwrap().len(), 5);
}

#[tokio::test]
async fn zookeepers_keys_limit_a_multi_read() {
    let unlimited = start("");
    let limited = start("multiRead.maxOps=2000\nmultiRead.maxResponseBytes=7000000");
    let read = async |client: &Client, path, times| {
        let reads = (0..times).fold(client.multi_read(), |reads, _| reads.get(path));
        let results = reads.fetch().await;
        results.map(|all| all.len()).map_err(|error| error.code())
    };
    let refused = Err(Some(ErrorCode::BadArguments));

    assert_eq!(read(&direct(&unlimited).await, "/", 2001).await, Ok(2001));

    let client = direct(&limited).await;
    client
        .create("/large", vec![0; 1_000_000], CreateMode::Persistent)
        .await
        .unwrap();
    assert_eq!(read(&client, "/missing", 2000).await, Ok(2000));
    assert_eq!(read(&client, "/missing", 2001).await, refused);
    assert_eq!(read(&client, "/large", 7).await, Ok(7));
    assert_eq!(read(&client, "/large", 8).await, refused);

    // A name counts as 4 plus its UTF-16 length: 7,000 here.
    let child = format!("/large/{}", "é".repeat(6996));
    create(&client, &child, "").await;
    for (times, fits) in [(1000, true), (1001, false)] {
        let lists = (0..times).fold(client.multi_read(), |reads, _| reads.children("/large"));
        assert_eq!(lists.fetch().await.is_ok(), fits, "{times}");
    }

    // Behind a write, the core serves the read.
    let write = client.set("/large", vec![1; 1_000_000], -1);
    assert_eq!(read(&client, "/large", 8).await, refused);
    write.await.unwrap();
}

#[tokio::test]
async fn a_client_can_drop_its_watches_with_the_connection() {
    let server = start("");
    for proxy in [Proxy::to(port(&server)), Proxy::to_older(port(&server))] {
        let client = Client::builder()
            .restore_watches(false)
            .connect(&proxy.address())
            .await
            .unwrap();
        let mut stream = client.watch("/").await.unwrap();
        let (_, mut once) = client.exists_and_watch("/").await.unwrap();
        let session = client.session();
        let mut states = client.state();
        proxy.cut();
        until(&mut states, SessionState::Disconnected).await;
        assert_eq!(
            soon("error", &mut once).await,
            Err(ClientError::WatchLost { path: "/".into() })
        );
        assert_eq!(soon("end of the stream", stream.next()).await, None);
        proxy.restore();
        client.sync("/").await.unwrap();
        watches_are(&server, 0).await;

        let (_, again) = client.exists_and_watch("/").await.unwrap();
        drop((once, stream));
        client.sync("/").await.unwrap();
        direct(&server).await.set("/", "changed", -1).await.unwrap();
        assert_eq!(soon("event", again).await.unwrap().path, "/");
        assert_eq!(client.session(), session);
        client.close().await.unwrap();
    }
}
