//! `oxkeeper healthcheck`: liveness and readiness of the container's server. It uses four-letter
//! words, and finds the port as `zkServer.sh status` does.

use super::session::SessionError;
use crate::client_port::{self, ClientPort, PortError};
use crate::environment::Environment;
use crate::error::TlsSetupError;
use crate::four_letter::{self, Tls};
use crate::zoo_cfg::ZooCfg;
use crate::{client_tls, fail, note, print_out};
use oxkeeper_client::Login;
use oxkeeper_config::jvm;
use oxkeeper_tls::client::PemFiles;
use oxkeeper_types::internal::Srvr;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Question {
    /// The server responds. One without a quorum counts, because a restart would not help it.
    Live,
    /// The server serves clients, as a member of a quorum or standalone.
    Ready,
}

/// Why a health check failed.
#[derive(Debug, thiserror::Error)]
enum HealthError {
    #[error(transparent)]
    Port(#[from] PortError),

    #[error(transparent)]
    Tls(#[from] TlsSetupError),

    #[error(transparent)]
    Session(#[from] SessionError),

    #[error(transparent)]
    Query(#[from] io::Error),

    #[error("--login needs a value, or a JAAS file with a Client section in CLIENT_JVMFLAGS")]
    MissingLogin,

    #[error("{host}:{port}: {REJECTED}")]
    Rejected { host: String, port: u16 },

    #[error("{error}; {FOR_PROBES}")]
    CertificateRefused { error: io::Error },

    #[error("{host}:{port}: {reason}")]
    NotServing {
        host: String,
        port: u16,
        reason: NotServing,
    },

    #[error("{host}:{port}: no status command is enabled; add srvr to 4lw.commands.whitelist")]
    NoStatusCommand { host: String, port: u16 },
}

/// Why a running server is not ready. `advice` holds its own hints, each after a line feed.
#[derive(PartialEq, Debug, thiserror::Error)]
enum NotServing {
    #[error("the server is running but has no quorum{advice}")]
    NoQuorum { advice: String },

    #[error("the server is running but is more than syncLimit behind the leader")]
    Lagging,

    #[error("the server is read-only because it has no quorum{advice}")]
    ReadOnly { advice: String },
}

/// The words that report a server's mode, starting with the most likely to be allowed.
const WORDS: &[&str] = &["srvr", "mntr", "stat", "isro"];
const NOT_ALLOWED: &str = "is not executed because it is not in the whitelist";

const FOR_PROBES: &str = "pass a client's certificate with --tls-cert. Without one, the server \
                          must trust the CA of its own certificate, or have a loopback-only \
                          clientPort (clientPortAddress=127.0.0.1)";

const REJECTED: &str =
    "the server closed the connection at once, as it does at maxCnxns or maxClientCnxns";

/// `config` is the path of a zoo.cfg. By default it is found from the environment, as in
/// `zkServer.sh`.
pub fn run(question: Question, config: Option<PathBuf>, timeout: Duration) -> ExitCode {
    run_with_certificate(question, config, &PemFiles::default(), timeout)
}

/// `certificate` is presented to a TLS port instead of the server's own. Not API.
#[doc(hidden)]
pub fn run_with_certificate(
    question: Question,
    config: Option<PathBuf>,
    certificate: &PemFiles,
    timeout: Duration,
) -> ExitCode {
    let (environment, config) = match locate(config) {
        Ok(found) => found,
        Err(code) => return code,
    };
    let zoo_cfg = match ZooCfg::load(&config) {
        Ok(zoo_cfg) => zoo_cfg,
        Err(error) => return fail(&error),
    };

    let healthy = match client_port::require(&config) {
        Err(error) => Err(error.into()),
        Ok(port) if port.is_secure => {
            let own = if *certificate == PemFiles::default() {
                client_tls::of_server(&environment, &zoo_cfg)
            } else {
                Ok(None)
            };
            own.and_then(|own| client_tls::probe_contexts(certificate, own))
                .map_err(HealthError::Tls)
                .and_then(|contexts| check_with_any(question, &port, &contexts, timeout))
        }
        Ok(port) => check(question, &port, &None, timeout),
    };
    report(healthy)
}

/// Checks that the server is ready and accepts a SASL login: that of a `--login` option, or else of
/// the JAAS properties.
///
/// # Safety
///
/// No other thread may be running, because this may set `KRB5_CONFIG`.
pub unsafe fn run_with_login(
    option: Option<&str>,
    config: Option<PathBuf>,
    timeout: Duration,
) -> ExitCode {
    let (environment, config) = match locate(config) {
        Ok(found) => found,
        Err(code) => return code,
    };

    let properties = match client_tls::flags(&environment, jvm::CLIENT) {
        Ok(properties) => properties,
        Err(error) => return fail(&error),
    };
    // SAFETY: guaranteed by the caller.
    unsafe { oxkeeper_client::login::export_krb5_config(&properties) };

    match Login::resolve(option, &properties) {
        Ok(login) => report(log_in(&environment, &config, login, timeout)),
        Err(error) => fail(&error),
    }
}

fn log_in(
    environment: &Environment,
    config: &Path,
    login: Option<Login>,
    timeout: Duration,
) -> Result<String, HealthError> {
    let login = login.ok_or(HealthError::MissingLogin)?;

    // Only a server with a quorum grants this session.
    super::session::run(environment, config, login, timeout, |_| Ok(()))?;
    Ok("ready: logged in".into())
}

fn locate(config: Option<PathBuf>) -> Result<(Environment, PathBuf), ExitCode> {
    let environment = match config {
        Some(_) => Environment::new(Vec::new()),
        None => Environment::read(Vec::new())?,
    };
    client_tls::resolve_names_by(&environment, jvm::SERVER);

    let config = config.unwrap_or_else(|| environment.config(None).into());
    Ok((environment, config))
}

fn report(healthy: Result<String, HealthError>) -> ExitCode {
    match healthy {
        Ok(state) => {
            print_out(&format!("{state}\n"));
            ExitCode::SUCCESS
        }
        Err(error) => fail(&error),
    }
}

/// Bitnami's `healthcheck.sh`, a liveness check.
pub fn run_script(_words: Vec<String>) -> ExitCode {
    let seconds = Environment::new(Vec::new())
        .value("ZOO_HC_TIMEOUT")
        .and_then(|text| {
            text.parse()
                .inspect_err(|_| {
                    note(&format!(
                        "ZOO_HC_TIMEOUT={text} is ignored: expected whole seconds"
                    ))
                })
                .ok()
        });

    run(
        Question::Live,
        None,
        seconds.map_or(four_letter::DEFAULT_TIMEOUT, Duration::from_secs),
    )
}

/// Tries the next context if the server refuses a certificate, which ZooKeeper may do without an
/// alert.
fn check_with_any(
    question: Question,
    port: &ClientPort,
    contexts: &[Tls],
    timeout: Duration,
) -> Result<String, HealthError> {
    let started = Instant::now();
    let mut result = check(question, port, &contexts[0], timeout);
    for tls in &contexts[1..] {
        if let Err(HealthError::CertificateRefused { .. } | HealthError::Rejected { .. }) = result {
            result = check(
                question,
                port,
                tls,
                timeout.saturating_sub(started.elapsed()),
            );
        }
    }
    result
}

fn check(
    question: Question,
    port: &ClientPort,
    tls: &Tls,
    timeout: Duration,
) -> Result<String, HealthError> {
    let started = Instant::now();
    let query = |word: &str| {
        let left = timeout.saturating_sub(started.elapsed());
        four_letter::ask(&port.host, port.port, tls, word, left)
    };
    // The server has rejected our certificate.
    let is_refusal = |error: &io::Error| tls.is_some() && error.kind() == ErrorKind::InvalidData;

    if question == Question::Live {
        // Whether `ruok` is allowed does not matter: a refusal is a sign of life.
        return match query("ruok") {
            response if is_rejected(&response) => Ok(format!("live: {REJECTED}")),
            Ok(_) => Ok("live".into()),
            Err(error) if is_refusal(&error) => Ok(format!("live: {error}")),
            Err(error) => Err(HealthError::Query(error)),
        };
    }

    for word in WORDS {
        let response = query(word);
        if is_rejected(&response) {
            return Err(HealthError::Rejected {
                host: port.host.clone(),
                port: port.port,
            });
        }

        let response = response.map_err(|error| match is_refusal(&error) {
            true => HealthError::CertificateRefused { error },
            false => HealthError::Query(error),
        })?;
        if let Some(state) = state(&response) {
            return state
                .map(|mode| format!("ready: {mode}"))
                .map_err(|reason| HealthError::NotServing {
                    host: port.host.clone(),
                    port: port.port,
                    reason,
                });
        }
    }

    Err(HealthError::NoStatusCommand {
        host: port.host.clone(),
        port: port.port,
    })
}

/// Only a running server accepts a connection and then closes it. One that hangs leaves it in the
/// backlog.
fn is_rejected(response: &io::Result<String>) -> bool {
    use ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    response.as_ref().map_or_else(
        |error| matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof),
        String::is_empty,
    )
}

/// Parses a response: the mode of a serving server, or why it does not serve. `None` if it shows
/// neither.
fn state(response: &str) -> Option<Result<&str, NotServing>> {
    if response.contains(NOT_ALLOWED) {
        return None;
    }

    let srvr = Srvr(response);
    let advice: String = srvr.advice().flat_map(|line| ["\n", line]).collect();
    if advice.contains("(leaderServes=no)") {
        return Some(Ok("leader (leaderServes=no)"));
    }
    if advice.contains("caught up with the leader") {
        return Some(Err(NotServing::Lagging));
    }
    if srvr.is_not_serving() || response == "null" {
        return Some(Err(NotServing::NoQuorum { advice }));
    }

    let of_mntr = response
        .lines()
        .find_map(|line| line.strip_prefix("zk_server_state\t"));
    let mode = srvr.mode().or(of_mntr);
    match mode.or(Some(response)).map(str::trim)? {
        "ro" | "read-only" => Some(Err(NotServing::ReadOnly { advice })),
        "rw" => Some(Ok("serving")),
        _ => mode.map(Ok),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_server_of_a_quorum_is_ready() {
        assert_eq!(
            state("Zookeeper version: 3.9.5\nMode: follower\nNode count: 5\n"),
            Some(Ok("follower"))
        );
        assert_eq!(
            state("zk_version\t3.9.5\nzk_server_state\tstandalone\n"),
            Some(Ok("standalone"))
        );
        assert_eq!(state("rw"), Some(Ok("serving")));

        for response in [
            "null",
            "ro",
            "Mode: read-only\n",
            "This ZooKeeper instance is not currently serving requests\n",
        ] {
            assert!(matches!(state(response), Some(Err(_))), "{response}");
        }

        assert_eq!(
            state("srvr is not executed because it is not in the whitelist.\n"),
            None
        );
        assert_eq!(state("something else"), None);

        let advised =
            state("This ZooKeeper instance is not currently serving requests\nAdvice: run this\n");
        assert_eq!(
            advised.unwrap().unwrap_err().to_string(),
            "the server is running but has no quorum\nrun this"
        );
    }
}
