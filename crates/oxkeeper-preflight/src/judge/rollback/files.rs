//! Decodes the configuration's files as Java does, and compares the result with Oxkeeper's.

use super::V3_10;
use super::obstacle::Obstacle;
use crate::facts::rollback::{Format, TextFile};
use crate::release::Release;
use oxkeeper_config::internal::{is_oxkeeper_only, untrimmed_entries};
use oxkeeper_config::options::{self, KeySource};
use oxkeeper_config::text::{self, Encoding};
use oxkeeper_config::{At, Configuration, properties};
use std::collections::BTreeMap;
use std::path::Path;

pub(super) fn check(config: &Configuration, files: &[TextFile], release: Release) -> Vec<Obstacle> {
    let check = |file: &TextFile| {
        check_file(config, file, release).unwrap_or_else(|error| {
            let path = file.path.display();
            vec![Obstacle::Blocker(format!(
                "{path}: cannot check its encoding: {error}"
            ))]
        })
    };
    files.iter().flat_map(check).collect()
}

fn check_file(
    config: &Configuration,
    TextFile {
        path,
        format,
        bytes,
    }: &TextFile,
    release: Release,
) -> Result<Vec<Obstacle>, String> {
    let bytes = bytes.as_ref()?;
    let (text, encoding) = text::decode(bytes).map_err(|error| error.to_string())?;
    let latin1: String = bytes.iter().copied().map(char::from).collect();
    let has_bom = bytes.starts_with("\u{feff}".as_bytes()) || text.contains('\u{feff}');
    let first_line = latin1.split(['\r', '\n']).next().unwrap_or_default();

    let problem = match format {
        _ if matches!(encoding, Encoding::Utf16Le | Encoding::Utf16Be) => {
            "ZooKeeper cannot read UTF-16; save the file as ASCII"
        }
        // In zoo.cfg, a mark before a comment only makes an unknown key.
        Format::Membership | Format::MyId | Format::JvmOptions if has_bom => {
            "ZooKeeper cannot read a byte order mark; save the file without one"
        }
        Format::MyId if first_line.parse::<i64>().is_err() => {
            "ZooKeeper does not start with spaces around the ID; remove them"
        }
        Format::MyId | Format::JvmOptions => return Ok(Vec::new()),
        Format::ZooCfg | Format::Membership => match compare(config, path, &text, &latin1, release)
        {
            Some(obstacles) => return Ok(obstacles),
            None => "ZooKeeper finds a malformed \\u escape; save the file as ASCII",
        },
    };
    Ok(vec![Obstacle::Blocker(format!(
        "{}: {problem}",
        path.display()
    ))])
}

/// Compares two decodings of a properties file. `None` if one of them does not parse.
fn compare(
    config: &Configuration,
    path: &Path,
    text: &str,
    latin1: &str,
    release: Release,
) -> Option<Vec<Obstacle>> {
    let java_entries = untrimmed_entries(latin1)?;
    let java_values: BTreeMap<_, _> = java_entries
        .iter()
        .map(|entry| (java_trim(&entry.key), entry.value.as_str()))
        .collect();

    let mut obstacles = Vec::new();
    for entry in properties::parse(text).ok()? {
        let Some(row) = options::find(&entry.key).filter(|row| !is_oxkeeper_only(row)) else {
            continue;
        };

        // The server may already use ZooKeeper's spelling of a directory (`resolve_data_dir`).
        let ours = match row.name {
            "dataDir" => config.storage.data_dir.to_string_lossy(),
            "dataLogDir" if !entry.value.is_empty() => {
                config.storage.data_log_dir.to_string_lossy()
            }
            _ => entry.value.as_str().into(),
        };
        let problem = match java_values.get(entry.key.as_str()) {
            None => Some(
                "ZooKeeper misses this key because of a byte order mark or another invisible \
                 character; remove it",
            ),
            Some(value) if java_trim(value) != ours => Some(
                "ZooKeeper reads this file as Latin-1 and gets another value; remove invisible \
                 characters, and write others that are not ASCII as \\uXXXX",
            ),
            Some(value) if row.place == KeySource::Members => check_member_line(value, release),
            Some(_) => None,
        };

        let at = At {
            source: path.display().to_string(),
            line: Some(entry.line),
        };
        obstacles.extend(problem.map(|text| Obstacle::blocker(text).about(&at, &entry.key)));
    }

    Some(obstacles)
}

/// `String.trim`, which knows no Unicode spaces.
fn java_trim(text: &str) -> &str {
    text.trim_matches(|c| c <= ' ')
}

fn check_member_line(value: &str, release: Release) -> Option<&'static str> {
    // ZooKeeper trims only the role.
    let has_spaces = value
        .to_ascii_lowercase()
        .split([':', ';', '|'])
        .filter(|part| !matches!(java_trim(part), "participant" | "observer"))
        .any(|part| part.contains(char::is_whitespace));

    if has_spaces {
        Some("ZooKeeper does not accept spaces in or after this value; remove them")
    } else if value.trim_end_matches(';').split(';').count() > 2 && release < V3_10 {
        Some("ZooKeeper 3.9 does not accept a TLS port here; use secureClientPort")
    } else {
        None
    }
}
