//! Spellings of a value that ZooKeeper rejects or reads differently.

use oxkeeper_types::ensemble::HostPort;

use super::obstacle::Obstacle;
use crate::options::admin::{METRICS_DEFAULT, METRICS_NULL, METRICS_PROMETHEUS};
use crate::options::{KeySource, Kind, OptionDef, Outside};
use crate::reader::{BUILT_IN_PROVIDERS, decode};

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

/// Switches that ZooKeeper compares with `true` case-sensitively.
const LOWER_CASE_SWITCHES: [&str; 3] =
    ["leader.nodelay", "follower.nodelay", "readonlymode.enabled"];

/// Every kind is listed, so that a new one needs a decision here.
pub(super) fn check(row: &OptionDef, value: &str) -> Option<Obstacle> {
    match row.kind {
        Kind::Int { min, max, .. } => check_integer(row, value, min, max),
        Kind::Float { min, max, .. } => {
            let is_valid = value
                .parse()
                .is_ok_and(|number: f64| (min..=max).contains(&number));
            (!is_valid).then(|| invalid(row))
        }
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
        Kind::Path { .. } => (value.is_empty() && row.place == KeySource::ZooCfg).then(|| {
            Obstacle::blocker("ZooKeeper takes an empty value for a path; remove the line")
        }),
        Kind::Host { .. } => HostPort::new(value, 0).is_err().then(|| invalid(row)),
        Kind::Text { .. } => check_text(row, value),
        // Checked with their files, where the spaces are still present.
        Kind::Member => None,
        Kind::List { .. } => check_list(row, value),
        Kind::Size { .. } | Kind::Word { .. } | Kind::Secret => None,
    }
}

/// ZooKeeper passes the items of its TLS lists to Java without trimming them.
fn check_list(row: &OptionDef, value: &str) -> Option<Obstacle> {
    if !row.name.ends_with(".enabledProtocols") && !row.name.ends_with(".ciphersuites") {
        return None;
    }

    let is_java_name = |name: &str| {
        (name.starts_with("TLS") || name.starts_with("SSL")) && !name.contains(char::is_whitespace)
    };
    let is_valid = value.trim_end_matches(',').split(',').all(is_java_name);
    (!is_valid).then(|| {
        Obstacle::blocker(
            "ZooKeeper's TLS would fail; list Java's names without spaces, or remove the key",
        )
    })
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
    if is_true && value != "true" && LOWER_CASE_SWITCHES.contains(&row.name) {
        return Some(Obstacle::blocker("ZooKeeper needs true in lower case here"));
    }

    let is_valid = is_true || value.eq_ignore_ascii_case("false");
    (!is_valid && row.place == KeySource::ZooCfg).then(|| invalid(row))
}

fn check_text(row: &OptionDef, value: &str) -> Option<Obstacle> {
    match row.name {
        "metricsProvider.className" => {
            check_class(value, &[METRICS_DEFAULT, METRICS_NULL, METRICS_PROMETHEUS])
        }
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
