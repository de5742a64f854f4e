//! Writes a snapshot under a temporary name, syncs it and renames it, so a file with a snapshot's
//! name is always complete.
//!
//! ZooKeeper writes most snapshots directly to their final name without a sync (DK056), and must
//! later guess which are complete.

use super::compression::{FileSink, Packer};
use super::format::{self, Checksum, SnapshotDigest, Trailers};
use crate::disk::Disk;
use crate::error::{StorageError, StorageResult};
use crate::log::truncate::{remove_durably, remove_history_before, truncate_log};
use crate::names::{
    Compression, Dirs, SnapshotFile, list_snapshots, snapshot_name, snapshot_tmp_name,
};
use crate::recovery::marker::is_degraded;
use oxkeeper_proto::txn::DIGEST_VERSION;
use oxkeeper_tree::{ImageProgress, Tree};
use oxkeeper_types::Zxid;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The number of body bytes requested at once, which bounds how long the tree is locked.
const CHUNK_BYTES: usize = 64 << 10;

/// The compression and trailers of a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SnapshotOptions {
    /// `snapshot.compression.method`
    pub compression: Compression,
    /// `digest.enabled`
    pub digest: bool,
    /// `serializeLastProcessedZxid.enabled`
    pub last_processed: bool,
}

impl Default for SnapshotOptions {
    fn default() -> SnapshotOptions {
        SnapshotOptions {
            compression: Compression::None,
            digest: true,
            last_processed: true,
        }
    }
}

impl SnapshotOptions {
    /// The trailers of a point-in-time snapshot, whose digest and zxid match its file name.
    pub fn trailers(&self, zxid: Zxid, digest: u64) -> Trailers {
        let digest = self.digest.then_some(SnapshotDigest {
            zxid,
            version: DIGEST_VERSION,
            digest,
        });
        Trailers {
            digest,
            last_processed: self.last_processed.then_some(zxid),
        }
    }
}

/// A snapshot in progress. Dropping it before [`SnapshotWriter::finish`] removes its file.
pub struct SnapshotWriter {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    zxid: Zxid,
    compression: Compression,
    tmp: PathBuf,
    /// `None` once finishing has begun.
    packer: Option<Packer>,
    checksum: Checksum,
    /// The length of the sealed file.
    sealed: Option<u64>,
    renamed: bool,
}

impl SnapshotWriter {
    pub fn create(
        disk: Arc<dyn Disk>,
        dirs: &Dirs,
        zxid: Zxid,
        compression: Compression,
    ) -> StorageResult<SnapshotWriter> {
        assert!(
            zxid >= Zxid::ZERO,
            "a snapshot at {zxid} would have no name"
        );

        let dir = dirs.snapshots.clone();
        // A second transfer of the same snapshot may start before the first writer is dropped and
        // removes its file.
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let tmp = dir.join(snapshot_tmp_name(
            zxid,
            compression,
            NEXT.fetch_add(1, Relaxed),
        ));
        let file = disk
            .create(&tmp)
            .map_err(|e| StorageError::io("create", &tmp, e))?;

        let packer = Some(Packer::new(FileSink::new(file), compression));
        let checksum = Checksum::default();
        let mut writer = SnapshotWriter {
            disk,
            dir,
            zxid,
            compression,
            tmp,
            packer,
            checksum,
            sealed: None,
            renamed: false,
        };

        writer.write(&format::header())?;
        Ok(writer)
    }

    /// Appends bytes of the body.
    pub fn write(&mut self, bytes: &[u8]) -> StorageResult<()> {
        self.checksum.update(bytes);
        self.write_raw(bytes)
    }

    /// Syncs what has reached the file so far, so that a later sync has less to write.
    pub fn sync_written(&mut self) -> StorageResult<()> {
        let packer = self
            .packer
            .as_mut()
            .expect("a writer that failed is not used again");
        packer
            .sync_written()
            .map_err(|e| StorageError::io("sync", &self.tmp, e))
    }

    fn write_raw(&mut self, bytes: &[u8]) -> StorageResult<()> {
        let packer = self
            .packer
            .as_mut()
            .expect("a writer that failed is not used again");
        packer
            .write(bytes)
            .map_err(|e| StorageError::io("write", &self.tmp, e))
    }

    /// Completes and syncs the file under its temporary name, so that it can be read. Only the
    /// first call's trailers count. Not API.
    #[doc(hidden)]
    pub fn seal(&mut self, trailers: &Trailers) -> StorageResult<SnapshotFile> {
        let length = match self.sealed {
            Some(length) => length,
            None => {
                self.write_raw(&format::write_tail(self.checksum.clone(), trailers))?;
                let packer = self.packer.take().expect("finished once");
                packer
                    .finish()
                    .map_err(|e| StorageError::io("sync", &self.tmp, e))?
            }
        };

        self.sealed = Some(length);
        Ok(SnapshotFile {
            zxid: self.zxid,
            compression: self.compression,
            path: self.tmp.clone(),
            length,
        })
    }

    /// Seals the snapshot and renames it. It is durable when this returns.
    pub fn finish(mut self, trailers: &Trailers) -> StorageResult<SnapshotFile> {
        let length = self.seal(trailers)?.length;

        let path = self.dir.join(snapshot_name(self.zxid, self.compression));
        self.disk
            .rename(&self.tmp, &path)
            .map_err(|e| StorageError::io("rename to", &path, e))?;
        self.renamed = true;
        self.disk
            .sync_dir(&self.dir)
            .map_err(|e| StorageError::io("sync directory", &self.dir, e))?;

        Ok(SnapshotFile {
            zxid: self.zxid,
            compression: self.compression,
            path,
            length,
        })
    }

    /// Finishes a leader's snapshot, and removes the log and all other snapshots. The old history
    /// may hold transactions that no other server has, so none of it may be replayed on top
    /// (BG013). The log writer must already have been restarted
    /// ([`crate::Persister::restart_after`]).
    ///
    /// A crash leaves either the old history, at least up to this zxid, or only the new snapshot.
    /// That is why the log is truncated first, while the old snapshots still match it. If the old
    /// history is corrupt, the [degraded](crate::recovery::degraded) marker already invalidates it.
    pub fn install(self, trailers: &Trailers, dirs: &Dirs) -> StorageResult<SnapshotFile> {
        let disk = self.disk.clone();
        let zxid = self.zxid;
        if !is_degraded(&*disk, dirs) {
            truncate_log(&*disk, &dirs.logs, zxid)?;
        }

        let file = self.finish(trailers)?;

        for newer in list_snapshots(&*disk, &dirs.snapshots)?
            .iter()
            .take_while(|s| s.zxid > zxid)
        {
            remove_durably(&*disk, &dirs.snapshots, &newer.path)?;
        }
        remove_history_before(&*disk, dirs, zxid)?;
        Ok(file)
    }

    pub fn tmp_path(&self) -> &Path {
        &self.tmp
    }
}

impl Drop for SnapshotWriter {
    fn drop(&mut self) {
        if !self.renamed {
            // The owner already has the error. If this fails too, recovery removes the file.
            let _ = self.disk.remove(&self.tmp);
        }
    }
}

/// Writes a snapshot whose body comes from `next`, which appends one chunk and reports whether more
/// follow. The tree needs to be locked only inside `next`.
pub fn write_snapshot(
    disk: Arc<dyn Disk>,
    dirs: &Dirs,
    zxid: Zxid,
    options: &SnapshotOptions,
    digest: u64,
    next: &mut dyn FnMut(&mut Vec<u8>, usize) -> ImageProgress,
) -> StorageResult<SnapshotFile> {
    let mut writer = SnapshotWriter::create(disk, dirs, zxid, options.compression)?;
    let mut chunk = Vec::with_capacity(2 * CHUNK_BYTES);
    loop {
        chunk.clear();
        let progress = next(&mut chunk, CHUNK_BYTES);
        writer.write(&chunk)?;
        if progress == ImageProgress::Done {
            break;
        }
    }

    writer.finish(&options.trailers(zxid, digest))
}

/// Writes a snapshot of a tree that the caller has exclusive access to.
pub fn write_frozen(
    disk: Arc<dyn Disk>,
    dirs: &Dirs,
    tree: &mut Tree,
    options: &SnapshotOptions,
) -> StorageResult<SnapshotFile> {
    let image = tree.freeze();
    let zxid = tree.image_zxid(image);
    let digest = tree.image_digest(image);
    let mut cursor = tree.image_cursor(image);

    let written = write_snapshot(disk, dirs, zxid, options, digest, &mut |out, wanted| {
        tree.image_next(&mut cursor, out, wanted)
    });
    tree.thaw(image);
    written
}
