//! ClickHouse Keeper's extensions on the client port: what the server offers.
//!
//! A connection speaks ZooKeeper's protocol until it reads the feature flags.
//! [`oxkeeper_replica::keeper`] executes the requests.

use oxkeeper_machine::sync::atomic::AtomicBool;
use oxkeeper_machine::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use oxkeeper_proto::client::keeper::FLAGS_PATH;
use oxkeeper_proto::client::{ConnectRequest, PathWatchRequest};
use oxkeeper_proto::jute::Reader;
use oxkeeper_replica::read::ReadRequest;
use oxkeeper_types::{OpCode, SessionId};
use std::net::SocketAddr;

/// What this server can offer.
pub(crate) struct KeeperSupport {
    /// `keeperExtensions`
    is_enabled: AtomicBool,
    /// The current leader, or the last one during an election, accepts the write extensions.
    accepts_writes: AtomicBool,
}

impl KeeperSupport {
    pub(crate) fn new(is_standalone: bool) -> KeeperSupport {
        KeeperSupport {
            is_enabled: AtomicBool::new(false),
            accepts_writes: AtomicBool::new(is_standalone),
        }
    }

    pub(crate) fn enable(&self) {
        self.is_enabled.store(true, Relaxed);
        tracing::info!("offering ClickHouse Keeper's extensions (keeperExtensions)");
    }

    #[inline]
    pub(super) fn accepts_writes(&self) -> bool {
        self.accepts_writes.load(Acquire)
    }

    /// Returns whether connections may have lost the write extensions.
    pub(super) fn on_new_leader(&self, accepts_writes: bool) -> bool {
        let is_lost = self.accepts_writes.swap(accepts_writes, Release) && !accepts_writes;
        is_lost && self.is_enabled.load(Relaxed)
    }

    /// Whether the request reads the virtual node, which hides a stored one.
    #[inline]
    pub(super) fn serves_flags(&self, ReadRequest { op, body, .. }: ReadRequest) -> bool {
        self.is_enabled.load(Relaxed)
            && matches!(op, OpCode::GetData | OpCode::Exists)
            && body
                .get(4..)
                .is_some_and(|path| path.starts_with(FLAGS_PATH.as_bytes()))
            && PathWatchRequest::read(&mut Reader::unbounded(body))
                .is_ok_and(|read| read.path == FLAGS_PATH)
    }
}

/// These versions have another layout, so the handshake goes on to fail like a wrong password.
pub(super) fn warn_of_unsupported_handshake(request: &ConnectRequest, peer: SocketAddr) {
    if matches!(request.protocol_version, 11 | 12) {
        tracing::warn!(
            "{peer} uses a handshake that only ClickHouse Keeper supports. Turn off use_xid_64 and \
             pass_opentelemetry_tracing_context in ClickHouse"
        );
    }
}

/// For a read that failed with `BadArguments`, which has only one cause for these types.
#[cold]
pub(super) fn log_oversized_response(session: SessionId, op: OpCode) {
    if matches!(op, OpCode::MultiRead | OpCode::GetChildren2) {
        tracing::warn!(
            "session {session}: refused a {} with BadArguments: its response would exceed the \
             size limit. Read fewer nodes at once (in ClickHouse, lower max_block_size)",
            if op == OpCode::MultiRead {
                "multiRead"
            } else {
                "list"
            }
        );
    }
}
