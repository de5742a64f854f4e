//! Catches misspelt client properties, which Java ignores silently.
//!
//! Only near misses are reported: `JVMFLAGS` also carries the properties of the server and of other
//! libraries.

use crate::failure::{Failure, Outcome};
use crate::terminal;
use oxkeeper_client::tls::properties::SECURE;
use oxkeeper_config::{nearest_among, options};
use std::collections::BTreeMap;

/// The properties that the shell reads.
const KNOWN: &[&str] = &[
    SECURE,
    "java.security.auth.login.config",
    "java.security.krb5.conf",
    "jute.maxbuffer",
    "zookeeper.disableAutoWatchReset",
    "zookeeper.hostProvider.dnsSrvRefreshIntervalSeconds",
    "zookeeper.request.timeout",
    "zookeeper.sasl.client",
    "zookeeper.sasl.client.allowReverseDnsLookup",
    "zookeeper.sasl.client.canonicalize.hostname",
    "zookeeper.sasl.client.username",
    "zookeeper.sasl.clientconfig",
    "zookeeper.server.principal",
    "zookeeper.server.realm",
    "zookeeper.shuffleDnsResponse",
    "zookeeper.ssl.ciphersuites",
    "zookeeper.ssl.crl",
    "zookeeper.ssl.crl.location",
    "zookeeper.ssl.enabledProtocols",
    "zookeeper.ssl.hostnameVerification",
    "zookeeper.ssl.keyStore.location",
    "zookeeper.ssl.keyStore.password",
    "zookeeper.ssl.keyStore.passwordPath",
    "zookeeper.ssl.keyStore.type",
    "zookeeper.ssl.ocsp",
    "zookeeper.ssl.protocol",
    "zookeeper.ssl.trustStore.location",
    "zookeeper.ssl.trustStore.password",
    "zookeeper.ssl.trustStore.passwordPath",
    "zookeeper.ssl.trustStore.type",
];

/// Warns about each misspelt property. Fails if one of them would have enabled TLS.
pub(crate) fn check(properties: &BTreeMap<String, String>, has_tls: bool) -> Outcome {
    for key in properties.keys() {
        let Some(meant) = intended(key) else { continue };
        let text = format!("unknown property {key:?}; did you mean {meant}?");
        if meant == SECURE && !has_tls && !properties.contains_key(SECURE) {
            return Err(Failure::usage(text));
        }
        terminal::report(&format!("warning: {text}"));
    }
    Ok(())
}

fn intended(key: &str) -> Option<&'static str> {
    nearest_among(key, KNOWN.iter().copied())
        .filter(|meant| *meant != key && options::find_property(key).is_none())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_near_misses_count() {
        for (key, meant) in [
            ("zookeeper.client.secur", Some(SECURE)),
            ("zookeper.client.secure", Some(SECURE)),
            ("zookeeper.clientSecure", Some(SECURE)),
            (
                "zookeeper.ssl.truststore.location",
                Some("zookeeper.ssl.trustStore.location"),
            ),
            (
                "zookeeper.sasl.clientConfig",
                Some("zookeeper.sasl.clientconfig"),
            ),
            ("zookeeper.ssl.quorum.keyStore.location", None),
            ("zookeeper.clientCnxnSocket", None),
            ("java.security.krb5.kdc", None),
        ] {
            assert_eq!(intended(key), meant, "{key}");
        }
        assert!(KNOWN.iter().all(|key| intended(key).is_none()));
    }
}
