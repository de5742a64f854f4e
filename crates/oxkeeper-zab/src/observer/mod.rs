//! Phase 3 on an observer: INFORM, which combines PROPOSAL and COMMIT.
//!
//! Discovery and synchronisation are the follower's ([`crate::follower`]), with OBSERVERINFO in
//! place of FOLLOWERINFO. An observer acknowledges only NEWLEADER and UPTODATE.

mod master;
pub(crate) mod pacing;
mod rotation;
#[cfg(test)]
mod tests;

use oxkeeper_proto::quorum::Packet;
use oxkeeper_types::{Epoch, Zxid};

use crate::core::Core;
use crate::follower::{SyncedHistory, check_follows, repeats_zxid};
use crate::input::LinkId;
use crate::misbehaved::{Misbehaved, unexpected};
use crate::output::{Notice, Output};

pub(crate) use master::Master;
pub(crate) use rotation::Rotation;

#[derive(Clone, Debug)]
pub(crate) struct Inform {
    link: LinkId,
    epoch: Epoch,
}

impl Inform {
    pub(crate) fn begin(core: &mut Core, synced: SyncedHistory, out: &mut Vec<Output>) -> Inform {
        let SyncedHistory {
            link,
            epoch,
            mut backlog,
            ..
        } = synced;

        let mut last = None;
        // Uncommitted proposals are dropped; they arrive again as INFORM.
        for (zxid, txn) in backlog.take_committed() {
            core.append_proposed(zxid, txn, out);
            last = Some(zxid);
        }

        core.clear_degraded(out);
        if let Some(through) = last {
            core.deliver(through, out);
        }

        Inform { link, epoch }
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
            Packet::Inform { zxid, txn } | Packet::InformAndActivate { zxid, txn, .. } => {
                let last = core.history.last_logged();
                if repeats_zxid(zxid, &txn, last) {
                    out.push(Output::Tell(Notice::PassedOver { zxid }));
                    return Ok(());
                }

                check_follows(zxid, last, self.epoch)?;
                core.append_proposed(zxid, txn, out);
                core.deliver(zxid, out);
                Ok(())
            }
            other => Err(unexpected("INFORM or PING", &other)),
        }
    }

    pub(crate) fn invariants(&self, core: &Core) {
        assert_eq!(
            core.committed,
            Zxid::max(core.committed, core.history.last_logged()),
            "an observer holds back nothing"
        );
    }
}
