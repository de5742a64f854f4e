//! Code rules: dependencies between crates, module docs, file length, and calls that pure crates
//! must not make.

use std::fs;
use std::path::{Path, PathBuf};

/// The limit on a file's lines, excluding tests, unless it gives a reason.
const FILE_LINES_MAX: usize = 900;

/// The marker of that reason, in the file's first comment.
const LONG_FILE_EXCUSE: &str = "Longer than most:";

/// Crate to the workspace crates it may depend on (tests and benches included). An edge not listed
/// is a finding. Any crate's tests may use `launcher`.
const EDGES: &[(&str, &[&str])] = &[
    ("oxkeeper-types", &[]),
    ("oxkeeper-proto", &["types"]),
    ("oxkeeper-config", &["types"]),
    ("oxkeeper-tree", &["types", "proto"]),
    ("oxkeeper-zab", &["types", "proto"]),
    ("oxkeeper-replica", &["types", "proto", "tree", "zab"]),
    ("oxkeeper-storage", &["types", "proto", "tree"]),
    (
        "oxkeeper-incident",
        &["types", "proto", "tree", "storage", "export"],
    ),
    // Only the tests of these two use `server`.
    (
        "oxkeeper-client",
        &["types", "proto", "tls", "sasl", "server"],
    ),
    ("oxkeeper-recipes", &["client", "server"]),
    ("oxkeeper-tls", &[]),
    ("oxkeeper-launcher", &["types", "proto"]),
    ("oxkeeper-sasl", &[]),
    ("oxkeeper-machine", &["tls"]),
    (
        "oxkeeper-peer",
        &["machine", "tls", "sasl", "config", "types"],
    ),
    ("oxkeeper-export", &["client", "config", "types"]),
    (
        "oxkeeper-server",
        &[
            "machine", "peer", "tls", "sasl", "config", "replica", "storage", "proto", "types",
            "tree", "zab", "client", "incident", "export",
        ],
    ),
    // `tree` for the text of a quota, `proto` for the commands in `sync` paths.
    (
        "oxkeeper-cli",
        &[
            "client", "recipes", "export", "config", "tree", "proto", "types",
        ],
    ),
    // `config` for the Commons CLI parser.
    (
        "oxkeeper-tools",
        &["config", "storage", "tree", "proto", "types"],
    ),
    (
        "oxkeeper-backup",
        &[
            "peer", "machine", "incident", "export", "client", "config", "storage", "tree",
            "proto", "types",
        ],
    ),
    // `storage` for the names and the lock of a data directory.
    (
        "oxkeeper-scripts",
        &["client", "config", "storage", "tls", "types"],
    ),
    (
        "oxkeeper-preflight",
        &[
            "server", "machine", "backup", "scripts", "peer", "tls", "sasl", "zab", "client",
            "config", "storage", "proto", "types",
        ],
    ),
    // `proto` and `tree` for the peers that its tests play.
    (
        "oxkeeper",
        &[
            "server",
            "machine",
            "backup",
            "cli",
            "tools",
            "scripts",
            "tls",
            "sasl",
            "zab",
            "config",
            "types",
            "client",
            "proto",
            "tree",
            "incident",
            "storage",
            "preflight",
        ],
    ),
    (
        "oxkeeper-compat",
        &[
            "client", "recipes", "proto", "types", "storage", "tree", "launcher",
        ],
    ),
    (
        "oxkeeper-bench",
        &["types", "proto", "client", "recipes", "tls", "sasl"],
    ),
    (
        "oxkeeper-sim",
        &[
            "machine", "server", "config", "replica", "storage", "client", "recipes", "tree",
            "zab", "proto", "types",
        ],
    ),
    ("xtask", &[]),
];

/// Crates that hold no clock, socket, file, thread, async, lock or randomness.
const PURE: &[&str] = &[
    "oxkeeper-types",
    "oxkeeper-proto",
    "oxkeeper-tree",
    "oxkeeper-zab",
    "oxkeeper-replica",
];

/// The file name prefixes of pure modules in other crates.
const PURE_PARTS: &[&str] = &[
    "crates/oxkeeper-client/src/core/",
    "crates/oxkeeper-preflight/src/facts/",
    "crates/oxkeeper-preflight/src/judge/",
    "crates/oxkeeper-recipes/src/core/",
    "crates/oxkeeper-recipes/src/contenders.rs",
    "crates/oxkeeper-server/src/client/protocol/",
];

/// What pure crates must not use outside tests, and where it belongs instead.
const BANNED_IN_PURE: &[(&str, &str)] = &[
    ("std::fs", "files belong to oxkeeper-storage"),
    ("std::net::Tcp", "sockets belong to oxkeeper-server"),
    ("std::net::Udp", "sockets belong to oxkeeper-server"),
    ("std::thread", "threads belong to oxkeeper-server"),
    ("std::time::Instant", "time comes in as a value"),
    ("std::time::SystemTime", "time comes in as a value"),
    ("Instant::now", "time comes in as a value"),
    ("SystemTime::now", "time comes in as a value"),
    ("std::sync::Mutex", "locks belong to oxkeeper-server"),
    ("std::sync::RwLock", "locks belong to oxkeeper-server"),
    ("std::env", "settings come in as options"),
    (
        "RandomState",
        "use a hasher with a fixed state, so that runs repeat",
    ),
    ("async fn", "the core is driven by step"),
    ("tokio", "the core is driven by step"),
];

/// What the server must not use outside tests: waiting, clocks and I/O that bypass
/// `oxkeeper-machine`.
const BANNED_IN_SERVER: &[&str] = &[
    "std::thread::spawn",
    "std::thread::sleep",
    "std::thread::Builder",
    "std::sync::Mutex",
    "std::sync::Condvar",
    "std::sync::RwLock",
    "std::sync::mpsc",
    "std::time::Instant",
    "std::time::SystemTime",
    "std::process::exit",
    "std::net::Tcp",
    "mio::",
];

/// All findings, each with its file.
pub(crate) fn check(root: &Path) -> Vec<String> {
    let mut findings = Vec::new();
    for dir in crate_dirs(root) {
        let name = dir
            .file_name()
            .expect("a crate directory has a name")
            .to_string_lossy()
            .into_owned();
        check_edges(&name, &dir, &mut findings);

        for file in rust_files(&dir) {
            let text = fs::read_to_string(&file).unwrap_or_default();
            let shown = file
                .strip_prefix(root)
                .unwrap_or(&file)
                .display()
                .to_string();
            check_file(&name, &shown, &text, &mut findings);
        }
    }

    findings
}

pub(crate) fn crate_dirs(root: &Path) -> Vec<PathBuf> {
    let mut dirs: Vec<PathBuf> = ["crates", "test-crates"]
        .iter()
        .flat_map(|folder| {
            fs::read_dir(root.join(folder))
                .into_iter()
                .flatten()
                .flatten()
        })
        .map(|entry| entry.path())
        .filter(|dir| dir.join("Cargo.toml").exists())
        .collect();

    dirs.push(root.join("xtask"));
    dirs.sort();
    dirs
}

/// Every Rust file below `dir`, excluding build output.
pub(crate) fn rust_files(dir: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    let mut open = vec![dir.to_path_buf()];
    while let Some(dir) = open.pop() {
        for entry in fs::read_dir(&dir).into_iter().flatten().flatten() {
            let path = entry.path();
            if path.is_dir() && path.file_name().is_some_and(|n| n != "target") {
                open.push(path);
            } else if path.extension().is_some_and(|e| e == "rs") {
                files.push(path);
            }
        }
    }

    files.sort();
    files
}

fn check_edges(name: &str, dir: &Path, findings: &mut Vec<String>) {
    let manifest = fs::read_to_string(dir.join("Cargo.toml")).unwrap_or_default();
    let Some((_, allowed)) = EDGES.iter().find(|(n, _)| *n == name) else {
        findings.push(format!(
            "{name}: not in the table of crate edges (xtask/src/tidy.rs); say what it may depend on"
        ));
        return;
    };

    let mut is_for_tests = false;
    for line in manifest.lines() {
        if line.starts_with('[') {
            is_for_tests = line.ends_with("dev-dependencies]");
        }
        let Some(rest) = line.trim().strip_prefix("oxkeeper-") else {
            continue;
        };
        let dependency: String = rest
            .chars()
            .take_while(|c| c.is_alphanumeric() || *c == '_')
            .collect();
        let is_name = rest[dependency.len()..]
            .trim_start()
            .starts_with(['.', '=', ' ']);
        let is_harness = is_for_tests && dependency == "launcher";
        if is_name && !is_harness && !allowed.contains(&dependency.as_str()) {
            findings.push(format!(
                "{name}: depends on oxkeeper-{dependency}, which the table of crate edges does \
                 not allow"
            ));
        }
    }
}

fn check_file(crate_name: &str, shown: &str, text: &str, findings: &mut Vec<String>) {
    let is_test =
        shown.contains("/tests/") || shown.ends_with("tests.rs") || shown.contains("/examples/");

    if !text.starts_with("//!") {
        findings.push(format!("{shown}: starts without a module doc (//!)"));
    }

    let production = production_code(text);
    let lines = production.lines().count();
    if !is_test && lines > FILE_LINES_MAX && !text.contains(LONG_FILE_EXCUSE) {
        findings.push(format!(
            "{shown}: {lines} lines (at most {FILE_LINES_MAX}); split it, or say why after \
             '{LONG_FILE_EXCUSE}'"
        ));
    }

    if matches!(crate_name, "oxkeeper-server" | "oxkeeper-peer") && !is_test {
        for (at, code) in code_lines(production).enumerate() {
            for banned in BANNED_IN_SERVER
                .iter()
                .filter(|banned| code.contains(**banned))
            {
                let number = at + 1;
                findings.push(format!(
                    "{shown}:{number}: {banned}: use oxkeeper_machine's, which can be simulated"
                ));
            }
        }
    }

    let is_pure =
        PURE.contains(&crate_name) || PURE_PARTS.iter().any(|part| shown.starts_with(part));
    if is_pure && !is_test {
        for (at, code) in code_lines(production).enumerate() {
            for (banned, instead) in BANNED_IN_PURE {
                if code.contains(banned) {
                    findings.push(format!(
                        "{shown}:{}: {banned} in pure code: {instead}",
                        at + 1
                    ));
                }
            }
        }
    }
}

/// The lines without their comments. Those of `use a::{B, C}` name `a::B` and `a::C`.
fn code_lines(text: &str) -> impl Iterator<Item = String> {
    let mut prefixes: Vec<String> = Vec::new();
    text.lines().map(move |line| {
        let code = line.split("//").next().unwrap_or(line);
        if prefixes.is_empty() && !(code.contains("use ") && code.contains("::{")) {
            return code.to_owned();
        }

        let mut paths = String::new();
        for piece in code.split_inclusive(['{', ',', '}']).map(str::trim) {
            paths += &(prefixes.concat() + piece);
            if let Some(prefix) = piece.strip_suffix('{') {
                prefixes.push(prefix.to_owned());
            } else if piece.ends_with('}') {
                prefixes.pop();
            }
        }
        paths
    })
}

/// The text before the first inline test module. Production code may follow a `mod tests;`.
fn production_code(text: &str) -> &str {
    for (at, marker) in text.match_indices("\n#[cfg(test)]\nmod ") {
        let declaration = text[at + marker.len()..].lines().next();
        if declaration.is_some_and(|line| line.ends_with('{')) {
            return &text[..at];
        }
    }

    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grouped_import_does_not_hide_a_banned_item() {
        for (import, line) in [
            ("use std::sync::{Arc, Mutex};", 2),
            ("use std::{\n    fmt,\n    sync::{Arc, Mutex},\n};", 4),
        ] {
            let mut findings = Vec::new();
            let text = format!("//! A.\n{import}\nMutex");
            check_file("oxkeeper-zab", "a.rs", &text, &mut findings);

            assert_eq!(findings.len(), 1, "{findings:?}");
            assert!(findings[0].starts_with(&format!("a.rs:{line}: ")));
        }
    }

    #[test]
    fn only_an_inline_test_module_ends_the_production_code() {
        let production = "//! A.\n#[cfg(test)]\nmod model;\nuse std::fs;";
        let text = format!("{production}\n#[cfg(test)]\nmod tests {{\n}}");
        assert_eq!(production_code(&text), production);
    }
}
