//! `listquota`: the limits of a subtree.

use crate::arguments::{Arguments, Takes};
use crate::command::Command;
use crate::failure::{Failure, Outcome};
use crate::quota;
use crate::shell::Shell;
use crate::shell::server_path;

pub(crate) const COMMAND: Command = Command {
    usage: "path",
    takes: Takes::Options(&[]),
    words: (1, 1),
    about: "Print the quota and usage of a subtree",
    examples: &[("listquota /app", "-1 means no limit")],
    ..Command::zkcli("listquota", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let path = shell.path(arguments.get(0).expect("it has a path"));
    let full = server_path(shell.client(), &path)?;
    let limits = quota::limits(&full);
    shell.printer.err(&format!("absolute path is {limits}"));

    let root = shell.client().root();
    let missing = || Failure::new(format!("quota for {path} does not exist."));
    let limits = quota::read(&root, &limits).await?.ok_or_else(missing)?;
    shell
        .printer
        .out(&format!("Output quota for {path} {limits}"));
    let used = quota::read(&root, &quota::stats(&full))
        .await?
        .ok_or_else(missing)?;
    shell.printer.out(&format!("Output stat for {path} {used}"));
    Ok(())
}
