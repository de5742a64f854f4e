//! `quit`: the end of the shell.

use crate::arguments::Arguments;
use crate::command::{Command, Needs, Origin};
use crate::failure::Outcome;
use crate::shell::Shell;

pub(crate) const COMMAND: Command = Command {
    needs: Needs::Nothing,
    about: "Exit with the status of the last command",
    ..Command::zkcli("quit", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

/// The name in Unix shells, and in ZooKeeper from 3.10.
pub(crate) const EXIT: Command = Command {
    name: "exit",
    origin: Origin::Extension,
    about: "Same as quit",
    examples: &[],
    ..COMMAND
};

async fn run(shell: &mut Shell, _: Arguments) -> Outcome {
    shell.close().await;
    shell.is_leaving = true;
    Ok(())
}
