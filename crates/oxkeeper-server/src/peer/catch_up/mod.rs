//! Brings a member that is behind up to date, from the log or with a snapshot.

pub(super) mod budget;
pub(super) mod fuzzy_snapshot;
pub mod history_reader;
pub(super) mod image_source;
pub(super) mod lag;
pub(super) mod log_cursor;
pub(super) mod logged_run;
pub mod lost_txns;
pub mod snapshot_receiver;
