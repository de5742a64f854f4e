//! Gives each [`PipelinedRead`] its place among its connection's writes and syncs.
//!
//! A read is *due* once all earlier requests have their responses. It is served as late as
//! possible: just before the connection's next write is applied or its next sync gets its response,
//! or else when nothing is left to apply. So it also sees every commit that arrived before it.
//!
//! During a suspension, a read is still evaluated before the next write is applied. Its response
//! and its watch are deferred with that write, and it waits again if the write is truncated.
//!
//! For example, a connection sends write 1, read 2 and write 3. The read's `after` is 1, so it is
//! due with the first response. If both writes commit in one batch, it is served between them.

use super::{Clients, Deferred};
use crate::interface::options::Options;
use crate::interface::output::{CloseReason, Mode, Outputs};
use crate::pipeline::flight::{ClientSync, Flight, Origin};
use crate::pipeline::reply::{send_failure, send_sync_reply};
use crate::read::pipelined::{NotedWatch, PipelinedRead, ReadEffects, Response, ServedRead};
use crate::state::State;
use crate::watch::{WatchKind, WatchTable};
use hashbrown::HashMap;
use oxkeeper_proto::txn::TxnEntry;
use oxkeeper_types::{ConnId, Xid, Zxid};
use std::cell::RefCell;
use std::collections::{BTreeSet, VecDeque};

/// The work of any read, apart from its bytes.
const READ_WORK: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct WaitingReads {
    queues: HashMap<ConnId, Queue, foldhash::fast::FixedState>,
    /// The connections whose oldest read may be due.
    due: BTreeSet<ConnId>,
    /// The number of reads in all [`Queue::waiting`].
    count: usize,
}

#[derive(Debug, Default)]
struct Queue {
    /// How many of the connection's writes and syncs have their responses.
    responses: u64,
    /// These precede `waiting`.
    deferred: VecDeque<DeferredRead>,
    waiting: VecDeque<PipelinedRead>,
}

#[derive(Debug)]
struct DeferredRead {
    served: ServedRead,
    watch: Option<(String, WatchKind)>,
    /// The connection's next write.
    before: Zxid,
}

/// What serving reads needs, under the write lock.
pub(crate) struct ReadStep<'a> {
    pub state: &'a State,
    pub options: &'a Options,
    pub watches: &'a mut WatchTable,
    pub out: &'a mut Outputs,
    pub effects: &'a mut ReadEffects,
}

impl Queue {
    fn has_due(&self) -> bool {
        let oldest = self
            .deferred
            .front()
            .map(|deferred| &deferred.served.read)
            .or(self.waiting.front());
        oldest.is_some_and(|read| read.after <= self.responses)
    }
}

impl WaitingReads {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub(crate) fn open(&mut self, conn: ConnId) {
        self.queues.entry(conn).or_default();
    }

    pub(crate) fn close(&mut self, conn: ConnId) {
        self.count -= self
            .queues
            .remove(&conn)
            .map_or(0, |queue| queue.waiting.len());
        self.due.remove(&conn);
    }

    pub(crate) fn push(&mut self, read: PipelinedRead) {
        let conn = read.submitted.conn;
        let Some(queue) = self.queues.get_mut(&conn) else {
            return;
        };

        queue.waiting.push_back(read);
        self.count += 1;
        if queue.has_due() {
            self.due.insert(conn);
        }
    }

    /// Removes the connection's oldest waiting read, if it is due after `further` more responses.
    fn pop(&mut self, conn: ConnId, further: u64) -> Option<PipelinedRead> {
        let queue = self.queues.get_mut(&conn)?;
        if queue.waiting.front()?.after > queue.responses + further {
            return None;
        }

        let read = queue.waiting.pop_front();
        if queue.waiting.is_empty() {
            // Frees the buffer, which an idle connection would keep.
            queue.waiting = VecDeque::new();
        }
        self.count -= 1;
        read
    }

    /// Removes the connection's oldest deferred read, if it is due.
    fn pop_deferred(&mut self, conn: ConnId) -> Option<DeferredRead> {
        self.queues
            .get_mut(&conn)
            .filter(|queue| queue.has_due())?
            .deferred
            .pop_front()
    }

    /// Lets the reads that were deferred with a write after `last` wait again.
    pub(super) fn truncate(&mut self, last: Zxid) {
        for queue in self.queues.values_mut() {
            let kept = queue
                .deferred
                .partition_point(|deferred| deferred.before <= last);
            for deferred in queue.deferred.drain(kept..).rev() {
                queue.waiting.push_front(deferred.served.read);
                self.count += 1;
            }
            queue.deferred.shrink_to_fit();
        }
    }
}

impl Clients {
    #[inline]
    pub(crate) fn has_due_reads(&self) -> bool {
        !self.reads.is_empty() && !self.reads.due.is_empty() && self.mode != Mode::Looking
    }

    /// Counts the response to a write or sync. Returns false if it must be withheld, because it
    /// would overtake a read that could not be served, as when the session has ended.
    #[inline]
    pub(super) fn admit_response(&mut self, conn: ConnId, out: &mut Outputs) -> bool {
        let Some(queue) = self.reads.queues.get_mut(&conn) else {
            return true;
        };

        if queue.has_due() {
            if self.may_read(conn, out) {
                self.sessions.disconnected(conn);
                out.close(conn, CloseReason::NotServing);
            }
            return false;
        }

        queue.responses += 1;
        if queue.has_due() {
            self.reads.due.insert(conn);
        }
        true
    }

    fn may_read(&self, conn: ConnId, out: &Outputs) -> bool {
        self.sessions.session_of(conn).is_some() && !out.withholds(conn)
    }

    /// Serves the reads that precede the next due item of `flight`, or all due reads if there is
    /// none. It takes their work from `budget`. If that reaches zero, some may be left.
    pub(crate) fn serve_reads(&mut self, step: &mut ReadStep, flight: &Flight, budget: &mut usize) {
        if let Some(sync) = flight.due_sync() {
            return self.serve_reads_of(step, sync.request.conn, budget);
        }

        if let Some(next) = flight.due_txn() {
            let entry = &next.prepared.entry;
            let conn = match next.origin {
                Origin::Client { conn, .. } => Some(conn),
                _ => self.forwarded.connection_of(entry),
            };
            match conn {
                Some(conn) if self.is_suspended() => self.defer_reads(step, conn, entry, budget),
                Some(conn) => self.serve_reads_of(step, conn, budget),
                None => {}
            }
            return;
        }

        while *budget > 0
            && let Some(&conn) = self.reads.due.first().filter(|_| self.has_due_reads())
        {
            self.serve_reads_of(step, conn, budget);
        }
    }

    fn serve_reads_of(&mut self, step: &mut ReadStep, conn: ConnId, budget: &mut usize) {
        if !self.reads.due.remove(&conn) || !self.may_read(conn, step.out) {
            return;
        }

        let watches = RefCell::new(&mut *step.watches);
        while let Some(read) = self.reads.pop(conn, 0) {
            let (served, work) = read.serve(step.state, step.options, &watches, step.effects);
            step.effects
                .served
                .push((step.out.deliveries.len(), served));

            *budget = budget.saturating_sub(work.max(READ_WORK));
            if *budget == 0 {
                self.reads.due.insert(conn);
                return;
            }
        }
    }

    /// Evaluates the reads that precede the connection's write `entry`.
    fn defer_reads(
        &mut self,
        step: &mut ReadStep,
        conn: ConnId,
        entry: &TxnEntry,
        budget: &mut usize,
    ) {
        let Some(earlier) = self
            .sessions
            .outstanding_before(conn, Xid(entry.header.cxid))
        else {
            return;
        };

        while *budget > 0
            && let Some(mut read) = self.reads.pop(conn, earlier as u64)
        {
            // It gets one slice, because a view would not survive a truncation.
            let work_max = std::mem::replace(&mut read.work_max, self.suspended_bytes_max());
            let noted = NotedWatch::instead_of(step.watches);
            let (mut served, work) = read.serve(step.state, step.options, &noted, step.effects);
            served.read.work_max = work_max;
            *budget = budget.saturating_sub(work.max(READ_WORK));

            let Response::Complete { frame, .. } = &mut served.response else {
                self.sessions.disconnected(conn);
                return step.out.close(conn, CloseReason::NotServing);
            };
            frame.shrink_to_fit();
            self.count_deferred(frame.len());

            let deferred = DeferredRead {
                served,
                watch: noted.0.take(),
                before: entry.header.zxid,
            };
            self.reads
                .queues
                .get_mut(&conn)
                .expect("the read came from it")
                .deferred
                .push_back(deferred);
        }
    }

    /// Responds to the reads and syncs that precede a deferred write on its connection.
    pub(crate) fn respond_before(&mut self, step: &mut ReadStep, write: &mut Deferred) {
        let Some(conn) = self.forwarded.connection_of(&write.proposed.prepared.entry) else {
            return;
        };
        let watches = RefCell::new(&mut *step.watches);

        loop {
            while self.may_read(conn, step.out)
                && let Some(DeferredRead {
                    mut served, watch, ..
                }) = self.reads.pop_deferred(conn)
            {
                served.settle_watch(watch, step.state, step.options, &watches);
                step.effects
                    .served
                    .push((step.out.deliveries.len(), served));
            }

            // The response to this sync was lost with the leader. The commit of a later write
            // confirms it.
            let Some(request) = self.sessions.pop_outstanding_sync(conn) else {
                return;
            };
            if !self.admit_response(conn, step.out) {
                continue;
            }

            let failures = &mut write.failures_before;
            match failures.iter().position(|(xid, _)| *xid == request.xid) {
                Some(at) => send_failure(&request, write.previous, failures.remove(at).1, step.out),
                None => send_sync_reply(&ClientSync::confirmed(request), write.previous, step.out),
            }
        }
    }
}
