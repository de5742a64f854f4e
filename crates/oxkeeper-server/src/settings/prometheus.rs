//! The Prometheus endpoints, from the `metricsProvider.*` lines of the configuration file.

use super::tls::{finish, refused};
use crate::http::options::Endpoint;
use oxkeeper_config::{Configuration, MetricsProvider, properties};
use oxkeeper_tls::{ClientAuth, Context, Options, Reload, StoreFile, StoreKind};
use oxkeeper_types::ensemble::HostPort;
use std::collections::BTreeMap;
use std::io;
use std::str::FromStr;

/// Values by the rest of their key.
struct Keys(BTreeMap<String, String>);

impl Keys {
    fn of(config: &Configuration) -> Keys {
        let entries = properties::parse(config.config_text.as_deref().unwrap_or_default())
            .unwrap_or_default();
        let ours = entries
            .iter()
            .filter_map(|entry| Some((entry.key.strip_prefix("metricsProvider.")?, &entry.value)));
        Keys(
            ours.map(|(key, value)| (key.to_owned(), value.trim().to_owned()))
                .collect(),
        )
    }

    fn take<T>(
        &mut self,
        key: &str,
        expected: &str,
        parse: fn(&str) -> Option<T>,
    ) -> io::Result<Option<T>> {
        let invalid = |value| {
            refused(format!(
                "metricsProvider.{key} must be {expected}, got {value:?}"
            ))
        };
        self.0
            .remove(key)
            .map(|value| parse(&value).ok_or_else(|| invalid(value)))
            .transpose()
    }

    fn store(&mut self, name: &str) -> io::Result<Option<StoreFile>> {
        let kind = self.take(
            &format!("ssl.{name}.type"),
            "JKS, PKCS12 or PEM",
            StoreKind::parse,
        )?;
        let password = self
            .0
            .remove(&format!("ssl.{name}.password"))
            .unwrap_or_default()
            .as_str()
            .into();
        let location = self.0.remove(&format!("ssl.{name}.location"));
        Ok(location.map(|location| StoreFile {
            password,
            kind,
            ..StoreFile::new(location)
        }))
    }

    fn tls(mut self) -> io::Result<Options> {
        let mut options = Options::new("metricsProvider.ssl.");
        (options.key_store, options.trust_store) =
            (self.store("keyStore")?, self.store("trustStore")?);
        let mut flag = |key| {
            self.take(key, "true or false", parsed)
                .map(|flag| flag.unwrap_or(true))
        };
        options.client_auth = match (flag("ssl.need.client.auth")?, flag("ssl.want.client.auth")?) {
            (true, _) => ClientAuth::Need,
            (false, true) if options.trust_store.is_some() => ClientAuth::Want,
            _ => ClientAuth::None,
        };
        for (key, list) in [
            ("ssl.enabledProtocols", &mut options.protocols),
            ("ssl.ciphersuites", &mut options.cipher_suites),
        ] {
            if let Some(names) = self.0.remove(key) {
                *list = names
                    .split(',')
                    .map(|name| name.trim().to_owned())
                    .collect();
            }
        }
        match self.0.keys().find(|key| key.starts_with("ssl.")) {
            Some(key) => Err(refused(format!(
                "metricsProvider.{} is not supported; remove it",
                key.escape_debug()
            ))),
            None => Ok(options),
        }
    }
}

fn parsed<T: FromStr>(text: &str) -> Option<T> {
    text.to_ascii_lowercase().parse().ok()
}

pub(super) fn endpoints(config: &Configuration) -> io::Result<Vec<Endpoint>> {
    if config.metrics.provider != MetricsProvider::Prometheus {
        return Ok(Vec::new());
    }
    let plain = |address| Endpoint {
        name: "Prometheus endpoint",
        keys: "metricsProvider.httpHost and metricsProvider.httpPort",
        address,
        path: "/metrics".to_owned(),
        tls: None,
        plaintext: true,
    };
    let mut keys = Keys::of(config);
    let http = config.metrics.prometheus_address.clone();
    keys.0
        .retain(|key, value| key != "httpsPort" || value != "-1");
    let Some(port) = keys.take("httpsPort", "a port or -1", parsed)? else {
        return Ok(Vec::from_iter(http.map(plain)));
    };
    // The default HTTP port would bypass the client certificates.
    let mut http = http.filter(|_| keys.0.contains_key("httpPort"));
    let address = keys
        .0
        .get("httpHost")
        .map_or(Ok(HostPort::any(port)), |host| HostPort::new(host, port));
    let address = address.map_err(|error| refused(format!("metricsProvider.httpHost: {error}")))?;
    let https = Endpoint {
        keys: "metricsProvider.httpHost and metricsProvider.httpsPort",
        tls: Some(finish(
            "metricsProvider.httpsPort",
            Context::for_server(keys.tls()?, Reload::WhenChanged),
        )?),
        plaintext: http.take_if(|http| http.port() == port).is_some(),
        ..plain(address)
    };
    Ok(http.map(plain).into_iter().chain([https]).collect())
}

/// In seconds, if the file sets it.
pub(super) fn quantile_window(config: &Configuration) -> Option<u64> {
    let is_set = Keys::of(config)
        .0
        .contains_key("prometheusMetricsSummaryRotateIntervalSeconds");
    is_set.then_some(config.metrics.summary_rotation_s)
}
