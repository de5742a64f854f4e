//! `enableEagerACLCheck`: an ensemble member checks some writes of its clients against its own tree
//! before forwarding them. A refused write takes no zxid (ZooKeeper's
//! `ZooKeeperServer.authWriteRequest`).
//!
//! This is only a filter: the leader checks every write that passes. The I/O layer calls it only
//! for a connection with no request in flight, because the refusal is sent at once.

// A new operation must not fall into a wildcard arm unnoticed.
#![deny(
    clippy::wildcard_enum_match_arm,
    clippy::match_wildcard_for_single_variants
)]

use crate::auth;
use crate::interface::operations::not_a_write;
use crate::interface::options::Options;
use crate::state::State;
use oxkeeper_proto::client::{CreateRequest, DeleteRequest, SetAclRequest, SetDataRequest};
use oxkeeper_proto::jute::{DecodeError, Reader};
use oxkeeper_types::{Acl, ErrorCode, Id, OpCode, Perms, path};
use std::borrow::Cow;

/// The node whose ACL applies, the permissions needed, and the ACL that the request would set.
struct Target<'a> {
    path: Cow<'a, str>,
    perms: Perms,
    acl: Option<Option<Vec<Acl>>>,
}

impl State {
    /// The error for a write that is unauthorised or carries an invalid ACL. Malformed requests,
    /// unknown nodes and operations that ZooKeeper does not check (createTTL, createContainer,
    /// multi) pass.
    pub fn refuses_eagerly(
        &self,
        options: &Options,
        caller: &[Id],
        op: OpCode,
        body: &[u8],
    ) -> Option<ErrorCode> {
        let target = target(op, body).ok().flatten()?;
        if let Some(acl) = target.acl
            && let Err(code) = auth::ValidAcl::new(options, caller, acl)
        {
            return Some(code);
        }

        let node = self.tree.node(&target.path)?;
        let acl = self.tree.acl_of(&node).map(|list| &**list);
        (!auth::allowed(options, acl, target.perms, caller)).then_some(ErrorCode::NoAuth)
    }
}

fn target<'a>(op: OpCode, body: &'a [u8]) -> Result<Option<Target<'a>>, DecodeError> {
    let mut r = Reader::unbounded(body);
    Ok(match op {
        OpCode::Create | OpCode::Create2 => {
            let request = CreateRequest::read(&mut r)?;
            let acl = Some(request.acl);
            parent(request.path).map(|path| Target {
                path,
                perms: Perms::CREATE,
                acl,
            })
        }
        OpCode::Delete => {
            let request = DeleteRequest::read(&mut r)?;
            parent(request.path).map(|path| Target {
                path,
                perms: Perms::DELETE,
                acl: None,
            })
        }
        OpCode::SetData => {
            let request = SetDataRequest::read(&mut r)?;
            Some(Target {
                path: request.path,
                perms: Perms::WRITE,
                acl: None,
            })
        }
        OpCode::SetAcl => {
            let request = SetAclRequest::read(&mut r)?;
            Some(Target {
                path: request.path,
                perms: Perms::ADMIN,
                acl: Some(request.acl),
            })
        }
        OpCode::CreateContainer
        | OpCode::CreateTtl
        | OpCode::Multi
        | OpCode::Reconfig
        | OpCode::DeleteContainer
        | OpCode::CreateSession
        | OpCode::CloseSession
        | not_a_write!() => None,
    })
}

/// `None` for paths without a parent and for reserved nodes, which are refused later for another
/// reason.
fn parent(path: Cow<'_, str>) -> Option<Cow<'_, str>> {
    let slash = path.rfind('/')?;
    if path.contains('\0') || path::is_special(&path) {
        return None;
    }

    let end = slash.max(1);
    Some(match path {
        Cow::Borrowed(text) => Cow::Borrowed(&text[..end]),
        Cow::Owned(text) => Cow::Owned(text[..end].to_owned()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_launcher::records;
    use oxkeeper_proto::jute::Writer;
    use oxkeeper_proto::txn::Txn;
    use oxkeeper_tree::{Tree, TreeOptions};
    use oxkeeper_types::acl::open_acl;
    use oxkeeper_types::{SessionId, Zxid};

    fn state() -> State {
        let mut tree = Tree::new(TreeOptions::default());
        for (at, path) in ["/mine", "/mine/child", "/open"].into_iter().enumerate() {
            let id = if path == "/open" {
                Id::anyone()
            } else {
                Id::new("digest", "u:h")
            };
            let zxid = Zxid(at as i64 + 1);
            let acl = vec![Acl::new(Perms::ALL, id)];
            let path = path.to_owned();
            let data = None;
            let txn = Txn::Create {
                op: OpCode::Create,
                path,
                data,
                acl,
                ephemeral: false,
                parent_cversion: 1,
            };

            tree.apply(&records::entry(SessionId(1), zxid, txn), &mut Vec::new());
        }

        State { tree }
    }

    fn check(caller: &Id, op: OpCode, write: impl FnOnce(&mut Writer)) -> Option<ErrorCode> {
        let mut body = Vec::new();
        write(&mut Writer::new(&mut body));
        state().refuses_eagerly(&Options::default(), std::slice::from_ref(caller), op, &body)
    }

    #[test]
    fn eager_check_uses_the_same_acl_as_the_leader() {
        let owner = Id::new("digest", "u:h");
        let stranger = Id::new("ip", "127.0.0.1");
        let create = |path: &'static str, acl| {
            move |w: &mut Writer| records::create_with_acl(path, acl, 0).write(w)
        };
        let delete = |path: &'static str| move |w: &mut Writer| records::delete(path, -1).write(w);
        let set = |path: &'static str| move |w: &mut Writer| records::set(path, None).write(w);
        let set_acl = |path: &'static str, acl| {
            move |w: &mut Writer| {
                SetAclRequest {
                    path: path.into(),
                    acl,
                    version: -1,
                }
                .write(w)
            }
        };
        let open = || Some(open_acl());

        for (caller, refused) in [(&stranger, Some(ErrorCode::NoAuth)), (&owner, None)] {
            assert_eq!(
                check(caller, OpCode::Create, create("/mine/x", open())),
                refused
            );
            assert_eq!(
                check(caller, OpCode::Create2, create("/mine/x", open())),
                refused
            );
            assert_eq!(
                check(caller, OpCode::Delete, delete("/mine/child")),
                refused
            );
            assert_eq!(check(caller, OpCode::SetData, set("/mine")), refused);
            assert_eq!(
                check(caller, OpCode::SetAcl, set_acl("/mine", open())),
                refused
            );

            // The parent decides, not the node.
            assert_eq!(check(caller, OpCode::Delete, delete("/mine")), None);
            assert_eq!(check(caller, OpCode::SetData, set("/open")), None);

            // Invalid ACLs are caught too.
            for none in [None, Some(Vec::new())] {
                assert_eq!(
                    check(caller, OpCode::Create, create("/x", none.clone())),
                    Some(ErrorCode::InvalidAcl)
                );
                assert_eq!(
                    check(caller, OpCode::SetAcl, set_acl("/nowhere", none)),
                    Some(ErrorCode::InvalidAcl)
                );
            }
        }
    }

    #[test]
    fn unknown_nodes_and_unchecked_ops_pass() {
        let stranger = Id::new("ip", "127.0.0.1");
        let create =
            |path: &'static str| move |w: &mut Writer| records::create(path, None, 0).write(w);

        for path in ["", "x", "/nowhere/x", "/mine/\0", "/zookeeper"] {
            assert_eq!(
                check(&stranger, OpCode::Create, create(path)),
                None,
                "{path:?}"
            );
        }

        for op in [
            OpCode::CreateContainer,
            OpCode::CreateTtl,
            OpCode::Multi,
            OpCode::CloseSession,
            OpCode::Sync,
        ] {
            assert_eq!(check(&stranger, op, create("/mine/x")), None, "{op:?}");
        }

        assert_eq!(
            check(&stranger, OpCode::SetData, |w| w.int(-1)),
            None,
            "malformed"
        );
        assert_eq!(
            check(&stranger, OpCode::SetData, |w| w.string("/mine")),
            None,
            "truncated"
        );
    }
}
