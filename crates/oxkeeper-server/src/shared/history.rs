//! The storage state shared by the threads that write, send and receive transactions and snapshots.

pub use crate::shared::backlog::Backlog;

use crate::shared::member_history::MemberHistory;
use crate::shared::needed_files::NeededFiles;
use crate::shared::options::FileOptions;
use crate::shared::state::SharedState;
use crate::util::lock::lock;
use bytes::Bytes;
use oxkeeper_machine::sync::atomic::Ordering::SeqCst;
use oxkeeper_machine::sync::atomic::{AtomicI64, AtomicU64};
use oxkeeper_machine::sync::{Arc, Mutex, MutexGuard};
use oxkeeper_replica::State;
use oxkeeper_storage::Disk;
use oxkeeper_storage::internal::LogPositions;
use oxkeeper_storage::snapshot::SnapshotWriter;
use oxkeeper_tree::Tree;
use oxkeeper_types::Zxid;
use std::collections::BTreeMap;

/// What the log and snapshot code needs from the rest of the server.
#[derive(Clone)]
pub struct StorageContext {
    pub handover: Arc<SharedState<State>>,
    pub history: Arc<DataFiles>,
    pub disk: Arc<dyn Disk>,
    pub files: FileOptions,
}

/// A completely received snapshot.
pub struct ReceivedSnapshot {
    /// The tree at the snapshot's zxid, or its outline if there was no memory for it.
    pub tree: Tree,
    /// Removes its file if it is dropped before the snapshot is installed.
    pub writer: SnapshotWriter,
}

/// The state of the data files, as visible to threads other than the disk thread.
#[derive(Debug, Default)]
pub struct DataFiles {
    /// Everything in the log up to this zxid is durable.
    pub synced: AtomicI64,
    /// The later transactions that a link may have to send. The disk's queue shares their bytes.
    unsynced: Mutex<BTreeMap<Zxid, Bytes>>,
    /// The generation: how often a truncation or a leader's snapshot has replaced the history. Tree
    /// images from an earlier generation are obsolete and may no longer exist.
    replaced: AtomicU64,
    /// Snapshot attempts that have ended, and the zxid of the last one, or -1 if it failed.
    pub(crate) snapshots_finished: AtomicU64,
    pub(crate) last_snapshot: AtomicI64,
    /// The zxid of the last snapshot that was begun. It can be ahead of the log.
    pub(crate) begun_snapshot: AtomicI64,
    pub backlog: Backlog,
    pub(crate) positions: Mutex<LogPositions>,
    /// Empty while the history is being replaced.
    pub(crate) needed: Mutex<NeededFiles>,
    /// See [`DataFiles::own_files`].
    files: Mutex<()>,
    pub(crate) member: MemberHistory,
}

/// The released name.
pub use DataFiles as History;

impl DataFiles {
    /// From now on, the transaction is either in [`DataFiles::unsynced`] or in the log.
    pub(crate) fn keep_until_synced(&self, zxid: Zxid, txn: &Bytes) {
        let mut unsynced = lock(&self.unsynced);
        if zxid.0 > self.synced.load(SeqCst) {
            unsynced.entry(zxid).or_insert_with(|| txn.clone());
        }
    }

    pub(crate) fn unsynced(&self, zxid: Zxid) -> Option<Bytes> {
        lock(&self.unsynced).get(&zxid).cloned()
    }

    pub(crate) fn on_synced(&self, through: Zxid) {
        self.synced.store(through.0, SeqCst);

        let mut unsynced = lock(&self.unsynced);
        while let Some(oldest) = unsynced.first_entry().filter(|txn| *txn.key() <= through) {
            oldest.remove();
        }
    }

    /// Changes whenever the history is replaced. Compare two values while holding the read lock.
    pub fn generation(&self) -> u64 {
        self.replaced.load(SeqCst)
    }

    /// Call this before replacing the history. It waits for a snapshot in progress to abort,
    /// prevents further ones of the old history, and returns the lock of [`DataFiles::own_files`].
    pub fn end_generation(&self) -> MutexGuard<'_, ()> {
        self.replaced.fetch_add(1, SeqCst);
        let files = self.own_files();
        *lock(&self.needed) = NeededFiles::default();
        files
    }

    /// The lock for renaming or removing snapshots and logs. The snapshot thread holds it while it
    /// writes or purges, and the disk thread while it replaces the history. A snapshot writer must
    /// recheck the generation after taking it. Appending and rolling the log need no lock, because
    /// the newest log is never purged.
    pub fn own_files(&self) -> MutexGuard<'_, ()> {
        lock(&self.files)
    }

    #[cfg(test)]
    pub fn are_files_owned(&self) -> bool {
        self.files.is_locked()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observability::metrics::Metrics;
    use crate::persistence::disk_thread::{DiskQueue, DiskThread};
    use crate::persistence::recovery::{self, Loaded};
    use crate::persistence::snapshot_thread::clean_up;
    use crate::shared::core_message::{CoreMessage, RoundHandler};
    use crate::shared::core_queue::CoreQueue;
    use crate::util::clock::Clock;
    use crate::util::testing::configuration;

    use oxkeeper_launcher::records;
    use oxkeeper_machine::time::Duration;
    use oxkeeper_replica::Event;
    use oxkeeper_storage::disk::DirEntry;
    use oxkeeper_storage::fault_disk::FaultDisk;
    use oxkeeper_storage::names::{is_tmp_name, list_logs, list_snapshots};
    use oxkeeper_storage::snapshot::write_frozen;
    use oxkeeper_storage::{DiskFile, Persister};
    use oxkeeper_types::persist::Persist;
    use oxkeeper_types::{Millis, SessionId, Zxid};
    use std::io;
    use std::path::Path;
    use std::sync::mpsc::{Sender, channel};

    /// A core that forwards its events to the test.
    struct ForwardingCore(Sender<CoreMessage>);

    impl RoundHandler for ForwardingCore {
        fn round(&mut self, events: &mut Vec<CoreMessage>) -> bool {
            let is_last = events
                .iter()
                .any(|event| matches!(event, CoreMessage::Stop));
            events
                .drain(..)
                .for_each(|event| self.0.send(event).unwrap());
            is_last
        }

        fn next_deadline(&self) -> Millis {
            Millis(i64::MAX)
        }
    }

    /// A disk that asserts that the file lock is held whenever a snapshot or log is renamed or
    /// removed.
    struct Guarded {
        inner: FaultDisk,
        history: Arc<DataFiles>,
    }

    impl Guarded {
        fn check(&self, path: &Path) {
            let name = path.file_name().unwrap().to_str().unwrap();
            let is_protected =
                !is_tmp_name(name) && (name.starts_with("snapshot.") || name.starts_with("log."));
            assert!(
                !is_protected || self.history.are_files_owned(),
                "{name} was changed without the file lock"
            );
        }
    }

    impl Disk for Guarded {
        fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
            self.inner.create(path)
        }

        fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
            self.inner.open(path)
        }

        fn open_read(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
            self.inner.open_read(path)
        }

        fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
            self.check(to);
            self.inner.rename(from, to)
        }

        fn remove(&self, path: &Path) -> io::Result<()> {
            self.check(path);
            self.inner.remove(path)
        }

        fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
            self.inner.list(dir)
        }

        fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
            self.inner.create_dir_all(dir)
        }

        fn is_dir(&self, path: &Path) -> bool {
            self.inner.is_dir(path)
        }

        fn exists(&self, path: &Path) -> bool {
            self.inner.exists(path)
        }

        fn sync_dir(&self, dir: &Path) -> io::Result<()> {
            self.inner.sync_dir(dir)
        }
    }

    /// A server with five snapshots and nine logged transactions.
    fn server() -> (StorageContext, Persister, FaultDisk) {
        let config = configuration("clientPort=0\ndataDir=/data\n", &[]);
        let files = FileOptions::from_configuration(&config, 7);
        let inner = FaultDisk::new();
        let Loaded {
            mut state,
            mut persister,
            ..
        } = recovery::load(Arc::new(inner.clone()), &files).unwrap();

        for zxid in 1..=9 {
            let txn = oxkeeper_proto::txn::Txn::Error { code: -1 };
            let entry = records::entry(SessionId(1), Zxid(zxid), txn);
            let mut txn = Vec::new();
            entry.write(&mut txn);
            persister
                .persist(&[Persist::Append {
                    zxid: Zxid(zxid),
                    txn: txn.into(),
                }])
                .unwrap();
            state.tree.apply(&entry, &mut Vec::new());
            if zxid % 2 == 0 {
                write_frozen(
                    Arc::new(inner.clone()),
                    &files.dirs,
                    &mut state.tree,
                    &files.snapshot,
                )
                .unwrap();
                persister.persist(&[Persist::RollLog]).unwrap();
            }
        }

        let history = Arc::new(DataFiles::default());
        let disk = Arc::new(Guarded {
            inner: inner.clone(),
            history: history.clone(),
        });
        let handover = Arc::new(SharedState::new(state));
        (
            StorageContext {
                handover,
                history,
                disk,
                files,
            },
            persister,
            inner,
        )
    }

    #[test]
    fn purge_holds_the_file_lock() {
        let (server, _, disk) = server();
        clean_up(&server);
        let kept: Vec<i64> = list_snapshots(&disk, &server.files.dirs.snapshots)
            .unwrap()
            .iter()
            .map(|s| s.zxid.0)
            .collect();
        assert_eq!(kept, [8, 6, 4]);
        assert!(!server.history.are_files_owned());
    }

    #[test]
    fn truncation_holds_the_file_lock_and_keeps_unfinished_files() {
        let (server, persister, disk) = server();
        let unfinished = server.files.dirs.snapshots.join(".snapshot.9.77.tmp");
        disk.create(&unfinished).unwrap();
        let core = Arc::new(CoreQueue::default());
        let metrics = Arc::new(Metrics::new(1));
        let queue = Arc::default();
        let dirs = server.files.dirs.clone();
        let history = server.history.clone();

        // The persister uses the unguarded disk; the recovery after the truncation uses the guarded
        // one.
        let waiting: Arc<DiskQueue> = queue;
        waiting.put(
            &mut vec![Persist::TruncateLog { zxid: Zxid(5) }],
            &mut Default::default(),
        );
        waiting.stop();
        DiskThread {
            core: core.clone(),
            metrics,
            server,
            queue: waiting,
            persister,
            server_id: 1,
        }
        .run();

        core.enqueue(CoreMessage::Stop);
        let (sender, events) = channel();
        core.run_rounds(Box::new(ForwardingCore(sender)), Clock::default());
        let replaced = events.iter().find_map(|event| match event {
            CoreMessage::Replica(Event::StateReplaced { tree }) => Some(tree.last_processed()),
            _ => None,
        });

        assert_eq!(replaced, Some(Zxid(5)));
        assert!(
            disk.exists(&unfinished),
            "a snapshot being received keeps its file"
        );
        assert!(
            list_logs(&disk, &dirs.logs)
                .unwrap()
                .iter()
                .all(|log| log.first <= Zxid(5))
        );
        assert!(!history.are_files_owned());
    }

    #[test]
    fn purge_waits_while_the_history_is_replaced() {
        let (server, _, disk) = server();
        let owned = server.history.end_generation();
        let purging = std::thread::spawn({
            let server = server.clone();
            move || clean_up(&server)
        });
        let snapshots = || {
            list_snapshots(&disk, &server.files.dirs.snapshots)
                .unwrap()
                .len()
        };

        // Give the purge time to run. It must remove nothing.
        oxkeeper_machine::thread::sleep(Duration::from_millis(50));
        assert_eq!(snapshots(), 5);

        drop(owned);
        purging.join().unwrap();
        assert_eq!(snapshots(), 3);
    }
}
