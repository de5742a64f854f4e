//! The table of every key that a ZooKeeper operator may set: where it is read from, its valid
//! values and its meaning.
//!
//! It defines names, sources, types, defaults and ranges. `reader` looks values up, and `settings`
//! stores them. [`all`] joins the sections.

pub(crate) mod admin;
mod basic;
mod client;
mod definition;
mod ensemble;
mod security;
mod shorthand;

pub use definition::{KeySource, Kind, OptionDef, Outside, Status, Unit};

// A type alias would break programs that import the variants.
#[doc(hidden)]
#[deprecated(note = "use KeySource")]
pub use definition::KeySource as Place;

/// The table, under the headings of the reference page.
pub(crate) const SECTIONS: [(&str, &[OptionDef]); 5] = [
    ("Ports, sessions and storage", basic::ROWS),
    ("Clients and requests", client::ROWS),
    ("Ensemble", ensemble::ROWS),
    ("Authentication and TLS", security::ROWS),
    ("Monitoring and logging", admin::ROWS),
];

/// All rows, by section.
pub fn all() -> impl Iterator<Item = &'static OptionDef> {
    SECTIONS.into_iter().flat_map(|(_, rows)| rows)
}

/// The row of a key in zoo.cfg. An exact name takes precedence over a family.
pub fn find(key: &str) -> Option<&'static OptionDef> {
    all()
        .find(|row| row.name == key)
        .or_else(|| all().find(|row| row.covers(key)))
}

/// The row that reads a system property, given by its full name.
pub fn find_property(property: &str) -> Option<&'static OptionDef> {
    let reads = |row: &&OptionDef| row.properties().iter().any(|p| p == property);
    let family = |row: &&OptionDef| {
        row.place == KeySource::Generic
            && property
                .strip_prefix("zookeeper.")
                .is_some_and(|k| row.covers(k))
    };
    all().find(reads).or_else(|| all().find(family))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn names_and_properties_are_unique() {
        let mut seen = BTreeSet::new();
        for row in all() {
            assert!(
                seen.insert(row.name.to_string()),
                "{} is listed twice",
                row.name
            );
            for property in row.properties() {
                assert!(
                    seen.insert(format!("-D{property}")),
                    "{property} is read by two rows"
                );
            }
        }
        assert!(seen.len() > 300, "{} names", seen.len());
    }

    #[test]
    fn every_key_has_a_valid_default_and_a_description() {
        for row in all() {
            if let Kind::Int {
                min,
                max,
                default: Some(default),
                ..
            } = row.kind
            {
                assert!(
                    (min..=max).contains(&default),
                    "{}: default {default} outside {min}..={max}",
                    row.name
                );
            }
            if let Kind::Choice { allowed, default } = row.kind {
                assert!(
                    allowed.contains(&default),
                    "{}: default {default}",
                    row.name
                );
            }
            assert!(
                row.doc.len() > 8 && row.doc.ends_with('.'),
                "{}: '{}'",
                row.name,
                row.doc
            );
        }
    }

    #[test]
    fn an_exact_name_beats_a_family() {
        assert_eq!(find("superUser").unwrap().name, "superUser");
        assert_eq!(find("superUser.2").unwrap().name, "superUser.*");
        assert_eq!(find("server.1").unwrap().name, "server.*");
        assert!(find("server.").is_none() && find("serverr").is_none());
        assert_eq!(
            find_property("zookeeper.authProvider.x509").unwrap().name,
            "authProvider.*"
        );
        assert_eq!(
            find_property("fsync.warningthresholdms").unwrap().name,
            "fsync.warningthresholdms"
        );
        assert!(find_property("zookeeper.clientPort").is_none());
    }
}
