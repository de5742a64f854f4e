//! The `restore` command line. Nothing is written until the requested state is rebuilt and verified in memory.

mod data_dir;
pub mod point;
mod subtree;

use crate::archive::Archive;
use crate::error::{Result, exit_code};
use clap::Args;
use oxkeeper_tree::Tree;
use oxkeeper_types::node::{CONTAINER_OWNER, TTL_MS_MAX};
use oxkeeper_types::{Owner, SessionId};
use point::Point;
use std::path::PathBuf;
use std::process::ExitCode;

/// The arguments of `oxkeeper restore`.
#[derive(Args)]
#[command(after_help = "Examples:\n  oxkeeper restore --at 2026-03-01T09:30:00Z /backup/zk /var/lib/oxkeeper\n  \
                        oxkeeper restore --at 0x100000a2f --subtree /app /backup/zk app.json")]
pub struct RestoreArguments {
    /// Directory written by `oxkeeper backup`
    archive: PathBuf,
    /// An empty data directory or its zoo.cfg; with --subtree, a new file or -
    target: PathBuf,
    /// A time with its UTC offset, or a zxid starting with 0x [default: the newest]
    #[arg(long, value_name = "TIME|ZXID")]
    at: Option<Point>,
    /// Write this subtree as an export for the shell's `import -R`
    #[arg(long, value_name = "PATH")]
    subtree: Option<String>,
    /// Epoch of the restored data [default: the archive's highest plus 100]
    #[arg(long, conflicts_with = "subtree")]
    epoch: Option<i64>,
}

impl RestoreArguments {
    /// Runs the command.
    pub fn run(&self) -> ExitCode {
        exit_code(self.restore())
    }

    fn restore(&self) -> Result {
        // The output holds every node, whatever its ACL.
        rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o077));
        let archive = Archive::open(&self.archive)?;
        match &self.subtree {
            Some(path) => subtree::restore(&archive, self.at, path, &self.target),
            None => data_dir::restore(&archive, self.at, self.epoch, &self.target),
        }
    }
}

/// Interprets a raw `ephemeralOwner`. A server tells TTLs from sessions by `extendedTypesEnabled`, which a backup may not
/// know, and a wrong guess would delete data. The session table settles it.
fn owner(tree: &Tree, raw: i64) -> Owner {
    // The current encoding, and that of ZooKeeper 3.5.3.
    let has_ttl_mark = matches!(raw as u64 >> 40, 0xff_0000 | 0x80_0000);
    match raw {
        0 => Owner::None,
        CONTAINER_OWNER => Owner::Container,
        _ if has_ttl_mark && !tree.sessions().contains(SessionId(raw)) => Owner::Ttl { ttl_ms: raw & TTL_MS_MAX },
        _ => Owner::Session(SessionId(raw)),
    }
}
