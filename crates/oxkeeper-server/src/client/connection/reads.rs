//! Serves a connection's reads on its I/O thread.

use super::waits::Pass;
use super::{Connection, Turn};
use crate::client::accounting::Tally;
use crate::client::end::{End, Stop};
use crate::client::gate::{Demand, wait_max};
use crate::client::large_read::{LargeRead, LargeReads, Precedence, Running};
use crate::client::port::ClientPort;
use crate::client::protocol::{Protocol, Request};
use crate::client::restore::is_restore;
use crate::client::restriction::{deny_watch, is_watch_denied};
use crate::client::scratch::Buffers;
use crate::client::tentative_watch::TentativeWatch;
use crate::observability::metrics::wait::Wait;
use crate::shared::connection::handle::ConnectionHandle;
use crate::shared::server_state::LockedWatches;
use crate::util::clock::to_millis;
use crate::util::lock::lock;
use oxkeeper_machine::sync::{MutexGuard, RwLockReadGuard};
use oxkeeper_proto::internal::Splices;
use oxkeeper_replica::keeper::KeeperRead;
use oxkeeper_replica::namespaces::Namespaces;
use oxkeeper_replica::read::{ReadContext, ReadRequest, Slice, SlicedRead};
use oxkeeper_replica::state::Caller;
use oxkeeper_replica::{Mode, State};
use oxkeeper_types::OpCode;

/// The locks that the reads of one buffer share. The first read takes them. The read lock must not
/// be taken again meanwhile: the core may wait for the write lock between the two.
#[derive(Default)]
pub(super) struct Reading<'s> {
    pub state: Option<RwLockReadGuard<'s, State>>,
    pub namespaces: Option<MutexGuard<'s, Namespaces>>,
    pub tally: Tally<'s>,
    /// How many reads went to the core.
    pub pipelined: usize,
}

impl Reading<'_> {
    #[inline]
    pub(super) fn release_locks(&mut self) {
        self.state = None;
        self.namespaces = None;
    }
}

impl Connection {
    /// Whether every commit that reached this server before the read has been applied. If not, the
    /// core wakes the connection once it has.
    fn is_caught_up(&mut self, port: &ClientPort) -> bool {
        let rounds = &port.core.rounds;
        self.reads.waits_for = match (self.reads.waits_for, port.serving.role()) {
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
        self.reads.waits_for.is_none()
    }

    /// Takes the read lock unless it is `held`, and drains the outbox first.
    #[inline(always)]
    pub(super) fn lock_state<'s, 'r>(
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
        if port.is_held() {
            return Err(Wait::Leader.into());
        }
        Ok(held.insert(guard))
    }

    /// Serves a read from the current tree.
    #[inline]
    pub(super) fn read<'s>(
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
        if is_restore(op) {
            self.admit_restore(port, state, request, pass)?;
        }

        // Read first, because a denial may come from a limit that has risen since.
        let is_crowded = port.core.memory.do_writes_crowd_watches();

        let start = out.len();
        let keeper = self.protocol.keeper.read(op_number, body);
        let spliced_before = self.output.sender.splices.bytes();
        let watch = TentativeWatch::on(LockedWatches(&port.serving.watches));
        let caller = caller_of(&self.link, &self.protocol);
        let context = read_context(port, &caller, &watch, namespaces);
        let shared = Some(&mut self.output.sender.splices);

        // `None` if the read is too large for one turn.
        let served = match (&self.reads.large_read, keeper) {
            (LargeRead::Waiting, _) => None,
            (_, Some(read)) => read.serve_shared(state, context, request, out, shared),
            _ if port.keeper.serves_flags(request) => {
                Some((self.read_keeper_flags(port, state, request, out), 0))
            }
            _ => state.read_shared(context, request, out, shared),
        };
        let response_bytes =
            out.len() - start + self.output.sender.splices.bytes() - spliced_before;

        // The size is known only now, so a read that must wait takes its response back.
        self.reads.response_cost = match served {
            Some(_) => self.output.response_cost(port, out, start),
            None => usize::MAX,
        };
        let is_large = self.output.is_large(self.reads.response_cost);
        if is_large
            && !is_restore(op)
            && let Err(stop) = self.pass_gate(port, Demand::Read { is_large }, pass)
        {
            out.truncate(start);
            self.output.sender.splices.truncate(start);
            watch.take_back(self.link.conn);
            return Err(stop);
        }

        if is_crowded
            && served.is_some_and(|(done, _)| is_watch_denied(done))
            && self.may_wait(pass.now)
        {
            out.truncate(start);
            return Err(Wait::Buffers.into());
        }

        self.reads.client_zxid.on_request(op);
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
            self.reads.client_zxid.on_denied(request, out);
            return Err(deny_watch(&self.link).into());
        }
        self.reads.client_zxid.on_response(request, out);

        self.turn.work += work;
        reading.tally.read(op, xid, body);
        reading
            .tally
            .sample(&mut scratch.sampler, request, response_bytes, work);
        self.recorder(port)
            .record_read(request, done, state.tree.last_processed(), response_bytes);
        Ok(())
    }

    /// A setWatches is measured before it is served, because a second attempt would lose the events
    /// that the first has found. It does not wait for other input, which is freed by serving it.
    #[cold]
    fn admit_restore(
        &mut self,
        port: &ClientPort,
        state: &State,
        request: ReadRequest,
        pass: Pass,
    ) -> Result<(), Stop> {
        if port.core.memory.do_writes_crowd_watches()
            && self.may_wait(pass.now)
            && lock(&port.serving.watches).denies_restore(request)
        {
            return Err(Wait::Buffers.into());
        }

        if self.output.share.is_none() {
            return Ok(());
        }

        let caller = caller_of(&self.link, &self.protocol);
        self.reads.response_cost =
            state.missed_events_bytes(&port.serving.options, &caller, request);
        let is_large = self.output.is_large(self.reads.response_cost);
        self.pass_gate(port, Demand::Read { is_large }, pass)
    }

    pub(super) fn is_reading_in_slices(&self) -> bool {
        matches!(self.reads.large_read, LargeRead::Running(_))
    }

    /// Pins a view of the tree for the read, or queues the connection if it is not its turn.
    /// The caller holds the read lock and has drained the outbox.
    #[cold]
    pub(super) fn begin_large_read(
        &mut self,
        port: &ClientPort,
        queue: &mut LargeReads,
        (state, reads): (&State, &mut Namespaces),
        (request, keeper): (ReadRequest, Option<KeeperRead>),
    ) -> Result<(), Wait> {
        let has_waited = matches!(self.reads.large_read, LargeRead::Waiting);
        if !queue.try_begin(self.link.conn, has_waited) {
            self.reads.large_read = LargeRead::Waiting;
            return Err(Wait::Order);
        }

        let watches = &LockedWatches(&port.serving.watches);
        let caller = caller_of(&self.link, &self.protocol);
        let context = read_context(port, &caller, watches, reads);
        let read = match keeper {
            Some(read) => SlicedRead::begin_keeper(state, context, request, read),
            None => SlicedRead::begin(state, context, request),
        };

        let now = port.serving.clock.micros();
        let times = (self.flow.blocked_since.unwrap_or(now), now);
        self.reads.large_read = LargeRead::Running(Box::new(Running {
            read,
            _view: port.views.pin(&state.tree),
            times,
            precedence: Precedence::default(),
        }));
        Ok(())
    }

    /// Whether the read may grow by another slice. If not, it waits like a new large read.
    pub(super) fn admit_slice(&mut self, port: &ClientPort, scratch: &mut Buffers) -> bool {
        let LargeRead::Running(running) = &mut self.reads.large_read else {
            unreachable!("no large read is running")
        };
        let now = to_millis(port.serving.clock.micros());
        let is_overdue = now - to_millis(running.times.0) >= wait_max(self.link.timeout());

        // An urgent notice closes the connection, but only after the read.
        let may_grow = running
            .precedence
            .claim_room(port, &running.read, self.flow.waited(now))
            || is_overdue
            || self.link.outbox.is_urgent();
        if may_grow {
            self.flow.end_wait();
        } else {
            self.wait(port, scratch, Wait::Buffers, self.begin_pass(port, now, 0));
        }
        may_grow
    }

    /// Runs one slice, and queues the response after the last.
    pub(super) fn advance_large_read(
        &mut self,
        port: &ClientPort,
        queue: &mut LargeReads,
    ) -> Result<Turn, End> {
        let LargeRead::Running(mut running) =
            std::mem::replace(&mut self.reads.large_read, LargeRead::None)
        else {
            unreachable!("no large read is running")
        };

        port.serving.yield_to_waiters();
        let state = port.serving.handover.read();
        let is_paused = running.read.reads_current_tree() && port.is_held();
        let slice = if is_paused {
            Slice::More
        } else {
            let mut reads = lock(&port.metrics.io[self.link.thread].reads);
            let watches = &LockedWatches(&port.serving.watches);
            let caller = caller_of(&self.link, &self.protocol);
            let context = read_context(port, &caller, watches, &mut reads);
            running.read.advance_shared(&state, context)
        };
        drop(state);

        queue.is_running = false;
        match slice {
            // The core has closed the connection.
            Slice::More if is_paused && self.link.outbox.is_urgent() => {
                self.absorb(port, self.link.outbox.drain(&mut Vec::new()))?;
                unreachable!("an established connection's notice closes it")
            }
            Slice::More => {
                queue.is_running = true;
                self.reads.large_read = LargeRead::Running(running);
            }
            Slice::Done(done, _) if is_watch_denied(done) => {
                let mut out = Vec::new();
                self.reads
                    .client_zxid
                    .on_denied(running.read.request(), &mut out);
                self.output.sender.queue(out, Splices::default());
                return Err(deny_watch(&self.link));
            }
            Slice::Done(done, mut chunks) => {
                let last = chunks.last_mut().expect("a response has a header");
                self.reads
                    .client_zxid
                    .on_response(running.read.request(), last);

                let bytes = self.queue_response(&mut running.read, chunks);
                let read = &running.read;
                self.recorder(port)
                    .record_read(read.request(), done, read.zxid(), bytes);
                self.recorder(port)
                    .record_large_read(read.request(), bytes, running.times);
            }
            Slice::ViewLost => return Err(End::view_lost()),
        }

        // The core wakes the connection when the hold ends.
        Ok(if is_paused { Turn::Open } else { Turn::Again })
    }

    /// Queues the output of a sliced read, and returns its size.
    pub(super) fn queue_response(&mut self, read: &mut SlicedRead, chunks: Vec<Vec<u8>>) -> usize {
        self.activity.on_late_response();

        let mut bytes = 0;
        for (chunk, splices) in chunks.into_iter().zip(read.take_splices()) {
            bytes += chunk.len() + splices.bytes();
            self.output.sender.queue(chunk, splices);
        }
        bytes
    }

    pub(super) fn abandon_large_read(&mut self, queue: &mut LargeReads) {
        queue.is_running &= !self.is_reading_in_slices();
        self.reads.large_read = LargeRead::None;
        self.abandon_gap(queue);
    }
}

#[inline]
fn caller_of<'a>(link: &ConnectionHandle, protocol: &'a Protocol) -> Caller<'a> {
    Caller {
        conn: link.conn,
        session: protocol.session(),
        auth: protocol.ids(),
    }
}

#[inline]
fn read_context<'a, W>(
    port: &'a ClientPort,
    caller: &'a Caller<'a>,
    watches: &'a W,
    reads: &'a mut Namespaces,
) -> ReadContext<'a, W> {
    ReadContext {
        options: &port.serving.options,
        caller,
        watches,
        reads,
        work_max: port.turn_work_max,
    }
}
