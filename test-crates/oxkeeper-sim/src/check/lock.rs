//! Lock rules: which client may hold the lock, with which fence, and what remains after a release.
//!
//! Only mutual exclusion depends on time: a holder trusts its session's `lives_until` by its own
//! clock, and servers expire the session by theirs. It is checked under the conditions of
//! ToldBeforeExpiry (`told`), and otherwise only while both sessions are alive.

use super::Checks;
use oxkeeper_proto::txn::{Txn, TxnEntry};
use oxkeeper_recipes::core::Placed;
use oxkeeper_types::{SessionId, Zxid};
use std::collections::{BTreeMap, BTreeSet};

/// The parent of the lock nodes.
pub const LOCK_DIR: &str = "/lock";

/// The node that is written under the lock. It holds the last writer's fence.
pub const STORE: &str = "/fenced";

/// A client that currently assumes that it holds the lock.
#[derive(Clone, Copy, Debug)]
pub struct Holder {
    pub client: usize,
    pub session: SessionId,
    pub fence: Zxid,
    /// The conditions of ToldBeforeExpiry hold, so this assumption must be correct.
    pub certain: bool,
}

#[derive(Default)]
pub(crate) struct Locks {
    /// Lock nodes by czxid.
    queue: BTreeMap<Zxid, String>,
    /// The session of the latest creation of each node.
    owners: BTreeMap<String, SessionId>,
    /// The largest fence of any holder so far.
    largest: Zxid,
    /// Contenders that have left: the session and the node's path without its sequence number.
    left: BTreeSet<(SessionId, String)>,
}

fn is_lock_node(path: &str) -> bool {
    path.strip_prefix(LOCK_DIR)
        .is_some_and(|rest| rest.starts_with('/'))
}

impl Checks {
    /// A transaction was committed.
    pub(super) fn on_lock_txn(&mut self, entry: &TxnEntry) {
        let zxid = entry.header.zxid;
        let session = entry.header.session;
        match &entry.txn {
            Txn::Create { path, .. } if is_lock_node(path) => {
                self.locks.queue.insert(zxid, path.to_string());
                self.locks.owners.insert(path.to_string(), session);

                // The path without the sequence number.
                let prefix = path[..path.rfind('-').map_or(path.len(), |at| at + 1)].to_string();
                if let Some((_, prefix)) = self.locks.left.get(&(session, prefix)) {
                    let text = format!(
                        "{path} of session {session} is created at {zxid}; {prefix} had already \
                         left the queue"
                    );
                    self.fail("LockLeftBehind", text);
                }
            }
            Txn::Delete { path, .. } if is_lock_node(path) => {
                self.locks.queue.retain(|_, node| *node != **path)
            }
            Txn::CloseSession { .. } => {
                let queue = &mut self.locks.queue;
                let model = &self.model;
                queue.retain(|_, node| model.node(node, zxid).is_some());
            }
            Txn::Multi(txns) => {
                for txn in txns {
                    if let Txn::SetData {
                        path,
                        data: Some(data),
                        ..
                    } = txn
                        && **path == *STORE
                    {
                        self.on_fenced_write(zxid, data);
                    }
                }
            }
            _ => {}
        }
    }

    fn on_fenced_write(&mut self, zxid: Zxid, data: &[u8]) {
        let fence = std::str::from_utf8(data)
            .ok()
            .and_then(|text| text.parse().ok())
            .map_or(Zxid::ZERO, Zxid);
        self.counts.fenced_writes += 1;

        if fence < self.locks.largest {
            let text = format!(
                "{zxid} writes under the fence {fence}; {} has held the lock before it",
                self.locks.largest
            );
            self.fail("LockLate", text);
        }
    }

    /// A client acquires the lock while `others` assume that they hold it.
    pub fn on_lock_held(&mut self, holder: Holder, placed: &Placed, others: &[Holder]) {
        let Holder {
            client,
            session,
            fence,
            certain,
        } = holder;
        let label = format!("client {} (session {session}, fence {fence})", client + 1);
        self.counts.holds += 1;
        self.counts.certain_holds += u64::from(certain);

        let owner = self.locks.owners.get(&placed.node);
        if owner != Some(&session) {
            self.fail(
                "LockOwner",
                format!("{label} holds {}, which is of {owner:?}", placed.node),
            );
        }

        let before = self
            .locks
            .queue
            .iter()
            .find(|(_, node)| **node == placed.node)
            .map(|(czxid, _)| *czxid);
        if let Some((czxid, node)) = self.locks.queue.range(..before.unwrap_or(fence)).next() {
            self.fail(
                "LockLine",
                format!("{label} holds the lock; {node} of {czxid} is before it"),
            );
        }

        let lives = self.model.sessions.contains_key(&session);
        let conflicts = |other: &&Holder| {
            (other.certain && certain)
                || (lives && self.model.sessions.contains_key(&other.session))
        };
        if let Some(other) = others.iter().find(conflicts) {
            self.fail(
                "LockExclusive",
                format!("{label} and {other:?} hold the lock"),
            );
        }

        if fence <= self.locks.largest && (certain || lives) {
            self.fail(
                "LockFence",
                format!(
                    "{label} holds the lock; {} has held it before",
                    self.locks.largest
                ),
            );
        }

        self.locks.largest = self.locks.largest.max(fence);
    }

    /// A contender with a live session considers its nodes deleted. `prefix` is their name without
    /// the sequence number.
    pub fn on_lock_left(&mut self, session: SessionId, prefix: &str) {
        let prefix = format!("{LOCK_DIR}/{prefix}");
        let is_left = |node: &&String| {
            node.starts_with(&prefix) && self.locks.owners.get(*node) == Some(&session)
        };
        if let Some(node) = self.locks.queue.values().find(is_left) {
            let text =
                format!("{node} of session {session} is there although its contender has left");
            self.fail("LockLeftBehind", text);
        }

        self.locks.left.insert((session, prefix));
    }
}
