//! One-shot watches and watch streams, including across lost connections.

use super::link::Link;
use super::{CaseResult, Failure, Fixture, eventually, expect, expect_eq, until, with_timeout};
use oxkeeper_client::{Client, CreateMode, EventType, SessionState, WatchStream, Watched, retry};
use std::collections::BTreeMap;

/// Nodes that are watched at once.
const MANY: usize = 20_000;

/// One in this many of them is changed.
const SAMPLE: usize = 100;

/// Requests in flight at once.
const DEPTH: usize = 500;
const CUTS: usize = 4;

/// Nodes under the stream whose connection is cut.
const NODES: usize = 20;

pub(crate) async fn once(fixture: &mut Fixture) -> CaseResult {
    let client = fixture.client(&Link::new()).await?;
    let other = fixture.client(&Link::new()).await?;
    client.create("/once", "", CreateMode::Persistent).await?;

    let (_, created) = client.exists_and_watch("/once/a").await?;
    let (_, listed) = client.children_and_watch("/once").await?;
    other.create("/once/a", "", CreateMode::Persistent).await?;
    let event = with_timeout("creation", created).await??;
    let list = with_timeout("list", listed).await??;
    expect_eq(
        "creation",
        (event.kind, event.path.as_str()),
        (EventType::NodeCreated, "/once/a"),
    )?;
    expect_eq(
        "list",
        (list.kind, list.path.as_str()),
        (EventType::NodeChildrenChanged, "/once"),
    )?;

    let (_, changed) = client.get_and_watch("/once/a").await?;
    other.set("/once/a", "1", -1).await?;
    let change = with_timeout("change", changed).await??;
    expect_eq(
        "change",
        (change.kind, change.path.as_str()),
        (EventType::NodeDataChanged, "/once/a"),
    )?;

    let (_, deleted) = client.get_and_watch("/once/a").await?;
    other.delete_all("/once").await?;
    expect_eq(
        "end",
        with_timeout("end", deleted).await??.kind,
        EventType::NodeDeleted,
    )?;

    client.close().await?;
    other.close().await?;
    Ok("creation, change, list and end".into())
}

/// The kind and path of the next `count` events.
async fn next_events(
    stream: &mut WatchStream,
    count: usize,
) -> Result<Vec<(EventType, String)>, Failure> {
    let mut events = Vec::new();
    while events.len() < count {
        match with_timeout("event", stream.next()).await? {
            Some(Watched::Event(event)) => events.push((event.kind, event.path)),
            other => return Err(Failure(format!("{other:?} after {events:?}"))),
        }
    }
    Ok(events)
}

pub(crate) async fn streams(fixture: &mut Fixture) -> CaseResult {
    use EventType::*;
    let root = fixture.client(&Link::new()).await?;
    let other = fixture.client(&Link::new()).await?;
    root.create("/streams", "", CreateMode::Persistent).await?;
    let client = root.at("/streams")?;
    let mut node = client.watch("/a").await?;
    let mut children = client.watch("/a").children().await?;
    let mut below = client.watch("/").recursive().await?;

    other
        .create("/streams/a", "", CreateMode::Persistent)
        .await?;
    other
        .create("/streams/a/b", "", CreateMode::Persistent)
        .await?;
    other.set("/streams/a/b", "1", -1).await?;
    other.set("/streams/a", "1", -1).await?;
    other.delete("/streams/a/b", -1).await?;
    other.delete("/streams/a", -1).await?;

    let of = |events: &[(EventType, &str)]| {
        events
            .iter()
            .map(|(kind, path)| (*kind, path.to_string()))
            .collect::<Vec<_>>()
    };
    expect_eq(
        "node",
        next_events(&mut node, 3).await?,
        of(&[
            (NodeCreated, "/a"),
            (NodeDataChanged, "/a"),
            (NodeDeleted, "/a"),
        ]),
    )?;
    let expected = [
        NodeCreated,
        NodeChildrenChanged,
        NodeDataChanged,
        NodeChildrenChanged,
        NodeDeleted,
    ]
    .map(|kind| (kind, "/a"));
    expect_eq(
        "children",
        next_events(&mut children, 5).await?,
        of(&expected),
    )?;
    let expected = [
        (NodeCreated, "/a"),
        (NodeCreated, "/a/b"),
        (NodeDataChanged, "/a/b"),
        (NodeDataChanged, "/a"),
        (NodeDeleted, "/a/b"),
        (NodeDeleted, "/a"),
    ];
    expect_eq(
        "recursive",
        next_events(&mut below, 6).await?,
        of(&expected),
    )?;

    drop((node, children, below));
    client.sync("/").await?;
    let id = format!("0x{:x}", root.session().0);
    let holder = fixture.find_holder(root.session()).await?;
    let watches = || {
        fixture.ensemble.members[usize::from(holder) - 1]
            .word("wchc")
            .unwrap_or_default()
    };
    eventually("end of the watches at the server", async || {
        !watches().contains(&id)
    })
    .await?;

    root.close().await?;
    other.delete_all("/streams").await?;
    other.close().await?;
    Ok("three kinds, their events in order, and no watch left afterwards".into())
}

/// Tracks node versions from a stream, and rereads all nodes after a gap.
async fn follow(
    client: Client,
    mut stream: WatchStream,
    seen: std::sync::Arc<std::sync::Mutex<BTreeMap<String, i32>>>,
) {
    while let Some(watched) = stream.next().await {
        match watched {
            Watched::Event(event) if event.kind == EventType::NodeDataChanged => {
                *seen
                    .lock()
                    .expect("not poisoned")
                    .entry(event.path)
                    .or_default() += 1;
            }
            Watched::Event(_) => {}
            Watched::Gap => {
                for n in 0..NODES {
                    let path = format!("/cuts/{n}");
                    if let Ok((_, stat)) = retry(|| client.get(&path)).await {
                        let mut seen = seen.lock().expect("not poisoned");
                        let version = seen.entry(path).or_default();
                        // Events for the node may have been counted already.
                        *version = (*version).max(stat.version);
                    }
                }
            }
        }
    }
}

pub(crate) async fn over_cuts(fixture: &mut Fixture) -> CaseResult {
    let link = Link::new();
    let other = fixture.client(&Link::new()).await?;
    let client = fixture.client(&link).await?;
    other.create("/cuts", "", CreateMode::Persistent).await?;
    for n in 0..NODES {
        other
            .create(&format!("/cuts/{n}"), "", CreateMode::Persistent)
            .await?;
    }

    client.sync("/").await?;
    let stream = client.watch("/cuts").recursive().await?;
    let seen = std::sync::Arc::new(std::sync::Mutex::new(BTreeMap::new()));
    let following = tokio::spawn(follow(client.clone(), stream, seen.clone()));

    let mut states = client.state();
    for cut in 0..CUTS {
        for n in 0..NODES {
            if n == NODES / 2 {
                link.cut();
                until(&mut states, SessionState::Disconnected).await?;
            }
            other
                .set(&format!("/cuts/{n}"), format!("{cut}"), -1)
                .await?;
        }
        link.restore();
        until(&mut states, SessionState::Connected).await?;
    }

    // Write each node once more after the last gap, so that the final count is complete.
    for n in 0..NODES {
        other.set(&format!("/cuts/{n}"), "end", -1).await?;
    }
    let least = CUTS as i32 + 1;
    let knows_all = || {
        let seen = seen.lock().expect("not poisoned");
        seen.len() == NODES && seen.values().all(|version| *version >= least)
    };
    eventually("complete state after the gaps", async || knows_all()).await?;

    client.close().await?;
    with_timeout("end of the stream", following).await??;
    other.delete_all("/cuts").await?;
    other.close().await?;
    Ok(format!(
        "{} writes over {CUTS} cuts, none of them missed silently",
        NODES * (CUTS + 1)
    ))
}

pub(crate) async fn many(fixture: &mut Fixture) -> CaseResult {
    let client = fixture.client(&Link::new()).await?;
    let other = fixture.client(&Link::new()).await?;
    other.create("/many", "", CreateMode::Persistent).await?;

    let mut watches = BTreeMap::new();
    let names: Vec<usize> = (0..MANY).collect();
    for some in names.chunks(DEPTH) {
        let requests: Vec<_> = some
            .iter()
            .map(|n| (*n, client.exists_and_watch(&format!("/many/{n}"))))
            .collect();
        for (n, request) in requests {
            watches.insert(n, request.await?.1);
        }
    }

    let mut states = client.state();
    let holder = fixture.find_holder(client.session()).await?;
    fixture.ensemble.member(holder).kill();
    until(&mut states, SessionState::Disconnected).await?;
    until(&mut states, SessionState::Connected).await?;
    fixture.restore_servers().await?;

    for n in (0..MANY).step_by(SAMPLE) {
        let path = format!("/many/{n}");
        // This client's server may be the one that was killed.
        match retry(|| other.create(&path, "", CreateMode::Persistent)).await {
            Err(error) if error.is(oxkeeper_client::ErrorCode::NodeExists) => {}
            result => drop(result?),
        }

        let watch = watches.remove(&n).expect("every one is watched");
        let event = with_timeout("event", watch).await??;
        expect(
            event.path == path && event.kind == EventType::NodeCreated,
            format_args!("{event:?} for {path}"),
        )?;
    }

    client.close().await?;
    other.delete_all("/many").await?;
    other.close().await?;
    Ok(format!(
        "{MANY} watches moved to another server when theirs was killed; {} of them tried",
        MANY / SAMPLE
    ))
}
