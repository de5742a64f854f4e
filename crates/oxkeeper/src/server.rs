//! `oxkeeper server`: reads the configuration, starts the server, waits for a signal.

use crate::signals::{self, StopSignals};
use crate::thread_dump::ThreadDump;
use crate::{Error, logging, time_zone};
use clap::Args;
use oxkeeper_config::internal::{configure_resolver, server_inputs};
use oxkeeper_config::jvm::{self, process_variable};
use oxkeeper_config::{Configuration, MainSource, ServerLog, read_text, usage};
use oxkeeper_machine::{descriptors, process};
use oxkeeper_server::http::HttpOptions;
use oxkeeper_server::observability::audit_log::AuditLog;
use oxkeeper_server::peer::address::resolve;
use oxkeeper_server::settings::{MemoryLimit, ServerSettings};
use oxkeeper_server::shared::options::FileOptions;
use oxkeeper_server::startup::{StartError, lock_resources};
use oxkeeper_server::storage::RealDisk;
use oxkeeper_server::storage::recovery::accept_loss::{accept_loss_after, advice, last_kept};
use oxkeeper_server::storage::recovery::resolve::{ZOO_CFG, keep_advice, quoted_path};
use oxkeeper_server::util::clock::Clock;
use oxkeeper_server::util::{command_target, random};
use oxkeeper_server::{Failure, FailureKind, Server};
use oxkeeper_storage::internal::fit_advice;
use oxkeeper_tools::place::ServerFiles;
use oxkeeper_types::Zxid;
use sd_notify::NotifyState;
use signal_hook::consts::SIGHUP;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

/// ZooKeeper's `ExitCode.INVALID_INVOCATION`.
const EXIT_CONFIG: u8 = 2;

#[derive(Args)]
#[command(
    override_usage = "oxkeeper server [OPTIONS] [ZOO_CFG]\n       \
                      oxkeeper server [OPTIONS] <PORT> <DATA_DIR> [TICK_TIME [MAX_CNXNS]]",
    after_help = "SIGTERM, SIGHUP or Ctrl-C shuts down cleanly; a second Ctrl-C exits at once. \
                  SIGQUIT logs a thread dump.\n\n\
                  Example:\n  oxkeeper server -Dzookeeper.snapCount=1000 /etc/oxkeeper/zoo.cfg"
)]
pub(crate) struct ServerArguments {
    /// Set a system property, as for Java
    #[arg(short = 'D', value_name = "KEY=VALUE")]
    properties: Vec<String>,
    /// Start despite corrupt logs by setting aside all data after ZXID
    #[arg(long, value_name = "ZXID")]
    accept_data_loss_after: Option<String>,
    /// Configuration file [default: port 2181, ./oxkeeper-data]
    #[arg(value_name = "ZOO_CFG", num_args = 0..=4)]
    words: Vec<String>,
}

pub(crate) fn run(arguments: &ServerArguments) -> ExitCode {
    #[cfg(target_os = "linux")]
    crate::huge_pages::turn_off();
    let dump_requests = match signals::prepare() {
        Ok(requests) => requests,
        Err(error) => {
            eprintln!("cannot handle signals: {error}");
            return ExitCode::FAILURE;
        }
    };

    let config = match configuration(arguments) {
        Ok(config) => config,
        Err(error) => {
            let _log = logging::start(&ServerLog::default(), None);
            let code = failed(
                &format!("Invalid config, exiting abnormally: {error}"),
                EXIT_CONFIG,
            );
            eprintln!("{}", usage("oxkeeper server"));
            return code;
        }
    };

    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    save_address_space();
    let memory_limit =
        MemoryLimit::from_configuration(&config).map_or(u64::MAX, |limit| limit.bytes);
    crate::allocator::stay_within(memory_limit);

    // SAFETY: the process has one thread until logging starts.
    let zone = unsafe {
        oxkeeper_sasl::export_krb5_config(&config.properties);
        time_zone::export(config.platform.time_zone.as_deref())
    };

    let _log = logging::start(&config.log, config.my_id.map(|id| id.0));
    tracing::info!("Starting {}", crate::version());
    let dump = ThreadDump::start(dump_requests);
    if let Some(file) = &config.config_file {
        command_target::set(file);
    }
    for warning in &config.warnings {
        tracing::warn!("{warning}");
    }
    if let Err(error) = zone {
        tracing::warn!("{error}");
    }
    if let Some(ensemble) = &config.ensemble {
        tracing::info!("Starting quorum peer, myid={}", ensemble.my_id.0);
    }

    let accepted = match arguments
        .accept_data_loss_after
        .as_deref()
        .map(oxkeeper_tools::verify::zxid)
        .transpose()
    {
        Ok(accepted) => accepted,
        Err(stopped) => {
            return failed(
                &format!("--accept-data-loss-after: {}", stopped.text),
                EXIT_CONFIG,
            );
        }
    };

    match http_options(&config, arguments) {
        Ok(http) => serve(&config, http, accepted, &dump),
        Err(error) => failed(&error.to_string(), EXIT_CONFIG),
    }
}

/// glibc reserves 64 MiB of address space for each thread's arena, although only C libraries use
/// its allocator. Under `ulimit -v`, a dozen threads would leave nothing of 1 GiB.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[allow(unsafe_code)]
fn save_address_space() {
    if rustix::process::getrlimit(rustix::process::Resource::As)
        .current
        .is_some()
    {
        // SAFETY: this only sets a parameter of the allocator, and no other thread runs yet.
        unsafe { libc::mallopt(libc::M_ARENA_MAX, 1) };
    }
}

fn http_options(config: &Configuration, arguments: &ServerArguments) -> Result<HttpOptions, Error> {
    let command_line: Vec<_> = arguments
        .properties
        .iter()
        .map(|word| property(word))
        .collect();
    let properties = jvm::properties(jvm::SERVER, &command_line, &process_variable)?;
    Ok(HttpOptions::from_configuration(config, &properties)?)
}

fn serve(
    config: &Configuration,
    http: HttpOptions,
    accepted: Option<Zxid>,
    dump: &ThreadDump,
) -> ExitCode {
    let mut signals = match StopSignals::register() {
        Ok(signals) => signals,
        Err(error) => return failed(&format!("cannot handle signals: {error}"), 1),
    };

    let settings = match ServerSettings::from_configuration(config, random::from_system()) {
        Ok(settings) => {
            settings.with_own_heap(crate::allocator::purge, crate::allocator::set_limit)
        }
        Err(error) => {
            let code = if awaits_dns(config) { 1 } else { EXIT_CONFIG };
            return failed(&error.to_string(), code);
        }
    };

    let members_file = settings
        .ensemble
        .as_ref()
        .and_then(|ensemble| ensemble.peers.members_file.as_ref());
    if let Some(Err(error)) = members_file.map(|file| file.check_writable()) {
        return failed(&error.to_string(), EXIT_CONFIG);
    }

    let files = settings.files.clone();
    let audit = settings.audit.clone();
    if !crate::full_disk::wait_for_space(&files, &|| signals.is_stopping()) {
        return ExitCode::SUCCESS;
    }

    let started = lock_resources(&settings).and_then(|lock| {
        if let Some(last) = accepted {
            set_aside(&files, last)?;
        }
        if let Err(error) = descriptors::raise_limit() {
            tracing::warn!(
                "cannot raise the open file limit: {error}. Set it with ulimit -n or LimitNOFILE."
            );
        }

        let builder = Server::builder()
            .disk(Arc::new(RealDisk))
            .on_failure(exit_or_restart);
        let server = builder.start_prepared(settings, http, &|| signals.is_stopping())?;
        Ok((server, lock))
    });
    let (server, _lock) = match started {
        Ok(started) => started,
        Err(error) => {
            if let Some(audit) = audit {
                AuditLog::tell_of_failed_start(audit, Clock::wall());
            }
            let text = with_advice(&error, &files, config.config_file.as_deref());
            return failed(&text, u8::try_from(error.exit_code()).unwrap_or(1));
        }
    };

    signals.on_started();
    dump.add_metrics(server.metrics_reader());
    log_started(config);
    #[cfg(target_os = "linux")]
    crate::huge_pages::start(&crate::allocator::LIMIT);
    // Even without a quorum: an operator who starts the members one by one must not be blocked.
    notify_systemd(NotifyState::Ready);

    match signals.wait() {
        Some(SIGHUP) => {
            tracing::warn!(
                "SIGHUP: stopping, as ZooKeeper does; this signal does not reload the configuration"
            )
        }
        Some(signal) => {
            tracing::info!("signal {signal}: stopping")
        }
        None => {}
    }

    notify_systemd(NotifyState::Stopping);
    server.stop_before_exit();
    tracing::info!("stopped");
    ExitCode::SUCCESS
}

/// The systemd unit gives up after [`EXIT_CONFIG`], but a name that does not resolve during boot
/// may do so later.
fn awaits_dns(config: &Configuration) -> bool {
    let addresses = [
        &config.client.client_address,
        &config.client.secure_client_address,
    ];
    std::env::var_os("NOTIFY_SOCKET").is_some()
        && addresses
            .into_iter()
            .flatten()
            .any(|at| resolve("", at).is_err())
}

/// Runs on the failing thread, so no other thread is waited for.
fn exit_or_restart(failure: &Failure) {
    match failure.kind() {
        FailureKind::RestartRequired => {
            #[cfg(target_os = "linux")]
            crate::huge_pages::restore_inherited();
            process::restart()
        }
        _ => process::exit(failure.exit_code()),
    }
}

/// ZooKeeper's texts, which Testcontainers modules and start scripts wait for.
fn log_started(config: &Configuration) {
    if config.ensemble.is_none() {
        tracing::info!(
            "PrepRequestProcessor (sid:0) started, reconfigEnabled={}",
            config.reconfig_enabled
        );
    }
    tracing::info!(
        "ZooKeeper audit is {}.",
        if config.audit.file.is_some() {
            "enabled"
        } else {
            "disabled"
        }
    );
}

/// Moves aside the data after `last`, as the operator requested.
fn set_aside(files: &FileOptions, last: Zxid) -> Result<(), StartError> {
    let moved = accept_loss_after(Arc::new(RealDisk), &files.dirs, &files.recover, last)?;
    if moved.is_empty() {
        tracing::info!(
            "--accept-data-loss-after {last}: no repair is needed and nothing was moved; remove \
             the option"
        );
    }
    moved
        .iter()
        .for_each(|moved| tracing::warn!("data loss after zxid {last} accepted: {moved}"));
    Ok(())
}

/// The error, and the command that would let the server start, if there is one.
fn with_advice(error: &StartError, files: &FileOptions, config: Option<&Path>) -> String {
    let StartError::Storage(refusal) = error else {
        return error.to_string();
    };

    let config = config.map(quoted_path);
    let named = config.as_deref().unwrap_or(ZOO_CFG);
    let text = fit_advice(&refusal.with_config(named), named, &files.recover);

    let last = last_kept(Arc::new(RealDisk), &files.dirs, &files.recover, refusal);
    match (last, config) {
        (Ok(Some(last)), Some(config)) => {
            format!("{text}. {}", keep_advice(last, &config, &files.recover))
        }
        (Ok(Some(last)), None) => format!("{text}. {}", advice(last)),
        // The original error already explains why the files cannot be read.
        (Ok(None) | Err(_), _) => text,
    }
}

/// The data directories of this configuration, for offline tools, which take the error as text.
pub(crate) fn files_of(config: &Path) -> Result<ServerFiles, String> {
    let config =
        configuration_in(&config.to_string_lossy(), &[]).map_err(|error| error.to_string())?;
    let FileOptions { dirs, recover, .. } = FileOptions::from_configuration(&config, 0);
    Ok(ServerFiles { dirs, recover })
}

/// The configuration that a server would load from this file and these `-D` properties.
pub(crate) fn configuration_in(file: &str, properties: &[String]) -> Result<Configuration, Error> {
    configuration(&ServerArguments {
        properties: properties.to_vec(),
        accept_data_loss_after: None,
        words: vec![file.to_owned()],
    })
}

/// Notifies systemd in a unit of type `notify`, and does nothing elsewhere.
fn notify_systemd(state: NotifyState) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::warn!("cannot notify the service manager at NOTIFY_SOCKET: {error}");
    }
}

fn failed(text: &str, code: u8) -> ExitCode {
    match oxkeeper_scripts::container::failure_advice() {
        Some(advice) => tracing::error!("{text}. {advice}"),
        None => tracing::error!("{text}"),
    }
    ExitCode::from(code)
}

/// Loads the file, the short form or the defaults, with the properties from the command line and
/// the environment. This process then resolves names as that server would.
fn configuration(arguments: &ServerArguments) -> Result<Configuration, Error> {
    let main = match arguments.words.as_slice() {
        [] => MainSource::Defaults,
        [path] => {
            let text = read_text(Path::new(path)).map_err(|error| {
                format!("{path}: {error}; expected a zoo.cfg that this user can read")
            })?;
            MainSource::File {
                path: path.clone(),
                text: text.ok_or_else(|| format!("{path}: there is no such file"))?,
            }
        }
        words => MainSource::Arguments(words.to_vec()),
    };

    let properties = arguments.properties.iter().map(|word| property(word));
    let inputs = server_inputs(main, properties.collect());
    let config = Configuration::load(&inputs, &process_variable, &mut |path| read_text(path))?;
    configure_resolver(&config.platform);
    Ok(config)
}

/// `key=value`; a key alone is empty, as on Java's command line.
pub(crate) fn property(word: &str) -> (String, String) {
    let (key, value) = word.split_once('=').unwrap_or((word, ""));
    (key.to_owned(), value.to_owned())
}
