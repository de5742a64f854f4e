//! [`Disk`] on the operating system's file system.
//!
//! It must work wherever ZooKeeper does, so each call that ZooKeeper does not make has a fallback
//! for file systems that lack it. A call that is supported and fails is always an error.

use crate::disk::{
    DirEntry, Disk, DiskFile, Space, cannot_set_length, is_unsupported, is_whole_blocks,
};
use crate::names::{is_tmp_name, tmp_name};
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;

/// The real file system. It has no state.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealDisk;

impl Disk for RealDisk {
    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        match create(path) {
            // Left behind by a server that ran as another user.
            Err(error) if is_denied(&error) && is_tmp_name(&path.to_string_lossy()) => {
                fs::remove_file(path).map_err(|_| error)?;
                boxed(create(path))
            }
            file => boxed(file),
        }
    }

    fn create_direct(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        let file = create(path)?;
        // Without direct I/O (other systems, some file systems), the same bytes go through write
        // and sync.
        Ok(Box::new(RealFile {
            direct: open_direct(path, true).ok(),
            direct_unsynced: open_direct(path, false).ok(),
            ..RealFile::new(file)
        }))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        match OpenOptions::new().read(true).write(true).open(path) {
            Err(error) if is_denied(&error) => replace_with_own_copy(path),
            file => boxed(file),
        }
    }

    fn open_read(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(RealFile {
            is_read_only: true,
            ..RealFile::new(File::open(path)?)
        }))
    }

    fn open_cold(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        let file = File::open(path)?;
        // Best effort: if eviction fails, reads come from the page cache.
        #[cfg(target_os = "linux")]
        let _ = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed);
        boxed(Ok(file))
    }

    fn sync_dir_during(&self, dir: &Path, work: &dyn Fn() -> io::Result<()>) -> io::Result<()> {
        thread::scope(|scope| {
            let builder = thread::Builder::new().name("sync".into());
            let thread = builder.spawn_scoped(scope, || self.sync_dir(dir));
            work()?;
            match thread {
                Ok(thread) => thread.join().expect("a sync does not panic"),
                Err(_) => self.sync_dir(dir),
            }
        })
    }

    fn sync_files(&self, files: &[Box<dyn DiskFile>]) -> io::Result<()> {
        let Some((first, others)) = files.split_first() else {
            return Ok(());
        };

        thread::scope(|scope| {
            let threads = Vec::from_iter(others.iter().map(|file| {
                let builder = thread::Builder::new().name("sync".into());
                builder.spawn_scoped(scope, || file.sync_data())
            }));

            let mut result = first.sync_data();
            for (file, thread) in others.iter().zip(threads) {
                result = result.and(match thread {
                    Ok(thread) => thread.join().expect("a sync does not panic"),
                    // The process is at its limit of threads.
                    Err(_) => file.sync_data(),
                });
            }
            result
        })
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        rename_over(from, to, |from, to| fs::rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::hard_link(from, to)
    }

    fn touch(&self, path: &Path, age_max: std::time::Duration) -> io::Result<()> {
        let file = File::open(path)?;
        let oldest = std::time::SystemTime::now() - age_max;
        if file.metadata()?.modified()? < oldest {
            file.set_modified(oldest)?;
        }
        Ok(())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            let length = match fs::metadata(entry.path()) {
                Ok(meta) if meta.is_file() => meta.len(),
                Ok(_) => continue,
                // A broken link is listed, so that opening it fails instead of a log being skipped.
                Err(_) if entry.path().is_symlink() => 0,
                // Purged since the directory was read.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) => return Err(error),
            };
            if let Ok(name) = entry.file_name().into_string() {
                entries.push(DirEntry { name, length });
            }
        }

        entries.sort();
        Ok(entries)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        fs::create_dir_all(dir)
    }

    fn is_dir(&self, path: &Path) -> bool {
        path.is_dir()
    }

    fn exists(&self, path: &Path) -> bool {
        path.exists()
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        match File::open(dir) {
            // A parent of the data directory need not be readable.
            Err(error) if is_denied(&error) => Ok(()),
            dir => ignore_refused_sync(dir?.sync_all()),
        }
    }

    #[cfg(target_os = "linux")]
    fn space(&self, dir: &Path) -> Option<Space> {
        use std::os::unix::fs::MetadataExt;
        // File systems without a limit report a size of 0.
        let stat = rustix::fs::statvfs(dir)
            .ok()
            .filter(|stat| stat.f_blocks > 0)?;
        Some(Space {
            volume: fs::metadata(dir).ok()?.dev(),
            total: stat.f_blocks.saturating_mul(stat.f_frsize),
            free: stat.f_bavail.saturating_mul(stat.f_frsize),
        })
    }

    fn used_bytes(&self, dir: &Path) -> Option<u64> {
        use std::os::unix::fs::MetadataExt;
        Some(
            fs::read_dir(dir)
                .ok()?
                .flatten()
                .flat_map(|entry| entry.metadata())
                .map(|file| file.blocks() * 512)
                .sum(),
        )
    }

    #[cfg(target_os = "linux")]
    fn reports_no_inodes(&self, dir: &Path) -> bool {
        rustix::fs::statvfs(dir).is_ok_and(|stat| stat.f_files > 0 && stat.f_favail == 0)
    }
}

fn create(path: &Path) -> io::Result<File> {
    OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(true)
        .open(path)
}

fn is_denied(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::PermissionDenied
}

/// Frees the name `to` first if the file system cannot replace a file, as ZooKeeper does. The same
/// errors can mean that `from` may not be moved, so the old file is kept until it has been.
fn rename_over(
    from: &Path,
    to: &Path,
    rename: impl Fn(&Path, &Path) -> io::Result<()>,
) -> io::Result<()> {
    let Err(error) = rename(from, to) else {
        return Ok(());
    };
    let is_refused =
        error.kind() == io::ErrorKind::AlreadyExists || is_denied(&error) || is_unsupported(&error);
    if !(is_refused && from.is_file() && to.is_file()) {
        return Err(error);
    }

    let name = to.file_name().unwrap_or_default().to_string_lossy();
    let old = to.with_file_name(tmp_name(&format!(".{name}.old")));
    // A crash may have left one.
    let _ = fs::remove_file(&old);
    rename(to, &old)?;

    if let Err(error) = rename(from, to) {
        rename(&old, to)?;
        return Err(error);
    }

    // The rename has succeeded, even if the old file stays.
    let _ = fs::remove_file(&old);
    Ok(())
}

/// For a read-only descriptor, which is all that a directory can have. SMB, VirtualBox folders and
/// some FUSE file systems do not sync those.
fn ignore_refused_sync(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if is_unsupported(&error) || is_denied(&error) => Ok(()),
        Err(error) if error.raw_os_error() == Some(libc::EBADF) => Ok(()),
        result => result,
    }
}

/// Makes another user's file writable by replacing it atomically, which needs write access to the
/// directory only.
fn replace_with_own_copy(path: &Path) -> io::Result<Box<dyn DiskFile>> {
    let tmp = path.with_file_name(tmp_name(".copy"));
    let copy = RealDisk.create(&tmp)?;
    io::copy(&mut File::open(path)?, &mut create(&tmp)?)?;
    copy.sync_data()?;
    drop(copy);

    RealDisk.rename(&tmp, path)?;
    RealDisk.sync_dir(&path.with_file_name("."))?;
    boxed(OpenOptions::new().read(true).write(true).open(path))
}

struct RealFile {
    file: File,
    /// The same file, opened with `O_DIRECT | O_DSYNC`: a write bypasses the page cache and returns
    /// once it is durable.
    direct: Option<File>,
    /// The same without `O_DSYNC`.
    direct_unsynced: Option<File>,
    /// The file system accepted those flags, but then rejected a write.
    direct_refused: AtomicBool,
    /// There are unsynced writes, which a direct write would not make durable.
    unsynced: AtomicBool,
    is_read_only: bool,
}

fn boxed(file: io::Result<File>) -> io::Result<Box<dyn DiskFile>> {
    Ok(Box::new(RealFile::new(file?)))
}

impl RealFile {
    fn new(file: File) -> RealFile {
        RealFile {
            file,
            direct: None,
            direct_unsynced: None,
            direct_refused: AtomicBool::new(false),
            unsynced: AtomicBool::new(false),
            is_read_only: false,
        }
    }

    /// Writes through one of the direct handles. `None` if the write needs the page cache.
    fn write_direct(
        &self,
        direct: Option<&File>,
        offset: u64,
        bytes: &[u8],
    ) -> Option<io::Result<()>> {
        if !is_whole_blocks(offset, bytes) || self.direct_refused.load(Relaxed) {
            return None;
        }

        match direct?.write_all_at(bytes, offset) {
            // The device has larger blocks, or direct I/O is unsupported after all: use the page
            // cache from now on.
            Err(error) if is_unsupported(&error) => {
                self.direct_refused.store(true, Relaxed);
                None
            }
            result => Some(result),
        }
    }
}

impl DiskFile for RealFile {
    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<usize> {
        let mut done = 0;
        while done < into.len() {
            match self.file.read_at(&mut into[done..], offset + done as u64) {
                Ok(0) => break,
                Ok(n) => done += n,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        Ok(done)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.unsynced.store(true, Relaxed);
        self.file.write_all_at(bytes, offset)
    }

    fn write_durable_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let direct = (self.direct.as_ref()).filter(|_| !self.unsynced.load(Relaxed));
        if let Some(result) = self.write_direct(direct, offset, bytes) {
            return result;
        }

        self.write_at(offset, bytes)?;
        self.sync_data()
    }

    fn write_to_device_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.unsynced.store(true, Relaxed);
        self.write_direct(self.direct_unsynced.as_ref(), offset, bytes)
            .unwrap_or_else(|| self.write_durable_at(offset, bytes))
    }

    fn sync_data(&self) -> io::Result<()> {
        if self.is_read_only {
            return ignore_refused_sync(self.file.sync_data());
        }

        self.file.sync_data()?;
        self.unsynced.store(false, Relaxed);
        Ok(())
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.file.set_len(length)
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        if length <= self.length()? {
            return Ok(());
        }

        // Sparse, as in ZooKeeper. `fallocate` would strand its blocks after a crash, and on ext4
        // even when it fails.
        match self.file.set_len(length) {
            Err(error) if cannot_set_length(&error) => self.write_at(length - 1, &[0]),
            result => result,
        }
    }

    #[cfg(target_os = "linux")]
    fn reserve(&self, offset: u64, bytes: u64) -> io::Result<()> {
        let allocate = || {
            rustix::fs::fallocate(
                &self.file,
                rustix::fs::FallocateFlags::empty(),
                offset,
                bytes,
            )
        };
        Ok(rustix::io::retry_on_intr(allocate)?)
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }
}

/// The flags come from libc, because rustix's raw backend defines `OFlags::DSYNC` as `O_SYNC`. That
/// also syncs the modification time, at the cost of a journal commit per write.
#[cfg(target_os = "linux")]
fn open_direct(path: &Path, is_durable: bool) -> io::Result<File> {
    use std::os::unix::fs::OpenOptionsExt;
    let sync = if is_durable { libc::O_DSYNC } else { 0 };
    OpenOptions::new()
        .write(true)
        .custom_flags(libc::O_DIRECT | sync)
        .open(path)
}

#[cfg(not(target_os = "linux"))]
fn open_direct(_: &Path, _: bool) -> io::Result<File> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCK: usize = crate::disk::BLOCK_BYTES as usize;

    #[test]
    fn files_follow_the_disk_contract() {
        let temp = tempfile::tempdir().unwrap();
        let dir = temp.path();
        let a = dir.join("sub/a");
        let b = dir.join("sub/b");
        RealDisk.create_dir_all(&dir.join("sub")).unwrap();

        let file = RealDisk.create(&a).unwrap();
        file.write_at(3, b"xyz").unwrap();
        file.allocate(1 << 20).unwrap();
        file.sync_data().unwrap();

        let mut bytes = [1; 8];
        assert_eq!(
            RealDisk
                .open_read(&a)
                .unwrap()
                .read_at(0, &mut bytes)
                .unwrap(),
            8
        );
        assert_eq!(
            (&bytes, file.length().unwrap()),
            (b"\0\0\0xyz\0\0", 1 << 20)
        );

        file.set_length(5).unwrap();
        assert_eq!(file.read_at(3, &mut bytes).unwrap(), 2);

        RealDisk.rename(&a, &b).unwrap();
        RealDisk.sync_dir(&dir.join("sub")).unwrap();
        assert_eq!(
            RealDisk.list(&dir.join("sub")).unwrap(),
            [DirEntry {
                name: "b".into(),
                length: 5
            }]
        );
        assert!(
            RealDisk.list(dir).unwrap().is_empty(),
            "directories are not listed"
        );
        assert_eq!(
            RealDisk.open(&a).err().unwrap().kind(),
            io::ErrorKind::NotFound
        );

        assert_eq!(
            RealDisk.create(&b).unwrap().length().unwrap(),
            0,
            "create truncates"
        );
        RealDisk.remove(&b).unwrap();
        assert!(!RealDisk.exists(&b) && RealDisk.is_dir(dir));
    }

    #[test]
    fn a_file_is_replaced_where_a_rename_cannot_do_that() {
        let temp = tempfile::tempdir().unwrap();
        let [from, to] = ["new", "old"].map(|name| temp.path().join(name));

        for (code, is_source_movable, expected) in [
            (libc::EIO, true, "old"),
            (libc::EACCES, false, "old"),
            (libc::EACCES, true, "new"),
            (libc::EPERM, true, "new"),
            (libc::EEXIST, true, "new"),
        ] {
            fs::write(&from, "new").unwrap();
            fs::write(&to, "old").unwrap();

            let result = rename_over(&from, &to, |source, target| {
                if target.exists() || (source == from.as_path() && !is_source_movable) {
                    return Err(io::Error::from_raw_os_error(code));
                }
                fs::rename(source, target)
            });

            assert_eq!(result.is_ok(), expected == "new", "{code}");
            assert_eq!(fs::read_to_string(&to).unwrap(), expected, "{code}");
        }
        assert_eq!(RealDisk.list(temp.path()).unwrap().len(), 1);
    }

    /// Nothing in `/proc` can be synced.
    #[test]
    #[cfg(target_os = "linux")]
    fn an_unsupported_sync_is_ignored_only_where_nothing_was_written() {
        RealDisk.sync_dir(Path::new("/proc")).unwrap();

        let path = Path::new("/proc/thread-self/comm");
        RealDisk.open_read(path).unwrap().sync_data().unwrap();
        RealDisk.open(path).unwrap().sync_data().unwrap_err();
    }

    #[test]
    fn preallocation_takes_no_space_and_broken_links_are_listed() {
        use std::os::unix::fs::{MetadataExt, symlink};
        let temp = tempfile::tempdir().unwrap();
        let dir = temp.path();
        RealDisk
            .create_direct(&dir.join("log.1"))
            .unwrap()
            .allocate(64 << 20)
            .unwrap();
        assert!(fs::metadata(dir.join("log.1")).unwrap().blocks() * 512 < 1 << 20);
        symlink("unmounted/log.2", dir.join("log.2")).unwrap();
        let lengths: Vec<u64> = RealDisk
            .list(dir)
            .unwrap()
            .iter()
            .map(|entry| entry.length)
            .collect();
        assert_eq!(lengths, [64 << 20, 0]);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn the_log_is_opened_with_o_dsync_and_without_o_sync() {
        // The temporary directory may be a tmpfs, which has no direct I/O on older kernels.
        let executable = std::env::current_exe().unwrap();
        let log = tempfile::NamedTempFile::new_in(executable.parent().unwrap()).unwrap();

        let direct = open_direct(log.path(), true).unwrap();
        let flags = rustix::fs::fcntl_getfl(&direct).unwrap().bits() as i32;

        // `O_SYNC` is `O_DSYNC` and one more bit.
        assert_eq!(
            flags & (libc::O_DIRECT | libc::O_SYNC),
            libc::O_DIRECT | libc::O_DSYNC
        );
    }

    #[test]
    fn direct_and_buffered_writes_are_coherent() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("log.1");
        let file = RealDisk.create_direct(&path).unwrap();
        file.allocate(1 << 20).unwrap();

        let memory = vec![7; 4 * BLOCK];
        let start = memory.as_ptr().align_offset(BLOCK);
        let mut wanted = vec![0; 6 * BLOCK];
        for (offset, bytes) in [
            (0, &memory[start..start + 2 * BLOCK]),
            (100, b"in the page cache".as_slice()),
            (BLOCK, &memory[start..start + BLOCK]),
            (5 * BLOCK - 3, b"across blocks"),
        ] {
            // Otherwise the next write would not be direct.
            file.sync_data().unwrap();
            file.write_durable_at(offset as u64, bytes).unwrap();
            wanted[offset..offset + bytes.len()].copy_from_slice(bytes);
            file.write_at(3 * BLOCK as u64, b"not durable by itself")
                .unwrap();
        }
        wanted[3 * BLOCK..3 * BLOCK + 21].copy_from_slice(b"not durable by itself");

        let mut found = vec![1; wanted.len()];
        RealDisk
            .open_read(&path)
            .unwrap()
            .read_at(0, &mut found)
            .unwrap();
        assert!(found == wanted, "the file is not what was written");
        assert_eq!(file.length().unwrap(), 1 << 20);
    }
}
