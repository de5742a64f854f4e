//! Compares a leader's snapshot with the tree that it replaces, to find the transactions that the
//! snapshot may lack.

use crate::Tree;
use crate::content_proof::is_pristine;
use oxkeeper_types::{StatPersisted, Zxid};

/// Computes [`crate::content_proof::unproven_after`] node by node, for a snapshot that is not in
/// memory.
pub struct Comparison<'a> {
    old: &'a Tree,
    /// The snapshot's newest create or update that is not after `old`'s last transaction.
    shared: Zxid,
    /// The snapshot has a node from before that point, which `old` lacks or has with other
    /// timestamps.
    is_contradicted: bool,
    /// The snapshot's history includes `old`'s last transaction, unless it is contradicted.
    has_all: bool,
}

impl Comparison<'_> {
    /// `has_same_leader`: the snapshot's leader is that of `old`'s epoch, and so has everything
    /// that it proposed.
    pub fn new(old: &Tree, has_same_leader: bool) -> Comparison<'_> {
        Comparison {
            old,
            shared: Zxid::NONE,
            is_contradicted: false,
            has_all: has_same_leader,
        }
    }

    /// Takes a node of the snapshot.
    pub fn add(&mut self, path: &str, stat: &StatPersisted) {
        let last = self.old.last_processed();

        // One leader orders a whole epoch, so a zxid implies all earlier ones of its epoch.
        self.has_all |= [stat.czxid, stat.mzxid, stat.pzxid]
            .iter()
            .any(|zxid| *zxid >= last && zxid.epoch() == last.epoch());

        if stat.czxid > Zxid::ZERO && stat.czxid <= last {
            let is_same = self
                .old
                .node(path)
                .map(|old| old.stat_persisted())
                .is_some_and(|old| {
                    (old.czxid, old.ctime) == (stat.czxid, stat.ctime)
                        && (stat.mzxid > last || old.mtime == stat.mtime)
                });
            self.shared = self.shared.max(if stat.mzxid <= last {
                stat.mzxid
            } else {
                stat.czxid
            });
            self.is_contradicted |= !is_same;
        }
    }

    /// The zxid after which the snapshot may lack `old`'s transactions: [`Zxid::NONE`] if it may
    /// lack any of them, and `None` if it has all. `new_last` is the snapshot's zxid.
    pub fn unproven_after(&self, new_last: Zxid) -> Option<Zxid> {
        let shares_nothing = self.shared == Zxid::NONE && !is_pristine(self.old);
        if self.is_contradicted || new_last < self.old.last_processed() || shares_nothing {
            return Some(Zxid::NONE);
        }

        (!self.has_all).then_some(self.shared)
    }
}
