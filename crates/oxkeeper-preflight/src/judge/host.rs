//! Judges what the server needs from its host: permissions, file descriptors, memory and disk space.

use super::{Case, data};
use crate::facts::Fact;
use crate::facts::data::Contents;
use crate::facts::host::{FileLimit, Host, Unwritable, Volume};
use crate::report::{Gap, Report, Section, Status};
use oxkeeper_config::Configuration;

const MIB: u64 = 1 << 20;
const MEMORY_MIN: u64 = 32 * MIB;

/// The number of clients to leave room for when `maxCnxns` is not set.
const CLIENTS_EXPECTED: u64 = 1000;

/// Below this, too few descriptors remain for storage once clients have taken their share.
const FILE_LIMIT_MIN: u64 = 128;

/// Whether the data files are readable is left to the recovery.
pub(super) fn check_permissions(case: &Case, out: &mut Section) {
    let Some(host) = &case.facts.host else {
        return;
    };
    let uid = host.uid;
    let process = case.facts.running.process.known();
    // In another container, the files have other mounts.
    let may_see_other_files = case.predecessor.may_run() && process.is_none();

    let refuse = |may_be_elsewhere: bool, message: String, out: &mut Section| {
        let advice = if case.is_other_user() {
            "The server runs as another user; run the check as the user that it will have"
        } else if may_be_elsewhere {
            "If this is a copy or another container, give the check the same directory as the server"
        } else {
            return out.fail(message);
        };
        out.unknown(Gap::Permissions, format!("{message}. {advice}"));
    };

    // The finding about the data covers a volume that is not mounted.
    for Unwritable { path, error } in host
        .unwritable_dirs
        .iter()
        .filter(|_| !data::is_unmounted(case))
    {
        let path = path.display();
        let message = format!("{path} must be a directory that uid {uid} can write to: {error}");
        refuse(false, message, out);
    }

    let logs = [
        (&host.unwritable_log, false),
        (&host.unwritable_audit_log, true),
    ];
    for (log, is_required) in logs {
        let Some(Unwritable { path, error }) = log else {
            continue;
        };

        let message = format!("uid {uid} cannot write the log {}: {error}", path.display());
        if path.is_relative() {
            out.warn(format!(
                "{message}; zkServer.sh (ZOO_LOG_DIR) or a service unit may put it elsewhere, so \
                 set an absolute log.dir to check it"
            ));
        } else if is_required {
            refuse(may_see_other_files, message, out);
        } else {
            out.warn(message);
        }
    }

    if let Some(error) = &host.membership_error {
        let is_copy = process.is_some_and(|process| !process.has_same_file);
        refuse(may_see_other_files || is_copy, error.clone(), out);
    }

    if uid == 0 {
        out.warn(
            "checked as root; if the server runs as another user, repeat the check as that user",
        );
    }
    out.otherwise_ok(format!("uid {uid} can write to the server's directories"));
}

/// `contents` is the data, if it could be read.
pub(super) fn check_resources(case: &Case, contents: Option<&Contents>, report: &mut Report) {
    let Some(host) = &case.facts.host else {
        return;
    };
    check_file_limit(case.config, host, &mut report.section("limits"));

    let needed = contents.map_or(0, |contents| contents.memory_needed);
    check_memory(case, host, needed, &mut report.section("memory"));

    let margin = case.config.budgets.disk_margin_bytes;
    for volume in host.volumes.iter().filter(|_| !data::is_unmounted(case)) {
        check_free_space(volume, margin, &mut report.section("disk"));
    }
}

fn check_file_limit(config: &Configuration, host: &Host, out: &mut Section) {
    let Some(FileLimit {
        descriptors,
        clients,
    }) = host.file_limit
    else {
        return out.ok("there is no open file limit");
    };

    let message = format!("the open file limit of {descriptors} allows about {clients} clients");
    let expected = config.client.connections_max;
    if clients >= expected.map_or(CLIENTS_EXPECTED, u64::from) {
        return out.ok(message);
    }

    out.add(
        Status::fail_if(descriptors < FILE_LIMIT_MIN),
        format!("{message}; raise it (ulimit -Hn, LimitNOFILE)"),
    );
}

fn check_memory(case: &Case, host: &Host, needed: u64, out: &mut Section) {
    let Some(limit) = host.memory else {
        return out.ok("there is no memory limit");
    };

    if let Some(system) = host
        .system_memory
        .filter(|system| system.bytes < limit.bytes)
    {
        out.warn(format!(
            "memoryLimitInMb exceeds the {} MiB of {}; lower it",
            system.bytes / MIB,
            system.source
        ));
    }
    if case.is_migration && case.config.budgets.memory_bytes.is_none() {
        out.warn(
            "-Xmx does not limit Oxkeeper; set memoryLimitInMb, unless the server has a host or a \
             memory cgroup of its own",
        );
    }

    // Connections and watches count against the budget too, so a full server's tree is a little
    // below it.
    let tree_max = limit.budget() / 32 * 31;
    let (status, advice) = if needed >= tree_max {
        (
            Status::Fail,
            ", so creates will be refused; raise the limit or delete nodes",
        )
    } else if limit.bytes < MEMORY_MIN {
        (
            Status::Warn,
            "; the server needs at least 32 MiB to stay within a limit",
        )
    } else if needed >= limit.warning() {
        (Status::Warn, "; raise the limit before it is used up")
    } else {
        (Status::Ok, "")
    };

    let bytes = limit.bytes / MIB;
    let budget = limit.budget() / MIB;
    let needed = needed / MIB;
    let source = limit.source;
    out.add(
        status,
        format!(
            "the limit is {bytes} MiB, set by {source}; the tree needs {needed} MiB of a budget \
             of {budget} MiB{advice}"
        ),
    );
}

fn check_free_space(volume: &Volume, margin: Option<u64>, out: &mut Section) {
    let dir = volume.dir.display();
    let free = match &volume.free {
        Fact::Observed(free) | Fact::Declared(free) => *free,
        Fact::Unknown(why) => {
            return out.warn(format!("cannot read the free space of {dir}: {why}"));
        }
    };

    let (status, advice) = match rate_space(free, volume.largest_snapshot, volume.log) {
        (Status::Ok | Status::Warn, _) if margin.is_some_and(|margin| margin >= free) => (
            Status::Warn,
            ", less than diskMarginInMb, so creates and updates will be refused; lower it or free \
             space",
        ),
        rated => rated,
    };
    out.add(status, format!("{} MiB free for {dir}{advice}", free / MIB));
}

/// A server may have to write a snapshot as soon as it starts, but can do without preallocating its
/// log.
fn rate_space(free: u64, snapshot: u64, log: u64) -> (Status, &'static str) {
    if free < snapshot.saturating_add(MIB) {
        (
            Status::Fail,
            ", too little for the next snapshot or log; run `oxkeeper cleanup` or grow the volume",
        )
    } else if free / 3 < snapshot.saturating_add(log) {
        (
            Status::Warn,
            ", less than three more snapshots and logs take; check autopurge and preAllocSize",
        )
    } else {
        (Status::Ok, "")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn required_space_depends_on_snapshot_and_log_size() {
        for (free, expected) in [
            (100, Status::Fail),
            (101, Status::Warn),
            (491, Status::Warn),
            (492, Status::Ok),
        ] {
            assert_eq!(
                rate_space(free * MIB, 100 * MIB, 64 * MIB).0,
                expected,
                "{free} MiB"
            );
        }
    }
}
