//! Distinguishes duplicate transactions in a log from corruption.
//!
//! A ZooKeeper follower before 3.9 can log a transaction twice: if it reaches the log during an
//! election, the zxid reported to the new leader omits it, and the leader sends it again
//! (ZOOKEEPER-4541). Replay skips such duplicates.

use super::reader::{LogFileReader, Next, Opened};
use super::record::RawRecord;
use crate::disk::Disk;
use crate::error::StorageResult;
use crate::names::LogFile;
use oxkeeper_types::Zxid;

/// Remembers the position after the last original that it found, because duplicates come in runs.
#[derive(Default)]
pub(super) struct DuplicateFinder {
    cursor: Option<(usize, LogFileReader)>,
}

impl DuplicateFinder {
    /// Whether an identical record occurs earlier in `files`. `record` must come from the last of
    /// them.
    pub(crate) fn is_duplicate(
        &mut self,
        disk: &dyn Disk,
        files: &[LogFile],
        record: &RawRecord,
    ) -> StorageResult<bool> {
        if let Some((index, mut reader)) = self.cursor.take()
            && let Next::Record(found) = reader.read_next()?
            && found.zxid == record.zxid
        {
            self.cursor = Some((index, reader));
            return Ok(found.body == record.body);
        }

        for (index, file) in files.iter().enumerate() {
            let Opened::Log(mut reader) = LogFileReader::open(disk, &file.path)? else {
                continue;
            };

            let end = if index + 1 == files.len() {
                record.offset
            } else {
                u64::MAX
            };
            let mut last = Zxid::NONE;
            while let Next::Record(found) = reader.read_next()? {
                if found.offset >= end || found.zxid > record.zxid {
                    break;
                }
                // Error records may reuse a transaction's zxid (see `repeats_zxid`), so compare
                // only the first record.
                if found.zxid == record.zxid && last != found.zxid {
                    self.cursor = Some((index, reader));
                    return Ok(found.body == record.body);
                }
                last = found.zxid;
            }
        }

        Ok(false)
    }
}
