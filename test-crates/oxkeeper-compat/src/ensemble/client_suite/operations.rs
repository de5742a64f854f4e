//! Every operation of the protocol, and the order in which requests are sent.

use super::link::Link;
use super::{CaseResult, Failure, Fixture, expect, expect_eq};
use oxkeeper_client::{
    Acl, Client, ClientError, CreateMode, ErrorCode, Id, MultiResult, NodeOptions, Perms,
    ReadAnswer,
};
use std::time::Duration;

/// Requests in flight at once.
const REQUESTS: i32 = 500;

pub(crate) async fn all_of_them(fixture: &mut Fixture) -> CaseResult {
    let link = Link::new();
    let other = fixture.client(&Link::new()).await?;
    let root = fixture.client(&link).await?;
    root.create("/operations", "", CreateMode::Persistent)
        .await?;

    let client = root.at("/operations")?;
    modes(&client).await?;
    nodes(&client).await?;
    transactions(&client).await?;
    of_the_ensemble(&client).await?;

    // Once the close is acknowledged, the ephemeral nodes are gone on every server that has applied
    // it.
    root.close().await?;
    other.sync("/operations").await?;
    let left = other.children("/operations").await?.0;
    expect(
        !left.iter().any(|name| name.starts_with("ephemeral")),
        format_args!("left by a closed session: {left:?}"),
    )?;

    other.delete_all("/operations").await?;
    other.close().await?;
    Ok("creation in every mode, reads, writes, permissions, transactions, membership".into())
}

async fn modes(client: &Client) -> Result<(), Failure> {
    for (mode, name) in [
        (CreateMode::Persistent, "/persistent"),
        (CreateMode::Container, "/container"),
        (CreateMode::Ephemeral, "/ephemeral"),
    ] {
        let (path, stat) = client.create(name, "data", mode).await?;
        expect_eq("path", path.as_str(), name)?;
        expect_eq("length", stat.data_length, 4)?;
    }

    for (mode, name) in [
        (CreateMode::PersistentSequential, "/numbered-"),
        (CreateMode::EphemeralSequential, "/ephemeral-"),
    ] {
        let (path, _) = client.create(name, "", mode).await?;
        let number = path.strip_prefix(name).unwrap_or_default();
        expect(
            number.len() == 10 && number.parse::<i32>().is_ok(),
            format_args!("{path} has no number"),
        )?;
    }

    let short = NodeOptions::with_ttl(CreateMode::PersistentWithTtl, Duration::from_secs(3600));
    client.create("/ttl", "", short).await?;
    let numbered = NodeOptions::with_ttl(
        CreateMode::PersistentSequentialWithTtl,
        Duration::from_secs(3600),
    );
    client.create("/ttl-", "", numbered).await?;

    let again = client
        .create("/persistent", "", CreateMode::Persistent)
        .await
        .unwrap_err();
    expect(
        again.is(ErrorCode::NodeExists) && !again.may_have_happened(),
        again,
    )?;
    let below = client
        .create("/ephemeral/child", "", CreateMode::Persistent)
        .await
        .unwrap_err();
    expect(below.is(ErrorCode::NoChildrenForEphemerals), below)
}

async fn nodes(client: &Client) -> Result<(), Failure> {
    let stat = client.set("/persistent", "more data", 0).await?;
    expect_eq("version", stat.version, 1)?;
    let (data, read) = client.get("/persistent").await?;
    expect_eq("data", data, b"more data".to_vec())?;
    expect_eq("stat", read, stat)?;
    expect_eq("exists", client.exists("/persistent").await?, Some(stat))?;
    expect_eq("absent", client.exists("/nothing").await?, None)?;
    let wrong = client.set("/persistent", "", 0).await.unwrap_err();
    expect(wrong.is(ErrorCode::BadVersion), wrong)?;

    let (names, _) = client.children("/").await?;
    expect_eq("children", names.len(), 7)?;
    expect_eq("below", client.count_below("/").await?, 7)?;
    let mut ephemerals = client.ephemerals("/ephemeral").await?;
    ephemerals.sort();
    expect_eq(
        "ephemerals",
        ephemerals.first().map(String::as_str),
        Some("/ephemeral"),
    )?;
    expect_eq("number of ephemerals", ephemerals.len(), 2)?;

    let read_only = [Acl {
        perms: Perms(1),
        id: Id {
            scheme: "world".into(),
            id: "anyone".into(),
        },
    }];
    client.set_acl("/persistent", &read_only, 0).await?;
    let (acl, stat) = client.get_acl("/persistent").await?;
    expect_eq("acl", acl, read_only.to_vec())?;
    expect_eq("version of the acl", stat.aversion, 1)?;
    let refused = client.set("/persistent", "", -1).await.unwrap_err();
    expect(refused.is(ErrorCode::NoAuth), refused)?;

    client.auth("digest", b"somebody:secret").await?;
    let ids = client.who_am_i().await?;
    expect(
        ids.iter()
            .any(|id| id.scheme == "digest" && id.id.starts_with("somebody")),
        format_args!("{ids:?}"),
    )?;

    client.sync("/").await?;
    client.delete("/container", -1).await?;
    let gone = client.delete("/container", -1).await.unwrap_err();
    expect(gone.is(ErrorCode::NoNode), gone)
}

async fn transactions(client: &Client) -> Result<(), Failure> {
    let all = client
        .transaction()
        .create("/t", "1", CreateMode::Persistent)
        .set("/t", "2", 0)
        .check("/t", 1);
    let results = all
        .create("/t/u", "", CreateMode::Persistent)
        .delete("/t/u", 0)
        .commit()
        .await?;
    expect(
        matches!(
            &results[0],
            MultiResult::Create { .. } | MultiResult::Create2 { .. }
        ),
        format_args!("{results:?}"),
    )?;
    expect_eq("results", results.len(), 5)?;

    let refused = client
        .transaction()
        .set("/t", "3", -1)
        .check("/t", 77)
        .delete("/t", -1)
        .commit()
        .await
        .unwrap_err();
    match &refused {
        ClientError::Refused { at, path, .. } => {
            expect_eq(
                "the operation that stopped it",
                (*at, path.as_str()),
                (1, "/operations/t"),
            )?;
        }
        other => {
            return Err(Failure(format!("{other} instead of a refused transaction")));
        }
    }

    let responses = client
        .multi_read()
        .get("/t")
        .children("/t")
        .get("/nothing")
        .fetch()
        .await?;
    expect(
        matches!(&responses[0], ReadAnswer::Data(data, _) if data == b"2"),
        format_args!("{responses:?}"),
    )?;
    expect(
        matches!(&responses[1], ReadAnswer::Children(names) if names.is_empty()),
        format_args!("{responses:?}"),
    )?;
    expect_eq(
        "absent",
        &responses[2],
        &ReadAnswer::Error(ErrorCode::NoNode.number()),
    )
}

async fn of_the_ensemble(client: &Client) -> Result<(), Failure> {
    let (config, _) = client.config().await?;
    let config = String::from_utf8_lossy(&config).into_owned();
    expect_eq(
        "members",
        config
            .lines()
            .filter(|line| line.starts_with("server."))
            .count(),
        3,
    )?;

    let refused = client.reconfig(None, Some("3"), -1).await.unwrap_err();
    expect(refused.is(ErrorCode::ReconfigDisabled), refused)
}

pub(crate) async fn order_of_calls(fixture: &mut Fixture) -> CaseResult {
    let client = fixture.client(&Link::new()).await?;
    client.create("/order", "", CreateMode::Persistent).await?;

    // Each succeeds only if the previous one has.
    let mut sets: Vec<_> = (0..REQUESTS)
        .map(|version| client.set("/order", version.to_string(), version))
        .collect();
    let last = client.get("/order");

    // Awaited from the last to the first.
    let (data, stat) = last.await?;
    while let Some(set) = sets.pop() {
        expect_eq("version", set.await?.version, sets.len() as i32 + 1)?;
    }
    expect_eq(
        "the read after them",
        (data, stat.version),
        ((REQUESTS - 1).to_string().into_bytes(), REQUESTS),
    )?;

    client.delete("/order", -1).await?;
    client.close().await?;
    Ok(format!(
        "{REQUESTS} writes in the order of their calls, whatever order they were awaited in"
    ))
}
