//! Spellings of a value that ZooKeeper rejects or reads differently.

use oxkeeper_types::ensemble::HostPort;

use super::V3_10;
use super::obstacle::Obstacle;
use super::tls_names;
use crate::release::Release;
use oxkeeper_config::internal::{
    BUILT_IN_PROVIDERS, METRICS_DEFAULT, METRICS_NULL, METRICS_PROMETHEUS, decode,
};
use oxkeeper_config::options::{KeySource, Kind, OptionDef, Outside};

pub(super) const AUTH_PACKAGE: &str = "org.apache.zookeeper.server.auth.";
pub(super) const NIO_FACTORY: &str = "org.apache.zookeeper.server.NIOServerCnxnFactory";
pub(super) const NETTY_FACTORY: &str = "org.apache.zookeeper.server.NettyServerCnxnFactory";

const WATCH_MANAGERS: [&str; 2] = [
    "org.apache.zookeeper.server.watch.WatchManager",
    "org.apache.zookeeper.server.watch.WatchManagerOptimized",
];

const AUDIT_LOGGER: &str = "org.apache.zookeeper.audit.Slf4jAuditLogger";

/// Properties that ZooKeeper reads with `parseInt` or `parseLong`, and not with `decode`.
const DECIMAL_PROPERTIES: [&str; 5] = [
    "preAllocSize",
    "commitLogCount",
    "cnxTimeout",
    "testingonly.initialZxid",
    "admin.rateLimiterIntervalInMS",
];

pub(super) fn check(row: &OptionDef, value: &str, release: Release) -> Option<Obstacle> {
    check_prometheus(row, value, release).or_else(|| check_by_kind(row, value, release))
}

fn check_prometheus(row: &OptionDef, value: &str, release: Release) -> Option<Obstacle> {
    let number = value.parse::<i64>().ok();

    match row.name.strip_prefix("metricsProvider.")? {
        _ if release >= V3_10 => None,
        "httpPort" if number? < 0 => Some(Obstacle::blocker(
            "ZooKeeper 3.9 does not start without this port; set one",
        )),
        "httpsPort" if number? >= 0 => Some(Obstacle::blocker(
            "ZooKeeper 3.9 serves metrics only over plain HTTP; scrape metricsProvider.httpPort, \
             and remove this key",
        )),
        "maxQueueSize" if number? < 1 => Some(Obstacle::blocker(
            "ZooKeeper needs a positive size; remove the key",
        )),
        "prometheusMetricsSummaryRotateIntervalSeconds" => {
            Some(Obstacle::caution("ZooKeeper 3.9 ignores this key"))
        }
        _ => None,
    }
}

/// ZooKeeper 3.10 accepts a unit directly after the number, and counts milliseconds in 32 bits.
fn check_interval(value: &str) -> Option<Obstacle> {
    let number = value.trim_end_matches(char::is_alphabetic);
    let unit_ms = match value[number.len()..].to_ascii_lowercase().as_str() {
        "ms" => 1,
        "s" => 1_000,
        "m" => 60_000,
        "d" => 86_400_000,
        _ => 3_600_000,
    };

    match number
        .parse::<i32>()
        .map(|number| number.checked_mul(unit_ms))
    {
        Ok(Some(_)) => None,
        Ok(None) => Some(Obstacle::blocker(
            "ZooKeeper 3.10 reads another interval, because it overflows; use at most 24 days",
        )),
        Err(_) => Some(Obstacle::blocker(
            "ZooKeeper does not start with this value; write a whole number, without a space \
             before its unit",
        )),
    }
}

/// Every kind is listed, so that a new one needs a decision here.
fn check_by_kind(row: &OptionDef, value: &str, release: Release) -> Option<Obstacle> {
    match row.kind {
        Kind::Int { min, max, .. } => check_integer(row, value, min, max),
        Kind::Float { min, max, .. } => {
            let is_valid = value
                .parse()
                .is_ok_and(|number: f64| (min..=max).contains(&number));
            (!is_valid).then(|| invalid(row))
        }
        Kind::Hours { .. } if release >= V3_10 => check_interval(value),
        Kind::Hours { .. } => value.parse::<i32>().is_err().then(|| {
            Obstacle::blocker(
                "ZooKeeper does not start with this value; write a whole number of hours, without \
                 a unit",
            )
        }),
        Kind::Bool { .. } => check_switch(row, value),
        // Both servers take an unknown method for no compression.
        Kind::Choice { .. } if row.name == "snapshot.compression.method" => None,
        Kind::Choice { allowed, .. } => {
            let is_valid =
                value.is_empty() || allowed.iter().any(|word| word.eq_ignore_ascii_case(value));
            (!is_valid).then(|| invalid(row))
        }
        Kind::Path { .. } => check_path(row, value),
        Kind::Host { .. } => HostPort::new(value, 0).is_err().then(|| invalid(row)),
        Kind::Text { .. } => check_text(row, value),
        // Checked with their files, where the spaces are still present.
        Kind::Member => None,
        Kind::List { .. } => check_list(row, value),
        Kind::Size { .. } | Kind::Word { .. } | Kind::Secret => None,
    }
}

fn check_path(row: &OptionDef, value: &str) -> Option<Obstacle> {
    let must_not_be_empty =
        row.place == KeySource::ZooCfg || row.name == "java.security.auth.login.config";
    if value.is_empty() && must_not_be_empty {
        return Some(Obstacle::blocker(
            "ZooKeeper takes an empty value for a path; remove the setting",
        ));
    }

    // `VerifyingFileFactory` takes the first two characters of a relative path.
    let is_too_short = value.trim_end_matches('/').chars().count() == 1;
    (is_too_short && matches!(row.name, "dataDir" | "dataLogDir")).then(|| {
        Obstacle::blocker("ZooKeeper fails on a path of one character; write an absolute path")
    })
}

fn check_list(row: &OptionDef, value: &str) -> Option<Obstacle> {
    // Java's `split` drops only the empty items at the end.
    let mut items = value.trim_end_matches(',').split(',');

    let is_known = match row.name {
        "ssl.enabledProtocols" | "ssl.quorum.enabledProtocols" => tls_names::is_version,
        "ssl.ciphersuites" | "ssl.quorum.ciphersuites" => tls_names::is_cipher_suite,
        "enforce.auth.schemes" => {
            return items.any(|item| item.trim().is_empty()).then(|| {
                Obstacle::blocker("ZooKeeper does not start with an empty item; remove its comma")
            });
        }
        _ => return None,
    };

    let unknown = items.find(|item| !is_known(item))?;
    Some(Obstacle::Blocker(format!(
        "ZooKeeper's TLS would fail on {unknown:?}; list Java's names without spaces, or remove \
         the key"
    )))
}

fn invalid(row: &OptionDef) -> Obstacle {
    Obstacle::Blocker(format!(
        "Oxkeeper ignores this invalid value, but ZooKeeper may use it or fail to start; write {}",
        row.allowed()
    ))
}

fn check_integer(row: &OptionDef, value: &str, min: i64, max: i64) -> Option<Obstacle> {
    let fits_java_type = |number: &i64| max > i32::MAX.into() || i32::try_from(*number).is_ok();
    let decimal = value.parse().ok().filter(fits_java_type);
    if row.place == KeySource::ZooCfg {
        return decimal.is_none().then(|| invalid(row));
    }

    let decoded = decode(value).filter(fits_java_type);
    if row.name == "preAllocSize" && decimal.is_none() {
        return Some(Obstacle::caution(
            "ZooKeeper uses its default unless this is a decimal number of kilobytes",
        ));
    }
    if DECIMAL_PROPERTIES.contains(&row.name) && (decimal.is_none() || decimal != decoded) {
        return Some(Obstacle::blocker(
            "ZooKeeper reads only decimal numbers here; write one, without a leading zero",
        ));
    }

    if row.name == "connection_throttle_tokens" && decoded? < 0 {
        return Some(Obstacle::blocker(
            "ZooKeeper would refuse every connection; write 0 to disable throttling",
        ));
    }
    if row.name == "snapSizeLimitInKb" && decoded? == 0 {
        return Some(Obstacle::blocker(
            "ZooKeeper divides by this value and then cannot write; write -1 to disable the limit",
        ));
    }

    // Both servers use the default for what is not a number, and they clamp the same keys.
    let is_replaced = !(min..=max).contains(&decoded?) && row.outside != Outside::Clamp;
    is_replaced.then(|| invalid(row))
}

fn check_switch(row: &OptionDef, value: &str) -> Option<Obstacle> {
    let is_true = value.eq_ignore_ascii_case("true");
    if is_true && value != "true" {
        return match row.name {
            "leader.nodelay" | "follower.nodelay" => {
                Some(Obstacle::blocker("ZooKeeper needs true in lower case here"))
            }
            "readonlymode.enabled" => Some(Obstacle::caution(
                "ZooKeeper enables the command isro only for true in lower case",
            )),
            _ => None,
        };
    }

    let is_valid = is_true || value.eq_ignore_ascii_case("false");
    (!is_valid && row.place == KeySource::ZooCfg).then(|| invalid(row))
}

fn check_text(row: &OptionDef, value: &str) -> Option<Obstacle> {
    match row.name {
        "metricsProvider.className" => {
            check_class(value, &[METRICS_DEFAULT, METRICS_NULL, METRICS_PROMETHEUS])
        }
        "admin.commandURL" if !is_servlet_path(value) => Some(Obstacle::blocker(
            "ZooKeeper needs a slash at the start of this path, and none at its end",
        )),
        "ssl.quorum.protocol" if !tls_names::is_protocol(value) => Some(Obstacle::blocker(
            "ZooKeeper needs a single protocol here, such as TLSv1.3; a list belongs in \
             ssl.quorum.enabledProtocols",
        )),
        "ssl.sslProvider" if !matches!(value, "JDK" | "OPENSSL" | "OPENSSL_REFCNT") => Some(
            Obstacle::blocker("ZooKeeper's TLS would fail; write JDK or OPENSSL in upper case"),
        ),
        "serverCnxnFactory" => check_class(value, &[NIO_FACTORY, NETTY_FACTORY]),
        "watchManagerName" => check_class(value, &WATCH_MANAGERS),
        "audit.impl.class" => check_class(value, &[AUDIT_LOGGER]),
        "authProvider.*" => {
            let classes = BUILT_IN_PROVIDERS
                .iter()
                .map(|name| format!("{AUTH_PACKAGE}{name}"));
            check_class(value, &classes.collect::<Vec<_>>())
        }
        "DigestAuthenticationProvider.digestAlg" => match value.to_ascii_uppercase().as_str() {
            "SHA" | "SHA1" | "SHA-1" | "SHA-256" | "SHA-512" | "SHA3-256" | "MD5" => None,
            "SHA256" | "SHA512" => Some(Obstacle::caution(
                "older Java releases may need a hyphen after SHA",
            )),
            _ => Some(Obstacle::blocker(
                "Java does not know this spelling; write SHA1, SHA-256, SHA-512, SHA3-256 or MD5",
            )),
        },
        _ => None,
    }
}

fn is_servlet_path(path: &str) -> bool {
    path.is_empty() || (path.starts_with('/') && !path.ends_with('/'))
}

fn check_class(value: &str, built_in: &[impl AsRef<str>]) -> Option<Obstacle> {
    let name = value.rsplit('.').next();
    let intended = built_in
        .iter()
        .map(AsRef::as_ref)
        .find(|class| class.rsplit('.').next() == name);

    match intended {
        Some(class) if class == value => None,
        Some(class) => Some(Obstacle::Blocker(format!(
            "ZooKeeper needs the full class name; write {class}"
        ))),
        None if value.contains('.') => Some(Obstacle::caution(
            "ZooKeeper loads this class, so check that it is on the class path",
        )),
        None => Some(Obstacle::blocker(
            "ZooKeeper loads this class; write its full name, or remove the key",
        )),
    }
}
