//! Evaluates the SASL tokens of clients. `protocol::identity` turns the results into responses and
//! identities.
//!
//! Verifying a Kerberos ticket reads files, so a worker does it. The request stays in the
//! connection's input meanwhile, which holds back later requests, and is dispatched again when the
//! worker wakes the connection.

mod workers;

pub(crate) use workers::Workers;

use super::end::End;
use crate::shared::connection::handle::ConnectionHandle;
use oxkeeper_sasl::{
    Acceptor, Error, Mechanism, NameMapper, ServerExchange, ServerStep, TOKEN_BYTES_MAX,
};
use workers::Pending;

/// The SASL settings of the client ports.
#[derive(Clone, Debug)]
pub struct ClientSasl {
    pub(crate) acceptor: Acceptor,
    pub(crate) names: NameMapper,
    /// `allowSaslFailedClients`
    pub(crate) keep_failed_clients: bool,
}

impl ClientSasl {
    pub fn mechanism(&self) -> Mechanism {
        self.acceptor.mechanism()
    }

    /// Checks the password of a DIGEST-MD5 user, and returns the user's ID in `sasl` ACLs.
    pub fn verify_password(&self, user: &str, password: &str) -> Option<String> {
        self.acceptor
            .verify_password(user, password)
            .then(|| self.names.map(user).ok())?
    }

    pub(super) fn map_name(&self, step: ServerStep) -> Result<ServerStep, Error> {
        match step {
            ServerStep::Done { token, identity } => Ok(ServerStep::Done {
                token,
                identity: self.names.map(&identity)?,
            }),
            challenge => Ok(challenge),
        }
    }
}

/// The state of a connection's SASL exchange.
#[derive(Default)]
pub(super) enum Exchange {
    #[default]
    NotStarted,
    Here(Box<ServerExchange>),
    WithWorker(Pending),
}

impl Exchange {
    /// Passes a token to the exchange. Returns `None` while a worker has it. The inner error
    /// rejects the token, and the outer one closes the connection without a response.
    pub(super) fn evaluate(
        &mut self,
        sasl: &ClientSasl,
        workers: &Workers,
        link: &ConnectionHandle,
        token: &[u8],
    ) -> Result<Option<Result<ServerStep, Error>>, End> {
        let (exchange, result) = match self {
            Exchange::Here(exchange) => return Ok(Some(exchange.step(token))),
            Exchange::WithWorker(pending) => match pending.take_result() {
                Some(done) => done,
                None => return Ok(None),
            },
            // Only the first token can block; an oversized one fails before any I/O.
            Exchange::NotStarted
                if sasl.mechanism().may_block() && token.len() <= TOKEN_BYTES_MAX =>
            {
                // Without a response the client tries another server, whereas an error code would
                // end its session.
                let busy = || {
                    End::Because(
                        "too many Kerberos logins are waiting; check access to the keytab".into(),
                    )
                };
                *self = Exchange::WithWorker(workers.submit(link, token).ok_or_else(busy)?);
                return Ok(None);
            }
            Exchange::NotStarted => {
                let mut exchange = sasl.acceptor.start();
                let result = exchange.step(token);
                (exchange, result)
            }
        };

        *self = Exchange::Here(Box::new(exchange));
        Ok(Some(result))
    }
}
