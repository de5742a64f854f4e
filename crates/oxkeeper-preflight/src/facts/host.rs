//! What the host offers to the user who runs the check.

use super::Fact;
use oxkeeper_server::settings::MemoryLimit;
use std::path::PathBuf;

#[derive(Default)]
pub(crate) struct Host {
    pub uid: u32,
    /// The owner of `dataDir`.
    pub data_uid: Option<u32>,
    pub unwritable_dirs: Vec<Unwritable>,
    pub unwritable_log: Option<Unwritable>,
    pub unwritable_audit_log: Option<Unwritable>,
    /// Why a new membership could not be stored.
    pub membership_error: Option<String>,
    pub file_limit: Option<FileLimit>,
    /// The limit that the server would apply, and that of the host or cgroup.
    pub memory: Option<MemoryLimit>,
    pub system_memory: Option<MemoryLimit>,
    pub volumes: Vec<Volume>,
}

pub(crate) struct Unwritable {
    pub path: PathBuf,
    pub error: String,
}

pub(crate) struct FileLimit {
    pub descriptors: u64,
    /// For which they are enough.
    pub clients: u64,
}

/// Sizes are in bytes.
pub(crate) struct Volume {
    pub dir: PathBuf,
    pub free: Fact<u64>,
    pub largest_snapshot: u64,
    /// What a log would preallocate here.
    pub log: u64,
}
