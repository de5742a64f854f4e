//! The URL-encoded parameters of a command. An empty value counts as missing.

use super::{Error, ErrorKind, Result};
use oxkeeper_incident::time::{Since, parse_hex};
use oxkeeper_types::{SessionId, Zxid, path};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::RangeInclusive;

pub(super) struct Parameters(BTreeMap<String, String>);

fn invalid(name: &str, value: &str, expected: impl Display) -> Error {
    let shown: String = value.chars().take(200).collect();
    Error(ErrorKind::Invalid, format!("{name} {shown:?}: {expected}"))
}

impl Parameters {
    pub(crate) fn new(query: &str) -> Parameters {
        Parameters(
            form_urlencoded::parse(query.as_bytes())
                .into_owned()
                .filter(|(_, value)| !value.is_empty())
                .collect(),
        )
    }

    pub(crate) fn text(&mut self, name: &str) -> Option<String> {
        self.0.remove(name)
    }

    /// Call this once all parameters are read, so that a misspelt one is not ignored.
    pub(crate) fn finish(&self) -> Result<()> {
        self.0.keys().next().map_or(Ok(()), |name| {
            Err(invalid("parameter", name, "unknown for this command"))
        })
    }

    /// The first of `choices` is the default.
    pub(crate) fn choice(&mut self, name: &str, choices: &[&'static str]) -> Result<&'static str> {
        let Some(text) = self.text(name) else {
            return Ok(choices[0]);
        };
        let found = choices.iter().find(|choice| **choice == text).copied();
        found.ok_or_else(|| {
            invalid(
                name,
                &text,
                format!("expected one of {}", choices.join(", ")),
            )
        })
    }

    pub(crate) fn flag(&mut self, name: &str) -> Result<bool> {
        Ok(self.choice(name, &["false", "true"])? == "true")
    }

    pub(crate) fn number(
        &mut self,
        name: &str,
        default: usize,
        range: RangeInclusive<usize>,
    ) -> Result<usize> {
        let Some(text) = self.text(name) else {
            return Ok(default);
        };

        let expected = || {
            invalid(
                name,
                &text,
                format!(
                    "expected a number from {} to {}",
                    range.start(),
                    range.end()
                ),
            )
        };
        text.parse()
            .ok()
            .filter(|number| range.contains(number))
            .ok_or_else(expected)
    }

    pub(crate) fn path(&mut self, default: Option<&str>) -> Result<String> {
        let text = self
            .text("path")
            .or(default.map(str::to_owned))
            .unwrap_or_default();
        path::validate(&text, false).map_err(|error| invalid("path", &text, error))?;
        Ok(text)
    }

    pub(crate) fn since(&mut self) -> Result<Option<Since>> {
        let zone = self.text("zone");
        let parse = |text: String| {
            Since::from_text_in(&text, zone.as_deref())
                .map_err(|error| invalid("since", &text, error))
        };
        self.text("since").map(parse).transpose()
    }

    pub(crate) fn zxid(&mut self, name: &str) -> Result<Zxid> {
        let text = self.text(name).unwrap_or_default();
        let zxid = parse_hex(text.trim()).filter(|zxid| *zxid > 0);
        zxid.map(Zxid).ok_or_else(|| {
            invalid(
                "zxid",
                &text,
                "expected one such as 0x100000a2f, as `changes` shows it",
            )
        })
    }

    /// Hexadecimal as in the logs, or decimal as some clients and the AdminServer print it.
    pub(crate) fn session(&mut self) -> Result<SessionId> {
        let missing = || {
            Error(
                ErrorKind::Invalid,
                "the session ID is missing; over HTTP, add ?id=ID to the URL".into(),
            )
        };
        let text = self.text("id").ok_or_else(missing)?;
        let id = parse_hex(text.trim())
            .or_else(|| text.trim().parse().ok())
            .filter(|id| *id != 0);
        id.map(SessionId).ok_or_else(|| {
            invalid(
                "session ID",
                &text,
                "expected one such as 0x100000a1b2c0000",
            )
        })
    }
}
