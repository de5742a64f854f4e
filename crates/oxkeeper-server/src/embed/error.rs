//! The errors of the embedding API.

use crate::startup::StartError;
use crate::util::supervisor::Failure;
use oxkeeper_client::ClientError;
use std::time::Duration;

/// Why a call on a [`Server`](crate::Server) or a [`TestEnsemble`](crate::TestEnsemble) failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A setting is invalid, or a file that it names cannot be loaded.
    #[error("invalid configuration: {0}")]
    Config(String),
    /// A port or the data directory is unusable.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The server has stopped by itself.
    #[error(transparent)]
    Failed(#[from] Failure),
    /// The server was stopped or killed.
    #[error("the server is not running; restart it first")]
    Stopped,
    /// Too few voters of the ensemble are running to elect a leader.
    #[error("only {running} of {voters} voters are running, which is no quorum; restart one first")]
    #[non_exhaustive]
    NoQuorum {
        /// The voters that are running.
        running: usize,
        /// All voters.
        voters: usize,
    },
    /// The ensemble has no member with this ID.
    #[error("the ensemble has no member {0}; IDs start at 1")]
    NoSuchMember(i64),
    /// A wait did not end in time.
    #[error(
        "timed out after {after:?} waiting for {condition}; install a `tracing` subscriber to see \
         the server's log"
    )]
    #[non_exhaustive]
    Timeout {
        /// What was awaited.
        condition: &'static str,
        /// How long it was awaited.
        after: Duration,
    },
    /// The built-in client failed.
    #[error(transparent)]
    Client(#[from] ClientError),
}
