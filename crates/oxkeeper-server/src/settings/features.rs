//! Settings that only this crate reads. New settings go here, with a default that turns their
//! feature off.

use super::optional::OptionalFeatures;
use super::topology::Topology;
use crate::client::sasl::ClientSasl;
use crate::peer::auth::PeerAuth;
use crate::shared::memory::{FixedShares, MemoryLimit};
use oxkeeper_config::{Budgets, Configuration, MetricsProvider};
use oxkeeper_replica::ReplicaSettings;
use std::io;

#[derive(Clone, Debug, Default)]
pub(crate) struct Features {
    pub optional: OptionalFeatures,
    pub topology: Topology,
    pub has_null_metrics: bool,
    pub incident_commands: bool,
    pub peer_auth: PeerAuth,
    pub client_sasl: Option<ClientSasl>,
    pub budgets: Budgets,
    pub memory: Option<MemoryLimit>,
    pub fixed_shares: Option<FixedShares>,
    pub heap: Option<Heap>,
}

/// See [`super::ServerSettings::with_own_heap`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Heap {
    pub purge: fn(),
    pub on_resize: fn(u64),
}

impl Features {
    pub(crate) fn new(config: &Configuration) -> io::Result<Features> {
        Ok(Features {
            optional: OptionalFeatures::from_config(config)?,
            topology: Topology::from_config(config),
            has_null_metrics: config.metrics.provider == MetricsProvider::Null,
            incident_commands: config.incident_commands,
            peer_auth: PeerAuth::from_configuration(config)?,
            client_sasl: ClientSasl::from_configuration(config)?,
            budgets: config.budgets,
            memory: MemoryLimit::from_configuration(config),
            fixed_shares: None,
            heap: None,
        })
    }

    pub(crate) fn configure_replica(&self, settings: &mut ReplicaSettings) {
        self.topology.configure_replica(settings);
        self.optional.configure_replica(settings);
        settings.session_ephemerals_max = self.budgets.session_ephemerals_max;
        if let Some(limit) = self.memory
            && let Some(zab) = &mut settings.zab
        {
            zab.history_bytes_max = Some(limit.history());
            zab.observer_master_bytes = self.observer_master_bytes(limit);
        }
    }

    pub(crate) fn observer_master_bytes(&self, limit: MemoryLimit) -> Option<usize> {
        self.topology
            .observer_master_bytes()
            .map(|bytes| bytes.min(limit.backlog()))
    }
}
