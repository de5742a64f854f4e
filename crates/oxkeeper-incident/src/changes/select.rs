//! The first pass over the logs: finds the newest changes that match, and how each can be undone.

use super::Request;
use super::files::{Break, Files, time_of};
use super::replay::{Operation, for_each_change, is_within, parent};
use crate::time::Since;
use memchr::memmem::Finder;
use oxkeeper_proto::txn::{TxnEntry, TxnHeader};
use oxkeeper_types::{SessionId, Zxid};
use std::collections::{HashMap, VecDeque};
use std::sync::atomic::Ordering::Relaxed;

/// A session's deletes count as one recursive delete while they follow each other within this time.
const DELETION_PAUSE_MS: i64 = 10_000;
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
    /// The last transaction that was read.
    pub last: Zxid,
    /// What could not be read.
    pub problems: Vec<String>,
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
    /// For each session: the zxid of the first delete since its last pause, and the time of the latest.
    runs: HashMap<SessionId, (Zxid, i64)>,
    has_begun: bool,
    base: Zxid,
}

/// Reads from the snapshot `base` to the end, and continues at the next snapshot after a gap.
pub(super) fn select(files: &Files, request: &Request, base: Zxid) -> Result<Selection, String> {
    let (selection, deletions, runs) = Default::default();
    let mut selector = Selector { request, selection, deletions, runs, has_begun: false, base };
    let (finder, mut count) = (Finder::new(&request.path), 0);
    loop {
        let (mut last, mut undecodable) = (selector.base, None);
        let read = files.read_after(&mut last, |record| {
            count += 1;
            files.report(count, record);
            selector.has_begun |= match request.since {
                None => true,
                Some(Since::Time(time)) => time_of(record) >= time,
                Some(Since::Zxid(zxid)) => record.zxid >= zxid,
            };
            match finder.find(&record.body).map(|_| TxnEntry::read(&record.body)) {
                Some(Ok(entry)) => {
                    for_each_change(&entry.txn, &mut |op, path, _| selector.add(&entry.header, op, path))
                }
                Some(Err(error)) => undecodable = Some(format!("transaction {} is corrupt: {error}", record.zxid)),
                None => {}
            }
            undecodable.is_none()
        });
        files.check_cancelled()?;
        files.progress.transactions.store(count, Relaxed);
        let next = files.snapshots.iter().map(|snapshot| snapshot.zxid).find(|zxid| *zxid > last);
        let is_short = files.committed.is_some_and(|committed| last < committed && committed.counter() > 0);
        let cause = match undecodable.map_or(read, |why| Err(Break::Unreadable(why))) {
            Err(Break::Unreadable(why)) => Some(why),
            Ok(()) if next.is_none() && !is_short => None,
            Ok(()) | Err(Break::Gap) => Some("the logs have a gap there".to_owned()),
        };
        let until = next.map_or(String::new(), |next| format!(" and up to {next}"));
        selector
            .selection
            .problems
            .extend(cause.map(|why| format!("changes after {last}{until} may be missing: {why}")));
        selector.selection.last = last;
        match next {
            Some(next) => selector.base = next,
            None => return Ok(selector.selection),
        }
    }
}

impl Selector<'_> {
    fn add(&mut self, header: &TxnHeader, operation: Operation, path: &str) {
        let Request { path: top, is_recursive, limit, .. } = self.request;
        if !is_within(path, top) {
            return;
        }
        let (subtree_since, siblings_since) = match operation {
            Operation::Delete => self.on_delete(header, path),
            Operation::Create => {
                self.deletions.remove(parent(path));
                (None, None)
            }
            _ => (None, None),
        };
        if self.has_begun && (*is_recursive || path == top) {
            let Selection { changes, total, .. } = &mut self.selection;
            *total += 1;
            // The dropped entry's buffer is reused.
            let mut text =
                if changes.len() >= *limit { changes.pop_front() } else { None }.map_or(String::new(), |old| old.path);
            text.replace_range(.., path);
            changes.push_back(Selected {
                zxid: header.zxid,
                path: text,
                subtree_since,
                siblings_since,
                base: self.base,
            });
        }
    }

    fn on_delete(&mut self, header: &TxnHeader, path: &str) -> (Option<Zxid>, Option<Zxid>) {
        if self.runs.len() >= DELETIONS_MAX {
            self.runs.retain(|session, _| *session == header.session);
        }
        let run = self.runs.entry(header.session).or_insert((header.zxid, header.time));
        let run_start = if header.time.saturating_sub(run.1) > DELETION_PAUSE_MS { header.zxid } else { run.0 };
        *run = (run_start, header.time);
        let continues = |deletion: &Deletion| deletion.session == header.session && deletion.first >= run_start;
        let subtree_since = self.deletions.remove(path).filter(continues).map(|deletion| deletion.first);
        let first = subtree_since.unwrap_or(header.zxid);
        if let Some(deletion) = self.deletions.get_mut(parent(path)).filter(|deletion| continues(deletion)) {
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
        self.deletions.insert(parent(path).to_owned(), Deletion { session: header.session, first });
        (subtree_since, None)
    }
}
