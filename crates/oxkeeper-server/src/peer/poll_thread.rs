//! The `peers` thread: accepts on the election and quorum ports, and owns every election
//! connection. It is mostly idle, since elections and new learners are rare.

use super::election::election_mesh::Mesh;
use super::listeners::{BIND_PAUSE, Listeners, Port};
use super::own_names::{OwnAddress, OwnNames};
use super::quorum::learner_listener::Learners;
use super::quorum::observer_port::{self, ObserverPort};
use super::shared::{PeerShared, PollInbox};
use crate::util::lock::lock;
use oxkeeper_machine::net::{Poll, TcpListener, TcpStream};
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::time::{Duration, Instant};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;

pub const WAKER: usize = usize::MAX;

/// The maximum number of events per poll.
pub const EVENTS_MAX: usize = 256;

/// Listener tokens count up from here, and connection tokens from 0.
const LISTENERS: usize = usize::MAX / 2;

/// The longest poll timeout.
const POLL_TIMEOUT_MAX: Duration = Duration::from_secs(5);

/// The pause after an accept fails, usually for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

pub struct PollThread {
    shared: Arc<PeerShared>,
    poll: Poll,
    listeners: Listeners,
    /// The port and address of each listener, indexed by token minus [`LISTENERS`]; `None` once it
    /// is closed.
    tokens: Vec<Option<(Port, SocketAddr)>>,
    mesh: Mesh,
    learners: Learners,
    observer_port: ObserverPort,
    /// When to retry a failed accept, since no event comes for connections still in the backlog.
    accept_again: Option<Instant>,
    /// When to retry the new addresses that could not be bound after a reconfiguration.
    bind_again: Option<Instant>,
    own_names: OwnNames,
    /// The last failure to follow a change of address, which is logged once.
    move_failure: Option<String>,
}

impl PollThread {
    pub fn new(
        shared: Arc<PeerShared>,
        poll: Poll,
        listeners: Listeners,
    ) -> io::Result<PollThread> {
        let mesh = Mesh::new(shared.clone());
        let learners = Learners::new(shared.clone());
        let own_names = OwnNames::new(&shared);
        let mut thread = PollThread {
            shared,
            poll,
            listeners,
            tokens: Vec::new(),
            mesh,
            learners,
            observer_port: ObserverPort::default(),
            accept_again: None,
            bind_again: None,
            own_names,
            move_failure: None,
        };

        thread.watch_listeners()?;
        Ok(thread)
    }

    /// Forgets the listeners that have been closed.
    fn retire_tokens(&mut self) {
        for token in &mut self.tokens {
            *token = token.filter(|key| self.listeners.has(key));
        }
    }

    /// Registers the listeners that are not polled yet.
    fn watch_listeners(&mut self) -> io::Result<()> {
        for (key, listener) in self.listeners.iter() {
            if !self.tokens.contains(&Some(*key)) {
                self.poll
                    .registry()
                    .register(listener, LISTENERS + self.tokens.len())?;
                self.tokens.push(Some(*key));
                tracing::info!("{:?} port: listening at {}", key.0, key.1);
            }
        }
        Ok(())
    }

    /// Moves the listeners to this server's addresses in the new membership.
    fn rebind(&mut self) {
        let directory = self.shared.directory.get();
        self.listeners
            .leave_others(&directory, &self.shared.options);
        self.retire_tokens();

        let failed = self.listeners.open_all(&directory, &self.shared.options);
        let watched = self.watch_listeners();
        for error in failed.iter().chain(watched.as_ref().err()) {
            tracing::error!(
                "cannot move to this server's address in the new membership: {error}; trying again"
            );
        }

        self.bind_again =
            (!failed.is_empty() || watched.is_err()).then(|| Instant::now() + BIND_PAUSE);
    }

    /// Moves the listeners to the addresses that this server's names resolve to now.
    fn follow_names(&mut self, addresses: &[OwnAddress]) {
        let (has_moved, failed) = self.listeners.follow(addresses);
        if has_moved {
            // This closes its listeners. The next update opens them at the new address.
            self.observer_port = ObserverPort::default();
        }
        self.retire_tokens();

        let failure = failed
            .into_iter()
            .chain(self.watch_listeners().err())
            .next()
            .map(|error| error.to_string());
        if let Some(error) = failure.as_ref().filter(|_| failure != self.move_failure) {
            tracing::warn!(
                "cannot move to this server's current address {error}. Check its DNS record; \
                 trying again"
            );
        }
        self.move_failure = failure;
    }

    /// Runs until the server stops.
    pub fn run(mut self) {
        let mut events = Vec::new();
        loop {
            match self.poll.poll(&mut events, self.poll_timeout()) {
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => panic!("epoll failed: {error}"),
                Ok(()) => {}
            }

            for event in &events {
                match event.token {
                    WAKER => {}
                    observer_port::TOKEN => self.accept_observers(),
                    token if token >= LISTENERS => self.accept_on(token - LISTENERS),
                    slot => self.mesh.on_event(self.poll.registry(), slot),
                }
            }
            if self.take_inbox() {
                return;
            }

            self.on_time(Instant::now());
            self.mesh.report();
        }
    }

    /// Runs the retries, lookups and timeouts that are due.
    fn on_time(&mut self, now: Instant) {
        if self.accept_again.is_some_and(|at| at <= now) {
            self.accept_again = None;
            let keys: Vec<_> = self.listeners.iter().map(|(key, _)| *key).collect();
            keys.into_iter().for_each(|key| self.accept(key));
            self.accept_observers();
        }
        if self.bind_again.is_some_and(|at| at <= now) {
            self.rebind();
        }
        if let Some(addresses) = self.own_names.poll(&self.shared, now) {
            self.follow_names(&addresses);
        }

        self.mesh.on_time(self.poll.registry(), now);
        self.learners.on_time(now);
        self.observer_port.update(&self.shared, &self.poll, now);
    }

    fn poll_timeout(&self) -> Duration {
        let times = [
            self.mesh.next_time(),
            self.learners.next_time(),
            self.accept_again,
            self.bind_again,
        ];
        let next = times
            .into_iter()
            .flatten()
            .chain(self.observer_port.retry_at)
            .chain(self.own_names.due)
            .min();
        next.map_or(POLL_TIMEOUT_MAX, |at| {
            at.saturating_duration_since(Instant::now())
        })
        .min(POLL_TIMEOUT_MAX)
    }

    /// Does the work that other threads have queued. Returns true if the server is stopping.
    fn take_inbox(&mut self) -> bool {
        let inbox = std::mem::take(&mut *lock(&self.shared.inbox));
        let PollInbox {
            frames,
            questions,
            resolved,
            stage,
            moved,
            stopping,
        } = inbox;

        if moved {
            self.rebind();
        }
        if let Some(stage) = stage {
            self.learners.enter(stage);
        }
        for found in resolved {
            self.mesh.on_resolved(self.poll.registry(), found);
        }
        for (to, frame) in frames {
            self.mesh.send(self.poll.registry(), to, frame);
        }
        for (to, frame) in questions {
            self.mesh.ask(self.poll.registry(), to, &frame);
        }

        stopping
    }

    fn accept_on(&mut self, token: usize) {
        if let Some(key) = self.tokens[token] {
            self.accept(key);
        }
    }

    fn accept(&mut self, key: (Port, SocketAddr)) {
        let (port, _) = key;
        let Some(listener) = self.listeners.get(&key) else {
            return;
        };

        while let Some((socket, address)) =
            accept_one(&self.shared, listener, port.name(), &mut self.accept_again)
        {
            match port {
                Port::Election => self.mesh.accepted(self.poll.registry(), socket, address),
                Port::Quorum => self.learners.accepted(socket, address),
            }
        }
    }

    fn accept_observers(&mut self) {
        for listener in self.observer_port.listeners() {
            while let Some((socket, address)) =
                accept_one(&self.shared, listener, "observer", &mut self.accept_again)
            {
                self.learners.serve(socket, address);
            }
        }
    }
}

/// The next waiting connection, under TLS if that is configured. A failure sets `retry_at`.
fn accept_one(
    shared: &PeerShared,
    listener: &TcpListener,
    port: &str,
    retry_at: &mut Option<Instant>,
) -> Option<(TcpStream, SocketAddr)> {
    loop {
        match listener.accept() {
            Ok((socket, address)) => {
                let address = SocketAddr::new(address.ip().to_canonical(), address.port());
                return Some((
                    shared.options.protect_accepted(socket, &shared.directory),
                    address,
                ));
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => return None,
            // The peer disconnected before the accept.
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::ConnectionAborted | ErrorKind::Interrupted
                ) => {}
            Err(error) => {
                tracing::warn!(
                    "cannot accept on the {port} port: {error}; check the limit of open files \
                     (ulimit -n)"
                );
                *retry_at = Some(Instant::now() + ACCEPT_PAUSE);
                return None;
            }
        }
    }
}
