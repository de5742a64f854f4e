//! One client: its session, connection and pending requests. Faults make it move, disappear and
//! return.

pub(crate) mod state;

use super::requests::{self, Operation};
use crate::check::LOCK_DIR;
use crate::keeper::{self, KeeperRequest};
use crate::network::Message;
use crate::points;
use crate::trace::Actor;
use crate::variants::{Locks, Members};
use crate::world::{ClientEvent, Event, World};
use oxkeeper_client::core::call::{Reply, Request};
use oxkeeper_client::core::keeper::{FLAGS_PATH, read_flags};
use oxkeeper_client::core::session::{Event as SessionEvent, Outcome, SessionState, Ticket};
use oxkeeper_proto::jute::Reader;
use oxkeeper_types::{ErrorCode, Millis, SessionId};
use state::{BlockingSocket, Client, Pending};

/// The connect timeout, and the pause between attempts.
const DIAL_TIMEOUT_US: u64 = 700_000;
const DIAL_PAUSE_US: u64 = 60_000;

/// The pause for a client that reconnects at once.
const HASTY_PAUSE_US: u64 = 1_000;

impl World {
    /// By the client's own clock.
    pub(super) fn client_millis(&self, c: usize) -> Millis {
        self.clients[c].clock.now(self.now).monotonic
    }

    pub(super) fn client_after(&mut self, us: u64, c: usize, event: ClientEvent) {
        let generation = self.clients[c].generation;
        self.after(us, Event::Client(c, generation, event));
    }

    pub(crate) fn on_client_event(&mut self, c: usize, event: ClientEvent) {
        if self.clients[c].away {
            return;
        }

        match event {
            ClientEvent::Connect => {
                let client = &mut self.clients[c];
                client.next_server = (client.next_server + 1) % self.hosts.len();
                let server = client.next_server;
                let node = self.client_node(c);
                let silent = self.net.is_cut(node, server) || self.net.is_cut(server, node);
                let us = if silent {
                    DIAL_TIMEOUT_US
                } else {
                    self.net.delay(node, server) + self.net.delay(server, node)
                };
                self.client_after(us, c, ClientEvent::Dialled { server });
            }
            ClientEvent::Dialled { server } => {
                let generation = self.clients[c].generation + 1;
                match self.accept_client(server, c, generation) {
                    None => {
                        let us = self.random.around(DIAL_PAUSE_US);
                        self.client_after(us, c, ClientEvent::Connect);
                    }
                    Some(key) => {
                        let now = self.client_millis(c);
                        let client = &mut self.clients[c];
                        client.generation = generation;
                        client.conn = Some((key, server));
                        client.contact.on_connected();
                        if let Some(socket) = &mut client.blocking {
                            *socket = BlockingSocket::default();
                        }
                        client
                            .session
                            .on_connected(&format!("server {}", server + 1), now);
                        self.flush_client(c);
                        self.client_after(5_000, c, ClientEvent::Tick);
                    }
                }
            }
            ClientEvent::Tick => self.on_client_tick(c),
            ClientEvent::Writable => self.on_client_writable(c),
        }
    }

    fn on_client_tick(&mut self, c: usize) {
        let now = self.client_millis(c);
        let client = &mut self.clients[c];
        if client.conn.is_none() {
            return;
        }

        // The real client closes its socket once the session is closed, without waiting for the
        // server's FIN.
        if client.session.on_tick(now) || client.session.state() == SessionState::Closed {
            return self.client_disconnects(c, true);
        }

        if client.session.state().is_connected()
            && !client.retired
            && self.now >= client.silent_until
        {
            self.submit_more(c);
            self.contend(c);
        }
        self.flush_client(c);

        let ping = self.clients[c].session.ping_ms() as u64 * 500;
        let think = self.options.think_us;
        let us = self.clients[c].random.around(think).min(ping).max(1_000);
        self.client_after(us, c, ClientEvent::Tick);
    }

    fn submit_more(&mut self, c: usize) {
        let client = &mut self.clients[c];
        if client.is_read_only {
            let data = format!("{c}.{}", client.next_ticket).into_bytes();
            let refused = client.random.chance(10);
            let (operation, request) = if refused {
                requests::write(&mut client.random, data)
            } else {
                requests::read(&mut client.random)
            };
            self.submit(c, operation, request);
            return;
        }

        let room = self.options.pipeline.saturating_sub(client.pending.len());
        let wanted = 1 + client.random.index(self.options.pipeline);
        let mut count = room.min(wanted);
        if !self.faults_ended {
            count = client.depth.adjust(count);
        }

        for _ in 0..count {
            // Every fourth client keeps to ZooKeeper's protocol.
            let uses_keeper = c % 4 != 3 && keeper::is_simulated(&self.options);
            if uses_keeper && self.clients[c].random.chance(12) && self.submit_keeper(c) {
                continue;
            }

            let client = &mut self.clients[c];
            let number = client.next_ticket + 1;
            let watches = client.watches.len();
            let mut data = format!("{c}.{number}").into_bytes();
            if number.is_multiple_of(3) {
                data.resize(self.options.knobs.data_bytes.max(data.len()), b'.');
            }

            // After the faults, a lock may wait for a session to expire, and each leader change by
            // `reconfig` resets all timeouts.
            let may_reconfigure = !self.faults_ended || self.options.locks == Locks::None;
            let reconfigures = self.options.members == Members::Asked
                && client.random.chance(1)
                && may_reconfigure;
            let (operation, request) = if reconfigures {
                requests::members(&mut client.random, self.hosts.len())
            } else {
                requests::draw(&mut client.random, data, watches, &mut client.made)
            };
            self.submit(c, operation, request);
        }
    }

    /// Reads the connection's Keeper flags, or uses an extension that they allow. Returns whether
    /// it sent anything.
    fn submit_keeper(&mut self, c: usize) -> bool {
        let now = self.client_millis(c);
        let client = &mut self.clients[c];
        client
            .keeper_requests
            .retain(|number, _| client.pending.contains_key(number));

        let (number, request) = if client.session.keeper_flags().is_none() {
            let operation = Operation::Get {
                path: FLAGS_PATH.into(),
                watch: false,
            };
            (
                self.submit(c, operation, read_flags().request),
                KeeperRequest::Flags,
            )
        } else {
            let (operation, request, extended) = keeper::draw(
                &mut client.random,
                &self.check.model,
                client.watches.len() < 12,
            );
            if client
                .session
                .submit_extended(Ticket(client.next_ticket + 1), extended, now)
                != Ok(true)
            {
                return false;
            }
            (self.record_pending(c, operation), request)
        };

        self.clients[c].keeper_requests.insert(number, request);
        true
    }

    /// Submits a request, and returns its ticket number.
    pub(super) fn submit(&mut self, c: usize, operation: Operation, request: Request) -> u64 {
        let now = self.client_millis(c);
        let number = self.record_pending(c, operation);
        let client = &mut self.clients[c];
        if client.session.submit(Ticket(number), request, now).is_err() {
            client.pending.remove(&number);
        }
        number
    }

    /// Records a request under the next ticket number, and returns that.
    fn record_pending(&mut self, c: usize, operation: Operation) -> u64 {
        let client = &mut self.clients[c];
        client.next_ticket += 1;
        let number = client.next_ticket;

        if operation == Operation::Close {
            client.abandoned.push(client.session.id());
            self.check.session_may_end(client.session.id());
        }

        let at_deposed = client
            .conn
            .is_some_and(|(_, server)| self.check.is_deposed(server));
        self.check.counts.deposed_syncs +=
            u64::from(at_deposed && matches!(operation, Operation::Sync { .. }));

        let acked_before = self.check.acked_max.max(self.check.read_max);
        let synced_before = client.synced;
        let pending = Pending {
            operation,
            acked_before,
            synced_before,
            submitted_at: self.now,
        };
        self.trace
            .note(self.now, Actor::Client(c), "ask", &[number as i64], || {
                format!("{number} {:?}", pending.operation)
            });
        client.pending.insert(number, pending);
        number
    }

    pub(super) fn flush_client(&mut self, c: usize) {
        let client = &mut self.clients[c];
        if let Some((key, _)) = client.conn
            && client.session.has_output()
        {
            let bytes = client.session.take_output();
            if client.blocking.is_some() {
                return self.send_blocking(c, key, bytes);
            }
            self.net.send(self.now, key, 0, Message::Bytes(bytes));
        }
    }

    pub(crate) fn on_client_message(&mut self, c: usize, generation: u64, message: Message) {
        if self.clients[c].generation != generation || self.clients[c].conn.is_none() {
            return;
        }

        match message {
            Message::Bytes(bytes) => {
                let now = self.client_millis(c);
                if let Err(error) = self.clients[c].session.on_bytes(&bytes, now) {
                    return self
                        .check
                        .fail("ClientProtocol", format!("client {}: {error}", c + 1));
                }

                let client = &mut self.clients[c];
                client.contact.on_received(
                    self.now,
                    bytes.len(),
                    client.timeout_us(),
                    &client.clock,
                );

                self.check_told(c);
                self.take_outcomes(c);
                self.contend(c);
                self.flush_client(c);
            }
            Message::Closed => self.client_disconnects(c, false),
        }
    }

    /// Whether the conditions of ToldBeforeExpiry hold for this client.
    pub(super) fn is_guaranteed(&self, c: usize) -> bool {
        let client = &self.clients[c];
        !client.contact.is_excused(self.now)
            && self.check.is_guaranteed(client.timeout_us(), &client.clock)
    }

    /// Checks the running clients of the sessions that have just expired.
    pub(crate) fn check_expiries(&mut self) {
        while let Some(session) = self.check.unchecked_expiries.pop() {
            let Some(c) = self
                .clients
                .iter()
                .position(|client| client.session.id() == session)
            else {
                continue;
            };

            let Client {
                contact, session, ..
            } = &self.clients[c];
            let is_connected =
                session.state() == SessionState::Connected && contact.is_connected(self.now);
            if contact.is_excused(self.now) || (is_connected && !contact.is_timely(self.now)) {
                self.check.count("expiries after late data");
            } else if self.is_guaranteed(c) {
                self.check.count("expiries of running clients");
            }
            self.check_told(c);
        }
    }

    fn check_told(&mut self, c: usize) {
        let Client {
            contact,
            session,
            conn: Some((_, server)),
            ..
        } = &self.clients[c]
        else {
            return;
        };

        let is_connected =
            session.state() == SessionState::Connected && contact.is_timely(self.now);
        if is_connected && self.check.has_expired(session.id()) && self.is_guaranteed(c) {
            let text = format!(
                "session {} of {} ms has expired, and client {} considers itself connected to \
                 server {}",
                session.id(),
                session.timeout_ms(),
                c + 1,
                server + 1
            );
            self.check.fail("ToldBeforeExpiry", text);
        }
    }

    fn take_outcomes(&mut self, c: usize) {
        for outcome in self.clients[c].session.take_outcomes() {
            match outcome {
                Outcome::Done { ticket, result } => match result {
                    Ok(reply) => {
                        self.on_response(c, ticket.0, &reply);
                        self.on_lock_response(c, ticket.0, Ok(&reply));
                    }
                    Err(error) => {
                        self.clients[c].pending.remove(&ticket.0);
                        self.on_lock_response(c, ticket.0, Err(error));
                    }
                },
                Outcome::Event(SessionEvent::Watch(event)) => {
                    self.trace
                        .note(self.now, Actor::Client(c), "event", &[event.zxid.0], || {
                            format!("{event:?}")
                        });
                    self.check.counts.events_checked += 1;
                    let client = &mut self.clients[c];
                    let verdict = client.watches.on_event(
                        &self.check.model,
                        event.kind,
                        &event.path,
                        event.zxid,
                    );
                    if let Err(text) = verdict {
                        self.check
                            .fail("Watch", format!("client {}: {text}", c + 1));
                    }
                    self.lock_changed(c, &event);
                }
                Outcome::Event(SessionEvent::State(state)) => self.on_session_state(c, state),
                Outcome::Event(SessionEvent::Rewatched { .. }) => {}
            }
        }
    }

    fn on_session_state(&mut self, c: usize, state: SessionState) {
        let session = self.clients[c].session.id();
        self.trace
            .note(self.now, Actor::Client(c), "session", &[session.0], || {
                format!("{session} is {state:?}")
            });

        if state.is_connected() {
            self.clients[c].is_read_only = state == SessionState::ConnectedReadOnly;
            if let Some((_, server)) = self.clients[c].conn {
                self.check.on_client_connected(server, session);
            }
        }

        if state == SessionState::Expired {
            // A local session also ends when its client moves or its server loses the leader.
            self.check.counts.expired += u64::from(!self.check.is_local(session));
            self.clients[c].abandoned.push(session);
            if let Some((key, _)) = self.clients[c].conn.take() {
                self.net.close(self.now, key, 0);
            }
            self.clients[c].generation += 1;
            self.clients[c].renew();
            self.client_after(DIAL_PAUSE_US, c, ClientEvent::Connect);
        }
    }

    fn on_response(&mut self, c: usize, number: u64, reply: &Reply) {
        let client = &mut self.clients[c];
        let Some(pending) = client.pending.remove(&number) else {
            return;
        };

        let session = client.session.id();
        let zxid = reply.zxid;
        let error = reply.error;
        self.trace.note(
            self.now,
            Actor::Client(c),
            "answer",
            &[number as i64, zxid.0, i64::from(error)],
            || format!("{number} at {zxid}, code {error}"),
        );

        if client.is_read_only {
            return self.check.on_read_only_reply(c, session, &pending, reply);
        }

        let seen = client.seen;
        let keeper = client.keeper_requests.remove(&number);
        self.check
            .session_is_alive(session, client.session.timeout_ms(), pending.submitted_at);

        let is_refused = error == ErrorCode::NotReadOnly.number();
        let is_unlogged = self
            .check
            .is_unlogged_failure(session, &pending.operation, reply);
        if is_refused {
            self.check_refusal_for_space(c, &pending.operation);
        } else if is_unlogged {
            self.check.on_unlogged_failure(c, seen, &pending, reply);
        } else {
            self.check
                .on_reply(c, session, seen, &pending, keeper.as_ref(), reply);
        }

        let client = &mut self.clients[c];
        if zxid > client.seen {
            client.seen = zxid;
        }

        if zxid.0 > 0
            && let Err(text) = client.watches.on_reply(&self.check.model, zxid)
        {
            self.check
                .fail("Watch", format!("client {}: {text}", c + 1));
        }
        if let Some((watching, path)) = pending.operation.watch(error == 0)
            && (error == 0 || error == points::NO_NODE)
        {
            client.watches.add(watching, path);
        }

        match &pending.operation {
            Operation::Create {
                sequential: true,
                path,
                ..
            } if error == 0 && !path.starts_with(LOCK_DIR) => {
                client.made.extend(
                    Reader::unbounded(&reply.body)
                        .required_string()
                        .map(|p| p.into_owned()),
                );
            }
            Operation::RemoveWatches { path } if error == 0 => client.watches.remove_all(path),
            Operation::Sync { .. } if error == 0 => {
                client.synced = client.synced.max(pending.acked_before)
            }
            _ => {}
        }

        client.served |=
            self.faults_ended && pending.operation.is_write() && !is_refused && !is_unlogged;

        if let Operation::Get { path, .. } = &pending.operation
            && client.write_backs > 0
            && let Ok(Some(data)) = Reader::unbounded(&reply.body).buffer()
        {
            client.write_backs -= 1;
            self.submit_set(c, path, data.to_vec());
        }
    }

    /// Ends the connection on the client's side, and schedules the next attempt.
    pub(crate) fn client_disconnects(&mut self, c: usize, sends_fin: bool) {
        let client = &mut self.clients[c];
        let Some((key, _)) = client.conn.take() else {
            return;
        };
        if sends_fin {
            self.net.close(self.now, key, 0);
        }

        let client = &mut self.clients[c];
        client.generation += 1;
        // The client treats its close as done when the connection ends, although it may not be
        // committed.
        client
            .pending
            .retain(|_, pending| pending.operation != Operation::Close);
        client.session.on_disconnected();
        let last_seen = client.session.last_zxid();
        client.watches.on_disconnected(&self.check.model, last_seen);

        self.take_outcomes(c);
        self.clients[c].pending.clear();

        let hasty = std::mem::take(&mut self.clients[c].hasty);
        let us = self
            .random
            .around(if hasty { HASTY_PAUSE_US } else { DIAL_PAUSE_US });
        if self.clients[c].session.state() == SessionState::Closed {
            self.clients[c].renew();
        }
        self.client_after(us, c, ClientEvent::Connect);
    }

    /// Moves the client at once.
    pub(crate) fn client_goes_to(&mut self, c: usize, server: usize) {
        let servers = self.hosts.len();
        let client = &mut self.clients[c];
        client.next_is(server, servers);
        client.hasty = client.conn.is_some();
        self.client_disconnects(c, true);
    }

    /// The client's machine fails. It returns with a new session.
    pub(crate) fn client_vanishes(&mut self, c: usize, politely: bool) {
        let client = &mut self.clients[c];
        client.generation += 1;
        client.away = true;

        let session = client.session.id();
        if session != SessionId::NONE {
            client.abandoned.push(session);
        }

        if let Some((key, _)) = client.conn.take() {
            if politely {
                self.net.close(self.now, key, 0);
            } else {
                self.net.silence(key, 0);
            }
        }
        self.clients[c].renew();
    }

    pub(crate) fn client_returns(&mut self, c: usize) {
        if self.clients[c].away && !self.clients[c].retired {
            self.clients[c].away = false;
            self.client_after(1_000, c, ClientEvent::Connect);
        }
    }
}
