//! Moves bytes between a [`Session`] and blocking sockets. Each client has a reader thread, which
//! also connects, and a timer thread for pings and timeouts. Callers write their own requests. All
//! protocol decisions are the session's.

use super::connector::{Connector, TcpConnector, Wire};
use crate::ClientError;
use crate::addresses::{Addresses, Target};
use crate::authenticator::{self, Authenticator};
use crate::core::call::{Call, Reply, ReplyReader};
use crate::core::hosts::{ConnectString, Hosts, Servers};
use crate::core::session::*;
use crate::disconnect::Disconnect;
use oxkeeper_proto::client::Password;
use oxkeeper_types::{Millis, SessionId};
use std::collections::{HashMap, VecDeque};
use std::io::{self, Read, Write};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// The limit on unread events. The oldest are dropped first.
const EVENTS_WAITING_MAX: usize = 1 << 20;

/// How often a client that waits for the KDC checks whether it was dropped.
const STOP_POLL: Duration = Duration::from_millis(100);

/// Settings of a blocking client.
#[derive(Clone)]
pub struct Options {
    /// The requested session timeout.
    pub session_timeout: Duration,
    /// How long a call waits for its response, including time spent disconnected.
    pub call_timeout: Duration,
    /// How long [`crate::blocking::Client::connect`] waits for a session, over all servers.
    pub connect_timeout: Duration,
    /// Whether to accept a read-only server, one without a quorum.
    pub read_only: bool,
    /// Credentials (scheme, data) to send at the start of every connection.
    pub auth: Vec<(String, Vec<u8>)>,
    /// An existing session to resume.
    pub resume: Option<(SessionId, Password)>,
    /// The maximum request size in bytes. Unlimited by default.
    pub request_bytes_max: usize,
    /// Shuffles the servers; `None` keeps the order of the connect string.
    pub shuffle_seed: Option<u64>,
    /// Opens connections (default: TCP). For TLS, enable the `tls` feature and use a `tls::Tls`.
    pub connector: Arc<dyn Connector>,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            session_timeout: Duration::from_secs(30),
            call_timeout: Duration::from_secs(30),
            connect_timeout: Duration::from_secs(15),
            read_only: false,
            auth: Vec::new(),
            resume: None,
            request_bytes_max: usize::MAX,
            shuffle_seed: None,
            connector: Arc::new(TcpConnector),
        }
    }
}

/// Receives the result of one call.
#[derive(Default)]
struct Slot {
    result: Mutex<Option<Result<Reply, ClientError>>>,
    filled: Condvar,
}

struct State {
    session: Session,
    slots: HashMap<Ticket, Arc<Slot>>,
    next_ticket: u64,
    events: VecDeque<Event>,
    shutdown: Option<Box<dyn Fn() + Send + Sync>>,
    /// Why the last attempt to connect failed.
    last_failure: String,
    /// The reader has output pending. The timer thread writes it, because the reader must not
    /// block: a server that cannot send its responses stops reading requests.
    flush_wanted: bool,
    stop: bool,
}

pub(crate) struct Driver {
    state: Mutex<State>,
    /// Signalled on events, state changes and on stop.
    changed: Condvar,
    /// Never wait for this lock while holding `state`.
    writer: Mutex<Option<Box<dyn Write + Send>>>,
    options: Options,
    login: Option<Box<dyn Authenticator>>,
    hosts: String,
    started: Instant,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // The thread that panicked reports it, and the data is still consistent.
    mutex
        .lock()
        .unwrap_or_else(|poisoned| poisoned.into_inner())
}

/// Ignores poisoning, as [`lock`] does.
fn wait_timeout<'a, T>(
    condvar: &Condvar,
    guard: MutexGuard<'a, T>,
    timeout: Duration,
) -> MutexGuard<'a, T> {
    let (guard, _) = condvar
        .wait_timeout(guard, timeout)
        .unwrap_or_else(|poisoned| poisoned.into_inner());
    guard
}

/// Returns `None` once the deadline is reached.
fn time_left(deadline: Instant) -> Option<Duration> {
    deadline
        .checked_duration_since(Instant::now())
        .filter(|left| !left.is_zero())
}

impl Driver {
    pub(crate) fn start(
        connect: &ConnectString,
        options: Options,
        login: Option<Box<dyn Authenticator>>,
    ) -> Result<(Arc<Driver>, Vec<JoinHandle<()>>), ClientError> {
        let Servers::Hosts(servers) = &connect.servers else {
            let reason = "the blocking client does not support dns-srv://".to_string();
            return Err(ClientError::ConnectString {
                text: connect.servers.to_string(),
                reason,
            });
        };

        let mut session = Session::new(SessionOptions {
            timeout_ms: i32::try_from(options.session_timeout.as_millis()).unwrap_or(i32::MAX),
            read_only: options.read_only,
            resume: options.resume,
            request_bytes_max: options.request_bytes_max,
        });
        session.connect_deadline = Millis(options.connect_timeout.as_millis() as i64);
        let hosts = match options.shuffle_seed {
            Some(seed) => Hosts::shuffled(servers.clone(), seed),
            None => Hosts::in_order(servers.clone()),
        };

        let driver = Arc::new(Driver {
            state: Mutex::new(State {
                session,
                slots: HashMap::new(),
                next_ticket: 1,
                events: VecDeque::new(),
                shutdown: None,
                last_failure: "no attempt was made".to_string(),
                flush_wanted: false,
                stop: false,
            }),
            changed: Condvar::new(),
            writer: Mutex::new(None),
            options,
            login,
            hosts: connect.servers.to_string(),
            started: Instant::now(),
        });

        let spawn = |name: &str, run: Box<dyn FnOnce() + Send>| {
            std::thread::Builder::new()
                .name(name.to_string())
                .spawn(run)
                .expect("the system can start a thread")
        };
        let reader = driver.clone();
        let timer = driver.clone();
        let threads = vec![
            spawn("client-reader", Box::new(move || reader.read_loop(hosts))),
            spawn("client-timer", Box::new(move || timer.timer_loop())),
        ];
        Ok((driver, threads))
    }

    fn now(&self) -> Millis {
        Millis(self.started.elapsed().as_millis() as i64)
    }

    pub(crate) fn send<T>(self: &Arc<Driver>, call: Call<T>) -> Result<Pending<T>, ClientError> {
        let reader = call.reader();
        let slot = Arc::new(Slot::default());
        let ticket = {
            let mut state = lock(&self.state);
            let ticket = Ticket(state.next_ticket);
            state.next_ticket += 1;
            state.session.submit(ticket, call.request, self.now())?;
            state.slots.insert(ticket, slot.clone());
            ticket
        };

        self.flush();
        Ok(Pending {
            driver: self.clone(),
            slot,
            ticket,
            reader,
        })
    }

    /// Writes the pending output. If another thread is writing, it writes ours too.
    fn flush(&self) {
        while lock(&self.state).session.has_output() {
            let Ok(mut writer) = self.writer.try_lock() else {
                return;
            };
            let Some(wire) = writer.as_mut() else { return };

            let bytes = lock(&self.state).session.take_output();
            if wire.write_all(&bytes).and_then(|()| wire.flush()).is_err() {
                *writer = None;
                self.break_connection();
                return;
            }
        }
    }

    fn break_connection(&self) {
        if let Some(shutdown) = &lock(&self.state).shutdown {
            shutdown();
        }
    }

    fn read_loop(&self, mut hosts: Hosts) {
        let mut addresses = Addresses::new(self.options.shuffle_seed.is_some());
        while !lock(&self.state).session.state().is_final() {
            if let Some(target) = addresses.pending(hosts.is_between_rounds()) {
                self.attempt(&target, &mut hosts, &mut addresses);
            } else {
                let ((host, port), pause_ms) = hosts.next_server();
                if !self.pause(Duration::from_millis(pause_ms as u64), false) {
                    return;
                }
                match self.options.connector.addresses(&host, port) {
                    Ok(found) => self.attempt(
                        &addresses.begin(&(host, port), found),
                        &mut hosts,
                        &mut addresses,
                    ),
                    Err(e) => {
                        lock(&self.state).last_failure =
                            format!("{host}:{port}: cannot resolve the host name: {e}")
                    }
                }
            }

            // A failed attempt ends a closing session, so first give the name's other addresses a
            // chance to deliver the close.
            if addresses.is_exhausted()
                || self.with_session(Session::state) != SessionState::Disconnected
            {
                self.deliver(|session| session.on_disconnected());
            }
        }
    }

    /// Connects to `target` and serves the connection until it ends.
    fn attempt(&self, target: &Target, hosts: &mut Hosts, addresses: &mut Addresses) {
        // Leave time to try the other servers before the session expires.
        let shares = hosts.all().len() + usize::from(!addresses.is_exhausted());
        let timeout_ms = {
            let session = &mut lock(&self.state).session;
            let share_ms = session.silence_ms_max() / shares as i64;
            share_ms.min(session.begin_attempt(self.now(), shares > 1))
        };
        let timeout = Duration::from_millis(timeout_ms.max(50) as u64);

        let (host, port) = &target.server;
        let connected = match target.address {
            Some(address) => self
                .options
                .connector
                .connect_address(host, address, timeout),
            None => self.options.connector.connect(host, *port, timeout),
        };

        match connected.and_then(|wire| self.prepare_login(target).map(|()| wire)) {
            Ok(wire) => {
                if self.serve(wire, &target.to_string()) {
                    hosts.connected();
                    addresses.restart(target, None);
                }
            }
            Err(e) => {
                if addresses.failed(target, &e) {
                    lock(&self.state).last_failure = format!("{target}: {e}");
                }
            }
        }
    }

    fn prepare_login(&self, target: &Target) -> io::Result<()> {
        let Some(login) = &self.login else {
            return Ok(());
        };

        let (sender, receiver) = channel();
        login.prepare(
            target,
            Box::new(move |prepared| drop(sender.send(prepared))),
        );

        let prepared = loop {
            match receiver.recv_timeout(STOP_POLL) {
                Err(RecvTimeoutError::Timeout) if !self.with_session(Session::state).is_final() => {
                    lock(&self.state).last_failure = authenticator::WAITING.to_owned();
                }
                result => break result.ok(),
            }
        };

        self.deliver(|session| authenticator::install(session, prepared))
            .map_err(io::Error::other)
    }

    /// Reads from a connection until it ends. Returns whether a session was established.
    fn serve(&self, mut wire: Wire, name: &str) -> bool {
        {
            let mut state = lock(&self.state);
            if state.stop {
                return false;
            }
            state.shutdown = Some(wire.shutdown);
            let now = self.now();
            state.session.on_connected(name, now);
        }
        *lock(&self.writer) = Some(wire.writer);
        self.flush();

        let mut buffer = vec![0; 256 * 1024];
        let mut had_session = false;
        let failure = loop {
            let n = match wire.reader.read(&mut buffer) {
                Ok(0) => break Disconnect::Closed,
                Ok(n) => n,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => continue,
                Err(e) => break Disconnect::Io(e),
            };

            let now = self.now();
            let result = self.deliver(|session| session.on_bytes(&buffer[..n], now));
            self.request_flush();
            if let Err(misbehaved) = result {
                break Disconnect::Protocol(misbehaved);
            }

            let session_state = lock(&self.state).session.state();
            had_session |= session_state.is_connected();
            if session_state.is_final() {
                break Disconnect::SessionEnded;
            }
        };

        let mut state = lock(&self.state);
        state.last_failure = format!("{name}: {failure}");
        if let Some(shutdown) = state.shutdown.take() {
            shutdown();
        }
        drop(state);
        *lock(&self.writer) = None;
        had_session
    }

    fn request_flush(&self) {
        let mut state = lock(&self.state);
        if state.session.has_output() {
            state.flush_wanted = true;
            self.changed.notify_all();
        }
    }

    fn timer_loop(&self) {
        loop {
            let wait = lock(&self.state).session.ping_ms().clamp(5, 1000) as u64 / 4 + 1;
            if !self.pause(Duration::from_millis(wait), true) {
                return;
            }

            let now = self.now();
            let dead = self.deliver(|session| session.on_tick(now));
            self.flush();
            if dead {
                lock(&self.state).last_failure = Disconnect::Unresponsive.to_string();
                self.break_connection();
            }
        }
    }

    /// Sleeps. With `wake_to_flush`, pending output ends the sleep. Returns false if the client has
    /// stopped.
    fn pause(&self, time: Duration, wake_to_flush: bool) -> bool {
        let deadline = Instant::now() + time;
        let mut state = lock(&self.state);
        loop {
            if state.stop {
                return false;
            }

            let Some(left) = time_left(deadline) else {
                return true;
            };
            if wake_to_flush && std::mem::take(&mut state.flush_wanted) {
                return true;
            }

            state = wait_timeout(&self.changed, state, left);
        }
    }

    /// Runs a step of the session and delivers its outcomes.
    fn deliver<R>(&self, step: impl FnOnce(&mut Session) -> R) -> R {
        let mut guard = lock(&self.state);
        let state = &mut *guard;
        let result = step(&mut state.session);

        let mut notify = false;
        for outcome in state.session.take_outcomes() {
            match outcome {
                Outcome::Done { ticket, result } => {
                    if let Some(slot) = state.slots.remove(&ticket) {
                        *lock(&slot.result) = Some(result);
                        slot.filled.notify_all();
                    }
                }
                Outcome::Event(event) => {
                    if state.events.len() == EVENTS_WAITING_MAX {
                        state.events.pop_front();
                    }
                    state.events.push_back(event);
                    notify = true;
                }
            }
        }

        if notify {
            self.changed.notify_all();
        }
        result
    }

    /// Waits until a session is established, or that has failed.
    pub(crate) fn wait_connected(&self) -> Result<(), ClientError> {
        let deadline = Instant::now() + self.options.connect_timeout;
        let mut state = lock(&self.state);
        loop {
            match state.session.state() {
                SessionState::Connected | SessionState::ConnectedReadOnly => return Ok(()),
                SessionState::Expired => {
                    return Err(ClientError::SessionExpired {
                        session: state.session.id(),
                    });
                }
                SessionState::AuthFailed => return Err(state.session.end_reason()),
                SessionState::Closed => return Err(ClientError::Closed),
                SessionState::Disconnected | SessionState::Handshake => {}
            }

            let Some(left) = deadline.checked_duration_since(Instant::now()) else {
                return Err(ClientError::Unreachable {
                    hosts: self.hosts.clone(),
                    after_ms: self.options.connect_timeout.as_millis() as i64,
                    last: state.last_failure.clone(),
                });
            };
            state = wait_timeout(&self.changed, state, left);
        }
    }

    pub(crate) fn next_event(&self, timeout: Duration) -> Option<Event> {
        let deadline = Instant::now() + timeout;
        let mut state = lock(&self.state);
        loop {
            if let Some(event) = state.events.pop_front() {
                return Some(event);
            }

            let left = deadline.checked_duration_since(Instant::now())?;
            if left.is_zero() || state.session.state().is_final() {
                return None;
            }
            state = wait_timeout(&self.changed, state, left);
        }
    }

    pub(crate) fn with_session<R>(&self, read: impl FnOnce(&Session) -> R) -> R {
        read(&lock(&self.state).session)
    }

    /// Stops without notifying the server, where the session remains until it expires.
    pub(crate) fn abandon(&self) {
        self.deliver(|session| session.abandon(SessionState::Closed));

        let mut state = lock(&self.state);
        state.stop = true;
        if let Some(shutdown) = &state.shutdown {
            shutdown();
        }
        self.changed.notify_all();
    }

    /// Drops the connection. The client reconnects automatically.
    pub(crate) fn drop_connection(&self) {
        self.break_connection();
    }
}

/// A request in flight. Dropping it does not cancel the request.
pub struct Pending<T> {
    driver: Arc<Driver>,
    slot: Arc<Slot>,
    ticket: Ticket,
    reader: ReplyReader<T>,
}

impl<T> Pending<T> {
    /// Waits for the response, up to the client's call timeout.
    pub fn wait(self) -> Result<T, ClientError> {
        let timeout = self.driver.options.call_timeout;
        self.wait_for(timeout)
    }

    /// Waits for the response, up to `timeout`.
    pub fn wait_for(self, timeout: Duration) -> Result<T, ClientError> {
        let reply = self.reply(timeout)?;
        self.reader.read(&reply, &self.driver.hosts)
    }

    /// Like [`Pending::wait_for`], and also returns the zxid in the response header.
    pub fn wait_with_zxid(
        self,
        timeout: Duration,
    ) -> Result<(T, oxkeeper_types::Zxid), ClientError> {
        let reply = self.reply(timeout)?;
        Ok((self.reader.read(&reply, &self.driver.hosts)?, reply.zxid))
    }

    /// Whether the request has completed.
    pub fn is_done(&self) -> bool {
        lock(&self.slot.result).is_some()
    }

    fn reply(&self, timeout: Duration) -> Result<Reply, ClientError> {
        let deadline = Instant::now() + timeout;
        let mut result = lock(&self.slot.result);
        loop {
            if let Some(result) = result.take() {
                return result;
            }
            let Some(left) = time_left(deadline) else {
                break;
            };
            result = wait_timeout(&self.slot.filled, result, left);
        }
        drop(result);

        let mut state = lock(&self.driver.state);
        let never_sent = state.session.withdraw(self.ticket);
        state.slots.remove(&self.ticket);
        drop(state);

        // The result may have arrived between the two locks.
        if let Some(result) = lock(&self.slot.result).take() {
            return result;
        }

        let after_ms = timeout.as_millis() as i64;
        Err(ClientError::Timeout {
            op: self.reader.op,
            path: self.reader.path.clone(),
            after_ms,
            sent: !never_sent,
        })
    }
}
