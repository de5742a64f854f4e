//! Makes restoring watches all-or-nothing for the client.
//!
//! A client splits its watches into several setWatches packets. Each names the last zxid that the
//! client has seen, and the server reports what has changed since. The client adopts the zxid of
//! every response. If it lost the connection before its last packet, it would next ask from that
//! newer zxid, and the watches in the remaining packets would miss their events.
//!
//! A packet with persistent watches does get the current zxid, from which Oxkeeper's client learns
//! whether they have missed a change. That client sends it last. Java's sends it first, and the
//! response to its next packet sets the zxid back.

use super::protocol::write_status;
use oxkeeper_proto::client::SetWatches2Request;
use oxkeeper_proto::jute::Reader;
use oxkeeper_replica::read::ReadRequest;
use oxkeeper_types::{ErrorCode, OpCode, Zxid};

/// The zxid and the error end a response without a body.
const ZXID_FROM_END: usize = 12;

/// Whether a response on this connection has advanced the client's zxid.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum ClientZxid {
    #[default]
    AsOnConnect,
    AdvancedByRestore,
    /// By any other request. The client has seen data at that zxid.
    Advanced,
}

#[inline]
pub(super) fn is_restore(op: OpCode) -> bool {
    matches!(op, OpCode::SetWatches | OpCode::SetWatches2)
}

/// The zxid from which a setWatches asks. `None` for any other request.
#[inline]
fn relative_zxid(request: ReadRequest) -> Option<Zxid> {
    let bytes = request
        .body
        .first_chunk()
        .filter(|_| is_restore(request.op))?;
    Some(Zxid(i64::from_be_bytes(*bytes)))
}

fn has_persistent_watches(request: ReadRequest) -> bool {
    request.op == OpCode::SetWatches2
        && SetWatches2Request::read(&mut Reader::unbounded(request.body))
            .is_ok_and(|lists| !lists.persistent.is_empty() || !lists.recursive.is_empty())
}

impl ClientZxid {
    /// The clients whose zxid can be set back ignore that of a ping's response.
    #[inline]
    pub(super) fn on_request(&mut self, op: OpCode) {
        if op != OpCode::Ping && !is_restore(op) {
            *self = ClientZxid::Advanced;
        }
    }

    /// If `out` ends with the response to a setWatches, keeps it from advancing the client's zxid.
    #[inline]
    pub(super) fn on_response(&mut self, request: ReadRequest, out: &mut [u8]) {
        let Some(Zxid(relative)) = relative_zxid(request) else {
            return;
        };
        if *self == ClientZxid::Advanced {
            return;
        }
        if has_persistent_watches(request) {
            *self = ClientZxid::AdvancedByRestore;
            return;
        }

        *self = ClientZxid::AsOnConnect;
        let at = out.len() - ZXID_FROM_END;
        let zxid = out[at..]
            .first_chunk_mut()
            .expect("a response has a header");
        *zxid = i64::from_be_bytes(*zxid).min(relative).to_be_bytes();
    }

    /// The connection closes because there is no memory for the request's watches. Go's client
    /// sends other requests between its packets, so a last response sets its zxid back.
    pub(super) fn on_denied(self, request: ReadRequest, out: &mut Vec<u8>) {
        if self != ClientZxid::AsOnConnect
            && let Some(relative) = relative_zxid(request)
        {
            write_status(request.xid, relative, ErrorCode::NotReadOnly, out);
        }
    }
}
