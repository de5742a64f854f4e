//! A start on a disk without free space waits, so that a supervisor does not restart the server in
//! a loop.

use oxkeeper_server::shared::options::FileOptions;
use oxkeeper_server::storage::space::{Lack, probe};
use oxkeeper_server::storage::{DirLock, Disk, RealDisk};
use std::path::Path;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Returns false if it was interrupted. Call it before taking the directories' lock, which
/// `cleanup` needs.
pub(crate) fn wait_for_space(files: &FileOptions, is_interrupted: &dyn Fn() -> bool) -> bool {
    let dirs = [&files.dirs.logs, &files.dirs.snapshots];
    let exhausted = || dirs.into_iter().find_map(|dir| Some((dir, shortage(dir)?)));
    let is_locked = || {
        dirs.into_iter()
            .filter_map(|dir| dir.parent())
            .any(DirLock::is_taken)
    };

    // A second server on these directories fails as usual.
    if is_locked() || exhausted().is_none() {
        return true;
    }

    if files.purge_interval.is_some()
        && dirs.iter().all(|dir| dir.is_dir())
        && let Err(error) =
            oxkeeper_tools::full_disk::free(&files.dirs, &mut |line| tracing::warn!("{line}"))
    {
        error
            .to_string()
            .lines()
            .for_each(|line| tracing::warn!("{line}"));
    }

    if let Some((dir, lack)) = exhausted() {
        tracing::error!(
            "the disk of {} is full{}, so the server waits before it starts. Run `oxkeeper \
             cleanup`, remove other files or grow the volume",
            dir.display(),
            lack.suffix()
        );
    }

    while is_locked() || exhausted().is_some() {
        if is_interrupted() {
            return false;
        }
        std::thread::sleep(POLL_INTERVAL);
    }

    true
}

/// What the volume of `dir` lacks for the epoch files and the first block of a log.
fn shortage(dir: &Path) -> Option<Lack> {
    // On a first start, `dir` does not exist yet.
    let (dir, space) = dir
        .ancestors()
        .find_map(|dir| Some((dir, RealDisk.space(dir)?)))?;

    let bytes = space.reserve() / 16;
    if space.free < bytes {
        Some(Lack::Blocks)
    } else {
        probe(&RealDisk, dir, bytes)
    }
}
