//! Frees a full disk when an ordinary purge cannot: keeps fewer snapshots, and replaces the logs
//! with a new one.

mod compact;
mod error;

use compact::compact;
use error::FreeError;
use oxkeeper_storage::log::truncate::remove_durably;
use oxkeeper_storage::recovery::replaced;
use oxkeeper_storage::space::{
    Lack, Space, newest_snapshot, pinned_log_bytes, probe, purge_while, unfinished_snapshots,
};
use oxkeeper_storage::{DirLock, Dirs, Disk, RealDisk};
use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// With this many margins of free space, a running server has resumed.
const FULL_MARGINS: u64 = 2;

/// Freeing only what it takes to resume would leave the disk full again in moments.
const FREED_MARGINS: u64 = 8;

/// How long a running server gets to begin its snapshot, and to finish it.
const SNAPSHOT_START_WAIT: Duration = Duration::from_secs(2);
const SNAPSHOT_WAIT_MAX: Duration = Duration::from_secs(300);

type Outcome = Result<(), Box<dyn Error>>;
type Report<'a> = &'a mut dyn FnMut(&str);

/// Does nothing unless a volume is full. `report` gets a line for each change. Fails if a volume
/// stays full.
pub fn free(dirs: &Dirs, report: Report<'_>) -> Result<(), Box<dyn Error>> {
    let volumes = Volumes {
        dirs,
        is_served: dirs.snapshots.parent().is_some_and(DirLock::is_taken),
    };
    compact::finish_interrupted(dirs, report)?;

    let Some((dir, _, lack)) = volumes.short_of(FULL_MARGINS) else {
        return Ok(());
    };

    report(&format!(
        "The disk of {} is full{}: keeping fewer snapshots and logs",
        dir.display(),
        lack.suffix()
    ));
    let outcome = if volumes.is_served {
        volumes.free_served(report)
    } else {
        volumes.free_stopped(report)
    };

    let Some((dir, space, lack)) = volumes.short_of(FULL_MARGINS) else {
        return outcome;
    };

    // A server sizes its thresholds by its quota, which may be far below the size that this
    // assumes.
    if lack == Lack::Quota {
        let needed = RealDisk.used_bytes(dir).unwrap_or(0) / 4 + (1 << 20);
        if probe(&RealDisk, dir, needed).is_none() {
            return outcome;
        }
    }

    let detail = if lack == Lack::Blocks {
        format!(": {} KiB are free", space.free >> 10)
    } else {
        lack.suffix().into()
    };
    let mut text = format!("The disk of {} is still full{detail}.", dir.display());
    if let Err(error) = outcome {
        text += &format!("\nCannot free more: {error}");
    }
    for (path, bytes) in kept_copies(dirs) {
        text += &format!(
            "\n{} holds {} KiB of replaced data, which is never deleted automatically.",
            path.display(),
            bytes >> 10
        );
    }

    Err((text
        + "\n\
           Move or remove other files, or grow the volume. Never delete snapshots or logs by hand.")
        .into())
}

struct Volumes<'a> {
    dirs: &'a Dirs,
    is_served: bool,
}

impl Volumes<'_> {
    /// A volume with less than this many margins free, besides what a starting server will reserve.
    fn short_of(&self, margins: u64) -> Option<(&Path, Space, Lack)> {
        let Dirs { snapshots, logs } = self.dirs;
        let newest = newest_snapshot(&RealDisk, self.dirs).map_or(0, |file| file.length);
        [(logs, 0), (snapshots, newest)]
            .into_iter()
            .find_map(|(dir, snapshot)| {
                let space = RealDisk.space(dir)?;
                let used = RealDisk.used_bytes(dir).unwrap_or(0) + snapshot;
                let thresholds = space.for_data(used);
                let mut needed = margins * thresholds.margin();
                if !self.is_served {
                    needed += thresholds.reserve() + snapshot;
                }

                let lack = if space.free < needed {
                    Lack::Blocks
                } else {
                    probe(&RealDisk, dir, needed)?
                };
                Some((dir.as_path(), space, lack))
            })
    }

    fn purge(&self, report: Report<'_>) -> Outcome {
        let is_short = || self.short_of(FREED_MARGINS).is_some();
        Ok(purge_while(&RealDisk, self.dirs, &is_short, &mut |path| {
            report(&removing(path))
        })?)
    }

    /// Only the server can write a snapshot without racing its own truncations. It does when its
    /// disk is full.
    fn free_served(&self, report: Report<'_>) -> Outcome {
        let start = Instant::now();
        let mut last_active = Instant::now();
        loop {
            self.purge(report)?;
            let pinned = pinned_log_bytes(&RealDisk, self.dirs)?;
            if self.short_of(FULL_MARGINS).is_none() || pinned == 0 {
                return Ok(());
            }

            if !unfinished_snapshots(&RealDisk, self.dirs).is_empty() {
                last_active = Instant::now();
            }
            if last_active.elapsed() > SNAPSHOT_START_WAIT || start.elapsed() > SNAPSHOT_WAIT_MAX {
                return Err(FreeError::PinnedLogs { bytes: pinned }.into());
            }
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    fn free_stopped(&self, report: Report<'_>) -> Outcome {
        // First, because even the lock file may need space. A new snapshot can still replace a
        // corrupt one.
        if let Err(error) = self.purge(report) {
            report(&error.to_string());
        }

        let _lock = DirLock::for_dirs(self.dirs, false)?;
        for file in unfinished_snapshots(&RealDisk, self.dirs) {
            remove(
                &self.dirs.snapshots,
                &self.dirs.snapshots.join(file.name),
                report,
            )?;
        }

        if self.short_of(FREED_MARGINS).is_some() {
            compact(self.dirs, report)
        } else {
            Ok(())
        }
    }
}

fn remove(dir: &Path, path: &Path, report: Report<'_>) -> Outcome {
    report(&removing(path));
    Ok(remove_durably(&RealDisk, dir, path)?)
}

fn removing(path: &Path) -> String {
    format!("Removing file: {}", path.display())
}

/// The directories of replaced history, with their sizes.
fn kept_copies(dirs: &Dirs) -> Vec<(PathBuf, u64)> {
    let entries = [&dirs.snapshots, &dirs.logs]
        .into_iter()
        .flat_map(fs::read_dir)
        .flatten()
        .flatten();
    let kept = entries.filter(|entry| {
        entry
            .file_name()
            .to_string_lossy()
            .starts_with(replaced::PREFIX)
    });

    let mut kept: Vec<_> = kept
        .map(|entry| (entry.path(), used_bytes(&entry.path())))
        .collect();
    kept.sort();
    kept.dedup();
    kept
}

/// Like `du`: preallocated logs are sparse.
fn used_bytes(path: &Path) -> u64 {
    use std::os::unix::fs::MetadataExt;
    let Ok(metadata) = path.symlink_metadata() else {
        return 0;
    };

    let mut bytes = metadata.blocks() * 512;
    if metadata.is_dir()
        && let Ok(entries) = fs::read_dir(path)
    {
        for entry in entries.flatten() {
            bytes += used_bytes(&entry.path());
        }
    }
    bytes
}
