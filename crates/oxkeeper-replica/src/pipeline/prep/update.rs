//! delete, deleteContainer, setData, reconfig, setACL, and the check inside a multi.

use super::overlay::Lookup;
use super::quota::{self, Growth};
use super::{Context, Prep, check_path, next_version, parent_of};
use crate::auth::ValidAcl;
use bytes::Bytes;
use oxkeeper_proto::client::{
    CheckVersionRequest, DeleteRequest, PathRequest, SetAclRequest, SetDataRequest,
};
use oxkeeper_proto::txn::Txn;
use oxkeeper_types::{ErrorCode, OpCode, Owner, Perms, Stat, path};

fn parent_of_deletable(path: &str) -> Result<&str, ErrorCode> {
    if path::is_special(path) {
        Err(ErrorCode::BadArguments)
    } else {
        parent_of(path)
    }
}

impl Prep {
    pub(super) fn delete(
        &mut self,
        cx: &Context<'_>,
        r: DeleteRequest<'_>,
    ) -> Result<Txn, ErrorCode> {
        cx.request.session_check?;
        let parent_path = parent_of_deletable(&r.path)?;
        let parent = self.overlay.find(cx.tree, parent_path);
        if !self.overlay.exists(&parent) {
            return Err(ErrorCode::NoNode);
        }
        cx.check_allowed(self.overlay.acl(&parent), Perms::DELETE)?;

        let lookup = self.overlay.find(cx.tree, &r.path);
        let stat = self.overlay.stat(&lookup).ok_or(ErrorCode::NoNode)?;
        next_version(stat.version, r.version)?;
        if self.overlay.children(&lookup) > 0 {
            return Err(ErrorCode::NotEmpty);
        }

        self.overlay
            .remove_children(cx.tree, parent_path, &parent, cx.zxid, 1);
        self.overlay.delete(cx.tree, &r.path, &lookup, cx.zxid);
        Ok(Txn::Delete {
            op: OpCode::Delete,
            path: r.path.into_owned(),
        })
    }

    /// Used by the reaper, so it checks neither session nor ACL. Fails with `BadVersion` unless the
    /// node is a container or TTL node.
    pub(super) fn delete_container(
        &mut self,
        cx: &Context<'_>,
        r: PathRequest<'_>,
    ) -> Result<Txn, ErrorCode> {
        let parent_path = parent_of_deletable(&r.path)?;
        let lookup = self.overlay.find(cx.tree, &r.path);
        let owner = self.overlay.owner(&lookup).ok_or(ErrorCode::NoNode)?;
        if self.overlay.children(&lookup) > 0 {
            return Err(ErrorCode::NotEmpty);
        }
        if !matches!(owner, Owner::Container | Owner::Ttl { .. }) {
            return Err(ErrorCode::BadVersion);
        }

        let parent = self.overlay.find(cx.tree, parent_path);
        self.overlay
            .remove_children(cx.tree, parent_path, &parent, cx.zxid, 1);
        self.overlay.delete(cx.tree, &r.path, &lookup, cx.zxid);
        Ok(Txn::Delete {
            op: OpCode::DeleteContainer,
            path: r.path.into_owned(),
        })
    }

    pub(super) fn set_data(
        &mut self,
        cx: &Context<'_>,
        r: SetDataRequest<'_>,
    ) -> Result<Txn, ErrorCode> {
        cx.request.session_check?;
        check_path(&r.path)?;
        let lookup = self.overlay.find(cx.tree, &r.path);
        let stat = self.overlay.stat(&lookup).ok_or(ErrorCode::NoNode)?;
        cx.check_allowed(self.overlay.acl(&lookup), Perms::WRITE)?;

        quota::check_node(&r.path, r.data)?;
        if cx.options.enforce_quota {
            let length = r.data.map_or(0, <[u8]>::len);
            let growth = Growth {
                nodes: 0,
                bytes: length as i64 - self.overlay.data_length(&lookup) as i64,
            };
            quota::check(cx.tree, &r.path, growth, &mut self.quotas_exceeded)?;
        }
        let version = next_version(stat.version, r.version)?;

        self.put_data(cx, &r.path, &lookup, r.data, version);
        let data = cx.share(r.data);
        Ok(Txn::SetData {
            op: OpCode::SetData,
            path: r.path.into_owned(),
            data,
            version,
        })
    }

    /// Writes the new membership, already validated by the replica, to the config node. Checks
    /// run in this order: `reconfigEnabled`, session, membership, ACL. The data version stays -1.
    pub(super) fn reconfigure(&mut self, cx: &Context<'_>) -> Result<Txn, ErrorCode> {
        if !cx.options.reconfig_enabled {
            return Err(ErrorCode::ReconfigDisabled);
        }
        cx.request.session_check?;
        let members = cx.request.members?;

        let lookup = self.overlay.find(cx.tree, path::CONFIG);
        if !self.overlay.exists(&lookup) {
            return Err(ErrorCode::NoNode);
        }
        cx.check_allowed(self.overlay.acl(&lookup), Perms::WRITE)?;

        let data = Some(Bytes::copy_from_slice(members.as_bytes()));
        self.put_data(cx, path::CONFIG, &lookup, data.as_deref(), -1);
        Ok(Txn::SetData {
            op: OpCode::Reconfig,
            path: path::CONFIG.to_owned(),
            data,
            version: -1,
        })
    }

    fn put_data(
        &mut self,
        cx: &Context<'_>,
        path: &str,
        lookup: &Lookup<'_>,
        data: Option<&[u8]>,
        version: i32,
    ) {
        let content_crc = self.note_content(cx, path, data);
        self.overlay
            .update(cx.tree, path, lookup, cx.zxid, |state| {
                state.stat.version = version;
                state.stat.mtime = cx.wall.0;
                state.stat.mzxid = cx.zxid;
                state.data_length = data.map_or(0, <[u8]>::len);
                state.content_crc = content_crc;
            });
    }

    pub(super) fn set_acl(
        &mut self,
        cx: &Context<'_>,
        r: SetAclRequest<'_>,
    ) -> Result<Txn, ErrorCode> {
        cx.request.session_check?;
        check_path(&r.path)?;
        let acl = ValidAcl::new(cx.options, cx.request.auth, r.acl)?;

        let lookup = self.overlay.find(cx.tree, &r.path);
        let stat = self.overlay.stat(&lookup).ok_or(ErrorCode::NoNode)?;
        cx.check_allowed(self.overlay.acl(&lookup), Perms::ADMIN)?;
        let version = next_version(stat.aversion, r.version)?;

        let acl = cx.expand(acl)?;
        cx.check_fits(&r.path, 0, &acl)?;
        let shared = self.shared_acl(&acl);

        self.overlay
            .update(cx.tree, &r.path, &lookup, cx.zxid, |state| {
                state.stat.aversion = version;
                state.acl = shared;
            });
        Ok(Txn::SetAcl {
            path: r.path.into_owned(),
            acl,
            version,
        })
    }

    /// The stat that clients will see once the pending changes are applied. It first checks the
    /// session, the path, and `perms` on the node if that exists.
    pub(crate) fn pending_stat(
        &self,
        cx: &Context<'_>,
        path: &str,
        perms: Option<Perms>,
    ) -> Result<Option<Stat>, ErrorCode> {
        cx.request.session_check?;
        check_path(path)?;
        let lookup = self.overlay.find(cx.tree, path);
        let Some(stat) = self.overlay.stat(&lookup) else {
            return Ok(None);
        };
        if let Some(perms) = perms {
            cx.check_allowed(self.overlay.acl(&lookup), perms)?;
        }

        let num_children = self.overlay.children(&lookup) as i32;
        Ok(Some(Stat {
            czxid: stat.czxid,
            mzxid: stat.mzxid,
            ctime: stat.ctime,
            mtime: stat.mtime,
            version: stat.version,
            // The stored counter has only the creates. Clients see creates plus deletes, and the
            // deletes are the creates minus the children.
            cversion: stat.cversion.wrapping_mul(2).wrapping_sub(num_children),
            aversion: stat.aversion,
            ephemeral_owner: if let Some(Owner::Session(session)) = self.overlay.owner(&lookup) {
                session.0
            } else {
                0
            },
            data_length: self.overlay.data_length(&lookup) as i32,
            num_children,
            pzxid: stat.pzxid,
        }))
    }

    /// Changes nothing. As in ZooKeeper, the transaction carries the incremented version.
    pub(super) fn check(
        &mut self,
        cx: &Context<'_>,
        r: CheckVersionRequest<'_>,
    ) -> Result<Txn, ErrorCode> {
        cx.request.session_check?;
        check_path(&r.path)?;

        let lookup = self.overlay.find(cx.tree, &r.path);
        let stat = self.overlay.stat(&lookup).ok_or(ErrorCode::NoNode)?;
        cx.check_allowed(self.overlay.acl(&lookup), Perms::READ)?;

        let version = next_version(stat.version, r.version)?;
        Ok(Txn::Check {
            path: r.path.into_owned(),
            version,
        })
    }
}
