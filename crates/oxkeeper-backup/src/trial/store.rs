//! The trial's data directory, which the server's own storage code writes and recovers.

use super::measurements::{Latencies, Measurements};
use super::{join, spawn};
use crate::archive::segment_writer::SharedTree;
use crate::error::{Error, Result, cannot, fatal, unavailable};
use indicatif::HumanBytes;
use oxkeeper_storage::log::{LogOptions, LogWriter};
use oxkeeper_storage::purge::{KEEP_MIN, purge};
use oxkeeper_storage::snapshot::{SnapshotOptions, write_snapshot};
use oxkeeper_storage::space::snapshot_bytes;
use oxkeeper_storage::{Dirs, Disk, RealDisk, RecoverOptions, StorageError, recover};
use oxkeeper_tree::Tree;
use oxkeeper_types::Zxid;
use std::iter;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::JoinHandle;
use std::time::Instant;

/// With more than this waiting for the disk, the trial ends.
const QUEUED_BYTES_MAX: usize = 128 << 20;

/// A log that exceeds both this and the tree's size triggers a snapshot and a purge.
const LOG_BYTES_MAX: u64 = 64 << 20;

/// Left free, because a server may use the same volume.
const FREE_BYTES_MIN: u64 = 512 << 20;

/// The storage options that a server would have.
pub struct StoreOptions {
    pub log: LogOptions,
    pub recover: RecoverOptions,
}

type Record = (Zxid, Vec<u8>);

pub(super) struct Store {
    pub tree: SharedTree,
    dirs: Dirs,
    recover: RecoverOptions,
    queue: Sender<Record>,
    queued_bytes: Arc<AtomicUsize>,
    writer: JoinHandle<(Latencies, Result)>,
}

impl Store {
    pub(super) fn start(dir: &Path, tree: Tree, options: &StoreOptions) -> Result<Store> {
        let dirs = Dirs::new(dir, None);
        std::fs::create_dir(&dirs.logs).map_err(cannot("create", &dirs.logs))?;

        let last = tree.last_processed();
        let mut writer = Writer {
            log: LogWriter::new(Arc::new(RealDisk), dirs.clone(), options.log.clone(), last),
            tree: SharedTree::new(tree),
            dirs: dirs.clone(),
            options: options.recover.snapshot,
            queued_bytes: Arc::default(),
            snapshot: None,
            next_snapshot_bytes: 0,
            fsync: Latencies::default(),
        };
        writer.start_snapshot()?;

        let (queue, records) = mpsc::channel();
        Ok(Store {
            tree: writer.tree.clone(),
            dirs,
            // The trial accepts no epoch, and has no peers to repair its files.
            recover: RecoverOptions {
                epochs: false,
                heals: false,
                recent_max: 0,
                ..options.recover.clone()
            },
            queue,
            queued_bytes: writer.queued_bytes.clone(),
            writer: spawn("disk", move || {
                let result = writer.write(records).and(writer.await_snapshot());
                (writer.fsync, result)
            })?,
        })
    }

    /// Queues a transaction that was just applied to the tree. Never blocks.
    pub(super) fn append(&self, zxid: Zxid, txn: &[u8]) -> Result {
        let queued = self.queued_bytes.fetch_add(txn.len(), Relaxed);
        // If the writer has failed, `finish` reports why.
        let _ = self.queue.send((zxid, txn.to_vec()));
        self.require_writer()?;

        if queued > QUEUED_BYTES_MAX {
            return Err(fatal(format!(
                "the disk fell behind by {}, so the trial disconnected. Choose a faster one with \
                 --dir",
                HumanBytes(queued as u64)
            )));
        }
        Ok(())
    }

    pub(super) fn require_writer(&self) -> Result {
        if self.writer.is_finished() {
            return Err(unavailable(
                "the trial ended early, because it could not write its files",
            ));
        }
        Ok(())
    }

    /// Checks that the files recover to the tree in memory.
    pub(super) fn finish(self, measured: &mut Measurements) -> Result {
        drop(self.queue);
        let (fsync, written) = join(self.writer);
        measured.fsync = fsync;
        written?;

        // Frees the tree before the second one is loaded.
        let expected = fingerprint(&mut self.tree.lock());
        drop(self.tree);

        let actual = fingerprint(&mut recover(Arc::new(RealDisk), &self.dirs, &self.recover)?.tree);
        if actual != expected {
            return Err(fatal(format!(
                "the files recover to {actual}, but the tree had {expected}. Please report this"
            )));
        }
        Ok(())
    }
}

/// Leaves out ephemeral nodes without a session, which recovery may delete.
fn fingerprint(tree: &mut Tree) -> String {
    tree.remove_stale_ephemerals();
    format!(
        "{} nodes, {} sessions and digest {} at {}",
        tree.node_count(),
        tree.sessions().len(),
        tree.digest(),
        tree.last_processed()
    )
}

pub(super) fn require_space(dir: &Path, bytes: u64) -> Result {
    let needed = bytes + FREE_BYTES_MIN;
    match RealDisk.space(dir) {
        Some(space) if space.free < needed => Err(unavailable(format!(
            "{} has {} free, but the trial needs {}. Free some space, or use --dir",
            dir.display(),
            HumanBytes(space.free),
            HumanBytes(needed)
        ))),
        _ => Ok(()),
    }
}

/// A server's message would advise restarting the ensemble.
fn append_error(error: StorageError) -> Error {
    match error {
        StorageError::RecordTooLongToWrite { zxid, bytes, .. } => fatal(format!(
            "the trial cannot log transaction {zxid} with its {bytes} bytes; pass the servers' \
             jute.maxbuffer with -D"
        )),
        error => error.into(),
    }
}

struct Writer {
    log: LogWriter,
    tree: SharedTree,
    dirs: Dirs,
    options: SnapshotOptions,
    queued_bytes: Arc<AtomicUsize>,
    snapshot: Option<JoinHandle<Result>>,
    /// The value of [`LogWriter::bytes_appended`] at which a snapshot is due.
    next_snapshot_bytes: u64,
    fsync: Latencies,
}

impl Writer {
    fn write(&mut self, records: Receiver<Record>) -> Result {
        for first in &records {
            let batch: Vec<_> = iter::once(first).chain(records.try_iter()).collect();
            let bytes = batch.iter().map(|(_, txn)| txn.len()).sum::<usize>();
            require_space(&self.dirs.logs, bytes as u64)?;

            let started = Instant::now();
            for (zxid, txn) in batch {
                self.log.append(zxid, &txn).map_err(append_error)?;
            }
            self.log.sync()?;
            self.fsync.add(started.elapsed());
            self.queued_bytes.fetch_sub(bytes, Relaxed);

            if self.snapshot.as_ref().is_some_and(JoinHandle::is_finished) {
                self.await_snapshot()?;
            }
            if self.snapshot.is_none() && self.log.bytes_appended() >= self.next_snapshot_bytes {
                self.log.roll()?;
                self.start_snapshot()?;
            }
        }

        Ok(self.log.roll()?)
    }

    fn start_snapshot(&mut self) -> Result {
        let bytes = snapshot_bytes(&self.tree.lock());
        require_space(&self.dirs.snapshots, bytes)?;
        self.next_snapshot_bytes = self.log.bytes_appended() + bytes.max(LOG_BYTES_MAX);

        let mut tree = self.tree.lock();
        let image = tree.freeze();
        let zxid = tree.image_zxid(image);
        let digest = tree.image_digest(image);
        let mut cursor = tree.image_cursor(image);
        drop(tree);

        let tree = self.tree.clone();
        let dirs = self.dirs.clone();
        let options = self.options;
        self.snapshot = Some(spawn("snapshot", move || {
            let mut next =
                |out: &mut Vec<u8>, bytes| tree.lock().image_next(&mut cursor, out, bytes);
            let written =
                write_snapshot(Arc::new(RealDisk), &dirs, zxid, &options, digest, &mut next);
            tree.lock().thaw(image);
            written?;

            purge(&RealDisk, &dirs, KEEP_MIN)?;
            Ok(())
        })?);
        Ok(())
    }

    fn await_snapshot(&mut self) -> Result {
        self.snapshot.take().map_or(Ok(()), join)
    }
}
