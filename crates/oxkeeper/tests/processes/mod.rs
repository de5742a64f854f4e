//! Server processes on free ports, in a directory that is removed when the test ends.
#![allow(dead_code)]

pub(crate) mod picture;
pub(crate) mod shell;
pub(crate) mod window;

use oxkeeper_client::blocking::{Client, Options};
use oxkeeper_launcher::{self as launcher, Member, Process, Signal, base_config};
use oxkeeper_types::CreateMode;
use rustix::process::{Pid, kill_process};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

pub(crate) use oxkeeper_launcher::{Proxy, Rng, ask, eventually, skip};

pub(crate) const TIMEOUT: Duration = launcher::TIMEOUT;

#[track_caller]
pub(crate) fn create(client: &Client, path: &str, data: impl AsRef<[u8]>) {
    client.create(path, data, CreateMode::Persistent).unwrap();
}

pub(crate) struct Scratch(pub PathBuf, tempfile::TempDir);

impl Scratch {
    pub(crate) fn new(name: &str) -> Scratch {
        // Every test begins here, and together they open more sockets than the usual soft limit of
        // 1024 files allows.
        oxkeeper_machine::descriptors::raise_limit().unwrap();

        let dir = tempfile::TempDir::with_prefix(format!("oxkeeper-{name}-")).unwrap();
        Scratch(dir.path().to_owned(), dir)
    }

    /// The configuration of a standalone server, on a port that the system picks.
    pub(crate) fn config(&self, lines: &str) -> PathBuf {
        let path = self.0.join("zoo.cfg");
        let data = self.0.join("data");
        let text = base_config(&data, ([127, 0, 0, 1], 0).into()) + lines + "\n";
        std::fs::write(&path, text).unwrap();
        path
    }
}

pub(crate) fn free_ports(count: usize) -> Vec<u16> {
    (0..count).map(|_| launcher::free_port().unwrap()).collect()
}

pub(crate) fn free_base(offsets: &[u16]) -> u16 {
    launcher::free_base(offsets).unwrap()
}

pub(crate) fn wait(child: &mut Child) -> ExitStatus {
    launcher::wait(child).unwrap()
}

pub(crate) fn signal(child: &Child, number: i32) {
    launcher::signal(child, Signal::from_named_raw(number).unwrap()).unwrap();
}

/// Signals a process that one of the test's own children has started.
pub(crate) fn signal_descendant(pid: &str, number: i32) {
    let pid = Pid::from_raw(pid.trim().parse().unwrap()).unwrap();
    kill_process(pid, Signal::from_named_raw(number).unwrap()).unwrap();
}

fn status(child: &Child, name: &str) -> u64 {
    let text = std::fs::read_to_string(format!("/proc/{}/status", child.id())).unwrap();
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix(name))
        .unwrap();
    line.split_whitespace().next().unwrap().parse().unwrap()
}

/// `oxkeeper server` with these arguments, its log on a pipe.
pub(crate) fn server(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_oxkeeper"));
    command.arg("server").args(arguments);
    as_server(command)
}

/// Pipes the command's log, and isolates it from this process's environment.
pub(crate) fn as_server(mut command: Command) -> Command {
    command.stderr(Stdio::piped()).stdout(Stdio::null());
    command
        .env_remove("SERVER_JVMFLAGS")
        .env_remove("JVMFLAGS")
        .env_remove("OXKEEPER_LOG");
    // Keeps port 8080 free. Any other source of settings overrides this one.
    command.env("JAVA_TOOL_OPTIONS", "-Dzookeeper.admin.enableServer=false");
    command
}

/// Limits files to `kib`, so that a write fails as on a full disk.
pub(crate) fn with_small_files(config: &Path, kib: u64) -> Command {
    let mut command = Command::new("sh");
    command.args([
        "-c",
        "ulimit -f \"$1\"; shift; exec \"$@\"",
        "sh",
        &(2 * kib).to_string(),
    ]);
    command.args([
        env!("CARGO_BIN_EXE_oxkeeper"),
        "server",
        config.to_str().unwrap(),
    ]);
    as_server(command)
}

const BINDING: &str = "binding to port ";

/// A running server whose client port is read from its log.
pub(crate) struct Single {
    pub child: Process,
    pub port: u16,
    _log_dir: Scratch,
}

impl Single {
    pub(crate) fn start(config: &Path) -> Single {
        Single::of(server(&[config.to_str().unwrap()]))
    }

    /// Waits for its port.
    pub(crate) fn of(mut command: Command) -> Single {
        let log_dir = Scratch::new("log");
        let mut child = Process::spawn(&mut command, &log_dir.0.join("log")).unwrap();
        let port = child.wait_until("the client port", |child| {
            let log = child.log();
            let address = log.split_once(BINDING)?.1.lines().next()?;
            address.rsplit_once(':')?.1.split(',').next()?.parse().ok()
        });
        let port = port.unwrap_or_else(|error| panic!("{error}:\n{}", child.log()));
        Single {
            child,
            port,
            _log_dir: log_dir,
        }
    }

    /// The log so far, without the first line that names a port.
    pub(crate) fn said(&self) -> Vec<String> {
        let mut lines: Vec<String> = self.child.log().lines().map(str::to_owned).collect();
        lines.remove(
            lines
                .iter()
                .position(|line| line.contains(BINDING))
                .unwrap(),
        );
        lines
    }

    /// See [`Trio::wait_for_log`].
    pub(crate) fn wait_for_log(&self, text: &str) {
        eventually(&format!("the server logs {text:?}"), || {
            self.child.log().contains(text)
        });
    }

    pub(crate) fn client(&self) -> Client {
        Client::connect(&format!("127.0.0.1:{}", self.port), Options::default()).unwrap()
    }

    /// A numeric field of `/proc/PID/status`.
    pub(crate) fn status(&self, name: &str) -> u64 {
        status(&self.child, name)
    }

    pub(crate) fn is_running(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
    }

    /// Waits for the exit, and returns the status and the log.
    pub(crate) fn end(mut self) -> (ExitStatus, Vec<String>) {
        let status = wait(&mut self.child);
        (status, self.said())
    }

    /// Requests a clean shutdown.
    pub(crate) fn stop(self) -> Vec<String> {
        signal(&self.child, 15);
        let (status, said) = self.end();
        assert_eq!(status.code(), Some(0), "{said:?}");
        said
    }
}

/// A standalone server with all four-letter words enabled.
pub(crate) fn single(name: &str, lines: &str) -> (Scratch, Single) {
    let scratch = Scratch::new(name);
    let server = Single::start(&scratch.config(&format!("4lw.commands.whitelist=*\n{lines}")));
    (scratch, server)
}

/// Servers 1, 2 and 3.
pub(crate) struct Trio {
    scratch: Scratch,
    members: [Member; 3],
}

impl Trio {
    pub(crate) fn start(name: &str) -> Trio {
        Trio::start_edited(name, |_, text, _| text)
    }

    pub(crate) fn start_edited(name: &str, edit: impl Fn(usize, String, &Trio) -> String) -> Trio {
        let mut trio = Trio::new(name, edit);
        trio.start_all();
        trio
    }

    pub(crate) fn start_all(&mut self) {
        (1..=3).for_each(|id| self.start_again(id));
    }

    /// Starts nothing yet. `edit` gets a server's ID and configuration, and returns the
    /// configuration to write.
    pub(crate) fn new(name: &str, edit: impl Fn(usize, String, &Trio) -> String) -> Trio {
        let scratch = Scratch::new(name);
        let members = [1, 2, 3].map(|id| Member::new(id, &scratch.0).unwrap());
        let membership = members.each_ref().map(Member::line);
        let trio = Trio { scratch, members };

        for (id, member) in (1..).zip(&trio.members) {
            let text = member.config("tickTime=2000\ninitLimit=10\nsyncLimit=5\n", &membership);
            std::fs::write(trio.config(id), edit(id, text, &trio)).unwrap();
        }

        trio
    }

    /// `host:port:port`, as in the server's configuration line.
    pub(crate) fn member(&self, id: usize) -> String {
        self.members[id - 1].peer_address()
    }

    pub(crate) fn peer_port(&self, id: usize, election: bool) -> u16 {
        let (quorum_port, election_port) = self.members[id - 1].peer_ports;
        if election { election_port } else { quorum_port }
    }

    /// A numeric field of the server's `/proc/PID/status`.
    pub(crate) fn status(&self, id: usize, name: &str) -> u64 {
        status(self.members[id - 1].child.as_ref().unwrap(), name)
    }

    /// The server's log so far, without an incomplete last line.
    pub(crate) fn log(&self, id: usize) -> String {
        self.members[id - 1].log()
    }

    /// A thread writes the log, so a line can appear after the effect that it reports.
    pub(crate) fn wait_for_log(&self, id: usize, text: &str) {
        eventually(&format!("server {id} logs {text:?}"), || {
            self.log(id).contains(text)
        });
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.scratch.0
    }

    pub(crate) fn port(&self, id: usize) -> u16 {
        self.members[id - 1].address.port()
    }

    pub(crate) fn data(&self, id: usize) -> PathBuf {
        self.members[id - 1].data_dir()
    }

    pub(crate) fn config(&self, id: usize) -> PathBuf {
        self.members[id - 1].config_file()
    }

    pub(crate) fn start_again(&mut self, id: usize) {
        self.start_with(id, &[]);
    }

    /// Starts a server with these command-line options.
    pub(crate) fn start_with(&mut self, id: usize, options: &[&str]) {
        let mut command = server(options);
        command.arg(self.config(id));
        self.members[id - 1].spawn(&mut command).unwrap();
    }

    /// Runs a standalone server on the files of a stopped member.
    pub(crate) fn standalone(&self, id: usize) -> Single {
        let config = self.dir().join("standalone.cfg");
        let text = base_config(&self.data(id), ([127, 0, 0, 1], 0).into());
        std::fs::write(&config, text).unwrap();
        Single::start(&config)
    }

    pub(crate) fn kill(&mut self, id: usize) {
        self.members[id - 1].child.take().unwrap().crash();
    }

    /// For example 19 (SIGSTOP) or 18 (SIGCONT).
    pub(crate) fn signal(&self, id: usize, number: i32) {
        signal(self.members[id - 1].child.as_ref().unwrap(), number);
    }

    /// Waits until it exits by itself.
    pub(crate) fn wait(&mut self, id: usize) -> std::process::ExitStatus {
        wait(&mut self.members[id - 1].child.take().unwrap())
    }

    /// Shuts all servers down cleanly.
    pub(crate) fn stop(&mut self) {
        for id in 1..=3 {
            if self.members[id - 1].child.is_some() {
                self.signal(id, 15);
                assert_eq!(self.wait(id).code(), Some(0), "server {id}");
            }
        }
    }

    pub(crate) fn ask(&self, id: usize, word: &str) -> String {
        ask(self.port(id), word)
    }

    /// A metric from `mntr`.
    pub(crate) fn metric(&self, id: usize, name: &str) -> u64 {
        let text = self.ask(id, "mntr");
        launcher::metric(&text, name).expect(name).parse().unwrap()
    }

    pub(crate) fn wait_for_mode(&self, id: usize, mode: &str) {
        eventually(mode, || self.mode(id).as_deref() == Some(mode));
    }

    pub(crate) fn mode(&self, id: usize) -> Option<String> {
        self.ask(id, "srvr")
            .lines()
            .find_map(|line| line.strip_prefix("Mode: "))
            .map(str::to_owned)
    }

    /// Waits until `serving` servers serve, one of them as the leader.
    pub(crate) fn wait_for_leader(&self, serving: usize) -> (usize, Vec<usize>) {
        let mut found = None;
        eventually("one leads and the others follow", || {
            let modes: Vec<(usize, String)> = (1..=3)
                .filter_map(|id| Some((id, self.mode(id)?)))
                .collect();
            let of = |wanted: &str| {
                modes
                    .iter()
                    .filter(|(_, mode)| mode == wanted)
                    .map(|(id, _)| *id)
                    .collect::<Vec<_>>()
            };

            let leaders = of("leader");
            let followers = of("follower");
            let there = leaders.len() == 1 && followers.len() + 1 == serving;
            found = there.then(|| (leaders[0], followers));
            there
        });

        found.unwrap()
    }

    pub(crate) fn client(&self, id: usize) -> Client {
        Client::connect(&format!("127.0.0.1:{}", self.port(id)), Options::default()).unwrap()
    }
}

impl Drop for Trio {
    fn drop(&mut self) {
        for member in &mut self.members {
            member.child = None;
            if std::thread::panicking() {
                eprintln!("---- server {}\n{}", member.id, member.log());
            }
        }
    }
}

/// Every path with its data, except the server's own subtree.
pub(crate) fn tree(client: &Client) -> BTreeMap<String, Vec<u8>> {
    let mut all = BTreeMap::new();
    let mut open = vec!["/".to_owned()];
    while let Some(path) = open.pop() {
        let (data, _) = client.get(&path, false).unwrap();
        for child in client.children(&path, false).unwrap().0 {
            let parent = if path == "/" { "" } else { &path };
            open.push(format!("{parent}/{child}"));
        }
        all.insert(path, data.unwrap_or_default());
    }
    all
}
