//! Reads `[libdefaults]` of krb5.conf as Java does, and finds the lines that MIT Kerberos would
//! read differently.
//!
//! The default realm decides ACL identities, so it must not depend on a library that skips parts of
//! the file or is not installed.

use crate::{Error, read_file};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const DEFAULT_PATH: &str = "/etc/krb5.conf";

/// Also ends circular includes.
const FILES_MAX: usize = 256;

#[derive(Default, Debug)]
pub(crate) struct Krb5Config {
    /// The first value of each key.
    defaults: BTreeMap<String, String>,
    /// The first line that Java accepts and MIT Kerberos skips or rejects.
    incompatibility: Option<Error>,
    /// The `kdc` lines with several words. Only a program that contacts that realm's KDC is
    /// affected.
    kdc_lists: Vec<String>,
    files: usize,
}

impl Krb5Config {
    /// Reads `path`, or else the files that the library would. Only the default one, or some of a
    /// list, may be missing.
    pub(crate) fn load(path: Option<&str>) -> Result<Krb5Config, Error> {
        let named = path
            .map(Into::into)
            .or_else(|| std::env::var_os("KRB5_CONFIG"));
        let paths: Vec<PathBuf> =
            std::env::split_paths(named.as_deref().unwrap_or(DEFAULT_PATH.as_ref())).collect();
        let is_missing = |path: &PathBuf| matches!(path.try_exists(), Ok(false));
        let needs_one = named.is_some() && paths.iter().all(is_missing);

        let mut config = Krb5Config::default();
        for path in paths.iter().filter(|path| needs_one || !is_missing(path)) {
            if path.is_dir() {
                config.read_directory(path)?;
            } else {
                config.read(path)?;
            }
        }
        Ok(config)
    }

    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.defaults
            .get(key)
            .map(String::as_str)
            .filter(|value| !value.is_empty())
    }

    /// Fails unless the library will see the same settings.
    pub(crate) fn check(&self) -> Result<(), Error> {
        self.incompatibility.clone().map_or(Ok(()), Err)
    }

    /// Adds a likely cause to a failure to get a ticket.
    pub(crate) fn explain(&self, error: Error) -> Error {
        if self.kdc_lists.is_empty() {
            return error;
        }

        let advice = "MIT Kerberos takes one address from each kdc line, and no comment; put each \
                      KDC on its own line";
        Error::new(format!("{error}. {}: {advice}", self.kdc_lists.join(", ")))
            .transient_if(error.is_transient())
    }

    fn read(&mut self, path: &Path) -> Result<(), Error> {
        self.files += 1;
        if self.files > FILES_MAX {
            return Err(Error::new(format!(
                "krb5.conf includes over {FILES_MAX} files; check for a circular include"
            )));
        }

        let bytes = read_file(path, "Kerberos configuration")?;
        if bytes.contains(&0) {
            return Err(Error::new(format!(
                "{} is binary or UTF-16; save it as UTF-8",
                path.display()
            )));
        }

        let text = String::from_utf8_lossy(&bytes);
        let lines = text
            .lines()
            .zip(1..)
            .map(|(raw, number)| (raw, raw.trim_start_matches('\u{feff}').trim(), number));
        let mut lines = lines
            .filter(|(_, line, _)| !line.is_empty() && !line.starts_with(['#', ';']))
            .peekable();

        let mut section = None;
        let mut depth = 0usize;
        while let Some((raw, line, number)) = lines.next() {
            let location = || format!("{} line {number}", path.display());
            let mut problem = None;
            if let Some((directive @ ("include" | "includedir"), target)) =
                line.split_once([' ', '\t'])
            {
                let target = Path::new(target.trim());
                let included = match directive {
                    "include" => self.read(target),
                    _ => self.read_directory(target),
                };
                included.map_err(|error| {
                    // A circular include would repeat its location until the message is cut off.
                    if self.files > FILES_MAX {
                        error
                    } else {
                        error.context(location())
                    }
                })?;
                problem = (!raw.starts_with(directive))
                    .then_some("MIT Kerberos cannot read an indented include; unindent it");
            } else if let Some(header) = line.strip_prefix('[') {
                if section.is_none() && !raw.starts_with('[') {
                    problem = Some(
                        "MIT Kerberos skips this section; remove the indentation or byte order \
                         mark before [",
                    );
                }
                section = header.split(']').next().map(str::trim);
                depth = 0;
            } else if line.starts_with('}') {
                depth = depth.saturating_sub(1);
            } else if let (Some(section), Some((key, value))) = (section, line.split_once('=')) {
                let value = value.trim();
                // The brace may stand on the next line, which is then consumed.
                let opens_block = value == "{"
                    || (value.is_empty()
                        && lines
                            .next_if(|(_, next, _)| next.starts_with('{'))
                            .is_some());
                if opens_block {
                    depth += 1;
                } else if value.starts_with('{') && value[1..].trim_start().starts_with('#') {
                    depth += 1;
                    problem =
                        Some("MIT Kerberos rejects a comment after {; move it to its own line");
                } else if value.is_empty() {
                    problem = Some(
                        "MIT Kerberos rejects a key without a value; remove the line, or write \
                         \"\" after =",
                    );
                } else if key.trim() == "kdc" && value.contains([' ', '\t', ',']) {
                    self.kdc_lists.push(location());
                } else if depth == 0 && section.eq_ignore_ascii_case("libdefaults") {
                    let key = key.trim().trim_end_matches('*');
                    self.defaults
                        .entry(key.into())
                        .or_insert_with(|| unquote(value).into());
                }
            }

            if let Some(problem) = problem {
                self.incompatibility
                    .get_or_insert_with(|| Error::new(problem).context(location()));
            }
        }

        Ok(())
    }

    fn read_directory(&mut self, target: &Path) -> Result<(), Error> {
        let entries = target
            .read_dir()
            .and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
        let mut paths: Vec<PathBuf> = entries
            .map_err(|error| Error::new(format!("cannot list {}: {error}", target.display())))?;
        paths.sort();
        paths
            .iter()
            .filter(|path| is_included(path))
            .try_for_each(|path| self.read(path))
    }
}

/// Leaves out editors' backups and the like.
fn is_included(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_plain = name
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'));
    (is_plain || (name.ends_with(".conf") && !name.starts_with('.'))) && !path.is_dir()
}

fn unquote(value: &str) -> &str {
    ['"', '\'']
        .into_iter()
        .find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote))
        .map_or(value, str::trim)
}
