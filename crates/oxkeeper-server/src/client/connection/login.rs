//! How a client becomes known: TLS, the connect request, four-letter words and SASL.

use super::Connection;
use super::query::is_sessionless;
use crate::client::accounting::count_plaintext;
use crate::client::buffers::identity_bytes;
use crate::client::end::{End, Stop};
use crate::client::keeper::warn_of_unsupported_handshake;
use crate::client::port::{ClientPort, Command};
use crate::client::protocol::{Request, sasl_token};
use crate::client::scratch::Buffers;
use crate::observability::metrics::bump;
use crate::observability::metrics::wait::Wait;
use crate::shared::connection::order::InCore;
use crate::shared::core_message::CoreMessage;
use crate::shared::memory::CONNECTION_BYTES;
use crate::shared::server_state::NotServing;
use crate::util::lock::lock;
use oxkeeper_machine::net::Protection;
use oxkeeper_proto::client::ConnectRequest;
use oxkeeper_proto::frame::FourLetterWord;
use oxkeeper_sasl::ServerStep;
use oxkeeper_types::address::socket_text;
use oxkeeper_types::{Millis, OpCode, SessionId, Xid};
use std::io::{self, ErrorKind};

impl Connection {
    /// Whether the client has used up its time for the authentication that the server enforces.
    /// That time includes the session timeout, because clients contact the KDC after they connect.
    pub(in crate::client) fn is_login_overdue(&self, port: &ClientPort, now: Millis) -> bool {
        self.protocol
            .unauthenticated_since(&port.serving.options.auth)
            .is_some_and(|since| now - since > port.options.handshake_timeout + self.link.timeout())
    }

    /// Passes the client's new identities on to everything that keeps a copy.
    pub(super) fn on_authenticated(&mut self, port: &ClientPort) {
        self.login.identity_bytes = identity_bytes(self.protocol.ids());
        self.flow.pacing.invalidate();
        if !self.has_session() {
            return;
        }

        lock(&port.serving.watches).set_auth(self.link.conn, self.protocol.ids().clone());
        port.serving.identify(
            &port.core.incidents,
            &self.link,
            self.protocol.session(),
            self.protocol.ids(),
        );
    }

    /// Runs after each read until the connection proves to be plaintext or completes its TLS
    /// handshake. Then it adds the identity of the client's certificate.
    pub(super) fn settle(&mut self, port: &ClientPort, read: &io::Result<usize>) {
        let metrics = &port.metrics.io[self.link.thread];
        match self.output.sender.socket.protection() {
            Protection::Unsettled => {
                if let Err(error) = read
                    && !matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted)
                {
                    bump(&metrics.tls_failed, 1);
                    bump(&metrics.auth_failed, 1);
                }
                return;
            }
            // A port probe: closed without sending anything.
            Protection::None if matches!(read, Ok(0)) => {}
            Protection::None => {
                count_plaintext(metrics, self.link.peer.ip());
                self.charge.resize(CONNECTION_BYTES as usize);
            }
            Protection::Tls { subject } => {
                if let Some(subject) = subject {
                    self.protocol.certify(&port.serving.options.auth, &subject);
                }
            }
        }

        self.login.is_settled = true;
        bump(&metrics.tls_settled, 1);
    }

    /// Submits a connect request to the core, unless a limit or the connection throttle refuses it.
    pub(super) fn take_handshake(
        &mut self,
        port: &ClientPort,
        scratch: &mut Buffers,
        request: ConnectRequest,
        now: Millis,
        out: &mut Vec<u8>,
    ) -> Result<(), End> {
        if port.core.incidents.limits.any_in_force() {
            self.look_up_limits(port, request.session)?;
        }
        if is_sessionless(port, &request) {
            self.open_sessionless(&request, out);
            return Ok(());
        }

        if port.serving.is_lagging() {
            return Err(End::Because(NotServing::Lagging.to_string()));
        }

        let metrics = &port.metrics.io[self.link.thread];
        bump(&metrics.connect_requests, 1);
        warn_of_unsupported_handshake(&request, self.link.peer);

        let mut deficit = 0;
        if port.options.throttle.tokens > 0 {
            let mut gate = lock(&port.throttle);
            if !gate.admit(&request, now) {
                bump(&metrics.connections_rejected, 1);
                return Err(End::Because(
                    "too many connect requests at once (connection_throttle_tokens)".into(),
                ));
            }
            deficit = gate.throttle.deficit();
        }
        metrics.requests.token_deficit.add(deficit.max(0) as u64);
        bump(
            &metrics.requests.resume_requests,
            u64::from(request.session != SessionId::NONE),
        );

        self.login.known_to_core = true;
        port.serving.identify(
            &port.core.incidents,
            &self.link,
            SessionId::NONE,
            self.protocol.ids(),
        );

        let op = OpCode::CreateSession.number();
        self.submitted(
            port,
            InCore {
                xid: Xid(0),
                op,
                since: now,
                large_bytes: 0,
            },
            0,
        );
        scratch
            .submitted
            .push(CoreMessage::Opened(self.link.clone(), request));
        Ok(())
    }

    /// Hands a four-letter word to the admin thread.
    pub(super) fn take_command(
        &self,
        port: &ClientPort,
        word: FourLetterWord,
        mask: Option<i64>,
    ) -> Result<(), End> {
        port.metrics.io[self.link.thread].received(4);
        bump(&self.link.figures.received, 1);
        port.admin
            .send(Command {
                link: self.link.clone(),
                word,
                mask,
            })
            .map_err(|_| End::Quiet)
    }

    /// Processes a SASL request.
    #[cold]
    pub(super) fn take_sasl(
        &mut self,
        port: &ClientPort,
        request: &Request,
        out: &mut Vec<u8>,
    ) -> Result<(), Stop> {
        let sasl = port
            .sasl
            .as_ref()
            .expect("the protocol responds by itself if SASL is off");
        let token = sasl_token(request).map_err(|error| End::Because(error.to_string()))?;
        let Some(result) = self
            .login
            .sasl
            .evaluate(sasl, &port.sasl_workers, &self.link, token)?
        else {
            return Err(Wait::Order.into());
        };

        let options = &port.serving.options.auth;
        let session = self.protocol.session();
        match result.and_then(|step| sasl.map_name(step)) {
            Ok(step) => {
                self.protocol.on_sasl_step(request.xid, &step, options, out);
                if let ServerStep::Done { identity, .. } = step {
                    tracing::debug!("session {session} authenticated as sasl:{identity}");
                    self.on_authenticated(port);
                }
                Ok(())
            }
            Err(error) => {
                bump(&port.metrics.io[self.link.thread].auth_failed, 1);
                let stays = self.protocol.on_sasl_failure(
                    request.xid,
                    sasl.keep_failed_clients,
                    options,
                    out,
                );

                let outcome = if stays {
                    "kept (allowSaslFailedClients)"
                } else {
                    "closed"
                };
                let peer = socket_text(self.link.peer);
                tracing::warn!(
                    "SASL authentication failed for /{peer}, session {session}: {error}; \
                     connection {outcome}"
                );

                if stays {
                    Ok(())
                } else {
                    Err(End::Quiet.into())
                }
            }
        }
    }
}
