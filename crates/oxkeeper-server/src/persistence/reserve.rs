//! Space that the server holds on its volumes, and a [`Disk`] that draws on it when a volume is full.
//!
//! The reserve is an unlinked file, so no other program can take it, no backup copies it, and it is freed when the
//! process ends. Only operations that are safe to repeat are retried. A sync never is: a durable write claims its
//! space first, and any failure after that is passed on.

use crate::shared::space::SpaceState;
use crate::util::lock::lock;
use oxkeeper_machine::sync::atomic::{AtomicU64, Ordering::Relaxed};
use oxkeeper_machine::sync::{Arc, Mutex};
use oxkeeper_machine::thread;
use oxkeeper_machine::time::Duration;
use oxkeeper_storage::disk::{BLOCK_BYTES, DirEntry};
use oxkeeper_storage::space::{Space, is_out_of_space};
use oxkeeper_storage::{Disk, DiskFile};
use rustix::process::{Resource, getrlimit};
use std::collections::btree_map::{BTreeMap, Entry};
use std::io;
use std::path::{Path, PathBuf};

const FILE_NAME: &str = ".reserve.tmp";
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The reserves by volume.
pub(crate) struct Reserves {
    disk: Arc<dyn Disk>,
    state: Arc<SpaceState>,
    held: Mutex<BTreeMap<u64, Held>>,
}

struct Held {
    file: Box<dyn DiskFile>,
    bytes: u64,
}

impl Held {
    fn shrink_to(&mut self, bytes: u64) -> bool {
        let has_shrunk = bytes < self.bytes && self.file.set_length(bytes).is_ok();
        if has_shrunk {
            self.bytes = bytes;
        }
        has_shrunk
    }
}

/// The kind of write, which decides how much of the reserve it may use.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Writer {
    /// The log may use the whole reserve, and then waits. Zab sees a stalled disk, so a member leaves the quorum.
    Log,
    /// Snapshots leave part of the reserve to the log, and then fail.
    Snapshots,
}

impl Reserves {
    pub fn new(disk: Arc<dyn Disk>, state: Arc<SpaceState>) -> Arc<Reserves> {
        Arc::new(Reserves { disk, state, held: Mutex::default() })
    }

    pub fn disk_for(self: &Arc<Self>, writer: Writer) -> Arc<dyn Disk> {
        Arc::new(ReserveDisk { reserves: self.clone(), writer })
    }

    /// The volume of `dir`, and the bytes that are held on it.
    pub fn measure(&self, dir: &Path) -> Option<(Space, u64)> {
        let held = lock(&self.held);
        let space = self.disk.space(dir)?;
        Some((space, held.get(&space.volume).map_or(0, |held| held.bytes)))
    }

    /// Reserves `wanted` bytes on the volume of `dir`, or as many as leave its margin free. On failure, or on a file
    /// system without `fallocate`, the reserve keeps its size.
    pub fn hold(&self, dir: &Path, wanted: u64) {
        let mut all = lock(&self.held);
        let Some(space) = self.disk.space(dir) else { return };
        let held = match all.entry(space.volume) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let path = dir.join(FILE_NAME);
                let Ok(file) = self.disk.create(&path).and_then(|file| self.disk.remove(&path).map(|()| file)) else {
                    return;
                };
                entry.insert(Held { file, bytes: 0 })
            }
        };
        // Exceeding the file size limit would raise SIGXFSZ.
        let wanted = wanted.min(getrlimit(Resource::Fsize).current.unwrap_or(u64::MAX));
        let bytes = wanted.min(held.bytes + space.free.saturating_sub(space.margin())) / BLOCK_BYTES * BLOCK_BYTES;
        if bytes <= held.bytes {
            held.shrink_to(bytes);
        } else if held.file.reserve(held.bytes, bytes - held.bytes).is_ok() {
            held.bytes = bytes;
        } else {
            // A failed `fallocate` may keep what it got.
            let _ = held.file.set_length(held.bytes);
        }
    }

    /// Frees only about `bytes`, because another program may take whatever is left over.
    fn release(&self, space: Space, bytes: u64, writer: Writer) -> bool {
        let floor = if writer == Writer::Log { 0 } else { space.reserve() / 2 };
        let step = bytes.max(space.reserve() / 256).next_multiple_of(BLOCK_BYTES) + BLOCK_BYTES;
        let mut all = lock(&self.held);
        all.get_mut(&space.volume).is_some_and(|held| held.shrink_to(held.bytes.saturating_sub(step).max(floor)))
    }
}

#[derive(Clone)]
struct ReserveDisk {
    reserves: Arc<Reserves>,
    writer: Writer,
}

impl ReserveDisk {
    fn inner(&self) -> &dyn Disk {
        &*self.reserves.disk
    }

    fn space_for(&self, path: &Path) -> Option<Space> {
        path.ancestors().skip(1).find_map(|dir| self.space(dir))
    }

    /// Repeats `operation`, which needs about `bytes` for `path`, until it has the space.
    fn retry<T>(&self, path: &Path, bytes: u64, operation: impl Fn() -> io::Result<T>) -> io::Result<T> {
        let (state, mut stalled) = (&self.reserves.state, None);
        loop {
            let error = match operation() {
                Err(error) if is_out_of_space(&error) => error,
                other => return other,
            };
            let Some(space) = self.space_for(path) else { return Err(error) };
            let writer = if state.is_installing() { Writer::Log } else { self.writer };
            if self.reserves.release(space, bytes, writer) {
                continue;
            }
            if writer == Writer::Snapshots || state.is_stopped() {
                return Err(error);
            }
            stalled.get_or_insert_with(|| {
                tracing::error!(
                    "cannot write {}: {error}, and the reserve is used up. This server acknowledges nothing until there \
                     is space. Run `oxkeeper cleanup`, remove other files or grow the volume",
                    path.display()
                );
                state.stalled()
            });
            thread::sleep(RETRY_INTERVAL);
        }
    }

    fn writable(&self, path: &Path, open: impl Fn() -> io::Result<Box<dyn DiskFile>>) -> io::Result<Box<dyn DiskFile>> {
        let file = self.retry(path, 0, open)?;
        Ok(Box::new(ReserveFile { file, path: path.to_owned(), disk: self.clone(), claimed: AtomicU64::new(0) }))
    }
}

impl Disk for ReserveDisk {
    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.writable(path, || self.inner().create(path))
    }
    fn create_direct(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.writable(path, || self.inner().create_direct(path))
    }
    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        // Opening another user's file copies and syncs it, so it is not retried.
        self.inner().open(path)
    }
    fn open_read(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.inner().open_read(path)
    }
    fn open_cold(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.inner().open_cold(path)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.retry(to, 0, || self.inner().rename(from, to))
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        self.inner().remove(path)
    }
    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.retry(to, 0, || self.inner().link(from, to))
    }
    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.inner().list(dir)
    }
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.retry(dir, 0, || self.inner().create_dir_all(dir))
    }
    fn is_dir(&self, path: &Path) -> bool {
        self.inner().is_dir(path)
    }
    fn exists(&self, path: &Path) -> bool {
        self.inner().exists(path)
    }
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.inner().sync_dir(dir)
    }
    fn space(&self, dir: &Path) -> Option<Space> {
        self.inner().space(dir)
    }
}

struct ReserveFile {
    file: Box<dyn DiskFile>,
    path: PathBuf,
    disk: ReserveDisk,
    /// The end of the last claim. The log writes zeros ahead, so most of its writes need no new one.
    claimed: AtomicU64,
}

impl ReserveFile {
    /// Allocates the range. If `fallocate` is unsupported or fails for another reason than space, this only checks the
    /// free space and leaves errors for the write to report.
    fn claim(&self, offset: u64, bytes: u64) -> io::Result<()> {
        match self.file.reserve(offset, bytes) {
            Err(error) if !is_out_of_space(&error) => match self.disk.space_for(&self.path) {
                Some(space) if space.free < bytes => Err(io::ErrorKind::StorageFull.into()),
                _ => Ok(()),
            },
            result => result,
        }
    }
}

impl DiskFile for ReserveFile {
    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<usize> {
        self.file.read_at(offset, into)
    }
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.disk.retry(&self.path, bytes.len() as u64, || self.file.write_at(offset, bytes))
    }
    fn write_durable_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let length = bytes.len() as u64;
        if offset + length > self.claimed.load(Relaxed) {
            self.disk.retry(&self.path, length, || self.claim(offset, length))?;
            self.claimed.store(offset + length, Relaxed);
        }
        self.file.write_durable_at(offset, bytes)
    }
    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }
    fn set_length(&self, length: u64) -> io::Result<()> {
        self.claimed.fetch_min(length, Relaxed);
        self.disk.retry(&self.path, 0, || self.file.set_length(length))
    }
    fn allocate(&self, length: u64) -> io::Result<()> {
        self.file.allocate(length)
    }
    fn reserve(&self, offset: u64, bytes: u64) -> io::Result<()> {
        self.file.reserve(offset, bytes)
    }
    fn length(&self) -> io::Result<u64> {
        self.file.length()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_storage::fault_disk::{Fault, FaultDisk};

    #[test]
    fn a_sync_that_fails_for_lack_of_space_is_not_retried() {
        let (inner, path) = (FaultDisk::new(), Path::new("/data/log.1"));
        inner.create_dir_all(Path::new("/data")).unwrap();
        // The real disk reports free space, which enables retries.
        let reserves = Reserves::new(Arc::new(oxkeeper_storage::RealDisk), Arc::default());
        let disk = ReserveDisk { reserves, writer: Writer::Log };
        let file = disk.writable(path, || inner.create(path)).unwrap();
        let fail = |nth| inner.fail_call(nth, Fault::Once(io::ErrorKind::StorageFull));

        fail(1);
        file.write_at(0, b"retried").unwrap();
        fail(1);
        file.sync_data().unwrap_err();
        for nth in [1, 2] {
            fail(nth);
            file.write_durable_at(0, b"not retried").unwrap_err();
        }
    }
}
