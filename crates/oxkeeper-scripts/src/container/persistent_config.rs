//! Keeps a working copy of `zoo.cfg` on a volume, for containers whose own copy is read-only or
//! does not survive a restart.
//!
//! The server stores the membership next to its `zoo.cfg`. At each start the copy takes its
//! settings from the container's file and keeps that membership, because voting with an older one
//! can lose acknowledged writes.

use super::error::SetupError;
use super::files;
use super::variables::Variables;
use super::volumes::is_same;
use crate::zoo_cfg::ZooCfg;
use oxkeeper_config::{read_text, rewrite};
use oxkeeper_storage::{Disk, RealDisk};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

const DIR_VARIABLE: &str = "OXKEEPER_PERSISTENT_CONF_DIR";

/// Updates the working copy and returns its path, or `None` if the server should use the file in
/// `conf_dir` directly.
pub(super) fn refresh(
    variables: &Variables,
    conf_dir: &Path,
    data_dir: &Path,
) -> Result<Option<PathBuf>, SetupError> {
    let source = conf_dir.join(variables.value("ZOOCFG").unwrap_or("zoo.cfg"));
    let default_dir = data_dir.join("conf");
    let in_memory = is_same(conf_dir, &files::spare_dir(variables));
    let dir = match variables.value(DIR_VARIABLE) {
        Some(dir) => variables.below_root(dir),
        None if in_memory
            && (default_dir.join("zoo.cfg").exists() || allows_reconfig(&source)?) =>
        {
            default_dir
        }
        None => return Ok(None),
    };

    let copy = std::path::absolute(dir.join("zoo.cfg"))
        .map_err(|error| SetupError::Io { path: dir, error })?;
    let old = read(&copy)?;
    let new = if old.is_some() {
        merge(&source, &copy, data_dir)?
    } else {
        read_existing(&source)?
    };

    if old.as_ref() != Some(&new) {
        replace(&copy, &new).map_err(|error| SetupError::WriteWorkingCopy {
            path: copy.clone(),
            error,
            variable: DIR_VARIABLE,
        })?;
    }

    Ok(Some(copy))
}

fn allows_reconfig(config: &Path) -> Result<bool, SetupError> {
    Ok(ZooCfg::load(config)?
        .value("reconfigEnabled")
        .is_some_and(|value| value.eq_ignore_ascii_case("true")))
}

/// The settings of `source` with the membership that `copy` points to.
fn merge(source: &Path, copy: &Path, data_dir: &Path) -> Result<String, SetupError> {
    let text = read_existing(source)?;
    let stored = ZooCfg::load(copy)?;
    let Some(dynamic_file) = stored.value("dynamicConfigFile") else {
        return Ok(text);
    };

    let myid = stored
        .value("dataDir")
        .map_or(data_dir, Path::new)
        .join("myid");
    let own_key = format!("server.{}", read_existing(&myid)?.trim());
    let is_member = ZooCfg::load(Path::new(dynamic_file))?
        .value(&own_key)
        .is_some();

    // A server that waits to be added may join again as an observer. A removed voter must not get
    // its vote back this way.
    if !is_member
        && ZooCfg::load(source)?
            .value(&own_key)
            .is_some_and(|line| line.contains(":observer"))
    {
        return Ok(text);
    }

    // clientPortAddress stays: if the membership contradicts it, the server must refuse to start,
    // not listen more widely.
    rewrite::static_file(&text, dynamic_file, false).map_err(|error| SetupError::Escape {
        path: source.to_owned(),
        line: error.line,
    })
}

fn read(path: &Path) -> Result<Option<String>, SetupError> {
    read_text(path).map_err(|error| SetupError::Read {
        path: path.to_owned(),
        error,
    })
}

fn read_existing(path: &Path) -> Result<String, SetupError> {
    read(path)?.ok_or_else(|| SetupError::NotFound {
        path: path.to_owned(),
    })
}

/// Replaces the file atomically and durably. It may contain passwords.
fn replace(path: &Path, text: &str) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let temporary = path.with_extension("cfg.tmp");
    let mut file = File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o640)
        .open(&temporary)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    drop(file);

    RealDisk.rename(&temporary, path)?;
    // The directory may be new, so its parent is synced too.
    path.ancestors()
        .skip(1)
        .take(2)
        .try_for_each(|dir| RealDisk.sync_dir(dir))
}
