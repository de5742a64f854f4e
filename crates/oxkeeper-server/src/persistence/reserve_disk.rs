//! A [`Disk`] that draws on the [reserve](super::reserve) when a volume is full, and then waits for
//! space.
//!
//! Only operations that are safe to repeat are retried. A sync alone never is, because a failed one
//! may drop the data and let the next succeed. A durable write is, if nothing else is unsynced,
//! because it writes all that data again.

use super::reserve::{Reserves, Writer};
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::atomic::{AtomicU64, Ordering::Relaxed};
use oxkeeper_machine::thread;
use oxkeeper_machine::time::Duration;
use oxkeeper_storage::disk::DirEntry;
use oxkeeper_storage::space::{Space, is_out_of_space};
use oxkeeper_storage::{Disk, DiskFile};
use std::io;
use std::path::{Path, PathBuf};

const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Releasing may not help, as when only metadata space is short, while the space thread keeps
/// refilling the reserve.
const RELEASES_MAX: usize = 512;

impl Reserves {
    pub(crate) fn disk_for(self: &Arc<Self>, writer: Writer) -> Arc<dyn Disk> {
        Arc::new(ReserveDisk {
            reserves: self.clone(),
            writer,
        })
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
    fn retry<T>(
        &self,
        path: &Path,
        bytes: u64,
        operation: impl Fn() -> io::Result<T>,
    ) -> io::Result<T> {
        let state = &self.reserves.state;
        let mut stalled = None;
        let mut failures = 0;
        loop {
            let error = match operation() {
                Err(error) if is_out_of_space(&error) => error,
                other => return other,
            };
            let Some(space) = self.space_for(path) else {
                return Err(error);
            };

            failures += 1;
            if failures == 1 {
                // A quota probe may have taken the free space for a moment.
                self.reserves.wait_for_probe();
                continue;
            }

            let writer = if state.is_installing() {
                Writer::Log
            } else {
                self.writer
            };
            if self.reserves.release(path, &error, (space, bytes), writer)
                && failures <= RELEASES_MAX
            {
                continue;
            }
            if writer == Writer::Snapshots || state.is_stopped() {
                return Err(error);
            }

            if stalled.is_none() {
                stalled = Some(state.stalled());
                tracing::error!(
                    "cannot write {}: {error}, and the reserve is used up. This server \
                     acknowledges nothing until there is space. Run `oxkeeper cleanup`, remove \
                     other files or grow the volume",
                    path.display()
                );
            }
            thread::sleep(RETRY_INTERVAL);
        }
    }

    fn writable(
        &self,
        path: &Path,
        open: impl Fn() -> io::Result<Box<dyn DiskFile>>,
    ) -> io::Result<Box<dyn DiskFile>> {
        let file = self.retry(path, 0, open)?;

        Ok(Box::new(ReserveFile {
            file,
            path: path.to_owned(),
            disk: self.clone(),
            claimed: AtomicU64::new(0),
            unsynced_end: AtomicU64::new(0),
        }))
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

    fn touch(&self, path: &Path, age_max: Duration) -> io::Result<()> {
        self.inner().touch(path, age_max)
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

    fn sync_dir_during(&self, dir: &Path, work: &dyn Fn() -> io::Result<()>) -> io::Result<()> {
        self.inner().sync_dir_during(dir, work)
    }

    fn sync_files(&self, files: &[Box<dyn DiskFile>]) -> io::Result<()> {
        self.inner().sync_files(files)
    }

    fn space(&self, dir: &Path) -> Option<Space> {
        self.inner().space(dir)
    }
}

struct ReserveFile {
    file: Box<dyn DiskFile>,
    path: PathBuf,
    disk: ReserveDisk,
    /// The end of the last claim. The log writes zeros ahead, so most of its writes need no new
    /// one.
    claimed: AtomicU64,
    /// Where the unsynced writes end, or 0 if there are none.
    unsynced_end: AtomicU64,
}

impl ReserveFile {
    /// Allocates the range. If `fallocate` is unsupported or fails for another reason than space,
    /// this only checks the free space and leaves errors for the write to report.
    fn claim(&self, offset: u64, bytes: u64) -> io::Result<()> {
        match self.file.reserve(offset, bytes) {
            Err(error) if !is_out_of_space(&error) => match self.disk.space_for(&self.path) {
                Some(space) if space.free < bytes => Err(io::ErrorKind::StorageFull.into()),
                _ => Ok(()),
            },
            result => result,
        }
    }

    fn await_claim(&self, offset: u64, bytes: u64) -> io::Result<()> {
        if offset + bytes > self.claimed.load(Relaxed) {
            self.disk
                .retry(&self.path, bytes, || self.claim(offset, bytes))?;
            self.claimed.store(offset + bytes, Relaxed);
        }
        Ok(())
    }
}

impl DiskFile for ReserveFile {
    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<usize> {
        self.file.read_at(offset, into)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let length = bytes.len() as u64;
        self.unsynced_end.fetch_max(offset + length, Relaxed);
        self.disk
            .retry(&self.path, length, || self.file.write_at(offset, bytes))
    }

    fn write_durable_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let length = bytes.len() as u64;
        self.await_claim(offset, length)?;

        // A log's first batch includes the unsynced header.
        let rewritten_prefix = if offset == 0 { length } else { 0 };
        let has_other_unsynced_data = self.unsynced_end.load(Relaxed) > rewritten_prefix;

        // On a copy-on-write file system, rewriting a claimed block needs space again.
        let write = || self.file.write_durable_at(offset, bytes);
        let result = if has_other_unsynced_data {
            write()
        } else {
            self.disk.retry(&self.path, length, write)
        };
        result.inspect(|()| self.unsynced_end.store(0, Relaxed))
    }

    fn write_to_device_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let length = bytes.len() as u64;
        self.await_claim(offset, length)?;
        self.unsynced_end.fetch_max(offset + length, Relaxed);

        // Earlier such writes have left nothing in the page cache that a failure could drop.
        let write = || self.file.write_to_device_at(offset, bytes);
        self.disk.retry(&self.path, length, write)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file
            .sync_data()
            .inspect(|()| self.unsynced_end.store(0, Relaxed))
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.claimed.fetch_min(length, Relaxed);
        self.disk
            .retry(&self.path, 0, || self.file.set_length(length))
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
    use oxkeeper_storage::{Dirs, RealDisk};

    #[test]
    fn a_sync_that_lacks_space_is_retried_only_with_all_of_its_data() {
        let inner = FaultDisk::new();
        let path = Path::new("/data/log.1");
        inner.create_dir_all(Path::new("/data")).unwrap();
        // The real disk reports free space, which enables retries.
        let reserves = Reserves::new(
            Arc::new(RealDisk),
            Dirs::new(Path::new("/data"), None),
            Arc::default(),
        );
        let disk = ReserveDisk {
            reserves,
            writer: Writer::Log,
        };
        let file = disk.writable(path, || inner.create(path)).unwrap();
        let fail = |nth| inner.fail_call(nth, Fault::Once(io::ErrorKind::StorageFull));

        fail(1);
        file.write_at(0, b"retried").unwrap();
        fail(1);
        file.sync_data().unwrap_err();
        for nth in [1, 2] {
            fail(nth);
            file.write_durable_at(1, b"not retried").unwrap_err();
            fail(nth);
            file.write_durable_at(0, b"short").unwrap_err();
        }
        file.sync_data().unwrap();
        for nth in [1, 2] {
            fail(nth);
            file.write_durable_at(1, b"written again").unwrap();

            file.write_at(0, b"header").unwrap();
            fail(nth);
            file.write_durable_at(0, b"header and records").unwrap();
        }
    }
}
