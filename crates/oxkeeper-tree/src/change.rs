//! The outputs of applying a transaction: the result for the response, and the changes for the
//! watches.

use crate::digest::DigestCheck;
use oxkeeper_types::{AclList, ErrorCode, OpCode, Stat, Zxid};

/// What happened to a node.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum ChangeKind {
    Created,
    /// Triggers data and child watches on the node, once per watcher (ZooKeeper's `deleteNode`).
    Deleted,
    DataChanged,
    /// A child was created or deleted. The path is the parent's.
    ChildrenChanged,
}

/// One change that watches may be set on. The order in a list is the order of ZooKeeper's
/// `triggerWatch` calls.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    pub kind: ChangeKind,
    pub path: String,
    pub zxid: Zxid,
    /// The ACL that decides who is notified: the node's (its last, for a delete), or the parent's
    /// for [`ChangeKind::ChildrenChanged`]. `None` for an empty list, which lets everyone read.
    pub acl: Option<AclList>,
}

impl Change {
    #[doc(hidden)]
    pub fn new(kind: ChangeKind, path: &str, zxid: Zxid, acl: &AclList) -> Change {
        Change {
            kind,
            path: path.to_owned(),
            zxid,
            acl: (!acl.is_empty()).then(|| acl.clone()),
        }
    }
}

/// The result of a transaction (ZooKeeper's `ProcessTxnResult`).
#[derive(Clone, PartialEq, Debug)]
pub struct Applied {
    pub zxid: Zxid,
    pub op: OpCode,
    /// The code of an error transaction, or `NoNode` or `NodeExists` if the tree differs from the
    /// leader's. That is normal over ZooKeeper's fuzzy snapshots, and a fault otherwise; see
    /// [`Applied::is_refused`].
    pub error: ErrorCode,
    pub path: Option<String>,
    /// The node's stat after create2, createTTL, createContainer, setData, reconfig and setACL.
    pub stat: Option<Stat>,
    /// One result per part of a multi.
    pub multi: Vec<Applied>,
    /// The ephemeral nodes that a closeSession deleted, in order.
    pub deleted_ephemerals: Vec<String>,
    pub digest: DigestCheck,
}

impl Applied {
    pub(crate) fn new(zxid: Zxid, op: OpCode) -> Applied {
        Applied {
            zxid,
            op,
            error: ErrorCode::Ok,
            path: None,
            stat: None,
            multi: Vec::new(),
            deleted_ephemerals: Vec::new(),
            digest: DigestCheck::Unchecked,
        }
    }

    /// Whether an operation that the leader had validated failed here, which means that our state
    /// differs from the leader's.
    pub fn is_refused(&self) -> bool {
        match self.op {
            OpCode::Error => false,
            OpCode::Multi => self.multi.iter().any(Applied::is_refused),
            _ => self.error != ErrorCode::Ok,
        }
    }
}
