//! `changes`: the history of a node or subtree.

use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::failure::Outcome;
use crate::incident::{Query, changes};
use crate::shell::Shell;

pub(crate) const COMMAND: Command = Command {
    usage: "[-R] [--since time] [--limit count] path",
    takes: Takes::Options(&[
        CommandOption::flag("R", "include all descendants"),
        CommandOption::value("-since", "a duration such as 2h, a time or a zxid"),
        CommandOption::value("-limit", "show the newest changes only (default 100)"),
    ]),
    words: (1, 1),
    lists_options: true,
    about: "Show who changed a node, when, and its old and new value\nNeeds all permissions on /.",
    examples: &[
        ("changes /app/config", "all changes in the retained logs"),
        (
            "changes -R --since 2h /app",
            "the last two hours of a subtree",
        ),
    ],
    ..Command::extension("changes", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let query = Query::new("changes").with_path(shell, arguments.get(0).expect("it has a path"))?;
    let query = query
        .with("recursive", arguments.has("R"))
        .with_options(&arguments, &["limit"])
        .with_since(&arguments)?;
    changes::print(&shell.printer, &query.scan(shell).await?)
}
