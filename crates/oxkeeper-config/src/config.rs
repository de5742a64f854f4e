//! The validated configuration: typed groups of settings, and warnings.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use oxkeeper_types::ServerId;

use crate::basic::BasicSettings;
use crate::file::ReadFile;
use crate::jvm::Variable;
use crate::lint;
use crate::reader::Reader;
use crate::report::{ConfigError, Warning};
use crate::settings::admin::{AdminServer, Audit, Metrics, ServerLog, StallDetector};
use crate::settings::budgets::Budgets;
use crate::settings::checked;
use crate::settings::client::{ClientEdge, Limits, Sessions};
use crate::settings::console::Console;
use crate::settings::diagnostics::{PathStats, tracked_messages};
use crate::settings::ensemble::{EnsembleConfig, oracle_path};
use crate::settings::platform::Platform;
use crate::settings::security::{Security, Store};
use crate::settings::session_secret::SessionSecret;
use crate::settings::storage::{Storage, Tree};
use crate::sources::{Inputs, MainSource, Sources};

/// A server's complete, validated configuration.
///
/// A new setting becomes a field here, under its topic, unless its group is `#[non_exhaustive]`.
/// Programs may construct the other groups, such as [`Storage`], so those cannot gain fields.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Configuration {
    // Sources
    /// The configuration file, if there is one; a reconfiguration rewrites it.
    pub config_file: Option<PathBuf>,
    /// Its text at startup.
    pub config_text: Option<String>,
    /// System properties that no setting reads, including those that unknown keys of the file
    /// become.
    pub properties: BTreeMap<String, String>,
    /// In the order of the sources; for the log.
    pub warnings: Vec<Warning>,

    // The process
    pub platform: Platform,

    // Clients
    pub client: ClientEdge,
    pub sessions: Sessions,
    /// `keeperExtensions`
    pub keeper_extensions: bool,

    // Resource limits
    pub limits: Limits,
    pub budgets: Budgets,

    // Data
    pub tree: Tree,
    pub storage: Storage,
    /// Neither `snapCount` nor `snapSizeLimitInKb` is set.
    pub proportional_snapshots: bool,

    // Ensemble
    /// `myid`, if the file exists. A standalone server may have none.
    pub my_id: Option<ServerId>,
    /// `None` for a standalone server.
    pub ensemble: Option<EnsembleConfig>,
    /// The membership may change at run time.
    pub reconfig_enabled: bool,
    /// A membership of one voter means a standalone server.
    pub standalone_enabled: bool,
    /// `oraclePath`, in an ensemble.
    pub oracle_path: Option<PathBuf>,
    /// `keepConnectionsOnLeaderLoss`
    pub keep_connections: bool,

    // Authentication and TLS
    pub security: Security,
    pub session_secret: Option<SessionSecret>,
    /// `kerberos.canonicalizeHostNames`
    pub canonicalizes_member_hosts: bool,
    /// `fips-mode` is set to true, rather than true by default.
    pub requests_fips_mode: bool,
    /// `ssl.protocol` is set to TLSv1.3, rather than TLSv1.3 by default.
    pub requires_tls13: bool,
    /// `ssl.quorum.clientHostnameVerification` is set to true, rather than true by default.
    pub verifies_peer_addresses: bool,
    /// `ssl.server.trustStore.*`. With a location, it replaces `ssl.trustStore.*`.
    pub accepted_clients_trust_store: Store,
    /// `ssl.quorum.server.trustStore.*`. With a location, it verifies the peers that connect.
    pub accepted_peers_trust_store: Store,
    /// `ssl.quorum.client.keyStore.*`. With a location, this server connects to its peers with it.
    pub dialling_key_store: Store,
    /// `ssl.crl.location`
    pub client_crl_file: Option<PathBuf>,
    /// `ssl.quorum.crl.location`
    pub quorum_crl_file: Option<PathBuf>,

    // Administration
    pub admin: AdminServer,
    /// `None` if the web console or the AdminServer is off.
    pub console: Option<Console>,
    /// `admin.shed.enabled`
    pub shed_enabled: bool,
    /// `admin.moveLeader.enabled`
    pub move_leader_enabled: bool,
    /// `incidentCommands`
    pub incident_commands: bool,

    // Monitoring and logging
    pub metrics: Metrics,
    pub log: ServerLog,
    pub audit: Audit,
    pub stall_detector: StallDetector,
    /// `slowRequestThresholdMs`; zero turns the slow-request log off.
    pub slow_request_threshold: Duration,
    /// `None` unless `pathStats.enabled` is true.
    pub path_stats: Option<PathStats>,
    /// Packets to remember per quorum connection and direction; `None` unless
    /// `messageTracker.Enabled` is true.
    pub tracked_messages: Option<usize>,
}

impl Configuration {
    /// Reads and validates all settings. `variable` looks up the environment variables that a JVM
    /// reads by itself, such as `JAVA_TOOL_OPTIONS`. `read_file` reads the dynamic configuration
    /// and `myid`; see [`crate::read_text`].
    pub fn load(
        inputs: &Inputs,
        variable: &Variable,
        read_file: &mut ReadFile,
    ) -> Result<Configuration, ConfigError> {
        Configuration::load_with_reader(inputs, variable, read_file).map(|(config, _)| config)
    }

    pub(crate) fn load_with_reader(
        inputs: &Inputs,
        variable: &Variable,
        read_file: &mut ReadFile,
    ) -> Result<(Configuration, Reader), ConfigError> {
        let mut reader = Reader::new(Sources::new(inputs, variable, read_file)?);
        reader.warn_of_keys();
        if let MainSource::File { path, text } = &inputs.main {
            reader.warnings.extend(lint::file(path, text));
        }
        reader
            .warnings
            .extend(lint::jvm_options(&reader.sources.jvm_options));

        let mut config = BasicSettings::read(&mut reader, inputs, read_file)
            .and_then(|basic| Configuration::complete(&mut reader, basic))
            .map_err(|error| lint::with_spelling_hint(error, &reader.sources))?;
        config.warnings = std::mem::take(&mut reader.warnings);
        Ok((config, reader))
    }

    /// Reads every setting that `basic` has no field for.
    pub(crate) fn complete(
        r: &mut Reader,
        basic: BasicSettings,
    ) -> Result<Configuration, ConfigError> {
        Ok(Configuration {
            platform: Platform::read(r)?,
            console: Console::read(r)?.filter(|_| basic.admin.enabled),
            shed_enabled: r.flag("admin.shed.enabled")?,
            move_leader_enabled: r.flag("admin.moveLeader.enabled")?,
            path_stats: PathStats::read(r)?,
            tracked_messages: tracked_messages(r)?,
            slow_request_threshold: Duration::from_millis(checked(
                r.int("slowRequestThresholdMs")?,
            )),
            oracle_path: oracle_path(r, basic.ensemble.as_ref())?,
            keep_connections: r.flag("keepConnectionsOnLeaderLoss")?,
            incident_commands: r.flag("incidentCommands")?,
            keeper_extensions: r.flag("keeperExtensions")?,
            proportional_snapshots: !r.is_set("snapCount") && !r.is_set("snapSizeLimitInKb"),
            session_secret: SessionSecret::read(r)?,
            client_crl_file: r.path("ssl.crl.location"),
            quorum_crl_file: r.path("ssl.quorum.crl.location"),
            canonicalizes_member_hosts: r.flag("kerberos.canonicalizeHostNames")?,
            requests_fips_mode: r.is_set("fips-mode") && basic.security.fips_mode,
            requires_tls13: r.is_set("ssl.protocol")
                && basic.security.client_tls.protocol == "TLSv1.3",
            verifies_peer_addresses: r.is_set("ssl.quorum.clientHostnameVerification")
                && basic.security.quorum_tls.client_hostname_verification,
            accepted_clients_trust_store: Store::read(r, "ssl.server.trustStore.")?,
            accepted_peers_trust_store: Store::read(r, "ssl.quorum.server.trustStore.")?,
            dialling_key_store: Store::read(r, "ssl.quorum.client.keyStore.")?,
            budgets: Budgets::read(r)?,

            config_file: basic.config_file,
            config_text: basic.config_text,
            my_id: basic.my_id,
            client: basic.client,
            sessions: basic.sessions,
            limits: basic.limits,
            storage: basic.storage,
            tree: basic.tree,
            security: basic.security,
            ensemble: basic.ensemble,
            reconfig_enabled: basic.reconfig_enabled,
            standalone_enabled: basic.standalone_enabled,
            admin: basic.admin,
            metrics: basic.metrics,
            audit: basic.audit,
            stall_detector: basic.stall_detector,
            log: basic.log,
            warnings: basic.warnings,
            properties: basic.properties,
        })
    }
}

/// What to print after an error, with exit code 2 (ZooKeeper's `QuorumPeerMain`).
pub fn usage(program: &str) -> String {
    format!("Usage: {program} configfile | port datadir [ticktime] [maxcnxns]")
}
