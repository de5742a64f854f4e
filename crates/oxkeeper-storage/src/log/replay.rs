//! Reads the log at start-up, passes each transaction to [`crate::recover()`], and checks for gaps.
//!
//! A record torn by a crash at the end of the last file is truncated and reported. Corruption
//! anywhere else is an error.

use super::duplicates::DuplicateFinder;
use super::order::{comes_next, hides_hole, is_next_number, repeats_zxid};
use super::reader::{LogFileReader, Next, Opened, Stop};
use super::record::RawRecord;
use super::truncate::{cut, remove_durably};
use super::writer::UNSYNCED_BYTES_MAX;
use crate::disk::Disk;
use crate::error::loss::is_unreadable;
use crate::error::{GAP_ADVICE, LOG_ADVICE, StorageError, StorageResult};
use crate::names::{LogFile, list_logs, logs_from};
use oxkeeper_types::Zxid;
use std::path::{Path, PathBuf};

/// How far past a clean end to look for unexpected data.
const CLEAN_WINDOW_BYTES: u64 = 1 << 20;

/// The records of a torn batch start within this distance of each other, unless `.lastSynced`
/// covers their file. Earlier releases assume the same value.
const TORN_BYTES_MAX: u64 = 16 << 20;
const _: () = assert!(UNSYNCED_BYTES_MAX as u64 <= TORN_BYTES_MAX);

/// What replay found in the log.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LogReport {
    /// Files read, oldest first.
    pub files: Vec<PathBuf>,
    /// The number of transactions replayed.
    pub transactions: u64,
    /// The last transaction in the log, if any.
    pub last_logged: Option<Zxid>,
    /// The torn tail that was truncated.
    pub cut: Option<Cut>,
    /// Files that were removed because they had no complete record.
    pub removed: Vec<PathBuf>,
    /// A gap between the snapshot and the log (DK095).
    pub gap: Option<Gap>,
    /// Skipped error records without a zxid of their own ([`repeats_zxid`]).
    pub repeated: Option<Repeated>,
    /// Skipped duplicate transactions ([`DuplicateFinder`]).
    pub copies: Option<Repeated>,
}

/// Records that repeat an earlier zxid.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Repeated {
    /// The location of the first one.
    pub path: PathBuf,
    pub offset: u64,
    pub zxid: Zxid,
    pub count: u64,
}

/// A torn tail that was truncated.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Cut {
    pub path: PathBuf,
    /// The new length of the file, or 0 if even its header was missing.
    pub offset: u64,
    /// The number of discarded bytes, excluding zero padding.
    pub bytes: u64,
    /// The last remaining transaction.
    pub last_good: Zxid,
    /// The evidence that the tail was torn.
    pub reason: String,
}

/// Transactions that are missing between a snapshot and the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Gap {
    pub path: PathBuf,
    /// The snapshot's zxid.
    pub after: Zxid,
    /// The first transaction in the log after it.
    pub found: Zxid,
}

/// The part of a log to replay.
#[derive(Clone, Copy, Debug)]
pub struct Range<'a> {
    /// Replay starts after this transaction.
    pub after: Zxid,
    /// Fail on a gap directly after `after`, instead of only reporting it. If the epoch changes
    /// there, `after` itself must be in the log to prove continuity.
    pub refuse_gap: bool,
    /// The log is known to have been durable up to here, so an earlier end is not a torn write.
    /// [`Zxid::NONE`] if unknown.
    pub synced: Zxid,
    /// The zxids of all snapshots, complete or not, which reveal gaps at epoch boundaries.
    pub snapshots: &'a [Zxid],
}

/// Passes each transaction in `range` to `visit`, in order, and repairs the tail. A gap between two
/// transactions is always an error.
pub fn replay_log(
    disk: &dyn Disk,
    dir: &Path,
    range: Range<'_>,
    visit: &mut dyn FnMut(&Path, RawRecord) -> StorageResult<()>,
) -> StorageResult<LogReport> {
    replay_recorded_log(disk, dir, range, Zxid::NONE, visit)
}

/// Like [`replay_log`], on a member whose `.lastSynced` has the zxid `recorded`. The rest of that
/// transaction's file may be a single batch.
pub(crate) fn replay_recorded_log(
    disk: &dyn Disk,
    dir: &Path,
    range: Range<'_>,
    recorded: Zxid,
    visit: &mut dyn FnMut(&Path, RawRecord) -> StorageResult<()>,
) -> StorageResult<LogReport> {
    let Range {
        after,
        refuse_gap,
        synced,
        snapshots,
    } = range;
    // A killed process may have left unsynced directory changes. Make the state that recovery sees
    // durable.
    disk.sync_dir(dir)
        .map_err(|e| StorageError::io("sync directory", dir, e))?;

    let mut report = LogReport::default();
    let from = Zxid(after.0.saturating_add(1));
    let all = remove_without_records(disk, dir, list_logs(disk, dir)?, range, &mut report)?;
    let files = logs_from(&all, from);

    let mut last = after;
    let mut saw_after = after == Zxid::ZERO;
    let mut duplicates = DuplicateFinder::default();
    for (index, file) in files.iter().enumerate() {
        let Opened::Log(mut reader) = LogFileReader::open(disk, &file.path)? else {
            continue;
        };
        report.files.push(file.path.clone());

        let stop = loop {
            let record = match reader.read_next()? {
                Next::Record(record) => record,
                Next::Stop(stop) => break stop,
            };

            if is_repeated(after, &record, &report) {
                count_skipped(&mut report.repeated, &file.path, &record);
                continue;
            }
            let is_older = report.last_logged.is_some_and(|last| record.zxid <= last);
            if is_older && duplicates.is_duplicate(disk, &files[..=index], &record)? {
                count_skipped(&mut report.copies, &file.path, &record);
                continue;
            }

            check_order(&file.path, &record, &mut report)?;
            if record.zxid <= after {
                saw_after |= record.zxid == after;
                continue;
            }

            // Consecutive zxids prove continuity. A new epoch does not, because the previous one
            // may have gone on: after a snapshot at ⟨1, 5⟩, a log that starts at ⟨2, 1⟩ may lack
            // ⟨1, 6⟩.
            let may_change_epoch = report.transactions > 0 || !refuse_gap || saw_after;
            let hides_nothing = is_next_number(last, record.zxid)
                || (may_change_epoch && !hides_hole(last, record.zxid, snapshots));
            if !comes_next(last, record.zxid) || !hides_nothing {
                let path = file.path.clone();
                let offset = record.offset;
                if report.transactions > 0 || refuse_gap {
                    return Err(StorageError::Gap {
                        path,
                        offset,
                        last,
                        got: record.zxid,
                        advice: GAP_ADVICE,
                    });
                }
                report.gap = Some(Gap {
                    path,
                    after,
                    found: record.zxid,
                });
            }

            last = record.zxid;
            report.transactions += 1;
            visit(&file.path, record)?;
        };

        let last_good = report.last_logged.unwrap_or(file.first);
        let is_last = index + 1 == files.len();
        let end = End {
            last_good,
            synced,
            is_batch_bounded: !(file.first..=last_good).contains(&recorded),
        };
        check_end(disk, &reader, stop, is_last, end, &mut report)?;
        if is_last {
            make_durable(disk, file)?;
        }
    }

    Ok(report)
}

/// After a process crash, some records may be only in the page cache. They now count in elections
/// and acknowledgements, so they must survive a power loss.
fn make_durable(disk: &dyn Disk, newest: &LogFile) -> StorageResult<()> {
    let file = disk
        .open_read(&newest.path)
        .map_err(|e| StorageError::io("open", &newest.path, e))?;
    file.sync_data()
        .map_err(|e| StorageError::io("sync", &newest.path, e))
}

/// Removes files that a crash left without a complete record; nothing in them was acknowledged.
/// Such a file misleads readers: its name implies that older files end before its zxid, but one may
/// since have grown past it. ZooKeeper removes only an empty last file (DK027).
fn remove_without_records(
    disk: &dyn Disk,
    dir: &Path,
    logs: Vec<LogFile>,
    range: Range<'_>,
    report: &mut LogReport,
) -> StorageResult<Vec<LogFile>> {
    let from = Zxid(range.after.0.saturating_add(1));
    let mut kept: Vec<LogFile> = Vec::with_capacity(logs.len());
    for file in logs.into_iter().rev() {
        // A file that replay skips need not be readable, as in ZooKeeper.
        let is_skipped = kept.last().is_some_and(|later| later.first <= from);
        let is_kept = match has_records(disk, &file, kept.is_empty(), range.synced, report) {
            Err(error) if is_skipped && is_unreadable(&error) => true,
            result => result?,
        };

        if is_kept {
            kept.push(file);
        } else {
            remove_durably(disk, dir, &file.path)?;
            report.removed.push(file.path);
        }
    }

    kept.reverse();
    Ok(kept)
}

fn has_records(
    disk: &dyn Disk,
    file: &LogFile,
    is_last: bool,
    synced: Zxid,
    report: &mut LogReport,
) -> StorageResult<bool> {
    let last_good = Zxid(file.first.0.saturating_sub(1));

    let Opened::Log(mut reader) = LogFileReader::open(disk, &file.path)? else {
        if is_last && file.length > 0 {
            report.cut = Some(Cut {
                path: file.path.clone(),
                offset: 0,
                bytes: 0,
                last_good,
                reason: "the log has no header".to_string(),
            });
        }
        return Ok(false);
    };

    Ok(match reader.read_next()? {
        Next::Record(_) => true,
        Next::Stop(stop) if is_last => {
            let end = End {
                last_good,
                synced,
                is_batch_bounded: true,
            };
            check_end(disk, &reader, stop, true, end, report)?;
            false
        }
        Next::Stop(Stop::Clean { offset }) => {
            reader.look_beyond(CLEAN_WINDOW_BYTES)?.written_end > offset
        }
        // Replay handles this if it reads the file.
        Next::Stop(_) => true,
    })
}

/// Whether to skip a record according to [`repeats_zxid`].
fn is_repeated(after: Zxid, record: &RawRecord, report: &LogReport) -> bool {
    match report.last_logged {
        Some(last) => repeats_zxid(last, record),
        // A file's first record may be the transaction `after` itself.
        None => record.zxid > after && repeats_zxid(after, record),
    }
}

fn count_skipped(skipped: &mut Option<Repeated>, path: &Path, record: &RawRecord) {
    let path = path.to_path_buf();
    let offset = record.offset;
    let zxid = record.zxid;
    skipped
        .get_or_insert(Repeated {
            path,
            offset,
            zxid,
            count: 0,
        })
        .count += 1;
}

/// Zxids must increase. ZooKeeper only warns when it logs one that does not, and applies it again
/// on replay.
fn check_order(path: &Path, record: &RawRecord, report: &mut LogReport) -> StorageResult<()> {
    if let Some(last) = report.last_logged.filter(|last| record.zxid <= *last) {
        let expected = format!("a transaction after {last}");
        let got = record.zxid.to_string();
        return Err(StorageError::damaged(
            path,
            record.offset,
            last,
            expected,
            got,
            LOG_ADVICE,
        ));
    }

    report.last_logged = Some(record.zxid);
    Ok(())
}

/// The last transaction in a file, and the last one known to be synced.
#[derive(Clone, Copy)]
struct End {
    last_good: Zxid,
    synced: Zxid,
    /// [`TORN_BYTES_MAX`] applies.
    is_batch_bounded: bool,
}

/// Checks that a file may end here, and truncates a torn tail.
fn check_end(
    disk: &dyn Disk,
    reader: &LogFileReader,
    stop: Stop,
    is_last: bool,
    End {
        last_good,
        synced,
        is_batch_bounded,
    }: End,
    report: &mut LogReport,
) -> StorageResult<()> {
    let path = reader.path();
    let offset = stop.offset();
    let reason = match &stop {
        Stop::Bad { .. } => return Err(stop.into_error(path, last_good)),
        // An old crash may have left this end, and the next file reveals any gap, except at an
        // epoch boundary. A server that maintains `.lastSynced` truncates torn tails, so below
        // `synced` any further records mean corruption.
        _ if !is_last => {
            if last_good < synced && reader.look_beyond(u64::MAX)?.has_record() {
                return Err(stop.into_error(path, last_good));
            }
            return Ok(());
        }
        Stop::Clean { .. } if reader.look_beyond(CLEAN_WINDOW_BYTES)?.written_end == offset => {
            return Ok(());
        }
        Stop::Clean { .. } => "zeros, but bytes after them".to_string(),
        Stop::Torn { expected, got, .. } => format!("expected {expected}, got {got}"),
    };

    // Truncating is safe only for a write that was never synced, and so never acknowledged. Each
    // of the next three checks rules out such a torn write.
    let beyond = reader.look_beyond(u64::MAX)?;
    if beyond.is_whole {
        let got = format!("{reason}; its checksum matches a different length");
        return Err(StorageError::damaged(
            path,
            offset,
            last_good,
            "a transaction",
            got,
            LOG_ADVICE,
        ));
    }

    if last_good < synced {
        let expected = format!("the transactions through {synced}, which were synced");
        return Err(StorageError::damaged(
            path, offset, last_good, expected, reason, LOG_ADVICE,
        ));
    }

    // A valid record more than a batch away was written after this offset was synced.
    if let Some(record) = beyond
        .last_record
        .filter(|record| is_batch_bounded && *record > offset + TORN_BYTES_MAX)
    {
        let got = format!("{reason}; there are valid transactions after it up to offset {record}");
        return Err(StorageError::damaged(
            path,
            offset,
            last_good,
            "a transaction",
            got,
            LOG_ADVICE,
        ));
    }

    cut(disk, path, offset)?;
    let bytes = beyond.written_end - offset;
    report.cut = Some(Cut {
        path: path.to_path_buf(),
        offset,
        bytes,
        last_good,
        reason,
    });
    Ok(())
}
