//! Liveness and edge cases in which the recipes must behave like Curator's.

use crate::common::*;
use oxkeeper_client::{Acl, Client, ClientError, CreateMode, ErrorCode, Id, Perms, SessionState};
use oxkeeper_recipes::{
    AtomicLong, Barrier, DelayQueue, DoubleBarrier, LeaderElection, Lock, Participant,
    PersistentNode, Queue, Semaphore, SharedCount,
};
use std::time::{Duration, SystemTime};

async fn with_client() -> (Server, Client) {
    let server = start("");
    let client = direct(&server).await;
    (server, client)
}

async fn wait_for_children(client: &Client, path: &str, count: usize) {
    eventually(path, async || {
        client.children(path).await.unwrap().0.len() == count
    })
    .await;
}

#[tokio::test]
async fn a_semaphore_waiter_wakes_whichever_holder_releases() {
    let (_server, client) = with_client().await;
    for releasing in 0..2 {
        let semaphore = Semaphore::new(&client, "/s", 2);
        let mut held = vec![
            semaphore.acquire().await.unwrap(),
            semaphore.acquire().await.unwrap(),
        ];
        let waiter = tokio::spawn(async move { semaphore.acquire().await });
        wait_for_children(&client, "/s/leases", 3).await;
        client.sync("/").await.unwrap();
        assert!(!waiter.is_finished());
        held.remove(releasing).release().await.unwrap();
        assert!(soon("lease", waiter).await.unwrap().unwrap().is_held());
    }
}

#[tokio::test]
async fn guards_dropped_outside_the_runtime_are_released() {
    let (_server, client) = with_client().await;
    let queue = Queue::new(&client, "/queue");
    queue.put(["job"]).await.unwrap();
    let guards = (
        Lock::new(&client, "/lock").acquire().await.unwrap(),
        DoubleBarrier::new(&client, "/barrier", 1)
            .enter()
            .await
            .unwrap(),
        queue.lease("/leases").await.unwrap(),
    );
    std::thread::spawn(|| drop(guards)).join().unwrap();
    // The barrier keeps its `ready` node.
    for (path, count) in [("/lock", 0), ("/barrier", 1), ("/leases", 0)] {
        wait_for_children(&client, path, count).await;
    }
}

#[tokio::test]
async fn a_guard_dropped_during_an_outage_is_released_afterwards() {
    let (server, observer) = with_client().await;
    let proxy = Proxy::to(port(&server));
    let client = Client::builder()
        .impatient()
        .connect(&proxy.address())
        .await
        .unwrap();
    let lock = Lock::new(&client, "/lock");
    let guard = lock.acquire().await.unwrap();

    proxy.cut();
    until(&mut client.state(), SessionState::Disconnected).await;
    drop(guard);
    for _ in 0..2 {
        assert!(matches!(
            client.exists("/").await,
            Err(ClientError::Unreachable { .. })
        ));
    }

    proxy.restore();
    wait_for_children(&observer, "/lock", 0).await;
}

#[tokio::test]
async fn a_zero_timeout_succeeds_if_there_is_nothing_to_wait_for() {
    let (server, observer) = with_client().await;
    let proxy = Proxy::to(port(&server));
    let client = connect(&proxy.address()).await;
    let lock = Lock::new(&client, "/a/b/lock");

    for timeout in [Duration::ZERO, Duration::ZERO, Duration::MAX] {
        let _guard = lock
            .try_acquire(timeout)
            .await
            .unwrap()
            .expect("the lock is free");
        assert!(lock.try_acquire(Duration::ZERO).await.unwrap().is_none());
        assert_eq!(observer.children("/a/b/lock").await.unwrap().0.len(), 1);
    }

    assert!(
        DoubleBarrier::new(&client, "/one", 1)
            .try_enter(Duration::ZERO)
            .await
            .unwrap()
            .is_some()
    );
    for _ in 0..2 {
        assert!(
            DoubleBarrier::new(&client, "/two", 2)
                .try_enter(Duration::ZERO)
                .await
                .unwrap()
                .is_none()
        );
    }

    proxy.cut();
    assert!(
        soon("timeout", lock.try_acquire(Duration::ZERO))
            .await
            .unwrap()
            .is_none()
    );
}

#[tokio::test]
async fn a_corrupt_counter_is_reported_and_left_unchanged() {
    let (_server, client) = with_client().await;
    create(&client, "/n", "").await;
    let long = AtomicLong::new(&client, "/n");
    let count = SharedCount::new(&client, "/n", 0);
    assert_eq!(long.get().await, Ok(0));

    for length in 1..8 {
        client.set("/n", vec![1; length], -1).await.unwrap();
        let error = long.get().await.unwrap_err();
        assert!(
            error
                .to_string()
                .starts_with(&format!("/n holds {length} bytes")),
            "{error}"
        );
        assert_eq!(long.add(1).await, Err(error.clone()));
        assert_eq!(long.compare_and_set(0, 1).await, Err(error));
        assert_eq!(count.get().await.is_err(), length < 4);
        assert_eq!(client.get("/n").await.unwrap().0, vec![1; length]);
    }

    client
        .set("/n", [0, 0, 0, 0, 0, 0, 0, 7, 9], -1)
        .await
        .unwrap();
    assert_eq!(long.add(1).await, Ok(8));
}

#[tokio::test]
async fn recipes_need_no_permissions_above_the_deepest_existing_ancestor() {
    let (_server, client) = with_client().await;
    create(&client, "/app", "").await;
    client
        .set_acl("/", &[Acl::new(Perms::READ, Id::anyone())], -1)
        .await
        .unwrap();

    assert!(
        Lock::new(&client, "/app/a/b/lock")
            .acquire()
            .await
            .unwrap()
            .is_held()
    );
    assert_eq!(AtomicLong::new(&client, "/app/c/n").add(1).await, Ok(1));
    assert!(
        Lock::new(&client, "/other/lock")
            .acquire()
            .await
            .unwrap_err()
            .is(ErrorCode::NoAuth)
    );
}

#[tokio::test]
async fn root_paths_empty_name_prefixes_and_missing_chroots_are_handled() {
    let (_server, client) = with_client().await;
    assert!(Lock::new(&client, "/").acquire().await.unwrap().is_held());

    let plain = PersistentNode::start(&client, "/plain/", "", CreateMode::EphemeralSequential);
    assert_eq!(
        soon("node", plain.created()).await.unwrap(),
        "/plain/0000000000"
    );

    let protected =
        PersistentNode::start_protected(&client, "/own/", "", CreateMode::EphemeralSequential);
    assert!(
        soon("node", protected.created())
            .await
            .unwrap()
            .starts_with("/own/_c_")
    );

    let barrier = Barrier::new(&client.at("/missing").unwrap(), "/barrier");
    assert!(
        soon("error", barrier.set())
            .await
            .unwrap_err()
            .is(ErrorCode::NoNode)
    );
}

#[tokio::test]
async fn an_item_that_falls_due_during_a_scan_is_leased() {
    let (_server, client) = with_client().await;
    let queue = DelayQueue::new(&client, "/queue");

    // Items that other consumers have locked make the scan outlast the delay.
    let mut setup = client.transaction();
    for parent in ["/queue", "/locks"] {
        setup = setup.create(parent, "", CreateMode::Persistent);
        for n in 0..100 {
            setup = setup.create(&format!("{parent}/queue-{n}"), "", CreateMode::Persistent);
        }
    }
    setup.commit().await.unwrap();

    queue
        .put(["job"], SystemTime::now() + Duration::from_millis(25))
        .await
        .unwrap();
    assert_eq!(
        soon("lease", queue.lease("/locks")).await.unwrap().items(),
        [b"job"]
    );
}

#[tokio::test]
async fn participants_are_listed_on_servers_without_multi_read() {
    let server = start("");
    let client = connect(&Proxy::to_older(port(&server)).address()).await;
    let election = LeaderElection::latch(&client, "/leader", "a");
    let _leading = election.lead().await.unwrap();
    assert_eq!(
        election.participants().await.unwrap(),
        [Participant {
            id: "a".into(),
            leads: true
        }]
    );
}
