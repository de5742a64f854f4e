//! Validates a connect request (ZooKeeper's `ZooKeeperServer.processConnectRequest`).
//!
//! Unlike ZooKeeper, this checks the password before closing the session's current connection, so
//! that knowing a session ID is not enough to disconnect its owner.

use crate::auth::SessionPasswords;
use crate::auth::password::session_password;
use crate::interface::options::Options;
use oxkeeper_proto::client::{ConnectRequest, ConnectResponse};
use oxkeeper_types::{Millis, SessionId, Zxid};

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::legacy::{Verdict, judge};

/// The outcome of validation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConnectOutcome {
    /// Create a session.
    New { timeout: Millis },
    /// The password is correct. The caller must still check that the session is alive.
    Resume { session: SessionId, timeout: Millis },
    /// Respond with zeroes, then close.
    Refuse,
    /// Close without a response: the client has seen a later zxid than this server.
    ClientAhead { client: Zxid, server: Zxid },
}

/// Validates a connect request. The server has everything through `last`.
pub(crate) fn decide(
    passwords: &SessionPasswords,
    options: &Options,
    request: &ConnectRequest,
    last: Zxid,
) -> ConnectOutcome {
    if request.last_zxid_seen > last {
        return ConnectOutcome::ClientAhead {
            client: request.last_zxid_seen,
            server: last,
        };
    }

    let wanted = Millis(i64::from(request.timeout_ms));
    let timeout = wanted
        .max(options.session_timeout_min)
        .min(options.session_timeout_max);
    if request.session == SessionId::NONE {
        return ConnectOutcome::New { timeout };
    }

    let session = request.session;
    if !passwords.accepts(session, &request.password) {
        return ConnectOutcome::Refuse;
    }
    ConnectOutcome::Resume { session, timeout }
}

/// The response to a successful handshake. `read_only` is the request's flag, and `is_read_only`
/// the server's mode.
pub fn accepted(
    session: SessionId,
    timeout: Millis,
    read_only: Option<bool>,
    is_read_only: bool,
) -> ConnectResponse {
    ConnectResponse {
        protocol_version: 0,
        timeout_ms: timeout_ms(timeout),
        session,
        password: session_password(session),
        read_only: read_only.map(|_| is_read_only),
    }
}

pub(crate) fn timeout_ms(timeout: Millis) -> i32 {
    i32::try_from(timeout.0).expect("timeouts come from 32-bit numbers")
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: SessionId = SessionId(0x100_0000);

    fn request(session: SessionId, password: &[u8], timeout_ms: i32) -> ConnectRequest {
        ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: Zxid(5),
            timeout_ms,
            session,
            password: password.to_vec(),
            read_only: None,
        }
    }

    fn check(request: ConnectRequest, expected: ConnectOutcome) {
        assert_eq!(
            decide(
                &SessionPasswords::default(),
                &Options::default(),
                &request,
                Zxid(5)
            ),
            expected
        );
    }

    #[test]
    fn timeouts_are_clamped() {
        for (requested, got) in [(-1, 6000), (0, 6000), (10_000, 10_000), (i32::MAX, 60_000)] {
            check(
                request(SessionId::NONE, b"", requested),
                ConnectOutcome::New {
                    timeout: Millis(got),
                },
            );
        }
    }

    #[test]
    fn a_wrong_password_is_refused() {
        check(request(S, &[0; 16], 6000), ConnectOutcome::Refuse);
        let resume = ConnectOutcome::Resume {
            session: S,
            timeout: Millis(6000),
        };
        check(request(S, &session_password(S), 6000), resume);
    }

    #[test]
    fn client_ahead_of_the_server_is_rejected() {
        let mut ahead = request(SessionId::NONE, b"", 6000);
        ahead.last_zxid_seen = Zxid(6);
        check(
            ahead,
            ConnectOutcome::ClientAhead {
                client: Zxid(6),
                server: Zxid(5),
            },
        );
    }

    #[test]
    fn read_only_flag_goes_only_to_clients_that_sent_it() {
        let flag =
            |sent, only_reads| accepted(SessionId(1), Millis(5000), sent, only_reads).read_only;
        assert_eq!(
            [flag(Some(true), true), flag(Some(false), false)],
            [Some(true), Some(false)]
        );
        assert_eq!([flag(None, true), flag(None, false)], [None, None]);
    }
}
