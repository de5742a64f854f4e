//! Checks that no code uses the adapters in a `legacy` module.
//!
//! Clippy rejects the use of a deprecated item, so this check forbids silencing that lint. The
//! compiler ignores `#[deprecated]` on a re-export, so it also looks for the server's old module
//! paths.

use crate::tidy::{crate_dirs, rust_files};
use std::fs;
use std::path::Path;

/// These use deprecated items of another project.
const EXEMPT: &[&str] = &[
    "crates/oxkeeper-tls/src/key_exchange.rs",
    "crates/oxkeeper-tls/src/provider.rs",
];

/// The top-level modules that the server's `legacy` module re-exports.
const OLD_SERVER_MODULES: &str = "audit_log clock core_loop core_queue disk_thread driven duty \
                                  handover history lock log_text metrics options panics rate_log \
                                  recovery report rotating_file rounds run seed serving \
                                  snapshot_thread";

pub(crate) fn check(root: &Path) -> Vec<String> {
    let mut findings = Vec::new();
    for path in crate_dirs(root).iter().flat_map(|dir| rust_files(dir)) {
        let file = path
            .strip_prefix(root)
            .unwrap_or(&path)
            .display()
            .to_string();
        findings.extend(check_file(
            &file,
            &fs::read_to_string(&path).unwrap_or_default(),
        ));
    }
    findings
}

fn check_file(file: &str, text: &str) -> Vec<String> {
    if ["/src/legacy.rs", "/src/legacy/", "/tests/legacy.rs"]
        .iter()
        .any(|part| file.contains(part))
    {
        return Vec::new();
    }
    let lines: Vec<&str> = text
        .lines()
        .map(|line| line.split("//").next().unwrap_or(line).trim())
        .collect();
    let is_export = |line: &str| {
        line.ends_with("mod legacy;") || line.starts_with("pub use ") && line.contains("legacy::")
    };
    // A variant cannot move to `legacy`, and neither can the match arm that converts it.
    let is_nested_event = |line: &str| {
        line == "Input(Input),"
            || line.contains("Event::Input(input)") && line.contains("input.flatten()")
    };
    let mut findings = Vec::new();
    for (at, line) in lines.iter().enumerate() {
        // The item that an attribute applies to.
        if lines[at..]
            .iter()
            .find(|line| !line.starts_with("#["))
            .is_some_and(|item| is_export(item) || is_nested_event(item))
        {
            continue;
        }
        let silences =
            (line.contains("allow(") || line.contains("expect(")) && line.starts_with('#');
        if silences && line.contains("deprecated") && !EXEMPT.contains(&file) {
            findings.push(format!(
                "{file}:{}: allows deprecated items; use their replacements",
                at + 1
            ));
        } else if line.contains("legacy::") && !file.starts_with("xtask/") || names_old_module(line)
        {
            findings.push(format!(
                "{file}:{}: uses a legacy path; use the current one",
                at + 1
            ));
        }
    }
    findings
}

fn names_old_module(line: &str) -> bool {
    // Log filters in string literals may name old modules.
    let code = line.split('"').next().unwrap_or(line);
    code.split("oxkeeper_server::").skip(1).any(|rest| {
        let paths: Vec<&str> = rest
            .strip_prefix('{')
            .map_or(vec![rest], |group| group.split(", ").collect());
        let mut modules = paths.iter().filter_map(|path| {
            path.split(|c: char| !c.is_alphanumeric() && c != '_')
                .next()
        });
        modules.any(|module| OLD_SERVER_MODULES.split(' ').any(|old| old == module))
    })
}

#[cfg(test)]
mod tests {
    use super::check_file;

    #[test]
    fn re_exports_and_current_paths_pass() {
        let text = "mod legacy;\n\
                    #[allow(deprecated)]\n\
                    #[doc(hidden)]\n\
                    pub use legacy::*;\n\
                    use oxkeeper_server::util::lock;";
        assert_eq!(check_file("crates/a/src/lib.rs", text), [""; 0]);
    }

    #[test]
    fn uses_fail_outside_the_module_and_its_test() {
        for text in [
            "use crate::legacy::Old;",
            "#[allow(deprecated)]\nfn f() {}",
            "#![expect(unused, deprecated)]",
            "use oxkeeper_server::run::start;",
            "use oxkeeper_server::{admin, seed};",
        ] {
            assert_eq!(check_file("crates/a/src/b.rs", text).len(), 1, "{text}");
            assert_eq!(check_file("crates/a/tests/legacy.rs", text), [""; 0]);
        }
    }
}
