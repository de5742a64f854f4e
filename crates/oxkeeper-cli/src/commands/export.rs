//! `export` and `import`: a node as a file of its bytes, a subtree as JSON.

use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::commands::common::{NODE_TYPES_NOTE, print_change};
use crate::failure::{Failure, Outcome, failed};
use crate::files;
use crate::locate;
use crate::progress::Progress;
use crate::shell::Shell;
use crate::subtree::change::{Change, Mode};
use crate::subtree::copy::{Tally, WHOLE, write};
use crate::subtree::entry::Entry;
use crate::subtree::json;
use crate::subtree::location::Location;
use crate::subtree::walk::Walk;
use std::io::BufWriter;

pub(crate) const EXPORT: Command = Command {
    usage: "[-R] path file",
    takes: Takes::Options(&[CommandOption::flag(
        "R",
        "export the subtree as JSON, with ACLs",
    )]),
    words: (2, 2),
    lists_options: true,
    about: "Save a node's data, or a subtree as JSON\nThe file - is standard output.",
    examples: &[
        ("export /app/logo logo.png", "save the exact bytes"),
        (
            "export -R /app app.json",
            "save all but ephemeral nodes, one per line",
        ),
    ],
    ..Command::extension("export", |shell, arguments, _| {
        Box::pin(export(shell, arguments))
    })
};

pub(crate) const IMPORT: Command = Command {
    name: "import",
    usage: "[-R] [-n] [-f] path file",
    takes: Takes::Options(&[
        CommandOption::flag("R", "restore a subtree written by 'export -R'"),
        CommandOption::flag("n", "only print what would change"),
        CommandOption::flag(
            "f",
            "accept masked digests and huge sequence counters; without -R, store an export as data",
        ),
    ]),
    about: "Load a node's data, or restore an exported subtree\nThe file - is standard input.",
    examples: &[
        (
            "import /app/logo logo.png",
            "replace the data of an existing node",
        ),
        ("import -R -n /app app.json", "preview a restore"),
        (
            "import -R /copy app.json",
            "restore at another path; no node is deleted",
        ),
    ],
    run: |shell, arguments, _| Box::pin(import(shell, arguments)),
    ..EXPORT
};

async fn export(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let path = locate::or_here(shell, arguments.get(0))?;
    let file = arguments.get(1).expect("it has a file");
    let client = shell.client();
    if !arguments.has("R") {
        let (data, _) = client
            .get(&path)
            .await
            .map_err(|error| failed(client, error))?;
        return files::write(shell, file, |out| out.write_all(&data));
    }

    let mut target = files::Target::open(shell, file)?;
    let to_failure = |error| files::unwritable(file, error);
    let mut writer =
        json::Writer::begin(BufWriter::new(target.out()), &path).map_err(to_failure)?;
    // A bar would be drawn into the JSON, or into the output of the program that reads it.
    let progress = if file == "-" {
        Progress::hidden()
    } else {
        shell.printer.progress("Exporting")
    };

    let mut walk = Walk::new(client, &path, WHOLE).reporting(&progress);
    let mut nodes = 0;
    let mut ephemerals = 0;
    let mut masked = 0;
    while let Some(node) = walk.next().await.map_err(|error| failed(client, error))? {
        let stat = node.stat;
        let Some(entry) = node.into_entry(&path) else {
            ephemerals += 1;
            continue;
        };
        writer.write_with_stat(&entry, &stat).map_err(to_failure)?;
        nodes += 1;
        masked += u64::from(entry.masked_id().is_some());
    }
    writer.finish().map_err(to_failure)?;
    target.finish().map_err(to_failure)?;

    let left_out = if ephemerals > 0 {
        format!(", without {ephemerals} ephemeral ones")
    } else {
        String::new()
    };
    shell.printer.err(&format!(
        "nodes written: {nodes}{left_out}\n{NODE_TYPES_NOTE}"
    ));
    if masked > 0 {
        shell.printer.err(&format!(
            "warning: the ACLs of {masked} node(s) have masked digests and cannot be restored; \
             export with ADMIN permission (see addauth)"
        ));
    }
    Ok(())
}

async fn import(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let target = locate::local(shell, arguments.get(0).expect("it has a path"))?;
    let file = arguments.get(1).expect("it has a file");
    let bytes = files::read(shell, file)?;
    let is_dry = arguments.has("n");
    let is_forced = arguments.has("f");

    if !arguments.has("R") {
        if !is_forced && json::is_export(&bytes) {
            return Err(Failure::new(format!(
                "{file} is a subtree export: add -R to restore it, or -f to store the file as the \
                 data of {}",
                target.path
            )));
        }
        return import_data(shell, &target, &bytes, is_dry).await;
    }

    let export =
        json::Export::decode(&bytes).map_err(|reason| Failure::new(format!("{file}: {reason}")))?;
    drop(bytes);

    let printer = &shell.printer;
    let mode = Mode {
        is_dry,
        overwrites: true,
        is_forced,
        is_restore: true,
        ..Mode::default()
    };
    let has_masked = !is_forced
        && export
            .entries
            .iter()
            .any(|entry| entry.masked_id().is_some());

    if !is_dry && (shell.prompts_user() || has_masked) {
        let checked = put(
            &target,
            &export,
            Mode {
                is_dry: true,
                ..mode
            },
            printer.progress("Checking"),
            |_, _| {},
        )
        .await;
        let advice = if has_masked {
            "nothing was imported (-f accepts masked digests)"
        } else {
            "nothing was imported"
        };
        let tally = checked.map_err(|failure| failure.followed_by(advice))?;
        let question = format!(
            "{} of {} changes overwrite existing nodes.",
            tally.overwritten, tally.changes
        );
        if tally.overwritten > 0 && !shell.confirm(&question) {
            return Ok(());
        }
    }

    let tally = put(
        &target,
        &export,
        mode,
        printer.progress("Importing"),
        |path, change| {
            if is_dry {
                print_change(printer, path, change);
            }
        },
    )
    .await?;

    let done = if is_dry { ", none of them made" } else { "" };
    printer.err(&format!(
        "nodes read: {}, changes: {}{done}",
        tally.nodes, tally.changes
    ));
    Ok(())
}

async fn import_data(shell: &Shell, target: &Location, data: &[u8], is_dry: bool) -> Outcome {
    let Location { client, path, .. } = target;
    let (old, stat) = client
        .get(path)
        .await
        .map_err(|error| target.failed(error))?;
    let change = format!(
        "{path}: {} bytes would replace the current {}.",
        data.len(),
        old.len()
    );

    if is_dry {
        shell.printer.err(&change);
    } else if old.is_empty() || old == data || shell.confirm(&change) {
        client
            .set(path, data, stat.version)
            .await
            .map_err(|error| target.failed(error))?;
    }
    Ok(())
}

pub(super) async fn put(
    target: &Location,
    json::Export { entries, sequences }: &json::Export,
    mode: Mode,
    progress: Progress,
    report: impl FnMut(&str, &Change),
) -> Result<Tally, Failure> {
    progress.expect(entries.len());
    let with_counter = |entry: &Entry| (entry.clone(), sequences.get(&entry.path).copied());
    let mut entries = entries
        .iter()
        .inspect(|_| progress.advance(1))
        .map(with_counter);
    write(target, mode, async || Ok(entries.next()), report).await
}
