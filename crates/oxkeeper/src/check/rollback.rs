//! `check --rollback`: the settings, stores and logins that work here, but not with ZooKeeper.

use super::report::Section;
use oxkeeper_config::internal::{Obstacle, rollback_obstacles};
use oxkeeper_config::jvm::process_variable;
use oxkeeper_config::{Configuration, Inputs, MainSource};
use oxkeeper_sasl::{Jaas, Mechanism};
use oxkeeper_server::settings::ServerSettings;
use oxkeeper_tls::rustls::pki_types::PrivateKeyDer;
use oxkeeper_tls::{Context, StoreFile, StoreKind};
use std::net::ToSocketAddrs;

/// The algorithm identifier in a PKCS #8 key (RFC 8410).
const ED25519: &[u8] = &[0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70];

pub(crate) fn check_settings(
    config: &Configuration,
    path: &str,
    properties: &[String],
    out: &mut Section,
) {
    let inputs = Inputs {
        main: MainSource::File {
            path: path.to_owned(),
            text: config.config_text.clone().unwrap_or_default(),
        },
        properties: properties
            .iter()
            .map(|word| crate::server::property(word))
            .collect(),
        server_jvmflags: process_variable("SERVER_JVMFLAGS").unwrap_or_default(),
        jvmflags: process_variable("JVMFLAGS").unwrap_or_default(),
    };
    let obstacles = match rollback_obstacles(config, &inputs, &process_variable) {
        Ok(obstacles) => obstacles,
        Err(error) => return out.fail(error),
    };

    for obstacle in obstacles {
        match obstacle {
            Obstacle::Blocker(text) => out.fail(text),
            Obstacle::Caution(text) => out.warn(text),
        }
    }
    out.otherwise_ok("no setting that ZooKeeper 3.9.6 rejects or ignores");
}

pub(crate) fn check_tls(config: &Configuration, settings: &ServerSettings, out: &mut Section) {
    if let Some(context) = &settings.client.tls {
        check_stores(context, out);
    }
    if let Some(tls) = settings
        .ensemble
        .as_ref()
        .and_then(|ensemble| ensemble.peers.tls.as_ref())
    {
        check_stores(&tls.context, out);
        check_own_address(config, &tls.context, out);
    }

    out.otherwise_ok("no store that only Oxkeeper reads");
}

fn check_stores(context: &Context, out: &mut Section) {
    let options = &context.options;
    if let Some(store) = &options.key_store {
        let key = format!("{}keyStore", options.prefix);
        if check_format(&key, store, out) == Some(StoreKind::Pem) {
            check_pem_key(&key, store, out);
        }
    }
    if let Some(store) = &options.trust_store {
        check_format(&format!("{}trustStore", options.prefix), store, out);
    }
}

/// Returns the format of a store that is a single file.
fn check_format(key: &str, store: &StoreFile, out: &mut Section) -> Option<StoreKind> {
    if store.path.is_dir() {
        out.fail(format!(
            "{key}.location: ZooKeeper cannot read a directory; name a single PEM file"
        ));
        return None;
    }

    let kind = store.kind.or_else(|| StoreKind::of_file(&store.path));
    if kind == Some(StoreKind::Bcfks) {
        out.warn(format!(
            "{key}: check that the JVM has Bouncy Castle, which it needs for BCFKS"
        ));
    }
    kind
}

/// ZooKeeper's `PemReader` takes only PKCS #8, and decrypts it whenever a password is set.
fn check_pem_key(key: &str, store: &StoreFile, out: &mut Section) {
    let identity = match oxkeeper_tls::store::identity(store) {
        Ok(identity) => identity,
        Err(error) => return out.fail(format!("{key}: {error}")),
    };
    let is_ed25519 = identity
        .key
        .secret_der()
        .windows(ED25519.len())
        .any(|bytes| bytes == ED25519);
    let has_password = !store.password.is_empty() || store.password_path.is_some();
    let is_encrypted = oxkeeper_tls::store::identity(&StoreFile::pem(&store.path)).is_err();

    if !matches!(identity.key, PrivateKeyDer::Pkcs8(_)) {
        out.fail(format!(
            "{key}: ZooKeeper reads only PKCS #8 keys; convert it with `openssl pkcs8 -topk8 \
             -nocrypt`"
        ));
    } else if is_ed25519 {
        out.fail(format!(
            "{key}: ZooKeeper cannot read an Ed25519 key from PEM; use an RSA or EC key"
        ));
    } else if is_encrypted {
        out.warn(format!(
            "{key}: whether ZooKeeper can decrypt a PEM key depends on the cipher and the Java \
             release; prefer a PKCS12 store"
        ));
    } else if has_password {
        out.fail(format!(
            "{key}: ZooKeeper would try to decrypt this unencrypted key; remove the password"
        ));
    }
}

/// ZooKeeper verifies a connecting member by its IP address, where Oxkeeper accepts its name.
fn check_own_address(config: &Configuration, context: &Context, out: &mut Section) {
    let tls = &config.security.quorum_tls;
    let is_verified = tls.hostname_verification && tls.client_hostname_verification;
    let own = config
        .ensemble
        .as_ref()
        .and_then(|ensemble| ensemble.members.member(ensemble.my_id));
    let Some(own) = own.filter(|_| is_verified) else {
        return;
    };

    for address in &own.addresses {
        let host = address.host.as_str();
        let resolved: Vec<_> = (host, 0)
            .to_socket_addrs()
            .into_iter()
            .flatten()
            .map(|address| address.ip())
            .filter(|ip| !ip.is_unspecified())
            .collect();
        if resolved
            .iter()
            .any(|ip| context.check_own_name(&ip.to_string()).is_ok())
        {
            continue;
        }

        let advice = "add it, or set ssl.quorum.clientHostnameVerification=false on all servers";
        let may_use_reverse_dns = !config.security.fips_mode && tls.allow_reverse_dns_lookup;
        if resolved.is_empty() || may_use_reverse_dns {
            out.warn(format!(
                "ssl.quorum.keyStore: ZooKeeper members may need this server's IP address in its \
                 certificate; {advice}"
            ));
        } else {
            out.fail(format!(
                "ssl.quorum.keyStore: ZooKeeper members need the IP address of {host} in its \
                 certificate; {advice}"
            ));
        }
    }
}

pub(crate) fn check_sasl(config: &Configuration, out: &mut Section) {
    let Some(path) = &config.security.jaas_file else {
        return out.otherwise_ok("not configured");
    };
    let jaas = match Jaas::load(path, &config.properties) {
        Ok(jaas) => jaas,
        Err(error) => return out.fail(error),
    };

    if std::fs::read(jaas.source()).is_ok_and(|bytes| bytes.starts_with("\u{feff}".as_bytes())) {
        out.fail(format!(
            "{}: Java cannot read a byte order mark; save the file without one",
            jaas.source()
        ));
    }

    let quorum = config
        .ensemble
        .as_ref()
        .map(|ensemble| &ensemble.sasl)
        .filter(|sasl| sasl.enabled);
    let uses_digest = quorum
        .into_iter()
        .flat_map(|quorum| [&quorum.server_section, &quorum.learner_section])
        .chain([&config.security.sasl_server_section])
        .filter_map(|name| jaas.section(name))
        .any(|section| matches!(section.mechanism(), Mechanism::DigestMd5));
    if uses_digest && config.security.fips_mode {
        out.fail("ZooKeeper supports DIGEST-MD5 logins only with fips-mode=false; add that line");
    }

    out.otherwise_ok("no login that only Oxkeeper supports");
}
