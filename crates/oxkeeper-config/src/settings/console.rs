//! The web console's settings.

use crate::reader::{Reader, invalid_value};
use crate::report::ConfigError;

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

impl Console {
    /// Validates the keys even if the console is off.
    pub(crate) fn read(r: &mut Reader) -> Result<Option<Console>, ConfigError> {
        let enabled = r.security_flag("admin.console.enabled")?;
        let console = Console {
            writable: r.security_flag("admin.console.writable")?,
            require_login: r.security_flag("admin.console.requireLogin")?,
            users: list(
                r,
                "admin.console.users",
                is_digest_id,
                "digest IDs as in an ACL (user:hash, not user:password)",
            )?,
            hosts: list(
                r,
                "admin.console.hosts",
                is_host_name,
                "host names without scheme or port",
            )?,
        };

        Ok(enabled.then_some(console))
    }
}

fn list(
    r: &mut Reader,
    key: &str,
    is_valid: fn(&str) -> bool,
    expected: &str,
) -> Result<Vec<String>, ConfigError> {
    let row = r.row(key);
    let Some(found) = r.sources.find(row) else {
        return Ok(Vec::new());
    };

    let items = found
        .value
        .split(',')
        .map(str::trim)
        .filter(|item| !item.is_empty());
    if !items.clone().all(is_valid) {
        return Err(invalid_value(
            row,
            &found,
            format!("{expected}, separated by commas"),
        ));
    }

    Ok(items.map(str::to_owned).collect())
}

fn is_digest_id(id: &str) -> bool {
    // MD5 gives the shortest hash: 24 characters of Base64.
    id.split_once(':').is_some_and(|(_, hash)| {
        hash.len() >= 24
            && hash
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "+/=".contains(c))
    })
}

fn is_host_name(name: &str) -> bool {
    name.chars()
        .all(|c| c.is_ascii_alphanumeric() || ".-_".contains(c))
}
