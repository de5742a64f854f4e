//! `events`: the ensemble's elections, stalls and repairs.

use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::{Command, Needs};
use crate::failure::Outcome;
use crate::incident::cell::{self, text};
use crate::incident::columns::{self, Column};
use crate::incident::{self, Query};
use crate::printer::Printer;
use crate::shell::Shell;
use oxkeeper_export::internal::{EventRow, QueryResult};

pub(crate) const COMMAND: Command = Command {
    usage: "[--since time] [--limit count]",
    takes: Takes::Options(&[
        CommandOption::value(
            "-since",
            "a duration such as 2h, or a time such as 14:25 or today",
        ),
        CommandOption::value("-limit", "show the newest events only (default 100)"),
    ]),
    lists_options: true,
    needs: Needs::Nothing,
    about: "List elections and their causes, stalls and repairs\n\
            Works without a quorum. Needs all permissions on /.",
    examples: &[(
        "events --since 12h",
        "what happened overnight, on all members",
    )],
    ..Command::extension("events", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

const COLUMNS: &[Column<EventRow>] = &[
    Column::left("time", |row| cell::time(&row.time_ms)),
    Column::right("server", |row| text(&row.server)),
    Column::left("event", |row| text(&row.kind)),
    Column::right("duration", |row| cell::millis(&row.duration_ms)),
    Column::left("details", |row| text(&row.text)),
];

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let query = Query::new("events")
        .with_options(&arguments, &["limit"])
        .with_since(&arguments)?;
    print(&shell.printer, &query.send_without_session(shell).await?)
}

pub(crate) fn print(printer: &Printer, result: &QueryResult<EventRow>) -> Outcome {
    columns::print(printer, result, COLUMNS);
    incident::finish(printer, &result.remarks)
}
