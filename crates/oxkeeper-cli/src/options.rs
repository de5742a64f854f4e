//! The shell's command line: start options, and optionally one command with its arguments.

use crate::failure::Failure;
use crate::output::Output;
use crate::{job, terminal};
use oxkeeper_client::tls::properties::PemFiles;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

/// The default server.
const SERVER: &str = "localhost:2181";
const TIMEOUT: Duration = Duration::from_secs(30);

const HELP: &str = "\
Run a shell command, or read commands from a terminal or a pipe

Usage: oxkeeper cli [OPTIONS] [COMMAND [ARGUMENT]...]

Options:
  --server HOST:PORT[,...][/CHROOT]
                               Servers to connect to [default: localhost:2181]
  --timeout MS                 Session timeout [default: 30000]
  --read-only, -r              Allow a read-only server that has no quorum
  --waitforconnection          Wait up to the timeout for a session
  --client-configuration FILE  Read client properties from FILE
  -Dkey=value                  Set a client property, as CLIENT_JVMFLAGS does
  --login USER[:PASSWORD]|kerberos|JAAS_FILE
                               Log in with SASL; a missing password comes from
                               OXKEEPER_PASSWORD or a prompt
  --auth-file FILE             Add the digest credentials in FILE, USER:PASSWORD
  --tls-ca FILE                Use TLS and trust the CAs in this PEM file
  --tls-cert FILE              Client certificate (PEM), optionally with its key
  --tls-key FILE               Client key (PEM), if it is in a separate file
  --output simple|json|table   Output format [default: simple]
  --quiet                      Omit the greeting, prompts, events and progress
  --help, -h                   Print help

The options of zkCli.sh also work with one hyphen, as in -server.

Examples:
  oxkeeper cli --server zk1:2181,zk2:2181
  oxkeeper cli --quiet --output json get /app/config
  oxkeeper cli cp --help

Commands:
";

/// What the shell is to do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Start {
    Shell(Box<StartOptions>),
    Help,
    /// Supervise the program of a `lock`, with this grace period.
    Watchdog(Duration),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct StartOptions {
    /// The connect string.
    pub server: String,
    pub timeout: Duration,
    pub read_only: bool,
    pub wait_for_connection: bool,
    pub client_configuration: Option<PathBuf>,
    /// `-Dkey=value` of the command line.
    pub properties: BTreeMap<String, String>,
    /// The value of `--login`, which may contain a password.
    pub login: Option<String>,
    pub auth_file: Option<PathBuf>,
    /// Files for TLS.
    pub tls: PemFiles,
    pub output: Output,
    pub quiet: bool,
    /// The shell was started as `zkCli.sh`.
    pub is_zkcli: bool,
    /// A single command to run; empty if the shell reads lines.
    pub command: Vec<String>,
}

impl Default for StartOptions {
    fn default() -> StartOptions {
        StartOptions {
            server: SERVER.to_string(),
            timeout: TIMEOUT,
            read_only: false,
            wait_for_connection: false,
            client_configuration: None,
            properties: BTreeMap::new(),
            login: None,
            auth_file: None,
            tls: PemFiles::default(),
            output: Output::Simple,
            quiet: false,
            is_zkcli: false,
            command: Vec::new(),
        }
    }
}

impl StartOptions {
    /// Everything from the first word without a hyphen on is the command.
    pub(crate) fn read(words: Vec<String>) -> Result<Start, Failure> {
        let mut options = StartOptions::default();
        let mut words = words.into_iter();
        while let Some(word) = words.next() {
            let (name, mut attached) = match word.split_once('=') {
                Some((name, value)) if name.starts_with("--") => (name, Some(value.to_owned())),
                _ => (word.as_str(), None),
            };
            let mut value = |expected: &str| {
                attached.take().or_else(|| words.next()).ok_or_else(|| {
                    Failure::usage(format!(
                        "Error: no argument found for option {word}; expected {expected}"
                    ))
                })
            };

            match name {
                "-server" | "--server" => {
                    options.server = value("HOST:PORT[,HOST:PORT..][/CHROOT]")?
                }
                "-timeout" | "--timeout" => {
                    options.timeout = milliseconds(&value("milliseconds, such as 30000")?)?
                }
                "-client-configuration" | "--client-configuration" => {
                    options.client_configuration = Some(value("a properties file")?.into())
                }
                "-login" | "--login" => {
                    options.login = Some(value("USER[:PASSWORD], kerberos or a JAAS file")?)
                }
                "--auth-file" => {
                    options.auth_file = Some(value("a file with USER:PASSWORD")?.into())
                }
                "--tls-ca" => {
                    options.tls.issuers = Some(value("a PEM file with CA certificates")?.into())
                }
                "--tls-cert" => {
                    options.tls.certificate = Some(value("a PEM file with a certificate")?.into())
                }
                "--tls-key" => options.tls.key = Some(value("a PEM file with a key")?.into()),
                "--output" => {
                    let output = Output::read(&value("simple, json or table")?);
                    options.output = output.map_err(|failure| Failure::usage(failure.message))?;
                }
                "--quiet" => options.quiet = true,
                "-r" | "--read-only" => options.read_only = true,
                "-waitforconnection" | "--waitforconnection" => options.wait_for_connection = true,
                job::WATCHDOG_OPTION => {
                    return Ok(Start::Watchdog(milliseconds(&value("milliseconds")?)?));
                }
                "-h" | "-help" | "--help" => return Ok(Start::Help),
                _ if word.starts_with("--") => {
                    return Err(Failure::usage(format!("unknown option {name}; see --help")));
                }
                _ => match word.strip_prefix("-D") {
                    Some(property) => {
                        let (key, value) = property.split_once('=').unwrap_or((property, ""));
                        options
                            .properties
                            .insert(key.to_string(), value.to_string());
                    }
                    // Scripts may pass options that ZooKeeper silently ignores.
                    None if word.starts_with('-') => {
                        let name = word.split_once('=').map_or(name, |(name, _)| name);
                        terminal::report(&format!("ignoring unknown option {name}; see --help"));
                    }
                    None => {
                        options.command = std::iter::once(word).chain(words).collect();
                        break;
                    }
                },
            }

            if attached.is_some() {
                return Err(Failure::usage(format!("option {name} takes no value")));
            }
        }

        Ok(Start::Shell(options.into()))
    }
}

/// Whether `word` is one of the shell's own long options, which belong before the command.
pub(crate) fn is_start_option(word: &str) -> bool {
    let Some(name) = word.strip_prefix("--").or_else(|| word.strip_prefix('-')) else {
        return false;
    };
    let name = name.split_once('=').map_or(name, |(name, _)| name);
    name != "help"
        && HELP
            .split([' ', ',', '\n'])
            .any(|listed| listed.strip_prefix("--") == Some(name))
}

fn milliseconds(text: &str) -> Result<Duration, Failure> {
    match text.parse::<u32>() {
        Ok(ms) if ms > 0 && ms <= i32::MAX as u32 => Ok(Duration::from_millis(ms.into())),
        _ => Err(Failure::usage(format!(
            "-timeout {text}: expected milliseconds between 1 and {}, such as 30000",
            i32::MAX
        ))),
    }
}

/// What `--help` prints.
pub(crate) fn help<'a>(commands: impl Iterator<Item = &'a str>) -> String {
    let mut text = HELP.to_owned();
    let mut line = " ".to_owned();
    for name in commands {
        if line.len() + name.len() >= 80 {
            text += &format!("{line}\n");
            line.truncate(1);
        }
        line += &format!(" {name}");
    }
    text + &line
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(words: &[&str]) -> Result<Start, Failure> {
        StartOptions::read(words.iter().map(|word| word.to_string()).collect())
    }

    #[test]
    fn the_first_word_without_a_hyphen_begins_the_command() {
        let given = read(&[
            "-server", "h:1/app", "-unknown", "-r", "-timeout", "5000", "-Da.b=c", "ls", "-s", "/",
            "-r",
        ]);
        let expected = StartOptions {
            server: "h:1/app".into(),
            timeout: Duration::from_secs(5),
            read_only: true,
            properties: BTreeMap::from([("a.b".into(), "c".into())]),
            command: vec!["ls".into(), "-s".into(), "/".into(), "-r".into()],
            ..StartOptions::default()
        };
        assert_eq!(given, Ok(Start::Shell(expected.into())));
    }

    #[test]
    fn invalid_options_name_the_expected_value() {
        for (words, expected) in [
            (
                vec!["-server"],
                "Error: no argument found for option -server; expected HOST:PORT",
            ),
            (
                vec!["-timeout", "soon"],
                "-timeout soon: expected milliseconds",
            ),
            (vec!["--nonsense"], "unknown option --nonsense; see --help"),
        ] {
            let error = read(&words).unwrap_err().message;
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
