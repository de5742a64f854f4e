//! Requires an administrator's credentials unless a backup or trial authenticated as a member.
//!
//! This enforces policy in the tool. Only quorum TLS or SASL keeps other programs from reading the
//! quorum port.

use crate::error::{Result, fatal};
use crate::source::ensemble::Purpose;
use clap::Args;
use oxkeeper_client::Login;
use oxkeeper_client::blocking::{Client, Options};
use oxkeeper_client::tls::{self, Tls};
use oxkeeper_config::internal::read_digest_credentials;
use oxkeeper_config::{ClientAuth, Configuration, EnsembleConfig, jvm};
use oxkeeper_tree::Tree;
use oxkeeper_types::ensemble::HostPort;
use oxkeeper_types::{Acl, ErrorCode, Id, Perms, path};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// No node has this ACL version. Servers check the permission first, so a `setACL` with it tests
/// ADMIN and changes nothing.
const IMPOSSIBLE_VERSION: i32 = -2;

#[derive(Args)]
pub struct Credentials {
    /// File with an administrator's digest credentials, USER:PASSWORD
    #[arg(long, value_name = "FILE")]
    auth_file: Option<PathBuf>,
    /// An administrator's SASL login, as for `oxkeeper cli --login`
    #[arg(long)]
    login: Option<String>,
}

impl Credentials {
    pub(crate) fn read_auth_file(&self) -> Result<Vec<String>> {
        match &self.auth_file {
            Some(file) => read_digest_credentials(file).map_err(fatal),
            None => Ok(Vec::new()),
        }
    }

    /// `digests` returns the result of [`Self::read_auth_file`], and is called only if the ensemble
    /// needs credentials.
    pub(crate) fn check(
        &self,
        purpose: Purpose,
        config: &Configuration,
        properties: &[(String, String)],
        tree: &Tree,
        timeout: Duration,
        digests: impl FnOnce() -> Result<Vec<String>>,
    ) -> Result {
        // A standalone server's files are protected by their permissions.
        let Some(ensemble) = &config.ensemble else {
            return Ok(());
        };

        let has_certificate =
            ensemble.tls && config.security.quorum_tls.client_auth != ClientAuth::None;
        if has_certificate || ensemble.sasl.learner_requires {
            return Ok(());
        }
        let Some((path, reason)) = guarded_node(config, tree) else {
            return Ok(());
        };

        let name = purpose.name();
        let advice = if lacks_administrator(tree) {
            "The ACL of / gives ADMIN to nobody, so only a super user can pass. If the servers have \
             none, set DigestAuthenticationProvider.superDigest and restart them in turn. Then pass \
             that user with --auth-file"
        } else if self.auth_file.is_some() || self.login.is_some() {
            "Check the user and password that you passed"
        } else {
            "Pass --auth-file, --login, or a client certificate with -Dzookeeper.client.secure=true \
             and the zookeeper.ssl.* properties"
        };
        let refused = |error| {
            fatal(format!(
                "the {name} needs an administrator's credentials, because {reason}: {error}. \
                 {advice}"
            ))
        };

        let mut properties =
            jvm::properties(jvm::CLIENT, properties, &jvm::process_variable).map_err(fatal)?;
        let mut members = ensemble.members.members().values();
        if has_only_secure_port(config) && members.all(|member| member.client.is_none()) {
            properties
                .entry(tls::properties::SECURE.into())
                .or_insert_with(|| "true".into());
        }

        let tls = tls::properties::wanted(&|key| properties.get(key).cloned(), &Default::default())
            .map_err(fatal)?;
        let servers = client_addresses(config, ensemble, tls.is_some())?;

        let mut options = Options {
            connect_timeout: timeout,
            call_timeout: timeout,
            ..Options::default()
        };
        if let Some(tls) = tls {
            options.connector = Arc::new(Tls::with_options(tls).map_err(fatal)?);
        }
        for text in digests()? {
            options.auth.push(("digest".into(), text.into()));
        }

        let connected = match Login::resolve(self.login.as_deref(), &properties).map_err(fatal)? {
            Some(login) => Client::connect_with_login(&servers, options, login),
            None => Client::connect(&servers, options),
        };
        let client = connected.map_err(refused)?;

        let acl = tree
            .node(path)
            .map(|node| node.acl().to_vec())
            .unwrap_or_default();
        let result = client.set_acl(path, &acl, IMPOSSIBLE_VERSION);
        let _ = client.close();
        match result {
            Err(error) if error.code() != Some(ErrorCode::BadVersion) => Err(refused(error)),
            _ => Ok(()),
        }
    }
}

fn lacks_administrator(tree: &Tree) -> bool {
    let is_admin = |acl: &Acl| acl.perms.grants_any(Perms::ADMIN);
    tree.node("/")
        .is_some_and(|root| !root.acl().is_empty() && !root.acl().iter().any(is_admin))
}

fn has_only_secure_port(config: &Configuration) -> bool {
    config.client.client_address.is_none() && config.client.secure_client_address.is_some()
}

/// The node on which the caller needs ADMIN, and why. `None` if the ensemble has no administrator.
fn guarded_node(config: &Configuration, tree: &Tree) -> Option<(&'static str, &'static str)> {
    let security = &config.security;
    let is_open = |acl: &Acl| acl.id == Id::anyone() && acl.perms.grants_any(Perms::ADMIN);
    let has_super_user = security.super_digest.is_some()
        || security.x509_super_user.is_some()
        || security.sasl_super_password.is_some()
        || !security.sasl_super_users.is_empty();
    let needs_certificate =
        has_only_secure_port(config) && security.client_tls.client_auth == ClientAuth::Need;
    let needs_authentication =
        security.session_requires_sasl || security.enforced_schemes.is_some() || needs_certificate;

    if tree
        .node("/")
        .is_some_and(|root| !root.acl().iter().any(is_open))
    {
        Some(("/", "the ACL of / is restricted"))
    } else if has_super_user {
        // Read-only for all others.
        Some((path::CONFIG, "the ensemble has a super user"))
    } else if needs_authentication {
        Some(("/", "the ensemble requires authentication"))
    } else {
        None
    }
}

/// A member without a client address in its `server.N` line is assumed to use this file's port.
fn client_addresses(
    config: &Configuration,
    ensemble: &EnsembleConfig,
    secure: bool,
) -> Result<String> {
    let mut servers = BTreeSet::new();
    for member in ensemble.members.members().values() {
        let plain = member
            .client
            .as_ref()
            .or(config.client.client_address.as_ref());
        let tls = member
            .secure_client
            .as_ref()
            .or(config.client.secure_client_address.as_ref());
        let Some(address) = (if secure { tls.or(plain) } else { plain.or(tls) }) else {
            continue;
        };

        let host = if address.is_any() {
            &member.address().host
        } else {
            address.host()
        };
        servers.insert(
            HostPort::new(host, address.port())
                .map_err(fatal)?
                .to_string(),
        );
    }

    Ok(Vec::from_iter(servers).join(","))
}
