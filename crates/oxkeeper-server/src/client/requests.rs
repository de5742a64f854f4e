//! Carries out what the protocol state machine decodes: serves reads, submits writes, and applies
//! the server's limits.

use super::accounting::Tally;
use super::connection::Connection;
use super::io_thread::{Buffers, SUBMITTED_BYTES_MAX};
use super::large_read::LargeRead;
use super::port::{ClientPort, Command};
use super::protocol::{Action, Message, ProtocolError, Request, write_status};
use super::restriction::is_watch_denied;
use crate::observability::metrics::bump;
use crate::shared::connection::order::{Class, InCore};
use crate::shared::core_message::CoreMessage;
use crate::shared::memory::Window;
use crate::shared::write_pause::IN_FLIGHT_BYTES_MAX;
use crate::util::clock::to_millis;
use crate::util::lock::lock;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_machine::sync::{MutexGuard, RwLockReadGuard};
use oxkeeper_proto::client::ConnectRequest;
use oxkeeper_proto::extension::command::IncidentQuery;
use oxkeeper_proto::frame::FourLetterWord;
use oxkeeper_proto::internal::WritePause;
use oxkeeper_replica::internal::Permit;
use oxkeeper_replica::namespaces::Namespaces;
use oxkeeper_replica::output::Mode;
use oxkeeper_replica::read::{ReadDone, ReadRequest};
use oxkeeper_replica::{Event, State, Submitted};
use oxkeeper_types::{ErrorCode, Millis, OpCode, SessionId, Xid, Zxid};

/// The work of any request, apart from its bytes; see [`oxkeeper_replica::read`].
const REQUEST_WORK: usize = 256;

/// A write up to this size waits for other connections' writes only when a queue is nearly full.
const SMALL_WRITE_BYTES: usize = 2 << 10;

/// Why a connection accepts no more requests. Its buffered output is still sent.
#[derive(Debug)]
pub(crate) enum End {
    /// Not worth logging.
    Quiet,
    Because(String),
}

/// The locks that the reads of one buffer share. The first read takes them. The read lock must not
/// be taken again meanwhile: the core may wait for the write lock between the two.
#[derive(Default)]
struct Reading<'s> {
    state: Option<RwLockReadGuard<'s, State>>,
    namespaces: Option<MutexGuard<'s, Namespaces>>,
    tally: Tally<'s>,
    /// How many reads went to the core.
    pipelined: usize,
}

impl Reading<'_> {
    #[inline]
    fn release_locks(&mut self) {
        self.state = None;
        self.namespaces = None;
    }
}

/// Whether connections are held open while the ensemble elects a leader. Without a leader no
/// request gets a response, so that no client trusts its session for longer than with ZooKeeper.
/// The core closes or wakes the connection when the hold ends.
pub(super) fn is_held(port: &ClientPort) -> bool {
    port.serving.role() == Mode::Looking
}

/// Whether so many bytes are in flight in the core that large writes must wait.
fn is_window_full(port: &ClientPort) -> bool {
    let memory = &port.core.memory;
    memory.window() == Window::Full
        || memory.in_flight.load(Relaxed) > IN_FLIGHT_BYTES_MAX
            && port.serving.role() != Mode::Standalone
}

/// Logs a read that failed through the client's fault, if the error code does not explain it.
#[inline]
pub(crate) fn log_refused_read(session: SessionId, op: OpCode, done: ReadDone) {
    if let Some(error) = done.malformed {
        tracing::info!(
            "session {session}: {} cannot be decoded: {error}",
            op.name()
        );
    } else if done.error == ErrorCode::BadArguments {
        super::keeper::log_oversized_response(session, op);
    }
}

impl Connection {
    /// Processes messages from the front of `bytes` until one must wait. Returns the number of
    /// bytes consumed.
    pub(super) fn take_requests(
        &mut self,
        port: &ClientPort,
        scratch: &mut Buffers,
        bytes: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<usize, End> {
        let start = port.serving.clock.micros();
        let now = to_millis(start);
        let permit = self.permit(port, now);
        let has_limits = port.core.incidents.limits.any_in_force();
        scratch.sampler.advance(start);

        let mut reading = Reading::default();
        let mut consumed = self.protocol.keeper.discard(bytes.len());
        let submitted_before = scratch.submitted.len();

        let result = loop {
            if consumed == bytes.len() {
                break Ok(());
            }
            if consumed > 0 && self.is_turn_over(port, out) && self.protocol.accepts_input() {
                self.interrupted = true;
                break Ok(());
            }

            let saturated = self.sender.order.outstanding() > 0 && self.is_saturated(port);
            let (message, length) =
                match self
                    .protocol
                    .decode(&bytes[consumed..], &self.sender.order, saturated)
                {
                    Ok(Some(decoded)) => decoded,
                    Ok(None) => break Ok(()),
                    Err(error) => break Err(self.reject(port, &error)),
                };

            // `Ok(false)` leaves the message in the input, to be decoded again later.
            let done = match message {
                Message::Request(request) if !self.has_session() => {
                    self.take_sessionless(port, &request, out)
                }
                Message::Request(_) | Message::Oversized(_) if permit != Permit::Now => {
                    self.await_lease(port, permit);
                    Ok(false)
                }
                Message::Request(request) => {
                    let may_proceed = if has_limits {
                        self.pace(port, scratch, &request)
                    } else {
                        Ok(true)
                    };
                    match may_proceed {
                        Ok(true) => {
                            self.take_request(port, scratch, request, now, &mut reading, out)
                        }
                        other => other,
                    }
                }
                Message::Oversized(_) if !self.admit(port, scratch) => Ok(false),
                Message::Oversized(frame) => {
                    self.refuse_oversized(port, &frame, out).map(|()| true)
                }
                Message::Connect(request) => self
                    .take_handshake(port, scratch, request, now, out)
                    .map(|()| true),
                Message::Command { word, mask } => {
                    return self.take_command(port, word, mask).map(|()| length);
                }
                Message::Interrupt => Err(End::Quiet),
            };

            match done {
                Ok(true) => {
                    consumed += length;
                    self.work += REQUEST_WORK;
                    reading.tally.taken += 1;
                    if has_limits {
                        self.pacing.on_request_taken(length);
                    }
                }
                Ok(false) => break Ok(()),
                Err(end) => break Err(end),
            }
        };

        reading.tally.submitted =
            (scratch.submitted.len() - submitted_before - reading.pipelined) as u64;
        drop((reading.state, reading.namespaces));
        self.account(port, &reading.tally, consumed, &bytes[consumed..], start);
        result.map(|()| consumed)
    }

    /// Counts a protocol error and turns it into the reason for closing.
    #[cold]
    pub(super) fn reject(&self, port: &ClientPort, error: &ProtocolError) -> End {
        let metrics = &port.metrics.io[self.link.thread];
        match error {
            ProtocolError::MalformedConnect(_) => bump(&metrics.connect_requests, 1),
            ProtocolError::AuthFailed(_) => bump(&metrics.auth_failed, 1),
            ProtocolError::WrongEnsemble => bump(&metrics.requests.ensemble_auth_failed, 1),
            _ => {}
        }
        End::Because(error.to_string())
    }

    /// Hands a four-letter word to the admin thread.
    fn take_command(
        &self,
        port: &ClientPort,
        word: FourLetterWord,
        mask: Option<i64>,
    ) -> Result<(), End> {
        port.metrics.io[self.link.thread].received(4);
        bump(&self.link.figures.received, 1);
        port.admin
            .send(Command {
                link: self.link.clone(),
                word,
                mask,
            })
            .map_err(|_| End::Quiet)
    }

    /// Submits a connect request to the core, unless a limit or the connection throttle refuses it.
    fn take_handshake(
        &mut self,
        port: &ClientPort,
        scratch: &mut Buffers,
        request: ConnectRequest,
        now: Millis,
        out: &mut Vec<u8>,
    ) -> Result<(), End> {
        if port.core.incidents.limits.any_in_force() {
            self.look_up_limits(port, request.session)?;
        }
        if super::query::is_sessionless(port, &request) {
            self.open_sessionless(&request, out);
            return Ok(());
        }

        let metrics = &port.metrics.io[self.link.thread];
        bump(&metrics.connect_requests, 1);
        super::keeper::warn_of_unsupported_handshake(&request, self.link.peer);

        let mut deficit = 0;
        if port.options.throttle.tokens > 0 {
            let mut gate = lock(&port.throttle);
            if !gate.admit(&request, now) {
                bump(&metrics.connections_rejected, 1);
                return Err(End::Because(
                    "too many connect requests at once (connection_throttle_tokens)".into(),
                ));
            }
            deficit = gate.throttle.deficit();
        }
        metrics.requests.token_deficit.add(deficit.max(0) as u64);
        bump(
            &metrics.requests.resume_requests,
            u64::from(request.session != SessionId::NONE),
        );

        self.known_to_core = true;
        port.serving.identify(
            &port.core.incidents,
            &self.link,
            SessionId::NONE,
            self.protocol.ids(),
        );

        let op = OpCode::CreateSession.number();
        self.submitted(
            port,
            InCore {
                xid: Xid(0),
                op,
                since: now,
                large_bytes: 0,
            },
            0,
        );
        scratch
            .submitted
            .push(CoreMessage::Opened(self.link.clone(), request));
        Ok(())
    }

    /// Counts a request as activity of the session. Returns false if it must wait for a leader.
    #[inline]
    fn admit(&mut self, port: &ClientPort, scratch: &mut Buffers) -> bool {
        if is_held(port) {
            return false;
        }
        self.touch(scratch);
        true
    }

    /// Processes one request. Returns false if it must wait.
    fn take_request<'s>(
        &mut self,
        port: &'s ClientPort,
        scratch: &mut Buffers,
        request: Request<'s>,
        now: Millis,
        reading: &mut Reading<'s>,
        out: &mut Vec<u8>,
    ) -> Result<bool, End> {
        if !self.admit(port, scratch) {
            return Ok(false);
        }

        let action = self
            .protocol
            .dispatch(&request, &port.serving.options.auth, out);
        match action.map_err(|error| self.reject(port, &error))? {
            Action::Read(op) if !self.may_respond_locally() => {
                reading.release_locks();

                if reading.pipelined == 0 {
                    // The commits that arrived before this input must reach the core first.
                    port.core.take_arrived();
                }
                let is_taken = self.pipeline_read(port, scratch, (op, request), now);
                reading.pipelined += usize::from(is_taken);
                Ok(is_taken)
            }
            Action::Read(op) => self.read(port, scratch, (op, request), reading, out),
            Action::Submit(OpCode::Multi) => match self.protocol.keeper.multi_body(&request) {
                Ok(body) => {
                    let request = Request {
                        body: &body,
                        ..request
                    };
                    self.submit(port, scratch, (OpCode::Multi, request), now, reading, out)
                }
                Err(error) => Ok(self.refuse_malformed(port, &request, error, out)),
            },
            Action::Submit(op) => {
                if op == OpCode::Sync
                    && let Some(query) = IncidentQuery::parse(request.body)
                {
                    reading.release_locks();
                    if let Some(is_complete) = self.take_query(port, &request, query, out) {
                        return Ok(is_complete);
                    }
                }

                if port.serving.options.eager_acl_check && self.may_respond_locally() {
                    if !self.lock_state(port, reading, out)? {
                        return Ok(false);
                    }
                    if self.refuse_eagerly(port, op, request, reading, out) {
                        return Ok(true);
                    }
                }

                self.submit(port, scratch, (op, request), now, reading, out)
            }
            Action::Authenticated => {
                self.account_auth(port, request.body);
                self.on_authenticated(port);
                Ok(true)
            }
            Action::Sasl => self.take_sasl(port, &request, out),
            Action::Responded => Ok(true),
        }
    }

    /// Whether a response written now would not overtake one that the core still owes.
    pub(super) fn may_respond_locally(&self) -> bool {
        self.sender.order.may_take(Class::Here, false)
    }

    /// Whether every commit that reached this server before the read has been applied. If not, the
    /// core wakes the connection once it has.
    fn is_caught_up(&mut self, port: &ClientPort) -> bool {
        let rounds = &port.core.rounds;
        self.waits_for = match (self.waits_for, port.serving.role()) {
            (None, Mode::Standalone) => None,
            (None, mode) => {
                if matches!(mode, Mode::Follower | Mode::Observer) {
                    port.core.take_arrived();
                }
                rounds
                    .outstanding()
                    .filter(|round| rounds.wait(*round, (self.link.thread, self.link.conn)))
            }
            // Later commits are not awaited, or continuous writes would starve the read.
            (Some(round), _) => (!rounds.is_over(round)).then_some(round),
        };
        self.waits_for.is_none()
    }

    /// Takes the read lock and drains the outbox first. Returns false if the read must wait.
    fn lock_state<'s>(
        &mut self,
        port: &'s ClientPort,
        reading: &mut Reading<'s>,
        out: &mut Vec<u8>,
    ) -> Result<bool, End> {
        if reading.state.is_none() {
            if !self.is_caught_up(port) {
                return Ok(false);
            }

            let (guard, drained) = port
                .serving
                .handover
                .read_after_drain(&self.link.outbox, out);
            self.absorb(port, drained)?;

            // A hold may have begun meanwhile, and the tree may now have uncommitted transactions.
            if is_held(port) {
                return Ok(false);
            }
            reading.state = Some(guard);
        }
        Ok(true)
    }

    /// Refuses an unauthorised write without a zxid (`enableEagerACLCheck`). While an earlier write
    /// is in flight, the core refuses it instead, so that responses stay in order, which
    /// ZooKeeper's do not.
    fn refuse_eagerly<'s>(
        &self,
        port: &ClientPort,
        op: OpCode,
        request: Request<'s>,
        reading: &mut Reading<'s>,
        out: &mut Vec<u8>,
    ) -> bool {
        let state = reading
            .state
            .as_ref()
            .expect("the caller holds the read lock");
        let Some(code) =
            state.refuses_eagerly(&port.serving.options, self.protocol.ids(), op, request.body)
        else {
            return false;
        };

        write_status(request.xid, Zxid::ZERO, code, out);
        self.link.figures.record_last_op(op.number(), request.xid.0);
        reading.tally.read(op, request.xid, request.body);
        true
    }

    /// Serves a read from the current tree. Returns false if it must wait.
    #[inline]
    fn read<'s>(
        &mut self,
        port: &'s ClientPort,
        scratch: &mut Buffers,
        (op, request): (OpCode, Request<'s>),
        reading: &mut Reading<'s>,
        out: &mut Vec<u8>,
    ) -> Result<bool, End> {
        let Request {
            xid,
            body,
            op_number,
            ..
        } = request;
        let is_delayed =
            self.delayed_read.is_some() && self.delays_large_response(port, scratch, op);
        if is_delayed || !self.lock_state(port, reading, out)? {
            return Ok(false);
        }

        let state = reading.state.as_ref().expect("taken above");
        let namespaces = reading
            .namespaces
            .get_or_insert_with(|| lock(&port.metrics.io[self.link.thread].reads));

        let request = ReadRequest { xid, op, body };
        let start = out.len();
        let keeper = self.protocol.keeper.read(op_number, body);
        let mut splices = std::mem::take(&mut self.sender.splices);
        let spliced_before = splices.bytes();
        let shared = Some(&mut splices);
        // `None` if the read is too large for one turn.
        let served = match (&self.large_read, keeper) {
            (LargeRead::Waiting, _) => None,
            (_, Some(read)) => self.with_read_context(port, namespaces, |context| {
                read.serve_shared(state, context, request, out, shared)
            }),
            _ if port.keeper.serves_flags(request) => {
                Some((self.read_keeper_flags(port, state, request, out), 0))
            }
            _ => self.with_read_context(port, namespaces, |context| {
                state.read_shared(context, request, out, shared)
            }),
        };
        let response_bytes = out.len() - start + splices.bytes() - spliced_before;
        self.sender.splices = splices;

        // The size is known only now, so a read that must wait takes its response back.
        let is_large = served.is_none() || self.needs_room(port, out, start);
        if is_large && self.delays_large_response(port, scratch, op) {
            out.truncate(start);
            self.sender.splices.truncate(start);
            return Ok(false);
        }

        let Some((done, work)) = served else {
            let has_begun = self.begin_large_read(
                port,
                &mut scratch.large_reads,
                (state, namespaces),
                (request, keeper),
            );
            self.delayed_read.take_if(|_| has_begun);
            return Ok(has_begun);
        };

        self.delayed_read = None;
        if is_watch_denied(done) {
            out.truncate(start);
            return Err(self.deny_watch(port));
        }

        self.work += work;
        reading.tally.read(op, xid, body);
        reading
            .tally
            .sample(&mut scratch.sampler, request, response_bytes, work);
        self.record_read(
            port,
            request,
            done,
            state.tree.last_processed(),
            response_bytes,
        );
        Ok(true)
    }

    #[inline]
    pub(super) fn record_read(
        &self,
        port: &ClientPort,
        request: ReadRequest,
        done: ReadDone,
        zxid: Zxid,
        bytes: usize,
    ) {
        let ReadRequest { xid, op, body } = request;
        log_refused_read(self.protocol.session(), op, done);
        self.link.figures.last_zxid.store(zxid.0, Relaxed);
        if let Some(stats) = port.path_stats.get() {
            stats.record(op, body);
        }
        port.metrics.io[self.link.thread].responded(bytes);
        self.link.figures.record_last_op(op.number(), xid.0);
    }

    /// Submits a request to the core, subject to the server's limits. Returns false if it must
    /// wait.
    #[inline]
    fn submit<'s>(
        &mut self,
        port: &'s ClientPort,
        scratch: &mut Buffers,
        (op, request): (OpCode, Request),
        now: Millis,
        reading: &mut Reading<'s>,
        out: &mut Vec<u8>,
    ) -> Result<bool, End> {
        let Request {
            xid,
            body,
            frame_bytes,
            ..
        } = request;
        let metrics = &port.metrics.io[self.link.thread];

        let stale = self.stale_reason(port, op, now);
        if let Some(reason) = stale
            && port.options.drop_stale
            && port.options.requests_max > 0
        {
            bump(&metrics.stale_requests_dropped, 1);
            return Err(End::Because(format!(
                "its waiting request is stale: {reason} (request_throttle_drop_stale)"
            )));
        }

        if scratch.submitted_bytes > SUBMITTED_BYTES_MAX {
            self.interrupted = true;
            return Ok(false);
        }
        if self.is_stalled(port, op, now)
            || self.waits_for_room(port, scratch, (op, frame_bytes), now)
        {
            return Ok(false);
        }

        if stale.is_some() {
            bump(&metrics.stale_requests, 1);
        }

        if self.is_throttled(port, op, now) {
            // The response must follow the events up to its zxid: a client that reconnects does not
            // ask for them again.
            if !self.may_respond_locally() || !self.lock_state(port, reading, out)? {
                return Ok(false);
            }

            let zxid = reading
                .state
                .as_ref()
                .expect("taken above")
                .tree
                .last_processed();
            self.stalled_since = None;
            bump(&metrics.throttled_ops, 1);
            write_status(xid, zxid, ErrorCode::ThrottledOp, out);
            return Ok(true);
        }

        self.stalled_since = None;
        let large_bytes = self.admit_large(port, frame_bytes)?;
        self.submitted(
            port,
            InCore {
                xid,
                op: op.number(),
                since: now,
                large_bytes,
            },
            frame_bytes,
        );

        if let Some(stats) = port.path_stats.get() {
            stats.record(op, body);
        }
        self.submitted_count += 1;
        scratch.submitted_bytes += frame_bytes;
        port.serving.history.backlog.grow(body.len());

        let submitted = self.copy_for_core(scratch, xid, op, body);
        scratch.submitted.push(Event::Submit(submitted).into());
        Ok(true)
    }

    /// The request keeps the identities that the connection has now.
    #[inline]
    pub(super) fn copy_for_core(
        &self,
        scratch: &mut Buffers,
        xid: Xid,
        op: OpCode,
        body: &[u8],
    ) -> Submitted {
        Submitted {
            conn: self.link.conn,
            session: self.protocol.session(),
            xid,
            op,
            body: scratch.bodies.copy(body),
            auth: self.protocol.ids().clone(),
        }
    }

    /// A request waits while `request_throttle_max_requests` are in flight (ZooKeeper's
    /// `RequestThrottler`), or while the disk backlog or a transfer's hold is full.
    fn is_stalled(&mut self, port: &ClientPort, op: OpCode, now: Millis) -> bool {
        let max = port.options.requests_max;
        if port.serving.history.backlog.is_full() || port.core.transfer.is_full.load(Relaxed) {
            self.stalled_since.get_or_insert(now);
            return true;
        }

        if max == 0 || port.outstanding.load(Relaxed) < max || self.is_throttled(port, op, now) {
            return false;
        }

        bump(&port.metrics.io[self.link.thread].throttle_waits, 1);
        self.stalled_since.get_or_insert(now);
        true
    }

    /// Large writes wait while the window is full or a member is slow, and then proceed in the
    /// order in which they began to wait.
    #[inline]
    fn waits_for_room(
        &mut self,
        port: &ClientPort,
        scratch: &mut Buffers,
        write: (OpCode, usize),
        now: Millis,
    ) -> bool {
        let (op, bytes) = write;
        let since = self.stalled_since.unwrap_or(now);
        let lacks_room = match port.core.write_pause.get() {
            WritePause::All => true,
            _ if bytes <= SMALL_WRITE_BYTES => false,
            _ if is_window_full(port) => true,
            // Small writes can keep up a pause for ever, and the client gives up after two thirds
            // of its timeout.
            WritePause::Large => {
                (now - since).0 < i64::from(self.link.figures.timeout_ms.load(Relaxed)) / 2
            }
            WritePause::None => port.waiting_writes.has_older(since),
        };

        let waits = lacks_room && !self.is_throttled(port, op, now);
        if waits {
            self.stalled_since = Some(since);
            scratch.oldest_write = Some(
                scratch
                    .oldest_write
                    .map_or(since, |oldest| oldest.min(since)),
            );
        }
        waits
    }

    /// Why a stalled request is stale, if it is (ZooKeeper's `Request.isStale`).
    fn stale_reason(&self, port: &ClientPort, op: OpCode, now: Millis) -> Option<&'static str> {
        let waited = now - self.stalled_since.filter(|_| op != OpCode::CloseSession)?;
        let timeout = Millis(i64::from(self.link.figures.timeout_ms.load(Relaxed)));
        if port.options.stale_by_connection && self.peer_closed {
            Some("the client disconnected")
        } else if port.options.stale_by_latency && waited > timeout {
            Some("it has waited longer than the session's timeout")
        } else {
            None
        }
    }

    /// Whether the request has waited longer than `throttled_op_wait_time`, and therefore fails.
    fn is_throttled(&self, port: &ClientPort, op: OpCode, now: Millis) -> bool {
        let waited = self.stalled_since.map_or(Millis(0), |since| now - since);
        op != OpCode::CloseSession
            && port
                .options
                .throttled_op_wait
                .is_some_and(|max| waited > max)
    }

    /// Requests above `largeRequestThreshold` share a budget; one that does not fit ends its
    /// connection.
    fn admit_large(&self, port: &ClientPort, bytes: usize) -> Result<u32, End> {
        if port
            .options
            .large_request_bytes
            .is_none_or(|threshold| bytes <= threshold)
        {
            return Ok(0);
        }

        let before = port.large_bytes.fetch_add(bytes, Relaxed);
        if before + bytes > port.options.large_requests_bytes_max {
            port.large_bytes.fetch_sub(bytes, Relaxed);
            bump(
                &port.metrics.io[self.link.thread].large_requests_rejected,
                1,
            );
            return Err(End::Because(format!(
                "a request of {bytes} bytes exceeds largeRequestMaxBytes, with {before} bytes \
                 already in flight"
            )));
        }

        Ok(u32::try_from(bytes).expect("frames are below 2 GiB"))
    }
}
