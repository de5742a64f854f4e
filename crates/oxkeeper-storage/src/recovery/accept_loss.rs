//! `--accept-data-loss-after`: discards the unreadable end of a history at the operator's request.
//!
//! [`recover`] always rejects corruption and gaps. This module finds the last recoverable
//! transaction and moves later files aside without deleting them. The operator must name that
//! transaction, so repeating the command discards nothing more.

use crate::disk::Disk;
use crate::epoch_file::read_epoch;
use crate::error::loss::is_loss;
use crate::error::{StorageError, StorageResult};
use crate::log::format::HEADER_BYTES;
use crate::log::reader::{LogFileReader, Next, Opened};
use crate::log::truncate::{cut, remove_durably};
use crate::names::{CURRENT_EPOCH, Dirs, list_logs, list_snapshots, tmp_name};
use crate::overlay_disk::OverlayDisk;
use crate::recovery::degraded::{self, accept_files};
use crate::recovery::history_file::has_data;
use crate::recovery::startup::{Epochs, RecoverOptions, Recovered, recover};
use crate::recovery::{identity, replaced};
use oxkeeper_types::Zxid;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Bounds the search for the last recoverable transaction, in which each attempt may hit another
/// error.
const ATTEMPTS_MAX: usize = 100;

/// A file that was moved aside.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Moved {
    pub from: PathBuf,
    /// The location of the complete original.
    pub to: PathBuf,
    /// The length of the prefix left in place, if any.
    pub kept_bytes: Option<u64>,
}

impl fmt::Display for Moved {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let from = self.from.display();
        let to = self.to.display();
        match self.kept_bytes {
            None => write!(f, "moved {from} to {to}"),
            Some(bytes) => write!(
                f,
                "copied {from} to {to}, and truncated the original to {bytes} bytes"
            ),
        }
    }
}

/// Tells the operator how to start a server that has no configuration file for `oxkeeper resolve`.
pub fn advice(last: Zxid) -> String {
    format!(
        "Only if no backup has more, start once with --accept-data-loss-after {last}, which \
         discards everything after zxid {last}. The affected files are moved aside, not deleted"
    )
}

/// The zxid with which [`accept_loss_after`] lets a degraded member vote again. The error is the
/// reason why there is none.
pub fn last_recoverable(
    disk: Arc<dyn Disk>,
    dirs: &Dirs,
    options: &RecoverOptions,
) -> StorageResult<Zxid> {
    let options = &options.without_peers();
    match recover(Arc::new(OverlayDisk::new(disk.clone())), dirs, options) {
        Ok(recovered) => Ok(recovered.last),
        Err(refusal) => last_kept(disk, dirs, options, &refusal)?.ok_or(refusal),
    }
}

/// The last transaction that recovery would reach if the log ended where `refusal` occurred.
/// Returns `None` unless the cause is corruption or a gap in the log, or mismatched directories.
/// Changes nothing.
pub fn last_kept(
    disk: Arc<dyn Disk>,
    dirs: &Dirs,
    options: &RecoverOptions,
    refusal: &StorageError,
) -> StorageResult<Option<Zxid>> {
    let options = &options.without_peers();
    let overlay = Arc::new(OverlayDisk::new(disk));
    if identity::is_pairing_error(refusal) {
        return Ok(recover(overlay, dirs, options)
            .ok()
            .map(|recovered| recovered.last));
    }

    // End the log where recovery failed, and try again. That can reveal an earlier defect.
    let mut position = failure_position(refusal, dirs);
    for _ in 0..ATTEMPTS_MAX {
        let Some((path, offset)) = position else {
            return Ok(None);
        };

        let logs = list_logs(&*overlay, &dirs.logs)?;
        for later in logs.iter().rev().take_while(|log| log.path != path) {
            remove_durably(&*overlay, &dirs.logs, &later.path)?;
        }
        if offset < HEADER_BYTES as u64 {
            remove_durably(&*overlay, &dirs.logs, &path)?;
        } else {
            cut(&*overlay, &path, offset)?;
        }

        match recover(overlay.clone(), dirs, options) {
            Ok(recovered) => return Ok(Some(recovered.last)),
            Err(next) => position = failure_position(&next, dirs),
        }
    }

    Ok(None)
}

/// The log file and offset at which recovery failed.
fn failure_position(refusal: &StorageError, dirs: &Dirs) -> Option<(PathBuf, u64)> {
    let (path, offset) = match refusal {
        StorageError::Damaged(damage) => (&damage.path, damage.offset),
        StorageError::Gap { path, offset, .. } => (path, *offset),
        _ => return None,
    };
    (path.parent() == Some(&dirs.logs)).then(|| (path.clone(), offset))
}

/// Moves aside the data that recovery rejects, provided that `last` is the last recoverable
/// transaction. Moves nothing if recovery succeeds.
pub fn accept_loss_after(
    disk: Arc<dyn Disk>,
    dirs: &Dirs,
    options: &RecoverOptions,
    last: Zxid,
) -> StorageResult<Vec<Moved>> {
    let without_peers = &options.without_peers();
    let refusal = match dry_run(&disk, dirs, without_peers) {
        Ok(found) => {
            accept_readable_files(disk, dirs, options, found, last)?;
            return Ok(Vec::new());
        }
        Err(refusal) => refusal,
    };

    let Some(kept) = last_kept(disk.clone(), dirs, without_peers, &refusal)? else {
        return Err(refusal);
    };
    if kept != last {
        return Err(StorageError::OtherLoss {
            accepted: last,
            last: kept,
            refusal: refusal.to_string(),
        });
    }

    // Do a dry run first, so that no file changes if recovery would still fail.
    let trial = Arc::new(OverlayDisk::new(disk.clone()));
    move_after(&*trial, dirs, last)?;
    recover(trial, dirs, without_peers)?;

    let moved = move_after(&*disk, dirs, last)?;
    accept_files(disk, dirs, without_peers)?;
    Ok(moved)
}

/// What recovery would find. It omits the tree, so that there are never two in memory.
struct DryRun {
    last: Zxid,
    epochs: Option<Epochs>,
}

fn dry_run(disk: &Arc<dyn Disk>, dirs: &Dirs, options: &RecoverOptions) -> StorageResult<DryRun> {
    let Recovered { last, epochs, .. } =
        recover(Arc::new(OverlayDisk::new(disk.clone())), dirs, options)?;
    Ok(DryRun { last, epochs })
}

/// Handles files that are consistent in themselves, such as an older backup. Nothing has to move,
/// but the evidence that there was more would still keep the server from starting or voting.
fn accept_readable_files(
    disk: Arc<dyn Disk>,
    dirs: &Dirs,
    options: &RecoverOptions,
    found: DryRun,
    accepted: Zxid,
) -> StorageResult<()> {
    let without_peers = &options.without_peers();
    let is_unpaired = identity::check_pairing(&*disk, dirs, without_peers).is_err();
    // Its peers would take its vote away as soon as it starts.
    let is_empty_member = options.epochs && !has_data(&*disk, dirs)?;
    let degraded_reason = degraded::reason(&*disk, dirs);

    if found.last != accepted {
        return match degraded_reason {
            Some(refusal) => Err(StorageError::OtherLoss {
                accepted,
                last: found.last,
                refusal,
            }),
            // The option may be left over from an earlier start.
            None => Ok(()),
        };
    }

    // A member that has not started since its files were restored has no marker yet.
    let would_degrade = || options.heals && dry_run(&disk, dirs, options).is_err();
    let has_loss = degraded_reason.is_some() || is_unpaired || is_empty_member || would_degrade();
    if has_loss {
        accept_files(disk, dirs, without_peers)?;
    } else if options.epochs && !identity::is_trusted(&*disk, dirs)? {
        // Copied files are intact, but peers that remember another directory ignore their vote.
        identity::accept(&*disk, dirs, found.epochs)?;
    }
    Ok(())
}

/// Moves everything after `last` into a subdirectory, newest first. A crash therefore leaves a
/// prefix of the history, and repeating the command continues from there.
fn move_after(disk: &dyn Disk, dirs: &Dirs, last: Zxid) -> StorageResult<Vec<Moved>> {
    let mut aside = Aside {
        disk,
        last,
        moved: Vec::new(),
    };
    for snapshot in list_snapshots(disk, &dirs.snapshots)?
        .iter()
        .take_while(|snapshot| snapshot.zxid > last)
    {
        aside.take(&snapshot.path)?;
    }

    let mut is_end = true;
    for log in list_logs(disk, &dirs.logs)?.iter().rev() {
        let kept = if log.first > last {
            Kept::Nothing
        } else {
            match kept_part(disk, &log.path, last, is_end) {
                Err(error) if !is_end && is_loss(&error) => Kept::Nothing,
                kept => kept?,
            }
        };
        match kept {
            Kept::Nothing if is_end => aside.take(&log.path)?,
            // An unreadable older file that recovery does not need.
            Kept::Nothing => {}
            Kept::Everything => is_end = false,
            Kept::Prefix { bytes } => {
                is_end = false;
                aside.copy_and_truncate(&log.path, bytes)?;
            }
        }
    }

    // Drop `currentEpoch` with its transactions: a server that claims an epoch whose history it has
    // lost could win an election against one with more data. Recovery derives it again from the
    // last zxid.
    let is_stale = match read_epoch(disk, &dirs.snapshots, CURRENT_EPOCH) {
        Ok(epoch) => epoch.is_some_and(|epoch| epoch > last.epoch()),
        Err(StorageError::BadEpochFile { .. }) => true,
        Err(error) => return Err(error),
    };
    if is_stale {
        aside.take(&dirs.snapshots.join(CURRENT_EPOCH))?;
        let tmp = dirs.snapshots.join(tmp_name(CURRENT_EPOCH));
        if disk.exists(&tmp) {
            aside.take(&tmp)?;
        }
    }

    Ok(aside.moved)
}

/// The part of a log file that stays in place.
enum Kept {
    Nothing,
    Prefix { bytes: u64 },
    Everything,
}

/// The part of a log file up to `last`. Corruption counts only in the newest file that is kept
/// (`is_end`).
fn kept_part(disk: &dyn Disk, path: &Path, last: Zxid, is_end: bool) -> StorageResult<Kept> {
    let mut reader = match LogFileReader::open(disk, path) {
        Ok(Opened::Log(reader)) => reader,
        Ok(Opened::NoHeader) | Err(StorageError::Damaged(_)) => return Ok(Kept::Nothing),
        Err(error) => return Err(error),
    };

    let mut keeps_some = false;
    let kept = loop {
        match reader.read_next()? {
            Next::Record(record) if record.zxid > last => {
                break Kept::Prefix {
                    bytes: record.offset,
                };
            }
            Next::Record(_) => keeps_some = true,
            Next::Stop(stop) if is_end && !reader.has_only_zeros_after(&stop)? => {
                break Kept::Prefix {
                    bytes: stop.offset(),
                };
            }
            Next::Stop(_) => break Kept::Everything,
        }
    };

    Ok(if keeps_some { kept } else { Kept::Nothing })
}

/// Moves files aside and records the moves.
struct Aside<'a> {
    disk: &'a dyn Disk,
    last: Zxid,
    moved: Vec<Moved>,
}

impl Aside<'_> {
    /// An unused path in a subdirectory, which neither recovery nor a purge reads.
    fn destination(&self, path: &Path) -> StorageResult<PathBuf> {
        let dir = path.parent().unwrap_or(Path::new(""));
        let name = path.file_name().unwrap_or_default();
        let aside = (1..)
            .map(|n| match n {
                1 => dir.join(format!("lost-after-{:x}", self.last.0)),
                _ => dir.join(format!("lost-after-{:x}-{n}", self.last.0)),
            })
            .find(|aside| !self.disk.exists(&aside.join(name)))
            .expect("some number is free");

        if !self.disk.is_dir(&aside) {
            self.disk
                .create_dir_all(&aside)
                .map_err(|e| StorageError::io("create directory", &aside, e))?;
            self.sync(dir)?;
        }

        Ok(aside.join(name))
    }

    fn take(&mut self, path: &Path) -> StorageResult<()> {
        let to = self.destination(path)?;
        self.disk
            .rename(path, &to)
            .map_err(|e| StorageError::io("move aside", path, e))?;
        self.sync(to.parent().expect("the path has a parent"))?;
        self.sync(path.parent().unwrap_or(Path::new("")))?;

        self.moved.push(Moved {
            from: path.to_path_buf(),
            to,
            kept_bytes: None,
        });
        Ok(())
    }

    /// Copies the whole file, then truncates the original.
    fn copy_and_truncate(&mut self, path: &Path, offset: u64) -> StorageResult<()> {
        let to = self.destination(path)?;
        replaced::copy(self.disk, path, &to)?;
        self.sync(to.parent().expect("the path has a parent"))?;

        cut(self.disk, path, offset)?;
        self.moved.push(Moved {
            from: path.to_path_buf(),
            to,
            kept_bytes: Some(offset),
        });
        Ok(())
    }

    fn sync(&self, dir: &Path) -> StorageResult<()> {
        self.disk
            .sync_dir(dir)
            .map_err(|e| StorageError::io("sync directory", dir, e))
    }
}
