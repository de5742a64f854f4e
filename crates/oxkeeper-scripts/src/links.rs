//! `oxkeeper install-links`: creates the links through which the binary runs as ZooKeeper's
//! scripts.

use crate::{fail, say};
use oxkeeper_storage::internal::check_access;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Creates a link for each name in `dir`. They point to that directory's `oxkeeper` if it has one,
/// so that both can be moved together, and otherwise to this binary. Other files are replaced only
/// with `replace`.
pub fn install(dir: &Path, names: &[&str], replace: bool) -> ExitCode {
    let done = target(dir).and_then(|target| {
        names.iter().try_for_each(|name| {
            let link = dir.join(name);
            let error =
                |error: io::Error| format!("{}: cannot create the link: {error}", link.display());
            match std::fs::symlink_metadata(&link) {
                Ok(found) if !found.is_symlink() && !replace => {
                    return Err(format!(
                        "{}: exists and is not a link; use --force to replace it",
                        link.display()
                    ));
                }
                Ok(_) => std::fs::remove_file(&link).map_err(error)?,
                Err(missing) if missing.kind() == ErrorKind::NotFound => {}
                Err(other) => return Err(error(other)),
            }
            std::os::unix::fs::symlink(&target, &link).map_err(error)?;
            say(&format!("{} -> {}\n", link.display(), target.display()));
            Ok(())
        })
    });
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(&error),
    }
}

fn target(dir: &Path) -> Result<PathBuf, String> {
    check_access(dir).map_err(|error| error.to_string())?;
    if !dir.is_dir() {
        return Err(format!(
            "{}: expected a directory, such as /usr/local/bin; create it first",
            dir.display()
        ));
    }
    if dir.join("oxkeeper").exists() {
        return Ok("oxkeeper".into());
    }
    crate::own_binary().map_err(|error| format!("the path of this program is unknown: {error}"))
}
