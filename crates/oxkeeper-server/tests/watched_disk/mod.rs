//! An in-memory disk with a hook before each create, listing and sync, so that a test can block or
//! fail the call.
#![allow(dead_code)]

use oxkeeper_storage::disk::{DirEntry, Disk, DiskFile};
use oxkeeper_storage::fault_disk::FaultDisk;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::sync::{Arc, Condvar, Mutex};

/// The call that follows the hook.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Call {
    Create,
    List,
    Sync,
    SyncDir,
}

type Before = Arc<dyn Fn(Call) + Send + Sync>;

pub(crate) struct WatchedDisk {
    disk: FaultDisk,
    before: Before,
    /// Counts down with each write or sync of a transaction log. The call that reaches 0 fails.
    log_calls_left: Arc<AtomicI64>,
}

struct WatchedFile {
    file: Box<dyn DiskFile>,
    before: Before,
    log_calls_left: Option<Arc<AtomicI64>>,
}

impl WatchedFile {
    fn count_call(&self) -> io::Result<()> {
        match &self.log_calls_left {
            Some(left) if left.fetch_sub(1, Relaxed) == 1 => {
                Err(io::Error::other("injected failure"))
            }
            _ => Ok(()),
        }
    }
}

impl WatchedDisk {
    pub(crate) fn new(before: impl Fn(Call) + Send + Sync + 'static) -> WatchedDisk {
        WatchedDisk {
            disk: FaultDisk::new(),
            before: Arc::new(before),
            log_calls_left: Arc::new(i64::MAX.into()),
        }
    }

    /// Fails one write or sync of the log. Other files are written in the background, and no
    /// response depends on them.
    pub(crate) fn fail_log_call(&self, nth: i64) {
        self.log_calls_left.store(nth, Relaxed);
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.log_calls_left.load(Relaxed) <= 0
    }

    fn watched(
        &self,
        path: &Path,
        file: io::Result<Box<dyn DiskFile>>,
    ) -> io::Result<Box<dyn DiskFile>> {
        let is_log = path.file_stem().is_some_and(|stem| stem == "log");
        let log_calls_left = is_log.then(|| self.log_calls_left.clone());
        Ok(Box::new(WatchedFile {
            file: file?,
            before: self.before.clone(),
            log_calls_left,
        }))
    }
}

impl Disk for WatchedDisk {
    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        (self.before)(Call::Create);
        self.watched(path, self.disk.create(path))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.watched(path, self.disk.open(path))
    }

    fn open_read(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.disk.open_read(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk.remove(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        (self.before)(Call::List);
        self.disk.list(dir)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.disk.create_dir_all(dir)
    }

    fn is_dir(&self, path: &Path) -> bool {
        self.disk.is_dir(path)
    }

    fn exists(&self, path: &Path) -> bool {
        self.disk.exists(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        (self.before)(Call::SyncDir);
        self.disk.sync_dir(dir)
    }
}

impl DiskFile for WatchedFile {
    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<usize> {
        self.file.read_at(offset, into)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        if let Err(error) = self.count_call() {
            // A failed write is torn, and the restart must cope with that.
            self.file.write_at(offset, &bytes[..bytes.len() / 2])?;
            return Err(error);
        }

        self.file.write_at(offset, bytes)
    }

    fn sync_data(&self) -> io::Result<()> {
        (self.before)(Call::Sync);
        self.count_call()?;
        self.file.sync_data()
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.file.set_length(length)
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        self.file.allocate(length)
    }

    fn length(&self) -> io::Result<u64> {
        self.file.length()
    }
}

/// Blocks syncs while it is shut.
#[derive(Clone, Default)]
pub(crate) struct Gate {
    shut: Arc<(Mutex<bool>, Condvar)>,
}

impl Gate {
    pub(crate) fn disk(&self) -> WatchedDisk {
        let gate = self.clone();
        WatchedDisk::new(move |call| {
            if call == Call::Sync {
                gate.pass();
            }
        })
    }

    pub(crate) fn shut(&self) -> Shut<'_> {
        self.set(true);
        Shut(self)
    }

    fn set(&self, shut: bool) {
        *self.shut.0.lock().unwrap() = shut;
        self.shut.1.notify_all();
    }

    pub(crate) fn pass(&self) {
        let mut shut = self.shut.0.lock().unwrap();
        while *shut {
            shut = self.shut.1.wait(shut).unwrap();
        }
    }
}

/// Opens the gate when dropped.
pub(crate) struct Shut<'a>(&'a Gate);

impl Drop for Shut<'_> {
    fn drop(&mut self) {
        self.0.set(false);
    }
}
