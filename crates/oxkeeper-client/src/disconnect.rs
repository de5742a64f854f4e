//! The ways in which a connection of either client can end.

use crate::core::session::ServerMisbehaved;
use std::io;

/// What ended a connection. [`crate::ClientError::Unreachable`] quotes the most recent one.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Disconnect {
    #[error("the server closed the connection")]
    Closed,
    #[error(
        "the server closed the connection during the handshake: it may have no quorum, require \
         TLS, or have reached maxClientCnxns"
    )]
    ClosedInHandshake,
    #[error("invalid ZooKeeper response: {0}")]
    Protocol(ServerMisbehaved),
    #[error(transparent)]
    Io(io::Error),
    #[error("the server is not responding")]
    Unresponsive,
    #[error("moving to a server with a quorum")]
    FoundWritableServer,
    #[error("the session has ended")]
    SessionEnded,
}
