//! Reads the stores once, and builds the `rustls` configurations from them and the options.

use crate::keys::{Key, Keys};
use crate::options::{ClientAuth, Options, StoreFile};
use crate::revocation::Revocation;
use crate::trust::rules::{self, Role};
use crate::trust::{OfClients, OfServer, Trust};
use crate::{StoreError, TlsError, default_provider, store};
use rustls::NamedGroup;
use rustls::client::Resumption;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
use rustls::server::{NoClientAuth, NoServerSessionStorage};
use rustls::{ClientConfig, ServerConfig, SupportedCipherSuite, SupportedProtocolVersion};
use std::sync::Arc;

/// The ends of a connection that a context is loaded for.
#[derive(Clone, Copy)]
pub(super) enum Sides {
    Server,
    Client,
    Both,
}

impl Sides {
    fn accepts(self) -> bool {
        matches!(self, Sides::Server | Sides::Both)
    }

    fn dials(self) -> bool {
        matches!(self, Sides::Client | Sides::Both)
    }
}

/// What was built from one version of the files. It has at least one of the two configurations.
#[derive(Clone, Debug)]
pub(super) struct Loaded {
    pub server: Option<Arc<ServerConfig>>,
    /// See [`crate::key_exchange::prefers_cheaper_group`].
    pub server_without_p384: Option<Arc<ServerConfig>>,
    pub client: Option<Arc<ClientConfig>>,
    pub keys: Option<Arc<Keys>>,
    pub trust: Option<Arc<Trust>>,
    /// The same as `keys` and `trust`, unless [`SeparateStores`] names others.
    pub dialling_keys: Option<Arc<Keys>>,
    pub accepting_trust: Option<Arc<Trust>>,
}

/// Stores for one direction only, which ZooKeeper has from 3.10 on.
#[derive(Clone, Debug, Default)]
pub struct SeparateStores {
    /// `client.keyStore`: presented on dialled connections.
    pub dialling_keys: Option<StoreFile>,
    /// `server.trustStore`: verifies the peers of accepted connections.
    pub accepting_trust: Option<StoreFile>,
}

impl Loaded {
    pub(super) fn new(
        options: &Options,
        separate: &SeparateStores,
        revocation: Option<Arc<Revocation>>,
        sides: Sides,
        warnings: &mut Vec<String>,
    ) -> Result<Loaded, TlsError> {
        let provider = Arc::new(CryptoProvider {
            cipher_suites: suites(options, warnings)?,
            ..default_provider()
        });
        let versions = versions(options, warnings)?;

        let mut load_trust = |name, file: &Option<StoreFile>| {
            let Some(file) = file else { return Ok(None) };
            let trust = trust(options.key(name), file, provider.clone(), warnings)?;
            Ok::<_, TlsError>(Some(Arc::new(trust.with_revocation(revocation.clone()))))
        };
        let trust = load_trust("trustStore", &options.trust_store)?;
        let accepting_trust =
            load_trust("server.trustStore", &separate.accepting_trust)?.or_else(|| trust.clone());

        let lacks_trust = (sides.dials() && trust.is_none())
            || (options.client_auth == ClientAuth::Need && accepting_trust.is_none());
        if lacks_trust {
            return Err(missing(
                options,
                "trustStore.location",
                "the CA certificates to trust",
            ));
        }
        if accepting_trust.is_none() && options.client_auth == ClientAuth::Want {
            let key = options.key("trustStore.location");
            warnings.push(format!(
                "{key} is not set, so clients are not asked for certificates and get no x509 \
                 identity"
            ));
        }

        let mut load_keys =
            |name, file: &Option<StoreFile>| keys(options.key(name), file, &provider, warnings);
        let keys = load_keys("keyStore", &options.key_store)?;
        let dialling_keys =
            load_keys("client.keyStore", &separate.dialling_keys)?.or_else(|| keys.clone());

        let server = |provider| {
            let trust = accepting_trust.as_ref();
            let config = || server(options, provider, &versions, keys.clone(), trust);
            sides.accepts().then(|| config().map(Arc::new)).transpose()
        };

        let mut without_p384 = CryptoProvider::clone(&provider);
        without_p384
            .kx_groups
            .retain(|group| group.name() != NamedGroup::secp384r1);
        let without_p384 = Arc::new(without_p384);

        let client = trust.clone().filter(|_| sides.dials()).map(|trust| {
            let verifier = OfServer {
                trust,
                named: options.server_names,
                address: None,
            };
            client(
                options,
                &provider,
                &versions,
                dialling_keys.clone(),
                Arc::new(verifier),
            )
        });

        Ok(Loaded {
            server: server(&provider)?,
            server_without_p384: server(&without_p384)?,
            client: client.transpose()?.map(Arc::new),
            keys,
            trust,
            dialling_keys,
            accepting_trust,
        })
    }

    /// The key that this side presents in `role`, unless the peer asks for another.
    pub(super) fn key(&self, role: Role) -> Option<&Key> {
        let keys = match role {
            Role::Server => &self.keys,
            Role::Client => &self.dialling_keys,
        };
        Some(keys.as_ref()?.default_for(role))
    }

    pub(super) fn sides(&self) -> Sides {
        match (&self.server, &self.client) {
            (Some(_), Some(_)) => Sides::Both,
            (Some(_), None) => Sides::Server,
            (None, _) => Sides::Client,
        }
    }
}

fn missing(options: &Options, key: &str, what: &str) -> TlsError {
    TlsError::Settings(format!(
        "{} is not set; set it to a file with {what}",
        options.key(key)
    ))
}

fn trust(
    key: String,
    file: &StoreFile,
    provider: Arc<CryptoProvider>,
    warnings: &mut Vec<String>,
) -> Result<Trust, TlsError> {
    let store_error = |error| TlsError::Store {
        key: key.clone(),
        error,
    };
    let certificates = store::trusted(file).map_err(store_error)?;

    for (index, der) in certificates.iter().enumerate() {
        if rules::parse(der).is_err() {
            let warning = format!(
                "ignoring certificate number {}, which is not valid X.509",
                index + 1
            );
            warnings.push(store_error(StoreError::content(&file.path, warning)).to_string());
        }
    }

    Trust::from_certificates(certificates, provider)
        .map_err(|error| store_error(StoreError::content(&file.path, error)))
}

pub(super) fn keys(
    key: String,
    file: &Option<StoreFile>,
    provider: &CryptoProvider,
    warnings: &mut Vec<String>,
) -> Result<Option<Arc<Keys>>, TlsError> {
    let Some(file) = file else {
        return Ok(None);
    };

    let store_error = |error| TlsError::Store {
        key: key.clone(),
        error,
    };

    let identities = store::identities(file).map_err(store_error)?;
    let warn = |warning| {
        warnings.push(store_error(StoreError::content(&file.path, warning)).to_string());
    };
    let keys = Keys::new(identities, provider, warn)
        .map_err(|error| store_error(StoreError::content(&file.path, error)))?;
    Ok(Some(Arc::new(keys)))
}

/// The error for a combination of settings that `rustls` rejects.
fn unfit(options: &Options, error: &rustls::Error) -> TlsError {
    TlsError::Settings(format!(
        "{}: no configured cipher suite fits the enabled protocols: {error}",
        options.key("*")
    ))
}

fn server(
    options: &Options,
    provider: &Arc<CryptoProvider>,
    versions: &[&'static SupportedProtocolVersion],
    keys: Option<Arc<Keys>>,
    trust: Option<&Arc<Trust>>,
) -> Result<ServerConfig, TlsError> {
    let keys = keys.ok_or_else(|| {
        missing(
            options,
            "keyStore.location",
            "this server's key and certificate",
        )
    })?;

    let unfit = |error| unfit(options, &error);
    let builder = ServerConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(versions)
        .map_err(unfit)?;
    let builder = match trust {
        Some(trust) if options.client_auth != ClientAuth::None => {
            let needed = options.client_auth == ClientAuth::Need;
            builder.with_client_cert_verifier(Arc::new(OfClients {
                trust: trust.clone(),
                needed,
            }))
        }
        _ => builder.with_client_cert_verifier(Arc::new(NoClientAuth)),
    };

    let mut config = builder.with_cert_resolver(keys);
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

pub(super) fn client(
    options: &Options,
    provider: &Arc<CryptoProvider>,
    versions: &[&'static SupportedProtocolVersion],
    keys: Option<Arc<Keys>>,
    verifier: Arc<dyn ServerCertVerifier>,
) -> Result<ClientConfig, TlsError> {
    let unfit = |error| unfit(options, &error);
    let builder = ClientConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(versions)
        .map_err(unfit)?;
    let builder = builder
        .dangerous()
        .with_custom_certificate_verifier(verifier);

    let mut config = match keys {
        Some(keys) => builder.with_client_cert_resolver(keys),
        None => builder.with_no_client_auth(),
    };
    config.resumption = Resumption::disabled();
    Ok(config)
}

pub(super) fn versions(
    options: &Options,
    warnings: &mut Vec<String>,
) -> Result<Vec<&'static SupportedProtocolVersion>, TlsError> {
    let mut versions: Vec<&'static SupportedProtocolVersion> = Vec::new();
    for name in &options.protocols {
        match name.trim() {
            "TLSv1.3" => versions.push(&rustls::version::TLS13),
            "TLSv1.2" => versions.push(&rustls::version::TLS12),
            "TLS" => versions.extend([&rustls::version::TLS13, &rustls::version::TLS12]),
            other => warnings.push(format!(
                "{}: ignoring {other}; only TLSv1.3 and TLSv1.2 are supported",
                options.key("enabledProtocols")
            )),
        }
    }

    if versions.is_empty() {
        let key = options.key("enabledProtocols");
        return Err(TlsError::Settings(format!(
            "{key}: none of these versions is supported; use TLSv1.3 or TLSv1.2. If that key is \
             not set, {} must name one version",
            options.key("protocol")
        )));
    }
    Ok(versions)
}

/// The configured suites that are supported, in the configured order.
pub(super) fn suites(
    options: &Options,
    warnings: &mut Vec<String>,
) -> Result<Vec<SupportedCipherSuite>, TlsError> {
    let all = default_provider().cipher_suites;
    if options.cipher_suites.is_empty() {
        return Ok(all);
    }

    let mut found = Vec::new();
    let mut unknown = Vec::new();
    for name in options.cipher_suites.iter().map(|name| name.trim()) {
        match all.iter().find(|suite| iana_name(suite) == name) {
            Some(suite) => found.push(*suite),
            None => unknown.push(name),
        }
    }

    let key = options.key("ciphersuites");
    let names = all.iter().map(iana_name).collect::<Vec<_>>().join(", ");
    if found.is_empty() {
        return Err(TlsError::Settings(format!(
            "{key}: none of these cipher suites is supported (CBC, DHE and static RSA suites \
             never are); choose from {names}"
        )));
    }
    if !unknown.is_empty() {
        warnings.push(format!(
            "{key}: ignoring the unsupported {}; choose from {names}",
            unknown.join(", ")
        ));
    }

    Ok(found)
}

/// `rustls` has different names for the TLS 1.3 suites.
fn iana_name(suite: &SupportedCipherSuite) -> String {
    format!("{:?}", suite.suite()).replace("TLS13_", "TLS_")
}
