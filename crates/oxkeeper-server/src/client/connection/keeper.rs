//! A connection's use of ClickHouse Keeper's extensions: its feature flags and its size limits.

use super::Connection;
use crate::client::end::End;
use crate::client::input::READ_BYTES;
use crate::client::port::ClientPort;
use crate::client::protocol::{Oversized, Request, write_status};
use crate::observability::metrics::bump;
use crate::observability::metrics::wait::Wait;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_proto::client::keeper::{Extension, Flags};
use oxkeeper_proto::client::{ReplyHeader, RequestHeader};
use oxkeeper_proto::frame;
use oxkeeper_proto::jute::{DecodeError, Writer};
use oxkeeper_replica::read::{ReadDone, ReadRequest};
use oxkeeper_replica::{Mode, State};
use oxkeeper_types::{ErrorCode, OpCode, Stat, Xid, Zxid};

impl Connection {
    /// Responds to exists or getData for the virtual node, whose watches never fire. getData
    /// activates the extensions.
    #[cold]
    pub(super) fn read_keeper_flags(
        &mut self,
        port: &ClientPort,
        state: &State,
        request: ReadRequest,
        out: &mut Vec<u8>,
    ) -> ReadDone {
        let has_writes = port.keeper.accepts_writes() && port.serving.role() != Mode::ReadOnly;
        let flags = if has_writes { Flags::ALL } else { Flags::READS };

        frame::append(out, |out| {
            let w = &mut Writer::new(out);
            ReplyHeader {
                xid: request.xid,
                zxid: state.tree.last_processed(),
                error: 0,
            }
            .write(w);
            if request.op == OpCode::GetData {
                w.buffer(Some(&flags.data()));
                self.protocol.keeper.flags = self.protocol.keeper.flags.union(flags);
                self.protocol.keeper.multi_read_bytes_max = port.options.large_requests_bytes_max;
            }
            w.stat(&Stat {
                data_length: flags.data().len() as i32,
                ..Stat::default()
            });
        });

        ReadDone {
            error: ErrorCode::Ok,
            malformed: None,
        }
    }

    /// Clients read the flags once per connection, so closing it is the only way to withdraw one.
    #[inline]
    pub(super) fn check_keeper_support(&self, port: &ClientPort) -> Result<(), End> {
        if self.protocol.keeper.flags.contains(Flags::WRITES) && !port.keeper.accepts_writes() {
            let reason = "it uses Keeper's write extensions (keeperExtensions), which the new \
                          leader or observer master lacks. Upgrade that server";
            return Err(End::Because(reason.into()));
        }
        Ok(())
    }

    /// Counts the `buffered` bytes of a multiRead beyond `jute.maxbuffer` against
    /// `largeRequestMaxBytes` as they arrive, and until it is served. As in ZooKeeper, a request
    /// that does not fit closes its connection.
    #[inline]
    pub(super) fn count_large_input(
        &mut self,
        port: &ClientPort,
        buffered: usize,
    ) -> Result<(), End> {
        let bytes_max = port.options.large_requests_bytes_max;

        // The buffer also holds the start of the next request.
        let is_large = self.protocol.keeper.is_active()
            && buffered > port.options.frame_bytes_max + 4 + READ_BYTES;
        let bytes = if is_large { buffered.min(bytes_max) } else { 0 };
        let before = self.protocol.keeper.large_bytes;
        if bytes == before || bytes < before && self.is_reading_in_slices() {
            return Ok(());
        }

        self.protocol.keeper.large_bytes = bytes;
        // Adding the wrapped difference subtracts if the share has shrunk.
        let others = port
            .large_bytes
            .fetch_add(bytes.wrapping_sub(before), Relaxed)
            - before;
        if bytes > before && others + bytes > bytes_max {
            bump(
                &port.metrics.io[self.link.thread].large_requests_rejected,
                1,
            );
            return Err(End::Because(format!(
                "its multiRead exceeds largeRequestMaxBytes, with {others} other bytes in flight"
            )));
        }

        Ok(())
    }

    /// Responds with `BadArguments`, which fails a query at once and keeps the session.
    ///
    /// ClickHouse's replication queue retries such a write for ever, and reduces its batches only
    /// after losing the session. So a second one closes the connection, as ZooKeeper does for the
    /// first. The transaction log's clean-up, which begins with a check-stat, never reduces its
    /// batch, and would only lose session after session.
    #[cold]
    pub(super) fn refuse_oversized(
        &mut self,
        port: &ClientPort,
        frame: &Oversized,
        out: &mut Vec<u8>,
    ) -> Result<(), End> {
        let Oversized {
            header: RequestHeader { xid, op },
            first_part,
            bytes,
            bytes_max,
            received,
        } = *frame;

        let is_read = op == OpCode::MultiRead.number();
        let key = if is_read {
            "largeRequestMaxBytes"
        } else {
            "jute.maxbuffer"
        };
        let reason = format!(
            "it has {bytes} bytes, and the limit is {bytes_max}. Send smaller batches, or raise \
             {key} on all servers"
        );
        bump(
            &port.metrics.io[self.link.thread].large_requests_rejected,
            1,
        );

        let may_adapt = op == OpCode::Multi.number() && first_part != Extension::CheckStat.number();
        if may_adapt && std::mem::replace(&mut self.protocol.keeper.has_refused_write, true) {
            return Err(End::Because(format!(
                "it has sent another oversized multi: {reason}"
            )));
        }

        tracing::warn!(
            "session {}: refused a request of type {op} with BadArguments: {reason}",
            self.protocol.session()
        );
        self.protocol.keeper.bytes_to_discard = 4 + bytes - received;
        self.refuse(port, (xid, op), ErrorCode::BadArguments, out);
        Ok(())
    }

    /// Responds with `MarshallingError`.
    #[cold]
    pub(super) fn refuse_malformed(
        &self,
        port: &ClientPort,
        request: &Request,
        error: DecodeError,
        out: &mut Vec<u8>,
    ) -> Result<(), Wait> {
        if !self.may_respond_locally() {
            return Err(Wait::Order);
        }

        let Request { xid, op_number, .. } = *request;
        tracing::info!(
            "session {}: a request of type {op_number} cannot be decoded: {error}",
            self.protocol.session()
        );
        self.refuse(port, (xid, op_number), ErrorCode::MarshallingError, out);
        Ok(())
    }

    /// Responds with an error. The response has no zxid, because the connection may not have sent
    /// the watch events up to the current one.
    fn refuse(&self, port: &ClientPort, (xid, op): (Xid, i32), code: ErrorCode, out: &mut Vec<u8>) {
        write_status(xid, Zxid::ZERO, code, out);
        bump(&port.metrics.io[self.link.thread].packets_sent, 1);
        bump(&self.link.figures.sent, 1);
        self.link.figures.record_last_op(op, xid.0);
    }
}
