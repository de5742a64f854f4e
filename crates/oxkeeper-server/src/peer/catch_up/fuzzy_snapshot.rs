//! Finds the transaction at which a ZooKeeper leader's snapshot becomes exact.
//!
//! ZooKeeper sends the nodes while it applies further transactions, so the digests of those do not
//! match the tree. Its snapshot files name the last of them in a trailer, but the stream after SNAP
//! has none (`ZKDatabase.serializeSnapshot`). The leader queues each COMMIT before it applies the
//! transaction, and NEWLEADER after the last node (`Leader.tryToCommit`, `LearnerHandler.run`), so
//! the last commit before NEWLEADER can stand in for the trailer.

use crate::shared::history::ReceivedSnapshot;
use oxkeeper_proto::quorum::Packet;
use oxkeeper_proto::txn::TxnEntry;
use oxkeeper_types::Zxid;
use oxkeeper_types::persist::TxnBytes;
use std::collections::VecDeque;

/// A complete snapshot that waits for NEWLEADER.
pub(crate) struct FuzzySnapshot {
    snapshot: Box<ReceivedSnapshot>,
    /// Zab holds the same bytes, within the bound of [`super::budget::HeldTxns`].
    uncommitted: VecDeque<(Zxid, TxnBytes)>,
    last_committed: Option<TxnBytes>,
}

impl FuzzySnapshot {
    pub(crate) fn new(snapshot: Box<ReceivedSnapshot>) -> FuzzySnapshot {
        FuzzySnapshot {
            snapshot,
            uncommitted: VecDeque::new(),
            last_committed: None,
        }
    }

    /// Sees each packet between the snapshot and NEWLEADER. Zab checks their order.
    pub(crate) fn on_packet(&mut self, packet: &Packet) {
        match packet {
            Packet::Proposal { zxid, txn } => self.uncommitted.push_back((*zxid, txn.clone())),
            Packet::Commit { zxid } | Packet::CommitAndActivate { zxid, .. }
                if self.uncommitted.front().is_some_and(|(at, _)| at == zxid) =>
            {
                self.last_committed = self.uncommitted.pop_front().map(|(_, txn)| txn);
            }
            Packet::Inform { txn, .. } | Packet::InformAndActivate { txn, .. } => {
                self.last_committed = Some(txn.clone())
            }
            _ => {}
        }
    }

    /// Returns the snapshot, whose tree compares digests from the last commit on.
    pub(crate) fn finish(mut self) -> Box<ReceivedSnapshot> {
        let tree = &mut self.snapshot.tree;
        let start = tree.last_processed();

        let last = self
            .last_committed
            .and_then(|txn| TxnEntry::read(&txn).ok())
            .filter(|entry| entry.header.zxid > start);
        if let Some(entry) = last
            && let Some(digest) = entry.digest
        {
            let end = entry.header.zxid;
            tree.await_snapshot_digest(end, digest.version, digest.tree_digest, start);
        }

        self.snapshot
    }
}
