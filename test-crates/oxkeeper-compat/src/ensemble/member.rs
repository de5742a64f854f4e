//! The launcher's ensemble member, with a choice of implementation and clean-up after a signal.

use super::{EnsembleError, cleanup};
use crate::servers::{ServerError, ServerKind, query};
use oxkeeper_launcher::Signal;
use oxkeeper_types::Zxid;
use std::fs;
use std::ops::{Deref, DerefMut};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

/// How long anything may take on a busy machine.
pub const TIMEOUT: Duration = oxkeeper_launcher::TIMEOUT;

/// Short, because a starting ZooKeeper may accept a connection and never respond.
const WORD_TIMEOUT: Duration = Duration::from_millis(500);

/// Lines of a server's output that an error shows.
const OUTPUT_LINES_MAX: usize = 25;

/// The mode that `srvr` reports.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    Leader,
    Follower,
    Observer,
    Standalone,
}

#[derive(Debug)]
pub struct Member {
    inner: oxkeeper_launcher::Member,
    pub kind: ServerKind,
    /// A network namespace to run in.
    pub namespace: Option<String>,
    pub(super) heap_mb: u32,
    pub(super) jvm_flags: String,
    pub(super) environment: Vec<(&'static str, PathBuf)>,
    paused: bool,
}

impl Member {
    pub(super) fn new(inner: oxkeeper_launcher::Member, kind: ServerKind) -> Member {
        Member {
            inner,
            kind,
            namespace: None,
            heap_mb: 256,
            jvm_flags: String::new(),
            environment: Vec::new(),
            paused: false,
        }
    }

    pub fn name(&self) -> String {
        format!(
            "{}#{}{}",
            self.kind.short(),
            self.id,
            if self.observer { "o" } else { "" }
        )
    }

    pub fn is_running(&self) -> bool {
        self.child.is_some()
    }

    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(|child| child.id())
    }

    /// Starts the process; it serves once the ensemble has a quorum.
    pub fn start(&mut self) -> Result<(), ServerError> {
        assert!(self.child.is_none(), "{} runs already", self.name());

        let mut command = self.command();
        cleanup::start_process(|| self.spawn(&mut command), |pid| *pid).map_err(|error| {
            ServerError::Io {
                doing: "start",
                what: format!("{command:?}"),
                error,
            }
        })?;

        self.paused = false;
        Ok(())
    }

    fn command(&self) -> Command {
        let mut words: Vec<String> = Vec::new();
        if let Some(namespace) = &self.namespace {
            words.extend(["ip", "netns", "exec", namespace].map(String::from));
        }
        words.extend(self.kind.words(&self.config_file()));

        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).current_dir(&self.dir);
        command
            .envs(self.environment.iter().cloned())
            .env("SERVER_JVMFLAGS", &self.jvm_flags)
            .env("ZK_SERVER_HEAP", self.heap_mb.to_string());
        command
    }

    /// Kills the process.
    pub fn kill(&mut self) {
        self.send(Signal::KILL);
        self.reap();
    }

    /// Sends SIGTERM and waits for the exit.
    pub fn stop(&mut self) -> Result<(), EnsembleError> {
        self.terminate().map(drop)
    }

    /// Like [`Member::stop`], and returns the exit status if the server was running.
    pub(crate) fn terminate(&mut self) -> Result<Option<std::process::ExitStatus>, EnsembleError> {
        let Some(child) = &mut self.child else {
            return Ok(None);
        };

        let exited = child.terminate();
        self.reap();
        exited.map(Some).map_err(|error| {
            EnsembleError::Wrong(format!("{} did not exit on SIGTERM: {error}", self.name()))
        })
    }

    /// Freezes the process until [`Member::resume`]; its sockets stay open.
    pub fn pause(&mut self) {
        self.send(Signal::STOP);
        self.paused = true;
    }

    pub fn resume(&mut self) {
        self.send(Signal::CONT);
        self.paused = false;
    }

    pub fn is_paused(&self) -> bool {
        self.paused
    }

    fn send(&self, signal: Signal) {
        if let Some(child) = &self.child {
            // Fails only if the process has exited, which `ended` reports.
            let _ = oxkeeper_launcher::signal(child, signal);
        }
    }

    fn reap(&mut self) {
        if let Some(child) = self.child.take() {
            cleanup::remove_process(child.id());
        }
        self.paused = false;
    }

    /// The role, while it serves.
    pub fn role(&self) -> Option<Role> {
        let text = self.word("srvr")?;
        let mode = text.lines().find_map(|line| line.strip_prefix("Mode: "))?;
        match mode.trim() {
            "leader" => Some(Role::Leader),
            "follower" => Some(Role::Follower),
            "observer" => Some(Role::Observer),
            "standalone" => Some(Role::Standalone),
            _ => None,
        }
    }

    /// The last transaction that it has applied.
    pub fn zxid(&self) -> Option<Zxid> {
        let text = self.word("srvr")?;
        let digits = text
            .lines()
            .find_map(|line| line.strip_prefix("Zxid: 0x"))?;
        i64::from_str_radix(digits.trim(), 16).ok().map(Zxid)
    }

    /// The response to a four-letter word; `None` after a timeout.
    pub fn word(&self, word: &str) -> Option<String> {
        query(self.address, word, WORD_TIMEOUT)
            .ok()
            .filter(|text| !text.is_empty())
    }

    /// A metric from `mntr`, named without `zk_`.
    pub fn metric(&self, name: &str) -> Option<f64> {
        let text = self.word("mntr")?;
        oxkeeper_launcher::metric(&text, name)?.trim().parse().ok()
    }

    /// Why the process has ended by itself, if it has.
    pub fn ended(&mut self) -> Option<ServerError> {
        let status = self.child.as_mut()?.try_wait().ok()??;
        let command = self.name();
        self.reap();
        Some(ServerError::Ended {
            command,
            status: status.to_string(),
            output: self.output(),
        })
    }

    /// The end of its standard output and error.
    pub fn output(&self) -> String {
        let text = self.log();
        // Leaves out Java stack frames.
        let lines: Vec<&str> = text
            .lines()
            .filter(|line| !line.starts_with("\tat "))
            .collect();
        lines[lines.len().saturating_sub(OUTPUT_LINES_MAX)..].join("\n")
    }

    /// The number of output lines that contain `words`.
    pub fn count_log_lines(&self, words: &str) -> usize {
        self.log()
            .lines()
            .filter(|line| line.contains(words))
            .count()
    }

    /// Whether a transaction log contains these bytes.
    pub fn log_contains(&self, wanted: &[u8]) -> bool {
        let dir = self.data_dir().join("version-2");
        let files = fs::read_dir(dir)
            .map(|entries| entries.flatten().collect::<Vec<_>>())
            .unwrap_or_default();
        files
            .iter()
            .filter(|entry| entry.file_name().to_string_lossy().starts_with("log."))
            .any(|entry| {
                let bytes = fs::read(entry.path()).unwrap_or_default();
                bytes.windows(wanted.len()).any(|window| window == wanted)
            })
    }
}

impl Deref for Member {
    type Target = oxkeeper_launcher::Member;

    fn deref(&self) -> &oxkeeper_launcher::Member {
        &self.inner
    }
}

impl DerefMut for Member {
    fn deref_mut(&mut self) -> &mut oxkeeper_launcher::Member {
        &mut self.inner
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.kill();
    }
}
