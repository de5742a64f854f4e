//! `ls`: the children of a node, or all nodes below it.

use super::sync;
use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::command::option_list;
use crate::failure::{Failure, Outcome};
use crate::output::Fields;
use crate::print;
use crate::shell::Shell;
use crate::tree::visit;
use oxkeeper_client::call;

pub(crate) const COMMAND: Command = Command {
    usage: "[-s] [-w] [-R] path",
    takes: Takes::Options(&[
        CommandOption::flag("?", "help"),
        CommandOption::flag("s", "stat"),
        CommandOption::flag("w", "watch"),
        CommandOption::flag("R", "recurse"),
        sync::LINEARIZABLE,
    ]),
    words: (0, 2),
    about: "List the children of a node",
    examples: &[
        ("ls /", "list the children of the root"),
        (
            "ls -R /app",
            "list /app and all its descendants, one path per line",
        ),
        ("ls -w /app", "also watch for the next change of children"),
    ],
    ..Command::zkcli("ls", |shell, arguments, _| Box::pin(run(shell, arguments)))
};

async fn run(shell: &mut Shell, mut arguments: Arguments) -> Outcome {
    if arguments.has("?") {
        let options: Vec<_> = COMMAND
            .takes
            .options()
            .iter()
            .copied()
            .filter(|option| !option.is_extension)
            .collect();
        shell
            .printer
            .out(format!("usage: ls [options] path\n{}", option_list(&options)).trim_end());
    }
    if arguments.len() > 1 {
        shell
            .printer
            .err("'ls path [watch]' has been deprecated. Please use 'ls [-w] path' instead.");
        arguments.turn_into_flag(1, "w");
    }

    let Some(path) = arguments
        .get(0)
        .or(shell.is_interactive.then_some("."))
        .map(|word| shell.path(word))
    else {
        return Err(Failure::new(COMMAND.usage()));
    };
    sync::before_read(shell, &arguments, &path).await?;

    let watch = arguments.has("w");
    if arguments.has("R") {
        return visit(shell.client(), &path, watch, async |node: &str| {
            shell.printer.row(&shell.printer.name(node), || {
                Fields::new().with("path", node)
            });
            Ok(())
        })
        .await;
    }

    let (mut names, stat) = shell
        .request(&path, |path| call::get_children2(path, watch))
        .await?;
    names.sort_unstable();
    let shown: Vec<_> = names.iter().map(|name| shell.printer.name(name)).collect();
    shell.printer.fields(&print::list(&shown), || {
        Fields::new()
            .with("path", &*path)
            .with("children", names.as_slice())
    });
    if arguments.has("s") {
        shell.printer.stat(&stat);
    }
    Ok(())
}
