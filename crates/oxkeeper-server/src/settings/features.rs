//! Settings that only this crate reads. New settings go here, with a default that turns their
//! feature off.

use super::topology::Topology;
use crate::client::port::ClientPort;
use crate::client::sasl::ClientSasl;
use crate::observability::path_stats::PathStats;
use crate::peer::auth::PeerAuth;
use crate::peer::shared::PeerShared;
use crate::shared::memory::{FixedShares, MemoryLimit};
use crate::util::lock::lock;
use oxkeeper_config::{Budgets, Configuration, MetricsProvider};
use oxkeeper_machine::sync::Arc;
use oxkeeper_replica::ReplicaSettings;
use oxkeeper_replica::auth::SessionPasswords;
use oxkeeper_replica::internal::MultiReadLimits;
use std::io;

#[derive(Clone, Debug, Default)]
pub(crate) struct Features {
    // Clients
    pub client_sasl: Option<ClientSasl>,
    pub session_passwords: SessionPasswords,
    keeper_extensions: bool,
    local_sessions: bool,
    session_upgrading: bool,
    local_session_weight: u32,

    // Ensemble
    pub topology: Topology,
    pub peer_auth: PeerAuth,
    keep_connections: bool,

    // Memory and disk
    pub budgets: Budgets,
    pub memory: Option<MemoryLimit>,
    pub fixed_shares: Option<FixedShares>,
    pub heap: Option<Heap>,
    proportional_snapshots: bool,

    // Diagnostics
    pub has_null_metrics: bool,
    pub incident_commands: bool,
    path_stats: Option<oxkeeper_config::PathStats>,
    tracked_messages: Option<usize>,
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
            keep_connections: config.keep_connections,
            keeper_extensions: config.keeper_extensions,
            proportional_snapshots: config.proportional_snapshots,
            local_sessions: config.sessions.local_sessions && config.ensemble.is_some(),
            session_upgrading: config.sessions.local_session_upgrading,
            local_session_weight: config.client.throttle.local_session_weight,
            session_passwords: super::session_secret::passwords(config)?,
            path_stats: config.path_stats.clone(),
            tracked_messages: config.tracked_messages,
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
        settings.keep_connections = self.keep_connections;
        settings.proportional_snapshots = self.proportional_snapshots;
        settings.session_passwords = self.session_passwords.clone();
        settings.local_sessions = self.local_sessions;
        settings.local_session_upgrading = self.session_upgrading;
        settings.session_ephemerals_max = self.budgets.session_ephemerals_max;

        if let Some(limit) = self.memory
            && let Some(zab) = &mut settings.zab
        {
            zab.history_bytes_max = Some(limit.history());
            zab.observer_master_bytes = self.observer_master_bytes(limit);
        }
    }

    pub(crate) fn multi_read_limits(&self) -> MultiReadLimits {
        MultiReadLimits {
            ops_max: self.budgets.multi_read_ops_max,
            bytes_max: self.budgets.multi_read_bytes_max,
        }
    }

    /// Must run before the ports accept connections.
    pub(crate) fn configure_ports(
        &self,
        clients: &ClientPort,
        peers: Option<&Arc<PeerShared>>,
    ) -> io::Result<()> {
        if self.keeper_extensions {
            clients.keeper.enable();
        }
        if self.local_sessions {
            lock(&clients.throttle)
                .throttle
                .set_local_session_weight(self.local_session_weight);
        }
        if let Some(options) = self.path_stats.clone() {
            let stats = PathStats::start(options, &clients.core.supervisor)?;
            clients.path_stats.get_or_init(|| stats);
        }
        if let Some((peers, count)) = peers.zip(self.tracked_messages) {
            peers.tracked_messages.get_or_init(|| count);
        }
        Ok(())
    }

    pub(crate) fn observer_master_bytes(&self, limit: MemoryLimit) -> Option<usize> {
        self.topology
            .observer_master_bytes()
            .map(|bytes| bytes.min(limit.backlog()))
    }
}
