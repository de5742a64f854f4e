//! Carries out what the protocol state machine decodes and the [gate](crate::client::gate) lets
//! through, and submits writes.

use super::Connection;
use super::reads::Reading;
use super::waits::Pass;
use crate::client::end::{End, Stop};
use crate::client::gate::{Decision, Demand};
use crate::client::port::ClientPort;
use crate::client::protocol::{Action, Message, ProtocolError, Request, write_status};
use crate::client::restore::ClientZxid;
use crate::client::scratch::Buffers;
use crate::observability::metrics::bump;
use crate::observability::metrics::wait::Wait;
use crate::observability::slow_log::RequestLabel;
use crate::shared::connection::order::{Class, InCore};
use crate::shared::write_queue::Writes;
use crate::util::clock::to_millis;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_proto::extension::command::IncidentQuery;
use oxkeeper_replica::internal::request_weight;
use oxkeeper_replica::pipeline::route::Route;
use oxkeeper_replica::{Event, State, Submitted};
use oxkeeper_types::{ErrorCode, OpCode, Xid, Zxid};

/// The work of any request, apart from its bytes; see [`oxkeeper_replica::read`].
const REQUEST_WORK: usize = 256;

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
        let pass = self.begin_pass(port, to_millis(start), bytes.len());
        let has_limits = port.core.incidents.limits.any_in_force();
        if !has_limits {
            self.flow.pacing.lift();
        }
        scratch.sampler.advance(start);
        let is_logged = tracing::enabled!(tracing::Level::DEBUG);

        let mut reading = Reading::default();
        let mut consumed = self.protocol.keeper.discard(bytes.len());
        let submitted_before = scratch.submitted.len();

        let stop = loop {
            if consumed == bytes.len() {
                break None;
            }
            if consumed > 0 && self.is_turn_over(port, out) && self.protocol.accepts_input() {
                self.turn.is_interrupted = true;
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
                    let taken = self.take_request(port, scratch, request, pass, &mut reading, out);
                    if is_logged && taken.is_ok() {
                        self.log_request(&request);
                    }
                    taken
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
            self.turn.work += REQUEST_WORK;
            reading.tally.taken += 1;
            self.flow.end_wait();
            if has_limits {
                self.flow.pacing.on_request_taken(length);
            }
        };

        reading.tally.submitted =
            (scratch.submitted.len() - submitted_before - reading.pipelined) as u64;
        drop((reading.state, reading.namespaces));
        if let Some(Stop::Wait(reason)) = stop {
            self.wait(port, scratch, reason, pass);
        }

        let has_taken = reading.tally.taken > 0;
        let arrived = self
            .flow
            .end_pass(start, has_taken, self.output.sender.waiting() > 0);
        if has_taken {
            let outstanding = self.output.sender.order.outstanding();
            self.recorder(port).record_pass(
                &reading.tally,
                consumed,
                outstanding,
                (arrived, start),
            );
        }

        match stop {
            Some(Stop::End(end)) => Err(end),
            Some(Stop::Wait(_)) | None => Ok(consumed),
        }
    }

    /// ZooKeeper's operators raise the log level to see the requests. Logins are left out, because
    /// they hold secrets.
    #[cold]
    fn log_request(&self, request: &Request) {
        if let Route::Read(op) | Route::Submit(op) = request.route {
            let label = RequestLabel::new(self.protocol.session(), request.xid, op, request.body);
            tracing::debug!("request: {label}");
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
        let demand = self.demand_of(port, &request);
        match self.decide(port, demand, pass) {
            Decision::Proceed => self.touch(scratch),
            Decision::Wait(reason) => {
                self.flow.leave_queue();
                return Err(reason.into());
            }
            Decision::Queue => {
                self.queue_write(port, demand, &request, pass)?;
                self.touch(scratch)
            }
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
                self.recorder(port).record_auth(request.body);
                self.on_authenticated(port);
                Ok(())
            }
            Action::Sasl => self.take_sasl(port, &request, out),
            Action::Responded => Ok(()),
        }
    }

    /// Takes a place in the queue of writes, unless that of an earlier write covers this one too, or
    /// the slack does.
    fn queue_write(
        &mut self,
        port: &ClientPort,
        demand: Demand,
        request: &Request,
        pass: Pass,
    ) -> Result<(), Stop> {
        let Demand::Write(op) = demand else {
            unreachable!("{demand:?} is not a write")
        };
        let weight = request_weight(op, request.body, self.protocol.ids());
        if self.flow.spend_credit(weight) {
            return Ok(());
        }

        // If this is too high, the unused room returns at once.
        let others = self.requests_after(request, pass);
        let following = others * weight;
        if self.flow.is_in_queue() {
            self.flow.note_following(following);
            return Err(Wait::Window.into());
        }

        let is_alone = others == 0 && self.output.sender.order.outstanding() == 0;
        if is_alone {
            if port.core.writes.take_slack(weight) {
                return Ok(());
            }

            self.flow
                .note_idle_for(pass.now - self.output.sender.responded_at);
        }

        // It cannot submit more in one turn. The input does not show the size of a read's response.
        let spare_max = if self.flow.has_spent_on_reads() {
            port.turn_work_max
        } else {
            following.min(port.turn_work_max)
        };
        let writes = Writes {
            first: weight,
            following,
            spare_max,
        };
        self.flow.join(&port.core.writes, &self.link, writes);
        Err(Wait::Window.into())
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
        self.reads.client_zxid = ClientZxid::Advanced;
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
        self.output.sender.order.may_take(Class::Here, false)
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
        if self.stale_reason(port, op, pass.now).is_some() {
            bump(&port.metrics.io[self.link.thread].stale_requests, 1);
        }

        let large_bytes = self.admit_large(port, frame_bytes)?;
        let weight = request_weight(op, body, self.protocol.ids());
        self.submitted(
            port,
            InCore {
                xid,
                op: op.number(),
                since: pass.now,
                large_bytes,
            },
            weight,
        );

        if let Some(stats) = port.path_stats.get() {
            stats.record(op, body);
        }
        self.reads.submitted_count += 1;
        self.flow.on_write(frame_bytes, pass.now);
        self.reads.client_zxid.on_request(op);
        port.serving.history.backlog.on_submitted(body.len());
        port.core.writes.on_submitted(weight);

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
