//! The settings of the server that is to be replaced, from each source that may show them.

use super::{Fact, Properties};
use std::path::PathBuf;

#[derive(Default)]
pub(crate) struct Running {
    pub process: Fact<ServerProcess>,
    /// From the AdminServer. They include the keys of zoo.cfg that become properties.
    pub properties: Fact<Properties>,
    /// From `conf` or the AdminServer.
    pub conf: Fact<Conf>,
    /// The monitoring words to which it responds.
    pub words: Fact<Vec<&'static str>>,
    /// What it grants to sessions that request [`TIMEOUT_PROBE_MS`] and the maximum.
    pub timeouts: Fact<Timeouts>,
    pub acl: Fact<AclProbe>,
}

/// The shortest session timeout that is requested. A client could hardly keep a shorter one alive.
pub(crate) const TIMEOUT_PROBE_MS: u32 = 1000;

/// The words that probes and monitoring use. None of them changes a server.
pub(crate) const MONITORING_WORDS: [&str; 4] = ["ruok", "mntr", "stat", "conf"];

pub(crate) const JAAS_FILE: &str = "java.security.auth.login.config";

#[derive(Clone, Default)]
pub(crate) struct ServerProcess {
    pub pid: u32,
    pub uid: Option<u32>,
    pub is_java: bool,
    /// It was started with the file that is being checked.
    pub has_same_file: bool,
    /// Its flags, and the lines of its configuration file that have the same effect.
    pub properties: Properties,
    pub has_readable_environment: bool,
    /// `None` if it has no configuration file that can be read.
    pub file: Option<ConfigFile>,
    /// Whether its JAAS file can be read, and has a section for clients.
    pub has_login_section: bool,
    /// `None` if it has no open log that can be seen.
    pub logs: Option<LogDir>,
    pub working_dir: Option<PathBuf>,
}

impl ServerProcess {
    /// A program that embeds ZooKeeper has no such file, and may set any property by itself.
    pub(crate) fn shows_all_flags(&self) -> bool {
        self.has_readable_environment && self.file.is_some()
    }
}

#[derive(Clone)]
pub(crate) struct ConfigFile {
    pub limits: ClientLimits,
    /// `clientPortAddress`
    pub client_host: Option<String>,
    /// It has changed since the server's start.
    pub is_edited: bool,
}

#[derive(Clone, PartialEq)]
pub(crate) enum LogDir {
    Configured,
    Other(PathBuf),
}

#[derive(Clone)]
pub(crate) struct Conf {
    pub limits: ClientLimits,
    pub logs: LogDir,
}

/// The settings for clients that are not system properties.
#[derive(Clone, Copy)]
pub(crate) struct ClientLimits {
    pub timeouts: Timeouts,
    /// `maxClientCnxns`; `None` is unlimited.
    pub connections_max: Option<u32>,
    pub secure_port: Option<u16>,
}

#[derive(Clone, Copy)]
pub(crate) struct Timeouts {
    pub min_ms: u32,
    pub max_ms: u32,
}

/// What an anonymous request to a protected node has shown.
#[derive(Clone)]
pub(crate) struct AclProbe {
    pub path: String,
    pub is_enforced: bool,
}
