//! `oxkeeper install-links`: creates the links through which the binary runs as ZooKeeper's
//! scripts.

use crate::{fail, print_out};
use oxkeeper_storage::internal::check_access;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// The links cannot be installed.
#[derive(Debug, thiserror::Error)]
enum LinkError {
    #[error("{link}: cannot create the link: {error}")]
    Create { link: PathBuf, error: io::Error },

    #[error("{link}: exists and is not a link; use --force to replace it")]
    NotALink { link: PathBuf },

    #[error("{dir}: expected a directory, such as /usr/local/bin; create it first")]
    NotADirectory { dir: PathBuf },

    #[error("the path of this program is unknown: {error}")]
    UnknownBinary { error: io::Error },
}

/// Creates a link for each name in `dir`. They point to that directory's `oxkeeper` if it has one,
/// so that both can be moved together, and otherwise to this binary. Other files are replaced only
/// with `replace`.
pub fn install(dir: &Path, names: &[&str], replace: bool) -> ExitCode {
    if let Err(error) = check_access(dir) {
        return fail(&error);
    }

    let done = target(dir).and_then(|target| {
        names
            .iter()
            .try_for_each(|name| create_link(&dir.join(name), &target, replace))
    });
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(&error),
    }
}

fn create_link(link: &Path, target: &Path, replace: bool) -> Result<(), LinkError> {
    let failed = |error| LinkError::Create {
        link: link.to_owned(),
        error,
    };

    match std::fs::symlink_metadata(link) {
        Ok(found) if !found.is_symlink() && !replace => {
            return Err(LinkError::NotALink {
                link: link.to_owned(),
            });
        }
        Ok(_) => std::fs::remove_file(link).map_err(failed)?,
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => return Err(failed(error)),
    }

    std::os::unix::fs::symlink(target, link).map_err(failed)?;
    print_out(&format!("{} -> {}\n", link.display(), target.display()));
    Ok(())
}

fn target(dir: &Path) -> Result<PathBuf, LinkError> {
    if !dir.is_dir() {
        return Err(LinkError::NotADirectory {
            dir: dir.to_owned(),
        });
    }

    if dir.join("oxkeeper").exists() {
        return Ok("oxkeeper".into());
    }
    crate::own_binary().map_err(|error| LinkError::UnknownBinary { error })
}
