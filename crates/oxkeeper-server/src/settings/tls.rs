//! Builds the TLS contexts of the client ports and the AdminServer.
//!
//! An unsupported setting is an error if ignoring it would weaken security, and otherwise a
//! warning.

use oxkeeper_config::Configuration;
use oxkeeper_machine::sync::Arc;
use oxkeeper_peer::internal::{store_file, with_revocation};
use oxkeeper_peer::tls::{check, options};
pub(super) use oxkeeper_peer::tls::{finish, refused};
use oxkeeper_tls::internal::SeparateStores;
use oxkeeper_tls::{Context, Options, Reload};
use std::io;

const X509_PROVIDER: &str = "X509AuthenticationProvider";

/// For the client ports; `None` if none of them accepts TLS.
pub(crate) fn of_clients(config: &Configuration) -> io::Result<Option<Arc<Context>>> {
    let client = &config.client;
    let security = &config.security;
    if client.secure_client_address.is_none() && !client.port_unification {
        return Ok(None);
    }

    let of = &security.client_tls;
    let setting = if client.port_unification {
        "client.portUnification=true"
    } else {
        "secureClientPort"
    };
    check(setting, "ssl.", of)?;
    check_scheme(setting, config)?;

    let mut options = options("ssl.", of);
    if !of.enabled_protocols.is_empty() {
        options.protocols.clone_from(&of.enabled_protocols);
    } else if config.requires_tls13 {
        // ZooKeeper 3.9.6 ignores the key here, which would admit a version that the operator has
        // excluded.
        options.protocols = vec![of.protocol.clone()];
    }

    options.client_names = of.hostname_verification && of.client_hostname_verification;
    if options.client_names && of.allow_reverse_dns_lookup {
        tracing::warn!(
            "ssl.allowReverseDnsLookup=true is ignored: a client's certificate must contain its \
             IP address"
        );
    }

    let reload = if client.reload_certificates {
        Reload::WhenChanged
    } else {
        Reload::Never
    };
    // No fallback to `javax.net.ssl.trustStore` here: ZooKeeper authenticates no client by it, and
    // it may hold public CAs.
    let separate = SeparateStores {
        accepting_trust: store_file(&config.accepted_clients_trust_store),
        dialling_keys: None,
    };
    let loaded = Context::with_separate_stores(options, separate, reload, false);
    let context = with_revocation(config, of, loaded);
    finish(
        setting,
        context.map(|context| context.with_one_frame_per_record().with_localhost_clients()),
    )
    .map(Some)
}

/// For the AdminServer, which uses the quorum's stores as in ZooKeeper. `None` without HTTPS.
pub(crate) fn of_admin(config: &Configuration) -> io::Result<Option<Arc<Context>>> {
    let admin = &config.admin;
    let tls = &config.security.quorum_tls;
    let setting = match (
        admin.force_https,
        admin.port_unification,
        admin.need_client_auth,
    ) {
        (true, ..) => "admin.forceHttps=true",
        (_, true, _) => "admin.portUnification=true",
        (.., true) => {
            return Err(refused(
                "admin.needClientAuth=true requires HTTPS; set admin.forceHttps=true".into(),
            ));
        }
        _ => return Ok(None),
    };

    if admin.need_client_auth && !admin.force_https {
        tracing::warn!(
            "admin.needClientAuth does not apply to plain HTTP requests; set admin.forceHttps=true"
        );
    }
    check(setting, "ssl.quorum.", tls)?;

    let client_auth = if admin.need_client_auth {
        oxkeeper_tls::ClientAuth::Need
    } else {
        oxkeeper_tls::ClientAuth::None
    };
    let mut options = Options {
        client_auth,
        ..options("ssl.quorum.", tls)
    };
    if !tls.enabled_protocols.is_empty() {
        options.protocols.clone_from(&tls.enabled_protocols);
    }

    finish(
        setting,
        with_revocation(
            config,
            tls,
            Context::for_server(options, Reload::WhenChanged),
        ),
    )
    .map(Some)
}

/// The client trust store alone, for `x509` logins over HTTPS when no client port has loaded it.
/// ZooKeeper's provider does the same.
pub(crate) fn of_admin_clients(config: &Configuration) -> io::Result<Option<Arc<Context>>> {
    let client = &config.client;
    let security = &config.security;
    let tls = &config.security.client_tls;
    let has_tls_port = client.secure_client_address.is_some() || client.port_unification;
    let has_logins =
        config.admin.enabled && config.admin.need_client_auth && security.knows_scheme("x509");
    let trust_store =
        store_file(&config.accepted_clients_trust_store).or_else(|| store_file(&tls.trust_store));
    if has_tls_port || !has_logins || trust_store.is_none() {
        return Ok(None);
    }

    let setting = "admin.needClientAuth=true";
    check(setting, "ssl.", tls)?;
    let client_names = tls.hostname_verification && tls.client_hostname_verification;
    let options = Options {
        key_store: None,
        trust_store,
        client_names,
        ..options("ssl.", tls)
    };

    let context = with_revocation(
        config,
        tls,
        Context::for_client(options, Reload::WhenChanged),
    );
    finish(setting, context.map(Context::with_localhost_clients)).map(Some)
}

/// A client's identity is always its certificate's subject, so only the built-in provider is
/// accepted.
fn check_scheme(setting: &str, config: &Configuration) -> io::Result<()> {
    let scheme = &config.security.tls_auth_scheme;
    let providers = &config.security.auth_providers;
    match providers.get(scheme) {
        Some(class) if class.rsplit('.').next() != Some(X509_PROVIDER) => Err(refused(format!(
            "{setting}: ssl.authProvider={scheme}: its class {class} cannot be loaded; only \
             {X509_PROVIDER} is built in, as x509"
        ))),
        _ => Ok(()),
    }
}
