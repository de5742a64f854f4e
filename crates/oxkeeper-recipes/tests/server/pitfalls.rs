//! Failures known from other recipe libraries: two leaders, another session's node, a late
//! callback, an unobserved state, a spurious wake-up, and leaked watches.

use crate::common::*;
use oxkeeper_client::{Client, CreateMode, OneShotWatch, SessionState, Watched};
use oxkeeper_recipes::core::{Answer, Ask, Input, Machine, Rule, Step, Turn, protection};
use oxkeeper_recipes::{
    Barrier, CacheState, DoubleBarrier, LeaderElection, Lock, NodeCache, NodeState, PersistentNode,
    Queue,
};
use std::time::Duration;
use tokio::task::yield_now;

/// A client with a short session, connected through a proxy.
async fn through(proxy: &Proxy) -> Client {
    let builder = Client::builder()
        .session_timeout(Duration::from_secs(4))
        .request_timeout(TIMEOUT);
    builder
        .connect_timeout(TIMEOUT)
        .connect(&proxy.address())
        .await
        .unwrap()
}

/// CURATOR-1211, CURATOR-1137: a leader that reconnects in time continues or stops, and never leads
/// at the same time as its successor.
#[tokio::test]
async fn two_leaders_after_a_reconnect() {
    let server = start("tickTime=200");
    let gates = [Proxy::to(port(&server)), Proxy::to(port(&server))];
    let clients = [through(&gates[0]).await, through(&gates[1]).await];
    let election = |n: usize| LeaderElection::latch(&clients[n], "/leader", "x");
    let mut leading = election(0).lead().await.unwrap();

    for round in 1..10 {
        let next = tokio::spawn({
            let election = election(round % 2);
            async move { election.lead().await.unwrap() }
        });

        // It reconnects before its session expires. Whatever the outcome, there are never two
        // leaders.
        let proxy = &gates[(round - 1) % 2];
        proxy.cut();
        tokio::time::sleep(Duration::from_millis(50 * (round as u64 % 4))).await;
        proxy.restore();
        let client = &clients[(round - 1) % 2];
        let reconnected = soon("reconnect", oxkeeper_client::retry(|| client.children("/"))).await;
        assert!(
            reconnected.is_ok() || client.current_state().is_final(),
            "{reconnected:?}"
        );

        for _ in 0..50 {
            assert!(
                !(next.is_finished() && leading.is_held()),
                "round {round}: two lead"
            );
            yield_now().await;
        }

        // Its session may have expired; the next participant leads either way.
        let _ = leading.release().await;
        leading = soon("leader", next).await.unwrap();
        if clients
            .iter()
            .any(|client| client.current_state().is_final())
        {
            return;
        }
    }
}

/// CURATOR-1018: after a create whose response was lost, the node with its ID belongs to a closing
/// session, and must not be adopted.
#[tokio::test]
async fn a_protected_create_that_finds_the_node_of_the_closing_session() {
    let server = start("");
    let closing = direct(&server).await;
    let ours = direct(&server).await;
    let prefix = protection("b1f4c5c0-0000-4000-8000-000000000000");
    create(&closing, "/lock", "").await;
    let (theirs, _) = closing
        .create(
            &format!("/lock/{prefix}lock-"),
            "",
            CreateMode::EphemeralSequential,
        )
        .await
        .unwrap();

    let mut turn = Turn::new("/lock", &prefix, "lock-", b"", Rule::First(1));
    let mut input = Input::Begin;
    let mut waited: Option<OneShotWatch> = None;
    let mut created = 0;
    let mut lost = false;

    let placed = loop {
        input = match turn.step(input).unwrap() {
            Step::Done(placed) => break placed,
            Step::Wait => {
                // It has seen that its predecessor belongs to another session, which now ends.
                closing.close().await.unwrap();
                Input::Changed(
                    soon("end of the other's node", waited.take().unwrap())
                        .await
                        .unwrap()
                        .kind,
                )
            }
            Step::Ask(ask) => {
                let result = match ask {
                    Ask::Create { .. } if !lost => {
                        lost = true;
                        let op = oxkeeper_client::OpCode::Create2;
                        let path = "/lock".to_string();
                        Err(oxkeeper_client::ClientError::ConnectionLost {
                            op,
                            path,
                            host: "h:1".into(),
                        })
                    }
                    Ask::Create { path, data, mode } => {
                        created += 1;
                        ours.create(&path, data, mode).await.map(|_| Answer::Done)
                    }
                    Ask::Children { path } => ours
                        .children(&path)
                        .await
                        .map(|(names, _)| Answer::Names(names)),
                    Ask::Exists { path, watch: false } => {
                        ours.exists(&path).await.map(Answer::Stat)
                    }
                    Ask::Exists { path, .. } => {
                        let (stat, watch) = ours.exists_and_watch(&path).await.unwrap();
                        waited = Some(watch);
                        Ok(Answer::Stat(stat))
                    }
                    Ask::Delete { path } => ours.delete(&path, -1).await.map(|()| Answer::Done),
                    Ask::Sync { path } => ours.sync(&path).await.map(|()| Answer::Done),
                };
                Input::Answer {
                    session: ours.session(),
                    result,
                }
            }
        };
    };

    assert_ne!(placed.node, theirs);
    assert_eq!(created, 1, "a node of its own, once the other was gone");
    assert_eq!(
        ours.exists(&placed.node)
            .await
            .unwrap()
            .unwrap()
            .ephemeral_owner,
        ours.session().0
    );
}

/// apache/curator#298: the clean-up of an abandoned attempt does not affect the next one.
#[tokio::test]
async fn an_abandoned_attempt_does_not_affect_the_next() {
    let server = start("");
    let client = direct(&server).await;
    let other = direct(&server).await;
    let election = LeaderElection::latch(&client, "/leader", "x");

    for moment in 0..20 {
        let given_up = tokio::spawn({
            let election = election.clone();
            async move { election.lead().await }
        });
        for _ in 0..moment {
            yield_now().await;
        }
        given_up.abort();
        // If the attempt succeeded first, this drops its guard.
        drop(given_up);

        let leading = soon("leader", election.lead()).await.unwrap();
        assert!(leading.is_held());
        eventually("end of what was given up", async || {
            other.children("/leader").await.unwrap().0.len() == 1
        })
        .await;
        assert!(other.exists(leading.node()).await.unwrap().is_some() && leading.is_held());
        leading.release().await.unwrap();
    }
}

/// CURATOR-980: everything that depends on the session reports a lost connection before the session
/// can expire.
#[tokio::test]
async fn suspended_is_not_ignored() {
    let server = start("tickTime=200");
    let proxy = Proxy::to(port(&server));
    let other = direct(&server).await;
    let client = through(&proxy).await;
    create(&other, "/config", "1").await;
    Queue::new(&other, "/jobs").put(["job"]).await.unwrap();

    let lock = Lock::new(&client, "/lock").acquire().await.unwrap();
    let leading = LeaderElection::latch(&client, "/leader", "x")
        .lead()
        .await
        .unwrap();
    let lease = Queue::new(&client, "/jobs").lease("/locks").await.unwrap();
    let cache = NodeCache::start(&client, "/config");
    soon("cache", cache.ready()).await.unwrap();
    let member = DoubleBarrier::new(&client, "/round", 1)
        .enter()
        .await
        .unwrap();
    let kept = PersistentNode::start(&client, "/kept", "", CreateMode::Ephemeral);
    kept.created().await.unwrap();
    assert!(member.is_held());

    let (_, expiry) = other.exists_and_watch(lock.node()).await.unwrap();
    proxy.cut();
    tokio::select! {
        biased;
        _ = async { tokio::join!(lock.lost(), leading.lost()) } => {}
        _ = soon("expiry", expiry) => panic!("the session expired before the loss was reported"),
    }

    assert!(!lock.is_held() && !leading.is_held() && !lease.is_held() && !member.is_held());
    eventually("doubt", async || {
        cache.state() == CacheState::MayBeStale && kept.state() == NodeState::MayBeGone
    })
    .await;
    proxy.restore();
}

/// CURATOR GH-1290: neither an unrelated event nor a reconnect lets a client pass a barrier.
#[tokio::test]
async fn a_spurious_wake_up_at_a_barrier() {
    let server = start("");
    let proxy = Proxy::to(port(&server));
    let other = direct(&server).await;
    let client = connect(&proxy.address()).await;
    let barrier = Barrier::new(&client, "/barrier");
    let double = DoubleBarrier::new(&client, "/double", 2);
    barrier.set().await.unwrap();

    let waiting = tokio::spawn({
        let barrier = barrier.clone();
        async move { barrier.wait().await }
    });
    let entering = tokio::spawn(async move { double.enter().await.unwrap() });
    watches_are(&server, 2).await;

    let mut states = client.state();
    for round in 0..3 {
        other.set("/barrier", format!("{round}"), -1).await.unwrap();
        watches_are(&server, 2).await;
        proxy.cut();
        until(&mut states, SessionState::Disconnected).await;
        proxy.restore();
        until(&mut states, SessionState::Connected).await;
        watches_are(&server, 2).await;
        client.sync("/").await.unwrap();
        assert!(
            !waiting.is_finished() && !entering.is_finished(),
            "round {round}: a waiter has passed"
        );
    }

    other.delete("/barrier", -1).await.unwrap();
    soon("open way", waiting).await.unwrap().unwrap();

    let member = DoubleBarrier::new(&other, "/double", 2)
        .enter()
        .await
        .unwrap();
    let (one, two) = tokio::join!(
        soon("member", entering).await.unwrap().leave(),
        member.leave()
    );
    one.unwrap();
    two.unwrap();
}

/// CURATOR GH-1292: a dropped watch is removed from the server, without removing one that is still
/// awaited.
#[tokio::test]
async fn a_dropped_watch_is_removed_from_the_server() {
    let server = start("");
    let client = direct(&server).await;
    let other = direct(&server).await;
    create(&client, "/a", "").await;
    for path in ["/a", "/missing"] {
        drop(client.exists_and_watch(path).await.unwrap());
    }
    drop(client.get_and_watch("/a").await.unwrap());
    drop(client.children_and_watch("/a").await.unwrap());
    drop(client.get_and_watch("/a"));
    client.sync("/").await.unwrap();
    watches_are(&server, 0).await;

    // One of two watches on a node is dropped.
    let (_, kept) = client.get_and_watch("/a").await.unwrap();
    drop(client.get_and_watch("/a").await.unwrap());
    // One is dropped just as another is set.
    let (_, gone) = client.children_and_watch("/a").await.unwrap();
    let coming = client.children_and_watch("/a");
    drop(gone);
    let (_, came) = coming.await.unwrap();
    // A stream on the same node survives too.
    let mut stream = client.watch("/a").await.unwrap();
    let (_, beside) = client.get_and_watch("/a").await.unwrap();
    drop(beside);
    client.sync("/").await.unwrap();
    other.set("/a", "1", -1).await.unwrap();
    create(&other, "/a/b", "").await;
    soon("event", kept).await.unwrap();
    soon("event", came).await.unwrap();
    assert!(
        matches!(soon("event", stream.next()).await, Some(Watched::Event(event)) if event.path == "/a")
    );
    drop(stream);
    watches_are(&server, 0).await;
}

#[tokio::test]
async fn remove_watches_is_tried_once_on_a_server_without_it() {
    let server = start("");
    let proxy = Proxy::to_oldest(port(&server));
    let client = connect(&proxy.address()).await;
    create(&client, "/a", "").await;
    let mut states = client.state();
    drop(client.get_and_watch("/a").await.unwrap());
    until(&mut states, SessionState::Disconnected).await;
    until(&mut states, SessionState::Connected).await;
    for _ in 0..5 {
        drop(client.get_and_watch("/a").await.unwrap());
    }
    client.sync("/").await.unwrap();
    assert_eq!(proxy.connections(), 2);
}
