//! Builds the [postponed](crate::shared::connection::postponed) responses, in order, by the rules of
//! the connection's other reads: as the client reads, and as the buffers have room.
//!
//! Meanwhile the connection's writes continue, and its further reads wait.

use super::Connection;
use crate::client::end::End;
use crate::client::gap::{Gap, Stage};
use crate::client::gate::{Postponed, wait_max};
use crate::client::large_read::LargeReads;
use crate::client::port::ClientPort;
use crate::client::restriction::{deny_watch, is_watch_denied};
use crate::client::scratch::Buffers;
use crate::observability::metrics::wait::Wait;
use crate::shared::connection::postponed::PostponedRead;
use crate::shared::connection::restriction::Restriction;
use crate::shared::server_state::LockedWatches;
use crate::util::clock::to_millis;
use crate::util::lock::lock;
use oxkeeper_proto::internal::WritePause;
use oxkeeper_replica::Event;
use oxkeeper_replica::namespaces::Namespaces;
use oxkeeper_replica::read::Slice;

impl Connection {
    /// Whether the first gap needs another turn even if no event comes.
    #[inline]
    pub(super) fn can_fill_gap(&self) -> bool {
        self.output.sender.has_gaps()
            && !self.output.drops_backlog
            && match self.reads.gap.as_ref().and_then(|gap| gap.reason()) {
                None => true,
                Some(Wait::Output) => self.output.backlog() == 0,
                Some(_) => false,
            }
    }

    /// Does a turn's work on them. The caller holds no lock.
    #[cold]
    pub(super) fn fill_gaps(&mut self, port: &ClientPort, scratch: &mut Buffers) {
        let micros = port.serving.clock.micros();
        let mut work = 0;

        while self.output.sender.has_gaps()
            && !self.output.drops_backlog
            && work < port.turn_work_max
        {
            let next = || Box::new(Gap::new(self.link.postponed.take_first()));
            let mut gap = self.reads.gap.take().unwrap_or_else(next);

            if let Err(reason) = self.admit_gap(port, &mut scratch.large_reads, &mut gap, micros) {
                self.wait_at_gap(port, scratch, &mut gap, reason, to_millis(micros));
                self.reads.gap = Some(gap);
                break;
            }

            gap.wait = None;
            work += gap.postponed.known_bytes.unwrap_or(port.turn_work_max);
            self.advance_gap(port, scratch, gap);
        }

        if self.link.restriction.is_set() {
            self.enforce_restriction(port);
        }
        if work > 0 && port.core.memory.should_free_saved() {
            // The core frees the views in its next round, which waiting writers do not cause.
            scratch.submitted.push(Event::Tick.into());
        }
    }

    fn admit_gap(
        &self,
        port: &ClientPort,
        queue: &mut LargeReads,
        gap: &mut Gap,
        micros: u64,
    ) -> Result<(), Wait> {
        let now = to_millis(micros);
        let waited = gap.waited(now);
        if let Stage::Running(since) = gap.stage {
            let may_grow = gap.precedence.claim_room(port, &gap.postponed.read, waited)
                || now - to_millis(since) >= wait_max(self.link.timeout());
            return if may_grow { Ok(()) } else { Err(Wait::Buffers) };
        }

        let bytes = gap.postponed.known_bytes.unwrap_or(usize::MAX);
        let memory = &port.core.memory;
        let after_gap = self.output.sender.bytes_after_gaps() + self.link.postponed.bytes();
        let response_bytes = self.link.postponed.response_bytes().max(port.turn_work_max);
        let postponed = Postponed {
            read: self.read_facts(port, self.output.is_large(bytes), waited),
            frees_memory: after_gap > bytes.min(port.turn_work_max),
            are_views_costly: memory.should_free_saved(),
            has_room_for_all: memory.have_buffers_room_for(response_bytes),
            do_views_pause_writers: memory.pause_for_saved() != WritePause::None,
        };
        if postponed.evicts() {
            port.restrict(&self.link, Restriction::Evicted);
        }
        postponed.wait().map_or(Ok(()), Err)?;

        if bytes > port.turn_work_max {
            if !queue.try_begin(self.link.conn, gap.stage == Stage::Queued) {
                gap.stage = Stage::Queued;
                return Err(Wait::Order);
            }
            gap.stage = Stage::Running(micros);
        }
        Ok(())
    }

    /// Runs one slice of a large read, or all of a smaller one.
    fn advance_gap(&mut self, port: &ClientPort, scratch: &mut Buffers, mut gap: Box<Gap>) {
        let slice = loop {
            match self.run_postponed(port, &mut gap.postponed) {
                Slice::More if gap.stage == Stage::New => {}
                slice => break slice,
            }
        };

        let (done, chunks) = match slice {
            Slice::Done(done, _) if is_watch_denied(done) => {
                return self.fail_at_gap(port, gap, deny_watch(&self.link));
            }
            Slice::Done(done, chunks) => (done, chunks),
            Slice::More => return self.reads.gap = Some(gap),
            Slice::ViewLost => return self.fail_at_gap(port, gap, End::view_lost()),
        };

        let bytes = self.queue_response(&mut gap.postponed.read, chunks);
        self.output.sender.close_gap();

        if let Stage::Running(since) = gap.stage {
            scratch.large_reads.is_running = false;

            if gap.postponed.known_bytes.is_none() {
                let metrics = &port.metrics.io[self.link.thread];
                let request = &gap.postponed.request;
                scratch.read_metrics.begin_batch(port, metrics, since, 1, 1);
                scratch
                    .read_metrics
                    .record(port, metrics, &self.link, request, (done, bytes));
            }
        }
        self.link.postponed.finish(gap.postponed);
    }

    /// The gap stays open, so no later output is sent.
    fn fail_at_gap(&mut self, port: &ClientPort, gap: Box<Gap>, end: End) {
        self.reads.gap = Some(gap);
        self.output.drops_backlog = true;
        self.finish(port, end);
    }

    fn run_postponed(&self, port: &ClientPort, postponed: &mut PostponedRead) -> Slice {
        let serving = &port.serving;
        serving.yield_to_waiters();
        let state = serving.handover.read();

        let is_recorded = postponed.known_bytes.is_some();
        let mut run = |namespaces: &mut Namespaces| {
            let watches = &LockedWatches(&serving.watches);
            postponed
                .request
                .with_context(&serving.options, watches, namespaces, |context| {
                    postponed.read.advance_shared(&state, context)
                })
        };

        if is_recorded {
            run(&mut Namespaces::default())
        } else {
            run(&mut lock(&port.metrics.io[self.link.thread].reads))
        }
    }

    /// For a closing connection, whose outbox is no longer sent.
    pub(super) fn discard_reads_without_gaps(&self) {
        let taken = usize::from(self.reads.gap.is_some());
        self.link
            .postponed
            .truncate(self.output.sender.gaps().saturating_sub(taken));
    }

    /// For a connection that sends no more output.
    pub(super) fn abandon_gap(&mut self, queue: &mut LargeReads) {
        if let Some(gap) = self.reads.gap.take() {
            queue.is_running &= !matches!(gap.stage, Stage::Running(_));
            self.link.postponed.finish(gap.postponed);
        }
    }
}
