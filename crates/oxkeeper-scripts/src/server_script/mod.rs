//! `zkServer.sh`: the output and checks common to its commands, and their dispatch.
//!
//! Output and exit status match ZooKeeper's script, except that an unknown command and a missing
//! configuration exit with status 1.

mod launch;
pub(crate) mod next_start;
mod pid_file;
mod start;
mod status;
mod stop;
mod unit;

use crate::environment::Environment;
use crate::zoo_cfg::ZooCfg;
use crate::{FAILED, fail, note, print_out};
use oxkeeper_types::release::COMPATIBLE_WITH;
use pid_file::PidFile;
use std::path::Path;
use std::process::ExitCode;

/// The location of the PID file is unknown.
#[derive(Debug, thiserror::Error)]
enum PidFileError {
    #[error("{config}: dataDir is missing; {key} is an unknown key, did you mean dataDir?")]
    MisspelledDataDir { config: String, key: String },

    #[error("{config}: dataDir is missing; expected a line dataDir=DIRECTORY")]
    MissingDataDir { config: String },
}

/// The context of every command that deals with a server.
struct Script {
    environment: Environment,
    /// Path of the configuration.
    config: String,
    zoo_cfg: ZooCfg,
}

pub fn run(words: Vec<String>) -> ExitCode {
    match Environment::read(words) {
        Ok(environment) => command(environment),
        Err(code) => code,
    }
}

fn command(environment: Environment) -> ExitCode {
    print_jmx_notice(&environment);
    let action = environment.words.first().cloned().unwrap_or_default();
    let config = environment.config(environment.words.get(1).map(String::as_str));
    note(&format!("Using config: {config}"));

    match action.as_str() {
        "start" => with_config(environment, config, start::start),
        "start-foreground" => with_config(environment, config, start::start_foreground),
        "stop" => with_config(environment, config, stop::stop),
        "status" => with_config(environment, config, |script| status::status(&script)),
        "restart" => restart(&environment, config),
        "print-cmd" => launch::print_command(&environment, &config),
        "print-classpath" => {
            // ZooKeeper's output without the jars.
            print_out(&format!(
                "CLASSPATH={}:{}\n",
                environment.text("ZOOCFGDIR"),
                environment.text("CLASSPATH")
            ));
            ExitCode::SUCCESS
        }
        "version" => {
            print_out(&format!(
                "Apache ZooKeeper, version {COMPATIBLE_WITH} by oxkeeper {}\n",
                env!("CARGO_PKG_VERSION")
            ));
            ExitCode::SUCCESS
        }
        "upgrade" => {
            print_out(
                "There is nothing to upgrade: the server reads the files of ZooKeeper 3.4 and \
                 later directly.\n",
            );
            ExitCode::SUCCESS
        }
        other => {
            let called = &environment.called;
            match other {
                "" => note(&format!("{called}: expected a command")),
                _ => note(&format!("{called}: unknown command '{other}'")),
            }
            fail(&format!(
                "Usage: {called} [--config <conf-dir>] \
                 {{start|start-foreground|stop|version|restart|status|print-cmd}}"
            ))
        }
    }
}

/// There is no JMX, but the line is there: scripts count lines.
fn print_jmx_notice(environment: &Environment) {
    let is_disabled = environment
        .value("JMXDISABLE")
        .is_some_and(|value| value != "false");
    note(if is_disabled {
        "JMX disabled by user request"
    } else {
        "ZooKeeper JMX enabled by default"
    });

    if let Some(port) = environment.value("JMXPORT").filter(|_| !is_disabled) {
        note(&format!(
            "JMXPORT={port} is ignored: JMX is not supported; use the four-letter word mntr for \
             metrics"
        ));
    }
}

/// Runs a command that needs the configuration. Like ZooKeeper's script, it fails if required
/// directories are missing.
fn with_config(
    environment: Environment,
    config: String,
    command: impl FnOnce(Script) -> ExitCode,
) -> ExitCode {
    let zoo_cfg = match ZooCfg::load(Path::new(&config)) {
        Ok(zoo_cfg) => zoo_cfg,
        Err(error) => return fail(&error),
    };

    if environment
        .value("ZOO_DATADIR_AUTOCREATE_DISABLE")
        .is_some()
    {
        let is_missing = |key: &str| {
            zoo_cfg
                .value(key)
                .filter(|dir| !Path::new(dir).join("version-2").is_dir())
        };
        let missing = is_missing("dataDir").map(|dir| ("data", dir));
        if let Some((what, dir)) =
            missing.or_else(|| is_missing("dataLogDir").map(|dir| ("txnlog", dir)))
        {
            if let Err(error) =
                oxkeeper_storage::internal::check_access(&Path::new(dir).join("version-2"))
            {
                return fail(&error.to_string());
            }
            print_out(&format!(
                "ZooKeeper {what} directory is missing at {dir} fix the path or run initialize\n"
            ));
            return ExitCode::from(FAILED);
        }
    }

    command(Script {
        environment,
        config,
        zoo_cfg,
    })
}

/// Prints the output of `stop` and then of `start`, as ZooKeeper's script does. That one loses
/// `--config` on the way.
fn restart(environment: &Environment, config: String) -> ExitCode {
    // A unit that runs but is not enabled would no longer be in charge after `stop`.
    let script = ZooCfg::load(Path::new(&config)).map(|zoo_cfg| Script {
        environment: environment.clone(),
        config,
        zoo_cfg,
    });
    if script.is_ok_and(|script| unit::manages(&script)) {
        return unit::run(
            "restart",
            "Stopping zookeeper ... ",
            "STOPPED\nStarting zookeeper ... STARTED\n",
        );
    }

    let again = |action: &str| {
        let words = environment.words.iter().skip(1).cloned();
        let words = [
            "--config".to_owned(),
            environment.text("ZOOCFGDIR"),
            action.to_owned(),
        ]
        .into_iter()
        .chain(words);
        run(words.collect())
    };

    let stopped = again("stop");
    if stopped == ExitCode::SUCCESS {
        again("start")
    } else {
        stopped
    }
}

impl Script {
    /// The server's PID file. An error includes the next step.
    fn pid_file(&self) -> Result<PidFile, PidFileError> {
        if let Some(path) = self.environment.value("ZOOPIDFILE") {
            return Ok(PidFile::new(path.into()));
        }
        if let Some(dir) = self.zoo_cfg.data_dir() {
            return Ok(PidFile::new(dir.join("zookeeper_server.pid")));
        }

        let config = self.config.clone();
        Err(match self.zoo_cfg.misspelling_of("dataDir") {
            Some(key) => PidFileError::MisspelledDataDir {
                config,
                key: key.to_owned(),
            },
            None => PidFileError::MissingDataDir { config },
        })
    }
}
