//! Distinguishes a path that this user may not reach from a missing one.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

#[derive(Debug, thiserror::Error)]
#[error("{}: permission denied; run this as the user that owns it", path.display())]
pub struct AccessDenied {
    path: PathBuf,
}

/// Fails if a directory above `path` denies access, in which case [`Path::exists`] and
/// [`Path::is_dir`] return false.
pub fn check_access(path: &Path) -> Result<(), AccessDenied> {
    match path.metadata() {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Err(AccessDenied {
            path: path.to_path_buf(),
        }),
        _ => Ok(()),
    }
}
