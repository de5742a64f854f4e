//! `sessions`, `session`, `owner` and `kill-session`.

use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::failure::{Failure, Outcome};
use crate::incident::columns::{self, Column, Format, cell, text};
use crate::incident::{self, Query, rows};
use crate::output::Fields;
use crate::shell::Shell;
use crate::terminal;
use serde_json::Value;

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

const COLUMNS: &[Column] = &[
    ("session", "session", Format::Text),
    ("server", "server", Format::Number),
    ("address", "address", Format::Text),
    ("identity", "identity", Format::Text),
    ("connected", "connected_ms", Format::Time),
    ("timeout", "timeout_ms", Format::Millis),
    ("ephemerals", "ephemerals", Format::Number),
    ("watches", "watches", Format::Number),
    ("received", "received", Format::Number),
    ("sent", "sent", Format::Number),
];

const OWNER_COLUMNS: &[Column] = &[
    ("state", "state", Format::Text),
    ("session", "session", Format::Text),
    ("server", "server", Format::Number),
    ("address", "address", Format::Text),
    ("identity", "identity", Format::Text),
    ("since", "created_ms", Format::Time),
    ("node", "path", Format::Text),
    ("data", "data", Format::Text),
];

async fn sessions(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let query = Query::new("sessions").with("q", arguments.get(0).unwrap_or_default());
    let result = query
        .with_options(&arguments, &["sort", "limit"])
        .send(shell)
        .await?;
    columns::print(&shell.printer, &result, COLUMNS);
    if let Some(total) = result["total"]
        .as_u64()
        .filter(|total| *total > rows(&result).len() as u64)
    {
        shell.printer.err(&format!(
            "note: showing {} of {total} sessions; see --limit",
            rows(&result).len()
        ));
    }
    incident::finish(&shell.printer, &result)
}

async fn session(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let result = Query::new("session")
        .with("id", arguments.get(0).expect("it has an ID"))
        .send(shell)
        .await?;
    let row = &result["rows"][0];
    shell
        .printer
        .fields(&describe(row), || Fields::of_object(row));
    incident::finish(&shell.printer, &result)
}

fn describe(row: &Value) -> String {
    let mut lines = Vec::new();
    for column @ (heading, field, _) in COLUMNS {
        lines.push(format!("{heading:12}{}", cell(row, *column)));
        let paths = match *field {
            "ephemerals" => &row["ephemeral_paths"],
            "watches" => &row["watched_paths"],
            _ => continue,
        };
        lines.extend(
            paths
                .as_array()
                .into_iter()
                .flatten()
                .map(|path| format!("{:12}{}", "", text(path))),
        );
    }
    lines.join("\n")
}

async fn owner(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let query = Query::new("owner").with_path(shell, arguments.get(0).expect("it has a path"))?;
    let result = query
        .with_options(&arguments, &["limit"])
        .send(shell)
        .await?;
    if !rows(&result).is_empty() {
        columns::print(&shell.printer, &result, OWNER_COLUMNS);
    }
    incident::finish(&shell.printer, &result)
}

async fn kill(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let id = arguments.get(0).expect("it has an ID");
    if !arguments.has("y") && terminal::can_ask() {
        let result = Query::new("session").with("id", id).send(shell).await?;
        shell.printer.err(&describe(&result["rows"][0]));
        // The operator decides whether a partial description is enough.
        let _ = incident::finish(&shell.printer, &result);
        if !shell.confirm_on_terminal("This expires the session and deletes its ephemeral nodes.") {
            return Err(Failure::new("the session was left open"));
        }
    }
    let result = Query::new("kill_session")
        .with("id", id)
        .send(shell)
        .await?;
    let row = &result["rows"][0];
    let [id, address, count] = ["session", "address", "ephemerals"].map(|field| text(&row[field]));
    shell.printer.fields(
        &format!("Ended session {id} (address {address}, ephemeral nodes: {count})"),
        || Fields::of_object(row),
    );
    incident::finish(&shell.printer, &result)
}
