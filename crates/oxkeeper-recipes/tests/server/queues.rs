//! Barriers and queues against a real server: waiting, exactly-once delivery, and outages.

use crate::common::*;
use oxkeeper_client::{Client, CreateMode, ErrorCode, SessionState};
use oxkeeper_recipes::{
    Barrier, DelayQueue, DoubleBarrier, IdQueue, PriorityQueue, Queue, QueueError, SimpleQueue,
};
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};
use tokio::task::{JoinSet, yield_now};

async fn names(client: &Client, dir: &str) -> Vec<String> {
    let mut names = client.children(dir).await.unwrap().0;
    names.sort();
    names
}

#[tokio::test]
async fn a_barrier_blocks_all_waiters_until_it_is_removed() {
    let server = start("");
    let client = direct(&server).await;
    let other = direct(&server).await;
    let barrier = Barrier::new(&client, "/deep/barrier");
    soon("open way", barrier.wait()).await.unwrap();

    barrier.set().await.unwrap();
    barrier.set().await.unwrap();
    let mut waiting = JoinSet::new();
    for _ in 0..5 {
        let barrier = Barrier::new(&other, "/deep/barrier");
        waiting.spawn(async move { barrier.wait().await });
    }
    // The sync completes after the requests that the others sent earlier.
    other.sync("/").await.unwrap();
    assert!(waiting.try_join_next().is_none());

    barrier.remove().await.unwrap();
    barrier.remove().await.unwrap();
    while let Some(passed) = soon("passing", waiting.join_next()).await {
        passed.unwrap().unwrap();
    }
}

#[tokio::test]
async fn members_of_a_double_barrier_begin_and_end_together_round_after_round() {
    let server = start("");
    const MEMBERS: usize = 4;

    for round in 0..3 {
        let mut inside = JoinSet::new();
        for n in 0..MEMBERS {
            let client = direct(&server).await;
            let barrier = DoubleBarrier::new(&client, "/rounds", MEMBERS);
            if n == MEMBERS - 1 {
                let observer = direct(&server).await;
                while round == 0
                    && !matches!(observer.children("/rounds").await, Ok((names, _)) if names.len() == n)
                    || round > 0 && names(&observer, "/rounds").await.len() < n
                {
                    yield_now().await;
                }
                assert!(
                    inside.try_join_next().is_none(),
                    "no member enters before all have arrived"
                );
            }
            inside.spawn(async move { (barrier.enter().await.unwrap(), client) });
        }

        let mut members = Vec::new();
        while let Some(member) = soon("member", inside.join_next()).await {
            members.push(member.unwrap());
        }

        let (last, client) = members.pop().unwrap();
        let mut leaving = JoinSet::new();
        for (member, client) in members {
            leaving.spawn(async move {
                member.leave().await.unwrap();
                drop(client);
            });
        }
        while names(&client, "/rounds").await.len() > 3 {
            yield_now().await;
        }
        assert!(
            leaving.try_join_next().is_none(),
            "no member finishes leaving before the last one starts"
        );

        soon("leaving", last.leave()).await.unwrap();
        while let Some(left) = soon("leaving", leaving.join_next()).await {
            left.unwrap();
        }
        assert_eq!(
            names(&client, "/rounds").await,
            [""; 0],
            "nothing is left behind"
        );
    }
}

#[tokio::test]
async fn a_cancelled_entry_does_not_count() {
    let server = start("");
    let client = direct(&server).await;
    let barrier = DoubleBarrier::new(&client, "/rounds", 2);

    assert!(
        barrier
            .try_enter(Duration::from_millis(50))
            .await
            .unwrap()
            .is_none()
    );
    eventually("leaving", async || {
        names(&client, "/rounds").await.is_empty()
    })
    .await;

    let (one, two) = tokio::join!(barrier.enter(), barrier.enter());
    let (one, two) = tokio::join!(one.unwrap().leave(), two.unwrap().leave());
    one.unwrap();
    two.unwrap();
}

#[tokio::test]
async fn a_simple_queue_gives_its_items_in_their_order() {
    let server = start("");
    let client = direct(&server).await;
    let queue = SimpleQueue::new(&client, "/deep/queue");
    assert_eq!(queue.peek().await.unwrap(), None);
    assert_eq!(queue.poll().await.unwrap(), None);

    let waiting = tokio::spawn({
        let queue = queue.clone();
        async move { queue.take().await.unwrap() }
    });
    queue.offer("first").await.unwrap();
    assert_eq!(soon("item", waiting).await.unwrap(), b"first");

    for item in ["a", "b", "c"] {
        queue.offer(item).await.unwrap();
    }
    create(&client, "/deep/queue/other", "").await;
    assert_eq!(
        names(&client, "/deep/queue").await,
        ["other", "qn-0000000001", "qn-0000000002", "qn-0000000003"]
    );

    assert_eq!(queue.peek().await.unwrap().unwrap(), b"a");
    assert_eq!(
        [queue.take().await, queue.take().await].map(Result::unwrap),
        [b"a", b"b"]
    );

    queue.offer("d").await.unwrap();
    assert_eq!(queue.poll().await.unwrap().unwrap(), b"c");
    assert_eq!(queue.poll().await.unwrap().unwrap(), b"d");
    assert_eq!(queue.poll().await.unwrap(), None);
    assert_eq!(names(&client, "/deep/queue").await, ["other"]);
}

#[tokio::test]
async fn concurrent_consumers_take_every_item_once() {
    let server = start("");
    const ITEMS: usize = 200;
    const TAKERS: usize = 4;
    let producer = direct(&server).await;

    let mut takers = JoinSet::new();
    for _ in 0..TAKERS {
        let client = direct(&server).await;
        takers.spawn(async move {
            let queue = Queue::new(&client, "/jobs");
            let mut taken = Vec::new();
            loop {
                match queue.take().await.unwrap() {
                    items if items.is_empty() => return taken,
                    items => taken.extend(items),
                }
            }
        });
    }

    let queue = Queue::new(&producer, "/jobs");
    for n in 0..ITEMS {
        queue.put([format!("{n:04}")]).await.unwrap();
    }
    for _ in 0..TAKERS {
        queue.put([""; 0]).await.unwrap();
    }

    let mut all = Vec::new();
    while let Some(taken) = soon("taker", takers.join_next()).await {
        let taken = taken.unwrap();
        assert!(taken.is_sorted(), "one taker sees items in their order");
        all.extend(taken);
    }
    all.sort();
    let due: Vec<_> = (0..ITEMS).map(|n| format!("{n:04}").into_bytes()).collect();
    assert_eq!(all, due);
}

#[tokio::test]
async fn curator_queues_order_by_priority_or_time_and_remove_by_id() {
    let server = start("");
    let client = direct(&server).await;
    let queue = PriorityQueue::new(&client, "/priority");
    for (item, priority) in [
        ("last", 300),
        ("third", 2),
        ("first", -7),
        ("second", 0),
        ("fourth", 2),
    ] {
        queue.put([item], priority).await.unwrap();
    }
    for due in ["first", "second", "third", "fourth", "last"] {
        assert_eq!(queue.take().await.unwrap(), [due.as_bytes()]);
    }

    let queue = DelayQueue::new(&client, "/delay");
    let now = SystemTime::now();
    queue
        .put(["much later"], now + Duration::from_secs(3600))
        .await
        .unwrap();
    queue
        .put(["soon"], now + Duration::from_millis(200))
        .await
        .unwrap();
    queue
        .put(["at once"], now - Duration::from_secs(1))
        .await
        .unwrap();
    assert_eq!(queue.take().await.unwrap(), [b"at once"]);
    assert_eq!(soon("item", queue.take()).await.unwrap(), [b"soon"]);
    assert!(
        now.elapsed().unwrap() >= Duration::from_millis(200),
        "not before its time"
    );
    assert_eq!(queue.poll().await.unwrap(), None);

    let queue = IdQueue::new(&client, "/id");
    for (item, id) in [("1", "b/1"), ("2", "a"), ("3", "b/1"), ("4", "c")] {
        queue.put([item], id).await.unwrap();
    }
    assert_eq!(queue.remove("b/1").await.unwrap(), 2);
    assert_eq!(queue.remove("b/1").await.unwrap(), 0);
    assert_eq!(
        [queue.take().await.unwrap(), queue.take().await.unwrap()],
        [[b"2"], [b"4"]]
    );
}

#[tokio::test]
async fn a_malformed_item_is_an_error_and_does_not_stop_the_queue() {
    let server = start("");
    let client = direct(&server).await;
    let queue = Queue::new(&client, "/jobs");

    queue.put(["before"]).await.unwrap();
    client
        .create(
            "/jobs/queue-",
            "what is this",
            CreateMode::PersistentSequential,
        )
        .await
        .unwrap();
    client
        .create("/jobs/queue-", "and this", CreateMode::PersistentSequential)
        .await
        .unwrap();
    queue.put(["behind"]).await.unwrap();

    assert_eq!(queue.take().await.unwrap(), [b"before"]);
    let Err(QueueError::Damaged { path, data, .. }) = queue.take().await else {
        panic!("expected a damaged item")
    };
    assert_eq!(
        (path.as_str(), data.as_slice()),
        ("/jobs/queue-0000000001", &b"what is this"[..])
    );
    assert!(matches!(
        queue.lease("/locks").await,
        Err(QueueError::Damaged { .. })
    ));
    assert_eq!(queue.take().await.unwrap(), [b"behind"]);
}

#[tokio::test]
async fn a_leased_item_is_exclusive_until_it_is_completed_or_returned() {
    let server = start("");
    let client = direct(&server).await;
    let other = direct(&server).await;
    let queue = |client: &Client| Queue::new(client, "/jobs");
    queue(&client).put(["one", "two"]).await.unwrap();

    let lease = queue(&client).lease("/locks").await.unwrap();
    assert_eq!(lease.items(), [b"one", b"two"]);
    assert!(lease.is_held());
    assert_eq!(
        names(&client, "/jobs").await,
        names(&client, "/locks").await
    );

    let next = queue(&other);
    let second = tokio::spawn(async move { next.lease("/locks").await.unwrap() });
    lease.put_back().await.unwrap();
    let second = soon("lease", second).await.unwrap();
    assert_eq!(second.items(), [b"one", b"two"]);

    drop(second);
    let third = soon("lease", queue(&client).lease("/locks")).await.unwrap();
    third.done().await.unwrap();
    assert_eq!(
        (
            names(&client, "/jobs").await,
            names(&client, "/locks").await
        ),
        (vec![], vec![])
    );
}

#[tokio::test]
async fn a_disconnected_consumer_loses_its_lease_and_cannot_complete_it() {
    let server = start("tickTime=200");
    let proxy = Proxy::to(port(&server));
    let cut_off = short_lived(&proxy.address()).await;
    let other = direct(&server).await;

    Queue::new(&other, "/jobs").put(["job"]).await.unwrap();
    let lease = Queue::new(&cut_off, "/jobs").lease("/locks").await.unwrap();
    let next =
        tokio::spawn(async move { Queue::new(&other, "/jobs").lease("/locks").await.unwrap() });

    let mut states = cut_off.state();
    proxy.cut();
    until(&mut states, SessionState::Disconnected).await;
    let next = soon("lease", next).await.unwrap();
    assert!(!lease.is_held() && next.is_held());

    proxy.restore();
    assert!(
        soon("end", lease.done()).await.is_err(),
        "its session has ended, and the lease with it"
    );
    next.done().await.unwrap();
}

#[tokio::test]
async fn outages_lose_no_item() {
    let server = start("");
    let proxy = Proxy::to(port(&server));
    let client = connect(&proxy.address()).await;
    let producer = direct(&server).await;
    const ITEMS: usize = 100;
    let queue = SimpleQueue::new(&producer, "/jobs");
    for n in 0..ITEMS {
        queue.offer(format!("{n:04}")).await.unwrap();
    }

    let taking = tokio::spawn(async move {
        let queue = SimpleQueue::new(&client, "/jobs");
        let mut taken: BTreeMap<Vec<u8>, usize> = BTreeMap::new();
        while let Some(item) = queue.poll().await.unwrap() {
            *taken.entry(item).or_default() += 1;
            yield_now().await;
        }
        taken
    });

    loop {
        let before = names(&producer, "/jobs").await.len();
        if before == 0 {
            break;
        }
        proxy.cut();
        proxy.restore();
        while names(&producer, "/jobs").await.len() == before {
            yield_now().await;
        }
    }

    let taken = soon("items", taking).await.unwrap();
    assert_eq!(taken.len(), ITEMS);
    assert!(
        taken.values().all(|times| *times == 1),
        "a single consumer receives no item twice: {taken:?}"
    );
}

#[tokio::test]
async fn a_wait_ends_with_the_session() {
    let server = start("");
    let client = direct(&server).await;
    let taking = tokio::spawn({
        let queue = Queue::new(&client, "/jobs");
        async move { queue.take().await }
    });
    while client.exists("/jobs").await.unwrap().is_none() {
        yield_now().await;
    }
    client.close().await.unwrap();
    let Err(QueueError::Client(error)) = soon("end", taking).await.unwrap() else {
        panic!("there was no item")
    };
    assert!(!error.is(ErrorCode::NoNode), "{error}");
}
