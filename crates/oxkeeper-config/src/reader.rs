//! Looks up a key in the sources and parses its value.
//!
//! Values are parsed as in Java (`Integer.decode`, `Boolean.parseBoolean`). An invalid one is an
//! error for keys of zoo.cfg. For properties it gives a warning and the default, which ZooKeeper
//! uses silently.

use std::collections::BTreeSet;
use std::path::PathBuf;

use oxkeeper_types::ensemble::HostPort;

use crate::lint::syntax_hint;
use crate::options::{self, KeySource, Kind, OptionDef, Outside};
use crate::report::{ConfigError, Warning};
use crate::sources::{Found, Sources};

pub(crate) struct Reader {
    pub sources: Sources,
    pub warnings: Vec<Warning>,
    /// The names looked up so far, so that a test can compare them with the table.
    pub keys_read: BTreeSet<&'static str>,
}

type Result<T> = std::result::Result<T, ConfigError>;

impl Reader {
    pub(crate) fn new(sources: Sources) -> Reader {
        Reader {
            sources,
            warnings: Vec::new(),
            keys_read: BTreeSet::new(),
        }
    }

    pub(crate) fn row(&mut self, name: &str) -> &'static OptionDef {
        let row = options::all().find(|row| row.name == name);
        let row = row.unwrap_or_else(|| panic!("{name} is read but is missing from the table"));
        self.keys_read.insert(row.name);
        row
    }

    pub(crate) fn warn(&mut self, found: &Found, text: String) {
        self.warnings.push(Warning {
            at: Some(found.at.clone()),
            text,
        });
    }

    pub(crate) fn warn_all(&mut self, text: String) {
        self.warnings.push(Warning { at: None, text });
    }

    /// A number that has a default.
    pub(crate) fn int(&mut self, name: &str) -> Result<i64> {
        let row = self.row(name);
        let Kind::Int {
            default: Some(default),
            ..
        } = row.kind
        else {
            panic!("{name} is not a number with a default")
        };

        Ok(self.int_opt(name)?.unwrap_or(default))
    }

    /// A number, `None` if it is not set.
    pub(crate) fn int_opt(&mut self, name: &str) -> Result<Option<i64>> {
        let row = self.row(name);
        let Kind::Int {
            min, max, default, ..
        } = row.kind
        else {
            panic!("{name} is not a number")
        };
        let Some(found) = self.sources.find(row) else {
            return Ok(None);
        };

        let number = number(row, &found);
        if let Some(number) = number
            && let Ok(decimal) = found.value.parse::<i64>()
            && decimal != number
        {
            self.warn(
                &found,
                format!(
                    "{}={} has a leading zero and is read as octal: {number}",
                    found.key, found.value
                ),
            );
        }

        match number {
            Some(number) if (min..=max).contains(&number) => Ok(Some(number)),
            Some(number) if row.outside == Outside::Clamp => {
                let nearest = number.clamp(min, max);
                let text = format!(
                    "{}={number} is not {}; {nearest} is used",
                    found.key,
                    row.allowed()
                );
                self.warn(&found, text);
                Ok(Some(nearest))
            }
            _ => self.report_invalid(row, &found).map(|()| default),
        }
    }

    /// A size that counts in `unit_bytes` unless it has a unit of its own. Returns bytes, or the
    /// default if it is not set.
    pub(crate) fn scaled_size(&mut self, name: &str, unit_bytes: u64) -> Result<Option<u64>> {
        let row = self.row(name);
        let Kind::Int {
            min, max, default, ..
        } = row.kind
        else {
            panic!("{name} is not a number")
        };

        let bytes = |count: i64| count.unsigned_abs().saturating_mul(unit_bytes);
        let Some(found) = self.sources.find(row) else {
            return Ok(default.map(bytes));
        };
        if number(row, &found).is_some() {
            return Ok(self.int_opt(name)?.map(bytes));
        }

        match size_with_unit(&found.value).filter(|size| (bytes(min)..=bytes(max)).contains(size)) {
            Some(size) => Ok(Some(size)),
            None => {
                let allowed = format!("{}, or a size such as 512m or 2Gi", row.allowed());
                self.report_expected(row, &found, allowed)
                    .map(|()| default.map(bytes))
            }
        }
    }

    pub(crate) fn float(&mut self, name: &str) -> Result<f64> {
        let row = self.row(name);
        let Kind::Float { min, max, default } = row.kind else {
            panic!("{name} is not a fraction")
        };
        let Some(found) = self.sources.find(row) else {
            return Ok(default);
        };

        match found.value.parse::<f64>() {
            Ok(number) if (min..=max).contains(&number) => Ok(number),
            _ => self.report_invalid(row, &found).map(|()| default),
        }
    }

    /// A duration in milliseconds, written in hours unless it has a unit (3.10's
    /// `autopurge.purgeInterval`).
    pub(crate) fn hours_ms(&mut self, name: &str) -> Result<i64> {
        let row = self.row(name);
        let Kind::Hours { default_ms } = row.kind else {
            panic!("{name} is not in hours")
        };
        let Some(found) = self.sources.find(row) else {
            return Ok(default_ms);
        };

        match hours_ms(&found.value) {
            Some(ms) => Ok(ms),
            None => self.report_invalid(row, &found).map(|()| default_ms),
        }
    }

    /// A size in bytes, which may have a unit.
    pub(crate) fn size(&mut self, name: &str) -> Result<u64> {
        let row = self.row(name);
        let Kind::Size { default_bytes } = row.kind else {
            panic!("{name} is not a size")
        };
        let Some(found) = self.sources.find(row) else {
            return Ok(default_bytes);
        };

        match size(&found.value) {
            Some(bytes) => Ok(bytes),
            None => self.report_invalid(row, &found).map(|()| default_bytes),
        }
    }

    /// A boolean. Keys of zoo.cfg require true or false; elsewhere only "true" is true, as in
    /// ZooKeeper.
    pub(crate) fn flag(&mut self, name: &str) -> Result<bool> {
        let row = self.row(name);
        let found = self.sources.find(row);
        self.flag_of(row, found)
    }

    /// A switch for a security check. ZooKeeper reads `yes` or `true # note` as false; that is an
    /// error here.
    pub(crate) fn security_flag(&mut self, name: &str) -> Result<bool> {
        let row = self.row(name);
        let found = self.sources.find(row);
        if let Some(found) = &found {
            let value = found.value.to_ascii_lowercase();
            let first_word = value
                .split(|c: char| !c.is_alphanumeric())
                .find(|word| !word.is_empty());
            let means_off = matches!(first_word, None | Some("false" | "no" | "off" | "0"));
            if value != "true" && !means_off {
                return Err(invalid_value(row, found, row.allowed()));
            }
        }

        self.flag_of(row, found)
    }

    pub(crate) fn flag_of(
        &mut self,
        row: &'static OptionDef,
        found: Option<Found>,
    ) -> Result<bool> {
        let default = match row.kind {
            Kind::Bool { default } => default,
            Kind::Word { sets, .. } => !sets,
            _ => panic!("{} is not a switch", row.name),
        };
        let Some(found) = found else {
            return Ok(default);
        };

        if let Kind::Word { word, sets } = row.kind {
            if found.value == word {
                return Ok(sets);
            }

            let intends_default = match found.value.as_str() {
                "yes" | "true" => default,
                "no" | "false" => !default,
                _ => false,
            };
            if !intends_default {
                let text = format!(
                    "{}={} has no effect: expected {}",
                    found.key,
                    found.value,
                    row.allowed()
                );
                self.warn(&found, text);
            }
            return Ok(default);
        }

        match found.value.to_ascii_lowercase().as_str() {
            "true" => Ok(true),
            "false" => Ok(false),
            _ if row.place == KeySource::ZooCfg => {
                self.report_invalid(row, &found).map(|()| default)
            }
            _ => {
                let text = format!(
                    "{}={} is read as false: expected true or false",
                    found.key, found.value
                );
                self.warn(&found, with_hint(text, &found));
                Ok(false)
            }
        }
    }

    /// One of the allowed words, as the table spells it.
    pub(crate) fn choice(&mut self, name: &str) -> Result<&'static str> {
        let row = self.row(name);
        let Kind::Choice { allowed, default } = row.kind else {
            panic!("{name} is not a choice")
        };
        let Some(found) = self.sources.find(row) else {
            return Ok(default);
        };

        match allowed
            .iter()
            .find(|word| word.eq_ignore_ascii_case(&found.value))
        {
            Some(word) => Ok(word),
            None => self.report_invalid(row, &found).map(|()| default),
        }
    }

    /// Any text that has a default.
    pub(crate) fn text(&mut self, name: &str) -> String {
        let row = self.row(name);
        let (Kind::Text {
            default: Some(default),
        }
        | Kind::Host { default }) = row.kind
        else {
            panic!("{name} is not a text with a default")
        };

        self.sources
            .find(row)
            .map_or_else(|| default.to_string(), |found| found.value)
    }

    /// Any text, `None` if it is not set.
    pub(crate) fn text_opt(&mut self, name: &str) -> Option<String> {
        let row = self.row(name);
        self.sources.find(row).map(|found| found.value)
    }

    /// A number or choice that is invalid gives way to the default, so it does not count as set.
    pub(crate) fn is_set(&mut self, name: &str) -> bool {
        let row = self.row(name);
        self.sources.find(row).is_some_and(|found| match row.kind {
            Kind::Int { min, max, .. } => number(row, &found).is_some_and(|number| {
                (min..=max).contains(&number) || row.outside == Outside::Clamp
            }),
            Kind::Choice { allowed, .. } => allowed
                .iter()
                .any(|word| word.eq_ignore_ascii_case(&found.value)),
            _ => true,
        })
    }

    /// A host to listen on, formatted as a [`HostPort`] with `port`.
    pub(crate) fn listen(&mut self, host: &str, port: u16) -> Result<HostPort> {
        let row = self.row(host);
        let Kind::Host { default } = row.kind else {
            panic!("{host} is not a host")
        };
        let Some(found) = self.sources.find(row) else {
            return Ok(HostPort::new(default, port).unwrap_or_else(|_| HostPort::any(port)));
        };

        match HostPort::new(&found.value, port) {
            Ok(listen) => Ok(listen),
            Err(_) => self
                .report_invalid(row, &found)
                .map(|()| HostPort::any(port)),
        }
    }

    /// A path, `None` if it is not set or empty.
    pub(crate) fn path(&mut self, name: &str) -> Option<PathBuf> {
        self.text_opt(name)
            .filter(|path| !path.is_empty())
            .map(PathBuf::from)
    }

    /// Comma-separated words, trimmed, without empty ones.
    pub(crate) fn list(&mut self, name: &str) -> Vec<String> {
        let row = self.row(name);
        let Kind::List { default } = row.kind else {
            panic!("{name} is not a list")
        };

        let text = self
            .sources
            .find(row)
            .map_or_else(|| default.to_string(), |found| found.value);
        text.split(',')
            .map(str::trim)
            .filter(|word| !word.is_empty())
            .map(str::to_string)
            .collect()
    }

    /// An error or a warning about a value that its row does not allow.
    fn report_invalid(&mut self, row: &'static OptionDef, found: &Found) -> Result<()> {
        self.report_expected(row, found, row.allowed())
    }

    fn report_expected(
        &mut self,
        row: &'static OptionDef,
        found: &Found,
        allowed: String,
    ) -> Result<()> {
        if row.outside == Outside::Refuse || row.place == KeySource::ZooCfg {
            return Err(invalid_value(row, found, allowed));
        }

        let shown = shown(row, found);
        let text = format!(
            "{}={shown}: expected {allowed}; the default is used: {}",
            found.key,
            match row.default_text() {
                none if none.is_empty() => "nothing".to_string(),
                default => default,
            }
        );
        self.warn(found, with_hint(text, found));
        Ok(())
    }

    /// Warns once per unknown key, and once for all keys that name a Java class.
    pub(crate) fn warn_of_keys(&mut self) {
        let mut classes = Vec::new();
        let mut warnings = Vec::new();
        for entry in &self.sources.entries {
            match options::find(&entry.key) {
                Some(row) if needs_java(row, &entry.value) => classes.push(entry.key.clone()),
                Some(_) => {}
                None => warnings.push(unknown(&self.sources.found(entry), &entry.key)),
            }
        }

        for name in self.sources.properties.keys() {
            let Some(found) = self.sources.property(name) else {
                continue;
            };
            match options::find_property(name) {
                Some(row) if needs_java(row, &found.value) => classes.push(found.key),
                Some(_) => {}
                None if name.starts_with("zookeeper.") => {
                    warnings.push(unknown_property(name, &found))
                }
                None => {}
            }
        }

        self.warnings.extend(warnings);
        if !classes.is_empty() {
            classes.sort();
            self.warn_all(format!(
                "ignored, because Java classes cannot be loaded: {}",
                classes.join(", ")
            ));
        }
    }
}

fn number(row: &OptionDef, found: &Found) -> Option<i64> {
    match row.place {
        KeySource::ZooCfg | KeySource::Members => found.value.parse().ok(),
        KeySource::Generic | KeySource::Property => decode(&found.value),
    }
}

fn needs_java(row: &OptionDef, value: &str) -> bool {
    row.name == "authProvider.*"
        && !BUILT_IN_PROVIDERS.contains(&value.rsplit('.').next().unwrap_or_default())
}

/// ZooKeeper's provider classes that have a built-in implementation.
pub const BUILT_IN_PROVIDERS: &[&str] = &[
    "DigestAuthenticationProvider",
    "IPAuthenticationProvider",
    "EnsembleAuthenticationProvider",
    "SASLAuthenticationProvider",
    "X509AuthenticationProvider",
];

pub(crate) fn invalid_value(row: &OptionDef, found: &Found, allowed: String) -> ConfigError {
    let allowed = with_hint(allowed, found);
    ConfigError::Value {
        at: found.at.clone(),
        key: found.key.clone(),
        value: shown(row, found),
        allowed,
    }
}

fn with_hint(text: String, found: &Found) -> String {
    match syntax_hint(&found.value) {
        Some(hint) => format!("{text}; {hint}"),
        None => text,
    }
}

fn shown(row: &OptionDef, found: &Found) -> String {
    if row.is_secret() {
        "***".to_string()
    } else {
        found.value.clone()
    }
}

fn unknown(found: &Found, bare: &str) -> Warning {
    let hint = crate::nearest::nearest(bare)
        .map(|name| format!("; did you mean {name}?"))
        .unwrap_or_default();
    Warning {
        at: Some(found.at.clone()),
        text: format!("unknown key {}{hint}", found.key),
    }
}

/// ZooKeeper also ignores a zoo.cfg key that is given as a property.
fn unknown_property(name: &str, found: &Found) -> Warning {
    let bare = name.trim_start_matches("zookeeper.");
    let text = match options::find(bare) {
        Some(row) if row.place == KeySource::Property => {
            format!(
                "{} has no effect: the name of the property is {}",
                found.key, row.name
            )
        }
        Some(_) => format!(
            "{} has no effect: {bare} is read from the configuration file only",
            found.key
        ),
        None => return unknown(found, bare),
    };

    Warning {
        at: Some(found.at.clone()),
        text,
    }
}

/// `java.lang.Integer.decode`: decimal, `0x` or `#` hexadecimal, a leading 0 octal.
pub fn decode(text: &str) -> Option<i64> {
    let (negative, digits) = match text.strip_prefix('-') {
        Some(digits) => (true, digits),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    };
    let hexadecimal = digits
        .strip_prefix("0x")
        .or_else(|| digits.strip_prefix("0X"))
        .or_else(|| digits.strip_prefix('#'));
    let (digits, radix) = match (hexadecimal, digits.strip_prefix('0')) {
        (Some(digits), _) => (digits, 16),
        (None, Some(octal)) if !octal.is_empty() => (octal, 8),
        _ => (digits, 10),
    };
    if digits.starts_with(['-', '+']) {
        return None;
    }

    let number = i128::from_str_radix(digits, radix).ok()?;
    i64::try_from(if negative { -number } else { number }).ok()
}

/// `12`, `12h`, `30m`, `1d`, `500ms`.
fn hours_ms(text: &str) -> Option<i64> {
    let at = text
        .find(|c: char| c.is_ascii_alphabetic())
        .unwrap_or(text.len());
    let (number, unit) = text.split_at(at);
    let unit_ms: i64 = match unit {
        "ms" => 1,
        "s" => 1000,
        "m" => 60_000,
        "" | "h" => 3_600_000,
        "d" => 86_400_000,
        _ => return None,
    };

    number.trim().parse::<i64>().ok()?.checked_mul(unit_ms)
}

/// `1024`, `10KB`, `256MB`, `1 gb`; more than 0.
fn size(text: &str) -> Option<u64> {
    let at = text
        .find(|c: char| !c.is_ascii_digit())
        .unwrap_or(text.len());
    let (number, unit) = text.split_at(at);
    let unit_bytes: u64 = match unit.trim().to_ascii_lowercase().as_str() {
        "" => 1,
        "kb" => 1 << 10,
        "mb" => 1 << 20,
        "gb" => 1 << 30,
        _ => return None,
    };

    number
        .parse::<u64>()
        .ok()?
        .checked_mul(unit_bytes)
        .filter(|bytes| *bytes > 0)
}

/// `2g`, `2Gi`, `1.5 GB`, `512MiB`. Every unit is a power of 1024, as for Java and Docker.
fn size_with_unit(text: &str) -> Option<u64> {
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.')?);
    let unit_bytes: u64 = match unit.trim().to_ascii_lowercase().as_str() {
        "b" => 1,
        "k" | "kb" | "ki" | "kib" => 1 << 10,
        "m" | "mb" | "mi" | "mib" => 1 << 20,
        "g" | "gb" | "gi" | "gib" => 1 << 30,
        "t" | "tb" | "ti" | "tib" => 1 << 40,
        _ => return None,
    };

    // Rounded up, because 0 turns a limit off.
    Some((number.parse::<f64>().ok()? * unit_bytes as f64).ceil() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_decoded_as_java_does() {
        for (text, number) in [
            ("10", Some(10)),
            ("-10", Some(-10)),
            ("+7", Some(7)),
            ("0x1F", Some(31)),
            ("-0X1f", Some(-31)),
            ("#ff", Some(255)),
            ("010", Some(8)),
            ("0", Some(0)),
            ("09", None),
            ("", None),
            ("-", None),
            ("0x", None),
            ("--1", None),
            ("1 ", None),
            ("9223372036854775807", Some(i64::MAX)),
            ("9223372036854775808", None),
            ("-9223372036854775808", Some(i64::MIN)),
        ] {
            assert_eq!(decode(text), number, "{text}");
        }
    }

    #[test]
    fn hours_may_carry_a_unit() {
        for (text, ms) in [
            ("1", Some(3_600_000)),
            ("2h", Some(7_200_000)),
            ("30m", Some(1_800_000)),
            ("1d", Some(86_400_000)),
            ("5 s", Some(5000)),
            ("500ms", Some(500)),
            ("0", Some(0)),
            ("-1", Some(-3_600_000)),
            ("1w", None),
            ("h", None),
            ("", None),
        ] {
            assert_eq!(hours_ms(text), ms, "{text}");
        }
    }

    #[test]
    fn sizes_may_carry_a_unit() {
        for (text, bytes) in [
            ("1024", Some(1024)),
            ("10KB", Some(10 << 10)),
            ("256MB", Some(256 << 20)),
            ("1 gb", Some(1 << 30)),
            ("0", None),
            ("0MB", None),
            ("MB", None),
            ("1TB", None),
            ("-1", None),
            ("99999999999999999999", None),
            ("18446744073709551615KB", None),
        ] {
            assert_eq!(size(text), bytes, "{text}");
        }
    }
}
