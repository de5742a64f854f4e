//! Keeps data that is about to be replaced, in a `replaced-ZXID` subdirectory that nothing deletes
//! automatically.
//!
//! With a separate `dataLogDir`, both directories get a subdirectory of the same name.

use super::history_file::{HISTORY_FILE, PAIRING_FILE};
use crate::disk::Disk;
use crate::error::loss::{is_bad_medium, is_denied};
use crate::error::{StorageError, StorageResult};
use crate::log::truncate::ends_by;
use crate::log::{LogReader, format};
use crate::names::{
    ACCEPTED_EPOCH, CURRENT_EPOCH, DEGRADED_MARKER, Dirs, LAST_SYNCED, LogFile, list_logs,
    list_snapshots, logs_from,
};
use crate::snapshot::compression::{FileSink, FileSource};
use oxkeeper_types::Zxid;
use std::fmt;
use std::io::{self, Read, Write};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub const PREFIX: &str = "replaced-";

/// A longer tail is kept with the snapshots that it builds on, so that its tree can be recovered.
const TAIL_BYTES_MAX: u64 = 1 << 20;

/// Where replaced files are now.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Replaced(pub Dirs);

impl fmt::Display for Replaced {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0.snapshots.display())?;
        if self.0.are_one() {
            Ok(())
        } else {
            write!(f, " and {}", self.0.logs.display())
        }
    }
}

impl Replaced {
    /// Creates the first unused directory for a history that ends at `last`.
    pub(crate) fn create(disk: &dyn Disk, dirs: &Dirs, last: Zxid) -> StorageResult<Replaced> {
        let named = |n: u32| {
            let suffix = if n == 1 {
                String::new()
            } else {
                format!("-{n}")
            };
            let name = format!("{PREFIX}{:x}{suffix}", last.0.max(0));
            Dirs {
                snapshots: dirs.snapshots.join(&name),
                logs: dirs.logs.join(&name),
            }
        };

        // An empty one is left over from an attempt that failed.
        let is_unused =
            |dir: &Path| !disk.exists(dir) || disk.list(dir).is_ok_and(|files| files.is_empty());
        let to = (1..)
            .map(named)
            .find(|to| is_unused(&to.snapshots) && is_unused(&to.logs))
            .expect("one is unused");

        for (dir, parent) in [(&to.snapshots, &dirs.snapshots), (&to.logs, &dirs.logs)] {
            disk.create_dir_all(dir)
                .map_err(|e| StorageError::io("create directory", dir, e))?;
            sync_dir(disk, parent)?;
        }

        Ok(Replaced(to))
    }

    /// The new path of a file in `dirs`.
    fn destination(&self, dirs: &Dirs, path: &Path) -> PathBuf {
        let dir = if path.parent() == Some(&dirs.snapshots) {
            &self.0.snapshots
        } else {
            &self.0.logs
        };
        dir.join(path.file_name().unwrap_or_default())
    }

    /// Moves files of `dirs` here, each durably before the next.
    pub(crate) fn take(
        &self,
        disk: &dyn Disk,
        dirs: &Dirs,
        paths: &[PathBuf],
    ) -> StorageResult<()> {
        for path in paths {
            let to = self.destination(dirs, path);
            disk.rename(path, &to)
                .map_err(|e| StorageError::io("move aside", path, e))?;
            for dir in [&to, path].into_iter().filter_map(|path| path.parent()) {
                sync_dir(disk, dir)?;
            }
        }
        Ok(())
    }

    /// Runs `fill`, and removes what it wrote if it fails: the originals are still in place, and
    /// the disk may be full.
    fn filled(
        self,
        disk: &dyn Disk,
        fill: impl FnOnce(&Replaced) -> StorageResult<()>,
    ) -> StorageResult<Replaced> {
        let dirs = [&self.0.snapshots, &self.0.logs];
        if let Err(error) =
            fill(&self).and_then(|()| dirs.iter().try_for_each(|dir| sync_dir(disk, dir)))
        {
            for dir in dirs {
                for file in disk.list(dir).unwrap_or_default() {
                    let _ = disk.remove(&dir.join(file.name));
                }
            }
            return Err(error);
        }

        Ok(self)
    }
}

/// Moves a stopped server's whole state aside and leaves its directories empty. `None` if there was
/// no snapshot or log.
///
/// After a crash, what is left still has `.lastSynced` and the epochs, so the server notices the
/// loss.
pub fn move_all(disk: &dyn Disk, dirs: &Dirs) -> StorageResult<Option<Replaced>> {
    let (mut paths, newest) = data_files(disk, dirs)?;
    let has_files = !paths.is_empty();
    let state = [
        CURRENT_EPOCH,
        ACCEPTED_EPOCH,
        LAST_SYNCED,
        DEGRADED_MARKER,
        HISTORY_FILE,
    ]
    .map(|name| dirs.snapshots.join(name));
    paths.extend(
        [dirs.logs.join(PAIRING_FILE)]
            .into_iter()
            .chain(state)
            .filter(|path| disk.exists(path)),
    );

    if !has_files {
        for path in &paths {
            remove(disk, path)?;
        }
        return Ok(None);
    }

    let replaced = Replaced::create(disk, dirs, newest)?;
    replaced.take(disk, dirs, &paths)?;
    Ok(Some(replaced))
}

/// Preserves the transactions after `shared` before a leader replaces the history with one that
/// ends at `new_last`. The originals stay in place. `None` if the files hold nothing after
/// `shared`.
///
/// A short tail is kept alone, because an ordinary failover can leave one. So is a longer one if
/// the disk has no space for a copy of its log. [`Zxid::NONE`] keeps everything.
pub fn keep_after(
    disk: &Arc<dyn Disk>,
    dirs: &Dirs,
    shared: Zxid,
    new_last: Zxid,
) -> StorageResult<Option<Replaced>> {
    if let Some(tail) = find_tail(disk, dirs, shared, TAIL_BYTES_MAX) {
        return keep_tail(disk, dirs, tail);
    }

    let truncated = truncated_log(&**disk, dirs, new_last)?;
    if let (Some(log), Some(space)) = (&truncated, disk.space(&dirs.logs))
        && log.length + space.margin() > space.free
        && let Some(tail) = find_tail(disk, dirs, shared, log.length)
    {
        return keep_tail(disk, dirs, tail);
    }

    keep_all(&**disk, dirs, truncated.map(|log| log.path))
}

/// The zxids after `shared`, if their transactions are readable, in no snapshot, and no larger
/// than `bytes_max`.
fn find_tail(
    disk: &Arc<dyn Disk>,
    dirs: &Dirs,
    shared: Zxid,
    bytes_max: u64,
) -> Option<RangeInclusive<Zxid>> {
    let snapshots = list_snapshots(&**disk, &dirs.snapshots).ok()?;
    if shared == Zxid::NONE || snapshots.iter().any(|snapshot| snapshot.zxid > shared) {
        return None;
    }

    let next = Zxid(shared.0 + 1);
    let mut reader = LogReader::open(disk.clone(), &dirs.logs, next).ok()?;
    let mut first = None;
    let mut last = shared;
    let mut bytes = 0;
    while let Some(record) = reader.read_next().ok()? {
        bytes += record.body.len() as u64;
        if bytes > bytes_max {
            return None;
        }
        first.get_or_insert(record.zxid);
        last = record.zxid;
    }

    Some(first.unwrap_or(next)..=last)
}

/// Writes these last transactions to a log of their own.
fn keep_tail(
    disk: &Arc<dyn Disk>,
    dirs: &Dirs,
    tail: RangeInclusive<Zxid>,
) -> StorageResult<Option<Replaced>> {
    if tail.is_empty() {
        return Ok(None);
    }

    let (first, last) = tail.into_inner();
    let mut reader = LogReader::open(disk.clone(), &dirs.logs, first)?;
    let fill = |to: &Replaced| {
        let path = to.0.log_path(first);
        let failed = |error| StorageError::io("write", &path, error);
        let mut sink = create(&**disk, &path)?;

        let mut bytes = format::header().to_vec();
        while let Some(record) = reader.read_next()? {
            format::write_record(&mut bytes, &record.body);
            sink.write_all(&bytes).map_err(failed)?;
            bytes.clear();
        }
        sink.finish().map(drop).map_err(failed)
    };

    Replaced::create(&**disk, dirs, last)?
        .filled(&**disk, fill)
        .map(Some)
}

/// The log that is shortened in place, by a truncation and also before a snapshot's installation.
fn truncated_log(disk: &dyn Disk, dirs: &Dirs, new_last: Zxid) -> StorageResult<Option<LogFile>> {
    let logs = list_logs(disk, &dirs.logs)?;
    let log = logs_from(&logs, new_last)
        .first()
        .filter(|log| log.first <= new_last)
        .filter(|log| !ends_by(disk, log, new_last).unwrap_or(false));
    Ok(log.cloned())
}

/// Links every file but the `truncated` one, because a link would share its loss.
fn keep_all(
    disk: &dyn Disk,
    dirs: &Dirs,
    truncated: Option<PathBuf>,
) -> StorageResult<Option<Replaced>> {
    let (files, newest) = data_files(disk, dirs)?;
    if files.is_empty() {
        return Ok(None);
    }

    let state = [CURRENT_EPOCH, ACCEPTED_EPOCH, HISTORY_FILE].map(|name| dirs.snapshots.join(name));
    let covered = covered_files(disk, dirs)?;

    let fill = |replaced: &Replaced| {
        for path in files.iter().chain(&state).filter(|path| disk.exists(path)) {
            let to = replaced.destination(dirs, path);
            if truncated.as_ref() == Some(path) || disk.link(path, &to).is_err() {
                match copy(disk, path, &to) {
                    // Another user's old file. The copy recovers the same tree without it.
                    Err(error) if is_denied(&error) && covered.contains(path) => {}
                    result => result?,
                }
            }
        }
        Ok(())
    };

    Replaced::create(disk, dirs, newest)?
        .filled(disk, fill)
        .map(Some)
}

/// The snapshots and logs that a recovery from the newest snapshot does not read.
fn covered_files(disk: &dyn Disk, dirs: &Dirs) -> StorageResult<Vec<PathBuf>> {
    let snapshots = list_snapshots(disk, &dirs.snapshots)?;
    let Some((newest, older)) = snapshots.split_first() else {
        return Ok(Vec::new());
    };

    let logs = list_logs(disk, &dirs.logs)?;
    let needed = logs_from(&logs, Zxid(newest.zxid.0.saturating_add(1))).len();
    let old_logs = logs[..logs.len() - needed].iter().map(|log| &log.path);
    let old_snapshots = older.iter().map(|snapshot| &snapshot.path);
    Ok(old_logs.chain(old_snapshots).cloned().collect())
}

/// Logs newest first, then snapshots newest first, so that removing them in order leaves a prefix
/// of the history; and the highest zxid in their names.
fn data_files(disk: &dyn Disk, dirs: &Dirs) -> StorageResult<(Vec<PathBuf>, Zxid)> {
    let logs = if disk.is_dir(&dirs.logs) {
        list_logs(disk, &dirs.logs)?
    } else {
        Vec::new()
    };
    let snapshots = if disk.is_dir(&dirs.snapshots) {
        list_snapshots(disk, &dirs.snapshots)?
    } else {
        Vec::new()
    };

    let logs = logs.into_iter().rev().map(|log| (log.path, log.first));
    let (paths, zxids): (Vec<_>, Vec<_>) = logs
        .chain(snapshots.into_iter().map(|file| (file.path, file.zxid)))
        .unzip();
    Ok((paths, zxids.into_iter().max().unwrap_or(Zxid::ZERO)))
}

/// Copies a file durably. Unreadable sectors become zeros, so that one bad sector does not block a
/// repair.
pub(crate) fn copy(disk: &dyn Disk, from: &Path, to: &Path) -> StorageResult<()> {
    let source = disk
        .open_read(from)
        .map_err(|e| StorageError::io("open", from, e))?;
    let length = source
        .length()
        .map_err(|e| StorageError::io("stat", from, e))?;

    match write(disk, to, &mut FileSource::new(source).take(length)) {
        Err(StorageError::Io { source, .. }) if is_bad_medium(&source) => {
            salvage(disk, from, to, length)
        }
        result => result,
    }
}

/// Copies a file sector by sector, and skips those that cannot be read.
fn salvage(disk: &dyn Disk, from: &Path, to: &Path, length: u64) -> StorageResult<()> {
    const SECTOR_BYTES: usize = 512;
    let source = disk
        .open_read(from)
        .map_err(|e| StorageError::io("open", from, e))?;

    let write_readable = || {
        let target = disk.create(to)?;
        let mut sector = [0; SECTOR_BYTES];
        for offset in (0..length).step_by(SECTOR_BYTES) {
            if let Ok(count) = source.read_at(offset, &mut sector) {
                target.write_at(offset, &sector[..count])?;
            }
        }
        target.sync_data()
    };
    write_readable().map_err(|e| StorageError::io("write", to, e))
}

fn create(disk: &dyn Disk, path: &Path) -> StorageResult<FileSink> {
    disk.create(path)
        .map(FileSink::new)
        .map_err(|e| StorageError::io("create", path, e))
}

fn write(disk: &dyn Disk, path: &Path, content: &mut dyn Read) -> StorageResult<()> {
    let mut sink = create(disk, path)?;
    io::copy(content, &mut sink)
        .and_then(|_| sink.finish())
        .map(drop)
        .map_err(|e| StorageError::io("write", path, e))
}

fn remove(disk: &dyn Disk, path: &Path) -> StorageResult<()> {
    crate::log::truncate::remove_durably(disk, path.parent().unwrap_or(Path::new("")), path)
}

fn sync_dir(disk: &dyn Disk, dir: &Path) -> StorageResult<()> {
    disk.sync_dir(dir)
        .map_err(|e| StorageError::io("sync directory", dir, e))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RealDisk;
    use crate::fault_disk::FaultDisk;
    use crate::log::truncate::truncate_log;
    use crate::names::Compression;
    use std::fs;
    use std::os::unix::fs::MetadataExt;

    fn disk_with_log() -> (FaultDisk, Dirs, PathBuf) {
        let disk = FaultDisk::new();
        let dirs = Dirs::new(Path::new("/data"), None);
        let log = dirs.log_path(Zxid(1));
        disk.create_dir_all(&dirs.logs).unwrap();
        write(&disk, &log, &mut &[7; 1536][..]).unwrap();
        (disk, dirs, log)
    }

    #[test]
    fn a_copy_has_zeros_for_an_unreadable_sector() {
        let (disk, dirs, log) = disk_with_log();
        disk.make_unreadable(&log, 600);

        let kept = keep_all(&disk, &dirs, None).unwrap().unwrap();
        let copy = kept.destination(&dirs, &log);
        assert_eq!(
            disk.bytes_of(&copy).unwrap(),
            [[7; 512], [0; 512], [7; 512]].concat()
        );
        assert!(disk.is_synced(&copy));
    }

    #[test]
    fn a_log_is_linked_unless_a_truncation_would_lose_part_of_it() {
        let mut records = format::header().to_vec();
        for zxid in [1i64, 2] {
            let mut body = [0; 40];
            body[12..20].copy_from_slice(&zxid.to_be_bytes());
            format::write_record(&mut records, &body);
        }

        for (new_last, last_byte, is_linked) in [(2, 0, true), (1, 0, false), (2, 7, false)] {
            let temp = tempfile::tempdir().unwrap();
            let dirs = Dirs::new(temp.path(), None);
            let log = dirs.log_path(Zxid(1));
            let content = [&records[..], &[0; 2000], &[last_byte]].concat();
            fs::create_dir_all(&dirs.logs).unwrap();
            fs::write(&log, &content).unwrap();

            let disk: Arc<dyn Disk> = Arc::new(RealDisk);
            let kept = keep_after(&disk, &dirs, Zxid::NONE, Zxid(new_last));
            let kept = kept.unwrap().unwrap();
            truncate_log(&RealDisk, &dirs.logs, Zxid(new_last)).unwrap();

            let copy = kept.destination(&dirs, &log);
            let expected = if is_linked { &records } else { &content };
            assert_eq!(fs::read(&copy).unwrap(), *expected);
            assert_eq!(copy.metadata().unwrap().nlink() == 2, is_linked);
        }
    }

    #[test]
    fn a_copy_omits_a_forbidden_file_only_if_the_newest_snapshot_covers_it() {
        let (original, dirs, old_log) = disk_with_log();
        let snapshot = |zxid| dirs.snapshot_path(Zxid(zxid), Compression::None);
        for path in [snapshot(0), snapshot(4), dirs.log_path(Zxid(5))] {
            write(&original, &path, &mut &[7][..]).unwrap();
        }

        for path in original.files().into_keys() {
            let disk = original.copy();
            disk.forbid(&path);

            let is_covered = path == old_log || path == snapshot(0);
            let copied = keep_all(&disk, &dirs, None).map(|_| disk.files().len() - 4);
            assert_eq!(copied.ok(), is_covered.then_some(3), "{path:?}");
        }
    }

    #[test]
    fn a_copy_that_fills_the_disk_is_removed() {
        let (disk, dirs, _) = disk_with_log();
        let before = disk.files();
        disk.set_capacity(Some(2000));

        let error = keep_all(&disk, &dirs, None).err().unwrap().to_string();
        assert!(error.starts_with("cannot write"), "{error}");
        assert_eq!(disk.files(), before);
    }
}
