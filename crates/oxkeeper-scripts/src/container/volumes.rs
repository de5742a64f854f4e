//! Finds the data of a container that has Bitnami's or Confluent's variables.
//!
//! Those variables also appear in files written for another image, so they do not tell where the
//! volumes are. Existing data decides, and then what is mounted. Our images cannot declare
//! Confluent's directories as volumes: that would hide data on a mounted `/var/lib/zookeeper`.

use super::confluent;
use super::error::PlanError;
use super::plan::{IdFile, Line, Plan};
use super::variables::Variables;
use crate::zoo_cfg::ZooCfg;
use std::path::{Path, PathBuf};

const DATA_DIR: &str = "/var/lib/zookeeper/data";
const DATA_LOG_DIR: &str = "/var/lib/zookeeper/log";
const NESTED_LOG_DIR: &str = "/var/lib/zookeeper/data/datalog";
const MOUNTS: &str = "/proc/self/mountinfo";

/// Where a directory is stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Storage {
    Container,
    /// A volume that the engine has created because the image declares one.
    AnonymousVolume,
    Volume,
}

pub(super) fn is_directory(line: &Line) -> bool {
    matches!(line.key(), "dataDir" | "dataLogDir")
}

/// Whether the existing zoo.cfg names the data directory of another image than the plan's, as it
/// does when a container restarts.
pub(super) fn is_configured_elsewhere(plan: &Plan, variables: &Variables) -> bool {
    let Ok(zoo_cfg) = ZooCfg::load(&plan.conf_dir.join("zoo.cfg")) else {
        return false;
    };
    let named = Path::new(zoo_cfg.value("dataDir").unwrap_or_default());

    let others = [
        variables.below_root(DATA_DIR),
        variables.path("ZOO_DATA_DIR", "/data"),
    ];
    named != plan.data_dir && others.iter().any(|dir| dir == named)
}

/// Moves the plan to the directories that hold the data or are mounted.
pub(super) fn place(
    plan: &mut Plan,
    variables: &Variables,
    is_bitnami: bool,
) -> Result<(), PlanError> {
    if plan.stated("dataDir").is_some() {
        return Ok(());
    }

    let (data_dir, data_log_dir) = if confluent::is_selected(variables) {
        confluent_or_official(variables)?
    } else {
        (
            variables.path("ZOO_DATA_DIR", "/data"),
            variables.path("ZOO_DATA_LOG_DIR", "/datalog"),
        )
    };
    if is_bitnami && prefers_bitnami(&plan.data_dir, &data_dir, &variables.below_root("/"))? {
        return Ok(());
    }

    let lines = [
        Line::new("dataDir", data_dir.display(), None),
        Line::new("dataLogDir", data_log_dir.display(), None),
    ];
    plan.lines
        .retain(|line| !is_directory(line) || !line.is_default());
    plan.lines.splice(..0, lines);
    plan.directories = vec![data_dir.clone(), data_log_dir, plan.log_dir.clone()];
    plan.data_dir = data_dir;
    plan.id_file = IdFile::IfMissing;
    Ok(())
}

fn prefers_bitnami(bitnami: &Path, other: &Path, root: &Path) -> Result<bool, PlanError> {
    let is_mounted = storage(bitnami, root)? != Storage::Container;
    let other_storage = storage(other, root)?;

    // Compose keeps anonymous volumes, so one may hold the data of an earlier attempt.
    let is_leftover =
        other_storage == Storage::AnonymousVolume && (is_mounted || has_data(bitnami));
    if is_leftover || is_same(bitnami, other) {
        return Ok(true);
    }

    match (has_data(bitnami), has_data(other)) {
        (true, true) => Err(ambiguous(bitnami, other)),
        (false, false) => Ok(is_mounted || other_storage != Storage::Volume),
        (is_in_bitnami, _) => Ok(is_in_bitnami),
    }
}

/// Returns `dataDir` and `dataLogDir`.
fn confluent_or_official(variables: &Variables) -> Result<(PathBuf, PathBuf), PlanError> {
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

/// Existing data decides. A new server takes Confluent's directory only if that is on a volume.
fn choose_between(confluent: &Path, official: &Path, root: &Path) -> Result<PathBuf, PlanError> {
    match (has_data(confluent), has_data(official)) {
        (true, true) if !is_same(confluent, official) => Err(ambiguous(confluent, official)),
        (true, _) => Ok(confluent.to_owned()),
        (false, false) if is_on_volume(confluent, root)? => Ok(confluent.to_owned()),
        (false, _) => Ok(official.to_owned()),
    }
}

fn ambiguous(one: &Path, other: &Path) -> PlanError {
    PlanError::AmbiguousData {
        one: one.to_owned(),
        other: other.to_owned(),
    }
}

pub(super) fn has_data(dir: &Path) -> bool {
    dir.join("version-2").exists()
}

/// A member writes its epoch before its first transaction log, and a standalone server has none.
pub(super) fn has_standalone_data(plan: &Plan) -> bool {
    let has_log = |dir: &PathBuf| {
        let entries = std::fs::read_dir(dir.join("version-2"));
        let mut names = entries.into_iter().flatten().flatten();
        names.any(|entry| entry.file_name().to_string_lossy().starts_with("log."))
    };

    !plan.data_dir.join("version-2/currentEpoch").exists() && plan.directories.iter().any(has_log)
}

pub(super) fn is_confluents(plan: &Plan, variables: &Variables) -> bool {
    plan.data_dir == variables.below_root(DATA_DIR)
}

/// Whether the user has mounted the data directory of Bitnami's image, or else of the official one,
/// and the plan uses it.
pub(super) fn is_on_own_volume(
    plan: &Plan,
    variables: &Variables,
    is_bitnami: bool,
) -> Result<bool, PlanError> {
    let is_official = plan.data_dir == variables.below_root("/data");
    let is_own = !is_confluents(plan, variables) && is_official != is_bitnami;
    Ok(is_own && storage(&plan.data_dir, &variables.below_root("/"))? == Storage::Volume)
}

pub(super) fn is_on_volume(path: &Path, root: &Path) -> Result<bool, PlanError> {
    Ok(storage(path, root)? != Storage::Container)
}

/// Device numbers would not tell, because a volume can be on the file system of the container's
/// root.
fn storage(path: &Path, root: &Path) -> Result<Storage, PlanError> {
    match std::fs::read(MOUNTS) {
        Ok(mounts) => Ok(storage_in(&String::from_utf8_lossy(&mounts), path, root)),
        // Only Linux has that file, and containers.
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Storage::Container),
        Err(error) => Err(PlanError::ListVolumes {
            path: MOUNTS,
            error,
        }),
    }
}

/// The fourth and fifth fields of a mount are its source within its file system, and its mount
/// point (proc_pid_mountinfo(5)).
fn storage_in(mounts: &str, path: &Path, root: &Path) -> Storage {
    let source = mounts.lines().rev().find_map(|line| {
        let mut fields = line.split(' ').skip(3);
        let (source, point) = (fields.next()?, fields.next()?);
        (path.starts_with(point) && !root.starts_with(point)).then_some(source)
    });

    // Docker and Podman give an anonymous volume a random name of 64 hexadecimal digits.
    let is_random = |name: &str| name.len() == 64 && name.bytes().all(|b| b.is_ascii_hexdigit());
    match source.map(|source| source.trim_end_matches("/_data").rsplit('/').next()) {
        None => Storage::Container,
        Some(Some(name)) if is_random(name) => Storage::AnonymousVolume,
        Some(_) => Storage::Volume,
    }
}

pub(crate) fn is_same(one: &Path, other: &Path) -> bool {
    let real = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
    real(one) == real(other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn anonymous_volumes_differ_from_those_that_the_user_mounts() {
        let mounts = format!(
            "1 0 0:1 / / rw - overlay overlay rw\n\
             2 1 8:1 /var/lib/docker/volumes/{}/_data /data rw - ext4 /dev/sda1 rw\n\
             3 1 8:1 /var/lib/docker/volumes/zoo_data/_data /bitnami rw - ext4 /dev/sda1 rw\n",
            "0f".repeat(32)
        );
        let of = |path| storage_in(&mounts, Path::new(path), Path::new("/"));

        assert_eq!(of("/data"), Storage::AnonymousVolume);
        assert_eq!(of("/bitnami/zookeeper/data"), Storage::Volume);
        assert_eq!(of("/datalog"), Storage::Container);
    }
}
