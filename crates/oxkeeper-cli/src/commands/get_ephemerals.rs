//! `getEphemerals`: lists this session's ephemeral nodes.

use crate::arguments::{Arguments, Takes};
use crate::command::Command;
use crate::failure::{Failure, Outcome, check_path};
use crate::output::Fields;
use crate::print;
use crate::shell::Shell;

pub(crate) const COMMAND: Command = Command {
    usage: "path",
    takes: Takes::Options(&[]),
    words: (0, 1),
    about: "List this session's ephemeral nodes",
    examples: &[
        ("getEphemerals", "list all of them"),
        ("getEphemerals /app", "list those with this path prefix"),
    ],
    ..Command::zkcli("getEphemerals", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let path = shell.path(arguments.get(0).unwrap_or("/"));
    check_path(&path, false)?;
    let nodes = shell
        .client()
        .ephemerals(&path)
        .await
        .map_err(|error| Failure::of(error, &path))?;
    shell.printer.fields(&print::list(&nodes), || {
        Fields::new().with("paths", nodes.as_slice())
    });
    Ok(())
}
