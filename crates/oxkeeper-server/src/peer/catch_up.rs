//! Bounds what a learner holds in memory until it is synchronised: the leader's tree, and the
//! transactions that arrive before UPTODATE.

use crate::shared::memory::{Account, MemoryState, Reservation};
use oxkeeper_proto::quorum::Packet;

/// A learner holds a transaction as two packets, and in decoded form.
const TXN_OVERHEAD_BYTES: usize = 512;

/// The memory that a learner needs to hold a transaction of this size.
pub(super) fn held_bytes(txn_bytes: usize) -> usize {
    txn_bytes + TXN_OVERHEAD_BYTES
}

/// The learner's own count, since its leader may be ZooKeeper or have more memory.
#[derive(Default)]
pub(super) struct CatchUp {
    /// `None` unless it is synchronising.
    txns: Option<Reservation>,
    /// A snapshot that is being built alongside the old tree.
    second_tree: Option<Reservation>,
    /// The size of the tree that the transactions will be applied to.
    tree_bytes: u64,
}

impl CatchUp {
    /// Counts a packet from the leader. Returns false if there is no memory for it.
    #[inline]
    pub(super) fn admit(&mut self, packet: &Packet, memory: &MemoryState) -> bool {
        match (packet, &mut self.txns) {
            (Packet::Diff { .. } | Packet::Trunc { .. } | Packet::Snap { .. }, _) => {
                let open = || Some(memory.ledger.open(Account::Synchronisation));
                *self = CatchUp {
                    txns: open(),
                    second_tree: open(),
                    tree_bytes: memory.used(),
                };
            }
            (Packet::UpToDate { .. }, _) => *self = CatchUp::default(),
            (Packet::Proposal { txn, .. } | Packet::Inform { txn, .. }, Some(txns)) => {
                txns.resize(txns.bytes() + held_bytes(txn.len()));
                return txns.bytes() as u64 <= memory.catch_up_max(self.tree_bytes);
            }
            _ => {}
        }
        true
    }

    /// The snapshot so far makes a tree of `tree_bytes`, of which `resident_bytes` are in memory.
    pub(super) fn on_snapshot(&mut self, tree_bytes: u64, resident_bytes: u64) {
        self.tree_bytes = tree_bytes;
        if let Some(second_tree) = &mut self.second_tree {
            second_tree.resize(resident_bytes as usize);
        }
    }
}
