//! The released configuration types, and their conversions to and from [`Configuration`].

use std::collections::BTreeMap;
use std::ops::Deref;
use std::path::PathBuf;
use std::time::Duration;

use oxkeeper_types::ServerId;

use crate::config::Configuration;
use crate::file::ReadFile;
use crate::jvm::Variable;
use crate::reader::Reader;
use crate::report::{ConfigError, Warning};
use crate::settings::admin::{AdminServer, Audit, Metrics, ServerLog, StallDetector};
use crate::settings::budgets::Budgets;
use crate::settings::checked;
use crate::settings::client::{ClientEdge, Limits, Sessions};
use crate::settings::console::Console;
use crate::settings::diagnostics::{PathStats, tracked_messages};
use crate::settings::ensemble::{EnsembleConfig, oracle_path};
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

/// Carries every setting, so that none is lost in a conversion. A new one gets a private field.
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
    requires_tls13: bool,
    pub budgets: Budgets,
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

    /// Reads the settings that `base` has no field for, as [`Configuration::load`] does.
    pub(super) fn read(r: &mut Reader, base: Config) -> Result<ServerConfig, ConfigError> {
        Ok(ServerConfig {
            console: Console::read(r)?.filter(|_| base.admin.enabled),
            shed_enabled: r.flag("admin.shed.enabled")?,
            move_leader_enabled: r.flag("admin.moveLeader.enabled")?,
            path_stats: PathStats::read(r)?,
            tracked_messages: tracked_messages(r)?,
            slow_request_threshold: Duration::from_millis(checked(
                r.int("slowRequestThresholdMs")?,
            )),
            oracle_path: oracle_path(r, base.ensemble.as_ref())?,
            keep_connections: r.flag("keepConnectionsOnLeaderLoss")?,
            incident_commands: r.flag("incidentCommands")?,
            keeper_extensions: r.flag("keeperExtensions")?,
            proportional_snapshots: !r.is_set("snapCount") && !r.is_set("snapSizeLimitInKb"),
            session_secret: SessionSecret::read(r)?,
            client_crl_file: r.path("ssl.crl.location"),
            quorum_crl_file: r.path("ssl.quorum.crl.location"),
            canonicalizes_member_hosts: r.flag("kerberos.canonicalizeHostNames")?,
            requests_fips_mode: r.is_set("fips-mode") && base.security.fips_mode,
            requires_tls13: r.is_set("ssl.protocol")
                && base.security.client_tls.protocol == "TLSv1.3",
            budgets: Budgets::read(r)?,
            base,
        })
    }
}

/// Implements both directions from one list. The compiler reports a field that it lacks.
macro_rules! conversions {
    (base: $($base:ident),+; rest: $($rest:ident),+;) => {
        impl From<Configuration> for ServerConfig {
            fn from(config: Configuration) -> ServerConfig {
                ServerConfig {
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
                    $($rest: config.$rest),+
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
        canonicalizes_member_hosts, requests_fips_mode, requires_tls13, budgets;
}
