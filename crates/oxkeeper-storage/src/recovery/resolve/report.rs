//! The errors and warnings about a decision that has not taken effect.

use super::Decision;
use crate::disk::Disk;
use crate::error::{StorageError, StorageResult};
use crate::names::Dirs;
use crate::recovery::history_file::HistoryRecord;
use oxkeeper_types::Zxid;
use oxkeeper_types::internal::pending_decision;
use std::io;
use std::path::PathBuf;

/// Why a decision cannot be submitted or applied.
#[derive(Debug, thiserror::Error)]
pub enum ResolveError {
    #[error("this server is standalone, so there is no ensemble to copy data from")]
    Standalone,
    #[error("this server has no data to keep, and db.autocreate is false")]
    NoData,
    #[error("this server's history ends at zxid {last}, not {named}. Nothing was changed")]
    WrongZxid { last: Zxid, named: Zxid },
    #[error("`resolve {0}` is still pending; try again in a minute")]
    Pending(Decision),
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl ResolveError {
    /// The message, with `config` as the configuration file in the commands that it advises.
    pub fn with_config(&self, config: &str) -> String {
        match self {
            ResolveError::Storage(error) => error.with_config(config).to_string(),
            other => other.to_string(),
        }
    }
}

/// Why a request file must be removed and ignored.
#[derive(Debug, thiserror::Error)]
pub enum InvalidRequest {
    #[error("the request in {}: `resolve {decision}` has expired", path.display())]
    Expired { path: PathBuf, decision: Decision },
    #[error("the request in {}: it is malformed", path.display())]
    Malformed { path: PathBuf },
    #[error("the request in {}: {source}", path.display())]
    Unreadable { path: PathBuf, source: io::Error },
}

/// A warning if these files were kept, and the other members have yet to adopt them. `config` is
/// quoted for a shell.
pub fn pending_warning(
    disk: &dyn Disk,
    dirs: &Dirs,
    config: &str,
) -> StorageResult<Option<String>> {
    let chosen = HistoryRecord::load(disk, &dirs.snapshots)?.filter(|record| record.is_chosen);

    Ok(chosen.map(|record| pending_decision(record.chosen_at, config)))
}
