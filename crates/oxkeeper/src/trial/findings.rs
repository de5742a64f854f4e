//! Judges the configuration and what the trial measured.

use super::report::{Finding, Status};
use crate::check;
use oxkeeper_backup::internal::{Ending, Measurements};
use oxkeeper_config::Configuration;
use oxkeeper_server::settings::MemoryLimit;

const MIB: u64 = 1 << 20;
const MEMORY_STEP_BYTES: u64 = 256 * MIB;

/// The parts of `oxkeeper check` that need neither a member's host nor its data.
pub(super) fn of_settings(config: &Configuration, properties: &[String]) -> Vec<Finding> {
    let mut report = check::report::Report::default();
    if check::settings::check(config, &mut report).is_some() {
        check::sasl::check(config, &mut report.section("sasl"));
    }
    check::jvm::check(
        config,
        properties,
        check::report::Target::Oxkeeper,
        &mut report.section("jvm"),
    );

    // On another host, the certificate is the trial's own and need not name a member.
    // A member's data directory may be closed to this user.
    let my_id = config.storage.data_dir.join("myid");
    let is_member = my_id.try_exists().unwrap_or(true);
    let applies = |finding: &check::report::Finding| {
        is_member
            || !finding
                .message
                .ends_with(check::settings::WRONG_NAME_ADVICE)
    };

    let convert = |finding: check::report::Finding| {
        let status = match finding.status {
            check::report::Status::Ok => Status::Ok,
            check::report::Status::Fail if applies(&finding) => Status::Fail,
            _ => Status::Warn,
        };
        Finding::new(finding.check, status, finding.message)
    };
    report.0.into_iter().map(convert).collect()
}

pub(super) fn of_run(measured: &Measurements) -> Vec<Finding> {
    let of_ending = |check, ending: &Ending, success| match ending {
        Ending::Completed => Finding::new(check, Status::Ok, success),
        Ending::Interrupted(reason) => Finding::new(check, Status::Unknown, reason),
        Ending::Failed(reason) => Finding::new(check, Status::Fail, reason),
    };

    let mut findings = vec![
        of_digests(measured),
        of_ending(
            "replication",
            &measured.following,
            "the trial kept up with the leader",
        ),
        of_ending(
            "storage",
            &measured.storage,
            "the snapshot and log recover to the same tree",
        ),
    ];
    if measured.had_oxkeeper_leader {
        let message = "a leader ran Oxkeeper, so its digests are no comparison with ZooKeeper";
        let status = if measured.has_matched_zookeeper {
            Status::Warn
        } else {
            Status::Unknown
        };
        findings.push(Finding::new("digests", status, message));
    }
    findings
}

fn of_digests(measured: &Measurements) -> Finding {
    let finding = |status, message: &str| Finding::new("digests", status, message);

    if let Some(zxid) = measured.first_mismatch {
        let message = format!(
            "the tree differs from the leader's at {zxid}. Do not migrate; see \"Digest \
             mismatches\" in the trial guide"
        );
        return finding(Status::Fail, &message);
    }

    match (measured.verified_writes, measured.unverified) {
        (0, 0) => finding(
            Status::Unknown,
            "no client created, set or deleted a node; repeat the trial while clients write",
        ),
        (0, _) => finding(
            Status::Unknown,
            "no write had a digest to compare; that needs ZooKeeper 3.6 or later with \
             digest.enabled=true",
        ),
        _ if measured.has_unverified_writes => finding(
            Status::Unknown,
            "the last writes had no digest; set digest.enabled=true on every server",
        ),
        (_, 0) => finding(
            Status::Ok,
            "the tree matched the leader's after every transaction",
        ),
        _ => finding(
            Status::Warn,
            "some transactions had no digest, but every digest matched",
        ),
    }
}

/// The lowest limit at which a tree of twice the size causes no warning. The other half is for
/// growth, and for the watches and connections that an observer cannot see.
pub(super) fn memory_limit_mib(config: &Configuration, measured: &Measurements) -> u64 {
    let mut config = config.clone();
    config.budgets.memory_bytes = Some(MEMORY_STEP_BYTES);
    let mut limit = MemoryLimit::from_configuration(&config).expect("a limit is configured");

    while limit.warning() < 2 * measured.tree_bytes_max {
        limit.bytes += MEMORY_STEP_BYTES;
    }
    limit.bytes / MIB
}

/// Judges only `memoryLimitInMb`, because this host's own limit may not be a server's.
pub(super) fn of_memory(config: &Configuration, measured: &Measurements) -> Option<Finding> {
    config.budgets.memory_bytes?;
    let limit = MemoryLimit::from_configuration(config)?;

    let message = "the tree does not fit within the configured memoryLimitInMb; raise it";
    (measured.tree_bytes_max >= limit.budget())
        .then(|| Finding::new("memory", Status::Fail, message))
}

/// What clients use although Oxkeeper would not offer it with this configuration.
pub(super) fn of_data(config: &Configuration, measured: &Measurements) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut fail = |message: &str| findings.push(Finding::new("features", Status::Fail, message));

    for scheme in &measured.custom_schemes {
        fail(&format!(
            "ACLs use the scheme {scheme}, whose Java plug-in Oxkeeper cannot load; replace them"
        ));
    }
    if measured.has_ttl_nodes && !config.tree.extended_types {
        fail(
            "clients use TTL nodes, but extendedTypesEnabled is not set here; pass the \
             servers' -D properties",
        );
    }
    if measured.write_bytes_max > u64::from(config.client.request_bytes_max) {
        fail(&format!(
            "a client wrote at least {} bytes at once, more than jute.maxbuffer allows here; pass \
             the servers' -D properties",
            measured.write_bytes_max
        ));
    }
    if let Some((path, bytes)) = measured.contents.largest_nodes.first()
        && *bytes > u64::from(config.client.request_bytes_max)
    {
        fail(&format!(
            "{path} has {bytes} bytes, more than jute.maxbuffer allows here; pass the servers' -D \
             properties"
        ));
    }

    findings
}

/// The enabled features that docs/reference/differences.md lists.
pub(super) fn of_features(config: &Configuration) -> impl Iterator<Item = Finding> {
    let has_tls = config.client.secure_client_address.is_some()
        || config
            .ensemble
            .as_ref()
            .is_some_and(|ensemble| ensemble.tls);
    let differences = [
        (
            config.reconfig_enabled,
            "reconfigEnabled: a server that cannot store a new membership exits",
        ),
        (
            config.sessions.local_sessions,
            "localSessionsEnabled: local sessions can write under a leader that has them off",
        ),
        (
            config.client.read_only_mode,
            "readonlymode.enabled: sessions opened in read-only mode end when the quorum returns",
        ),
        (
            config.audit.file.is_some(),
            "audit.enable: the audit log drops entries instead of blocking requests",
        ),
        (
            has_tls,
            "TLS: clients and peers cannot use weak versions, cipher suites or keys",
        ),
        (
            config.security.jaas_file.is_some(),
            "SASL: a principal that matches no auth_to_local rule keeps its full name",
        ),
    ];

    differences
        .into_iter()
        .filter(|(is_enabled, _)| *is_enabled)
        .map(|(_, message)| Finding::new("differences", Status::Warn, message))
}
