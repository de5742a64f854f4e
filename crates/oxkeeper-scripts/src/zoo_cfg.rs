//! Single configuration values, for commands that query a server without starting one.

use crate::error::ZooCfgError;
use oxkeeper_config::{is_misspelling, properties, read_text};
use std::io;
use std::path::{Path, PathBuf};

/// Keys and values of a file in the form of zoo.cfg.
#[derive(Clone, Debug, Default)]
pub struct ZooCfg(Vec<properties::Entry>);

impl ZooCfg {
    /// Reads and parses the file. Not API.
    #[doc(hidden)]
    pub fn load(path: &Path) -> Result<ZooCfg, ZooCfgError> {
        let text =
            read_text(path).and_then(|text| text.ok_or_else(|| io::ErrorKind::NotFound.into()));
        let text = text.map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => ZooCfgError::NotFound {
                path: path.to_owned(),
            },
            _ => ZooCfgError::Read {
                path: path.to_owned(),
                error,
            },
        })?;

        let mut entries = properties::parse(&text).map_err(|error| ZooCfgError::Escape {
            path: path.to_owned(),
            line: error.line,
        })?;

        for entry in entries
            .iter_mut()
            .filter(|entry| ["dataDir", "dataLogDir"].contains(&entry.key.as_str()))
        {
            // The server reports a conflict when it starts. `stop` and `status` must keep working.
            if let Ok(dir) = oxkeeper_config::internal::resolve_data_dir(&entry.value) {
                entry.value = dir;
            }
        }

        Ok(ZooCfg(entries))
    }

    /// `None` if it is unset or empty.
    pub fn value(&self, key: &str) -> Option<&str> {
        self.0
            .iter()
            .find(|entry| entry.key == key)
            .map(|entry| entry.value.as_str())
            .filter(|value| !value.is_empty())
    }

    pub(crate) fn misspelling_of(&self, key: &str) -> Option<&str> {
        self.0
            .iter()
            .map(|entry| entry.key.as_str())
            .find(|written| is_misspelling(written, key))
    }

    /// The directory of the snapshots and `myid`.
    pub fn data_dir(&self) -> Option<PathBuf> {
        self.value("dataDir").map(PathBuf::from)
    }

    /// The transaction log directory, if it is separate.
    pub fn data_log_dir(&self) -> Option<PathBuf> {
        self.value("dataLogDir").map(PathBuf::from)
    }
}
