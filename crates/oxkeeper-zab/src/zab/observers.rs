//! Connects observer masters to the roles: a serving follower runs a [`Master`], and an observer
//! picks one.

use oxkeeper_types::{Millis, ServerId};

use super::{Role, Zab};
use crate::input::LinkId;
use crate::observer::Master;
use crate::output::Output;
use crate::report::{Phase, Standing};

/// A larger DIFF could overflow the observer's send queue.
const RETAINED_BYTES_MAX: usize = 48 << 20;

impl Zab {
    /// Whether this server is a follower that accepts observers.
    pub fn is_observer_master(&self) -> bool {
        self.master.is_some()
    }

    /// Whether `link` belongs to an observer that this follower has synchronised.
    pub fn serves_observer(&self, link: LinkId) -> bool {
        self.master
            .as_ref()
            .is_some_and(|master| master.is_synced(link))
    }

    /// On an observer master: the ID that the observer on `link` has given. Not API.
    #[doc(hidden)]
    pub fn observer_of(&self, link: LinkId) -> Option<ServerId> {
        self.master.as_ref()?.id_of(link)
    }

    /// Whether `link` is an open connection from an observer to this follower.
    pub fn has_observer_link(&self, link: LinkId) -> bool {
        self.master
            .as_ref()
            .is_some_and(|master| master.has_link(link))
    }

    /// The server that a new learner connects to.
    pub(super) fn choose_source(
        &mut self,
        now: Millis,
        leader: ServerId,
        is_observer: bool,
    ) -> ServerId {
        let uses_masters = is_observer && self.observer_master_bytes.is_some();
        if uses_masters {
            self.rotation.next(&self.core, now, leader)
        } else {
            leader
        }
    }

    /// Starts the master once the follower reaches the broadcast phase, and from then on relays its
    /// commits.
    #[inline(always)]
    pub(super) fn advance_master(&mut self, now: Millis, out: &mut Vec<Output>) {
        let (Some(retained_bytes), Role::Following(follower)) =
            (self.observer_master_bytes, &self.role)
        else {
            return;
        };

        if let Some(master) = &mut self.master {
            master.advance(&self.core, now, out);
        } else if follower.standing() == Standing::Following(Phase::Broadcast)
            && let Some(epoch) = follower.epoch()
        {
            self.core
                .history
                .retain(retained_bytes.min(RETAINED_BYTES_MAX));
            self.master = Some(Master::new(&self.core, now, epoch));
        }
    }

    /// Whether `observerMasterPort` is set. Not API.
    #[doc(hidden)]
    pub fn has_observer_masters(&self) -> bool {
        self.observer_master_bytes.is_some()
    }

    /// The size of the transactions that are kept in memory. Not API.
    #[doc(hidden)]
    pub fn history_bytes(&self) -> usize {
        self.core.history.bytes()
    }

    /// Changes the sizes that [`crate::ZabSettings`] gave at the start. It does not turn observer
    /// masters on or off. Not API.
    #[doc(hidden)]
    pub fn limit_history(&mut self, bytes: usize, observer_master_bytes: Option<usize>) {
        self.core.history.limit(bytes);

        let Some(retained_bytes) = self.observer_master_bytes.and(observer_master_bytes) else {
            return;
        };

        self.observer_master_bytes = Some(retained_bytes);
        if self.master.is_some() {
            self.core
                .history
                .retain(retained_bytes.min(RETAINED_BYTES_MAX));
        }
    }

    pub(super) fn leave_observer_masters(&mut self, now: Millis, out: &mut Vec<Output>) {
        if let Some(master) = self.master.take() {
            master.stop(out);
        }

        if self.observer_master_bytes.is_some()
            && let Role::Following(follower) = &self.role
        {
            self.rotation
                .on_end(&self.core, now, follower.leader(), follower.serves());
        }
    }
}
