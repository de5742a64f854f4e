//! Disks with a limited capacity.

use crate::machine::PacedDisk;
use crate::mutants::Mutant;
use crate::swarm::RunOptions;
use oxkeeper_storage::Dirs;
use oxkeeper_storage::disk::{DirEntry, Disk, DiskFile};
use oxkeeper_storage::fault_disk::FaultDisk;
use oxkeeper_storage::space::Space;
use oxkeeper_types::internal::Rng;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

/// The size of every volume once faults are over.
const AMPLE_BYTES: u64 = 1 << 40;

/// The size of a run's volumes, if it is limited.
pub(crate) fn capacity(options: &RunOptions) -> Option<u64> {
    let r = &mut Rng::named(options.seed, "disk sizes");
    let is_limited = match options.mutant {
        None => options.overload.is_none() && options.wide && options.disk_faults && r.chance(60),
        Some(mutant) => mutant == Mutant::FullDiskUnnoticed,
    };
    is_limited.then(|| *r.pick(&[512 << 10, 1 << 20, 4 << 20]))
}

/// Whether a server of this run can be short of disk space or memory.
pub(crate) fn may_refuse(options: &RunOptions) -> bool {
    capacity(options).is_some() || super::memory::is_limited(options)
}

pub(crate) fn has_autopurge(options: &RunOptions) -> bool {
    capacity(options).is_some() && Rng::named(options.seed, "autopurge").chance(50)
}

/// One machine's volumes: that of `dataDir`, and that of `dataLogDir` if it has its own.
#[derive(Debug, Default)]
pub(crate) struct Volumes {
    /// Of each; 0 if unlimited.
    total: AtomicU64,
    pub(super) foreign: [AtomicU64; 2],
    /// In the server's unlinked files.
    held: [AtomicU64; 2],
    /// The last attempt to grow a file failed.
    pub(super) has_refused: AtomicBool,
}

impl Volumes {
    pub(crate) fn new(options: &RunOptions) -> Arc<Volumes> {
        Arc::new(Volumes {
            total: AtomicU64::new(capacity(options).unwrap_or(0)),
            ..Volumes::default()
        })
    }

    fn is_limited(&self) -> bool {
        self.total.load(Relaxed) > 0
    }

    pub(crate) fn has_refused(&self) -> bool {
        self.has_refused.load(Relaxed)
    }

    pub(crate) fn end_faults(&self) {
        if self.is_limited() {
            self.total.store(AMPLE_BYTES, Relaxed);
        }
    }

    /// The disk for a new process. The previous one's unlinked files are gone.
    pub(crate) fn limit(self: &Arc<Self>, disk: PacedDisk, dirs: &Dirs) -> Arc<dyn Disk> {
        if !self.is_limited() {
            return Arc::new(disk);
        }

        self.held.iter().for_each(|held| held.store(0, Relaxed));
        self.has_refused.store(false, Relaxed);
        Arc::new(LimitedDisk {
            disk,
            dirs: dirs.clone(),
            volumes: self.clone(),
        })
    }

    /// The free bytes if no other program used the volume.
    pub(super) fn unused(&self, disk: &FaultDisk, dirs: &Dirs, volume: usize) -> u64 {
        let files = disk
            .list([&dirs.snapshots, &dirs.logs][volume])
            .unwrap_or_default();
        let used =
            files.iter().map(|file| file.length).sum::<u64>() + self.held[volume].load(Relaxed);
        self.total.load(Relaxed).saturating_sub(used)
    }
}

#[derive(Clone)]
struct LimitedDisk {
    pub(super) disk: PacedDisk,
    pub(super) dirs: Dirs,
    pub(super) volumes: Arc<Volumes>,
}

impl LimitedDisk {
    fn volume(&self, path: &Path) -> usize {
        usize::from(!self.dirs.are_one() && path.starts_with(&self.dirs.logs))
    }

    fn free(&self, volume: usize) -> u64 {
        let unused = self.volumes.unused(&self.disk.disk, &self.dirs, volume);
        unused.saturating_sub(self.volumes.foreign[volume].load(Relaxed))
    }

    fn limited(
        &self,
        path: &Path,
        file: io::Result<Box<dyn DiskFile>>,
    ) -> io::Result<Box<dyn DiskFile>> {
        let is_reserve = path.ends_with(".reserve.tmp");
        Ok(Box::new(LimitedFile {
            file: file?,
            disk: self.clone(),
            volume: self.volume(path),
            is_reserve,
        }))
    }
}

impl Disk for LimitedDisk {
    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.limited(path, self.disk.create(path))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.limited(path, self.disk.open(path))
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

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.link(from, to)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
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
        self.disk.sync_dir(dir)
    }

    fn space(&self, dir: &Path) -> Option<Space> {
        let volume = self.volume(dir);
        let total = self.volumes.total.load(Relaxed);
        let space = Space {
            volume: volume as u64,
            total,
            free: self.free(volume),
        };
        (self.disk.mutant != Some(Mutant::FullDiskUnnoticed)).then_some(space)
    }
}

/// Files are not sparse here, so a file's length is the space that it takes.
struct LimitedFile {
    file: Box<dyn DiskFile>,
    pub(super) disk: LimitedDisk,
    volume: usize,
    /// Only counted, which spares the memory.
    is_reserve: bool,
}

impl LimitedFile {
    fn fits(&self, length: u64) -> io::Result<bool> {
        let growth = length.saturating_sub(self.length()?);
        Ok(growth == 0 || growth <= self.disk.free(self.volume))
    }

    fn require(&self, length: u64) -> io::Result<()> {
        let fits = self.fits(length)?;
        if !self.is_reserve {
            self.disk.volumes.has_refused.store(!fits, Relaxed);
        }
        if fits {
            Ok(())
        } else {
            Err(io::ErrorKind::StorageFull.into())
        }
    }
}

impl DiskFile for LimitedFile {
    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<usize> {
        self.file.read_at(offset, into)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.require(offset + bytes.len() as u64)?;
        self.file.write_at(offset, bytes)
    }

    fn write_to_device_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.require(offset + bytes.len() as u64)?;
        self.file.write_to_device_at(offset, bytes)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.require(length)?;
        if self.is_reserve {
            self.disk.volumes.held[self.volume].store(length, Relaxed);
            return Ok(());
        }
        self.file.set_length(length)
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        if self.fits(length)? {
            self.file.allocate(length)
        } else {
            Err(io::ErrorKind::StorageFull.into())
        }
    }

    fn reserve(&self, offset: u64, bytes: u64) -> io::Result<()> {
        if offset + bytes > self.length()? {
            self.set_length(offset + bytes)
        } else {
            Ok(())
        }
    }

    fn length(&self) -> io::Result<u64> {
        if self.is_reserve {
            Ok(self.disk.volumes.held[self.volume].load(Relaxed))
        } else {
            self.file.length()
        }
    }
}
