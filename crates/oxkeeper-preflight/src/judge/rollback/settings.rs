//! Finds what ZooKeeper would reject, ignore or read differently in a valid configuration.
//!
//! Most rules follow from a key's row in [`options`]: its source, its type, and the words
//! "Oxkeeper only" in its description. `tests/server/test_rollback.py` compares them with
//! ZooKeeper. No message shows a value that may be secret.

use super::obstacle::Obstacle;
use super::{V3_10, combinations, files, values};
use crate::facts::rollback::Rollback;
use crate::release::Release;
use oxkeeper_config::internal::{Found, Sources, decode, is_oxkeeper_only};
use oxkeeper_config::options::{self, KeySource, Kind, OptionDef, Status};
use oxkeeper_config::{At, Configuration, MetricsProvider, SessionSecretMode};

/// The options of `java` that take the next word as their value.
const OPTIONS_WITH_OPERAND: [&str; 13] = [
    "-cp",
    "-classpath",
    "--class-path",
    "-p",
    "--module-path",
    "--upgrade-module-path",
    "--add-modules",
    "--limit-modules",
    "--add-opens",
    "--add-exports",
    "--add-reads",
    "--patch-module",
    "--enable-native-access",
];

pub(super) fn obstacles(
    config: &Configuration,
    facts: &Rollback,
    sources: &Sources,
    release: Release,
) -> Vec<Obstacle> {
    let mut all = files::check(config, &facts.files, release);

    for row in options::all().filter(|row| row.status != Status::ClientOnly) {
        let settings = if row.name.ends_with('*') {
            sources.family(row).into_values().collect()
        } else {
            Vec::from_iter(sources.find(row))
        };
        for found in &settings {
            all.extend(check_setting(config, facts, sources, row, found, release));
        }
    }

    all.extend(check_unknown_keys(sources));
    all.extend(check_jvm_options(sources));
    all.extend(combinations::check_ports(config, facts));

    all.dedup();
    all
}

fn check_unknown_keys(sources: &Sources) -> impl Iterator<Item = Obstacle> {
    let text = "ZooKeeper takes this key for part of a hierarchical quorum; remove it";
    sources
        .entries
        .iter()
        .filter(|entry| entry.key.starts_with("group") || entry.key.starts_with("weight"))
        .filter(|entry| options::find(&entry.key).is_none())
        .map(|entry| Obstacle::blocker(text).about(&sources.at(entry), &entry.key))
}

fn check_jvm_options(sources: &Sources) -> Vec<Obstacle> {
    let mut obstacles = Vec::new();
    let mut words = sources.jvm_options.iter();

    while let Some(word) = words.next() {
        if OPTIONS_WITH_OPERAND.contains(&word.text.as_str()) {
            words.next();
        } else if !word.text.starts_with('-') {
            obstacles.push(Obstacle::Blocker(format!(
                "{}: Java does not start, because a word is not an option; look for a space in a \
                 value or a missing hyphen",
                word.source
            )));
        }
    }
    obstacles
}

/// Whether the feature to which a key belongs is on. If not, ZooKeeper does not read the key.
fn is_in_use(config: &Configuration, key: &str) -> bool {
    let admin = &config.admin;
    let has_admin_tls = admin.enabled && (admin.force_https || admin.port_unification);
    let has_client_tls =
        config.client.secure_client_address.is_some() || config.client.port_unification;
    let has_quorum_tls = config
        .ensemble
        .as_ref()
        .is_some_and(|ensemble| ensemble.tls || ensemble.port_unification);

    match key {
        "metricsProvider.className" => true,
        "admin.commandURL" => admin.enabled,
        "enforce.auth.schemes" => config.security.enforced_schemes.is_some(),
        _ if key.starts_with("metricsProvider.") => {
            config.metrics.provider == MetricsProvider::Prometheus
        }
        _ if key.starts_with("ssl.quorum.") => has_quorum_tls || has_admin_tls,
        _ if key.starts_with("ssl.") => has_client_tls,
        _ => true,
    }
}

fn check_setting(
    config: &Configuration,
    facts: &Rollback,
    sources: &Sources,
    row: &OptionDef,
    found: &Found,
    release: Release,
) -> Option<Obstacle> {
    let obstacle = if is_oxkeeper_only(row) {
        Some(lost_feature(config, row, found))
    } else if let Some(obstacle) = check_newer_key(config, row, found, release) {
        Some(obstacle)
    } else if !is_in_use(config, row.name) {
        None
    } else if is_log_setting(row) {
        is_in_file(&found.at)
            .then(|| Obstacle::caution("ZooKeeper takes this from logback.xml, not from zoo.cfg"))
    } else {
        check_source(sources, row, found)
            .or_else(|| values::check(row, &found.value, release))
            .or_else(|| combinations::check(config, facts, sources, row, &found.value, release))
    };
    obstacle.map(|obstacle| obstacle.about(&found.at, &found.key))
}

/// Reports a key that ZooKeeper has gained after 3.9.6, if `release` lacks it.
fn check_newer_key(
    config: &Configuration,
    row: &OptionDef,
    found: &Found,
    release: Release,
) -> Option<Obstacle> {
    let is_store =
        row.name.contains(".server.trustStore.") || row.name.contains(".client.keyStore.");
    let first = match row.name {
        _ if is_store => V3_10,
        "multiRead.maxOps" | "multiRead.maxResponseBytes" if release < Release(3, 9, 0) => {
            Release(3, 8, 8)
        }
        "multiRead.maxOps" | "multiRead.maxResponseBytes" | "kerberos.shutdownTimeoutMs" => {
            Release(3, 9, 7)
        }
        _ => return None,
    };
    if release >= first {
        return None;
    }

    let text = format!("ZooKeeper ignores this key before {first}");
    let names_store = row.name.ends_with(".location") && !found.value.is_empty();
    Some(if names_store && is_in_use(config, row.name) {
        Obstacle::Blocker(format!(
            "{text}, and would use other certificates; use one store for both directions"
        ))
    } else {
        Obstacle::Caution(text)
    })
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
        ("sessionSecretFile", Some(SessionSecretMode::Issue)) => Obstacle::blocker(
            "ZooKeeper rejects secret passwords, so sessions would expire; change \
             sessionSecretMode to accept with a rolling restart",
        ),
        ("sessionSecretFile", Some(_)) => Obstacle::blocker(
            "ZooKeeper rejects secret passwords, so sessions would expire; change \
             sessionSecretMode to issue and then to accept, with a rolling restart for each",
        ),
        ("sessionSecretMode", Some(_)) => Obstacle::caution(
            "ZooKeeper ignores this key, but keep it while Oxkeeper runs, because the default is \
             require",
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
        let is_same = match row.kind {
            Kind::Int { .. } => decode(&effective) == decode(&found.value),
            Kind::Bool { .. } => effective.eq_ignore_ascii_case(&found.value),
            _ => effective == found.value,
        };
        return (!is_same).then(|| {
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
