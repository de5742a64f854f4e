//! `recover`: restores a value, an ACL or a deleted subtree from the server's logs.

use super::common::print_change;
use super::export::put;
use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::failure::{Failure, Outcome};
use crate::incident::{self, Query};
use crate::locate;
use crate::shell::Shell;
use crate::subtree::change::{Change, Mode};
use crate::subtree::json;
use crate::subtree::location::Location;
use oxkeeper_export::internal::{ExportSummary, QueryResult};
use oxkeeper_export::recover::recover_command;
use oxkeeper_export::time::{parse_hex, time_text};
use oxkeeper_types::{Stat, Zxid, path};

const COMMANDS_MAX: usize = 20;

pub(crate) const COMMAND: Command = Command {
    usage: "[-R | -a] [-n] [-f] path zxid",
    takes: Takes::Options(&[
        CommandOption::flag(
            "R",
            "recreate missing nodes of the subtree; change no others",
        ),
        CommandOption::flag("a", "restore the node's ACL instead of its value"),
        CommandOption::flag("n", "only show the changes"),
        CommandOption::flag(
            "f",
            "accept a recreated node, masked digests and costly counters",
        ),
    ]),
    words: (2, 2),
    lists_options: true,
    about: "Restore a node as it was just before a transaction\n\
            `changes` prints the command to use. Needs all permissions on /.",
    examples: &[
        ("recover /app/config 0x100000a2f", "undo a set or a delete"),
        ("recover -R /app 0x100000a2f", "undo a deleteall"),
    ],
    ..Command::extension("recover", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let word = arguments.get(0).expect("it has a path");
    let zxid = arguments.get(1).expect("it has a zxid");
    let is_recursive = arguments.has("R");
    let restores_acl = arguments.has("a");
    let is_dry = arguments.has("n");
    let is_forced = arguments.has("f");
    if is_recursive && restores_acl {
        return Err(COMMAND.misused("-R and -a exclude each other"));
    }

    let query = Query::new("export_before")
        .with_path(shell, word)?
        .with("recursive", is_recursive)
        .with("zxid", zxid);
    let result: QueryResult<(), ExportSummary> = query.scan(shell).await?;
    let target = locate::local(shell, word)?;
    let printer = &shell.printer;
    let document = result.summary.export.get().map_or("", String::as_str);
    let export = json::Export::decode(document.as_bytes());
    let export = export
        .map_err(|reason| Failure::new(format!("the server's export is invalid: {reason}")))?;

    let current = stat_of(&target, &target.path).await?;
    if current.is_none() {
        check_parent_exists(&target).await?;
    }

    let is_recreated = |stat: Stat| parse_hex(zxid.trim()).is_some_and(|zxid| stat.czxid.0 >= zxid);
    let refusal = match current {
        None if restores_acl => Some("does not exist; recover it without -a"),
        Some(stat) if stat.ephemeral_owner != 0 => {
            Some("is now an ephemeral node of a client; see `owner`")
        }
        Some(stat) if is_recreated(stat) && !is_recursive && !is_forced => {
            Some("has been created again since; check its current value, and add -f to replace it")
        }
        _ => None,
    };
    if let Some(reason) = refusal {
        return Err(Failure::new(format!("{} {reason}", target.path)));
    }

    let keeps_data = is_recursive || restores_acl;
    let keeps_acls = !restores_acl;
    let mode = Mode {
        is_dry: true,
        overwrites: true,
        keeps_data,
        keeps_acls,
        is_forced,
        is_restore: true,
    };
    let report = |path: &str, change: &_| print_change(printer, path, change);
    let planned = put(
        &target,
        &export,
        mode,
        printer.progress("Checking"),
        |path, change| {
            if is_dry {
                report(path, change);
            }
        },
    );
    let mut tally = planned
        .await
        .map_err(|failure| failure.followed_by("nothing was changed"))?;

    let kept = match current.filter(|_| is_recursive).and(parse_hex(zxid.trim())) {
        Some(before) => differences(shell, &target, &export, Zxid(before)).await?,
        None => Vec::new(),
    };

    if !is_dry {
        if tally.overwritten > 0 {
            confirm_overwrite(
                shell,
                &target,
                current,
                if restores_acl { "ACL" } else { "value" },
            )
            .await?;
        }
        tally = put(
            &target,
            &export,
            Mode { is_dry, ..mode },
            printer.progress("Recovering"),
            report,
        )
        .await?;
    }

    printer.end_result();
    printer.err(&format!(
        "nodes read: {}, changes: {}{}",
        tally.nodes,
        tally.changes,
        if is_dry { ", none of them made" } else { "" }
    ));
    kept.iter().for_each(|line| printer.err(line));
    incident::finish(printer, &result.remarks)
}

/// A note on the existing nodes that `recover -R` leaves as they are, although they have changed.
async fn differences(
    shell: &Shell,
    target: &Location,
    export: &json::Export,
    before: Zxid,
) -> Result<Vec<String>, Failure> {
    let mode = Mode {
        is_dry: true,
        overwrites: true,
        is_forced: true,
        ..Mode::default()
    };

    let mut values = 0;
    let mut acls = 0;
    let mut lines = Vec::new();
    let note = |path: &str, change: &Change| {
        let (count, option) = match change {
            Change::Data { .. } => (&mut values, ""),
            Change::Acl => (&mut acls, "-a "),
            Change::Create { .. } | Change::Sequence { .. } => return,
        };
        *count += 1;
        if lines.len() < COMMANDS_MAX {
            lines.push(format!("  {}", recover_command(option, path, before)));
        }
    };
    put(
        target,
        export,
        mode,
        shell.printer.progress("Comparing"),
        note,
    )
    .await?;

    if values + acls > lines.len() {
        lines.push(format!(
            "  and {} more. To restore all, run `oxkeeper changes -R --export-before {before} \
             DATA_DIR PATH >FILE` on a server, then `import -R`",
            values + acls - lines.len()
        ));
    }
    if !lines.is_empty() {
        let note = format!(
            "note: {values} value(s) and {acls} ACL(s) of existing nodes differ, and -R keeps \
             them. To restore them:"
        );
        lines.insert(0, note);
    }
    Ok(lines)
}

async fn check_parent_exists(target: &Location) -> Outcome {
    if let Some(parent) = path::parent(&target.path)
        && stat_of(target, parent).await?.is_none()
    {
        return Err(Failure::new(format!(
            "{parent} does not exist; recover it first, as `changes` shows for it"
        )));
    }

    Ok(())
}

async fn stat_of(target: &Location, path: &str) -> Result<Option<Stat>, Failure> {
    target
        .client
        .exists(path)
        .await
        .map_err(|error| target.failed(error))
}

/// Fails if the node is no longer as `seen` once the operator has confirmed.
async fn confirm_overwrite(
    shell: &Shell,
    target: &Location,
    seen: Option<Stat>,
    what: &str,
) -> Outcome {
    let path = &target.path;
    let versions = |stat: Option<Stat>| stat.map(|stat| (stat.mzxid, stat.aversion));
    let written = seen.map_or(String::new(), |stat| {
        format!(
            ", last written at {} ({})",
            time_text(stat.mtime),
            stat.mzxid
        )
    });

    if !shell.confirm_on_terminal(&format!(
        "This replaces the current {what} of {path}{written}."
    )) {
        return Err(Failure::new("nothing was changed"));
    }
    if versions(stat_of(target, path).await?) != versions(seen) {
        return Err(Failure::new(format!(
            "another client has just changed {path}; nothing was changed"
        )));
    }
    Ok(())
}
