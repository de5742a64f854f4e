//! Appends to the log, and preallocates, rolls and syncs its files (DK016-DK023). A batch is
//! encoded into one buffer, which a single disk call writes and makes durable. There is no clock
//! here; a [`SyncObserver`] times the syncs.
//!
//! Preallocation has two levels. The file is extended sparsely in steps of `preAllocSize`, so a
//! sync rarely changes its length. The first write to a block still costs a metadata commit, so
//! zeros are also written a little ahead of the records. With 20 KB batches on ext4, that reduced a
//! sync from 162 µs to 106 µs. Large batches skip the zeros, because writing every byte twice costs
//! more than the metadata.
//!
//! Within preallocated space, whole blocks are written, which allows direct I/O
//! ([`DiskFile::write_durable_at`]). The last block of a batch is rewritten with the next batch.
//! Its synced bytes are unchanged, so a torn rewrite cannot lose them.

use super::block_buffer::BlockBuffer;
use super::format::{self, HEADER_BYTES};
use super::reader::SECTOR_BYTES;
use super::record::Position;
use crate::disk::{BLOCK_BYTES, Disk, DiskFile, cannot_set_length};
use crate::error::{StorageError, StorageResult};
use crate::last_synced::{BYTES_BETWEEN, LastSynced};
use crate::names::Dirs;
use crate::recovery::anchor::Anchor;
use oxkeeper_types::Zxid;
use oxkeeper_types::limits::RECORD_BYTES_MAX;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The default for [`LogOptions::zero_ahead_bytes`].
pub const ZERO_AHEAD_BYTES: u64 = 512 << 10;

/// Only batches below this many bytes are followed by zeros.
const ZEROS_FOR_BATCHES_BELOW: u64 = 64 << 10;

/// The most bytes that may be unsynced at once; a larger batch is synced in parts. Recovery relies
/// on this to distinguish a torn write from corruption, unless `.lastSynced` covers the file.
pub const UNSYNCED_BYTES_MAX: usize = 12 << 20;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogOptions {
    /// `preAllocSize`, in bytes; 0 disables preallocation.
    pub preallocate_bytes: u64,
    /// Zeros are written up to the next multiple of this, which must be a whole number of blocks.
    pub zero_ahead_bytes: u64,
    /// A batch is synced in parts of about this size. At most [`UNSYNCED_BYTES_MAX`].
    pub unsynced_bytes_max: usize,
    /// `txnLogSizeLimitInKb`, in bytes. A file that exceeds it after a sync is rolled.
    pub file_bytes_max: Option<u64>,
    /// `forceSync`. If false, a power loss can lose acknowledged writes.
    pub force_sync: bool,
    /// `jute.maxbuffer` and its extra size: a longer transaction could not be read back, so it is
    /// not written.
    pub record_bytes_max: usize,
}

impl Default for LogOptions {
    fn default() -> LogOptions {
        LogOptions {
            preallocate_bytes: 64 << 20,
            zero_ahead_bytes: ZERO_AHEAD_BYTES,
            unsynced_bytes_max: UNSYNCED_BYTES_MAX,
            file_bytes_max: None,
            force_sync: true,
            record_bytes_max: RECORD_BYTES_MAX,
        }
    }
}

/// Notified before and after each sync of a log file, so that it can time them.
pub trait SyncObserver: Send {
    fn sync_begins(&mut self, path: &Path);

    /// `file_bytes`: length of the file, for the warning about a slow sync ([`slow_sync_text`]).
    fn sync_ended(&mut self, path: &Path, file_bytes: u64);
}

/// The warning about a slow sync, in ZooKeeper's wording because operators search for it.
pub fn slow_sync_text(thread: &str, took_ms: u64, file_bytes: u64) -> String {
    format!(
        "fsync-ing the write ahead log in {thread} took {took_ms}ms which will adversely effect \
         operation latency.File size is {file_bytes} bytes. See the ZooKeeper troubleshooting \
         guide"
    )
}

/// Writes the log. The first append starts a new file instead of continuing one from an earlier
/// run.
///
/// After an error the state of the files is unknown, and no method may be called again.
/// [`crate::Persister`] enforces this.
pub struct LogWriter {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) dirs: Dirs,
    options: LogOptions,
    /// Lowers [`LogOptions::file_bytes_max`] while space is short.
    pub(crate) roll_bytes: u64,
    /// The last transaction appended, or recovered.
    last: Zxid,
    current: Option<Current>,
    /// Unwritten records, preceded by the written part of their first block.
    buffer: BlockBuffer,
    /// The first zxid of the current file, until its directory entry is synced.
    new_file: Option<Zxid>,
    /// Bytes written to log files since the start.
    bytes_appended: u64,
    observer: Option<Box<dyn SyncObserver>>,
    /// The content of `.lastSynced`, on an ensemble member; see [`crate::last_synced`].
    pub(crate) synced: Option<LastSynced>,
    /// `synced` records what a damaged log should hold, and is preserved until the log is repaired
    /// or replaced.
    pub(crate) is_evidence: bool,
    /// The value of [`LogWriter::bytes_appended`] at the last periodic update of `.lastSynced`.
    recorded_at: u64,
    /// The last zxid in the last `.lastSynced` whose writing was not deferred.
    pub(crate) recorded: Zxid,
    /// See [`crate::Persister::defer_last_synced`].
    pub(crate) defers_updates: bool,
    /// `synced` has changed since it was last written or taken.
    pub(crate) has_deferred_update: bool,
    /// The last file that was started, until [`crate::Persister::take_anchor`].
    pub(crate) anchor: Option<Anchor>,
}

/// How far [`LogWriter::write_out`] takes the records.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Destination {
    PageCache,
    Device,
    StableStorage,
}

struct Current {
    path: PathBuf,
    first: Zxid,
    file: Box<dyn DiskFile>,
    /// Bytes of header and records that were written.
    written: u64,
    /// Length of the file.
    allocated: u64,
    /// Up to here the file was written, with records or zeros.
    zeroed: u64,
}

impl LogWriter {
    /// `last` is the last transaction in the log (or of the snapshot, if that is newer): appends
    /// must come after it.
    pub fn new(disk: Arc<dyn Disk>, dirs: Dirs, options: LogOptions, last: Zxid) -> LogWriter {
        let ahead = options.zero_ahead_bytes;
        let unsynced = options.unsynced_bytes_max;
        assert!(
            ahead > 0 && ahead.is_multiple_of(BLOCK_BYTES),
            "{ahead} bytes of zeros ahead are not whole blocks"
        );
        assert!(
            unsynced <= UNSYNCED_BYTES_MAX,
            "{unsynced} unsynced bytes exceed what recovery assumes"
        );

        LogWriter {
            disk,
            dirs,
            options,
            roll_bytes: u64::MAX,
            last,
            current: None,
            buffer: BlockBuffer::default(),
            new_file: None,
            bytes_appended: 0,
            observer: None,
            synced: None,
            is_evidence: false,
            recorded_at: 0,
            recorded: Zxid::NONE,
            defers_updates: false,
            has_deferred_update: false,
            anchor: None,
        }
    }

    pub fn set_observer(&mut self, observer: Box<dyn SyncObserver>) {
        self.observer = Some(observer);
    }

    /// See [`crate::Persister::fit_to_volume`].
    pub(crate) fn fit_to_volume(&mut self, disk: Arc<dyn Disk>, margin: u64) {
        assert!(
            self.current.is_none(),
            "the open log file would bypass the new disk"
        );

        self.disk = disk;
        let zero_ahead_bytes = &mut self.options.zero_ahead_bytes;
        *zero_ahead_bytes =
            (margin / 8 / BLOCK_BYTES * BLOCK_BYTES).clamp(BLOCK_BYTES, *zero_ahead_bytes);
    }

    /// The last transaction appended.
    pub fn last(&self) -> Zxid {
        self.last
    }

    /// Bytes of records written since start-up, for `snapSizeLimitInKb`.
    pub fn bytes_appended(&self) -> u64 {
        self.bytes_appended
    }

    /// Where the next record will start in the current file. All appends must be synced.
    pub(super) fn position(&self) -> Option<Position> {
        self.current.as_ref().map(|current| Position {
            last: self.last,
            path: current.path.clone(),
            offset: current.written,
        })
    }

    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// Encodes one transaction; it is durable after [`LogWriter::sync`].
    pub fn append(&mut self, zxid: Zxid, body: &[u8]) -> StorageResult<()> {
        self.encode(zxid, body)?;
        if self.buffer.content().len() >= self.options.unsynced_bytes_max {
            self.sync()?;
        }
        Ok(())
    }

    /// Adds a transaction to the buffer, whatever that holds already.
    #[inline]
    pub(crate) fn encode(&mut self, zxid: Zxid, body: &[u8]) -> StorageResult<()> {
        if zxid <= self.last {
            let path = self
                .current
                .as_ref()
                .map_or_else(|| self.dirs.log_path(zxid), |c| c.path.clone());
            return Err(StorageError::ZxidOrder {
                path,
                last: self.last,
                got: zxid,
            });
        }

        let bytes = body.len();
        let max = self.options.record_bytes_max;
        if bytes > max {
            let path = self
                .current
                .as_ref()
                .map_or_else(|| self.dirs.log_path(zxid), |c| c.path.clone());
            return Err(StorageError::RecordTooLongToWrite {
                path,
                zxid,
                bytes,
                max,
            });
        }

        assert_eq!(
            format::body_zxid(body),
            zxid,
            "the body has a different zxid"
        );
        if self.current.is_none() {
            self.start_file(zxid)?;
            self.anchor = Some(Anchor::of_first_transaction(zxid, body));
        }

        self.buffer.append(format::record_bytes(body.len()), |out| {
            format::write_record(out, body)
        });
        self.last = zxid;
        Ok(())
    }

    /// Whether a batch may exceed [`UNSYNCED_BYTES_MAX`], because `.lastSynced` covers the current
    /// file. `deferred` is the last zxid in the last deferred update that was written.
    pub(crate) fn may_write_pieces(&self, deferred: Zxid) -> bool {
        let is_covered = |current: &Current| current.first <= self.recorded.max(deferred);
        self.current.as_ref().is_some_and(is_covered)
    }

    /// Writes the encoded transactions to the device. [`LogWriter::sync_pieces`] must follow.
    pub(crate) fn write_piece(&mut self) -> StorageResult<()> {
        self.write_out(Destination::Device)
    }

    pub(crate) fn sync_pieces(&mut self) -> StorageResult<()> {
        let current = self.current.as_ref().expect("a piece was written");
        let sync = || current.file.sync_data();
        observed(&mut self.observer, &current.path, current.allocated, sync)
            .map_err(|e| StorageError::io("sync", &current.path, e))?;
        self.sync()
    }

    /// Writes what was appended and makes it durable, unless `forceSync` is off. That takes one
    /// sync, and one more for the name of a new file. Then it updates `.lastSynced` if that is due,
    /// and closes a file that has outgrown its limit.
    pub fn sync(&mut self) -> StorageResult<()> {
        let is_name_synced = self.sync_header()?;
        self.write_out(if self.options.force_sync {
            Destination::StableStorage
        } else {
            Destination::PageCache
        })?;

        // Sync the directory after creating a file. ZooKeeper does not, so it can lose a whole new
        // log (DK021).
        let new_file = self.new_file.take();
        if new_file.is_some() && !is_name_synced {
            let dir = &self.dirs.logs;
            self.disk
                .sync_dir(dir)
                .map_err(|e| StorageError::io("sync directory", dir, e))?;
        }

        if new_file.is_some() || self.bytes_appended - self.recorded_at >= BYTES_BETWEEN {
            self.recorded_at = self.bytes_appended;
            self.record_progress(new_file)?;
        }

        self.close_if_too_long()
    }

    /// Records after a missing header count as corruption, so a power loss must not leave them.
    /// Syncs the header and the name before a first batch that could tear, and says whether it did.
    fn sync_header(&self) -> StorageResult<bool> {
        let can_tear = self.options.force_sync && self.buffer.end() > SECTOR_BYTES;
        let Some(new) = self
            .current
            .as_ref()
            .filter(|log| can_tear && log.written == 0)
        else {
            return Ok(false);
        };

        let write = || new.file.write_durable_at(0, &format::header());
        self.disk
            .sync_dir_during(&self.dirs.logs, &write)
            .map_err(|e| StorageError::io("write", &new.path, e))?;
        Ok(true)
    }

    /// All appends must be synced.
    pub(crate) fn close_if_too_long(&mut self) -> StorageResult<()> {
        let max = self
            .options
            .file_bytes_max
            .unwrap_or(u64::MAX)
            .min(self.roll_bytes);
        if self
            .current
            .as_ref()
            .is_some_and(|current| current.written > max)
        {
            self.close_file()?;
        }
        Ok(())
    }

    /// Syncs and closes the current file. The next append starts a new one, named after its zxid
    /// (DK019).
    pub fn roll(&mut self) -> StorageResult<()> {
        // Only one file may have unsynced records, or a crash could keep the second file and lose
        // the end of the first.
        self.sync()?;
        self.close_file()
    }

    fn close_file(&mut self) -> StorageResult<()> {
        let Some(current) = self.current.take() else {
            return Ok(());
        };

        self.buffer.clear();
        if current.allocated > current.written {
            // Frees the zeros that were written ahead. Readers skip them, so this need not be
            // durable, or even possible.
            match current.file.set_length(current.written) {
                Err(error) if !cannot_set_length(&error) => {
                    return Err(StorageError::io("trim", &current.path, error));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Continues after `last`, once a snapshot was installed there or the log was truncated to it.
    pub fn restart_after(&mut self, last: Zxid) -> StorageResult<()> {
        self.roll()?;
        self.last = last;
        Ok(())
    }

    fn start_file(&mut self, first: Zxid) -> StorageResult<()> {
        assert_eq!(
            self.buffer.end(),
            0,
            "bytes of another file are not written yet"
        );

        let path = self.dirs.log_path(first);
        let file = self
            .disk
            .create_direct(&path)
            .map_err(|e| StorageError::io("create", &path, e))?;

        // ZooKeeper fails to start if a log begins with zeros, so the header must be there before
        // anything extends the file. The first batch writes it again, and syncs it.
        file.write_at(0, &format::header())
            .map_err(|e| StorageError::io("write", &path, e))?;

        self.new_file = Some(first);
        self.buffer
            .append(HEADER_BYTES, |out| out.extend_from_slice(&format::header()));
        self.current = Some(Current {
            path,
            first,
            file,
            written: 0,
            allocated: 0,
            zeroed: 0,
        });
        Ok(())
    }

    /// Writes the buffered records, as whole blocks if the file is long enough.
    fn write_out(&mut self, destination: Destination) -> StorageResult<()> {
        let LogWriter {
            current: Some(current),
            buffer,
            observer,
            ..
        } = self
        else {
            return Ok(());
        };
        let end = buffer.end();
        if end == current.written {
            return Ok(());
        }

        current.preallocate(end, self.options.preallocate_bytes)?;
        let block_end = end.next_multiple_of(BLOCK_BYTES);
        let in_blocks = block_end <= current.allocated;
        if in_blocks {
            let last_block = current.allocated / BLOCK_BYTES * BLOCK_BYTES;
            let step = self.options.zero_ahead_bytes;
            let is_small = end - current.written < ZEROS_FOR_BATCHES_BELOW;
            let ahead = if is_small && block_end > current.zeroed {
                end.next_multiple_of(step)
            } else {
                block_end
            };
            buffer.pad_to(ahead.min(last_block));
        }

        let skipped = if in_blocks {
            0
        } else {
            (current.written - buffer.offset()) as usize
        };
        let from = buffer.offset() + skipped as u64;
        let bytes = &buffer.content()[skipped..];

        let Current {
            path,
            file,
            allocated,
            ..
        } = &*current;
        let done = match destination {
            Destination::PageCache => file.write_at(from, bytes),
            Destination::Device => file.write_to_device_at(from, bytes),
            Destination::StableStorage => observed(observer, path, *allocated, || {
                file.write_durable_at(from, bytes)
            }),
        };
        done.map_err(|e| StorageError::io("write", path, e))?;

        current.zeroed = current.zeroed.max(from + bytes.len() as u64);
        current.allocated = current.allocated.max(current.zeroed);
        self.bytes_appended += end - current.written;
        current.written = end;

        // Release the memory of an unusually large batch.
        buffer.written_to(end, 2 * UNSYNCED_BYTES_MAX);
        Ok(())
    }
}

/// Runs a sync, and notifies the observer before and after it.
fn observed(
    observer: &mut Option<Box<dyn SyncObserver>>,
    path: &Path,
    file_bytes: u64,
    work: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
    if let Some(observer) = observer {
        observer.sync_begins(path);
    }
    work()?;
    if let Some(observer) = observer {
        observer.sync_ended(path, file_bytes);
    }
    Ok(())
}

impl Current {
    /// Extends the file well past `end`. A full disk is not an error here, because the records
    /// themselves may still fit.
    fn preallocate(&mut self, end: u64, step: u64) -> StorageResult<()> {
        let wanted = format::padded_size(end, self.allocated.max(HEADER_BYTES as u64), step);
        if wanted <= self.allocated {
            return Ok(());
        }

        match self.file.allocate(wanted) {
            Ok(()) => {
                self.allocated = wanted;
                Ok(())
            }
            Err(e)
                if matches!(
                    e.kind(),
                    io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
                ) =>
            {
                Ok(())
            }
            Err(e) => Err(StorageError::io("preallocate", &self.path, e)),
        }
    }
}
