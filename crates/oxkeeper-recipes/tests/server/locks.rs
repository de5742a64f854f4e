//! Locks, leader election and shared values against a real server: mutual exclusion, fairness, and
//! outages.

use crate::common::*;
use oxkeeper_client::{Client, ClientError, ErrorCode, SessionState};
use oxkeeper_recipes::{
    AtomicLong, LeaderElection, Lock, Participant, ReadWriteLock, Semaphore, SharedCount,
    SharedValue,
};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering::SeqCst};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// Contending tasks, and the rounds of each.
const TASKS: usize = 8;
const TURNS: usize = 10;

async fn clients(server: &Server, count: usize) -> Vec<Client> {
    let mut clients = Vec::new();
    for _ in 0..count {
        clients.push(direct(server).await);
    }
    clients
}

/// Each task acquires and releases with `take`. At most `max` may hold at once.
async fn contend<G: Send + 'static, F>(
    clients: Vec<Client>,
    max: usize,
    take: impl Fn(Client) -> F + Copy + Send + 'static,
) where
    F: Future<Output = Result<G, ClientError>> + Send,
{
    let inside = Arc::new(AtomicUsize::new(0));
    let turns = Arc::new(AtomicUsize::new(0));

    let mut tasks = JoinSet::new();
    for client in clients {
        let inside = inside.clone();
        let turns = turns.clone();
        tasks.spawn(async move {
            for _ in 0..TURNS {
                let guard = take(client.clone()).await.unwrap();
                let holders = inside.fetch_add(1, SeqCst);
                assert!(holders < max, "{holders} were inside already");
                tokio::task::yield_now().await;
                inside.fetch_sub(1, SeqCst);
                turns.fetch_add(1, SeqCst);
                drop(guard);
            }
        });
    }

    while let Some(done) = soon("turn", tasks.join_next()).await {
        done.unwrap();
    }
    assert_eq!(turns.load(SeqCst), TASKS * TURNS);
}

#[tokio::test]
async fn a_lock_has_one_owner_at_a_time_and_fences_that_grow() {
    let server = start("");
    let clients = clients(&server, TASKS).await;
    let observer = clients[0].clone();

    let largest = Arc::new(AtomicI64::new(0));
    let mut tasks = JoinSet::new();
    for client in clients.clone() {
        let largest = largest.clone();
        tasks.spawn(async move {
            let lock = Lock::new(&client, "/locks/one").data("me");
            for _ in 0..TURNS {
                let guard = lock.acquire().await.unwrap();
                assert!(guard.is_held());
                let before = largest.swap(guard.fence(), SeqCst);
                assert!(
                    before < guard.fence(),
                    "{before} came before {}",
                    guard.fence()
                );
                guard.release().await.unwrap();
            }
        });
    }
    while let Some(done) = soon("turn", tasks.join_next()).await {
        done.unwrap();
    }

    contend(clients, 1, |client| async move {
        Lock::new(&client, "/locks/two").acquire().await
    })
    .await;
    assert_eq!(
        observer.children("/locks/one").await.unwrap().0,
        [""; 0],
        "nothing is left behind"
    );
}

/// As with Curator, the data tells an operator which host waits. It is empty if the host has only a
/// loopback address.
#[tokio::test]
async fn a_lock_node_holds_the_hosts_address_by_default() {
    let server = start("");
    let client = direct(&server).await;

    let silent = Lock::new(&client, "/silent").acquire().await.unwrap();
    let text = String::from_utf8(client.get(silent.node()).await.unwrap().0).unwrap();
    assert!(
        text.is_empty() || text.parse::<std::net::IpAddr>().is_ok(),
        "{text}"
    );

    let with_data = Lock::new(&client, "/with-data")
        .data("host-7")
        .acquire()
        .await
        .unwrap();
    assert_eq!(client.get(with_data.node()).await.unwrap().0, b"host-7");
    assert_eq!(
        client.get("/with-data").await.unwrap().0,
        b"",
        "the parent has no data"
    );
}

#[tokio::test]
async fn semaphores_and_read_write_locks_respect_their_limits() {
    let server = start("");
    let all = clients(&server, TASKS).await;
    contend(all.clone(), 3, |client| async move {
        Semaphore::new(&client, "/semaphore", 3).acquire().await
    })
    .await;
    contend(all.clone(), 1, |client| async move {
        ReadWriteLock::new(&client, "/rw").write().await
    })
    .await;

    let lock = |n: usize| ReadWriteLock::new(&all[n], "/rw");
    let first = lock(0).read().await.unwrap();
    let second = lock(1).read().await.unwrap();
    let writer = tokio::spawn({
        let lock = lock(2);
        async move { lock.write().await.unwrap() }
    });
    let waiting = async || all[0].children("/rw").await.unwrap().0.len();
    while waiting().await < 3 {
        tokio::task::yield_now().await;
    }

    let late = tokio::spawn({
        let lock = lock(3);
        async move { lock.read().await.unwrap() }
    });
    while waiting().await < 4 {
        tokio::task::yield_now().await;
    }

    first.release().await.unwrap();
    assert!(!writer.is_finished() && !late.is_finished());
    second.release().await.unwrap();
    let writing = soon("writer", writer).await.unwrap();
    assert!(
        !late.is_finished(),
        "a reader queued after a writer waits for it"
    );

    writing.release().await.unwrap();
    soon("reader", late).await.unwrap().release().await.unwrap();
}

#[tokio::test]
async fn a_cancelled_waiter_leaves_the_queue() {
    let server = start("");
    let clients = clients(&server, 2).await;
    let guard = Lock::new(&clients[0], "/lock").acquire().await.unwrap();

    let second = Lock::new(&clients[1], "/lock");
    assert!(
        second
            .try_acquire(Duration::from_millis(50))
            .await
            .unwrap()
            .is_none()
    );
    let gone = async || clients[0].children("/lock").await.unwrap().0.len() == 1;
    eventually("leaving", async || gone().await).await;

    // So does a release that is started and then cancelled.
    tokio::select! {
        biased;
        _ = guard.release() => panic!("the response cannot have arrived yet"),
        () = std::future::ready(()) => {}
    }
    assert!(
        soon("turn", second.try_acquire(TIMEOUT))
            .await
            .unwrap()
            .is_some()
    );
}

#[tokio::test]
async fn a_disconnected_holder_is_notified_before_the_lock_passes() {
    let server = start("tickTime=200");
    let proxy = Proxy::to(port(&server));
    let cut_off = short_lived(&proxy.address()).await;
    let other = direct(&server).await;

    let guard = Lock::new(&cut_off, "/lock").acquire().await.unwrap();
    let next = tokio::spawn(async move {
        let guard = Lock::new(&other, "/lock").acquire().await.unwrap();
        (guard, Instant::now())
    });

    let mut states = cut_off.state();
    proxy.cut();
    until(&mut states, SessionState::Disconnected).await;
    let known_until = cut_off.lives_until().unwrap();
    soon("loss", guard.lost()).await;
    assert!(!guard.is_held());

    let (later, owned_since) = soon("owner", next).await.unwrap();
    assert!(
        known_until <= owned_since,
        "the first counted on its lock when another owned it"
    );
    assert!(later.fence() > guard.fence() && later.is_held() && !guard.is_held());

    proxy.restore();
    assert!(
        soon("end", guard.transaction().set("/lock", "late", -1).commit())
            .await
            .is_err(),
        "a late write is refused"
    );
}

#[tokio::test]
async fn a_holder_is_notified_when_its_node_is_deleted() {
    let server = start("");
    let clients = clients(&server, 2).await;
    let guard = Lock::new(&clients[0], "/lock").acquire().await.unwrap();
    clients[1].delete(guard.node(), -1).await.unwrap();
    soon("loss", guard.lost()).await;
    assert!(!guard.is_held());
    let refused = guard
        .transaction()
        .set("/lock", "late", -1)
        .commit()
        .await
        .unwrap_err();
    assert!(refused.is(ErrorCode::NoNode), "{refused}");
}

#[tokio::test]
async fn a_short_outage_leaves_a_lock_with_its_owner_and_no_second_node() {
    let server = start("");
    let proxy = Proxy::to(port(&server));
    let client = connect(&proxy.address()).await;
    let other = direct(&server).await;
    let lock = Lock::new(&client, "/lock");

    for _ in 0..10 {
        let acquiring = tokio::spawn({
            let lock = lock.clone();
            async move { lock.acquire().await.unwrap() }
        });

        tokio::task::yield_now().await;
        proxy.cut();
        proxy.restore();

        let guard = soon("owner", acquiring).await.unwrap();
        assert!(guard.is_held());
        guard.release().await.unwrap();
        assert_eq!(other.children("/lock").await.unwrap().0, [""; 0]);
    }
}

#[tokio::test]
async fn leadership_passes_on_resignation_or_session_end() {
    let server = start("");
    let clients = clients(&server, 3).await;
    let election = |n: usize| LeaderElection::latch(&clients[n], "/leader", &format!("host-{n}"));
    let first = election(0).lead().await.unwrap();
    let mut others = Vec::new();
    for n in [1, 2] {
        let election = election(n);
        others.push(tokio::spawn(async move { election.lead().await.unwrap() }));
        while election_len(&clients[0]).await < n + 1 {
            tokio::task::yield_now().await;
        }
    }

    let named = |id: &str, leads| Participant {
        id: id.into(),
        leads,
    };
    let line = election(0).participants().await.unwrap();
    assert_eq!(
        line,
        [
            named("host-0", true),
            named("host-1", false),
            named("host-2", false)
        ]
    );

    first.release().await.unwrap();
    let second = soon("leader", others.remove(0)).await.unwrap();
    assert!(second.is_held());

    clients[1].close().await.unwrap();
    soon("loss", second.lost()).await;
    let third = soon("leader", others.remove(0)).await.unwrap();
    assert!(third.fence() > second.fence());
    assert_eq!(
        election(0).participants().await.unwrap(),
        [named("host-2", true)]
    );
}

async fn election_len(client: &Client) -> usize {
    client.children("/leader").await.unwrap().0.len()
}

#[tokio::test]
async fn shared_values_apply_every_change_once() {
    let server = start("");
    let clients = clients(&server, TASKS).await;
    let mut tasks = JoinSet::new();
    for client in clients.clone() {
        tasks.spawn(async move {
            let counter = AtomicLong::new(&client, "/deep/down/counter");
            let mut seen = Vec::new();
            for _ in 0..TURNS {
                seen.push(counter.add(1).await.unwrap());
            }
            seen
        });
    }
    let mut seen = Vec::new();
    while let Some(done) = soon("turn", tasks.join_next()).await {
        seen.extend(done.unwrap());
    }
    seen.sort_unstable();
    assert_eq!(seen, (1..=(TASKS * TURNS) as i64).collect::<Vec<_>>());
    let client = &clients[0];
    assert_eq!(
        client.get("/deep/down/counter").await.unwrap().0,
        ((TASKS * TURNS) as i64).to_be_bytes()
    );
    let counter = AtomicLong::new(client, "/deep/down/counter");
    assert!(!counter.compare_and_set(1, 2).await.unwrap());
    assert!(counter.compare_and_set(80, -1).await.unwrap());
    assert_eq!(counter.get().await.unwrap(), -1);

    let count = SharedCount::new(client, "/count", 7);
    assert_eq!(count.get().await.unwrap(), (7, 0));
    assert_eq!(count.set_if(8, 0).await.unwrap(), Some(1));
    assert_eq!(
        count.set_if(9, 0).await.unwrap(),
        None,
        "the version is stale"
    );
    assert_eq!(client.get("/count").await.unwrap().0, [0, 0, 0, 8]);

    create(client, "/odd", "xyz").await;
    let value = SharedValue::new(client, "/odd", b"");
    let (before, after) = value
        .update(|bytes| Some([bytes, b"!"].concat()))
        .await
        .unwrap();
    assert_eq!(
        (before.as_slice(), after.as_slice()),
        (&b"xyz"[..], &b"xyz!"[..])
    );
}
