//! Generates the tables of docs/reference/configuration.md from the option table, and checks that
//! the page is current.

use crate::options::{self, KeySource, Kind, OptionDef, SECTIONS, Status, Unit};
use std::path::Path;

const MARKER: &str =
    "<!-- Generated from here on: UPDATE_DOCS=1 cargo test -p oxkeeper-config reference_page -->\n";

const DIFFERENCE: &str = " Difference: ";

const WITHOUT_EFFECT: [(Status, &str, &str); 2] = [
    (
        Status::JvmOnly,
        "Java internals",
        "These keys tune ZooKeeper's Java implementation. They are silently ignored.",
    ),
    (
        Status::ClientOnly,
        "Client settings",
        "These keys configure clients. The server silently ignores them.",
    ),
];

fn default(row: &OptionDef) -> String {
    match (row.kind, row.default_text()) {
        (Kind::Word { word: "false", .. }, _) => "true".into(),
        (Kind::Word { sets, .. }, _) => if sets { "no" } else { "yes" }.into(),
        (_, text) if text.is_empty() => "unset".into(),
        (_, text) => text.rsplit("impl.").next().unwrap().into(),
    }
}

fn property(row: &OptionDef) -> String {
    let show = |name: &String| match name.strip_prefix("zookeeper.") {
        Some(key) if key == row.name => "yes".to_owned(),
        _ => format!("`-D{name}`"),
    };
    row.properties()
        .iter()
        .map(show)
        .collect::<Vec<_>>()
        .join(", ")
}

fn values(row: &OptionDef) -> String {
    match row.kind {
        Kind::Int {
            unit: Unit::Count | Unit::Port,
            ..
        } => String::new(),
        Kind::Int { unit, .. } => format!(" In{}.", unit.of().trim_start_matches(" of")),
        Kind::Choice { allowed, .. } => {
            format!(" Values: {}.", allowed.join(", ").trim_start_matches(", "))
        }
        _ => String::new(),
    }
}

fn tables() -> String {
    let mut text = String::new();
    for (title, rows) in SECTIONS {
        text += &format!(
            "\n## {title}\n\n| Key | Default | Property | Meaning | Difference from ZooKeeper |\n"
        );
        text += "|---|---|---|---|---|\n";
        for row in rows.iter().filter(|row| row.status == Status::Used) {
            let implied = if row.place == KeySource::Property {
                "ZooKeeper ignores it in zoo.cfg."
            } else {
                ""
            };
            let (meaning, difference) =
                row.doc.split_once(DIFFERENCE).unwrap_or((row.doc, implied));
            let name = row.name;
            let default = default(row);
            let property = property(row);
            let values = values(row);
            text += &format!(
                "| `{name}` | {default} | {property} | {meaning}{values} | {difference} |\n"
            );
        }
    }

    for (status, title, introduction) in WITHOUT_EFFECT {
        text += &format!(
            "\n\
             ## {title}\n\n\
             {introduction}\n\n\
             | Key | Default | Meaning in ZooKeeper |\n\
             |---|---|---|\n"
        );
        for row in options::all().filter(|row| row.status == status) {
            text += &format!(
                "| `{}` | {} | {}{} |\n",
                row.name,
                default(row),
                row.doc,
                values(row)
            );
        }
    }

    text
}

#[test]
fn the_configuration_reference_is_up_to_date() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/configuration.md");
    let page = std::fs::read_to_string(&path).unwrap();
    let (introduction, generated) = page.split_once(MARKER).expect("the page has the marker");
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(&path, format!("{introduction}{MARKER}{}", tables())).unwrap();
    } else {
        assert!(
            generated == tables(),
            "docs/reference/configuration.md is stale. {MARKER}"
        );
    }
}
