//! Reports JVM options that Oxkeeper ignores, and properties that a migration could lose. Values
//! are left out: they may be passwords.

use super::report::{Section, Target};
use oxkeeper_config::jvm::{self, JvmOption};
use oxkeeper_config::{Configuration, options, read_text};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

pub(crate) fn check(
    config: &Configuration,
    properties: &[String],
    target: Target,
    out: &mut Section,
) {
    let properties: Vec<_> = properties
        .iter()
        .map(|word| crate::server::property(word))
        .collect();
    let given = match jvm::options(
        jvm::SERVER,
        &properties,
        &jvm::process_variable,
        &mut read_text,
    ) {
        Ok(given) => given,
        Err(error) => return out.fail(error),
    };

    let mut ignored: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for option in given.iter().filter(|option| is_ignored(option)) {
        ignored
            .entry(&option.source)
            .or_default()
            .push(name(&option.text));
    }

    let remark = match target {
        Target::Oxkeeper => "ignored because there is no JVM",
        Target::ZooKeeper => "check that your JVM accepts these options, which Oxkeeper ignores",
    };
    for (source, names) in ignored {
        out.warn(format!("{source}: {remark}: {}", names.join(" ")));
    }

    check_running_server(config, &given, out);

    // These are shell scripts, so running them would not be read-only.
    let scripts = config
        .config_file
        .iter()
        .flat_map(|file| ["zookeeper-env.sh", "java.env"].map(|name| file.with_file_name(name)));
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
        Some((key, _)) => !key.starts_with("zookeeper.") && !is_setting(key),
        None => option.text.starts_with('-'),
    }
}

fn is_setting(key: &str) -> bool {
    key.starts_with("javax.net.ssl.trustStore")
        || options::find_property(key).is_some_and(|row| {
            matches!(row.status, options::Status::Used | options::Status::NotYet)
        })
}

fn name(option: &str) -> &str {
    option.split_once('=').map_or(option, |(name, _)| name)
}

/// Compares the given properties with those of a server that `zkServer.sh start`
/// launched. Needs Linux's `/proc`.
fn check_running_server(config: &Configuration, given: &[JvmOption], out: &mut Section) {
    let pid = std::fs::read_to_string(config.storage.data_dir.join("zookeeper_server.pid"));
    let Some(pid) = pid.ok().and_then(|text| text.trim().parse::<u32>().ok()) else {
        return;
    };
    let Ok(command) = std::fs::read(format!("/proc/{pid}/cmdline")) else {
        return;
    };

    // Oxkeeper's own script passes the flags in the environment.
    let exported = exported_options(pid);

    let command = String::from_utf8_lossy(&command);
    let lost: BTreeSet<_> = command
        .split('\0')
        .chain(exported.iter().map(|option| option.text.as_str()))
        .filter(|word| given.iter().all(|option| option.text != *word))
        .filter_map(|word| name(word).strip_prefix("-D"))
        // The script adds the log properties by itself.
        .filter(|key| is_setting(key) && !key.starts_with("zookeeper.log."))
        .collect();
    if !lost.is_empty() {
        out.warn(format!(
            "the running server (pid {pid}) has properties that this environment lacks: {}; set \
             them in zoo.cfg or SERVER_JVMFLAGS",
            Vec::from_iter(lost).join(", ")
        ));
    }
}

/// The JVM options in the environment of a process, if this user may read them.
fn exported_options(pid: u32) -> Vec<JvmOption> {
    let process = PathBuf::from(format!("/proc/{pid}"));
    let environment = std::fs::read(process.join("environ")).unwrap_or_default();
    let environment = String::from_utf8_lossy(&environment);
    let variables: BTreeMap<_, _> = environment
        .split('\0')
        .filter_map(|variable| variable.split_once('='))
        .collect();

    let variable = |name: &str| variables.get(name).map(|value| value.to_string());
    let mut read = |path: &Path| read_text(&process.join("cwd").join(path));
    jvm::options(jvm::SERVER, &[], &variable, &mut read).unwrap_or_default()
}
