//! `recover`: restores a value, an ACL or a deleted subtree from the server's logs.

use super::common::tell_change;
use super::export::put;
use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::failure::{Failure, Outcome};
use crate::incident::{self, Query};
use crate::place;
use crate::shell::Shell;
use crate::subtree::change::Mode;
use crate::subtree::json;
use oxkeeper_types::path;

pub const COMMAND: Command = Command {
    usage: "[-R | -a] [-n] [-f] path zxid",
    takes: Takes::Options(&[
        CommandOption::flag("R", "recreate missing nodes of the subtree; change no others"),
        CommandOption::flag("a", "restore the node's ACL instead of its value"),
        CommandOption::flag("n", "only show the changes"),
        CommandOption::flag("f", "accept masked digests and costly sequence counters"),
    ]),
    words: (2, 2),
    lists_options: true,
    about: "Restore a node as it was just before a transaction\n`changes` prints the command to use. Needs all permissions on /.",
    examples: &[
        ("recover /app/config 0x100000a2f", "undo a set or a delete"),
        ("recover -R /app 0x100000a2f", "undo a deleteall"),
    ],
    ..Command::extension("recover", |shell, arguments, _| Box::pin(run(shell, arguments)))
};

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let (word, zxid) = (arguments.get(0).expect("it has a path"), arguments.get(1).expect("it has a zxid"));
    let [is_recursive, restores_acl, is_dry, is_forced] = ["R", "a", "n", "f"].map(|option| arguments.has(option));
    if is_recursive && restores_acl {
        return Err(COMMAND.misused(Failure::new("-R and -a exclude each other")));
    }
    let query = Query::new("export_before").with_path(shell, word)?.with("recursive", is_recursive).with("zxid", zxid);
    let (result, target, printer) = (query.scan(shell).await?, place::local(shell, word)?, &shell.printer);
    let export = json::read(result["export"].as_str().unwrap_or_default().as_bytes());
    let export = export.map_err(|why| Failure::new(format!("the server's export is invalid: {why}")))?;
    if let Some(parent) = path::parent(&target.path)
        && target.client.exists(parent).await.is_ok_and(|stat| stat.is_none())
    {
        return Err(Failure::new(format!("{parent} does not exist; recover it first, as `changes` shows for it")));
    }
    let (keeps_data, keeps_acls) = (is_recursive || restores_acl, !restores_acl);
    let mode = Mode { is_dry: true, overwrites: true, keeps_data, keeps_acls, is_forced, is_restore: true };
    let report = |path: &str, change: &_| tell_change(printer, path, change);
    let planned = put(&target, &export, mode, printer.progress("Checking"), |path, change| {
        if is_dry {
            report(path, change);
        }
    });
    let mut tally = planned.await.map_err(|failure| failure.followed_by("nothing was changed"))?;
    if !is_dry {
        let what = if restores_acl { "ACL" } else { "value" };
        if tally.overwritten > 0
            && !shell.confirm_on_terminal(&format!("This replaces the current {what} of {}.", target.path))
        {
            return Err(Failure::new("nothing was changed"));
        }
        tally = put(&target, &export, Mode { is_dry, ..mode }, printer.progress("Recovering"), report).await?;
    }
    printer.end_answer();
    printer.err(&format!(
        "nodes read: {}, changes: {}{}",
        tally.nodes,
        tally.changes,
        if is_dry { ", none of them made" } else { "" }
    ));
    incident::finish(printer, &result)
}
