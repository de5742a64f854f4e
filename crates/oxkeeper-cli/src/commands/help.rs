//! `help`: lists and explains the commands.

use crate::arguments::Arguments;
use crate::command::{Command, Needs, Table, option_list};
use crate::failure::{Failure, Outcome};
use crate::shell::Shell;

pub(crate) const COMMAND: Command = Command {
    usage: "[command]",
    words: (0, 1),
    needs: Needs::Nothing,
    about: "List the commands, or explain one",
    examples: &[("help create", "print the options and examples of create")],
    ..Command::extension("help", |shell, arguments, table| {
        Box::pin(run(shell, arguments, table))
    })
};

async fn run(shell: &mut Shell, arguments: Arguments, table: Table) -> Outcome {
    shell.printer.out(&text(table, arguments.get(0))?);
    Ok(())
}

/// The list of commands, or the help for one.
pub(crate) fn text(table: Table, name: Option<&str>) -> Result<String, Failure> {
    let Some(name) = name else {
        return Ok(overview(table));
    };
    table
        .find(name)
        .map(explain)
        .ok_or_else(|| Failure::new(format!("unknown command '{name}'; {}", table.advice(name))))
}

fn overview(table: Table) -> String {
    let width = table
        .iter()
        .map(|command| command.name.len())
        .max()
        .unwrap_or(0);
    let lines = table.iter().map(|command| {
        format!(
            "  {:width$}  {}\n",
            command.name,
            command.about.lines().next().unwrap_or_default()
        )
    });
    format!(
        "{}\nRun 'help COMMAND' for options and examples.",
        lines.collect::<String>()
    )
}

fn explain(command: &Command) -> String {
    let mut text = format!(
        "{}\n\nUsage: {} {}\n",
        command.about, command.name, command.usage
    );

    let options = command.takes.options();
    if !options.is_empty() {
        text += &format!("\n{}", option_list(options));
    }
    if !command.examples.is_empty() {
        text += "\nExamples:\n";
    }
    for (line, about) in command.examples {
        text += &format!("  {line}\n      {about}\n");
    }
    text.trim_end().to_string()
}
