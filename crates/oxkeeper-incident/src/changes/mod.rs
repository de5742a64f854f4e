//! The history of a node or subtree, from snapshots and transaction logs.
//!
//! A first pass (`select`) finds the newest changes. A second replays only their nodes from the
//! snapshot before them, which yields the old values and the ACLs of the time. Memory therefore
//! depends on the limit, not on the size of the tree.

mod coverage;
pub(crate) mod export;
mod files;
pub(crate) mod history;
mod replay;
mod select;
#[cfg(test)]
mod tests;

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::legacy::{changes, export};
pub use export::Export;
pub use files::{Files, Progress};
pub use oxkeeper_export::recover::recover_command;
pub use replay::is_within;

use crate::error::ScanError;
use crate::records::Clients;
use crate::time::Since;
use oxkeeper_export::internal::{ChangeRow, ChangesSummary, Remarks, encode_result};
use oxkeeper_proto::txn::{TxnEntry, TxnHeader};
use oxkeeper_types::{Acl, Perms, Zxid};
use replay::Nodes;
use serde_json::Value;
use std::collections::{BTreeSet, VecDeque};

pub const LIMIT_DEFAULT: usize = 100;
pub const LIMIT_MAX: usize = 10_000;

/// The xids of the web console's writes. It deletes a subtree in a series of sessions, which count
/// as one.
pub const CONSOLE_XIDS: std::ops::Range<i32> = 0x4f58_0000..0x4f59_0000;

/// A row shows this much of a value.
const VALUE_BYTES_MAX: usize = 1024;

#[derive(Clone, Debug)]
pub struct Request {
    pub path: String,
    pub is_recursive: bool,
    pub since: Option<Since>,
    /// Only this many of the newest changes are reported.
    pub limit: usize,
}

/// What the reader may see.
pub trait Access {
    fn allows(&self, acl: &[Acl], perms: Perms) -> bool;

    /// The ACL as `getAcl` would return it.
    fn visible_acl(&self, acl: &[Acl]) -> Vec<Acl>;

    /// The ACL as a row of `changes` shows it.
    fn listed_acl(&self, acl: &[Acl]) -> Vec<Acl> {
        self.visible_acl(acl)
    }
}

/// For a reader who has the files themselves.
pub struct FullAccess;

impl Access for FullAccess {
    fn allows(&self, _: &[Acl], _: Perms) -> bool {
        true
    }

    fn visible_acl(&self, acl: &[Acl]) -> Vec<Acl> {
        acl.to_vec()
    }
}

#[derive(Default)]
pub struct Changes {
    rows: VecDeque<(TxnHeader, ChangeRow)>,
    /// The oldest transaction that could have been reported, with its time.
    from: Option<(Zxid, i64)>,
    undo_siblings: Option<String>,
    pub notes: Vec<String>,
    pub is_partial: bool,
    /// No matching change exists in the period, not even a hidden one.
    pub is_empty: bool,
    /// The logs reach back to the start of the history.
    pub is_whole: bool,
}

impl Changes {
    pub fn sessions(&self) -> BTreeSet<i64> {
        self.rows
            .iter()
            .map(|(header, _)| header.session.0)
            .filter(|session| *session != 0)
            .collect()
    }

    pub fn lacks(&mut self, note: String) {
        self.notes.push(note);
        self.is_partial = true;
    }

    pub fn into_json(self, clients: &Clients) -> Value {
        let identify = |(header, mut row): (TxnHeader, ChangeRow)| {
            let client = clients.at(header.session.0, header.zxid);
            row.address = client.map(|client| client.address.as_str()).into();
            row.identity = client.and_then(|client| client.identity.as_deref()).into();
            row
        };
        let summary = ChangesSummary {
            from_zxid: self.from.map(|(zxid, _)| zxid.to_string()).into(),
            from_ms: self.from.map(|(_, time)| time).into(),
            undo_siblings: self.undo_siblings.into(),
        };

        let result = encode_result(self.rows.into_iter().map(identify), summary);
        Remarks::new(self.notes, self.is_partial).attach(result)
    }
}

/// An ensemble's history begins with epoch 1.
fn is_start_of_history(snapshot: Zxid) -> bool {
    snapshot.counter() == 0 && snapshot.epoch().0 <= 1
}

/// Loads the newest readable snapshot from `base` on that was complete before `zxid`, or else the
/// oldest that was begun before it. Returns its zxid and the result of [`Nodes::load`].
fn load_before(
    files: &Files,
    nodes: &mut Nodes<impl Fn(&str) -> bool>,
    base: Zxid,
    zxid: Zxid,
) -> Result<(Zxid, Zxid), ScanError> {
    let mut loaded = Err(ScanError::NoSnapshotBefore(zxid));
    for snapshot in files
        .snapshots
        .iter()
        .rev()
        .filter(|snapshot| (base..zxid).contains(&snapshot.zxid))
    {
        loaded = nodes.load(files, snapshot).map(|end| (snapshot.zxid, end));
        files.check_cancelled()?;
        if loaded.as_ref().is_ok_and(|(_, end)| *end < zxid) {
            break;
        }
    }
    loaded
}

/// Visits the transactions after `start` that mention `top`, and fails unless the logs hold all of
/// them up to `last`.
fn replay(
    files: &Files,
    mut start: Zxid,
    last: Zxid,
    top: &str,
    mut visit: impl FnMut(&TxnEntry),
) -> Result<(), ScanError> {
    let finder = memchr::memmem::Finder::new(top);
    let mut corrupt = None;
    let read = files.read_after(&mut start, |record| {
        if record.zxid <= last && finder.find(&record.body).is_some() {
            match TxnEntry::read(&record.body) {
                Ok(entry) => visit(&entry),
                Err(error) => {
                    corrupt = Some(ScanError::Corrupt {
                        zxid: record.zxid,
                        error,
                    })
                }
            }
        }
        record.zxid < last && corrupt.is_none()
    });

    files.check_cancelled()?;
    read?;
    match corrupt {
        Some(error) => Err(error),
        None if start != last => Err(ScanError::MissingTransaction(last)),
        None => Ok(()),
    }
}
