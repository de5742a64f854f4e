//! Finds a mutant's pattern in a source file, wherever rustfmt has broken the lines.

use std::ops::Range;

/// The text that each match replaces: the part between `«` and `»`, or else all of it.
pub(super) fn find(pattern: &str, source: &str) -> Vec<Range<usize>> {
    let pattern = Compact::of(pattern).text;
    let (before, rest) = pattern.split_once('«').unwrap_or(("", &pattern));
    let (replaced, after) = rest.split_once('»').unwrap_or((rest, ""));

    let source = Compact::of(source);
    let mut ranges = Vec::new();
    for (at, _) in source
        .text
        .match_indices(&[before, replaced, after].concat())
    {
        let first = at + before.len();
        let last = first + replaced.len() - 1;
        ranges.push(source.offsets[first]..source.offsets[last] + 1);
    }

    ranges
}

/// Code without white space, comment lines and trailing commas.
#[derive(Default)]
struct Compact {
    text: String,
    /// The original position of each byte.
    offsets: Vec<usize>,
}

impl Compact {
    fn of(code: &str) -> Compact {
        let mut compact = Compact::default();
        let mut line_start = 0;

        for line in code.split_inclusive('\n') {
            if !line.trim_start().starts_with("//") {
                for (column, character) in line.char_indices() {
                    compact.push(character, line_start + column);
                }
            }
            line_start += line.len();
        }

        compact
    }

    fn push(&mut self, character: char, offset: usize) {
        if character.is_whitespace() {
            return;
        }

        if matches!(character, ')' | ']' | '}') && self.text.ends_with(',') {
            self.text.pop();
            self.offsets.pop();
        }

        self.text.push(character);
        self.offsets.extend(offset..offset + character.len_utf8());
    }
}

#[cfg(test)]
mod tests {
    use super::find;

    #[test]
    fn layout_and_comments_do_not_matter() {
        let source = "// send(é, 1)\nsend(\n    é,\n\n    // Once.\n    1,\n);\nsend(é, 2);";
        let replaced = |pattern| {
            Vec::from_iter(
                find(pattern, source)
                    .into_iter()
                    .map(|range| &source[range]),
            )
        };

        assert_eq!(replaced("send(é, «1»)"), ["1"]);
        assert_eq!(replaced("send(«é»"), ["é", "é"]);
        assert_eq!(replaced("send(é, 2);"), ["send(é, 2);"]);
        assert_eq!(replaced("send(é, 3)"), [""; 0]);
    }
}
