//! Why a full disk could not be freed.

use std::io;
use std::path::PathBuf;

const SCRATCH_ADVICE: &str =
    "The new snapshot needs scratch space: set TMPDIR to a directory on another disk";

#[derive(Debug, thiserror::Error)]
pub(super) enum FreeError {
    #[error(
        "{} KiB of logs need a new snapshot. Stop the server and run this command again",
        bytes >> 10
    )]
    PinnedLogs { bytes: u64 },
    #[error("the snapshots and logs are not consistent. Run `oxkeeper verify` for details")]
    Inconsistent,
    #[error("{} is kept in memory. {SCRATCH_ADVICE}", dir.display())]
    ScratchInMemory { dir: PathBuf },
    #[error("cannot create {}: {source}. {SCRATCH_ADVICE}", dir.display())]
    CreateScratch { dir: PathBuf, source: io::Error },
    #[error(
        "{source}. The data is now only in {}. Free space, and copy it to {}",
        from.display(),
        to.display()
    )]
    Link {
        from: PathBuf,
        to: PathBuf,
        source: Box<dyn std::error::Error>,
    },
    #[error(
        "cannot move {} to {}: {source}. Keep it, free space and run this command again",
        from.display(),
        to.display()
    )]
    Move {
        from: PathBuf,
        to: PathBuf,
        source: io::Error,
    },
}
