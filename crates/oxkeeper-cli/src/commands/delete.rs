//! `delete`: one node.

use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::commands::common::version;
use crate::failure::Outcome;
use crate::shell::Shell;
use oxkeeper_client::call;

pub(crate) const COMMAND: Command = Command {
    usage: "[-v version] path",
    takes: Takes::Options(&[CommandOption::value("v", "version")]),
    words: (1, 2),
    about: "Delete a node that has no children",
    examples: &[
        ("delete /app/old", "at any version"),
        ("delete -v 3 /app/old", "only if the node is at version 3"),
    ],
    ..Command::zkcli("delete", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    if arguments.len() > 1 {
        shell.printer.err(
            "'delete path [version]' has been deprecated. Please use 'delete [-v version] path' \
             instead.",
        );
    }

    let version = version(arguments.value("v").or(arguments.get(1)))?;
    let path = shell.path(arguments.get(0).expect("it has a path"));
    shell
        .request(&path, |path| call::delete(path, version))
        .await
}
