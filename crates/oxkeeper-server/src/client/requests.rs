//! Carries out what the protocol state machine decodes and the [gate](super::gate) lets through:
//! serves reads and submits writes.

use super::accounting::Tally;
use super::connection::Connection;
use super::gate::{Decision, Demand, is_held};
use super::io_thread::Buffers;
use super::large_read::LargeRead;
use super::port::{ClientPort, Command};
use super::protocol::{Action, Message, ProtocolError, Request, write_status};
use super::restore::ClientZxid;
use super::restriction::{deny_watch, is_watch_denied};
use super::waiting::Pass;
use crate::observability::metrics::bump;
use crate::observability::metrics::wait::Wait;
use crate::shared::connection::order::{Class, InCore};
use crate::shared::core_message::CoreMessage;
use crate::shared::server_state::NotServing;
use crate::util::clock::to_millis;
use crate::util::lock::lock;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_machine::sync::{MutexGuard, RwLockReadGuard};
use oxkeeper_proto::client::ConnectRequest;
use oxkeeper_proto::extension::command::IncidentQuery;
use oxkeeper_proto::frame::FourLetterWord;
use oxkeeper_replica::namespaces::Namespaces;
use oxkeeper_replica::output::Mode;
use oxkeeper_replica::read::{ReadDone, ReadRequest};
use oxkeeper_replica::{Event, State, Submitted};
use oxkeeper_types::{ErrorCode, Millis, OpCode, SessionId, Xid, Zxid};

/// The work of any request, apart from its bytes; see [`oxkeeper_replica::read`].
const REQUEST_WORK: usize = 256;

/// Why a connection accepts no more requests. Its buffered output is still sent.
#[derive(Debug)]
pub(crate) enum End {
    /// Not worth logging.
    Quiet,
    Because(String),
}

/// Why a request has not been taken. One that waits stays in the input, to be decoded again.
#[derive(Debug)]
pub(super) enum Stop {
    Wait(Wait),
    End(End),
}

impl From<Wait> for Stop {
    fn from(reason: Wait) -> Stop {
        Stop::Wait(reason)
    }
}

impl From<End> for Stop {
    fn from(end: End) -> Stop {
        Stop::End(end)
    }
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

/// Logs a read that failed through the client's fault, if the error code does not explain it.
#[inline(always)]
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
        let pass = self.begin_pass(port, to_millis(start));
        let has_limits = port.core.incidents.limits.any_in_force();
        if !has_limits {
            self.pacing.lift();
        }
        scratch.sampler.advance(start);

        let mut reading = Reading::default();
        let mut consumed = self.protocol.keeper.discard(bytes.len());
        let submitted_before = scratch.submitted.len();

        let stop = loop {
            if consumed == bytes.len() {
                break None;
            }
            if consumed > 0 && self.is_turn_over(port, out) && self.protocol.accepts_input() {
                self.is_interrupted = true;
                break None;
            }

            let (message, length) = match self.protocol.decode(&bytes[consumed..]) {
                Ok(Some(decoded)) => decoded,
                Ok(None) => break None,
                Err(error) => break Some(self.reject(port, &error).into()),
            };

            let taken = match message {
                Message::Request(request) if !self.has_session() => {
                    self.take_sessionless(port, &request, out)
                }
                Message::Request(request) => {
                    if has_limits && let Err(end) = self.schedule(port, &request, start) {
                        break Some(end.into());
                    }
                    self.take_request(port, scratch, request, pass, &mut reading, out)
                }
                Message::Oversized(frame) => {
                    self.pass_gate(port, Demand::Local, pass).and_then(|()| {
                        self.touch(scratch);
                        Ok(self.refuse_oversized(port, &frame, out)?)
                    })
                }
                Message::Connect(request) => self
                    .take_handshake(port, scratch, request, pass.now, out)
                    .map_err(Stop::End),
                Message::Command { word, mask } => {
                    return self.take_command(port, word, mask).map(|()| length);
                }
                Message::Interrupt => Err(End::Quiet.into()),
            };
            if let Err(stop) = taken {
                break Some(stop);
            }

            consumed += length;
            self.work += REQUEST_WORK;
            reading.tally.taken += 1;
            self.flow.end_wait();
            if has_limits {
                self.pacing.on_request_taken(length);
            }
        };

        reading.tally.submitted =
            (scratch.submitted.len() - submitted_before - reading.pipelined) as u64;
        drop((reading.state, reading.namespaces));
        if let Some(Stop::Wait(reason)) = stop {
            self.wait(port, scratch, reason, pass);
        }
        self.account(port, &reading.tally, consumed, start);

        match stop {
            Some(Stop::End(end)) => Err(end),
            Some(Stop::Wait(_)) | None => Ok(consumed),
        }
    }

    /// Asks the gate about a request that is no write, and therefore cannot be refused.
    pub(super) fn pass_gate(
        &self,
        port: &ClientPort,
        demand: Demand,
        pass: Pass,
    ) -> Result<(), Stop> {
        match self.gate(port, pass).decide(demand) {
            Decision::Proceed => Ok(()),
            Decision::Wait(reason) => Err(reason.into()),
            refusal => unreachable!("{refusal:?} for {demand:?}"),
        }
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

        if port.serving.is_lagging() {
            return Err(End::Because(NotServing::Lagging.to_string()));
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

    /// Processes one request of a session.
    fn take_request<'s>(
        &mut self,
        port: &'s ClientPort,
        scratch: &mut Buffers,
        request: Request<'s>,
        pass: Pass,
        reading: &mut Reading<'s>,
        out: &mut Vec<u8>,
    ) -> Result<(), Stop> {
        let gate = self.gate(port, pass);
        match gate.decide(gate.demand_of(&request)) {
            Decision::Proceed => self.touch(scratch),
            Decision::Wait(reason) => return Err(reason.into()),
            Decision::Throttled => return self.refuse_throttled(port, request.xid, reading, out),
            Decision::Stale(reason) => {
                bump(&port.metrics.io[self.link.thread].stale_requests_dropped, 1);
                let text =
                    format!("its waiting request is stale: {reason} (request_throttle_drop_stale)");
                return Err(End::Because(text).into());
            }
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
                self.pipeline_read(port, scratch, (op, request), pass)?;
                reading.pipelined += 1;
                Ok(())
            }
            Action::Read(op) => self.read(port, scratch, (op, request), pass, reading, out),
            Action::Submit(OpCode::Multi) => match self.protocol.keeper.multi_body(&request) {
                Ok(body) => {
                    let request = Request {
                        body: &body,
                        ..request
                    };
                    Ok(self.submit(port, scratch, (OpCode::Multi, request), pass)?)
                }
                Err(error) => Ok(self.refuse_malformed(port, &request, error, out)?),
            },
            Action::Submit(op) => {
                if op == OpCode::Sync
                    && let Some(query) = IncidentQuery::parse(request.body)
                    && let Some(service) = port.core.incidents.service()
                {
                    reading.release_locks();
                    return Ok(self.take_query(port, service, &request, query, out)?);
                }

                if port.serving.options.eager_acl_check && self.may_respond_locally() {
                    let state = self.lock_state(port, &mut reading.state, out)?;
                    if self.refuse_eagerly(port, state, (op, request), out) {
                        reading.tally.read(op, request.xid, request.body);
                        return Ok(());
                    }
                }

                Ok(self.submit(port, scratch, (op, request), pass)?)
            }
            Action::Authenticated => {
                self.account_auth(port, request.body);
                self.on_authenticated(port);
                Ok(())
            }
            Action::Sasl => self.take_sasl(port, &request, out),
            Action::Responded => Ok(()),
        }
    }

    /// Fails a write with `ThrottledOp`. The response must follow the events up to its zxid: a
    /// client that reconnects does not ask for them again.
    #[cold]
    fn refuse_throttled<'s>(
        &mut self,
        port: &'s ClientPort,
        xid: Xid,
        reading: &mut Reading<'s>,
        out: &mut Vec<u8>,
    ) -> Result<(), Stop> {
        // It stays stalled meanwhile, so that the refusal stands.
        if !self.may_respond_locally() {
            return Err(Wait::Throttle.into());
        }
        let state = self
            .lock_state(port, &mut reading.state, out)
            .map_err(|stop| match stop {
                Stop::Wait(_) => Wait::Throttle.into(),
                Stop::End(_) => stop,
            })?;

        bump(&port.metrics.io[self.link.thread].throttled_ops, 1);
        self.client_zxid = ClientZxid::Advanced;
        write_status(
            xid,
            state.tree.last_processed(),
            ErrorCode::ThrottledOp,
            out,
        );
        Ok(())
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

    /// Takes the read lock unless it is `held`, and drains the outbox first.
    #[inline(always)]
    fn lock_state<'s, 'r>(
        &mut self,
        port: &'s ClientPort,
        held: &'r mut Option<RwLockReadGuard<'s, State>>,
        out: &mut Vec<u8>,
    ) -> Result<&'r State, Stop> {
        if let Some(guard) = held {
            return Ok(guard);
        }
        if !self.is_caught_up(port) {
            return Err(Wait::Order.into());
        }

        let (guard, drained) = port
            .serving
            .handover
            .read_after_drain(&self.link.outbox, out);
        self.absorb(port, drained)?;

        // A hold may have begun meanwhile, and the tree may now have uncommitted transactions.
        if is_held(port) {
            return Err(Wait::Leader.into());
        }
        Ok(held.insert(guard))
    }

    /// Refuses an unauthorised write without a zxid (`enableEagerACLCheck`). While an earlier write
    /// is in flight, the core refuses it instead, so that responses stay in order, which
    /// ZooKeeper's do not.
    fn refuse_eagerly(
        &self,
        port: &ClientPort,
        state: &State,
        (op, request): (OpCode, Request),
        out: &mut Vec<u8>,
    ) -> bool {
        let Some(code) =
            state.refuses_eagerly(&port.serving.options, self.protocol.ids(), op, request.body)
        else {
            return false;
        };

        write_status(request.xid, Zxid::ZERO, code, out);
        self.link.figures.record_last_op(op.number(), request.xid.0);
        true
    }

    /// Serves a read from the current tree.
    #[inline]
    fn read<'s>(
        &mut self,
        port: &'s ClientPort,
        scratch: &mut Buffers,
        (op, request): (OpCode, Request<'s>),
        pass: Pass,
        reading: &mut Reading<'s>,
        out: &mut Vec<u8>,
    ) -> Result<(), Stop> {
        let Request {
            xid,
            body,
            op_number,
            ..
        } = request;
        let state = self.lock_state(port, &mut reading.state, out)?;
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

        // The size is known only now, so a read that must wait takes its response back. A
        // setWatches cannot: a second attempt would lose the events that the first has found.
        let is_large = served.is_none() || self.needs_room(port, out, start);
        if is_large
            && !matches!(op, OpCode::SetWatches | OpCode::SetWatches2)
            && let Err(stop) = self.pass_gate(port, Demand::Read { is_large }, pass)
        {
            out.truncate(start);
            self.sender.splices.truncate(start);
            return Err(stop);
        }

        self.client_zxid.on_request(op);
        let Some((done, work)) = served else {
            let queue = &mut scratch.large_reads;
            return Ok(self.begin_large_read(
                port,
                queue,
                (state, namespaces),
                (request, keeper),
            )?);
        };

        if is_watch_denied(done) {
            out.truncate(start);
            self.client_zxid.on_denied(request, out);
            return Err(deny_watch(&self.link).into());
        }
        self.client_zxid.on_response(request, out);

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
        Ok(())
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

    /// Submits a write or a sync to the core.
    #[inline]
    fn submit(
        &mut self,
        port: &ClientPort,
        scratch: &mut Buffers,
        (op, request): (OpCode, Request),
        pass: Pass,
    ) -> Result<(), End> {
        let Request {
            xid,
            body,
            frame_bytes,
            ..
        } = request;
        if self.gate(port, pass).stale_reason(op).is_some() {
            bump(&port.metrics.io[self.link.thread].stale_requests, 1);
        }

        let large_bytes = self.admit_large(port, frame_bytes)?;
        self.submitted(
            port,
            InCore {
                xid,
                op: op.number(),
                since: pass.now,
                large_bytes,
            },
            frame_bytes,
        );

        if let Some(stats) = port.path_stats.get() {
            stats.record(op, body);
        }
        self.submitted_count += 1;
        self.flow.on_write(frame_bytes, pass.now);
        self.client_zxid.on_request(op);
        port.serving.history.backlog.grow(body.len());

        let submitted = self.copy_for_core(scratch, xid, op, body);
        scratch.submitted.push(Event::Submit(submitted).into());
        Ok(())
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
