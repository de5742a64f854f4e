//! TLS and name lookups for the scripts, from the user's flags or the server's own configuration.

use crate::environment::Environment;
use crate::error::TlsSetupError;
use crate::four_letter::Tls;
use crate::note;
use crate::zoo_cfg::ZooCfg;
use oxkeeper_config::internal::configure_tool_resolver;
use oxkeeper_config::{ConfigError, jvm};
use oxkeeper_tls::client::{self, PREFIX, PemFiles, SECURE};
use oxkeeper_tls::{Context, Options, Reload};
use std::collections::BTreeMap;
use std::sync::Arc;

/// From `CLIENT_JVMFLAGS` and the given files. `is_secure` requires TLS even if they do not.
/// Later name lookups follow the same flags.
pub fn of_user(files: &PemFiles, is_secure: bool) -> Result<Tls, TlsSetupError> {
    let flags = flags(&Environment::new(Vec::new()), jvm::CLIENT)?;
    configure_tool_resolver(&flags);

    let find = |key: &str| {
        if is_secure && key == SECURE {
            Some("true".into())
        } else {
            flags.get(key).cloned()
        }
    };

    Ok(client::context(&find, files, Reload::Never)?.map(Arc::new))
}

/// For `status`: from the client flags or, if they have no TLS settings, as [`of_server`].
pub(crate) fn of_script(environment: &Environment, config: &ZooCfg) -> Result<Tls, TlsSetupError> {
    let flags = flags(environment, jvm::CLIENT)?;
    if !flags.keys().any(|key| key.starts_with(PREFIX)) {
        return of_server(environment, config);
    }

    let find = |key: &str| {
        if key == SECURE {
            Some("true".into())
        } else {
            flags.get(key).cloned()
        }
    };

    Ok(client::context(&find, &PemFiles::default(), Reload::Never)?.map(Arc::new))
}

/// For a local probe without a certificate of its own. It presents the server's, whose CA the
/// server most likely trusts. It does not verify the server: it sends no secret, and would
/// otherwise restart a server that does not use its new certificate yet.
pub(crate) fn of_server(environment: &Environment, config: &ZooCfg) -> Result<Tls, TlsSetupError> {
    let flags = flags(environment, jvm::SERVER)?;
    let find = |key: &str| {
        let own = key
            .strip_prefix("zookeeper.")
            .and_then(|key| config.value(key));
        own.map(str::to_owned).or_else(|| flags.get(key).cloned())
    };
    let options = client::options(&client::without_crls(&find))?;

    let probe = Context::for_probe(options.clone()).or_else(|error| {
        // The server may still use the store that it loaded earlier, and a refusal also shows that
        // it is alive.
        note(&format!("{error}; probing without a client certificate"));
        Context::for_probe(Options {
            key_store: None,
            ..options
        })
    });

    Ok(Some(Arc::new(probe?)))
}

/// The contexts that a probe tries in turn: only that of `files` if there are any, and otherwise
/// `own` and then the key store in `CLIENT_JVMFLAGS`. The server is verified only against the CAs in
/// `files`.
pub fn probe_contexts(files: &PemFiles, own: Tls) -> Result<Vec<Tls>, TlsSetupError> {
    if files.issuers.is_some() {
        return Ok(vec![of_user(files, true)?]);
    }
    if let Some(options) = client::wanted(&|_| None, files)? {
        return Ok(vec![Some(Arc::new(Context::for_probe(options)?))]);
    }

    // These flags are meant for the shell, so a fault in them must not fail a probe.
    let flags = flags(&Environment::new(Vec::new()), jvm::CLIENT).unwrap_or_default();
    let options = client::options(&client::without_crls(&|key| flags.get(key).cloned())).ok();
    let options = options.filter(|options| options.key_store.is_some());
    let of_client = options.and_then(|options| Context::for_probe(options).ok());

    let mut contexts = vec![own];
    contexts.extend(of_client.map(|context| Some(Arc::new(context))));
    Ok(contexts)
}

/// Malformed flags are ignored, because a plaintext probe needs nothing else from them.
pub(crate) fn resolve_names_by(environment: &Environment, variables: [&str; 2]) {
    configure_tool_resolver(&flags(environment, variables).unwrap_or_default());
}

pub(crate) fn flags(
    environment: &Environment,
    variables: [&str; 2],
) -> Result<BTreeMap<String, String>, ConfigError> {
    jvm::properties(variables, &[], &|name| environment.value(name))
}
