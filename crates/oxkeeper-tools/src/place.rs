//! Finds a server's directories and recovery options, from a data directory or a configuration
//! file.

use crate::console::Stopped;
use oxkeeper_storage::internal::check_access;
use oxkeeper_storage::names::{
    ACCEPTED_EPOCH, CURRENT_EPOCH, DEGRADED_MARKER, LAST_SYNCED, VERSION_DIR,
};
use oxkeeper_storage::recovery::replaced;
use oxkeeper_storage::{DirLock, Dirs, RecoverOptions};
use std::path::{Path, PathBuf};

#[allow(deprecated)]
pub use crate::legacy::Place;

/// A server's directories and recovery options.
#[derive(Clone, Debug)]
pub struct ServerFiles {
    pub dirs: Dirs,
    pub recover: RecoverOptions,
}

/// Reads a configuration file. The caller supplies it, so that this crate does not depend on the
/// server's settings.
pub type ReadConfig<'a> = &'a dyn Fn(&Path) -> Result<ServerFiles, String>;

impl ServerFiles {
    /// `word` is a dataDir, a `replaced-*` directory or a configuration file. `log_dir` is where
    /// the first two have their logs.
    pub fn find(
        word: &str,
        log_dir: Option<&str>,
        read_config: ReadConfig<'_>,
    ) -> Result<ServerFiles, Stopped> {
        let path = Path::new(word);
        check_access(path).map_err(|error| cannot(error.to_string()))?;
        if path.is_file() {
            return read_config(path).map_err(|reason| cannot(format!("{word}: {reason}")));
        }

        let data_dir = if path.ends_with(VERSION_DIR) {
            parent(path)
        } else {
            path.to_path_buf()
        };
        let is_copy = path
            .file_name()
            .is_some_and(|name| name.to_string_lossy().starts_with(replaced::PREFIX));
        let dirs = if is_copy {
            Dirs {
                snapshots: path.into(),
                logs: log_dir.unwrap_or(word).into(),
            }
        } else {
            Dirs::new(&data_dir, log_dir.map(Path::new))
        };

        for dir in [&dirs.snapshots, &dirs.logs] {
            check_access(dir).map_err(|error| cannot(error.to_string()))?;
            if !dir.is_dir() {
                let dir = dir.display();
                return Err(cannot(format!(
                    "{dir} is not a directory: expected the dataDir of a server, or its zoo.cfg"
                )));
            }
        }

        // Only an ensemble member has epoch files.
        let epochs = [CURRENT_EPOCH, ACCEPTED_EPOCH]
            .iter()
            .any(|name| dirs.snapshots.join(name).exists());
        // A server writes these only if its peers can repair it.
        let peers_can_repair = [LAST_SYNCED, DEGRADED_MARKER]
            .iter()
            .any(|name| dirs.snapshots.join(name).exists());

        Ok(ServerFiles {
            dirs,
            recover: RecoverOptions {
                epochs: epochs || peers_can_repair,
                heals: peers_can_repair,
                ..RecoverOptions::default()
            },
        })
    }

    pub fn data_dir(&self) -> PathBuf {
        parent(&self.dirs.snapshots)
    }

    /// Whether an Oxkeeper server is running on these files.
    pub fn is_served(&self) -> bool {
        DirLock::is_taken(&self.data_dir())
    }
}

/// The parent directory, or the current one for a bare name.
fn parent(path: &Path) -> PathBuf {
    path.parent()
        .filter(|parent| !parent.as_os_str().is_empty())
        .unwrap_or(Path::new("."))
        .to_path_buf()
}

/// Exits with status 3: the check could not be run.
pub fn cannot(reason: impl Into<String>) -> Stopped {
    Stopped::new(3, reason)
}
