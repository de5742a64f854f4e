//! `cp` and `mv`: copy or move nodes, within an ensemble or to another.

use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::commands::common::{NODE_TYPES_NOTE, print_change};
use crate::failure::{Failure, Outcome};
use crate::locate;
use crate::shell::Shell;
use crate::subtree::change::Mode;
use crate::subtree::copy::copy;
use crate::subtree::location::Location;
use crate::subtree::relocate;

pub(crate) const COMMAND: Command = Command {
    usage: "[-r] [-f] [-n] from to",
    takes: Takes::Options(&[
        CommandOption::flag("r", "copy recursively"),
        CommandOption::flag("f", "overwrite existing nodes"),
        CommandOption::flag("n", "only print what would change"),
    ]),
    words: (2, 2),
    lists_options: true,
    about: "Copy nodes with their data and ACLs\n\
            Ephemeral nodes are skipped. TTL and container nodes become persistent.",
    examples: &[
        ("cp /app/config /app/config.old", "copy one node"),
        (
            "cp -r /app zk9:2181/app",
            "copy a subtree to another ensemble",
        ),
        (
            "cp -r -f -n /app /app2",
            "preview a copy over existing nodes",
        ),
    ],
    ..Command::extension("cp", |shell, arguments, _| Box::pin(run(shell, arguments)))
};

pub(crate) const MV: Command = Command {
    name: "mv",
    usage: "from to",
    takes: Takes::Options(&[]),
    lists_options: false,
    about: "Move a subtree\n\
            Atomic for up to 500 nodes and 512 KiB within this session. Otherwise it copies,\n\
            then deletes. It stops if another client changes the source.\n\
            TTL and container nodes become persistent.",
    examples: &[("mv /app/new /app/current", "the destination must not exist")],
    run: |shell, arguments, _| Box::pin(mv(shell, arguments)),
    ..COMMAND
};

async fn locations(shell: &Shell, arguments: &Arguments) -> Result<(Location, Location), Failure> {
    let [from, to] = [0, 1].map(|at| arguments.get(at).expect("it has two paths"));
    let from = locate::of(shell, from).await?;
    let to = locate::of(shell, to).await?;
    if from.contains(&to).await? {
        return Err(Failure::new(format!(
            "{} is within {}: choose a destination outside the source",
            to.path, from.path
        )));
    }
    Ok((from, to))
}

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let (from, to) = locations(shell, &arguments).await?;
    let printer = &shell.printer;
    let is_recursive = arguments.has("r");
    let mode = Mode {
        is_dry: arguments.has("n"),
        overwrites: arguments.has("f"),
        ..Mode::default()
    };
    if !mode.overwrites && to.exists().await? {
        return Err(Failure::new(format!(
            "Node already exists: {}; -f copies over it, -f -n prints what would change",
            to.path
        )));
    }

    if mode.overwrites && !mode.is_dry && shell.prompts_user() {
        let dry = Mode {
            is_dry: true,
            ..mode
        };
        let tally = copy(
            &from,
            &to,
            is_recursive,
            dry,
            &printer.progress("Checking"),
            |_, _| {},
        )
        .await?;
        let question = format!(
            "This makes {} change(s) to existing nodes at {}.",
            tally.overwritten, to.path
        );
        if tally.overwritten > 0 && !shell.confirm(&question) {
            return Ok(());
        }
    }

    let tally = copy(
        &from,
        &to,
        is_recursive,
        mode,
        &printer.progress("Copying"),
        |path, change| {
            if mode.is_dry {
                print_change(printer, path, change);
            }
        },
    )
    .await?;

    if tally.ephemerals > 0 {
        printer.err(&format!("skipped {} ephemeral node(s)", tally.ephemerals));
    }
    if let Some(note) = tally.unkept.note() {
        printer.err(&note);
    }
    if mode.is_dry {
        printer.err(&format!("changes: {}, none of them made", tally.changes));
    } else if tally.changes > tally.overwritten {
        printer.err(NODE_TYPES_NOTE);
    }
    Ok(())
}

async fn mv(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let (from, to) = locations(shell, &arguments).await?;
    if [
        "/",
        "/zookeeper/",
        "/zookeeper/config/",
        "/zookeeper/quota/",
    ]
    .contains(&from.prefix().as_str())
    {
        return Err(Failure::new(format!(
            "{} cannot be deleted, so it cannot be moved: use cp -r",
            from.path
        )));
    }
    if to.exists().await? {
        return Err(Failure::new(format!(
            "Node already exists: {}; delete it first, or choose another path",
            to.path
        )));
    }

    let printer = &shell.printer;
    let atomic = relocate::plan(&from, &to, &printer.progress("Checking")).await?;
    let unkept = if let Some(atomic) = atomic {
        atomic.commit(&from, &to).await?
    } else {
        if !shell.confirm(&format!(
            "{} cannot be moved atomically: it will be copied, then deleted.",
            from.path
        )) {
            return Ok(());
        }

        let intact = format!(
            "the source is intact, and {} may hold an incomplete copy",
            to.path
        );
        let copied = relocate::copy_source(&from, &to, &printer.progress("Copying")).await;
        let (originals, unkept) = copied.map_err(|failure| failure.followed_by(&intact))?;

        let split = format!(
            "keep {}, which holds the full copy, and diff it with what remains of the source",
            to.path
        );
        let deleted =
            relocate::delete_source(&from, &originals, &printer.progress("Deleting")).await;
        deleted.map_err(|failure| failure.followed_by(&split))?;
        unkept
    };

    if let Some(note) = unkept.note() {
        printer.err(&note);
    }
    printer.err(NODE_TYPES_NOTE);
    Ok(())
}
