//! Durably truncates the history after a zxid.
//!
//! The newest files are removed first, and the file that holds the zxid is truncated last, so a
//! crash always leaves a prefix of the old history. ZooKeeper truncates first and syncs nothing
//! (DK030, BG029, BG030).

use super::format::HEADER_BYTES;
use super::order::{comes_next, hides_hole, repeats_zxid};
use super::reader::{LogFileReader, Next, Opened, Stop};
use crate::disk::Disk;
use crate::error::loss::is_unreadable;
use crate::error::{StorageError, StorageResult};
use crate::names::{Dirs, LogFile, SnapshotFile, list_logs, list_snapshots, logs_from};
use crate::snapshot::looks_valid;
use oxkeeper_types::Zxid;
use std::io;
use std::path::{Path, PathBuf};

/// The result of a truncation.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Truncated {
    /// Files that were removed.
    pub removed: Vec<PathBuf>,
    /// The oldest file that was truncated, and its new length.
    pub cut: Option<(PathBuf, u64)>,
}

/// Removes every transaction after `zxid`, including the snapshots that contain any. Returns `None`
/// and changes nothing if the remaining files could not rebuild the history up to `zxid`; the
/// server then needs a snapshot from the leader.
pub fn truncate_history(
    disk: &dyn Disk,
    dirs: &Dirs,
    zxid: Zxid,
) -> StorageResult<Option<Truncated>> {
    let snapshots = list_snapshots(disk, &dirs.snapshots)?;
    match leads_to(disk, dirs, &snapshots, zxid) {
        Ok(true) => {}
        Ok(false) => return Ok(None),
        Err(error) if is_unreadable(&error) => return Ok(None),
        Err(error) => return Err(error),
    }

    let mut done = Truncated::default();
    for snapshot in snapshots.iter().take_while(|s| s.zxid > zxid) {
        remove_durably(disk, &dirs.snapshots, &snapshot.path)?;
        done.removed.push(snapshot.path.clone());
    }

    let log = truncate_log(disk, &dirs.logs, zxid)?;
    done.removed.extend(log.removed);
    Ok(Some(Truncated {
        cut: log.cut,
        ..done
    }))
}

/// Whether a snapshot plus the log can rebuild the history up to `zxid`, or up to the preceding
/// transaction if `zxid` is absent. They cannot if that part of the log was purged or replaced by a
/// leader's snapshot. Truncating would then fall back to an older snapshot and lose acknowledged
/// writes.
fn leads_to(
    disk: &dyn Disk,
    dirs: &Dirs,
    snapshots: &[SnapshotFile],
    zxid: Zxid,
) -> StorageResult<bool> {
    let zxids: Vec<Zxid> = snapshots.iter().map(|snapshot| snapshot.zxid).collect();
    let mut base = snapshots.is_empty().then_some(Zxid::ZERO);
    for snapshot in snapshots.iter().skip_while(|s| s.zxid > zxid) {
        if looks_valid(disk, snapshot)? {
            base = Some(snapshot.zxid);
            break;
        }
    }
    let Some(mut last) = base else {
        return Ok(false);
    };

    let all = list_logs(disk, &dirs.logs)?;
    for file in logs_from(&all, Zxid(last.0.saturating_add(1))) {
        let Opened::Log(mut reader) = LogFileReader::open(disk, &file.path)? else {
            continue;
        };
        loop {
            match reader.read_next()? {
                Next::Record(record) if record.zxid <= last || repeats_zxid(last, &record) => {}
                Next::Record(record)
                    if !comes_next(last, record.zxid) || hides_hole(last, record.zxid, &zxids) =>
                {
                    return Ok(last == zxid);
                }
                Next::Record(record) if record.zxid > zxid => return Ok(true),
                Next::Record(record) => last = record.zxid,
                Next::Stop(stop @ Stop::Bad { .. }) => {
                    return Err(stop.into_error(&file.path, last));
                }
                Next::Stop(_) => break,
            }
        }
    }

    Ok(last == zxid)
}

/// Like [`truncate_history`], but only for the log.
pub fn truncate_log(disk: &dyn Disk, dir: &Path, zxid: Zxid) -> StorageResult<Truncated> {
    let mut done = Truncated::default();
    let logs = list_logs(disk, dir)?;
    let later = logs.partition_point(|l| l.first <= zxid);
    for log in logs[later..].iter().rev() {
        remove_durably(disk, dir, &log.path)?;
        done.removed.push(log.path.clone());
    }

    // Continue into older files: a file may hold nothing to keep despite its name, and with
    // duplicate transactions the previous file may need truncating too.
    let mut truncated_from = None;
    for log in logs[..later].iter().rev() {
        let end = match end_of(disk, log, zxid) {
            // An unreadable older file does not affect this truncation.
            Err(error) if truncated_from.is_some() && is_unreadable(&error) => break,
            end => end?,
        };
        if let (Some(end), Some(from)) = (&end, truncated_from)
            && !end.has_more
            && end.last < from
        {
            break;
        }

        match end {
            Some(end) => {
                cut(disk, &log.path, end.offset)?;
                done.cut = Some((log.path.clone(), end.offset));
                truncated_from = Some(log.first);
            }
            None => {
                remove_durably(disk, dir, &log.path)?;
                done.removed.push(log.path.clone());
            }
        }
    }

    Ok(done)
}

/// The end of the part of a file that is kept.
struct End {
    offset: u64,
    /// The last transaction that is kept.
    last: Zxid,
    /// A transaction to remove follows.
    has_more: bool,
}

/// Finds the first transaction after `zxid`, even if `zxid` itself is absent (BG029), or else the
/// end of the records. Returns `None` if the file holds no transaction up to `zxid`.
fn end_of(disk: &dyn Disk, log: &LogFile, zxid: Zxid) -> StorageResult<Option<End>> {
    let Opened::Log(mut reader) = LogFileReader::open(disk, &log.path)? else {
        return Ok(None);
    };

    let mut last = None;
    let (offset, has_more) = loop {
        match reader.read_next()? {
            Next::Record(record) if record.zxid > zxid => break (record.offset, true),
            Next::Record(record) => last = Some(record.zxid),
            Next::Stop(stop @ Stop::Bad { .. }) => {
                return Err(stop.into_error(&log.path, last.unwrap_or(log.first)));
            }
            Next::Stop(stop) => break (stop.offset(), false),
        }
    };

    Ok(last.map(|last| End {
        offset,
        last,
        has_more,
    }))
}

/// Whether a truncation to `zxid` would remove nothing but zeros from this file.
pub(crate) fn ends_by(disk: &dyn Disk, log: &LogFile, zxid: Zxid) -> StorageResult<bool> {
    let Opened::Log(mut reader) = LogFileReader::open(disk, &log.path)? else {
        return Ok(false);
    };

    loop {
        match reader.read_next()? {
            Next::Record(record) if record.zxid <= zxid => {}
            Next::Record(_) => return Ok(false),
            Next::Stop(stop) => return reader.has_only_zeros_after(&stop),
        }
    }
}

/// Durably truncates a file in place to `length` bytes.
pub fn cut(disk: &dyn Disk, path: &Path, length: u64) -> StorageResult<()> {
    assert!(
        length >= HEADER_BYTES as u64,
        "{}: truncated to {length} bytes, less than a header",
        path.display()
    );

    let file = disk
        .open(path)
        .map_err(|e| StorageError::io("open", path, e))?;
    file.set_length(length)
        .map_err(|e| StorageError::io("truncate", path, e))?;
    file.sync_data()
        .map_err(|e| StorageError::io("sync", path, e))
}

/// Removes the files that a leader's snapshot at `zxid` replaces, and returns them: first older
/// snapshots, then the log. No older snapshot may remain, because recovery from it could not detect
/// the gap before a log that starts a new epoch. Newer snapshots are kept, since recovery may have
/// skipped one as unreadable.
pub fn remove_history_before(
    disk: &dyn Disk,
    dirs: &Dirs,
    zxid: Zxid,
) -> StorageResult<Vec<PathBuf>> {
    let paths = history_before(disk, dirs, zxid)?;

    // Without autopurge there can be thousands, so each directory is synced only once.
    for in_one_dir in paths.chunk_by(|a, b| a.parent() == b.parent()) {
        let (last, earlier) = in_one_dir.split_last().expect("chunks are not empty");
        earlier.iter().try_for_each(|path| remove(disk, path))?;
        remove_durably(disk, last.parent().unwrap_or(&dirs.logs), last)?;
    }
    Ok(paths)
}

/// The files that [`remove_history_before`] removes, in its order.
pub(crate) fn history_before(
    disk: &dyn Disk,
    dirs: &Dirs,
    zxid: Zxid,
) -> StorageResult<Vec<PathBuf>> {
    let older = list_snapshots(disk, &dirs.snapshots)?
        .into_iter()
        .filter(|snapshot| snapshot.zxid < zxid);
    let logs = list_logs(disk, &dirs.logs)?.into_iter().map(|log| log.path);
    Ok(older.map(|snapshot| snapshot.path).chain(logs).collect())
}

/// Like [`remove_durably`], but costs no sync if the file is absent.
pub(crate) fn remove_if_present(disk: &dyn Disk, dir: &Path, name: &str) -> StorageResult<()> {
    let path = dir.join(name);
    if disk.exists(&path) {
        remove_durably(disk, dir, &path)
    } else {
        Ok(())
    }
}

/// The file may be missing, because `oxkeeper cleanup` can run concurrently.
fn remove(disk: &dyn Disk, path: &Path) -> StorageResult<()> {
    match disk.remove(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(StorageError::io("remove", path, error))
        }
        _ => Ok(()),
    }
}

/// Removes a file, if it exists, and syncs its directory.
pub fn remove_durably(disk: &dyn Disk, dir: &Path, path: &Path) -> StorageResult<()> {
    remove(disk, path)?;
    disk.sync_dir(dir)
        .map_err(|e| StorageError::io("sync directory", dir, e))
}
