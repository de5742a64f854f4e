//! The features that older releases of ZooKeeper lack. They take effect with a migration, and are
//! lost with a rollback.

use super::Case;
use super::successor::Successor;
use crate::facts::Predecessor;
use crate::release::Release;
use crate::report::{Report, Section, Status};
use oxkeeper_backup::internal::{PATHLESS_QUOTA, Usage};
use oxkeeper_config::{Configuration, EnsembleConfig, MetricsProvider};
use oxkeeper_types::OpCode;

#[derive(Clone, Copy, PartialEq)]
enum Effect {
    /// Clients or peers need it, once they use it.
    Offers,
    /// It excludes some clients or peers.
    Restricts,
    /// Clients work with and without it.
    Tunes,
}

/// Each setting with the first release that reads it, as seen from `release`, and whether it is
/// enabled.
fn settings(
    config: &Configuration,
    given: &Successor,
    release: Release,
) -> impl Iterator<Item = (Release, &'static str, Effect, bool)> {
    use Effect::{Offers, Restricts, Tunes};
    let admin = &config.admin;
    let client = &config.client;
    let security = &config.security;
    let ensemble = |has: fn(&EnsembleConfig) -> bool| config.ensemble.as_ref().is_some_and(has);

    let lists_client_ports = ensemble(|ensemble| {
        let mut members = ensemble.members.members().values();
        members.any(|member| member.client.is_some() && !member.client_from_static)
    });
    let has_several_addresses = ensemble(|ensemble| {
        let mut members = ensemble.members.members().values();
        members.any(|member| member.addresses.len() > 1)
    });
    let has_password_file = [&security.client_tls, &security.quorum_tls]
        .iter()
        .flat_map(|tls| [&tls.key_store, &tls.trust_store])
        .any(|store| store.password_path.is_some());
    let has_https = admin.enabled && (admin.force_https || admin.port_unification);
    let has_numbered_super_user = given.keys().any(|key| key.starts_with("superUser."));
    let algorithm = security.digest_algorithm.to_uppercase().replace('-', "");
    let quorum_sasl_since = release.first_with(Release(3, 4, 10), Release(3, 5, 4));
    let https_since = release.first_with(Release(3, 6, 3), Release(3, 7, 1));

    #[rustfmt::skip]
    let all = [
        (quorum_sasl_since, "quorum.auth.enableSasl", Restricts, ensemble(|it| it.sasl.enabled)),
        (Release(3, 5, 0), "client ports in server lines", Offers, lists_client_ports),
        (Release(3, 5, 0), "dynamicConfigFile", Offers, ensemble(|it| it.dynamic_config_file.is_some())),
        (Release(3, 5, 1), "secureClientPort", Offers, client.secure_client_address.is_some()),
        (Release(3, 5, 5), "sslQuorum", Restricts, ensemble(|it| it.tls)),
        (Release(3, 5, 7), "client.portUnification", Offers, client.port_unification),
        (Release(3, 5, 9), "sessionRequireClientSASLAuth", Restricts, security.session_requires_sasl),
        (Release(3, 6, 0), "several addresses per server", Offers, has_several_addresses),
        (Release(3, 6, 0), "audit.enable", Tunes, config.audit.file.is_some()),
        (Release(3, 6, 0), "maxCnxns", Tunes, client.connections_max.is_some()),
        (Release(3, 6, 0), "metricsProvider.className", Tunes, config.metrics.provider == MetricsProvider::Prometheus),
        (Release(3, 6, 0), "observerMasterPort", Tunes, ensemble(|it| it.observer_master_port.is_some())),
        (Release(3, 6, 0), "admin.portUnification", Offers, admin.enabled && admin.port_unification),
        (https_since, "admin.forceHttps", Restricts, admin.enabled && admin.force_https),
        (Release(3, 7, 0), "superUser.N", Offers, has_numbered_super_user),
        (Release(3, 7, 0), "DigestAuthenticationProvider.digestAlg", Restricts, !matches!(&*algorithm, "SHA" | "SHA1")),
        (Release(3, 7, 0), "DigestAuthenticationProvider.enabled", Restricts, !security.digest_enabled),
        (Release(3, 7, 0), "enforce.auth.enabled", Restricts, security.enforced_schemes.is_some()),
        (Release(3, 7, 0), "enforceQuota", Tunes, config.tree.enforce_quota),
        (Release(3, 8, 0), "oraclePath", Tunes, config.oracle_path.is_some()),
        (Release(3, 8, 0), "the passwordPath of a store", Offers, has_password_file),
        (Release(3, 9, 0), "admin.needClientAuth", Restricts, has_https && admin.need_client_auth),
    ];

    all.into_iter()
}

/// The settings that the release in use does not read.
pub(super) fn unknown_settings(case: &Case) -> Vec<&'static str> {
    let release = case.assumed_release();
    settings(case.config, &case.successor, release)
        .filter(|(since, ..)| release < *since)
        .map(|(_, name, ..)| name)
        .collect()
}

pub(super) fn check(case: &Case, out: &mut Section) {
    let is_rollback = case.is_rollback;

    let is_before_add_watch = case.release.is_some_and(|it| it < Release(3, 6, 0));
    if is_rollback && is_before_add_watch {
        out.not_examined(
            "reads and watches",
            "the log shows no reads or watches; clients that use addWatch, as CuratorCache does, \
             need 3.6.0 or later",
        );
    }

    let is_applied = case.predecessor == Predecessor::Oxkeeper && !case.is_migration;
    let assumed = case.assumed_release();
    let enabled =
        settings(case.config, &case.successor, assumed).filter(|(.., is_enabled)| *is_enabled);
    for (since, name, effect, _) in enabled {
        if is_rollback && effect != Effect::Tunes {
            require_release(case, since, name, "remove the setting", out);
            continue;
        }
        let Some(release) = case.release.filter(|release| *release < since) else {
            continue;
        };

        if is_rollback {
            out.warn(format!("ZooKeeper {release} ignores {name}"));
        } else {
            out.add(
                Status::fail_if(effect == Effect::Restricts && !is_applied),
                format!(
                    "ZooKeeper {release} ignores {name}, but Oxkeeper would apply it; remove the \
                     setting, and add it after the migration if you want it"
                ),
            );
        }
    }
}

/// For a rollback. ZooKeeper does not start on a log with a transaction that it does not know.
pub(super) fn check_data(case: &Case, usage: &Usage, report: &mut Report) {
    let out = &mut report.section("release");
    let operations = [
        (Release(3, 5, 0), OpCode::Create2),
        (Release(3, 5, 0), OpCode::Reconfig),
        (Release(3, 5, 1), OpCode::CreateContainer),
        (Release(3, 5, 1), OpCode::DeleteContainer),
        (Release(3, 5, 3), OpCode::CreateTtl),
    ];
    for (since, operation) in operations {
        if usage.operations.contains(&operation) {
            let what = format!("the {} requests in the log", operation.name());
            let remedy = "stop the clients that send them and wait for two more snapshots";
            require_release(case, since, &what, remedy, out);
        }
    }

    if usage.has_ipv6_acls && !case.config.tree.skip_acl {
        require_release(
            case,
            Release(3, 9, 4),
            "IPv6 addresses in ACLs",
            "replace them",
            out,
        );
    }
    if usage.has_containers {
        require_release(
            case,
            Release(3, 5, 1),
            "container nodes",
            "delete them",
            out,
        );
    }
    if usage.has_ttl_nodes {
        require_release(case, Release(3, 5, 4), "TTL nodes", "delete them", out);
    }
    check_quotas(case, usage, &mut report.section("data"));
}

fn check_quotas(case: &Case, usage: &Usage, out: &mut Section) {
    let release = case.assumed_release();
    if release.has_fixes_of_3_9_7() {
        return;
    }

    let remedy = "wait for two more snapshots, or return to 3.9.7 or later";
    if usage.has_pathless_quota {
        out.fail(format!(
            "ZooKeeper {release} cannot start with the node {PATHLESS_QUOTA}; delete it and \
             {remedy}"
        ));
    } else if let Some(path) = &usage.harmful_quota_write {
        out.fail(format!(
            "ZooKeeper {release} may fail to replay a logged write to {path}; {remedy}"
        ));
    }
}

/// For a rollback: reports something that ZooKeeper supports only from `since` on.
pub(super) fn require_release(
    case: &Case,
    since: Release,
    what: &str,
    remedy: &str,
    out: &mut Section,
) {
    match case.release {
        Some(release) if release < since => out.fail(format!(
            "ZooKeeper {release} does not support {what}; {remedy}, or return to {since} or later"
        )),
        Some(_) => {}
        None => out.warn(format!(
            "do not return to a release before {since}, which does not support {what}"
        )),
    }
}
