//! What a tree and its transactions show that clients use. Its size does not depend on theirs.

use bytes::Bytes;
use oxkeeper_proto::txn::{Txn, TxnEntry};
use oxkeeper_tree::internal::is_valid_for_quotas;
use oxkeeper_tree::{Node, Tree};
use oxkeeper_types::internal::is_ttl_owner;
use oxkeeper_types::{Acl, Id, OpCode, Perms, path};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const RANKS: usize = 5;
const PATH_CHARS_MAX: usize = 256;

/// Each part of a `multi` has a header, the length of its path, and a version or flags.
const MULTI_PART_BYTES: usize = 9 + 4 + 4;

/// ZooKeeper before 3.9.7 accepts this node, and then cannot start.
pub const PATHLESS_QUOTA: &str = "/zookeeper/quota/zookeeper_limits";

/// Paths with a value each, highest first.
pub(crate) type Ranking = Vec<(String, u64)>;

#[derive(Default)]
pub struct Usage {
    /// Each ACL scheme, with a node that uses it.
    pub schemes: BTreeMap<String, String>,
    /// Of the Base64 hashes in `digest` ACLs.
    pub hash_lengths: BTreeSet<usize>,
    /// Whether everyone has all permissions on `/`.
    pub is_root_open: bool,
    /// A node on which not everyone has all permissions.
    pub protected_node: Option<String>,
    /// A node that not everyone can read.
    pub unreadable_node: Option<String>,
    pub has_ipv6_acls: bool,
    pub has_containers: bool,
    pub has_ttl_nodes: bool,
    /// The tree has [`PATHLESS_QUOTA`].
    pub has_pathless_quota: bool,
    /// The path of a logged write that ZooKeeper before 3.9.7 may fail to replay.
    pub harmful_quota_write: Option<String>,
    /// The kinds of transactions, including the parts of a `multi`.
    pub operations: Vec<OpCode>,
    /// The largest write request had at least this size.
    pub write_bytes_max: u64,
    /// By bytes of data.
    pub largest_nodes: Ranking,
}

impl Usage {
    /// Walks the whole tree, so it must not run while a leader queues for the caller.
    pub fn note_tree(&mut self, tree: &Tree) {
        self.note_node_types(tree);
        self.has_pathless_quota = tree.node(PATHLESS_QUOTA).is_some();
        self.is_root_open = tree
            .node("/")
            .is_some_and(|root| is_open_for(root.acl(), Perms::ALL));

        tree.visit_all(|node| {
            self.note_acl(node.acl(), || node.path());
            self.rank(&node);
        });
    }

    pub(crate) fn note_node_types(&mut self, tree: &Tree) {
        self.has_containers |= tree.containers().next().is_some();
        // Without extendedTypesEnabled, a TTL looks like the ID of a session.
        self.has_ttl_nodes |= tree.ttl_nodes().next().is_some()
            || tree
                .sessions_with_ephemerals()
                .any(|owner| is_ttl_owner(owner) && !tree.sessions().contains(owner));
    }

    /// Notes a past transaction, but not its ACL, which may have been replaced since.
    pub fn note_record(&mut self, record: &Bytes) {
        if let Ok(entry) = TxnEntry::read(record) {
            self.note_request(&entry.txn);
            if let Some(path) = parts(&entry.txn).iter().find_map(harmful_quota_write) {
                self.harmful_quota_write = Some(truncated(path).into());
            }
        }
    }

    /// Notes a transaction of current traffic.
    pub(crate) fn note_txn(&mut self, txn: &Txn) {
        self.note_request(txn);

        for part in parts(txn) {
            self.has_ttl_nodes |= matches!(part, Txn::CreateTtl { .. });
            if let Txn::Create { path, acl, .. }
            | Txn::CreateContainer { path, acl, .. }
            | Txn::CreateTtl { path, acl, .. }
            | Txn::SetAcl { path, acl, .. } = part
            {
                self.note_acl(acl, || path.clone());
            }
        }
    }

    fn note_request(&mut self, txn: &Txn) {
        self.write_bytes_max = self.write_bytes_max.max(request_bytes(txn) as u64);

        for operation in parts(txn).iter().map(Txn::op) {
            if !self.operations.contains(&operation) {
                self.operations.push(operation);
            }
        }
    }

    /// `path` is called only for the first node of each kind.
    fn note_acl(&mut self, acl: &[Acl], path: impl Fn() -> String) {
        let path = || truncated(&path()).to_owned();

        for Acl { id, .. } in acl {
            if !self.schemes.contains_key(&id.scheme) {
                self.schemes.insert(id.scheme.clone(), path());
            }
            self.has_ipv6_acls |= id.scheme == "ip" && id.id.contains(':');
            if id.scheme == "digest"
                && let Some((_, hash)) = id.id.split_once(':')
                && hash.ends_with('=')
            {
                self.hash_lengths.insert(hash.len());
            }
        }

        // The server itself makes the membership read-only.
        if self.protected_node.is_none() && !is_open_for(acl, Perms::ALL) {
            self.protected_node = Some(path()).filter(|path| path != path::CONFIG);
        }
        if self.unreadable_node.is_none() && !is_open_for(acl, Perms::READ) {
            self.unreadable_node = Some(path());
        }
    }

    fn rank(&mut self, node: &Node) {
        let bytes = node.data().unwrap_or_default().len() as u64;
        let rank = self
            .largest_nodes
            .partition_point(|(_, other)| *other >= bytes);
        if bytes > 0 && rank < RANKS {
            self.largest_nodes
                .insert(rank, (truncated(&node.path()).into(), bytes));
            self.largest_nodes.truncate(RANKS);
        }
    }
}

/// Whether everyone has all of `wanted`. An empty ACL allows everything.
fn is_open_for(acl: &[Acl], wanted: Perms) -> bool {
    let is_anyone = |Id { scheme, id }: &Id| scheme == "world" && id == "anyone";
    let granted = acl
        .iter()
        .filter(|entry| is_anyone(&entry.id))
        .fold(0, |all, entry| all | entry.perms.0);
    acl.is_empty() || granted & wanted.0 == wanted.0
}

fn parts(txn: &Txn) -> &[Txn] {
    match txn {
        Txn::Multi(parts) => parts,
        single => std::slice::from_ref(single),
    }
}

/// The path of a write on which the quota code of ZooKeeper before 3.9.7 throws: at once, or for
/// malformed usage at the next write below that quota.
fn harmful_quota_write(txn: &Txn) -> Option<&str> {
    let (path, is_harmful) = match txn {
        Txn::Create { path, .. }
        | Txn::CreateContainer { path, .. }
        | Txn::CreateTtl { path, .. } => (path, path == PATHLESS_QUOTA),
        Txn::SetData { path, data, .. } => {
            let is_usage = path.ends_with(path::QUOTA_STATS_NODE);
            (
                path,
                is_usage && !is_valid_for_quotas(path, data.as_deref()),
            )
        }
        _ => return None,
    };
    is_harmful.then_some(path)
}

/// A lower bound for the size of the request that caused a transaction.
fn request_bytes(txn: &Txn) -> usize {
    match txn {
        Txn::Create { path, data, .. }
        | Txn::CreateContainer { path, data, .. }
        | Txn::CreateTtl { path, data, .. }
        | Txn::SetData { path, data, .. } => {
            path.len() + data.as_ref().map_or(0, |data| data.len())
        }
        Txn::Delete { path, .. } | Txn::Check { path, .. } => path.len(),
        Txn::Multi(parts) => parts
            .iter()
            .map(|part| MULTI_PART_BYTES + request_bytes(part))
            .sum(),
        _ => 0,
    }
}

pub(crate) fn truncated(path: &str) -> &str {
    path.char_indices()
        .nth(PATH_CHARS_MAX)
        .map_or(path, |(end, _)| &path[..end])
}
