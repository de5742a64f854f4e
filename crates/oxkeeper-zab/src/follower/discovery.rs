//! Phase 1 on a learner: FOLLOWERINFO (CEPOCH), LEADERINFO (NEWEPOCH) and ACKEPOCH (ACK-E).
//!
//! Invariant: a learner never follows an epoch below its accepted one, and promises each epoch at
//! most once.
//!
//! If a leader fails while a learner installs its snapshot, the next one may request a truncation
//! to a point inside that snapshot. Falling back to an older snapshot would drop acknowledged
//! writes, so the learner changes nothing and reports zxid -1 in its next ACKEPOCH, which makes any
//! leader send SNAP. The quorum may need this learner, so it appends its real last zxid (`kept`),
//! by which an Oxkeeper leader compares and counts it. A -1 without `kept` is never counted,
//! because the sender may have lost data. ZooKeeper ignores the field and waits for another voter.

use oxkeeper_proto::quorum::{AckEpoch, LEARNER_PROTOCOL, LearnerInfo, Packet};
use oxkeeper_types::Epoch;

use super::sync::Sync;
use crate::core::{Core, send};
use crate::input::LinkId;
use crate::misbehaved::{Misbehaved, unexpected};
use crate::output::Output;

#[derive(Clone, Debug)]
pub(super) struct Discovery {
    link: LinkId,
    /// Set by LEADERINFO, and sent once the promise is durable.
    response: Option<Response>,
}

#[derive(Clone, Debug)]
struct Response {
    epoch: Epoch,
    /// `None`, which is sent as -1, if the leader must not count this promise.
    current_epoch: Option<Epoch>,
}

impl Discovery {
    /// Introduces this server to the leader, with the last epoch that it has promised.
    pub(crate) fn begin(
        core: &Core,
        link: LinkId,
        observer: bool,
        out: &mut Vec<Output>,
    ) -> Discovery {
        let accepted_epoch = core.epochs.accepted();
        let info = LearnerInfo {
            server: Some(core.me()),
            protocol_version: LEARNER_PROTOCOL,
            config_version: core.election.ensemble().version(),
        };
        let hello = if observer {
            Packet::ObserverInfo {
                accepted_epoch,
                info,
            }
        } else {
            Packet::FollowerInfo {
                accepted_epoch,
                info,
            }
        };

        send(link, hello, out);
        Discovery {
            link,
            response: None,
        }
    }

    pub(crate) fn link(&self) -> LinkId {
        self.link
    }

    pub(crate) fn epoch(&self) -> Option<Epoch> {
        self.response.as_ref().map(|response| response.epoch)
    }

    /// Handles LEADERINFO (QP035). A repeated promise carries epoch -1, so that two leaders cannot
    /// both count it. So does that of a degraded server.
    ///
    /// For example, two candidates both choose epoch 5. This server promises it to the first and
    /// then connects to the second. It may follow the second too, but only the first counts its
    /// promise. Quorums overlap, so at most one of them gathers a quorum for epoch 5.
    pub(crate) fn on_packet(
        &mut self,
        core: &mut Core,
        packet: &Packet,
        out: &mut Vec<Output>,
    ) -> Result<(), Misbehaved> {
        let &Packet::LeaderInfo {
            epoch,
            protocol_version,
        } = packet
        else {
            return Err(unexpected("LEADERINFO", packet));
        };
        if self.response.is_some() {
            return Err(unexpected("DIFF, TRUNC or SNAP", packet));
        }
        if protocol_version < LEARNER_PROTOCOL {
            return Err(Misbehaved::OldProtocol {
                got: protocol_version,
            });
        }

        let accepted = core.epochs.accepted();
        if epoch < accepted {
            return Err(Misbehaved::EpochBehind {
                accepted,
                got: epoch,
            });
        }
        if !core.epochs.may_be_offered(epoch) {
            return Err(Misbehaved::EpochNearEnd {
                accepted,
                got: epoch,
            });
        }

        let is_new = epoch > accepted;
        self.response = Some(Response {
            epoch,
            current_epoch: core.claimed_epoch().filter(|_| is_new),
        });
        if is_new {
            core.store_accepted_epoch(epoch, out);
        }

        Ok(())
    }

    /// Sends ACKEPOCH if the promise is on disk.
    ///
    /// If it were sent earlier, this server could crash, forget it and promise the same epoch
    /// again.
    pub(crate) fn finish(
        &mut self,
        core: &Core,
        observer: bool,
        out: &mut Vec<Output>,
    ) -> Option<Sync> {
        let response = self.response.as_ref()?;
        if !core.epochs.has_accepted(response.epoch) {
            return None;
        }

        let last_zxid = core.usable_last();
        let kept = core.unusable_last();
        send(
            self.link,
            Packet::AckEpoch(AckEpoch {
                current_epoch: response.current_epoch,
                last_zxid,
                kept,
            }),
            out,
        );

        Some(Sync::begin(self.link, response.epoch, observer))
    }
}
