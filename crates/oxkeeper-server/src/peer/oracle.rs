//! Reads the file at `oraclePath`. It is read for each decision and never cached, so a process that
//! was paused cannot act on an authorisation that has since been revoked.

use std::io;
use std::path::{Path, PathBuf};

pub(crate) struct OracleFile {
    path: PathBuf,
    /// Only changes are logged.
    last: Option<Result<bool, io::ErrorKind>>,
}

impl OracleFile {
    pub(crate) fn new(path: PathBuf) -> OracleFile {
        OracleFile { path, last: None }
    }

    pub(crate) fn is_granted(&mut self) -> bool {
        let result = read_oracle(&self.path);
        let outcome = result.as_ref().copied().map_err(io::Error::kind);

        if self.last.replace(outcome) != Some(outcome) {
            let path = self.path.display();
            match result {
                Ok(true) => tracing::warn!(
                    "oraclePath {path} authorises this server to serve without the other voter"
                ),
                Ok(false) => tracing::info!(
                    "oraclePath {path} does not authorise this server to serve alone"
                ),
                Err(error) => {
                    tracing::warn!(
                        "oraclePath {path}: {error}. This server cannot serve alone until it \
                         reads 1"
                    )
                }
            }
        }

        outcome == Ok(true)
    }
}

/// Whether the file authorises this server. As in ZooKeeper, only the first byte counts.
pub fn read_oracle(path: &Path) -> io::Result<bool> {
    match oxkeeper_machine::file::first_byte(path)? {
        Some(b'1') => Ok(true),
        Some(b'0') => Ok(false),
        _ => Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "the first byte must be 0 or 1, with no space or byte order mark before it",
        )),
    }
}
