//! Checks each file on its own, and describes its content or corruption.

use super::progress;
use indicatif::ProgressBar;
use oxkeeper_storage::epoch_file::read_epoch;
use oxkeeper_storage::frozen_view::freeze;
use oxkeeper_storage::log::reader::{LogFileReader, Next, Opened, Stop};
use oxkeeper_storage::names::{
    ACCEPTED_EPOCH, CURRENT_EPOCH, LogFile, SnapshotFile, is_tmp_name, list_snapshots,
};
use oxkeeper_storage::recovery::degraded::is_loss;
use oxkeeper_storage::snapshot::{looks_valid, verify};
use oxkeeper_storage::{Dirs, Disk, StorageError, StorageResult};
use serde::{Serialize, Serializer};
use std::path::{Path, PathBuf};

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum State {
    Whole,
    /// Incomplete, as after a crash.
    Torn,
    Damaged,
}

/// The result of checking one file.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(crate) struct FileReport {
    #[serde(serialize_with = "as_text")]
    pub path: PathBuf,
    pub state: State,
    /// A description of its content or corruption.
    pub what: String,
}

fn as_text<S: Serializer>(path: &Path, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&path.display())
}

impl FileReport {
    fn new(path: &Path, state: State, what: String) -> FileReport {
        FileReport {
            path: path.to_path_buf(),
            state,
            what,
        }
    }

    pub(crate) fn is_damaged(&self) -> bool {
        self.state == State::Damaged
    }
}

/// Snapshots newest first, logs oldest first, then the epochs.
pub(crate) fn check_all(dirs: &Dirs) -> StorageResult<Vec<FileReport>> {
    let (bar, disk) = progress::track(progress::FILES);
    check_on(&freeze(disk, dirs)?, dirs, &bar)
}

fn check_on(disk: &dyn Disk, dirs: &Dirs, bar: &ProgressBar) -> StorageResult<Vec<FileReport>> {
    let snapshots = list_snapshots(disk, &dirs.snapshots)?;
    let logs = super::logs(disk, dirs)?;
    bar.set_length(
        snapshots
            .iter()
            .map(|file| file.length)
            .chain(logs.iter().map(|file| file.length))
            .sum(),
    );

    let mut found = Vec::new();
    let mut done = 0;
    let snapshots = snapshots
        .iter()
        .map(|file| (&file.path, file.length, check_snapshot(disk, file)));
    let logs = logs
        .iter()
        .map(|file| (&file.path, file.length, check_log(disk, file)));
    for (path, length, report) in snapshots.chain(logs) {
        found.push(match report {
            // A bad sector must not hide the state of the other files.
            Err(ref error @ StorageError::Io { ref source, .. }) if is_loss(error) => {
                let what = format!("{source}. Check the disk and the kernel log");
                FileReport::new(path, State::Damaged, what)
            }
            report => report?,
        });
        // The padding of a log is not read.
        done += length;
        bar.set_position(done);
    }

    for name in [ACCEPTED_EPOCH, CURRENT_EPOCH] {
        let path = dirs.snapshots.join(name);
        match read_epoch(disk, &dirs.snapshots, name) {
            Ok(None) => {}
            Ok(Some(epoch)) => found.push(FileReport::new(
                &path,
                State::Whole,
                format!("epoch {}", epoch.0),
            )),
            Err(error @ StorageError::BadEpochFile { .. }) => {
                found.push(FileReport::new(&path, State::Damaged, error.to_string()));
            }
            Err(error) => return Err(error),
        }
    }

    let entries = disk
        .list(&dirs.snapshots)
        .map_err(|e| StorageError::io("list", &dirs.snapshots, e))?;
    for entry in entries.iter().filter(|entry| is_tmp_name(&entry.name)) {
        let what = "temporary file of an unfinished write".to_owned();
        found.push(FileReport::new(
            &dirs.snapshots.join(&entry.name),
            State::Torn,
            what,
        ));
    }

    Ok(found)
}

fn check_snapshot(disk: &dyn Disk, file: &SnapshotFile) -> StorageResult<FileReport> {
    if !looks_valid(disk, file)? {
        let what = format!(
            "incomplete ({} bytes): its writer was interrupted",
            file.length
        );
        return Ok(FileReport::new(&file.path, State::Torn, what));
    }

    match verify(disk, file) {
        Ok(_) => {
            let what = format!("the state at zxid {}, {} bytes", file.zxid, file.length);
            Ok(FileReport::new(&file.path, State::Whole, what))
        }
        Err(StorageError::Damaged(damage)) => {
            let what = format!(
                "at offset {}: expected {}, got {}",
                damage.offset, damage.expected, damage.got
            );
            Ok(FileReport::new(&file.path, State::Damaged, what))
        }
        Err(error) => Err(error),
    }
}

fn check_log(disk: &dyn Disk, file: &LogFile) -> StorageResult<FileReport> {
    let mut reader = match LogFileReader::open(disk, &file.path) {
        Ok(Opened::Log(reader)) => reader,
        Ok(Opened::NoHeader) => {
            return Ok(FileReport::new(&file.path, State::Torn, "empty".to_owned()));
        }
        Err(StorageError::Damaged(damage)) => {
            let what = format!(
                "at offset {}: expected {}, got {}",
                damage.offset, damage.expected, damage.got
            );
            return Ok(FileReport::new(&file.path, State::Damaged, what));
        }
        Err(error) => return Err(error),
    };

    let mut count = 0u64;
    let mut span = None;
    let stop = loop {
        match reader.read_next()? {
            Next::Record(record) => {
                count += 1;
                span = Some((span.map_or(record.zxid, |(first, _)| first), record.zxid));
            }
            Next::Stop(stop) => break stop,
        }
    };

    let held = match span {
        Some((first, last)) => format!("{count} transactions, {first} to {last}"),
        None => "no transactions".to_owned(),
    };
    let (state, what) = match stop {
        Stop::Clean { .. } => (State::Whole, held),
        Stop::Torn {
            offset,
            expected,
            got,
        } => (
            State::Torn,
            format!("{held}; then at offset {offset}: expected {expected}, got {got}"),
        ),
        Stop::Bad {
            offset,
            expected,
            got,
        } => (
            State::Damaged,
            format!("{held}; then at offset {offset}: expected {expected}, got {got}"),
        ),
    };
    Ok(FileReport::new(&file.path, state, what))
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_storage::fault_disk::FaultDisk;
    use oxkeeper_storage::log::format;
    use oxkeeper_types::Zxid;

    #[test]
    fn a_bad_sector_counts_against_its_file_only() {
        let disk = FaultDisk::new();
        let dirs = Dirs::new(Path::new("/data"), None);
        disk.create_dir_all(&dirs.logs).unwrap();
        for first in [1, 5] {
            let log = disk.create(&dirs.log_path(Zxid(first))).unwrap();
            log.write_at(0, &format::header()).unwrap();
        }
        disk.make_unreadable(&dirs.log_path(Zxid(1)), 0);

        let found = check_on(&disk, &dirs, &ProgressBar::hidden()).unwrap();
        let states = Vec::from_iter(found.iter().map(|report| report.state));
        assert_eq!(states, [State::Damaged, State::Whole]);
    }
}
