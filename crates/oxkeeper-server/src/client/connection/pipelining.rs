//! The reads that a connection hands to the core between its writes.
//!
//! The expected response counts as in flight, like the data of a write. If it turns out larger than
//! there is room for, the core [postpones](super::gaps) it.

use super::Connection;
use super::waits::Pass;
use crate::client::end::Stop;
use crate::client::gate::Demand;
use crate::client::port::ClientPort;
use crate::client::protocol::Request;
use crate::client::restore::is_restore;
use crate::client::scratch::Buffers;
use crate::observability::metrics::wait::Wait;
use crate::shared::connection::order::InCore;
use crate::shared::memory::{Account, SMALL_OUTPUT_BYTES, WRITE_COPIES};
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_replica::internal::PipelinedRead;
use oxkeeper_replica::read::ReadRequest;
use oxkeeper_replica::{Event, Mode};
use oxkeeper_types::OpCode;

/// The memory of a waiting read, apart from its request and its response.
const READ_BYTES: usize = 256;

/// A large value is shared with the tree, and takes memory only if it is replaced before it is
/// sent. Even then, a bulk pipeline's values fit in the buffers.
const SHARED_VALUE_DIVISOR: usize = 8;

/// How many reads fill the window, however large they are.
const HUGE_READS_MAX: usize = 4;

impl Connection {
    /// Submits a read that follows a write in flight. The caller holds no lock.
    pub(super) fn pipeline_read(
        &mut self,
        port: &ClientPort,
        scratch: &mut Buffers,
        (op, request): (OpCode, Request),
        pass: Pass,
    ) -> Result<(), Stop> {
        let Request {
            xid,
            body,
            frame_bytes,
            op_number,
            ..
        } = request;

        // The core could not wait for a watch's room.
        let is_possible = port.pipelines_reads.load(Relaxed)
            && port.serving.role() != Mode::ReadOnly
            && !(port.core.memory.do_writes_crowd_watches() && may_set_watch(op, body));
        // Keeper's flags change how later requests are decoded.
        if !is_possible
            || frame_bytes > port.turn_work_max
            || port.keeper.serves_flags(ReadRequest { xid, op, body })
        {
            return Err(Wait::Order.into());
        }

        let read = PipelinedRead {
            submitted: self.copy_for_core(scratch, xid, op, body),
            after: self.reads.submitted_count,
            keeper: self.protocol.keeper.read(op_number, body),
            work_max: port.turn_work_max,
            arrived: self
                .flow
                .blocked_since
                .unwrap_or_else(|| port.serving.clock.micros()),
        };

        let expected = read
            .estimate(&port.serving.handover.read(), &port.serving.options)
            .unwrap_or(usize::MAX);
        let is_large = self.output.is_large(expected);

        // One huge read must not fill the window of all other connections.
        let memory = &port.core.memory;
        let response_bytes = expected.min(memory.window() / HUGE_READS_MAX);

        // The window allows for several copies of a write, and a small response is held once.
        let divisor = match (expected > SMALL_OUTPUT_BYTES, op) {
            (false, _) => WRITE_COPIES,
            (true, OpCode::GetData) => SHARED_VALUE_DIVISOR,
            (true, _) => 1,
        };
        // A write in flight may enlarge the response, and a small one is never postponed.
        let weight = (response_bytes / divisor).max(read.small_response_bytes() / WRITE_COPIES);
        let bytes = READ_BYTES + frame_bytes + weight;

        // The gate has decided without knowing the size.
        let is_overdrawn = self.flow.has_credit()
            && self.pipeline(port).needs_credit_to_read()
            && self.flow.spend_on_read(bytes);
        if is_large || is_overdrawn {
            self.pass_gate(port, Demand::PipelinedRead { is_large }, pass)?;
        }

        // The estimate may have taken a trial run.
        if op != OpCode::GetData {
            self.turn.work += response_bytes;
        }
        if let Some(stats) = port.path_stats.get() {
            stats.record(op, body);
        }

        let in_core = InCore {
            xid,
            op: op.number(),
            since: pass.now,
            large_bytes: 0,
        };
        self.submitted(port, in_core, bytes);

        let sender = &mut self.output.sender;
        sender
            .reads
            .get_or_insert_with(|| memory.ledger.open(Account::PipelinedReads));
        sender.count_reads();

        scratch.submitted.push(Event::Read(Box::new(read)).into());
        Ok(())
    }
}

/// The flag ends the requests that have one.
fn may_set_watch(op: OpCode, body: &[u8]) -> bool {
    op == OpCode::AddWatch || is_restore(op) || body.last().is_some_and(|flag| *flag != 0)
}
