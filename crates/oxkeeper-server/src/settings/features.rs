//! What a server needs beyond the released option structs, which cannot gain fields.

use crate::client::sasl::ClientSasl;
use crate::peer::auth::PeerAuth;
use crate::shared::memory::{FixedShares, MemoryLimit};
use oxkeeper_config::{Budgets, Configuration};
use oxkeeper_machine::sync::Arc;
use oxkeeper_replica::ReplicaSettings;
use oxkeeper_replica::auth::SessionPasswords;
use std::{fmt, io};

#[derive(Clone, Default)]
pub(crate) struct Features {
    /// A component reads its settings here when it starts. A program that builds only the released
    /// structs has none, which turns those features off.
    pub config: Option<Arc<Configuration>>,

    // Loaded from files
    pub client_sasl: Option<ClientSasl>,
    pub session_passwords: SessionPasswords,
    pub peer_auth: PeerAuth,
    pub memory: Option<MemoryLimit>,

    // Set by the host program
    pub fixed_shares: Option<FixedShares>,
    pub heap: Option<Heap>,
}

/// Omits the configuration, whose text and properties can hold passwords.
impl fmt::Debug for Features {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Features").finish_non_exhaustive()
    }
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
            config: Some(Arc::new(config.clone())),
            session_passwords: super::session_secret::passwords(config)?,
            peer_auth: PeerAuth::from_configuration(config)?,
            client_sasl: ClientSasl::from_configuration(config)?,
            memory: MemoryLimit::from_configuration(config),
            fixed_shares: None,
            heap: None,
        })
    }

    pub(crate) fn budgets(&self) -> Budgets {
        self.config
            .as_ref()
            .map(|config| config.budgets)
            .unwrap_or_default()
    }

    /// The pure crates cannot depend on the configuration's crate, so they get copies.
    pub(crate) fn configure_replica(&self, settings: &mut ReplicaSettings) {
        let Some(config) = &self.config else { return };
        settings.keep_connections = config.keep_connections;
        settings.proportional_snapshots = config.proportional_snapshots;
        settings.session_passwords = self.session_passwords.clone();
        settings.local_sessions = config.sessions.local_sessions && config.ensemble.is_some();
        settings.local_session_upgrading = config.sessions.local_session_upgrading;
        settings.session_ephemerals_max = config.budgets.session_ephemerals_max;
        settings.outstanding_limit = config.limits.requests_outstanding_max as usize;

        let Some(zab) = &mut settings.zab else { return };
        zab.oracle = config.oracle_path.is_some();
        zab.history_bytes_max = self.memory.map(|limit| limit.history());
        zab.observer_master_bytes = self.observer_master_bytes(self.memory);
    }

    pub(crate) fn observer_master_bytes(&self, limit: Option<MemoryLimit>) -> Option<usize> {
        let ensemble = self.config.as_ref()?.ensemble.as_ref()?;
        let room = limit.map_or(usize::MAX, |limit| limit.backlog());
        let bytes = room.min(ensemble.observer_master_limit_bytes as usize);
        ensemble.observer_master_port.map(|_| bytes)
    }
}
