//! The snapshot and the logs that the next recovery will read. The threads that write files keep
//! this list, because a directory listing cannot show that one of them has been deleted.

use oxkeeper_storage::names::{SnapshotFile, list_logs, list_snapshots};
use oxkeeper_storage::{Dirs, Disk, StorageResult};
use oxkeeper_types::Zxid;
use std::path::PathBuf;

/// The most logs that recovery should need, so that a cleanup job can keep files by count.
/// ZooKeeper needs as many while it writes a snapshot, and its own purge keeps at least three.
pub(crate) const NEEDED_LOGS_MAX: usize = 3;

#[derive(Debug, Default)]
pub(crate) struct NeededFiles {
    snapshot: Option<SnapshotFile>,
    /// The first zxid of each log, oldest first.
    logs: Vec<Zxid>,
}

impl NeededFiles {
    /// Lists the directories. Without `snapshot`, recovery starts from the newest one.
    pub(crate) fn find(
        disk: &dyn Disk,
        dirs: &Dirs,
        snapshot: Option<SnapshotFile>,
    ) -> StorageResult<NeededFiles> {
        let snapshot = match snapshot {
            None => list_snapshots(disk, &dirs.snapshots)?.into_iter().next(),
            known => known,
        };
        let logs = list_logs(disk, &dirs.logs)?;

        let mut files = NeededFiles {
            snapshot,
            logs: logs.iter().map(|log| log.first).collect(),
        };
        files.forget_covered_logs();
        Ok(files)
    }

    pub(crate) fn on_new_log(&mut self, first: Zxid) {
        self.logs.push(first);
        self.forget_covered_logs();
    }

    pub(crate) fn on_snapshot(&mut self, file: SnapshotFile) {
        self.snapshot = Some(file);
        self.forget_covered_logs();
    }

    pub(crate) fn snapshot_zxid(&self) -> Zxid {
        self.snapshot.as_ref().map_or(Zxid::NONE, |file| file.zxid)
    }

    /// Whether one more log would exceed [`NEEDED_LOGS_MAX`].
    pub(crate) fn is_at_log_limit(&self) -> bool {
        self.logs.len() >= NEEDED_LOGS_MAX
    }

    /// The snapshot, and then the logs from oldest to newest. There are no logs if the snapshot has
    /// every transaction up to `synced`.
    pub(crate) fn paths(&self, dirs: &Dirs, synced: Zxid) -> Vec<PathBuf> {
        let mut paths = Vec::from_iter(self.snapshot.as_ref().map(|file| file.path.clone()));
        if synced > self.snapshot_zxid() {
            paths.extend(self.logs.iter().map(|first| dirs.log_path(*first)));
        }
        paths
    }

    /// Recovery starts with the last log that may hold the transaction after the snapshot.
    fn forget_covered_logs(&mut self) {
        let next = Zxid(self.snapshot_zxid().0.saturating_add(1));
        let begun = self.logs.partition_point(|first| *first <= next);
        self.logs.drain(..begun.saturating_sub(1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_storage::Compression;
    use std::path::Path;

    #[test]
    fn a_log_is_needed_until_a_snapshot_has_all_of_it() {
        let dirs = Dirs::new(Path::new("/data"), None);
        let snapshot = |zxid| SnapshotFile {
            zxid: Zxid(zxid),
            compression: Compression::None,
            path: dirs.snapshot_path(Zxid(zxid), Compression::None),
            length: 0,
        };
        let names = |files: &NeededFiles, synced| {
            let paths = files.paths(&dirs, Zxid(synced));
            let names = paths.iter().flat_map(|path| path.file_name()?.to_str());
            Vec::from_iter(names).join(" ")
        };

        let mut files = NeededFiles::default();
        files.on_new_log(Zxid(1));
        files.on_new_log(Zxid(5));
        files.on_snapshot(snapshot(3));
        assert_eq!(names(&files, 6), "snapshot.3 log.1 log.5");

        files.on_snapshot(snapshot(6));
        assert_eq!(names(&files, 6), "snapshot.6");
        assert_eq!(names(&files, 7), "snapshot.6 log.5");

        files.on_new_log(Zxid(7));
        assert_eq!(names(&files, 7), "snapshot.6 log.7");
    }
}
