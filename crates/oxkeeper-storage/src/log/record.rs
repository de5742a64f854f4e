//! A record of the log, and its place in a file.

use super::format;
use super::format::{RECORD_HEAD_BYTES, record_bytes};
use bytes::Bytes;
use oxkeeper_types::Zxid;
use std::path::PathBuf;

/// One record, its checksum verified.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RawRecord {
    /// Where the record starts in its file.
    pub offset: u64,
    pub zxid: Zxid,
    /// Header, record and optional digest of the transaction. Shares the buffer it was read into.
    pub body: Bytes,
}

impl RawRecord {
    /// Where the next record starts.
    pub fn end(&self) -> u64 {
        self.offset + record_bytes(self.body.len()) as u64
    }
}

/// The zxid and the length in bytes of the valid record that starts here.
pub(crate) fn record_at(bytes: &[u8]) -> Option<(Zxid, usize)> {
    let record = bytes.get(..format::claimed_bytes(bytes)?)?;
    let (&end, body) = record[RECORD_HEAD_BYTES..].split_last()?;
    let is_valid = end == format::RECORD_END && record[4..8] == format::adler32(body).to_be_bytes();
    is_valid.then(|| (format::body_zxid(body), record.len()))
}

/// The end of a synced record.
#[derive(Clone, Debug)]
pub(super) struct Position {
    pub last: Zxid,
    pub path: PathBuf,
    pub offset: u64,
}
