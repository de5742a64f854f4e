//! Finds the system properties in which the running server and its successor would differ. Values
//! are left out: they may be passwords.

use super::process::Process;
use super::report::{Section, Status};
use super::running::{JAAS_FILE, RunningSettings};
use super::{Assessment, Step};
use oxkeeper_config::jvm::{JvmOption, process_variable};
use oxkeeper_config::options::{self, KeySource, Kind, OptionDef};
use oxkeeper_config::{Configuration, properties};
use std::collections::BTreeMap;

/// Kafka's scripts and Debian's service pass these to Java. Oxkeeper does not read them, because
/// other programs on the host use the same names.
const FOREIGN_VARIABLES: [&str; 3] = ["KAFKA_OPTS", "EXTRA_ARGS", "JAVA_OPTS"];

/// The starts of the keys that decide who can connect and what they may do. The data does not show
/// whether clients depend on them, as it does for `jute.maxbuffer`.
const ACCESS_KEYS: [&str; 18] = [
    "DigestAuthenticationProvider.",
    "SASLAuthenticationProvider.",
    "X509AuthenticationProvider.",
    "allowSaslFailedClients",
    "authProvider.",
    "client.portUnification",
    "enforce.auth.",
    "ensembleAuthName",
    "java.security.",
    "kerberos.",
    "letAnySaslUserDoX",
    "readonlymode.",
    "sasl.serverconfig",
    "security.auth_to_local",
    "sessionRequireClientSASLAuth",
    "skipACL",
    "ssl.",
    "superUser",
];

/// These lock out every client that does not log in.
const ENFORCING_KEYS: [&str; 2] = ["enforce.auth.enabled", "sessionRequireClientSASLAuth"];

/// Values by the name of the property.
pub(super) type Properties = BTreeMap<String, String>;

/// `unknown` are the keys that the running ZooKeeper does not read.
pub(super) fn check(assessment: &mut Assessment, successor: &Successor, unknown: &[&str]) {
    let is_rollback = assessment.step.is_rollback();
    let mut out = assessment.report.section("jvm");

    if let Some(process) = &assessment.process {
        // An operator who changes the flags of a running Oxkeeper does so on purpose.
        let is_migration = process.is_java() && !is_rollback;
        let source = format!("the running server (pid {})", process.pid);
        let mut running = RunningSettings::of(process);
        running
            .properties
            .retain(|name, _| !(is_migration && unknown.contains(&key_of(name))));

        let file = assessment.config.config_file.as_deref();
        let alternative = if file.is_some_and(|file| process.was_given(file)) {
            ""
        } else {
            ", or make its configuration file and this one agree"
        };

        successor.compare(
            &running.properties,
            &source,
            is_migration,
            alternative,
            &mut out,
        );
        if is_migration {
            successor.report_additions(process, &running, &source, &mut out);
        }
        return;
    }

    if !is_rollback && !assessment.survey.runs_only_oxkeeper() {
        for name in FOREIGN_VARIABLES {
            let flags = process_variable(name).unwrap_or_default();
            let source = format!("{name}, which Oxkeeper does not read,");
            let other_use = format!(", or unset {name} if it is not ZooKeeper's");
            let running = properties::of_flags(&flags).collect();
            successor.compare(&running, &source, true, &other_use, &mut out);
        }
    }

    let advice = if assessment.step == Step::Trial {
        "run `oxkeeper check` on each server's host"
    } else {
        "pass its -D properties to this check"
    };
    assessment.report.section("server").not_examined(
        "the server's flags",
        format!("no server process with this configuration is visible here; {advice}"),
    );
}

pub(super) fn is_setting(property: &str) -> bool {
    property.starts_with("javax.net.ssl.trustStore")
        || options::find_property(property).is_some_and(|row| {
            matches!(row.status, options::Status::Used | options::Status::NotYet)
        })
}

/// A later option overrides an earlier one.
pub(super) fn properties_of(options: &[JvmOption]) -> Properties {
    let pairs = options.iter().filter_map(JvmOption::property);
    pairs
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

/// The key in zoo.cfg that has the same effect as a property.
fn key_of(property: &str) -> &str {
    match options::find_property(property) {
        Some(row) if !row.name.ends_with('*') => row.name,
        _ => property.strip_prefix("zookeeper.").unwrap_or(property),
    }
}

fn has_no_effect(property: &str, value: &str) -> bool {
    options::find_property(property).is_some_and(|row| is_default(row, value))
}

fn is_default(row: &OptionDef, value: &str) -> bool {
    match row.kind {
        Kind::Word { word, .. } => value != word,
        _ => row.default_text().eq_ignore_ascii_case(value),
    }
}

fn is_access_key(key: &str) -> bool {
    ACCESS_KEYS.iter().any(|start| key.starts_with(start))
}

/// What the next server would be given, by key.
pub(super) struct Successor(BTreeMap<String, String>);

impl Successor {
    pub(super) fn new(config: &Configuration, given: &[JvmOption]) -> Successor {
        let flags = properties_of(given)
            .into_iter()
            .map(|(name, value)| (key_of(&name).to_owned(), value));
        let text = config.config_text.as_deref().unwrap_or_default();
        let lines = properties::parse(text).unwrap_or_default().into_iter();

        let lines = lines.map(|entry| (entry.key, entry.value));
        Successor(flags.chain(lines).collect())
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    fn value(&self, property: &str, running: &str) -> Option<&str> {
        let key = key_of(property);
        // The suffix of a provider's key is arbitrary.
        let is_same_provider = |(other, value): &(&String, &String)| {
            let both = [key, other.as_str()];
            both.iter().all(|key| key.starts_with("authProvider.")) && value.trim() == running
        };

        let same_provider = self.0.iter().find(is_same_provider).map(|(_, value)| value);
        same_provider.or(self.0.get(key)).map(|value| value.trim())
    }

    fn compare(
        &self,
        running: &Properties,
        source: &str,
        is_migration: bool,
        alternative: &str,
        out: &mut Section,
    ) {
        // The scripts add the log properties by themselves.
        let is_compared = |name: &str| {
            is_setting(name) && !name.starts_with("zookeeper.log.") && key_of(name) != "root.logger"
        };

        let mut lost: BTreeMap<Status, Vec<&str>> = BTreeMap::new();
        let mut changed = Vec::new();
        for (name, value) in running.iter().filter(|(name, _)| is_compared(name)) {
            let value = value.trim();
            match self.value(name, value) {
                Some(next) if next == value => {}
                Some(next) if !has_no_effect(name, next) => changed.push(name.as_str()),
                _ if has_no_effect(name, value) => {}
                Some(_) if !is_access_key(key_of(name)) => changed.push(name.as_str()),
                _ => {
                    let key = key_of(name);
                    let is_unused =
                        key.starts_with("java.security.krb5.") && !running.contains_key(JAAS_FILE);
                    let status = Status::fail_if(is_migration && is_access_key(key) && !is_unused);
                    lost.entry(status).or_default().push(name);
                }
            }
        }

        for (status, names) in lost.into_iter().rev() {
            out.add(
                status,
                format!(
                    "{source} has properties that this environment lacks: {}; set them in \
                     SERVER_JVMFLAGS{alternative}",
                    names.join(", ")
                ),
            );
        }
        if !changed.is_empty() {
            let is_plain = |name: &&str| {
                options::find_property(name).is_some_and(|row| row.place == KeySource::Property)
            };
            let hint = changed.iter().copied().find(is_plain).map(|name| {
                format!(". In Oxkeeper only, a {name} line in zoo.cfg overrides the flag")
            });
            out.warn(format!(
                "{source} has other values for: {}; check that you meant to change them{}",
                changed.join(", "),
                hint.unwrap_or_default()
            ));
        }
    }

    /// Reports the access settings that would take effect only with the migration.
    fn report_additions(
        &self,
        process: &Process,
        running: &RunningSettings,
        source: &str,
        out: &mut Section,
    ) {
        if !running.has_file {
            return out.not_examined(
                "the running server's configuration file",
                format!("cannot read the configuration of {source}; compare it with this one"),
            );
        }
        if process.has_config_changed() {
            out.not_examined(
                "edits since the server's start",
                format!(
                    "{source} was started before its configuration file last changed, so clients \
                     may meet those changes for the first time; review them"
                ),
            );
        }

        for (key, value) in self.0.iter().filter(|(key, _)| is_access_key(key)) {
            let is_in_effect = |(name, value): (&String, &String)| {
                key_of(name) == key && !has_no_effect(name, value.trim())
            };
            let is_new = !running.properties.iter().any(is_in_effect);
            let row = options::find(key).filter(|row| row.status == options::Status::Used);

            if is_new && row.is_some_and(|row| !is_default(row, value.trim())) {
                out.add(
                    Status::fail_if(ENFORCING_KEYS.contains(&key.as_str())),
                    format!(
                        "{key} would change what clients may do, because {source} does not have \
                         it; make that change before or after the migration"
                    ),
                );
            }
        }
    }
}
