//! Phase 1 on a leader: a quorum promises a new epoch (CEPOCH, NEWEPOCH and ACK-E in the paper).
//!
//! Invariant: the new epoch exceeds the accepted epoch of every server in a quorum. The election
//! has already chosen the newest history, so this phase only verifies it (section 4.2 of the paper,
//! QP037).
//!
//! For example, a leader of three has accepted epoch 4, and a follower reports 6. They are a
//! quorum, so the leader stores 7 as its accepted epoch and then sends it in LEADERINFO. Once the
//! follower's ACKEPOCH has arrived, a quorum refuses every earlier epoch, and no earlier leader can
//! commit a new proposal.

use oxkeeper_types::{Epoch, Millis, ServerId, Zxid};

use crate::core::Core;
use crate::epochs::EPOCH_MAX;
use crate::output::Output;
use crate::quorum::AckSet;

#[derive(Clone, Debug)]
pub(super) struct Discovery {
    /// When the step began.
    pub since: Millis,
    step: Step,
}

#[derive(Clone, Debug)]
enum Step {
    /// Until a quorum has reported its accepted epochs.
    Gather { next: Epoch, heard: AckSet },
    /// Until a quorum has promised `epoch`. This server counts once its own promise is durable.
    Promise { epoch: Epoch, acked: AckSet },
}

impl Discovery {
    pub(crate) fn begin(core: &Core, now: Millis) -> Discovery {
        let mut heard = core.quorums().count();
        heard.add(core.me());

        let next = lowest_new_epoch(core);
        Discovery {
            since: now,
            step: Step::Gather { next, heard },
        }
    }

    pub(crate) fn epoch(&self) -> Option<Epoch> {
        match self.step {
            Step::Gather { .. } => None,
            Step::Promise { epoch, .. } => Some(epoch),
        }
    }

    /// Whether the epochs are exhausted, so that no server can lead.
    pub(crate) fn has_no_epoch(&self) -> bool {
        matches!(self.step, Step::Gather { next, .. } if next > EPOCH_MAX)
    }

    /// Records a learner's accepted epoch. Call [`Discovery::choose_epoch`] next.
    pub(crate) fn on_introduced(&mut self, id: ServerId, is_voter: bool, accepted: Epoch) {
        if let Step::Gather { next, heard } = &mut self.step {
            *next = Epoch(next.0.max(accepted.0 + 1));
            if is_voter {
                heard.add(id);
            }
        }
    }

    /// Once a quorum has reported, chooses the epoch and stores our own promise (QP033).
    pub(crate) fn choose_epoch(&mut self, core: &mut Core, now: Millis, out: &mut Vec<Output>) {
        if let Step::Gather { next, heard } = &self.step
            && heard.has_quorum()
            && *next <= EPOCH_MAX
        {
            let epoch = *next;
            self.since = now;
            self.step = Step::Promise {
                epoch,
                acked: core.quorums().count(),
            };
            core.store_accepted_epoch(epoch, out);
        }
    }

    /// The epoch for LEADERINFO, once our own promise is durable (QP048).
    ///
    /// If it were offered earlier, this server could crash and choose the same epoch again.
    pub(crate) fn promised(&self, core: &Core) -> Option<Epoch> {
        self.epoch()
            .filter(|epoch| core.epochs.has_accepted(*epoch))
    }

    /// Counts the promise of a voter, which may be this server.
    pub(crate) fn on_promise(&mut self, id: ServerId) {
        if let Step::Promise { acked, .. } = &mut self.step {
            acked.add(id);
        }
    }

    /// The epoch, once a quorum has promised it, this server included.
    pub(crate) fn agreed(&self, core: &Core) -> Option<Epoch> {
        match &self.step {
            Step::Promise { epoch, acked } if acked.contains(core.me()) && acked.has_quorum() => {
                Some(*epoch)
            }
            _ => None,
        }
    }
}

/// Whether a voter's history is newer than ours. Each is given as currentEpoch and last zxid, and
/// the epoch takes precedence.
pub(super) fn is_ahead(theirs: (Epoch, Zxid), ours: (Epoch, Zxid)) -> bool {
    theirs > ours
}

/// The epoch to propose, unless a learner reports that it has accepted this one or a later one.
fn lowest_new_epoch(core: &Core) -> Epoch {
    let mut highest_used = core.epochs.accepted().max(core.promised_elsewhere);

    // The membership may be newer than the data if that was erased. Versions are zxids and must
    // keep growing, unless that takes an epoch so high that learners would refuse it.
    let membership_epoch = core.election.newest_ensemble().version().epoch();
    if core.epochs.may_be_offered(Epoch(membership_epoch.0 + 1)) {
        highest_used = highest_used.max(membership_epoch);
    }

    let next = Epoch(highest_used.0 + 1);
    match core.quorums().waiver() {
        // An oracle lets this voter lead alone, in an epoch that the other one cannot choose.
        Some(waiver) => waiver.epoch(next),
        None => next,
    }
}
