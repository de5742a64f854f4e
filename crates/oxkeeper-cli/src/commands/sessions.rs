//! `sessions`, `session`, `owner` and `kill-session`.

use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::failure::{Failure, Outcome};
use crate::incident::cell::{self, text};
use crate::incident::columns::{self, Column};
use crate::incident::{self, Query};
use crate::output::Fields;
use crate::shell::Shell;
use crate::terminal;
use oxkeeper_export::internal::{OwnerRow, QueryResult, Remarks, SessionRow, SessionsSummary};

pub(crate) const SESSIONS: Command = Command {
    usage: "[--sort column] [--limit count] [text]",
    takes: Takes::Options(&[
        CommandOption::value("-sort", "session, ephemerals, watches, received or sent"),
        CommandOption::value("-limit", "rows to show (default 100)"),
    ]),
    words: (0, 1),
    lists_options: true,
    about: "List the sessions on all members\n\
            The text filters by ID, address or identity. Needs all permissions on /.",
    examples: &[
        ("sessions 10.0.3.7", "the sessions of one host"),
        ("sessions --sort watches", "most watches first"),
    ],
    ..Command::extension("sessions", |shell, arguments, _| {
        Box::pin(sessions(shell, arguments))
    })
};

pub(crate) const SESSION: Command = Command {
    usage: "id",
    takes: Takes::Words,
    words: (1, 1),
    about: "Show a session's client, ephemeral nodes and watches\nNeeds all permissions on /.",
    examples: &[(
        "session 0x100000a1b2c0000",
        "the ID as `sessions` or `stat` shows it",
    )],
    ..Command::extension("session", |shell, arguments, _| {
        Box::pin(session(shell, arguments))
    })
};

pub(crate) const OWNER: Command = Command {
    usage: "[--limit count] path",
    takes: Takes::Options(&[CommandOption::value("-limit", "rows to show (default 100)")]),
    words: (1, 1),
    lists_options: true,
    about: "Show who holds a lock or ephemeral node, and who waits\nNeeds all permissions on /.",
    examples: &[(
        "owner /locks/billing",
        "the holder, then the waiters in order",
    )],
    ..Command::extension("owner", |shell, arguments, _| {
        Box::pin(owner(shell, arguments))
    })
};

pub(crate) const KILL: Command = Command {
    usage: "[-y] id",
    takes: Takes::Options(&[CommandOption::flag("y", "do not ask on a terminal")]),
    words: (1, 1),
    lists_options: true,
    about: "Expire a session, which deletes its ephemeral nodes\n\
            Its client may still be working under a lock. Needs all permissions on /.",
    examples: &[(
        "kill-session 0x100000a1b2c0000",
        "release that session's locks",
    )],
    ..Command::extension("kill-session", |shell, arguments, _| {
        Box::pin(kill(shell, arguments))
    })
};

const COLUMNS: &[Column<SessionRow>] = &[
    Column::left("session", |row| text(&row.session)),
    Column::right("server", |row| text(&row.server)),
    Column::left("address", |row| text(&row.address)),
    Column::left("identity", |row| text(&row.identity)),
    Column::left("connected", |row| cell::time(&row.connected_ms)),
    Column::right("timeout", |row| cell::millis(&row.timeout_ms)),
    Column::right("ephemerals", |row| text(&row.ephemerals)),
    Column::right("watches", |row| text(&row.watches)),
    Column::right("received", |row| text(&row.received)),
    Column::right("sent", |row| text(&row.sent)),
];

const OWNER_COLUMNS: &[Column<OwnerRow>] = &[
    Column::left("state", |row| text(&row.state)),
    Column::left("session", |row| text(&row.session)),
    Column::right("server", |row| text(&row.server)),
    Column::left("address", |row| text(&row.address)),
    Column::left("identity", |row| text(&row.identity)),
    Column::left("since", |row| cell::time(&row.created_ms)),
    Column::left("node", |row| text(&row.path)),
    Column::left("data", |row| text(&row.data)),
];

async fn sessions(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let query = Query::new("sessions").with("q", arguments.get(0).unwrap_or_default());
    let result: QueryResult<SessionRow, SessionsSummary> = query
        .with_options(&arguments, &["sort", "limit"])
        .send(shell)
        .await?;

    columns::print(&shell.printer, &result, COLUMNS);
    let shown = result.rows.len();
    if let Some(total) = result.summary.total.get().filter(|total| **total > shown) {
        shell.printer.err(&format!(
            "note: showing {shown} of {total} sessions; see --limit"
        ));
    }
    incident::finish(&shell.printer, &result.remarks)
}

/// The result of a command on one session.
struct SingleSession {
    row: SessionRow,
    /// The row as the server sent it, for JSON and table output.
    fields: Fields,
    remarks: Remarks,
}

async fn query_session(
    shell: &Shell,
    command: &'static str,
    id: &str,
) -> Result<SingleSession, Failure> {
    let result: QueryResult<SessionRow> = Query::new(command).with("id", id).send(shell).await?;
    Ok(SingleSession {
        row: result.rows.into_iter().next().unwrap_or_default(),
        fields: result
            .raw_rows
            .first()
            .map(Fields::of_object)
            .unwrap_or_default(),
        remarks: result.remarks,
    })
}

async fn session(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let id = arguments.get(0).expect("it has an ID");
    let result = query_session(shell, "session", id).await?;

    shell
        .printer
        .fields(&describe(&result.row), || result.fields);
    incident::finish(&shell.printer, &result.remarks)
}

fn describe(row: &SessionRow) -> String {
    let mut lines = Vec::new();
    for Column { heading, cell, .. } in COLUMNS {
        lines.push(format!("{heading:12}{}", cell(row)));
        let paths = match *heading {
            "ephemerals" => &row.ephemeral_paths,
            "watches" => &row.watched_paths,
            _ => continue,
        };
        lines.extend(
            paths
                .get()
                .into_iter()
                .flatten()
                .map(|path| format!("{:12}{}", "", text(path))),
        );
    }
    lines.join("\n")
}

async fn owner(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let query = Query::new("owner").with_path(shell, arguments.get(0).expect("it has a path"))?;
    let result: QueryResult<OwnerRow> = query
        .with_options(&arguments, &["limit"])
        .send(shell)
        .await?;
    if !result.rows.is_empty() {
        columns::print(&shell.printer, &result, OWNER_COLUMNS);
    }
    incident::finish(&shell.printer, &result.remarks)
}

async fn kill(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let id = arguments.get(0).expect("it has an ID");
    if !arguments.has("y") && terminal::can_prompt() {
        let result = query_session(shell, "session", id).await?;
        shell.printer.err(&describe(&result.row));
        // The operator decides whether a partial description is enough.
        let _ = incident::finish(&shell.printer, &result.remarks);
        if !shell.confirm_on_terminal("This expires the session and deletes its ephemeral nodes.") {
            return Err(Failure::new("the session was left open"));
        }
    }
    let result = query_session(shell, "kill_session", id).await?;
    let id = text(&result.row.session);
    let address = text(&result.row.address);
    let count = text(&result.row.ephemerals);
    shell.printer.fields(
        &format!("Ended session {id} (address {address}, ephemeral nodes: {count})"),
        || result.fields,
    );
    incident::finish(&shell.printer, &result.remarks)
}
