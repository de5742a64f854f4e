//! `redo`: repeats a command from the history.

use crate::arguments::Arguments;
use crate::command::{Command, Needs, Table};
use crate::dispatch;
use crate::failure::{Failure, Outcome};
use crate::shell::Shell;

pub(crate) const COMMAND: Command = Command {
    usage: "cmdno",
    words: (1, 1),
    needs: Needs::Nothing,
    about: "Repeat a command from the history",
    examples: &[("redo 3", "repeat command number 3")],
    ..Command::zkcli("redo", |shell, arguments, table| {
        Box::pin(run(shell, arguments, table))
    })
};

async fn run(shell: &mut Shell, arguments: Arguments, table: Table) -> Outcome {
    let given = arguments.get(0).expect("it has a number");
    let Ok(number) = given.parse::<i64>() else {
        return Err(Failure::new(format!(
            "redo {given}: expected the number of a line, as history shows it"
        )));
    };

    // The last line is this one.
    let earlier = shell.history.len().saturating_sub(1);
    let line = usize::try_from(number)
        .ok()
        .filter(|number| *number < earlier)
        .map(|number| shell.history[number].clone());
    let line = line.ok_or_else(|| Failure::new("Command index out of range"))?;
    let words = shell.split(&line);
    if words.first().is_some_and(|name| name == COMMAND.name) {
        return Err(Failure::new("No redoing redos"));
    }

    if let Some(last) = shell.history.last_mut() {
        *last = line;
    }
    dispatch::run(shell, table, &words).await
}
