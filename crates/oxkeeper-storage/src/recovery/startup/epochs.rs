//! Recovers `acceptedEpoch` and `currentEpoch`.
//!
//! The first is a promise not to follow an earlier leader. The second is the epoch of the last
//! leader whose history this server has adopted, and elections compare it before the zxid. A wrong
//! value can therefore elect a leader that lacks committed transactions.

use super::{Epochs, RecoverOptions, RecoveryReport};
use crate::disk::Disk;
use crate::epoch_file::{read_epoch, staged_name, write_epoch};
use crate::error::{StorageError, StorageResult};
use crate::names::{ACCEPTED_EPOCH, CURRENT_EPOCH, Dirs, LAST_SYNCED, tmp_name};
use crate::recovery::history_file::HISTORY_FILE;
use oxkeeper_types::limits::EPOCH_LEAP_MAX;
use oxkeeper_types::{Epoch, Zxid};
use std::path::Path;

/// Reads the epoch files and derives missing values (DK078-DK080, `QuorumPeer.loadDataBase`). If
/// peers can repair this server, it derives only values that are certain.
pub(super) fn recover_epochs(
    disk: &dyn Disk,
    dirs: &Dirs,
    last: Zxid,
    options: &RecoverOptions,
    report: &mut RecoveryReport,
) -> StorageResult<Epochs> {
    // With db.autocreate=false an empty member has no zxid. Its epoch is still 0: leaders refuse a
    // negative one.
    let last = last.max(Zxid::ZERO);
    let dir = &dirs.snapshots;
    let mut files = EpochFiles {
        disk,
        dir,
        last,
        peers_can_repair: options.heals,
        report,
    };

    files.reset_negative()?;
    files.check_missing()?;

    let mut current = match files.read(CURRENT_EPOCH)? {
        Some(epoch) => epoch,
        None => files.derive(CURRENT_EPOCH, last.epoch())?,
    };
    let promised = files.read(ACCEPTED_EPOCH)?;
    if last.epoch() > current {
        current = files.resolve_stale_current(current, promised)?;
    }
    let accepted = match promised {
        Some(epoch) => epoch,
        // ZooKeeper uses the last zxid's epoch even if `currentEpoch` is later, and then refuses to
        // start.
        None => files.derive(ACCEPTED_EPOCH, last.epoch().max(current))?,
    };

    files.check_accepted(accepted, current)?;
    files.remove_temporary()?;
    Ok(Epochs { accepted, current })
}

struct EpochFiles<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
    /// The last recovered transaction.
    last: Zxid,
    peers_can_repair: bool,
    report: &'a mut RecoveryReport,
}

impl EpochFiles<'_> {
    /// Replaces -1, the epoch of [`Zxid::NONE`], with 0.
    fn reset_negative(&self) -> StorageResult<()> {
        for name in [ACCEPTED_EPOCH, CURRENT_EPOCH] {
            if matches!(self.read(name), Ok(Some(Epoch(-1)))) {
                write_epoch(self.disk, self.dir, name, Epoch(0))?;
            }
        }
        Ok(())
    }

    /// Fails if one file is missing, its value would be a guess, and peers can supply it instead.
    /// If both are missing, the server is new to an ensemble, and this creates the first.
    fn check_missing(&mut self) -> StorageResult<()> {
        let current = self.read(CURRENT_EPOCH);
        let accepted = self.read(ACCEPTED_EPOCH);

        match (current, accepted) {
            // The lost value could be anything between the last transaction's epoch and the
            // accepted one.
            (Ok(None), Ok(Some(promised)))
                if self.peers_can_repair && promised > self.last.epoch() =>
            {
                Err(StorageError::LostEpoch {
                    path: self.dir.join(CURRENT_EPOCH),
                })
            }
            // The server may have promised any later epoch.
            (Ok(Some(_)), Ok(None)) if self.peers_can_repair => Err(StorageError::LostEpoch {
                path: self.dir.join(ACCEPTED_EPOCH),
            }),
            // Write `acceptedEpoch` first, so that a crash between the two writes does not look
            // like a loss.
            (Ok(None), Ok(None)) => self.derive(ACCEPTED_EPOCH, self.last.epoch()).map(drop),
            _ => Ok(()),
        }
    }

    /// The current epoch of a server whose last transaction is from an epoch after `current`. Two
    /// kinds of crash explain that. Otherwise a write of the file was lost.
    fn resolve_stale_current(
        &mut self,
        current: Epoch,
        promised: Option<Epoch>,
    ) -> StorageResult<Epoch> {
        let last = self.last;

        // A crash between syncing and renaming the temporary file leaves the valid epoch there
        // (BG016).
        if let Ok(Some(epoch)) = self.read(&tmp_name(CURRENT_EPOCH))
            && epoch >= last.epoch()
        {
            return self.derive(CURRENT_EPOCH, epoch);
        }

        // A crash during synchronisation. The leader's history is written before `currentEpoch`, so
        // that NEWLEADER is never acknowledged without it, and the epoch was already accepted.
        // Until the rest arrives, this server loses elections to any that has it.
        if promised.is_some_and(|promised| promised >= last.epoch()) {
            return Ok(current);
        }

        Err(StorageError::CurrentEpochBehind {
            path: self.dir.join(CURRENT_EPOCH),
            current,
            last,
        })
    }

    fn check_accepted(&self, accepted: Epoch, current: Epoch) -> StorageResult<()> {
        // A server accepts an epoch before it synchronises with that epoch's leader.
        if accepted < current {
            return Err(StorageError::AcceptedEpochBehind {
                path: self.dir.join(ACCEPTED_EPOCH),
                accepted,
                current,
            });
        }

        // Elections cannot plausibly reach this epoch, and every leader would reject the server.
        if self.peers_can_repair && accepted.0 > current.max(self.last.epoch()).0 + EPOCH_LEAP_MAX {
            return Err(StorageError::BadEpochFile {
                path: self.dir.join(ACCEPTED_EPOCH),
                got: accepted.0.to_string(),
            });
        }
        Ok(())
    }

    /// Must come last, because until then a temporary file may hold the only valid epoch.
    fn remove_temporary(&mut self) -> StorageResult<()> {
        let staged = [HISTORY_FILE, LAST_SYNCED, CURRENT_EPOCH, ACCEPTED_EPOCH].map(staged_name);
        let single = [CURRENT_EPOCH, ACCEPTED_EPOCH].map(tmp_name);

        for name in single.into_iter().chain(staged) {
            let path = self.dir.join(name);
            if self.disk.exists(&path) {
                self.disk
                    .remove(&path)
                    .map_err(|e| StorageError::io("remove", &path, e))?;
                self.report.removed.push(path);
            }
        }
        Ok(())
    }

    fn read(&self, name: &str) -> StorageResult<Option<Epoch>> {
        read_epoch(self.disk, self.dir, name)
    }

    /// Writes and reports a value that was derived from the other files.
    fn derive(&mut self, name: &'static str, epoch: Epoch) -> StorageResult<Epoch> {
        write_epoch(self.disk, self.dir, name, epoch)?;
        self.report.epochs_derived.push((name, epoch));
        Ok(epoch)
    }
}
