//! `stat`: the stat of a node.

use super::sync;
use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::failure::{Failure, Outcome};
use crate::shell::Shell;
use oxkeeper_client::call;

pub(crate) const COMMAND: Command = Command {
    usage: "[-w] path",
    takes: Takes::Options(&[CommandOption::flag("w", "watch"), sync::LINEARIZABLE]),
    words: (1, 2),
    about: "Print the metadata of a node",
    examples: &[
        ("stat /app", "print versions, times, owner and sizes"),
        (
            "stat -w /app/ready",
            "also watch for its creation, change or deletion",
        ),
    ],
    ..Command::zkcli("stat", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

async fn run(shell: &mut Shell, mut arguments: Arguments) -> Outcome {
    if arguments.len() > 1 {
        shell
            .printer
            .err("'stat path [watch]' has been deprecated. Please use 'stat [-w] path' instead.");
        arguments.turn_into_flag(1, "w");
    }

    let path = shell.path(arguments.get(0).expect("it has a path"));
    sync::before_read(shell, &arguments, &path).await?;
    let stat = shell
        .request(&path, |path| call::exists(path, arguments.has("w")))
        .await?;
    let stat = stat.ok_or_else(|| Failure::new(format!("Node does not exist: {path}")))?;
    shell.printer.stat(&stat);
    Ok(())
}
