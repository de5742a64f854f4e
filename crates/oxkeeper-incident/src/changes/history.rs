//! The second pass over the logs: turns the selected changes into rows, with their old values.

use super::replay::{Data, Node, Nodes, Operation, ancestors, for_each_change, parent};
use super::select::{self, Selected};
use super::{
    Access, Changes, Files, Request, VALUE_BYTES_MAX, is_start_of_history, is_within, load_before,
    recover_command, replay,
};
use crate::error::{FUZZY, ScanError};
use crate::time::{Since, time_text};
use base64::prelude::{BASE64_STANDARD, Engine};
use oxkeeper_export::internal::{ChangeRow, Field, NodeValue};
use oxkeeper_export::json::acl_text;
use oxkeeper_proto::txn::TxnHeader;
use oxkeeper_types::{Acl, Owner, Perms, SessionId, Zxid, path};
use std::collections::{BTreeMap, HashSet};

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
    if let Some(Since::Zxid(since)) = request.since
        && since > scanned.last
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
    snapshots[earlier.saturating_sub(2)].zxid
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
            let is_visible = is_listed && is_readable(old.as_ref().or(new));
            if !is_visible && !passes_all() {
                hidden += 1;
                return;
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
