//! An in-memory disk with a hook before each create, listing and sync, so that a test can block or fail the call.
#![allow(dead_code)]

use oxkeeper_storage::disk::{DirEntry, Disk, DiskFile};
use oxkeeper_storage::fault_disk::FaultDisk;
use std::io;
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex};

/// The call that follows the hook.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Call {
    Create,
    List,
    Sync,
    SyncDir,
}

type Before = Arc<dyn Fn(Call) + Send + Sync>;

pub struct WatchedDisk {
    pub disk: FaultDisk,
    /// The event journal is written in the background and may fail, so it must not take a fault that is meant for the data.
    journal: FaultDisk,
    before: Before,
}

struct WatchedFile {
    file: Box<dyn DiskFile>,
    before: Before,
}

impl WatchedDisk {
    pub fn new(before: impl Fn(Call) + Send + Sync + 'static) -> WatchedDisk {
        WatchedDisk { disk: FaultDisk::new(), journal: FaultDisk::new(), before: Arc::new(before) }
    }

    fn disk_of(&self, path: &Path) -> &FaultDisk {
        if path.iter().any(|name| name == ".incidents") { &self.journal } else { &self.disk }
    }

    fn watched(&self, file: io::Result<Box<dyn DiskFile>>) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(WatchedFile { file: file?, before: self.before.clone() }))
    }
}

impl Disk for WatchedDisk {
    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        (self.before)(Call::Create);
        self.watched(self.disk_of(path).create(path))
    }
    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.watched(self.disk_of(path).open(path))
    }
    fn open_read(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.disk_of(path).open_read(path)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk_of(from).rename(from, to)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk_of(path).remove(path)
    }
    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        (self.before)(Call::List);
        self.disk_of(dir).list(dir)
    }
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.disk_of(dir).create_dir_all(dir)
    }
    fn is_dir(&self, path: &Path) -> bool {
        self.disk_of(path).is_dir(path)
    }
    fn exists(&self, path: &Path) -> bool {
        self.disk_of(path).exists(path)
    }
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        (self.before)(Call::SyncDir);
        self.disk_of(dir).sync_dir(dir)
    }
}

impl DiskFile for WatchedFile {
    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<usize> {
        self.file.read_at(offset, into)
    }
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.file.write_at(offset, bytes)
    }
    fn sync_data(&self) -> io::Result<()> {
        (self.before)(Call::Sync);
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
pub struct Gate {
    shut: Arc<(Mutex<bool>, Condvar)>,
}

impl Gate {
    pub fn disk(&self) -> WatchedDisk {
        let gate = self.clone();
        WatchedDisk::new(move |call| {
            if call == Call::Sync {
                gate.pass();
            }
        })
    }
    pub fn shut(&self) -> Shut<'_> {
        self.set(true);
        Shut(self)
    }
    fn set(&self, shut: bool) {
        *self.shut.0.lock().unwrap() = shut;
        self.shut.1.notify_all();
    }
    pub fn pass(&self) {
        let mut shut = self.shut.0.lock().unwrap();
        while *shut {
            shut = self.shut.1.wait(shut).unwrap();
        }
    }
}

/// Opens the gate when dropped.
pub struct Shut<'a>(&'a Gate);

impl Drop for Shut<'_> {
    fn drop(&mut self) {
        self.0.set(false);
    }
}
