//! `output`: selects the output format.

use crate::arguments::Arguments;
use crate::command::{Command, Needs};
use crate::failure::Outcome;
use crate::output::Output;
use crate::shell::Shell;

pub(crate) const COMMAND: Command = Command {
    usage: "simple|json|table",
    words: (1, 1),
    needs: Needs::Nothing,
    about: "Set the output format",
    examples: &[("output json", "print one JSON object per result or row")],
    ..Command::extension("output", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let output = Output::read(arguments.get(0).expect("it has a form"))?;
    shell.printer.set_output(output);
    Ok(())
}
