//! Authentication and TLS settings. The code that uses the stores and password files reads them.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use super::checked;
use crate::reader::{Reader, invalid_value};
use crate::report::ConfigError;

/// Text that `Debug` masks, so that it never appears in logs.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Secret(String);

impl Secret {
    /// The text itself.
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

/// Authentication and authorisation settings.
#[derive(Clone, Debug)]
pub struct Security {
    /// `authProvider.<name>`: class names by name; `x509` is added where TLS clients are served.
    pub auth_providers: BTreeMap<String, String>,
    pub digest_enabled: bool,
    /// As written, `SHA1` by default.
    pub digest_algorithm: String,
    pub super_digest: Option<Secret>,
    /// HTTP commands: trust the X-Forwarded-For header.
    pub use_x_forwarded_for: bool,
    pub x509_super_user: Option<String>,
    /// `superUser` and `superUser.*`.
    pub sasl_super_users: Vec<String>,
    pub sasl_super_password: Option<Secret>,
    pub let_any_sasl_user_do_x: Option<String>,
    pub session_requires_sasl: bool,
    /// Schemes of which clients must use one; `None`: not enforced.
    pub enforced_schemes: Option<Vec<String>>,
    /// Section of the JAAS file for clients.
    pub sasl_server_section: String,
    pub jaas_file: Option<PathBuf>,
    pub allow_sasl_failed_clients: bool,
    /// `ensembleAuthName`; empty: any.
    pub ensemble_names: Vec<String>,
    /// Scheme of TLS clients.
    pub tls_auth_scheme: String,
    pub fips_mode: bool,
    /// `ssl.*`.
    pub client_tls: Tls,
    /// `ssl.quorum.*`.
    pub quorum_tls: Tls,
}

/// One set of TLS settings.
#[derive(Clone, Debug)]
pub struct Tls {
    pub key_store: Store,
    pub trust_store: Store,
    pub protocol: String,
    /// TLS versions accepted; empty: by `protocol`.
    pub enabled_protocols: Vec<String>,
    /// Empty: the library's choice.
    pub cipher_suites: Vec<String>,
    pub client_auth: ClientAuth,
    pub hostname_verification: bool,
    pub client_hostname_verification: bool,
    pub allow_reverse_dns_lookup: bool,
    pub crl: bool,
    pub ocsp: bool,
    /// `context.supplier.class`
    pub context_supplier: Option<String>,
    /// The time allowed to detect whether a connection uses TLS.
    pub detection_timeout_ms: u64,
}

/// A file with keys or certificates.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Store {
    pub location: Option<PathBuf>,
    pub password: Option<Secret>,
    /// A file with the password; it wins over `password`.
    pub password_path: Option<PathBuf>,
    /// JKS, PEM, PKCS12 or BCFKS; `None`: by the file's extension.
    pub kind: Option<&'static str>,
}

/// Whether the peer must present a certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClientAuth {
    None,
    Want,
    Need,
}

const X509_PROVIDER: &str = "org.apache.zookeeper.server.auth.X509AuthenticationProvider";

impl Security {
    /// Whether this authentication scheme is enabled (ZooKeeper's `ProviderRegistry`), by its own
    /// switch or by a class in `authProvider.*`. Third-party classes cannot be loaded, so their
    /// schemes do not exist.
    pub fn knows_scheme(&self, scheme: &str) -> bool {
        let has = |class: &str| {
            self.auth_providers
                .values()
                .any(|name| name.contains(class))
        };

        match scheme {
            "ip" => true,
            "digest" => self.digest_enabled,
            "x509" => has("X509AuthenticationProvider"),
            "sasl" => has("SASLAuthenticationProvider"),
            "ensemble" => !self.ensemble_names.is_empty() || has("EnsembleAuthenticationProvider"),
            _ => false,
        }
    }

    /// A scheme without a provider cannot be enforced (ZooKeeper's `AuthenticationHelper`).
    fn check_enforced_schemes(&self, r: &Reader) -> Result<(), ConfigError> {
        let enforced = self
            .enforced_schemes
            .iter()
            .flatten()
            .map(|scheme| ("enforce.auth.schemes", scheme.as_str()));
        let sasl = self
            .session_requires_sasl
            .then_some(("sessionRequireClientSASLAuth", "sasl"));
        let Some((key, scheme)) = sasl
            .into_iter()
            .chain(enforced)
            .find(|(_, scheme)| !self.knows_scheme(scheme))
        else {
            return Ok(());
        };

        let text = format!(
            "{key} requires the authentication scheme {scheme}, which is not available here; \
             authProvider.{scheme} names its class, or remove the scheme from {key}"
        );
        Err(ConfigError::Conflict {
            at: super::client::location(r, &[key]),
            text,
        })
    }

    pub(crate) fn read(r: &mut Reader, serves_tls: bool) -> Result<Security, ConfigError> {
        let tls_auth_scheme = r.text("ssl.authProvider");
        let mut auth_providers = family(r, "authProvider.*");
        if serves_tls {
            check_tls_scheme(r, &tls_auth_scheme, &mut auth_providers)?;
        }

        let mut sasl_super_users: Vec<String> = r.text_opt("superUser").into_iter().collect();
        sasl_super_users.extend(family(r, "superUser.*").into_values());

        let enforced = r.security_flag("enforce.auth.enabled")?;
        let schemes = r.list("enforce.auth.schemes");
        if enforced && schemes.is_empty() {
            let text = "enforce.auth.enabled is true but enforce.auth.schemes is empty; name the \
                        schemes, as in digest,sasl"
                .to_string();
            return Err(ConfigError::Conflict {
                at: super::client::location(r, &["enforce.auth.enabled"]),
                text,
            });
        }

        let security = Security {
            auth_providers,
            digest_enabled: r.flag("DigestAuthenticationProvider.enabled")?,
            digest_algorithm: r.text("DigestAuthenticationProvider.digestAlg"),
            super_digest: secret(r, "DigestAuthenticationProvider.superDigest"),
            use_x_forwarded_for: r.flag("IPAuthenticationProvider.usexforwardedfor")?,
            x509_super_user: r.text_opt("X509AuthenticationProvider.superUser"),
            sasl_super_users,
            sasl_super_password: secret(r, "SASLAuthenticationProvider.superPassword"),
            let_any_sasl_user_do_x: r.text_opt("letAnySaslUserDoX"),
            session_requires_sasl: r.security_flag("sessionRequireClientSASLAuth")?,
            enforced_schemes: enforced.then_some(schemes),
            sasl_server_section: r.text("sasl.serverconfig"),
            jaas_file: r.path("java.security.auth.login.config"),
            allow_sasl_failed_clients: r.flag("allowSaslFailedClients")?,
            ensemble_names: r.list("ensembleAuthName"),
            tls_auth_scheme,
            fips_mode: r.flag("fips-mode")?,
            client_tls: Tls::read(r, "ssl.")?,
            quorum_tls: Tls::read(r, "ssl.quorum.")?,
        };

        security.check_enforced_schemes(r)?;
        if security.digest_enabled {
            check_digest_algorithm(r)?;
        }

        Ok(security)
    }
}

/// Stores the Kerberos settings under their property names, which is how `oxkeeper-sasl` takes
/// them.
pub(crate) fn read_kerberos(r: &mut Reader, properties: &mut BTreeMap<String, String>) {
    for key in [
        "kerberos.removeHostFromPrincipal",
        "kerberos.removeRealmFromPrincipal",
        "requireKerberosConfig",
    ] {
        // ZooKeeper compares these case-sensitively, and reading `True` as true would change the
        // IDs in ACLs.
        let row = r.row(key);
        match r.sources.find(row) {
            Some(found) if found.value == "true" => {
                properties.insert(format!("zookeeper.{key}"), found.value);
            }
            Some(found) if !found.value.eq_ignore_ascii_case("false") => {
                r.warn(
                    &found,
                    format!(
                        "{}={} counts as false, as in ZooKeeper; write true or false",
                        found.key, found.value
                    ),
                );
            }
            _ => {}
        }
    }

    if let Some(rules) = r.text_opt("security.auth_to_local") {
        properties.insert("zookeeper.security.auth_to_local".into(), rules);
    }
    if let Some(path) = r.path("java.security.krb5.conf") {
        properties.insert("java.security.krb5.conf".into(), path.display().to_string());
    }
}

/// As in ZooKeeper's `QuorumPeerConfig.configureSSLAuth`, x509 is registered automatically, and any
/// other scheme needs its class.
fn check_tls_scheme(
    r: &Reader,
    scheme: &str,
    providers: &mut BTreeMap<String, String>,
) -> Result<(), ConfigError> {
    if scheme == "x509" {
        providers
            .entry("x509".to_string())
            .or_insert_with(|| X509_PROVIDER.to_string());
    }
    if providers.contains_key(scheme) {
        return Ok(());
    }

    let text = format!(
        "ssl.authProvider is {scheme}, but authProvider.{scheme} is not set; set it, or leave \
         both unset for x509"
    );
    Err(ConfigError::Conflict {
        at: super::client::location(r, &["ssl.authProvider", "secureClientPort"]),
        text,
    })
}

/// Falling back to another algorithm would lock clients out of their nodes, and weaken new ACLs.
fn check_digest_algorithm(r: &mut Reader) -> Result<(), ConfigError> {
    let row = r.row("DigestAuthenticationProvider.digestAlg");
    let Some(found) = r.sources.find(row) else {
        return Ok(());
    };

    match found.value.to_ascii_uppercase().replace('-', "").as_str() {
        "SHA" | "SHA1" | "SHA256" | "SHA512" | "SHA3256" | "MD5" => Ok(()),
        _ => Err(invalid_value(
            row,
            &found,
            "one of SHA1, SHA-256, SHA-512, SHA3-256, MD5".to_owned(),
        )),
    }
}

fn family(r: &mut Reader, name: &str) -> BTreeMap<String, String> {
    let row = r.row(name);
    r.sources
        .family(row)
        .into_iter()
        .map(|(end, found)| (end, found.value))
        .collect()
}

fn secret(r: &mut Reader, name: &str) -> Option<Secret> {
    r.text_opt(name).map(Secret)
}

impl Tls {
    fn read(r: &mut Reader, prefix: &str) -> Result<Tls, ConfigError> {
        let name = |end: &str| format!("{prefix}{end}");
        Ok(Tls {
            key_store: Store::read(r, &name("keyStore."))?,
            trust_store: Store::read(r, &name("trustStore."))?,
            protocol: r.text(&name("protocol")),
            enabled_protocols: r.list(&name("enabledProtocols")),
            cipher_suites: r.list(&name("ciphersuites")),
            client_auth: match r.choice(&name("clientAuth"))? {
                "none" => ClientAuth::None,
                "want" => ClientAuth::Want,
                _ => ClientAuth::Need,
            },
            hostname_verification: r.security_flag(&name("hostnameVerification"))?,
            client_hostname_verification: r.security_flag(&name("clientHostnameVerification"))?,
            allow_reverse_dns_lookup: r.flag(&name("allowReverseDnsLookup"))?,
            crl: r.security_flag(&name("crl"))?,
            ocsp: r.security_flag(&name("ocsp"))?,
            context_supplier: r.text_opt(&name("context.supplier.class")),
            detection_timeout_ms: checked(r.int(&name("handshakeDetectionTimeoutMillis"))?),
        })
    }
}

impl Store {
    pub(crate) fn read(r: &mut Reader, prefix: &str) -> Result<Store, ConfigError> {
        Ok(Store {
            location: r.path(&format!("{prefix}location")),
            password: secret(r, &format!("{prefix}password")),
            password_path: r.path(&format!("{prefix}passwordPath")),
            kind: Some(r.choice(&format!("{prefix}type"))?).filter(|kind| !kind.is_empty()),
        })
    }
}
