//! What a write would add to the memory and the log.

// A new operation must not fall into a wildcard arm unnoticed.
#![deny(
    clippy::wildcard_enum_match_arm,
    clippy::match_wildcard_for_single_variants
)]

use super::Shortage;
use crate::auth::is_auth;
use crate::interface::operations::not_a_write;
use oxkeeper_proto::client::keeper::{Write, Writes};
use oxkeeper_proto::client::{
    CreateRequest, CreateTtlRequest, DeleteRequest, MultiOp, SetAclRequest, SetDataRequest,
};
use oxkeeper_proto::jute::{DecodeError, Reader};
use oxkeeper_tree::Tree;
use oxkeeper_types::{Acl, CreateMode, OpCode};

/// The largest request that may use the reserves.
pub(crate) const SMALL_WRITE_BYTES: usize = 4 << 10;

/// Upper estimates, apart from names and data.
const NODE_BYTES: usize = 256;
const ACL_ENTRY_BYTES: usize = 128;
const LOG_RECORD_BYTES: usize = 64;

/// How much a write matters to coordination. A multi counts as its most important part.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) enum Priority {
    #[default]
    Data,
    /// An empty node with a fixed name. Curator's parents are containers, but kazoo's and Go's are
    /// persistent.
    Parent,
    Ephemeral,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Growth {
    pub is_small: bool,
    pub priority: Priority,
    pub creates_container: bool,
    pub added_bytes: u64,
    pub freed_bytes: u64,
    pub log_bytes: u64,
    /// Also set if the node exists, because a write in flight may delete it.
    creates: bool,
    updates: bool,
}

impl Growth {
    pub(crate) fn of(tree: &Tree, op: OpCode, body: &[u8]) -> Growth {
        let logged = Growth {
            is_small: body.len() <= SMALL_WRITE_BYTES,
            log_bytes: (LOG_RECORD_BYTES + body.len()) as u64,
            ..Growth::default()
        };

        // A malformed request adds only its error to the log.
        let mut growth = logged;
        match growth.add_request(tree, op, body) {
            Ok(()) => growth,
            Err(_) => Growth {
                updates: true,
                ..logged
            },
        }
    }

    /// Whether the write uses more of what is short. For the disk any update counts, because it is
    /// the log that fills it.
    pub(crate) fn needs_more(&self, shortage: Shortage) -> bool {
        self.creates || self.added_bytes > 0 || (self.updates && shortage == Shortage::Disk)
    }

    fn add_request(&mut self, tree: &Tree, op: OpCode, body: &[u8]) -> Result<(), DecodeError> {
        let r = &mut Reader::unbounded(body);
        match op {
            // A createTTL begins like a create.
            OpCode::Create | OpCode::Create2 | OpCode::CreateContainer | OpCode::CreateTtl => {
                self.add_create(tree, &CreateRequest::read(r)?);
            }
            OpCode::SetData => self.add_update(tree, &SetDataRequest::read(r)?),
            OpCode::Delete => self.add_delete(tree, &DeleteRequest::read(r)?),
            OpCode::SetAcl => {
                self.updates = true;
                self.add_acl(tree, SetAclRequest::read(r)?.acl.as_deref());
            }
            OpCode::Multi => Writes::visit_multi(body, |part| self.add_part(tree, part))?,
            // A shortage must not stop a reconfiguration, the reaper or a session.
            OpCode::Reconfig
            | OpCode::DeleteContainer
            | OpCode::CreateSession
            | OpCode::CloseSession
            | not_a_write!() => {}
        }
        Ok(())
    }

    fn add_part(&mut self, tree: &Tree, part: Write) {
        match part {
            Write::Standard(op) => self.add_standard_part(tree, op),
            Write::CreateIfNotExists(request) => self.add_create(tree, &request),
            Write::CheckNotExists(_) | Write::CheckStat(..) => {}
            // Required because `Write` is non-exhaustive. Clippy fails if a variant reaches it.
            _ => {}
        }
    }

    fn add_standard_part(&mut self, tree: &Tree, op: MultiOp) {
        match op {
            MultiOp::Create { request, .. } => self.add_create(tree, &request),
            MultiOp::CreateTtl(CreateTtlRequest {
                path,
                data,
                acl,
                flags,
                ..
            }) => {
                self.add_create(
                    tree,
                    &CreateRequest {
                        path,
                        data,
                        acl,
                        flags,
                    },
                );
            }
            MultiOp::SetData(request) => self.add_update(tree, &request),
            MultiOp::Delete(request) => self.add_delete(tree, &request),
            MultiOp::Check(_) | MultiOp::GetData(_) | MultiOp::GetChildren(_) => {}
        }
    }

    fn add_create(&mut self, tree: &Tree, request: &CreateRequest) {
        let mode = CreateMode::from_flag(request.flags).unwrap_or(CreateMode::Persistent);
        self.creates = true;
        self.creates_container |= mode == CreateMode::Container;

        if mode.is_ephemeral() {
            self.priority = Priority::Ephemeral;
        } else if length(request.data) == 0 && !mode.is_sequential() {
            self.priority = self.priority.max(Priority::Parent);
        }

        // Recipes create their parents again and again.
        if mode.is_sequential() || tree.node(&request.path).is_none() {
            self.added_bytes += node_bytes(&request.path, request.data);

            // The tree holds `auth` expanded, so it would look new each time, and a delete refunds
            // no ACL.
            self.add_acl(
                tree,
                request
                    .acl
                    .as_deref()
                    .filter(|acl| !acl.iter().any(is_auth)),
            );
        }
    }

    fn add_update(&mut self, tree: &Tree, request: &SetDataRequest) {
        // The node's create may be in flight.
        let old = tree
            .node(&request.path)
            .map_or(0, |node| length(node.data()));
        let new = length(request.data);

        self.updates = true;
        self.added_bytes += new.saturating_sub(old);
        self.freed_bytes += old.saturating_sub(new);
    }

    fn add_delete(&mut self, tree: &Tree, request: &DeleteRequest) {
        self.freed_bytes += tree
            .node(&request.path)
            .map_or(0, |node| node_bytes(&request.path, node.data()));
    }

    fn add_acl(&mut self, tree: &Tree, acl: Option<&[Acl]>) {
        let entries = acl.filter(|acl| !tree.shares_acl(acl)).unwrap_or_default();
        self.added_bytes += entries
            .iter()
            .map(|entry| (ACL_ENTRY_BYTES + entry.id.id.len()) as u64)
            .sum::<u64>();
    }
}

fn length(data: Option<&[u8]>) -> u64 {
    data.map_or(0, |data| data.len() as u64)
}

fn node_bytes(path: &str, data: Option<&[u8]>) -> u64 {
    (NODE_BYTES + path.len()) as u64 + length(data)
}
