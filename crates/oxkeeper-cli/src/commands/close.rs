//! `close`: closes the session without leaving the shell.

use crate::arguments::Arguments;
use crate::command::Command;
use crate::failure::Outcome;
use crate::shell::Shell;

pub(crate) const COMMAND: Command = Command {
    about: "Close the session",
    ..Command::zkcli("close", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

async fn run(shell: &mut Shell, _: Arguments) -> Outcome {
    shell.close().await;
    Ok(())
}
