//! Bounds what a learner holds in memory until it is synchronised: the leader's tree, and the
//! transactions that arrive before UPTODATE. Also finds a DIFF that a snapshot should replace.

use crate::shared::memory::{Account, MemoryState, Reservation};
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_proto::quorum::Packet;
use oxkeeper_replica::internal::txn_weight;
use oxkeeper_types::Zxid;

/// Until its commit, a learner also holds a transaction's two packets.
const PACKETS_BYTES: usize = 256;

/// The memory that a learner needs to hold an encoded transaction.
#[inline]
pub(crate) fn held_bytes(txn: &[u8]) -> usize {
    txn_weight(txn) + PACKETS_BYTES
}

/// A snapshot closes the learner's client connections, which a DIFF keeps for about this long.
const DIFF_PATIENCE: Duration = Duration::from_secs(2);

/// Why a learner gives up its synchronisation, and requests a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum SnapshotNeed {
    #[error(
        "there is no memory for the transactions that this server has missed; requesting a \
         snapshot instead. If this repeats, raise the memory limit or reduce the writes"
    )]
    OutOfMemory,
    #[error(
        "the transactions that this server has missed arrive slowly; requesting a snapshot \
         instead. Check the network"
    )]
    SlowDiff,
}

/// The progress of a DIFF. Only the learner can tell how slow its link is, because a new leader has
/// never used it.
struct Diff {
    began: Instant,
    last: Zxid,
    txns: u64,
    bytes: u64,
}

impl Diff {
    /// Returns whether to request a snapshot instead of the rest.
    ///
    /// If every transaction adds data, that costs the old tree and what has arrived. If they
    /// overwrite it, it saves nearly all the rest.
    fn is_wasteful(&mut self, zxid: Zxid, txn: &[u8], tree_bytes: u64, now: Instant) -> bool {
        self.txns += 1;
        self.bytes += txn.len() as u64;

        // Zxids do not show how many transactions an earlier epoch has left.
        let is_worth_it = if zxid.epoch() < self.last.epoch() {
            self.bytes >= tree_bytes
        } else {
            let txns_left = u64::try_from(self.last.0 - zxid.0).unwrap_or(0);
            (self.bytes / self.txns).saturating_mul(txns_left) >= 2 * (tree_bytes + self.bytes)
        };
        is_worth_it && now - self.began >= DIFF_PATIENCE
    }
}

/// The learner's own count, since its leader may be ZooKeeper or have more memory.
#[derive(Default)]
pub(crate) struct CatchUp {
    /// `None` unless it is synchronising.
    txns: Option<Reservation>,
    /// A snapshot that is being built alongside the old tree.
    second_tree: Option<Reservation>,
    /// The size of the tree that the transactions will be applied to.
    tree_bytes: u64,
    /// The earlier transactions in memory. Uncommitted ones stay until the end.
    earlier_bytes: u64,
    diff: Option<Diff>,
}

impl CatchUp {
    /// Counts a packet from the leader. A slow DIFF is kept unless this server `may_ask` for a
    /// snapshot.
    #[inline]
    pub(crate) fn admit(
        &mut self,
        packet: &Packet,
        memory: &MemoryState,
        may_ask: impl FnOnce() -> bool,
    ) -> Result<(), SnapshotNeed> {
        match (packet, &mut self.txns) {
            (Packet::Diff { zxid } | Packet::Trunc { zxid } | Packet::Snap { zxid }, _) => {
                let open = || Some(memory.ledger.open(Account::Synchronisation));
                *self = CatchUp {
                    txns: open(),
                    second_tree: open(),
                    tree_bytes: memory.used(),
                    earlier_bytes: memory.ledger.balance(Account::History)
                        + memory.ledger.balance(Account::Writes),
                    diff: (matches!(packet, Packet::Diff { .. }) && may_ask()).then(|| Diff {
                        began: Instant::now(),
                        last: *zxid,
                        txns: 0,
                        bytes: 0,
                    }),
                };
            }
            (Packet::UpToDate { .. }, _) => *self = CatchUp::default(),
            (Packet::Proposal { zxid, txn } | Packet::Inform { zxid, txn }, Some(txns)) => {
                txns.resize(txns.bytes() + held_bytes(txn));
                if txns.bytes() as u64 > memory.catch_up_max(self.tree_bytes, self.earlier_bytes) {
                    return Err(SnapshotNeed::OutOfMemory);
                }
                if let Some(diff) = &mut self.diff
                    && diff.is_wasteful(*zxid, txn, self.tree_bytes, Instant::now())
                {
                    return Err(SnapshotNeed::SlowDiff);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// The snapshot so far makes a tree of `tree_bytes`, of which `resident_bytes` are in memory.
    pub(crate) fn on_snapshot(&mut self, tree_bytes: u64, resident_bytes: u64) {
        self.tree_bytes = tree_bytes;
        if let Some(second_tree) = &mut self.second_tree {
            second_tree.resize(resident_bytes as usize);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_launcher::records;
    use oxkeeper_proto::txn::Txn;
    use oxkeeper_types::{Acl, Id, Perms, SessionId};

    /// Receives 150 transactions of 100 kB. Returns after how many it requests a snapshot.
    fn gives_up_after(last: Zxid, tree_bytes: u64, ms_per_txn: u64) -> Option<u64> {
        let txn = vec![0; 100_000];
        let began = Instant::now();
        let mut diff = Diff {
            began,
            last,
            txns: 0,
            bytes: 0,
        };
        (1..=150).find(|n| {
            let now = began + Duration::from_millis(n * ms_per_txn);
            diff.is_wasteful(Zxid(*n as i64), &txn, tree_bytes, now)
        })
    }

    fn overhead_of(txn: Txn) -> usize {
        let mut encoded = Vec::new();
        records::entry(SessionId(1), Zxid(1), txn).write(&mut encoded);
        held_bytes(&encoded) - encoded.len()
    }

    #[test]
    fn paths_and_acls_are_held_again_when_decoded_and_values_are_not() {
        let long = "/".repeat(1600);
        let acl = |entries| vec![Acl::new(Perms(1), Id::new("ip", "10.0.0.1")); entries];
        let create = |path: &str, entries| Txn::CreateContainer {
            path: path.into(),
            data: Some(vec![0; 10_000].into()),
            acl: acl(entries),
            parent_cversion: 1,
        };
        let set_acl = Txn::SetAcl {
            path: "/a".into(),
            acl: acl(20),
            version: 1,
        };
        let check = Txn::Check {
            path: long.clone(),
            version: 1,
        };
        let close = Txn::CloseSession {
            paths: Some(vec!["/a".into(); 100]),
        };

        assert_eq!(overhead_of(create("/a", 1)), 512);
        assert_eq!(overhead_of(create(&long, 20)), 384 + 1600 + 20 * 88);
        assert_eq!(overhead_of(set_acl), 384 + 16 + 20 * 88);
        assert_eq!(overhead_of(close), 384 + 100 * 40);
        assert_eq!(overhead_of(Txn::Multi(vec![check; 10])), 384 + 10 * 1728);
    }

    #[test]
    fn a_multi_is_held_for_each_of_its_parts() {
        let part = Txn::Error { code: 100 };
        assert_eq!(overhead_of(part.clone()), 512);
        assert_eq!(overhead_of(Txn::Multi(vec![part; 10])), 512 + 2560);
    }

    #[test]
    fn only_a_slow_diff_that_exceeds_the_tree_is_replaced() {
        assert_eq!(gives_up_after(Zxid(150), 1 << 20, 400), Some(5));
        assert_eq!(gives_up_after(Zxid(150), 1 << 20, 20), None);
        assert_eq!(gives_up_after(Zxid(150), 10 << 20, 400), None);
        assert_eq!(gives_up_after(Zxid(1 << 32), 1 << 20, 400), Some(11));
    }
}
