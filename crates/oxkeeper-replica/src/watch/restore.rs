//! setWatches: re-registers a reconnected client's watches and sends the events that it missed,
//! before the response.

use super::trigger::write_event;
use super::{Fired, MayRead, WatchKind, WatchTable};
use crate::state::Caller;
use oxkeeper_proto::client::{EventType, SetWatches2Request};
use oxkeeper_tree::{Node, Tree};
use oxkeeper_types::Zxid;

/// An event's frame without its path: the length, the header, the type, the state and the path's length.
const EVENT_BYTES: usize = 32;

/// Registers each watch whose node has not changed since the client's last zxid, and appends an
/// event for each of the others, in request order (`DataTree.setWatches`). The events carry zxid
/// -1, because their cause is unknown.
///
/// Unlike ZooKeeper, this treats a node that the caller may not read as unchanged, or as missing
/// for an exists watch. Neither an event nor the presence of a watch then reveals a change to it.
pub fn restore(
    tree: &Tree,
    table: &mut WatchTable,
    caller: &Caller,
    request: &SetWatches2Request,
    may_read: MayRead,
    out: &mut Vec<u8>,
) -> Fired {
    let mut fired = Fired::default();
    for_each_watch(tree, caller, request, may_read, |path, kind, missed| {
        if let Some(event) = missed {
            fired.events += 1;
            fired.bytes += write_event(event, path, Zxid::NONE, out) as u64;
        } else {
            table.add(caller.conn, path, kind);
        }
    });
    fired
}

/// The size of the events that [`restore`] would append.
pub(crate) fn missed_bytes(
    tree: &Tree,
    caller: &Caller,
    request: &SetWatches2Request,
    may_read: MayRead,
) -> usize {
    let mut bytes = 0;
    for_each_watch(tree, caller, request, may_read, |path, _, missed| {
        bytes += missed.map_or(0, |_| EVENT_BYTES + path.len());
    });
    bytes
}

/// Visits each watch with the event that it has missed, if any.
fn for_each_watch(
    tree: &Tree,
    caller: &Caller,
    request: &SetWatches2Request,
    may_read: MayRead,
    mut visit: impl FnMut(&str, WatchKind, Option<EventType>),
) {
    let seen = request.relative_zxid;
    let is_readable = |node: &Node| may_read(tree.acl_of(node).map(|acl| &**acl), caller.auth);

    for path in &request.data {
        let missed = match tree.node(path) {
            None => Some(EventType::NodeDeleted),
            Some(node) if node.stat_persisted().mzxid > seen && is_readable(&node) => {
                Some(EventType::NodeDataChanged)
            }
            Some(_) => None,
        };
        visit(path, WatchKind::Data, missed);
    }

    for path in &request.exist {
        let missed = tree
            .node(path)
            .filter(is_readable)
            .map(|_| EventType::NodeCreated);
        visit(path, WatchKind::Data, missed);
    }

    for path in &request.child {
        let missed = match tree.node(path) {
            None => Some(EventType::NodeDeleted),
            Some(node) if node.stat_persisted().pzxid > seen && is_readable(&node) => {
                Some(EventType::NodeChildrenChanged)
            }
            Some(_) => None,
        };
        visit(path, WatchKind::Child, missed);
    }

    for path in &request.persistent {
        visit(path, WatchKind::Persistent, None);
    }
    for path in &request.recursive {
        visit(path, WatchKind::PersistentRecursive, None);
    }
}
