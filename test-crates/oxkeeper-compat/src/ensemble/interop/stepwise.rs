//! Uses each recipe from Oxkeeper's client and another client on the same path, without faults. An
//! owner must exclude the other client, and each must read what the other writes.

use super::client_process::ClientProcess;
use super::ours::{LEASES, acquire, add};
use super::{
    CaseResult, Failure, PartResult, connect, eventually, expect, expect_eq, with_timeout,
};
use oxkeeper_client::{Client, ClientError, CreateMode};
use oxkeeper_recipes::*;
use std::fmt::Display;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::timeout;

/// How long to wait for something that must not happen.
const SHORT: Duration = Duration::from_millis(200);

/// The other client's timeout, in milliseconds.
const LONG: u64 = 60_000;

/// The TTL of nodes, which are touched twice within it.
const TTL: Duration = Duration::from_millis(400);

/// Increments of one counter by each side.
const ADDITIONS: usize = 50;

type Report<'a> = &'a mut dyn FnMut(&str, PartResult);

fn report_part(report: Report, name: &str, part: &str, verdict: CaseResult) {
    report(&format!("{name}: {part}"), Some(verdict));
}

/// Tests every recipe whose znode layout this client shares with ours.
pub(crate) async fn all(theirs: &mut ClientProcess, hosts: &str, report: Report<'_>) {
    let name = theirs.name().to_string();
    let top = format!("/beside-{}", theirs.name());
    let client = match connect(hosts).await {
        Ok(client) => client,
        Err(failure) => return report(&name, Some(Err(failure))),
    };

    macro_rules! check_parts {
        ($($part:literal $check:expr),* $(,)?) => {$(
            report_part(report, &name, $part, $check.await);
        )*};
    }

    let seats = if name == "kazoo" {
        &["lock", "write", "selector"][..]
    } else {
        &["lock", "write", "latch", "selector"]
    };
    check_parts![
        "locks and leaders, one at a time" mutual_exclusion(&client, theirs, &top, seats),
        "readers and writers" readers_and_writers(&client, theirs, &format!("{top}/shared")),
        "barriers" barriers(&client, theirs, &format!("{top}/barriers")),
        "caches and persistent nodes" caches(&client, theirs, &format!("{top}/tree")),
        "members of a group" members(&client, theirs, &format!("{top}/group")),
    ];
    if name == "kazoo" {
        check_parts!["one count" counters(&client, theirs, &top, &["count"])];
    } else {
        check_parts![
            "values, counts and numbers" counters(&client, theirs, &top, &["count", "number"]),
            "one value" value(&client, theirs, &format!("{top}/value")),
            "a semaphore" semaphore(&client, theirs, &format!("{top}/semaphore")),
            "nodes with a time to live" ttl_nodes(&client, theirs, &format!("{top}/enduring")),
            "queues" queues(&client, theirs, &format!("{top}/queues")),
            "services" services(&client, theirs, &format!("{top}/services")),
        ];
    }

    if let Err(error) = client.delete_all(&top).await {
        report(&format!("{name}: clean-up"), Some(Err(error.into())));
    }
}

/// Acquires with our client, unless that has to wait.
async fn try_acquire(client: &Client, kind: &str, path: &str) -> Result<Option<Seat>, ClientError> {
    timeout(SHORT, acquire(client, kind, path))
        .await
        .map_or(Ok(None), |seat| seat.map(Some))
}

fn number(text: String) -> Result<i64, Failure> {
    text.parse()
        .map_err(|error| Failure(format!("'{text}' is not a number: {error}")))
}

async fn contenders(client: &Client, path: &str) -> usize {
    client
        .children(path)
        .await
        .map_or(0, |(names, _)| names.len())
}

async fn mutual_exclusion(
    client: &Client,
    theirs: &mut ClientProcess,
    top: &str,
    kinds: &[&str],
) -> CaseResult {
    for kind in kinds {
        let path = &format!("{top}/{kind}");
        let seat = with_timeout("free seat", acquire(client, kind, path)).await??;
        let got = theirs
            .request(format_args!("take {kind} {path} {}", SHORT.as_millis()))
            .await?;
        expect_eq(&format!("{kind} that is ours"), got.as_str(), "-")?;

        theirs.send(format_args!("take {kind} {path} {LONG}"))?;
        eventually("second in line", async || {
            contenders(client, path).await == 2
        })
        .await?;
        let first = seat.fence();
        seat.release().await?;
        let second = number(theirs.response().await?)?;
        expect(
            second > first,
            format_args!("{kind}: fence {second} after {first}"),
        )?;

        expect(
            try_acquire(client, kind, path).await?.is_none(),
            format_args!("{kind} that is theirs was given to us"),
        )?;

        theirs.send(format_args!("give {kind} {path}"))?;
        let seat = with_timeout("seat that is given back", acquire(client, kind, path)).await??;
        theirs.response().await?;
        expect(
            seat.fence() > second,
            format_args!("{kind}: fence {} after {second}", seat.fence()),
        )?;
        seat.release().await?;
    }

    Ok(format!(
        "{}: from us to them and back, each with a larger fence",
        kinds.join(", ")
    ))
}

async fn readers_and_writers(
    client: &Client,
    theirs: &mut ClientProcess,
    path: &str,
) -> CaseResult {
    let reading = with_timeout("read lock", acquire(client, "read", path)).await??;
    number(
        theirs
            .request(format_args!("take read {path} {LONG}"))
            .await?,
    )?;
    reading.release().await?;

    let reading =
        with_timeout("read lock alongside theirs", acquire(client, "read", path)).await??;
    expect(
        try_acquire(client, "write", path).await?.is_none(),
        "we got the write lock despite their reader",
    )?;
    theirs.request(format_args!("give read {path}")).await?;

    let got = theirs
        .request(format_args!("take write {path} {}", SHORT.as_millis()))
        .await?;
    expect_eq("their writer alongside our reader", got.as_str(), "-")?;
    reading.release().await?;

    number(
        theirs
            .request(format_args!("take write {path} {LONG}"))
            .await?,
    )?;
    expect(
        try_acquire(client, "read", path).await?.is_none(),
        "we got the read lock despite their writer",
    )?;
    theirs.request(format_args!("give write {path}")).await?;

    Ok("readers share the lock and writers exclude, in both directions".into())
}

async fn semaphore(client: &Client, theirs: &mut ClientProcess, path: &str) -> CaseResult {
    let ours = with_timeout("lease", acquire(client, "semaphore", path)).await??;
    number(
        theirs
            .request(format_args!("take semaphore {path} {LONG}"))
            .await?,
    )?;
    expect(
        try_acquire(client, "semaphore", path).await?.is_none(),
        format_args!("more than {LEASES} leases"),
    )?;

    theirs
        .request(format_args!("give semaphore {path}"))
        .await?;
    let second = with_timeout(
        "lease that is free again",
        acquire(client, "semaphore", path),
    )
    .await??;
    let got = theirs
        .request(format_args!("take semaphore {path} {}", SHORT.as_millis()))
        .await?;
    expect_eq(&format!("more than {LEASES} leases"), got.as_str(), "-")?;

    ours.release().await?;
    second.release().await?;
    Ok(format!("{LEASES} leases for both together"))
}

async fn counters(
    client: &Client,
    theirs: &mut ClientProcess,
    top: &str,
    kinds: &[&str],
) -> CaseResult {
    for kind in kinds {
        let path = format!("{top}/{kind}");
        add(client, &path).await?;
        theirs.send(format_args!("add {kind} {path} {ADDITIONS}"))?;
        for _ in 0..ADDITIONS {
            add(client, &path).await?;
        }
        theirs.response().await?;

        let due = 2 * ADDITIONS as i64 + 1;
        let ours = match *kind {
            "count" => SharedCount::new(client, &path, 0).get().await?.0.into(),
            _ => AtomicLong::new(client, &path).get().await?,
        };
        expect_eq(&format!("our {kind}"), ours, due)?;
        expect_eq(
            &format!("their {kind}"),
            number(theirs.request(format_args!("get {kind} {path}")).await?)?,
            due,
        )?;
    }

    Ok(format!(
        "{ADDITIONS} additions of each at the same time, none lost, in {}",
        kinds.join(" and ")
    ))
}

async fn value(client: &Client, theirs: &mut ClientProcess, path: &str) -> CaseResult {
    let value = SharedValue::new(client, path, b"seed");
    let (seed, version) = value.get().await?;
    expect_eq(
        "seed",
        theirs
            .request(format_args!("get value {path}"))
            .await?
            .into_bytes(),
        seed,
    )?;

    theirs
        .request(format_args!("set value {path} theirs"))
        .await?;
    expect(
        value.set_if(b"late", version).await?.is_none(),
        "a stale version was accepted",
    )?;

    let (now, version) = value.get().await?;
    expect_eq("their value", now, b"theirs".to_vec())?;
    expect(
        value.set_if(b"ours", version).await?.is_some(),
        "the current version was refused",
    )?;
    expect_eq(
        "our value",
        theirs
            .request(format_args!("get value {path}"))
            .await?
            .as_str(),
        "ours",
    )?;

    Ok("each reads the other's value, and a stale version is refused".into())
}

async fn barriers(client: &Client, theirs: &mut ClientProcess, path: &str) -> CaseResult {
    let single = &format!("{path}/single");
    let double = &format!("{path}/double");

    let barrier = Barrier::new(client, single);
    barrier.set().await?;
    let passed = theirs
        .request(format_args!("barrier wait {single} {}", SHORT.as_millis()))
        .await?;
    expect_eq("passed a barrier that is set", passed.as_str(), "false")?;
    theirs.send(format_args!("barrier wait {single} {LONG}"))?;
    barrier.remove().await?;
    expect_eq(
        "passed one that is removed",
        theirs.response().await?.as_str(),
        "true",
    )?;

    theirs.request(format_args!("barrier set {single}")).await?;
    expect(
        timeout(SHORT, barrier.wait()).await.is_err(),
        "we passed their barrier",
    )?;
    theirs.send(format_args!("barrier remove {single}"))?;
    with_timeout("way past their barrier", barrier.wait()).await??;
    theirs.response().await?;

    for _ in 0..2 {
        theirs.send(format_args!("double enter {double} 2"))?;
        let member = with_timeout("round", DoubleBarrier::new(client, double, 2).enter()).await??;
        expect_eq("their entry", theirs.response().await?.as_str(), "true")?;
        theirs.send(format_args!("double leave {double}"))?;
        with_timeout("end of the round", member.leave()).await??;
        expect_eq("their end", theirs.response().await?.as_str(), "true")?;
    }

    Ok("either side blocks and releases the other; two rounds begun and ended together".into())
}

async fn caches(client: &Client, theirs: &mut ClientProcess, path: &str) -> CaseResult {
    let kept = PersistentNode::start(client, &format!("{path}/ours"), "1", CreateMode::Ephemeral);
    kept.created().await?;
    theirs.request(format_args!("follow - {path}")).await?;
    let cache = TreeCache::start(client, path);
    cache.ready().await?;

    let mut due = vec![format!("{path}/ours=2")];
    if theirs.name() == "curator" {
        theirs
            .request(format_args!("keep - {path}/theirs 1"))
            .await?;
        client.delete(&format!("{path}/theirs"), -1).await?;
        due.push(format!("{path}/theirs=1"));
    }
    client.delete(&format!("{path}/ours"), -1).await?;
    kept.set_data("2").await?;

    let text = |node: &CachedNode| format!("{}={}", node.path, String::from_utf8_lossy(&node.data));
    let see = || {
        cache
            .nodes()
            .iter()
            .map(|node| text(node))
            .filter(|line| !line.starts_with(&format!("{path}=")))
            .collect()
    };
    with_timeout("the same in both caches", async {
        loop {
            let theirs = theirs.request(format_args!("cached - {path}")).await?;
            let theirs: Vec<&str> = theirs
                .split(',')
                .filter(|line| !line.starts_with(&format!("{path}=")))
                .collect();
            let ours: Vec<String> = see();
            if theirs == due && ours == due {
                return Ok::<(), Failure>(());
            }
            tokio::time::sleep(super::PAUSE).await;
        }
    })
    .await??;

    kept.close().await?;
    if due.len() == 2 {
        theirs.request(format_args!("drop - {path}/theirs")).await?;
    }
    Ok(format!(
        "persistent nodes were recreated, and both caches show them: {}",
        due.join(", ")
    ))
}

async fn ttl_nodes(client: &Client, theirs: &mut ClientProcess, path: &str) -> CaseResult {
    theirs
        .request(format_args!("endure - {path}/theirs {}", TTL.as_millis()))
        .await?;
    let ours = PersistentTtlNode::start(client, &format!("{path}/ours"), "ours", TTL);
    ours.created().await?;

    let mut kept = Vec::new();
    for side in ["theirs", "ours"] {
        let node = format!("{path}/{side}");
        let touched = async || {
            client
                .children(&node)
                .await
                .is_ok_and(|(names, _)| names == ["touch"])
        };
        eventually("child that is touched", touched).await?;
        for path in [node.clone(), format!("{node}/touch")] {
            kept.push(client.get(&path).await?.1.ephemeral_owner);
        }
    }

    expect_eq("time to live of our nodes", &kept[2..], &kept[..2])?;
    Ok("the same two nodes with the same time on either side".into())
}

async fn members(client: &Client, theirs: &mut ClientProcess, path: &str) -> CaseResult {
    let ours = GroupMember::start_with(client, path, "ours", "1");
    ours.ready().await?;
    theirs.request(format_args!("join theirs {path} 2")).await?;

    let due = if theirs.name() == "kazoo" {
        "ours,theirs"
    } else {
        "ours=1,theirs=2"
    };
    with_timeout("both members on their side", async {
        while theirs.request(format_args!("members - {path}")).await? != due {}
        Ok::<(), Failure>(())
    })
    .await??;

    // kazoo adds a random prefix to the name.
    let see = |members: usize| {
        let all = ours.members();
        all.len() == members && (members < 2 || all.keys().any(|id| id.ends_with("theirs")))
    };
    eventually("both members on ours", async || see(2)).await?;

    theirs.request(format_args!("leave - {path}")).await?;
    eventually("that it has left", async || see(1)).await?;
    ours.leave().await?;
    Ok("each sees the other join, and we see it leave".into())
}

/// Enqueues `item`. `more` is its priority, due time or ID, depending on the kind.
async fn put(
    client: &Client,
    kind: &str,
    path: &str,
    item: &str,
    more: i64,
) -> Result<(), ClientError> {
    match kind {
        "simple" => SimpleQueue::new(client, path).offer(item).await,
        "priority" => {
            PriorityQueue::new(client, path)
                .put([item], more as i32)
                .await
        }
        "delay" => {
            let due = UNIX_EPOCH + Duration::from_millis(more as u64);
            DelayQueue::new(client, path).put([item], due).await
        }
        "id" => {
            IdQueue::new(client, path)
                .put([item], &more.to_string())
                .await
        }
        _ => Queue::new(client, path).put([item]).await,
    }
}

async fn take(client: &Client, kind: &str, path: &str) -> Result<String, QueueError> {
    let items = match kind {
        "simple" => vec![SimpleQueue::new(client, path).take().await?],
        "priority" => PriorityQueue::new(client, path).take().await?,
        "delay" => DelayQueue::new(client, path).take().await?,
        "id" => IdQueue::new(client, path).take().await?,
        "leased" => {
            let lease = Queue::new(client, path)
                .lease(&format!("{path}-locks"))
                .await?;
            let items = lease.items().to_vec();
            lease.done().await?;
            items
        }
        _ => Queue::new(client, path).take().await?,
    };
    Ok(String::from_utf8_lossy(&items.concat()).into_owned())
}

async fn queues(client: &Client, theirs: &mut ClientProcess, path: &str) -> CaseResult {
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_millis() as i64);
    // By priority and by due time, the second item comes first.
    let kinds = [
        ("simple", [0, 0]),
        ("queue", [0, 0]),
        ("leased", [0, 0]),
        ("id", [1, 2]),
        ("priority", [5, -5]),
        ("delay", [now + 300, now + 1]),
    ];

    for (kind, more) in kinds {
        let path = &format!("{path}/{kind}");
        let due = if more[1] < more[0] {
            ["b", "a"]
        } else {
            ["a", "b"]
        };
        let their_kind = if kind == "leased" { "queue" } else { kind };

        for (item, more) in ["a", "b"].iter().zip(more) {
            theirs
                .request(format_args!("put {their_kind} {path} {item} {more}"))
                .await?;
        }
        for item in due {
            expect_eq(
                &format!("their item of {kind}"),
                with_timeout("item", take(client, kind, path))
                    .await??
                    .as_str(),
                item,
            )?;
        }

        for (item, more) in ["a", "b"].iter().zip(more) {
            put(client, kind, path, item, more).await?;
        }
        let got = theirs.request(format_args!("out {kind} {path} 2")).await?;
        expect_eq(&format!("our items of {kind}"), got, due.join(","))?;
    }

    Ok(format!(
        "{}: items either way, in their order",
        kinds.map(|(kind, _)| kind).join(", ")
    ))
}

async fn services(client: &Client, theirs: &mut ClientProcess, path: &str) -> CaseResult {
    theirs
        .request(format_args!("register web {path} theirs heavy"))
        .await?;
    let discovery = ServiceDiscovery::<String>::new(client, path);
    let found = discovery.instances("web").await?;
    let [instance] = &found.instances[..] else {
        return Err(Failure(format!("theirs is not found: {found:?}")));
    };
    let seen = (
        instance.id.as_str(),
        instance.payload.as_deref(),
        instance.uri(),
    );
    expect_eq(
        "their instance",
        seen,
        ("theirs", Some("heavy"), "http://10.0.0.8:9001".to_string()),
    )?;

    let ours = ServiceInstance {
        id: "ours".into(),
        address: Some("10.0.0.7".into()),
        port: Some(9000),
        payload: Some("light".to_string()),
        uri_spec: instance.uri_spec.clone(),
        ..ServiceInstance::new("web")
    };
    let registration = discovery.register(ours).await?;
    let found = theirs.request(format_args!("found web {path}")).await?;
    expect_eq(
        "both",
        found.as_str(),
        "ours=light@http://10.0.0.7:9000,theirs=heavy@http://10.0.0.8:9001",
    )?;

    registration.unregister().await?;
    Ok("registered here and found there, with payload and address, both ways".into())
}

/// Reproduces the incompatible lock combinations that the guide warns about.
pub(crate) async fn incompatible_locks(
    clients: &mut [ClientProcess],
    hosts: &str,
    report: Report<'_>,
) {
    for theirs in clients.iter_mut().filter(|theirs| theirs.name() == "kazoo") {
        let verdict = without_lock_pattern(hosts, theirs).await;
        report_part(
            report,
            "kazoo",
            "a lock without the -lock- pattern ignores ours",
            verdict,
        );
    }

    if let [first, second] = clients {
        let (curator, kazoo) = if first.name() == "curator" {
            (first, second)
        } else {
            (second, first)
        };
        let verdict = both_own(curator, kazoo).await;
        report_part(
            report,
            "curator and kazoo",
            "one lock has two owners, as the guide warns",
            verdict,
        );
    }
}

async fn without_lock_pattern(hosts: &str, kazoo: &mut ClientProcess) -> CaseResult {
    let client = connect(hosts).await?;
    let ours = acquire(&client, "lock", "/untold").await?;
    number(
        kazoo
            .request(format_args!("take untold /untold {LONG}"))
            .await?,
    )?;

    kazoo.request("give untold /untold").await?;
    ours.release().await?;
    client.delete_all("/untold").await?;
    Ok("kazoo acquired the lock that we hold".into())
}

async fn both_own(curator: &mut ClientProcess, kazoo: &mut ClientProcess) -> CaseResult {
    let take = |ms: &dyn Display| format!("take lock /both {ms}");
    number(kazoo.request(take(&LONG)).await?)?;
    number(curator.request(take(&LONG)).await?)?;
    for owner in [&mut *curator, &mut *kazoo] {
        owner.request("give lock /both").await?;
    }

    number(curator.request(take(&LONG)).await?)?;
    expect_eq(
        "kazoo after Curator",
        kazoo.request(take(&SHORT.as_millis())).await?.as_str(),
        "-",
    )?;
    curator.request("give lock /both").await?;
    Ok("Curator takes what kazoo has; the other way round kazoo waits".into())
}
