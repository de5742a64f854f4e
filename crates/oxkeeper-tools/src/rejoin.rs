//! `oxkeeper rejoin`: moves a stopped member's data aside, so that its next start copies the
//! ensemble's.

use crate::console::{self, Console, Outcome, Stopped};
use crate::place::ServerFiles;
use oxkeeper_storage::recovery::replaced::move_all;
use oxkeeper_storage::{DirLock, RealDisk, StorageError};
use std::process::ExitCode;

pub fn run(files: Result<ServerFiles, String>) -> ExitCode {
    console::run(|console| rejoin(&files.map_err(|reason| Stopped::new(2, reason))?, console))
}

fn rejoin(ServerFiles { dirs, recover }: &ServerFiles, console: &mut Console<'_>) -> Outcome {
    if !recover.epochs {
        return Err(Stopped::new(
            2,
            "this configuration has no server lines, so there is no ensemble to copy data from",
        ));
    }

    let failed = |error: StorageError| Stopped::new(1, error.to_string());
    let _lock = DirLock::for_dirs(dirs, false).map_err(failed)?;
    match move_all(&RealDisk, dirs).map_err(failed)? {
        Some(replaced) => writeln!(console.out, "moved this server's data to {replaced}")?,
        None => writeln!(
            console.out,
            "{} holds no data to move",
            dirs.snapshots.display()
        )?,
    }

    Ok(writeln!(
        console.out,
        "start the server: it copies the leader's data"
    )?)
}
