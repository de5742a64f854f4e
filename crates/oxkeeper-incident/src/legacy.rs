//! Released functions that return their errors as strings.

use crate::changes::{Access, Changes, Export, Files, Progress, Request};
use crate::internal::{export_before, find_changes};
use oxkeeper_storage::{Dirs, Disk};
use oxkeeper_types::Zxid;
use std::sync::Arc;

#[doc(hidden)]
#[deprecated(note = "internal to Oxkeeper, which now uses typed errors")]
pub fn changes(files: &Files, request: &Request, access: &dyn Access) -> Result<Changes, String> {
    find_changes(files, request, access).map_err(|error| error.to_string())
}

#[doc(hidden)]
#[deprecated(note = "internal to Oxkeeper, which now uses typed errors")]
pub fn export(
    files: &Files,
    request: &Request,
    before: Zxid,
    access: &dyn Access,
    bytes_max: usize,
) -> Result<Export, String> {
    export_before(files, request, before, access, bytes_max).map_err(|error| error.to_string())
}

impl Files {
    #[doc(hidden)]
    #[deprecated(note = "internal to Oxkeeper, which now uses typed errors")]
    pub fn open(
        disk: Arc<dyn Disk>,
        dirs: Dirs,
        committed: Option<Zxid>,
        progress: Arc<Progress>,
        should_continue: Arc<dyn Fn() -> bool + Send + Sync>,
    ) -> Result<Files, String> {
        Files::list(disk, dirs, committed, progress, should_continue)
            .map_err(|error| error.to_string())
    }
}
