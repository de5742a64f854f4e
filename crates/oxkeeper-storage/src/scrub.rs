//! Reads old files in the background, to find corruption before recovery needs them.
//!
//! The scrub changes nothing and has no clock. The caller throttles or cancels it through a
//! [`Pace`] callback.

use crate::disk::Disk;
use crate::error::{StorageError, StorageResult};
use crate::log::reader::{LogFileReader, Next, Opened, Stop};
use crate::names::{Dirs, LogFile, list_logs, list_snapshots, logs_from};
use crate::read_only_disk::ReadOnlyDisk;
use crate::snapshot::verify;
use oxkeeper_types::Zxid;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

#[allow(deprecated)]
pub use crate::legacy::Rotten;
pub use crate::read_only_disk::Pace;

/// A corrupt or unreadable file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CorruptFile {
    pub path: PathBuf,
    pub what: String,
    /// The next recovery would need this file.
    pub is_needed: bool,
}

/// Verifies every snapshot, and every log file except the live one. Ignores files that are purged
/// meanwhile.
pub fn scrub(disk: Arc<dyn Disk>, dirs: &Dirs, pace: Pace) -> StorageResult<Vec<CorruptFile>> {
    let paced = ReadOnlyDisk {
        bypass_cache: true,
        ..ReadOnlyDisk::new(disk, pace)
    };
    let disk = &*paced.disk;
    let pace = &paced.pace;

    let mut found = Vec::new();
    let mut base = None;
    for snapshot in list_snapshots(disk, &dirs.snapshots)? {
        let what = describe_corruption(verify(&paced, &snapshot).map(drop), pace)?;
        if what.is_none() {
            base.get_or_insert(snapshot.zxid);
        }
        found.extend(what.map(|what| CorruptFile {
            path: snapshot.path,
            what,
            is_needed: base.is_none(),
        }));
    }

    let logs = list_logs(disk, &dirs.logs)?;
    let needed = logs_from(&logs, Zxid(base.map_or(0, |base| base.0 + 1)))
        .first()
        .map(|log| log.first);
    for log in logs.iter().rev().skip(1) {
        let is_needed = needed.is_some_and(|needed| log.first >= needed);
        let what = describe_corruption(read_to_end(&paced, log), pace)?;
        found.extend(what.map(|what| CorruptFile {
            path: log.path.clone(),
            what,
            is_needed,
        }));
    }

    Ok(found)
}

/// Describes the corruption, if any. A purged file is not corrupt, and resource limits and
/// cancellation stay errors.
fn describe_corruption(read: StorageResult<()>, pace: &Pace) -> StorageResult<Option<String>> {
    match read {
        Ok(()) => Ok(None),
        Err(StorageError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
            Ok(None)
        }
        Err(error) if error.is_resource_limit() => Err(error),
        Err(error) if pace(0).is_err() => Err(error),
        Err(error) => Ok(Some(error.fact())),
    }
}

fn read_to_end(disk: &dyn Disk, log: &LogFile) -> StorageResult<()> {
    let Opened::Log(mut reader) = LogFileReader::open(disk, &log.path)? else {
        return Ok(());
    };

    let mut last = log.first;
    loop {
        match reader.read_next()? {
            Next::Record(record) => last = record.zxid,
            Next::Stop(stop @ Stop::Bad { .. }) => return Err(stop.into_error(&log.path, last)),
            // An old crash may have left a torn tail, which is harmless if nothing follows it.
            Next::Stop(stop) => {
                let beyond = reader.look_beyond(u64::MAX)?;
                return if beyond.has_record() {
                    Err(stop.into_error(&log.path, last))
                } else {
                    Ok(())
                };
            }
        }
    }
}

/// A read-only view of `disk` that calls `pace` before each read.
pub fn read_only_view(disk: Arc<dyn Disk>, pace: Pace) -> Arc<dyn Disk> {
    Arc::new(ReadOnlyDisk::new(disk, pace))
}
