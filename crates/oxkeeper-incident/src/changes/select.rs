//! The first pass over the logs: finds the newest changes that match, and how each can be undone.

use super::files::{Files, time_of};
use super::replay::{Operation, for_each_change, is_within, parent};
use super::{CONSOLE_XIDS, Request};
use crate::error::ScanError;
use crate::time::Since;
use memchr::memmem::Finder;
use oxkeeper_proto::txn::{Txn, TxnEntry, TxnHeader};
use oxkeeper_types::{SessionId, Zxid};
use std::collections::{HashMap, VecDeque};
use std::sync::atomic::Ordering::Relaxed;

/// A session's deletes count as one recursive delete while they follow each other within this time.
pub(super) const DELETION_PAUSE_MS: i64 = 10_000;
const DELETIONS_MAX: usize = 100_000;

pub(super) struct Selected {
    pub zxid: Zxid,
    pub path: String,
    /// For a delete: when the deletion of the node's descendants began, and that of its siblings.
    pub subtree_since: Option<Zxid>,
    pub siblings_since: Option<Zxid>,
    /// The snapshot after which the logs are continuous up to this change.
    pub base: Zxid,
}

#[derive(Default)]
pub(super) struct Selection {
    pub changes: VecDeque<Selected>,
    /// Including those that the limit has dropped.
    pub total: u64,
}

/// A session is deleting the children of a node.
struct Deletion {
    session: SessionId,
    first: Zxid,
}

struct Selector<'a> {
    request: &'a Request,
    selection: Selection,
    deletions: HashMap<String, Deletion>,
    /// For each session: the zxid of the first delete since its last pause, and the time of the
    /// latest.
    runs: HashMap<SessionId, (Zxid, i64)>,
}

/// A stretch of the logs without a gap.
#[derive(Clone, Copy)]
pub(super) struct Stretch {
    /// The snapshot that it follows.
    pub base: Zxid,
    /// Of its first transaction.
    pub start_ms: i64,
}

pub(super) struct Scanned {
    /// The last transaction that was read.
    pub last: Zxid,
    /// What could not be read.
    pub problems: Vec<String>,
}

pub(super) fn select(
    files: &Files,
    request: &Request,
    base: Zxid,
) -> Result<(Selection, Scanned), ScanError> {
    let mut selector = Selector {
        request,
        selection: Selection::default(),
        deletions: HashMap::new(),
        runs: HashMap::new(),
    };
    let scanned = scan(
        files,
        &request.path,
        (base, request.since),
        |stretch, has_begun, header, operation, path, _| {
            selector.add(header, operation, path, has_begun.then_some(stretch.base));
        },
    )?;
    Ok((selector.selection, scanned))
}

/// Visits the changes within `top` from the snapshot `base` to the end, each with whether `since`
/// has been reached. After a gap it continues at the next snapshot.
pub(super) fn scan(
    files: &Files,
    top: &str,
    (mut base, since): (Zxid, Option<Since>),
    mut visit: impl FnMut(Stretch, bool, &TxnHeader, Operation, &str, &Txn),
) -> Result<Scanned, ScanError> {
    let finder = Finder::new(top);
    let mut count = 0;
    let mut has_begun = false;
    let mut problems = Vec::new();

    loop {
        let mut last = base;
        let mut undecodable = None;
        let mut start_ms = None;
        let read = files.read_after(&mut last, |record| {
            count += 1;
            files.report(count, record);
            let stretch = Stretch {
                base,
                start_ms: *start_ms.get_or_insert_with(|| time_of(record)),
            };
            has_begun |= match since {
                None => true,
                Some(Since::Time(time)) => time_of(record) >= time,
                Some(Since::Zxid(zxid)) => record.zxid >= zxid,
            };

            match finder
                .find(&record.body)
                .map(|_| TxnEntry::read(&record.body))
            {
                Some(Ok(entry)) => for_each_change(&entry.txn, &mut |operation, path, txn| {
                    if is_within(path, top) {
                        visit(stretch, has_begun, &entry.header, operation, path, txn);
                    }
                }),
                Some(Err(error)) => {
                    undecodable = Some(ScanError::Corrupt {
                        zxid: record.zxid,
                        error,
                    })
                }
                None => {}
            }
            undecodable.is_none()
        });

        files.check_cancelled()?;
        files.progress.transactions.store(count, Relaxed);
        let next = files
            .snapshots
            .iter()
            .map(|snapshot| snapshot.zxid)
            .find(|zxid| *zxid > last);

        let is_short = files
            .committed
            .is_some_and(|committed| last < committed && committed.counter() > 0);
        let cause = match undecodable.map_or(read, Err) {
            Ok(()) if next.is_none() && !is_short => None,
            Ok(()) | Err(ScanError::Gap) => Some("the logs have a gap there".to_owned()),
            Err(error) => Some(error.to_string()),
        };
        let until = next.map_or(String::new(), |next| format!(" and up to {next}"));
        problems.extend(
            cause.map(|cause| format!("changes after {last}{until} may be missing: {cause}")),
        );

        match next {
            Some(next) => base = next,
            None => return Ok(Scanned { last, problems }),
        }
    }
}

impl Selector<'_> {
    /// `base` is `None` before the requested period.
    fn add(&mut self, header: &TxnHeader, operation: Operation, path: &str, base: Option<Zxid>) {
        let Request {
            path: top,
            is_recursive,
            limit,
            ..
        } = self.request;
        let session = if CONSOLE_XIDS.contains(&header.cxid) {
            SessionId::NONE
        } else {
            header.session
        };
        let header = &TxnHeader { session, ..*header };

        let (subtree_since, siblings_since) = match operation {
            Operation::Delete => self.on_delete(header, path),
            // A session that creates nodes there is not emptying their parent.
            Operation::Create
                if self
                    .deletions
                    .get(parent(path))
                    .is_some_and(|by| by.session == header.session) =>
            {
                self.deletions.remove(parent(path));
                (None, None)
            }
            _ => (None, None),
        };

        if let Some(base) = base.filter(|_| *is_recursive || path == top) {
            let Selection { changes, total, .. } = &mut self.selection;
            *total += 1;
            // The dropped entry's buffer is reused.
            let dropped = if changes.len() >= *limit {
                changes.pop_front()
            } else {
                None
            };
            let mut text = dropped.map_or(String::new(), |old| old.path);
            text.replace_range(.., path);
            changes.push_back(Selected {
                zxid: header.zxid,
                path: text,
                subtree_since,
                siblings_since,
                base,
            });
        }
    }

    fn on_delete(&mut self, header: &TxnHeader, path: &str) -> (Option<Zxid>, Option<Zxid>) {
        if self.runs.len() >= DELETIONS_MAX {
            self.runs.retain(|session, _| *session == header.session);
        }
        let run = self
            .runs
            .entry(header.session)
            .or_insert((header.zxid, header.time));
        let run_start = if header.time.saturating_sub(run.1) > DELETION_PAUSE_MS {
            header.zxid
        } else {
            run.0
        };
        *run = (run_start, header.time);

        let continues =
            |deletion: &Deletion| deletion.session == header.session && deletion.first >= run_start;
        let subtree_since = self
            .deletions
            .remove(path)
            .filter(continues)
            .map(|deletion| deletion.first);
        let first = subtree_since.unwrap_or(header.zxid);
        if let Some(deletion) = self
            .deletions
            .get_mut(parent(path))
            .filter(|deletion| continues(deletion))
        {
            deletion.first = deletion.first.min(first);
            return (subtree_since, Some(deletion.first));
        }

        if self.deletions.len() >= DELETIONS_MAX {
            // The oldest entry of the current deletion stands in for the others.
            let oldest = self
                .deletions
                .drain()
                .filter(|(_, deletion)| continues(deletion))
                .min_by_key(|(_, deletion)| deletion.first);
            self.deletions.extend(oldest);
        }
        self.deletions.insert(
            parent(path).to_owned(),
            Deletion {
                session: header.session,
                first,
            },
        );
        (subtree_since, None)
    }
}
