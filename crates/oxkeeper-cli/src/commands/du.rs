//! `du`: node counts and sizes by subtree.

use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::commands::common::{number, report_denied};
use crate::failure::{Outcome, failed};
use crate::locate;
use crate::output::Fields;
use crate::shell::Shell;
use crate::subtree::usage::{Sums, Usage};
use crate::subtree::walk::{Reads, Walk};

pub(crate) const COMMAND: Command = Command {
    usage: "[-d levels] [path]",
    takes: Takes::Options(&[CommandOption::value(
        "d",
        "depth of the subtrees to list (default 1)",
    )]),
    words: (0, 1),
    lists_options: true,
    about: "Sum up the bytes and nodes of subtrees",
    examples: &[
        (
            "du /",
            "print bytes, nodes and path of each subtree, then the total",
        ),
        ("du -d 0 /app", "print only the total"),
    ],
    ..Command::extension("du", |shell, arguments, _| Box::pin(run(shell, arguments)))
};

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let path = locate::or_here(shell, arguments.get(0))?;
    let depth: u32 = number("-d", arguments.value("d").unwrap_or("1"))?;

    let mut walk = Walk::new(shell.client(), &path, Reads::default());
    let mut sums = Sums::new(depth as usize);
    while let Some(node) = walk
        .next()
        .await
        .map_err(|error| failed(shell.client(), error))?
    {
        sums.add(&node)
            .iter()
            .for_each(|usage| print_usage(shell, usage));
    }
    sums.finish()
        .iter()
        .for_each(|usage| print_usage(shell, usage));
    report_denied(shell, &walk)
}

fn print_usage(shell: &Shell, usage: &Usage) {
    let Usage { path, nodes, bytes } = usage;
    shell.printer.row(
        &format!("{bytes:>12}  {nodes:>9}  {}", shell.printer.name(path)),
        || {
            Fields::new()
                .with("bytes", *bytes)
                .with("nodes", *nodes)
                .with("path", path.as_str())
        },
    );
}
