//! Reports JVM options that Oxkeeper ignores, and scripts that an assessment does not run. Values
//! are left out: they may be passwords.

use super::report::Section;
use super::{Assessment, flags};
use oxkeeper_config::jvm::{self, JvmOption};
use oxkeeper_config::read_text;
use std::collections::BTreeMap;

/// The options of this environment, with the `-D` words of the command line.
pub(super) fn given_options(properties: &[String], out: &mut Section) -> Vec<JvmOption> {
    let properties: Vec<_> = properties
        .iter()
        .map(|word| crate::server::property(word))
        .collect();
    let given = jvm::options(
        jvm::SERVER,
        &properties,
        &jvm::process_variable,
        &mut read_text,
    );

    given.map_err(|error| out.fail(error)).unwrap_or_default()
}

pub(super) fn check(assessment: &mut Assessment, given: &[JvmOption]) {
    let mut ignored: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for option in given.iter().filter(|option| is_ignored(option)) {
        ignored
            .entry(&option.source)
            .or_default()
            .push(name(&option.text));
    }

    let mut out = assessment.report.section("jvm");
    let remark = if assessment.step.is_rollback() {
        "check that your JVM accepts these options, which Oxkeeper ignores"
    } else {
        "ignored because there is no JVM"
    };
    for (source, names) in ignored {
        out.warn(format!("{source}: {remark}: {}", names.join(" ")));
    }

    // These are shell scripts, so running them would not be read-only.
    let scripts =
        assessment.config.config_file.iter().flat_map(|file| {
            ["zookeeper-env.sh", "java.env"].map(|name| file.with_file_name(name))
        });
    for script in scripts.filter(|script| script.exists()) {
        out.warn(format!(
            "{} is read by zkServer.sh, but not by this check or `oxkeeper server`; export its \
             variables for both",
            script.display()
        ));
    }

    out.otherwise_ok("no ignored JVM options in this environment");
}

/// ZooKeeper's own properties are covered by the configuration's warnings.
fn is_ignored(option: &JvmOption) -> bool {
    match option.property() {
        Some((key, _)) => !key.starts_with("zookeeper.") && !flags::is_setting(key),
        None => option.text.starts_with('-'),
    }
}

fn name(option: &str) -> &str {
    option.split_once('=').map_or(option, |(name, _)| name)
}
