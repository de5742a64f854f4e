//! Reads a single log file, or a whole log from a given zxid.
//!
//! [`LogFileReader`] reports how a file ends, and the caller decides what to do: recovery truncates
//! a torn tail, learner synchronisation waits for more, and tools print it.

use super::format::{self, HEADER_BYTES, RECORD_HEAD_BYTES, record_bytes};
use super::large_body::LargeBody;
use super::order::{comes_next, hides_hole, repeats_zxid};
use super::record::Position;
use super::window::{WINDOW_BYTES, Window};
use crate::disk::{Disk, DiskFile};
use crate::error::{GAP_ADVICE, LOG_ADVICE, StorageError, StorageResult};
use crate::names::{LogFile, SnapshotFile, list_logs, logs_from};
use bytes::Bytes;
use oxkeeper_types::Zxid;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub use super::record::RawRecord;

pub use super::window::Beyond;

/// The read size. Larger reads are no faster, because each then needs fresh memory from the kernel.
const CHUNK_BYTES: usize = 64 << 10;

/// The unit in which a crash may lose parts of a write. Unwritten parts of a log are zero, so an
/// all-zero sector inside a record indicates a torn write. etcd's WAL uses the same test.
pub(super) const SECTOR_BYTES: u64 = 512;

/// The result of reading from a log file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Next {
    Record(RawRecord),
    Stop(Stop),
}

/// Why reading stopped. `offset` is where the next record would start.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Stop {
    /// A length of 0, or the end of the file: the end of the log (DK015).
    Clean { offset: u64 },
    /// An incomplete record. Recovery truncates it (DK025), unless valid records follow (DK026).
    Torn {
        offset: u64,
        expected: String,
        got: String,
    },
    /// A complete but corrupt record (DK024).
    Bad {
        offset: u64,
        expected: String,
        got: String,
    },
}

impl Stop {
    pub fn offset(&self) -> u64 {
        match self {
            Stop::Clean { offset } | Stop::Torn { offset, .. } | Stop::Bad { offset, .. } => {
                *offset
            }
        }
    }

    /// Converts this into an error about `path`. `last_good` is the last transaction read.
    pub fn into_error(self, path: &Path, last_good: Zxid) -> StorageError {
        let (offset, expected, got) = match self {
            Stop::Clean { offset } => (
                offset,
                "a transaction".to_string(),
                "the end of the log".to_string(),
            ),
            Stop::Torn {
                offset,
                expected,
                got,
            }
            | Stop::Bad {
                offset,
                expected,
                got,
            } => (offset, expected, got),
        };
        StorageError::damaged(path, offset, last_good, expected, got, LOG_ADVICE)
    }
}

/// The result of opening a log file, which a crash may have left without a header.
pub enum Opened {
    Log(LogFileReader),
    /// Empty, all zeros, or a partial header (DK027).
    NoHeader,
}

/// A sequential reader of one log file.
pub struct LogFileReader {
    file: Box<dyn DiskFile>,
    path: PathBuf,
    /// Where the next record starts.
    offset: u64,
    /// The read-ahead buffer. Index `at` corresponds to `offset` in the file.
    chunk: Bytes,
    at: usize,
    /// The file length at the last check.
    length: u64,
    /// The body of the last record, if it was left in the file.
    large: Option<LargeBody>,
}

impl LogFileReader {
    /// Opens a log and checks its magic number. Like ZooKeeper, it ignores the version and dbid
    /// (DK028).
    pub fn open(disk: &dyn Disk, path: &Path) -> StorageResult<Opened> {
        let file = disk
            .open_read(path)
            .map_err(|e| StorageError::io("open", path, e))?;
        let length = file
            .length()
            .map_err(|e| StorageError::io("stat", path, e))?;

        let mut header = [0; HEADER_BYTES];
        let n = file
            .read_at(0, &mut header)
            .map_err(|e| StorageError::io("read", path, e))?;
        if header[..4] == format::MAGIC && n == HEADER_BYTES {
            let path = path.to_path_buf();
            let offset = HEADER_BYTES as u64;
            return Ok(Opened::Log(LogFileReader {
                file,
                path,
                offset,
                chunk: Bytes::new(),
                at: 0,
                length,
                large: None,
            }));
        }

        let written = header
            .iter()
            .rposition(|b| *b != 0)
            .map_or(0, |last| last + 1);
        if header[..written] == format::header()[..written] {
            let beyond = Window::new(&*file, WINDOW_BYTES)
                .look_beyond(0..length)
                .map_err(|e| StorageError::io("read", path, e))?;
            if beyond.last_record.is_none() {
                return Ok(Opened::NoHeader);
            }
        }

        let expected = format!("{:02x?} (ZKLG)", format::MAGIC);
        let got = format!("{:02x?}", &header[..4]);
        Err(StorageError::damaged(
            path,
            0,
            Zxid::NONE,
            expected,
            got,
            LOG_ADVICE,
        ))
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Where the next record starts.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// The file length at the last check.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// The next record, or why there is none. A stop discards the read-ahead, so a later call sees
    /// new appends.
    pub fn read_next(&mut self) -> StorageResult<Next> {
        self.read_next_within(usize::MAX)
    }

    /// Of a body above `bytes_max`, the record has only the start, and `large` has the whole.
    fn read_next_within(&mut self, bytes_max: usize) -> StorageResult<Next> {
        self.large = None;
        let stop = match self.read_record(bytes_max)? {
            Next::Record(record) => return Ok(Next::Record(record)),
            Next::Stop(stop) => stop,
        };

        self.discard_read_ahead();
        Ok(Next::Stop(stop))
    }

    fn read_record(&mut self, bytes_max: usize) -> StorageResult<Next> {
        let offset = self.offset;
        let have = self.fill(RECORD_HEAD_BYTES)?;
        if have < RECORD_HEAD_BYTES {
            return Ok(Next::Stop(if self.ahead().iter().all(|b| *b == 0) {
                Stop::Clean { offset }
            } else {
                torn(
                    offset,
                    "a record",
                    format!("{have} bytes and the end of the file"),
                )
            }));
        }

        let head: [u8; RECORD_HEAD_BYTES] = self.ahead()[..RECORD_HEAD_BYTES]
            .try_into()
            .expect("the buffer holds a header");
        let length = i32::from_be_bytes(head[8..].try_into().expect("4 bytes"));
        if length == 0 {
            return Ok(Next::Stop(Stop::Clean { offset }));
        }
        if length < format::BODY_BYTES_MIN as i32 {
            let expected = format!("a length of at least {}", format::BODY_BYTES_MIN);
            let got = length.to_string();
            let is_torn = has_unwritten_sector(offset, &head);
            return Ok(Next::Stop(corrupt(offset, is_torn, expected, got)));
        }

        let total = record_bytes(length as usize);
        if offset + total as u64 > self.length {
            self.length = self
                .file
                .length()
                .map_err(|e| StorageError::io("stat", &self.path, e))?;
        }

        let fits = offset + total as u64 <= self.length;
        let is_large = length as usize > bytes_max;
        if fits && (is_large || total as u64 > WINDOW_BYTES) {
            let stop = validate_in_file(&*self.file, offset, &head, total);
            if let Some(stop) = stop.map_err(|e| StorageError::io("read", &self.path, e))? {
                return Ok(Next::Stop(stop));
            }
        }
        if fits && is_large {
            return self.skip_large(&head, length as usize).map(Next::Record);
        }
        if !fits || self.fill(total)? < total {
            let left = self.length.saturating_sub(offset);
            return Ok(Next::Stop(torn(
                offset,
                format!("a record of {total} bytes"),
                format!("{left} bytes"),
            )));
        }

        if let Some(stop) = validate(offset, &self.ahead()[..total]) {
            return Ok(Next::Stop(stop));
        }

        let body = self
            .chunk
            .slice(self.at + RECORD_HEAD_BYTES..self.at + total - 1);
        self.at += total;
        self.offset += total as u64;
        // A reader that waits for a slow member must not keep a large record's buffer.
        if self.ahead().is_empty() {
            self.discard_read_ahead();
        }

        Ok(Next::Record(RawRecord {
            offset,
            zxid: format::body_zxid(&body),
            body,
        }))
    }

    /// Whether the records end cleanly at `stop`, where this reader stands.
    pub(crate) fn has_only_zeros_after(&mut self, stop: &Stop) -> StorageResult<bool> {
        Ok(matches!(stop, Stop::Clean { .. })
            && self.look_beyond(u64::MAX)?.written_end == stop.offset())
    }

    /// Skips a valid record, and returns the start of its body.
    fn skip_large(&mut self, head: &[u8], length: usize) -> StorageResult<RawRecord> {
        let offset = self.offset;
        let body_offset = offset + RECORD_HEAD_BYTES as u64;

        // The read-ahead may be older than the bytes that were validated.
        self.discard_read_ahead();
        let mut start = vec![0; format::BODY_BYTES_MIN];
        self.file
            .read_at(body_offset, &mut start)
            .map_err(|e| StorageError::io("read", &self.path, e))?;

        let checksum = u32::from_be_bytes(head[4..8].try_into().expect("4 bytes"));
        self.large = Some(LargeBody::new(body_offset, length, checksum));
        self.offset += record_bytes(length) as u64;
        Ok(RawRecord {
            offset,
            zxid: format::body_zxid(&start),
            body: start.into(),
        })
    }

    fn ahead(&self) -> &[u8] {
        &self.chunk[self.at..]
    }

    fn discard_read_ahead(&mut self) {
        self.chunk = Bytes::new();
        self.at = 0;
    }

    /// Makes at least `wanted` bytes from `offset` on available, fewer only at the end of the file.
    fn fill(&mut self, wanted: usize) -> StorageResult<usize> {
        let kept = self.ahead().len();
        if kept >= wanted {
            return Ok(kept);
        }

        // The buffer is zeroed first, so allocate no more than the file can fill.
        let rest = self.length.saturating_sub(self.offset) as usize;
        let mut chunk = vec![0; wanted.max(CHUNK_BYTES.min(rest))];
        chunk[..kept].copy_from_slice(self.ahead());
        let n = self
            .file
            .read_at(self.offset + kept as u64, &mut chunk[kept..])
            .map_err(|e| StorageError::io("read", &self.path, e))?;
        chunk.truncate(kept + n);

        self.chunk = Bytes::from(chunk);
        self.at = 0;
        Ok(kept + n)
    }

    /// After a stop, skips to the next valid record. Returns false if there is none.
    pub(crate) fn skip_to_next_record(&mut self) -> StorageResult<bool> {
        let Some(next) = self.look_beyond(u64::MAX)?.next_record else {
            return Ok(false);
        };

        self.offset = next;
        self.discard_read_ahead();
        Ok(true)
    }

    /// Examines the `window` bytes after a stop, to distinguish a torn tail from corruption.
    pub fn look_beyond(&self, window: u64) -> StorageResult<Beyond> {
        let rest = self.length.saturating_sub(self.offset).min(window);
        let beyond =
            Window::new(&*self.file, WINDOW_BYTES).look_beyond(self.offset..self.offset + rest);
        beyond.map_err(|e| StorageError::io("read", &self.path, e))
    }
}

impl Beyond {
    /// Whether a completely written record lies at or after the stop.
    pub(crate) fn has_record(&self) -> bool {
        self.last_record.is_some() || self.is_whole
    }
}

/// Validates a complete record. Returns `None` if it is valid.
fn validate(offset: u64, record: &[u8]) -> Option<Stop> {
    let end = record[record.len() - 1];
    let body = &record[RECORD_HEAD_BYTES..record.len() - 1];
    let (expected, got) = mismatch(record, body.len(), format::adler32(body), end)?;
    Some(corrupt(
        offset,
        end == 0 || has_unwritten_sector(offset, record),
        expected,
        got,
    ))
}

/// Like [`validate`], but without buffering the record: a corrupt length must not decide how much
/// is allocated.
fn validate_in_file(
    file: &dyn DiskFile,
    offset: u64,
    head: &[u8],
    total: usize,
) -> io::Result<Option<Stop>> {
    let mut window = Window::new(file, CHUNK_BYTES as u64);
    let end = offset + total as u64;
    let actual = window.body_checksum(offset..end)?;
    let end_byte = window.get(end - 1..end)?[0];
    let Some((expected, got)) = mismatch(head, total - record_bytes(0), actual, end_byte) else {
        return Ok(None);
    };

    let mut is_torn = end_byte == 0;
    let first = offset + 4;
    for piece in window.pieces(first - first % SECTOR_BYTES..end) {
        let start = piece.start.max(first);
        is_torn = is_torn || has_zero_sector(start, window.get(start..piece.end)?);
    }

    Ok(Some(corrupt(offset, is_torn, expected, got)))
}

/// What was expected and what was found, unless the record is valid.
fn mismatch(head: &[u8], body_bytes: usize, actual: u32, end: u8) -> Option<(String, String)> {
    let checksum = i64::from_be_bytes(head[..8].try_into().expect("8 bytes"));
    if end != format::RECORD_END {
        return Some((
            format!("0x42 after a record of {body_bytes} bytes"),
            format!("0x{end:02x}"),
        ));
    }

    (i64::from(actual) != checksum).then(|| {
        (
            format!("checksum 0x{checksum:x}"),
            format!("0x{actual:x} over {body_bytes} bytes"),
        )
    })
}

fn corrupt(offset: u64, is_torn: bool, expected: String, got: String) -> Stop {
    if is_torn {
        Stop::Torn {
            offset,
            expected,
            got,
        }
    } else {
        Stop::Bad {
            offset,
            expected,
            got,
        }
    }
}

/// Whether the record's part of some sector is all zeros. Ignores the first four bytes, which are
/// always zero.
fn has_unwritten_sector(offset: u64, record: &[u8]) -> bool {
    has_zero_sector(offset + 4, &record[4..])
}

fn has_zero_sector(offset: u64, record: &[u8]) -> bool {
    let mut at = 0;
    while at < record.len() {
        let to_boundary = (SECTOR_BYTES - (offset + at as u64) % SECTOR_BYTES) as usize;
        let end = (at + to_boundary).min(record.len());
        if record[at..end].iter().all(|b| *b == 0) {
            return true;
        }
        at = end;
    }
    false
}

fn torn(offset: u64, expected: impl Into<String>, got: impl Into<String>) -> Stop {
    Stop::Torn {
        offset,
        expected: expected.into(),
        got: got.into(),
    }
}

/// Reads a log from a given zxid, across files, even while it is being written (DK032).
pub struct LogReader {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// The remaining files, newest first.
    files: Vec<LogFile>,
    current: Option<(LogFile, LogFileReader)>,
    /// The first zxid to return.
    from: Zxid,
    /// The last transaction read, including skipped ones.
    last: Option<Zxid>,
    /// The zxids of the snapshots.
    snapshots: Vec<Zxid>,
}

impl LogReader {
    /// Reads transactions with `zxid >= from`, starting in the newest file that may hold the first
    /// of them.
    pub fn open(disk: Arc<dyn Disk>, dir: &Path, from: Zxid) -> StorageResult<LogReader> {
        let files = logs_from(&list_logs(&*disk, dir)?, from)
            .iter()
            .rev()
            .cloned()
            .collect();
        Ok(LogReader {
            disk,
            dir: dir.to_path_buf(),
            files,
            current: None,
            from,
            last: None,
            snapshots: Vec::new(),
        })
    }

    /// Before the first read: continues at `position`, if that is in the first file.
    pub(super) fn skip_to(&mut self, position: &Position) -> StorageResult<()> {
        self.open_next()?;
        if let Some((file, reader)) = &mut self.current
            && file.path == position.path
        {
            reader.offset = position.offset;
            self.last = Some(position.last);
        }
        Ok(())
    }

    /// Supplies the snapshots, complete or not, which reveal gaps at epoch boundaries.
    pub fn with_snapshots(mut self, snapshots: &[SnapshotFile]) -> LogReader {
        self.snapshots = snapshots.iter().map(|snapshot| snapshot.zxid).collect();
        self
    }

    /// Reads from the file of the last transaction.
    pub(super) fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let (_, reader) = self.current.as_ref().ok_or(io::ErrorKind::NotFound)?;
        reader.file.read_at(offset, buffer)
    }

    /// The total size of the files left to read, for comparison with a snapshot
    /// (`snapshotSizeFactor`).
    pub fn size_bytes(&self) -> u64 {
        self.files.iter().map(|f| f.length).sum::<u64>()
            + self.current.as_ref().map_or(0, |(f, _)| f.length)
    }

    /// The next transaction, or `None` at the current end of the log; a later call sees new
    /// appends. Fails on a gap, or on corruption in any file but the last.
    pub fn read_next(&mut self) -> StorageResult<Option<RawRecord>> {
        let next = self.read_next_within(usize::MAX)?;
        Ok(next.map(|(record, _)| record))
    }

    /// Leaves a body above `bytes_max` in the file. The record then has only its start.
    pub(crate) fn read_next_within(
        &mut self,
        bytes_max: usize,
    ) -> StorageResult<Option<(RawRecord, Option<LargeBody>)>> {
        loop {
            if self.current.is_none() && !self.open_next()? {
                return Ok(None);
            }

            let Some((_, reader)) = &mut self.current else {
                unreachable!("opened above")
            };
            match reader.read_next_within(bytes_max)? {
                // Skip duplicates, and error records that are not part of the history.
                Next::Record(record) if self.last.is_some_and(|last| record.zxid <= last) => {}
                Next::Record(record)
                    if repeats_zxid(self.last.unwrap_or(Zxid(i64::MIN)), &record) => {}
                Next::Record(record) => {
                    // A gap at an epoch boundary matters only within the requested range.
                    let is_hole = |last: Zxid| {
                        let is_hidden =
                            last >= self.from && hides_hole(last, record.zxid, &self.snapshots);
                        !comes_next(last, record.zxid) || is_hidden
                    };
                    if let Some(last) = self.last.filter(|last| is_hole(*last)) {
                        let path = reader.path().to_path_buf();
                        let offset = record.offset;
                        return Err(StorageError::Gap {
                            path,
                            offset,
                            last,
                            got: record.zxid,
                            advice: GAP_ADVICE,
                        });
                    }

                    self.last = Some(record.zxid);
                    if record.zxid >= self.from {
                        return Ok(Some((record, reader.large.take())));
                    }
                }
                Next::Stop(stop) => {
                    if !self.advance_file(stop, bytes_max)? {
                        return Ok(None);
                    }
                }
            }
        }
    }

    /// Moves on to the next file. Returns false if there is none yet.
    fn advance_file(&mut self, stop: Stop, bytes_max: usize) -> StorageResult<bool> {
        let (file, reader) = self.current.as_mut().expect("a file was being read");
        if self.files.is_empty() {
            let newer = list_logs(&*self.disk, &self.dir)?
                .into_iter()
                .rev()
                .take_while(|f| f.first > file.first);
            self.files = newer.collect();
            if self.files.is_empty() {
                // A record in the live file may be half written; a later call will see all of it.
                return Ok(false);
            }

            // The writer may have appended to this file between the stop and the roll.
            if reader.has_record(bytes_max)? {
                return Ok(true);
            }
        }

        if let Stop::Bad { .. } = stop {
            return Err(stop.into_error(reader.path(), self.last.unwrap_or(file.first)));
        }

        self.current = None;
        Ok(true)
    }

    fn open_next(&mut self) -> StorageResult<bool> {
        if self.files.is_empty() {
            // No file existed yet, or the last one had no header yet.
            let from = self
                .last
                .map_or(self.from, |last| Zxid(last.0.saturating_add(1)));
            self.files = logs_from(&list_logs(&*self.disk, &self.dir)?, from)
                .iter()
                .rev()
                .cloned()
                .collect();
        }

        while let Some(file) = self.files.pop() {
            match LogFileReader::open(&*self.disk, &file.path)? {
                Opened::Log(reader) => {
                    self.current = Some((file, reader));
                    return Ok(true);
                }
                Opened::NoHeader => {}
            }
        }
        Ok(false)
    }
}

impl LogFileReader {
    /// Whether a record follows, which is left to be read.
    fn has_record(&mut self, bytes_max: usize) -> StorageResult<bool> {
        let offset = self.offset;
        let next = self.read_next_within(bytes_max)?;
        self.offset = offset;
        self.discard_read_ahead();
        Ok(matches!(next, Next::Record(_)))
    }
}

/// The zxid of the last complete transaction in a log, if any (`getLastLoggedZxid`).
pub fn last_logged_zxid(disk: &dyn Disk, dir: &Path) -> StorageResult<Option<Zxid>> {
    for file in list_logs(disk, dir)?.iter().rev() {
        let Opened::Log(mut reader) = LogFileReader::open(disk, &file.path)? else {
            continue;
        };

        let mut last = None;
        while let Next::Record(record) = reader.read_next()? {
            last = Some(record.zxid);
        }
        if last.is_some() {
            return Ok(last);
        }
    }

    Ok(None)
}
