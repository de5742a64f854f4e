//! Client errors. Their messages include the next step.

use oxkeeper_proto::jute::DecodeError;
use oxkeeper_types::path::PathError;
use oxkeeper_types::{ErrorCode, OpCode, SessionId, Zxid};

/// An error from a client operation.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum ClientError {
    /// The server returned an error code. The message starts like that of ZooKeeper's
    /// `KeeperException`.
    #[error("KeeperErrorCode = {} for {} {path} (code {code})", text(*.code), .op.name())]
    Server {
        code: i32,
        op: OpCode,
        path: String,
        /// The zxid of the rejected write, or the last zxid that the server had applied.
        zxid: Zxid,
    },
    /// The connection was lost after the request was sent. It may or may not have been applied.
    #[error(
        "connection to {host} was lost during {} {path}: it may or may not have been applied; \
         read the node before retrying", .op.name()
    )]
    ConnectionLost {
        op: OpCode,
        path: String,
        host: String,
    },
    /// No response arrived in time. `sent` is false if the request was never sent.
    #[error("no response to {} {path} within {after_ms} ms{}", .op.name(), timeout_advice(*.sent))]
    Timeout {
        op: OpCode,
        path: String,
        after_ms: i64,
        sent: bool,
    },
    /// The session has expired. Writes that were in flight may or may not have been applied.
    #[error(
        "session {session} has expired: its ephemeral nodes and watches are gone; connect a new \
         client"
    )]
    SessionExpired { session: SessionId },
    /// The server rejected the credentials, or the SASL exchange failed. The client can no longer
    /// be used.
    #[error(
        "authentication with scheme '{scheme}' failed: check the scheme and credentials, then \
         connect a new client"
    )]
    AuthFailed { scheme: String },
    /// The client was closed, by this clone or another.
    #[error("this client was closed: connect a new one")]
    Closed,
    /// No server granted a session in time. `last` describes the most recent failure.
    #[error(
        "could not reach any of {hosts} within {after_ms} ms (last attempt: {last}){}",
        unreachable_advice(.last)
    )]
    Unreachable {
        hosts: String,
        after_ms: i64,
        last: String,
    },
    #[error(
        "connect string '{text}': {reason}; expected host:port[,host:port...][/chroot], or \
         dns-srv://NAME[/chroot]"
    )]
    ConnectString { text: String, reason: String },
    /// The path is invalid. Nothing was sent.
    #[error("path '{path}': {error}; expected an absolute path such as /a/b")]
    Path { path: String, error: PathError },
    /// The server's response could not be decoded.
    #[error("cannot decode the response to {} {path}: {error}; check that {host} is a ZooKeeper \
             server", .op.name())]
    Malformed {
        op: OpCode,
        path: String,
        host: String,
        error: DecodeError,
    },
    /// The request exceeds the size limit. It was not sent, because the server would close the
    /// connection.
    #[error(
        "{} {path} is {bytes} bytes, over the request limit of {max}; store less data per node, \
         or raise jute.maxbuffer on both servers and clients", .op.name()
    )]
    TooLarge {
        op: OpCode,
        path: String,
        bytes: usize,
        max: usize,
    },
    /// The operation at index `at` of a transaction failed, so none was applied.
    #[error(
        "KeeperErrorCode = {} for {} {path}, operation {at} of a transaction (code {code}): no \
         operation was applied",
        text(*.code), .op.name()
    )]
    Refused {
        at: usize,
        code: i32,
        op: OpCode,
        path: String,
    },
    /// Too many requests are pending. Nothing was sent.
    #[error(
        "{waiting} requests are already pending, which is the limit; wait for responses before \
         sending more"
    )]
    TooManyRequests { waiting: usize },
    /// A counter recipe found data that is too short to be its number. The node was not changed.
    #[error(
        "{path} holds {bytes} bytes, but a counter is a big-endian integer of {expected} bytes; \
         check the path, or reset the node"
    )]
    CorruptCounter {
        path: String,
        bytes: usize,
        expected: usize,
    },
    /// The connection was lost, and the client is configured not to restore watches.
    #[error(
        "the watch on {path} ended with its connection, because watches are not restored; set it \
         again"
    )]
    WatchLost { path: String },
}

impl ClientError {
    /// The corresponding ZooKeeper error code, if any.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            ClientError::Server { code, .. } | ClientError::Refused { code, .. } => {
                ErrorCode::from_number(*code)
            }
            ClientError::SessionExpired { .. } => Some(ErrorCode::SessionExpired),
            ClientError::AuthFailed { .. } => Some(ErrorCode::AuthFailed),
            ClientError::ConnectionLost { .. } => Some(ErrorCode::ConnectionLoss),
            _ => None,
        }
    }

    /// Whether the failed write may have been applied anyway. If so, read the node before retrying.
    /// If not, nothing changed.
    pub fn may_have_happened(&self) -> bool {
        match self {
            ClientError::ConnectionLost { .. } | ClientError::Malformed { .. } => true,
            ClientError::Timeout { sent, .. } => *sent,
            // These also fail the writes that were in flight when the session ended or the client
            // was closed.
            ClientError::SessionExpired { .. }
            | ClientError::Closed
            | ClientError::AuthFailed { .. } => true,
            // The server lost track of its own write.
            ClientError::Server { code, .. } => *code == ErrorCode::OperationTimeout.number(),
            _ => false,
        }
    }

    /// Whether this is a connection loss or a timeout, after which idempotent requests can be
    /// retried.
    pub fn is_of_the_connection(&self) -> bool {
        matches!(
            self,
            ClientError::ConnectionLost { .. } | ClientError::Timeout { .. }
        )
    }

    /// Whether this error has the given ZooKeeper error code.
    pub fn is(&self, code: ErrorCode) -> bool {
        self.code() == Some(code)
    }
}

fn text(code: i32) -> &'static str {
    ErrorCode::from_number(code).map_or("an unknown code", ErrorCode::text)
}

/// Advice for bare system errors. Other causes, such as TLS failures, carry their own explanation.
///
/// This matches on text because [`ClientError::Unreachable`] has the cause only as a string, and a
/// new field would break callers.
fn unreachable_advice(cause: &str) -> &'static str {
    if cause.contains("Connection refused") {
        "; check that a server is listening on that port"
    } else if cause.contains("cannot resolve") {
        "; check the connect string and DNS"
    } else if cause.contains("timed out") || cause.contains("unreachable") {
        "; check the address and any firewall in between"
    } else {
        ""
    }
}

fn timeout_advice(sent: bool) -> &'static str {
    if sent {
        ": it may still be applied; read the node before retrying"
    } else {
        ": it was never sent, so it is safe to retry; check that a server is reachable"
    }
}
