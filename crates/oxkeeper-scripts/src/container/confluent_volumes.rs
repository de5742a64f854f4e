//! Finds the data of a container that has Confluent's variables.
//!
//! Those variables also appear in files written for the official image, so they do not tell where
//! the volumes are. Our images cannot declare Confluent's directories as volumes either: that would
//! hide data on a mounted `/var/lib/zookeeper`.

use super::error::PlanError;
use super::files;
use super::variables::Variables;
use std::path::{Path, PathBuf};

const HOME: &str = "/var/lib/zookeeper";
const DATA_DIR: &str = "/var/lib/zookeeper/data";
const DATA_LOG_DIR: &str = "/var/lib/zookeeper/log";
const NESTED_LOG_DIR: &str = "/var/lib/zookeeper/data/datalog";
const MOUNTS: &str = "/proc/self/mounts";

/// Returns `dataDir` and `dataLogDir`.
pub(super) fn choose(variables: &Variables) -> Result<(PathBuf, PathBuf), PlanError> {
    let root = variables.below_root("/");
    let confluent_data = variables.below_root(DATA_DIR);
    let confluent_log = variables.below_root(DATA_LOG_DIR);

    let official_data = variables.path("ZOO_DATA_DIR", "/data");
    let data = choose_between(&confluent_data, &official_data, &root)?;

    // Many compose files mount only the data directory. Logs on an anonymous volume would not
    // outlive the container.
    let is_new_on_volume = data != official_data && !has_data(&data);
    let has_nested_logs = has_data(&variables.below_root(NESTED_LOG_DIR));
    let fallback = if is_new_on_volume || has_nested_logs {
        NESTED_LOG_DIR
    } else {
        "/datalog"
    };
    let log = choose_between(
        &confluent_log,
        &variables.path("ZOO_DATA_LOG_DIR", fallback),
        &root,
    )?;

    // The logs are probably on an anonymous volume of the previous container.
    if has_data(&confluent_data) && log != confluent_log && !has_data(&log) {
        return Err(PlanError::LogsNotMounted {
            data_dir: DATA_DIR,
            log_dir: DATA_LOG_DIR,
        });
    }

    Ok((data, log))
}

/// Whether Confluent's directory holds data that a server in `data_dir` would not see.
pub(super) fn has_other_data(variables: &Variables, data_dir: &Path) -> bool {
    let confluent = variables.below_root(DATA_DIR);
    has_data(&confluent) && !files::is_same(&confluent, data_dir)
}

/// Whether a server in `data_dir` would start empty and leave a volume at Confluent's path unused.
pub(super) fn would_miss_volume(variables: &Variables, data_dir: &Path) -> Result<bool, PlanError> {
    if has_data(data_dir) || data_dir.starts_with(variables.below_root(HOME)) {
        return Ok(false);
    }

    is_on_volume(&variables.below_root(DATA_DIR), &variables.below_root("/"))
}

/// Existing data decides. A new server takes Confluent's directory only if that is on a volume.
fn choose_between(confluent: &Path, official: &Path, root: &Path) -> Result<PathBuf, PlanError> {
    match (has_data(confluent), has_data(official)) {
        (true, true) if !files::is_same(confluent, official) => Err(PlanError::AmbiguousData {
            confluent: confluent.to_owned(),
            official: official.to_owned(),
        }),
        (true, _) => Ok(confluent.to_owned()),
        (false, false) if is_on_volume(confluent, root)? => Ok(confluent.to_owned()),
        (false, _) => Ok(official.to_owned()),
    }
}

fn has_data(dir: &Path) -> bool {
    dir.join("version-2").exists()
}

/// Device numbers would not tell, because a volume can be on the file system of the container's
/// root.
fn is_on_volume(dir: &Path, root: &Path) -> Result<bool, PlanError> {
    let mounts = std::fs::read(MOUNTS).map_err(|error| PlanError::ListVolumes {
        path: MOUNTS,
        error,
    })?;
    let mounts = String::from_utf8_lossy(&mounts);

    let mut mount_points = mounts.lines().filter_map(|line| line.split(' ').nth(1));
    Ok(mount_points.any(|point| dir.starts_with(point) && !root.starts_with(point)))
}
