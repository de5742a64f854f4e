//! Executes batches of [`Persist`] requests from consensus in order, and reports what is durable as
//! [`Persisted`].
//!
//! After a failed write or sync the state of the disk is unknown, and a second sync may falsely
//! succeed (ZOOKEEPER-3701, "fsyncgate"). The [`Persister`] is then poisoned, and every later call
//! fails.

use crate::disk::{Disk, Space};
use crate::epoch_file::{encode_epoch, replace_files, write_epoch};
use crate::error::{StorageError, StorageResult};
use crate::last_synced::LastSynced;
use crate::log::truncate::truncate_history;
use crate::log::{LogWriter, SyncObserver};
use crate::names::{ACCEPTED_EPOCH, CURRENT_EPOCH, SnapshotFile};
use crate::recovery::anchor::Anchor;
use crate::recovery::history_file::HistoryRecord;
use crate::recovery::{degraded, rollback};
use crate::snapshot::{SnapshotWriter, Trailers};
use oxkeeper_types::persist::{Persist, Persisted};
use oxkeeper_types::{Epoch, Zxid};
use std::sync::Arc;

/// The only handle through which consensus writes.
pub struct Persister {
    log: LogWriter,
    /// See [`Persister::without_log`].
    keeps_log: bool,
    /// The last transaction that was acknowledged without being logged, if the files are
    /// incomplete.
    unlogged: Option<Zxid>,
    /// The failure that poisoned this handle.
    poisoned: Option<String>,
}

impl Persister {
    pub fn new(log: LogWriter) -> Persister {
        Persister {
            log,
            keeps_log: true,
            unlogged: None,
            poisoned: None,
        }
    }

    /// For an observer with `syncEnabled=false` (`ObserverZooKeeperServer`), which acknowledges
    /// transactions without logging them. Its files hold a prefix of the history, from which the
    /// next start continues.
    pub fn without_log(log: LogWriter) -> Persister {
        Persister {
            keeps_log: false,
            ..Persister::new(log)
        }
    }

    /// The last transaction appended; not necessarily durable inside a batch.
    pub fn last(&self) -> Zxid {
        self.unlogged.unwrap_or(self.log.last())
    }

    /// Bytes of log written since the start.
    pub fn bytes_appended(&self) -> u64 {
        self.log.bytes_appended()
    }

    /// Sets the observer that is notified around each sync of the log.
    pub fn observe(&mut self, observer: Box<dyn SyncObserver>) {
        self.log.set_observer(observer);
    }

    /// Before the first write: writes through `disk` from now on, and keeps the zeros that are
    /// written ahead well below [`Space::margin`].
    pub fn fit_to_volume(&mut self, disk: Arc<dyn Disk>, volume: Space) {
        self.log.fit_to_volume(disk, volume.margin());
    }

    /// Rolls the log at this size at the latest, until the next call.
    pub fn roll_at(&mut self, bytes: u64) {
        self.log.roll_bytes = bytes;
    }

    pub fn log(&self) -> &LogWriter {
        &self.log
    }

    /// The newest log, if one was started since the last call.
    pub fn take_anchor(&mut self) -> Option<Anchor> {
        self.log.anchor.take()
    }

    /// From now on, appends and rolls leave their updates of `.lastSynced` to
    /// [`Persister::take_last_synced`]. Not API.
    #[doc(hidden)]
    pub fn defer_last_synced(&mut self) {
        self.log.defers_updates = true;
    }

    /// The deferred update, if there is one. The caller may write it during further appends and
    /// rolls. It must finish before any other operation, whose newer content it would overwrite.
    /// Not API.
    #[doc(hidden)]
    pub fn take_last_synced(&mut self) -> Option<LastSynced> {
        if std::mem::take(&mut self.log.has_deferred_update) {
            self.log.synced.clone()
        } else {
            None
        }
    }

    pub fn is_dead(&self) -> bool {
        self.poisoned.is_some()
    }

    /// Executes a batch in order. Everything in the result is durable. Consecutive appends share
    /// one sync and one result.
    pub fn persist(&mut self, batch: &[Persist]) -> StorageResult<Vec<Persisted>> {
        if !self.keeps_log {
            return self.persist_without_log(batch);
        }

        self.guarded(|log| {
            // `roll_at` may have lowered the limit.
            log.close_if_too_long()?;

            let mut done = Vec::new();
            let mut pending = None;
            for request in batch {
                execute(log, request, &mut pending, &mut done)?;
            }
            flush_appends(log, &mut pending, &mut done)?;
            Ok(done)
        })
    }

    /// Whether [`Persister::persist_pieces`] may be used. `deferred` is the last zxid in the last
    /// deferred update of `.lastSynced` that the caller has written. Not API.
    #[doc(hidden)]
    pub fn may_persist_pieces(&self, deferred: Zxid) -> bool {
        self.keeps_log && self.log.may_write_pieces(deferred)
    }

    /// Logs any number of appends with one sync. It takes each piece once the previous one is on
    /// the device, so the caller can end the batch when that has taken long enough. There must be
    /// at least one. Not API.
    #[doc(hidden)]
    pub fn persist_pieces<'a>(
        &mut self,
        pieces: impl Iterator<Item = &'a [Persist]>,
    ) -> StorageResult<Vec<Persisted>> {
        self.guarded(|log| {
            for piece in pieces {
                for request in piece {
                    let Persist::Append { zxid, txn } = request else {
                        unreachable!("{request:?} among appends")
                    };
                    log.encode(*zxid, txn)?;
                }
                log.write_piece()?;
            }

            log.sync_pieces()?;
            let through = log.last();
            Ok(vec![Persisted::Log { through }])
        })
    }

    /// Executes [`Persist::CurrentEpoch`], and stores `history` just before it with the same syncs.
    /// Not API.
    #[doc(hidden)]
    pub fn enter_epoch(
        &mut self,
        epoch: Epoch,
        history: Option<&HistoryRecord>,
    ) -> StorageResult<()> {
        self.guarded(|log| store_current_epoch(log, epoch, history))
    }

    /// Epochs are still written. A history that is not in the files cannot be truncated there, so
    /// it needs a snapshot instead.
    fn persist_without_log(&mut self, batch: &[Persist]) -> StorageResult<Vec<Persisted>> {
        let mut unlogged = self.unlogged;
        let mut done = Vec::new();
        self.guarded(|log| {
            for request in batch {
                match (request, unlogged) {
                    (Persist::Append { zxid, .. }, _) => {
                        unlogged = Some(*zxid);
                        done.push(Persisted::Log { through: *zxid });
                    }
                    (Persist::RollLog, _) => {}
                    (Persist::TruncateLog { .. }, Some(last)) => {
                        done.push(Persisted::CannotTruncate { last })
                    }
                    (other, _) => execute(log, other, &mut None, &mut done)?,
                }
            }
            Ok(())
        })?;

        self.unlogged = unlogged;
        Ok(done)
    }

    /// Continues after `last` in a new file, once a leader's snapshot has been installed.
    pub fn restart_after(&mut self, last: Zxid) -> StorageResult<()> {
        self.unlogged = None;
        self.guarded(|log| log.restart_after(last))
    }

    /// Executes [`Persist::InstallSnapshot`]: the received snapshot replaces the whole history.
    pub fn install(
        &mut self,
        snapshot: SnapshotWriter,
        trailers: &Trailers,
        zxid: Zxid,
    ) -> StorageResult<SnapshotFile> {
        self.unlogged = None;
        self.guarded(|log| {
            log.record_replacement(zxid)?;
            log.restart_after(zxid)?;
            let dirs = log.dirs.clone();
            snapshot.install(trailers, &dirs)
        })
    }

    /// Closes the log cleanly and releases its unused preallocated space.
    pub fn close(&mut self) -> StorageResult<()> {
        self.close_with(None)
    }

    /// Like [`Persister::close`], and stores `history` with the same syncs. Not API.
    #[doc(hidden)]
    pub fn close_with(&mut self, history: Option<&HistoryRecord>) -> StorageResult<()> {
        self.guarded(|log| {
            log.roll()?;

            let mut files = Vec::from_iter(log.change_synced(|_| {})?);
            if let Some(history) = history {
                files.push(history.prepare(&**log.disk(), &log.dirs)?);
            }
            if files.is_empty() {
                return Ok(());
            }
            replace_files(&**log.disk(), &log.dirs.snapshots, &files)
        })
    }

    fn guarded<T>(
        &mut self,
        work: impl FnOnce(&mut LogWriter) -> StorageResult<T>,
    ) -> StorageResult<T> {
        if let Some(first) = &self.poisoned {
            return Err(StorageError::Poisoned {
                first: first.clone(),
            });
        }

        work(&mut self.log).inspect_err(|e| self.poisoned = Some(e.to_string()))
    }
}

fn execute(
    log: &mut LogWriter,
    request: &Persist,
    pending: &mut Option<Zxid>,
    done: &mut Vec<Persisted>,
) -> StorageResult<()> {
    match request {
        Persist::Append { zxid, txn } => {
            log.append(*zxid, txn)?;
            *pending = Some(*zxid);
        }
        Persist::RollLog => log.roll()?,
        Persist::TruncateLog { zxid } => {
            flush_appends(log, pending, done)?;
            log.roll()?;
            log.record_replacement(*zxid)?;
            done.push(match truncate_history(&**log.disk(), &log.dirs, *zxid)? {
                Some(_) => {
                    log.restart_after((*zxid).min(log.last()))?;
                    Persisted::Truncated { zxid: *zxid }
                }
                None => Persisted::CannotTruncate { last: log.last() },
            });
        }
        // The owner of the received snapshot calls `Persister::install` instead.
        Persist::InstallSnapshot { zxid } => {
            unreachable!("a snapshot at {zxid} is installed with its writer")
        }
        // An epoch makes a promise about the history logged before it, so that history must be
        // durable first.
        Persist::AcceptedEpoch(epoch) => {
            flush_appends(log, pending, done)?;
            let mut files = Vec::from_iter(log.change_synced(|synced| synced.accepted = *epoch)?);
            files.push((ACCEPTED_EPOCH, encode_epoch(*epoch)));
            replace_files(&**log.disk(), &log.dirs.snapshots, &files)?;
            done.push(Persisted::AcceptedEpoch(*epoch));
        }
        Persist::CurrentEpoch(epoch) => {
            flush_appends(log, pending, done)?;
            store_current_epoch(log, *epoch, None)?;
            done.push(Persisted::CurrentEpoch(*epoch));
        }
        Persist::Healed => {
            flush_appends(log, pending, done)?;
            log.record_synced(|_| {})?;
            if let Some(synced) = &log.synced {
                // A member that rejoins within the same epoch has not rewritten this file, which
                // may be lost or stale.
                write_epoch(
                    &**log.disk(),
                    &log.dirs.snapshots,
                    ACCEPTED_EPOCH,
                    synced.accepted,
                )?;
            }
            degraded::remove_marker(&**log.disk(), &log.dirs)?;
            done.push(Persisted::Healed);
        }
    }

    Ok(())
}

/// Recovery needs this order: `.history`, the end of a restore, `.lastSynced`, `currentEpoch`.
fn store_current_epoch(
    log: &mut LogWriter,
    epoch: Epoch,
    history: Option<&HistoryRecord>,
) -> StorageResult<()> {
    let disk = log.disk().clone();
    let mut files = Vec::new();

    match history {
        Some(history) if rollback::has_marker(&*disk, &log.dirs) => {
            history.store(&*disk, &log.dirs)?
        }
        Some(history) => files.push(history.prepare(&*disk, &log.dirs)?),
        None => {}
    }
    rollback::remove_marker(&*disk, &log.dirs)?;

    files.extend(log.change_synced(|synced| synced.current = epoch)?);
    files.push((CURRENT_EPOCH, encode_epoch(epoch)));
    replace_files(&*disk, &log.dirs.snapshots, &files)
}

/// Syncs the pending appends and reports them.
fn flush_appends(
    log: &mut LogWriter,
    pending: &mut Option<Zxid>,
    done: &mut Vec<Persisted>,
) -> StorageResult<()> {
    log.sync()?;
    if let Some(through) = pending.take() {
        done.push(Persisted::Log { through });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault_disk::FaultDisk;
    use crate::log::writer::LogOptions;
    use crate::names::Dirs;
    use bytes::Bytes;
    use oxkeeper_types::Epoch;
    use std::path::Path;

    #[test]
    fn without_log_writes_epochs_but_no_transactions() {
        let disk = FaultDisk::new();
        let dirs = Dirs::new(Path::new("/data"), None);
        disk.create_dir_all(&dirs.snapshots).unwrap();
        let log = LogWriter::new(
            Arc::new(disk.clone()),
            dirs.clone(),
            LogOptions::default(),
            Zxid::ZERO,
        );
        let mut persister = Persister::without_log(log);

        let append = |zxid| Persist::Append {
            zxid: Zxid(zxid),
            txn: Bytes::from_static(b"any"),
        };
        let done = persister
            .persist(&[
                append(1),
                Persist::RollLog,
                append(2),
                Persist::CurrentEpoch(Epoch(3)),
            ])
            .unwrap();

        let logged = |zxid| Persisted::Log {
            through: Zxid(zxid),
        };
        assert_eq!(
            done,
            [logged(1), logged(2), Persisted::CurrentEpoch(Epoch(3))]
        );
        assert_eq!(persister.last(), Zxid(2));
        let names = || {
            disk.list(&dirs.snapshots)
                .unwrap()
                .into_iter()
                .map(|entry| entry.name)
                .collect::<Vec<_>>()
        };
        assert_eq!(names(), ["currentEpoch"]);

        // The transactions to truncate are not in the files.
        let cannot = [Persisted::CannotTruncate { last: Zxid(2) }];
        assert_eq!(
            persister
                .persist(&[Persist::TruncateLog { zxid: Zxid(1) }])
                .unwrap(),
            cannot
        );

        // After a leader's snapshot, the files hold the whole history again.
        persister.restart_after(Zxid(7)).unwrap();
        assert_eq!(persister.last(), Zxid(7));
        persister.persist(&[append(8)]).unwrap();
        persister.close().unwrap();
        assert!(
            names().iter().all(|name| !name.starts_with("log.")),
            "{:?}",
            names()
        );
    }
}
