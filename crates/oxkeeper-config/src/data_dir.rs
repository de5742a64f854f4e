//! Finds a data directory whose configured name is not ASCII.
//!
//! ZooKeeper reads zoo.cfg as Latin-1, so `données` saved as UTF-8 makes it store its data in
//! `donnÃ©es`. Starting in the directory as written would serve an empty database.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use thiserror::Error;

/// It is unknown which spelling of a directory holds the data.
#[derive(Debug, Error)]
pub enum DataDirError {
    #[error(
        "both {configured} and {latin1} hold data; ZooKeeper uses the second, because it reads \
         this file as Latin-1. Compare them with `oxkeeper verify DIR`, and move the outdated one \
         away"
    )]
    Ambiguous { configured: String, latin1: String },
    #[error("cannot check whether {} holds data: {error}", dir.display())]
    Unreadable { dir: PathBuf, error: io::Error },
}

/// Returns the spelling of `configured` that holds data. Fails, naming both, if both do or one
/// cannot be inspected.
pub fn resolve_data_dir(configured: &str) -> Result<String, DataDirError> {
    let latin1: String = configured.bytes().map(char::from).collect();
    if latin1 == configured {
        return Ok(latin1);
    }

    let has_id = |dir: &str| Path::new(dir).join("myid").exists();
    match (holds_data(configured)?, holds_data(&latin1)?) {
        (true, true) => Err(DataDirError::Ambiguous {
            configured: configured.to_owned(),
            latin1,
        }),
        (false, true) => Ok(latin1),
        (false, false) if has_id(&latin1) && !has_id(configured) => Ok(latin1),
        _ => Ok(configured.to_owned()),
    }
}

fn holds_data(dir: &str) -> Result<bool, DataDirError> {
    use ErrorKind::{InvalidFilename, NotADirectory, NotFound};
    let dir = Path::new(dir).join("version-2");
    let found = std::fs::read_dir(&dir).and_then(|mut entries| {
        entries.try_fold(false, |found, entry| {
            let name = entry?.file_name();
            Ok(found
                || ["log.", "snapshot."]
                    .iter()
                    .any(|prefix| name.to_string_lossy().starts_with(prefix)))
        })
    });

    match found {
        Err(error) if matches!(error.kind(), NotFound | NotADirectory | InvalidFilename) => {
            Ok(false)
        }
        other => other.map_err(|error| DataDirError::Unreadable { dir, error }),
    }
}
