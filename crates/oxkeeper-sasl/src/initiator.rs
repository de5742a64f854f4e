//! The initiating side of an exchange.

use crate::digest::{self, Hex};
use crate::kerberos::{Initiated, Tickets};
use crate::{Error, Mechanism, Secret, Section, Service, TOKEN_BYTES_MAX, check_length};
use std::path::Path;
use std::sync::Arc;

/// A client's credentials, shared by all its connections. No constructor contacts the KDC.
#[derive(Clone, Debug)]
pub struct Initiator(Credentials);

#[derive(Clone, Debug)]
enum Credentials {
    Digest(Arc<Account>),
    Kerberos(Arc<Tickets>),
}

#[derive(Debug)]
struct Account {
    user: String,
    password: Secret<String>,
    service: Service,
}

impl Initiator {
    /// Takes `username` and `password`, or the Kerberos options. If a section allows both a keytab
    /// and a ticket cache, a keytab that holds the principal wins, because it does not expire.
    pub fn from_section(section: &Section, service: Service) -> Result<Initiator, Error> {
        section.interpret(|| {
            if section.mechanism() == Mechanism::DigestMd5 {
                let user = section.required_option("username")?;
                return Ok(Initiator::digest(
                    user,
                    section.required_option("password")?,
                    service,
                ));
            }

            let keytab = || {
                Tickets::from_keytab(
                    section.required_option("principal")?,
                    section.keytab().as_deref(),
                )
            };
            let cache =
                || Tickets::from_cache(section.option("principal"), section.option("ticketCache"));

            match (section.flag("useKeyTab"), section.flag("useTicketCache")) {
                (true, false) => keytab(),
                (true, true) => keytab()
                    .or_else(|error| cache().map(|tickets| tickets.in_place_of_keytab(error))),
                (false, true) => cache(),
                (false, false) => Err(Error::new("add useKeyTab=true or useTicketCache=true")),
            }
            .map(Initiator::kerberos)
        })
    }

    /// Logs in with DIGEST-MD5.
    pub fn digest(user: &str, password: &str, service: Service) -> Initiator {
        let account = Account {
            user: user.into(),
            password: Secret(password.into()),
            service,
        };
        Initiator(Credentials::Digest(Arc::new(account)))
    }

    /// Logs in with a keytab. Tickets stay in memory; an exchange gets new ones, from the current
    /// keytab file, once half their lifetime has passed.
    pub fn keytab(principal: &str, keytab: &Path) -> Result<Initiator, Error> {
        Tickets::from_keytab(principal, Some(keytab)).map(Initiator::kerberos)
    }

    /// Uses the tickets that `kinit` stored, by default in `KRB5CCNAME`. Each exchange reads the
    /// cache again.
    pub fn ticket_cache(principal: Option<&str>, cache: Option<&str>) -> Result<Initiator, Error> {
        Tickets::from_cache(principal, cache).map(Initiator::kerberos)
    }

    fn kerberos(tickets: Tickets) -> Initiator {
        Initiator(Credentials::Kerberos(Arc::new(tickets)))
    }

    pub fn mechanism(&self) -> Mechanism {
        match self.0 {
            Credentials::Digest(_) => Mechanism::DigestMd5,
            Credentials::Kerberos(_) => Mechanism::Gssapi,
        }
    }

    /// Returns the user name or principal. With Kerberos it obtains a ticket-granting ticket, and
    /// may wait for the KDC.
    pub fn login(&self) -> Result<String, Error> {
        match &self.0 {
            Credentials::Digest(account) => Ok(account.user.clone()),
            Credentials::Kerberos(tickets) => tickets.login(),
        }
    }

    /// Starts the exchange of one connection. Never blocks.
    ///
    /// Only Kerberos uses `server_principal`, which is `service/host` or `service/host@REALM`. The
    /// host is not canonicalised. The realm defaults to the host's entry in `[domain_realm]`, then
    /// to `default_realm`.
    pub fn start(&self, server_principal: &str) -> ClientExchange {
        ClientExchange(State::Start(self.0.clone(), server_principal.into()))
    }
}

/// The client's side of one exchange.
#[derive(Debug)]
pub struct ClientExchange(State);

#[derive(Debug)]
enum State {
    Start(Credentials, String),
    AwaitingChallenge(Arc<Account>),
    AwaitingDigest(Secret<Hex>),
    AwaitingReply(Initiated),
    AwaitingLayerOffer(Initiated),
    Complete,
    Failed,
}

impl ClientExchange {
    /// Returns the first token, which is empty for DIGEST-MD5. This is the only step that may wait
    /// for the KDC.
    pub fn initial(&mut self) -> Result<Vec<u8>, Error> {
        let (next, token) = match std::mem::replace(&mut self.0, State::Failed) {
            State::Start(Credentials::Digest(account), _) => {
                (State::AwaitingChallenge(account), Vec::new())
            }
            State::Start(Credentials::Kerberos(tickets), server) => {
                let (initiated, token) = tickets.initiate(&server)?;
                (State::AwaitingReply(initiated), token)
            }
            _ => return Err(Error::new("the SASL exchange has already started")),
        };

        self.0 = next;
        Ok(token)
    }

    /// Returns the next token, which must be sent even if it is empty, or `None` when nothing is
    /// left to send.
    pub fn step(&mut self, challenge: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        let state = std::mem::replace(&mut self.0, State::Failed);
        check_length(challenge, TOKEN_BYTES_MAX)?;

        let (token, next) = match state {
            State::Complete if challenge.is_empty() => (None, State::Complete),
            State::Start(..) | State::Complete | State::Failed => {
                return Err(Error::new("unexpected SASL token"));
            }
            _ if challenge.is_empty() => {
                return Err(Error::new(
                    "the server sent no SASL token: it rejected the login or does not use SASL",
                ));
            }
            State::AwaitingChallenge(account) => {
                let (token, proof) = digest::respond(
                    &account.user,
                    &account.password.0,
                    account.service,
                    challenge,
                )?;
                (Some(token), State::AwaitingDigest(Secret(proof)))
            }
            State::AwaitingDigest(proof) => {
                digest::verify_server(&proof.0, challenge)?;
                (None, State::Complete)
            }
            State::AwaitingReply(mut initiated) => {
                initiated.verify_server(challenge)?;
                (Some(Vec::new()), State::AwaitingLayerOffer(initiated))
            }
            State::AwaitingLayerOffer(initiated) => {
                (Some(initiated.finish(challenge)?), State::Complete)
            }
        };

        self.0 = next;
        Ok(token)
    }

    /// Whether the server has proved its identity. With GSSAPI this is so once the last token has
    /// been produced.
    pub fn is_complete(&self) -> bool {
        matches!(self.0, State::Complete)
    }
}
