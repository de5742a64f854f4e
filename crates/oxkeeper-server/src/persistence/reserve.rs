//! Space that the server holds in each of its directories, for a [`Disk`] that draws on it when a
//! volume is full.
//!
//! The reserve is an unlinked file, so no other program can take it, no backup copies it, and it is
//! freed when the process ends. A few empty ones hold inodes. Each directory has its own, because
//! project quotas can make one file system act as two. No call reports a user's or a subvolume's
//! quota, so it is learnt from the first write that exceeds it.

use crate::shared::space::SpaceState;
use crate::util::lock::lock;
use oxkeeper_machine::sync::{Arc, Mutex};
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_storage::disk::BLOCK_BYTES;
use oxkeeper_storage::space::{Lack, Space, file_size_limit, is_out_of_space};
use oxkeeper_storage::{Dirs, Disk, DiskFile};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

const FILE_NAME: &str = ".reserve.tmp";
const SPARE_INODES: usize = 6;
const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// A probe doubles what it adds to the quota, within this range.
const PROBE_STEPS: std::ops::RangeInclusive<u64> = 1 << 20..=1 << 30;

pub(crate) struct Reserves {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) state: Arc<SpaceState>,
    dirs: Dirs,
    held: Mutex<BTreeMap<PathBuf, Held>>,
}

#[derive(Default)]
struct Held {
    file: Option<Box<dyn DiskFile>>,
    bytes: u64,
    inodes: Vec<Box<dyn DiskFile>>,
    /// Why the last file could not be created.
    create_failure: Option<Lack>,
    /// A file was created although no inode was reported as free.
    ignores_inode_count: bool,
    /// What the directory's files and the reserve may take together.
    quota: Option<u64>,
    probed_at: Option<Instant>,
}

impl Held {
    fn shrink_to(&mut self, bytes: u64) -> bool {
        let has_shrunk = bytes < self.bytes
            && self
                .file
                .as_ref()
                .is_some_and(|file| file.set_length(bytes).is_ok());
        if has_shrunk {
            self.bytes = bytes;
        }
        has_shrunk
    }

    /// Allocates `bytes` more, which stay only if `keeps`.
    fn allocate(&mut self, bytes: u64, keeps: bool) -> io::Result<()> {
        let file = self
            .file
            .as_ref()
            .filter(|_| self.bytes + bytes <= file_size_limit());
        let result = file
            .ok_or(ErrorKind::Unsupported)?
            .reserve(self.bytes, bytes);

        if keeps && result.is_ok() {
            self.bytes += bytes;
        } else if let Some(file) = file {
            // A failed `fallocate` may keep what it got.
            let _ = file.set_length(self.bytes);
        }
        result
    }
}

/// A directory's volume, as far as its quota allows.
#[derive(Clone, Copy)]
pub(crate) struct Measurement {
    pub space: Space,
    pub held: u64,
    pub can_create: bool,
    /// What runs out first.
    pub lack: Lack,
}

/// The kind of write, which decides how much of the reserve it may use.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Writer {
    /// The log may use the whole reserve, and then waits. Zab sees a stalled disk, so a member
    /// leaves the quorum.
    Log,
    /// Snapshots leave part of the reserve to the log, and then fail.
    Snapshots,
}

impl Reserves {
    pub(crate) fn new(disk: Arc<dyn Disk>, dirs: Dirs, state: Arc<SpaceState>) -> Arc<Reserves> {
        Arc::new(Reserves {
            disk,
            state,
            dirs,
            held: Mutex::default(),
        })
    }

    pub(crate) fn measure(&self, dir: &Path) -> Option<Measurement> {
        let mut all = lock(&self.held);
        let mut space = self.disk.space(dir)?;
        let held = all.entry(dir.to_owned()).or_default();

        let mut lack = held.create_failure;
        if let Some(quota) = held.quota {
            let free = quota.saturating_sub(self.used(dir, held));
            lack = lack.or((free < space.free).then_some(Lack::Quota));
            space = Space {
                total: space.total.min(quota),
                free: space.free.min(free),
                ..space
            };
        }

        let can_create = held.create_failure.is_none();
        let lack = lack.unwrap_or(Lack::Blocks);
        Some(Measurement {
            space,
            held: held.bytes,
            can_create,
            lack,
        })
    }

    fn used(&self, dir: &Path, held: &Held) -> u64 {
        self.disk.used_bytes(dir).unwrap_or(0) + held.bytes
    }

    fn create_unlinked(&self, dir: &Path) -> io::Result<Box<dyn DiskFile>> {
        let path = dir.join(FILE_NAME);
        self.disk
            .create(&path)
            .and_then(|file| self.disk.remove(&path).map(|()| file))
    }

    /// Replaces the inodes that were used, and finds out whether there are more.
    pub(crate) fn hold_inodes(&self, dir: &Path) {
        let mut all = lock(&self.held);
        let held = all.entry(dir.to_owned()).or_default();
        let is_doubtful = !held.ignores_inode_count && self.disk.reports_no_inodes(dir);
        let needs_proof = is_doubtful || held.create_failure.is_some();

        let failure = self
            .create_missing(dir, held, needs_proof)
            .err()
            .filter(is_out_of_space);
        held.create_failure = failure.map(|error| Lack::of_failed_create(&*self.disk, dir, &error));
        held.ignores_inode_count |=
            is_doubtful && held.create_failure.is_none() && self.disk.reports_no_inodes(dir);
    }

    /// Creates the files that `held` lacks, and with `needs_proof` one more, which it drops again.
    fn create_missing(&self, dir: &Path, held: &mut Held, needs_proof: bool) -> io::Result<()> {
        if held.file.is_none() {
            held.file = Some(self.create_unlinked(dir)?);
        }
        while held.inodes.len() < SPARE_INODES {
            held.inodes.push(self.create_unlinked(dir)?);
        }
        if needs_proof {
            self.create_unlinked(dir)?;
        }

        Ok(())
    }

    /// Reserves `wanted` bytes in `dir`, but at most `growth_max` more. On failure, or on a file
    /// system without `fallocate`, the reserve keeps its size.
    pub(crate) fn hold(&self, dir: &Path, wanted: u64, growth_max: u64) {
        let mut all = lock(&self.held);
        let Some(held) = all.get_mut(dir) else { return };

        let bytes =
            wanted.min(held.bytes + growth_max).min(file_size_limit()) / BLOCK_BYTES * BLOCK_BYTES;
        if bytes <= held.bytes {
            held.shrink_to(bytes);
        } else if held
            .allocate(bytes - held.bytes, true)
            .is_err_and(|error| error.kind() == ErrorKind::QuotaExceeded)
        {
            held.quota = Some(self.used(dir, held));
            held.probed_at = None;
            self.probe(dir, held);
        }
    }

    /// Finds out whether the quota of `dir` has been raised, or other files have left it.
    pub(crate) fn probe_quota(&self, dir: &Path) {
        if let Some(held) = lock(&self.held).get_mut(dir) {
            self.probe(dir, held);
        }
    }

    /// Raises the known quota by trial allocations of doubling size, at most once per interval.
    fn probe(&self, dir: &Path, held: &mut Held) {
        let is_due = held
            .probed_at
            .is_none_or(|at| at.elapsed() >= PROBE_INTERVAL);
        let Some(quota) = held.quota.filter(|_| is_due) else {
            return;
        };

        let used = self.used(dir, held);
        let mut step = *PROBE_STEPS.start();
        let free = quota.saturating_sub(used);
        while PROBE_STEPS.contains(&step) {
            match held.allocate(free + step, false) {
                Ok(()) => {
                    held.quota = Some(used + free + step);
                    step *= 2;
                }
                Err(error) if error.kind() == ErrorKind::QuotaExceeded => break,
                // Only the next write can tell.
                Err(_) => {
                    held.quota = None;
                    break;
                }
            }
        }

        held.probed_at = Some(Instant::now());
    }

    /// Returns once no probe is taking up the free space.
    pub(super) fn wait_for_probe(&self) {
        drop(lock(&self.held));
    }

    /// Frees what a write to `path` has lacked: an inode if `bytes` is 0, or else only about
    /// `bytes`, because another program may take whatever is left over. Returns whether it has
    /// freed anything.
    pub(super) fn release(
        &self,
        path: &Path,
        error: &io::Error,
        (space, bytes): (Space, u64),
        writer: Writer,
    ) -> bool {
        let Dirs { snapshots, logs } = &self.dirs;
        // One directory may contain the other, so the nearest counts.
        let dir = if path.ancestors().find(|dir| dir == snapshots || dir == logs) == Some(logs) {
            logs
        } else {
            snapshots
        };
        let mut all = lock(&self.held);
        let Some(held) = all.get_mut(dir) else {
            return false;
        };

        let is_log = writer == Writer::Log;
        self.state.measure_now();

        let needs_inode = bytes == 0;
        let inodes_kept = if is_log { 0 } else { SPARE_INODES / 2 };
        if needs_inode && held.inodes.len() > inodes_kept {
            return held.inodes.pop().is_some();
        }

        // Freeing blocks does not help a volume that is out of inodes.
        let is_over_quota = error.kind() == ErrorKind::QuotaExceeded;
        if needs_inode
            && !is_over_quota
            && self.disk.reports_no_inodes(dir)
            && !held.ignores_inode_count
        {
            return false;
        }

        if is_over_quota {
            held.quota = Some(self.used(dir, held));
            held.probed_at = Some(Instant::now());
        }

        // A snapshot leaves half of the reserve to the log.
        let floor = if is_log {
            0
        } else {
            space.reserve().min(held.quota.unwrap_or(u64::MAX) / 16) / 2
        };
        let step = bytes
            .max(space.reserve() / 256)
            .next_multiple_of(BLOCK_BYTES)
            + BLOCK_BYTES;
        held.shrink_to(held.bytes.saturating_sub(step).max(floor))
    }
}
