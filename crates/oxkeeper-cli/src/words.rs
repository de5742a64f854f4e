//! Splits a line into words as ZooKeeper does (`ZooKeeperMain.MyCommandOptions.parseCommand`):
//! blanks separate, matching quotes group, and there are no escapes. One extension,
//! `$'it\'s "so"'`, allows names with blanks and both quotes.

/// What ZooKeeper's patterns take for a blank.
pub(crate) fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\n' | '\x0b' | '\x0c' | '\r')
}

/// The words of `line`. A quote inside a word is part of it, and an unmatched one is dropped.
pub(crate) fn split(line: &str) -> Vec<String> {
    split_with(line, true)
}

/// Like [`split`], with or without the `$'...'` extension.
pub(crate) fn split_with(line: &str, has_escapes: bool) -> Vec<String> {
    let mut words = Vec::new();
    let mut rest = line.trim_start_matches(is_blank);
    while !rest.is_empty() {
        let after = match first(rest).filter(|_| has_escapes || !rest.starts_with('$')) {
            Some((word, after)) => {
                words.push(word);
                after
            }
            None if rest.starts_with('$') => {
                let (word, after) = rest.split_at(rest.find(is_blank).unwrap_or(rest.len()));
                words.push(word.to_string());
                after
            }
            None => &rest[1..],
        };
        rest = after.trim_start_matches(is_blank);
    }
    words
}

/// The first word and the rest of the text. `None` if it begins with an unmatched quote.
pub(crate) fn first(text: &str) -> Option<(String, &str)> {
    if let Some(inner) = text.strip_prefix("$'") {
        let mut is_escaped = false;
        let end = inner.find(|c| {
            let is_end = c == '\'' && !is_escaped;
            is_escaped = c == '\\' && !is_escaped;
            is_end
        })?;
        return Some((unescape(&inner[..end]), &inner[end + 1..]));
    }

    let (word, after) = match text.chars().next()? {
        quote @ ('"' | '\'') => text[1..].split_once(quote)?,
        _ => text.split_at(text.find(is_blank).unwrap_or(text.len())),
    };
    Some((word.to_string(), after))
}

/// The text of `$'...'`. `\x27` is a single quote, and any other backslash protects the next
/// character.
pub(crate) fn unescape(text: &str) -> String {
    let mut plain = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('\\') {
        let mut chars = after.chars();
        let (c, after) = after.strip_prefix("x27").map_or_else(
            || (chars.next().unwrap_or('\\'), chars.as_str()),
            |after| ('\'', after),
        );
        plain += before;
        plain.push(c);
        rest = after;
    }
    plain + rest
}

#[cfg(test)]
mod tests {
    use super::split;

    #[test]
    fn quotes_group_and_nothing_escapes() {
        for (line, words) in [
            ("  get   /a\t", vec!["get", "/a"]),
            (
                "create /a \"two words\" 'it''s'",
                vec!["create", "/a", "two words", "it", "s"],
            ),
            ("set /a 'say \"hi\"'x", vec!["set", "/a", "say \"hi\"", "x"]),
            ("set /a b\"c d\" \"\"", vec!["set", "/a", "b\"c", "d\"", ""]),
            ("set /a \"open end", vec!["set", "/a", "open", "end"]),
            ("set /a a\\ b", vec!["set", "/a", "a\\", "b"]),
            ("get $'/it\\'s \"so\" \\\\'", vec!["get", "/it's \"so\" \\"]),
            ("set /a $'open end", vec!["set", "/a", "$'open", "end"]),
            (r"get $'/it\x27s\\x27'", vec!["get", r"/it's\x27"]),
            ("   ", vec![]),
        ] {
            assert_eq!(split(line), words, "{line:?}");
        }
    }
}
