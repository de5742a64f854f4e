//! `history`: lists earlier commands.

use crate::arguments::Arguments;
use crate::command::{Command, Needs};
use crate::failure::Outcome;
use crate::shell::Shell;

pub(crate) const COMMAND: Command = Command {
    needs: Needs::Nothing,
    about: "Print the last eleven commands",
    ..Command::zkcli("history", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

/// The number of lines shown, including this command.
const LINES: usize = 11;

async fn run(shell: &mut Shell, _: Arguments) -> Outcome {
    let first = shell.history.len().saturating_sub(LINES);
    for (number, line) in shell.history.iter().enumerate().skip(first) {
        shell.printer.out(&format!("{number} - {line}"));
    }
    Ok(())
}
