//! Start-up failures and their exit codes.

use oxkeeper_storage::StorageError;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;

/// Why a server did not start. The message includes the next step.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The data directory cannot be locked or recovered.
    #[error("{0}")]
    Storage(#[from] StorageError),
    /// A client port cannot be bound.
    #[error("cannot listen on {address}: {error}{}", bind_advice(.error))]
    Listen {
        address: SocketAddr,
        error: io::Error,
    },
    /// The election port or the quorum port cannot be bound.
    #[error("{0}{advice}", advice = bind_advice(.0))]
    PeerPort(io::Error),
    /// Any other failure, such as a lack of threads or file descriptors.
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// ZooKeeper's `ExitCode.UNABLE_TO_BIND_QUORUM_PORT`.
const EXIT_PEER_PORT: i32 = 14;

impl StartError {
    /// Matches ZooKeeper's `ExitCode` where one exists.
    pub fn exit_code(&self) -> i32 {
        match self {
            StartError::Storage(error) => error.exit_code(),
            StartError::PeerPort(_) => EXIT_PEER_PORT,
            _ => 1,
        }
    }
}

fn bind_advice(error: &io::Error) -> &'static str {
    match error.kind() {
        ErrorKind::AddrInUse => "; is another server running there?",
        ErrorKind::AddrNotAvailable => "; configure an address that belongs to this host",
        ErrorKind::PermissionDenied => "; ports below 1024 need root or CAP_NET_BIND_SERVICE",
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_fits_the_bind_error() {
        let address = SocketAddr::from(([127, 0, 0, 1], 80));
        let text = |kind: ErrorKind| {
            StartError::Listen {
                address,
                error: kind.into(),
            }
            .to_string()
        };
        assert!(text(ErrorKind::AddrInUse).ends_with("is another server running there?"));
        assert!(text(ErrorKind::AddrNotAvailable).ends_with("belongs to this host"));
        assert!(text(ErrorKind::PermissionDenied).ends_with("CAP_NET_BIND_SERVICE"));
    }
}
