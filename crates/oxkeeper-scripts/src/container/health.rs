//! `oxkeeper healthcheck`: liveness and readiness of the container's server. It uses four-letter
//! words, and finds the port as `zkServer.sh status` does.

use crate::client_port::{self, ClientPort};
use crate::environment::Environment;
use crate::four_letter::{self, Tls};
use crate::zoo_cfg::ZooCfg;
use crate::{fail, note, say, tls};
use oxkeeper_client::Login;
use oxkeeper_config::jvm;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Question {
    /// The server responds. One without a quorum counts, because a restart would not help it.
    Live,
    /// The server serves clients, as a member of a quorum or standalone.
    Ready,
}

/// The words that report a server's mode, starting with the most likely to be allowed.
const WORDS: &[&str] = &["srvr", "mntr", "stat", "isro"];
const NOT_ALLOWED: &str = "is not executed because it is not in the whitelist";

const FOR_PROBES: &str = "the server must trust the CA of its own certificate, or have a \
                          loopback-only clientPort (clientPortAddress=127.0.0.1)";

const REJECTED: &str =
    "the server closed the connection at once, as it does at maxCnxns or maxClientCnxns";

const NOT_SERVING: &str = "not currently serving requests";

/// `config` is the path of a zoo.cfg. By default it is found from the environment, as in
/// `zkServer.sh`.
pub fn run(question: Question, config: Option<PathBuf>, patience: Duration) -> ExitCode {
    let (environment, config) = match locate(config) {
        Ok(found) => found,
        Err(code) => return code,
    };
    let zoo_cfg = match ZooCfg::read(&config) {
        Ok(zoo_cfg) => zoo_cfg,
        Err(error) => return fail(&error),
    };
    let healthy = match client_port::require(&config) {
        Err(error) => Err(error),
        Ok(port) if port.is_secure => {
            let tls = tls::of_server(&environment, &zoo_cfg);
            tls.and_then(|tls| ask(question, &port, &tls, patience))
        }
        Ok(port) => ask(question, &port, &None, patience),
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
    patience: Duration,
) -> ExitCode {
    let (environment, config) = match locate(config) {
        Ok(found) => found,
        Err(code) => return code,
    };
    let logged_in = tls::flags(&environment, jvm::CLIENT).and_then(|properties| {
        // SAFETY: guaranteed by the caller.
        unsafe { oxkeeper_client::login::export_krb5_config(&properties) };
        let login = Login::resolve(option, &properties).map_err(|error| error.to_string())?;
        let login = login.ok_or(
            "--login needs a value, or a JAAS file with a Client section in CLIENT_JVMFLAGS",
        )?;
        // Only a server with a quorum grants this session.
        super::session::run(&environment, &config, login, patience, |_| Ok(()))
    });
    report(logged_in.map(|()| "ready: logged in".into()))
}

fn locate(config: Option<PathBuf>) -> Result<(Environment, PathBuf), ExitCode> {
    if let Some(config) = config {
        return Ok((Environment::new(Vec::new()), config));
    }
    let environment = Environment::read(Vec::new())?;
    let config = environment.config(None).into();
    Ok((environment, config))
}

fn report(healthy: Result<String, String>) -> ExitCode {
    match healthy {
        Ok(state) => {
            say(&format!("{state}\n"));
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
        seconds.map_or(four_letter::PATIENCE, Duration::from_secs),
    )
}

fn ask(
    question: Question,
    port: &ClientPort,
    tls: &Tls,
    patience: Duration,
) -> Result<String, String> {
    let started = Instant::now();
    let ask = |word: &str| {
        let left = patience.saturating_sub(started.elapsed());
        four_letter::ask(&port.host, port.port, tls, word, left)
    };
    // The server has rejected our certificate.
    let is_refusal = |error: &io::Error| tls.is_some() && error.kind() == ErrorKind::InvalidData;
    if question == Question::Live {
        // Whether `ruok` is allowed does not matter: a refusal is a sign of life.
        return match ask("ruok") {
            answer if is_rejected(&answer) => Ok(format!("live: {REJECTED}")),
            Ok(_) => Ok("live".into()),
            Err(error) if is_refusal(&error) => Ok(format!("live: {error}")),
            Err(error) => Err(error.to_string()),
        };
    }
    for word in WORDS {
        let answer = ask(word);
        if is_rejected(&answer) {
            return Err(format!("{}:{}: {REJECTED}", port.host, port.port));
        }
        let answer = answer.map_err(|error| match is_refusal(&error) {
            true => format!("{error}; {FOR_PROBES}"),
            false => error.to_string(),
        })?;
        if let Some(state) = state(&answer) {
            return state
                .map(|mode| format!("ready: {mode}"))
                .map_err(|why| format!("{}:{}: {why}", port.host, port.port));
        }
    }
    Err(format!(
        "{}:{}: no status command is enabled; add srvr to 4lw.commands.whitelist",
        port.host, port.port
    ))
}

/// Only a running server accepts a connection and then closes it. One that hangs leaves it in the
/// backlog.
fn is_rejected(answer: &io::Result<String>) -> bool {
    use ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    answer.as_ref().map_or_else(
        |error| matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof),
        String::is_empty,
    )
}

/// Parses a response: the mode of a serving server, or why it does not serve. `None` if it shows
/// neither.
fn state(answer: &str) -> Option<Result<&str, String>> {
    if answer.contains(NOT_ALLOWED) {
        return None;
    }
    let advice: String = answer
        .lines()
        .filter_map(|line| line.strip_prefix("Advice: "))
        .flat_map(|line| ["\n", line])
        .collect();
    if advice.contains("(leaderServes=no)") {
        return Some(Ok("leader (leaderServes=no)"));
    }
    if answer.contains(NOT_SERVING) || answer == "null" {
        return Some(Err(format!(
            "the server is running but has no quorum{advice}"
        )));
    }
    let mode = answer.lines().find_map(|line| {
        line.strip_prefix("Mode: ")
            .or(line.strip_prefix("zk_server_state\t"))
    });
    match mode.or(Some(answer)).map(str::trim)? {
        "ro" | "read-only" => Some(Err(format!(
            "the server is read-only because it has no quorum{advice}"
        ))),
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
        for answer in [
            "null",
            "ro",
            "Mode: read-only\n",
            "This ZooKeeper instance is not currently serving requests\n",
        ] {
            assert!(matches!(state(answer), Some(Err(_))), "{answer}");
        }
        assert_eq!(
            state("srvr is not executed because it is not in the whitelist.\n"),
            None
        );
        assert_eq!(state("something else"), None);
        let advised =
            state("This ZooKeeper instance is not currently serving requests\nAdvice: run this\n");
        assert_eq!(
            advised,
            Some(Err(
                "the server is running but has no quorum\nrun this".into()
            ))
        );
    }
}
