//! Resolves relative node paths.

/// Resolves `word` against `directory` unless it is absolute, including `.` and `..`.
pub(crate) fn resolve(directory: &str, word: &str) -> String {
    let mut names: Vec<&str> = Vec::new();
    let base = if word.starts_with('/') { "" } else { directory };
    for name in base.split('/').chain(word.split('/')) {
        match name {
            "" | "." => {}
            ".." => drop(names.pop()),
            name => names.push(name),
        }
    }
    format!("/{}", names.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolves_relative_paths() {
        for (directory, word, expected) in [
            ("/", "a", "/a"),
            ("/a", "b c", "/a/b c"),
            ("/a", "/b/", "/b"),
            ("/a/b", "..", "/a"),
            ("/a/b", "../../../c", "/c"),
            ("/a", ".", "/a"),
            ("/", ".", "/"),
        ] {
            assert_eq!(resolve(directory, word), expected, "{directory} {word}");
        }
    }
}
