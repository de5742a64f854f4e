//! Storage errors. Each message names the file, the cause and the operator's next step.

use oxkeeper_types::{Epoch, Zxid};
use std::io;
use std::path::{Path, PathBuf};

pub type StorageResult<T> = Result<T, StorageError>;

#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    #[error("cannot {action} {path}: {source}. {advice}", path = path.display(), advice = io_advice(action, source))]
    Io {
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    #[error("{0}")]
    Damaged(Box<Damage>),
    /// Logged zxids must increase (DK023).
    #[error(
        "{path}: transaction {got} does not come after {last}, the last one in the log. This is a \
         bug in the server; the log is intact up to {last}, restart to recover from it", path = path.display())]
    ZxidOrder {
        path: PathBuf,
        last: Zxid,
        got: Zxid,
    },
    /// The record could not be read back if it were written (DK031).
    #[error(
        "{path}: transaction {zxid} was not written: it has {bytes} bytes, and jute.maxbuffer \
         with jute.maxbuffer.extrasize allows {max}. The log is intact; set the same \
         jute.maxbuffer on all servers, then restart", path = path.display())]
    RecordTooLongToWrite {
        path: PathBuf,
        zxid: Zxid,
        bytes: usize,
        max: usize,
    },
    /// ZooKeeper also refuses to start with such a log.
    #[error(
        "{path}: transaction {zxid} at offset {offset} has {bytes} bytes, and jute.maxbuffer with \
         jute.maxbuffer.extrasize allows {max}. The record is intact and nothing is lost: start \
         with a jute.maxbuffer of at least {bytes}", path = path.display())]
    RecordTooLong {
        path: PathBuf,
        offset: u64,
        zxid: Zxid,
        bytes: usize,
        max: usize,
    },
    /// After a failed write or sync the state of the disk is unknown, so nothing more may be
    /// acknowledged.
    #[error(
        "the transaction log accepts no more writes after this failure: {first}. Restart the \
         server to recover"
    )]
    Poisoned { first: String },
    /// ZooKeeper exits with status 3 in this case (DK009).
    #[error(
        "the directory {path} does not exist and datadir.autocreate is false. Create it, or set \
         datadir.autocreate=true if an empty database is wanted", path = path.display())]
    MissingDir { path: PathBuf },
    #[error(
        "{dir} holds {found}, which is a {kind} file, but is configured for {expected}. Check \
         that dataDir and dataLogDir are not swapped, then move the file", dir = dir.display())]
    MixedDirs {
        dir: PathBuf,
        found: String,
        kind: &'static str,
        expected: &'static str,
    },
    #[error(
        "no snapshot found in {snapshots}, but there are transactions in {log}. The snapshots may \
         have been deleted or dataDir changed. Restore the snapshots; only when upgrading from a \
         release before 3.5.3, or when the logs start at the very first transaction, set \
         snapshot.trust.empty=true",
        snapshots = snapshots.display(), log = log.display())]
    LogsWithoutSnapshot { snapshots: PathBuf, log: PathBuf },
    #[error(
        "none of the {tried} snapshots in {dir} can be read; the newest fails with: {newest}. \
         {RESTORE_ADVICE}", dir = dir.display())]
    NoReadableSnapshot {
        dir: PathBuf,
        tried: usize,
        newest: String,
    },
    #[error(
        "{path}: transactions are missing: {got} at offset {offset} follows {last}. {advice}", path = path.display())]
    Gap {
        path: PathBuf,
        offset: u64,
        last: Zxid,
        got: Zxid,
        advice: &'static str,
    },
    #[error(
        "the current epoch {} in {path} is older than the epoch of the last transaction {last}. A \
         write of the epoch file was lost. If no other server has seen a later epoch, write \
         {epoch} into the file",
        current.0, path = path.display(), epoch = last.epoch().0)]
    CurrentEpochBehind {
        path: PathBuf,
        current: Epoch,
        last: Zxid,
    },
    #[error(
        "the accepted epoch {} in {path} is less than the current epoch {}. One of the two files \
         was changed or restored alone; restore both from the same backup", accepted.0, current.0, path = path.display())]
    AcceptedEpochBehind {
        path: PathBuf,
        accepted: Epoch,
        current: Epoch,
    },
    #[error(
        "{path} should hold an epoch as a decimal number but holds {got:?}. Restore the file, or \
         remove it: the epoch is then taken from the last transaction", path = path.display())]
    BadEpochFile { path: PathBuf, got: String },
    /// Returned only if peers can repair this server. A server that understates its epoch could
    /// help to elect a leader that lacks committed transactions.
    #[error(
        "{path} is missing, and its epoch cannot be derived from the other files. {RESTORE_ADVICE}", path = path.display())]
    LostEpoch { path: PathBuf },
    /// The epoch files show that this server had data.
    #[error(
        "there is neither a snapshot in {snapshots} nor a log in {logs}, but {path} shows that \
         this server had data. Check the volumes. {RESTORE_ADVICE}", path = path.display(), snapshots = snapshots.display(),
         logs = logs.display())]
    LostHistory {
        path: PathBuf,
        snapshots: PathBuf,
        logs: PathBuf,
    },
    /// An epoch file contradicts [`crate::last_synced`].
    #[error(
        "{path} holds epoch {got}, but was last written with {noted}. Write {noted} into it, \
         unless ZooKeeper has used this directory since", path = path.display(), got = got.0, noted = noted.0)]
    OtherEpoch {
        path: PathBuf,
        noted: Epoch,
        got: Epoch,
    },
    #[error(
        "the log in {logs} ends at {last}, but had been synced up to {synced}: its end is lost. \
         {RESTORE_ADVICE}",
        logs = logs.display())]
    LostEnd {
        logs: PathBuf,
        last: Zxid,
        synced: Zxid,
    },
    #[error(
        "{path} is missing, and no snapshot covers its transactions. {RESTORE_ADVICE}", path = path.display())]
    LostLog { path: PathBuf },
    /// The server is marked as degraded, and has no peers that could repair it.
    #[error(
        "{path}: this server lost data and its ensemble has not repaired it: {why}. It may lack \
         acknowledged writes. {RESTORE_ADVICE}. To start without those writes, remove {path}", path = path.display())]
    Wounded { path: PathBuf, why: String },
    #[error(
        "cannot accept data loss after {accepted}: the last recoverable transaction is {last}. \
         Nothing was changed. Cause of the loss: {refusal}"
    )]
    OtherLoss {
        accepted: Zxid,
        last: Zxid,
        refusal: String,
    },
    #[error("cannot replay transaction {zxid} of {path} at offset {offset}: {what}. {advice}",
        path = path.display())]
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
#[error(
    "{path} is damaged at offset {offset}: expected {expected}, got {got}; last good transaction \
     {last_good}. {advice}",
    path = path.display())]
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

fn io_advice(action: &str, error: &io::Error) -> &'static str {
    match error.kind() {
        _ if action == crate::recovery::pairing::PAIRING_ACTION => "Nothing was changed",
        _ if is_out_of_descriptors(error) => {
            "Raise the open file limit (ulimit -n, or LimitNOFILE under systemd)"
        }
        io::ErrorKind::ResourceBusy if action == "lock" => {
            "Stop that server, or give each server its own dataDir and dataLogDir"
        }
        io::ErrorKind::FileTooLarge => {
            "Raise the file size limit (ulimit -f), or lower preAllocSize, which is in KiB"
        }
        io::ErrorKind::NotADirectory | io::ErrorKind::AlreadyExists => {
            "Part of the path is a file, not a directory"
        }
        io::ErrorKind::IsADirectory => "Expected a file at this path",
        io::ErrorKind::OutOfMemory => "Raise the memory limit",
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            "The disk is full: run `oxkeeper cleanup`, remove other files or grow the volume"
        }
        io::ErrorKind::PermissionDenied => {
            "Check the owner and permissions of the path and its directory"
        }
        io::ErrorKind::NotFound => "Check the path, and that no other process removes files there",
        io::ErrorKind::ReadOnlyFilesystem => {
            "Check the mount options (ReadWritePaths under systemd), and the kernel log for disk \
             errors"
        }
        _ => "Check the disk and the kernel log",
    }
}
