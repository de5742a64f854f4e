//! The accepting side of an exchange.

use crate::digest::{self, Hex, Users};
use crate::kerberos::{Accepted, ServiceKey};
use crate::{Error, Mechanism, Proof, Secret, Section, Service, TOKEN_BYTES_MAX, check_length};
use std::sync::Arc;
use subtle::ConstantTimeEq;

/// A server's credentials, shared by all its connections.
#[derive(Clone, Debug)]
pub struct Acceptor {
    service: Service,
    credentials: Credentials,
}

#[derive(Clone, Debug)]
enum Credentials {
    Digest(Arc<Users>),
    Kerberos(Arc<ServiceKey>),
}

impl Acceptor {
    /// Takes the `user_NAME` options, or `principal` and `keyTab`. The keytab is checked now and
    /// read again for each exchange, so it can be replaced at any time. An acceptor never contacts
    /// the KDC.
    pub fn from_section(section: &Section, service: Service) -> Result<Acceptor, Error> {
        let credentials = section.interpret(|| match section.mechanism() {
            Mechanism::DigestMd5 => {
                let users = section
                    .users()
                    .map(|(user, password)| (user.into(), Secret(password.into())));
                Ok(Credentials::Digest(Arc::new(users.collect())))
            }
            Mechanism::Gssapi if !section.flag("useKeyTab") => Err(Error::new(
                "a server needs a keytab; add useKeyTab=true and keyTab=\"...\"",
            )),
            Mechanism::Gssapi => {
                let key = ServiceKey::open(
                    section.required_option("principal")?,
                    section.keytab().as_deref(),
                )?;
                Ok(Credentials::Kerberos(Arc::new(key)))
            }
        })?;

        Ok(Acceptor {
            service,
            credentials,
        })
    }

    /// Adds or replaces a DIGEST-MD5 user. Has no effect with Kerberos.
    #[must_use]
    pub fn with_user(mut self, user: &str, password: &str) -> Acceptor {
        if let Credentials::Digest(users) = &mut self.credentials {
            Arc::make_mut(users).insert(user.into(), Secret(password.into()));
        }
        self
    }

    pub fn mechanism(&self) -> Mechanism {
        match self.credentials {
            Credentials::Digest(_) => Mechanism::DigestMd5,
            Credentials::Kerberos(_) => Mechanism::Gssapi,
        }
    }

    /// Checks a DIGEST-MD5 user's password, in a time that does not depend on how much of it
    /// matches.
    pub fn verify_password(&self, user: &str, password: &str) -> bool {
        let Credentials::Digest(users) = &self.credentials else {
            return false;
        };
        users
            .get(user)
            .is_some_and(|known| known.0.as_bytes().ct_eq(password.as_bytes()).into())
    }

    /// Starts the exchange of one connection. Never blocks.
    pub fn start(&self) -> ServerExchange {
        let state = match self.credentials.clone() {
            Credentials::Digest(users) => State::DigestStart(users),
            Credentials::Kerberos(key) => State::AwaitingTicket(key),
        };
        ServerExchange {
            service: self.service,
            state,
        }
    }
}

/// The server's side of one exchange.
#[derive(Debug)]
pub struct ServerExchange {
    service: Service,
    state: State,
}

#[derive(Debug)]
enum State {
    DigestStart(Arc<Users>),
    AwaitingDigest(Arc<Users>, Hex),
    AwaitingTicket(Arc<ServiceKey>),
    /// The client asked for mutual authentication, and acknowledges the server's proof with an
    /// empty token.
    AwaitingAck(Accepted),
    AwaitingLayerChoice(Accepted),
    Ended,
}

/// The result of a valid token.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ServerStep {
    /// Send this and wait for the next token.
    Challenge(Vec<u8>),
    /// The client has proved `identity`, a user name or full principal. Send `token` with the
    /// success status.
    Done {
        token: Option<Vec<u8>>,
        identity: String,
    },
}

impl ServerExchange {
    /// Evaluates the client's next token. After an error or [`ServerStep::Done`], every call fails.
    ///
    /// Only the first GSSAPI token can block: it needs the keytab and the replay cache.
    pub fn step(&mut self, token: &[u8]) -> Result<ServerStep, Error> {
        let state = std::mem::replace(&mut self.state, State::Ended);
        check_length(token, TOKEN_BYTES_MAX)?;

        let (challenge, next) = match state {
            // An initial response asks for subsequent authentication, which a server declines by
            // ignoring it.
            State::DigestStart(users) => {
                check_length(token, digest::TOKEN_BYTES_MAX)?;
                let nonce = digest::nonce()?;
                (
                    digest::challenge(self.service, &nonce),
                    State::AwaitingDigest(users, nonce),
                )
            }
            State::AwaitingDigest(users, nonce) => {
                let (proof, rspauth) = digest::verify(&users, self.service, &nonce, token)?;
                return self.finish(proof, Some(rspauth));
            }
            State::AwaitingTicket(key) => match key.accept(token)? {
                (mut accepted, reply) if reply.is_empty() => {
                    (accepted.offer()?, State::AwaitingLayerChoice(accepted))
                }
                (accepted, reply) => (reply, State::AwaitingAck(accepted)),
            },
            State::AwaitingAck(_) if !token.is_empty() => {
                return Err(Error::new("expected an empty GSSAPI token"));
            }
            State::AwaitingAck(mut accepted) => {
                (accepted.offer()?, State::AwaitingLayerChoice(accepted))
            }
            State::AwaitingLayerChoice(accepted) => {
                return self.finish(accepted.finish(token)?, None);
            }
            State::Ended => return Err(Error::new("the SASL exchange has already ended")),
        };

        self.state = next;
        Ok(ServerStep::Challenge(challenge))
    }

    /// The authorisation ID never grants anything, and must name the user who has logged in.
    fn finish(&self, proof: Proof, token: Option<Vec<u8>>) -> Result<ServerStep, Error> {
        let Proof {
            identity,
            authorization_id,
        } = proof;

        let is_own = |id: &[u8]| match identity.as_bytes().strip_prefix(id) {
            Some([]) => true,
            // The C client sends its configured user name, such as `app` for `app/host@REALM`.
            Some([b'/' | b'@', ..]) => self.service == Service::Client,
            _ => false,
        };
        if authorization_id.is_some_and(|id| !id.is_empty() && !is_own(&id)) {
            return Err(Error::new(format!(
                "{identity} may not act as another identity"
            )));
        }

        Ok(ServerStep::Done { token, identity })
    }
}
