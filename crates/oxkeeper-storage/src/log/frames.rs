//! Reads the records of a log without validating them, for tools that dump, repair or truncate
//! files.
//!
//! It stops and fails at the same points as ZooKeeper's tools. The server uses [`super::reader`]
//! instead.

use super::format::HEADER_BYTES;
use crate::disk::Disk;
use crate::error::{StorageError, StorageResult};
use crate::snapshot::compression::{FileSource, read_full};
use bytes::Bytes;
use oxkeeper_types::limits::RECORD_BYTES_MAX;
use std::io::{self, BufReader};
use std::path::Path;

/// The unvalidated header of a log file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Header {
    pub magic: [u8; 4],
    pub version: i32,
    pub dbid: i64,
    pub bytes: [u8; HEADER_BYTES],
}

/// A record's stored checksum and body.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Frame {
    pub checksum: i64,
    pub body: Bytes,
}

/// Why reading cannot continue.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The message matches ZooKeeper's decoder.
    #[error("Unreasonable length = {0}")]
    Length(i32),
    #[error("the file ends in the middle of it")]
    EndOfFile,
}

/// A sequential reader of a log file.
pub struct Frames {
    source: BufReader<FileSource>,
    /// The number of unread bytes in the file.
    left: u64,
}

impl Frames {
    pub fn open(disk: &dyn Disk, path: &Path) -> StorageResult<Frames> {
        let file = disk
            .open_read(path)
            .map_err(|e| StorageError::io("open", path, e))?;
        let left = file
            .length()
            .map_err(|e| StorageError::io("stat", path, e))?;
        Ok(Frames {
            source: BufReader::new(FileSource::new(file)),
            left,
        })
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], FrameError> {
        let mut bytes = [0; N];
        let n = read_full(&mut self.source, &mut bytes)?;
        self.left = self.left.saturating_sub(n as u64);
        if n < N {
            Err(FrameError::EndOfFile)
        } else {
            Ok(bytes)
        }
    }

    /// Call this first.
    pub fn header(&mut self) -> Result<Header, FrameError> {
        let bytes: [u8; HEADER_BYTES] = self.array()?;
        Ok(Header {
            magic: bytes[..4].try_into().expect("4 bytes"),
            version: i32::from_be_bytes(bytes[4..8].try_into().expect("4 bytes")),
            dbid: i64::from_be_bytes(bytes[8..].try_into().expect("8 bytes")),
            bytes,
        })
    }

    /// The next record. Returns `None` at a length of 0, or if the file ends inside the record.
    pub fn next_frame(&mut self) -> Result<Option<Frame>, FrameError> {
        let head: [u8; 12] = match self.array() {
            Err(FrameError::EndOfFile) => return Ok(None),
            head => head?,
        };
        let checksum = i64::from_be_bytes(head[..8].try_into().expect("8 bytes"));
        let length = i32::from_be_bytes(head[8..].try_into().expect("4 bytes"));

        // ZooKeeper rejects any record longer than its buffer. We accept it if the file really
        // contains it.
        let bytes = usize::try_from(length).map_err(|_| FrameError::Length(length))?;
        if bytes > RECORD_BYTES_MAX && bytes as u64 > self.left {
            return Err(FrameError::Length(length));
        }
        if bytes == 0 || bytes as u64 > self.left {
            return Ok(None);
        }

        let mut body = vec![0; bytes];
        let n = read_full(&mut self.source, &mut body)?;
        self.left = self.left.saturating_sub(n as u64);
        Ok((n == bytes).then(|| Frame {
            checksum,
            body: body.into(),
        }))
    }

    /// The byte after a record's body, which is [`super::format::RECORD_END`] if the record is
    /// complete.
    pub fn end_byte(&mut self) -> Result<u8, FrameError> {
        let [byte] = self.array()?;
        Ok(byte)
    }
}
