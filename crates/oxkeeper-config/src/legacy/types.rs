//! The released configuration types, and their conversions to and from [`Configuration`].

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Deref;
use std::path::PathBuf;
use std::time::Duration;

use oxkeeper_types::ServerId;

use crate::basic::BasicSettings;
use crate::config::Configuration;
use crate::file::ReadFile;
use crate::jvm::Variable;
use crate::report::{ConfigError, Warning};
use crate::settings::admin::{AdminServer, Audit, Metrics, ServerLog, StallDetector};
use crate::settings::budgets::Budgets;
use crate::settings::client::{ClientEdge, Limits, Sessions};
use crate::settings::console::Console;
use crate::settings::diagnostics::PathStats;
use crate::settings::ensemble::EnsembleConfig;
use crate::settings::security::Security;
use crate::settings::session_secret::SessionSecret;
use crate::settings::storage::{Storage, Tree};
use crate::sources::Inputs;

/// Programs may construct this struct, so it cannot gain fields.
#[doc(hidden)]
#[deprecated(note = "use Configuration")]
#[derive(Clone, Debug)]
pub struct Config {
    pub config_file: Option<PathBuf>,
    pub config_text: Option<String>,
    pub my_id: Option<ServerId>,
    pub client: ClientEdge,
    pub sessions: Sessions,
    pub limits: Limits,
    pub storage: Storage,
    pub tree: Tree,
    pub security: Security,
    pub ensemble: Option<EnsembleConfig>,
    pub reconfig_enabled: bool,
    pub standalone_enabled: bool,
    pub admin: AdminServer,
    pub metrics: Metrics,
    pub audit: Audit,
    pub stall_detector: StallDetector,
    pub log: ServerLog,
    pub warnings: Vec<Warning>,
    pub properties: BTreeMap<String, String>,
}

#[doc(hidden)]
#[deprecated(note = "use Configuration")]
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ServerConfig {
    pub base: Config,
    pub console: Option<Console>,
    pub shed_enabled: bool,
    pub move_leader_enabled: bool,
    pub path_stats: Option<PathStats>,
    pub tracked_messages: Option<usize>,
    pub slow_request_threshold: Duration,
    pub oracle_path: Option<PathBuf>,
    pub keep_connections: bool,
    pub incident_commands: bool,
    pub keeper_extensions: bool,
    pub proportional_snapshots: bool,
    pub session_secret: Option<SessionSecret>,
    pub client_crl_file: Option<PathBuf>,
    pub quorum_crl_file: Option<PathBuf>,
    pub canonicalizes_member_hosts: bool,
    pub requests_fips_mode: bool,
    pub budgets: Budgets,
    loaded: Loaded,
}

/// Supplies the settings that [`ServerConfig`] has no field for, so that none is lost in a
/// conversion.
#[derive(Clone)]
struct Loaded(Box<Configuration>);

/// Its other values are outdated once a program has changed the public fields.
impl fmt::Debug for Loaded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

impl Deref for ServerConfig {
    type Target = Config;

    fn deref(&self) -> &Config {
        &self.base
    }
}

impl ServerConfig {
    pub fn load(
        inputs: &Inputs,
        variable: &Variable,
        read_file: &mut ReadFile,
    ) -> Result<ServerConfig, ConfigError> {
        Configuration::load(inputs, variable, read_file).map(ServerConfig::from)
    }
}

/// Implements the conversions from one list of the released fields.
macro_rules! conversions {
    (base: $($base:ident),+; rest: $($rest:ident),+;) => {
        impl From<Config> for BasicSettings {
            fn from(config: Config) -> BasicSettings {
                BasicSettings { $($base: config.$base),+ }
            }
        }

        impl From<Configuration> for ServerConfig {
            fn from(config: Configuration) -> ServerConfig {
                ServerConfig {
                    loaded: Loaded(Box::new(config.clone())),
                    base: Config { $($base: config.$base),+ },
                    $($rest: config.$rest),+
                }
            }
        }

        impl From<&ServerConfig> for Configuration {
            fn from(config: &ServerConfig) -> Configuration {
                let config = config.clone();
                Configuration {
                    $($base: config.base.$base,)+
                    $($rest: config.$rest,)+
                    ..*config.loaded.0
                }
            }
        }
    };
}

conversions! {
    base: config_file, config_text, my_id, client, sessions, limits, storage, tree, security,
        ensemble, reconfig_enabled, standalone_enabled, admin, metrics, audit, stall_detector, log,
        warnings, properties;
    rest: console, shed_enabled, move_leader_enabled, path_stats, tracked_messages,
        slow_request_threshold, oracle_path, keep_connections, incident_commands, keeper_extensions,
        proportional_snapshots, session_secret, client_crl_file, quorum_crl_file,
        canonicalizes_member_hosts, requests_fips_mode, budgets;
}
