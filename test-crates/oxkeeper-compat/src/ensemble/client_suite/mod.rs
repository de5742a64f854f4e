//! Tests the async client and its lock recipe against three Oxkeeper or ZooKeeper servers, with
//! kills, pauses, cut connections and session expiry. Acknowledged writes must exist, and refused
//! ones must not.
//!
//! [`operations`] covers the requests, [`watches`] the notifications, [`outages`] a client's view
//! of faults, and [`contenders`] a lock under faults.

mod contenders;
mod link;
mod operations;
mod outages;
mod watches;

use super::{Ensemble, EnsembleError, Layout, TIMEOUT};
use crate::Failure;
use crate::servers::ServerKind;
use link::Link;
use oxkeeper_client::{Builder, Client, SessionId, SessionState, StateStream};
use std::fmt::{Debug, Display};
use std::future::Future;
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// The polling interval.
pub(super) const PAUSE: Duration = Duration::from_millis(10);

/// The timeout of sessions that must survive faults.
const SESSION: Duration = Duration::from_secs(10);

/// The timeout of sessions that must expire.
const SHORT_SESSION: Duration = Duration::from_secs(2);

/// A short summary of a stage, or its failure.
pub(super) type CaseResult = Result<String, Failure>;

pub(super) fn expect(holds: bool, what: impl Display) -> Result<(), Failure> {
    if holds {
        Ok(())
    } else {
        Err(Failure(what.to_string()))
    }
}

pub(super) fn expect_eq<T: PartialEq + Debug>(
    what: &str,
    got: T,
    expected: T,
) -> Result<(), Failure> {
    expect(
        got == expected,
        format_args!("{what}: got {got:?}, expected {expected:?}"),
    )
}

/// Appends each member's role and recent output.
pub(super) fn with_state(failure: Failure, ensemble: &Ensemble) -> Failure {
    Failure(format!("{failure}\n{}", ensemble.state()))
}

/// Awaits `future` with a generous timeout.
pub(super) async fn with_timeout<T>(
    what: &str,
    future: impl Future<Output = T>,
) -> Result<T, Failure> {
    timeout(TIMEOUT, future)
        .await
        .map_err(|_| Failure(format!("no {what} within {} s", TIMEOUT.as_secs())))
}

/// Awaits a task. A timeout or a panic is a failure too.
async fn join<T>(what: &str, task: JoinHandle<Result<T, Failure>>) -> Result<T, Failure> {
    with_timeout(what, task).await??
}

/// Polls until the condition holds.
pub(super) async fn eventually<F: Future<Output = bool>>(
    what: &str,
    mut condition: impl FnMut() -> F,
) -> Result<(), Failure> {
    with_timeout(what, async {
        while !condition().await {
            sleep(PAUSE).await;
        }
    })
    .await
}

async fn until(states: &mut StateStream, state: SessionState) -> Result<(), Failure> {
    with_timeout(&format!("state {state:?}"), async {
        while let Some(next) = states.next().await {
            if next == state {
                return Ok(());
            }
        }
        Err(Failure(format!(
            "the session has ended before it was {state:?}"
        )))
    })
    .await?
}

pub(super) fn builder(link: &Link, session: Duration) -> Builder {
    let builder = Client::builder()
        .session_timeout(session)
        .transport(link.clone());
    builder.connect_timeout(TIMEOUT).request_timeout(TIMEOUT)
}

/// Three servers and how clients reach them.
struct Fixture {
    ensemble: Ensemble,
    hosts: String,
}

impl Fixture {
    fn of(ensemble: Ensemble) -> Fixture {
        Fixture {
            hosts: ensemble.hosts(),
            ensemble,
        }
    }

    async fn client(&self, link: &Link) -> Result<Client, Failure> {
        Ok(builder(link, SESSION).connect(&self.hosts).await?)
    }

    /// The server that holds a session.
    fn holder(&self, session: SessionId) -> Option<u8> {
        let id = format!("sid=0x{:x},", session.0);
        let alive = self
            .ensemble
            .members
            .iter()
            .filter(|member| member.is_running() && !member.is_paused());
        alive
            .filter(|member| member.word("cons").is_some_and(|text| text.contains(&id)))
            .map(|member| member.id)
            .next()
    }

    /// Polls until a server holds the session, which may be moving.
    async fn find_holder(&self, session: SessionId) -> Result<u8, Failure> {
        let since = Instant::now();
        while since.elapsed() < TIMEOUT {
            if let Some(id) = self.holder(session) {
                return Ok(id);
            }
            sleep(PAUSE).await;
        }

        Err(Failure(format!("no server holds session {session}")))
    }

    async fn restore_servers(&mut self) -> Result<(), Failure> {
        for member in self
            .ensemble
            .members
            .iter_mut()
            .filter(|member| member.is_paused())
        {
            member.resume();
        }
        self.ensemble.start_all()?;
        Ok(())
    }
}

/// Runs every stage, and calls `report` with its name and result.
pub fn run(
    kind: &ServerKind,
    report: &mut dyn FnMut(&str, Result<String, Failure>),
) -> Result<(), EnsembleError> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build();
    let runtime = runtime.expect("the system can start two threads");
    let mut fixture = Fixture::of(Ensemble::start(&Layout::of(vec![
        (kind.clone(), false);
        3
    ]))?);

    macro_rules! stages {
        ($($name:literal $stage:path),* $(,)?) => {$(
            let verdict = runtime.block_on(async {
                fixture.restore_servers().await?;
                $stage(&mut fixture).await
            });
            report($name, verdict.map_err(|failure| with_state(failure, &fixture.ensemble)));
        )*};
    }

    stages![
        "operations" operations::all_of_them,
        "order" operations::order_of_calls,
        "one-shot watches" watches::once,
        "streams" watches::streams,
        "a stream over cuts" watches::over_cuts,
        "many watches" watches::many,
        "moves" outages::moves,
        "expiry" outages::expiry,
        "resumption" outages::resumption,
        "deadlines" outages::deadlines,
        "read-only" outages::read_only,
        "lock" contenders::lock,
    ];
    Ok(())
}
