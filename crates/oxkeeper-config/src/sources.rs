//! The sources of values and their precedence: zoo.cfg, then system properties in the order of
//! [`crate::jvm`].
//!
//! This module only merges. It does no I/O: the caller passes in texts, and a closure that reads a
//! file.

use std::collections::BTreeMap;

use crate::file::ReadFile;
use crate::jvm::{self, JvmOption, Variable};
use crate::options::{KeySource, OptionDef};
use crate::properties::{self, Entry};
use crate::report::{At, ConfigError};

/// What the server was started with.
#[derive(Clone, Debug, Default)]
pub struct Inputs {
    pub main: MainSource,
    /// `-Dkey=value` of the command line, without the `-D`: key and value, in order.
    pub properties: Vec<(String, String)>,
    /// Environment variable SERVER_JVMFLAGS; `-D` words in it are system properties.
    pub server_jvmflags: String,
    /// Environment variable JVMFLAGS; it comes after SERVER_JVMFLAGS on Java's command line, so it
    /// wins.
    pub jvmflags: String,
}

/// zoo.cfg, or its substitute.
#[derive(Clone, Debug, Default)]
pub enum MainSource {
    /// No file: client port 2181, data in `./oxkeeper-data`.
    #[default]
    Defaults,
    /// A configuration file.
    File {
        /// Its path, as messages show it; `dynamicConfigFile` of the next start is found beside it.
        path: String,
        text: String,
    },
    /// `port dataDir [tickTime] [maxClientCnxns]`, ZooKeeper's short form for a standalone server.
    Arguments(Vec<String>),
}

/// A value and its location.
#[derive(Clone, Debug)]
pub struct Found {
    pub at: At,
    /// As written there: `tickTime`, `-Dzookeeper.snapCount`.
    pub key: String,
    pub value: String,
}

/// All values, ready for lookup.
#[derive(Debug, Default)]
pub struct Sources {
    /// What messages call the main source.
    pub main_name: String,
    pub entries: Vec<Entry>,
    /// System properties: value and where it was set.
    pub properties: BTreeMap<String, (String, At)>,
    pub jvm_options: Vec<JvmOption>,
}

impl Sources {
    pub fn new(
        inputs: &Inputs,
        variable: &Variable,
        read_file: &mut ReadFile,
    ) -> Result<Sources, ConfigError> {
        let (main_name, entries) = match &inputs.main {
            MainSource::Defaults => (
                "built-in defaults".to_string(),
                vec![
                    entry("clientPort", "2181"),
                    entry("dataDir", "./oxkeeper-data"),
                ],
            ),
            MainSource::File { path, text } => {
                let entries = properties::parse(text).map_err(|e| ConfigError::Escape {
                    at: At {
                        source: path.clone(),
                        line: Some(e.line),
                    },
                })?;
                (path.clone(), entries)
            }
            MainSource::Arguments(arguments) => {
                ("command line".to_string(), argument_entries(arguments)?)
            }
        };

        let variable = |name: &str| match name {
            "SERVER_JVMFLAGS" => Some(inputs.server_jvmflags.clone()),
            "JVMFLAGS" => Some(inputs.jvmflags.clone()),
            _ => variable(name),
        };
        let jvm_options = jvm::options(jvm::SERVER, &inputs.properties, &variable, read_file)?;

        let mut properties = BTreeMap::new();
        for option in &jvm_options {
            if let Some((key, value)) = option.property() {
                properties.insert(
                    key.into(),
                    (
                        value.into(),
                        At {
                            source: option.source.clone(),
                            line: None,
                        },
                    ),
                );
            }
        }

        Ok(Sources {
            main_name,
            entries,
            properties,
            jvm_options,
        })
    }

    pub fn entry(&self, key: &str) -> Option<Found> {
        self.entries
            .iter()
            .find(|e| e.key == key)
            .map(|e| self.found(e))
    }

    pub(crate) fn found(&self, entry: &Entry) -> Found {
        Found {
            at: self.at(entry),
            key: entry.key.clone(),
            value: entry.value.clone(),
        }
    }

    pub fn at(&self, entry: &Entry) -> At {
        At {
            source: self.main_name.clone(),
            line: Some(entry.line).filter(|line| *line > 0),
        }
    }

    pub(crate) fn property(&self, name: &str) -> Option<Found> {
        let (value, at) = self.properties.get(name)?;
        Some(Found {
            at: at.clone(),
            key: format!("-D{name}"),
            value: value.trim().to_string(),
        })
    }

    /// The effective value of a row: the file's, or else the first property that is set.
    pub fn find(&self, row: &OptionDef) -> Option<Found> {
        self.entry(row.name)
            .or_else(|| row.properties().iter().find_map(|name| self.property(name)))
    }

    /// All members of a family, by the suffix that matches `*`. zoo.cfg takes precedence over
    /// properties.
    pub fn family(&self, row: &OptionDef) -> BTreeMap<String, Found> {
        let prefix = row.name.trim_end_matches('*');
        let mut family = BTreeMap::new();
        if row.place == KeySource::Generic {
            let prefix = format!("zookeeper.{prefix}");
            for name in self.properties.keys() {
                if let (Some(end), Some(found)) = (name.strip_prefix(&prefix), self.property(name))
                {
                    family.insert(end.to_string(), found);
                }
            }
        }

        for entry in self.entries.iter().filter(|e| row.covers(&e.key)) {
            family.insert(entry.key[prefix.len()..].to_string(), self.found(entry));
        }
        family
    }
}

pub(crate) fn entry(key: &str, value: &str) -> Entry {
    Entry {
        key: key.to_string(),
        value: value.to_string(),
        line: 0,
        line_last: 0,
    }
}

/// ZooKeeper's `ServerConfig.parse(String[])`.
fn argument_entries(arguments: &[String]) -> Result<Vec<Entry>, ConfigError> {
    if !(2..=4).contains(&arguments.len()) {
        let text = format!(
            "{} arguments; expected a configuration file, or: port dataDir [tickTime] \
             [maxClientCnxns]",
            arguments.len()
        );
        return Err(ConfigError::Arguments { text });
    }

    let keys = ["clientPort", "dataDir", "tickTime", "maxClientCnxns"];
    Ok(keys
        .into_iter()
        .zip(arguments)
        .map(|(key, value)| entry(key, value.trim()))
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_flags_win_and_other_words_are_left_alone() {
        let inputs = Inputs {
            server_jvmflags: "-Xmx1g -Dzookeeper.a=1 -Db=2 -D -Dc".to_string(),
            jvmflags: " -Db=3\t-Dd=x=y ".to_string(),
            properties: vec![("d".to_string(), "4".to_string())],
            ..Inputs::default()
        };
        let sources = Sources::new(&inputs, &|_| None, &mut |_| Ok(None)).unwrap();
        let all: Vec<_> = sources
            .properties
            .iter()
            .map(|(k, (v, at))| format!("{k}={v} {at}"))
            .collect();
        assert_eq!(
            all,
            [
                "b=3 JVMFLAGS",
                "c= SERVER_JVMFLAGS",
                "d=4 command line",
                "zookeeper.a=1 SERVER_JVMFLAGS"
            ]
        );
    }
}
