//! A request whose header has been decoded, and what can become of it.

use oxkeeper_proto::client::ReplyHeader;
use oxkeeper_proto::frame;
use oxkeeper_proto::jute::{DecodeError, Writer};
use oxkeeper_replica::pipeline::route::Route;
use oxkeeper_types::{ErrorCode, OpCode, Xid, Zxid};

#[derive(Clone, Copy, Debug)]
pub(crate) struct Request<'a> {
    pub xid: Xid,
    pub body: &'a [u8],
    /// The size of header and body.
    pub frame_bytes: usize,
    pub op_number: i32,
    pub route: Route,
}

/// What the connection must do with a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Action {
    /// Respond from the local tree, after the requests in flight.
    Read(OpCode),
    /// Hand it to the core, and record that in the `Order`.
    Submit(OpCode),
    /// Nothing: the response is already in the output.
    Responded,
    /// The response is in the output, and `Protocol::ids` may have changed.
    Authenticated,
    /// Evaluate its `sasl_token`, then call `Protocol::on_sasl_step` or
    /// `Protocol::on_sasl_failure`.
    Sasl,
}

/// A reason to close the connection. Any response that the client is owed is already in the output.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ProtocolError {
    #[error("Len error {length}: a frame has 0 to {max} bytes (jute.maxbuffer)")]
    FrameLength { length: i32, max: usize },
    #[error("the first frame is not a connect request: {0}")]
    MalformedConnect(DecodeError),
    #[error("a request of {0} bytes has no header")]
    MissingHeader(usize),
    #[error("request type {0} is unknown or not allowed from clients")]
    UnknownOp(i32),
    #[error("the client has not authenticated with a scheme in enforce.auth.schemes")]
    AuthRequired,
    #[error("malformed auth packet: {0}")]
    MalformedAuth(DecodeError),
    #[error("authentication failed for scheme {0}")]
    AuthFailed(String),
    #[error("the client expects a different ensemble (ensembleAuthName)")]
    WrongEnsemble,
    #[error("malformed SASL token: {0}")]
    MalformedSasl(DecodeError),
    #[error("the SASL token is null")]
    NullSaslToken,
    #[error("too many authentication requests")]
    TooManyAttempts,
}

/// Appends a response that has no body.
pub(crate) fn write_status(xid: Xid, zxid: Zxid, code: ErrorCode, out: &mut Vec<u8>) {
    frame::append(out, |b| {
        ReplyHeader {
            xid,
            zxid,
            error: code.number(),
        }
        .write(&mut Writer::new(b))
    });
}
