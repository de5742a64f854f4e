//! Finds the known key that a mistyped one most resembles.

use crate::options::{self, KeySource, OptionDef};

const DISTANCE_MAX: usize = 3;

/// The known key nearest to `key`, if it is a likely misspelling.
pub(crate) fn nearest(key: &str) -> Option<String> {
    let bare = key.strip_prefix("zookeeper.").unwrap_or(key);
    if bare != key && options::find(bare).is_some() {
        return Some(bare.to_string());
    }

    nearest_among(bare, options::all().flat_map(suggested_name))
}

/// The name nearest to `key`, ignoring case, if it is a likely misspelling.
pub fn nearest_among<Name: AsRef<str> + Ord>(
    key: &str,
    names: impl IntoIterator<Item = Name>,
) -> Option<Name> {
    // No name is this long, and the cost grows with the length.
    let lower: String = key.to_lowercase().chars().take(100).collect();
    let letters = lower.chars().count();
    let (distance, name) = names
        .into_iter()
        .filter(|name| name.as_ref().chars().count().abs_diff(letters) <= DISTANCE_MAX)
        .map(|name| {
            (
                strsim::osa_distance(&lower, &name.as_ref().to_lowercase()),
                name,
            )
        })
        .min()?;

    let shorter = key.chars().count().min(name.as_ref().chars().count());
    (distance <= distance_max(shorter)).then_some(name)
}

/// A family is suggested with N in place of its `*`.
fn suggested_name(row: &OptionDef) -> Option<String> {
    match row.name.strip_suffix('*') {
        Some(prefix) if row.place == KeySource::Members => Some(format!("{prefix}N")),
        Some(_) => None,
        None => Some(row.name.to_string()),
    }
}

/// A third of a short word, three letters at most.
fn distance_max(letters: usize) -> usize {
    (letters / 3).min(DISTANCE_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_similar_name_is_suggested() {
        let check = |key: &str, expected: Option<&str>| {
            assert_eq!(nearest(key).as_deref(), expected, "{key}")
        };
        check("tickTme", Some("tickTime"));
        check("ticktime", Some("tickTime"));
        check("clinetPort", Some("clientPort"));
        check("4lw.command.whitelist", Some("4lw.commands.whitelist"));
        check("zookeeper.snapCount", Some("snapCount"));
        check("serverN", Some("server.N"));
        check("server1", Some("server.N"));
        check("completelyElse", None);
        check("x", None);
        check("", None);
    }
}
