//! The binary's other names. Links in `bin/` let ZooKeeper's operators, charts and scripts run it.

use crate::time_zone;
use oxkeeper_config::jvm;
use oxkeeper_scripts::container;
use oxkeeper_scripts::environment::Environment;
use oxkeeper_tools::{compare, snapshot, summary, txnlog};
use std::ffi::OsString;
use std::process::ExitCode;

/// An entry point, which takes the arguments after the program name.
type Program = fn(Vec<String>) -> ExitCode;

/// Program names and their entry points.
const PROGRAMS: &[(&str, Program)] = &[
    ("zkCli.sh", oxkeeper_cli::run_zkcli),
    ("zkTxnLogToolkit.sh", |words| guarded(txnlog::run, words)),
    ("zkSnapShotToolkit.sh", |words| {
        guarded(snapshot::run, words)
    }),
    ("zkSnapshotComparer.sh", |words| {
        guarded(compare::run, words)
    }),
    ("zkSnapshotRecursiveSummaryToolkit.sh", |words| {
        guarded(summary::run, words)
    }),
    ("zkCleanup.sh", crate::cleanup::run),
    ("zkServer.sh", oxkeeper_scripts::server_script::run),
    ("zkServer-initialize.sh", oxkeeper_scripts::initialize::run),
];

/// Names that exist only in container images.
const IMAGE_PROGRAMS: &[(&str, Program)] = &[
    ("docker-entrypoint.sh", |words| {
        container::run(words, &in_images())
    }),
    ("entrypoint.sh", |words| {
        container::run_bitnami(words, &in_images())
    }),
    ("run.sh", |words| container::run_server(words, &in_images())),
    ("healthcheck.sh", container::health::run_script),
    ("run", |words| container::run_confluent(words, &in_images())),
    // SAFETY: `main` comes here first, before any thread is started.
    ("cub", |words| unsafe {
        oxkeeper_scripts::internal::run_cub(words)
    }),
];

/// All names that `install-links` creates.
pub(crate) fn all() -> Vec<&'static str> {
    PROGRAMS.iter().map(|(name, _)| *name).collect()
}

/// The names that an image's command may use.
fn in_images() -> Vec<&'static str> {
    PROGRAMS
        .iter()
        .chain(IMAGE_PROGRAMS)
        .map(|(name, _)| *name)
        .collect()
}

/// Runs the program that the first argument names. `None` if it is not one of these names.
pub(crate) fn run(mut words: impl Iterator<Item = OsString>) -> Option<ExitCode> {
    let called = words.next()?;
    let name = std::path::Path::new(&called).file_name()?.to_str()?;
    let (_, program) = PROGRAMS
        .iter()
        .chain(IMAGE_PROGRAMS)
        .find(|(known, _)| *known == name)?;

    let Ok(words) = words.map(OsString::into_string).collect() else {
        eprintln!("{name}: an argument is not valid UTF-8");
        return Some(ExitCode::FAILURE);
    };

    Some(if name == "zkCli.sh" {
        with_environment(*program, words)
    } else {
        program(words)
    })
}

/// Runs a tool that reads data files, possibly beside their server.
fn guarded(program: Program, words: Vec<String>) -> ExitCode {
    // SAFETY: `main` comes here first, before any thread is started.
    unsafe { time_zone::export_from(["", "JVMFLAGS"]) };
    crate::oom::prefer_as_victim();
    program(words)
}

/// Sources `zookeeper-env.sh` and `java.env` first, where CLIENT_JVMFLAGS often turns TLS on.
fn with_environment(program: Program, words: Vec<String>) -> ExitCode {
    match Environment::read(words) {
        Ok(environment) => {
            // SAFETY: `main` comes here first, before any thread is started.
            unsafe {
                environment.export();
                time_zone::export_from(jvm::CLIENT);
            }
            program(environment.words)
        }
        Err(code) => code,
    }
}
