//! Finds the system properties in which the running server and its successor would differ. Values
//! are left out: they may be passwords.

use super::successor::{Successor, has_no_effect, is_compared, is_default, key_of};
use super::{Case, features};
use crate::facts::running::{JAAS_FILE, ServerProcess};
use crate::facts::{Facts, Predecessor, Properties, Step};
use crate::report::{Gap, Report, Section, Status};
use oxkeeper_config::options::{self, KeySource};
use std::collections::BTreeMap;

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

/// ZooKeeper sets this by itself if it has a TLS port.
const X509_PROVIDER: &str = "zookeeper.authProvider.x509";

/// The running server's properties, from the best source.
pub(super) struct RunningFlags {
    pub properties: Properties,
    /// For messages.
    source: String,
    pub is_complete: bool,
}

impl RunningFlags {
    pub(super) fn of(facts: &Facts) -> Option<RunningFlags> {
        let process = facts.running.process.known();
        let source = match process {
            Some(process) => format!("the running server (pid {})", process.pid),
            None => "the running server".into(),
        };

        let (mut properties, is_complete) = match (facts.running.properties.known(), process) {
            (Some(reported), _) => (reported.clone(), true),
            (None, Some(process)) => (process.properties.clone(), process.shows_all_flags()),
            (None, None) => return None,
        };
        if facts.config.client.secure_client_address.is_some() {
            properties.retain(|name, class| {
                name != X509_PROVIDER || !class.ends_with(".X509AuthenticationProvider")
            });
        }

        Some(RunningFlags {
            properties,
            source,
            is_complete,
        })
    }
}

pub(super) fn check(case: &Case, report: &mut Report) {
    let mut out = report.section("jvm");
    match &case.flags {
        Some(running) => compare_with_running(case, running, &mut out),
        None if case.is_rollback || case.facts.runs_only_oxkeeper() => {}
        None => {
            for (name, properties) in &case.facts.next_start.foreign {
                let source = format!("{name}, which Oxkeeper does not read,");
                let other_use = format!(", or unset {name} if it is not ZooKeeper's");
                compare(
                    &case.successor,
                    properties,
                    &source,
                    true,
                    &other_use,
                    &mut out,
                );
            }
        }
    }

    report_gaps(case, &mut report.section("server"));
}

fn compare_with_running(case: &Case, running: &RunningFlags, out: &mut Section) {
    // An operator who changes the flags of a running Oxkeeper does so on purpose.
    let is_migration = case.is_migration && case.predecessor != Predecessor::Oxkeeper;
    let ignored = features::unknown_settings(case);
    let mut properties = running.properties.clone();
    properties.retain(|name, _| !(is_migration && ignored.contains(&key_of(name))));

    let process = case.facts.running.process.known();
    let alternative = if process.is_some_and(|process| process.has_same_file) {
        ""
    } else {
        ", or make its configuration file and this one agree"
    };

    let source = &running.source;
    compare(
        &case.successor,
        &properties,
        source,
        is_migration,
        alternative,
        out,
    );
    if is_migration && running.is_complete {
        report_additions(case, &properties, source, out);
    }
}

/// Names what no source has shown. A flag such as `superDigest` has no effect that a stranger could
/// observe.
fn report_gaps(case: &Case, out: &mut Section) {
    let running = &case.facts.running;
    let process = running.process.known();
    let no_process = running.process.why_unknown().unwrap_or_default();
    let no_admin = running.properties.why_unknown().unwrap_or_default();

    if case.facts.step == Step::Trial {
        if process.is_none() {
            let advice = "run `oxkeeper check` on each server's host";
            out.unknown(Gap::Flags, format!("{no_process}; {advice}"));
        }
        return;
    }
    if !case.is_migration {
        if process.is_none() {
            out.not_examined(
                Gap::Flags.subject(),
                format!("{no_process}, so its flags are not compared with these"),
            );
        }
        return;
    }
    if case.predecessor == Predecessor::StoppedZooKeeper {
        return out.unknown(
            Gap::Flags,
            "the data is ZooKeeper's, but no server responds at the configured address, so its \
             flags and limits are unknown; run the check while ZooKeeper serves, on its host",
        );
    }

    let is_edited = |process: &&ServerProcess| process.file.as_ref().is_some_and(|it| it.is_edited);
    if let Some(process) = process.filter(is_edited) {
        out.unknown(
            Gap::Edits,
            format!(
                "the running server (pid {}) was started before its configuration file last \
                 changed, so clients may meet those changes for the first time; restart ZooKeeper \
                 first, or review them",
                process.pid
            ),
        );
    }
    if running.properties.known().is_some() {
        return;
    }

    let problem = match process {
        None => format!(
            "{no_process}; run the check as the server's user, on its host or in its container"
        ),
        Some(process) if !process.has_readable_environment => format!(
            "the environment of pid {} cannot be read; run the check as the server's user",
            process.pid
        ),
        Some(process) if process.file.is_none() => format!(
            "pid {} has no zoo.cfg that can be read, as when HBase or Solr embeds ZooKeeper; copy \
             all of its ZooKeeper settings into this configuration",
            process.pid
        ),
        Some(_) => return,
    };
    out.unknown(
        Gap::Flags,
        format!(
            "the running server may have flags that the next start lacks, because {problem}. From \
             ZooKeeper 3.6 on, its AdminServer would report them too ({no_admin})"
        ),
    );
}

fn is_access_key(key: &str) -> bool {
    ACCESS_KEYS.iter().any(|start| key.starts_with(start))
}

fn names_super_user(property: &str) -> bool {
    let mut parts = property.split('.');
    parts.any(|part| matches!(part, "superDigest" | "superUser" | "superPassword"))
}

/// An AdminServer may hide a secret.
fn is_redacted(value: &str) -> bool {
    !value.is_empty() && value.chars().all(|c| c == '*')
}

fn compare(
    successor: &Successor,
    running: &Properties,
    source: &str,
    is_migration: bool,
    alternative: &str,
    out: &mut Section,
) {
    let mut lost: BTreeMap<Status, Vec<&str>> = BTreeMap::new();
    let mut changed = Vec::new();
    let mut replaced = Vec::new();
    for (name, value) in running.iter().filter(|(name, _)| is_compared(name)) {
        let value = value.trim();
        match successor.value(name, value) {
            Some(next) if next == value || is_redacted(value) => {}
            Some(_) if is_migration && names_super_user(name) => replaced.push(name.as_str()),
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
                     SERVER_JVMFLAGS in zookeeper-env.sh or the service's definition{alternative}",
                names.join(", ")
            ),
        );
    }
    if !replaced.is_empty() {
        out.fail(format!(
            "{source} has another super user in {}; set the same value, and change it after the \
             migration",
            replaced.join(", ")
        ));
    }
    if !changed.is_empty() {
        let is_plain = |name: &&str| {
            options::find_property(name).is_some_and(|row| row.place == KeySource::Property)
        };
        let hint =
            changed.iter().copied().find(is_plain).map(|name| {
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
fn report_additions(case: &Case, running: &Properties, source: &str, out: &mut Section) {
    for (key, value) in case.successor.iter().filter(|(key, _)| is_access_key(key)) {
        let is_in_effect = |(name, value): (&String, &String)| {
            key_of(name) == key && !has_no_effect(name, value.trim())
        };
        let is_new = !running.iter().any(is_in_effect);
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
