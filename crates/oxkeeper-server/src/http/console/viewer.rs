//! The user of a request, and what the ACLs let that user see.

use super::{Result, forbidden, unavailable};
use crate::http::response::Failure;
use crate::shared::server_state::ServerState;
use axum::http::StatusCode;
use oxkeeper_machine::sync::{Arc, RwLockReadGuard};
use oxkeeper_replica::{State, auth};
use oxkeeper_tree::{Node, Tree};
use oxkeeper_types::{Acl, Id, Perms};
use std::net::IpAddr;

#[derive(Clone)]
pub(super) struct Viewer {
    pub server: Arc<ServerState>,
    /// `None` without a login.
    pub name: Option<String>,
    pub address: IpAddr,
    pub ids: Vec<Id>,
}

impl Viewer {
    /// Takes the read lock. Fails whenever clients are refused, because the tree may then be stale.
    pub(crate) fn state(&self) -> Result<RwLockReadGuard<'_, State>> {
        let state = self.server.handover.read();
        self.server.admission().map_err(unavailable)?;
        Ok(state)
    }

    pub(crate) fn may(&self, perms: Perms, node: Node) -> bool {
        auth::allowed(&self.server.options, Some(node.acl()), perms, &self.ids)
    }

    pub(crate) fn readable<'a>(&self, tree: &'a Tree, path: &str) -> Result<Node<'a>> {
        let node = existing(tree, path)?;
        self.require_read(node).map(|()| node)
    }

    pub(crate) fn require_read(&self, node: Node) -> Result<()> {
        if self.may(Perms::READ, node) {
            Ok(())
        } else {
            Err(forbidden(format!(
                "you lack READ permission on {}",
                node.path()
            )))
        }
    }

    /// What `getAcl` would return: digests are masked without ADMIN permission.
    pub(crate) fn visible_acl(&self, node: Node) -> Vec<Acl> {
        if self.may(Perms::ADMIN, node) {
            node.acl().to_vec()
        } else {
            auth::masked_acl(node.acl())
        }
    }

    /// Whether a recursive listing of `top` would show this user the node.
    pub(crate) fn can_reach(&self, node: Node, top: Node) -> bool {
        node.is(top)
            || node
                .ancestors()
                .take_while(|above| self.may(Perms::READ, *above))
                .any(|above| above.is(top))
    }

    /// Whether the user may list every existing ancestor of `path`, which itself need not exist.
    pub(crate) fn can_see_path(&self, tree: &Tree, path: &str) -> bool {
        let mut parent = tree.node("/");
        for name in path.split('/').skip(1) {
            match parent {
                Some(node) if self.may(Perms::READ, node) => parent = node.child(name),
                Some(_) => return false,
                None => break,
            }
        }
        true
    }
}

pub(super) fn existing<'a>(tree: &'a Tree, path: &str) -> Result<Node<'a>> {
    tree.node(path)
        .ok_or_else(|| Failure::new(StatusCode::NOT_FOUND, format!("{path} does not exist")))
}
