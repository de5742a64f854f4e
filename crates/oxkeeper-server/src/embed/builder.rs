//! Collects the options of an embedded server, and turns them into a zoo.cfg.

use super::{Error, Server, TIMEOUT};
use crate::core::replica::CoreReplica;
use crate::http::HttpOptions;
use crate::settings::ServerSettings;
use crate::startup::{self, Host, Instance, StartError};
use crate::util::random;
use crate::util::supervisor::{Failure, FailureHandler, Supervisor};
use oxkeeper_config::{Configuration, Inputs, MainSource, properties, read_text};
use oxkeeper_machine::net::ReservedPort;
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::time::Instant;
use oxkeeper_replica::{Now, RecoveredState, Replica, ReplicaSettings, State};
use oxkeeper_storage::fault_disk::FaultDisk;
use oxkeeper_storage::{DirLock, Disk, RealDisk};
use std::cell::Cell;
use std::fmt::{self, Display};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Apply unless there is a zoo.cfg or the caller sets the key.
const DEFAULTS: [(&str, &str); 9] = [
    ("tickTime", "2000"),
    ("initLimit", "10"),
    ("syncLimit", "5"),
    ("preAllocSize", "64"),
    ("maxClientCnxns", "0"),
    ("4lw.commands.whitelist", "*"),
    ("admin.enableServer", "false"),
    ("admin.serverAddress", "127.0.0.1"),
    ("metricsProvider.httpHost", "127.0.0.1"),
];

/// The blank line ends a last line that a backslash continues.
const SEPARATOR: &str = "\n\n";

/// The options of a [`Server`].
///
/// By default the server is standalone, keeps its data in memory and listens on a free loopback
/// port. It has no AdminServer and no connection limit, and allows all four-letter words. With
/// [`config_file`](Self::config_file), ZooKeeper's defaults apply instead. If a key is set twice,
/// the later value wins. The environment, such as `JVMFLAGS`, is not read.
#[derive(Default)]
#[must_use]
pub struct ServerBuilder {
    file: Option<PathBuf>,
    /// Lines that follow those of the file.
    text: String,
    /// A test ensemble's `server.N` lines, until a reconfiguration has moved them to a dynamic
    /// file.
    membership: String,
    server_id: Option<i64>,
    /// `None` is the file system.
    disk: Option<Arc<dyn Disk>>,
    on_failure: Option<FailureHandler>,
    /// Held across restarts.
    ports: Vec<ReservedPort>,
    /// The first invalid argument, which `start` reports.
    invalid: Option<String>,
}

pub(super) struct Launched {
    pub instance: Instance,
    pub lock: Option<DirLock>,
    pub warnings: Vec<String>,
}

impl ServerBuilder {
    /// Reads this zoo.cfg at each start. All other options override it.
    pub fn config_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.file = Some(path.into());
        self
    }

    /// Adds lines in zoo.cfg syntax.
    pub fn config_text(mut self, lines: &str) -> Self {
        self.text.extend([lines, SEPARATOR]);
        self
    }

    /// Sets any zoo.cfg key. As in a file, an unknown key is only a [warning](Server::warnings).
    pub fn set(mut self, key: &str, value: impl Display) -> Self {
        let value = value.to_string();
        if key.is_empty() || key.contains(|c: char| c.is_whitespace() || "=:#!\\".contains(c)) {
            self.invalid.get_or_insert(format!(
                "{key:?} is not a key; pass the key and the value separately"
            ));
        } else if value.trim() != value {
            self.invalid.get_or_insert(format!(
                "the value of {key} begins or ends with whitespace, which zoo.cfg cannot hold"
            ));
        }

        let value = value
            .replace('\\', "\\\\")
            .replace('\n', "\\n")
            .replace('\r', "\\r");
        self.config_text(&format!("{key}={value}"))
    }

    /// Keeps the data in this directory (`dataDir`). It is created if needed, locked while the
    /// server runs, and never deleted.
    pub fn data_dir(mut self, path: impl AsRef<Path>) -> Self {
        let path = path.as_ref();
        if path.to_str().is_none() {
            self.invalid.get_or_insert(format!(
                "dataDir {path:?} is not valid UTF-8; choose another directory"
            ));
        }
        self.disk = None;
        self.set("dataDir", path.display())
    }

    /// Keeps the log and the snapshots in memory, even if `dataDir` is set. They survive
    /// [`Server::restart`].
    pub fn in_memory(self) -> Self {
        self.disk(Arc::new(FaultDisk::new()))
    }

    /// Listens for clients on this address (`clientPortAddress` and `clientPort`).
    pub fn client_address(self, address: SocketAddr) -> Self {
        self.set("clientPortAddress", address.ip())
            .set("clientPort", address.port())
    }

    /// Sets `tickTime`. By default, session timeouts are limited to between 2 and 20 ticks.
    pub fn tick_time(mut self, tick: Duration) -> Self {
        if tick.as_millis() == 0 {
            self.invalid
                .get_or_insert(format!("tick_time must be at least 1 ms, got {tick:?}"));
        }
        self.set("tickTime", tick.as_millis())
    }

    /// Sets the ID of an ensemble member, instead of a `myid` file. The start fails if there are no
    /// `server.N` lines.
    pub fn server_id(mut self, id: i64) -> Self {
        self.server_id = Some(id);
        self
    }

    /// Calls `handler` when the server stops by itself; see [`Server::failure`].
    ///
    /// It runs on the failing thread, before the ports close, so it must return quickly and must
    /// not stop or drop the server. Send the failure to another thread, or exit the process.
    pub fn on_failure(mut self, handler: impl Fn(&Failure) + Send + Sync + 'static) -> Self {
        self.on_failure = Some(Arc::new(handler));
        self
    }

    /// Recovers the data, opens the ports and starts the threads.
    ///
    /// A standalone server is then ready. An ensemble member still has to join a quorum; see
    /// [`Server::wait_until_serving`].
    pub fn start(mut self) -> Result<Server, Error> {
        if let Some(invalid) = self.invalid.take() {
            return Err(Error::Config(invalid));
        }
        if self.file.is_none() {
            self = self.with_defaults()?;
        }

        let mut server = Server::new(self);
        server.restart()?;
        Ok(server)
    }

    /// Replaces the file system, for fault injection.
    #[doc(hidden)]
    pub fn disk(mut self, disk: Arc<dyn Disk>) -> Self {
        self.disk = Some(disk);
        self
    }

    /// For the binary, which loads the settings and locks the directories itself, and never calls
    /// `restart`.
    #[doc(hidden)]
    pub fn start_prepared(
        self,
        settings: ServerSettings,
        http: HttpOptions,
        is_interrupted: &dyn Fn() -> bool,
    ) -> Result<Server, StartError> {
        self.start_with_replica(settings, Some(http), is_interrupted, Replica::with_settings)
    }

    /// Like `start_prepared`, for the simulator, which observes the replica. Not API.
    #[doc(hidden)]
    pub fn start_with_replica<R: CoreReplica + 'static>(
        self,
        settings: ServerSettings,
        http: Option<HttpOptions>,
        is_interrupted: &dyn Fn() -> bool,
        build: impl FnOnce(ReplicaSettings, RecoveredState, &State, Now) -> R,
    ) -> Result<Server, StartError> {
        let instance = startup::launch(settings, http, &self.host(is_interrupted), build)?;
        let mut server = Server::new(self);
        server.attach(Launched {
            instance,
            lock: None,
            warnings: Vec::new(),
        });
        Ok(server)
    }

    pub(super) fn member_of(mut self, membership: &str) -> Self {
        self.membership = membership.to_owned();
        self
    }

    pub(super) fn holding(mut self, ports: impl IntoIterator<Item = ReservedPort>) -> Self {
        self.ports.extend(ports);
        self
    }

    fn with_defaults(mut self) -> Result<Self, Error> {
        // Loading reports a syntax error.
        let entries =
            properties::parse(&[&*self.membership, &self.text].concat()).unwrap_or_default();
        let is_set = |key: &str| entries.iter().any(|entry| entry.key == key);

        if self.disk.is_none() && !is_set("dataDir") {
            if is_set("dataLogDir") {
                return Err(invalid(
                    "dataLogDir is set, but the data is in memory; call data_dir too",
                ));
            }
            self = self.in_memory();
        }

        if is_set("secureClientPort") && !is_set("secureClientPortAddress") {
            self = self.set("secureClientPortAddress", "127.0.0.1");
        }

        let members_have_ports = entries
            .iter()
            .any(|entry| entry.key.starts_with("server.") && entry.value.contains(';'));
        if !members_have_ports && !is_set("clientPortAddress") {
            self = self.set("clientPortAddress", "127.0.0.1");
        }
        if !members_have_ports && !is_set("clientPort") {
            let port = ReservedPort::new().map_err(StartError::Io)?;
            self = self.set("clientPort", port.port()).holding([port]);
        }

        if is_set("admin.enableServer") && !is_set("admin.serverPort") {
            let port = ReservedPort::new().map_err(StartError::Io)?;
            self = self.set("admin.serverPort", port.port()).holding([port]);
        }

        Ok(DEFAULTS
            .iter()
            .filter(|(key, _)| !is_set(key))
            .fold(self, |builder, (key, value)| builder.set(key, value)))
    }

    fn load(&self) -> Result<Configuration, Error> {
        let (path, mut text) = match &self.file {
            Some(file) => {
                let unreadable =
                    |cause: &dyn Display| Error::Config(format!("{}: {cause}", file.display()));
                let text = read_text(file).map_err(|error| unreadable(&error))?;
                (
                    file.display().to_string(),
                    text.ok_or_else(|| unreadable(&"there is no such file"))? + SEPARATOR,
                )
            }
            None => ("the builder's configuration".to_owned(), String::new()),
        };

        let entries = properties::parse(&[&*text, &self.text].concat()).unwrap_or_default();
        let is_set = |key: &str| entries.iter().any(|entry| entry.key == key);
        if !is_set("dynamicConfigFile") {
            text.push_str(&self.membership);
        }
        text.push_str(&self.text);
        if self.disk.is_some() && !is_set("dataDir") {
            text.push_str("dataDir=/in-memory\n");
        }

        let has_members = !self.membership.is_empty()
            || entries
                .iter()
                .any(|entry| entry.key.starts_with("server.") || entry.key == "dynamicConfigFile");
        if let Some(id) = self.server_id.filter(|_| !has_members) {
            return Err(invalid(format!(
                "server_id is {id}, but there is no membership; add server.N lines, or remove the \
                 call"
            )));
        }

        let inputs = Inputs {
            main: MainSource::File { path, text },
            ..Inputs::default()
        };
        let mut unusable_dir = None;
        let config = Configuration::load(&inputs, &|_| None, &mut |path| {
            match self.server_id {
                _ if !path.ends_with("myid") => read_text(path),
                Some(id) => Ok(Some(id.to_string())),
                // If the file cannot even be looked up, its directory is at fault.
                None => read_text(path).inspect_err(|error| {
                    let dir = path.parent().filter(|_| path.symlink_metadata().is_err());
                    unusable_dir = dir.map(|dir| {
                        format!(
                            "dataDir {dir:?} cannot be read: {error}; check the path and its \
                             permissions"
                        )
                    });
                }),
            }
        });
        let config =
            config.map_err(|error| unusable_dir.map_or_else(|| invalid(error), Error::Config))?;

        if config.reconfig_enabled && config.ensemble.is_some() && self.file.is_none() {
            return Err(invalid(
                "reconfigEnabled=true stores the membership next to zoo.cfg; use config_file",
            ));
        }

        config
            .warnings
            .iter()
            .for_each(|warning| tracing::warn!("{warning}"));
        Ok(config)
    }

    pub(super) fn launch(&self) -> Result<Launched, Error> {
        let config = self.load()?;
        let http =
            HttpOptions::from_configuration(&config, &Default::default()).map_err(invalid)?;
        let settings =
            ServerSettings::from_configuration(&config, random::from_system()).map_err(invalid)?;

        if settings.client.client_address.is_none()
            && settings.client.secure_client_address.is_none()
        {
            return Err(invalid(
                "no client port is set; set clientPort, or call client_address",
            ));
        }
        if let Some(file) = settings
            .ensemble
            .as_ref()
            .and_then(|ensemble| ensemble.peers.members_file.as_ref())
        {
            file.check_writable().map_err(invalid)?;
        }

        let lock = self
            .disk
            .is_none()
            .then(|| startup::lock_resources(&settings))
            .transpose()?;

        let start = Instant::now();
        let has_timed_out = Cell::new(false);
        let is_interrupted = || {
            has_timed_out.set(start.elapsed() >= TIMEOUT);
            has_timed_out.get()
        };
        let instance = match startup::launch(
            settings,
            Some(http),
            &self.host(&is_interrupted),
            Replica::with_settings,
        ) {
            Err(_) if has_timed_out.get() => {
                return Err(Error::Timeout {
                    condition: "the other voters to restart for the restore",
                    after: TIMEOUT,
                });
            }
            instance => instance?,
        };

        Ok(Launched {
            instance,
            lock,
            warnings: config.warnings.iter().map(ToString::to_string).collect(),
        })
    }

    fn host<'a>(&self, is_interrupted: &'a dyn Fn() -> bool) -> Host<'a> {
        let disk = self.disk.clone().unwrap_or_else(|| Arc::new(RealDisk));
        Host {
            disk,
            supervisor: Supervisor::new(self.on_failure.clone()),
            is_interrupted,
        }
    }
}

/// Omits the settings, which may hold passwords.
impl fmt::Debug for ServerBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerBuilder")
            .field("file", &self.file)
            .field("server_id", &self.server_id)
            .finish_non_exhaustive()
    }
}

fn invalid(cause: impl Display) -> Error {
    Error::Config(cause.to_string())
}
