//! A command's failure: one line and an exit status. Server errors use ZooKeeper's texts
//! (`CliWrapperException`).

use oxkeeper_client::{Client, ClientError, ErrorCode};
use oxkeeper_types::path::{self, PathError};
use rustix::process::Signal;
use std::fmt;

/// The default for a failed command.
const EXIT_FAILURE: u8 = 1;

/// For invalid start options.
pub(crate) const EXIT_USAGE: u8 = 2;

/// The result was printed, but is incomplete.
pub(crate) const EXIT_PARTIAL: u8 = 3;

/// For an unknown command.
pub(crate) const EXIT_NOT_FOUND: u8 = 127;

/// A message for standard error, and the shell's exit status if no command follows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Failure {
    pub message: String,
    pub exit_code: u8,
}

pub(crate) type Outcome = Result<(), Failure>;

impl Failure {
    pub(crate) fn new(message: impl Into<String>) -> Failure {
        Failure {
            message: message.into(),
            exit_code: EXIT_FAILURE,
        }
    }

    /// A command that a signal has stopped, with the exit status that Unix shells report for it.
    pub(crate) fn signalled(signal: Signal, message: impl Into<String>) -> Failure {
        Failure {
            message: message.into(),
            exit_code: 128 + signal.as_raw() as u8,
        }
    }

    /// The same failure, followed by what it means for the user.
    pub(crate) fn followed_by(self, consequence: &str) -> Failure {
        Failure {
            message: format!("{}; {consequence}", self.message),
            ..self
        }
    }

    /// For invalid options.
    pub(crate) fn usage(message: String) -> Failure {
        Failure {
            message,
            exit_code: EXIT_USAGE,
        }
    }

    /// The error of a request for `path`, which is the user's form of the path.
    pub(crate) fn of(error: ClientError, path: &str) -> Failure {
        Failure::new(match &error {
            ClientError::Server { code, .. } | ClientError::Refused { code, .. } => {
                of_code(*code, path)
            }
            ClientError::ConnectionLost { .. } => {
                format!(
                    "{}: the request may or may not have been applied",
                    keeper_error(ErrorCode::ConnectionLoss, path)
                )
            }
            ClientError::SessionExpired { .. } => keeper_error(ErrorCode::SessionExpired, path),
            ClientError::AuthFailed { scheme } if scheme.starts_with("sasl (") => {
                format!(
                    "{}: {scheme}; check the credentials and the server's log",
                    keeper_error(ErrorCode::AuthFailed, path)
                )
            }
            ClientError::AuthFailed { .. } => keeper_error(ErrorCode::AuthFailed, path),
            ClientError::Unreachable { last, .. } => format!(
                "{}: no server can be reached (last try: {last}){}",
                keeper_error(ErrorCode::ConnectionLoss, path),
                // Other causes, such as a certificate error, carry their own advice.
                if last.contains("Connection refused") {
                    "; check that a server is listening on that port"
                } else {
                    ""
                }
            ),
            ClientError::Path { error, .. } => path_text(path, *error),
            _ => error.to_string(),
        })
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// A failure that names the error's path, relative to this client's chroot.
pub(crate) fn failed(client: &Client, error: ClientError) -> Failure {
    if let ClientError::Unreachable { .. } = error {
        // The message names the servers, since two ensembles may be involved.
        return Failure::new(error.to_string());
    }

    let path = match &error {
        ClientError::Server { path, .. }
        | ClientError::Refused { path, .. }
        | ClientError::ConnectionLost { path, .. } => path
            .strip_prefix(client.chroot())
            .unwrap_or(path)
            .to_owned(),
        _ => String::new(),
    };
    Failure::of(error, if path.is_empty() { "/" } else { &path })
}

fn of_code(number: i32, path: &str) -> String {
    let Some(code) = ErrorCode::from_number(number) else {
        return format!("the server returned the unknown error code {number} for {path}");
    };

    let prefix = match code {
        ErrorCode::NoNode => "Node does not exist: ",
        ErrorCode::NoChildrenForEphemerals => "Ephemerals cannot have children: ",
        ErrorCode::NodeExists => "Node already exists: ",
        ErrorCode::NotEmpty => "Node not empty: ",
        ErrorCode::NotReadOnly => "Not a read-only call: ",
        ErrorCode::InvalidAcl => "Acl is not valid : ",
        ErrorCode::NoAuth => "Insufficient permission : ",
        ErrorCode::BadArguments => "Arguments are not valid : ",
        ErrorCode::BadVersion => "version No is not valid : ",
        ErrorCode::QuotaExceeded => "Quota has exceeded : ",
        ErrorCode::ReconfigInProgress => {
            return "Another reconfiguration is in progress -- concurrent reconfigs not supported \
                    (yet)"
                .to_string();
        }
        ErrorCode::NewConfigNoQuorum => {
            return "No quorum of new config is connected and up-to-date with the leader of last \
                    commmitted config - try invoking reconfiguration after new servers are \
                    connected and synced"
                .to_string();
        }
        _ => return keeper_error(code, path),
    };
    format!("{prefix}{path}")
}

/// The start of ZooKeeper's exception message; `path` may be empty.
pub(crate) fn keeper_error(code: ErrorCode, path: &str) -> String {
    let for_path = if path.is_empty() {
        String::new()
    } else {
        format!(" for {path}")
    };
    format!("KeeperErrorCode = {}{for_path}", code.text())
}

/// Checks a path before anything is sent, with ZooKeeper's texts (`PathUtils`).
pub(crate) fn check_path(path: &str, sequential: bool) -> Outcome {
    path::validate(path, sequential).map_err(|error| Failure::new(path_text(path, error)))
}

/// ZooKeeper counts UTF-16 code units, and names the last character of a relative name.
fn path_text(path: &str, error: PathError) -> String {
    let units = |at: usize| path::utf16_length(&path[..at]);
    let (reason, at) = match error {
        PathError::Empty => return "Path length must be > 0".to_string(),
        PathError::NotAbsolute => return "Path must start with / character".to_string(),
        PathError::TrailingSlash => return "Path must not end with / character".to_string(),
        PathError::EmptyName(at) => ("empty node name specified", units(at)),
        PathError::RelativeName(at) => ("relative paths not allowed", units(at) - 1),
        PathError::ForbiddenCharacter('\0', at) => ("null character not allowed", units(at)),
        PathError::ForbiddenCharacter(_, at) => ("invalid character", units(at)),
    };
    format!("Invalid path string \"{path}\" caused by {reason} @{at}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_client::{OpCode, Zxid};

    #[test]
    fn advice_fits_the_reason_why_no_server_was_reached() {
        let message = |last: &str| {
            Failure::of(
                ClientError::Unreachable {
                    hosts: "h:1".into(),
                    after_ms: 0,
                    last: last.into(),
                },
                "/",
            )
            .message
        };
        assert!(message("h:1: Connection refused").ends_with("listening on that port"));
        assert!(message("h:1: the certificate has expired").ends_with("has expired)"));
    }

    #[test]
    fn error_codes_match_zookeepers_texts() {
        let message = |code: ErrorCode, path: &str| {
            let error = ClientError::Server {
                code: code.number(),
                op: OpCode::SetData,
                path: "/app/a".into(),
                zxid: Zxid(1),
            };
            Failure::of(error, path).message
        };
        for (code, text) in [
            (ErrorCode::NotReadOnly, "Not a read-only call: /a"),
            (ErrorCode::BadArguments, "Arguments are not valid : /a"),
            (ErrorCode::QuotaExceeded, "Quota has exceeded : /a"),
            (ErrorCode::BadVersion, "version No is not valid : /a"),
            (
                ErrorCode::Unimplemented,
                "KeeperErrorCode = Unimplemented for /a",
            ),
            (
                ErrorCode::ReconfigInProgress,
                "Another reconfiguration is in progress -- concurrent reconfigs not supported \
                 (yet)",
            ),
        ] {
            assert_eq!(message(code, "/a"), text);
        }
        assert!(
            message(ErrorCode::NewConfigNoQuorum, "")
                .starts_with("No quorum of new config is connected and up-to-date")
        );
        assert_eq!(
            message(ErrorCode::ReconfigDisabled, ""),
            "KeeperErrorCode = Reconfig is disabled"
        );
    }
}
