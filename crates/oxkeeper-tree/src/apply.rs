//! Applies a committed transaction to the tree, and returns its result and changes (ZooKeeper's
//! `DataTree.processTxn`).
//!
//! It only executes the record; all validation has happened before.

use crate::change::{Applied, Change, ChangeKind};
use crate::content::Modified;
use crate::digest::ContentCrc;
use crate::node::{Extension, NodeId};
use crate::tree::{NewNode, Tree};
use oxkeeper_proto::internal::is_node_write;
use oxkeeper_proto::txn::{Txn, TxnEntry, TxnHeader};
use oxkeeper_types::node::{CONTAINER_OWNER, TTL_MS_MAX};
use oxkeeper_types::{
    Acl, AclList, ErrorCode, Millis, OpCode, Owner, SessionId, Stat, StatPersisted, Zxid, path,
};

/// The state for applying one transaction.
pub(crate) struct Context<'a> {
    header: &'a TxnHeader,
    /// CRCs of path and data, one per create and setData in order; may be shorter than needed.
    hints: std::slice::Iter<'a, ContentCrc>,
    on_change: OnChange<'a>,
}

/// Receives each change that watches may be set on, with the path and the ACL that [`Change`]
/// describes.
type OnChange<'a> = &'a mut dyn FnMut(ChangeKind, &str, &AclList);

/// The part of a create that differs between its kinds.
struct Create<'a> {
    path: &'a str,
    data: Option<&'a [u8]>,
    acl: &'a [Acl],
    /// Raw `ephemeralOwner`.
    owner: i64,
    parent_cversion: i32,
}

/// Parent path and name. The parent of a first-level node is "", as in ZooKeeper.
fn split(path: &str) -> Option<(&str, &str)> {
    path.rsplit_once('/').filter(|(_, name)| !name.is_empty())
}

impl Tree {
    /// Applies one committed transaction, appending the changes that watches may be set on.
    pub fn apply(&mut self, entry: &TxnEntry, changes: &mut Vec<Change>) -> Applied {
        self.apply_hinted(entry, &[], changes)
    }

    /// As [`Tree::apply`]; `hints` are the CRCs of path and data ([`crate::content_crc`]) of the
    /// creates and setDatas in the transaction, in order, as far as they are known.
    pub fn apply_hinted(
        &mut self,
        entry: &TxnEntry,
        hints: &[ContentCrc],
        changes: &mut Vec<Change>,
    ) -> Applied {
        let zxid = entry.header.zxid;
        self.apply_with(entry, hints, &mut |kind, path, acl| {
            changes.push(Change::new(kind, path, zxid, acl))
        })
    }

    /// As [`Tree::apply_hinted`], for a caller that needs only some of the changes.
    #[doc(hidden)]
    pub fn apply_with(
        &mut self,
        entry: &TxnEntry,
        hints: &[ContentCrc],
        on_change: OnChange<'_>,
    ) -> Applied {
        assert!(!self.is_outline, "a transaction was applied to an outline");

        // Each transaction frees a few of the old node states that finished snapshots left behind.
        self.garbage.pop();

        let zxid = entry.header.zxid;
        let mut applied = Applied::new(entry.header.zxid, entry.txn.op());
        let mut context = Context {
            header: &entry.header,
            hints: hints.iter(),
            on_change,
        };
        self.apply_txn(&entry.txn, &mut context, &mut applied);

        // Updated last, because one zxid covers a whole multi.
        self.last_processed = self.last_processed.max(zxid);
        applied.digest = self.check_digest(zxid, entry.digest.map(|d| (d.version, d.tree_digest)));

        if is_node_write(applied.op) {
            self.last_write_time = Some(Millis(entry.header.time));
            // A multi that failed, for example, has changed nothing.
            if self.last_change() == zxid {
                self.last_write = zxid;
            }
        }
        applied
    }

    /// Passes a change on to the watches, with the ACL of the node `id`.
    fn report(&self, context: &mut Context<'_>, kind: ChangeKind, path: &str, id: NodeId) {
        (context.on_change)(
            kind,
            if path.is_empty() { "/" } else { path },
            self.acls.list(self.record(id).acl),
        );
    }

    fn apply_txn(&mut self, txn: &Txn, context: &mut Context<'_>, applied: &mut Applied) {
        match txn {
            Txn::Multi(txns) => self.apply_multi(txns, context, applied),
            Txn::CloseSession { paths } => {
                applied.deleted_ephemerals = self.close_session(paths.as_deref(), context)
            }
            Txn::CreateSession { timeout_ms } => {
                self.sessions
                    .open(context.header.session, Millis(*timeout_ms as i64));
            }
            // A code from another release shows only that the operation failed.
            Txn::Error { code } => {
                applied.error = ErrorCode::from_number(*code).unwrap_or(ErrorCode::SystemError)
            }
            Txn::Check { path, .. } => applied.path = Some(path.clone()),
            Txn::Delete { path, .. } => {
                applied.path = Some(path.clone());
                applied.error = self.delete(path, context).err().unwrap_or(ErrorCode::Ok);
            }
            Txn::SetData {
                path,
                data,
                version,
                ..
            } => {
                let result = self
                    .set_data(path, data.as_deref(), *version, context)
                    .map(|id| self.stat(id));
                Self::finish(path, result, true, applied);
            }
            Txn::SetAcl { path, acl, version } => {
                let result = self.set_acl(path, acl, *version).map(|id| self.stat(id));
                Self::finish(path, result, true, applied);
            }
            Txn::Create {
                path,
                data,
                acl,
                ephemeral,
                parent_cversion,
                op,
            } => {
                let owner = if *ephemeral {
                    context.header.session.0
                } else {
                    0
                };
                let data = data.as_deref();
                let create = Create {
                    path,
                    data,
                    acl,
                    owner,
                    parent_cversion: *parent_cversion,
                };
                let result = self.create(&create, context);
                Self::finish(path, result, *op == OpCode::Create2, applied);
            }
            Txn::CreateContainer {
                path,
                data,
                acl,
                parent_cversion,
            } => {
                let data = data.as_deref();
                let create = Create {
                    path,
                    data,
                    acl,
                    owner: CONTAINER_OWNER,
                    parent_cversion: *parent_cversion,
                };
                let result = self.create(&create, context);
                Self::finish(path, result, true, applied);
            }
            Txn::CreateTtl {
                path,
                data,
                acl,
                parent_cversion,
                ttl_ms,
            } => {
                let result = if (1..=TTL_MS_MAX).contains(ttl_ms) {
                    let data = data.as_deref();
                    let owner = Owner::Ttl { ttl_ms: *ttl_ms }.raw();
                    let create = Create {
                        path,
                        data,
                        acl,
                        owner,
                        parent_cversion: *parent_cversion,
                    };
                    self.create(&create, context)
                } else {
                    Err(ErrorCode::BadArguments)
                };
                Self::finish(path, result, true, applied);
            }
        }
    }

    /// Stores an operation's result in `applied`.
    fn finish(path: &str, result: Result<Stat, ErrorCode>, with_stat: bool, applied: &mut Applied) {
        applied.path = Some(path.to_owned());
        match result {
            Ok(stat) => applied.stat = with_stat.then_some(stat),
            Err(error) => applied.error = error,
        }
    }

    /// All parts share one zxid. If one is an error, nothing is applied: those before it report
    /// success, and those after it `RUNTIMEINCONSISTENCY`.
    fn apply_multi(&mut self, txns: &[Txn], context: &mut Context<'_>, applied: &mut Applied) {
        let failed = txns.iter().any(|txn| matches!(txn, Txn::Error { .. }));
        applied.multi.reserve_exact(txns.len());

        let mut error_seen = false;
        for txn in txns {
            error_seen |= matches!(txn, Txn::Error { .. });
            let mut part = Applied::new(context.header.zxid, txn.op());
            if failed && !matches!(txn, Txn::Error { .. }) {
                part.op = OpCode::Error;
                part.error = if error_seen {
                    ErrorCode::RuntimeInconsistency
                } else {
                    ErrorCode::Ok
                };
            } else {
                self.apply_txn(txn, context, &mut part);
            }

            if applied.error == ErrorCode::Ok {
                applied.error = part.error;
            }
            applied.multi.push(part);
        }
    }

    /// The stat is the one right after the creation: a quota's statistics node is filled only
    /// afterwards.
    fn create(&mut self, new: &Create<'_>, context: &mut Context<'_>) -> Result<Stat, ErrorCode> {
        let hint = context.hints.next().copied();
        let (parent_path, name) = split(new.path).ok_or(ErrorCode::NodeExists)?;
        let parent = self.lookup(parent_path).ok_or(ErrorCode::NoNode)?;
        let zxid = context.header.zxid;
        let time = context.header.time;

        let hash = self.index.hash(parent, name);
        let existing = self.index.find(&self.nodes, parent, name, hash);
        self.count_created_child(parent, parent_path, new.parent_cversion, zxid);
        if let Some(existing) = existing {
            // This happens only when replaying over a fuzzy snapshot, whose ACL table may be older
            // than the node (ZOOKEEPER-4846). The parent is corrected for every kind of create;
            // ZooKeeper does so only for the plain kind.
            self.replace_acl(existing, new.path, new.acl, None);
            return Err(ErrorCode::NodeExists);
        }

        let acl = self.acls.intern(new.acl);
        let stat = StatPersisted {
            czxid: zxid,
            mzxid: zxid,
            pzxid: zxid,
            ctime: time,
            mtime: time,
            ephemeral_owner: new.owner,
            ..StatPersisted::default()
        };
        let id = self.insert(NewNode {
            parent,
            path: new.path,
            name,
            hash,
            data: new.data,
            acl,
            stat,
            crc: hint,
        });
        let created = self.stat(id);

        self.quota_after_create(new.path, new.data.map_or(0, <[u8]>::len));
        self.report(context, ChangeKind::Created, new.path, id);
        self.report(context, ChangeKind::ChildrenChanged, parent_path, parent);
        Ok(created)
    }

    /// Advances a parent's create counter and pzxid. They never decrease, because a snapshot may be
    /// ahead of the transaction.
    fn count_created_child(
        &mut self,
        parent: NodeId,
        parent_path: &str,
        cversion: i32,
        zxid: Zxid,
    ) {
        let current = self.extension(parent).map_or(0, |e| e.cversion);
        // Transactions from before 3.4 do not carry the counter. It wraps, so that the sequence
        // can.
        let cversion = if cversion == -1 {
            current.wrapping_add(1)
        } else {
            cversion
        };

        if cversion > current {
            self.change_extension(parent, parent_path, |e| {
                e.cversion = cversion;
                e.pzxid = zxid;
            });
        }
    }

    fn change_extension(&mut self, id: NodeId, path: &str, change: impl FnOnce(&mut Extension)) {
        self.change(id, path, |tree| change(tree.extension_mut(id)));
    }

    fn replace_acl(&mut self, id: NodeId, path: &str, acl: &[Acl], version: Option<i32>) {
        let new = self.acls.intern(acl);
        self.change(id, path, |tree| {
            let old = std::mem::replace(&mut tree.record_mut(id).acl, new);
            tree.release_acl(old);
            if let Some(version) = version {
                tree.extension_mut(id).aversion = version;
            }
        });
    }

    fn delete(&mut self, path: &str, context: &mut Context<'_>) -> Result<(), ErrorCode> {
        let (parent_path, name) = split(path).ok_or(ErrorCode::NoNode)?;
        let parent = self.lookup(parent_path).ok_or(ErrorCode::NoNode)?;
        let zxid = context.header.zxid;

        // Even if the node is already gone, because the snapshot may have an older state of the
        // parent.
        if zxid > self.stat_persisted(parent).pzxid {
            self.change_extension(parent, parent_path, |e| e.pzxid = zxid);
        }

        let id = self.child(parent, name).ok_or(ErrorCode::NoNode)?;
        self.remove_below(id);
        self.report(context, ChangeKind::Deleted, path, id);
        self.report(context, ChangeKind::ChildrenChanged, parent_path, parent);

        let record = self.unlink(id, path);
        self.quota_after_delete(path, record.content.data_len());
        Ok(())
    }

    /// Removes the descendants of a node that is being deleted. A committed delete finds children
    /// only over a fuzzy snapshot, where they come from transactions that are still to be replayed.
    /// ZooKeeper leaves them as orphans.
    fn remove_below(&mut self, top: NodeId) {
        if self.num_children(top) == 0 {
            return;
        }

        let mut below = Vec::new();
        self.visit_below(top, |id| below.push(id));
        for id in below.into_iter().rev() {
            let path = self.path_of(id);
            let record = self.unlink(id, &path);
            self.quota_after_delete(&path, record.content.data_len());
        }
    }

    fn set_data(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        version: i32,
        context: &mut Context<'_>,
    ) -> Result<NodeId, ErrorCode> {
        let hint = context.hints.next().copied();
        let id = self.lookup(path).ok_or(ErrorCode::NoNode)?;

        let before = self.record(id).content.data_len();
        self.write_data(
            id,
            path,
            data,
            hint,
            version,
            context.header.zxid,
            context.header.time,
        );

        let grown = data.map_or(0, <[u8]>::len) as i64 - before as i64;
        self.add_usage(path, grown, 0);
        self.report(context, ChangeKind::DataChanged, path, id);
        Ok(id)
    }

    /// Writes the ensemble's configuration into its node without a transaction. The data version
    /// becomes -1, and the mzxid the configuration's version (ZooKeeper's
    /// `ZKDatabase.initConfigInZKDatabase`). A missing node, as in trees from before 3.5, is
    /// created. Nothing is written if `/zookeeper` is missing: no client can delete it, but a
    /// leader's transaction can, and a snapshot may lack it.
    pub fn write_config(&mut self, text: &str, version: Zxid, wall: Millis) {
        if self.lookup(path::SYSTEM).is_none() {
            return;
        }

        if self.lookup(path::CONFIG).is_none() {
            self.insert_config_node();
        }
        let id = self.lookup(path::CONFIG).expect("the config node exists");
        self.write_data(
            id,
            path::CONFIG,
            Some(text.as_bytes()),
            None,
            -1,
            version,
            wall.0,
        );
    }

    #[allow(clippy::too_many_arguments)]
    fn write_data(
        &mut self,
        id: NodeId,
        path: &str,
        data: Option<&[u8]>,
        hint: Option<ContentCrc>,
        version: i32,
        mzxid: Zxid,
        mtime: i64,
    ) {
        self.change(id, path, |tree| {
            tree.replace_data(
                id,
                path,
                data,
                hint,
                Some(Modified {
                    zxid: mzxid,
                    time: mtime,
                }),
            );
            tree.record_mut(id).version = version;
        });
    }

    fn set_acl(&mut self, path: &str, acl: &[Acl], version: i32) -> Result<NodeId, ErrorCode> {
        let id = self.lookup(path).ok_or(ErrorCode::NoNode)?;
        self.replace_acl(id, path, acl, Some(version));
        Ok(id)
    }

    /// The ephemerals that the transaction names go first, in its order; then whatever the session
    /// still owns. Returns the paths that were deleted.
    fn close_session(
        &mut self,
        paths: Option<&[String]>,
        context: &mut Context<'_>,
    ) -> Vec<String> {
        let session = context.header.session;
        self.sessions.close(session);

        // A node may be gone already, if its delete was prepared just before.
        let named = paths
            .unwrap_or_default()
            .iter()
            .filter(|path| self.delete(path, context).is_ok());
        let mut deleted: Vec<String> = named.cloned().collect();

        // Append what the session still owns, and keep the paths whose delete succeeds.
        let first_owned = deleted.len();
        deleted.extend(self.ephemerals_of(session));
        deleted
            .extract_if(first_owned.., |path| self.delete(path, context).is_err())
            .for_each(drop);
        deleted
    }

    /// After recovery, deletes the ephemeral nodes of unknown sessions (ZooKeeper's
    /// `ZooKeeperServer.loadData`). Returns those sessions.
    pub fn remove_stale_ephemerals(&mut self) -> Vec<SessionId> {
        let stale = self
            .sessions_with_ephemerals()
            .filter(|id| !self.sessions.contains(*id));
        let stale: Vec<SessionId> = stale.collect();

        for &session in &stale {
            let header = TxnHeader {
                session,
                cxid: 0,
                zxid: self.last_processed,
                time: 0,
            };
            self.close_session(
                None,
                &mut Context {
                    header: &header,
                    hints: [].iter(),
                    on_change: &mut |_, _, _| {},
                },
            );
        }

        stale
    }
}
