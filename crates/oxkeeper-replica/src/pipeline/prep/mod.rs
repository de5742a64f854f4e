//! Turns a request into a transaction. The leader or standalone server makes every decision about a
//! write here, in request order, so applying a transaction needs no further checks.
//!
//! Requests are validated against the tree plus the [`overlay`] of pending transactions. Clients
//! see which check fails first, so each operation keeps ZooKeeper's order
//! (`PrepRequestProcessor.pRequest2Txn`; CW121-CW132, CW183-CW210).
//!
//! Deliberate differences from ZooKeeper:
//!
//! - A body that cannot be decoded consumes a zxid, even for a multi (CW275).
//! - `/` has one record. ZooKeeper has separate ones for "" and "/", so a setData on the root while
//!   a child's create is pending yields a digest that no server matches.
//! - The overlay matches what will be applied: create with the container flag makes a plain node
//!   (CW122), and closeSession decrements the parents' child counts. ZooKeeper's change records
//!   differ from its tree here.
//! - createTTL without a TTL flag is rejected for any TTL. With a negative TTL, ZooKeeper produces
//!   a transaction that no server can apply.
//! - A write is rejected if its transaction would exceed `jute.maxbuffer` plus the extra size.
//!   ZooKeeper logs it and then cannot read its log.
//! - deleteContainer deletes only containers and TTL nodes, so a late reaper never deletes a
//!   persistent node of the same name.

mod create;
mod dry_run;
mod multi;
mod null_path;
mod overlay;
mod quota;
mod session;
mod size;
mod update;

pub(crate) use dry_run::Failure;

use crate::auth::AclMemo;
use crate::interface::footprint::expansion_budget;
use crate::interface::options::Options;
use crate::observability::report::QuotaExceeded;
use bytes::Bytes;
use overlay::Overlay;
use oxkeeper_proto::client::{
    CreateRequest, CreateTtlRequest, DeleteRequest, PathRequest, ReconfigRequest, SetAclRequest,
    SetDataRequest,
};
use oxkeeper_proto::jute::{DecodeError, Reader};
use oxkeeper_proto::txn::{DIGEST_VERSION, Txn, TxnDigest, TxnEntry, TxnHeader};
use oxkeeper_tree::{ContentCrc, Tree};
use oxkeeper_types::{
    Acl, AclList, ErrorCode, Id, Millis, OpCode, Perms, SessionId, Xid, Zxid, acl,
};
use std::cell::Cell;

/// A request that becomes a transaction.
#[derive(Clone, Copy, Debug)]
pub struct PrepRequest<'a> {
    /// The requesting session, or the one being created or closed.
    pub session: SessionId,
    /// 0 for a request by the server itself.
    pub xid: Xid,
    /// A write op.
    pub op: OpCode,
    /// The bytes after the request header: the timeout in milliseconds (int) for createSession, the
    /// path (string) for deleteContainer, and nothing for closeSession.
    pub body: &'a Bytes,
    pub auth: &'a [Id],
    /// The result of the session tracker's check. Prep reports it at the same point in the check
    /// order as ZooKeeper.
    pub session_check: Result<(), ErrorCode>,
    /// For a reconfig: the resulting membership as text, or the validation error.
    pub members: Result<&'a str, ErrorCode>,
}

impl<'a> PrepRequest<'a> {
    /// A request by the server itself, which skips the session check.
    pub fn own(session: SessionId, op: OpCode, body: &'a Bytes) -> PrepRequest<'a> {
        let members = Err(ErrorCode::Unimplemented);
        PrepRequest {
            session,
            xid: Xid(0),
            op,
            body,
            auth: &[],
            session_check: Ok(()),
            members,
        }
    }
}

/// A transaction, ready to be proposed.
#[derive(Clone, Debug)]
pub struct Prepared {
    pub entry: TxnEntry,
    /// Why the request was rejected. The error goes in the response header, or in the results of a
    /// multi. `SessionMoved` closes the connection instead.
    pub refused: Option<ErrorCode>,
    /// The CRC of path and data for each create and setData in the transaction, in order. Empty if
    /// digests are disabled.
    pub content_crcs: Vec<ContentCrc>,
    /// The quota limits that the write exceeds, ending with the hard limit that rejects it, if any.
    /// Requires `enforceQuota`.
    pub quotas_exceeded: Vec<QuotaExceeded>,
}

impl Prepared {
    /// An error transaction for a request that cannot be prepared.
    pub fn refusal(header: TxnHeader, code: ErrorCode) -> Prepared {
        let entry = TxnEntry {
            header,
            txn: Txn::Error {
                code: code.number(),
            },
            digest: None,
        };
        Prepared {
            entry,
            refused: Some(code),
            content_crcs: Vec::new(),
            quotas_exceeded: Vec::new(),
        }
    }

    /// Wraps a transaction received from the leader.
    pub fn of_leader(entry: TxnEntry) -> Prepared {
        Prepared {
            entry,
            refused: None,
            content_crcs: Vec::new(),
            quotas_exceeded: Vec::new(),
        }
    }
}

/// State shared by all steps of preparing one request.
pub(crate) struct Context<'a> {
    tree: &'a Tree,
    options: &'a Options,
    request: &'a PrepRequest<'a>,
    zxid: Zxid,
    wall: Millis,
    acl_memo: AclMemo,
    /// Bytes that `auth` ACL entries may still expand to, shared by all operations of a multi.
    expansion_budget: Cell<usize>,
}

impl<'a> Context<'a> {
    #[inline]
    fn new(
        tree: &'a Tree,
        options: &'a Options,
        request: &'a PrepRequest<'a>,
        zxid: Zxid,
        wall: Millis,
    ) -> Context<'a> {
        let budget = expansion_budget(request.body.len()).min(options.record_bytes_max);
        Context {
            tree,
            options,
            request,
            zxid,
            wall,
            acl_memo: AclMemo::default(),
            expansion_budget: Cell::new(budget),
        }
    }

    /// A slice of the request's body that keeps the body alive instead of copying.
    fn share(&self, data: Option<&[u8]>) -> Option<Bytes> {
        data.map(|d| self.request.body.slice_ref(d))
    }

    fn header(&self) -> TxnHeader {
        let PrepRequest { session, xid, .. } = *self.request;
        TxnHeader {
            session,
            cxid: xid.0,
            zxid: self.zxid,
            time: self.wall.0,
        }
    }

    fn check_allowed(&self, acl: Option<&AclList>, perms: Perms) -> Result<(), ErrorCode> {
        let allowed = self
            .acl_memo
            .allowed_pinned(self.options, acl, perms, self.request.auth);
        if allowed {
            Ok(())
        } else {
            Err(ErrorCode::NoAuth)
        }
    }
}

/// The error code for a body that cannot be decoded.
fn malformed(_: DecodeError) -> ErrorCode {
    ErrorCode::MarshallingError
}

/// Prepares requests and tracks their pending changes.
#[derive(Debug)]
pub struct Prep {
    overlay: Overlay,
    content_crcs: Vec<ContentCrc>,
    quotas_exceeded: Vec<QuotaExceeded>,
    open_acl: AclList,
    /// The most recent ACL, shared with later writes because clients tend to reuse one.
    last_acl: AclList,
    /// The next request comes from a local session, which cannot own ephemeral nodes.
    pub(crate) is_local_session: bool,
    pub(crate) session_ephemerals_max: Option<usize>,
    /// There is no memory for a larger multi.
    pub(crate) multi_parts_max: usize,
}

impl Prep {
    /// `seed` seeds the path hash and does not affect any output.
    pub fn new(seed: u64) -> Prep {
        let open_acl: AclList = acl::open_acl().into();
        Prep {
            overlay: Overlay::new(seed),
            content_crcs: Vec::new(),
            quotas_exceeded: Vec::new(),
            last_acl: open_acl.clone(),
            open_acl,
            is_local_session: false,
            session_ephemerals_max: None,
            multi_parts_max: usize::MAX,
        }
    }

    /// Prepares a request as transaction `zxid`, which must increase with each call. A rejected
    /// request still consumes the zxid: it becomes an error transaction, or a multi that contains
    /// errors.
    pub fn prepare(
        &mut self,
        tree: &Tree,
        options: &Options,
        request: &PrepRequest<'_>,
        zxid: Zxid,
        wall: Millis,
    ) -> Prepared {
        assert!(
            request.op.is_write(),
            "{:?} is not a write: it has no transaction",
            request.op
        );

        let context = Context::new(tree, options, request, zxid, wall);
        let (txn, refused) = match self.transaction(&context) {
            Ok(done) => done,
            Err(code) => (
                Txn::Error {
                    code: code.number(),
                },
                Some(code),
            ),
        };

        // ZooKeeper's error transactions have no digest, because the failure occurs before it is
        // set. Nor does a closeSession whose path list was too long to include, because a reader
        // would parse the digest as that list.
        let digested = txn.op() != OpCode::Error && !session::is_bare_close(options, &txn);
        let digest = (tree.options().digest_enabled && digested).then(|| TxnDigest {
            version: DIGEST_VERSION,
            tree_digest: self.overlay.digest(tree),
        });

        let header = context.header();
        let content_crcs = std::mem::take(&mut self.content_crcs);
        let quotas_exceeded = std::mem::take(&mut self.quotas_exceeded);
        Prepared {
            entry: TxnEntry {
                header,
                txn,
                digest,
            },
            refused,
            content_crcs,
            quotas_exceeded,
        }
    }

    /// Whether `auth` may write `/zookeeper/config`, counting pending changes of its ACL.
    pub(crate) fn may_reconfigure(&self, tree: &Tree, options: &Options, auth: &[Id]) -> bool {
        let lookup = self.overlay.find(tree, oxkeeper_types::path::CONFIG);
        !self.overlay.exists(&lookup)
            || crate::auth::allowed(
                options,
                self.overlay.acl(&lookup).map(|acl| &**acl),
                Perms::WRITE,
                auth,
            )
    }

    /// Decodes and validates the request, and records its changes in the overlay. A multi with a
    /// failed part is still a transaction, so it returns `Ok` with the error of that part.
    #[inline(always)]
    fn transaction(&mut self, cx: &Context<'_>) -> Result<(Txn, Option<ErrorCode>), ErrorCode> {
        if let Some(code) = null_path::refusal(cx) {
            return Err(code);
        }

        let mut r = Reader::unbounded(cx.request.body);
        let txn = match cx.request.op {
            op @ (OpCode::Create | OpCode::Create2 | OpCode::CreateContainer) => {
                self.create(cx, op, CreateRequest::read(&mut r).map_err(malformed)?)?
            }
            OpCode::CreateTtl => {
                self.create_ttl(cx, CreateTtlRequest::read(&mut r).map_err(malformed)?)?
            }
            OpCode::Delete => self.delete(cx, DeleteRequest::read(&mut r).map_err(malformed)?)?,
            OpCode::DeleteContainer => {
                self.delete_container(cx, PathRequest::read(&mut r).map_err(malformed)?)?
            }
            OpCode::SetData => {
                self.set_data(cx, SetDataRequest::read(&mut r).map_err(malformed)?)?
            }
            OpCode::SetAcl => self.set_acl(cx, SetAclRequest::read(&mut r).map_err(malformed)?)?,
            OpCode::Multi => return self.multi(cx),
            OpCode::Reconfig => {
                ReconfigRequest::read(&mut r).map_err(malformed)?;
                self.reconfigure(cx)?
            }
            OpCode::CreateSession => Txn::CreateSession {
                timeout_ms: r.int().map_err(malformed)?,
            },
            OpCode::CloseSession => self.close_session(cx),
            op => unreachable!("{op:?} is not a write"),
        };

        Ok((txn, None))
    }

    /// Drops the pending changes up to `through`, which the tree has now applied.
    pub fn applied(&mut self, through: Zxid) {
        self.overlay.applied(through);
    }

    /// Discards all pending changes, when this server will no longer commit them.
    pub fn clear(&mut self) {
        self.overlay.clear();
    }

    /// The number of paths with pending changes, apart from nodes whose only change is the close of
    /// their session.
    pub fn pending(&self) -> usize {
        self.overlay.len()
    }

    /// Undoes what was prepared since the overlay's savepoint.
    fn roll_back(&mut self) {
        self.overlay.roll_back();
        self.content_crcs.clear();
    }

    /// A reference-counted copy of `acl`. It does not allocate for the open ACL or the most recent
    /// one.
    fn shared_acl(&mut self, acl: &[Acl]) -> Option<AclList> {
        if acl::is_open_acl(acl) {
            return Some(self.open_acl.clone());
        }

        if *self.last_acl != *acl {
            self.last_acl = acl.into();
        }
        Some(self.last_acl.clone())
    }

    /// Computes a node's content CRC and saves it, so that apply need not compute it again.
    fn note_content(&mut self, cx: &Context<'_>, path: &str, data: Option<&[u8]>) -> ContentCrc {
        if !cx.tree.options().digest_enabled {
            return ContentCrc(0);
        }

        let crc = oxkeeper_tree::content_crc(path, data);
        self.content_crcs.push(crc);
        crc
    }
}

/// Checks the expected version and returns the next one (ZooKeeper's `checkAndIncVersion`).
/// Versions wrap around but skip the wildcard -1, because a client that passed it back would
/// overwrite unseen changes (ZOOKEEPER-4743, fixed in 3.10).
fn next_version(current: i32, expected: i32) -> Result<i32, ErrorCode> {
    if expected != -1 && expected != current {
        return Err(ErrorCode::BadVersion);
    }

    Ok(match current.wrapping_add(1) {
        -1 => 0,
        next => next,
    })
}

fn check_path(path: &str) -> Result<(), ErrorCode> {
    oxkeeper_types::path::validate(path, false).map_err(|_| ErrorCode::BadArguments)
}

/// The text before the last slash, which is "" for a child of the root. Rejects a path with a NUL
/// or without a slash before any lookup; the remaining path checks come later (CW206).
fn parent_of(path: &str) -> Result<&str, ErrorCode> {
    match path.rfind('/') {
        Some(slash) if !path.as_bytes().contains(&0) => Ok(&path[..slash]),
        _ => Err(ErrorCode::BadArguments),
    }
}

#[cfg(test)]
mod tests;
