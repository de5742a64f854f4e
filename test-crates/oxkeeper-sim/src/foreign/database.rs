//! A ZooKeeper server's durable state: a snapshot, the following transactions and two epochs, with
//! ZooKeeper's truncation behaviour.
//!
//! [`super::files`] converts it to and from real files.

use bytes::Bytes;
use oxkeeper_proto::txn::TxnEntry;
use oxkeeper_tree::{ImageLoader, Tree, TreeOptions};
use oxkeeper_types::{Epoch, Zxid};

/// The state before the first logged transaction.
#[derive(Clone, Default)]
pub struct Base {
    pub zxid: Zxid,
    /// The snapshot's body; `None` for the empty tree.
    pub image: Option<Bytes>,
}

type Earlier = (Base, Vec<(Zxid, Bytes)>);

#[derive(Clone, Default)]
pub struct Database {
    pub base: Base,
    pub log: Vec<(Zxid, Bytes)>,
    pub accepted: Epoch,
    pub current: Epoch,
    /// ⟨e, 0⟩ after this server was established as leader. It is not a transaction, but counts as
    /// the last zxid (`DataTree.lastProcessedZxid` after `Leader.startZkServer`).
    pub epoch_start: Zxid,
    /// The history that a leader's snapshot has replaced, whose files remain.
    earlier: Option<Box<Earlier>>,
}

impl Database {
    /// The last transaction that was logged, or the snapshot's.
    pub fn last_logged(&self) -> Zxid {
        self.log.last().map_or(self.base.zxid, |(zxid, _)| *zxid)
    }

    /// The zxid reported to peers (`QuorumPeer.getLastLoggedZxid`).
    pub fn last_shown(&self) -> Zxid {
        self.last_logged().max(self.epoch_start)
    }

    /// Whether `zxid` is in the log, or not after the snapshot.
    pub fn holds(&self, zxid: Zxid) -> bool {
        zxid <= self.base.zxid
            || self
                .log
                .binary_search_by_key(&zxid, |(logged, _)| *logged)
                .is_ok()
    }

    pub fn append(&mut self, zxid: Zxid, txn: Bytes) {
        assert!(
            zxid > self.last_logged(),
            "{zxid} is logged after {}",
            self.last_logged()
        );
        self.log.push((zxid, txn));
    }

    /// Replaces the history with a leader's snapshot.
    pub fn install(&mut self, zxid: Zxid, image: Bytes) {
        let before = (
            std::mem::take(&mut self.base),
            std::mem::take(&mut self.log),
        );
        self.base = Base {
            zxid,
            image: Some(image),
        };
        self.earlier = Some(Box::new(before));
        self.epoch_start = Zxid::ZERO;
    }

    /// Truncates after the first transaction that is not before `to`, like `FileTxnLog.truncate`:
    /// if `to` is not in the log, one extra transaction stays. Returns false if no log reaches back
    /// to `to`.
    pub fn truncate(&mut self, to: Zxid) -> bool {
        if to < self.base.zxid {
            let Some(earlier) = self.earlier.take().filter(|earlier| to >= earlier.0.zxid) else {
                return false;
            };
            let (base, log) = *earlier;
            self.base = base;
            self.log = log;
        }

        self.epoch_start = Zxid::ZERO;
        if to > self.base.zxid {
            let stays = self.log.partition_point(|(zxid, _)| *zxid < to) + 1;
            self.log.truncate(stays);
        } else {
            self.log.clear();
        }

        true
    }

    /// The state after the whole log (`ZKDatabase.loadDataBase`).
    pub fn tree(&self, options: TreeOptions) -> Tree {
        let mut tree = self.base_tree(options);
        for (_, txn) in &self.log {
            tree.replay(&read(txn));
        }
        tree
    }

    /// The state before the log.
    pub fn base_tree(&self, options: TreeOptions) -> Tree {
        let mut tree = match &self.base.image {
            Some(image) => {
                ImageLoader::load(options, image)
                    .expect("it was loaded when it came")
                    .0
                    .tree
            }
            None => Tree::new(options),
        };

        tree.set_last_processed(self.base.zxid);
        tree
    }
}

pub(super) fn read(txn: &Bytes) -> TxnEntry {
    TxnEntry::read(txn).expect("it was read when it came")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(counters: std::ops::RangeInclusive<u32>) -> Database {
        let mut history = Database::default();
        counters.for_each(|n| history.append(Zxid::new(Epoch(1), n), Bytes::new()));
        history
    }

    #[test]
    fn truncating_at_a_missing_zxid_keeps_one_extra_txn() {
        let at = |n| Zxid::new(Epoch(1), n);
        let mut cut = history(1..=5);
        assert!(cut.truncate(at(3)));
        assert_eq!(cut.last_logged(), at(3));

        let mut cut = history(3..=5);
        assert!(cut.truncate(at(1)));
        assert_eq!(cut.last_logged(), at(3), "as in ZooKeeper");
    }

    #[test]
    fn log_older_than_installed_snapshot_can_be_truncated() {
        let at = |n| Zxid::new(Epoch(1), n);
        let mut history = history(1..=5);
        history.install(at(9), Bytes::new());
        assert_eq!(history.last_logged(), at(9));
        assert!(history.truncate(at(4)));
        assert_eq!(history.last_logged(), at(4));
    }
}
