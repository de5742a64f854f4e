//! Checks that imports between the components of `oxkeeper-server`, `oxkeeper-replica` and
//! `oxkeeper-config` run one way.

use crate::tidy::rust_files;
use std::fs;
use std::path::Path;

/// The order of one crate's components. A listed module need not exist.
struct Order {
    source: &'static str,
    /// Below all layers. These modules may import from each other.
    base: &'static [&'static str],
    /// Lowest first. A module may import from itself and from those before it.
    layers: &'static [&'static str],
    /// Types, each with the only modules that may name it.
    confined: &'static [(&'static str, &'static [&'static str])],
}

const SERVER: Order = Order {
    source: "crates/oxkeeper-server/src",
    base: &[],
    layers: &[
        "util",
        "observability",
        "shared",
        "persistence",
        "peer",
        "client",
        "core",
        "admin",
        "http",
        "settings",
        "startup",
        "embed",
    ],
    confined: &[],
};

const REPLICA: Order = Order {
    source: "crates/oxkeeper-replica/src",
    base: &[
        "auth",
        "interface",
        "keeper",
        "observability",
        "read",
        "session",
        "state",
        "watch",
    ],
    layers: &[
        "pipeline",
        "clients",
        "service::reconfigure",
        "consensus",
        "service::reaper",
        "service::space",
        "service::snapshots",
        "ensemble::extension",
        "ensemble::lease",
        "ensemble::failover",
        "ensemble::transfer",
        "service",
        "ensemble::admission",
        "ensemble",
        "replica",
    ],
    confined: &[("Service", &["service", "ensemble", "replica"])],
};

const CONFIG: Order = Order {
    source: "crates/oxkeeper-config/src",
    base: &[],
    layers: &[
        "commons_cli",
        "report",
        "text",
        "file",
        "data_dir",
        "properties",
        "rewrite",
        "jvm_option",
        "login_config",
        "jvm",
        "options::definition",
        "options::shorthand",
        "options",
        "nearest",
        "sources",
        "lint",
        "reader",
        "settings",
        "resolver",
        "basic",
        "config",
    ],
    confined: &[],
};

/// Returns one finding for each import that breaks the order. Tests and comments are exempt.
pub(crate) fn check(root: &Path) -> Vec<String> {
    [SERVER, REPLICA, CONFIG]
        .iter()
        .flat_map(|order| check_crate(root, order))
        .collect()
}

fn check_crate(root: &Path, order: &Order) -> Vec<String> {
    let source = root.join(order.source);
    let mut findings = Vec::new();
    for path in rust_files(&source) {
        let file = path
            .strip_prefix(&source)
            .unwrap_or(&path)
            .display()
            .to_string();
        match fs::read_to_string(&path) {
            Ok(text) => findings.extend(check_file(order, &file, &text)),
            Err(error) => findings.push(format!("{}/{file}: {error}", order.source)),
        }
    }
    findings
}

fn check_file(order: &Order, file: &str, text: &str) -> Vec<String> {
    let Order {
        source,
        base,
        layers,
        confined,
    } = *order;
    let is_test = file.ends_with("tests.rs") || file.split('/').any(|part| part == "tests");
    if matches!(file, "lib.rs" | "internal.rs" | "legacy.rs")
        || file.starts_with("legacy/")
        || is_test
    {
        return Vec::new();
    }
    let modules = [base, layers].concat();
    let module_path = file.replace('/', "::");
    let module = component_of(&module_path, &modules);
    let Some(level) = modules.iter().position(|layer| *layer == module) else {
        return vec![format!(
            "{source}/{file}: not in a layer; move it, or add its folder to xtask/src/layers.rs"
        )];
    };
    let allowed = &modules[..base.len().max(level + 1)];
    let depth = file.trim_end_matches("/mod.rs").split('/').count();
    let relative_root = "super::".repeat(depth);
    let relative_folder = "super::".repeat(depth.max(2) - 1);
    let folder = format!("crate::{}::", component_of(file, &[]));
    let production = text
        .split("\n#[cfg(test)]\nmod tests {")
        .next()
        .unwrap_or(text);
    let mut findings = Vec::new();
    for (number, line) in (1..).zip(production.lines()) {
        let code = line
            .split("//")
            .next()
            .unwrap_or(line)
            .replace(&relative_root, "crate::")
            .replace(&relative_folder, &folder);
        for (name, users) in confined {
            if !users.contains(&module) && code.split(is_separator).any(|word| word == *name) {
                findings.push(format!(
                    "{source}/{file}:{number}: only {} may use {name}; take the parts that \
                     {module} needs",
                    users.join(", ")
                ));
            }
        }
        for path in code.split("crate::").skip(1) {
            let target = component_of(path, &modules);
            // `crate::legacy` has a check of its own.
            if target != "legacy" && !allowed.contains(&target) {
                findings.push(format!(
                    "{source}/{file}:{number}: imports crate::{target}, but {module} may only \
                     import from {}",
                    allowed.join(", ")
                ));
            }
        }
    }
    findings
}

/// The longest listed prefix of a module path, or else its first segment.
fn component_of<'a>(path: &'a str, components: &[&'a str]) -> &'a str {
    let contains_path = |component: &&str| {
        path.strip_prefix(component)
            .is_some_and(|rest| rest.starts_with(is_separator))
    };
    let first_segment = path.split(is_separator).next().unwrap_or(path);

    components
        .iter()
        .copied()
        .filter(contains_path)
        .max_by_key(|component| component.len())
        .unwrap_or(first_segment)
}

fn is_separator(c: char) -> bool {
    !c.is_alphanumeric() && c != '_'
}

#[cfg(test)]
mod tests {
    use super::{CONFIG, REPLICA, SERVER, check_file};

    #[test]
    fn downward_imports_comments_and_tests_pass() {
        let text = "//! See [`crate::admin`].\n\
                    use crate::util::lock;\n\
                    use super::state;\n\
                    #[cfg(test)]\n\
                    mod tests {\n\
                    use crate::core;";
        assert_eq!(check_file(&SERVER, "shared/queue.rs", text), [""; 0]);
    }

    #[test]
    fn upward_imports_legacy_paths_and_loose_files_fail() {
        for text in [
            "use crate::client::port;",
            "use super::super::client;",
            "use crate::{client};",
            "use crate::duty;",
        ] {
            assert_eq!(
                check_file(&SERVER, "shared/queue.rs", text).len(),
                1,
                "{text}"
            );
        }
        assert_eq!(
            check_file(&SERVER, "shared/mod.rs", "use super::client;").len(),
            1
        );
        assert_eq!(check_file(&SERVER, "loose.rs", "").len(), 1);
    }

    #[test]
    fn config_modules_import_downwards_and_not_through_the_root() {
        for (file, text, findings) in [
            ("config.rs", "use crate::options::Status;", 0),
            ("options/admin.rs", "use crate::config::usage;", 1),
            ("settings/console.rs", "use crate::ConfigError;", 1),
            ("tests/mod.rs", "use crate::*;", 0),
        ] {
            assert_eq!(check_file(&CONFIG, file, text).len(), findings, "{file}");
        }
    }

    #[test]
    fn replica_components_import_downwards_and_take_parts() {
        for (file, text, findings) in [
            ("ensemble/failover.rs", "use crate::clients::Clients;", 0),
            (
                "clients/mod.rs",
                "use crate::ensemble::failover::Failover;",
                1,
            ),
            ("ensemble/lease/long.rs", "use super::super::failover;", 1),
            ("interface/input.rs", "use crate::watch::WatchTable;", 0),
            ("interface/output.rs", "use crate::pipeline::flight;", 1),
            ("ensemble/sessions.rs", "fn f(service: &mut Service) {}", 0),
            (
                "ensemble/admission/mod.rs",
                "fn f(service: &mut Service) {}",
                1,
            ),
        ] {
            assert_eq!(
                check_file(&REPLICA, file, text).len(),
                findings,
                "{file}: {text}"
            );
        }
    }
}
