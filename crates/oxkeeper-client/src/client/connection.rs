//! The client's background task, which connects, moves bytes and runs timers until the session
//! ends.

use super::shared::Shared;
use super::source::Source;
use super::transport::{Connecting, Connection, Transport};
use crate::addresses::{Addresses, Target};
use crate::authenticator::{self, Authenticator};
use crate::core::hosts::Hosts;
use crate::core::session::SessionState;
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
    why: String,
    /// A session was established.
    had_session: bool,
    /// A writable server, found while this one was read-only.
    better: Option<Target>,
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
        let target = match addresses.pending(source.is_between_rounds()) {
            Some(target) => Ok(target),
            None => {
                let Some(server) = next_server(&shared, &mut source, limit).await else {
                    return;
                };
                let (host, port) = &server;
                let Some(found) =
                    unless_closed(&shared, within(limit, transport.addresses(host, *port))).await
                else {
                    return;
                };
                found
                    .map(|found| addresses.begin(&server, found))
                    .map_err(|error| {
                        format!("{host}:{port}: cannot resolve the host name: {error}")
                    })
            }
        };
        let failure = match target {
            Err(why) => Some(why),
            Ok(target) => {
                match unless_closed(
                    &shared,
                    open(&shared, &target, &*transport, login.as_deref(), limit),
                )
                .await
                {
                    None => return,
                    Some(Err(error)) => addresses
                        .failed(&target, &error)
                        .then(|| format!("{target}: {error}")),
                    Some(Ok(connection)) => {
                        let served = serve(
                            &shared,
                            connection,
                            &target.to_string(),
                            source.hosts(),
                            &transport,
                        )
                        .await;
                        if served.had_session {
                            source.hosts().connected();
                            addresses.restart(&target, served.better);
                        }
                        Some(format!("{target}: {}", served.why))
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

        if let Err(why) = &next {
            shared.lock().last_failure.clone_from(why);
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

/// Runs `what` while disconnected, and times out waiting requests meanwhile. Returns `None` if the
/// session ends first.
async fn unless_closed<T>(shared: &Shared, what: impl Future<Output = T>) -> Option<T> {
    tokio::pin!(what);
    let mut tick = interval(Duration::from_millis(TICK_MS_MAX as u64));
    while !shared.lock().session.state().is_final() {
        tokio::select! {
            done = &mut what => return Some(done),
            _ = tick.tick() => shared.expire(),
            () = shared.wake.notified() => {}
        }
    }
    None
}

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
    let mut kept_back = false;

    let mut tick = interval(Duration::from_millis(
        shared.lock().session.ping_ms().clamp(4, TICK_MS_MAX) as u64 / 4 + 1,
    ));
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);

    let mut served = Served {
        why: String::new(),
        had_session: false,
        better: None,
    };
    let search = search(shared, hosts, transport);
    tokio::pin!(search);

    loop {
        if at == output.len() {
            output.clear();
            at = 0;
            shared.lock().session.swap_output(&mut output);
        }

        let sending = at < output.len();
        let result = tokio::select! {
            read = reader.read(&mut input) => match read {
                Ok(0) if served.had_session => Err("the server closed the connection".to_string()),
                Ok(0) => Err("the server closed the connection during the handshake: it may have \
                              no quorum, require TLS, or have reached maxClientCnxns".to_string()),
                Ok(n) => shared
                    .step(|session, now| session.on_bytes(&input[..n], now))
                    .map_err(|misbehaved| format!("invalid ZooKeeper response: {misbehaved}")),
                Err(error) => Err(error.to_string()),
            },
            written = poll_fn(|cx| send(Pin::new(&mut writer), cx, &output[at..], &mut kept_back)), if sending || kept_back => {
                written.map(|n| at += n).map_err(|error| error.to_string())
            }
            () = shared.wake.notified(), if !sending => Ok(()),
            _ = tick.tick() => match shared.step(|session, now| session.on_tick(now) || session.is_stuck(now)) {
                false => {
                    shared.expire();
                    Ok(())
                }
                true => Err("the server is not responding".to_string()),
            },
            better = &mut search => {
                served.better = Some(better);
                Err("moving to a server with a quorum".to_string())
            }
        };

        let state = shared.lock().session.state();
        served.had_session |= state.is_connected();
        if let Err(why) = result {
            served.why = why;
            return served;
        }
        if state.is_final() {
            // The closeSession has its response, or the session was abandoned.
            served.why = "the session has ended".to_string();
            return served;
        }
    }
}

/// Writes, and then flushes what the connection has `kept_back`, as TLS does when the socket is
/// full. Progress is reported at once, so that cancellation cannot cause bytes to be written twice.
fn send(
    mut writer: Pin<&mut impl AsyncWrite>,
    cx: &mut Context,
    output: &[u8],
    kept_back: &mut bool,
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
        *kept_back = true;
    }

    if n == output.len() {
        match writer.poll_flush(cx) {
            Poll::Ready(flushed) => flushed.map(|()| *kept_back = false)?,
            Poll::Pending if n == 0 => return Poll::Pending,
            Poll::Pending => {}
        }
    }

    Poll::Ready(Ok(n))
}

/// While connected to a read-only server, probes for a writable one with backoff.
async fn search(shared: &Shared, hosts: &Hosts, transport: &Arc<dyn Transport>) -> Target {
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

    let mut answer = [0; 2];
    let asked = connection.write_all(b"isro").await.is_ok() && connection.flush().await.is_ok();
    asked && connection.read_exact(&mut answer).await.is_ok() && answer == *b"rw"
}

/// Waits for a session, or returns why none can be established.
pub(crate) async fn wait_connected(
    shared: &Shared,
    patience: Duration,
) -> Result<(), crate::ClientError> {
    let mut states = shared.states();
    let result = timeout(patience, async {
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
            after_ms: patience.as_millis() as i64,
            last: shared.lock().last_failure.clone(),
        })
    })
}
