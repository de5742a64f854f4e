//! Storage errors. Each message names the file, the cause and the operator's next step.

pub(crate) mod loss;
pub(crate) mod message;

use crate::names::Dirs;
use oxkeeper_types::{Epoch, Zxid};
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

pub type StorageResult<T> = Result<T, StorageError>;

#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// A file operation failed, or the two data directories do not belong together.
    Io {
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// A log or snapshot is corrupt.
    Damaged(Box<Damage>),
    /// Logged zxids must increase (DK023).
    ZxidOrder {
        path: PathBuf,
        last: Zxid,
        got: Zxid,
    },
    /// The record could not be read back if it were written (DK031).
    RecordTooLongToWrite {
        path: PathBuf,
        zxid: Zxid,
        bytes: usize,
        max: usize,
    },
    /// ZooKeeper also refuses to start with such a log.
    RecordTooLong {
        path: PathBuf,
        offset: u64,
        zxid: Zxid,
        bytes: usize,
        max: usize,
    },
    /// After a failed write or sync the state of the disk is unknown, so nothing more may be
    /// acknowledged.
    Poisoned { first: String },
    /// ZooKeeper exits with status 3 in this case (DK009).
    MissingDir { path: PathBuf },
    /// `dataDir` holds a log, or a separate `dataLogDir` holds a snapshot.
    MixedDirs {
        dir: PathBuf,
        found: String,
        kind: &'static str,
        expected: &'static str,
    },
    /// There are transactions but no snapshot, and `snapshot.trust.empty` is false.
    LogsWithoutSnapshot { snapshots: PathBuf, log: PathBuf },
    /// There are snapshots, but none can be loaded.
    NoReadableSnapshot {
        dir: PathBuf,
        tried: usize,
        newest: String,
    },
    /// Transactions are missing between `last` and `got`.
    Gap {
        path: PathBuf,
        offset: u64,
        last: Zxid,
        got: Zxid,
        advice: &'static str,
    },
    /// `currentEpoch` is below the epoch of the last transaction.
    CurrentEpochBehind {
        path: PathBuf,
        current: Epoch,
        last: Zxid,
    },
    /// `acceptedEpoch` is below `currentEpoch`.
    AcceptedEpochBehind {
        path: PathBuf,
        accepted: Epoch,
        current: Epoch,
    },
    /// An epoch file holds no number, or an implausible one.
    BadEpochFile { path: PathBuf, got: String },
    /// Returned only if peers can repair this server. A server that understates its epoch could
    /// help to elect a leader that lacks committed transactions.
    LostEpoch { path: PathBuf },
    /// The epoch files show that this server had data.
    LostHistory {
        path: PathBuf,
        snapshots: PathBuf,
        logs: PathBuf,
    },
    /// An epoch file contradicts [`crate::last_synced`].
    OtherEpoch {
        path: PathBuf,
        noted: Epoch,
        got: Epoch,
    },
    /// The log ends before the zxid in [`crate::last_synced`].
    LostEnd {
        logs: PathBuf,
        last: Zxid,
        synced: Zxid,
    },
    /// A log file that [`crate::last_synced`] lists is missing.
    LostLog { path: PathBuf },
    /// The server is marked as degraded, and has no peers that could repair it.
    Wounded { path: PathBuf, why: String },
    /// The operator has named a zxid other than the last recoverable one.
    OtherLoss {
        accepted: Zxid,
        last: Zxid,
        refusal: String,
    },
    /// A record has a valid checksum, but cannot be decoded.
    Replay {
        path: PathBuf,
        offset: u64,
        zxid: Zxid,
        what: String,
        advice: &'static str,
    },
}

/// Corruption in a file.
#[derive(Debug, thiserror::Error)]
pub struct Damage {
    pub path: PathBuf,
    /// The offset in the file, or in the decompressed stream of a compressed snapshot.
    pub offset: u64,
    /// The last transaction before the corruption, or else the zxid in the file's name.
    pub last_good: Zxid,
    pub expected: String,
    pub got: String,
    pub advice: &'static str,
}

/// `dataDir` and `dataLogDir` do not belong together. [`StorageError`] is released and cannot gain
/// a variant, so this is the payload of the [`io::Error`] in [`StorageError::Io`].
#[derive(Debug, thiserror::Error)]
pub(crate) struct PairingError {
    pub mismatch: Mismatch,
    pub dirs: Dirs,
    /// If the volume is lost, the server can copy its ensemble's data.
    pub can_resync: bool,
}

impl PairingError {
    pub(crate) fn inside(error: &io::Error) -> Option<&PairingError> {
        error.get_ref()?.downcast_ref()
    }
}

const RESTORE_ADVICE: &str = "If the rest of the ensemble is healthy, run `oxkeeper resolve \
                              --discard ZOO_CFG` so that this server resyncs. Otherwise restore a \
                              backup";

/// What to do about a damaged log.
pub const LOG_ADVICE: &str = "If the rest of the ensemble is healthy, run `oxkeeper resolve \
                              --discard ZOO_CFG` so that this server resyncs. Otherwise run \
                              `oxkeeper verify ZOO_CFG` to see what can be recovered \
                              (docs/guide/recovery.md)";

/// What to do about a damaged snapshot.
pub const SNAPSHOT_ADVICE: &str = "The server falls back to an older snapshot and the logs after \
                                   it, if they exist. Remove the file once the server is up";

/// What to do about a gap between transactions.
pub const GAP_ADVICE: &str = "A log file or a snapshot is missing. If the rest of the ensemble is \
                              healthy, run `oxkeeper resolve --discard ZOO_CFG` so that this \
                              server resyncs. Otherwise restore a backup";

impl StorageError {
    pub fn io(action: &'static str, path: &Path, source: io::Error) -> StorageError {
        StorageError::Io {
            action,
            path: path.to_path_buf(),
            source,
        }
    }

    pub fn damaged(
        path: &Path,
        offset: u64,
        last_good: Zxid,
        expected: impl Into<String>,
        got: impl Into<String>,
        advice: &'static str,
    ) -> StorageError {
        let expected = expected.into();
        let got = got.into();
        StorageError::Damaged(Box::new(Damage {
            path: path.to_path_buf(),
            offset,
            last_good,
            expected,
            got,
            advice,
        }))
    }

    /// The message, with `config` as the configuration file in the commands that it advises.
    /// `config` is quoted for a shell. Not API.
    #[doc(hidden)]
    pub fn with_config<'a>(&'a self, config: &'a str) -> impl fmt::Display {
        message::Message {
            error: self,
            config,
        }
    }

    /// The message without advice for the operator, for failures that are repaired automatically.
    pub fn fact(&self) -> String {
        match self {
            StorageError::Damaged(damage) => {
                let Damage {
                    path,
                    offset,
                    last_good,
                    expected,
                    got,
                    ..
                } = &**damage;
                let path = path.display();
                format!(
                    "{path} is damaged at offset {offset}, after zxid {last_good}: expected \
                     {expected}, got {got}"
                )
            }
            StorageError::Gap {
                path,
                offset,
                last,
                got,
                ..
            } => {
                format!(
                    "{}: transactions are missing: {got} at offset {offset} follows {last}",
                    path.display()
                )
            }
            StorageError::LogsWithoutSnapshot { snapshots, log } => {
                format!(
                    "no snapshot found in {}, but there are transactions in {}",
                    snapshots.display(),
                    log.display()
                )
            }
            StorageError::NoReadableSnapshot { dir, tried, newest } => {
                format!(
                    "none of the {tried} snapshots in {} can be read; the newest fails with: \
                     {newest}",
                    dir.display()
                )
            }
            StorageError::CurrentEpochBehind {
                path,
                current,
                last,
            } => {
                format!(
                    "{} holds epoch {}, and the last transaction is {last}",
                    path.display(),
                    current.0
                )
            }
            StorageError::AcceptedEpochBehind {
                path,
                accepted,
                current,
            } => {
                format!(
                    "{} holds epoch {}, and the current one is {}",
                    path.display(),
                    accepted.0,
                    current.0
                )
            }
            StorageError::BadEpochFile { path, got } => {
                format!(
                    "{} holds {got:?}, which is not a valid epoch",
                    path.display()
                )
            }
            StorageError::OtherEpoch { path, noted, got } => {
                format!(
                    "{} holds epoch {}, but was last written with {}",
                    path.display(),
                    got.0,
                    noted.0
                )
            }
            StorageError::LostEnd { logs, last, synced } => {
                format!(
                    "the log in {} ends at {last}, but had been synced up to {synced}",
                    logs.display()
                )
            }
            StorageError::LostLog { path } => {
                format!(
                    "{} is missing, and no snapshot covers its transactions",
                    path.display()
                )
            }
            StorageError::LostEpoch { path } => format!("{} is missing", path.display()),
            StorageError::LostHistory {
                snapshots, logs, ..
            } => {
                format!(
                    "there is neither a snapshot in {} nor a log in {}",
                    snapshots.display(),
                    logs.display()
                )
            }
            other => other.to_string(),
        }
    }

    /// Whether the process ran out of memory or descriptors, which says nothing about the file.
    pub(crate) fn is_resource_limit(&self) -> bool {
        matches!(self, StorageError::Io { source, .. }
            if is_out_of_descriptors(source) || source.kind() == io::ErrorKind::OutOfMemory)
    }

    /// The process exit status: 3 if the data directory is unusable
    /// (`ExitCode.UNABLE_TO_ACCESS_DATADIR`), otherwise 1.
    pub fn exit_code(&self) -> i32 {
        match self {
            StorageError::MissingDir { .. } | StorageError::MixedDirs { .. } => 3,
            StorageError::Io {
                action: "create directory",
                ..
            } => 3,
            StorageError::Io { source, .. } if is_no_access(source) => 3,
            _ => 1,
        }
    }
}

fn is_no_access(error: &io::Error) -> bool {
    use io::ErrorKind::{NotADirectory, PermissionDenied, ReadOnlyFilesystem};
    matches!(
        error.kind(),
        PermissionDenied | ReadOnlyFilesystem | NotADirectory
    )
}

fn is_out_of_descriptors(error: &io::Error) -> bool {
    const ENFILE: i32 = 23;
    const EMFILE: i32 = 24;
    matches!(error.raw_os_error(), Some(ENFILE | EMFILE))
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Mismatch {
    /// `dataDir` has snapshots, and the `dataLogDir` that it was used with is empty.
    NoLogs,
    /// `dataLogDir` has logs, and the `dataDir` that it was used with is empty.
    ///
    /// Peers must not repair this: a start would overwrite `.dataDir`, the only evidence of whose
    /// logs these are.
    NoSnapshots,
    /// Both have data, but from different ensembles.
    Foreign,
}
