//! Finds what ZooKeeper 3.9.6 would reject, ignore or read differently in a valid configuration.
//!
//! Most rules follow from a key's row in [`crate::options`]: its source, its type, and the words
//! "Oxkeeper only" in its description. `tests/server/test_rollback.py` compares them with
//! ZooKeeper. No message shows a value that may be secret.

mod files;
mod obstacle;
mod values;

use crate::config::Configuration;
use crate::file::read_text;
use crate::jvm::Variable;
use crate::options::{self, KeySource, OptionDef, Status};
use crate::report::{At, ConfigError};
use crate::settings::admin::MetricsProvider;
use crate::settings::session_secret::SessionSecretMode;
use crate::sources::{Found, Inputs, Sources};

pub use obstacle::Obstacle;

/// `config` must have been loaded from `inputs`. Its files are read again, as bytes.
pub fn rollback_obstacles(
    config: &Configuration,
    inputs: &Inputs,
    variable: &Variable,
) -> Result<Vec<Obstacle>, ConfigError> {
    let sources = Sources::new(inputs, variable, &mut read_text)?;
    let mut all = files::check(config, &sources);

    for row in options::all().filter(|row| row.status != Status::ClientOnly) {
        let settings = if row.name.ends_with('*') {
            sources.family(row).into_values().collect()
        } else {
            Vec::from_iter(sources.find(row))
        };
        for found in &settings {
            all.extend(check_setting(config, &sources, row, found));
        }
    }

    for option in &sources.jvm_options {
        if !option.text.starts_with('-') {
            all.push(Obstacle::Blocker(format!(
                "{}: Java does not start, because a word is not an option; look for a space in a \
                 value or a missing hyphen",
                option.source
            )));
        }
    }

    all.dedup();
    Ok(all)
}

fn check_setting(
    config: &Configuration,
    sources: &Sources,
    row: &OptionDef,
    found: &Found,
) -> Option<Obstacle> {
    let is_provider_setting =
        row.name.starts_with("metricsProvider.") && row.name != "metricsProvider.className";
    if is_provider_setting && config.metrics.provider != MetricsProvider::Prometheus {
        return None;
    }

    let obstacle = if row.is_oxkeeper_only() {
        Some(lost_feature(config, row, found))
    } else if is_log_setting(row) {
        is_in_file(&found.at)
            .then(|| Obstacle::caution("ZooKeeper takes this from logback.xml, not from zoo.cfg"))
    } else {
        check_source(sources, row, found)
            .or_else(|| values::check(row, &found.value))
            .or_else(|| check_prerequisite(config, sources, row))
    };
    obstacle.map(|obstacle| obstacle.about(&found.at, &found.key))
}

fn is_in_file(at: &At) -> bool {
    at.line.is_some()
}

fn is_log_setting(row: &OptionDef) -> bool {
    row.name.starts_with("log.") || matches!(row.name, "console.threshold" | "root.logger")
}

/// ZooKeeper ignores an unknown key. That blocks a rollback only if it breaks or exposes clients.
fn lost_feature(config: &Configuration, row: &OptionDef, found: &Found) -> Obstacle {
    let secret_mode = config.session_secret.as_ref().map(|secret| secret.mode);

    match (row.name, secret_mode) {
        ("sessionSecretFile", Some(SessionSecretMode::Accept)) => Obstacle::caution(
            "a session that still has a secret password expires on ZooKeeper; wait until every \
             server has run with sessionSecretMode=accept for maxSessionTimeout",
        ),
        ("sessionSecretFile", Some(_)) => Obstacle::blocker(
            "ZooKeeper rejects secret passwords, so sessions would expire; change \
             sessionSecretMode to issue and then to accept, with a rolling restart for each",
        ),
        ("keeperExtensions", _) if config.keeper_extensions => Obstacle::blocker(
            "ZooKeeper lacks Keeper's extensions; stop using the ClickHouse features that need \
             them, and remove the key",
        ),
        ("ssl.crl.location" | "ssl.quorum.crl.location", _) if !found.value.is_empty() => {
            Obstacle::blocker(
                "ZooKeeper ignores this file and would accept the certificates that it revokes; \
                 use distribution points or a new CA, and remove the key",
            )
        }
        _ => Obstacle::caution("ZooKeeper does not have this feature and ignores the key"),
    }
}

fn check_source(sources: &Sources, row: &OptionDef, found: &Found) -> Option<Obstacle> {
    if row.place == KeySource::Property && is_in_file(&found.at) {
        let property = sources.properties.get(row.name);
        let effective = property.map_or_else(|| row.default_text(), |(value, _)| value.clone());
        return (effective != found.value).then(|| {
            Obstacle::Blocker(format!(
                "ZooKeeper ignores this key in zoo.cfg; set -D{} to the same value in \
                 SERVER_JVMFLAGS",
                row.name
            ))
        });
    }

    let (written, _) = sources.properties.get(found.key.strip_prefix("-D")?)?;
    (*written != found.value)
        .then(|| Obstacle::blocker("Java keeps the spaces around this value; remove them"))
}

/// Settings that suffice here, but need another one in ZooKeeper.
fn check_prerequisite(
    config: &Configuration,
    sources: &Sources,
    row: &OptionDef,
) -> Option<Obstacle> {
    let security = &config.security;
    let factory = config.properties.get("zookeeper.serverCnxnFactory");
    let lacks_netty = factory.is_none_or(|class| class == values::NIO_FACTORY);
    let needs_netty = || {
        Obstacle::Blocker(format!(
            "ZooKeeper serves TLS only with serverCnxnFactory={}; add that line",
            values::NETTY_FACTORY
        ))
    };
    let has_ensemble_provider = security
        .auth_providers
        .values()
        .any(|class| class.ends_with("EnsembleAuthenticationProvider"));
    let verifies_clients = security.client_tls.hostname_verification
        && security.client_tls.client_hostname_verification;

    match row.name {
        "secureClientPort" if lacks_netty => Some(needs_netty()),
        "client.portUnification" if lacks_netty && config.client.port_unification => {
            Some(needs_netty())
        }
        "client.portUnification"
            if config.client.port_unification && !has_x509_provider(config, sources) =>
        {
            Some(Obstacle::Blocker(format!(
                "ZooKeeper would reject TLS clients; add \
                 authProvider.x509={}X509AuthenticationProvider",
                values::AUTH_PACKAGE
            )))
        }
        "multiAddress.enabled" if lacks_multi_address_property(config, sources) => {
            Some(Obstacle::blocker(
                "ZooKeeper does not start unless SERVER_JVMFLAGS has \
                 -Dzookeeper.multiAddress.enabled=true; add it",
            ))
        }
        "ensembleAuthName" if !security.ensemble_names.is_empty() && !has_ensemble_provider => {
            Some(Obstacle::Blocker(format!(
                "ZooKeeper would reject clients that name the ensemble; add \
                 authProvider.ensemble={}EnsembleAuthenticationProvider",
                values::AUTH_PACKAGE
            )))
        }
        "ssl.clientHostnameVerification" if verifies_clients && security.fips_mode => Some(
            Obstacle::blocker("ZooKeeper would reject every TLS client; add fips-mode=false"),
        ),
        "metricsProvider.httpsPort"
        | "metricsProvider.prometheusMetricsSummaryRotateIntervalSeconds" => {
            Some(Obstacle::caution(
                "check that the Prometheus provider of your ZooKeeper release has this setting",
            ))
        }
        _ => None,
    }
}

/// ZooKeeper adds this provider by itself only for `secureClientPort`.
fn has_x509_provider(config: &Configuration, sources: &Sources) -> bool {
    config.client.secure_client_address.is_some()
        || options::all()
            .filter(|row| row.name == "authProvider.*")
            .flat_map(|row| sources.family(row).into_values())
            .any(|found| found.value.ends_with("X509AuthenticationProvider"))
}

/// ZooKeeper parses the `server.N` lines according to the property, and not to the key in zoo.cfg.
fn lacks_multi_address_property(config: &Configuration, sources: &Sources) -> bool {
    let is_needed = config
        .ensemble
        .iter()
        .flat_map(|ensemble| ensemble.members.members().values())
        .any(|member| member.addresses.len() > 1);
    let property = sources.properties.get("zookeeper.multiAddress.enabled");

    is_needed && property.is_none_or(|(value, _)| !value.eq_ignore_ascii_case("true"))
}
