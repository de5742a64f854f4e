//! A disk with latency: a sync takes simulated time, during which other threads run.

use super::heap::unmeasured;
use super::kernel::{fail, park, with};
use crate::mutants::Mutant;
use oxkeeper_storage::disk::{DirEntry, Disk, DiskFile};
use oxkeeper_storage::fault_disk::FaultDisk;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};

/// The interval between checks for the end of a slow or hung disk.
const POLL_US: u64 = 20_000;

/// A disk's speed, as set by faults.
#[derive(Debug, Default)]
pub struct Pace {
    /// Microseconds of a sync.
    pub sync_us: AtomicU64,
    /// The minimum for a snapshot.
    pub snapshot_us: AtomicU64,
    /// A factor on every sync.
    pub slowness: AtomicU64,
    /// Files of this kind ([`is_slow`]) are slower by `slow_times`.
    pub slow_kind: AtomicUsize,
    pub slow_times: AtomicU64,
    /// Syncs block.
    pub hangs: AtomicBool,
    /// The minimum duration of the next log sync.
    pub next_us: AtomicU64,
    /// When the log thread's current sync began, in simulated microseconds; 0 if there is none.
    pub since: AtomicU64,
}

#[derive(Clone)]
pub struct PacedDisk {
    pub disk: FaultDisk,
    pub pace: Arc<Pace>,
    pub mutant: Option<Mutant>,
}

impl PacedDisk {
    /// A sync takes time, and has a crash point on each side.
    fn sync(&self, name: &str, work: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let of_log = with(|kernel| kernel.thread_name() == "disk");
        if of_log {
            self.pace.since.store(with(|kernel| kernel.now), Relaxed);
        }

        pass_point("before the disk works");
        self.wait(name, of_log);
        let mut done = unmeasured(work);
        if self.mutant == Some(Mutant::SyncErrorSwallowed) {
            done = Ok(());
        }
        pass_point("after the disk has worked");

        if of_log {
            self.pace.since.store(0, Relaxed);
        }
        done
    }

    /// Installing a leader's snapshot blocks the log and has a time limit. A local snapshot has
    /// neither constraint, so it is slower.
    fn snapshot_us(&self, of_log: bool) -> u64 {
        self.pace.snapshot_us.load(Relaxed) * if of_log { 1 } else { 8 }
    }

    fn wait(&self, name: &str, of_log: bool) {
        let Some(us) = with(|kernel| {
            kernel
                .current()
                .map(|_| kernel.random().around(self.pace.sync_us.load(Relaxed)))
        }) else {
            return;
        };

        let us = us.max(if of_log {
            self.pace.next_us.swap(0, Relaxed)
        } else {
            0
        });
        let us = us.max(if is_snapshot(name) {
            self.snapshot_us(of_log)
        } else {
            0
        });

        let begin = with(|kernel| kernel.now);
        loop {
            let now = with(|kernel| kernel.now);
            let slow_file = is_slow(self.pace.slow_kind.load(Relaxed), name);
            let times = if slow_file {
                self.pace.slow_times.load(Relaxed)
            } else {
                1
            };
            let end = begin + us * times * self.pace.slowness.load(Relaxed).max(1);
            let hangs = self.pace.hangs.load(Relaxed);
            if !hangs && now >= end {
                return;
            }

            let pause = if hangs {
                POLL_US
            } else {
                (end - now).min(POLL_US)
            };
            park(Some(with(|kernel| {
                kernel.clock().monotonic_us(now + pause)
            })));
        }
    }
}

/// A crash point.
pub(crate) fn pass_point(name: &'static str) {
    if with(|kernel| kernel.point(name) || kernel.is_crash_due()) {
        fail();
    }
}

fn is_log(path: &Path) -> bool {
    path.file_name()
        .is_some_and(|name| name.to_string_lossy().starts_with("log."))
}

/// Increments the zxid in a snapshot's name. Other names are unchanged.
fn one_later(path: &Path) -> PathBuf {
    let zxid = path
        .file_name()
        .and_then(|name| i64::from_str_radix(name.to_str()?.strip_prefix("snapshot.")?, 16).ok());
    zxid.map_or(path.to_path_buf(), |zxid| {
        path.with_file_name(format!("snapshot.{:x}", zxid + 1))
    })
}

struct PacedFile {
    name: String,
    file: Box<dyn DiskFile>,
    disk: PacedDisk,
}

impl PacedDisk {
    fn paced(
        &self,
        path: &Path,
        file: io::Result<Box<dyn DiskFile>>,
    ) -> io::Result<Box<dyn DiskFile>> {
        let name = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        Ok(Box::new(PacedFile {
            name,
            file: file?,
            disk: self.clone(),
        }))
    }
}

impl Disk for PacedDisk {
    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        pass_point("before a file is made");
        self.paced(path, unmeasured(|| self.disk.create(path)))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.paced(path, self.disk.open(path))
    }

    fn open_read(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.disk.open_read(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        pass_point("before a file is named");
        if self.mutant == Some(Mutant::SnapshotNamedTooLate) {
            return self.disk.rename(from, &one_later(to));
        }

        // The disk thread names only the snapshots that a leader has sent.
        let installs = from
            .file_name()
            .is_some_and(|name| is_snapshot(&name.to_string_lossy()))
            && with(|kernel| kernel.thread_name() == "disk");
        if !installs {
            return self.disk.rename(from, to);
        }

        pass_point("before an image is installed");
        self.disk
            .rename(from, to)
            .inspect(|()| pass_point("after an image was installed"))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        pass_point("before a file is removed");
        let stays = matches!(
            self.mutant,
            Some(Mutant::SnapshotBesideLog | Mutant::LostTruncation)
        ) && is_log(path);
        if stays {
            Ok(())
        } else {
            self.disk.remove(path)
        }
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
        self.sync("", || self.disk.sync_dir(dir))
    }
}

impl DiskFile for PacedFile {
    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<usize> {
        self.file.read_at(offset, into)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        pass_point("before a write");
        let done = unmeasured(|| self.file.write_at(offset, bytes));
        if self.disk.mutant == Some(Mutant::SyncErrorSwallowed) {
            done.or(Ok(()))
        } else {
            done
        }
    }

    fn write_durable_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.write_at(offset, bytes)?;
        self.sync_data()
    }

    fn write_to_device_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        pass_point("before a piece of a long batch");
        self.write_at(offset, bytes)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.disk.sync(&self.name, || self.file.sync_data())
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        let cuts = length < self.file.length()?;
        if cuts && self.disk.mutant == Some(Mutant::LostTruncation) {
            Ok(())
        } else {
            unmeasured(|| self.file.set_length(length))
        }
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        unmeasured(|| self.file.allocate(length))
    }

    fn length(&self) -> io::Result<u64> {
        self.file.length()
    }
}

/// File name prefixes: logs, snapshots being written, and epochs.
pub(crate) const KINDS: [&str; 4] = ["", "log.", ".snapshot.", "acceptedEpoch"];

/// Whether this file is of the slow `kind` that [`World::slow_files`] has set.
fn is_slow(kind: usize, name: &str) -> bool {
    kind > 0 && name.starts_with(KINDS[kind])
}

/// Whether this is a snapshot that is being written.
fn is_snapshot(name: &str) -> bool {
    name.starts_with(KINDS[2])
}
