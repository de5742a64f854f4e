//! The `.lastSynced` file: a lower bound on what an ensemble member has synced, stored apart from
//! its log and epoch files.
//!
//! A log that has lost its tail looks like one that never had it, and epoch files have no checksum.
//! So a member records both epochs and its last zxid whenever it writes an epoch or starts a log
//! file, after every [`BYTES_BETWEEN`] of log, and at a clean shutdown. The file proves nothing
//! about later writes, so the log need not wait for an update.
//!
//! ZooKeeper ignores the file, so it may be stale. It is disregarded if `acceptedEpoch` shows that
//! ZooKeeper has since run in a later epoch.

use crate::disk::{Disk, read_all};
use crate::epoch_file::{NewFile, read_epoch, replace_file, write_epoch};
use crate::error::loss::is_bad_medium;
use crate::error::{StorageError, StorageResult};
use crate::log::LogWriter;
use crate::log::truncate::remove_durably;
use crate::names::{ACCEPTED_EPOCH, CURRENT_EPOCH, Dirs, LAST_SYNCED, list_logs, list_snapshots};
use crate::recovery::history_file::HistoryRecord;
use crate::recovery::marker::on_replacement;
use oxkeeper_types::history::TermKind;
use oxkeeper_types::{Epoch, Zxid};

/// The amount of log written between two updates of the file.
pub const BYTES_BETWEEN: u64 = 4 << 20;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LastSynced {
    pub accepted: Epoch,
    pub current: Epoch,
    /// The log is durable up to this zxid.
    pub last: Zxid,
    /// The first zxids of the log files that must exist, oldest first. Nothing else reveals a
    /// missing file between two epochs.
    pub logs: Vec<Zxid>,
}

impl LastSynced {
    fn text(&self) -> String {
        let LastSynced {
            accepted,
            current,
            last,
            logs,
        } = self;
        let logs: Vec<String> = logs.iter().map(|first| format!("{:x}", first.0)).collect();
        let fields = format!(
            "acceptedEpoch={}\ncurrentEpoch={}\nlastZxid={:x}\nlogs={}\n",
            accepted.0,
            current.0,
            last.0,
            logs.join(",")
        );

        format!(
            "{fields}adler32={:08x}\n",
            simd_adler32::adler32(&fields.as_bytes())
        )
    }

    /// Returns `None` if the file is missing or corrupt.
    pub fn read(disk: &dyn Disk, dirs: &Dirs) -> Option<LastSynced> {
        LastSynced::load(disk, dirs).ok().flatten()
    }

    /// Like [`LastSynced::read`], but a file that may be intact and cannot be read now is an error:
    /// ignoring it could let a member vote after a loss.
    pub(crate) fn load(disk: &dyn Disk, dirs: &Dirs) -> StorageResult<Option<LastSynced>> {
        let path = dirs.snapshots.join(LAST_SYNCED);
        match read_all(disk, &path) {
            Ok(bytes) => Ok(LastSynced::parse(bytes)),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound || is_bad_medium(&error) => {
                Ok(None)
            }
            Err(error) => Err(StorageError::io("read", &path, error)),
        }
    }

    fn parse(bytes: Vec<u8>) -> Option<LastSynced> {
        let text = String::from_utf8(bytes).ok()?;
        let value = |key: &str| {
            text.lines()
                .find_map(|line| line.strip_prefix(key)?.strip_prefix('='))
        };
        let zxid = |hex: &str| i64::from_str_radix(hex, 16).map(Zxid).ok();

        let last = zxid(value("lastZxid")?)?;
        let logs = value("logs")?
            .split(',')
            .filter(|hex| !hex.is_empty())
            .map(zxid)
            .collect::<Option<_>>()?;
        let accepted = value("acceptedEpoch")?.parse().ok()?;
        let current = value("currentEpoch")?.parse().ok()?;

        let found = LastSynced {
            accepted: Epoch(accepted),
            current: Epoch(current),
            last,
            logs,
        };

        // Encoding it again verifies the checksum.
        (found.text() == text).then_some(found)
    }

    pub fn write(&self, disk: &dyn Disk, dirs: &Dirs) -> StorageResult<()> {
        replace_file(disk, &dirs.snapshots, LAST_SYNCED, self.text().as_bytes())
    }

    /// Repairs the epoch files whose correct value this record proves, and returns what it wrote.
    /// An epoch is recorded here before its own file is written, so a file with a lower value is
    /// corrupt or was interrupted by a crash.
    pub fn repair_epochs(
        &self,
        disk: &dyn Disk,
        dirs: &Dirs,
    ) -> StorageResult<Vec<(&'static str, Epoch)>> {
        let dir = &dirs.snapshots;
        let read = |name: &str| match read_epoch(disk, dir, name) {
            Err(StorageError::BadEpochFile { .. }) => Ok(None),
            other => other,
        };
        let accepted = read(ACCEPTED_EPOCH)?;
        let current = read(CURRENT_EPOCH)?;

        let mut repaired = Vec::new();
        let accepted_is_lost = match accepted {
            Some(accepted) => accepted < self.accepted,
            None => current.is_none_or(|current| current <= self.current),
        };
        if accepted_is_lost {
            write_epoch(disk, dir, ACCEPTED_EPOCH, self.accepted)?;
            repaired.push((ACCEPTED_EPOCH, self.accepted));
        } else if accepted != Some(self.accepted) {
            // Another program has written to this directory since.
            return Ok(repaired);
        }

        let current_is_lost = match current {
            Some(current) if current < self.current => true,
            // `currentEpoch` cannot exceed `acceptedEpoch`, whichever program wrote it.
            Some(current) => current > self.accepted && self.current == self.accepted,
            None => self.current == self.accepted,
        };
        if current_is_lost {
            write_epoch(disk, dir, CURRENT_EPOCH, self.current)?;
            repaired.push((CURRENT_EPOCH, self.current));
        }

        Ok(repaired)
    }

    /// Whether this record still applies, because no other program has accepted a later epoch. A
    /// higher `currentEpoch` within the same accepted epoch is an error: either ZooKeeper ran here,
    /// or the file is corrupt and could win an election for a stale history.
    pub fn counts(&self, disk: &dyn Disk, dirs: &Dirs) -> StorageResult<bool> {
        if read_epoch(disk, &dirs.snapshots, ACCEPTED_EPOCH)? != Some(self.accepted) {
            return Ok(false);
        }

        match read_epoch(disk, &dirs.snapshots, CURRENT_EPOCH)? {
            Some(got) if got > self.current => Err(StorageError::OtherEpoch {
                path: dirs.snapshots.join(CURRENT_EPOCH),
                noted: self.current,
                got,
            }),
            _ => Ok(true),
        }
    }

    /// Checks that every log file needed to recover from a snapshot at `after` exists.
    pub fn check_logs(&self, disk: &dyn Disk, dirs: &Dirs, after: Zxid) -> StorageResult<()> {
        // A snapshot that covers everything needs no logs.
        if after >= self.last {
            return Ok(());
        }

        for (index, first) in self
            .logs
            .iter()
            .enumerate()
            .skip(first_needed(&self.logs, after))
        {
            let path = dirs.log_path(*first);
            let next = self.logs.get(index + 1).copied();
            if !disk.exists(&path) && !begins_epoch_after(disk, dirs, next, after)? {
                return Err(StorageError::LostLog { path });
            }
        }
        Ok(())
    }
}

/// Whether `.history` shows that no transaction lies between a snapshot at `after` and the `log`
/// with which a later epoch begins. Zxids alone cannot show that.
fn begins_epoch_after(
    disk: &dyn Disk,
    dirs: &Dirs,
    log: Option<Zxid>,
    after: Zxid,
) -> StorageResult<bool> {
    let Some(first) = log.filter(|first| first.counter() == 1) else {
        return Ok(false);
    };

    let record = HistoryRecord::load_matching(disk, dirs)?.unwrap_or_default();
    let term = record
        .terms
        .iter()
        .rfind(|term| term.epoch == first.epoch());
    Ok(term.is_some_and(|term| term.kind != TermKind::Standalone && term.after <= after))
}

/// The index of the first log file needed to recover from a snapshot at `after`.
fn first_needed(logs: &[Zxid], after: Zxid) -> usize {
    logs.partition_point(|first| *first <= Zxid(after.0 + 1))
        .saturating_sub(1)
}

/// The recorded log files plus those on disk, except any that the oldest snapshot no longer needs.
/// Those may have been purged; any other missing file is lost, and must stay on the list.
fn required_logs(disk: &dyn Disk, dirs: &Dirs, recorded: Vec<Zxid>) -> StorageResult<Vec<Zxid>> {
    let mut logs = recorded;
    logs.extend(
        list_logs(disk, &dirs.logs)?
            .into_iter()
            .map(|log| log.first),
    );
    logs.sort_unstable();
    logs.dedup();

    let oldest = list_snapshots(disk, &dirs.snapshots)?
        .into_iter()
        .map(|snapshot| snapshot.zxid)
        .min();
    logs.drain(..oldest.map_or(0, |oldest| first_needed(&logs, oldest)));
    Ok(logs)
}

/// Removes the file once it is no longer maintained, so that stale content is not trusted later.
pub fn remove(disk: &dyn Disk, dirs: &Dirs) -> StorageResult<()> {
    let path = dirs.snapshots.join(LAST_SYNCED);
    if !disk.exists(&path) {
        return Ok(());
    }

    // Without the evidence, a degraded member's files would pass the next check.
    on_replacement(disk, dirs, None)?;
    remove_durably(disk, &dirs.snapshots, &path)
}

/// Maintenance of `.lastSynced`.
impl LogWriter {
    /// Starts maintaining `.lastSynced`, and writes the current state to it.
    pub fn keep_last_synced(&mut self, accepted: Epoch, current: Epoch) -> StorageResult<()> {
        self.synced = Some(LastSynced {
            accepted,
            current,
            last: Zxid::ZERO,
            logs: Vec::new(),
        });
        self.record_synced(|_| {})
    }

    /// Like [`LogWriter::keep_last_synced`], for a member whose log has a
    /// [gap](crate::recovery::gap). Only accepted epochs are recorded until the gap is filled.
    pub fn keep_evidence(&mut self) {
        self.synced = LastSynced::read(&*self.disk, &self.dirs);
        self.is_evidence = true;
    }

    /// For a degraded member that has promised `accepted`: the file keeps recording what was lost,
    /// and only new promises are added, until a leader's snapshot arrives.
    pub fn preserve_last_synced(&mut self, accepted: Epoch) -> StorageResult<()> {
        let blank = LastSynced {
            accepted,
            current: Epoch(0),
            last: Zxid::ZERO,
            logs: Vec::new(),
        };
        let found = LastSynced::load(&*self.disk, &self.dirs)?;
        self.synced = Some(LastSynced {
            accepted,
            ..found.unwrap_or(blank)
        });
        self.is_evidence = true;
        Ok(())
    }

    /// Records the current state, modified by `change`. All appended transactions must be durable.
    pub(crate) fn record_synced(
        &mut self,
        change: impl FnOnce(&mut LastSynced),
    ) -> StorageResult<()> {
        match self.change_synced(change)? {
            Some((name, content)) => {
                replace_file(&*self.disk, &self.dirs.snapshots, name, &content)
            }
            None => Ok(()),
        }
    }

    /// Like [`LogWriter::record_synced`], but leaves writing the file, if any, to the caller.
    pub(crate) fn change_synced(
        &mut self,
        change: impl FnOnce(&mut LastSynced),
    ) -> StorageResult<Option<NewFile>> {
        let last = self.last().max(Zxid::ZERO);
        let Some(synced) = &mut self.synced else {
            return Ok(None);
        };

        if !self.is_evidence {
            synced.last = last;
            synced.logs = required_logs(&*self.disk, &self.dirs, std::mem::take(&mut synced.logs))?;
        }

        self.has_deferred_update = false;
        let promised = synced.accepted;
        change(synced);

        // The evidence of a loss is rewritten only for a new promise. If the file is missing or
        // corrupt it stays so, because a new one would claim that nothing was lost.
        if self.is_evidence
            && (synced.accepted == promised || LastSynced::load(&*self.disk, &self.dirs)?.is_none())
        {
            return Ok(None);
        }

        if !self.is_evidence {
            self.recorded = synced.last;
        }
        Ok(Some((LAST_SYNCED, synced.text().into_bytes())))
    }

    /// Records that the log has grown, into `new_file` if there is one. Writes wait for this, so it
    /// avoids listing the files.
    pub(crate) fn record_progress(&mut self, new_file: Option<Zxid>) -> StorageResult<()> {
        let last = self.last();
        let Some(synced) = self.synced.as_mut().filter(|_| !self.is_evidence) else {
            return Ok(());
        };

        // The first log is never deferred, because a `dataLogDir` that was emptied would look
        // intact.
        let Some(&oldest) = synced.logs.first() else {
            return self.record_synced(|_| {});
        };

        synced.last = last;
        synced.logs.extend(new_file);

        let was_purged = new_file.is_some() && !self.disk.exists(&self.dirs.log_path(oldest));
        if was_purged {
            synced.logs = required_logs(&*self.disk, &self.dirs, std::mem::take(&mut synced.logs))?;
        }

        if self.defers_updates {
            self.has_deferred_update = true;
            return Ok(());
        }
        self.recorded = last;
        synced.write(&*self.disk, &self.dirs)
    }

    /// Call this before the history is truncated to `last`, or replaced by a snapshot at `last`.
    pub(crate) fn record_replacement(&mut self, last: Zxid) -> StorageResult<()> {
        self.is_evidence = false;
        on_replacement(&*self.disk, &self.dirs, Some(last))?;
        self.record_synced(|synced| {
            synced.last = synced.last.min(last);
            synced.logs.clear();
        })
    }
}
