//! Judges what the trial measured.

use oxkeeper_backup::internal::{Ending, Measurements};
use oxkeeper_config::Configuration;
use oxkeeper_preflight::{Report, Section, Status};
use oxkeeper_server::settings::MemoryLimit;

const MIB: u64 = 1 << 20;
const MEMORY_STEP_BYTES: u64 = 256 * MIB;

pub(super) fn of_run(config: &Configuration, measured: &Measurements) -> Report {
    let mut report = Report::default();
    check_digests(measured, &mut report.section("digests"));
    check_ending(
        &measured.following,
        "the trial kept up with the leader",
        &mut report.section("replication"),
    );
    check_ending(
        &measured.storage,
        "the snapshot and log recover to the same tree",
        &mut report.section("storage"),
    );
    check_memory(config, measured, &mut report.section("memory"));
    report
}

fn check_ending(ending: &Ending, success: &str, out: &mut Section) {
    match ending {
        Ending::Completed => out.ok(success),
        Ending::Interrupted(reason) => out.add(Status::Unknown, reason),
        Ending::Failed(reason) => out.fail(reason),
    }
}

fn check_digests(measured: &Measurements, out: &mut Section) {
    match measured.first_mismatch {
        Some(zxid) => out.fail(format!(
            "the tree differs from the leader's at {zxid}. Do not migrate; see \"Digest \
             mismatches\" in the trial guide"
        )),
        None => {
            let (status, message) = rate_coverage(measured);
            out.add(status, message);
        }
    }

    if measured.had_oxkeeper_leader {
        let status = if measured.has_matched_zookeeper {
            Status::Warn
        } else {
            Status::Unknown
        };
        out.add(
            status,
            "a leader ran Oxkeeper, so its digests are no comparison with ZooKeeper",
        );
    }
}

fn rate_coverage(measured: &Measurements) -> (Status, &'static str) {
    match (measured.verified_writes, measured.unverified) {
        (0, 0) => (
            Status::Unknown,
            "no client created, set or deleted a node; repeat the trial while clients write",
        ),
        (0, _) => (
            Status::Unknown,
            "no write had a digest to compare; that needs ZooKeeper 3.6 or later with \
             digest.enabled=true",
        ),
        _ if measured.has_unverified_writes => (
            Status::Unknown,
            "the last writes had no digest; set digest.enabled=true on every server",
        ),
        (_, 0) => (
            Status::Ok,
            "the tree matched the leader's after every transaction",
        ),
        _ => (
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
fn check_memory(config: &Configuration, measured: &Measurements, out: &mut Section) {
    if config.budgets.memory_bytes.is_some()
        && let Some(limit) = MemoryLimit::from_configuration(config)
        && measured.tree_bytes_max >= limit.budget()
    {
        out.fail("the tree does not fit within the configured memoryLimitInMb; raise it");
    }
}
