//! TransferBounded: no pause of a leader transfer outlasts the run. From its switch on, a transfer
//! is a hold like any other.
//!
//! The ordinary client rules check order and watches across a transfer.

use super::Checks;
use oxkeeper_replica::transfer::TransferEvent;
use oxkeeper_zab::LinkId;
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct Transfers {
    paused: BTreeSet<usize>,
    /// The replay of held requests is not observable, so LearnerOrder skips these links.
    held: BTreeSet<(usize, LinkId)>,
}

impl Checks {
    pub fn on_transfer(&mut self, h: usize, event: TransferEvent) {
        match event {
            TransferEvent::Paused { .. } => drop(self.transfers.paused.insert(h)),
            TransferEvent::Resumed | TransferEvent::Disconnected => {
                self.transfers.paused.remove(&h);
            }
            _ => {}
        }

        self.counts.transfers_kept += u64::from(event == TransferEvent::Completed);
        self.counts.transfers_aborted += u64::from(event == TransferEvent::Disconnected);
    }

    pub(super) fn is_transferring(&self, h: usize) -> bool {
        self.transfers.paused.contains(&h)
    }

    pub fn check_not_paused(&mut self, h: usize) {
        if self.transfers.paused.contains(&h) {
            self.fail(
                "TransferBounded",
                format!("server {} still holds writes at the end of the run", h + 1),
            );
        }
    }

    pub fn on_request_held(&mut self, h: usize, link: LinkId) {
        self.transfers.held.insert((h, link));
    }

    pub(super) fn was_held(&self, h: usize, link: LinkId) -> bool {
        self.transfers.held.contains(&(h, link))
    }

    pub(super) fn forget_transfers(&mut self, h: usize) {
        self.transfers.paused.remove(&h);
        self.transfers.held.retain(|(server, _)| *server != h);
    }
}
