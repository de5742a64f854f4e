//! `tree`: draws a subtree.

use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::commands::common::{node_fields, number, report_denied};
use crate::failure::{Outcome, failed};
use crate::locate;
use crate::shell::Shell;
use crate::subtree::walk::{Reads, Walk};
use oxkeeper_types::path as paths;

pub(crate) const COMMAND: Command = Command {
    usage: "[-d levels] [-s] [path]",
    takes: Takes::Options(&[
        CommandOption::value("d", "maximum depth"),
        CommandOption::flag("s", "show data size and number of children"),
    ]),
    words: (0, 1),
    lists_options: true,
    about: "Draw a subtree",
    examples: &[
        ("tree /app", "draw all levels"),
        ("tree -d 1 -s /", "draw the first level, with sizes"),
    ],
    ..Command::extension("tree", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let path = locate::or_here(shell, arguments.get(0))?;
    let depth_max = arguments
        .value("d")
        .map(|text| number("-d", text))
        .transpose()?;
    let reads = Reads {
        depth_max: depth_max.map(|levels: u32| levels as usize),
        ..Reads::default()
    };
    let mut walk = Walk::new(shell.client(), &path, reads);

    // For each level, whether its node has later siblings, so that its vertical line continues.
    let mut lines: Vec<bool> = Vec::new();
    while let Some(node) = walk
        .next()
        .await
        .map_err(|error| failed(shell.client(), error))?
    {
        let mut text = String::new();
        if node.depth == 0 {
            text += &node.path;
        } else {
            lines.truncate(node.depth - 1);
            lines
                .iter()
                .for_each(|continues| text += if *continues { "│   " } else { "    " });
            text += if node.is_last {
                "└── "
            } else {
                "├── "
            };
            text += paths::name(&node.path);
            lines.push(!node.is_last);
        }

        if node.is_denied {
            text += "  (no READ permission)";
        } else if arguments.has("s") {
            text += &format!(
                "  ({} bytes, {} children)",
                node.stat.data_length, node.stat.num_children
            );
        }

        shell.printer.row(&text, || node_fields(&node));
        if shell.printer.is_closed() {
            break;
        }
    }
    report_denied(shell, &walk)
}
