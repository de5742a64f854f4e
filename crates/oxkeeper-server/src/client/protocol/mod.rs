//! The client protocol of one connection as a sans-I/O state machine: handshake and
//! authentication.
//!
//! It holds no socket, clock or lock. The connection passes its input to [`Protocol::decode`] and
//! each request to [`Protocol::dispatch`], and carries out the result. Requests borrow from the
//! input, so nothing is copied.
//!
//! ```text
//! Fresh --connect request--> Handshaking --establish()--> Established --close()--> Closing
//!   +----four-letter word--> Command -----------------------------------close()----^
//! ```

mod dialect;
mod identity;
mod request;
#[cfg(test)]
mod tests;

use crate::shared::connection::order::{Class, Order};
use dialect::Dialect;
pub(super) use dialect::Oversized;
pub(crate) use identity::Identity;
pub(super) use identity::sasl_token;
use oxkeeper_proto::client::{ConnectRequest, RequestHeader};
use oxkeeper_proto::frame::{self, FourLetterWord, Frame, TELNET_CLOSE};
use oxkeeper_proto::jute::Reader;
use oxkeeper_replica::options::AuthOptions;
use oxkeeper_replica::pipeline::route::Route;
use oxkeeper_sasl::ServerStep;
use oxkeeper_types::{ErrorCode, Id, Millis, OpCode, SessionId, Xid, Zxid};
pub(super) use request::{Action, ProtocolError, Request, write_status};
use std::net::IpAddr;
use std::sync::Arc;

/// The stages of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Phase {
    /// Waiting for a connect request or a four-letter word.
    Fresh,
    /// The admin thread is running a four-letter word.
    Command,
    /// The core is creating or validating the session.
    Handshaking,
    Established,
    /// Flushing the remaining output before the socket is closed.
    Closing,
}

/// One unit of client input.
#[derive(Debug)]
pub(super) enum Message<'a> {
    /// `mask` is the argument of `stmk`.
    Command {
        word: FourLetterWord,
        mask: Option<i64>,
    },
    /// A telnet user pressed Ctrl-C.
    Interrupt,
    Connect(ConnectRequest),
    Request(Request<'a>),
    /// Only on a connection that uses Keeper's extensions. Any other is closed.
    Oversized(Oversized),
}

pub(super) struct Protocol {
    phase: Phase,
    /// When the connection was opened or, once it is closing, when that began.
    since: Millis,
    session: SessionId,
    identity: Identity,
    frame_bytes_max: usize,
    pub keeper: Dialect,
}

impl Protocol {
    pub(crate) fn new(peer: IpAddr, frame_bytes_max: usize, now: Millis) -> Protocol {
        Protocol {
            phase: Phase::Fresh,
            since: now,
            session: SessionId::NONE,
            identity: Identity::new(peer),
            frame_bytes_max,
            keeper: Dialect::default(),
        }
    }

    /// Sets whether the server has a SASL mechanism.
    pub(crate) fn with_sasl(mut self, enabled: bool) -> Protocol {
        self.identity.sasl_enabled = enabled;
        self
    }

    pub(crate) fn phase(&self) -> Phase {
        self.phase
    }

    /// [`SessionId::NONE`] until the handshake completes.
    pub(crate) fn session(&self) -> SessionId {
        self.session
    }

    /// The identities that ACLs are checked against.
    pub(crate) fn ids(&self) -> &Arc<[Id]> {
        self.identity.ids()
    }

    pub(crate) fn accepts_input(&self) -> bool {
        matches!(self.phase, Phase::Fresh | Phase::Established)
    }

    /// Since when the server has been waiting for the client to send its handshake or to read the
    /// final output. A connection that was established without a session gets no more time than
    /// that.
    pub(crate) fn waiting_since(&self) -> Option<Millis> {
        let is_sessionless = self.phase == Phase::Established && self.session == SessionId::NONE;
        (is_sessionless || matches!(self.phase, Phase::Fresh | Phase::Closing))
            .then_some(self.since)
    }

    /// When the connection was opened, if it has a session but not the authentication that the
    /// server enforces.
    pub(crate) fn unauthenticated_since(&self, options: &AuthOptions) -> Option<Millis> {
        (self.phase == Phase::Established && !self.identity.meets_enforcement(options))
            .then_some(self.since)
    }

    /// Whether the connection is established and has the authentication that the server enforces.
    pub(crate) fn is_authorised(&self, options: &AuthOptions) -> bool {
        self.phase == Phase::Established && self.identity.meets_enforcement(options)
    }

    /// Responds to a valid SASL token. The identity in `step` is the ID for ACLs.
    pub(crate) fn on_sasl_step(
        &mut self,
        xid: Xid,
        step: &ServerStep,
        options: &AuthOptions,
        out: &mut Vec<u8>,
    ) {
        self.identity.on_sasl_step(xid, step, options, out);
    }

    /// Responds to an invalid SASL token, and returns whether the connection stays open.
    pub(crate) fn on_sasl_failure(
        &mut self,
        xid: Xid,
        tolerate: bool,
        options: &AuthOptions,
        out: &mut Vec<u8>,
    ) -> bool {
        self.identity.on_sasl_failure(xid, tolerate, options, out)
    }

    /// The TLS handshake verified a client certificate with this subject.
    pub(crate) fn certify(&mut self, options: &AuthOptions, subject: &str) {
        self.identity.add_certificate(options, subject);
    }

    /// The core accepted the connect request.
    pub(crate) fn establish(&mut self, session: SessionId) {
        self.phase = Phase::Established;
        self.session = session;
    }

    pub(crate) fn close(&mut self, now: Millis) {
        self.phase = Phase::Closing;
        self.since = now;
    }

    /// Decodes the first message of `input` and returns it with its length, or `None` if it is
    /// incomplete.
    ///
    /// Decoding a request changes no state, nor does dispatching one to the tree or the core, so a
    /// caller that cannot serve it yet leaves it in the input.
    #[inline]
    pub(crate) fn decode<'a>(
        &mut self,
        input: &'a [u8],
    ) -> Result<Option<(Message<'a>, usize)>, ProtocolError> {
        match self.phase {
            Phase::Established => {}
            Phase::Fresh => return self.decode_opening(input),
            Phase::Command | Phase::Handshaking | Phase::Closing => return Ok(None),
        }

        if let Some(frame) = self.oversized(input) {
            let length = frame.received;
            return Ok(Some((Message::Oversized(frame), length)));
        }

        let Some((frame, length)) = self.frame(input)? else {
            return Ok(None);
        };
        let mut reader = Reader::new(frame, self.frame_bytes_max);
        let header = RequestHeader::read(&mut reader)
            .map_err(|_| ProtocolError::MissingHeader(frame.len()))?;

        let request = Request {
            xid: header.xid,
            body: reader.remaining(),
            frame_bytes: frame.len(),
            op_number: header.op,
            route: self.keeper.route(header.op),
        };
        Ok(Some((Message::Request(request), length)))
    }

    fn decode_opening<'a>(
        &mut self,
        input: &'a [u8],
    ) -> Result<Option<(Message<'a>, usize)>, ProtocolError> {
        let Some((first, rest)) = input.split_first_chunk::<4>() else {
            return Ok(None);
        };
        if *first == TELNET_CLOSE {
            return Ok(Some((Message::Interrupt, input.len())));
        }

        if let Some(word) = FourLetterWord::from_bytes(first) {
            self.phase = Phase::Command;
            let mask = rest.first_chunk().copied().map(i64::from_be_bytes);
            return Ok(Some((Message::Command { word, mask }, input.len())));
        }

        let Some((frame, length)) = self.frame(input)? else {
            return Ok(None);
        };
        let request = ConnectRequest::read(&mut Reader::new(frame, self.frame_bytes_max))
            .map_err(ProtocolError::MalformedConnect)?;

        self.phase = Phase::Handshaking;
        Ok(Some((Message::Connect(request), length)))
    }

    /// The first request of `input`, if it fails for its size without closing the connection.
    #[inline]
    pub(crate) fn oversized(&self, input: &[u8]) -> Option<Oversized> {
        self.keeper.oversized(input, self.frame_bytes_max)
    }

    #[inline]
    fn frame<'a>(&self, input: &'a [u8]) -> Result<Option<(&'a [u8], usize)>, ProtocolError> {
        // With Keeper's extensions, the limit depends on the request's type.
        let bytes_max = if self.keeper.is_active() {
            usize::MAX
        } else {
            self.frame_bytes_max
        };

        match frame::next(input, bytes_max) {
            Frame::Whole { body, consumed } => Ok(Some((body, consumed))),
            Frame::Partial { .. } => Ok(None),
            Frame::BadLength(length) => Err(ProtocolError::FrameLength {
                length,
                max: self.frame_bytes_max,
            }),
        }
    }

    /// Enforces authentication and routes the request. Responses that need no tree are appended to
    /// `out`.
    #[inline]
    pub(crate) fn dispatch(
        &mut self,
        request: &Request,
        options: &AuthOptions,
        out: &mut Vec<u8>,
    ) -> Result<Action, ProtocolError> {
        match request.route {
            Route::Auth | Route::Sasl if self.identity.is_out_of_attempts(options) => {
                Err(ProtocolError::TooManyAttempts)
            }
            Route::Auth => self.identity.on_auth_packet(request, options, out),
            Route::Sasl => self.identity.on_sasl_token(request, out),
            _ if !self.identity.meets_enforcement(options) => {
                write_status(
                    request.xid,
                    Zxid::ZERO,
                    ErrorCode::SessionClosedRequireSaslAuth,
                    out,
                );
                Err(ProtocolError::AuthRequired)
            }
            Route::Read(op) => Ok(Action::Read(op)),
            Route::Submit(op) => Ok(Action::Submit(op)),
            Route::Refuse => {
                write_status(request.xid, Zxid::NONE, ErrorCode::Unimplemented, out);
                Err(ProtocolError::UnknownOp(request.op_number))
            }
        }
    }
}

/// [`Class::Here`] makes a request wait for all earlier responses.
#[inline]
pub(super) fn class_of(route: Route, order: &Order) -> Class {
    match route {
        // The end of a session may discard the reads that the core has yet to serve.
        Route::Submit(OpCode::CloseSession) if order.has_reads() => Class::Here,
        Route::Submit(_) => Class::Core,
        // Its slices need the current tree. Clients send it before any write.
        Route::Read(OpCode::SetWatches | OpCode::SetWatches2) => Class::Here,
        // Once no write is left, a stream of reads returns to the I/O thread.
        Route::Read(_) if order.writes() > 0 => Class::Core,
        _ => Class::Here,
    }
}
