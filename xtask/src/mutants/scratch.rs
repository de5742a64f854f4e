//! The scratch copy in `target/mutants/tree`, in which every mutant is a switch. Its build is kept
//! between runs.

use super::{Mutant, all, pattern};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const SCRATCH: &str = "target/mutants";

/// The switch is added to a type that every crate can name.
const TYPES: &str = "crates/oxkeeper-types/src/lib.rs";

const SWITCH: &str = r#"
impl Zxid {
    /// Whether this mutant is enabled in this process.
    pub fn is_mutated(name: &str) -> bool {
        static CHOSEN: std::sync::OnceLock<Vec<String>> = std::sync::OnceLock::new();
        let read = || std::env::var("OXKEEPER_MUTANT").unwrap_or_default().split(',').map(String::from).collect();
        CHOSEN.get_or_init(read).iter().any(|chosen| chosen == name)
    }
}
"#;

fn path_of(file: &str) -> String {
    format!("crates/oxkeeper-{file}")
}

pub(crate) fn mismatches(root: &Path) -> Vec<String> {
    let mut findings = Vec::new();
    for mutant in all() {
        for (file, from, _) in mutant.edits {
            let text = fs::read_to_string(root.join(path_of(file))).unwrap_or_default();
            let times = pattern::find(from, &text).len();
            if times != 1 {
                let name = mutant.name;
                findings.push(format!(
                    "{}: the text of mutant {name} occurs {times} times, not once",
                    path_of(file)
                ));
            }
        }
    }

    findings
}

/// An expression that selects the original or the mutant at run time.
fn switch(name: &str, file: &str, text: &str, to: &str) -> String {
    // The recipes reach the types through the client crate.
    let types = match file.split('/').next() {
        Some("recipes") => "oxkeeper_client",
        Some("types") => "crate",
        _ => "oxkeeper_types",
    };

    let switch = format!("if {types}::Zxid::is_mutated(\"{name}\") {{ {to} }} else {{ {text} }}");
    if text.ends_with([';', '}']) {
        switch
    } else {
        format!("({switch})")
    }
}

/// The files that are changed, by their path.
fn mutated(root: &Path) -> Result<BTreeMap<String, String>, String> {
    let mut edits: Vec<(&Mutant, &str, &str, &str)> = all()
        .flat_map(|mutant| {
            mutant
                .edits
                .iter()
                .map(move |(file, from, to)| (mutant, *file, *from, *to))
        })
        .collect();
    // Longest first: a mutant nested in another's text is then switched in both branches.
    edits.sort_by_key(|(_, _, from, _)| std::cmp::Reverse(from.len()));

    let mut files = BTreeMap::new();
    let read = |path: &str| {
        fs::read_to_string(root.join(path)).map_err(|error| format!("{path}: {error}"))
    };
    files.insert(TYPES.to_string(), read(TYPES)? + SWITCH);

    for (mutant, file, from, to) in edits {
        let path = path_of(file);
        let mut text = match files.remove(&path) {
            Some(text) => text,
            None => read(&path)?,
        };

        let ranges = pattern::find(from, &text);
        if ranges.is_empty() {
            return Err(format!(
                "{path}: the text of mutant {} is not there, or half of it is another's",
                mutant.name
            ));
        }

        for range in ranges.into_iter().rev() {
            let switched = switch(mutant.name, file, &text[range.clone()], to);
            text.replace_range(range, &switched);
        }
        files.insert(path, text);
    }

    Ok(files)
}

/// Builds the copy's simulator, and returns its path.
pub(crate) fn build_simulator(root: &Path) -> Result<PathBuf, String> {
    let mut build = cargo(root, &["build", "--release", "-p", "oxkeeper-sim"]);
    if !build
        .status()
        .map_err(|error| format!("cargo: {error}"))?
        .success()
    {
        return Err("the mutants do not build".to_string());
    }

    Ok(root.join(SCRATCH).join("build/release/oxkeeper-sim"))
}

fn cargo(root: &Path, arguments: &[&str]) -> Command {
    let mut cargo = Command::new("cargo");
    cargo
        .arg("--quiet")
        .args(arguments)
        .current_dir(root.join(SCRATCH).join("tree"));
    cargo
        .env("CARGO_TARGET_DIR", root.join(SCRATCH).join("build"))
        .env("RUSTFLAGS", "-Awarnings");
    cargo
}

/// The first test that fails with this mutant. `tests` are the arguments of `cargo test`.
pub(crate) fn first_failure(
    root: &Path,
    tests: &str,
    mutant: &str,
) -> Result<Option<String>, String> {
    let mut command = cargo(root, &["test"]);
    command
        .args(tests.split(' '))
        .env("OXKEEPER_MUTANT", mutant)
        .env("RUST_BACKTRACE", "0");
    let output = command
        .output()
        .map_err(|error| format!("cargo: {error}"))?;

    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    match failed_test(&stdout, &stderr) {
        None if !output.status.success() => Err(format!("cargo test {tests}: {stderr}")),
        failed => Ok(failed.map(str::to_owned)),
    }
}

/// A test that aborts its process, as loom's do on a deadlock, is missing from the summary.
fn failed_test<'a>(stdout: &'a str, stderr: &'a str) -> Option<&'a str> {
    let summarised = stdout
        .lines()
        .find_map(|line| line.strip_prefix("---- ")?.strip_suffix(" stdout ----"));
    let panicked = stderr
        .lines()
        .find_map(|line| line.strip_prefix("thread '")?.split('\'').next());
    summarised.or(panicked.filter(|_| stderr.contains("error: test failed")))
}

/// Copies the working tree with the mutants applied. Unchanged files keep their times, so that
/// builds are incremental.
pub(crate) fn copy_sources(root: &Path) -> Result<(), String> {
    let tree = &root.join(SCRATCH).join("tree");
    let mut mutated = mutated(root)?;

    let mut git = Command::new("git");
    git.args(["ls-files", "--cached", "--others", "--exclude-standard"]);
    git.args(["Cargo.toml", "Cargo.lock", "crates", "test-crates", "xtask"])
        .current_dir(root);
    let listed = git.output().map_err(|error| format!("git: {error}"))?;

    // A crate or a file that has moved would otherwise be defined twice.
    for copy in [crate::tidy::rust_files(tree), crate::tidy::crate_dirs(tree)].concat() {
        if !root.join(copy.strip_prefix(tree).unwrap_or(&copy)).exists() {
            let removed = if copy.is_dir() {
                fs::remove_dir_all(&copy)
            } else {
                fs::remove_file(&copy)
            };
            removed.map_err(|error| format!("{}: {error}", copy.display()))?;
        }
    }

    for name in String::from_utf8_lossy(&listed.stdout).lines() {
        let to = tree.join(name);
        let bytes = match mutated.remove(name) {
            Some(text) => text.into_bytes(),
            None => match fs::read(root.join(name)) {
                Ok(bytes) => bytes,
                Err(_) => continue,
            },
        };

        if fs::read(&to).is_ok_and(|there| there == bytes) {
            continue;
        }

        let parent = to.parent().expect("a file of the tree has a directory");
        fs::create_dir_all(parent)
            .and_then(|()| fs::write(&to, bytes))
            .map_err(|error| format!("{name}: {error}"))?;
    }

    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_and_aborted_tests_count_but_build_errors_do_not() {
        let rerun = "error: test failed, to rerun pass `--lib`";
        assert_eq!(failed_test("---- a::b stdout ----\n", rerun), Some("a::b"));
        assert_eq!(
            failed_test(
                "",
                &format!("thread 'a::c' (7) panicked at x.rs:1:1:\n{rerun}")
            ),
            Some("a::c")
        );
        assert_eq!(
            failed_test(
                "",
                "thread 'main' (7) panicked at build.rs:1:1:\nerror: failed to run"
            ),
            None
        );
    }
}
