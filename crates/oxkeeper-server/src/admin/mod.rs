//! Admin commands and the metrics catalogue. Commands run on their own thread, so a long response
//! delays no client.

mod catalogue;
pub mod four_letter;
pub(crate) mod incident;
pub(crate) mod mntr;
pub(crate) mod prometheus;
pub mod report;
pub(crate) mod text;

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::legacy::admin::stored_events;

use crate::admin::report::Reporter;
use crate::client::port::Command;
use crate::peer::directory::CurrentDirectory;
use oxkeeper_machine::sync::mpsc::Receiver;
use oxkeeper_proto::frame::FourLetterWord;
use oxkeeper_types::{Millis, ServerId};

/// Serves commands until all their senders are dropped.
pub fn run(reporter: Reporter, info: ServerInfo, commands: Receiver<Command>) {
    while let Ok(command) = commands.recv()
        && !reporter.core.supervisor.is_halted()
    {
        let response = four_letter::respond(&reporter, &info, command.word, command.mask);
        reporter.respond(command, &response);
    }
}

/// The configuration values that commands report.
#[derive(Clone, Debug)]
pub struct ServerInfo {
    /// The bound TLS client port, or -1 if there is none.
    pub secure_client_port: i32,
    /// The `version-2` directories.
    pub data_dir: std::path::PathBuf,
    pub data_log_dir: std::path::PathBuf,
    /// As configured; -1 means the default.
    pub listen_backlog: i32,
    /// `4lw.commands.whitelist`
    pub four_letter_words: Vec<FourLetterWord>,
    pub tick: Millis,
    pub session_timeout_min: Millis,
    pub session_timeout_max: Millis,
    /// `maxClientCnxns`; 0: unlimited.
    pub connections_per_address_max: usize,
    /// `zookeeper.version`, in the format that scripts parse.
    pub version: String,
    /// `None` on a standalone server.
    pub ensemble: Option<EnsembleInfo>,
    /// Whether the audit log is enabled.
    pub audited: bool,
}

/// What `conf` adds in an ensemble (ZooKeeper's `QuorumZooKeeperServer.dumpConf`).
#[derive(Clone, Debug)]
pub struct EnsembleInfo {
    pub my_id: ServerId,
    pub init_limit: u32,
    pub sync_limit: u32,
    pub directory: CurrentDirectory,
}
