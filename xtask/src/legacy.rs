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

    let lines = logical_lines(text);
    // A variant cannot move to `legacy`, and neither can the match arm that converts it.
    let is_nested_event = |line: &str| {
        line == "Input(Input),"
            || line.contains("Event::Input(input)") && line.contains("input.flatten()")
    };
    let mut findings = Vec::new();
    for (at, Line { number, code }) in lines.iter().enumerate() {
        // An attribute belongs to the item that follows it.
        let item = lines[at..].iter().find(|line| !line.code.starts_with("#["));
        if item.is_some_and(|item| is_export(&item.code) || is_nested_event(&item.code)) {
            continue;
        }

        let names_legacy = code.contains("legacy::") && !file.starts_with("xtask/");
        if allows_deprecated(code) && !EXEMPT.contains(&file) {
            findings.push(format!(
                "{file}:{number}: allows deprecated items; use their replacements"
            ));
        } else if names_legacy || names_old_module(code) {
            findings.push(format!(
                "{file}:{number}: uses a legacy path; use the current one"
            ));
        }
    }

    findings
}

struct Line {
    number: usize,
    code: String,
}

/// The lines without comments. An attribute or import that rustfmt has wrapped is joined again, and
/// has the number of its first line.
fn logical_lines(text: &str) -> Vec<Line> {
    let mut lines: Vec<Line> = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        let code = line.split("//").next().unwrap_or(line).trim();
        match lines.last_mut() {
            Some(last) if is_unfinished(&last.code) => last.code.push_str(code),
            _ => lines.push(Line {
                number,
                code: code.to_owned(),
            }),
        }
    }

    lines
}

/// Whether this is the start of an import, or of an attribute that can silence a lint.
fn is_unfinished(code: &str) -> bool {
    if let Some(attribute) = code.strip_prefix("#[").or(code.strip_prefix("#![")) {
        let name = attribute.split('(').next();
        return matches!(name, Some("allow" | "expect" | "cfg_attr")) && !code.contains(")]");
    }

    let keyword = code.split(' ').find(|word| !word.starts_with("pub"));
    keyword == Some("use") && !code.contains(';')
}

fn is_export(code: &str) -> bool {
    code.ends_with("mod legacy;") || code.starts_with("pub use ") && code.contains("legacy::")
}

fn allows_deprecated(code: &str) -> bool {
    let silences = code.starts_with('#') && (code.contains("allow(") || code.contains("expect("));
    silences && code.contains("deprecated")
}

fn names_old_module(line: &str) -> bool {
    // Log filters in string literals may name old modules.
    let code = line.split('"').next().unwrap_or(line);
    code.split("oxkeeper_server::").skip(1).any(|rest| {
        let paths: Vec<&str> = rest.strip_prefix('{').map_or(vec![rest], |group| {
            group.split(',').map(str::trim).collect()
        });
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
    fn wrapped_re_exports_pass() {
        let text = "#[expect(\n    deprecated,\n)]\npub use crate::{\n    legacy::Old,\n};";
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
            "use oxkeeper_server::{\n    admin,\n    seed,\n};",
            "#[expect(\n    deprecated,\n    reason = \"none\"\n)]\nfn f() {}",
            "#[cfg_attr(\n    test,\n    allow(deprecated)\n)]\nfn f() {}",
        ] {
            assert_eq!(check_file("crates/a/src/b.rs", text).len(), 1, "{text}");
            assert_eq!(check_file("crates/a/tests/legacy.rs", text), [""; 0]);
        }
    }
}
