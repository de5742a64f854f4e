//! The history of a node or subtree, from snapshots and transaction logs.
//!
//! A first pass (`select`) finds the newest changes. A second replays only their nodes from the
//! snapshot before them, which yields the old values and the ACLs of the time. Memory therefore
//! depends on the limit, not on the size of the tree.

mod coverage;
mod files;
mod replay;
mod select;
#[cfg(test)]
mod tests;

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::legacy::{changes, export};
pub use files::{Files, Progress};
pub use oxkeeper_export::recover::recover_command;
pub use replay::is_within;

use crate::error::FUZZY;
use crate::error::ScanError;
use crate::records::Clients;
use crate::time::{Since, time_text};
use base64::prelude::{BASE64_STANDARD, Engine};
use oxkeeper_export::entry::{Entry, Kind, below};
use oxkeeper_export::internal::{
    ChangeRow, ChangesSummary, Field, NodeValue, Remarks, encode_result,
};
use oxkeeper_export::json::{Writer, acl_text};
use oxkeeper_proto::txn::{TxnEntry, TxnHeader};
use oxkeeper_types::{Acl, Owner, Perms, SessionId, Stat, Zxid, path};
use replay::{Data, Node, Nodes, Operation, ancestors, for_each_change, parent};
use select::Selected;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet, HashSet, VecDeque};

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

/// The newest changes that match the request, as far as `access` may see them.
pub fn find_changes(
    files: &Files,
    request: &Request,
    access: &dyn Access,
) -> Result<Changes, ScanError> {
    let mut changes = Changes::default();
    let base = first_snapshot(files, request.since, &mut changes);
    let (mut selection, scanned) = select::select(files, request, base)?;

    scanned
        .problems
        .into_iter()
        .for_each(|problem| changes.lacks(problem));
    if let Some(Since::Zxid(since)) = request
        .since
        .filter(|since| matches!(since, Since::Zxid(zxid) if *zxid > scanned.last))
    {
        changes.notes.push(format!(
            "{since} is later than the last transaction, {}",
            scanned.last
        ));
    }

    changes.is_empty = selection.total == 0;
    if selection.total > request.limit as u64 {
        changes.notes.push(format!(
            "showing the newest {} of {} changes",
            request.limit, selection.total
        ));
    }

    let mut hidden = 0;
    for run in selection
        .changes
        .make_contiguous()
        .chunk_by(|a, b| a.base == b.base)
    {
        match describe(files, request, run, access, &mut changes) {
            Ok(count) => hidden += count,
            Err(error) => changes.lacks(format!(
                "the changes from {} to {} are missing: {error}",
                run[0].zxid,
                run[run.len() - 1].zxid
            )),
        }
    }

    files.check_cancelled()?;
    if hidden > 0 {
        changes.lacks(format!(
            "{hidden} change(s) are hidden, because the ACLs of that time do not grant you READ"
        ));
    }
    Ok(changes)
}

/// An ensemble's history begins with epoch 1.
fn is_start_of_history(snapshot: Zxid) -> bool {
    snapshot.counter() == 0 && snapshot.epoch().0 <= 1
}

/// The zxid of the snapshot to start from. Also notes how far back the files reach.
fn first_snapshot(files: &Files, since: Option<Since>, changes: &mut Changes) -> Zxid {
    let mut usable = files
        .snapshots
        .iter()
        .enumerate()
        .filter_map(|(at, file)| Some((at, files.first_after(file)?)));
    let oldest = usable.next();
    let snapshots = &files.snapshots[oldest.map_or(files.snapshots.len() - 1, |(at, _)| at)..];
    changes.from = oldest.map(|(_, first)| first);

    let is_before = |(zxid, time): (Zxid, i64)| match since {
        Some(Since::Time(since)) => time < since,
        Some(Since::Zxid(since)) => zxid <= since,
        None => false,
    };
    changes.is_whole = is_start_of_history(snapshots[0].zxid);

    let reach = match changes.from {
        Some((zxid, time)) => format!("the logs reach back to {} ({zxid})", time_text(time)),
        None => format!(
            "the logs hold nothing after the snapshot at {}",
            snapshots[0].zxid
        ),
    };
    match since {
        _ if changes.is_whole => changes
            .notes
            .push(format!("{reach}, the start of the history")),
        Some(_) if !changes.from.is_some_and(is_before) => {
            changes.lacks(format!(
                "{reach}, which is later than requested; a backup archive may reach further"
            ));
        }
        _ => changes.notes.push(reach),
    }

    let earlier = snapshots
        .partition_point(|file| since.is_some() && files.first_after(file).is_some_and(is_before));
    // One more, so that a recursive delete that was in progress is seen from its start.
    snapshots[earlier.saturating_sub(2)..][0].zxid
}

/// Adds the rows for changes between which the logs have no gap. Returns how many are hidden.
fn describe(
    files: &Files,
    request: &Request,
    run: &[Selected],
    access: &dyn Access,
    changes: &mut Changes,
) -> Result<usize, ScanError> {
    let top = request.path.as_str();
    let tracked: HashSet<&str> = run
        .iter()
        .flat_map(|change| ancestors(&change.path, top).chain([&*change.path]))
        .collect();
    let selected: BTreeMap<_, _> = run
        .iter()
        .map(|change| ((change.zxid, change.path.as_str()), change))
        .collect();

    let mut nodes = Nodes::new(|path| tracked.contains(path), VALUE_BYTES_MAX, usize::MAX);
    let mut hidden = 0;
    let last = run[run.len() - 1].zxid;
    let (start, fuzzy_end) = load_before(files, &mut nodes, run[0].base, run[0].zxid)?;
    if fuzzy_end >= run[0].zxid {
        changes.lacks(format!(
            "the changes up to {fuzzy_end} are missing: {FUZZY}"
        ));
    }

    replay(files, start, last, top, |entry| {
        let mut changed = HashSet::new();
        for_each_change(&entry.txn, &mut |operation, path, txn| {
            let Some(old) = nodes.apply(entry.header.session, path, txn) else {
                return;
            };
            let Some(change) = selected
                .get(&(entry.header.zxid, path))
                .filter(|change| change.zxid > fuzzy_end)
            else {
                return;
            };

            let old = old.filter(|_| operation != Operation::Create);
            let new = nodes.nodes.get(path);
            let is_readable = |node: Option<&Node>| {
                node.is_some_and(|node| access.allows(&node.acl, Perms::READ))
            };
            // Without a known ACL, only a reader who passes every ACL sees the change.
            let passes_all = || {
                access.allows(
                    &[Acl::new(Perms(0), oxkeeper_types::Id::anyone())],
                    Perms::READ,
                )
            };
            let is_listed = ancestors(path, top).all(|above| is_readable(nodes.nodes.get(above)));
            if !(is_listed && is_readable(old.as_ref().or(new)) || passes_all()) {
                return hidden += 1;
            }

            let mut row = row(
                &entry.header,
                operation,
                change,
                (old.as_ref(), new),
                access,
            );
            // An undo restores the state before the whole multi.
            if !changed.insert(change.path.as_str()) {
                row.undo = Field::Absent;
            }
            if !row.undo.is_null() {
                let siblings = change.siblings_since.filter(|_| path != top);
                changes.undo_siblings =
                    siblings.map(|since| recover_command("-R ", parent(path), since));
            }

            // A multi may change a selected node more often than the limit allows.
            if changes.rows.len() == request.limit {
                changes.rows.pop_front();
            }
            changes.rows.push_back((entry.header, row));
        });
    })?;
    Ok(hidden)
}

fn row(
    header: &TxnHeader,
    operation: Operation,
    change: &Selected,
    (old, new): (Option<&Node>, Option<&Node>),
    access: &dyn Access,
) -> ChangeRow {
    let value = |node: Option<&Node>| match operation {
        Operation::SetAcl => acl_value(node?, access),
        _ => node?.data.as_ref().map(data_value),
    };
    let session = Some(header.session).filter(|session| *session != SessionId::NONE);

    let is_persistent = old.is_some_and(|old| match old.owner {
        Owner::Session(_) => false,
        // It would be deleted again.
        Owner::Container => operation != Operation::Reap,
        _ => true,
    });
    let option = match operation {
        Operation::SetAcl => "-a ",
        _ if change.subtree_since.is_some() => "-R ",
        _ => "",
    };

    let undo = (is_persistent && !is_within(&change.path, path::SYSTEM)).then(|| {
        recover_command(
            option,
            &change.path,
            change.subtree_since.unwrap_or(header.zxid),
        )
    });

    ChangeRow {
        time_ms: header.time.into(),
        zxid: header.zxid.to_string().into(),
        operation: operation.name().into(),
        path: change.path.as_str().into(),
        session: session.map(|session| session.to_string()).into(),
        old: value(old).into(),
        new: value(new).into(),
        undo: undo.into(),
        ..ChangeRow::default()
    }
}

/// `None` if the ACL shuts the reader out, as a new one may.
fn acl_value(node: &Node, access: &dyn Access) -> Option<NodeValue> {
    let is_visible =
        access.allows(&node.acl, Perms::READ) || access.allows(&node.acl, Perms::ADMIN);
    is_visible.then(|| NodeValue {
        acl: Vec::from_iter(access.listed_acl(&node.acl).iter().map(acl_text)).into(),
        ..NodeValue::default()
    })
}

fn data_value(Data { start, length }: &Data) -> NodeValue {
    let is_truncated = start.len() < *length;
    let text = match std::str::from_utf8(start) {
        // The cut may have split a character.
        Err(error) if is_truncated && error.error_len().is_none() => {
            std::str::from_utf8(&start[..error.valid_up_to()])
        }
        text => text,
    };

    let mut value = NodeValue {
        bytes: (*length).into(),
        truncated: is_truncated.into(),
        ..NodeValue::default()
    };
    match text {
        Ok(text) => value.text = text.into(),
        Err(_) => value.base64 = BASE64_STANDARD.encode(start).into(),
    }
    value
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

/// A node or subtree in the format of the shell's `export -R`.
#[derive(Default)]
pub struct Export {
    pub document: Vec<u8>,
    pub notes: Vec<String>,
    pub is_partial: bool,
}

impl Export {
    fn lacks(&mut self, note: String) {
        self.notes.push(note);
        self.is_partial = true;
    }
}

/// The state just before the transaction `before`, without ephemeral nodes. Of the request, only
/// the path and recursion count.
///
/// With a `bytes_max`, the document is at most a third larger than that, even once it is escaped as
/// a JSON string.
pub fn export_before(
    files: &Files,
    request: &Request,
    before: Zxid,
    access: &dyn Access,
    bytes_max: usize,
) -> Result<Export, ScanError> {
    let top = request.path.as_str();
    let is_system = |path: &str| top == "/" && is_within(path, path::SYSTEM);
    let tracks = |path: &str| {
        path == top || (request.is_recursive && is_within(path, top) && !is_system(path))
    };
    let mut nodes = Nodes::new(tracks, usize::MAX, bytes_max);
    let (start, fuzzy_end) = load_before(files, &mut nodes, Zxid::ZERO, before)?;
    if fuzzy_end >= before {
        return Err(ScanError::FuzzySnapshot { before });
    }

    replay(files, start, before, top, |entry| {
        if entry.header.zxid < before {
            for_each_change(&entry.txn, &mut |_, path, txn| {
                drop(nodes.apply(entry.header.session, path, txn))
            });
        }
    })?;

    if nodes.is_too_large() {
        return Err(ScanError::TooLarge {
            path: top.into(),
            mebibytes: bytes_max >> 20,
        });
    }
    match nodes.nodes.get(top).map(|node| node.owner) {
        None => {
            return Err(ScanError::NoNode {
                path: top.into(),
                before,
            });
        }
        Some(Owner::Session(_)) => {
            return Err(ScanError::Ephemeral { path: top.into() });
        }
        Some(_) => {}
    }

    let mut document = Vec::new();
    let mut hidden = 0;
    let mut writer = Writer::begin(&mut document, top).map_err(ScanError::Write)?;
    if bytes_max < usize::MAX {
        writer = writer.without_text();
    }

    for (path, node) in &nodes.nodes {
        let kind = match node.owner {
            Owner::Session(_) => continue,
            Owner::None => Kind::Persistent,
            Owner::Container => Kind::Container,
            Owner::Ttl { ttl_ms } => Kind::Ttl { ttl_ms },
        };

        let is_readable = |path| {
            nodes
                .nodes
                .get(path)
                .is_some_and(|node| access.allows(&node.acl, Perms::READ))
        };
        if !is_readable(path.as_str()) || !ancestors(path, top).all(is_readable) {
            hidden += 1;
            continue;
        }

        let data = node.data.as_ref().ok_or_else(|| ScanError::FuzzyValue {
            path: path.clone(),
            before,
        })?;
        let path = below(top, path).to_owned();
        let data = data.start.to_vec();
        let acl = access.visible_acl(&node.acl);
        // Clients derive the counter from this form.
        let stat = Stat {
            cversion: node.counter.wrapping_mul(2),
            ..Stat::default()
        };
        writer
            .write_with_stat(
                &Entry {
                    path,
                    data,
                    acl,
                    kind,
                    has_children: false,
                },
                &stat,
            )
            .map_err(ScanError::Write)?;
    }
    writer.finish().map_err(ScanError::Write)?;

    let mut export = Export {
        document,
        ..Export::default()
    };
    if hidden > 0 {
        export.lacks(format!(
            "{hidden} node(s) are left out, because the ACLs of that time do not grant you READ"
        ));
    }
    if request.is_recursive {
        coverage::check(files, top, before, &mut export)?;
    }
    Ok(export)
}
