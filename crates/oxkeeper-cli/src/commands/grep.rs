//! `grep`: text in the data of nodes.

use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::failure::{Failure, Outcome, failed};
use crate::locate;
use crate::output::Fields;
use crate::shell::Shell;
use crate::subtree::search::{Hit, expression, hits};
use crate::subtree::walk::{Reads, Walk};
use crate::terminal::{Colour, escaped};

pub(crate) const COMMAND: Command = Command {
    usage: "[-i] [-l] expression [path]",
    takes: Takes::Options(&[
        CommandOption::flag("i", "ignore case"),
        CommandOption::flag("l", "print only the paths"),
    ]),
    words: (1, 2),
    lists_options: true,
    about: "Search node data for a regular expression",
    examples: &[
        (
            "grep timeout /app",
            "print path, line number and text of each match",
        ),
        (
            "grep -l -i \"^user *=\" /",
            "ignore case and print only the paths",
        ),
    ],
    ..Command::extension("grep", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let text = arguments.get(0).expect("it has an expression");
    let wanted = expression(text, arguments.has("i")).map_err(|error| {
        Failure::new(format!(
            "'{text}' is not a regular expression: {error}; escape special characters with a \
             backslash"
        ))
    })?;

    let path = locate::or_here(shell, arguments.get(1))?;
    let mut walk = Walk::new(
        shell.client(),
        &path,
        Reads {
            data: true,
            ..Reads::default()
        },
    );

    let mut is_found = false;
    while let Some(node) = walk
        .next()
        .await
        .map_err(|error| failed(shell.client(), error))?
    {
        let name = shell
            .printer
            .colours
            .paint(Colour::Cyan, &shell.printer.name(&node.path));
        for hit in hits(&node.data, &wanted) {
            is_found = true;
            let fields = Fields::new().with("path", node.path.as_str());
            match hit {
                _ if arguments.has("l") => {
                    shell.printer.row(&name, || fields);
                    break;
                }
                Hit::Line { number, text } => shell
                    .printer
                    .row(&format!("{name}:{number}:{}", escaped(&text)), || {
                        fields.with("line", number).with("text", text.as_str())
                    }),
                Hit::Binary => shell
                    .printer
                    .row(&format!("{name}: binary data matches"), || fields),
            }
        }
        if shell.printer.is_closed() {
            break;
        }
    }

    super::common::report_denied(shell, &walk)?;
    if is_found {
        Ok(())
    } else {
        Err(Failure::new(format!("no match for '{text}' under {path}")))
    }
}
