//! Writes a container's directories, `zoo.cfg` and `myid`. It reads only two variables itself: the
//! fallback directory for the configuration, and the offset for deriving the server id from the
//! host name.

use super::error::SetupError;
use super::plan::{IdFile, Plan};
use super::program::User;
use super::variables::Variables;
use super::volumes;
use crate::environment::SPARE_CONF_DIR;
use crate::note;
use oxkeeper_config::text::{Encoding, decode};
use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, lchown, symlink};
use std::path::{Path, PathBuf};

/// A tmpfs that every container has.
const SPARE_CONF_DIR_DEFAULT: &str = "/dev/shm/oxkeeper";

/// If set, the server id is the number at the end of the host name plus this offset. Pods count
/// from 0, servers from 1.
const MY_ID_OFFSET: &str = "OXKEEPER_MY_ID_OFFSET";

pub(crate) fn spare_dir(variables: &Variables) -> PathBuf {
    variables.path(SPARE_CONF_DIR, SPARE_CONF_DIR_DEFAULT)
}

pub(crate) fn make_directories(directories: &[PathBuf]) -> Result<(), SetupError> {
    directories.iter().try_for_each(|dir| {
        std::fs::create_dir_all(dir).map_err(|error| SetupError::CreateDirectory {
            path: dir.clone(),
            error,
        })
    })
}

/// Creates the directories and gives their contents to the user. Files that the user already owns
/// are skipped, so that this works without the right to change owners.
pub(crate) fn change_owner(directories: &[PathBuf], user: &User) -> Result<(), SetupError> {
    make_directories(directories)?;

    let mut pending = directories.to_vec();
    while let Some(path) = pending.pop() {
        let failed = |error: io::Error| SetupError::ChangeOwner {
            path: path.clone(),
            user: user.id,
            error,
        };

        let found = match std::fs::symlink_metadata(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            found => found.map_err(failed)?,
        };
        if found.uid() != user.id {
            lchown(&path, Some(user.id), None).map_err(failed)?;
        }

        if found.is_dir() {
            for entry in std::fs::read_dir(&path).map_err(failed)? {
                pending.push(entry.map_err(failed)?.path());
            }
        }
    }

    Ok(())
}

/// Writes `zoo.cfg` if it is missing, and adds the required lines. Returns its directory, which is
/// the spare one if the usual one is read-only.
pub(crate) fn write_configuration(plan: &Plan, spare: &Path) -> Result<PathBuf, SetupError> {
    let path = plan.conf_dir.join("zoo.cfg");
    let existing = path
        .is_file()
        .then(|| decode(&std::fs::read(&path)?))
        .transpose();
    let (old_text, encoding) = existing
        .map_err(|error| SetupError::Io {
            path: path.clone(),
            error,
        })?
        .unzip();

    let text = plan.always.iter().fold(
        old_text.clone().unwrap_or_else(|| plan.zoo_cfg()),
        with_line,
    );
    if old_text.as_ref() == Some(&text) {
        return Ok(plan.conf_dir.clone());
    }

    // The added lines are ASCII, so a Latin-1 file can stay one.
    let bytes = match encoding {
        Some(Encoding::Latin1) => text.chars().map(|c| c as u8).collect(),
        _ => text.into_bytes(),
    };
    let written = std::fs::create_dir_all(&plan.conf_dir).and_then(|()| match old_text {
        Some(_) => overwrite(&path, &bytes),
        None => create(&path, &bytes),
    });
    let Err(error) = written else {
        return Ok(plan.conf_dir.clone());
    };

    if let Err(spare_error) = fill_spare(spare, &plan.conf_dir, &bytes) {
        return Err(SetupError::WriteConfig {
            path,
            error,
            spare: spare.to_owned(),
            spare_error,
        });
    }
    note(&format!(
        "{}: write failed: {error}; the configuration is in {}",
        path.display(),
        spare.display()
    ));

    Ok(spare.to_owned())
}

/// Confluent's script writes its configuration at every start, and its callers often compute the
/// variables first, after our entry point has run. A mounted file stays.
pub(crate) fn remove_configuration(variables: &Variables) -> Result<(), SetupError> {
    let path = variables.path("ZOO_CONF_DIR", "/conf").join("zoo.cfg");
    if !path.is_file() || volumes::is_on_volume(&path, &variables.below_root("/"))? {
        return Ok(());
    }
    std::fs::remove_file(&path).map_err(|error| SetupError::Io { path, error })
}

/// Removes a partly written file, which the next start would take for a complete one.
fn create(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = File::create(path)?;
    let written = file.write_all(bytes).and_then(|()| file.sync_all());
    if written.is_err() && path.is_file() {
        std::fs::remove_file(path)?;
    }
    written
}

/// Writes in place, since the file may be a mount point. Truncates last, so that a full disk does
/// not empty it.
fn overwrite(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).open(path)?;
    file.write_all(bytes)?;
    // Some file systems truncate a file only when it is opened.
    file.set_len(bytes.len() as u64)
        .or_else(|_| std::fs::write(path, bytes))?;
    file.sync_all()
}

/// The scripts look for their environment files next to zoo.cfg, so those are linked too.
fn fill_spare(spare: &Path, conf_dir: &Path, zoo_cfg: &[u8]) -> io::Result<()> {
    std::fs::create_dir_all(spare)?;
    for name in ["zookeeper-env.sh", "java.env"] {
        if conf_dir.join(name).is_file() && !spare.join(name).exists() {
            symlink(std::path::absolute(conf_dir.join(name))?, spare.join(name))?;
        }
    }
    create(&spare.join("zoo.cfg"), zoo_cfg)
}

/// The text with this line replacing one with the same key, or appended.
fn with_line(text: String, (key, value): &(&str, String)) -> String {
    let line = format!("{key}={value}");
    let is_key = |line: &str| {
        line.split_once('=')
            .is_some_and(|(known, _)| known.trim() == *key)
    };
    if text.lines().any(is_key) {
        return text
            .lines()
            .map(|old| if is_key(old) { line.as_str() } else { old })
            .flat_map(|line| [line, "\n"])
            .collect();
    }

    let end = if text.is_empty() || text.ends_with('\n') {
        ""
    } else {
        "\n"
    };
    format!("{text}{end}{line}\n")
}

/// Writes `myid` if the plan calls for it.
pub(crate) fn write_my_id(plan: &Plan, variables: &Variables) -> Result<(), SetupError> {
    let path = plan.data_dir.join("myid");
    let unlisted = |error| SetupError::ListDataDir {
        path: plan.data_dir.clone(),
        error,
    };
    let is_due = match plan.id_file {
        IdFile::IfMissing => !path.is_file(),
        IdFile::IfDirIsEmpty => is_empty(&plan.data_dir).map_err(unlisted)?,
        IdFile::Always => true,
    };
    if !is_due {
        return Ok(());
    }

    let id = match variables.value(MY_ID_OFFSET) {
        Some(offset) => from_host_name(
            &rustix::system::uname().nodename().to_string_lossy(),
            offset,
        )?,
        None => plan.my_id.clone(),
    };

    create(&path, format!("{id}\n").as_bytes())
        .map_err(|error| SetupError::WriteMyId { path, error })
}

pub(crate) fn from_host_name(name: &str, offset: &str) -> Result<String, SetupError> {
    let digits = name.len() - name.trim_end_matches(|c: char| c.is_ascii_digit()).len();
    let number = name[name.len() - digits..].parse::<u32>().ok();
    let id = number
        .zip(offset.parse().ok())
        .and_then(|(number, offset)| number.checked_add(offset));

    id.map(|id| id.to_string())
        .ok_or_else(|| SetupError::MyIdOffset {
            variable: MY_ID_OFFSET,
            offset: offset.to_owned(),
            host: name.to_owned(),
        })
}

/// Ignores what file systems create, and the remains of an interrupted first start.
pub(crate) fn is_empty(dir: &Path) -> io::Result<bool> {
    let entries = std::fs::read_dir(dir)?.collect::<io::Result<Vec<_>>>()?;
    Ok(entries
        .iter()
        .map(|entry| entry.file_name())
        .all(|name| name == "lost+found" || name == ".snapshot" || name == MARKER))
}

/// ZooKeeper's logging configuration creates this file at every start. It is not required, so a
/// failure is ignored.
pub(crate) fn touch_audit_log(log_dir: &Path) {
    let _ = OpenOptions::new()
        .create(true)
        .append(true)
        .open(log_dir.join("zookeeper_audit.log"));
}

pub(crate) const MARKER: &str = ".rootAclPending";
