//! What the server records about itself: counters, the audit and slow-request logs, and process
//! pauses. [`crate::admin`] reports on them.

pub mod audit_log;
pub(crate) mod journal;
pub(crate) mod log_level;
pub mod metrics;
pub(crate) mod path_stats;
pub(crate) mod pause_monitor;
pub(crate) mod process;
pub(crate) mod slow_log;
pub(crate) mod traffic;
