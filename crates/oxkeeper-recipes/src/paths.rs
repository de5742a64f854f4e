//! Joins and splits paths.

/// The path of a child.
pub(crate) fn child(parent: &str, name: &str) -> String {
    if parent == "/" {
        format!("/{name}")
    } else {
        format!("{parent}/{name}")
    }
}

/// The path of the parent, and the name in it; `None` for `/`.
pub(crate) fn split(path: &str) -> Option<(&str, &str)> {
    Some(split_prefix(path)).filter(|(_, name)| !name.is_empty())
}

/// Like [`split`], for a path given to `create`: the name prefix of a sequential node may be empty,
/// as in `/queue/`.
pub(crate) fn split_prefix(path: &str) -> (&str, &str) {
    let (parent, name) = path.rsplit_once('/').unwrap_or_default();
    (if parent.is_empty() { "/" } else { parent }, name)
}

/// The last part of a path.
pub(crate) fn name(path: &str) -> &str {
    split(path).map_or("", |(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splits_and_joins_paths() {
        assert_eq!(
            [split("/"), split("/a"), split("/a/b")],
            [None, Some(("/", "a")), Some(("/a", "b"))]
        );
        assert_eq!([child("/", "a"), child("/a", "b")], ["/a", "/a/b"]);
        assert_eq!([name("/"), name("/a"), name("/a/b")], ["", "a", "b"]);
    }
}
