//! `find`: nodes by name, by size, by number of children.

use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::commands::common::{node_fields, number, report_denied};
use crate::failure::{Outcome, failed};
use crate::locate;
use crate::output::Fields;
use crate::shell::Shell;
use crate::subtree::search::{Greatest, NamePattern};
use crate::subtree::walk::{Reads, Walk};

pub(crate) const COMMAND: Command = Command {
    usage: "[-i] [-e] [-b count | -c count] [path] [name]",
    takes: Takes::Options(&[
        CommandOption::flag("i", "ignore case"),
        CommandOption::flag("e", "only ephemeral nodes"),
        CommandOption::value("b", "list this many nodes with the most data"),
        CommandOption::value("c", "list this many nodes with the most children"),
    ]),
    words: (0, 2),
    lists_options: true,
    about: "Find nodes by name, size or number of children",
    examples: &[
        ("find / conf", "names that contain 'conf'"),
        ("find /app *.json", "* matches any text, ? one character"),
        ("find -b 10 /", "the ten largest nodes"),
        ("find -c 10 /", "the ten nodes with the most children"),
    ],
    ..Command::extension("find", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let path = locate::or_here(shell, arguments.get(0))?;
    let pattern = arguments
        .get(1)
        .map(|text| NamePattern::new(text, arguments.has("i")));
    let greatest = match (arguments.value("b"), arguments.value("c")) {
        (Some(count), _) => Some((true, number("-b", count)?)),
        (None, Some(count)) => Some((false, number("-c", count)?)),
        (None, None) => None,
    };
    let mut greatest =
        greatest.map(|(by_bytes, count): (bool, u32)| (by_bytes, Greatest::new(count as usize)));

    let mut walk = Walk::new(shell.client(), &path, Reads::default());
    while let Some(node) = walk
        .next()
        .await
        .map_err(|error| failed(shell.client(), error))?
    {
        let is_ephemeral = || crate::subtree::entry::kind(&node.stat).is_none();
        let name_matches = pattern
            .as_ref()
            .is_none_or(|pattern| pattern.matches(&node.path));
        let kind_matches = !arguments.has("e") || is_ephemeral();
        if !name_matches || !kind_matches {
            continue;
        }

        match &mut greatest {
            Some(_) if node.is_denied => {}
            Some((true, greatest)) => greatest.offer(node.stat.data_length.into(), &node),
            Some((false, greatest)) => greatest.offer(node.stat.num_children.into(), &node),
            None => shell
                .printer
                .row(&shell.printer.name(&node.path), || node_fields(&node)),
        }
        if shell.printer.is_closed() {
            break;
        }
    }

    if let Some((by_bytes, greatest)) = greatest {
        let measure = if by_bytes { "bytes" } else { "children" };
        for (count, path) in greatest.into_sorted() {
            let text = format!("{count:>10}  {}", shell.printer.name(&path));
            shell.printer.row(&text, || {
                Fields::new()
                    .with(measure, count)
                    .with("path", path.as_str())
            });
        }
    }

    report_denied(shell, &walk)
}
