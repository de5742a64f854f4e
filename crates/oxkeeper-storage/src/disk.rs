//! The file system interface of the storage layer. [`crate::real_disk`] implements it over `std`,
//! and [`crate::fault_disk`] in memory with fault injection.
//!
//! Crash semantics are part of the contract. Bytes written since the last [`DiskFile::sync_data`]
//! may be kept, lost or partly kept. A name created, renamed or removed since the last
//! [`Disk::sync_dir`] of its directory may be in its old or new state. Changes to one directory
//! reach the disk in order, as on journaling file systems.

use std::io;
use std::path::Path;

/// The unit of direct I/O: a multiple of the alignment that disks and file systems require.
pub const BLOCK_BYTES: u64 = 4096;

/// A name in a directory.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct DirEntry {
    pub name: String,
    /// Bytes.
    pub length: u64,
}

/// A file system, shared by all parts of a server.
pub trait Disk: Send + Sync {
    /// Creates or truncates a file, and opens it for reading and writing.
    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>>;

    /// Like `create`, for a file written mostly with [`DiskFile::write_durable_at`]. Whole blocks
    /// bypass the page cache if the file system allows it.
    fn create_direct(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.create(path)
    }

    /// Opens an existing file for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>>;

    /// Opens an existing file without requiring write permission.
    fn open_read(&self, path: &Path) -> io::Result<Box<dyn DiskFile>>;

    /// Replaces `to` if it exists.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Creates a hard link. It may fail for any reason; the caller then copies the file.
    fn link(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Makes a file's modification time at most this old, if this disk keeps times. Not API.
    #[doc(hidden)]
    fn touch(&self, _path: &Path, _age_max: std::time::Duration) -> io::Result<()> {
        Ok(())
    }

    /// Like [`Disk::open_read`], but tries to read from the medium instead of the page cache.
    fn open_cold(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.open_read(path)
    }

    /// The regular files in a directory, sorted by name. Skips names that are not UTF-8, which are
    /// never ours.
    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>>;
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;
    fn is_dir(&self, path: &Path) -> bool;
    fn exists(&self, path: &Path) -> bool;

    /// Makes creations, renames and removals in `dir` durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Runs `work` and syncs `dir`, at the same time if possible.
    #[doc(hidden)]
    fn sync_dir_during(&self, dir: &Path, work: &dyn Fn() -> io::Result<()>) -> io::Result<()> {
        work()?;
        self.sync_dir(dir)
    }

    /// Calls [`DiskFile::sync_data`] on each file, at the same time if possible.
    fn sync_files(&self, files: &[Box<dyn DiskFile>]) -> io::Result<()> {
        files.iter().try_for_each(|file| file.sync_data())
    }

    /// The size and free space of the volume that holds `dir`, if they are known.
    fn space(&self, _dir: &Path) -> Option<Space> {
        None
    }

    /// The space that the files in `dir` take, if it is known. Logs are sparse, so their lengths do
    /// not tell.
    fn used_bytes(&self, _dir: &Path) -> Option<u64> {
        None
    }

    /// Only a hint: some file systems always report none.
    fn reports_no_inodes(&self, _dir: &Path) -> bool {
        false
    }
}

/// An open file. All I/O is positional, so a reader and a writer can share it.
pub trait DiskFile: Send + Sync {
    /// Returns the number of bytes read, which is short only at the end of the file.
    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<usize>;

    /// Writes all of `bytes`; the file grows as needed.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Writes all of `bytes`, and makes them and all earlier writes durable. Fastest for whole
    /// blocks ([`is_whole_blocks`]) in a file from [`Disk::create_direct`].
    fn write_durable_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.write_at(offset, bytes)?;
        self.sync_data()
    }

    /// Writes all of `bytes` to the device, so the call takes as long as the device needs for that
    /// many. They are durable only after [`DiskFile::sync_data`]. Not API.
    #[doc(hidden)]
    fn write_to_device_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.write_durable_at(offset, bytes)
    }

    /// Makes the content durable, with the metadata needed to read it (`fdatasync`).
    fn sync_data(&self) -> io::Result<()>;

    /// Truncates the file, or extends it with zeros.
    fn set_length(&self, length: u64) -> io::Result<()>;

    /// Extends the file with zeros to at least `length` bytes. Need not reserve disk space.
    fn allocate(&self, length: u64) -> io::Result<()>;

    /// Claims disk space for a range, extending the file with zeros if necessary, so that writing
    /// there cannot fail for lack of space. It changes no data, so unlike a sync it can be retried.
    fn reserve(&self, _offset: u64, _bytes: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn length(&self) -> io::Result<u64>;
}

/// Whether a write qualifies for direct I/O: offset, length and address are multiples of
/// [`BLOCK_BYTES`].
pub fn is_whole_blocks(offset: u64, bytes: &[u8]) -> bool {
    let block = BLOCK_BYTES as usize;
    offset.is_multiple_of(BLOCK_BYTES)
        && bytes.len().is_multiple_of(block)
        && bytes.as_ptr().addr().is_multiple_of(block)
}

/// Whether the file system lacks the call, rather than having failed to carry it out. File systems
/// differ in which of these errors they choose.
pub(crate) fn is_unsupported(error: &io::Error) -> bool {
    /// Internal to Linux, but NFS and some other drivers return it.
    const ENOTSUPP: i32 = 524;

    error.raw_os_error() == Some(ENOTSUPP)
        || matches!(
            error.kind(),
            io::ErrorKind::Unsupported | io::ErrorKind::InvalidInput
        )
}

/// Like [`is_unsupported`], for a change of length. FAT and some network file systems use EPERM.
pub(crate) fn cannot_set_length(error: &io::Error) -> bool {
    is_unsupported(error) || error.kind() == io::ErrorKind::PermissionDenied
}

/// Reads a whole file into memory.
pub fn read_all(disk: &dyn Disk, path: &Path) -> io::Result<Vec<u8>> {
    let file = disk.open_read(path)?;
    let mut bytes = vec![0; file.length()? as usize];
    let n = file.read_at(0, &mut bytes)?;
    bytes.truncate(n);
    Ok(bytes)
}

/// A volume, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Space {
    /// Equal for directories on one file system. Project quotas may still give each its own free
    /// space.
    pub volume: u64,
    pub total: u64,
    /// Available to a process without privileges.
    pub free: u64,
}
