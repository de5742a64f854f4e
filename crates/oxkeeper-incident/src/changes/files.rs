//! Reads the transactions that follow a snapshot, in a data directory or a backup archive. The
//! files may change meanwhile.

use crate::error::ScanError;
use oxkeeper_storage::log::{LogReader, RawRecord};
use oxkeeper_storage::names::{Dirs, LogFile, SnapshotFile, list_logs, list_snapshots};
use oxkeeper_storage::{Disk, scrub};
use oxkeeper_types::Zxid;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Transactions between two updates of the progress.
const PROGRESS_STEP: u64 = 4096;

/// How far a scan has come. Another thread may read it.
#[derive(Debug, Default)]
pub struct Progress {
    pub transactions: AtomicU64,
    /// The position in the logs, and their size, both with the files' unused space.
    pub bytes: AtomicU64,
    pub total_bytes: AtomicU64,
}

/// A server's or an archive's snapshots and logs.
pub struct Files {
    pub(super) disk: Arc<dyn Disk>,
    dirs: Dirs,
    /// Oldest first.
    pub(super) snapshots: Vec<SnapshotFile>,
    logs: Vec<LogFile>,
    /// The last committed transaction, if it is known.
    pub(super) committed: Option<Zxid>,
    pub(super) progress: Arc<Progress>,
    should_continue: Arc<dyn Fn() -> bool + Send + Sync>,
}

impl Files {
    /// `should_continue` is called before each read, and cancels the scan by returning false.
    ///
    /// Not API.
    #[doc(hidden)]
    pub fn list(
        disk: Arc<dyn Disk>,
        dirs: Dirs,
        committed: Option<Zxid>,
        progress: Arc<Progress>,
        should_continue: Arc<dyn Fn() -> bool + Send + Sync>,
    ) -> Result<Files, ScanError> {
        let mut snapshots = list_snapshots(&*disk, &dirs.snapshots)
            .map_err(|error| ScanError::Storage(error.into()))?;
        snapshots.retain(|snapshot| committed.is_none_or(|committed| snapshot.zxid <= committed));
        snapshots.reverse();
        if snapshots.is_empty() {
            return Err(ScanError::NoSnapshot(dirs.snapshots));
        }

        let logs =
            list_logs(&*disk, &dirs.logs).map_err(|error| ScanError::Storage(error.into()))?;
        progress
            .total_bytes
            .store(logs.iter().map(|log| log.length).sum(), Relaxed);

        let check = should_continue.clone();
        let disk = scrub::read_only_view(
            disk,
            Arc::new(move |_| {
                if check() {
                    Ok(())
                } else {
                    Err(io::Error::other("cancelled"))
                }
            }),
        );

        Ok(Files {
            disk,
            dirs,
            snapshots,
            logs,
            committed,
            progress,
            should_continue,
        })
    }

    pub(super) fn check_cancelled(&self) -> Result<(), ScanError> {
        if (self.should_continue)() {
            Ok(())
        } else {
            Err(ScanError::Cancelled)
        }
    }

    /// Visits the consecutive transactions after `last`, which it advances, until `visit` returns
    /// false.
    pub(super) fn read_after(
        &self,
        last: &mut Zxid,
        mut visit: impl FnMut(&RawRecord) -> bool,
    ) -> Result<(), ScanError> {
        let start = *last;
        let reader = LogReader::open(
            self.disk.clone(),
            &self.dirs.logs,
            Zxid(start.0.saturating_add(1)),
        )?;
        let mut reader = reader.with_snapshots(&self.snapshots);

        while self.committed.is_none_or(|committed| *last < committed)
            && let Some(record) = reader.read_next()?
        {
            if *last == start && !self.directly_follows(start, record.zxid) {
                return Err(ScanError::Gap);
            }
            if self
                .committed
                .is_some_and(|committed| record.zxid > committed)
            {
                break;
            }

            *last = record.zxid;
            if !visit(&record) {
                break;
            }
        }
        Ok(())
    }

    /// Zxids do not show where an epoch ended, but a snapshot in between reveals a gap.
    fn directly_follows(&self, snapshot: Zxid, next: Zxid) -> bool {
        let is_between = |other: &SnapshotFile| snapshot < other.zxid && other.zxid < next;
        next.0 - snapshot.0 == 1 || (next.counter() == 1 && !self.snapshots.iter().any(is_between))
    }

    /// The zxid and time of the transaction that directly follows `snapshot`, if the logs have it.
    pub(super) fn first_after(&self, snapshot: &SnapshotFile) -> Option<(Zxid, i64)> {
        let mut last = snapshot.zxid;
        let mut first = None;
        let read = self.read_after(&mut last, |record| {
            first = Some((record.zxid, time_of(record)));
            false
        });
        read.ok().and(first)
    }

    /// `count` transactions have been read, of which `record` is the last.
    #[inline]
    pub(super) fn report(&self, count: u64, record: &RawRecord) {
        if count.is_multiple_of(PROGRESS_STEP) || record.body.len() > 16 << 10 {
            let earlier = self
                .logs
                .partition_point(|log| log.first <= record.zxid)
                .saturating_sub(1);
            let bytes = self.logs[..earlier]
                .iter()
                .map(|log| log.length)
                .sum::<u64>()
                + record.offset;
            self.progress.bytes.store(bytes, Relaxed);
            self.progress.transactions.store(count, Relaxed);
        }
    }
}

/// The time in the header, which the log reader has checked to be complete.
pub(super) fn time_of(record: &RawRecord) -> i64 {
    i64::from_be_bytes(record.body[20..28].try_into().expect("8 bytes"))
}
