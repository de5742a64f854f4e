//! The first stage of reading a configuration: the settings that the first release had.

use std::collections::BTreeMap;
use std::path::PathBuf;

use oxkeeper_types::ServerId;
use oxkeeper_types::ensemble::Role;

use crate::file::ReadFile;
use crate::options::{self, Status};
use crate::reader::Reader;
use crate::report::{ConfigError, Warning};
use crate::settings::admin::{AdminServer, Audit, Metrics, ServerLog, StallDetector};
use crate::settings::client::{ClientEdge, Limits, Sessions};
use crate::settings::ensemble::EnsembleConfig;
use crate::settings::membership::Membership;
use crate::settings::security::{Security, read_kerberos};
use crate::settings::storage::{Storage, Tree, warn_if_relative};
use crate::sources::{Inputs, MainSource, Sources};

/// Released programs supply exactly these fields, so a new setting is read in
/// [`crate::Configuration::complete`] instead.
pub(crate) struct BasicSettings {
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

impl BasicSettings {
    /// The order of the reads decides the order of the warnings, and which error is reported.
    pub(crate) fn read(
        r: &mut Reader,
        inputs: &Inputs,
        read_file: &mut ReadFile,
    ) -> Result<BasicSettings, ConfigError> {
        let storage = Storage::read(r)?;
        let tree = Tree::read(r)?;
        let sessions = Sessions::read(r)?;
        let mut client = ClientEdge::read(r)?;
        let limits = Limits::read(r)?;

        let membership =
            Membership::read(r, &inputs.main, &storage.data_dir, &mut client, read_file)?;
        if let Some(path) = &membership.dynamic_config_file {
            warn_if_relative(r, "dynamicConfigFile", path);
        }
        let my_id = membership.my_id;
        let ensemble = EnsembleConfig::read(r, membership, &storage.data_dir, tree.extended_types)?;

        // The client addresses are final only now, because the membership may supply them.
        if client.client_address.is_none() && client.secure_client_address.is_none() {
            r.warn_all(
                "no client port is set: no client can connect; set clientPort or secureClientPort"
                    .to_string(),
            );
        }
        let serves_tls = client.secure_client_address.is_some() || client.port_unification;
        let security = Security::read(r, serves_tls)?;

        let (config_file, config_text) = match &inputs.main {
            MainSource::File { path, text } => (Some(PathBuf::from(path)), Some(text.clone())),
            _ => (None, None),
        };
        let reconfig_enabled = reconfig_enabled(r, ensemble.as_ref())?;
        let mut properties = unread_properties(&r.sources);
        read_kerberos(r, &mut properties);
        let standalone_enabled = r.flag("standaloneEnabled")?;
        let admin = AdminServer::read(r)?;

        Ok(BasicSettings {
            metrics: Metrics::read(r)?,
            audit: Audit::read(r)?,
            stall_detector: StallDetector::read(r)?,
            log: ServerLog::read(r)?,
            config_file,
            config_text,
            properties,
            warnings: Vec::new(),
            client,
            sessions,
            limits,
            tree,
            storage,
            my_id,
            ensemble,
            reconfig_enabled,
            standalone_enabled,
            security,
            admin,
        })
    }
}

fn reconfig_enabled(
    r: &mut Reader,
    ensemble: Option<&EnsembleConfig>,
) -> Result<bool, ConfigError> {
    let enabled = r.flag("reconfigEnabled")?;
    let observes_without_log =
        ensemble.is_some_and(|ensemble| ensemble.role == Role::Observer && !ensemble.sync_enabled);
    if enabled && observes_without_log {
        r.warn_all(
            "syncEnabled=false is ignored with reconfigEnabled=true: an observer that may become \
             a voter needs its log"
                .to_string(),
        );
    }

    Ok(enabled)
}

/// The system properties that ZooKeeper would have and that no setting reads.
fn unread_properties(sources: &Sources) -> BTreeMap<String, String> {
    let is_read = |status: Status| matches!(status, Status::Used | Status::NotYet);
    let mut unread = BTreeMap::new();
    for (name, (value, _)) in &sources.properties {
        if !options::find_property(name).is_some_and(|row| is_read(row.status)) {
            unread.insert(name.clone(), value.clone());
        }
    }
    for entry in &sources.entries {
        match options::find(&entry.key) {
            Some(row) if row.place != options::KeySource::Generic || is_read(row.status) => {}
            _ => {
                unread.insert(format!("zookeeper.{}", entry.key), entry.value.clone());
            }
        }
    }
    unread
}
