//! Bounds the proposals that a follower holds for a ZooKeeper leader.
//!
//! That leader has no window. The follower cannot leave its proposals in the socket either, because
//! the COMMITs that would free the memory are behind them. It therefore disconnects before it exceeds
//! its memory limit, and synchronises again.

use crate::peer::catch_up::budget::held_bytes;
use crate::shared::memory::MemoryState;
use oxkeeper_proto::quorum::Packet;
use oxkeeper_types::Zxid;
use std::collections::VecDeque;

/// Such a burst often follows a stall of the disk, whose freed queue is partly still resident.
const EARLIER_BYTES: u64 = 8 << 20;

#[derive(Default)]
pub(super) struct Uncommitted {
    /// With the memory that each takes, oldest first.
    proposals: VecDeque<(Zxid, usize)>,
    bytes: usize,
}

impl Uncommitted {
    /// Counts a packet from the leader. Returns false if there is no memory for it.
    pub(super) fn admit(&mut self, packet: &Packet, memory: &MemoryState) -> bool {
        match packet {
            Packet::Proposal { zxid, txn } => {
                let bytes = held_bytes(txn);
                self.proposals.push_back((*zxid, bytes));
                self.bytes += bytes;

                self.bytes as u64 <= memory.catch_up_max(memory.used(), EARLIER_BYTES)
                    || self.is_mostly_one_proposal(memory)
            }
            Packet::Commit { zxid } | Packet::CommitAndActivate { zxid, .. } => {
                while let Some(&(_, bytes)) = self.proposals.front().filter(|(of, _)| of <= zxid) {
                    self.proposals.pop_front();
                    self.bytes -= bytes;
                }
                true
            }
            _ => true,
        }
    }

    /// Synchronising again would not avoid the largest proposal, and so would free next to nothing.
    #[cold]
    fn is_mostly_one_proposal(&self, memory: &MemoryState) -> bool {
        let sizes = self.proposals.iter().map(|(_, bytes)| *bytes);
        let others = self.bytes - sizes.max().unwrap_or(0);
        memory.limit().is_none_or(|limit| others <= limit.backlog())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::memory::MemoryLimit;

    /// Each proposal is committed after `depth` further ones.
    fn admits_all(sizes: &[usize], depth: i64) -> bool {
        let memory = MemoryState::default();
        let limit = MemoryLimit {
            bytes: 64 << 20,
            source: "the test",
        };
        memory.set_limit(limit, 1 << 20);

        let mut uncommitted = Uncommitted::default();
        (1..).zip(sizes).all(|(n, bytes)| {
            let (zxid, txn) = (Zxid(n), vec![0; *bytes].into());
            let proposal = Packet::Proposal { zxid, txn };
            let zxid = Zxid(n - depth);
            [proposal, Packet::Commit { zxid }]
                .iter()
                .all(|packet| uncommitted.admit(packet, &memory))
        })
    }

    #[test]
    fn only_proposals_without_a_commit_count() {
        assert!(admits_all(&[1 << 20; 200], 37));
        assert!(!admits_all(&[1 << 20; 200], 42));
    }

    #[test]
    fn the_largest_proposal_always_fits() {
        assert!(admits_all(&[50 << 20; 2], 0));
        assert!(admits_all(&[100, 50 << 20, 100], 3));
        assert!(!admits_all(&[50 << 20, 2 << 20], 2));
    }
}
