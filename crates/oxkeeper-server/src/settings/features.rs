//! Settings that only this crate reads. New settings go here, with a default that turns their feature off.

use super::optional::OptionalFeatures;
use super::topology::Topology;
use crate::client::sasl::ClientSasl;
use crate::peer::auth::PeerAuth;
use oxkeeper_config::{MetricsProvider, ServerConfig};
use std::io;

#[derive(Clone, Debug, Default)]
pub(crate) struct Features {
    pub optional: OptionalFeatures,
    pub topology: Topology,
    pub has_null_metrics: bool,
    pub incident_commands: bool,
    pub peer_auth: PeerAuth,
    pub client_sasl: Option<ClientSasl>,
}

impl Features {
    pub fn new(config: &ServerConfig) -> io::Result<Features> {
        Ok(Features {
            optional: OptionalFeatures::from_config(config)?,
            topology: Topology::from_config(config),
            has_null_metrics: config.metrics.provider == MetricsProvider::Null,
            incident_commands: config.incident_commands,
            peer_auth: PeerAuth::new(config)?,
            client_sasl: ClientSasl::from_config(config)?,
        })
    }
}
