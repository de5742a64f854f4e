//! Converts between a simulated ZooKeeper member's history and real files, so that either
//! implementation can replace the other.
//!
//! The production writers produce the files, but the snapshot is fuzzy like ZooKeeper's: it starts
//! at the zxid in its name, and later transactions are applied while it is written.

use super::database::{Base, Database, read};
use super::stream::Stream;
use bytes::Bytes;
use oxkeeper_proto::txn::DIGEST_VERSION;
use oxkeeper_server::shared::options::FileOptions;
use oxkeeper_storage::disk::read_all;
use oxkeeper_storage::fault_disk::FaultDisk;
use oxkeeper_storage::log::LogWriter;
use oxkeeper_storage::names::list_snapshots;
use oxkeeper_storage::recovery::identity::{HISTORY_FILE, PAIRING_FILE};
use oxkeeper_storage::snapshot::{SnapshotDigest, SnapshotOptions, SnapshotWriter, Trailers, load};
use oxkeeper_storage::{Dirs, Disk, Persister, RecoverOptions, StorageResult, recover};
use oxkeeper_tree::Tree;
use oxkeeper_types::Zxid;
use oxkeeper_types::internal::Rng;
use oxkeeper_types::persist::Persist;
use std::sync::Arc;

/// The most transactions applied while a snapshot is written.
const FUZZY_MAX: u64 = 12;

/// ZooKeeper ignores Oxkeeper's hidden files, so a member that is upgraded for the second time
/// finds its old record.
pub(super) fn keep_history_record(from: &FaultDisk, to: &FaultDisk, dirs: &Dirs) {
    for (dir, name) in [(&dirs.snapshots, HISTORY_FILE), (&dirs.logs, PAIRING_FILE)] {
        let path = dir.join(name);
        if let Ok(content) = read_all(from, &path) {
            let written = to
                .create(&path)
                .and_then(|file| file.write_durable_at(0, &content));
            written
                .and_then(|()| to.sync_dir(dir))
                .expect("a new disk has no faults");
        }
    }
}

impl Database {
    /// Writes the history to an empty disk. Everything through `committed` is known to be
    /// committed.
    pub fn write(
        &self,
        disk: &FaultDisk,
        files: &FileOptions,
        committed: Zxid,
        seed: u64,
    ) -> StorageResult<()> {
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let dirs: &Dirs = &files.dirs;
        for dir in [&dirs.snapshots, &dirs.logs] {
            disk.create_dir_all(dir)
                .expect("an empty disk takes a directory");
        }

        let writer = LogWriter::new(
            shared.clone(),
            dirs.clone(),
            files.log.clone(),
            self.base.zxid,
        );
        let mut batch: Vec<Persist> = self
            .log
            .iter()
            .map(|(zxid, txn)| Persist::Append {
                zxid: *zxid,
                txn: txn.clone(),
            })
            .collect();
        batch.extend([
            Persist::AcceptedEpoch(self.accepted),
            Persist::CurrentEpoch(self.current),
        ]);
        Persister::new(writer).persist(&batch)?;

        // ZooKeeper writes a snapshot even of an empty tree, at its first start (ZOOKEEPER-2325).
        let tree = self.base_tree(files.recover.tree);
        let r = &mut Rng::named(seed, "fuzzy snapshot");
        self.write_snapshot(shared, dirs, tree, committed, r)
    }

    fn write_snapshot(
        &self,
        disk: Arc<dyn Disk>,
        dirs: &Dirs,
        mut tree: Tree,
        committed: Zxid,
        r: &mut Rng,
    ) -> StorageResult<()> {
        let begin = r.index(self.log.len() + 1);
        // Recovery applies the whole log, committed or not, before a snapshot starts. After that,
        // only committed transactions are applied.
        let applied = self
            .log
            .partition_point(|(zxid, _)| *zxid <= committed)
            .max(begin);
        let end = (begin + r.below(FUZZY_MAX) as usize).min(applied);

        for (_, txn) in &self.log[..begin] {
            tree.replay(&read(txn));
        }

        let named = tree.last_processed();
        let mut stream = Stream::begin(&tree);
        for (_, txn) in &self.log[begin..end] {
            stream.write_nodes(&tree, r.index(8));
            tree.replay(&read(txn));
        }
        let body = stream.finish(&tree);

        let mut writer =
            SnapshotWriter::create(disk, dirs, named, SnapshotOptions::default().compression)?;
        writer.write(&body)?;
        let last = tree.last_processed();
        let digest = SnapshotDigest {
            zxid: last,
            version: DIGEST_VERSION,
            digest: tree.digest(),
        };
        writer.finish(&Trailers {
            digest: Some(digest),
            last_processed: Some(last),
        })?;
        Ok(())
    }

    /// Reads an Oxkeeper server's files with the production recovery. Keeps the log from the oldest
    /// snapshot within it, so that it can be truncated.
    pub fn of_files(
        disk: &FaultDisk,
        dirs: &Dirs,
        options: &RecoverOptions,
        log: Vec<(Zxid, Bytes)>,
    ) -> StorageResult<Database> {
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let recovered = recover(shared, dirs, options)?;
        let epochs = recovered.epochs.expect("a member has epochs");

        let mut history = Database::default();
        history.accepted = epochs.accepted;
        history.current = epochs.current;

        let last = recovered.tree.last_processed();
        let mut snapshots = list_snapshots(disk, &dirs.snapshots)?;
        snapshots.sort_by_key(|file| file.zxid);
        let first = log.first().map_or(Zxid(i64::MAX), |(first, _)| *first);
        let inside = snapshots
            .iter()
            .find(|file| first <= file.zxid && file.zxid <= last);

        if log.last().is_some_and(|(zxid, _)| *zxid == last)
            && let Some(Ok(loaded)) = inside.map(|file| load(disk, file, options.tree))
        {
            let zxid = inside.expect("it was loaded").zxid;
            let image = Stream::begin(&loaded.tree).finish(&loaded.tree);
            history.base = Base {
                zxid,
                image: Some(image),
            };
            history.log = log
                .into_iter()
                .filter(|(logged, _)| *logged > zxid)
                .collect();
        } else {
            let image = Stream::begin(&recovered.tree).finish(&recovered.tree);
            history.base = Base {
                zxid: last,
                image: Some(image),
            };
        }

        Ok(history)
    }
}
