//! An I/O thread: an epoll loop over the connections that it owns. The first thread also polls the
//! listeners, and does the work of other threads while it has CPU to spare
//! ([`crate::shared::hosting`]).

use super::accept::{ClientListener, TlsMode, listen};
use super::connection::{Connection, Turn};
use super::host::{GUESTS, Host};
pub use super::input::READ_BYTES;
use super::port::{ClientPort, Inbox};
use super::scratch::Buffers;
use crate::observability::metrics::bump;
use crate::shared::core_message::CoreMessage;
use crate::shared::hosting::{Guest, LoadMeter};
use crate::util::lock::lock;
use oxkeeper_machine::net::{Event, Poll, Protection, Registry, TcpStream};
use oxkeeper_machine::sync::{Arc, Mutex};
use oxkeeper_machine::time::Duration;
use oxkeeper_replica::Event as ReplicaEvent;
use oxkeeper_types::address::{listener_text, socket_text};
use oxkeeper_types::limits::TOUCH_DELAY_MS_MAX;
use oxkeeper_types::{ConnId, Millis};
use slab::Slab;
use std::cmp::Reverse;
use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::legacy::scratch::Scratch;

pub const WAKER: usize = usize::MAX;

/// Listener tokens count down from here.
const LISTENERS: usize = usize::MAX - 1;

/// The plaintext port and the TLS port.
const LISTENERS_MAX: usize = 2;

/// The maximum number of events per poll.
pub const EVENTS_MAX: usize = 1024;

/// The low bits of a [`ConnId`] are the slot in the thread's table. The high bits are never reused.
const SLOT_BITS: u32 = 24;

/// The longest and the shortest interval between checks for connections that have timed out.
const SWEEP_INTERVAL_MAX: Millis = Millis(1000);
const SWEEP_INTERVAL_MIN: Millis = Millis(100);

/// The pause after an accept fails, usually for lack of file descriptors.
const ACCEPT_PAUSE_MS: u64 = 100;

/// The connections that one iteration accepts, and those that it closes after their clients. In a
/// reconnect storm, the rest wait behind the established ones.
const CHURN_MAX: usize = 16;

#[doc(hidden)]
#[deprecated(note = "the server no longer uses it")]
pub const SUBMITTED_BYTES_MAX: usize = 4 << 20;

pub struct IoThread {
    port: Arc<ClientPort>,
    index: usize,
    poll: Poll,
    events: Vec<Event>,
    listeners: Vec<ClientListener>,
    connections: Slab<Connection>,
    /// The number of connections created so far, from which the next ID's high bits derive.
    created: u64,
    next_thread: usize,
    /// Connections with work left over from their last turn.
    again: Vec<ConnId>,
    /// Connections that their clients have closed.
    departed: VecDeque<ConnId>,
    /// The turns taken in this iteration.
    turns: usize,
    /// By listener: its backlog may not be empty.
    acceptable: [bool; LISTENERS_MAX],
    /// Connections whose next request waits for `request_throttle_max_requests`.
    stalled: Vec<ConnId>,
    scratch: Buffers,
    last_touch: Millis,
    next_sweep: Millis,
    /// The time until then, as of the last iteration.
    sweep_wait: Millis,
}

impl IoThread {
    pub fn new(
        port: Arc<ClientPort>,
        index: usize,
        poll: Poll,
        listeners: Vec<ClientListener>,
    ) -> io::Result<IoThread> {
        assert!(
            listeners.len() <= LISTENERS_MAX,
            "{} client ports",
            listeners.len()
        );
        for (at, entry) in listeners.iter().enumerate() {
            if let Some(listener) = &entry.listener {
                poll.registry().register(listener, LISTENERS - at)?;
            }
        }

        let scratch = Buffers {
            read: vec![0; READ_BYTES],
            write: Vec::with_capacity(READ_BYTES),
            ..Buffers::default()
        };
        let now = port.serving.clock.monotonic();
        let connections = Slab::new();

        Ok(IoThread {
            port,
            index,
            poll,
            events: Vec::new(),
            listeners,
            connections,
            created: 0,
            next_thread: 0,
            again: Vec::new(),
            departed: VecDeque::new(),
            turns: 0,
            acceptable: [false; LISTENERS_MAX],
            stalled: Vec::new(),
            scratch,
            last_touch: now,
            next_sweep: now + SWEEP_INTERVAL_MAX,
            sweep_wait: SWEEP_INTERVAL_MAX,
        })
    }

    /// How long to wait for events.
    fn poll_timeout(&self) -> Duration {
        let has_work = !self.again.is_empty()
            || !self.departed.is_empty()
            || !self.scratch.unwatching.is_empty()
            || self.acceptable.contains(&true)
            || self.events.len() >= EVENTS_MAX;

        let mut millis = if has_work || !self.port.io[self.index].may_sleep() {
            0
        } else if !self.stalled.is_empty() {
            self.port.options.stall_time.0.clamp(1, 500) as u64
        } else if self.listeners.iter().any(|entry| entry.failed) {
            ACCEPT_PAUSE_MS
        } else if !self.scratch.touched.is_empty() {
            TOUCH_DELAY_MS_MAX as u64 / 2
        } else {
            self.sweep_wait.0.min(500) as u64
        };

        if let Some(Reverse((at, _))) = self.scratch.timers.peek() {
            let left = *at - self.port.serving.clock.monotonic();
            millis = millis.min(left.0.max(0).unsigned_abs());
        }

        Duration::from_millis(millis)
    }

    /// Runs until the server stops.
    pub fn run(self) {
        let port = self.port.clone();
        let index = self.index;
        let thread = Arc::new(Mutex::new(self));
        let mut host = (index == 0).then(|| Host::open(&port));
        let mut meter = LoadMeter::new();

        while !port.serving.is_stopping() {
            lock(&thread).run_once(host.as_mut());
            if host.is_none()
                && let Some(load_percent) = meter.sample()
            {
                // Blocks for as long as the first thread runs this loop.
                port.core.hosting.visit(thread.clone(), load_percent);
            }
        }

        drop(host);
        let mut thread = lock(&thread);
        let slots: Vec<usize> = thread.connections.iter().map(|(slot, _)| slot).collect();
        slots.into_iter().for_each(|slot| thread.close(slot));
        port.core.enqueue(ReplicaEvent::Touched(std::mem::take(
            &mut thread.scratch.touched,
        )));
    }

    fn run_once(&mut self, host: Option<&mut Host>) {
        let timeout = self
            .poll_timeout()
            .min(host.as_ref().map_or(Duration::MAX, |host| host.timeout()));
        self.iterate(timeout, host);
        self.submit();
    }

    /// One iteration on the host's thread. Returns the time until the next is due.
    fn run_as_guest(&mut self, events: &mut Vec<CoreMessage>) -> Duration {
        self.iterate(Duration::ZERO, None);
        events.append(&mut self.scratch.submitted);
        self.poll_timeout()
    }

    /// Waits up to `timeout` for events, and gives a turn to each connection that has work.
    fn iterate(&mut self, timeout: Duration, mut host: Option<&mut Host>) {
        let mut events = std::mem::take(&mut self.events);
        match self.poll.poll(&mut events, timeout) {
            Err(error) if error.kind() != ErrorKind::Interrupted => panic!("epoll failed: {error}"),
            _ => {}
        }

        let again = std::mem::take(&mut self.again);
        for event in &events {
            match event.token {
                WAKER => {}
                token if token > LISTENERS - LISTENERS_MAX => {
                    self.acceptable[LISTENERS - token] = true
                }
                GUESTS.. => host.iter_mut().for_each(|host| host.on_event(event)),
                slot => self.on_event(slot, event),
            }
        }
        self.events = events;

        if let Some(host) = host {
            host.run(self.poll.registry(), &mut self.scratch.submitted);
        }
        self.take_inbox();

        // Writes must not wait for the turns of busy connections.
        if !again.is_empty() {
            self.submit();
        }
        self.serve_queued(again);
        self.serve_waiting();
        self.handle_churn();
        while let Some(conn) = self.scratch.large_reads.next() {
            self.serve_again([conn]);
        }
        self.port.admit_writes();

        let now = self.port.serving.clock.monotonic();
        self.report_touched(now);
        if now >= self.next_sweep {
            self.sweep(now);
        }
        self.sweep_wait = self.next_sweep - now;
    }

    /// Retries the stalled connections, and the waiting ones whose time has come.
    fn serve_waiting(&mut self) {
        for conn in std::mem::take(&mut self.stalled) {
            if let Some(slot) = self.slot_of(conn) {
                self.connections[slot].turn.is_listed_as_stalled = false;
                self.serve(slot);
            }
        }

        let mut due = Vec::new();
        while self
            .scratch
            .timers
            .peek()
            .is_some_and(|Reverse((at, _))| *at <= self.port.serving.clock.monotonic())
        {
            due.extend(self.scratch.timers.pop().map(|Reverse((_, conn))| conn));
        }
        self.serve_again(due);
    }

    /// Hands the collected events to the core, and runs a round on this thread if the core is idle.
    fn submit(&mut self) {
        if self.scratch.submitted.is_empty() && self.index == 0 {
            // A hosted link may have queued packets.
            self.port.core.help();
        } else {
            self.port.core.enqueue_and_work(&mut self.scratch.submitted);
        }
    }

    /// Closes and accepts a few connections. Closing comes first, because it makes room under the
    /// connection limits.
    fn handle_churn(&mut self) {
        let departed: Vec<ConnId> = self
            .departed
            .drain(..self.departed.len().min(CHURN_MAX))
            .collect();
        self.serve_queued(departed);

        // A turn can set about as many watches as two slices remove, so the removal keeps up with
        // any load.
        for _ in 0..=2 * std::mem::take(&mut self.turns) {
            let Some(&conn) = self.scratch.unwatching.front() else {
                break;
            };
            self.port.serving.yield_to_waiters();
            if self.port.close_watches(conn) {
                self.scratch.unwatching.pop_front();
            }
        }

        for at in 0..self.listeners.len() {
            if (self.acceptable[at] || self.listeners[at].failed) && self.departed.is_empty() {
                self.accept(at);
            }
        }
    }

    fn on_event(&mut self, slot: usize, event: &Event) {
        let Some(connection) = self.connections.get_mut(slot) else {
            return;
        };

        connection.on_event(event.readable, event.closed);
        if event.closed && !std::mem::replace(&mut connection.turn.is_queued, true) {
            self.departed.push_back(connection.id());
        }
        self.serve(slot);
    }

    /// Gives a connection its turn, unless it is already waiting for one.
    fn serve(&mut self, slot: usize) {
        let connection = &mut self.connections[slot];
        if connection.turn.is_queued {
            return;
        }

        self.turns += 1;
        match connection.run_turn(&self.port, &mut self.scratch) {
            Turn::Open => {}
            Turn::Again => {
                connection.turn.is_queued = true;
                self.again.push(connection.id());
            }
            Turn::Stalled => {
                if !connection.turn.is_listed_as_stalled {
                    connection.turn.is_listed_as_stalled = true;
                    self.stalled.push(connection.id());
                }
            }
            Turn::Closed => self.close(slot),
        }

        if std::mem::take(&mut self.scratch.have_grown) {
            // At once, because each further turn of this iteration may take more.
            let evicted = self.port.evict_if_short();
            self.serve_queued(
                evicted
                    .iter()
                    .filter(|link| link.thread == self.index)
                    .map(|link| link.conn)
                    .collect(),
            );
        }
    }

    /// Gives these connections their turn now, even if they are marked as queued.
    fn serve_queued(&mut self, conns: Vec<ConnId>) {
        for conn in conns {
            if let Some(slot) = self.slot_of(conn) {
                self.connections[slot].turn.is_queued = false;
                self.serve(slot);
            }
        }
    }

    /// The connection's slot, unless it has closed.
    fn slot_of(&self, conn: ConnId) -> Option<usize> {
        let slot = (conn.0 & ((1 << SLOT_BITS) - 1)) as usize;
        self.connections
            .get(slot)
            .filter(|connection| connection.id() == conn)
            .map(|_| slot)
    }

    /// Gives a turn to those of these connections that are still open and not queued for one.
    fn serve_again(&mut self, conns: impl IntoIterator<Item = ConnId>) {
        for conn in conns {
            if let Some(slot) = self.slot_of(conn) {
                self.serve(slot);
            }
        }
    }

    /// Adopts newly accepted connections, and serves those with new output.
    fn take_inbox(&mut self) {
        let Inbox {
            accepted,
            dirty,
            moved,
            ..
        } = self.port.io[self.index].take();

        if moved {
            self.rebind(true);
        }
        for (socket, peer) in accepted {
            self.adopt(socket, peer);
        }
        self.serve_again(dirty);
    }

    /// Moves the plaintext port to its current address. The old listener is closed first, since the
    /// two may conflict.
    fn rebind(&mut self, is_first_try: bool) {
        let Some(address) = self.port.address() else {
            return;
        };

        let is_plain = |entry: &ClientListener| entry.demand != TlsMode::Tls;
        let at = self.listeners.iter().position(is_plain).unwrap_or_else(|| {
            let mode = if self.port.options.port_unification {
                TlsMode::Either
            } else {
                TlsMode::None
            };
            self.listeners.push(ClientListener {
                listener: None,
                demand: mode,
                failed: false,
            });
            self.listeners.len() - 1
        });

        self.listeners[at].listener = None;
        let opened = listen(address, &self.port.options).and_then(|listener| {
            self.poll.registry().register(&listener, LISTENERS - at)?;
            Ok(listener)
        });

        match opened {
            Ok(listener) => {
                tracing::info!(
                    "binding to port {}, as set by the new membership",
                    listener_text(address)
                );
                self.listeners[at].listener = Some(listener);
                self.accept(at);
            }
            Err(error) => {
                if is_first_try {
                    tracing::error!(
                        "cannot listen for clients on {address}, the address in the new \
                         membership: {error}; retrying"
                    );
                }
                self.listeners[at].failed = true;
            }
        }
    }

    /// Accepts up to [`CHURN_MAX`] connections on listener `at`, or reopens it if it has no socket.
    fn accept(&mut self, at: usize) {
        let failed_before = std::mem::take(&mut self.listeners[at].failed);
        self.acceptable[at] = false;

        for _ in 0..CHURN_MAX {
            let Some(listener) = &self.listeners[at].listener else {
                return self.rebind(!failed_before);
            };
            match listener.accept() {
                Ok((socket, peer)) => self.assign(socket, peer, self.listeners[at].demand),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return,
                // The client disconnected before the accept.
                Err(error)
                    if matches!(
                        error.kind(),
                        ErrorKind::ConnectionAborted | ErrorKind::Interrupted
                    ) => {}
                Err(error) => {
                    if !failed_before {
                        tracing::warn!(
                            "cannot accept connections: {error}; check the limit of open files \
                             (ulimit -n)"
                        );
                    }
                    self.listeners[at].failed = true;
                    return;
                }
            }
        }

        self.acceptable[at] = true;
    }

    /// Gives an accepted socket to the next I/O thread in turn, unless a limit refuses it.
    fn assign(&mut self, socket: TcpStream, peer: SocketAddr, mode: TlsMode) {
        // A dual-stack listener reports IPv4 clients with IPv4-mapped addresses.
        let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
        if let Err(limit) = self.port.admit(peer.ip()) {
            tracing::warn!("Too many connections from /{} - {limit}", socket_text(peer));
            bump(&self.port.metrics.io[self.index].connections_rejected, 1);
            return;
        }

        let Some(socket) = self.wrap_tls(socket, mode) else {
            lock(&self.port.admission).left(peer.ip());
            return;
        };

        self.next_thread = (self.next_thread + 1) % self.port.io.len();
        if self.next_thread == self.index {
            self.adopt(socket, peer);
        } else {
            self.port.io[self.next_thread].give(socket, peer);
        }
    }

    /// Wraps the socket in TLS if `mode` requires it. `None` refuses the connection before the cost
    /// of a handshake.
    fn wrap_tls(&self, socket: TcpStream, mode: TlsMode) -> Option<TcpStream> {
        let options = &self.port.options;
        let metrics = &self.port.metrics;
        if mode == TlsMode::None {
            return Some(socket);
        }

        if mode == TlsMode::Tls
            && options.drops_early
            && let Err(reason) = self.port.serving.admission()
        {
            tracing::info!("closed a connection before its TLS handshake: {reason}");
            bump(&metrics.io[self.index].requests.closed_not_serving, 1);
            return None;
        }

        if options
            .tls_handshakes_max
            .is_some_and(|max| metrics.tls_handshakes() >= max as u64)
        {
            bump(&metrics.io[self.index].tls_exceeded, 1);
            return None;
        }

        bump(&metrics.io[self.index].tls_accepted, 1);
        let context = options.tls.as_ref().expect("a TLS port has a TLS context");
        Some(socket.secured(context, mode == TlsMode::Either, Vec::new()))
    }

    /// Makes an admitted socket one of this thread's connections.
    fn adopt(&mut self, socket: TcpStream, peer: SocketAddr) {
        let is_settled = socket.protection() != Protection::Unsettled;
        let entry = self.connections.vacant_entry();
        let slot = entry.key();
        assert!(slot < 1 << SLOT_BITS, "{slot} connections in one thread");

        self.created += 1;
        let threads = self.port.io.len() as u64;
        let id = ConnId((self.created * threads + self.index as u64) << SLOT_BITS | slot as u64);

        match Connection::new(
            &self.port,
            self.index,
            id,
            (socket, peer),
            self.poll.registry(),
            slot,
        ) {
            Ok(connection) => {
                entry.insert(connection);
            }
            Err(error) => {
                lock(&self.port.admission).left(peer.ip());
                if !is_settled {
                    bump(&self.port.metrics.io[self.index].tls_settled, 1);
                }
                tracing::info!(
                    "cannot set up the connection of /{}: {error}",
                    socket_text(peer)
                );
            }
        }
    }

    fn close(&mut self, slot: usize) {
        let mut connection = self.connections.remove(slot);
        if connection.has_session() && !connection.is_closing() {
            bump(&self.port.metrics.io[self.index].connections_dropped, 1);
        }
        connection.tear_down(&self.port, self.poll.registry(), &mut self.scratch);
    }

    /// Reports the active sessions to the core, which renews them. The reports are batched.
    fn report_touched(&mut self, now: Millis) {
        if self.scratch.touched.is_empty() || now - self.last_touch < Millis(TOUCH_DELAY_MS_MAX / 2)
        {
            return;
        }

        self.last_touch = now;
        let touched = std::mem::take(&mut self.scratch.touched);
        self.scratch
            .submitted
            .push(ReplicaEvent::Touched(touched).into());

        for (_, connection) in &mut self.connections {
            connection.on_reported(now);
        }
    }

    /// Closes connections that have not sent a connect request, authenticated or read their final
    /// output in time, and those that are abandoned or work in one direction only.
    fn sweep(&mut self, now: Millis) {
        let silent = self
            .connections
            .iter()
            .filter_map(|(_, c)| c.silent_at().filter(|at| *at > now));
        self.next_sweep = silent
            .fold(now + SWEEP_INTERVAL_MAX, Millis::min)
            .max(now + SWEEP_INTERVAL_MIN);

        let timeout = self.port.options.handshake_timeout;
        let late: Vec<usize> = self
            .connections
            .iter()
            .filter(|(_, c)| {
                c.is_waited_for_since()
                    .is_some_and(|since| now - since > timeout)
                    || c.is_login_overdue(&self.port, now)
                    || c.is_one_way(now)
                    || c.is_abandoned(now, timeout)
            })
            .map(|(slot, _)| slot)
            .collect();

        for slot in late {
            let connection = &mut self.connections[slot];
            if connection.is_login_overdue(&self.port, now) {
                connection.log_close("the client did not authenticate in time");
            } else if connection.has_session() && !connection.is_closing() {
                let reason = if connection.is_one_way(now) {
                    "the client has sent nothing for almost its session timeout, and does not \
                     acknowledge packets"
                } else {
                    "the client has sent nothing for longer than its session timeout"
                };
                connection.drop_backlog();
                connection.log_close(reason);
            } else if !connection.is_closing() {
                bump(&self.port.metrics.io[self.index].handshakes_expired, 1);
                connection.log_close("no connect request in time (nio.sessionlessCnxnTimeout)");
            }
            self.close(slot);
        }
    }
}

impl Guest for Mutex<IoThread> {
    fn register(&self, registry: &Registry, token: usize) -> io::Result<()> {
        registry.register_poll(&lock(self).poll, token)
    }

    fn deregister(&self, registry: &Registry) -> io::Result<()> {
        registry.deregister_poll(&lock(self).poll)
    }

    fn run(&self, _: bool, events: &mut Vec<CoreMessage>) -> Option<Duration> {
        Some(lock(self).run_as_guest(events))
    }
}
