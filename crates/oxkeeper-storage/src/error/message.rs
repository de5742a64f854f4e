//! The messages of storage errors.
//!
//! Some advise a command that takes the server's configuration file, which only the caller knows.
//! `Display` prints [`ZOO_CFG`] there, and [`StorageError::with_config`] prints the real path.

use super::{Damage, PairingError, RESTORE_ADVICE, StorageError, is_out_of_descriptors};
use crate::RecoverOptions;
use crate::recovery::resolve::ZOO_CFG;
use std::{fmt, io};

pub(super) struct Message<'a> {
    pub error: &'a StorageError,
    pub config: &'a str,
}

impl fmt::Display for Message<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let config = self.config;

        match self.error {
            StorageError::Io {
                action,
                path,
                source,
            } => {
                write!(f, "cannot {action} {}: ", path.display())?;
                match PairingError::inside(source) {
                    Some(pairing) => {
                        write_pairing(f, pairing, config)?;
                        f.write_str(". Nothing was changed")
                    }
                    None => write!(f, "{source}. {}", io_advice(action, source)),
                }
            }
            StorageError::Damaged(damage) => write_damage(f, damage, config),
            StorageError::ZxidOrder { path, last, got } => write!(
                f,
                "{path}: transaction {got} does not come after {last}, the last one in the log. \
                 This is a bug in the server; the log is intact up to {last}, restart to recover \
                 from it",
                path = path.display()
            ),
            StorageError::RecordTooLongToWrite {
                path,
                zxid,
                bytes,
                max,
            } => write!(
                f,
                "{path}: transaction {zxid} was not written: it has {bytes} bytes, and \
                 jute.maxbuffer with jute.maxbuffer.extrasize allows {max}. The log is intact; \
                 set the same jute.maxbuffer on all servers, then restart",
                path = path.display()
            ),
            StorageError::RecordTooLong {
                path,
                offset,
                zxid,
                bytes,
                max,
            } => write!(
                f,
                "{path}: transaction {zxid} at offset {offset} has {bytes} bytes, and \
                 jute.maxbuffer with jute.maxbuffer.extrasize allows {max}. The record is intact \
                 and nothing is lost: start with a jute.maxbuffer of at least {bytes}",
                path = path.display()
            ),
            StorageError::Poisoned { first } => write!(
                f,
                "the transaction log accepts no more writes after this failure: {first}. Restart \
                 the server to recover",
                first = fill(first, config)
            ),
            StorageError::MissingDir { path } => write!(
                f,
                "the directory {path} does not exist and datadir.autocreate is false. Create it, \
                 or set datadir.autocreate=true if an empty database is wanted",
                path = path.display()
            ),
            StorageError::MixedDirs {
                dir,
                found,
                kind,
                expected,
            } => write!(
                f,
                "{dir} holds {found}, which is a {kind} file, but is configured for {expected}. \
                 Check that dataDir and dataLogDir are not swapped, then move the file",
                dir = dir.display()
            ),
            StorageError::LogsWithoutSnapshot { snapshots, log } => write!(
                f,
                "no snapshot found in {snapshots}, but there are transactions in {log}. The \
                 snapshots may have been deleted or dataDir changed. Restore the snapshots; only \
                 when upgrading from a release before 3.5.3, or when the logs start at the very \
                 first transaction, set snapshot.trust.empty=true",
                snapshots = snapshots.display(),
                log = log.display()
            ),
            StorageError::NoReadableSnapshot { dir, tried, newest } => write!(
                f,
                "none of the {tried} snapshots in {dir} can be read; the newest fails with: \
                 {newest}. {advice}",
                dir = dir.display(),
                advice = fill(RESTORE_ADVICE, config)
            ),
            StorageError::Gap {
                path,
                offset,
                last,
                got,
                advice,
            } => write!(
                f,
                "{path}: transactions are missing: {got} at offset {offset} follows {last}. \
                 {advice}",
                path = path.display(),
                advice = fill(advice, config)
            ),
            StorageError::CurrentEpochBehind {
                path,
                current,
                last,
            } => write!(
                f,
                "the current epoch {} in {path} is older than the epoch of the last transaction \
                 {last}. A write of the epoch file was lost. If no other server has seen a later \
                 epoch, write {epoch} into the file",
                current.0,
                path = path.display(),
                epoch = last.epoch().0
            ),
            StorageError::AcceptedEpochBehind {
                path,
                accepted,
                current,
            } => write!(
                f,
                "the accepted epoch {} in {path} is less than the current epoch {}. One of the \
                 two files was changed or restored alone; restore both from the same backup",
                accepted.0,
                current.0,
                path = path.display()
            ),
            StorageError::BadEpochFile { path, got } => write!(
                f,
                "{path} should hold an epoch as a decimal number but holds {got:?}. Restore the \
                 file, or remove it: the epoch is then taken from the last transaction",
                path = path.display()
            ),
            StorageError::LostEpoch { path } => write!(
                f,
                "{path} is missing, and its epoch cannot be derived from the other files. {advice}",
                path = path.display(),
                advice = fill(RESTORE_ADVICE, config)
            ),
            StorageError::LostHistory {
                path,
                snapshots,
                logs,
            } => write!(
                f,
                "there is neither a snapshot in {snapshots} nor a log in {logs}, but {path} shows \
                 that this server had data. Check the volumes. {advice}",
                path = path.display(),
                snapshots = snapshots.display(),
                logs = logs.display(),
                advice = fill(RESTORE_ADVICE, config)
            ),
            StorageError::OtherEpoch { path, noted, got } => write!(
                f,
                "{path} holds epoch {got}, but was last written with {noted}. Write {noted} into \
                 it, unless ZooKeeper has used this directory since",
                path = path.display(),
                got = got.0,
                noted = noted.0
            ),
            StorageError::LostEnd { logs, last, synced } => write!(
                f,
                "the log in {logs} ends at {last}, but had been synced up to {synced}: its end is \
                 lost. {advice}",
                logs = logs.display(),
                advice = fill(RESTORE_ADVICE, config)
            ),
            StorageError::LostLog { path } => write!(
                f,
                "{path} is missing, and no snapshot covers its transactions. {advice}",
                path = path.display(),
                advice = fill(RESTORE_ADVICE, config)
            ),
            StorageError::Wounded { path, why: reason } => write!(
                f,
                "{path}: this server lost data and its ensemble has not repaired it: {reason}. It \
                 may lack acknowledged writes. {advice}. To start without those writes, remove \
                 {path}",
                path = path.display(),
                advice = fill(RESTORE_ADVICE, config),
                reason = fill(reason, config)
            ),
            StorageError::OtherLoss {
                accepted,
                last,
                refusal,
            } => write!(
                f,
                "cannot accept data loss after {accepted}: the last recoverable transaction is \
                 {last}. Nothing was changed. Cause of the loss: {refusal}",
                refusal = fill(refusal, config)
            ),
            StorageError::Replay {
                path,
                offset,
                zxid,
                what,
                advice,
            } => write!(
                f,
                "cannot replay transaction {zxid} of {path} at offset {offset}: {what}. {advice}",
                path = path.display(),
                advice = fill(advice, config)
            ),
        }
    }
}

impl fmt::Display for StorageError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.with_config(ZOO_CFG).fmt(f)
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_damage(f, self, ZOO_CFG)
    }
}

impl fmt::Display for PairingError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_pairing(f, self, ZOO_CFG)
    }
}

fn write_damage(f: &mut fmt::Formatter<'_>, damage: &Damage, config: &str) -> fmt::Result {
    let Damage {
        path,
        offset,
        last_good,
        expected,
        got,
        advice,
    } = damage;

    write!(
        f,
        "{path} is damaged at offset {offset}: expected {expected}, got {got}; last good \
         transaction {last_good}. {advice}",
        path = path.display(),
        advice = fill(advice, config)
    )
}

fn write_pairing(f: &mut fmt::Formatter<'_>, error: &PairingError, config: &str) -> fmt::Result {
    f.write_str(&error.mismatch.describe(&error.dirs))?;
    if error.can_resync {
        write!(
            f,
            ". If the volume is lost, `oxkeeper resolve --discard {config}` copies the ensemble's \
             data"
        )?;
    }
    Ok(())
}

/// How the advice on lost data begins. What follows applies to every server.
const RESYNC_ADVICE: &str = "If the rest of the ensemble is healthy, run `oxkeeper resolve \
                             --discard ZOO_CFG` so that this server resyncs. Otherwise ";

/// Removes the advice to resync from the `message` for a standalone server, which refuses that
/// command. `config` is what the message was written with.
pub fn fit_advice(message: &impl fmt::Display, config: &str, options: &RecoverOptions) -> String {
    let message = message.to_string();
    if options.epochs {
        return message;
    }

    let resync = fill(RESYNC_ADVICE, config);
    let mut parts = message.split(&resync);
    let mut fitted = parts.next().unwrap_or_default().to_owned();
    for sentence in parts {
        let mut letters = sentence.chars();
        fitted.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        fitted.push_str(letters.as_str());
    }
    fitted
}

/// Completes a field that holds advice or a nested error. These fields are released as strings, so
/// they are templates, in which [`ZOO_CFG`] stands for the configuration file.
fn fill(template: &str, config: &str) -> String {
    template.replace(ZOO_CFG, config)
}

fn io_advice(action: &str, error: &io::Error) -> &'static str {
    match error.kind() {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::Mismatch;
    use crate::error::{GAP_ADVICE, LOG_ADVICE};
    use crate::names::Dirs;
    use crate::recovery::pairing::is_pairing_error;
    use oxkeeper_types::Zxid;
    use std::path::Path;

    #[test]
    fn the_config_is_named_in_the_advice_only() {
        let path = Path::new("/ZOO_CFG/log.1");
        let error = StorageError::damaged(path, 16, Zxid(1), "a record", "zeros", LOG_ADVICE);

        let message = error.with_config("/etc/zoo.cfg").to_string();

        assert!(message.starts_with("/ZOO_CFG/log.1 is damaged"));
        assert!(message.contains("`oxkeeper verify /etc/zoo.cfg`"));
        assert!(error.to_string().ends_with(LOG_ADVICE));
    }

    #[test]
    fn only_a_member_is_advised_to_resync() {
        for advice in [RESTORE_ADVICE, LOG_ADVICE, GAP_ADVICE] {
            let error = StorageError::damaged(Path::new("log.1"), 16, Zxid(1), "a", "b", advice);
            let fitted = |epochs| {
                let options = RecoverOptions {
                    epochs,
                    ..RecoverOptions::default()
                };
                fit_advice(&error.with_config("a.cfg"), "a.cfg", &options)
            };

            assert!(fitted(true).contains("`oxkeeper resolve --discard a.cfg`"));
            let alone = fitted(false);
            assert!(!alone.contains("--discard"), "{alone}");
            assert!(alone.contains(". Restore a") || alone.contains(". Run `"));
        }
    }

    #[test]
    fn a_pairing_error_is_recognised_by_its_type() {
        let path = Path::new("/data");
        let pairing = PairingError {
            mismatch: Mismatch::NoLogs,
            dirs: Dirs::new(path, None),
            can_resync: true,
        };
        let same_words =
            StorageError::io("start from", path, io::Error::other(pairing.to_string()));
        let error = StorageError::io("start from", path, io::Error::other(pairing));

        assert!(is_pairing_error(&error));
        assert!(!is_pairing_error(&same_words));
        let message = error.with_config("a.cfg").to_string();
        assert!(message.ends_with("a.cfg` copies the ensemble's data. Nothing was changed"));
    }
}
