//! The errors of a scan of snapshots and logs.

use oxkeeper_proto::jute::DecodeError;
use oxkeeper_storage::StorageError;
use oxkeeper_types::Zxid;
use std::io;
use std::path::PathBuf;

pub(crate) const FUZZY: &str = "ZooKeeper was still writing the oldest usable snapshot then; try \
                                another member or a backup archive";

/// Why the files do not yield a node's history or its earlier state.
#[derive(Debug, thiserror::Error)]
pub enum ScanError {
    #[error("the scan was cancelled")]
    Cancelled,
    #[error("{}", .0.fact())]
    Storage(Box<StorageError>),
    #[error("{} was purged during the read", .0.display())]
    Purged(PathBuf),
    #[error("{} has no snapshot, so the state before its logs is unknown", .0.display())]
    NoSnapshot(PathBuf),
    #[error("no snapshot precedes {0}; a backup archive may reach further back")]
    NoSnapshotBefore(Zxid),
    #[error("the logs after the preceding snapshot were purged or have a gap")]
    Gap,
    #[error("transaction {zxid} is corrupt: {error}")]
    Corrupt { zxid: Zxid, error: DecodeError },
    #[error("the logs have no transaction {0}")]
    MissingTransaction(Zxid),
    #[error("the state before {before} is unknown: {FUZZY}")]
    FuzzySnapshot { before: Zxid },
    #[error("the snapshot before {before} holds a later value of {path}")]
    FuzzyValue { path: String, before: Zxid },
    #[error(
        "{path} held more than {mebibytes} MiB; recover smaller subtrees, or run `oxkeeper \
         changes --export-before` on the server's files"
    )]
    TooLarge { path: String, mebibytes: usize },
    #[error("{path} did not exist before {before}; `changes` shows the zxid to use")]
    NoNode { path: String, before: Zxid },
    #[error("{path} was an ephemeral node, which only its client can create")]
    Ephemeral { path: String },
    #[error(transparent)]
    Write(io::Error),
}

/// For the files that a scan has listed, which the server may purge at any time.
impl From<StorageError> for ScanError {
    fn from(error: StorageError) -> ScanError {
        match error {
            StorageError::Gap { .. } => ScanError::Gap,
            StorageError::Io { path, source, .. } if source.kind() == io::ErrorKind::NotFound => {
                ScanError::Purged(path)
            }
            error => ScanError::Storage(error.into()),
        }
    }
}
