//! Checks that the links, anchors and repository paths in Markdown files exist.

use std::fs;
use std::path::Path;
use std::process::Command;

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

/// Inline code that starts with one of these is a path in the repository.
const TOP_LEVEL: &[&str] = &[
    "bench/",
    "crates/",
    "test-crates/",
    "docs/",
    "fuzz/",
    "packaging/",
    "tests/",
    "xtask/",
];

pub(crate) fn check(root: &Path) -> Vec<String> {
    let arguments = [
        "ls-files",
        "--cached",
        "--others",
        "--exclude-standard",
        "*.md",
    ];
    let pages = match Command::new("git")
        .args(arguments)
        .current_dir(root)
        .output()
    {
        Ok(output) if output.status.success() => {
            String::from_utf8_lossy(&output.stdout).into_owned()
        }
        _ => return vec!["cannot list the Markdown files: `git ls-files` failed".to_owned()],
    };

    let check_file = |page: &str| match fs::read_to_string(root.join(page)) {
        Ok(text) => check_page(root, page, &text),
        Err(error) => vec![format!("{page}: {error}")],
    };
    pages.lines().flat_map(check_file).collect()
}

fn check_page(root: &Path, page: &str, text: &str) -> Vec<String> {
    let file = root.join(page);
    let mut findings = Vec::new();
    for (event, range) in Parser::new_ext(text, Options::ENABLE_TABLES).into_offset_iter() {
        let missing = match event {
            Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. })
                if !resolves(&file, &dest_url) =>
            {
                dest_url
            }
            Event::Code(code)
                if repository_path(&code).is_some_and(|path| !root.join(path).exists()) =>
            {
                code
            }
            _ => continue,
        };

        let line = text[..range.start].matches('\n').count() + 1;
        findings.push(format!("{page}:{line}: {missing} does not exist"));
    }

    findings
}

fn resolves(page: &Path, link: &str) -> bool {
    if link.contains("://") {
        return true;
    }

    let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = if path.is_empty() {
        page.to_path_buf()
    } else {
        page.with_file_name(path)
    };

    if anchor.is_empty() {
        return target.exists();
    }
    fs::read_to_string(target).is_ok_and(|text| anchors(&text).iter().any(|known| known == anchor))
}

/// The path at the start of `code`, unless it is a pattern or has a placeholder.
fn repository_path(code: &str) -> Option<&str> {
    let path = code.split([' ', ':']).next()?;
    let is_pattern = path.contains(['*', '{', '<']) || path.contains("NN") || path.contains("NAME");
    (!is_pattern && TOP_LEVEL.iter().any(|top| path.starts_with(top))).then_some(path)
}

/// The anchors that GitHub gives the headings.
fn anchors(text: &str) -> Vec<String> {
    let mut anchors = Vec::new();
    let mut heading = String::new();
    for event in Parser::new(text) {
        match event {
            Event::Start(Tag::Heading { .. }) => heading.clear(),
            Event::Text(words) | Event::Code(words) => heading.push_str(&words),
            Event::End(TagEnd::Heading(_)) => {
                heading.retain(|c| c.is_alphanumeric() || " -_".contains(c));
                anchors.push(heading.to_lowercase().replace(' ', "-"));
            }
            _ => {}
        }
    }

    anchors
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_missing_targets_are_reported() {
        let text = "[a](../README.md#oxkeeper) [b](https://example.org) `bench/compare --list` \
                    `tests/*/run`\n\
                    [c](../README.md#gone) ![d](gone.svg)\n\
                    `crates/gone`";
        assert_eq!(
            super::check_page(&crate::root(), "docs/page.md", text),
            [
                "docs/page.md:2: ../README.md#gone does not exist",
                "docs/page.md:2: gone.svg does not exist",
                "docs/page.md:3: crates/gone does not exist",
            ]
        );
    }
}
