//! A server's files on an in-memory disk, shared by the recovery tests.
#![allow(dead_code)]

use bytes::Bytes;
use oxkeeper_launcher::records;
use oxkeeper_proto::txn::{DIGEST_VERSION, TxnDigest};
use oxkeeper_storage::epoch_file::write_epoch;
use oxkeeper_storage::fault_disk::FaultDisk;
use oxkeeper_storage::log::{LogOptions, LogWriter};
use oxkeeper_storage::names::{
    ACCEPTED_EPOCH, CURRENT_EPOCH, SnapshotFile, list_logs, list_snapshots,
};
use oxkeeper_storage::recovery::startup::Recovered;
use oxkeeper_storage::snapshot::{SnapshotOptions, SnapshotWriter, write_frozen};
use oxkeeper_storage::{
    Compression, Dirs, Disk, Persister, RecoverOptions, StorageResult, recover,
};
use oxkeeper_tree::Tree;
use oxkeeper_types::persist::Persist;
use oxkeeper_types::{Epoch, SessionId, Zxid};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A server's disk, directories and recovery options.
pub(crate) struct Server {
    pub disk: FaultDisk,
    pub dirs: Dirs,
    pub options: RecoverOptions,
}

impl Server {
    pub(crate) fn new() -> Server {
        Server::with_dirs(Dirs::new(Path::new("/data"), None))
    }

    pub(crate) fn with_dirs(dirs: Dirs) -> Server {
        Server {
            disk: FaultDisk::new(),
            dirs,
            options: RecoverOptions::default(),
        }
    }

    /// A server that has logged `zxids` after a fresh start, with a snapshot after each zxid of
    /// `snapshots`.
    pub(crate) fn with_history(zxids: impl IntoIterator<Item = i64>, snapshots: &[i64]) -> Server {
        let server = Server::new();
        let Recovered { mut tree, last, .. } = server.recover().unwrap();
        let mut persister = server.persister(last);

        for zxid in zxids {
            let txn = apply(&mut tree, zxid);
            persister
                .persist(&[Persist::Append {
                    zxid: Zxid(zxid),
                    txn: txn.into(),
                }])
                .unwrap();
            if snapshots.contains(&zxid) {
                server.snapshot(&mut tree, Compression::None);
                persister.persist(&[Persist::RollLog]).unwrap();
            }
        }

        persister.close().unwrap();
        server
    }

    pub(crate) fn persister(&self, last: Zxid) -> Persister {
        let options = LogOptions {
            preallocate_bytes: 4096,
            ..Default::default()
        };
        Persister::new(LogWriter::new(
            Arc::new(self.disk.clone()),
            self.dirs.clone(),
            options,
            last,
        ))
    }

    pub(crate) fn snapshot(&self, tree: &mut Tree, compression: Compression) -> PathBuf {
        let options = SnapshotOptions {
            compression,
            ..Default::default()
        };
        write_frozen(Arc::new(self.disk.clone()), &self.dirs, tree, &options)
            .unwrap()
            .path
    }

    /// Installs `tree` as if a leader had sent it.
    pub(crate) fn install(
        &self,
        persister: &mut Persister,
        tree: &mut Tree,
    ) -> StorageResult<SnapshotFile> {
        let image = tree.freeze();
        let zxid = tree.last_processed();
        let mut body = Vec::new();
        tree.image_next(&mut tree.image_cursor(image), &mut body, usize::MAX);
        tree.thaw(image);

        let mut writer = SnapshotWriter::create(
            Arc::new(self.disk.clone()),
            &self.dirs,
            zxid,
            Compression::None,
        )?;
        writer.write(&body)?;
        persister.install(
            writer,
            &SnapshotOptions::default().trailers(zxid, tree.digest()),
            zxid,
        )
    }

    pub(crate) fn recover(&self) -> StorageResult<Recovered> {
        recover(Arc::new(self.disk.clone()), &self.dirs, &self.options)
    }

    pub(crate) fn put(&self, path: &Path, bytes: &[u8]) {
        self.disk.create_dir_all(path.parent().unwrap()).unwrap();
        let file = self.disk.create(path).unwrap();
        file.write_at(0, bytes).unwrap();
        file.sync_data().unwrap();
    }

    pub(crate) fn put_epochs(&self, accepted: i64, current: i64) {
        self.disk.create_dir_all(&self.dirs.snapshots).unwrap();
        write_epoch(
            &self.disk,
            &self.dirs.snapshots,
            ACCEPTED_EPOCH,
            Epoch(accepted),
        )
        .unwrap();
        write_epoch(
            &self.disk,
            &self.dirs.snapshots,
            CURRENT_EPOCH,
            Epoch(current),
        )
        .unwrap();
    }

    pub(crate) fn snapshots(&self) -> Vec<i64> {
        list_snapshots(&self.disk, &self.dirs.snapshots)
            .unwrap()
            .iter()
            .map(|s| s.zxid.0)
            .collect()
    }

    pub(crate) fn logs(&self) -> Vec<i64> {
        list_logs(&self.disk, &self.dirs.logs)
            .unwrap()
            .iter()
            .map(|l| l.first.0)
            .collect()
    }
}

/// Creates `/n<zxid>`, and returns the encoded transaction with its digest.
pub(crate) fn apply(tree: &mut Tree, zxid: i64) -> Vec<u8> {
    let mut entry = records::entry_at(
        1_700_000_000_000,
        SessionId(1),
        Zxid(zxid),
        records::create_txn(&format!("/n{zxid}"), Some(Bytes::from_static(b"data"))),
    );

    assert!(!tree.apply(&entry, &mut Vec::new()).is_refused());
    entry.digest = Some(TxnDigest {
        version: DIGEST_VERSION,
        tree_digest: tree.digest(),
    });

    let mut bytes = Vec::new();
    entry.write(&mut bytes);
    bytes
}

pub(crate) fn has_nodes(state: &Recovered, zxids: impl IntoIterator<Item = i64>) {
    let zxids: Vec<i64> = zxids.into_iter().collect();
    for zxid in &zxids {
        assert!(state.tree.contains(&format!("/n{zxid}")), "/n{zxid}");
    }
    assert_eq!(state.tree.node_count(), 5 + zxids.len());
}
