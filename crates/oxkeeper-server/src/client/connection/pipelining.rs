//! The reads that a connection hands to the core between its writes.
//!
//! The core serves such a read whether or not the client takes the response. The expected response
//! therefore counts as in flight, like the data of a write.

use super::Connection;
use super::waits::Pass;
use crate::client::end::Stop;
use crate::client::gate::{Demand, SMALL_OUTPUT_BYTES};
use crate::client::port::ClientPort;
use crate::client::protocol::Request;
use crate::client::scratch::Buffers;
use crate::observability::metrics::wait::Wait;
use crate::shared::connection::order::InCore;
use crate::shared::memory::{Account, MemoryState, WRITE_COPIES};
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_proto::client::read_multi_op;
use oxkeeper_proto::jute::Reader;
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

/// Whether the core can build that many, each with a copy. Only an I/O thread can wait for room. A
/// response of unknown size is hardly larger than the tree.
#[cold]
fn has_room_for_huge_reads(memory: &MemoryState, expected: usize) -> bool {
    let bytes = expected.min(memory.used() as usize);
    memory.have_buffers_room_for(2 * HUGE_READS_MAX * bytes)
}

/// Any client's write in flight may enlarge a value or a listing, and only large ones are shared. At
/// this weight, a window of such responses fits into half of the buffers, unless a multiRead precedes
/// the arrival of the write that enlarges its nodes.
fn weight_if_enlarged(memory: &MemoryState, nodes: usize) -> usize {
    // Another member's write may not have arrived yet.
    let written = memory.ledger.balance(Account::Writes) as usize;
    let enlarged = nodes.min(1 + written / SMALL_OUTPUT_BYTES);

    let copies_max = memory.buffers_half() as usize / SMALL_OUTPUT_BYTES;
    enlarged * (memory.window() / copies_max.max(1))
}

/// How many values and listings a read requests. A multiRead ends at a part that ZooKeeper does not
/// know.
fn nodes_requested(op: OpCode, body: &[u8]) -> usize {
    match op {
        OpCode::GetData | OpCode::GetChildren | OpCode::GetChildren2 => 1,
        OpCode::MultiRead => {
            let mut reader = Reader::unbounded(body);
            std::iter::from_fn(|| read_multi_op(&mut reader).ok().flatten()).count()
        }
        _ => 0,
    }
}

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

        let is_possible =
            port.pipelines_reads.load(Relaxed) && port.serving.role() != Mode::ReadOnly;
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

        let nodes = nodes_requested(op, body);
        let expected = self.expected_response_bytes(port, &read, nodes);
        let is_large = expected > SMALL_OUTPUT_BYTES;

        // One huge read must not fill the window of all other connections.
        let memory = &port.core.memory;
        let bytes_max = memory.window() / HUGE_READS_MAX;
        let response_bytes = expected.min(bytes_max);
        if response_bytes < expected && !has_room_for_huge_reads(memory, expected) {
            return Err(Wait::Order.into());
        }

        // The window allows for several copies of a write, and a small response is held once.
        let divisor = match (is_large, op) {
            (false, _) => WRITE_COPIES,
            (true, OpCode::GetData) => SHARED_VALUE_DIVISOR,
            (true, _) => 1,
        };
        let bytes = READ_BYTES + frame_bytes + response_bytes / divisor;

        // The gate has decided without knowing the size.
        let is_overdrawn = self.flow.spend_on_read(bytes);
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
        let if_enlarged = weight_if_enlarged(memory, nodes);
        self.submitted(port, in_core, bytes.max(if_enlarged.min(bytes_max)));

        let sender = &mut self.output.sender;
        sender
            .reads
            .get_or_insert_with(|| memory.ledger.open(Account::PipelinedReads));
        sender.count_reads();

        scratch.submitted.push(Event::Read(Box::new(read)).into());
        Ok(())
    }

    fn expected_response_bytes(
        &self,
        port: &ClientPort,
        read: &PipelinedRead,
        nodes: usize,
    ) -> usize {
        let estimate = read
            .estimate(&port.serving.handover.read(), &port.serving.options)
            .unwrap_or(usize::MAX);
        if read.submitted.op != OpCode::MultiRead {
            return estimate;
        }

        // Each part may name a node that this connection's writes create or enlarge.
        let written = self.output.sender.order.write_bytes_max();
        estimate.max(nodes * written.min(SMALL_OUTPUT_BYTES))
    }
}
