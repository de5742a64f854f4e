//! Turns on the features that the released settings structs have no field for.

use crate::client::port::ClientPort;
use crate::observability::path_stats::PathStats;
use crate::peer::shared::PeerShared;
use crate::util::lock::lock;
use oxkeeper_config::Configuration;
use oxkeeper_machine::sync::Arc;
use oxkeeper_replica::ReplicaSettings;
use oxkeeper_replica::auth::SessionPasswords;
use std::io;

#[derive(Clone, Debug, Default)]
pub(crate) struct OptionalFeatures {
    keep_connections: bool,
    keeper_extensions: bool,
    proportional_snapshots: bool,
    local_sessions: bool,
    session_upgrading: bool,
    local_session_weight: u32,
    pub session_passwords: SessionPasswords,
    path_stats: Option<oxkeeper_config::PathStats>,
    tracked_messages: Option<usize>,
}

impl OptionalFeatures {
    pub(crate) fn from_config(config: &Configuration) -> io::Result<OptionalFeatures> {
        Ok(OptionalFeatures {
            keep_connections: config.keep_connections,
            keeper_extensions: config.keeper_extensions,
            proportional_snapshots: config.proportional_snapshots,
            local_sessions: config.sessions.local_sessions && config.ensemble.is_some(),
            session_upgrading: config.sessions.local_session_upgrading,
            local_session_weight: config.client.throttle.local_session_weight,
            session_passwords: super::session_secret::passwords(config)?,
            path_stats: config.path_stats.clone(),
            tracked_messages: config.tracked_messages,
        })
    }

    pub(crate) fn configure_replica(&self, settings: &mut ReplicaSettings) {
        settings.keep_connections = self.keep_connections;
        settings.proportional_snapshots = self.proportional_snapshots;
        settings.session_passwords = self.session_passwords.clone();
        settings.local_sessions = self.local_sessions;
        settings.local_session_upgrading = self.session_upgrading;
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
}
