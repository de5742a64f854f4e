//! An in-memory disk with fault injection, for crash tests and the simulator.
//!
//! It injects these faults, all of which occur on real machines:
//!
//! - **Unsynced bytes are lost, kept or partly kept.** A process crash keeps them all, because they
//!   are in the page cache. A power loss may keep any prefix ([`Loss::Random`] splits at any byte,
//!   which is finer than hardware does) or, because pages are written back in any order, any subset
//!   of 512-byte sectors. A sector is written atomically. A direct write is modelled as a write and
//!   a sync, with a possible crash in between.
//! - **Unsynced directory changes are lost from some point on.** Directories are journaled, so a
//!   change never survives an earlier lost one on the same file system. There is no order between
//!   file systems ([`FaultDisk::mount`]).
//! - **A call fails.** A failed write is partial. A failed sync drops everything since the last
//!   one, because Linux marks pages clean after a failed write-back and a second sync then
//!   succeeds. The disk may be full. Other failed calls have no effect.
//! - **The process stops** between two calls or in the middle of a write.
//!
//! A crash never changes synced bytes or names. Tests corrupt those explicitly, with
//! [`FaultDisk::damage`] and [`FaultDisk::make_unreadable`].

use crate::disk::{DirEntry, Disk, DiskFile, is_whole_blocks};
use oxkeeper_types::internal::Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::legacy::Random;

const SECTOR_BYTES: usize = 512;

/// The errno for an unreadable sector.
const EIO: i32 = 5;

/// An in-memory disk. Clones share their state.
#[derive(Clone, Default)]
pub struct FaultDisk {
    state: Arc<Mutex<State>>,
}

/// What a crash does to unsynced data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Loss {
    /// Only the process stops. All data is kept, and unsynced data stays unsynced.
    Nothing,
    /// Power fails before any write-back.
    Everything,
    /// Chosen per file from this seed: nothing, everything, any prefix, or a subset of sectors is
    /// kept.
    Random(u64),
}

/// How an injected failure behaves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// The call fails. A write stores half of its bytes, a sync drops the unsynced data, and other
    /// calls have no effect.
    Once(io::ErrorKind),
    /// The process stops: this call and all later ones fail until [`FaultDisk::crash`].
    Stop,
}

/// Maps paths to inodes. The keys are `OsString`s, because `Path` compares by component, which is
/// slow.
type Names = BTreeMap<OsString, u64>;

#[derive(Default)]
struct State {
    /// A file that may not be opened.
    forbidden: Option<PathBuf>,
    inodes: BTreeMap<u64, Inode>,
    next_inode: u64,
    names: Names,
    durable_names: Names,
    /// Unsynced directory changes, oldest first.
    pending_names: Vec<NameChange>,
    dirs: BTreeSet<PathBuf>,
    /// Mount points of other file systems.
    mounts: Vec<PathBuf>,
    /// The number of mutating calls, including syncs.
    calls: u64,
    /// The call count at which to inject a fault.
    planned: Option<(u64, Fault)>,
    stopped: bool,
    /// The maximum total size of all files.
    capacity: Option<u64>,
    durable_writes: DurableWrites,
}

/// Counts the calls to [`DiskFile::write_durable_at`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DurableWrites {
    /// Aligned whole-block writes, which could bypass the page cache on a real disk.
    pub of_blocks: u64,
    pub others: u64,
    /// The total size of both kinds.
    pub bytes: u64,
}

#[derive(Default)]
struct Inode {
    bytes: Vec<u8>,
    durable: Vec<u8>,
    /// Since the last sync, oldest first.
    pending: Vec<Change>,
    /// A sync failed, so applying `pending` to `durable` no longer yields `bytes`.
    diverged: bool,
    /// Reads that cover this offset fail until it is overwritten.
    unreadable_at: Option<usize>,
}

enum Change {
    Write { offset: usize, bytes: Vec<u8> },
    Length(usize),
}

#[derive(Clone)]
enum NameChange {
    Set(PathBuf, u64),
    Remove(PathBuf),
}

impl FaultDisk {
    pub fn new() -> FaultDisk {
        FaultDisk::default()
    }

    /// The number of mutating calls so far.
    pub fn calls(&self) -> u64 {
        self.lock().calls
    }

    pub fn durable_writes(&self) -> DurableWrites {
        self.lock().durable_writes
    }

    /// Injects `fault` into the `nth` mutating call from now, counting from 1.
    pub fn fail_call(&self, nth: u64, fault: Fault) {
        let mut state = self.lock();
        state.planned = Some((state.calls + nth, fault));
    }

    #[cfg(test)]
    pub(crate) fn forbid(&self, path: &Path) {
        self.lock().forbidden = Some(path.to_path_buf());
    }

    /// The process stops now: all later calls fail until [`FaultDisk::crash`].
    pub fn stop(&self) {
        self.lock().stopped = true;
    }

    /// Cancels a planned fault, a stop and the capacity limit, without losing data.
    pub fn heal(&self) {
        let mut state = self.lock();
        state.planned = None;
        state.stopped = false;
        state.capacity = None;
    }

    /// Makes `dir` a separate file system. Renames between file systems fail.
    pub fn mount(&self, dir: &Path) {
        self.lock().mounts.push(dir.to_path_buf());
    }

    /// Limits the total size of all files.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.lock().capacity = bytes;
    }

    /// Simulates a crash and restart. Files opened earlier must not be used again.
    pub fn crash(&self, loss: Loss) {
        let mut random = Rng(match loss {
            Loss::Random(seed) => seed,
            _ => 0,
        });
        let mut state = self.lock();
        state.stopped = false;
        state.planned = None;
        if loss == Loss::Nothing {
            return;
        }

        let pending = std::mem::take(&mut state.pending_names);
        for system in 0..=state.mounts.len() {
            let changes: Vec<&NameChange> = pending
                .iter()
                .filter(|c| file_system_of(&state.mounts, c.dir()) == system)
                .collect();
            let kept = match loss {
                Loss::Random(_) => random.index(changes.len() + 1),
                _ => 0,
            };
            changes[..kept]
                .iter()
                .for_each(|change| change.apply(&mut state.durable_names));
        }

        for inode in state.inodes.values_mut() {
            let content = match loss {
                Loss::Random(_) => inode.after_power_loss(&mut random),
                _ => inode.durable.clone(),
            };
            *inode = Inode {
                bytes: content.clone(),
                durable: content,
                unreadable_at: inode.unreadable_at,
                ..Inode::default()
            };
        }

        state.names = state.durable_names.clone();
        let named: BTreeSet<u64> = state.names.values().copied().collect();
        state.inodes.retain(|id, _| named.contains(id));
    }

    /// Corrupts a file's synced bytes.
    pub fn damage(&self, path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
        let mut state = self.lock();
        let id = *state
            .names
            .get(path.as_os_str())
            .unwrap_or_else(|| panic!("no file {}", path.display()));
        let inode = state.inodes.get_mut(&id).expect("named inodes exist");

        // A rolled log is trimmed without a sync. Its new length becomes durable here.
        inode
            .pending
            .retain(|change| !matches!(change, Change::Length(_)));
        assert!(
            inode.pending.is_empty(),
            "{} has unsynced bytes",
            path.display()
        );

        change(&mut inode.bytes);
        inode.durable = inode.bytes.clone();
    }

    /// Makes reads that cover `offset` fail until it is overwritten.
    pub fn make_unreadable(&self, path: &Path, offset: usize) {
        let mut state = self.lock();
        let id = *state
            .names
            .get(path.as_os_str())
            .unwrap_or_else(|| panic!("no file {}", path.display()));
        state
            .inodes
            .get_mut(&id)
            .expect("named inodes exist")
            .unreadable_at = Some(offset);
    }

    /// Unlinks a file durably, as another process might. Open handles keep working.
    pub fn lose(&self, path: &Path) {
        let mut state = self.lock();
        state.names.remove(path.as_os_str());
        state.durable_names.remove(path.as_os_str());
    }

    /// Whether the file's content and name would survive a power loss.
    pub fn is_synced(&self, path: &Path) -> bool {
        let state = self.lock();
        let is_pending = |change: &NameChange| change.path() == path;
        let inode = state
            .names
            .get(path.as_os_str())
            .and_then(|id| state.inodes.get(id));
        inode.is_some_and(|inode| inode.pending.is_empty() && !inode.diverged)
            && !state.pending_names.iter().any(is_pending)
    }

    /// The current content of a file.
    pub fn bytes_of(&self, path: &Path) -> Option<Vec<u8>> {
        let state = self.lock();
        Some(
            state.inodes[state.names.get(path.as_os_str())?]
                .bytes
                .clone(),
        )
    }

    /// The current content of every file.
    pub fn files(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        let state = self.lock();
        state
            .names
            .iter()
            .map(|(path, id)| (path.into(), state.inodes[id].bytes.clone()))
            .collect()
    }

    /// An independent disk with the same files, fully synced and without faults.
    pub fn copy(&self) -> FaultDisk {
        let state = self.lock();
        let content = |inode: &Inode| Inode {
            bytes: inode.bytes.clone(),
            durable: inode.bytes.clone(),
            ..Inode::default()
        };

        let copied = State {
            inodes: state
                .inodes
                .iter()
                .map(|(id, inode)| (*id, content(inode)))
                .collect(),
            next_inode: state.next_inode,
            names: state.names.clone(),
            durable_names: state.names.clone(),
            dirs: state.dirs.clone(),
            mounts: state.mounts.clone(),
            ..State::default()
        };

        FaultDisk {
            state: Arc::new(Mutex::new(copied)),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state
            .lock()
            .expect("no thread panics while it holds the disk")
    }
}

impl State {
    /// Counts a mutating call, and fails it if a fault is due.
    fn count_call(&mut self) -> io::Result<()> {
        self.check_running()?;
        self.calls += 1;
        match self.planned {
            Some((at, fault)) if self.calls >= at => {
                self.planned = None;
                match fault {
                    Fault::Once(kind) => Err(io::Error::new(kind, "injected failure")),
                    Fault::Stop => {
                        self.stopped = true;
                        Err(stopped())
                    }
                }
            }
            _ => Ok(()),
        }
    }

    fn check_running(&self) -> io::Result<()> {
        if self.stopped { Err(stopped()) } else { Ok(()) }
    }

    fn inode_of(&self, path: &Path) -> io::Result<u64> {
        self.check_running()?;
        self.names
            .get(path.as_os_str())
            .copied()
            .ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "no such file"))
    }

    fn check_dir(&self, path: &Path) -> io::Result<()> {
        let dir = path.parent().unwrap_or(Path::new(""));
        if self.dirs.contains(dir) {
            Ok(())
        } else {
            Err(io::Error::new(io::ErrorKind::NotFound, "no such directory"))
        }
    }

    fn change_name(&mut self, change: NameChange) {
        change.apply(&mut self.names);
        self.pending_names.push(change);
    }

    fn check_room(&self, id: u64, length: usize) -> io::Result<()> {
        let Some(capacity) = self.capacity else {
            return Ok(());
        };

        let others: usize = self
            .inodes
            .iter()
            .filter(|(other, _)| **other != id)
            .map(|(_, i)| i.bytes.len())
            .sum();
        if (others + length) as u64 > capacity {
            return Err(io::Error::new(
                io::ErrorKind::StorageFull,
                "injected: no space left",
            ));
        }
        Ok(())
    }

    fn inode(&mut self, id: u64) -> io::Result<&mut Inode> {
        self.inodes
            .get_mut(&id)
            .ok_or_else(|| io::Error::other("file handle from before the crash"))
    }
}

/// The number of the file system that holds `path`; 0 is the root.
fn file_system_of(mounts: &[PathBuf], path: &Path) -> usize {
    mounts
        .iter()
        .position(|mount| path.starts_with(mount))
        .map_or(0, |at| at + 1)
}

fn stopped() -> io::Error {
    io::Error::new(
        io::ErrorKind::BrokenPipe,
        "injected: the process has stopped",
    )
}

impl NameChange {
    fn apply(&self, names: &mut Names) {
        match self {
            NameChange::Set(path, id) => {
                // A rename removes the inode's old name atomically.
                names.retain(|_, other| other != id);
                names.insert(path.clone().into_os_string(), *id);
            }
            NameChange::Remove(path) => {
                names.remove(path.as_os_str());
            }
        }
    }

    fn path(&self) -> &Path {
        let (NameChange::Set(path, _) | NameChange::Remove(path)) = self;
        path
    }

    fn dir(&self) -> &Path {
        self.path().parent().unwrap_or(Path::new(""))
    }
}

impl Inode {
    fn write(&mut self, offset: usize, bytes: &[u8]) {
        self.unreadable_at
            .take_if(|at| (offset..offset + bytes.len()).contains(at));
        apply_write(&mut self.bytes, offset, bytes);
        self.pending.push(Change::Write {
            offset,
            bytes: bytes.to_vec(),
        });
    }

    /// Copies only the changes, because files are large and syncs frequent.
    fn sync(&mut self) {
        if std::mem::take(&mut self.diverged) {
            self.durable = self.bytes.clone();
        } else {
            self.pending
                .iter()
                .for_each(|change| change.apply_part(&mut self.durable, change.weight()));
        }
        self.pending.clear();
    }

    fn after_power_loss(&self, random: &mut Rng) -> Vec<u8> {
        let mut content = self.durable.clone();
        match random.index(4) {
            0 => {}
            1 => content = self.bytes.clone(),
            2 => {
                let total: usize = self.pending.iter().map(Change::weight).sum();
                let mut left = random.index(total + 1);
                for change in &self.pending {
                    let taken = left.min(change.weight());
                    change.apply_part(&mut content, taken);
                    left -= taken;
                }
            }
            _ => {
                let keep_percent = 1 + random.index(99);
                for change in &self.pending {
                    change.apply_sectors(&mut content, random, keep_percent);
                }
            }
        }

        content
    }
}

impl Change {
    /// The number of units at which a crash may split it: the bytes of a write, or 1 for a length
    /// change.
    fn weight(&self) -> usize {
        match self {
            Change::Write { bytes, .. } => bytes.len(),
            Change::Length(_) => 1,
        }
    }

    fn apply_part(&self, content: &mut Vec<u8>, taken: usize) {
        match self {
            Change::Write { offset, bytes } if taken > 0 => {
                apply_write(content, *offset, &bytes[..taken])
            }
            Change::Length(length) if taken > 0 => set_length(content, *length),
            _ => {}
        }
    }

    fn apply_sectors(&self, content: &mut Vec<u8>, random: &mut Rng, keep_percent: usize) {
        match self {
            // Lengths are metadata, which is journaled in order.
            Change::Length(length) => set_length(content, *length),
            Change::Write { offset, bytes } => {
                if content.len() < offset + bytes.len() {
                    content.resize(offset + bytes.len(), 0);
                }

                let mut at = 0;
                while at < bytes.len() {
                    let end = (at + SECTOR_BYTES - (offset + at) % SECTOR_BYTES).min(bytes.len());
                    if random.index(100) < keep_percent {
                        content[offset + at..offset + end].copy_from_slice(&bytes[at..end]);
                    }
                    at = end;
                }
            }
        }
    }
}

/// Without optimisation, `Vec::resize` takes so long for a preallocated log that the disk appears
/// to hang.
fn set_length(content: &mut Vec<u8>, length: usize) {
    content.truncate(length);
    content.append(&mut vec![0; length - content.len()]);
}

fn apply_write(content: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    if content.len() < offset + bytes.len() {
        content.resize(offset + bytes.len(), 0);
    }
    content[offset..offset + bytes.len()].copy_from_slice(bytes);
}

impl Disk for FaultDisk {
    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        let mut state = self.lock();
        state.count_call()?;
        state.check_dir(path)?;

        let id = match state.names.get(path.as_os_str()) {
            Some(id) => {
                let id = *id;
                let inode = state.inode(id)?;
                inode.bytes.clear();
                inode.pending.push(Change::Length(0));
                id
            }
            None => {
                let id = state.next_inode;
                state.next_inode += 1;
                state.inodes.insert(id, Inode::default());
                state.change_name(NameChange::Set(path.to_path_buf(), id));
                id
            }
        };

        Ok(Box::new(FaultFile {
            disk: self.clone(),
            id,
        }))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        let state = self.lock();
        if state.forbidden.as_deref() == Some(path) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }

        let id = state.inode_of(path)?;
        Ok(Box::new(FaultFile {
            disk: self.clone(),
            id,
        }))
    }

    fn open_read(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.open(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.lock();
        state.count_call()?;
        let id = state.inode_of(from)?;
        if file_system_of(&state.mounts, from) != file_system_of(&state.mounts, to) {
            return Err(io::ErrorKind::CrossesDevices.into());
        }

        state.change_name(NameChange::Set(to.to_path_buf(), id));
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut state = self.lock();
        state.count_call()?;
        state.inode_of(path)?;
        state.change_name(NameChange::Remove(path.to_path_buf()));
        Ok(())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let state = self.lock();
        state.check_running()?;

        let inside = state
            .names
            .range(dir.as_os_str().to_owned()..)
            .filter_map(|(path, id)| {
                let rest = path
                    .as_encoded_bytes()
                    .strip_prefix(dir.as_os_str().as_encoded_bytes())?;
                let name =
                    str::from_utf8(rest.strip_prefix(b"/")?).expect("the names of files are text");
                (!name.contains('/')).then(|| DirEntry {
                    name: name.into(),
                    length: state.inodes[id].bytes.len() as u64,
                })
            });
        let entries = inside.collect();
        Ok(entries)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.lock();
        state.count_call()?;
        for ancestor in dir.ancestors() {
            state.dirs.insert(ancestor.to_path_buf());
        }
        Ok(())
    }

    fn is_dir(&self, path: &Path) -> bool {
        self.lock().dirs.contains(path)
    }

    fn exists(&self, path: &Path) -> bool {
        let state = self.lock();
        state.names.contains_key(path.as_os_str()) || state.dirs.contains(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.lock();
        state.count_call()?;

        // A file system has one journal, so syncing this directory also makes all earlier changes
        // durable.
        let State {
            pending_names,
            durable_names,
            mounts,
            ..
        } = &mut *state;
        let through = pending_names
            .iter()
            .rposition(|change| change.dir() == dir)
            .map_or(0, |last| last + 1);
        let system = file_system_of(mounts, dir);

        let synced = pending_names.extract_if(..through, |change| {
            file_system_of(mounts, change.dir()) == system
        });
        synced.for_each(|change| change.apply(durable_names));
        Ok(())
    }
}

struct FaultFile {
    disk: FaultDisk,
    id: u64,
}

impl DiskFile for FaultFile {
    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<usize> {
        let mut state = self.disk.lock();
        state.check_running()?;
        let Inode {
            bytes,
            unreadable_at,
            ..
        } = state.inode(self.id)?;

        let start = (offset as usize).min(bytes.len());
        let n = into.len().min(bytes.len() - start);
        if unreadable_at.is_some_and(|at| (start..start + n).contains(&at)) {
            return Err(io::Error::from_raw_os_error(EIO));
        }

        into[..n].copy_from_slice(&bytes[start..start + n]);
        Ok(n)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut state = self.disk.lock();
        state.check_running()?;

        let counted = state.count_call();
        let length = state
            .inode(self.id)?
            .bytes
            .len()
            .max(offset as usize + bytes.len());
        let result = counted.and_then(|()| state.check_room(self.id, length));

        let done = if result.is_ok() {
            bytes.len()
        } else {
            bytes.len() / 2
        };
        state.inode(self.id)?.write(offset as usize, &bytes[..done]);
        result
    }

    fn write_durable_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut state = self.disk.lock();
        let writes = &mut state.durable_writes;
        if is_whole_blocks(offset, bytes) {
            writes.of_blocks += 1;
        } else {
            writes.others += 1;
        }
        writes.bytes += bytes.len() as u64;
        drop(state);

        self.write_at(offset, bytes)?;
        self.sync_data()
    }

    fn write_to_device_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.write_at(offset, bytes)
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut state = self.disk.lock();
        state.check_running()?;
        let counted = state.count_call();
        let stopped = state.stopped;
        let inode = state.inode(self.id)?;

        match &counted {
            Ok(()) => inode.sync(),
            Err(_) if stopped => return counted,
            // The pages are now marked clean, although they were never written.
            Err(_) => {
                inode.pending.clear();
                inode.diverged = true;
            }
        }
        counted
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        let mut state = self.disk.lock();
        state.count_call()?;
        state.check_room(self.id, length as usize)?;

        let inode = state.inode(self.id)?;
        set_length(&mut inode.bytes, length as usize);
        inode.pending.push(Change::Length(length as usize));
        Ok(())
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        if length <= self.length()? {
            Ok(())
        } else {
            self.set_length(length)
        }
    }

    fn length(&self) -> io::Result<u64> {
        let mut state = self.disk.lock();
        state.check_running()?;
        Ok(state.inode(self.id)?.bytes.len() as u64)
    }
}
