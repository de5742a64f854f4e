//! The settings of the next start by their keys, wherever they are set.

use crate::facts::setup::properties_of;
use oxkeeper_config::jvm::JvmOption;
use oxkeeper_config::options::{self, Kind, OptionDef};
use oxkeeper_config::{Configuration, properties};
use std::collections::BTreeMap;

pub(super) struct Successor(BTreeMap<String, String>);

impl Successor {
    pub(super) fn new(config: &Configuration, given: &[JvmOption]) -> Successor {
        let flags = properties_of(given)
            .into_iter()
            .map(|(name, value)| (key_of(&name).to_owned(), value));
        let text = config.config_text.as_deref().unwrap_or_default();
        let lines = properties::parse(text).unwrap_or_default().into_iter();

        let lines = lines.map(|entry| (entry.key, entry.value));
        Successor(flags.chain(lines).collect())
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&String, &String)> {
        self.0.iter()
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    /// The counterpart of a property that the running server has with the value `running`.
    pub(super) fn value(&self, property: &str, running: &str) -> Option<&str> {
        let key = key_of(property);
        // The suffix of a provider's key is arbitrary.
        let is_same_provider = |(other, value): &(&String, &String)| {
            let both = [key, other.as_str()];
            both.iter().all(|key| key.starts_with("authProvider.")) && value.trim() == running
        };

        let same_provider = self.0.iter().find(is_same_provider).map(|(_, value)| value);
        same_provider.or(self.0.get(key)).map(|value| value.trim())
    }
}

pub(super) fn is_setting(property: &str) -> bool {
    property.starts_with("javax.net.ssl.trustStore")
        || options::find_property(property).is_some_and(|row| {
            matches!(row.status, options::Status::Used | options::Status::NotYet)
        })
}

/// Whether a difference in this property matters. The scripts add those for the log by themselves.
pub(super) fn is_compared(property: &str) -> bool {
    is_setting(property)
        && !property.starts_with("zookeeper.log.")
        && key_of(property) != "root.logger"
}

/// The key in zoo.cfg that has the same effect as a property.
pub(super) fn key_of(property: &str) -> &str {
    match options::find_property(property) {
        Some(row) if !row.name.ends_with('*') => row.name,
        _ => property.strip_prefix("zookeeper.").unwrap_or(property),
    }
}

pub(super) fn has_no_effect(property: &str, value: &str) -> bool {
    options::find_property(property).is_some_and(|row| is_default(row, value))
}

pub(super) fn is_default(row: &OptionDef, value: &str) -> bool {
    match row.kind {
        Kind::Word { word, .. } => value != word,
        _ => row.default_text().eq_ignore_ascii_case(value),
    }
}
