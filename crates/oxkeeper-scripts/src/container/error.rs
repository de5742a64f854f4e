//! The errors of a container's entry point.

use super::session::SessionError;
use crate::error::ZooCfgError;
use std::io;
use std::path::PathBuf;

/// The container's variables are invalid, or contradict each other or its volumes.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PlanError {
    #[error("{name}: expected yes or no, got {value:?}")]
    NotYesOrNo { name: &'static str, value: String },

    #[error(
        "authentication is disabled; set ZOO_ENABLE_AUTH=yes, or ALLOW_ANONYMOUS_LOGIN=yes to \
         allow anonymous clients"
    )]
    AuthDisabled,

    #[error(
        "ZOO_SERVERS: expected host:port:port{id_suffix} or host:port:port:observer{id_suffix}, \
         got '{entry}'"
    )]
    BitnamiServer {
        id_suffix: &'static str,
        entry: String,
    },

    #[error("{name}: expected none, want or need, got '{value}'")]
    ClientAuth { name: &'static str, value: String },

    #[error("{name}: expected the path of a store, since {group}_ENABLE is set")]
    MissingStore { name: String, group: &'static str },

    #[error("ZOO_PEER_TYPE: expected observer or participant, got '{value}'")]
    PeerType { value: String },

    #[error("{name}_FILE={path}: {error}; mount a readable file there, or unset the variable")]
    VariableFile {
        name: &'static str,
        path: String,
        error: io::Error,
    },

    #[error("{switch}=yes enables SASL, which requires {name}")]
    MissingCredential { switch: &'static str, name: String },

    #[error("{name}: a JAAS file cannot hold control characters or \"${{\"; choose another value")]
    UnquotableCredential { name: String },

    #[error(
        "{users} has {user_count} entries and {passwords} has {password_count}; give each user \
         one password without commas, semicolons or spaces"
    )]
    PasswordCount {
        users: String,
        user_count: usize,
        passwords: String,
        password_count: usize,
    },

    #[error(
        "ZOOKEEPER_SERVERS is set, so set ZOOKEEPER_CLIENT_PORT or ZOOKEEPER_SECURE_CLIENT_PORT too"
    )]
    MissingClientPort,

    #[error("{name}: Java classes cannot be loaded; use a key store and a trust store")]
    JavaClass { name: String },

    #[error(
        "{one} and {other} give different values for {setting}; remove the variable that your \
         previous image ignored"
    )]
    Conflict {
        setting: String,
        one: String,
        other: String,
    },

    #[error(
        "{variable} lists an ensemble, but {path} holds the data of a standalone server; remove \
         that variable to stay standalone, or the other image's variables to form the ensemble"
    )]
    StandaloneData {
        variable: &'static str,
        path: PathBuf,
    },

    #[error("ZOOKEEPER_SERVERS: expected host:port:port entries between semicolons, got '{entry}'")]
    ConfluentServer { entry: String },

    #[error(
        "{variable}: expected this server's position in ZOOKEEPER_SERVERS, from 1 to \
         {count}, got '{id}'"
    )]
    ServerIdRange {
        variable: &'static str,
        count: usize,
        id: String,
    },

    #[error(
        "{variable} is {id}, but {path} holds {stored}: the data belongs to another \
         member or to a standalone server; mount this member's volumes, or empty ones"
    )]
    ServerIdMismatch {
        variable: &'static str,
        id: String,
        path: PathBuf,
        stored: String,
    },

    #[error(
        "{data_dir} holds data, but its transaction logs are not mounted; mount their volume at \
         {log_dir}, or an empty one to give up the writes since the last snapshot"
    )]
    LogsNotMounted {
        data_dir: &'static str,
        log_dir: &'static str,
    },

    #[error("both {one} and {other} hold data; unmount the one that this server must not use")]
    AmbiguousData { one: PathBuf, other: PathBuf },

    #[error("{path}: cannot list the volumes: {error}")]
    ListVolumes {
        path: &'static str,
        error: io::Error,
    },
}

/// The container cannot be prepared for its server.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SetupError {
    #[error(transparent)]
    Plan(#[from] PlanError),

    #[error(transparent)]
    Config(#[from] ZooCfgError),

    #[error("{path}: cannot create the directory: {error}; mount a writable volume there")]
    CreateDirectory { path: PathBuf, error: io::Error },

    #[error(
        "{path}: cannot change the owner to user {user}: {error}; start the container with --user \
         {user}"
    )]
    ChangeOwner {
        path: PathBuf,
        user: u32,
        error: io::Error,
    },

    #[error("{path}: {error}")]
    Io { path: PathBuf, error: io::Error },

    #[error(
        "{path}: write failed: {error}; the fallback {spare} failed too: {spare_error}; mount a \
         writable directory or a zoo.cfg"
    )]
    WriteConfig {
        path: PathBuf,
        error: io::Error,
        spare: PathBuf,
        spare_error: io::Error,
    },

    #[error("{path}: cannot list the data directory: {error}")]
    ListDataDir { path: PathBuf, error: io::Error },

    #[error("{path}: write failed: {error}; mount a volume there that this user can write to")]
    WriteMyId { path: PathBuf, error: io::Error },

    #[error(
        "{variable}={offset}: expected a number, and a host name that ends in a number; got the \
         host '{host}'"
    )]
    MyIdOffset {
        variable: &'static str,
        offset: String,
        host: String,
    },

    #[error(
        "{path}: write failed: {error}; the fallback {spare} failed too: {spare_error}; mount a \
         writable directory"
    )]
    WriteJaas {
        path: PathBuf,
        error: io::Error,
        spare: PathBuf,
        spare_error: io::Error,
    },

    #[error("cannot write {path}: {error}. Set {variable} to a directory on a writable volume.")]
    WriteWorkingCopy {
        path: PathBuf,
        error: io::Error,
        variable: &'static str,
    },

    #[error("{path} line {line}: malformed \\u escape")]
    Escape { path: PathBuf, line: usize },

    #[error("cannot read {path}: {error}")]
    Read { path: PathBuf, error: io::Error },

    #[error("{path} does not exist")]
    NotFound { path: PathBuf },

    #[error(transparent)]
    Session(#[from] SessionError),

    #[error("{path}: {error}; mount a writable volume there")]
    WriteMarker { path: PathBuf, error: io::Error },

    #[error("cannot start the process that sets the ACL of /: {error}")]
    SpawnAclProcess { error: io::Error },

    #[error(
        "ZOO_ENABLE_AUTH and ZOO_ENABLE_QUORUM_AUTH do not apply to the file that ZOOCFGDIR or \
         ZOOCFG names; configure SASL in that file instead"
    )]
    AuthWithOtherConfig,
}

/// Without the values, which may be passwords.
pub(super) fn conflict(setting: &str, one: &str, other: &str) -> PlanError {
    PlanError::Conflict {
        setting: setting.to_owned(),
        one: one.to_owned(),
        other: other.to_owned(),
    }
}
