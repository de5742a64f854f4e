//! Finds the running server in Linux's `/proc`, and reads its flags and the place of its log.

use crate::facts::running::LogDir;
use oxkeeper_config::jvm::{self, JvmOption};
use oxkeeper_config::{Configuration, read_text};
use oxkeeper_server::storage::names::parse_log_name;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// The state of a listening socket in `/proc/net/tcp`.
const LISTEN: &str = "0A";

/// `USER_HZ`, the unit of the times in `/proc/PID/stat`.
const TICKS_PER_SECOND: f64 = 100.0;

/// A container's entry point writes the configuration in the process that then becomes the server.
const START_SECONDS: f64 = 10.0;

pub(super) struct Process {
    pub pid: u32,
    words: Vec<String>,
}

impl Process {
    /// The server that was started with this configuration file. With `owns_port`, it may also be
    /// the one that listens on the client port, because the file may be a copy.
    pub(super) fn find(config: &Configuration, owns_port: bool) -> Option<Process> {
        if let Some(server) = Process::given(config.config_file.as_deref()?) {
            return Some(server);
        }

        let client = &config.client;
        let address = client.client_address.as_ref();
        let port = address.or(client.secure_client_address.as_ref())?.port();
        let sockets = listening_sockets(Some(port));
        let mut servers = Process::servers();
        servers.retain(|server| owns_port && server.has_any(&sockets));

        // Several servers may use one port on different addresses.
        servers.pop().filter(|_| servers.is_empty())
    }

    pub(super) fn given(config: &Path) -> Option<Process> {
        let mut servers = Process::servers().into_iter();
        servers.find(|server| server.was_given(config))
    }

    fn servers() -> Vec<Process> {
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        entries
            .filter_map(|entry| Process::read(entry.file_name().to_str()?.parse().ok()?))
            .filter(|process| process.is_java() || process.is_oxkeeper())
            .collect()
    }

    fn read(pid: u32) -> Option<Process> {
        let command = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
        let command = String::from_utf8_lossy(&command);
        let words = command.split_terminator('\0').map(str::to_owned).collect();
        Some(Process { pid, words })
    }

    fn path(&self, name: &str) -> PathBuf {
        PathBuf::from(format!("/proc/{}/{name}", self.pid))
    }

    fn program(&self) -> &str {
        let path = self.words.first().map_or("", String::as_str);
        path.rsplit_once('/').map_or(path, |(_, name)| name)
    }

    pub(super) fn is_java(&self) -> bool {
        self.program() == "java"
    }

    fn is_oxkeeper(&self) -> bool {
        // The file's name may include its version.
        self.program().starts_with("oxkeeper")
            && self.words.get(1).is_some_and(|word| word == "server")
    }

    /// The file that its last argument names, apart from options.
    pub(super) fn config_file(&self) -> Option<PathBuf> {
        let name = self.words.iter().rfind(|word| !word.starts_with('-'))?;
        Some(self.resolve(Path::new(name))).filter(|file| file.is_file())
    }

    pub(super) fn was_given(&self, config: &Path) -> bool {
        self.config_file()
            .is_some_and(|file| is_same_file(&file, config))
    }

    pub(super) fn is_older_than(&self, modified: SystemTime) -> bool {
        let file_age = modified.elapsed().ok();
        let ages = file_age.zip(self.age_in_seconds());
        ages.is_some_and(|(file, process)| file.as_secs_f64() + START_SECONDS < process)
    }

    fn age_in_seconds(&self) -> Option<f64> {
        let field = |text: &str, index| text.split_whitespace().nth(index)?.parse::<f64>().ok();
        let uptime = field(&fs::read_to_string("/proc/uptime").ok()?, 0)?;

        // `starttime` is the twentieth field after the name, which may contain spaces.
        let stat = fs::read_to_string(self.path("stat")).ok()?;
        let started = field(stat.rsplit_once(')')?.1, 19)?;
        Some(uptime - started / TICKS_PER_SECOND)
    }

    pub(super) fn has_readable_environment(&self) -> bool {
        fs::File::open(self.path("environ")).is_ok()
    }

    /// Whether its environment can be read, and shows that `zkServer.sh` did not start it.
    pub(super) fn was_started_directly(&self) -> bool {
        let environment = fs::read(self.path("environ"));
        self.is_oxkeeper()
            && environment.is_ok_and(|all| {
                let mut variables = all.split(|byte| *byte == 0);
                !variables.any(|variable| variable.starts_with(b"ZOOBINDIR="))
            })
    }

    /// Its effective user ID.
    pub(super) fn uid(&self) -> Option<u32> {
        let status = fs::read_to_string(self.path("status")).ok()?;
        let ids = status.lines().find_map(|line| line.strip_prefix("Uid:"))?;
        ids.split_whitespace().nth(1)?.parse().ok()
    }

    /// The file that `path` means to the process, which may have other mounts. Only its own user
    /// can see those.
    pub(super) fn resolve(&self, path: &Path) -> PathBuf {
        let root = self.path("root");
        match path.strip_prefix("/") {
            Ok(relative) if root.exists() => root.join(relative),
            _ => self.path("cwd").join(path),
        }
    }

    /// Each open file's descriptor and target. Only the process's own user may list them.
    fn files(&self) -> impl Iterator<Item = (PathBuf, PathBuf)> {
        let entries = fs::read_dir(self.path("fd"))
            .into_iter()
            .flatten()
            .flatten();
        entries.filter_map(|entry| Some((entry.path(), fs::read_link(entry.path()).ok()?)))
    }

    fn has_any(&self, sockets: &BTreeSet<PathBuf>) -> bool {
        self.files().any(|(_, target)| sockets.contains(&target))
    }

    /// Also true if its descriptors are hidden from this user.
    pub(super) fn may_listen(&self) -> bool {
        self.files().next().is_none() || self.has_any(&listening_sockets(None))
    }

    /// Its JVM options, including those in its environment if this user may read that.
    pub(super) fn options(&self) -> Vec<JvmOption> {
        let environment = fs::read(self.path("environ")).unwrap_or_default();
        let environment = String::from_utf8_lossy(&environment);
        let mut variables: BTreeMap<_, _> = environment
            .split('\0')
            .filter_map(|variable| variable.split_once('='))
            .collect();

        // A JVM reads the scripts' variables only if a script has put them on its command line.
        let is_file =
            |word: &&String| word.starts_with('@') || word.starts_with("-XX:VMOptionsFile=");
        let argument_files = self.words.iter().filter(is_file);
        let argument_files = Vec::from_iter(argument_files.cloned()).join(" ");
        if self.is_java() {
            let [first, second] = jvm::SERVER;
            variables.extend([(first, argument_files.as_str()), (second, "")]);
        }

        let properties: Vec<_> = self
            .words
            .iter()
            .filter_map(|word| word.strip_prefix("-D"))
            .map(|word| word.split_once('=').unwrap_or((word, "")))
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        let variable = |name: &str| variables.get(name).map(|value| value.to_string());
        let mut read = |path: &Path| read_text(&self.resolve(path));

        // An unreadable option file must not hide the command line.
        jvm::options(jvm::SERVER, &properties, &variable, &mut read)
            .or_else(|_| jvm::options(jvm::SERVER, &properties, &|_| None, &mut |_| Ok(None)))
            .unwrap_or_default()
    }

    /// The directory in which it has a transaction log open.
    pub(super) fn log_dir(&self, expected: &Path) -> Option<LogDir> {
        let mut other = None;
        for (descriptor, target) in self.files() {
            let name = target.file_name().and_then(|name| name.to_str());
            let Some(name) = name.filter(|name| parse_log_name(name).is_some()) else {
                continue;
            };

            if is_same_file(&descriptor, &expected.join(name)) {
                return Some(LogDir::Configured);
            }
            other = other.or(target
                .parent()
                .filter(|dir| dir.ends_with("version-2"))
                .map(Path::to_owned));
        }
        other.map(LogDir::Other)
    }

    pub(super) fn working_dir(&self) -> Option<PathBuf> {
        fs::read_link(self.path("cwd")).ok()
    }
}

/// Compares inodes, because the process may see other paths.
pub(super) fn is_same_file(one: &Path, other: &Path) -> bool {
    let identity = |path| fs::metadata(path).ok().map(|file| (file.dev(), file.ino()));
    identity(one).is_some_and(|one| Some(one) == identity(other))
}

/// The sockets that listen on `port`, or on any, as the links in `/proc/PID/fd` spell them.
fn listening_sockets(port: Option<u16>) -> BTreeSet<PathBuf> {
    let tables = ["tcp", "tcp6"]
        .map(|name| fs::read_to_string(format!("/proc/net/{name}")).unwrap_or_default());
    let suffix = port.map_or(String::new(), |port| format!(":{port:04X}"));

    let socket = |line: &str| match Vec::from_iter(line.split_whitespace())[..] {
        [_, local, _, LISTEN, _, _, _, _, _, inode, ..] if local.ends_with(&suffix) => {
            Some(PathBuf::from(format!("socket:[{inode}]")))
        }
        _ => None,
    };
    tables
        .iter()
        .flat_map(|table| table.lines())
        .filter_map(socket)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_recognised_under_a_versioned_name() {
        let is_server = |command: &str| {
            let words = command.split(' ').map(str::to_owned).collect();
            Process { pid: 1, words }.is_oxkeeper()
        };

        assert!(is_server("oxkeeper server zoo.cfg"));
        assert!(is_server("/opt/oxkeeper-0.1.3 server zoo.cfg"));
        assert!(!is_server("/opt/oxkeeper/minio server zoo.cfg"));
        assert!(!is_server("oxkeeper check zoo.cfg"));
    }
}
