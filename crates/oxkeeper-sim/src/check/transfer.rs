//! TransferBounded: a server that keeps its clients between two leaders does so for at most `syncLimit`, and no
//! pause outlasts the run.
//!
//! The ordinary client rules check order and watches across a transfer.

use super::Checks;
use oxkeeper_replica::output::Mode;
use oxkeeper_replica::transfer::TransferEvent;
use oxkeeper_types::Millis;
use oxkeeper_zab::LinkId;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct Transfers {
    /// By server: since when it has served without a leader, and whether its previous tick was already too late.
    switching: BTreeMap<usize, (Millis, bool)>,
    paused: BTreeSet<usize>,
    /// The replay of held requests is not observable, so LearnerOrder skips these links.
    held: BTreeSet<(usize, LinkId)>,
}

impl Checks {
    pub fn on_transfer(&mut self, h: usize, event: TransferEvent) {
        match event {
            TransferEvent::Paused { .. } => drop(self.transfers.paused.insert(h)),
            TransferEvent::Resumed | TransferEvent::Disconnected => drop(self.transfers.paused.remove(&h)),
            _ => {}
        }
        self.counts.transfers_aborted += u64::from(event == TransferEvent::Disconnected);
    }

    pub fn check_not_paused(&mut self, h: usize) {
        if self.transfers.paused.contains(&h) {
            self.fail("TransferBounded", format!("server {} still holds writes at the end of the run", h + 1));
        }
    }

    pub fn on_role_left(&mut self, h: usize, mode: Mode) {
        if matches!(mode, Mode::Leader | Mode::Follower | Mode::Observer) {
            let now = self.millis(h);
            self.transfers.switching.entry(h).or_insert((now, false));
        }
    }

    pub fn on_serve(&mut self, h: usize, mode: Mode) {
        let was_switching = self.transfers.switching.remove(&h).is_some();
        self.counts.transfers_kept += u64::from(was_switching && mode != Mode::Looking);
    }

    /// Runs after a tick. The first late tick may have read the clock before the process was paused.
    pub(super) fn check_switch_time(&mut self, h: usize) {
        let now = self.millis(h);
        if let Some((since, was_late)) = self.transfers.switching.get_mut(&h)
            && (now - *since).0 > self.tick.0 * (self.sync_limit + 1)
            && std::mem::replace(was_late, true)
        {
            self.fail("TransferBounded", format!("server {} serves without a leader beyond syncLimit", h + 1));
        }
    }

    pub fn on_request_held(&mut self, h: usize, link: LinkId) {
        self.transfers.held.insert((h, link));
    }

    pub(super) fn was_held(&self, h: usize, link: LinkId) -> bool {
        self.transfers.held.contains(&(h, link))
    }

    pub(super) fn is_switching(&self, h: usize) -> bool {
        self.transfers.switching.contains_key(&h)
    }

    pub(super) fn forget_transfers(&mut self, h: usize) {
        self.transfers.switching.remove(&h);
        self.transfers.paused.remove(&h);
        self.transfers.held.retain(|(server, _)| *server != h);
    }
}
