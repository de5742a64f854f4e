//! Refills a gap in the middle of a log from another member's log.
//!
//! Each zxid has one proposer, and a log that holds a transaction also holds everything before it
//! in that leader's history. A member that has the transactions on both sides of a gap therefore
//! has those in between (`docs/internals/ZAB.md`). A lost tail cannot be refilled, because its
//! extent is unknown.

use crate::disk::{Disk, read_all};
use crate::epoch_file::replace_file;
use crate::error::{StorageError, StorageResult};
use crate::last_synced::LastSynced;
use crate::log::format::{self, HEADER_BYTES};
use crate::log::order::{comes_next, hides_hole, is_next_number, repeats_zxid};
use crate::log::reader::{LogFileReader, Next, Opened, Stop};
use crate::log::record::record_at;
use crate::names::{Dirs, LogFile, list_logs, list_snapshots, log_name, logs_from, parse_log_name};
use bytes::Bytes;
use oxkeeper_proto::txn::TxnEntry;
use oxkeeper_types::Zxid;
use std::path::Path;

/// The most bytes to refill. A leader's snapshot is better for larger gaps.
pub const HOLE_BYTES_MAX: usize = 256 << 20;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hole {
    /// The last transaction before the gap.
    pub after: Zxid,
    /// The first transaction after the gap.
    pub before: Zxid,
    /// The corrupt file, or `None` if transactions are simply missing.
    damaged: Option<LogFile>,
}

impl Hole {
    /// The gap that made recovery fail, or `None` if the cause is something else.
    pub(crate) fn of(refusal: &StorageError, disk: &dyn Disk, dirs: &Dirs) -> Option<Hole> {
        let hole = match refusal {
            StorageError::Gap { last, got, .. } => Hole {
                after: *last,
                before: *got,
                damaged: None,
            },
            StorageError::LostLog { path } => Hole::of_missing_file(disk, dirs, path)?,
            StorageError::Damaged(damage) => Hole::of_corrupt_file(disk, dirs, &damage.path)?,
            _ => return None,
        };

        (hole.after < hole.before).then_some(hole)
    }

    /// The gap between the files on either side of `path`.
    fn of_missing_file(disk: &dyn Disk, dirs: &Dirs, path: &Path) -> Option<Hole> {
        let logs = list_logs(disk, &dirs.logs).ok()?;
        let first = parse_log_name(path.file_name()?.to_str()?)?;
        let next = logs.partition_point(|log| log.first < first);

        Some(Hole {
            after: last_before(disk, &logs[..next], first)?,
            before: logs.get(next)?.first,
            damaged: None,
        })
    }

    /// The gap between the valid records on either side of the first corruption in `path`. They may
    /// be in the neighbouring files.
    fn of_corrupt_file(disk: &dyn Disk, dirs: &Dirs, path: &Path) -> Option<Hole> {
        let logs = list_logs(disk, &dirs.logs).ok()?;
        let index = logs.iter().position(|log| log.path == path)?;
        let bytes = read_all(disk, path).ok()?;
        let parts = Parts::of(&bytes);

        let after = parts
            .last
            .or_else(|| last_before(disk, &logs[..index], logs[index].first))?;
        let before = parts.next.or_else(|| Some(logs.get(index + 1)?.first))?;
        Some(Hole {
            after,
            before,
            damaged: Some(logs[index].clone()),
        })
    }

    /// Writes the missing transactions back into the log. Returns false and changes nothing if they
    /// do not fit the gap.
    ///
    /// If `log.1` holds 1 to 9 and the records 4 and 5 are corrupt, then `txns` must be 4 and 5.
    /// The file is replaced with its own 1 to 3, those two, and its own 6 to 9.
    pub fn fill(&self, disk: &dyn Disk, dirs: &Dirs, txns: &[Bytes]) -> StorageResult<bool> {
        if !self.fits(txns) {
            return Ok(false);
        }

        let expected = LastSynced::load(disk, dirs)?.map_or(Vec::new(), |synced| synced.logs);
        let damaged = match &self.damaged {
            Some(log) => {
                read_all(disk, &log.path).map_err(|e| StorageError::io("read", &log.path, e))?
            }
            None => Vec::new(),
        };
        let parts = Parts::of(&damaged);
        let damaged_first = self.damaged.as_ref().map(|log| log.first);

        // A file is named after its first transaction. Recreate the files that `.lastSynced` lists.
        let mut files: Vec<(Zxid, Vec<u8>)> = Vec::new();
        if let (Some(first), Some(_)) = (damaged_first, parts.last) {
            files.push((first, [&format::header(), parts.whole].concat()));
        }
        for txn in txns {
            let zxid = format::body_zxid(txn);
            let starts_file =
                files.is_empty() || expected.contains(&zxid) || damaged_first == Some(zxid);
            if starts_file {
                files.push((zxid, format::header().to_vec()));
            }
            let (_, file) = files.last_mut().expect("a file was just added");
            format::write_record(file, txn);
        }

        let Some((last, file)) = files.last_mut() else {
            return Ok(false);
        };
        // The records after the corruption must stay in the file that they came from.
        if damaged_first.is_some_and(|first| first != *last && !parts.rest.is_empty()) {
            return Ok(false);
        }
        file.extend_from_slice(parts.rest);

        // Only the header may be corrupt. If the content would not change, the next recovery would
        // fail in the same way.
        if txns.is_empty() && damaged.starts_with(file) {
            return Ok(false);
        }

        // Oldest first, so that a crash leaves a smaller gap.
        for (first, content) in files {
            replace_file(disk, &dirs.logs, &log_name(first), &content)?;
        }
        Ok(true)
    }

    /// Whether `txns` are valid transactions that connect both sides of the gap.
    fn fits(&self, txns: &[Bytes]) -> bool {
        let mut last = self.after;
        let follows = |zxid| comes_next(std::mem::replace(&mut last, zxid), zxid);
        let are_txns = txns
            .iter()
            .all(|txn| txn.len() >= format::BODY_BYTES_MIN && TxnEntry::read(txn).is_ok());
        are_txns
            && txns
                .iter()
                .map(|txn| format::body_zxid(txn))
                .chain([self.before])
                .all(follows)
    }
}

/// Passes the transactions between `after` and `before` to `take`, for a member that has lost them.
/// Returns false if this log does not connect the two or `take` returns false; the caller must then
/// discard what it received.
pub fn txns_between(
    disk: &dyn Disk,
    dirs: &Dirs,
    after: Zxid,
    before: Zxid,
    take: &mut dyn FnMut(Bytes) -> bool,
) -> StorageResult<bool> {
    let snapshots: Vec<Zxid> = list_snapshots(disk, &dirs.snapshots)?
        .iter()
        .map(|snapshot| snapshot.zxid)
        .collect();
    let logs = list_logs(disk, &dirs.logs)?;

    // Zxids show no gap between epochs, so nothing that is missing or unreadable within the range
    // may be skipped.
    let expected = LastSynced::load(disk, dirs)?.map_or(Vec::new(), |synced| synced.logs);
    let lacks_a_file = expected.iter().any(|first| {
        after < *first && *first < before && logs.iter().all(|log| log.first != *first)
    });
    if lacks_a_file {
        return Ok(false);
    }

    // The previous transaction, once the range has begun.
    let mut last = None;
    for log in logs_from(&logs, after) {
        let mut reader = match LogFileReader::open(disk, &log.path) {
            Ok(Opened::Log(reader)) => reader,
            _ if last.is_none() => continue,
            unreadable => return unreadable.map(|_| false),
        };

        loop {
            let record = match reader.read_next()? {
                Next::Record(record) => record,
                // Corruption before the requested range is harmless.
                Next::Stop(_) if last.is_none() && reader.skip_to_next_record()? => continue,
                Next::Stop(stop) if last.is_some() => {
                    let beyond = reader.look_beyond(u64::MAX)?;
                    if matches!(stop, Stop::Bad { .. }) || beyond.has_record() {
                        return Ok(false);
                    }
                    break;
                }
                Next::Stop(_) => break,
            };

            let zxid = record.zxid;
            let is_duplicate = last.is_some_and(|last| zxid <= last || repeats_zxid(last, &record));
            if zxid < after || is_duplicate {
                continue;
            }

            let follows = match last {
                None => zxid == after || is_next_number(after, zxid),
                Some(last) => comes_next(last, zxid) && !hides_hole(last, zxid, &snapshots),
            };
            if !follows || zxid >= before {
                return Ok(follows && zxid == before);
            }

            if zxid > after && !take(record.body) {
                return Ok(false);
            }
            last = Some(zxid);
        }
    }

    Ok(false)
}

/// The transaction before `first`, from the preceding log file, or from the counter if that file
/// was purged.
fn last_before(disk: &dyn Disk, logs: &[LogFile], first: Zxid) -> Option<Zxid> {
    let of_file = |log: &LogFile| Parts::of(&read_all(disk, &log.path).ok()?).last;
    let by_number = (first.counter() > 1).then_some(Zxid(first.0 - 1));
    logs.last().and_then(of_file).or(by_number)
}

/// The readable parts of a corrupt log file.
#[derive(Default)]
struct Parts<'a> {
    /// The records before the first corruption, without the file header.
    whole: &'a [u8],
    /// The last transaction in `whole`.
    last: Option<Zxid>,
    /// From the next valid record to the last non-zero byte.
    rest: &'a [u8],
    /// The first transaction in `rest`.
    next: Option<Zxid>,
}

impl Parts<'_> {
    fn of(bytes: &[u8]) -> Parts<'_> {
        let written = bytes
            .iter()
            .rposition(|byte| *byte != 0)
            .map_or(0, |last| last + 1);
        let Some(records) = bytes[..written].get(HEADER_BYTES..) else {
            return Parts::default();
        };

        let mut at = 0;
        let mut last = None;
        while let Some((zxid, length)) =
            record_at(&records[at..]).filter(|(zxid, _)| last.is_none_or(|l| l < *zxid))
        {
            at += length;
            last = Some(zxid);
        }

        let is_next = |at: &usize| {
            record_at(&records[*at..]).is_some_and(|(zxid, _)| last.is_none_or(|l| l < zxid))
        };
        let next = (at..records.len()).find(is_next);
        let rest = next.map_or(&[][..], |next| &records[next..]);

        Parts {
            whole: &records[..at],
            last,
            rest,
            next: record_at(rest).map(|(zxid, _)| zxid),
        }
    }
}
