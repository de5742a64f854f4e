//! The authentication state of a connection. Every way in which a client can prove an identity is
//! handled here, on the client port and over HTTP.

use super::request::{Action, ProtocolError, Request, write_status};
use oxkeeper_proto::client::{AuthRequest, ReplyHeader, SaslRequest};
use oxkeeper_proto::frame;
use oxkeeper_proto::jute::{Reader, Writer};
use oxkeeper_replica::auth::{self, AuthVerdict};
use oxkeeper_replica::options::AuthOptions;
use oxkeeper_sasl::ServerStep;
use oxkeeper_types::{ErrorCode, Id, Xid, Zxid};
use std::net::IpAddr;
use std::sync::Arc;

/// Auth packets and SASL tokens before enforced authentication succeeds. Clients resend all their
/// credentials on connecting.
pub(super) const ATTEMPTS_MAX: u16 = 1024;

/// Rejected tokens that `allowSaslFailedClients` tolerates on one connection.
pub(super) const SASL_FAILURES_MAX: u8 = 8;

pub(crate) struct Identity {
    peer: IpAddr,
    /// Replaced on every change, because submitted requests and the watch table share it.
    ids: Arc<[Id]>,
    pub sasl_enabled: bool,
    attempts: u16,
    sasl_failures: u8,
}

impl Identity {
    pub(crate) fn new(peer: IpAddr) -> Identity {
        Identity {
            ids: Arc::new([auth::ip_id(peer)]),
            ..Identity::empty(peer)
        }
    }

    /// Without the `ip` identity, which an AdminServer command has only if it names that scheme.
    pub(crate) fn empty(peer: IpAddr) -> Identity {
        Identity {
            peer,
            ids: Arc::default(),
            sasl_enabled: false,
            attempts: 0,
            sasl_failures: 0,
        }
    }

    pub(crate) fn ids(&self) -> &Arc<[Id]> {
        &self.ids
    }

    /// Whether the client satisfies `enforce.auth.schemes`.
    pub(crate) fn meets_enforcement(&self, options: &AuthOptions) -> bool {
        auth::meets_enforcement(options, &self.ids)
    }

    pub(crate) fn is_out_of_attempts(&self, options: &AuthOptions) -> bool {
        self.attempts >= ATTEMPTS_MAX && !self.meets_enforcement(options)
    }

    pub(crate) fn add_certificate(&mut self, options: &AuthOptions, subject: &str) {
        let mut ids = self.ids.to_vec();
        auth::add_x509_ids(options, subject, &mut ids);
        self.ids = ids.into();
    }

    /// `name` has been proven, and mapped to its form in ACLs.
    pub(crate) fn add_sasl(&mut self, options: &AuthOptions, name: &str) {
        let mut ids = self.ids.to_vec();
        auth::add_sasl_ids(options, name, &mut ids);
        self.ids = ids.into();
    }

    /// What `addauth` does.
    pub(crate) fn add_auth(
        &mut self,
        options: &AuthOptions,
        scheme: Option<&str>,
        data: Option<&[u8]>,
    ) -> AuthVerdict {
        let mut ids = self.ids.to_vec();
        let verdict = auth::authenticate(options, scheme, data, self.peer, &mut ids);
        if verdict == AuthVerdict::Accepted {
            self.ids = ids.into();
        }
        verdict
    }

    pub(super) fn on_auth_packet(
        &mut self,
        request: &Request,
        options: &AuthOptions,
        out: &mut Vec<u8>,
    ) -> Result<Action, ProtocolError> {
        self.attempts = self.attempts.saturating_add(1);
        let packet = AuthRequest::read(&mut Reader::unbounded(request.body))
            .map_err(ProtocolError::MalformedAuth)?;
        let scheme = packet.scheme.as_deref();

        match self.add_auth(options, scheme, packet.auth) {
            AuthVerdict::Accepted => {
                write_status(request.xid, Zxid::ZERO, ErrorCode::Ok, out);
                Ok(Action::Authenticated)
            }
            AuthVerdict::Failed => {
                write_status(request.xid, Zxid::ZERO, ErrorCode::AuthFailed, out);
                Err(ProtocolError::AuthFailed(
                    scheme.unwrap_or("null").to_owned(),
                ))
            }
            AuthVerdict::CloseWithoutReply => Err(ProtocolError::WrongEnsemble),
        }
    }

    /// Without a mechanism, any token gets an empty success response and proves nothing, as in
    /// ZooKeeper.
    pub(super) fn on_sasl_token(
        &mut self,
        request: &Request,
        out: &mut Vec<u8>,
    ) -> Result<Action, ProtocolError> {
        if self.sasl_enabled {
            return Ok(Action::Sasl);
        }

        sasl_token(request)?;
        self.respond_to_sasl(request.xid, ErrorCode::Ok, None, out);
        Ok(Action::Responded)
    }

    pub(crate) fn on_sasl_step(
        &mut self,
        xid: Xid,
        step: &ServerStep,
        options: &AuthOptions,
        out: &mut Vec<u8>,
    ) {
        let token = match step {
            ServerStep::Challenge(token) => Some(token.as_slice()),
            ServerStep::Done { token, identity } => {
                self.add_sasl(options, identity);
                token.as_deref()
            }
        };
        self.respond_to_sasl(xid, ErrorCode::Ok, token, out);
    }

    /// Responds to a rejected token as `ZooKeeperServer.processSasl` does, and returns whether the
    /// connection stays open. `tolerate` is `allowSaslFailedClients`.
    pub(crate) fn on_sasl_failure(
        &mut self,
        xid: Xid,
        tolerate: bool,
        options: &AuthOptions,
        out: &mut Vec<u8>,
    ) -> bool {
        let code = if options
            .enforced_schemes
            .iter()
            .any(|scheme| scheme == "sasl")
        {
            ErrorCode::SessionClosedRequireSaslAuth
        } else if tolerate && self.sasl_failures < SASL_FAILURES_MAX {
            self.sasl_failures += 1;
            ErrorCode::Ok
        } else {
            ErrorCode::AuthFailed
        };

        self.respond_to_sasl(xid, code, None, out);
        code == ErrorCode::Ok
    }

    fn respond_to_sasl(
        &mut self,
        xid: Xid,
        code: ErrorCode,
        token: Option<&[u8]>,
        out: &mut Vec<u8>,
    ) {
        self.attempts = self.attempts.saturating_add(1);
        frame::append(out, |body| {
            let mut writer = Writer::new(body);
            ReplyHeader {
                xid,
                zxid: Zxid::ZERO,
                error: code.number(),
            }
            .write(&mut writer);
            writer.buffer(token);
        });
    }
}

/// Decodes the token of a SASL request.
pub(in crate::client) fn sasl_token<'a>(request: &Request<'a>) -> Result<&'a [u8], ProtocolError> {
    let packet = SaslRequest::read(&mut Reader::unbounded(request.body))
        .map_err(ProtocolError::MalformedSasl)?;
    packet.token.ok_or(ProtocolError::NullSaslToken)
}
