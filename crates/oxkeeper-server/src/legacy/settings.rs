//! The released settings types and constructors, which take a [`Config`] or a [`ServerConfig`].

use crate::client::sasl::ClientSasl;
use crate::http::HttpOptions;
use crate::observability::audit_log::AuditOptions;
use crate::observability::pause_monitor::PauseMonitor;
use crate::peer::PeerOptions;
use crate::settings::{EnsembleSettings, Features, ServerSettings};
use crate::shared::memory::MemoryLimit;
use crate::shared::options::{ClientPortOptions, FileOptions};
use oxkeeper_config::{Config, Configuration, ServerConfig};
use std::collections::BTreeMap;
use std::io;

#[doc(hidden)]
#[deprecated(note = "use ServerSettings")]
#[derive(Clone, Debug)]
pub struct Settings {
    pub replica: oxkeeper_replica::Options,
    pub edge: ClientPortOptions,
    pub files: FileOptions,
    pub stall_watch: Option<PauseMonitor>,
    pub ensemble: Option<EnsembleSettings>,
    pub audit: Option<AuditOptions>,
}

#[doc(hidden)]
#[deprecated(note = "use ServerSettings")]
#[derive(Clone, Debug, Default)]
pub struct Extensions(Features);

impl Settings {
    /// Refuses the security settings that the result cannot carry.
    pub fn from_config(config: &Config, seed: u64) -> io::Result<Settings> {
        let config = Configuration::from(&config.upgrade()?);
        let unsupported = |text| Err(io::Error::new(io::ErrorKind::Unsupported, text));
        if config
            .ensemble
            .as_ref()
            .is_some_and(|ensemble| ensemble.sasl.enabled)
        {
            return unsupported(
                "quorum.auth.enableSasl=true: this program must call Settings::with_extensions to \
                 support SASL",
            );
        }
        if config.session_secret.is_some() {
            return unsupported(
                "sessionSecretFile: this program must call Settings::with_extensions to support it",
            );
        }
        if config.security.jaas_file.is_some() {
            tracing::warn!(
                "no client can log in with SASL: this program must call Settings::with_extensions"
            );
        }
        Ok(split(ServerSettings::basic(&config, seed)?).0)
    }

    pub fn with_extensions(config: &Config, seed: u64) -> io::Result<(Settings, Extensions)> {
        ServerSettings::new(&config.upgrade()?, seed).map(split)
    }

    pub(crate) fn upgrade(self, Extensions(features): Extensions) -> ServerSettings {
        let Settings {
            replica,
            edge,
            files,
            stall_watch,
            ensemble,
            audit,
        } = self;
        ServerSettings {
            replica,
            client: edge,
            files,
            pause_monitor: stall_watch,
            ensemble,
            audit,
            features,
        }
    }
}

fn split(settings: ServerSettings) -> (Settings, Extensions) {
    let ServerSettings {
        replica,
        client,
        files,
        pause_monitor,
        ensemble,
        audit,
        features,
    } = settings;
    (
        Settings {
            replica,
            edge: client,
            files,
            stall_watch: pause_monitor,
            ensemble,
            audit,
        },
        Extensions(features),
    )
}

impl Extensions {
    pub fn from_config(config: &Config) -> io::Result<Extensions> {
        Features::new(&Configuration::from(&config.upgrade()?)).map(Extensions)
    }
}

impl HttpOptions {
    #[doc(hidden)]
    #[deprecated(note = "use HttpOptions::from_configuration")]
    pub fn new(
        config: &ServerConfig,
        jvm_properties: &BTreeMap<String, String>,
    ) -> io::Result<HttpOptions> {
        HttpOptions::from_configuration(&config.into(), jvm_properties)
    }

    #[doc(hidden)]
    #[deprecated(note = "use HttpOptions::from_configuration")]
    pub fn from_config(
        config: &Config,
        jvm_properties: &BTreeMap<String, String>,
    ) -> io::Result<HttpOptions> {
        HttpOptions::new(&config.upgrade()?, jvm_properties)
    }
}

impl ServerSettings {
    #[doc(hidden)]
    #[deprecated(note = "use ServerSettings::from_configuration")]
    pub fn new(config: &ServerConfig, seed: u64) -> io::Result<ServerSettings> {
        ServerSettings::from_configuration(&config.into(), seed)
    }
}

impl MemoryLimit {
    #[doc(hidden)]
    #[deprecated(note = "use MemoryLimit::from_configuration")]
    pub fn of(config: &ServerConfig) -> Option<MemoryLimit> {
        MemoryLimit::from_configuration(&config.into())
    }
}

impl PeerOptions {
    #[doc(hidden)]
    #[deprecated(note = "use PeerOptions::from_configuration")]
    pub fn from_config(config: &Config) -> Option<PeerOptions> {
        PeerOptions::from_configuration(&config.with_defaults())
    }
}

impl ClientSasl {
    #[doc(hidden)]
    #[deprecated(note = "use ClientSasl::from_configuration")]
    pub fn from_config(config: &Config) -> io::Result<Option<ClientSasl>> {
        ClientSasl::from_configuration(&config.with_defaults())
    }
}

#[doc(hidden)]
#[deprecated(note = "use FileOptions::from_configuration")]
pub fn files(config: &Config, seed: u64) -> FileOptions {
    FileOptions::from_configuration(&config.with_defaults(), seed)
}
