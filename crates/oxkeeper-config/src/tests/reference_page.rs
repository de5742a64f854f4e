//! Generates the tables of docs/reference/configuration.md from the option table, and checks that
//! the page is current.

use crate::options::{self, KeySource, Kind, OptionDef, SECTIONS, Status, Unit};

const MARKER: &str =
    "<!-- Generated from here on: TEST_RECORD=1 cargo test -p oxkeeper-config reference_page -->\n";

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

/// The `ssl.quorum.` key that shares a row with this `ssl.` key.
fn quorum_twin(row: &OptionDef) -> Option<&'static OptionDef> {
    let name = format!("ssl.quorum.{}", row.name.strip_prefix("ssl.")?);
    options::all().find(|twin| twin.name == name && twin.doc == row.doc)
}

fn has_own_row(row: &OptionDef) -> bool {
    let mut twins = options::all().filter_map(quorum_twin);
    row.status == Status::Used && twins.all(|twin| twin.name != row.name)
}

/// The first two cells of a row.
fn keys_and_defaults(row: &OptionDef) -> String {
    let name = row.name;
    let own = default(row);
    match quorum_twin(row).map(|twin| (twin.name, default(twin))) {
        None => format!("`{name}` | {own}"),
        Some((twin, other)) if other == own => format!("`{name}`, `{twin}` | {own}"),
        Some((twin, other)) => format!("`{name}`, `{twin}` | {own}; {other} for the quorum"),
    }
}

fn tables() -> String {
    let mut text = String::new();
    for (title, rows) in SECTIONS {
        text += &format!(
            "\n## {title}\n\n| Key | Default | Property | Meaning | Difference from ZooKeeper |\n"
        );
        text += "|---|---|---|---|---|\n";
        for row in rows.iter().filter(|row| has_own_row(row)) {
            let implied = if row.place == KeySource::Property {
                "ZooKeeper ignores it in zoo.cfg."
            } else {
                ""
            };
            let (meaning, difference) =
                row.doc.split_once(DIFFERENCE).unwrap_or((row.doc, implied));
            let keys = keys_and_defaults(row);
            let property = property(row);
            let values = values(row);
            text += &format!("| {keys} | {property} | {meaning}{values} | {difference} |\n");
        }
    }

    for (status, title, introduction) in WITHOUT_EFFECT {
        // Readers need only the names, but tests/server/test_rollback.py varies the defaults.
        let names: Vec<_> = options::all()
            .filter(|row| row.status == status)
            .map(|row| format!("`{}`<!-- {} -->", row.name, default(row)))
            .collect();
        text += &format!("\n## {title}\n\n{introduction}\n\n{}\n", names.join(",\n"));
    }

    text
}

#[test]
fn the_configuration_reference_is_up_to_date() {
    oxkeeper_launcher::assert_generated("configuration.md", MARKER, &tables());
}
