//! What the server's recovery finds in the data directories.

use oxkeeper_backup::internal::Usage;
use oxkeeper_types::{Epoch, Zxid};
use std::path::PathBuf;

pub(crate) struct Data {
    /// The two `version-2` directories, as configured.
    pub snapshots: PathBuf,
    pub logs: PathBuf,
    pub absolute_logs: PathBuf,
    /// One of them that does not exist.
    pub missing_dir: Option<PathBuf>,
    /// There are logs, but none of Oxkeeper's own files.
    pub is_zookeepers: bool,
    /// A member of an ensemble has used them.
    pub has_epoch: bool,
    pub is_marked_degraded: bool,
    /// The server would have the other members repair damaged data.
    pub is_repairable: bool,
    /// Describes a decision of `resolve` that the next start would apply.
    pub pending_decision: Result<Option<String>, String>,
    /// The error is that of a start.
    pub contents: Result<Contents, String>,
    /// If there is no snapshot: the result with `snapshot.trust.empty=true`.
    pub from_logs_alone: Option<Result<Contents, String>>,
}

impl Data {
    /// Whichever way they could be read.
    pub(crate) fn readable_contents(&self) -> Option<&Contents> {
        let contents = self.from_logs_alone.as_ref().unwrap_or(&self.contents);
        contents.as_ref().ok()
    }
}

#[derive(Default)]
pub(crate) struct Contents {
    pub last: Zxid,
    pub epoch: Option<Epoch>,
    pub nodes: usize,
    pub memory_needed: u64,
    /// Why only the other servers can repair the data.
    pub damage: Option<String>,
    pub is_compressed: bool,
    pub digest_mismatch: Option<Zxid>,
    /// What a start would log.
    pub repairs: Vec<String>,
    pub usage: Usage,
    /// Read only for a rollback.
    pub irregularities: Vec<Irregularity>,
    pub trailers: Option<Trailers>,
}

impl Contents {
    pub(crate) fn is_behind(&self, running: Zxid) -> bool {
        // The zxid with which an epoch starts belongs to no transaction.
        if running.counter() == 0 {
            self.epoch.is_some_and(|epoch| epoch < running.epoch())
        } else {
            self.last < running
        }
    }
}

/// What Oxkeeper's start repairs, completes or tolerates, and ZooKeeper's does not.
pub(crate) enum Irregularity {
    TornLog(PathBuf),
    LogWithoutHeader(PathBuf),
    LogBehindSnapshot(PathBuf),
    /// With the name of the file.
    MalformedEpoch(&'static str),
    StaleEpoch(String),
    UnfinishedRestore,
    NodeTooLong {
        path: String,
        bytes: u64,
    },
}

/// What follows the tree in the snapshot that was loaded.
pub(crate) struct Trailers {
    pub file: PathBuf,
    pub has_digest: bool,
    pub has_zxid: bool,
    /// Those that the configuration would have a server write.
    pub writes_digest: bool,
    pub writes_zxid: bool,
}
