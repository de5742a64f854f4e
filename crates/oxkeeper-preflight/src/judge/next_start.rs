//! Judges where the flags of the next start come from, and names those that Oxkeeper ignores. Values
//! are left out: they may be passwords.

use super::Case;
use super::successor::{has_no_effect, is_compared, is_setting};
use crate::facts::setup::{NextStart, properties_of};
use crate::facts::{Fact, Step};
use crate::report::{Gap, Section};
use oxkeeper_config::jvm::JvmOption;
use std::collections::BTreeMap;

const STORE: &str = "store them in SERVER_JVMFLAGS in zookeeper-env.sh, next to zoo.cfg";

pub(super) fn check(case: &Case, out: &mut Section) {
    let next = &case.facts.next_start;
    name_ignored(case, &next.options, out);

    match &next.files {
        Fact::Unknown(why) => {
            out.unknown_if(case.is_migration || case.is_rollback, Gap::NextStart, why)
        }
        Fact::Observed(files) | Fact::Declared(files) if !files.is_empty() => {
            let names = Vec::from_iter(files.iter().map(|file| file.display().to_string()));
            out.warn(format!(
                "the verdict is for a start that reads {}; a plain `oxkeeper server` does not",
                names.join(" and ")
            ));
        }
        _ => {}
    }

    if case.is_migration && case.facts.step == Step::Start {
        check_unstored(next, out);
    }
    out.otherwise_ok("no ignored JVM options in this environment");
}

/// The verdict must not rest on flags that only the check is given.
fn check_unstored(next: &NextStart, out: &mut Section) {
    let effective = properties_of(&next.options);
    let differs_from_stored = |(name, value): &(&String, &String)| match next.stored.get(*name) {
        Some(stored) => stored != *value,
        None => !has_no_effect(name, value),
    };

    let declared = effective.iter().filter(differs_from_stored);
    if let Some(names) = list(declared.map(|(name, _)| name)) {
        out.unknown(
            Gap::NextStart,
            format!(
                "only this check's command line has {names}, and zkServer.sh would start the server \
                 without them; {STORE}"
            ),
        );
    }

    let in_effect = |(name, value): &(&String, &String)| effective.get(*name) == Some(*value);
    let inherited = next.inherited.iter().filter(in_effect);
    if let Some(names) = list(inherited.map(|(name, _)| name)) {
        out.warn(format!(
            "this check's environment has {names}; start zkServer.sh, the service or the container \
             with the same variables, or {STORE}"
        ));
    }
}

fn list<'a>(names: impl Iterator<Item = &'a String>) -> Option<String> {
    let names = Vec::from_iter(names.map(String::as_str).filter(|name| is_compared(name)));
    (!names.is_empty()).then(|| names.join(", "))
}

fn name_ignored(case: &Case, options: &[JvmOption], out: &mut Section) {
    let mut ignored: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for option in options.iter().filter(|option| is_ignored(option)) {
        let text = option.text.as_str();
        let name = text.split_once('=').map_or(text, |(name, _)| name);
        ignored.entry(&option.source).or_default().push(name);
    }

    let remark = if case.is_rollback {
        "check that your JVM accepts these options, which Oxkeeper ignores"
    } else {
        "ignored because there is no JVM"
    };
    for (source, names) in ignored {
        out.warn(format!("{source}: {remark}: {}", names.join(" ")));
    }
}

/// ZooKeeper's own properties are covered by the configuration's warnings.
fn is_ignored(option: &JvmOption) -> bool {
    match option.property() {
        Some((key, _)) => !key.starts_with("zookeeper.") && !is_setting(key),
        None => option.text.starts_with('-'),
    }
}
