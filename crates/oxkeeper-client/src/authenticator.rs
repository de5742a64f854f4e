//! Prepares the SASL exchange of each connection. Kerberos may wait for a KDC, so this happens
//! outside the session's lock.

use crate::addresses::Target;
use crate::core::sasl::Sasl;
use crate::core::session::Session;
use oxkeeper_types::SessionId;

/// The cause that errors report while an exchange is being prepared.
pub(crate) const WAITING: &str = "no Kerberos ticket yet: the KDC has not responded";

pub(crate) type Prepared = Result<Box<dyn Sasl>, Unprepared>;

pub(crate) struct Unprepared {
    pub reason: String,
    pub is_transient: bool,
}

/// A connection is unusable because it has no SASL exchange.
#[derive(PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum InstallError {
    #[error("the Kerberos thread failed; check ulimit -u")]
    ThreadFailed,
    #[error("{reason}")]
    Unprepared { reason: String },
}

pub(crate) trait Authenticator: Send + Sync {
    /// Returns at once, and calls `done` now or from another thread.
    fn prepare(&self, target: &Target, done: Box<dyn FnOnce(Prepared) + Send>);
}

/// Gives the session its next exchange. `None` means that `done` was dropped.
///
/// Bad credentials end a new client. An existing session keeps trying, because `kinit` or a new
/// keytab can still save it.
pub(crate) fn install(
    session: &mut Session,
    prepared: Option<Prepared>,
) -> Result<(), InstallError> {
    match prepared.ok_or(InstallError::ThreadFailed)? {
        Ok(exchange) => {
            session.set_sasl(exchange);
            Ok(())
        }
        Err(Unprepared {
            reason,
            is_transient,
        }) => {
            if !is_transient && session.id() == SessionId::NONE {
                session.refuse(format!("sasl ({reason})"));
            }
            Err(InstallError::Unprepared { reason })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::session::{SessionOptions, SessionState};

    #[test]
    fn only_a_permanent_failure_before_the_first_session_is_final() {
        for (resume, is_transient, expected) in [
            (None, false, SessionState::AuthFailed),
            (None, true, SessionState::Disconnected),
            (
                Some((SessionId(7), [0; 16])),
                false,
                SessionState::Disconnected,
            ),
        ] {
            let mut session = Session::new(SessionOptions {
                resume,
                ..SessionOptions::default()
            });
            let failure = Unprepared {
                reason: "no ticket".into(),
                is_transient,
            };
            assert_eq!(
                install(&mut session, Some(Err(failure))),
                Err(InstallError::Unprepared {
                    reason: "no ticket".into()
                })
            );
            assert_eq!(session.state(), expected);
        }
    }
}
