//! The finalize wait (ZooKeeper's `finalizeWait`, EL041): a quorum of equal votes waits for a
//! better one, unless every other voter has voted in this round or is unreachable.

use std::collections::{BTreeMap, BTreeSet};

use oxkeeper_types::{Millis, ServerId};

#[derive(Clone, Debug, Default)]
pub(super) struct FinalizeWait {
    /// Voters that have voted or abstained in this round.
    heard: BTreeSet<ServerId>,
    /// The end of the wait. `Some` only while a quorum shares our vote.
    until: Option<Millis>,
}

/// The state of the election connections. A peer without an entry may still respond.
#[derive(Clone, Debug, Default)]
pub(super) struct Links {
    up: BTreeMap<ServerId, bool>,
}

impl Links {
    pub(super) fn set(&mut self, peer: ServerId, up: bool) {
        self.up.insert(peer, up);
    }

    pub(super) fn is_up(&self, peer: ServerId) -> bool {
        self.up.get(&peer) == Some(&true)
    }

    pub(super) fn is_down(&self, peer: ServerId) -> bool {
        self.up.get(&peer) == Some(&false)
    }
}

impl FinalizeWait {
    pub(super) fn heard(&mut self, voter: ServerId) {
        self.heard.insert(voter);
    }

    pub(super) fn until(&self) -> Option<Millis> {
        self.until
    }

    /// Starts the wait, unless it is already running.
    pub(super) fn start(&mut self, until: Millis) {
        self.until.get_or_insert(until);
    }

    /// The wait ends now.
    pub(super) fn end_now(&mut self, now: Millis) {
        self.until = Some(self.until.map_or(now, |until| until.min(now)));
    }

    /// Cancels the wait: the quorum is lost, or a better vote has arrived.
    pub(super) fn stop(&mut self) {
        self.until = None;
    }

    /// Whether no better vote can arrive, because each of `others` has voted or is unreachable. An
    /// unreachable candidate gets the full wait to return.
    pub(super) fn can_end_early(
        &self,
        candidate: ServerId,
        others: impl Iterator<Item = ServerId>,
        links: &Links,
    ) -> bool {
        !links.is_down(candidate)
            && others
                .into_iter()
                .all(|voter| self.heard.contains(&voter) || links.is_down(voter))
    }
}
