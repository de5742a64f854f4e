//! `getAllChildrenNumber`: how many nodes are below one.

use crate::arguments::{Arguments, Takes};
use crate::command::Command;
use crate::failure::Outcome;
use crate::output::Fields;
use crate::shell::Shell;
use oxkeeper_client::call;

pub(crate) const COMMAND: Command = Command {
    usage: "path",
    takes: Takes::Options(&[]),
    words: (1, 1),
    about: "Count the descendants of a node",
    examples: &[("getAllChildrenNumber /app", "count at every depth")],
    ..Command::zkcli("getAllChildrenNumber", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let path = shell.path(arguments.get(0).expect("it has a path"));
    let number = shell.request(&path, call::get_all_children_number).await?;
    shell.printer.fields(&number.to_string(), || {
        Fields::new().with("path", &*path).with("count", number)
    });
    Ok(())
}
