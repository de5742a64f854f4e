//! What is typed before the cursor: whole words, and the one that is being typed.

use crate::words::{self, is_blank};

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Typed {
    /// The words before it.
    pub words: Vec<String>,
    /// Where the word begins, its quote included.
    pub start: usize,
    /// The word so far, without its quote.
    pub word: String,
}

/// `line` ends at the cursor. An open quote is a part of the word that is being typed.
pub(crate) fn typed(line: &str) -> Typed {
    let mut rest = line.trim_start_matches(is_blank);
    while let Some((_, after)) = words::first(rest) {
        // A word that reaches the cursor is unfinished, unless its quote is closed.
        if after.is_empty() && !rest.starts_with(['"', '\'']) && !rest.starts_with("$'") {
            break;
        }
        rest = after.trim_start_matches(is_blank);
    }

    let (before, word) = line.split_at(line.len() - rest.len());
    let word = match word.strip_prefix("$'") {
        Some(rest) => words::unescape(rest),
        None => word.strip_prefix(['"', '\'']).unwrap_or(word).to_owned(),
    };
    Typed {
        words: words::split(before),
        start: before.len(),
        word,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_word_at_the_cursor_is_found_with_its_quote() {
        for (line, words, start, word) in [
            ("", vec![], 0, ""),
            ("ge", vec![], 0, "ge"),
            ("get ", vec!["get"], 4, ""),
            ("get /a/b", vec!["get"], 4, "/a/b"),
            ("get  \"/a b/c", vec!["get"], 5, "/a b/c"),
            ("get '/a \"b", vec!["get"], 4, "/a \"b"),
            ("set \"/a b\" x", vec!["set", "/a b"], 11, "x"),
            ("set \"/a b\"", vec!["set", "/a b"], 10, ""),
            ("get $'/it\\'s \"a", vec!["get"], 4, "/it's \"a"),
        ] {
            let expected = Typed {
                words: words.into_iter().map(str::to_owned).collect(),
                start,
                word: word.into(),
            };
            assert_eq!(typed(line), expected, "{line:?}");
        }
    }
}
