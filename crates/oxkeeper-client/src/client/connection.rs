//! The client's background task, which connects, moves bytes and runs timers until the session
//! ends.

use super::shared::Shared;
use super::source::Source;
use super::transport::{Connecting, Connection, Transport};
use crate::addresses::{Addresses, Target};
use crate::authenticator::{self, Authenticator};
use crate::core::hosts::Hosts;
use crate::core::session::SessionState;
use crate::disconnect::Disconnect;
use std::future::{Future, poll_fn};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

/// The size of the read buffer.
const READ_BYTES: usize = 128 << 10;

/// The delay before a failed SRV lookup is retried.
const LOOKUP_PAUSE_MS: i64 = 1000;

/// The longest interval between timer checks.
const TICK_MS_MAX: i64 = 100;

/// The bounds of the backoff with which a client on a read-only server probes for a writable one,
/// as in ZooKeeper.
const SEARCH_PAUSE_MIN: Duration = Duration::from_millis(100);
const SEARCH_PAUSE_MAX: Duration = Duration::from_secs(60);
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) type Server = (String, u16);

/// The outcome of one connection.
struct Served {
    reason: Disconnect,
    /// A session was established.
    had_session: bool,
    /// A writable server, found while this one was read-only.
    writable: Option<Target>,
}

#[derive(Debug, thiserror::Error)]
#[error("{host}:{port}: cannot resolve the host name: {error}")]
struct ResolveError {
    host: String,
    port: u16,
    error: io::Error,
}

/// Runs until the session ends.
pub(crate) async fn run(
    shared: Arc<Shared>,
    mut source: Source,
    mut addresses: Addresses,
    transport: Arc<dyn Transport>,
    login: Option<Arc<dyn Authenticator>>,
) {
    loop {
        // An unresponsive server gets a third of the session timeout.
        let limit =
            Duration::from_millis((shared.lock().session.silence_ms_max() / 2).max(50) as u64);
        let Some(target) =
            next_target(&shared, &mut source, &mut addresses, &*transport, limit).await
        else {
            return;
        };

        let failure = match target {
            Err(error) => Some(error.to_string()),
            Ok(target) => {
                let has_others = source.hosts().all().len() > 1 || !addresses.is_exhausted();
                let attempt_ms = shared.step(|session, now| session.begin_attempt(now, has_others));
                let limit = limit.min(Duration::from_millis(attempt_ms.max(50) as u64));

                let opening = open(&shared, &target, &*transport, login.as_deref(), limit);
                match unless_closed(&shared, opening).await {
                    None => return,
                    Some(Err(error)) => addresses
                        .failed(&target, &error)
                        .then(|| format!("{target}: {error}")),
                    Some(Ok(connection)) => {
                        let name = target.to_string();
                        let served =
                            serve(&shared, connection, &name, source.hosts(), &transport).await;
                        if served.had_session {
                            source.hosts().connected();
                            addresses.restart(&target, served.writable);
                        }
                        Some(format!("{name}: {}", served.reason))
                    }
                }
            }
        };
        if let Some(failure) = failure {
            shared.lock().last_failure = failure;
        }

        // A failed attempt ends a closing session, so first give the name's other addresses a
        // chance to deliver the close.
        if addresses.is_exhausted() || shared.lock().session.state() != SessionState::Disconnected {
            shared.step(|session, _| session.on_disconnected());
        }
        if source.is_between_rounds() && addresses.is_exhausted() {
            shared.on_unreachable();
        }

        if shared.lock().session.state().is_final() {
            return;
        }
    }
}

/// Picks an address that is left from this round, or else resolves the next server's name. Returns
/// `None` once the session has ended.
async fn next_target(
    shared: &Shared,
    source: &mut Source,
    addresses: &mut Addresses,
    transport: &dyn Transport,
    limit: Duration,
) -> Option<Result<Target, ResolveError>> {
    if let Some(target) = addresses.pending(source.is_between_rounds()) {
        return Some(Ok(target));
    }

    let (host, port) = next_server(shared, source, limit).await?;
    let resolved = unless_closed(shared, within(limit, transport.addresses(&host, port))).await?;
    Some(match resolved {
        Ok(found) => Ok(addresses.begin(&(host, port), found)),
        Err(error) => Err(ResolveError { host, port, error }),
    })
}

/// Picks the next server, backing off between rounds. Returns `None` once the session has ended.
async fn next_server(shared: &Shared, source: &mut Source, limit: Duration) -> Option<Server> {
    loop {
        let next = unless_closed(shared, source.next(limit)).await?;
        let pause_ms = next
            .as_ref()
            .map_or(LOOKUP_PAUSE_MS, |(_, pause_ms)| *pause_ms);
        if pause_ms > 0 && shared.lock().session.is_closing() {
            // No server is available to receive the close.
            shared.abandon();
            return None;
        }

        if let Err(error) = &next {
            shared.lock().last_failure = error.to_string();
            shared.on_unreachable();
        }

        unless_closed(shared, sleep(jitter(pause_ms))).await?;
        if let Ok((server, _)) = next {
            return Some(server);
        }
    }
}

/// Connects, then prepares the login. The Kerberos library has its own timeouts; giving up earlier
/// would pile up threads.
async fn open(
    shared: &Shared,
    target: &Target,
    transport: &dyn Transport,
    login: Option<&dyn Authenticator>,
    limit: Duration,
) -> io::Result<Box<dyn Connection>> {
    let connection = within(limit, connect(target, transport)).await?;
    if let Some(login) = login {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        login.prepare(target, Box::new(|prepared| drop(sender.send(prepared))));

        let earlier = std::mem::replace(
            &mut shared.lock().last_failure,
            authenticator::WAITING.to_owned(),
        );
        let prepared = receiver.await.ok();
        shared.lock().last_failure = earlier;

        shared
            .step(|session, _| authenticator::install(session, prepared))
            .map_err(io::Error::other)?;
    }
    Ok(connection)
}

fn connect<'a>(target: &'a Target, transport: &'a dyn Transport) -> Connecting<'a> {
    let (host, port) = &target.server;
    match target.address {
        Some(address) => transport.connect_address(host, address),
        None => transport.connect(host, *port),
    }
}

async fn within<T>(
    limit: Duration,
    operation: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let timed_out = |_| {
        io::Error::new(
            ErrorKind::TimedOut,
            format!("timed out after {} ms", limit.as_millis()),
        )
    };
    timeout(limit, operation).await.map_err(timed_out)?
}

/// Between half and all of the pause, so that the clients of a failed server do not reconnect at
/// once.
fn jitter(pause_ms: i64) -> Duration {
    let random = RandomState::new().hash_one(pause_ms) % 512;
    Duration::from_millis(pause_ms as u64 * (512 + random) / 1024)
}

/// Runs `operation` while disconnected, and times out waiting requests meanwhile. Returns `None` if
/// the session ends first.
async fn unless_closed<T>(shared: &Shared, operation: impl Future<Output = T>) -> Option<T> {
    tokio::pin!(operation);
    let mut tick = interval(Duration::from_millis(TICK_MS_MAX as u64));
    while !shared.lock().session.state().is_final() {
        tokio::select! {
            done = &mut operation => return Some(done),
            _ = tick.tick() => shared.expire(),
            () = shared.wake.notified() => {}
        }
    }
    None
}

/// Moves bytes and runs the timers on one connection until it ends.
async fn serve(
    shared: &Shared,
    connection: Box<dyn Connection>,
    name: &str,
    hosts: &Hosts,
    transport: &Arc<dyn Transport>,
) -> Served {
    let (mut reader, mut writer) = tokio::io::split(connection);
    shared.step(|session, now| session.on_connected(name, now));

    let mut input = vec![0; READ_BYTES];
    let mut output = Vec::new();
    let mut at = 0;
    let mut needs_flush = false;

    let mut tick = interval(Duration::from_millis(
        shared.lock().session.ping_ms().clamp(4, TICK_MS_MAX) as u64 / 4 + 1,
    ));
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);

    let mut had_session = false;
    let mut writable = None;
    let search = find_writable(shared, hosts, transport);
    tokio::pin!(search);

    let reason = loop {
        if at == output.len() {
            output.clear();
            at = 0;
            shared.lock().session.swap_output(&mut output);
        }

        let sending = at < output.len();
        let result = tokio::select! {
            read = reader.read(&mut input) => match read {
                Ok(0) if had_session => Err(Disconnect::Closed),
                Ok(0) => Err(Disconnect::ClosedInHandshake),
                Ok(n) => shared
                    .step(|session, now| session.on_bytes(&input[..n], now))
                    .map_err(Disconnect::Protocol),
                Err(error) => Err(Disconnect::Io(error)),
            },
            written = poll_fn(|cx| {
                send(Pin::new(&mut writer), cx, &output[at..], &mut needs_flush)
            }), if sending || needs_flush => {
                written.map(|n| at += n).map_err(Disconnect::Io)
            }
            () = shared.wake.notified(), if !sending => Ok(()),
            _ = tick.tick() => on_tick(shared),
            target = &mut search => {
                writable = Some(target);
                Err(Disconnect::FoundWritableServer)
            }
        };

        let state = shared.lock().session.state();
        had_session |= state.is_connected();
        if let Err(reason) = result {
            break reason;
        }
        if state.is_final() {
            // The closeSession has its response, or the session was abandoned.
            break Disconnect::SessionEnded;
        }
    };

    Served {
        reason,
        had_session,
        writable,
    }
}

/// Sends a ping if one is due, and times out the connection or else its overdue requests.
fn on_tick(shared: &Shared) -> Result<(), Disconnect> {
    let is_silent = shared.step(|session, now| session.on_tick(now) || session.is_stuck(now));
    if is_silent {
        return Err(Disconnect::Unresponsive);
    }

    shared.expire();
    Ok(())
}

/// Writes, and then flushes what the connection has buffered, as TLS does when the socket is
/// full. Progress is reported at once, so that cancellation cannot cause bytes to be written twice.
fn send(
    mut writer: Pin<&mut impl AsyncWrite>,
    cx: &mut Context,
    output: &[u8],
    needs_flush: &mut bool,
) -> Poll<io::Result<usize>> {
    let mut n = 0;
    if !output.is_empty() {
        n = ready!(writer.as_mut().poll_write(cx, output))?;
        if n == 0 {
            return Poll::Ready(Err(io::Error::new(
                ErrorKind::WriteZero,
                "the connection accepts no more data",
            )));
        }
        *needs_flush = true;
    }

    if n == output.len() {
        match writer.poll_flush(cx) {
            Poll::Ready(flushed) => flushed.map(|()| *needs_flush = false)?,
            Poll::Pending if n == 0 => return Poll::Pending,
            Poll::Pending => {}
        }
    }

    Poll::Ready(Ok(n))
}

/// While connected to a read-only server, probes for a writable one with backoff.
async fn find_writable(shared: &Shared, hosts: &Hosts, transport: &Arc<dyn Transport>) -> Target {
    let mut pause = SEARCH_PAUSE_MIN;
    loop {
        sleep(pause).await;
        if shared.lock().session.state() != SessionState::ConnectedReadOnly {
            continue;
        }

        for server in hosts.all() {
            let Ok(found) = within(PROBE_TIMEOUT, transport.addresses(&server.0, server.1)).await
            else {
                continue;
            };
            for target in Target::all(server, &found) {
                if let Ok(true) = timeout(PROBE_TIMEOUT, is_writable(&target, transport)).await {
                    return target;
                }
            }
        }

        pause = (pause * 2).min(SEARCH_PAUSE_MAX);
    }
}

async fn is_writable(target: &Target, transport: &Arc<dyn Transport>) -> bool {
    let Ok(mut connection) = connect(target, &**transport).await else {
        return false;
    };

    let mut response = [0; 2];
    let sent = connection.write_all(b"isro").await.is_ok() && connection.flush().await.is_ok();
    sent && connection.read_exact(&mut response).await.is_ok() && response == *b"rw"
}

/// Waits for a session, or returns why none can be established.
pub(crate) async fn wait_connected(
    shared: &Shared,
    limit: Duration,
) -> Result<(), crate::ClientError> {
    let mut states = shared.states();
    let result = timeout(limit, async {
        loop {
            let state = std::future::poll_fn(|cx| states.poll(cx)).await;
            match state {
                Some(state) if state.is_connected() => return Ok(()),
                Some(state) if !state.is_final() => {}
                _ => return Err(shared.lock().session.end_reason()),
            }
        }
    })
    .await;
    shared.forget_states(states.mailbox());

    result.unwrap_or_else(|_| {
        Err(crate::ClientError::Unreachable {
            hosts: shared.hosts.clone(),
            after_ms: limit.as_millis() as i64,
            last: shared.lock().last_failure.clone(),
        })
    })
}
