//! Finds tests that never run. To save build time, manifests turn off test discovery and the passes
//! that have no tests.

use crate::tidy::rust_files;
use std::fs;
use std::path::{Path, PathBuf};

pub(crate) fn check(root: &Path) -> Vec<String> {
    crate::tidy::crate_dirs(root)
        .iter()
        .flat_map(|dir| check_crate(dir))
        .collect()
}

fn check_crate(dir: &Path) -> Vec<String> {
    let manifest = read(&dir.join("Cargo.toml"));
    let disables = |header: &str, key: &str| {
        manifest
            .split("\n\n")
            .any(|table| table.starts_with(header) && table.contains(&format!("\n{key} = false")))
    };
    let mut findings = Vec::new();

    if disables("[package]", "autotests") {
        for file in undeclared_files(&dir.join("tests"), &manifest) {
            findings.push(format!(
                "{}: never runs; declare it as a module in tests/main.rs",
                file.display()
            ));
        }
    }

    for file in rust_files(&dir.join("src")) {
        let text = read(&file);
        let is_binary = file.starts_with(dir.join("src/bin")) || file.ends_with("src/main.rs");
        let header = if is_binary { "[[bin]]" } else { "[lib]" };

        for (key, is_needed) in [
            ("test", has_unit_test(&text)),
            ("doctest", has_doctest(&text)),
        ] {
            if is_needed && disables(header, key) {
                findings.push(format!(
                    "{}: its {key}s never run; remove `{key} = false` from Cargo.toml",
                    file.display()
                ));
            }
        }
    }

    findings
}

/// The files directly in `tests` that are neither a module of `main.rs` nor a target of their own.
fn undeclared_files(tests: &Path, manifest: &str) -> Vec<PathBuf> {
    let main = read(&tests.join("main.rs"));
    let is_declared = |file: &Path| {
        let name = file.file_stem().unwrap_or_default().to_string_lossy();
        name == "main"
            || main.contains(&format!("\nmod {name};"))
            || manifest.contains(&format!("name = \"{name}\""))
    };

    rust_files(tests)
        .into_iter()
        .filter(|file| file.parent() == Some(tests) && !is_declared(file))
        .collect()
}

fn has_unit_test(text: &str) -> bool {
    text.contains("#[test]") || text.contains("#[tokio::test")
}

fn has_doctest(text: &str) -> bool {
    let fences = text.lines().map(str::trim).filter_map(|line| {
        line.strip_prefix("/// ```")
            .or(line.strip_prefix("//! ```"))
    });
    // Every second fence closes a block.
    fences.step_by(2).any(|language| language != "text")
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_test_file_is_a_module() {
        assert_eq!(check(&crate::root()), Vec::<String>::new());
    }

    #[test]
    fn tests_that_a_manifest_turns_off_are_reported() {
        let dir = tempfile::tempdir().unwrap();
        for (name, text) in [
            (
                "Cargo.toml",
                "[package]\nautotests = false\n\n[lib]\ndoctest = false\n\n[[bin]]\ntest = false\n",
            ),
            ("tests/main.rs", "\nmod declared;"),
            ("tests/declared.rs", ""),
            ("tests/forgotten.rs", ""),
            ("src/lib.rs", "//! ```text\n//! ```\n#[test]"),
            ("src/example.rs", "/// ```\n/// ```"),
            ("src/main.rs", "#[test]"),
        ] {
            let file = dir.path().join(name);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, text).unwrap();
        }

        let findings = check_crate(dir.path());
        assert_eq!(findings.len(), 3, "{findings:?}");
        for expected in [
            "forgotten.rs: never runs",
            "example.rs: its doctests",
            "main.rs: its tests",
        ] {
            assert!(findings.concat().contains(expected), "{findings:?}");
        }
    }
}
