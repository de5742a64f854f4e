//! The defaults that ZooKeeper has changed after 3.9.6. Oxkeeper keeps its own, because programs
//! rely on them, so behaviour changes with a migration or rollback unless the key is set.

use super::Case;
use crate::release::Release;
use crate::report::{Report, Section};

struct ChangedDefault {
    key: &'static str,
    /// What ZooKeeper does by default, and Oxkeeper does not.
    behaviour: &'static str,
    in_zookeeper: &'static str,
    in_oxkeeper: &'static str,
    applies: bool,
}

pub(super) fn check(case: &Case, report: &mut Report) {
    let Some(release) = case.release else {
        return;
    };
    let config = case.config;
    let is_rollback = case.is_rollback;
    let is_3_10 = release >= Release::V3_10;
    let has_quorum_tls = config.ensemble.as_ref().is_some_and(|it| it.tls);

    let changed = [
        ChangedDefault {
            key: "multiRead.maxOps",
            behaviour: "refuses a multiRead of more than 1,000 nodes",
            in_zookeeper: "1000",
            in_oxkeeper: "0",
            applies: release.has_fixes_of_3_9_7(),
        },
        ChangedDefault {
            key: "multiRead.maxResponseBytes",
            behaviour: "limits the response to a multiRead to 64 MiB",
            in_zookeeper: "67108864",
            in_oxkeeper: "134217728",
            applies: release.has_fixes_of_3_9_7(),
        },
        ChangedDefault {
            key: "-Dznode.container.maxNeverUsedIntervalMs",
            behaviour: "deletes a container that has had no child for its first five minutes",
            in_zookeeper: "300000",
            in_oxkeeper: "0",
            applies: is_3_10,
        },
        ChangedDefault {
            key: "admin.enableServer",
            behaviour: "keeps the AdminServer's port closed",
            in_zookeeper: "false",
            in_oxkeeper: "true",
            applies: is_3_10,
        },
        ChangedDefault {
            key: "ssl.quorum.allowReverseDnsLookup",
            behaviour: "verifies its peers without DNS lookups",
            in_zookeeper: "false",
            in_oxkeeper: "true",
            applies: is_3_10 && has_quorum_tls,
        },
    ];

    let is_set = |key: &str| {
        case.successor
            .keys()
            .any(|it| it == key.trim_start_matches("-D"))
    };
    for default in changed.iter().filter(|it| it.applies && !is_set(it.key)) {
        let ChangedDefault { key, behaviour, .. } = default;
        let current = if is_rollback {
            default.in_oxkeeper
        } else {
            default.in_zookeeper
        };
        report.section("differences").warn(format!(
            "by default, ZooKeeper {release} {behaviour}, and Oxkeeper does not; set \
             {key}={current} to keep the current behaviour"
        ));
    }

    if is_3_10 && !is_rollback {
        report.section("differences").warn(
            "Oxkeeper lacks ZooKeeper 3.10's op_count_* metrics; in dashboards and alerts, use \
             the Prometheus metric oxkeeper_request_duration_seconds_count",
        );
    }
    if is_3_10 {
        check_revocation(case, is_set, &mut report.section("tls"));
    }
}

/// ZooKeeper 3.10 takes the default of `crl` from a property of the JVM.
fn check_revocation(case: &Case, is_set: impl Fn(&str) -> bool, out: &mut Section) {
    const PROPERTY: &str = "com.sun.net.ssl.checkRevocation";
    let config = case.config;
    let in_running = case
        .flags
        .as_ref()
        .and_then(|it| it.properties.get(PROPERTY));
    let in_successor = config.properties.get(PROPERTY);
    let is_on = in_running.is_some_and(|value| value.eq_ignore_ascii_case("true"))
        || in_successor.is_some_and(|value| value.eq_ignore_ascii_case("true"));
    if !is_on {
        return;
    }

    let client = &config.client;
    let has_client_tls = client.secure_client_address.is_some() || client.port_unification;
    let has_quorum_tls = config.ensemble.as_ref().is_some_and(|it| it.tls);
    for (key, has_tls) in [
        ("ssl.crl", has_client_tls),
        ("ssl.quorum.crl", has_quorum_tls),
    ] {
        if !has_tls || is_set(key) {
            continue;
        }

        if case.is_rollback {
            out.fail(format!(
                "ZooKeeper 3.10 obeys -D{PROPERTY}, and would reject certificates without a \
                 reachable CRL; set {key}=false to keep the current behaviour"
            ));
        } else {
            out.fail(format!(
                "Oxkeeper ignores -D{PROPERTY}, and would accept revoked certificates; set \
                 {key}=true"
            ));
        }
    }
}
