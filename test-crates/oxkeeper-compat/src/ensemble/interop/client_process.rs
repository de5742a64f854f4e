//! A client process that runs recipes on command, with one request per input line and one response
//! per output line.

use super::super::cleanup;
use super::{Failure, with_timeout};
use crate::servers::workspace_root;
use rustix::process::Signal;
use std::fmt::Display;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::timeout;

/// Maven or pip may have to download the client first.
const START_TIMEOUT: Duration = Duration::from_secs(600);

#[derive(Debug, thiserror::Error)]
pub(crate) enum StartError {
    /// The client's program reported that it cannot run on this machine.
    #[error("unavailable: {0}")]
    Unavailable(String),
    #[error("{0}")]
    Failed(String),
}

/// Dropping it ends the process.
#[derive(Debug)]
pub(crate) struct ClientProcess {
    name: String,
    child: Child,
    lines: UnboundedReceiver<String>,
}

/// The command for a client. The programs of the other clients are in `tests/clients`.
fn command(name: &str) -> std::io::Result<Command> {
    let external = |program: &str| -> std::io::Result<Command> {
        let build = workspace_root().join("target/clients").join(name);
        std::fs::create_dir_all(&build)?;
        let mut command = Command::new(
            workspace_root()
                .join("tests/clients")
                .join(name)
                .join("run"),
        );
        command.arg(program).env("ZK_BUILD", build);
        Ok(command)
    };

    match name {
        "curator" => external("Beside"),
        "kazoo" => external("beside.py"),
        "ours" => {
            let mut command = Command::new(std::env::current_exe()?);
            command.arg(super::ours::COMMAND);
            Ok(command)
        }
        _ => Err(std::io::Error::other(format!(
            "unknown client {name}; expected curator or kazoo"
        ))),
    }
}

impl ClientProcess {
    /// Returns once it has a session.
    pub(crate) async fn start(name: &str, hosts: &str) -> Result<ClientProcess, StartError> {
        let started = command(name).and_then(|mut command| {
            command
                .arg(hosts)
                .stdin(Stdio::piped())
                .stdout(Stdio::piped());
            cleanup::start_process(|| command.spawn(), Child::id)
        });
        let mut child =
            started.map_err(|error| StartError::Failed(format!("cannot start {name}: {error}")))?;

        let output = BufReader::new(child.stdout.take().expect("stdout is piped"));
        let (sender, lines) = unbounded_channel();
        std::thread::spawn(move || {
            output
                .lines()
                .map_while(Result::ok)
                .try_for_each(|line| sender.send(line))
        });

        let mut process = ClientProcess {
            name: name.to_string(),
            child,
            lines,
        };
        match timeout(START_TIMEOUT, process.lines.recv())
            .await
            .ok()
            .flatten()
            .as_deref()
        {
            Some("ready") => Ok(process),
            Some(line) => Err(match line.strip_prefix("skip ") {
                Some(reason) => StartError::Unavailable(reason.to_string()),
                None => StartError::Failed(line.to_string()),
            }),
            None => Err(StartError::Failed(format!(
                "{name} did not start; see its errors above"
            ))),
        }
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Sends a request; [`ClientProcess::response`] receives the response.
    pub(crate) fn send(&mut self, request: impl Display) -> Result<(), Failure> {
        let input = self.child.stdin.as_mut().expect("stdin is piped");
        writeln!(input, "{request}")
            .map_err(|error| Failure(format!("cannot send a request to {}: {error}", self.name)))
    }

    pub(crate) async fn response(&mut self) -> Result<String, Failure> {
        let line = with_timeout(&format!("response from {}", self.name), self.lines.recv()).await?;
        match line.as_deref().and_then(|line| line.split_once(' ')) {
            Some(("=", value)) => Ok(value.to_string()),
            _ => Err(Failure(format!("{} responded with {line:?}", self.name))),
        }
    }

    pub(crate) async fn request(&mut self, request: impl Display) -> Result<String, Failure> {
        self.send(request)?;
        self.response().await
    }

    /// Suspends the process until [`ClientProcess::resume`]. Its connections stay open.
    pub(crate) fn pause(&self) {
        cleanup::signal(self.child.id(), Signal::STOP);
    }

    pub(crate) fn resume(&self) {
        cleanup::signal(self.child.id(), Signal::CONT);
    }
}

impl Drop for ClientProcess {
    fn drop(&mut self) {
        cleanup::signal(self.child.id(), Signal::KILL);
        cleanup::remove_process(self.child.id());
        // Fails only if the process was already reaped.
        let _ = self.child.wait();
    }
}
