//! A client's view of killed and paused servers, cut connections and session expiry.

use super::link::Link;
use super::{
    CaseResult, Failure, Fixture, SESSION, SHORT_SESSION, builder, eventually, expect, expect_eq,
    until, with_timeout,
};
use super::{Ensemble, EnsembleError, Layout, ServerKind, join};
use oxkeeper_client::{Client, ClientError, CreateMode, ErrorCode, SessionState, retry};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Acknowledged writes between two faults.
const WRITES_BETWEEN: usize = 50;

/// Repetitions of each fault.
const ROUNDS: usize = 2;

/// The outcomes of one client's writes.
#[derive(Default)]
struct Written {
    /// Acknowledged: they must exist.
    done: BTreeSet<String>,
    /// No response: they may exist.
    open: BTreeSet<String>,
}

/// Creates nodes one at a time, without retries, until `end` is set.
async fn write(
    client: Client,
    end: Arc<AtomicBool>,
    progress: Arc<std::sync::atomic::AtomicUsize>,
) -> Result<Written, Failure> {
    let mut written = Written::default();
    for n in 0.. {
        if end.load(Ordering::SeqCst) {
            break;
        }

        let name = format!("n-{n:06}");
        match client
            .create(&format!("/moves/{name}"), "", CreateMode::Persistent)
            .await
        {
            Ok(_) => {
                written.done.insert(name);
                progress.fetch_add(1, Ordering::SeqCst);
            }
            Err(error) if error.may_have_happened() && error.is_of_the_connection() => {
                written.open.insert(name);
            }
            Err(error) => return Err(error.into()),
        }
    }

    Ok(written)
}

/// Reads the child version repeatedly, and checks that it never decreases.
async fn read(client: Client, end: Arc<AtomicBool>) -> Result<usize, Failure> {
    let mut reads = 0;
    let mut most = 0;
    while !end.load(Ordering::SeqCst) {
        let (_, stat) = retry(|| client.children("/moves")).await?;
        expect(
            stat.cversion >= most,
            format_args!("a read of version {} after one of {most}", stat.cversion),
        )?;
        reads += 1;
        most = stat.cversion;
    }

    Ok(reads)
}

pub(crate) async fn moves(fixture: &mut Fixture) -> CaseResult {
    let link = Link::new();
    let writer = fixture.client(&link).await?;
    let reader = fixture.client(&link).await?;
    writer.create("/moves", "", CreateMode::Persistent).await?;
    reader.sync("/").await?;
    let sessions = (writer.session(), reader.session());

    let end = Arc::new(AtomicBool::new(false));
    let progress = Arc::new(std::sync::atomic::AtomicUsize::new(0));
    let writing = tokio::spawn(write(writer.clone(), end.clone(), progress.clone()));
    let reading = tokio::spawn(read(reader.clone(), end.clone()));

    let mut faults = 0;
    for round in 0..ROUNDS * 3 {
        let before = progress.load(Ordering::SeqCst);
        eventually("writes before a fault", async || {
            progress.load(Ordering::SeqCst) >= before + WRITES_BETWEEN
        })
        .await?;

        let holder = fixture.find_holder(sessions.0).await?;
        match round % 3 {
            0 => fixture.ensemble.member(holder).kill(),
            1 => fixture.ensemble.member(holder).pause(),
            _ => link.cut(),
        }
        faults += 1;
        if round % 3 == 2 {
            tokio::time::sleep(Duration::from_millis(200)).await;
            link.restore();
        }

        let before = progress.load(Ordering::SeqCst);
        eventually("writes during a fault", async || {
            progress.load(Ordering::SeqCst) >= before + WRITES_BETWEEN
        })
        .await?;
        fixture.restore_servers().await?;
    }

    end.store(true, Ordering::SeqCst);
    let written = join("end of writing", writing).await?;
    let reads = join("end of reading", reading).await?;

    expect_eq("sessions", (writer.session(), reader.session()), sessions)?;
    reader.sync("/").await?;
    let there: BTreeSet<String> = reader.children("/moves").await?.0.into_iter().collect();
    let lost: Vec<_> = written.done.difference(&there).take(5).collect();
    expect(
        lost.is_empty(),
        format_args!("acknowledged but missing: {lost:?}"),
    )?;
    let strange: Vec<_> = there
        .iter()
        .filter(|name| !written.done.contains(*name) && !written.open.contains(*name))
        .collect();
    expect(
        strange.is_empty(),
        format_args!("present but never written: {strange:?}"),
    )?;

    reader.delete_all("/moves").await?;
    writer.close().await?;
    reader.close().await?;

    let done = written.done.len();
    let open = written.open.len();
    Ok(format!(
        "{faults} kills, pauses and cuts: {done} writes acknowledged and present, {open} unknown, \
         {reads} reads, none backwards"
    ))
}

pub(crate) async fn expiry(fixture: &mut Fixture) -> CaseResult {
    let link = Link::new();
    let other = fixture.client(&Link::new()).await?;
    let client = builder(&link, SHORT_SESSION)
        .connect(&fixture.hosts)
        .await?;
    let (path, _) = client
        .create("/expiry-", "", CreateMode::EphemeralSequential)
        .await?;
    let (_, watch) = client.get_and_watch(&path).await?;
    let mut stream = client.watch("/").recursive().await?;
    let mut states = client.state();

    link.cut();
    until(&mut states, SessionState::Disconnected).await?;
    let certain = client
        .lives_until()
        .ok_or(Failure("a live session has no lease".into()))?;
    eventually("end of the ephemeral node", async || {
        other.sync("/").await.is_ok() && matches!(other.exists(&path).await, Ok(None))
    })
    .await?;
    expect(
        Instant::now() >= certain,
        "the session ended before the client's lease",
    )?;

    link.restore();
    until(&mut states, SessionState::Expired).await?;
    expect_eq(
        "end of the states",
        with_timeout("end", states.next()).await?,
        None,
    )?;
    let refused = client.get("/").await.unwrap_err();
    expect(
        matches!(refused, ClientError::SessionExpired { .. }),
        refused,
    )?;

    // The watch misses what happened while the client was disconnected, but reports the expiry.
    let notified = with_timeout("end of the watch", watch).await?;
    expect(
        matches!(notified, Err(ClientError::SessionExpired { .. })),
        format_args!("{notified:?}"),
    )?;
    while with_timeout("end of the stream", stream.next())
        .await?
        .is_some()
    {}

    other.close().await?;
    Ok("its node is gone; states, requests, a watch and a stream report the expiry".into())
}

pub(crate) async fn resumption(fixture: &mut Fixture) -> CaseResult {
    let link = Link::new();
    let other = Link::new();
    let first = fixture.client(&link).await?;
    let (path, _) = first
        .create("/resumption-", "", CreateMode::EphemeralSequential)
        .await?;
    let session = first.session();
    let password = first.password();

    link.cut();
    let second = builder(&other, SESSION)
        .resume(session, password)
        .connect(&fixture.hosts)
        .await?;
    expect_eq("session", second.session(), session)?;
    let stat = second.exists(&path).await?;
    expect_eq(
        "owner",
        stat.map(|stat| stat.ephemeral_owner),
        Some(session.0),
    )?;

    let wrong = builder(&other, SESSION)
        .resume(session, [9; 16])
        .connect(&fixture.hosts)
        .await;
    expect(
        matches!(wrong, Err(ClientError::SessionExpired { .. })),
        format_args!("a wrong password: {wrong:?}"),
    )?;

    second.delete(&path, -1).await?;
    second.close().await?;
    Ok("another client resumed the session with its node; a wrong password is refused".into())
}

pub(crate) async fn deadlines(fixture: &mut Fixture) -> CaseResult {
    let client = fixture.client(&Link::new()).await?;
    client
        .create("/deadlines", "", CreateMode::Persistent)
        .await?;

    let mut states = client.state();
    for id in [1, 2, 3] {
        fixture.ensemble.member(id).kill();
    }
    until(&mut states, SessionState::Disconnected).await?;

    let started = Instant::now();
    let late = client
        .set("/deadlines", "late", -1)
        .timeout(Duration::from_millis(300))
        .await
        .unwrap_err();
    expect(
        matches!(late, ClientError::Timeout { sent: false, .. }),
        format_args!("{late}"),
    )?;
    expect(
        !late.may_have_happened() && started.elapsed() >= Duration::from_millis(300),
        late,
    )?;

    let waiting = client.set("/deadlines", "patient", -1);
    fixture.restore_servers().await?;
    expect_eq(
        "version",
        with_timeout("the write that waited", waiting)
            .await??
            .version,
        1,
    )?;

    client.delete("/deadlines", -1).await?;
    client.close().await?;
    Ok("without servers one write timed out unsent, another waited and succeeded".into())
}

/// An ensemble with read-only mode, for which ZooKeeper also needs local sessions.
fn with_read_only_mode(kind: ServerKind) -> Result<Ensemble, EnsembleError> {
    let mut layout = Layout::of(vec![(kind, false); 3]);
    let lines = [
        "readonlymode.enabled=true",
        "localSessionsEnabled=true",
        "localSessionsUpgradingEnabled=true",
    ];
    layout.extra.extend(lines.map(String::from));

    let mut ensemble = Ensemble::prepare(&layout)?;
    for member in &mut ensemble.members {
        // ZooKeeper reads this only as a system property, not from zoo.cfg.
        member.jvm_flags += " -Dreadonlymode.enabled=true";
    }
    ensemble.start_all()?;
    Ok(ensemble)
}

/// Servers without a quorum create read-only local sessions and refuse global ones (ZooKeeper's
/// `ReadOnlyZooKeeperServer.validateSession`), so a client with a global session waits.
pub(crate) async fn read_only(fixture: &mut Fixture) -> CaseResult {
    let mut fixture = Fixture::of(with_read_only_mode(
        fixture.ensemble.members[0].kind.clone(),
    )?);
    let of_the_quorum = builder(&Link::new(), Duration::from_secs(60))
        .read_only()
        .connect(&fixture.hosts)
        .await?;
    let (path, _) = of_the_quorum
        .create("/read-only-", "1", CreateMode::EphemeralSequential)
        .await?;
    let session = of_the_quorum.session();

    // The surviving server must have the node.
    fixture.ensemble.wait_caught_up()?;
    for member in &mut fixture.ensemble.members[1..] {
        member.kill();
    }
    // Until it notices the loss, it would create a local session that ends with its role.
    let survivor = &fixture.ensemble.members[0];
    eventually("server without a quorum", async || {
        survivor.word("isro").as_deref() == Some("ro")
    })
    .await?;

    let client = builder(&Link::new(), SESSION)
        .read_only()
        .connect(&fixture.hosts)
        .await?;
    let mut states = client.state();
    until(&mut states, SessionState::ConnectedReadOnly).await?;
    expect_eq("data", retry(|| client.get(&path)).await?.0, b"1".to_vec())?;
    let refused = client.set(&path, "2", -1).await.unwrap_err();
    expect(
        refused.is(ErrorCode::NotReadOnly) && !refused.may_have_happened(),
        refused,
    )?;

    fixture.restore_servers().await?;
    until(&mut states, SessionState::Connected).await?;
    retry(|| client.set(&path, "2", -1)).await?;
    let stat = with_timeout(
        "the quorum's session",
        retry(|| of_the_quorum.exists(&path)),
    )
    .await??;
    expect_eq(
        "owner",
        stat.map(|stat| stat.ephemeral_owner),
        Some(session.0),
    )?;

    of_the_quorum.close().await?;
    client.close().await?;
    Ok(
        "reads without a quorum, writes once there was one again, and a global session that \
         survived"
            .into(),
    )
}
