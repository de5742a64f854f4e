//! Gives this process the environment of the next start, and loads the configuration in it.

use super::process::Process;
use crate::Request;
use crate::facts::setup::{NextStart, properties_of};
use crate::facts::{Fact, Properties, Unloadable};
use oxkeeper_config::internal::{configure_resolver, server_inputs};
use oxkeeper_config::jvm::{self, process_variable};
use oxkeeper_config::{Configuration, Inputs, MainSource, properties, read_text};
use oxkeeper_scripts::internal::{StartEnvironment, script_files};
use std::cell::Cell;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// Kafka's scripts and Debian's service pass these to Java. Oxkeeper does not read them, because
/// other programs on the host use the same names.
const FOREIGN_VARIABLES: [&str; 3] = ["KAFKA_OPTS", "EXTRA_ARGS", "JAVA_OPTS"];

/// The configuration that the next start would load.
pub struct Prepared {
    pub(super) config: Result<Configuration, Unloadable>,
    pub(super) inputs: Inputs,
    pub(super) next_start: NextStart,
}

/// Reads the files that `zkServer.sh` or the systemd unit would read, and adopts their variables,
/// limits and working directory.
///
/// # Safety
///
/// No other thread may be running; see [`std::env::set_var`].
pub unsafe fn prepare(request: &Request) -> Prepared {
    let inherited = jvm::SERVER.into_iter().flat_map(flags_in).collect();
    let mut path = PathBuf::from(&request.config);
    let absolute = std::path::absolute(&path).unwrap_or_else(|_| path.clone());
    let process = Process::given(&path);

    // Such a server is restarted in the same way.
    let is_direct = process.as_ref().is_some_and(Process::was_started_directly);
    let uses_script = request.is_rollback || !is_direct;
    let environment = StartEnvironment::read(&absolute, uses_script);

    let mut stored = Vec::new();
    if let Ok(environment) = &environment {
        // SAFETY: guaranteed by the caller.
        stored = unsafe { environment.adopt() };
    }
    if std::path::absolute(&path).is_ok_and(|now| now != absolute) {
        path = absolute;
    }

    let properties = [&stored[..], &request.properties].concat();
    let server_uid = process.and_then(|process| process.uid());
    let (inputs, config) = load(&path, properties, server_uid);
    if let Ok(config) = &config {
        configure_resolver(&config.platform);
        // SAFETY: guaranteed by the caller.
        unsafe { oxkeeper_sasl::export_krb5_config(&config.properties) };
    }

    let files = environment.map(|environment| environment.files).into();
    let next_start = NextStart {
        inherited,
        ..describe(files, &stored, &inputs.properties)
    };
    Prepared {
        config,
        inputs,
        next_start,
    }
}

fn load(
    path: &Path,
    properties: Vec<(String, String)>,
    server_uid: Option<u32>,
) -> (Inputs, Result<Configuration, Unloadable>) {
    let is_forbidden = Cell::new(false);
    let mut read = |path: &Path| {
        read_text(path).inspect_err(|error| {
            is_forbidden.set(error.kind() == ErrorKind::PermissionDenied);
        })
    };

    let name = path.display().to_string();
    let mut inputs = server_inputs(MainSource::Defaults, properties);
    let loaded = match read(path) {
        Err(error) => Err(format!(
            "{name}: {error}; expected a zoo.cfg that this user can read"
        )),
        Ok(None) => Err(format!("{name}: there is no such file")),
        Ok(Some(text)) => {
            inputs.main = MainSource::File { path: name, text };
            Configuration::load(&inputs, &process_variable, &mut read)
                .map_err(|error| error.to_string())
        }
    };

    let own_uid = rustix::process::geteuid().as_raw();
    let server_uid = server_uid.filter(|uid| is_forbidden.get() && *uid != own_uid);
    let config = loaded.map_err(|error| Unloadable { error, server_uid });
    (inputs, config)
}

/// A trial may run on any host, so it does not run the scripts of the servers' hosts.
pub(super) fn of_trial(config: &Configuration, properties: &[(String, String)]) -> NextStart {
    let scripts = config.config_file.as_deref().map(script_files);
    let files = match scripts.unwrap_or_default().first() {
        None => Fact::Observed(Vec::new()),
        Some(script) => Fact::Unknown(format!(
            "{} is read by zkServer.sh, but not by a trial; pass its -D properties",
            script.display()
        )),
    };
    describe(files, properties, properties)
}

/// `stored` and `all` are the server's command line without and with that of the check.
fn describe(
    files: Fact<Vec<PathBuf>>,
    stored: &[(String, String)],
    all: &[(String, String)],
) -> NextStart {
    // Loading the configuration reports any error in them.
    let options = |command_line| {
        jvm::options(jvm::SERVER, command_line, &process_variable, &mut read_text)
            .unwrap_or_default()
    };

    NextStart {
        files,
        options: options(all),
        stored: properties_of(&options(stored)),
        inherited: Properties::new(),
        foreign: FOREIGN_VARIABLES.map(|name| (name, flags_in(name))).into(),
    }
}

fn flags_in(variable: &str) -> Properties {
    properties::of_flags(&process_variable(variable).unwrap_or_default()).collect()
}
