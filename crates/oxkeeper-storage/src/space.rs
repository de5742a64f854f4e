//! Free space: the thresholds that the server and `cleanup` share, and the purge for a volume that
//! is running out.

use crate::disk::{DirEntry, Disk};
use crate::error::{StorageError, StorageResult};
use crate::log::truncate::remove_durably;
use crate::names::{
    Dirs, SnapshotFile, is_tmp_name, list_logs, list_snapshots, logs_from, looks_like_snapshot,
    tmp_name,
};
use crate::purge::{Surplus, surplus_beyond};
use crate::recovery::marker::is_degraded;
use crate::snapshot::looks_valid;
use oxkeeper_tree::Tree;
use std::io;
use std::path::Path;

pub use crate::disk::Space;

const MARGIN_BYTES_MAX: u64 = 128 << 20;
const RESERVE_BYTES_MAX: u64 = 16 << 20;

/// The least data that margins are sized for.
const DATA_BYTES_MIN: u64 = 256 << 20;

impl Space {
    /// The free space below which a server refuses growth. Other thresholds are multiples of it.
    pub fn margin(&self) -> u64 {
        (self.total / 16).min(MARGIN_BYTES_MAX)
    }

    /// Sizes the thresholds for a server with this much data, which may share a large volume with
    /// other programs.
    pub fn for_data(self, bytes: u64) -> Space {
        Space {
            total: self.total.min(bytes.max(DATA_BYTES_MIN)),
            ..self
        }
    }

    /// The space that a server holds for deletes and session changes.
    pub fn reserve(&self) -> u64 {
        (self.total / 16).min(RESERVE_BYTES_MAX)
    }
}

/// What a volume has run out of.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Lack {
    Blocks,
    Quota,
    Inodes,
}

impl Lack {
    /// Why no file could be created in `dir`.
    pub fn of_failed_create(disk: &dyn Disk, dir: &Path, error: &io::Error) -> Lack {
        match error.kind() {
            io::ErrorKind::QuotaExceeded => Lack::Quota,
            _ if disk.reports_no_inodes(dir) => Lack::Inodes,
            _ => Lack::Blocks,
        }
    }

    /// What follows `the disk of DIR is full`.
    pub fn suffix(self) -> &'static str {
        match self {
            Lack::Blocks => "",
            Lack::Quota => " (its quota is used up)",
            Lack::Inodes => " (it has no free inodes)",
        }
    }
}

/// Tries to create a file of `bytes` in `dir`, because the reported free space shows neither quotas
/// nor inodes.
pub fn probe(disk: &dyn Disk, dir: &Path, bytes: u64) -> Option<Lack> {
    let path = dir.join(tmp_name(".probe"));
    let file = match disk.create(&path) {
        Ok(file) => file,
        Err(error) => {
            return is_out_of_space(&error).then(|| Lack::of_failed_create(disk, dir, &error));
        }
    };

    // If this fails, the next start removes it.
    let _ = disk.remove(&path);
    let error = file
        .reserve(0, bytes.clamp(1, file_size_limit().max(1)))
        .err()
        .filter(is_out_of_space);
    let _ = file.set_length(0);

    error.map(|error| {
        if error.kind() == io::ErrorKind::QuotaExceeded {
            Lack::Quota
        } else {
            Lack::Blocks
        }
    })
}

/// Exceeding it would raise SIGXFSZ.
pub fn file_size_limit() -> u64 {
    rustix::process::getrlimit(rustix::process::Resource::Fsize)
        .current
        .unwrap_or(u64::MAX)
}

/// Whether an operation failed for lack of space or disk quota.
pub fn is_out_of_space(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// The size of an uncompressed snapshot of `tree`, without its ACL lists.
pub fn snapshot_bytes(tree: &Tree) -> u64 {
    tree.image_bytes()
}

/// The temporary files of snapshots that are in progress, or were when a server crashed.
pub fn unfinished_snapshots(disk: &dyn Disk, dirs: &Dirs) -> Vec<DirEntry> {
    let mut entries = disk.list(&dirs.snapshots).unwrap_or_default();
    entries.retain(|entry| {
        is_tmp_name(&entry.name)
            && entry
                .name
                .strip_prefix('.')
                .is_some_and(looks_like_snapshot)
    });
    entries
}

/// Skips the partial snapshots that ZooKeeper leaves on a full disk.
pub fn newest_snapshot(disk: &dyn Disk, dirs: &Dirs) -> Option<SnapshotFile> {
    list_snapshots(disk, &dirs.snapshots)
        .ok()?
        .into_iter()
        .find(|file| looks_valid(disk, file).unwrap_or(false))
}

/// The bytes of finished logs that only a new snapshot would make redundant.
pub fn pinned_log_bytes(disk: &dyn Disk, dirs: &Dirs) -> StorageResult<u64> {
    let logs = list_logs(disk, &dirs.logs)?;
    let needed =
        newest_snapshot(disk, dirs).map_or(&logs[..], |newest| logs_from(&logs, newest.zxid));
    Ok(needed.iter().rev().skip(1).map(|log| log.length).sum())
}

/// The most bytes that [`purge_while`] can free.
pub fn purgeable_bytes(disk: &dyn Disk, dirs: &Dirs) -> StorageResult<u64> {
    let Some(newest) = newest_snapshot(disk, dirs) else {
        return Ok(0);
    };

    let snapshots = list_snapshots(disk, &dirs.snapshots)?;
    let logs = list_logs(disk, &dirs.logs)?;
    let old_logs = logs[..logs.len() - logs_from(&logs, newest.zxid).len()]
        .iter()
        .map(|log| log.length);
    Ok(old_logs
        .chain(
            snapshots
                .iter()
                .filter(|file| file.zxid < newest.zxid)
                .map(|file| file.length),
        )
        .sum())
}

/// Repeatedly removes the oldest snapshot and the logs that only it needs, while `is_short`. It
/// needs no free space, and is safe while a server runs. `on_remove` is called before each removal.
///
/// The newest snapshot is verified first, and stays with its logs. A degraded member keeps
/// everything, because its older files may be the only intact ones.
pub fn purge_while(
    disk: &dyn Disk,
    dirs: &Dirs,
    is_short: &dyn Fn() -> bool,
    on_remove: &mut dyn FnMut(&Path),
) -> StorageResult<()> {
    if !is_short() || is_degraded(disk, dirs) {
        return Ok(());
    }

    let Surplus {
        snapshots, logs, ..
    } = surplus_beyond(disk, dirs, 1)?;
    let mut snapshots = snapshots.iter();
    let mut logs = logs.iter().peekable();
    while snapshots.len() > 0 || logs.peek().is_some() {
        let oldest = list_snapshots(disk, &dirs.snapshots)?.pop();
        let oldest = oldest.ok_or_else(|| {
            StorageError::io("list", &dirs.snapshots, io::ErrorKind::NotFound.into())
        })?;

        let present = list_logs(disk, &dirs.logs)?;
        let needed = logs_from(&present, oldest.zxid);
        while let Some(path) = logs.next_if(|path| needed.iter().all(|log| log.path != **path)) {
            on_remove(path);
            remove_durably(disk, &dirs.logs, path)?;
        }

        let Some(path) = snapshots.next().filter(|_| is_short()) else {
            break;
        };
        on_remove(path);
        remove_durably(disk, &dirs.snapshots, path)?;
    }

    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault_disk::FaultDisk;
    use crate::names::DEGRADED_MARKER;
    use crate::snapshot::{SnapshotOptions, write_frozen};
    use oxkeeper_tree::TreeOptions;
    use oxkeeper_types::Zxid;
    use std::sync::Arc;

    /// Snapshots at 0, 4 and 8, and logs of 100 bytes that begin at 1, 3, 5, 7 and 9.
    fn files() -> (FaultDisk, Dirs) {
        let disk = FaultDisk::new();
        let dirs = Dirs::new(Path::new("/data"), None);
        disk.create_dir_all(&dirs.snapshots).unwrap();

        let mut tree = Tree::new(TreeOptions::default());
        for zxid in [0, 4, 8] {
            tree.set_last_processed(Zxid(zxid));
            write_frozen(
                Arc::new(disk.clone()),
                &dirs,
                &mut tree,
                &SnapshotOptions::default(),
            )
            .unwrap();
        }

        for zxid in [1, 3, 5, 7, 9] {
            disk.create(&dirs.log_path(Zxid(zxid)))
                .unwrap()
                .set_length(100)
                .unwrap();
        }

        (disk, dirs)
    }

    fn names(disk: &FaultDisk, dirs: &Dirs) -> Vec<String> {
        disk.list(&dirs.snapshots)
            .unwrap()
            .into_iter()
            .map(|entry| entry.name)
            .collect()
    }

    #[test]
    fn purge_removes_oldest_first_and_keeps_the_newest_snapshot() {
        let (disk, dirs) = files();
        purge_while(&disk, &dirs, &|| names(&disk, &dirs).len() > 7, &mut |_| {}).unwrap();
        assert_eq!(
            names(&disk, &dirs),
            [
                "log.3",
                "log.5",
                "log.7",
                "log.9",
                "snapshot.4",
                "snapshot.8"
            ]
        );
        purge_while(&disk, &dirs, &|| true, &mut |_| {}).unwrap();
        assert_eq!(names(&disk, &dirs), ["log.7", "log.9", "snapshot.8"]);
        assert_eq!(pinned_log_bytes(&disk, &dirs).unwrap(), 100);
    }

    #[test]
    fn purge_keeps_everything_if_corrupt_or_degraded() {
        let (disk, dirs) = files();
        disk.damage(&dirs.snapshots.join("snapshot.8"), |bytes| bytes[40] ^= 1);
        purge_while(&disk, &dirs, &|| true, &mut |path| {
            panic!("removes {path:?}")
        })
        .unwrap_err();

        let (disk, dirs) = files();
        disk.create(&dirs.snapshots.join(DEGRADED_MARKER)).unwrap();
        purge_while(&disk, &dirs, &|| true, &mut |path| {
            panic!("removes {path:?}")
        })
        .unwrap();
    }
}
