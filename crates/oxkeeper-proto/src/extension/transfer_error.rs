//! Why a leader transfer was refused or failed.

use std::fmt;

/// Except for `Interrupted`, the leader is unchanged. The numbers are sent between servers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum TransferError {
    Interrupted = 0,
    UnknownServer = 1,
    Observer = 2,
    ZeroWeight = 3,
    Down = 4,
    Lagging = 5,
    Unsupported = 6,
    NoQuorum = 7,
    Reconfiguring = 8,
    InProgress = 9,
    NoLeader = 10,
    Standalone = 11,
    NotAuthorised = 12,
    LeaderUnsupported = 13,
    Overloaded = 14,
}

impl TransferError {
    /// Decodes the errors that a leader sends.
    pub(crate) fn from_number(number: i64) -> TransferError {
        use TransferError::*;
        [
            UnknownServer,
            Observer,
            ZeroWeight,
            Down,
            Lagging,
            Unsupported,
            NoQuorum,
            Reconfiguring,
            InProgress,
            Overloaded,
        ]
        .into_iter()
        .find(|error| *error as i64 == number)
        .unwrap_or(Interrupted)
    }
}

impl fmt::Display for TransferError {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str(match self {
            Self::Interrupted => {
                "the transfer was interrupted or timed out; check which server leads now"
            }
            Self::UnknownServer => {
                "the target is not a member of the ensemble; use the N of a server.N line"
            }
            Self::Observer => "the target is an observer; choose a voter",
            Self::ZeroWeight => "the target has weight 0; choose another voter",
            Self::Down => {
                "the target is down or not connected to the leader; start it or choose another \
                 voter"
            }
            Self::Lagging => "the target is lagging or not responding; retry once it has caught up",
            Self::Unsupported => {
                "the target and a quorum must support transfers, which ZooKeeper and older \
                 Oxkeeper servers do not; stopping the leader starts an ordinary election"
            }
            Self::NoQuorum => "too few voters are caught up and responding; check the followers",
            Self::Reconfiguring => "a membership change is in progress; retry when it has finished",
            Self::InProgress => "another transfer is in progress; retry when it has finished",
            Self::Overloaded => {
                "too many forwarded writes queued up during the pause; retry under a lighter \
                 write load"
            }
            Self::NoLeader => "this server has no leader; retry after the election",
            Self::Standalone => "this server is standalone, so there is no leader to move",
            Self::NotAuthorised => {
                "not authorised; authenticate as a user with all permissions on /"
            }
            Self::LeaderUnsupported => {
                "this server follows ZooKeeper, an older Oxkeeper or an observer master; send the \
                 request to the leader, or stop the leader to start an ordinary election"
            }
        })
    }
}

impl std::error::Error for TransferError {}
