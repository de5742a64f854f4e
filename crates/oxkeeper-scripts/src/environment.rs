//! The scripts' environment, as ZooKeeper's `zkEnv.sh` sets it up: the configuration and log
//! locations, and the variables of `zookeeper-env.sh` and `java.env`.
//!
//! Variables that locate or size a JVM (JAVA_HOME, CLASSPATH, ZK_SERVER_HEAP, ...) do not affect
//! them.

use crate::shell_file::{self, Changes};
use std::path::{Component, Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::OnceLock;

/// Directories of the Debian package, used when there is no configuration directory next to `bin`.
const PACKAGE_CONF_DIR: &str = "/etc/oxkeeper";
const PACKAGE_LOG_DIR: &str = "/var/log/oxkeeper";

/// A script's arguments and environment.
#[derive(Clone, Debug)]
pub struct Environment {
    /// As it was called: `bin/zkServer.sh`.
    pub called: String,
    /// The arguments, without `--config DIR`.
    pub words: Vec<String>,
    /// The differences from this process's environment.
    changes: Changes,
    /// What the sourced files print goes to standard error, because a report follows.
    is_quiet: bool,
}

impl Environment {
    /// Only this process's arguments and environment.
    pub(crate) fn new(words: Vec<String>) -> Environment {
        Environment {
            words,
            ..Environment::empty(&std::env::args().next().unwrap_or_default())
        }
    }

    /// Sources the two files in the configuration directory, if they exist. An error means that one
    /// ended the script, which has been reported.
    pub fn read(words: Vec<String>) -> Result<Environment, ExitCode> {
        Environment::read_into(Environment::new(words))
    }

    /// What `zkServer.sh --config DIR start` would read.
    pub(crate) fn of_start(dir: &Path) -> Result<Environment, ExitCode> {
        let words = ["--config", &dir.to_string_lossy(), "start"];
        Environment::read_into(Environment {
            is_quiet: true,
            ..Environment::new(words.map(str::to_owned).into())
        })
    }

    fn read_into(mut environment: Environment) -> Result<Environment, ExitCode> {
        // Resolved once: a sourced file may change the working directory, and `restart` comes here
        // again.
        static BIN_DIR: OnceLock<PathBuf> = OnceLock::new();
        let bin = BIN_DIR
            .get_or_init(|| bin_dir(&environment.called))
            .display()
            .to_string();
        environment.set("ZOOKEEPER_PREFIX", format!("{bin}/.."));

        if environment.words.len() > 1 && environment.words[0] == "--config" {
            let dir = environment.words.drain(..2).nth(1).unwrap_or_default();
            environment.set("ZOOCFGDIR", dir);
        } else if let Some(dir) = environment.value("ZOOCFGDIR") {
            // A read-only container keeps it elsewhere.
            environment.set(
                "ZOOCFGDIR",
                conf_dir_in_use(Path::new(&dir)).display().to_string(),
            );
        }

        if environment.value("ZOOCFGDIR").is_none() {
            let dirs = [
                format!("{bin}/../conf"),
                format!("{bin}/../etc/zookeeper"),
                PACKAGE_CONF_DIR.to_owned(),
            ];
            let found = dirs
                .iter()
                .find(|dir| Path::new(dir).exists())
                .unwrap_or(&dirs[1]);
            environment.set("ZOOCFGDIR", found.clone());
        }

        // The default next to the scripts would be /usr/logs.
        let is_packaged = Path::new(&environment.text("ZOOCFGDIR")) == Path::new(PACKAGE_CONF_DIR)
            || matches!(bin.as_str(), "/usr/bin" | "/bin");
        if is_packaged
            && environment.value("ZOO_LOG_DIR").is_none()
            && Path::new(PACKAGE_LOG_DIR).is_dir()
        {
            environment.set("ZOO_LOG_DIR", PACKAGE_LOG_DIR.to_owned());
        }

        environment.set("ZOOBINDIR", bin);
        environment.source("zookeeper-env.sh")?;
        let name = environment
            .value("ZOOCFG")
            .unwrap_or_else(|| "zoo.cfg".into());
        environment.set("ZOOCFG", environment.in_config_dir(&name));
        environment.source("java.env")?;

        if environment.value("ZOO_LOG_DIR").is_none() {
            environment.set(
                "ZOO_LOG_DIR",
                format!("{}/../logs", environment.text("ZOOBINDIR")),
            );
        }

        Ok(environment)
    }

    /// Only this process's environment.
    pub(crate) fn empty(called: &str) -> Environment {
        Environment {
            called: called.to_owned(),
            words: Vec::new(),
            changes: Changes::new(),
            is_quiet: false,
        }
    }

    /// Passes on what a sourced file has printed.
    pub(crate) fn print(&self, text: &str) {
        if !self.is_quiet {
            crate::print_out(text);
        } else if !text.is_empty() {
            crate::note(text.trim_end());
        }
    }

    /// `None` if it is unset or empty.
    pub fn value(&self, name: &str) -> Option<String> {
        let value = match self.changes.get(name) {
            Some(changed) => changed.clone(),
            None => oxkeeper_config::jvm::process_variable(name),
        };
        value.filter(|value| !value.is_empty())
    }

    /// Empty if it is unset.
    pub fn text(&self, name: &str) -> String {
        self.value(name).unwrap_or_default()
    }

    /// Path of zoo.cfg. `other` names another one: a file of the configuration's directory, or a
    /// path.
    pub fn config(&self, other: Option<&str>) -> String {
        match other.filter(|other| !other.is_empty()) {
            Some(path) if path.contains('/') => path.to_owned(),
            Some(name) => self.in_config_dir(name),
            None => self.text("ZOOCFG"),
        }
    }

    fn in_config_dir(&self, name: &str) -> String {
        if name.starts_with('/') {
            name.to_owned()
        } else {
            format!("{}/{name}", self.text("ZOOCFGDIR"))
        }
    }

    /// The host name, for the names of log files.
    pub fn host_name(&self) -> String {
        let of_system = || {
            rustix::system::uname()
                .nodename()
                .to_string_lossy()
                .into_owned()
        };
        self.value("HOSTNAME").unwrap_or_else(of_system)
    }

    /// Gives a child process the same environment.
    pub fn apply(&self, command: &mut Command) {
        for (name, value) in &self.changes {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
    }

    /// Applies the variables to this process.
    ///
    /// # Safety
    ///
    /// No other thread may be running; see [`std::env::set_var`].
    pub unsafe fn export(&self) {
        for (name, value) in &self.changes {
            // SAFETY: the caller guarantees that this is the only thread.
            unsafe {
                match value {
                    Some(value) => std::env::set_var(name, value),
                    None => std::env::remove_var(name),
                }
            }
        }
    }

    pub(crate) fn change(&mut self, changes: &Changes) {
        self.changes.extend(
            changes
                .iter()
                .map(|(name, value)| (name.clone(), value.clone())),
        );
    }

    pub(crate) fn set(&mut self, name: &str, value: String) {
        self.changes.insert(name.to_owned(), Some(value));
    }

    /// Reads a file of the configuration's directory for the variables that it sets.
    fn source(&mut self, name: &str) -> Result<(), ExitCode> {
        let path = self.in_config_dir(name);
        if Path::new(&path).is_file() {
            // Users who may not read the server's secrets can still run `status` or the shell, as
            // with ZooKeeper.
            let starts_server = self.words.first().is_some_and(|word| {
                matches!(word.as_str(), "start" | "start-foreground" | "restart")
            });
            if !starts_server && let Err(error) = std::fs::File::open(&path) {
                crate::note(&format!("{path}: {error}; continuing without its settings"));
                return Ok(());
            }

            let changes = shell_file::read(Path::new(&path), self)?;
            self.change(&changes);
        }
        Ok(())
    }
}

/// The file that was executed for a bare command name.
fn found_in_path(name: &str) -> PathBuf {
    #[cfg(target_os = "linux")]
    if let Some(path) = rustix::param::linux_execfn()
        .to_str()
        .ok()
        .filter(|path| !path.is_empty())
    {
        return path.into();
    }

    let dirs = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&dirs)
        .map(|dir| dir.join(name))
        .find(|path| path.is_file())
        .unwrap_or_else(|| name.into())
}

/// The directory of the link that was called, not of its target, because the configuration is next
/// to the link.
fn bin_dir(called: &str) -> PathBuf {
    let called = if called.contains('/') {
        PathBuf::from(called)
    } else {
        found_in_path(called)
    };
    let dir = called.parent().unwrap_or(Path::new(""));
    let absolute = std::env::current_dir().unwrap_or_default().join(dir);

    let mut normalized = PathBuf::new();
    for part in absolute.components() {
        match part {
            Component::CurDir => {}
            // Like a shell, without resolving links.
            Component::ParentDir => drop(normalized.pop()),
            part => normalized.push(part),
        }
    }

    normalized
}

/// The configuration directory to use if the image is read-only. Only the images set it.
pub(crate) const SPARE_CONF_DIR: &str = "OXKEEPER_SPARE_CONF_DIR";

/// The configuration directory for later commands, such as `docker exec`: the spare one if only
/// that has a `zoo.cfg`.
pub fn conf_dir_in_use(conf_dir: &Path) -> PathBuf {
    let spare = std::env::var_os(SPARE_CONF_DIR).map(PathBuf::from);
    let spare =
        spare.filter(|spare| !conf_dir.join("zoo.cfg").exists() && spare.join("zoo.cfg").is_file());
    spare.unwrap_or_else(|| conf_dir.to_owned())
}
