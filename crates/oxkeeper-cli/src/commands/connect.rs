//! `connect`: opens a new session, with the same or another server.

use crate::arguments::Arguments;
use crate::command::{Command, Needs};
use crate::failure::Outcome;
use crate::shell::Shell;

pub(crate) const COMMAND: Command = Command {
    usage: "host:port",
    words: (0, 1),
    needs: Needs::Nothing,
    about: "Start a new session",
    examples: &[(
        "connect zk1:2181,zk2:2181/app",
        "connect to either server, with /app as the chroot",
    )],
    ..Command::zkcli("connect", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let server = arguments
        .get(0)
        .map_or_else(|| shell.server.clone(), str::to_string);
    shell.connect(&server).await
}
