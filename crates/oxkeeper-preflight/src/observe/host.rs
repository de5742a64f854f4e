//! Reads this user's permissions and limits, and the free space.

use crate::facts::Fact;
use crate::facts::host::{FileLimit, Host, Unwritable, Volume};
use oxkeeper_config::Configuration;
use oxkeeper_server::client::connections_under_limit;
use oxkeeper_server::settings::{MemoryLimit, ServerSettings};
use oxkeeper_server::shared::options::FileOptions;
use rustix::fs::{Access, access, statvfs};
use rustix::process::{Resource, getrlimit, getuid};
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

pub(super) fn observe(
    config: &Configuration,
    files: &FileOptions,
    settings: Option<&ServerSettings>,
) -> Host {
    let storage = &config.storage;
    let (snapshots, logs) = (&files.dirs.snapshots, &files.dirs.logs);
    let dirs = [&storage.data_dir, &storage.data_log_dir, snapshots, logs];
    let dirs = BTreeSet::from(dirs.map(|dir| nearest_existing(dir))).into_iter();

    let members_file = settings.and_then(|it| it.ensemble.as_ref()?.peers.members_file.as_ref());
    let membership_error = members_file.and_then(|file| file.check_writable().err());

    // The server raises its soft limit to the hard limit.
    let file_limit = getrlimit(Resource::Nofile)
        .maximum
        .map(|descriptors| FileLimit {
            descriptors,
            clients: connections_under_limit(descriptors, config.ensemble.is_some()),
        });

    let volumes = BTreeSet::from([snapshots, logs])
        .into_iter()
        .map(|dir| Volume {
            dir: dir.clone(),
            free: free_bytes(dir),
            largest_snapshot: largest_snapshot(dir),
            log: if dir == logs {
                files.log.preallocate_bytes
            } else {
                0
            },
        });

    Host {
        uid: getuid().as_raw(),
        data_uid: nearest_existing(snapshots)
            .ancestors()
            .find_map(|dir| Some(dir.metadata().ok()?.uid())),
        unwritable_dirs: dirs.filter_map(unwritable_dir).collect(),
        unwritable_log: config
            .log
            .file
            .as_ref()
            .and_then(|file| unwritable_file(&file.path)),
        unwritable_audit_log: config.audit.file.as_deref().and_then(unwritable_file),
        membership_error: membership_error.map(|error| error.to_string()),
        file_limit,
        memory: MemoryLimit::from_configuration(config),
        system_memory: MemoryLimit::of_system(),
        volumes: volumes.collect(),
    }
}

fn unwritable_dir(dir: &Path) -> Option<Unwritable> {
    // The dot makes this fail for anything but a searchable directory.
    let error = access(dir.join("."), Access::READ_OK | Access::WRITE_OK).err()?;
    Some(Unwritable {
        path: dir.to_owned(),
        error: error.to_string(),
    })
}

fn unwritable_file(file: &Path) -> Option<Unwritable> {
    let error = access(nearest_existing(file), Access::WRITE_OK).err()?;
    Some(Unwritable {
        path: file.to_owned(),
        error: error.to_string(),
    })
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

fn free_bytes(dir: &Path) -> Fact<u64> {
    match statvfs(nearest_existing(dir)) {
        // Some FUSE file systems report only zeros.
        Ok(volume) if volume.f_blocks == 0 => Fact::Unknown("it reports no size".into()),
        Ok(volume) => Fact::Observed(volume.f_bavail.saturating_mul(volume.f_frsize)),
        Err(error) => Fact::Unknown(error.to_string()),
    }
}

fn largest_snapshot(dir: &Path) -> u64 {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let snapshots = entries.filter(|entry| {
        let name = entry.file_name();
        name.as_encoded_bytes().starts_with(b"snapshot.")
    });
    snapshots
        .filter_map(|entry| Some(entry.metadata().ok()?.len()))
        .max()
        .unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn a_file_system_without_a_size_is_not_full() {
        assert_eq!(free_bytes(Path::new("/proc/missing")).known(), None);
    }
}
