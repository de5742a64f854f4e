//! `limit`: caps or blocks a client on all members, or lists the limits.

use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::failure::{Failure, Outcome};
use crate::incident::cell::{self, text};
use crate::incident::columns::{self, Column};
use crate::incident::{self, Query};
use crate::output::Fields;
use crate::shell::Shell;
use oxkeeper_export::internal::{LimitRow, QueryResult};

pub(crate) const COMMAND: Command = Command {
    usage: "[--rate count | --block | --remove] [--for time] [--force] [target]",
    takes: Takes::Options(&[
        CommandOption::value("-rate", "requests per second on each member"),
        CommandOption::flag("-block", "close its connections, and accept no new ones"),
        CommandOption::flag("-remove", "end its limit now"),
        CommandOption::value("-for", "how long the limit lasts, such as 10m; at most 30d"),
        CommandOption::flag("-force", "even if the target includes yourself"),
    ]),
    words: (0, 1),
    lists_options: true,
    about: "Slow down or block addresses, an identity or a session\n\
            Without arguments, list the limits. Needs all permissions on /.",
    examples: &[
        (
            "limit --rate 100 --for 10m 10.0.3.7",
            "slow one host down; it keeps its sessions",
        ),
        ("limit --block --for 1h digest:ann", "keep one user out"),
        ("limit --remove 10.0.3.7", "lift a limit"),
    ],
    ..Command::extension("limit", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

const COLUMNS: &[Column<LimitRow>] = &[
    Column::left("target", |row| text(&row.target)),
    Column::left("kind", |row| text(&row.kind)),
    Column::left("blocked", |row| text(&row.blocked)),
    Column::right("requests/s", |row| text(&row.rate)),
    Column::right("remaining", |row| cell::millis(&row.remaining_ms)),
    Column::right("connections", |row| text(&row.connections)),
    Column::left("set by", |row| text(&row.by)),
];

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let flags = ["block", "remove", "force"]
        .into_iter()
        .filter(|flag| arguments.has(&format!("-{flag}")));
    let has_options = flags.clone().next().is_some()
        || arguments
            .value("-rate")
            .or(arguments.value("-for"))
            .is_some();
    let query = match arguments.get(0) {
        None if has_options => {
            return Err(Failure::new(
                "name the address, identity or session ID to limit",
            ));
        }
        None => Query::new("limits"),
        Some(target) => flags.fold(Query::new("limit").with("target", target), |query, flag| {
            query.with(flag, true)
        }),
    };
    let result: QueryResult<LimitRow> = query
        .with_options(&arguments, &["rate", "for"])
        .send(shell)
        .await?;
    match arguments.get(0).filter(|_| result.rows.is_empty()) {
        Some(target) => {
            let line = format!("{} has no limit now", text(&target));
            shell
                .printer
                .fields(&line, || Fields::new().with("target", target));
        }
        None => columns::print(&shell.printer, &result, COLUMNS),
    }
    incident::finish(&shell.printer, &result.remarks)
}
