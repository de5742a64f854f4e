//! `sync`: waits until the server has caught up.

use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::failure::{Failure, Outcome};
use crate::shell::Shell;
use crate::shell::server_path;
use oxkeeper_client::call;

pub(crate) const COMMAND: Command = Command {
    usage: "path",
    takes: Takes::Options(&[]),
    words: (1, 1),
    about: "Wait until the server has caught up with the leader",
    examples: &[(
        "sync /",
        "later reads see all earlier writes; the path does not matter",
    )],
    ..Command::zkcli("sync", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

pub(super) const LINEARIZABLE: CommandOption = CommandOption::flag(
    "-linearizable",
    "confirm with a quorum that the result is current",
)
.extension();

/// Syncs before a read of `path`, if the command has [`LINEARIZABLE`].
pub(super) async fn before_read(shell: &Shell, arguments: &Arguments, path: &str) -> Outcome {
    if arguments.has(LINEARIZABLE.name) {
        shell.request(path, call::sync).await?;
    }
    Ok(())
}

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let path = shell.path(arguments.get(0).expect("it has a path"));
    let full = server_path(shell.client(), &path)?;
    match shell.client().call(call::sync(&full)).await {
        Ok(_) => {
            shell.printer.out("Sync is OK");
            Ok(())
        }
        Err(error) => {
            if let Some(code) = error.code() {
                shell
                    .printer
                    .out(&format!("Sync has failed. rc={}", code.number()));
            }
            Err(Failure::of(error, &path))
        }
    }
}
