//! Warnings about input that is valid but probably does not mean what its author intended.
//!
//! The meaning stays ZooKeeper's, so that both servers read one file alike. Messages never show a
//! value that may be secret.

use std::collections::BTreeMap;

use crate::jvm::JvmOption;
use crate::nearest::nearest;
use crate::options::{self, Kind, Status};
use crate::properties;
use crate::report::{At, ConfigError, Warning};
use crate::sources::Sources;

/// Checks a properties file. Syntax errors are left to the parser.
pub(crate) fn file(source: &str, text: &str) -> Vec<Warning> {
    let mut warnings = Vec::new();
    let mut lines = BTreeMap::new();
    for entry in properties::parse_all(text).unwrap_or_default() {
        let at = Some(At {
            source: source.to_owned(),
            line: Some(entry.line),
        });
        let mut warn = |text: &str| {
            warnings.push(Warning {
                at: at.clone(),
                text: format!("{}: {text}", entry.key),
            })
        };

        if let Some(earlier) = lines.insert(entry.key.clone(), entry.line) {
            warn(&format!("repeated key; this line overrides line {earlier}"));
        }

        let Some(row) = options::find(&entry.key).filter(|row| row.status == Status::Used) else {
            continue;
        };
        if row.name == "sessionSecretFile" && entry.value.is_empty() {
            warn("the value is empty, so session passwords are not secret");
        }
        if let Some(hint) = free_text_hint(row.kind, &entry.value) {
            warn(hint);
        }
        if entry.line_last > entry.line
            && entry.value.contains('=')
            && matches!(row.kind, Kind::Path { .. })
        {
            warn("the trailing backslash makes the next line part of the path");
        }
    }

    warnings
}

/// Checks the JVM options.
pub(crate) fn jvm_options(all: &[JvmOption]) -> Vec<Warning> {
    let check = |(index, option): (usize, &JvmOption)| {
        let (name, value) = option.property()?;
        let is_truncated = all
            .get(index + 1)
            .is_some_and(|next| next.source == option.source && !next.text.starts_with('-'));

        let hint = match options::find_property(name) {
            Some(_) if is_truncated => {
                "the value ends at the first space, and the rest is ignored".to_owned()
            }
            // The JAAS loader expands properties in its file's name.
            Some(row) if row.name == "java.security.auth.login.config" && value.contains("${") => {
                return None;
            }
            Some(row) => free_text_hint(row.kind, value)?.to_owned(),
            None => match options::all()
                .find(|row| row.name == name)?
                .properties()
                .first()
            {
                Some(property) => format!("has no effect; the property is named {property}"),
                None => "has no effect; set it in zoo.cfg".to_owned(),
            },
        };

        let at = Some(At {
            source: option.source.clone(),
            line: None,
        });
        Some(Warning {
            at,
            text: format!("-D{name}: {hint}"),
        })
    };

    all.iter().enumerate().filter_map(check).collect()
}

/// Values of the other kinds fail to parse, and get their hint then.
fn free_text_hint(kind: Kind, value: &str) -> Option<&'static str> {
    syntax_hint(value).filter(|_| {
        matches!(
            kind,
            Kind::Path { .. } | Kind::Text { .. } | Kind::List { .. } | Kind::Secret
        )
    })
}

/// Recognises shell and INI syntax, which a properties file does not have.
pub(crate) fn syntax_hint(value: &str) -> Option<&'static str> {
    if value
        .split_whitespace()
        .skip(1)
        .any(|word| word.starts_with(['#', '!', ';']) || word == "//")
    {
        Some("a trailing comment is part of the value, so put comments on their own line")
    } else if value.starts_with(['"', '\'', '“', '‘']) {
        Some("quotes are part of the value, so remove them")
    } else if value.contains("${") {
        Some("variables are not expanded, so write the value itself")
    } else {
        None
    }
}

/// Warnings are dropped when loading fails, so an error about a missing key has to name the
/// misspelling itself.
pub(crate) fn with_spelling_hint(error: ConfigError, sources: &Sources) -> ConfigError {
    let ConfigError::Missing { key, .. } = error else {
        return error;
    };

    match sources
        .entries
        .iter()
        .find(|entry| is_misspelling(&entry.key, key))
    {
        Some(entry) => ConfigError::Conflict {
            at: sources.at(entry),
            text: format!(
                "{key} is not set, and {} is an unknown key; did you mean {key}?",
                entry.key
            ),
        },
        None => error,
    }
}

/// Whether `written` is an unknown key whose closest match is `key`.
pub fn is_misspelling(written: &str, key: &str) -> bool {
    options::find(written).is_none() && nearest(written).as_deref() == Some(key)
}
