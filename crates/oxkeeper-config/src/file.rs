//! Reads small text files.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};

use thiserror::Error;

/// A larger file is not a configuration file.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// Reads a file to the end; `Ok(None)` if there is none.
pub type ReadFile<'a> = dyn FnMut(&Path) -> io::Result<Option<String>> + 'a;

/// The file's text as [`crate::text::decode`] reads it, or `None` if the file does not exist.
pub fn read_text(path: &Path) -> io::Result<Option<String>> {
    let file = match File::open(path) {
        // A parent that is not a directory is reported by the code that needs the directory.
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            return Ok(None);
        }
        opened => opened?,
    };

    // Pipes and devices report no length, so the read itself is bounded.
    let mut bytes = Vec::new();
    if file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > FILE_BYTES_MAX {
        let text = format!("too large: a configuration file has at most {FILE_BYTES_MAX} bytes");
        return Err(io::Error::new(ErrorKind::FileTooLarge, text));
    }

    crate::text::decode(&bytes).map(|(text, _)| Some(text))
}

/// The file of an `--auth-file` option cannot be used.
#[derive(Debug, Error)]
pub enum AuthFileError {
    #[error("--auth-file {}: no such file", .0.display())]
    Missing(PathBuf),
    #[error("--auth-file {}: {error}", path.display())]
    Unreadable { path: PathBuf, error: io::Error },
    #[error("--auth-file {}: expected one line, USER:PASSWORD", .0.display())]
    Malformed(PathBuf),
}

/// The digest credentials in the file of an `--auth-file` option. Surrounding spaces may be a slip
/// or part of the password, so such a line yields both readings; a session can hold both
/// identities.
pub fn read_digest_credentials(path: &Path) -> Result<Vec<String>, AuthFileError> {
    let text = read_text(path)
        .map_err(|error| AuthFileError::Unreadable {
            path: path.into(),
            error,
        })?
        .ok_or_else(|| AuthFileError::Missing(path.into()))?;

    let lines: Vec<_> = text
        .split(['\r', '\n'])
        .filter(|line| !line.trim().is_empty())
        .collect();
    match lines[..] {
        [line] if line.contains(':') => Ok(BTreeSet::from([line, line.trim()])
            .into_iter()
            .map(str::to_owned)
            .collect()),
        _ => Err(AuthFileError::Malformed(path.into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_files_are_none_and_old_encodings_are_read() {
        let scratch = tempfile::tempdir().unwrap();
        let dir = scratch.path().to_owned();
        let path = dir.join("zoo.cfg");
        assert_eq!(read_text(&path).unwrap(), None);

        std::fs::write(&path, b"dataDir=/d\xe9").unwrap();
        assert_eq!(
            read_text(&path).unwrap().as_deref(),
            Some("dataDir=/d\u{e9}")
        );

        std::fs::write(&path, "dataDir=/d\u{e9}").unwrap();
        assert_eq!(
            read_text(&path).unwrap().as_deref(),
            Some("dataDir=/d\u{e9}")
        );
    }
}
