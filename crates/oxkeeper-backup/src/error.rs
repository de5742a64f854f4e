//! Errors, classified by how a running backup recovers from them.

use crate::console;
use oxkeeper_storage::StorageError;
use std::fmt::Display;
use std::io;
use std::path::Path;
use std::process::ExitCode;

pub(crate) type Result<T = ()> = std::result::Result<T, Error>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{0}")]
    Fatal(String),
    /// The server holds another history than the archive. Fatal, and recorded for `--status`.
    #[error("{0}")]
    Refused(String),
    /// Reconnect and continue after the last archived transaction.
    #[error("{0}")]
    Unavailable(String),
    /// The transactions do not fit our tree. Reconnect and request a snapshot.
    #[error("{0}")]
    Inconsistent(String),
}

impl From<StorageError> for Error {
    fn from(error: StorageError) -> Error {
        fatal(error)
    }
}

pub(crate) fn fatal(text: impl Display) -> Error {
    Error::Fatal(text.to_string())
}

pub(crate) fn unavailable(text: impl Display) -> Error {
    Error::Unavailable(text.to_string())
}

pub(crate) fn cannot(action: &'static str, path: &Path) -> impl Fn(io::Error) -> Error {
    move |error| fatal(format!("cannot {action} {}: {error}", path.display()))
}

pub(crate) fn exit_code(result: Result) -> ExitCode {
    let Err(error) = result else {
        return ExitCode::SUCCESS;
    };
    console::note(format!("error: {error}"));
    ExitCode::FAILURE
}
