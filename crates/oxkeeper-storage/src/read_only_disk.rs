//! A read-only view of a disk, for the scrub and for tools that inspect a running server's files.

use crate::disk::{DirEntry, Disk, DiskFile};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Called with the size of each read, before it happens. An error cancels the scrub, but it must
/// not be `Interrupted`, which retries the read.
pub type Pace = Arc<dyn Fn(usize) -> io::Result<()> + Send + Sync>;

pub(crate) struct ReadOnlyDisk {
    pub disk: Arc<dyn Disk>,
    pub pace: Pace,
    pub bypass_cache: bool,
    /// Directories that are listed as they once were.
    pub listings: BTreeMap<PathBuf, Vec<DirEntry>>,
}

impl ReadOnlyDisk {
    pub(crate) fn new(disk: Arc<dyn Disk>, pace: Pace) -> ReadOnlyDisk {
        ReadOnlyDisk {
            disk,
            pace,
            bypass_cache: false,
            listings: BTreeMap::new(),
        }
    }
}

struct PacedFile {
    file: Box<dyn DiskFile>,
    pace: Pace,
}

fn read_only<T>() -> io::Result<T> {
    Err(io::Error::new(
        io::ErrorKind::Unsupported,
        "this view of the disk is read-only",
    ))
}

impl Disk for ReadOnlyDisk {
    fn create(&self, _: &Path) -> io::Result<Box<dyn DiskFile>> {
        read_only()
    }

    fn open(&self, _: &Path) -> io::Result<Box<dyn DiskFile>> {
        read_only()
    }

    fn open_read(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        let file = if self.bypass_cache {
            self.disk.open_cold(path)?
        } else {
            self.disk.open_read(path)?
        };
        Ok(Box::new(PacedFile {
            file,
            pace: self.pace.clone(),
        }))
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        read_only()
    }

    fn remove(&self, _: &Path) -> io::Result<()> {
        read_only()
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.listings
            .get(dir)
            .cloned()
            .map_or_else(|| self.disk.list(dir), Ok)
    }

    fn create_dir_all(&self, _: &Path) -> io::Result<()> {
        read_only()
    }

    fn is_dir(&self, path: &Path) -> bool {
        self.disk.is_dir(path)
    }

    fn exists(&self, path: &Path) -> bool {
        self.disk.exists(path)
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        read_only()
    }
}

impl DiskFile for PacedFile {
    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<usize> {
        (self.pace)(into.len())?;
        self.file.read_at(offset, into)
    }

    fn write_at(&self, _: u64, _: &[u8]) -> io::Result<()> {
        read_only()
    }

    fn sync_data(&self) -> io::Result<()> {
        read_only()
    }

    fn set_length(&self, _: u64) -> io::Result<()> {
        read_only()
    }

    fn allocate(&self, _: u64) -> io::Result<()> {
        read_only()
    }

    fn length(&self) -> io::Result<u64> {
        self.file.length()
    }
}
