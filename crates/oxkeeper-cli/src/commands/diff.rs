//! `diff`: compares two subtrees.

use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::failure::{Failure, Outcome, failed};
use crate::locate;
use crate::output::Fields;
use crate::shell::Shell;
use crate::subtree::diff::{Diff, Difference};
use crate::subtree::entry::place as below;
use crate::terminal::{Colour, Colours, escaped};
use similar::TextDiff;

pub(crate) const COMMAND: Command = Command {
    usage: "[-u] path other",
    takes: Takes::Options(&[CommandOption::flag("u", "show a unified diff of text data")]),
    words: (2, 2),
    lists_options: true,
    about: "Compare the nodes, data and ACLs of two subtrees\nExits with status 1 if they differ.",
    examples: &[
        (
            "diff /app /app.old",
            "- is only in the first, + only in the second, ~ differs",
        ),
        (
            "diff -u /app zk9:2181/app",
            "compare with another ensemble, line by line",
        ),
    ],
    ..Command::extension("diff", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let [left, right] = [0, 1].map(|at| arguments.get(at).expect("it has two paths"));
    let left = locate::of(shell, left).await?;
    let right = locate::of(shell, right).await?;
    let progress = shell.printer.progress("Comparing");
    let mut diff = Diff::new(
        (&left.client, &left.path),
        (&right.client, &right.path),
        &progress,
    );

    let colours = shell.printer.colours;
    let mut count = 0;
    while let Some(difference) = diff
        .next()
        .await
        .map_err(|error| failed(&left.client, error))?
    {
        count += 1;
        let (sign, colour, path, what) = match &difference {
            Difference::OnlyLeft(path) => ("-", Colour::Red, below(&left.path, path), "only_left"),
            Difference::OnlyRight(path) => {
                ("+", Colour::Green, below(&right.path, path), "only_right")
            }
            Difference::Data { path, .. } => ("~", Colour::Yellow, below(&left.path, path), "data"),
            Difference::Acl(path) => ("~", Colour::Yellow, below(&left.path, path), "acl"),
        };

        let mut text = colours.paint(colour, &format!("{sign} {}", shell.printer.name(&path)));
        let mut fields = Fields::new()
            .with("difference", what)
            .with("path", path.as_str());
        match &difference {
            Difference::Acl(_) => text += "  (ACL)",
            Difference::Data { left, right, .. } => {
                text += &format!("  ({} and {} bytes)", left.len(), right.len());
                fields = fields
                    .with("left_bytes", left.len())
                    .with("right_bytes", right.len());
                if arguments.has("u")
                    && let Some(lines) = lines(left, right, colours)
                {
                    text += &format!("\n{lines}");
                }
            }
            _ => {}
        }

        shell.printer.row(&text, || fields);
        if shell.printer.is_closed() {
            break;
        }
    }

    match count {
        0 => Ok(()),
        _ => Err(Failure::new(format!("differences: {count}"))),
    }
}

/// The differing lines with context, or `None` if either value is binary.
pub(crate) fn lines(old: &[u8], new: &[u8], colours: Colours) -> Option<String> {
    let old = std::str::from_utf8(old).ok()?;
    let new = std::str::from_utf8(new).ok()?;
    let diff = TextDiff::from_lines(old, new)
        .unified_diff()
        .context_radius(2)
        .missing_newline_hint(false)
        .to_string();

    let paint = |line: &str| match line.as_bytes().first() {
        Some(b'-') => colours.paint(Colour::Red, line),
        Some(b'+') => colours.paint(Colour::Green, line),
        Some(b'@') => colours.paint(Colour::Cyan, line),
        _ => line.to_owned(),
    };
    Some(
        escaped(&diff)
            .lines()
            .map(paint)
            .collect::<Vec<_>>()
            .join("\n"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_text_gets_a_line_diff() {
        let shown = lines(b"a\nb\nc", b"a\nx\nc", Colours::of_output()).unwrap();
        assert!(shown.contains("-b\n+x"), "{shown}");
        assert_eq!(lines(b"\xff", b"a", Colours::of_output()), None);
    }
}
