//! Builds the options of the HTTP ports, and masks secrets before they can reach a response.

use super::{prometheus, tls};
use crate::http::options::{Endpoint, HttpOptions};
use oxkeeper_config::options::{self, KeySource, OptionDef};
use oxkeeper_config::{Configuration, properties};
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

/// Stands for no timeout, without overflowing a deadline.
const YEAR: Duration = Duration::from_secs(365 * 86_400);

impl HttpOptions {
    /// `jvm_properties` are the `-D` options, which `system_properties` reports. Fails if HTTPS
    /// cannot be set up as configured.
    pub fn from_configuration(
        config: &Configuration,
        jvm_properties: &BTreeMap<String, String>,
    ) -> io::Result<HttpOptions> {
        let mut system_properties: BTreeMap<String, String> = jvm_properties
            .iter()
            .map(|(key, value)| {
                (
                    key.clone(),
                    masked(options::find_property(key), key, value).to_owned(),
                )
            })
            .collect();
        // Rebuilt from the entries, because comments and overridden lines can hold passwords too.
        let mut initial_configuration = String::new();
        for entry in
            properties::parse(config.config_text.as_deref().unwrap_or_default()).unwrap_or_default()
        {
            let row = options::find(&entry.key);
            let value = masked(row, &entry.key, &entry.value);
            initial_configuration.extend([&entry.key, "=", value, "\n"]);
            if row.is_none_or(|row| row.place == KeySource::Generic) {
                system_properties.insert(format!("zookeeper.{}", entry.key), value.to_owned());
            }
        }
        Ok(HttpOptions {
            admin: config.admin.enabled.then(|| admin(config)).transpose()?,
            prometheus: prometheus::endpoints(config)?,
            quantile_window_s: prometheus::quantile_window(config),
            client_address: config.client.client_address.clone(),
            commands: config.admin.clone(),
            shed_enabled: config.shed_enabled,
            move_leader_enabled: config.move_leader_enabled,
            client_trust: tls::of_admin_clients(config)?,
            console: config.console.clone(),
            idle_timeout: config
                .admin
                .idle_timeout_ms
                .map_or(YEAR, Duration::from_millis),
            trust_forwarded_for: config.security.use_x_forwarded_for,
            initial_configuration,
            system_properties,
        })
    }
}

fn admin(config: &Configuration) -> io::Result<Endpoint> {
    if config.console.is_some() && !config.admin.force_https && !config.admin.address.is_loopback()
    {
        tracing::warn!(
            "the web console accepts passwords over plain HTTP; set admin.forceHttps=true or \
             admin.serverAddress=127.0.0.1"
        );
    }
    Ok(Endpoint {
        name: "AdminServer",
        keys: "admin.serverAddress and admin.serverPort",
        address: config.admin.address.clone(),
        path: config.admin.command_url.trim_end_matches('/').to_owned(),
        tls: tls::of_admin(config)?,
        plaintext: !config.admin.force_https,
    })
}

/// An unknown key is masked as well: it may be a misspelt password key, or another program's token.
fn masked<'a>(row: Option<&OptionDef>, key: &str, value: &'a str) -> &'a str {
    if row.is_none_or(OptionDef::is_secret) || key.to_ascii_lowercase().ends_with("password") {
        "***"
    } else {
        value
    }
}
