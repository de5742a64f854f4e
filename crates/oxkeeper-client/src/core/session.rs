//! The session state machine: handshake, request matching, pings and recovery after a reconnect. It
//! consumes bytes and timestamps, and produces bytes and outcomes.

use super::call::{self, Reply, Request, WatchEffect};
use super::keeper::{self, Extended, Flags};
pub use super::outcome::*;
use super::sasl::{Mechanism, Sasl};
use super::watches::{WatchKind, Watches};
use crate::ClientError;
use bytes::Bytes;
use oxkeeper_proto::client::*;
use oxkeeper_proto::frame::{self, Frame};
use oxkeeper_proto::jute::{Reader, Writer};
use oxkeeper_types::{ErrorCode, Millis, OpCode, SessionId, Xid, Zxid};
use std::collections::VecDeque;

/// The maximum number of pending requests.
pub const REQUESTS_WAITING_MAX: usize = 1 << 20;

/// The default of `jute.maxbuffer`, in bytes.
pub const REQUEST_BYTES_MAX: usize = 0xfffff;

/// The size of a request header.
const HEADER_BYTES: usize = 8;

/// The largest frame accepted from a server, in bytes.
const FRAME_BYTES_MAX: usize = 256 << 20;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SessionOptions {
    /// The requested session timeout. The server may grant a different one.
    pub timeout_ms: i32,
    /// Whether to accept a read-only server, one without a quorum.
    pub read_only: bool,
    /// A session to resume, from [`Session::id`] and [`Session::password`].
    pub resume: Option<(SessionId, Password)>,
    /// The maximum request size in bytes. It should match the servers' `jute.maxbuffer`.
    pub request_bytes_max: usize,
}

impl Default for SessionOptions {
    /// Thirty seconds, writable servers only, a new session, and the server's default limit.
    fn default() -> SessionOptions {
        SessionOptions {
            timeout_ms: 30_000,
            read_only: false,
            resume: None,
            request_bytes_max: REQUEST_BYTES_MAX,
        }
    }
}

#[derive(Debug)]
struct InFlight {
    xid: Xid,
    /// `None` for the session's own requests.
    ticket: Option<Ticket>,
    op: OpCode,
    path: String,
    watch: WatchEffect,
    sent: Millis,
}

/// A SASL exchange in progress.
#[derive(Debug)]
struct Exchange {
    /// The xid of the token in flight.
    xid: Xid,
    /// The state after a successful exchange.
    next: SessionState,
}

#[derive(Debug)]
pub struct Session {
    options: SessionOptions,
    state: SessionState,
    id: SessionId,
    password: Password,
    /// The negotiated timeout; 0 before the first handshake.
    timeout_ms: i32,
    last_zxid: Zxid,
    next_xid: i32,
    /// Requests queued while disconnected, in order.
    waiting: VecDeque<(Ticket, Request)>,
    /// Requests in flight, in send order. Those with reserved xids are in the lists below.
    in_flight: VecDeque<InFlight>,
    pings: VecDeque<InFlight>,
    auths: VecDeque<InFlight>,
    set_watches: VecDeque<InFlight>,
    /// Credentials, sent again on every new connection: scheme and packet body.
    credentials: Vec<(String, Vec<u8>)>,
    watches: Watches,
    /// If not, a lost connection removes all watches.
    pub(crate) restores_watches: bool,
    set_watches_bytes_max: usize,
    sasl: Option<Mechanism>,
    exchange: Option<Exchange>,
    /// The rejected scheme and the reason, for error messages.
    refused: String,
    /// `None` until they have been read on this connection.
    keeper_flags: Option<Flags>,
    closing: bool,
    input: Vec<u8>,
    output: Vec<u8>,
    outcomes: Vec<Outcome>,
    last_sent: Millis,
    last_heard: Millis,
    /// When the latest request with a response was sent. The server considered the session alive at
    /// that time.
    proven: Millis,
    /// The timeout last granted by a server with a quorum; `None` until one has confirmed the
    /// session.
    quorum_timeout_ms: Option<i32>,
    /// A quorum has confirmed the session. One that a read-only server created is invalid on other
    /// servers.
    is_global: bool,
    /// The last transaction seen before the watches were registered again.
    seen_before: Zxid,
    /// For error messages.
    host: String,
    /// When the caller stops waiting for its first session.
    pub(crate) connect_deadline: Millis,
    /// See [`Session::begin_attempt`].
    attempt_ms_max: i64,
}

impl Session {
    pub fn new(options: SessionOptions) -> Session {
        let (id, password) = options
            .resume
            .unwrap_or((SessionId::NONE, [0; PASSWORD_BYTES]));
        let is_global = options.resume.is_some();
        let set_watches_bytes_max = options.request_bytes_max;
        Session {
            options,
            state: SessionState::Disconnected,
            id,
            password,
            timeout_ms: 0,
            last_zxid: Zxid::ZERO,
            next_xid: 1,
            waiting: VecDeque::new(),
            in_flight: VecDeque::new(),
            pings: VecDeque::new(),
            auths: VecDeque::new(),
            set_watches: VecDeque::new(),
            credentials: Vec::new(),
            watches: Watches::default(),
            restores_watches: true,
            set_watches_bytes_max,
            sasl: None,
            exchange: None,
            refused: String::new(),
            keeper_flags: None,
            closing: false,
            input: Vec::new(),
            output: Vec::new(),
            outcomes: Vec::new(),
            last_sent: Millis(0),
            last_heard: Millis(0),
            proven: Millis(0),
            quorum_timeout_ms: None,
            is_global,
            seen_before: Zxid::ZERO,
            host: String::new(),
            connect_deadline: Millis(0),
            attempt_ms_max: i64::MAX,
        }
    }

    /// Starts every connection with a SASL exchange.
    pub fn with_sasl(mut self, mechanism: Box<dyn Sasl>) -> Session {
        self.set_sasl(mechanism);
        self
    }

    /// For the simulator: restores watches in requests of at most this size. Not API.
    #[doc(hidden)]
    pub fn with_set_watches_bytes_max(mut self, bytes: usize) -> Session {
        self.set_watches_bytes_max = bytes;
        self
    }

    pub(crate) fn set_sasl(&mut self, mechanism: Box<dyn Sasl>) {
        self.sasl = Some(Mechanism(mechanism));
    }

    pub fn state(&self) -> SessionState {
        self.state
    }

    pub fn id(&self) -> SessionId {
        self.id
    }

    pub fn password(&self) -> Password {
        self.password
    }

    /// Whether a `closeSession` is queued or in flight.
    pub fn is_closing(&self) -> bool {
        self.closing
    }

    /// The error that requests fail with after the session has ended.
    pub fn end_reason(&self) -> ClientError {
        match self.state {
            SessionState::Expired => ClientError::SessionExpired { session: self.id },
            SessionState::AuthFailed => ClientError::AuthFailed {
                scheme: self.refused.clone(),
            },
            _ => ClientError::Closed,
        }
    }

    /// The negotiated session timeout, or the requested one before the first handshake.
    pub fn timeout_ms(&self) -> i32 {
        if self.timeout_ms > 0 {
            self.timeout_ms
        } else {
            self.options.timeout_ms.max(1)
        }
    }

    pub fn last_zxid(&self) -> Zxid {
        self.last_zxid
    }

    pub fn watches(&self) -> &Watches {
        &self.watches
    }

    /// Removes watches locally, so that they are not restored on reconnect.
    pub fn forget_watches(&mut self, watcher_type: i32, path: &str) {
        self.watches.on_removed(watcher_type, path);
    }

    pub fn take_output(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.output)
    }

    /// Like [`Session::take_output`], but reuses an empty buffer.
    pub fn swap_output(&mut self, empty: &mut Vec<u8>) {
        assert!(empty.is_empty(), "bytes in it would be lost");
        std::mem::swap(&mut self.output, empty);
    }

    pub fn has_output(&self) -> bool {
        !self.output.is_empty()
    }

    pub fn take_outcomes(&mut self) -> Vec<Outcome> {
        std::mem::take(&mut self.outcomes)
    }

    /// Starts the handshake on a new connection.
    pub fn on_connected(&mut self, host: &str, now: Millis) {
        if self.state.is_final() {
            return;
        }
        assert_eq!(
            self.state,
            SessionState::Disconnected,
            "a session has one connection at a time"
        );

        self.host = host.to_string();
        self.input.clear();
        self.output.clear();
        self.exchange = None;

        // No other server can resume a session that a read-only server created.
        let (session, password) = if self.is_global {
            (self.id, self.password.to_vec())
        } else {
            (SessionId::NONE, vec![0; PASSWORD_BYTES])
        };
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: self.last_zxid,
            timeout_ms: self.options.timeout_ms,
            session,
            password,
            read_only: Some(self.options.read_only),
        };
        frame::append(&mut self.output, |b| request.write(&mut Writer::new(b)));

        self.state = SessionState::Handshake;
        self.last_sent = now;
        self.last_heard = now;
    }

    /// Fails the requests in flight. Unsent requests stay queued.
    pub fn on_disconnected(&mut self) {
        self.keeper_flags = None;
        self.output.clear();
        self.input.clear();

        let lists = [
            &mut self.in_flight,
            &mut self.pings,
            &mut self.auths,
            &mut self.set_watches,
        ];
        for entry in lists.into_iter().flat_map(|list| list.drain(..)) {
            let Some(ticket) = entry.ticket else { continue };
            let result = if entry.op == OpCode::CloseSession {
                // The server closes the connection after its response, so losing that response is
                // harmless.
                Ok(Reply {
                    zxid: self.last_zxid,
                    error: 0,
                    body: Bytes::new(),
                })
            } else {
                let host = self.host.clone();
                Err(ClientError::ConnectionLost {
                    op: entry.op,
                    path: entry.path,
                    host,
                })
            };
            self.outcomes.push(Outcome::Done { ticket, result });
        }

        if self.closing {
            self.end(SessionState::Closed);
        } else if !self.state.is_final() && self.state != SessionState::Disconnected {
            let was_connected = self.state.is_connected();
            self.state = SessionState::Disconnected;
            if !self.restores_watches {
                self.watches = Watches::default();
            }
            if was_connected {
                self.outcomes
                    .push(Outcome::Event(Event::State(SessionState::Disconnected)));
            }
        }
    }

    fn check_limits(&self, request: &Request) -> Result<(), ClientError> {
        if self.state.is_final() || self.closing {
            return Err(self.end_reason());
        }

        let waiting = self.waiting.len() + self.in_flight.len();
        if waiting >= REQUESTS_WAITING_MAX {
            return Err(ClientError::TooManyRequests { waiting });
        }

        let bytes = HEADER_BYTES + request.body.len();
        if bytes > self.options.request_bytes_max {
            let max = self.options.request_bytes_max;
            return Err(ClientError::TooLarge {
                op: request.op,
                path: request.path.clone(),
                bytes,
                max,
            });
        }

        Ok(())
    }

    /// The extensions that this connection supports, once [`keeper::read_flags`] has had its
    /// response.
    pub fn keeper_flags(&self) -> Option<Flags> {
        self.keeper_flags
    }

    /// Sends a request if this connection supports it, and returns whether it does. It is never
    /// queued for a later one.
    pub fn submit_extended(
        &mut self,
        ticket: Ticket,
        extended: Extended,
        now: Millis,
    ) -> Result<bool, ClientError> {
        self.check_limits(&extended.request)?;

        let is_supported = self
            .keeper_flags
            .is_some_and(|flags| flags.contains(extended.needs));
        if is_supported {
            self.send_as(extended.op, Some(ticket), extended.request, now);
        }
        Ok(is_supported)
    }

    /// Queues a request, to be sent as soon as there is a connection.
    pub fn submit(
        &mut self,
        ticket: Ticket,
        request: Request,
        now: Millis,
    ) -> Result<(), ClientError> {
        self.check_limits(&request)?;

        if request.op == OpCode::CloseSession {
            self.closing = true;
        }

        if self.state.is_connected() {
            self.send_submitted(ticket, request, now);
        } else {
            self.waiting.push_back((ticket, request));
        }
        Ok(())
    }

    /// Cancels a request that is waiting for a connection. Returns whether there was one.
    pub fn withdraw(&mut self, ticket: Ticket) -> bool {
        let before = self.waiting.len();
        self.waiting.retain(|(t, _)| *t != ticket);
        before != self.waiting.len()
    }

    /// Enters a final state without notifying the server.
    pub fn abandon(&mut self, state: SessionState) {
        assert!(state.is_final(), "{state:?} is not a final state");
        self.end(state);
    }

    /// The read timeout in milliseconds: two thirds of the session timeout, as in ZooKeeper's
    /// client.
    pub fn silence_ms_max(&self) -> i64 {
        i64::from(self.timeout_ms()) * 2 / 3
    }

    /// Returns the most milliseconds that the next server may take to accept the connection, and
    /// then to respond. While the caller waits for its first session, a silent server may use only
    /// half of the time that is left, if there are others to try.
    pub(crate) fn begin_attempt(&mut self, now: Millis, has_others: bool) -> i64 {
        let left = (self.connect_deadline - now).0;
        let is_awaited = self.timeout_ms == 0 && left > 0;
        self.attempt_ms_max = if is_awaited && has_others {
            left / 2
        } else {
            i64::MAX
        };
        self.attempt_ms_max
    }

    /// The idle time in milliseconds after which a ping is sent.
    pub fn ping_ms(&self) -> i64 {
        (i64::from(self.timeout_ms()) / 3).clamp(1, 10_000)
    }

    /// The time until which the session is known to be alive, or `i64::MIN` if it is unconfirmed,
    /// closing or ended. A third of the timeout is held in reserve, because followers report
    /// activity to the leader with a delay.
    pub fn lives_until(&self) -> Millis {
        match self.quorum_timeout_ms {
            Some(timeout_ms) if !self.state.is_final() && !self.closing => {
                Millis(self.proven.0 + i64::from(timeout_ms) * 2 / 3)
            }
            _ => Millis(i64::MIN),
        }
    }

    /// Sends a ping if one is due. Returns true if the read timeout has passed and the connection
    /// must be dropped. A handshake gets half that time, which leaves time for other servers.
    pub fn on_tick(&mut self, now: Millis) -> bool {
        if self.state.is_connected() && (now - self.last_sent).0 >= self.ping_ms() {
            let ping = Request {
                op: OpCode::Ping,
                path: String::new(),
                body: Vec::new(),
                xid: Some(XID_PING),
                watch: WatchEffect::None,
            };
            self.send(None, ping, now);
        }

        let silence = (now - self.last_heard).0;
        match self.state {
            SessionState::Handshake => {
                silence >= self.attempt_ms_max.min(self.silence_ms_max() / 2)
            }
            state => state.is_connected() && silence >= self.silence_ms_max(),
        }
    }

    /// Whether a request is pending and the server has been silent for a third of the session
    /// timeout. Reconnecting at this point leaves another third to reach a different server.
    pub fn is_stuck(&self, now: Millis) -> bool {
        let lists = [&self.in_flight, &self.pings, &self.auths, &self.set_watches];
        let oldest = lists
            .into_iter()
            .filter_map(|list| list.front())
            .map(|entry| entry.sent)
            .min();
        oldest.is_some_and(|sent| (now - sent.max(self.last_heard)).0 >= self.silence_ms_max() / 2)
    }

    /// Processes bytes received from the server.
    pub fn on_bytes(&mut self, bytes: &[u8], now: Millis) -> Result<(), ServerMisbehaved> {
        self.last_heard = now;
        let mut input = std::mem::take(&mut self.input);
        input.extend_from_slice(bytes);

        let mut at = 0;
        loop {
            match frame::next(&input[at..], FRAME_BYTES_MAX) {
                Frame::Partial { .. } => break,
                Frame::BadLength(length) => return Err(ServerMisbehaved::BadLength(length)),
                Frame::Whole { body, consumed } => {
                    if self.exchange.is_some() {
                        self.on_challenge(body, now)?;
                    } else if self.state == SessionState::Handshake {
                        self.on_handshake(body, now)?;
                    } else if self.state.is_connected() {
                        self.on_reply(body)?;
                    }
                    at += consumed;
                }
            }
        }

        input.drain(..at);
        self.input = input;
        Ok(())
    }

    fn on_handshake(&mut self, body: &[u8], now: Millis) -> Result<(), ServerMisbehaved> {
        let response = ConnectResponse::read(&mut Reader::unbounded(body)).map_err(|error| {
            ServerMisbehaved::Undecodable {
                what: "connect response",
                error,
            }
        })?;
        if response.timeout_ms <= 0 {
            self.end(SessionState::Expired);
            return Ok(());
        }

        self.id = response.session;
        self.password = response.password;
        self.timeout_ms = response.timeout_ms;

        let read_only = response.read_only == Some(true);
        if !read_only {
            self.proven = self.proven.max(self.last_sent);
            self.quorum_timeout_ms = Some(response.timeout_ms);
        }
        let next = if read_only {
            SessionState::ConnectedReadOnly
        } else {
            SessionState::Connected
        };
        self.is_global |= !read_only;

        match self.sasl.as_mut().map(|mechanism| mechanism.0.start()) {
            None => self.enter(next, now),
            Some(token) => self.send_token(token.map(Some), next, now),
        }
        Ok(())
    }

    fn enter(&mut self, state: SessionState, now: Millis) {
        self.state = state;
        self.outcomes.push(Outcome::Event(Event::State(state)));
        self.prime_connection(now);
    }

    /// Continues the SASL exchange, which ends in the state `next`.
    fn send_token(
        &mut self,
        token: Result<Option<Vec<u8>>, String>,
        next: SessionState,
        now: Millis,
    ) {
        self.exchange = None;
        match token {
            Ok(None) => self.enter(next, now),
            Ok(Some(token)) => {
                let xid = self.take_xid();
                self.exchange = Some(Exchange { xid, next });
                self.put(
                    xid,
                    OpCode::Sasl.number(),
                    &call::sasl(&token).request.body,
                    now,
                );
            }
            Err(reason) => self.refuse(format!("sasl ({reason})")),
        }
    }

    fn on_challenge(&mut self, body: &[u8], now: Millis) -> Result<(), ServerMisbehaved> {
        let Some(Exchange { xid, next }) = self.exchange.take() else {
            return Ok(());
        };

        let undecodable = |what| move |error| ServerMisbehaved::Undecodable { what, error };
        let mut r = Reader::unbounded(body);
        let header = ReplyHeader::read(&mut r).map_err(undecodable("reply header"))?;
        if header.xid != xid {
            return Err(ServerMisbehaved::OutOfOrder {
                got: header.xid,
                expected: Some(xid),
            });
        }

        if header.error != 0 {
            self.refuse(format!("sasl (the server returned code {})", header.error));
            return Ok(());
        }

        let challenge = r
            .buffer()
            .map_err(undecodable("SASL challenge"))?
            .unwrap_or_default();
        let mechanism = self.sasl.as_mut().expect("an exchange has a mechanism");
        let token = mechanism.0.answer(challenge);
        self.send_token(token, next, now);
        Ok(())
    }

    pub(crate) fn refuse(&mut self, scheme: String) {
        self.refused = scheme;
        self.end(SessionState::AuthFailed);
    }

    /// Sends credentials, watches and then the queued requests on a new connection (ZooKeeper's
    /// `ClientCnxn.SendThread.primeConnection`).
    fn prime_connection(&mut self, now: Millis) {
        let waiting = std::mem::take(&mut self.waiting);
        let (auths, others): (VecDeque<_>, VecDeque<_>) =
            waiting.into_iter().partition(|(_, r)| r.op == OpCode::Auth);

        for (scheme, body) in self.credentials.clone() {
            let auth = Request {
                op: OpCode::Auth,
                path: scheme,
                body,
                xid: Some(XID_AUTH),
                watch: WatchEffect::None,
            };
            self.send(None, auth, now);
        }
        for (ticket, request) in auths {
            self.send_submitted(ticket, request, now);
        }

        self.seen_before = self.last_zxid;
        for (op, body) in self
            .watches
            .packets(self.last_zxid, self.set_watches_bytes_max)
        {
            let request = Request {
                op,
                path: String::new(),
                body,
                xid: Some(XID_SET_WATCHES),
                watch: WatchEffect::None,
            };
            self.send(None, request, now);
        }

        for (ticket, request) in others {
            self.send_submitted(ticket, request, now);
        }
    }

    /// Credentials are remembered only now, because until then their request can be withdrawn.
    fn send_submitted(&mut self, ticket: Ticket, request: Request, now: Millis) {
        if request.op == OpCode::Auth {
            self.credentials
                .push((request.path.clone(), request.body.clone()));
        }
        self.send(Some(ticket), request, now);
    }

    fn send(&mut self, ticket: Option<Ticket>, request: Request, now: Millis) {
        self.send_as(request.op.number(), ticket, request, now);
    }

    fn send_as(&mut self, number: i32, ticket: Option<Ticket>, request: Request, now: Millis) {
        let Request {
            op,
            path,
            body,
            xid,
            watch,
        } = request;
        let xid = xid.unwrap_or_else(|| self.take_xid());
        self.put(xid, number, &body, now);

        self.in_flight_for(xid).push_back(InFlight {
            xid,
            ticket,
            op,
            path,
            watch,
            sent: now,
        });
    }

    /// The queue of the requests in flight with this xid. Responses are ordered only within a
    /// queue.
    #[inline]
    fn in_flight_for(&mut self, xid: Xid) -> &mut VecDeque<InFlight> {
        match xid {
            XID_PING => &mut self.pings,
            XID_AUTH => &mut self.auths,
            XID_SET_WATCHES => &mut self.set_watches,
            _ => &mut self.in_flight,
        }
    }

    /// Removes the request that a response belongs to, which must be the oldest in its queue.
    #[inline]
    fn take_in_flight(&mut self, xid: Xid) -> Result<InFlight, ServerMisbehaved> {
        let queue = self.in_flight_for(xid);
        let expected = queue.front().map(|entry| entry.xid);
        if expected != Some(xid) {
            return Err(ServerMisbehaved::OutOfOrder { got: xid, expected });
        }

        Ok(queue.pop_front().expect("the front has the expected xid"))
    }

    fn take_xid(&mut self) -> Xid {
        let xid = Xid(self.next_xid);
        // Negative numbers are reserved, so the count starts over.
        self.next_xid = if self.next_xid == i32::MAX {
            1
        } else {
            self.next_xid + 1
        };
        xid
    }

    fn put(&mut self, xid: Xid, op: i32, body: &[u8], now: Millis) {
        frame::append(&mut self.output, |b| {
            RequestHeader { xid, op }.write(&mut Writer::new(b));
            b.extend_from_slice(body);
        });
        self.last_sent = now;
    }

    fn on_reply(&mut self, body: &[u8]) -> Result<(), ServerMisbehaved> {
        let mut r = Reader::unbounded(body);
        let undecodable = |what| move |error| ServerMisbehaved::Undecodable { what, error };
        let header = ReplyHeader::read(&mut r).map_err(undecodable("reply header"))?;

        if header.xid == XID_EVENT {
            let event = WatcherEvent::read(&mut r).map_err(undecodable("watch event"))?;
            self.watches.on_event(event.kind, &event.path);
            let event = WatchEvent {
                kind: event.kind,
                path: event.path,
                zxid: header.zxid,
            };
            self.outcomes.push(Outcome::Event(Event::Watch(event)));
            return Ok(());
        }

        let entry = self.take_in_flight(header.xid)?;

        // A read-only server keeps responding while the quorum expires the session.
        if self.state == SessionState::Connected {
            self.proven = self.proven.max(entry.sent);
        }
        if header.zxid.0 > 0 {
            self.last_zxid = header.zxid;
        }

        let all_watches_restored =
            header.xid == XID_SET_WATCHES && entry.ticket.is_none() && self.set_watches.is_empty();
        if all_watches_restored {
            let missed = self.last_zxid != self.seen_before || header.error != 0;
            self.outcomes
                .push(Outcome::Event(Event::Rewatched { missed }));
        }
        self.note_watch(&entry, header.error);

        if entry.op == OpCode::GetData && entry.path == keeper::FLAGS_PATH {
            self.keeper_flags = Some(keeper::announced(r.remaining()));
        }

        if entry.op == OpCode::Auth && header.error != 0 {
            let result = Err(ClientError::AuthFailed {
                scheme: entry.path.clone(),
            });
            self.outcomes
                .extend(entry.ticket.map(|ticket| Outcome::Done { ticket, result }));
            self.refuse(entry.path);
            return Ok(());
        }

        if let Some(ticket) = entry.ticket {
            let body = Bytes::copy_from_slice(r.remaining());
            let reply = Reply {
                zxid: header.zxid,
                error: header.error,
                body,
            };
            self.outcomes.push(Outcome::Done {
                ticket,
                result: Ok(reply),
            });
        }

        if entry.op == OpCode::CloseSession {
            self.end(SessionState::Closed);
        }
        Ok(())
    }

    fn note_watch(&mut self, entry: &InFlight, error: i32) {
        match (entry.watch, error) {
            (WatchEffect::Add(kind), 0) => self.watches.add(kind, &entry.path),
            (WatchEffect::AddForExists, 0) => self.watches.add(WatchKind::Data, &entry.path),
            (WatchEffect::AddForExists, e) if e == ErrorCode::NoNode.number() => {
                self.watches.add(WatchKind::Exist, &entry.path);
            }
            (WatchEffect::Remove(watcher_type), 0) => {
                self.watches.on_removed(watcher_type, &entry.path)
            }
            _ => {}
        }
    }

    /// Enters a final state, and fails all pending requests with its reason.
    fn end(&mut self, state: SessionState) {
        if self.state.is_final() {
            return;
        }

        self.state = state;
        let reason = self.end_reason();

        let lists = [
            &mut self.in_flight,
            &mut self.pings,
            &mut self.auths,
            &mut self.set_watches,
        ];
        let sent = lists
            .into_iter()
            .flat_map(|list| list.drain(..))
            .filter_map(|entry| entry.ticket);
        let tickets: Vec<Ticket> = sent
            .chain(self.waiting.drain(..).map(|(ticket, _)| ticket))
            .collect();
        for ticket in tickets {
            self.outcomes.push(Outcome::Done {
                ticket,
                result: Err(reason.clone()),
            });
        }

        self.outcomes.push(Outcome::Event(Event::State(state)));
    }
}
