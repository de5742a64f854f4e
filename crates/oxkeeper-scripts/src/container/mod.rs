//! The entry point of container images: `docker-entrypoint.sh` of the official ZooKeeper image,
//! `/entrypoint.sh` and `/run.sh` of Bitnami's, and `/etc/confluent/docker/run` of Confluent's. It
//! writes the files that the variables describe, and then executes the command.
//!
//! A leading `--root DIR` prefixes every path with DIR, for testing without a container.

mod bitnami;
mod bitnami_auth;
mod confluent;
pub(crate) mod cub;
mod error;
mod files;
pub mod health;
mod hooks;
mod jaas_file;
mod mixed;
mod official;
mod persistent_config;
mod plan;
mod program;
mod root_acl;
mod session;
#[cfg(test)]
mod tests;
mod variables;
mod volumes;

pub use crate::environment::conf_dir_in_use;

use crate::environment::Environment;
use crate::{fail, note};
use error::SetupError;
use mixed::plan;
use program::{Program, User};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use variables::Variables;
use volumes::is_same;

/// The default command of both images.
const SERVER: [&str; 2] = ["zkServer.sh", "start-foreground"];

/// The default command of Confluent's image.
const CONFLUENT_RUN: &str = "/etc/confluent/docker/run";

/// The variable whose text the server adds to the error of a failed start.
const FAILURE_ADVICE: &str = "OXKEEPER_FAILURE_ADVICE";

/// The image whose script was called.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Script {
    Official,
    Bitnami,
    Confluent,
}

/// What the entry point knows about the origin of the configuration, for a start that has failed.
/// Not API.
#[doc(hidden)]
pub fn failure_advice() -> Option<String> {
    std::env::var(FAILURE_ADVICE).ok()
}

/// Prepares the container and executes the command. The variables of all three images apply.
/// `own_names` are this binary's other names, for an image without links.
pub fn run(words: Vec<String>, own_names: &[&str]) -> ExitCode {
    enter(words, own_names, Script::Official)
}

/// `/entrypoint.sh` of Bitnami's image.
pub fn run_bitnami(words: Vec<String>, own_names: &[&str]) -> ExitCode {
    enter(words, own_names, Script::Bitnami)
}

/// `/etc/confluent/docker/run`, which starts a server. Not API.
#[doc(hidden)]
pub fn run_confluent(words: Vec<String>, own_names: &[&str]) -> ExitCode {
    enter(words, own_names, Script::Confluent)
}

/// Bitnami's `/run.sh`: starts a server, never as root.
pub fn run_server(words: Vec<String>, own_names: &[&str]) -> ExitCode {
    let words = SERVER
        .iter()
        .map(|word| (*word).to_owned())
        .chain(words)
        .collect();
    let user = program::is_root().then(|| User::of_image(&Variables::of_process(Path::new(""))));

    Program {
        words,
        own_names,
        own_first: false,
        user,
        environment: Environment::new(Vec::new()),
    }
    .exec()
}

fn enter(mut words: Vec<String>, own_names: &[&str], script: Script) -> ExitCode {
    let all_words = words.clone();
    let mut root = PathBuf::new();
    if words.first().is_some_and(|word| word == "--root") {
        match words.get(1) {
            Some(dir) => root = PathBuf::from(dir),
            None => return fail("--root: expected a directory"),
        }
        words.drain(..2);
    }

    let is_bitnami = script == Script::Bitnami;
    let is_confluent = script == Script::Confluent || words == [CONFLUENT_RUN];
    if words.is_empty() || is_confluent {
        words = SERVER.iter().map(|word| (*word).to_owned()).collect();
    }

    let own_first = !root.as_os_str().is_empty();
    let name = Path::new(&words[0])
        .file_name()
        .and_then(|name| name.to_str())
        .unwrap_or_default();
    let is_server = matches!(name, "zkServer.sh" | "run.sh");
    let mut variables = Variables::of_process(&root);

    if let [option, server_pid] = &words[..]
        && option == root_acl::OPTION
    {
        return plan(&variables, true).map_or_else(
            |error| fail(&error),
            |plan| root_acl::run(&plan, server_pid),
        );
    }

    if is_confluent && let Err(error) = files::remove_configuration(&variables) {
        return fail(&error);
    }

    let mut environment = Environment::new(words.clone());
    if is_server && program::is_root() {
        // As in the official image, re-execute as the server's user for everything else.
        let user = User::of_image(&variables);
        let owned = plan(&variables, is_bitnami)
            .map_err(SetupError::Plan)
            .and_then(|plan| files::change_owner(&plan.directories, &user));
        return match owned {
            Ok(()) => program::exec_as(all_words, user),
            Err(error) => fail(&error),
        };
    }

    if let Err(code) = hooks::run(
        &variables.below_root("/docker-entrypoint.d"),
        &mut environment,
        &mut variables,
    ) {
        return code;
    }

    // Bitnami's scripts prepare nothing for other commands; the official image's do, though such a
    // command needs none of it.
    let needs_files = is_server || !(is_bitnami || bitnami::is_selected(&variables));
    let prepared = if needs_files {
        prepare(&variables, is_bitnami, is_server)
    } else {
        Ok(Vec::new())
    };
    match prepared {
        Ok(exports) => exports
            .into_iter()
            .for_each(|(name, value)| environment.set(name, value)),
        Err(error) if is_server => {
            if let Some(name) = bitnami::selected_by(&variables).filter(|_| !is_bitnami) {
                note(&format!(
                    "{name} is set, so the variables and defaults of Bitnami's image apply"
                ));
            }
            return fail(&error);
        }
        Err(error) => note(&error),
    }

    if is_server
        && let Err(error) = plan(&variables, is_bitnami)
            .map_err(SetupError::Plan)
            .and_then(|plan| root_acl::spawn_if_pending(&plan, &root, &environment))
    {
        return fail(&error);
    }

    Program {
        words,
        own_names,
        own_first,
        user: None,
        environment,
    }
    .exec()
}

/// Writes the files, and returns the variables with which the command finds them.
fn prepare(
    variables: &Variables,
    is_bitnami: bool,
    is_server: bool,
) -> Result<Vec<(&'static str, String)>, SetupError> {
    let mut plan = plan(variables, is_bitnami)?;
    plan.notes.iter().for_each(note);
    files::make_directories(&plan.directories)?;

    let spare = files::spare_dir(variables);
    let jaas = (!plan.auth.jaas.is_empty())
        .then(|| jaas_file::write(&plan.auth.jaas, &plan.conf_dir, &spare))
        .transpose()?;
    plan.always.extend(
        jaas.as_ref()
            .map(|path| (bitnami_auth::JAAS_KEY, path.display().to_string())),
    );

    let conf_dir = files::write_configuration(&plan, &spare)?;
    if let Some(path) = &jaas {
        // Later commands look in the spare directory only if the usual one has no zoo.cfg.
        let shell_dir = if plan.conf_dir.join("zoo.cfg").exists() {
            &plan.conf_dir
        } else {
            &conf_dir
        };
        jaas_file::offer_to_shell(path, shell_dir);
    }

    root_acl::mark_if_new(&plan)?;
    files::write_my_id(&plan, variables)?;
    if is_server {
        files::touch_audit_log(&plan.log_dir);
    }

    // A configuration that the user has supplied and named takes precedence.
    let named = variables
        .value("ZOOCFGDIR")
        .map(|dir| variables.below_root(dir));
    let named = named.filter(|dir| dir.join("zoo.cfg").is_file() && !is_same(dir, &plan.conf_dir));
    let uses_other_file = named.is_some()
        || variables
            .value("ZOOCFG")
            .is_some_and(|name| name != "zoo.cfg");
    if uses_other_file && !bitnami_auth::settings(variables).is_empty() {
        return Err(SetupError::AuthWithOtherConfig);
    }

    let conf_dir = named.unwrap_or(conf_dir);
    let advice = mixed::failure_advice(&plan, variables, is_bitnami).filter(|_| is_server);
    let mut exports = plan.exports;
    exports.extend(advice.map(|text| (FAILURE_ADVICE, text)));
    if is_server
        && let Some(copy) = persistent_config::refresh(variables, &conf_dir, &plan.data_dir)?
    {
        exports.push(("ZOOCFG", copy.display().to_string()));
    }
    exports.push(("ZOOCFGDIR", conf_dir.display().to_string()));
    exports.push(("ZOO_LOG_DIR", plan.log_dir.display().to_string()));

    Ok(exports)
}

/// A shell's exit status for a missing command.
const NO_COMMAND: u8 = 127;
