//! The server's command line and environment, as the scripts build them.

use crate::environment::Environment;
use crate::print_out;
use oxkeeper_config::jvm;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::{Command, ExitCode};

/// The server with this configuration. With a log file it writes one, as `ZOO_LOG_DIR` and
/// `ZOO_LOG_FILE` say.
pub(crate) fn server(
    environment: &Environment,
    config: &str,
    with_log_file: bool,
) -> std::io::Result<Command> {
    let mut command = Command::new(crate::own_binary()?);
    command.arg("server");
    let properties = properties(environment).into_iter();
    let properties = properties.filter(|(name, _)| with_log_file || *name != LOG_FILE);
    command.args(properties.map(|(name, value)| format!("-D{name}={value}")));
    command.arg(config);
    environment.apply(&mut command);
    Ok(command)
}

const LOG_FILE: &str = "zookeeper.log.file";

/// The server's logging properties.
pub(super) fn properties(environment: &Environment) -> Vec<(&'static str, String)> {
    let file = environment
        .value("ZOO_LOG_FILE")
        .unwrap_or_else(|| format!("{}.log", stem(environment)));
    // The audit log goes to the directory, too.
    let mut properties = vec![
        ("zookeeper.log.dir", environment.text("ZOO_LOG_DIR")),
        (LOG_FILE, file),
    ];

    // A variable of the scripts before 3.8, which environment files still set.
    properties.extend(
        environment
            .value("ZOO_LOG4J_PROP")
            .map(|level_and_targets| ("zookeeper.root.logger", level_and_targets)),
    );

    // ZooKeeper's script puts the flags after these defaults, so the flags win.
    let flags = flag_properties(environment);
    properties.retain(|(name, _)| !flags.contains_key(*name));
    properties
}

/// The properties in SERVER_JVMFLAGS and JVMFLAGS. The server reads them again and reports any
/// error.
fn flag_properties(environment: &Environment) -> BTreeMap<String, String> {
    let variable = |name: &str| {
        environment
            .value(name)
            .filter(|_| jvm::SERVER.contains(&name))
    };
    jvm::properties(jvm::SERVER, &[], &variable).unwrap_or_default()
}

/// Receives the output of a server that runs in the background.
pub(crate) fn out_file(environment: &Environment) -> PathBuf {
    PathBuf::from(environment.text("ZOO_LOG_DIR")).join(format!("{}.out", stem(environment)))
}

fn stem(environment: &Environment) -> String {
    format!(
        "zookeeper-{}-server-{}",
        environment.text("USER"),
        environment.host_name()
    )
}

/// `print-cmd`: what a shell would run for `start`.
pub(crate) fn print_command(environment: &Environment, config: &str) -> ExitCode {
    let program = crate::own_binary().unwrap_or_else(|_| "oxkeeper".into());
    let properties = properties(environment)
        .into_iter()
        .map(|(name, value)| format!(" -D{name}=\"{value}\""));
    let flags = flag_properties(environment)
        .into_iter()
        .map(|(name, value)| format!("-D{name}={value}"));
    let properties =
        properties.chain(flags.map(|flag| format!(" '{}'", flag.replace('\'', "'\\''"))));

    print_out(&format!(
        "\"{}\" server{} \"{config}\" > \"{}\" 2>&1 < /dev/null\n",
        program.display(),
        properties.collect::<String>(),
        out_file(environment).display()
    ));
    ExitCode::SUCCESS
}
