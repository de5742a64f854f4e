//! Recovery, and the threads that write and verify the transaction log and snapshots.

mod disk_queue;
pub mod disk_thread;
pub(crate) mod file_watch;
mod group_commit;
mod history_file;
mod metadata_thread;
mod pieces;
pub mod recovery;
mod replacement;
pub(crate) mod reserve;
mod reserve_disk;
pub(crate) mod resolve;
pub(crate) mod scrub_thread;
pub mod snapshot_thread;
pub(crate) mod space_thread;
