//! Phase 3 on a follower: logs each PROPOSAL, sends ACK once it is durable, and delivers it on
//! COMMIT.

use std::collections::VecDeque;

use oxkeeper_proto::quorum::Packet;
use oxkeeper_types::{Epoch, Zxid};

use super::sync::Synced;
use super::{check_follows, repeats_zxid};
use crate::core::{Core, send};
use crate::input::LinkId;
use crate::misbehaved::{Misbehaved, unexpected};
use crate::output::{Notice, Output};

#[derive(Clone, Debug)]
pub(super) struct Broadcast {
    link: LinkId,
    epoch: Epoch,
    /// The ACK of NEWLEADER covers transactions up to this zxid.
    acked_by_newleader: Zxid,
    /// Uncommitted proposals, oldest first. Invariant: they are above `core.committed` and end at
    /// the last logged zxid.
    pending: VecDeque<Zxid>,
}

impl Broadcast {
    /// Logs the proposals that were held back until UPTODATE. Each gets its own ACK.
    pub(crate) fn begin(core: &mut Core, synced: Synced, out: &mut Vec<Output>) -> Broadcast {
        let Synced {
            link,
            epoch,
            ready,
            mut backlog,
        } = synced;

        let (proposals, committed) = backlog.take_all();
        let mut pending = VecDeque::with_capacity(proposals.len());
        for (zxid, txn) in proposals {
            core.append_proposed(zxid, txn, out);
            pending.push_back(zxid);
        }

        // Every proposal that this server may have acknowledged before a data loss is now queued
        // for the disk, which completes requests in order.
        core.clear_degraded(out);
        if let Some(through) = pending.drain(..committed).next_back() {
            core.deliver(through, out);
        }

        Broadcast {
            link,
            epoch,
            acked_by_newleader: ready,
            pending,
        }
    }

    pub(crate) fn link(&self) -> LinkId {
        self.link
    }

    pub(crate) fn epoch(&self) -> Epoch {
        self.epoch
    }

    pub(crate) fn on_packet(
        &mut self,
        core: &mut Core,
        packet: Packet,
        out: &mut Vec<Output>,
    ) -> Result<(), Misbehaved> {
        match packet {
            Packet::Proposal { zxid, txn }
                if repeats_zxid(zxid, &txn, core.history.last_logged()) =>
            {
                out.push(Output::Tell(Notice::PassedOver { zxid }));
            }
            Packet::Proposal { zxid, txn } => {
                check_follows(zxid, core.history.last_logged(), self.epoch)?;
                core.append_proposed(zxid, txn, out);
                self.pending.push_back(zxid);
            }
            Packet::Commit { zxid } | Packet::CommitAndActivate { zxid, .. } => {
                // A leader commits in the order of its proposals.
                let oldest = self.pending.front().copied();
                if oldest != Some(zxid) {
                    return Err(Misbehaved::CommitMismatch { oldest, got: zxid });
                }

                self.pending.pop_front();
                core.deliver(zxid, out);
            }
            other => return Err(unexpected("PROPOSAL, COMMIT or PING", &other)),
        }

        Ok(())
    }

    /// One ACK per proposal, because ZooKeeper leaders count them individually (QP009).
    pub(crate) fn on_logged(&self, zxids: &[Zxid], out: &mut Vec<Output>) {
        for &zxid in zxids.iter().filter(|zxid| **zxid > self.acked_by_newleader) {
            send(self.link, Packet::Ack { zxid }, out);
        }
    }

    pub(crate) fn invariants(&self, core: &Core) {
        let first = self.pending.front();
        let last = self.pending.back();

        assert!(
            last.is_none_or(|last| *last == core.history.last_logged()),
            "the last proposal is {last:?}, the log ends at {}",
            core.history.last_logged()
        );
        assert!(
            first.is_none_or(|first| *first > core.committed),
            "{first:?} waits for a commit, {} is committed",
            core.committed
        );
        assert!(
            core.epochs.has_current(self.epoch) && core.epochs.accepted() == self.epoch,
            "following in epoch {:?} with {:?}",
            self.epoch,
            core.epochs
        );
    }
}
