//! Single servers under test, ZooKeeper or a candidate, each with a fresh directory and a free
//! loopback port.

use oxkeeper_client::Tcp;
use oxkeeper_client::four_letter::query_blocking;
use oxkeeper_launcher::{Process, TIMEOUT, base_config};
use std::fmt::Write as _;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Environment variable with the path of the script that starts ZooKeeper.
pub const REFERENCE_SCRIPT_VARIABLE: &str = "OXKEEPER_REFERENCE";

/// Where that script is in a checkout.
const REFERENCE_SCRIPT_DEFAULT: &str = "tests/reference/zookeeper";

/// The command that runs this checkout's release build.
pub const DEFAULT_CANDIDATE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../target/release/oxkeeper server {conf}"
);

/// The super user of all servers started here, and its `superDigest` value.
pub const SUPER: &str = "super:secret";
pub(crate) const SUPER_DIGEST: &str = "super:lK75jTNcA+U9vtVEw5vB51mj/w4=";

#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    #[error("cannot {doing} {what}: {error}")]
    Io {
        doing: &'static str,
        what: String,
        error: std::io::Error,
    },
    #[error(
        "server '{command}' did not serve within {seconds} s (its output: {output}); does it run \
         with this zoo.cfg?\n\
         {conf}"
    )]
    NotServing {
        command: String,
        seconds: u64,
        output: String,
        conf: String,
    },
    #[error("server '{command}' exited unexpectedly with {status} (its output: {output})")]
    Ended {
        command: String,
        status: String,
        output: String,
    },
}

/// What to start.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ServerKind {
    /// This ZooKeeper release.
    Java { version: String, script: PathBuf },
    /// A command whose `{conf}` becomes the path of a zoo.cfg.
    Command(String),
}

impl ServerKind {
    /// `java:VERSION`, or a command with `{conf}` in it.
    pub fn parse(text: &str) -> ServerKind {
        match text.strip_prefix("java:") {
            Some(version) => ServerKind::Java {
                version: version.to_string(),
                script: reference_script(),
            },
            None => ServerKind::Command(text.to_string()),
        }
    }

    pub fn name(&self) -> String {
        match self {
            ServerKind::Java { version, .. } => format!("ZooKeeper {version}"),
            ServerKind::Command(command) => command
                .split_whitespace()
                .next()
                .unwrap_or("candidate")
                .to_string(),
        }
    }

    /// One word for each kind.
    pub fn short(&self) -> String {
        match self {
            ServerKind::Java { version, .. } => format!("java-{version}"),
            ServerKind::Command(_) => "oxkeeper".to_string(),
        }
    }

    /// The program and its arguments.
    pub(crate) fn words(&self, conf: &Path) -> Vec<String> {
        let conf = conf.display().to_string();
        match self {
            ServerKind::Java { version, script } => {
                vec![script.display().to_string(), version.clone(), conf]
            }
            ServerKind::Command(text) => text
                .split_whitespace()
                .map(|word| word.replace("{conf}", &conf))
                .collect(),
        }
    }

    pub fn is_java(&self) -> bool {
        matches!(self, ServerKind::Java { .. })
    }
}

impl From<&str> for ServerKind {
    fn from(text: &str) -> ServerKind {
        ServerKind::parse(text)
    }
}

/// The script that starts ZooKeeper: from the environment, or the checkout's.
pub fn reference_script() -> PathBuf {
    match std::env::var_os(REFERENCE_SCRIPT_VARIABLE) {
        Some(path) => path.into(),
        None => workspace_root().join(REFERENCE_SCRIPT_DEFAULT),
    }
}

/// The root of the checkout that this was built from.
pub fn workspace_root() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.parent()
        .and_then(Path::parent)
        .expect("this crate lies two levels below the root")
        .to_path_buf()
}

/// What varies between runs in a server's configuration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServerConfig {
    pub extended_types: bool,
    pub enforce_quota: bool,
    pub reconfig_enabled: bool,
    /// Milliseconds between runs of the reaper of containers and TTL nodes; `None`: not during a
    /// program.
    pub reaper_interval_ms: Option<u32>,
    /// `zookeeper_audit.log` is kept next to the data directory.
    pub audited: bool,
    /// More `key=value` lines.
    pub extra: Vec<String>,
}

impl Default for ServerConfig {
    fn default() -> ServerConfig {
        ServerConfig {
            extended_types: true,
            enforce_quota: false,
            reconfig_enabled: false,
            reaper_interval_ms: None,
            audited: false,
            extra: Vec::new(),
        }
    }
}

impl ServerConfig {
    /// The servers' own default is a minute, which a program can outlast on a slow machine.
    fn reaper_setting(&self) -> String {
        const DAY_MS: u32 = 86_400_000;
        let interval = self.reaper_interval_ms.unwrap_or(DAY_MS);
        format!("znode.container.checkIntervalMs={interval}")
    }

    fn text(&self, data_dir: &Path, port: u16) -> String {
        let mut conf = base_config(data_dir, (Ipv4Addr::LOCALHOST, port).into());
        let mut line =
            |text: String| writeln!(conf, "{text}").expect("writing to a string cannot fail");

        line("tickTime=2000".into());
        // An expiring session would consume a zxid at an unpredictable moment.
        line("minSessionTimeout=120000".into());
        line("maxSessionTimeout=600000".into());
        line("maxClientCnxns=0".into());
        line("admin.enableServer=false".into());
        line("4lw.commands.whitelist=*".into());
        line("forceSync=no".into());
        line(format!(
            "DigestAuthenticationProvider.superDigest={SUPER_DIGEST}"
        ));
        line(format!("extendedTypesEnabled={}", self.extended_types));
        line(format!("enforceQuota={}", self.enforce_quota));
        line(format!("reconfigEnabled={}", self.reconfig_enabled));
        line(self.reaper_setting());

        if self.audited {
            line("audit.enable=true".into());
            line(format!(
                "log.dir={}",
                data_dir.parent().unwrap_or(data_dir).display()
            ));
        }
        for text in &self.extra {
            line(text.clone());
        }

        conf
    }
}

/// A running server. Dropping it stops the process and removes its directory.
#[derive(Debug)]
pub struct Server {
    child: Process,
    pub address: SocketAddr,
    dir: PathBuf,
    command: String,
}

impl Server {
    /// Starts and waits until it serves.
    pub fn start(kind: &ServerKind, config: &ServerConfig) -> Result<Server, ServerError> {
        Server::start_as(kind, config, None)
    }

    /// The same with a `myid` file, for a member of an ensemble.
    pub fn start_as(
        kind: &ServerKind,
        config: &ServerConfig,
        myid: Option<u8>,
    ) -> Result<Server, ServerError> {
        let dir = new_dir()?;
        if let Some(myid) = myid {
            let path = dir.join("data").join("myid");
            fs::create_dir_all(dir.join("data")).map_err(io("create", &path))?;
            fs::write(&path, myid.to_string()).map_err(io("write", &path))?;
        }

        let result = Server::start_in(kind, config, &dir);
        if result.is_err() {
            // The error includes the server's output, so the directory can go.
            let _ = fs::remove_dir_all(&dir);
        }
        result
    }

    /// Starts on a directory returned by [`Server::keep_files`], or on a copy of it.
    pub fn start_on(
        kind: &ServerKind,
        config: &ServerConfig,
        dir: &Path,
    ) -> Result<Server, ServerError> {
        Server::start_in(kind, config, dir)
    }

    /// Kills the process and returns its directory; the files are in `data`.
    pub fn keep_files(mut self) -> PathBuf {
        self.stop();
        std::mem::take(&mut self.dir)
    }

    fn start_in(
        kind: &ServerKind,
        config: &ServerConfig,
        dir: &Path,
    ) -> Result<Server, ServerError> {
        let mut last = None;
        // Another process may take the free port before the server does.
        for _ in 0..3 {
            let port = free_port()?;
            match Server::start_at(kind, config, dir, port) {
                Err(e @ ServerError::Ended { .. }) => last = Some(e),
                other => return other,
            }
        }

        Err(last.expect("three attempts leave an error"))
    }

    /// Exchanges the files of two servers, which must both have been stopped.
    pub fn swap_files(&mut self, other: &mut Server) {
        std::mem::swap(&mut self.dir, &mut other.dir);
    }

    /// Stops the server and starts it again on the same files.
    pub fn restart(&mut self, kind: &ServerKind, config: &ServerConfig) -> Result<(), ServerError> {
        self.stop();
        let mut started = Server::start_in(kind, config, &self.dir)?;
        std::mem::swap(&mut self.child, &mut started.child);
        self.address = started.address;
        // The directory stays with this value; the old process has ended.
        started.dir = PathBuf::new();
        Ok(())
    }

    fn start_at(
        kind: &ServerKind,
        config: &ServerConfig,
        dir: &Path,
        port: u16,
    ) -> Result<Server, ServerError> {
        let data_dir = dir.join("data");
        fs::create_dir_all(&data_dir).map_err(io("create", &data_dir))?;
        let conf_path = dir.join("zoo.cfg");
        let conf = config.text(&data_dir, port);
        fs::write(&conf_path, &conf).map_err(io("write", &conf_path))?;

        let output_path = dir.join("output");
        // The log covers only this run.
        fs::write(&output_path, "").map_err(io("create", &output_path))?;
        let mut command = command(kind, config, &conf_path);
        let shown = format!("{command:?}");
        let child =
            Process::spawn(&mut command, &output_path).map_err(|error| ServerError::Io {
                doing: "start",
                what: shown.clone(),
                error,
            })?;

        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let mut server = Server {
            child,
            address,
            dir: dir.to_path_buf(),
            command: shown,
        };
        match server.wait_until_serving(&conf) {
            Ok(()) => Ok(server),
            Err(e) => {
                server.stop();
                // The directory belongs to the caller until the server runs.
                server.dir = PathBuf::new();
                Err(e)
            }
        }
    }

    fn wait_until_serving(&mut self, conf: &str) -> Result<(), ServerError> {
        if self.child.wait_until_serving(self.address).is_ok() {
            return Ok(());
        }

        let command = self.command.clone();
        let output = self.output();
        Err(match self.child.try_wait() {
            Ok(Some(status)) => ServerError::Ended {
                command,
                status: status.to_string(),
                output,
            },
            _ => ServerError::NotServing {
                command,
                seconds: TIMEOUT.as_secs(),
                output,
                conf: conf.to_string(),
            },
        })
    }

    /// The end of the server's standard output and error.
    pub fn output(&self) -> String {
        let text = fs::read(self.dir.join("output")).unwrap_or_default();
        let from = text.len().saturating_sub(20_000);
        String::from_utf8_lossy(&text[from..]).into_owned()
    }

    pub fn data_dir(&self) -> PathBuf {
        self.dir.join("data")
    }

    /// Sends SIGTERM and waits for the exit. The files stay until this value is dropped.
    pub fn end(&mut self) -> std::io::Result<()> {
        self.child.terminate().map(drop)
    }

    /// The lines of the audit log so far.
    pub fn audit_log(&self) -> std::io::Result<String> {
        fs::read_to_string(self.dir.join("zookeeper_audit.log"))
    }

    /// Kills the process. The files stay until this value is dropped.
    pub fn stop(&mut self) {
        self.child.crash();
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop();
        if !self.dir.as_os_str().is_empty() {
            // Left-over files of a test are no reason to fail it.
            let _ = fs::remove_dir_all(&self.dir);
        }
    }
}

fn command(kind: &ServerKind, config: &ServerConfig, conf: &Path) -> Command {
    let mut words = kind.words(conf).into_iter();
    let mut command = Command::new(words.next().unwrap_or_default());
    command.args(words);

    if let ServerKind::Java { script, .. } = kind {
        // A client compiler alone starts faster and suits a process that lives for seconds.
        let mut flags = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData".to_string();
        // ZooKeeper reads this only as a system property, not from zoo.cfg.
        flags.push_str(&format!(" -D{}", config.reaper_setting()));
        if config.audited {
            // The log's settings are read before zoo.cfg is.
            let logging = script.with_file_name("logback-audit.xml");
            let dir = conf.with_file_name("");
            flags.push_str(&format!(
                " -Dlogback.configurationFile={} -Dzookeeper.log.dir={}",
                logging.display(),
                dir.display()
            ));
        }

        command
            .env("SERVER_JVMFLAGS", flags)
            .env("ZK_SERVER_HEAP", "256");
    }
    command
}

pub(crate) fn io(doing: &'static str, what: &Path) -> impl FnOnce(std::io::Error) -> ServerError {
    let what = what.display().to_string();
    move |error| ServerError::Io { doing, what, error }
}

pub(crate) fn new_dir() -> Result<PathBuf, ServerError> {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let n = NEXT.fetch_add(1, Ordering::Relaxed);
    let dir = std::env::temp_dir().join(format!("oxkeeper-compat-{}-{n}", std::process::id()));
    fs::create_dir_all(&dir).map_err(io("create", &dir))?;
    Ok(dir)
}

pub(crate) fn free_port() -> Result<u16, ServerError> {
    oxkeeper_launcher::free_port().map_err(|error| ServerError::Io {
        doing: "find",
        what: "a free port".into(),
        error,
    })
}

/// Sends a four-letter word and reads the whole response.
pub fn four_letter(address: SocketAddr, word: &str) -> std::io::Result<String> {
    query(address, word, Duration::from_secs(10))
}

pub(crate) fn query(address: SocketAddr, word: &str, timeout: Duration) -> std::io::Result<String> {
    query_blocking(
        &Tcp,
        &address.ip().to_string(),
        address.port(),
        word,
        timeout,
    )
}
