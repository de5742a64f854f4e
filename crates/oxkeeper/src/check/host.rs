//! Checks what the server needs from its host: permissions, file descriptors, memory and disk
//! space.

use crate::assessment::report::{Section, Status};
use oxkeeper_config::Configuration;
use oxkeeper_server::settings::{MemoryLimit, ServerSettings};
use oxkeeper_server::shared::options::FileOptions;
use oxkeeper_server::storage::Dirs;
use rustix::fs::{Access, access, statvfs};
use rustix::process::{Resource, getrlimit, getuid};
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;

const MIB: u64 = 1 << 20;

/// The number of clients to leave room for when `maxCnxns` is not set.
const CLIENTS_EXPECTED: u64 = 1000;

/// Below this, too few descriptors remain for storage once clients have taken their share.
const FILE_LIMIT_MIN: u64 = 128;

/// Whether the data files are readable is left to the recovery.
pub(crate) fn check_permissions(
    config: &Configuration,
    dirs: &Dirs,
    settings: Option<&ServerSettings>,
    out: &mut Section,
) {
    let uid = getuid();
    let data = [
        &config.storage.data_dir,
        &config.storage.data_log_dir,
        &dirs.snapshots,
        &dirs.logs,
    ];
    for dir in BTreeSet::from(data.map(|dir| nearest_existing(dir))) {
        // The dot makes this fail for anything but a searchable directory.
        if let Err(error) = access(dir.join("."), Access::READ_OK | Access::WRITE_OK) {
            out.fail(format!(
                "{} must be a directory that uid {} can write to: {error}",
                dir.display(),
                uid.as_raw()
            ));
        }
    }

    let log = config
        .log
        .file
        .iter()
        .map(|file| (&file.path, Status::Warn));
    for (file, status) in log.chain(config.audit.file.iter().map(|file| (file, Status::Fail))) {
        let Err(error) = access(nearest_existing(file), Access::WRITE_OK) else {
            continue;
        };

        let message = format!(
            "uid {} cannot write the log {}: {error}",
            uid.as_raw(),
            file.display()
        );
        if file.is_absolute() {
            out.add(status, message);
        } else {
            out.warn(format!(
                "{message}; zkServer.sh (ZOO_LOG_DIR) or a service unit may put it elsewhere, so \
                 set an absolute log.dir to check it"
            ));
        }
    }

    if let Some(file) =
        settings.and_then(|settings| settings.ensemble.as_ref()?.peers.members_file.as_ref())
        && let Err(error) = file.check_writable()
    {
        out.fail(error);
    }

    if uid.is_root() {
        out.warn(
            "checked as root; if the server runs as another user, repeat the check as that user",
        );
    }
    out.otherwise_ok(format!(
        "uid {} can write to the server's directories",
        uid.as_raw()
    ));
}

/// The path itself, or the ancestor in which the server would create it.
fn nearest_existing(path: &Path) -> &Path {
    let is_missing = |path: &Path| {
        path.symlink_metadata()
            .is_err_and(|error| error.kind() == ErrorKind::NotFound)
    };
    path.ancestors()
        .find(|path| !is_missing(path))
        .unwrap_or(Path::new("."))
}

pub(crate) fn check_file_limit(config: &Configuration, out: &mut Section) {
    // The server raises its soft limit to the hard limit.
    let Some(limit) = getrlimit(Resource::Nofile).maximum else {
        return out.ok("there is no open file limit");
    };

    let clients =
        oxkeeper_server::client::connections_under_limit(limit, config.ensemble.is_some());
    let message = format!("the open file limit of {limit} allows about {clients} clients");
    let expected = config
        .client
        .connections_max
        .map_or(CLIENTS_EXPECTED, u64::from);
    if clients >= expected {
        return out.ok(message);
    }

    out.add(
        Status::fail_if(limit < FILE_LIMIT_MIN),
        format!("{message}; raise it (ulimit -Hn, LimitNOFILE)"),
    );
}

const MEMORY_MIN: u64 = 32 * MIB;

pub(crate) fn check_memory(config: &Configuration, needed: u64, out: &mut Section) {
    let Some(limit) = MemoryLimit::from_configuration(config) else {
        return out.ok("there is no memory limit");
    };

    if let Some(system) = MemoryLimit::of_system().filter(|system| system.bytes < limit.bytes) {
        out.warn(format!(
            "memoryLimitInMb exceeds the {} MiB of {}; lower it",
            system.bytes / MIB,
            system.source
        ));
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

pub(crate) fn check_free_space(files: &FileOptions, margin: Option<u64>, out: &mut Section) {
    let Dirs { snapshots, logs } = &files.dirs;
    for dir in BTreeSet::from([snapshots, logs]) {
        let free = match statvfs(nearest_existing(dir)) {
            // Some FUSE file systems report only zeros.
            Ok(volume) if volume.f_blocks == 0 => {
                out.warn(format!(
                    "the file system of {} reports no size",
                    dir.display()
                ));
                continue;
            }
            Ok(volume) => volume.f_bavail.saturating_mul(volume.f_frsize),
            Err(error) => {
                out.warn(format!(
                    "cannot read the free space of {}: {error}",
                    dir.display()
                ));
                continue;
            }
        };

        let log = if dir == logs {
            files.log.preallocate_bytes
        } else {
            0
        };
        let (status, advice) = match rate_space(free, largest_snapshot(dir), log) {
            (Status::Ok | Status::Warn, _) if margin.is_some_and(|margin| margin >= free) => (
                Status::Warn,
                ", less than diskMarginInMb, so creates and updates will be refused; lower it or \
                 free space",
            ),
            rated => rated,
        };
        out.add(
            status,
            format!("{} MiB free for {}{advice}", free / MIB, dir.display()),
        );
    }
}

fn largest_snapshot(dir: &Path) -> u64 {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let snapshots = entries.filter(|entry| {
        entry
            .file_name()
            .as_encoded_bytes()
            .starts_with(b"snapshot.")
    });
    snapshots
        .filter_map(|entry| Some(entry.metadata().ok()?.len()))
        .max()
        .unwrap_or(0)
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
    #[cfg(target_os = "linux")]
    fn a_file_system_without_a_size_is_not_full() {
        let inputs = oxkeeper_config::Inputs::default();
        let config = Configuration::load(&inputs, &|_| None, &mut |_| Ok(None)).unwrap();
        let mut files = FileOptions::from_configuration(&config, 0);
        files.dirs = Dirs::new(Path::new("/proc"), None);

        let mut report = crate::assessment::report::Report::default();
        check_free_space(&files, None, &mut report.section("disk"));
        assert!(report.is_go());
    }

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
