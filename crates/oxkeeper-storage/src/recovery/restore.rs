//! Replaces a server's history with a tree from a backup, for both `oxkeeper restore` and the HTTP
//! command.
//!
//! 1. [`stage`] detaches the tree from its source and writes it to a staging directory. It has no
//!    sessions and no membership, and starts a new epoch and a descendant history, so no peer or
//!    client mistakes it for a part of the old one.
//! 2. [`install`] moves the old files aside and the new one in. Every start calls it, so a crash
//!    cannot leave half a restore.
//!
//! A running server cannot do either. It keeps an [`Upload`] and restarts, and then finds it
//! [`Pending`].

use super::degraded;
use super::history_file::{HISTORY_FILE, HistoryRecord};
use super::identity::{read_id, write_restored};
use super::replaced::{self, Replaced};
use crate::disk::{Disk, DiskFile};
use crate::epoch_file::{read_epoch, write_epoch};
use crate::error::{StorageError, StorageResult};
use crate::log::truncate::{remove_durably, remove_if_present};
use crate::names::{ACCEPTED_EPOCH, CURRENT_EPOCH, SnapshotFile, list_snapshots};
use crate::snapshot::SnapshotOptions;
use crate::snapshot::compression::{GZIP_MAGIC, SNAPPY_MAGIC};
use crate::snapshot::format::Checksum;
use crate::{Compression, Dirs, RecoverOptions, snapshot};
use oxkeeper_proto::txn::{Txn, TxnEntry, TxnHeader};
use oxkeeper_tree::{ImageLoader, Tree, TreeOptions};
use oxkeeper_types::history::{HistoryId, Position};
use oxkeeper_types::node::{CONTAINER_OWNER, TTL_MS_MAX};
use oxkeeper_types::{Epoch, Millis, Owner, SessionId, Zxid};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The file in the snapshot directory that the next start restores.
pub const PENDING: &str = "restore.pending";

/// Named like an unfinished snapshot, so that recovery removes it after a crash.
const PARTIAL: &str = ".snapshot.upload.tmp";

/// In the snapshot directory. A complete snapshot in it commits the restore.
pub const STAGING: &str = ".restore";

/// Leaves room for later elections.
pub const EPOCH_MAX: Epoch = Epoch(1 << 30);

/// An upload in progress. Dropping it before [`Upload::keep`] leaves no trace.
pub struct Upload {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    /// `None` only within [`Upload::keep`]. Some file systems cannot rename an open file.
    file: Option<Box<dyn DiskFile>>,
    length: u64,
}

impl Upload {
    /// A directory can have one upload at a time.
    pub fn create(disk: Arc<dyn Disk>, dirs: &Dirs) -> StorageResult<Upload> {
        // ZooKeeper's procedure has the operator move the old files away first.
        create_dirs(&*disk, dirs)?;

        let path = dirs.snapshots.join(PARTIAL);
        let file = disk.create(&path).map_err(failed("create", &path))?;
        Ok(Upload {
            disk,
            path,
            file: Some(file),
            length: 0,
        })
    }

    pub fn append(&mut self, bytes: &[u8]) -> StorageResult<()> {
        let file = self.file.as_ref().expect("it is open until it is kept");
        file.write_at(self.length, bytes)
            .map_err(failed("write", &self.path))?;
        self.length += bytes.len() as u64;
        Ok(())
    }

    /// Refuses a record above `record_bytes_max`, as ZooKeeper does. Call it before
    /// [`Upload::validate`], which has no such limit.
    pub fn check_lengths(&self, record_bytes_max: usize) -> StorageResult<()> {
        snapshot::reader::verify_within(
            &*self.disk,
            &unnamed(&*self.disk, &self.path)?,
            record_bytes_max,
        )
        .map(drop)
    }

    /// Loads the whole snapshot as the next start will, and returns its zxid.
    pub fn validate(&self, options: TreeOptions) -> StorageResult<Zxid> {
        self.validate_within(options, u64::MAX)
    }

    /// Like [`Upload::validate`]. If the tree needs more than `memory_max`, it checks only the
    /// records and the checksums. Not API.
    #[doc(hidden)]
    pub fn validate_within(&self, options: TreeOptions, memory_max: u64) -> StorageResult<Zxid> {
        load(
            &*self.disk,
            &self.path,
            ImageLoader::within(options, memory_max),
        )
        .map(|tree| tree.last_processed())
    }

    /// Stores the running server's epoch and history again if its files were moved away. The
    /// restore builds on both.
    pub fn remember(
        &self,
        dirs: &Dirs,
        epoch: Epoch,
        history: Option<HistoryId>,
    ) -> StorageResult<()> {
        let disk = &*self.disk;
        let dir = &dirs.snapshots;
        if let Some(id) = history
            && !disk.exists(&dir.join(HISTORY_FILE))
        {
            write_restored(
                disk,
                dir,
                id,
                Position {
                    zxid: Zxid::new(epoch, 0),
                    digest: 0,
                },
            )?;
        }

        if highest_epoch(disk, dirs)? < epoch {
            write_epoch(disk, dir, ACCEPTED_EPOCH, epoch)
        } else {
            Ok(())
        }
    }

    /// Makes the next start restore this upload.
    pub fn keep(mut self) -> StorageResult<()> {
        if let Some(file) = self.file.take() {
            file.sync_data().map_err(failed("sync", &self.path))?;
        }

        let pending = self.path.with_file_name(PENDING);
        // A restore that was reported as failed must not happen at some later start.
        rename(&*self.disk, &self.path, &pending).inspect_err(|_| drop(self.disk.remove(&pending)))
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        // Already gone after `keep`. If this fails otherwise, recovery removes it.
        let _ = self.disk.remove(&self.path);
    }
}

/// An upload that a starting server has found.
pub struct Pending {
    tree: Tree,
    /// The zxid, length and checksum of the file: equal on servers that received the same snapshot.
    pub fingerprint: [i64; 3],
    /// The highest epoch of the snapshot and of this server's files.
    pub epoch: Epoch,
    /// The history that the restored one will descend from. All voters must commit with the same.
    pub parent: Option<HistoryId>,
}

impl Pending {
    pub fn find(
        disk: &dyn Disk,
        dirs: &Dirs,
        options: TreeOptions,
    ) -> StorageResult<Option<Pending>> {
        let path = dirs.snapshots.join(PENDING);
        if !disk.exists(&path) {
            return Ok(None);
        }

        // The digest goes into the new identity, which must not depend on this server's settings.
        let tree = load(
            disk,
            &path,
            ImageLoader::new(TreeOptions {
                digest_enabled: true,
                ..options
            }),
        )?;

        let (length, checksum) = checksum(disk, &path).map_err(failed("read", &path))?;
        let zxid = tree.last_processed();
        let epoch = highest_epoch(disk, dirs)?.max(zxid.epoch());
        let parent = read_id(disk, &dirs.snapshots)?;

        Ok(Some(Pending {
            tree,
            fingerprint: [zxid.0, length as i64, checksum.into()],
            epoch,
            parent,
        }))
    }

    /// The point of no return. `highest` is the highest [`Pending::epoch`] of all voters.
    pub fn commit(
        mut self,
        disk: Arc<dyn Disk>,
        dirs: &Dirs,
        highest: Epoch,
        options: &RecoverOptions,
    ) -> StorageResult<()> {
        stage(
            disk,
            dirs,
            &mut self.tree,
            Epoch(highest.0 + 1),
            self.parent,
            &options.snapshot,
            &|_| {},
        )
    }
}

/// The highest epoch in a server's files. A restore must start above it.
pub fn highest_epoch(disk: &dyn Disk, dirs: &Dirs) -> StorageResult<Epoch> {
    create_dirs(disk, dirs)?;
    let promised = degraded::promised(disk, dirs)?;
    if !list_snapshots(disk, &dirs.snapshots)?.is_empty() {
        return Ok(promised);
    }

    // Without data files, `promised` takes a high epoch for corruption.
    let accepted = read_epoch(disk, &dirs.snapshots, ACCEPTED_EPOCH)
        .ok()
        .flatten();
    Ok(accepted
        .filter(|epoch| *epoch < EPOCH_MAX)
        .map_or(promised, |epoch| epoch.max(promised)))
}

/// The point of no return. All servers that stage the same tree, epoch and parent get the same
/// state. `progress` counts bytes.
pub fn stage(
    disk: Arc<dyn Disk>,
    dirs: &Dirs,
    tree: &mut Tree,
    epoch: Epoch,
    parent: Option<HistoryId>,
    options: &SnapshotOptions,
    progress: &dyn Fn(usize),
) -> StorageResult<()> {
    // With the epoch, because one state restored twice gives two histories.
    let state = Position {
        zxid: tree.last_processed(),
        digest: tree.digest() ^ epoch.0 as u64,
    };
    let zxid = Zxid::new(epoch, 0);
    detach(tree, zxid);

    let staging = Dirs {
        snapshots: dirs.snapshots.join(STAGING),
        logs: dirs.logs.clone(),
    };
    create_dirs(&*disk, &staging)?;
    crate::recovery::startup::remove_leftovers(&*disk, &staging, &mut Default::default())?;

    let origin = Position {
        zxid,
        digest: tree.digest(),
    };
    write_restored(
        &*disk,
        &staging.snapshots,
        HistoryId::restored(parent, state),
        origin,
    )?;

    // The snapshot commits the restore, so it is written after the identity that it needs.
    let image = tree.freeze();
    let mut cursor = tree.image_cursor(image);
    let written = snapshot::write_snapshot(
        disk.clone(),
        &staging,
        zxid,
        options,
        origin.digest,
        &mut |out, wanted| {
            let state = tree.image_next(&mut cursor, out, wanted);
            progress(out.len());
            state
        },
    );
    tree.thaw(image);
    let file = written?;

    snapshot::verify(&*disk, &file)
        .map(drop)
        .inspect_err(|_| drop(remove_durably(&*disk, &staging.snapshots, &file.path)))
}

/// Closes all sessions, whose clients may have given up their locks since, and forgets the source's
/// membership.
fn detach(tree: &mut Tree, zxid: Zxid) {
    let owners = tree
        .sessions_with_ephemerals()
        .filter(|id| matches!(owner(tree, id.0), Owner::Session(_)));
    let sessions: BTreeSet<_> = owners
        .chain(tree.sessions().iter().map(|(id, _)| id))
        .collect();

    for session in sessions {
        let header = TxnHeader {
            session,
            cxid: 0,
            zxid,
            time: 0,
        };
        tree.replay(&TxnEntry {
            header,
            txn: Txn::CloseSession { paths: None },
            digest: None,
        });
    }

    if tree.contains(oxkeeper_types::path::CONFIG) {
        tree.write_config("", Zxid::ZERO, Millis(0));
    }
    tree.set_last_processed(zxid);
}

/// Interprets a raw `ephemeralOwner`. A server tells TTLs from sessions by `extendedTypesEnabled`,
/// which a restore may not know, and a wrong guess would delete data. The session table settles it.
pub fn owner(tree: &Tree, raw: i64) -> Owner {
    // The current encoding, and that of ZooKeeper 3.5.3.
    let has_ttl_mark = matches!(raw as u64 >> 40, 0xff_0000 | 0x80_0000);
    match raw {
        0 => Owner::None,
        CONTAINER_OWNER => Owner::Container,
        _ if has_ttl_mark && !tree.sessions().contains(SessionId(raw)) => Owner::Ttl {
            ttl_ms: raw & TTL_MS_MAX,
        },
        _ => Owner::Session(SessionId(raw)),
    }
}

/// A completed restore.
#[non_exhaustive]
pub struct Installed {
    pub zxid: Zxid,
    pub replaced: Option<Replaced>,
}

impl Installed {
    /// Tells the operator where the previous data is.
    pub fn describe_replaced(&self) -> String {
        let describe = |replaced| format!("the replaced files are in {replaced}");
        self.replaced
            .as_ref()
            .map_or_else(|| "no files were left to replace".into(), describe)
    }
}

/// Completes a staged restore, if there is one. A standalone server needs no epoch files.
pub fn install(
    disk: &dyn Disk,
    dirs: &Dirs,
    needs_epochs: bool,
) -> StorageResult<Option<Installed>> {
    let staging = dirs.snapshots.join(STAGING);
    let staged = if disk.is_dir(&staging) {
        list_snapshots(disk, &staging)?.pop()
    } else {
        None
    };
    let Some(staged) = staged else {
        return Ok(None);
    };

    let replaced = replaced::move_all(disk, dirs)?;
    remove_if_present(disk, &dirs.snapshots, PENDING)?;

    // Copied, not moved: a repeat after a crash needs it again.
    if let Some(identity) = HistoryRecord::load(disk, &staging)?.and_then(|record| record.identity)
    {
        write_restored(disk, &dirs.snapshots, identity.id, identity.origin)?;
    }
    if needs_epochs {
        for name in [ACCEPTED_EPOCH, CURRENT_EPOCH] {
            write_epoch(disk, &dirs.snapshots, name, staged.zxid.epoch())?;
        }
    }

    // Last, because every start repeats the steps above for as long as the snapshot is staged.
    rename(
        disk,
        &staged.path,
        &dirs.snapshot_path(staged.zxid, staged.compression),
    )?;
    Ok(Some(Installed {
        zxid: staged.zxid,
        replaced,
    }))
}

/// An upload has no file name, so its compression and zxid come from its content.
fn unnamed(disk: &dyn Disk, path: &Path) -> StorageResult<SnapshotFile> {
    let mut magic = [0; SNAPPY_MAGIC.len()];
    let length = disk
        .open_read(path)
        .and_then(|file| file.read_at(0, &mut magic).and(file.length()));
    let length = length.map_err(failed("read", path))?;

    let compression = match magic {
        SNAPPY_MAGIC => Compression::Snappy,
        _ if magic.starts_with(&GZIP_MAGIC) => Compression::Gzip,
        _ => Compression::None,
    };

    Ok(SnapshotFile {
        zxid: Zxid::ZERO,
        compression,
        path: path.to_owned(),
        length,
    })
}

fn load(disk: &dyn Disk, path: &Path, loader: ImageLoader) -> StorageResult<Tree> {
    let file = unnamed(disk, path)?;
    // Checksums first, so that no tree is built from a corrupt file.
    let zxid = snapshot::verify(disk, &file)?.last_processed;
    let Some(zxid) = zxid.filter(|zxid| *zxid >= Zxid::ZERO && zxid.epoch() < EPOCH_MAX) else {
        let expected =
            "a final zxid, as written since ZooKeeper 3.9 (serializeLastProcessedZxid.enabled)";
        return Err(snapshot::reader::damaged(
            &file,
            file.length,
            expected,
            "none that is valid",
        ));
    };

    Ok(snapshot::reader::load_with(disk, &SnapshotFile { zxid, ..file }, loader)?.tree)
}

fn checksum(disk: &dyn Disk, path: &Path) -> io::Result<(u64, u32)> {
    let file = disk.open_read(path)?;
    let mut buffer = vec![0; 64 << 10];
    let mut length = 0;
    let mut checksum = Checksum::default();
    while let count @ 1.. = file.read_at(length, &mut buffer)? {
        checksum.update(&buffer[..count]);
        length += count as u64;
    }
    Ok((length, checksum.value()))
}

fn create_dirs(disk: &dyn Disk, dirs: &Dirs) -> StorageResult<()> {
    [&dirs.snapshots, &dirs.logs]
        .into_iter()
        .try_for_each(|dir| create_dir(disk, dir))
}

fn create_dir(disk: &dyn Disk, dir: &Path) -> StorageResult<()> {
    disk.create_dir_all(dir)
        .map_err(failed("create directory", dir))?;

    let parent = dir
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty())
        .unwrap_or(Path::new("."));
    disk.sync_dir(parent)
        .map_err(failed("sync directory", parent))
}

fn rename(disk: &dyn Disk, from: &Path, to: &Path) -> StorageResult<()> {
    disk.rename(from, to).map_err(failed("rename", from))?;
    let mut parents = [to, from].into_iter().filter_map(Path::parent);
    parents.try_for_each(|dir| disk.sync_dir(dir).map_err(failed("sync directory", dir)))
}

fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> StorageError {
    move |error| StorageError::io(action, path, error)
}
