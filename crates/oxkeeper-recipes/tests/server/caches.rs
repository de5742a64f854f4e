//! Caches against a real server: they match the tree through changes, outages and restarts, and
//! report when they may be stale.

use crate::common::*;
use oxkeeper_client::{Client, ClientError, CreateMode, ErrorCode, SessionState, retry};
use oxkeeper_launcher::Rng;
use oxkeeper_recipes::{CacheEvent, CacheEvents, CacheState, CachedNode, NodeCache, TreeCache};
use oxkeeper_server::TestEnsemble;
use std::collections::BTreeMap;

/// What must be the same in a cache and on the server: data and zxids, by path.
type Content = BTreeMap<String, (Vec<u8>, i64, i64)>;

fn content<'a>(nodes: impl IntoIterator<Item = &'a CachedNode>) -> Content {
    let entry = |node: &CachedNode| {
        (
            node.path.clone(),
            (node.data.clone(), node.stat.czxid.0, node.stat.mzxid.0),
        )
    };
    nodes.into_iter().map(entry).collect()
}

fn cached(cache: &TreeCache) -> Content {
    content(cache.nodes().iter().map(|node| &**node))
}

async fn on_server(client: &Client, root: &str) -> Content {
    let mut all = Content::new();
    let mut open = vec![root.to_string()];
    while !open.is_empty() {
        let requests: Vec<_> = open
            .iter()
            .map(|path| (client.get(path), client.children(path)))
            .collect();

        let paths = std::mem::take(&mut open);
        for (path, (data, names)) in paths.into_iter().zip(requests) {
            let ((data, stat), (names, _)) = match (data.await, names.await) {
                (Ok(data), Ok(names)) => (data, names),
                (Err(error), _) | (_, Err(error)) if error.is(ErrorCode::NoNode) => continue,
                (Err(error), _) | (_, Err(error)) if error.is_of_the_connection() => {
                    open.push(path);
                    continue;
                }
                failed => panic!("{path}: {failed:?}"),
            };

            let below = if path == "/" { "" } else { &path };
            open.extend(names.iter().map(|name| format!("{below}/{name}")));
            all.insert(path, (data, stat.czxid.0, stat.mzxid.0));
        }
    }
    all
}

/// Waits until the cache matches the server's tree and reports that it is current.
async fn agrees(cache: &TreeCache, client: &Client, root: &str) {
    eventually("agreement", async || {
        on_server(client, root).await == cached(cache) && cache.state() == CacheState::Whole
    })
    .await;
}

/// The state that a consumer builds from the events.
#[derive(Default)]
struct Follower {
    content: Content,
    states: Vec<CacheState>,
    /// The number of full snapshots received.
    everything: usize,
}

impl Follower {
    /// Each event must be consistent with the earlier ones.
    fn take(&mut self, event: CacheEvent) {
        let entry = |node: &CachedNode| content([node]).remove(&node.path).unwrap();
        match event {
            CacheEvent::Everything(nodes) => {
                self.everything += 1;
                self.content = content(nodes.iter().map(|node| &**node));
            }
            CacheEvent::Created(node) => {
                let before = self.content.insert(node.path.clone(), entry(&node));
                assert_eq!(before, None, "{} was there", node.path);
            }
            CacheEvent::Changed { before, after } => {
                let known = self.content.insert(after.path.clone(), entry(&after));
                assert_eq!(known, Some(entry(&before)), "{}", before.path);
                assert!(
                    before.stat.mzxid < after.stat.mzxid && before.stat.czxid == after.stat.czxid
                );
            }
            CacheEvent::Deleted(node) => {
                assert_eq!(
                    self.content.remove(&node.path),
                    Some(entry(&node)),
                    "{}",
                    node.path
                );
            }
            CacheEvent::State(state) => self.states.push(state),
        }
    }

    async fn until(&mut self, events: &mut CacheEvents, mut check: impl FnMut(&Follower) -> bool) {
        while !check(self) {
            self.take(soon("event", events.next()).await.expect("more events"));
        }
    }
}

#[tokio::test]
async fn a_node_cache_follows_creation_and_deletion() {
    let server = start("");
    let client = direct(&server).await;
    let other = direct(&server).await;
    create(&other, "/app", "").await;
    let cache = NodeCache::start(&client.at("/app").unwrap(), "/config");
    soon("fill", cache.ready()).await.unwrap();
    assert_eq!((cache.get(), cache.state()), (None, CacheState::Whole));
    let mut events = cache.events();
    let mut next = async || soon("event", events.next()).await.unwrap();
    assert_eq!(next().await, CacheEvent::Everything(vec![]));
    assert_eq!(next().await, CacheEvent::State(CacheState::Whole));

    create(&other, "/app/config", "1").await;
    let CacheEvent::Created(first) = next().await else {
        panic!("it was created")
    };
    assert_eq!(
        (first.path.as_str(), &first.data[..], first.stat.version),
        ("/config", &b"1"[..], 0)
    );
    create(&other, "/app/config/below", "").await;
    other.set("/app/config", "2", -1).await.unwrap();
    let CacheEvent::Changed { before, after } = next().await else {
        panic!("it was changed")
    };
    assert_eq!(
        (&before, &after.data[..], after.stat.version),
        (&first, &b"2"[..], 1)
    );
    assert_eq!(cache.get(), Some(after.clone()));
    other.delete_all("/app/config").await.unwrap();
    assert_eq!(next().await, CacheEvent::Deleted(after));
    assert_eq!(cache.get(), None);

    drop((cache, events));
    watches_are(&server, 0).await;
}

#[tokio::test]
async fn a_tree_cache_follows_changes_under_a_chroot() {
    let server = start("");
    let client = direct(&server).await;
    let other = direct(&server).await;
    for path in ["/app", "/app/a", "/app/a/b", "/apple"] {
        create(&other, path, path).await;
    }
    let app = client.at("/app").unwrap();
    let cache = TreeCache::start(&app, "/");
    let mut events = cache.events();
    let mut follower = Follower::default();
    soon("fill", cache.ready()).await.unwrap();
    assert_eq!(cache.len(), 3);
    assert_eq!(cache.get("/a/b").unwrap().data, b"/app/a/b");
    let names = |path| {
        cache
            .children(path)
            .map(|list| list.iter().map(|n| n.path.clone()).collect::<Vec<_>>())
    };
    assert_eq!(
        [names("/"), names("/a/b"), names("/x")],
        [Some(vec!["/a".into()]), Some(vec![]), None]
    );

    other
        .create("/app/c", "", CreateMode::Ephemeral)
        .await
        .unwrap();
    other
        .transaction()
        .delete("/app/a/b", -1)
        .delete("/app/a", -1)
        .commit()
        .await
        .unwrap();
    other
        .transaction()
        .create("/app/a", "again", CreateMode::Persistent)
        .set("/app", "x", -1)
        .commit()
        .await
        .unwrap();
    agrees(&cache, &app, "/").await;
    follower
        .until(&mut events, |f| f.content == cached(&cache))
        .await;
    assert_eq!(
        follower.content.keys().collect::<Vec<_>>(),
        ["/", "/a", "/c"]
    );
    other.close().await.unwrap();
    follower.until(&mut events, |f| f.content.len() == 2).await;
    assert_eq!(
        (follower.everything, follower.states.last()),
        (1, Some(&CacheState::Whole))
    );
}

#[tokio::test]
async fn changes_during_an_outage_are_reported_as_exact_differences() {
    let server = start("");
    let proxy = Proxy::to(port(&server));
    let client = connect(&proxy.address()).await;
    let other = direct(&server).await;
    for path in [
        "/t",
        "/t/keep",
        "/t/change",
        "/t/go",
        "/t/go/deep",
        "/t/new",
    ] {
        create(&other, path, "1").await;
    }
    let cache = TreeCache::start(&client, "/t");
    soon("fill", cache.ready()).await.unwrap();
    let mut events = cache.events();
    let mut follower = Follower::default();
    follower
        .until(&mut events, |f| f.states == [CacheState::Whole])
        .await;

    proxy.cut();
    follower
        .until(&mut events, |f| {
            f.states.last() == Some(&CacheState::MayBeStale)
        })
        .await;
    assert_eq!(
        cache.get("/t/change").unwrap().data,
        b"1",
        "the cache serves stale data"
    );
    other.set("/t/change", "2", -1).await.unwrap();
    other.delete_all("/t/go").await.unwrap();
    other.delete("/t/new", -1).await.unwrap();
    create(&other, "/t/new", "1").await;
    create(&other, "/t/come", "1").await;
    proxy.restore();
    let mut reported = Vec::new();
    while follower.states.last() != Some(&CacheState::Whole) {
        let event = soon("event", events.next()).await.unwrap();
        match &event {
            CacheEvent::Created(node) => reported.push(format!("+{}", node.path)),
            CacheEvent::Deleted(node) => reported.push(format!("-{}", node.path)),
            CacheEvent::Changed { after, .. } => reported.push(format!("~{}", after.path)),
            _ => {}
        }
        follower.take(event);
    }
    reported.sort();
    assert_eq!(
        reported,
        [
            "+/t/come",
            "+/t/new",
            "-/t/go",
            "-/t/go/deep",
            "-/t/new",
            "~/t/change"
        ]
    );
    agrees(&cache, &other, "/t").await;

    // The cache becomes current again even if nothing has changed.
    proxy.cut();
    follower
        .until(&mut events, |f| {
            f.states.last() == Some(&CacheState::MayBeStale)
        })
        .await;
    proxy.restore();
    follower
        .until(&mut events, |f| f.states.last() == Some(&CacheState::Whole))
        .await;
    assert_eq!(follower.everything, 1);
}

#[tokio::test]
async fn session_expiry_ends_a_cache_and_its_streams() {
    let server = start("tickTime=200");
    let proxy = Proxy::to(port(&server));
    let client = short_lived(&proxy.address()).await;
    let other = direct(&server).await;
    let witness = client
        .create("/witness", "", CreateMode::Ephemeral)
        .await
        .unwrap()
        .0;

    let cache = TreeCache::start(&client, "/");
    soon("fill", cache.ready()).await.unwrap();
    let never = TreeCache::start(&client, "no/path");
    assert!(matches!(
        soon("refusal", never.ready()).await,
        Err(ClientError::Path { .. })
    ));

    let mut events = cache.events();
    proxy.cut();
    eventually("expiry", async || {
        other.exists(&witness).await.unwrap().is_none()
    })
    .await;
    proxy.restore();

    let mut last = None;
    while let Some(event) = soon("end", events.next()).await {
        last = Some(event);
    }
    let Some(CacheEvent::State(CacheState::Ended(reason))) = last else {
        panic!("{last:?}")
    };
    assert!(reason.is(ErrorCode::SessionExpired), "{reason}");
    assert!(
        cache.get(&witness).is_some(),
        "the cache keeps its last known data"
    );
    assert_eq!(client.current_state(), SessionState::Expired);
    assert!(
        TreeCache::start(&client, "/")
            .ready()
            .await
            .unwrap_err()
            .is(ErrorCode::SessionExpired)
    );
}

#[tokio::test]
async fn a_slow_reader_gets_a_snapshot_instead_of_missed_events() {
    let server = start("");
    let client = direct(&server).await;
    let other = direct(&server).await;
    create(&other, "/t", "").await;

    let cache = TreeCache::start(&client, "/t");
    soon("fill", cache.ready()).await.unwrap();
    let mut slow = cache.events_up_to(3);
    let mut follower = Follower::default();
    follower.until(&mut slow, |f| f.states.len() == 1).await;

    for i in 0..20 {
        create(&other, &format!("/t/{i}"), "").await;
    }
    agrees(&cache, &other, "/t").await;
    follower.until(&mut slow, |f| f.content.len() == 21).await;
    assert_eq!(follower.everything, 2);

    other.delete("/t/7", -1).await.unwrap();
    follower.until(&mut slow, |f| f.content.len() == 20).await;
    assert_eq!(follower.everything, 2);
}

#[tokio::test]
async fn caches_work_without_persistent_watches_and_multi_read() {
    let server = start("");
    let proxy = Proxy::to_older(port(&server));
    let client = connect(&proxy.address()).await;
    let other = direct(&server).await;
    for path in ["/t", "/t/a", "/t/a/b"] {
        create(&other, path, "1").await;
    }

    let cache = TreeCache::start(&client, "/t");
    soon("fill", cache.ready()).await.unwrap();
    agrees(&cache, &other, "/t").await;

    for step in 0..5 {
        other.set("/t/a/b", step.to_string(), -1).await.unwrap();
        create(&other, &format!("/t/a/{step}"), "").await;
        agrees(&cache, &other, "/t").await;
    }

    proxy.cut();
    other.delete_all("/t/a").await.unwrap();
    create(&other, "/t/c", "").await;
    proxy.restore();
    agrees(&cache, &other, "/t").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cache_fails_over_when_servers_are_killed() {
    let mut ensemble = TestEnsemble::start(3).unwrap();
    let all = ensemble.connect_string();
    let client = connect(&all).await;
    let other = connect(&all).await;
    if let Err(error) = retry(|| other.create("/t", "", CreateMode::Persistent)).await {
        assert!(error.is(ErrorCode::NodeExists), "{error}");
    }
    let cache = TreeCache::start(&client, "/t");
    let mut random = Rng(7);

    for round in 0..6 {
        let id = round % 3 + 1;
        ensemble.kill(id).unwrap();
        for _ in 0..100 {
            let path = format!("/t/{}", random.draw() % 20);
            // A failed request may have been applied; only the final state matters.
            let _ = match random.draw() % 3 {
                0 => other.delete(&path, -1).await,
                1 => other
                    .create(&path, "new", CreateMode::Persistent)
                    .await
                    .map(drop),
                _ => other
                    .set(&path, random.draw().to_string(), -1)
                    .await
                    .map(drop),
            };
        }

        ensemble.restart(id).unwrap();
        ensemble.leader().unwrap();
        retry(|| other.set("/t", round.to_string(), -1))
            .await
            .unwrap();
        agrees(&cache, &other, "/t").await;
    }

    client.close().await.unwrap();
    other.close().await.unwrap();
}

/// A node may be recreated between two reads, one of which saw it missing. The cache must keep
/// following it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recreated_node_is_followed_without_persistent_watches() {
    let server = start("");
    let proxy = Proxy::to_older(port(&server));
    let client = connect(&proxy.address()).await;
    let other = direct(&server).await;
    create(&other, "/t", "").await;
    let cache = TreeCache::start(&client, "/t");
    soon("fill", cache.ready()).await.unwrap();

    for round in 0..12 {
        let paths: Vec<_> = (0..6).map(|n| format!("/t/{round}-{n}")).collect();
        let mut requests = Vec::new();
        for time in 0..2 * 20 + 1 {
            for path in &paths {
                let writes = other.transaction();
                requests.push(match time % 2 {
                    0 => writes.create(path, "", CreateMode::Persistent).commit(),
                    _ => writes.delete(path, -1).commit(),
                });
            }
        }
        for written in requests {
            written.await.unwrap();
        }
        agrees(&cache, &other, "/t").await;

        for path in &paths {
            other.set(path, "followed", -1).await.unwrap();
        }
        agrees(&cache, &other, "/t").await;
    }
}

/// One random change below `/t`, which may fail.
fn change(client: &Client, random: &mut Rng) -> oxkeeper_client::Committing {
    let path = format!("/t/{}/{}", random.draw() % 100, random.draw() % 120);
    let data = random.draw().to_string();
    let writes = client.transaction();
    match random.draw() % 8 {
        0 => writes.delete(&path, -1),
        1 => writes
            .delete(&path, -1)
            .create(&path, data, CreateMode::Persistent),
        2 | 3 => writes.create(&path, data, CreateMode::Persistent),
        4 => writes.create(&format!("{path}/deep"), data, CreateMode::Ephemeral),
        5 => writes.delete(&format!("{path}/deep"), -1),
        _ => writes.set(&path, data, -1),
    }
    .commit()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_thousand_nodes_agree_with_the_tree_through_random_writes_cuts_and_a_restart() {
    let mut server = start("");
    let proxy = Proxy::to(port(&server));
    let client = connect(&proxy.address()).await;
    let other = direct(&server).await;
    create(&other, "/t", "").await;
    for i in 0..100 {
        let writes = (0..100).fold(
            other
                .transaction()
                .create(&format!("/t/{i}"), "", CreateMode::Persistent),
            |writes, j| writes.create(&format!("/t/{i}/{j}"), "0", CreateMode::Persistent),
        );
        writes.commit().await.unwrap();
    }

    let cache = TreeCache::start(&client, "/t");
    let following = tokio::spawn({
        let mut events = cache.events();
        async move {
            let mut follower = Follower::default();
            while let Some(event) = events.next().await {
                follower.take(event);
            }
            follower
        }
    });

    let seed = 20_261_201;
    println!("seed {seed}");
    let mut random = Rng(seed);
    for round in 0..20 {
        let changes: Vec<_> = (0..300).map(|_| change(&other, &mut random)).collect();
        if round % 3 == 0 {
            proxy.cut();
        }

        let mut done = 0;
        for change in changes {
            done += usize::from(change.await.is_ok());
        }
        assert!(done > 100, "{done} changes were made");

        proxy.restore();
        if round == 10 {
            server.restart().unwrap();
            soon("connection", other.connected()).await.unwrap();
        }
        if round % 5 == 4 {
            agrees(&cache, &other, "/t").await;
        }
    }

    agrees(&cache, &other, "/t").await;
    assert!(cache.len() > 9_000, "{}", cache.len());

    let expected = cached(&cache);
    client.close().await.unwrap();
    let follower = soon("end", following).await.unwrap();
    assert!(
        follower.content == expected,
        "replaying the events reproduces the cache"
    );
    assert!(matches!(
        follower.states.last(),
        Some(CacheState::Ended(ClientError::Closed))
    ));
}
