//! How much a connection may have in flight, and the reads that it hands to the core between its
//! writes.
//!
//! The core serves such a read whether or not the client takes the response. The expected response
//! therefore counts as in flight, like the data of a write.

use super::buffers::SMALL_OUTPUT_BYTES;
use super::connection::Connection;
use super::io_thread::Buffers;
use super::port::ClientPort;
use super::protocol::Request;
use crate::shared::connection::order::{CONNECTION_BYTES_MAX, InCore};
use crate::shared::memory::Window;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_proto::client::{MultiOp, read_multi_op};
use oxkeeper_proto::jute::Reader;
use oxkeeper_replica::internal::PipelinedRead;
use oxkeeper_replica::read::ReadRequest;
use oxkeeper_replica::{Event, Mode};
use oxkeeper_types::{Millis, OpCode};

/// What a connection may have in flight without spare room.
const OWN_BYTES: usize = 512 << 10;

/// The memory of a waiting read, apart from its request and its response.
const READ_BYTES: usize = 256;

/// The windows allow for at least this many copies of a write. A small response is held once, so it
/// counts for less.
const WRITE_COPIES: usize = 4;

/// There is spare room while all connections together have less than this in flight. It is well
/// below the limits that make other connections wait, and it bounds the data that their writes find
/// ahead of them.
fn spare_bytes(port: &ClientPort) -> usize {
    let window = port
        .core
        .memory
        .limit()
        .map_or(usize::MAX, |limit| limit.window());
    CONNECTION_BYTES_MAX.min(window / 2)
}

fn has_spare_room(port: &ClientPort) -> bool {
    port.core.memory.in_flight.load(Relaxed) < spare_bytes(port)
}

/// Counts the getData parts of a multiRead, up to the first part that ZooKeeper does not know.
fn values_requested(body: &[u8]) -> usize {
    let mut reader = Reader::unbounded(body);
    let parts = std::iter::from_fn(|| read_multi_op(&mut reader).ok().flatten());
    parts
        .filter(|part| matches!(part, MultiOp::GetData(_)))
        .count()
}

impl Connection {
    /// Whether the next request must wait for a response to an earlier one.
    #[inline]
    pub(super) fn is_saturated(&self, port: &ClientPort) -> bool {
        port.outstanding.load(Relaxed) > port.options.outstanding_max
            || port.core.memory.window() > Window::Open
            || self.sender.order.bytes() >= OWN_BYTES && !has_spare_room(port)
    }

    /// Submits a read that follows a write in flight. Returns false if it must wait. The caller
    /// holds no lock.
    pub(super) fn pipeline_read(
        &mut self,
        port: &ClientPort,
        scratch: &mut Buffers,
        (op, request): (OpCode, Request),
        now: Millis,
    ) -> bool {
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
            || frame_bytes > OWN_BYTES
            || port.keeper.serves_flags(ReadRequest { xid, op, body })
        {
            return false;
        }

        let read = PipelinedRead {
            submitted: self.copy_for_core(scratch, xid, op, body),
            after: self.submitted_count,
            keeper: self.protocol.keeper.read(op_number, body),
            work_max: port.turn_work_max,
            arrived: self
                .blocked_since
                .unwrap_or_else(|| port.serving.clock.micros()),
        };

        let expected = self.expected_response_bytes(port, &read);
        if expected > SMALL_OUTPUT_BYTES && !self.has_room_for_response(port, expected) {
            return false;
        }

        // One huge read must not fill the window of all other connections.
        let mut bytes = expected.min(OWN_BYTES.max(spare_bytes(port) / 2));

        // The estimate may have taken a trial run.
        if op != OpCode::GetData {
            self.work += bytes;
        }
        if let Some(stats) = port.path_stats.get() {
            stats.record(op, body);
        }
        if bytes <= SMALL_OUTPUT_BYTES {
            bytes /= WRITE_COPIES;
        }

        let in_core = InCore {
            xid,
            op: op.number(),
            since: now,
            large_bytes: 0,
        };
        self.submitted(port, in_core, READ_BYTES + frame_bytes + bytes);
        scratch.submitted.push(Event::Read(Box::new(read)).into());
        true
    }

    fn expected_response_bytes(&self, port: &ClientPort, read: &PipelinedRead) -> usize {
        let estimate = read
            .estimate(&port.serving.handover.read(), &port.serving.options)
            .unwrap_or(usize::MAX);
        if read.submitted.op != OpCode::MultiRead {
            return estimate;
        }

        // The writes in flight may create or enlarge each node. Larger values are shared.
        let value_bytes = self.sender.order.write_bytes_max().min(SMALL_OUTPUT_BYTES);
        estimate.max(value_bytes * values_requested(&read.submitted.body))
    }

    fn has_room_for_response(&self, port: &ClientPort, bytes: usize) -> bool {
        let own_room = OWN_BYTES.saturating_sub(self.sender.order.bytes());
        (bytes <= own_room || has_spare_room(port)) && !port.core.memory.are_buffers_half_full()
    }
}
