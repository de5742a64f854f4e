//! The state that a client's clones share with its connection task: the session, the pending
//! requests and the watches.
//!
//! Requests enter the session under one lock, so they are sent in call order. The task does all
//! I/O; this module has no sockets.

use super::due::{Due, ResponseSender};
use super::mailbox::{Inbox, Mailbox};
use super::registry::{NewWatch, OneShotKind, Registry, StreamKind, Watched};
use crate::ClientError;
use crate::core::call::{self, Reply, Request};
use crate::core::keeper::Extended;
use crate::core::session::{Event, Outcome, Session, SessionState, Ticket};
use foldhash::fast::RandomState;
use oxkeeper_types::{ErrorCode, Millis, OpCode};
use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, oneshot};

/// The limit on a stream's unread states. Beyond it, the last one is replaced.
const STATES_WAITING_MAX: usize = 64;

/// The same limit for an event stream.
const EVENTS_WAITING_MAX: usize = 1 << 16;

pub(crate) type ResponseReceiver = oneshot::Receiver<Result<Reply, ClientError>>;

pub(crate) struct Shared {
    inner: Mutex<Inner>,
    /// Wakes the task when there is output, or the session has ended.
    pub wake: Notify,
    started: Instant,
    /// For error messages.
    pub hosts: String,
    /// How long a request waits for its response, including time spent disconnected.
    request_timeout: Duration,
    /// Requests fail instead of waiting for a connection once every server has been tried.
    is_impatient: bool,
}

pub(crate) struct Inner {
    pub session: Session,
    pub registry: Registry,
    waiting: HashMap<Ticket, Waiting, RandomState>,
    next_ticket: u64,
    states: Vec<Mailbox<SessionState>>,
    /// The subscribers to all events.
    events: Vec<Mailbox<Event>>,
    /// Why the last attempt to connect failed.
    pub last_failure: String,
}

struct Waiting {
    sender: ResponseSender,
    watch: Option<NewWatch>,
    since: Millis,
    op: OpCode,
    path: String,
}

impl Shared {
    pub(crate) fn new(
        session: Session,
        hosts: String,
        request_timeout: Duration,
        is_impatient: bool,
    ) -> Shared {
        Shared {
            inner: Mutex::new(Inner {
                session,
                registry: Registry::default(),
                waiting: HashMap::default(),
                next_ticket: 1,
                states: Vec::new(),
                events: Vec::new(),
                last_failure: "no attempt was made".to_string(),
            }),
            wake: Notify::new(),
            started: Instant::now(),
            hosts,
            request_timeout,
            is_impatient,
        }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Inner> {
        // The thread that panicked reports it, and the state is still consistent.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn now(&self) -> Millis {
        Millis(self.started.elapsed().as_millis() as i64)
    }

    /// The instant at which `now` returns `millis`, but not before the client was created.
    pub(crate) fn instant(&self, millis: Millis) -> Instant {
        self.started + Duration::from_millis(millis.0.max(0) as u64)
    }

    /// Queues a request. Its watch is registered when the response arrives.
    pub(crate) fn submit(
        &self,
        request: Request,
        watch: Option<NewWatch>,
    ) -> Result<(Ticket, ResponseReceiver), ClientError> {
        let sent = self.lock().submit(request, watch, self.now())?;
        self.wake.notify_one();
        Ok(sent)
    }

    /// Sends a request that uses Keeper's extensions. `None` if the current connection lacks them.
    pub(crate) fn submit_extended(
        &self,
        extended: Extended,
    ) -> Result<Option<(Ticket, ResponseReceiver)>, ClientError> {
        let mut inner = self.lock();
        let now = self.now();
        let ticket = inner.take_ticket();
        let named = (extended.request.op, extended.request.path.clone());
        if !inner.session.submit_extended(ticket, extended, now)? {
            return Ok(None);
        }

        let receiver = inner.wait_for(ticket, named, None, now);
        drop(inner);
        self.wake.notify_one();
        Ok(Some((ticket, receiver)))
    }

    /// Queues a request and ignores its result. If the session has ended, it is no longer needed.
    pub(crate) fn submit_silently(&self, request: Request) {
        let _ = self.submit(request, None);
    }

    /// Removes a stream, and the server's watch if it was the last of its kind. The lock is held
    /// until the removal is queued, so that a concurrent request for the same watch is sent after
    /// it.
    pub(crate) fn forget_stream(
        &self,
        path: &str,
        kind: StreamKind,
        mailbox: &Mailbox<Watched>,
        is_emulated: bool,
    ) {
        let mut inner = self.lock();
        if inner.registry.forget(path, kind, mailbox) && !is_emulated {
            self.remove_server_watch(inner, path, kind.watcher_type());
        }
    }

    /// Like [`Shared::forget_stream`], for a one-shot watch. Until its request `is_complete`, the
    /// server may have a watch that the session has not recorded.
    pub(crate) fn forget_one_shot(&self, path: &str, kind: OneShotKind, is_complete: bool) {
        let mut inner = self.lock();
        if inner.registry.forget_one_shot(path, kind) {
            let watcher_type = kind.watcher_type();
            if !is_complete || inner.session.watches().has_of_type(watcher_type, path) {
                self.remove_server_watch(inner, path, watcher_type);
            }
        }
    }

    fn remove_server_watch(&self, mut inner: MutexGuard<Inner>, path: &str, watcher_type: i32) {
        if !inner.session.state().is_connected() {
            // The server drops watches with the connection.
            inner.session.forget_watches(watcher_type, path);
        } else if !inner.registry.keeps_watches {
            // The result is ignored, as in `submit_silently`.
            let _ = inner.submit(
                call::remove_watches(path, watcher_type).request,
                None,
                self.now(),
            );
            drop(inner);
            self.wake.notify_one();
        }
    }

    /// Times out a request, unless its response has already arrived.
    pub(crate) fn give_up(&self, ticket: Ticket, after: Duration) -> Option<ClientError> {
        self.lock().give_up(ticket, after).map(|(_, error)| error)
    }

    /// Runs a step of the session and delivers its outcomes.
    pub(crate) fn step<R>(&self, step: impl FnOnce(&mut Session, Millis) -> R) -> R {
        let mut due = Due::default();
        let mut guard = self.lock();
        let inner = &mut *guard;

        let result = step(&mut inner.session, self.now());
        for outcome in inner.session.take_outcomes() {
            inner.dispatch_outcome(outcome, &mut due);
        }

        drop(guard);
        due.deliver();
        result
    }

    /// Times out overdue requests.
    pub(crate) fn expire(&self) {
        let mut inner = self.lock();
        let timeout = self.request_timeout;
        let now = self.now();
        let is_late = |waiting: &Waiting| (now - waiting.since).0 > timeout.as_millis() as i64;
        let late: Vec<Ticket> = inner
            .waiting
            .iter()
            .filter(|(_, waiting)| is_late(waiting))
            .map(|(t, _)| *t)
            .collect();

        for ticket in late {
            if let Some((sender, error)) = inner.give_up(ticket, timeout) {
                // The future may have been dropped.
                let _ = sender.send(Err(error));
            }
        }
    }

    /// Stops without notifying the server, where the session remains until it expires.
    pub(crate) fn abandon(&self) {
        self.step(|session, _| session.abandon(SessionState::Closed));
        self.wake.notify_one();
    }

    /// A stream of states that begins with the current one.
    pub(crate) fn states(&self) -> Inbox<SessionState> {
        let mailbox = Mailbox::default();
        let mut inner = self.lock();
        let state = inner.session.state();
        assert!(
            mailbox.put(state, 1, |_| {}).is_none(),
            "a new mailbox has no waiting reader"
        );

        if state.is_final() {
            mailbox.close();
        } else {
            inner.states.push(mailbox.clone());
        }
        mailbox.inbox()
    }

    pub(crate) fn forget_states(&self, mailbox: &Mailbox<SessionState>) {
        self.lock().states.retain(|other| !other.is(mailbox));
    }

    /// A stream of all events that begins with the current state.
    pub(crate) fn events(&self) -> Inbox<Event> {
        let mailbox = Mailbox::default();
        let mut inner = self.lock();
        let state = inner.session.state();
        assert!(
            mailbox.put(Event::State(state), 1, |_| {}).is_none(),
            "a new mailbox has no waiting reader"
        );

        if state.is_final() {
            mailbox.close();
        } else {
            inner.events.push(mailbox.clone());
        }
        mailbox.inbox()
    }

    pub(crate) fn forget_events(&self, mailbox: &Mailbox<Event>) {
        self.lock().events.retain(|other| !other.is(mailbox));
    }

    /// No server was reachable: an impatient client fails its waiting requests.
    pub(crate) fn on_unreachable(&self) {
        if !self.is_impatient {
            return;
        }

        let mut inner = self.lock();
        let tickets: Vec<Ticket> = inner.waiting.keys().copied().collect();
        for ticket in tickets {
            if inner.session.withdraw(ticket)
                && let Some(waiting) = inner.waiting.remove(&ticket)
            {
                let after_ms = (self.now() - waiting.since).0;
                let hosts = self.hosts.clone();
                let last = inner.last_failure.clone();
                // The future may have been dropped.
                let _ = waiting.sender.send(Err(ClientError::Unreachable {
                    hosts,
                    after_ms,
                    last,
                }));
            }
        }
    }
}

impl Inner {
    fn submit(
        &mut self,
        request: Request,
        watch: Option<NewWatch>,
        now: Millis,
    ) -> Result<(Ticket, ResponseReceiver), ClientError> {
        let ticket = self.take_ticket();
        let named = (request.op, request.path.clone());
        self.session.submit(ticket, request, now)?;
        Ok((ticket, self.wait_for(ticket, named, watch, now)))
    }

    fn take_ticket(&mut self) -> Ticket {
        self.next_ticket += 1;
        Ticket(self.next_ticket - 1)
    }

    fn wait_for(
        &mut self,
        ticket: Ticket,
        (op, path): (OpCode, String),
        watch: Option<NewWatch>,
        now: Millis,
    ) -> ResponseReceiver {
        let (sender, receiver) = oneshot::channel();
        self.waiting.insert(
            ticket,
            Waiting {
                sender,
                watch,
                since: now,
                op,
                path,
            },
        );
        receiver
    }

    /// A late response may still set a watch. The session keeps it, without a receiver.
    fn give_up(
        &mut self,
        ticket: Ticket,
        after: Duration,
    ) -> Option<(ResponseSender, ClientError)> {
        let Waiting {
            sender, op, path, ..
        } = self.waiting.remove(&ticket)?;
        let never_sent = self.session.withdraw(ticket);
        Some((
            sender,
            ClientError::Timeout {
                op,
                path,
                after_ms: after.as_millis() as i64,
                sent: !never_sent,
            },
        ))
    }

    fn finish(&mut self, ticket: Ticket, result: Result<Reply, ClientError>, due: &mut Due) {
        let Some(waiting) = self.waiting.remove(&ticket) else {
            return;
        };

        if let (Some(watch), Ok(reply)) = (waiting.watch, &result) {
            let absent = waiting.op == OpCode::Exists && reply.error == ErrorCode::NoNode.number();
            if reply.error == 0 || absent {
                self.registry.begin(&waiting.path, watch, absent);
            }
        }

        let is_unimplemented = result
            .as_ref()
            .is_ok_and(|reply| reply.error == ErrorCode::Unimplemented.number());
        self.registry.keeps_watches |= waiting.op == OpCode::RemoveWatches && is_unimplemented;

        due.responses.push((waiting.sender, result));
    }

    fn dispatch_outcome(&mut self, outcome: Outcome, due: &mut Due) {
        if let Outcome::Event(event) = &outcome {
            for mailbox in &self.events {
                due.readers
                    .extend(mailbox.put(event.clone(), EVENTS_WAITING_MAX, |last| {
                        *last = event.clone()
                    }));
            }
        }

        match outcome {
            Outcome::Done { ticket, result } => self.finish(ticket, result, due),
            Outcome::Event(Event::Watch(event)) => self.registry.fire(event, due),
            Outcome::Event(Event::Rewatched { missed: true }) => self.registry.gap(due),
            Outcome::Event(Event::Rewatched { missed: false }) => {}
            Outcome::Event(Event::State(state)) => self.on_state(state, due),
        }
    }

    fn on_state(&mut self, state: SessionState, due: &mut Due) {
        for mailbox in &self.states {
            due.readers
                .extend(mailbox.put(state, STATES_WAITING_MAX, |last| *last = state));
        }

        if state.is_final() {
            self.states.drain(..).for_each(|mailbox| mailbox.close());
            self.events.drain(..).for_each(|mailbox| mailbox.close());
            self.registry.end();
        } else if state == SessionState::Disconnected && !self.session.restores_watches {
            self.registry.drop_watches();
        }
    }
}
