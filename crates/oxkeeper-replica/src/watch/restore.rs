//! setWatches: re-registers a reconnected client's watches and sends the events that it missed,
//! before the response.

use super::trigger::write_event;
use super::{Fired, MayRead, WatchKind, WatchTable};
use crate::state::Caller;
use oxkeeper_proto::client::{EventType, SetWatches2Request};
use oxkeeper_tree::{Node, Tree};
use oxkeeper_types::Zxid;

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
    let seen = request.relative_zxid;
    let is_readable = |node: &Node| may_read(tree.acl_of(node).map(|acl| &**acl), caller.auth);
    let mut fired = Fired::default();
    let mut fire_or_register = |path: &str, missed: Option<EventType>, kind: WatchKind| match missed
    {
        Some(event) => {
            fired.events += 1;
            fired.bytes += write_event(event, path, Zxid::NONE, out) as u64;
        }
        None => {
            table.add(caller.conn, path, kind);
        }
    };

    for path in &request.data {
        let missed = match tree.node(path) {
            None => Some(EventType::NodeDeleted),
            Some(node) if node.stat_persisted().mzxid > seen && is_readable(&node) => {
                Some(EventType::NodeDataChanged)
            }
            Some(_) => None,
        };
        fire_or_register(path, missed, WatchKind::Data);
    }

    for path in &request.exist {
        let missed = tree
            .node(path)
            .filter(is_readable)
            .map(|_| EventType::NodeCreated);
        fire_or_register(path, missed, WatchKind::Data);
    }

    for path in &request.child {
        let missed = match tree.node(path) {
            None => Some(EventType::NodeDeleted),
            Some(node) if node.stat_persisted().pzxid > seen && is_readable(&node) => {
                Some(EventType::NodeChildrenChanged)
            }
            Some(_) => None,
        };
        fire_or_register(path, missed, WatchKind::Child);
    }

    for path in &request.persistent {
        fire_or_register(path, None, WatchKind::Persistent);
    }
    for path in &request.recursive {
        fire_or_register(path, None, WatchKind::PersistentRecursive);
    }

    fired
}
