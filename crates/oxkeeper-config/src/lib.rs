//! Parses zoo.cfg, the dynamic configuration and system properties into one validated
//! [`Configuration`].
//!
//! This crate owns names, syntax, defaults, ranges and the rules between keys; [`options`] lists
//! all keys. It does not know what the server does with a setting. Parsing is pure:
//! [`Configuration::load`] takes texts and a closure that reads a file, such as [`read_text`]. Only
//! the search for Java's installation looks at the disk by itself.
//!
//! The caller locates zoo.cfg (ZOOCFGDIR, ZOOCFG) and passes in SERVER_JVMFLAGS and JVMFLAGS.
//! ZOO_DATADIR_AUTOCREATE_DISABLE in the scripts corresponds to the property
//! `zookeeper.datadir.autocreate=false`.

#![forbid(unsafe_code)]

mod basic;
#[doc(hidden)]
pub mod commons_cli;
mod config;
mod data_dir;
mod file;
#[doc(hidden)]
pub mod internal;
pub mod jvm;
mod jvm_option;
mod legacy;
mod lint;
mod login_config;
mod nearest;
pub mod options;
pub mod properties;
mod reader;
mod report;
mod resolver;
pub mod rewrite;
mod settings;
mod sources;
#[cfg(test)]
mod tests;
pub mod text;

pub use config::{Configuration, usage};
pub use file::{ReadFile, read_text};
#[allow(deprecated)]
pub use legacy::*;
pub use lint::is_misspelling;
pub use nearest::nearest_among;
pub use report::{At, ConfigError, Warning};
pub use settings::admin::{
    AdminServer, Audit, LogFile, LogLevel, Metrics, MetricsProvider, ServerLog, StallDetector,
};
pub use settings::budgets::Budgets;
pub use settings::client::{
    ClientEdge, ConnectionThrottle, FourLetterWords, Limits, RequestThrottle, Sessions,
};
pub use settings::console::Console;
pub use settings::diagnostics::PathStats;
pub use settings::ensemble::{ElectionSettings, EnsembleConfig, QuorumSasl};
pub use settings::platform::{AddressPreference, Platform};
pub use settings::security::{ClientAuth, Secret, Security, Store, Tls};
pub use settings::session_secret::{SessionSecret, SessionSecretMode};
pub use settings::storage::{Compression, Storage, Tree};
pub use sources::{Inputs, MainSource};
