//! The web console's settings. They are stored in [`Config::properties`], because `Config` cannot gain fields.

use crate::reader::{Reader, wrong};
use crate::{Config, ConfigError};
use std::collections::BTreeMap;

const ENABLED: &str = "admin.console.enabled";
const WRITABLE: &str = "admin.console.writable";
const REQUIRE_LOGIN: &str = "admin.console.requireLogin";
const USERS: &str = "admin.console.users";
const HOSTS: &str = "admin.console.hosts";

/// The `admin.console.*` settings.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Console {
    pub writable: bool,
    /// Loopback clients must log in too.
    pub require_login: bool,
    /// Digest IDs (`user:hash`) that may log in.
    pub users: Vec<String>,
    /// Further names that the `Host` header may have.
    pub hosts: Vec<String>,
}

impl Config {
    /// `None` if the web console or the AdminServer is off.
    pub fn console(&self) -> Option<Console> {
        let value = |key| self.properties.get(&property(key)).map_or("", String::as_str);
        let list = |key| items(value(key)).map(str::to_owned).collect();
        (self.admin.enabled && value(ENABLED) == "true").then(|| Console {
            writable: value(WRITABLE) == "true",
            require_login: value(REQUIRE_LOGIN) == "true",
            users: list(USERS),
            hosts: list(HOSTS),
        })
    }
}

pub(crate) fn read(r: &mut Reader, properties: &mut BTreeMap<String, String>) -> Result<(), ConfigError> {
    for key in [ENABLED, WRITABLE, REQUIRE_LOGIN] {
        if r.security_flag(key)? {
            properties.insert(property(key), "true".into());
        }
    }
    let mut list = |key, is_valid: fn(&str) -> bool, expected: &str| {
        let row = r.row(key);
        let Some(found) = r.sources.find(row) else { return Ok(()) };
        if !items(&found.value).all(is_valid) {
            return Err(wrong(row, &found, format!("{expected}, separated by commas")));
        }
        properties.insert(property(key), found.value);
        Ok(())
    };
    list(USERS, is_digest_id, "digest IDs as in an ACL (user:hash, not user:password)")?;
    list(HOSTS, is_host_name, "host names without scheme or port")
}

fn property(key: &str) -> String {
    format!("zookeeper.{key}")
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}

fn is_digest_id(id: &str) -> bool {
    // MD5 gives the shortest hash: 24 characters of Base64.
    id.split_once(':').is_some_and(|(_, hash)| {
        hash.len() >= 24 && hash.chars().all(|c| c.is_ascii_alphanumeric() || "+/=".contains(c))
    })
}

fn is_host_name(name: &str) -> bool {
    name.chars().all(|c| c.is_ascii_alphanumeric() || ".-_".contains(c))
}
