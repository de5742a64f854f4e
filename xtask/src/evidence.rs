//! The evidence that a row of `tests/compat` may name: a test function, a check of a suite under
//! `tests/`, a step of the differential test, or a stage of the ensemble tests. A word that merely
//! occurs in a file is none of these.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::tidy;

/// The prefix for the differential test: `differential::Create` is a random request of that kind,
/// sent to ZooKeeper and Oxkeeper.
pub(crate) const DIFFERENTIAL: &str = "differential";
const DIFFERENTIAL_SOURCES: &str = "test-crates/oxkeeper-compat/src";

/// The stages of the ensemble tests and the checks on their client histories: functions in these
/// files that can fail the run.
const STAGES: &[(&str, &[&str])] = &[
    ("ensemble/faults.rs", &["run_faults"]),
    ("ensemble/load.rs", &["agree"]),
    ("ensemble/members.rs", &["changes", "check_list"]),
    ("ensemble/mixed.rs", &["legs", "come_back", "lose_a_tail"]),
    (
        "ensemble/reconfigure.rs",
        &["changes", "becomes", "moves", "list_everywhere"],
    ),
    ("ensemble/rollover.rs", &["legs"]),
    ("ensemble/unreadable.rs", &["legs"]),
    ("ensemble/rolling.rs", &["run"]),
    ("ensemble/secured.rs", &["secure"]),
    (
        "ensemble/visibility.rs",
        &[
            "creates",
            "changes",
            "multi",
            "refusals",
            "watches",
            "moved_session",
        ],
    ),
    (
        "history/check.rs",
        &[
            "versions_follow_the_order",
            "refusals_are_justified",
            "reads_see_the_latest",
            "nothing_is_lost",
            "order_agrees_with_time",
            "sessions_keep_their_order",
            "additions_stay",
        ],
    ),
];

/// Why `file::name` is no evidence, or `None` if it is.
pub(crate) fn fault(root: &Path, file: &str, name: &str) -> Option<String> {
    if file == DIFFERENTIAL {
        return (!steps(root).contains(name))
            .then(|| format!("the differential test has no step '{name}'"));
    }

    let Ok(text) = fs::read_to_string(root.join(file)) else {
        return Some(format!("{file} is not there"));
    };

    let there = if file.starts_with("tests/parts/") {
        text.lines().any(|line| {
            line.trim()
                .strip_prefix("play ")
                .is_some_and(|rest| rest.starts_with(name))
        })
    } else if file.starts_with("tests/") {
        checks(&text).iter().any(|check| check.starts_with(name))
    } else {
        is_test(&text, name) || is_stage(file, &text, name)
    };

    let wanted = if file.starts_with("tests/") {
        "named check"
    } else {
        "test function"
    };
    (!there).then(|| format!("{file} has no {wanted} '{name}'"))
}

/// A function whose attributes say that it is a test.
fn is_test(text: &str, name: &str) -> bool {
    let mut attributed = false;
    for line in text.lines().map(str::trim) {
        if line.starts_with("#[test]") || line.starts_with("#[tokio::test") {
            attributed = true;
        } else if let Some(rest) = ["fn ", "pub fn ", "async fn "]
            .iter()
            .find_map(|start| line.strip_prefix(start))
        {
            if attributed
                && rest
                    .strip_prefix(name)
                    .is_some_and(|rest| rest.starts_with('('))
            {
                return true;
            }
            attributed = false;
        } else if line.ends_with('}') {
            attributed = false;
        }
    }

    false
}

fn is_stage(file: &str, text: &str, name: &str) -> bool {
    STAGES.iter().any(|(stage_file, names)| {
        file.strip_prefix(DIFFERENTIAL_SOURCES)
            .and_then(|rest| rest.strip_prefix('/'))
            == Some(stage_file)
            && names.contains(&name)
            && text.contains(&format!("fn {name}("))
    })
}

/// The names of a suite's checks: ZooKeeper's test classes, the sections of a transcript, and the
/// first item in a table of checks or a call of `check`.
fn checks(text: &str) -> BTreeSet<&str> {
    let openings = ["@check(\"", "check(\"", "checks.put(\"", "{\"", "(\""];
    let mut names = BTreeSet::new();

    for line in text.lines().map(str::trim) {
        if let Some(class) = line.strip_prefix("quick ").or(line.strip_prefix("long ")) {
            names.insert(class);
        } else if line.starts_with("def test_") {
            names.extend(line.split([' ', '(']).nth(1));
        } else if line.starts_with("= ") {
            names.insert(line);
        } else if let Some((_, rest)) = line.split_once("f\"{label}: ") {
            names.extend(rest.split('"').next());
        } else if let Some(rest) = openings
            .iter()
            .find_map(|opening| line.strip_prefix(opening))
        {
            names.extend(rest.split('"').next());
        }
    }

    names
}

/// The steps of the differential test: request kinds, program steps, known differences, four-letter
/// words, and the ping after each step.
fn steps(root: &Path) -> BTreeSet<String> {
    let mut steps = BTreeSet::from(["barrier".to_owned()]);
    for file in tidy::rust_files(&root.join(DIFFERENTIAL_SOURCES)) {
        let text = fs::read_to_string(&file).unwrap_or_default();
        for line in text.lines().map(str::trim) {
            let kind = line
                .strip_prefix("(Kind::")
                .and_then(|rest| rest.split(',').next());
            let departure = line
                .strip_prefix("name: \"")
                .and_then(|rest| rest.split('"').next());
            steps.extend(kind.or(departure).map(str::to_owned));
        }

        steps.extend(body(&text, "pub enum Step {").lines().filter_map(variant));
        steps.extend(
            body(&text, "pub const WORDS: &[&str] = &[")
                .split('"')
                .skip(1)
                .step_by(2)
                .map(str::to_owned),
        );
    }

    steps
}

/// The text between a line and the next one that closes it.
fn body<'a>(text: &'a str, opening: &str) -> &'a str {
    let Some((_, rest)) = text.split_once(opening) else {
        return "";
    };
    rest.split("\n}")
        .next()
        .and_then(|rest| rest.split("\n];").next())
        .unwrap_or_default()
}

fn variant(line: &str) -> Option<String> {
    let name: String = line
        .trim()
        .chars()
        .take_while(|c| c.is_ascii_alphanumeric())
        .collect();
    name.starts_with(|c: char| c.is_ascii_uppercase())
        .then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_helper_function_is_not_a_test() {
        let text = "fn helper() {\n}\n\
                    #[test]\n\
                    #[should_panic]\n\
                    fn it_holds() {\n    helper();\n\
                    }\n\
                    fn another() {\n}\n";

        assert!(is_test(text, "it_holds"));
        assert!(!is_test(text, "helper"));
        assert!(!is_test(text, "another"));
        assert!(!is_test(text, "it_hold"));
    }

    #[test]
    fn checks_are_identified_by_name_only() {
        let text = "@check(\"bad version\")\n\
                    def f():\n    demand(\"imok\")\n\
                    = quotas\n\
                    > setquota\n    {\"lock\", lock},\n";
        assert_eq!(
            checks(text),
            BTreeSet::from(["bad version", "= quotas", "lock"])
        );
    }

    #[test]
    fn the_differential_test_names_its_steps() {
        let steps = steps(&crate::root());
        for step in [
            "Create",
            "Open",
            "mntr",
            "create_session_is_refused_from_clients",
            "barrier",
        ] {
            assert!(steps.contains(step), "{step} in {steps:?}");
        }
        assert!(!steps.contains("generate"));
    }
}
