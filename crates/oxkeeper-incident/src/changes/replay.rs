//! Rebuilds some nodes, with their data and ACLs, from a snapshot and the transactions after it.

use super::files::Files;
use crate::error::ScanError;
use oxkeeper_proto::txn::Txn;
use oxkeeper_storage::names::SnapshotFile;
use oxkeeper_storage::snapshot::{Item, read_items};
use oxkeeper_types::node::OwnerRules;
use oxkeeper_types::{Acl, OpCode, Owner, SessionId, Zxid, acl, path};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What a node takes in memory and in an export, besides its path, data and ACL.
const NODE_BYTES: usize = 76;
const ACL_ENTRY_BYTES: usize = 9;

#[derive(Clone)]
pub(super) struct Node {
    /// `None` if the snapshot shows a later value, as ZooKeeper's fuzzy snapshots may.
    pub data: Option<Data>,
    pub acl: Arc<[Acl]>,
    pub owner: Owner,
    /// The number of its next sequential child.
    pub counter: i32,
}

#[derive(Clone)]
pub(super) struct Data {
    pub start: Arc<[u8]>,
    pub length: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Operation {
    Create,
    Set,
    SetAcl,
    Delete,
    /// Of an ephemeral node, when its session ends.
    Expire,
    /// Of an empty container or TTL node, by the leader.
    Reap,
}

impl Operation {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Operation::Create => "create",
            Operation::Set => "set",
            Operation::SetAcl => "setAcl",
            Operation::Delete => "delete",
            Operation::Expire => "delete (session ended)",
            Operation::Reap => "delete (container or TTL)",
        }
    }
}

/// Visits each change of a node that a transaction makes, with the part of the transaction that
/// makes it.
pub(super) fn for_each_change(txn: &Txn, visit: &mut impl FnMut(Operation, &str, &Txn)) {
    match txn {
        Txn::Create { path, .. }
        | Txn::CreateContainer { path, .. }
        | Txn::CreateTtl { path, .. } => visit(Operation::Create, path, txn),
        Txn::SetData { path, .. } => visit(
            Operation::Set,
            if path.is_empty() { "/" } else { path },
            txn,
        ),
        Txn::SetAcl { path, .. } => visit(
            Operation::SetAcl,
            if path.is_empty() { "/" } else { path },
            txn,
        ),
        Txn::Delete {
            op: OpCode::DeleteContainer,
            path,
        } => visit(Operation::Reap, path, txn),
        Txn::Delete { path, .. } => visit(Operation::Delete, path, txn),
        Txn::CloseSession { paths } => paths
            .iter()
            .flatten()
            .for_each(|path| visit(Operation::Expire, path, txn)),
        // A failed multi has no effect.
        Txn::Multi(parts) if parts.iter().any(|part| matches!(part, Txn::Error { .. })) => {}
        Txn::Multi(parts) => parts.iter().for_each(|part| for_each_change(part, visit)),
        Txn::Check { .. } | Txn::CreateSession { .. } | Txn::Error { .. } => {}
    }
}

/// The nodes that `tracks` accepts.
pub(super) struct Nodes<F> {
    pub nodes: BTreeMap<String, Node>,
    tracks: F,
    /// The bytes of each value to keep.
    kept_bytes: usize,
    /// The size of all nodes, and its limit. Once that is exceeded, nothing more is tracked.
    bytes: usize,
    bytes_max: usize,
}

impl<F: Fn(&str) -> bool> Nodes<F> {
    pub(crate) fn new(tracks: F, kept_bytes: usize, bytes_max: usize) -> Nodes<F> {
        Nodes {
            nodes: BTreeMap::new(),
            tracks,
            kept_bytes,
            bytes: 0,
            bytes_max,
        }
    }

    pub(crate) fn is_too_large(&self) -> bool {
        self.bytes > self.bytes_max
    }

    /// Returns the last transaction that may have affected the snapshot. ZooKeeper writes its
    /// snapshots while the tree changes, so the nodes are exact only once that has been applied.
    pub(crate) fn load(
        &mut self,
        files: &Files,
        snapshot: &SnapshotFile,
    ) -> Result<Zxid, ScanError> {
        let mut end = snapshot.zxid;
        self.nodes.clear();
        self.bytes = 0;
        let mut acls = BTreeMap::from([(-1, Arc::<[Acl]>::from(acl::open_acl()))]);

        let trailers = read_items(&*files.disk, snapshot, &mut |item| match item {
            Item::AclList { id, acl } => drop(acls.insert(id, acl.into())),
            Item::Node {
                path,
                data,
                acl,
                stat,
            } => {
                end = end.max(stat.mzxid).max(stat.pzxid);
                let path = if path.is_empty() { "/" } else { &path };
                if let Some(acl) = acls.get(&acl).filter(|_| (self.tracks)(path)) {
                    let rules = OwnerRules {
                        extended_types: true,
                        emulate_353_ttl: false,
                    };
                    let owner = Owner::from_raw(stat.ephemeral_owner, rules);
                    let owner = owner.unwrap_or(Owner::Session(SessionId(stat.ephemeral_owner)));
                    let data = (stat.mzxid <= snapshot.zxid).then(|| self.data(data));
                    self.put(
                        path,
                        Some(Node {
                            data,
                            acl: acl.clone(),
                            owner,
                            counter: stat.cversion,
                        }),
                    );
                }
            }
            Item::Session { .. } => {}
        })?;

        Ok(trailers
            .digest
            .map(|digest| digest.zxid)
            .into_iter()
            .chain(trailers.last_processed)
            .fold(end, Zxid::max))
    }

    fn data(&self, data: Option<&[u8]>) -> Data {
        let data = data.unwrap_or_default();
        Data {
            start: data[..data.len().min(self.kept_bytes)].into(),
            length: data.len(),
        }
    }

    /// Returns the node's previous state.
    fn put(&mut self, path: &str, node: Option<Node>) -> Option<Node> {
        if self.is_too_large() {
            return None;
        }

        let size = |node: &Node| {
            let acl = node
                .acl
                .iter()
                .map(|entry| ACL_ENTRY_BYTES + entry.id.scheme.len() + escaped_len(&entry.id.id));
            NODE_BYTES
                + escaped_len(path)
                + acl.sum::<usize>()
                + node.data.as_ref().map_or(0, |data| data.start.len())
        };

        self.bytes += node.as_ref().map_or(0, size);
        let old = match (node, self.nodes.get_mut(path)) {
            (Some(node), Some(old)) => Some(std::mem::replace(old, node)),
            (Some(node), None) => self.nodes.insert(path.to_owned(), node),
            (None, _) => self.nodes.remove(path),
        };
        self.bytes -= old.as_ref().map_or(0, size);
        old
    }

    /// Applies one change. Returns `None` if the node is not tracked, and otherwise its previous
    /// state.
    pub(crate) fn apply(
        &mut self,
        session: SessionId,
        path: &str,
        txn: &Txn,
    ) -> Option<Option<Node>> {
        if let Txn::Create {
            parent_cversion, ..
        }
        | Txn::CreateContainer {
            parent_cversion, ..
        }
        | Txn::CreateTtl {
            parent_cversion, ..
        } = txn
            && let Some(parent) = self.nodes.get_mut(parent(path))
        {
            parent.counter = parent.counter.max(*parent_cversion);
        }
        if !(self.tracks)(path) {
            return None;
        }

        let new = |data: Option<&[u8]>, acl: &[Acl], owner| {
            Some(Node {
                data: Some(self.data(data)),
                acl: acl.into(),
                owner,
                counter: 0,
            })
        };
        let old = self.nodes.get(path).cloned();
        let node = match txn {
            Txn::Create {
                data,
                acl,
                ephemeral: true,
                ..
            } => new(data.as_deref(), acl, Owner::Session(session)),
            Txn::Create { data, acl, .. } => new(data.as_deref(), acl, Owner::None),
            Txn::CreateContainer { data, acl, .. } => new(data.as_deref(), acl, Owner::Container),
            Txn::CreateTtl {
                data, acl, ttl_ms, ..
            } => new(data.as_deref(), acl, Owner::Ttl { ttl_ms: *ttl_ms }),
            Txn::SetData { data, .. } => old.map(|old| Node {
                data: Some(self.data(data.as_deref())),
                ..old
            }),
            Txn::SetAcl { acl, .. } => old.map(|old| Node {
                acl: acl.as_slice().into(),
                ..old
            }),
            _ => None,
        };

        Some(self.put(path, node))
    }
}

/// At most its length in a response, which holds the export's JSON as a JSON string.
fn escaped_len(text: &str) -> usize {
    text.len()
        + 6 * text
            .bytes()
            .filter(|byte| matches!(byte, ..b' ' | b'"' | b'\\'))
            .count()
}

/// The root is its own parent.
pub(super) fn parent(path: &str) -> &str {
    path::parent(path)
        .filter(|parent| !parent.is_empty())
        .unwrap_or("/")
}

/// The ancestors of `path` up to and including `top`, nearest first.
pub(super) fn ancestors<'a>(path: &'a str, top: &str) -> impl Iterator<Item = &'a str> {
    std::iter::successors(Some(path), move |path| {
        (*path != top && *path != "/").then(|| parent(path))
    })
    .skip(1)
}

/// Whether `path` is `top` or one of its descendants.
pub fn is_within(path: &str, top: &str) -> bool {
    top == "/"
        || path
            .strip_prefix(top)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}
