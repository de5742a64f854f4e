//! `addWatch`: sets a persistent watch.

use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::failure::{Failure, Outcome};
use crate::shell::Shell;
use oxkeeper_client::call;

pub(crate) const COMMAND: Command = Command {
    usage: "[-m mode] path # optional mode is one of [PERSISTENT, PERSISTENT_RECURSIVE] - default \
            is PERSISTENT_RECURSIVE",
    takes: Takes::Options(&[CommandOption::value("m", "mode")]),
    words: (1, usize::MAX),
    about: "Add a persistent watch, recursive by default",
    examples: &[
        (
            "addWatch /app",
            "report every creation, change and deletion in the subtree",
        ),
        (
            "addWatch -m PERSISTENT /app",
            "watch only the node and its list of children",
        ),
    ],
    ..Command::zkcli("addWatch", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let mode = arguments.value("m").map(str::to_uppercase);
    let recursive = match mode.as_deref() {
        None | Some("PERSISTENT_RECURSIVE") => true,
        Some("PERSISTENT") => false,
        Some(_) => return Err(Failure::new(COMMAND.usage())),
    };
    if arguments.len() != 1 {
        return Err(Failure::new(COMMAND.usage()));
    }

    let path = shell.path(arguments.get(0).expect("it has a path"));
    shell
        .request(&path, |path| call::add_watch(path, recursive))
        .await
}
