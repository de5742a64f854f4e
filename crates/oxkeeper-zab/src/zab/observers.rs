//! Connects observer masters to the roles: a serving follower runs a [`Master`], and an observer picks one.

use oxkeeper_types::{Millis, ServerId};

use super::{Role, Zab};
use crate::input::LinkId;
use crate::observer::{Master, Rotation};
use crate::output::Output;
use crate::report::{Phase, Standing};

/// A larger DIFF could overflow the observer's send queue.
const RETAINED_BYTES_MAX: usize = 48 << 20;

#[derive(Clone, Debug)]
pub(super) struct ObserverMasters {
    retained_bytes: usize,
    rotation: Rotation,
}

impl Zab {
    /// Turns on `observerMasterPort`. Call it before [`Zab::start`].
    ///
    /// As a follower, this server then accepts observers and keeps `retained_bytes` of commits in memory for them. As an observer,
    /// it may name a follower in [`Output::DialLeader`], which is to be dialled on that port.
    pub fn enable_observer_masters(&mut self, retained_bytes: usize) {
        let retained_bytes = retained_bytes.min(RETAINED_BYTES_MAX);
        self.observer_masters = Some(ObserverMasters { retained_bytes, rotation: Rotation::default() });
    }

    /// Whether this server is a follower that accepts observers.
    pub fn is_observer_master(&self) -> bool {
        self.master.is_some()
    }

    /// Whether `link` belongs to an observer that this follower has synchronised.
    pub fn serves_observer(&self, link: LinkId) -> bool {
        self.master.as_ref().is_some_and(|master| master.is_synced(link))
    }

    /// The server that a new learner connects to.
    pub(super) fn choose_source(&mut self, now: Millis, leader: ServerId, is_observer: bool) -> ServerId {
        match &mut self.observer_masters {
            Some(masters) if is_observer => masters.rotation.next(&self.core, now, leader),
            _ => leader,
        }
    }

    pub(super) fn run_master(&mut self, now: Millis, out: &mut Vec<Output>) {
        let (Some(masters), Role::Following(follower)) = (&self.observer_masters, &self.role) else { return };
        if let Some(master) = &mut self.master {
            master.after_step(&self.core, now, out);
        } else if follower.standing() == Standing::Following(Phase::Broadcast)
            && let Some((epoch, link)) = follower.epoch().zip(follower.link())
        {
            self.core.history.retain(masters.retained_bytes);
            self.master = Some(Master::new(&self.core, now, epoch, link));
        }
    }

    pub(super) fn leave_observer_masters(&mut self, now: Millis, out: &mut Vec<Output>) {
        if let Some(master) = self.master.take() {
            master.stop(out);
        }
        if let (Some(masters), Role::Following(follower)) = (&mut self.observer_masters, &self.role) {
            masters.rotation.on_end(&self.core, now, follower.serves());
        }
    }
}
