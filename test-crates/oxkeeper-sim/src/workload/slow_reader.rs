//! The bytes of a client that is sent more watch events than a server buffers, and keeps pinging.
//!
//! It sets data watches on long paths that do not exist. Each fires at once, so the events cost no
//! transaction.

use super::crowd::{CROWD_GENERATION, append_handshake};
use oxkeeper_proto::client::{RequestHeader, XID_PING, XID_SET_WATCHES};
use oxkeeper_proto::frame;
use oxkeeper_proto::jute::Writer;
use oxkeeper_types::OpCode;

/// Belongs to no client's session, so the responses are dropped.
pub(crate) const GENERATION: u64 = 2 * CROWD_GENERATION;

/// One request stays just below `jute.maxbuffer`.
const PATH_BYTES: usize = 8000;
const PATHS_PER_REQUEST: usize = 128;

pub(crate) fn handshake(timeout_us: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    append_handshake(&mut bytes, (timeout_us / 1000) as i32);
    bytes
}

pub(crate) fn ping() -> Vec<u8> {
    let mut bytes = Vec::new();
    frame::append(&mut bytes, |b| {
        RequestHeader {
            xid: XID_PING,
            op: OpCode::Ping.number(),
        }
        .write(&mut Writer::new(b))
    });
    bytes
}

/// Requests, and the size of their events. Only the last request's events exceed `limit`, so a
/// server reads them all.
pub(crate) fn requests(limit: usize) -> (Vec<u8>, usize) {
    let count = limit / (PATH_BYTES * PATHS_PER_REQUEST) + 1;
    let mut bytes = Vec::new();
    for request in 0..count {
        frame::append(&mut bytes, |b| {
            RequestHeader {
                xid: XID_SET_WATCHES,
                op: OpCode::SetWatches.number(),
            }
            .write(&mut Writer::new(b));

            // The last zxid seen, then the data watches.
            b.extend(0i64.to_be_bytes());
            b.extend((PATHS_PER_REQUEST as i32).to_be_bytes());
            for path in 0..PATHS_PER_REQUEST {
                b.extend((PATH_BYTES as i32).to_be_bytes());
                let end = b.len() + PATH_BYTES;
                b.extend(format!("/slow-{request}-{path}-").bytes());
                b.resize(end, b'x');
            }

            // No exist watches and no child watches.
            b.extend([0; 8]);
        });
    }

    (bytes, count * PATH_BYTES * PATHS_PER_REQUEST)
}
