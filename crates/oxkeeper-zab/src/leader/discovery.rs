//! Phase 1 on a leader: a quorum promises a new epoch (CEPOCH, NEWEPOCH and ACK-E in the paper).
//!
//! Invariant: the new epoch exceeds the accepted epoch of every server in a quorum. The election
//! has already chosen the newest history, so this phase only verifies it (section 4.2 of the paper,
//! QP037).

use oxkeeper_types::{Epoch, Millis, Zxid};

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
        // The membership may be newer than the data if that was erased. Versions are zxids and must
        // keep growing.
        let of_list = core
            .election
            .proposed()
            .unwrap_or(core.election.ensemble())
            .version()
            .epoch();
        let of_list = Some(of_list)
            .filter(|epoch| core.epochs.may_be_offered(Epoch(epoch.0 + 1)))
            .unwrap_or_default();
        let next = Epoch(
            core.epochs
                .accepted()
                .max(core.promised_elsewhere)
                .max(of_list)
                .0
                + 1,
        );
        let next = core
            .quorums()
            .waiver()
            .map_or(next, |waiver| waiver.epoch(next));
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

    /// Records a learner's accepted epoch. Call [`Discovery::agree`] next.
    pub(crate) fn on_introduced(
        &mut self,
        id: oxkeeper_types::ServerId,
        observer: bool,
        accepted: Epoch,
    ) {
        if let Step::Gather { next, heard } = &mut self.step {
            *next = Epoch(next.0.max(accepted.0 + 1));
            if !observer {
                heard.add(id);
            }
        }
    }

    /// Once a quorum has reported, chooses the epoch and stores our own promise (QP033).
    pub(crate) fn agree(&mut self, core: &mut Core, now: Millis, out: &mut Vec<Output>) {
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
    pub(crate) fn promised(&self, core: &Core) -> Option<Epoch> {
        self.epoch()
            .filter(|epoch| core.epochs.has_accepted(*epoch))
    }

    /// Counts the promise of a voter, which may be this server.
    pub(crate) fn on_promise(&mut self, id: oxkeeper_types::ServerId) {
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

/// Whether a voter's history is newer than ours.
pub(super) fn is_ahead(theirs: (Epoch, Zxid), ours: (Epoch, Zxid)) -> bool {
    theirs > ours
}
