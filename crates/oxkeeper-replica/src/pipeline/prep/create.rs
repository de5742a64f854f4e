//! create, create2, createContainer, createTTL.

use super::overlay::NodeState;
use super::quota::{self, Growth};
use super::{Context, Prep, check_path, parent_of};
use crate::auth::ValidAcl;
use bytes::Bytes;
use oxkeeper_proto::client::{CreateRequest, CreateTtlRequest};
use oxkeeper_proto::txn::Txn;
use oxkeeper_types::node::TTL_MS_MAX;
use oxkeeper_types::{Acl, CreateMode, ErrorCode, OpCode, Owner, Perms, StatPersisted};
use std::borrow::Cow;
use std::fmt::Write;

/// The common form of the four create requests.
struct Creation<'a> {
    op: OpCode,
    path: Cow<'a, str>,
    data: Option<Bytes>,
    acl: Option<Vec<Acl>>,
    flags: i32,
    /// Only with createTTL.
    ttl_ms: Option<i64>,
}

/// Checks the flag, whether TTL nodes are enabled, and the TTL range, in that order. These precede
/// all other checks.
pub(super) fn create_mode(
    cx: &Context<'_>,
    flags: i32,
    ttl_ms: Option<i64>,
) -> Result<CreateMode, ErrorCode> {
    let mode = CreateMode::from_flag(flags).ok_or(ErrorCode::BadArguments)?;
    if mode.is_ttl() && !cx.options.owner_rules.extended_types {
        return Err(ErrorCode::Unimplemented);
    }

    match (mode.is_ttl(), ttl_ms) {
        (false, None) => Ok(mode),
        (true, Some(ttl_ms)) if (1..=TTL_MS_MAX).contains(&ttl_ms) => Ok(mode),
        _ => Err(ErrorCode::BadArguments),
    }
}

impl Creation<'_> {
    /// The new node's owner. The opcode takes precedence over a contradicting flag.
    fn owner(&self, cx: &Context<'_>, mode: CreateMode) -> Owner {
        match (self.op, self.ttl_ms) {
            (OpCode::CreateContainer, _) => Owner::Container,
            (_, Some(ttl_ms)) => Owner::Ttl { ttl_ms },
            _ if mode.is_ephemeral() => Owner::Session(cx.request.session),
            _ => Owner::None,
        }
    }

    fn into_txn(self, path: String, acl: Vec<Acl>, ephemeral: bool, parent_cversion: i32) -> Txn {
        let data = self.data;
        match (self.op, self.ttl_ms) {
            (OpCode::CreateContainer, _) => Txn::CreateContainer {
                path,
                data,
                acl,
                parent_cversion,
            },
            (_, Some(ttl_ms)) => Txn::CreateTtl {
                path,
                data,
                acl,
                parent_cversion,
                ttl_ms,
            },
            (op, None) => Txn::Create {
                op,
                path,
                data,
                acl,
                ephemeral,
                parent_cversion,
            },
        }
    }
}

impl Prep {
    pub(crate) fn create(
        &mut self,
        cx: &Context<'_>,
        op: OpCode,
        r: CreateRequest<'_>,
    ) -> Result<Txn, ErrorCode> {
        let data = cx.share(r.data);
        self.create_node(
            cx,
            Creation {
                op,
                path: r.path,
                data,
                acl: r.acl,
                flags: r.flags,
                ttl_ms: None,
            },
        )
    }

    pub(super) fn create_ttl(
        &mut self,
        cx: &Context<'_>,
        r: CreateTtlRequest<'_>,
    ) -> Result<Txn, ErrorCode> {
        let op = OpCode::CreateTtl;
        let data = cx.share(r.data);
        let ttl_ms = Some(r.ttl_ms);
        self.create_node(
            cx,
            Creation {
                op,
                path: r.path,
                data,
                acl: r.acl,
                flags: r.flags,
                ttl_ms,
            },
        )
    }

    /// Validates a create in ZooKeeper's order, and records the new node and its parent's change in
    /// the overlay.
    fn create_node(&mut self, cx: &Context<'_>, mut new: Creation<'_>) -> Result<Txn, ErrorCode> {
        let mode = create_mode(cx, new.flags, new.ttl_ms)?;
        cx.request.session_check?;
        if self.is_local_session && mode.is_ephemeral() {
            return Err(ErrorCode::EphemeralOnLocalSession);
        }

        let slash = parent_of(&new.path)?.len();
        let acl = ValidAcl::new(cx.options, cx.request.auth, new.acl.take())?;
        let parent = self.overlay.find(cx.tree, &new.path[..slash]);
        let parent_stat = self.overlay.stat(&parent).ok_or(ErrorCode::NoNode)?;
        cx.check_allowed(self.overlay.acl(&parent), Perms::CREATE)?;

        let path = final_path(std::mem::take(&mut new.path), mode, parent_stat.cversion);
        check_path(&path)?;
        let lookup = self.overlay.find(cx.tree, &path);
        if self.overlay.exists(&lookup) {
            return Err(ErrorCode::NodeExists);
        }
        if let Some(Owner::Session(_)) = self.overlay.owner(&parent) {
            return Err(ErrorCode::NoChildrenForEphemerals);
        }

        quota::check_node(&path, new.data.as_deref())?;
        if cx.options.enforce_quota {
            let growth = Growth {
                nodes: 1,
                bytes: new.data.as_ref().map_or(0, Bytes::len) as i64,
            };
            quota::check(cx.tree, &path, growth, &mut self.quotas_exceeded)?;
        }
        if let Some(max) = self.session_ephemerals_max
            && let Owner::Session(session) = new.owner(cx, mode)
            && self.overlay.owns_at_least(cx.tree, session, max)
        {
            return Err(ErrorCode::QuotaExceeded);
        }

        let acl = cx.expand(acl)?;
        cx.check_fits(&path, new.data.as_ref().map_or(0, Bytes::len), &acl)?;

        // Nothing may fail from here on, because only a multi rolls the overlay back.
        let cversion = parent_stat.cversion.wrapping_add(1);
        self.overlay
            .update(cx.tree, &path[..slash], &parent, cx.zxid, |state| {
                state.children += 1;
                // Mirrors the tree: the counter never decreases, so it sticks at its maximum
                // instead of wrapping.
                if cversion > state.stat.cversion {
                    state.stat.cversion = cversion;
                    state.stat.pzxid = cx.zxid;
                }
            });

        let owner = new.owner(cx, mode);
        // Decode the owner as the tree will: with 3.5.3 TTL emulation, a session ID with the top
        // bit set means a TTL.
        let owner = Owner::from_raw(owner.raw(), cx.options.owner_rules).unwrap_or(owner);
        let content_crc = self.note_content(cx, &path, new.data.as_deref());
        let state = NodeState {
            stat: StatPersisted {
                czxid: cx.zxid,
                mzxid: cx.zxid,
                ctime: cx.wall.0,
                mtime: cx.wall.0,
                version: 0,
                cversion: 0,
                aversion: 0,
                ephemeral_owner: owner.raw(),
                pzxid: cx.zxid,
            },
            owner,
            children: 0,
            data_length: new.data.as_ref().map_or(0, Bytes::len),
            acl: self.shared_acl(&acl),
            content_crc,
            digest: 0,
        };
        self.overlay.create(cx.tree, &path, &lookup, cx.zxid, state);

        Ok(new.into_txn(path, acl, mode.is_ephemeral(), cversion))
    }
}

/// Appends the parent's signed create counter, padded to ten characters, if the mode is sequential.
pub(super) fn final_path(path: Cow<'_, str>, mode: CreateMode, parent_cversion: i32) -> String {
    if !mode.is_sequential() {
        return path.into_owned();
    }

    let mut path = match path {
        Cow::Owned(path) => path,
        Cow::Borrowed(text) => {
            let mut path = String::with_capacity(text.len() + 11);
            path.push_str(text);
            path
        }
    };
    write!(path, "{parent_cversion:010}").expect("writing to a string cannot fail");
    path
}
