//! What `find` and `grep` look for: names by pattern, lines of data, and the largest by some
//! measure.

use super::walk::Node;
use regex_lite::{Regex, RegexBuilder};
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// Which names are wanted.
pub(crate) struct NamePattern {
    regex: Regex,
    /// The pattern contains a slash, so it matches whole paths.
    of_path: bool,
}

impl NamePattern {
    /// `*` is any text and `?` one character; without either, a part of the name is enough.
    pub(crate) fn new(text: &str, ignore_case: bool) -> NamePattern {
        let mut pattern = String::new();
        for c in text.chars() {
            match c {
                '*' => pattern.push_str(".*"),
                '?' => pattern.push('.'),
                c => pattern.push_str(&regex_lite::escape(c.encode_utf8(&mut [0; 4]))),
            }
        }
        if text.contains(['*', '?']) {
            pattern = format!("^{pattern}$");
        }

        let regex = RegexBuilder::new(&pattern)
            .case_insensitive(ignore_case)
            .build();
        let regex = regex.expect("an escaped pattern is valid");
        NamePattern {
            regex,
            of_path: text.contains('/'),
        }
    }

    pub(crate) fn matches(&self, path: &str) -> bool {
        self.regex.is_match(if self.of_path {
            path
        } else {
            oxkeeper_types::path::name(path)
        })
    }
}

/// Where a text is found in data.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Hit {
    Line {
        number: usize,
        text: String,
    },
    /// A match in binary data.
    Binary,
}

/// Compiles a regular expression.
pub(crate) fn expression(text: &str, ignore_case: bool) -> Result<Regex, regex_lite::Error> {
    RegexBuilder::new(text)
        .case_insensitive(ignore_case)
        .build()
}

/// The matching lines, or for binary data whether there is a match.
pub(crate) fn hits(data: &[u8], wanted: &Regex) -> Vec<Hit> {
    match std::str::from_utf8(data) {
        Ok(text) if !text.contains('\0') => text
            .lines()
            .enumerate()
            .filter(|(_, line)| wanted.is_match(line))
            .map(|(at, line)| Hit::Line {
                number: at + 1,
                text: line.to_owned(),
            })
            .collect(),
        _ => {
            let found = String::from_utf8_lossy(data)
                .split('\n')
                .any(|line| wanted.is_match(line));
            if found { vec![Hit::Binary] } else { Vec::new() }
        }
    }
}

/// The top N nodes by some measure.
pub(crate) struct Greatest {
    count: usize,
    kept: BinaryHeap<Reverse<(i64, Reverse<String>)>>,
}

impl Greatest {
    pub(crate) fn new(count: usize) -> Greatest {
        Greatest {
            count,
            kept: BinaryHeap::new(),
        }
    }

    pub(crate) fn offer(&mut self, measure: i64, node: &Node) {
        if self.kept.len() < self.count
            || self
                .kept
                .peek()
                .is_some_and(|Reverse((least, _))| measure > *least)
        {
            self.kept
                .push(Reverse((measure, Reverse(node.path.clone()))));
        }
        if self.kept.len() > self.count {
            self.kept.pop();
        }
    }

    /// The greatest first; where they are equal, by path.
    pub(crate) fn into_sorted(self) -> Vec<(i64, String)> {
        self.kept
            .into_sorted_vec()
            .into_iter()
            .map(|Reverse((measure, Reverse(path)))| (measure, path))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_is_a_part_of_the_name_or_the_whole_with_wildcards() {
        for (pattern, path, expected) in [
            ("conf", "/app/config", true),
            ("app", "/app/config", false),
            ("conf*", "/app/config", true),
            ("*fig", "/app/config", true),
            ("onf*", "/app/config", false),
            ("c?nfig", "/app/config", true),
            ("a.c", "/abc", false),
            ("/app/*", "/app/config", true),
            ("CONF", "/app/config", false),
        ] {
            assert_eq!(
                NamePattern::new(pattern, false).matches(path),
                expected,
                "{pattern} {path}"
            );
        }
        assert!(NamePattern::new("CONF", true).matches("/app/config"));
    }

    #[test]
    fn text_is_found_by_line_and_binary_data_as_a_whole() {
        let wanted = expression("b+", false).unwrap();
        let line = |number, text: &str| Hit::Line {
            number,
            text: text.into(),
        };
        assert_eq!(
            hits(b"a\nabb\nc\nb", &wanted),
            [line(2, "abb"), line(4, "b")]
        );
        assert_eq!(hits(b"\0\xffb", &wanted), [Hit::Binary]);
        assert_eq!(hits(b"\0\xffc", &wanted), []);
        assert!(expression("(", false).is_err());
    }

    #[test]
    fn the_greatest_are_kept_in_order() {
        let mut greatest = Greatest::new(3);
        for (measure, path) in [(1, "/a"), (5, "/b"), (3, "/d"), (3, "/c"), (2, "/e")] {
            let path = path.to_owned();
            let acl = Vec::new();
            let data = Vec::new();
            let node = Node {
                path,
                depth: 1,
                is_last: false,
                is_denied: false,
                stat: Default::default(),
                data,
                acl,
            };
            greatest.offer(measure, &node);
        }
        assert_eq!(
            greatest.into_sorted(),
            [(5, "/b".into()), (3, "/c".into()), (3, "/d".into())]
        );
    }
}
