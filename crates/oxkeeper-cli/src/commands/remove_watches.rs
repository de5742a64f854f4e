//! `removewatches`: removes watches.

use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::failure::{Failure, Outcome, check_path, keeper_error};
use crate::output::Fields;
use crate::print;
use crate::shell::Shell;
use crate::shell::server_path;
use oxkeeper_client::{ErrorCode, WatchKind, call};

pub(crate) const COMMAND: Command = Command {
    usage: "path [-c|-d|-a] [-l]",
    takes: Takes::Options(&[
        CommandOption::flag("c", "child watcher type"),
        CommandOption::flag("d", "data watcher type"),
        CommandOption::flag("p", "persistent watcher type"),
        CommandOption::flag("r", "persistent recursive watcher type"),
        CommandOption::flag("a", "any watcher type"),
        CommandOption::flag("l", "remove locally when there is no server connection"),
    ]),
    words: (1, 1),
    about: "Remove this session's watches from a node",
    examples: &[
        ("removewatches /app", "remove all watches"),
        ("removewatches /app -d", "remove data watches"),
    ],
    ..Command::zkcli("removewatches", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

/// The watcher type that matches all watches.
const ANY: i32 = 3;

/// Each option with its watcher type and the kinds that it removes. The first one given applies.
const TYPES: &[(&str, i32, &[WatchKind])] = &[
    ("c", 1, &[WatchKind::Child]),
    ("d", 2, &[WatchKind::Data, WatchKind::Exist]),
    ("p", 4, &[WatchKind::Persistent]),
    ("r", 5, &[WatchKind::Recursive]),
];

/// The events printed for removed watches.
const EVENTS: &[(&str, &[WatchKind])] = &[
    ("ChildWatchRemoved", &[WatchKind::Child]),
    ("DataWatchRemoved", &[WatchKind::Data, WatchKind::Exist]),
    (
        "PersistentWatchRemoved",
        &[WatchKind::Persistent, WatchKind::Recursive],
    ),
];

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let path = shell.path(arguments.get(0).expect("it has a path"));
    let (watcher_type, kinds) = TYPES
        .iter()
        .find(|(option, ..)| arguments.has(option))
        .map_or((ANY, &WatchKind::ALL[..]), |(_, watcher_type, kinds)| {
            (*watcher_type, *kinds)
        });
    check_path(&path, false)?;

    let client = shell.client().clone();
    let mut registered = client
        .watches_at(&path)
        .map_err(|error| Failure::of(error, &path))?;
    registered.retain(|kind| kinds.contains(kind));
    let response = client
        .call(call::remove_watches(
            &server_path(&client, &path)?,
            watcher_type,
        ))
        .await;

    let mut state = "SyncConnected";
    if registered.is_empty() {
        return Err(Failure::new(keeper_error(ErrorCode::NoWatcher, &path)));
    }
    if let Err(error) = response {
        if !arguments.has("l") {
            return Err(Failure::of(error, &path));
        }
        if client.forget_watches(&path, watcher_type).is_ok()
            && !client.current_state().is_connected()
        {
            state = "Disconnected";
        }
    }

    for (event, kinds) in EVENTS {
        if registered.iter().any(|kind| kinds.contains(kind)) {
            shell.printer.event(
                &print::watched_event(state, event, &path, print::NO_ZXID),
                || Fields::new().with("event", *event).with("path", &*path),
            );
        }
    }
    Ok(())
}
