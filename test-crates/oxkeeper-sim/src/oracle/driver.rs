//! Runs the failure detector that writes the oracle's files.

use super::{DENIALS, GRANTS, Grant, OracleFile};
use crate::machine;
use crate::trace::Actor;
use crate::world::World;
use oxkeeper_types::Epoch;

impl World {
    /// Runs after every event. The files stay as they are once the faults have ended.
    pub(crate) fn run_detector(&mut self) {
        let Some(detector) = self
            .detector
            .as_mut()
            .filter(|d| d.next_check <= self.now && !self.faults_ended)
        else {
            return;
        };

        let r = &mut detector.random;
        detector.next_check = self.now + r.between(20_000, 1_200_000);
        let h = r.index(2);
        let roll = r.below(100);

        let is_other_lost = self.hosts[1 - h].running.is_none()
            || self.hosts[1 - h].paused
            || !self.reachable(0, 1);
        let is_granted = self
            .check
            .grant
            .is_some_and(|grant| grant.voter == h && grant.revoked_at.is_none());

        match (is_granted, is_other_lost) {
            (false, true) if roll < 90 => _ = self.authorise(h),
            (false, false) if roll < 15 => _ = self.authorise(h),
            (true, true) if roll < 75 => {}
            _ => self.deny(h),
        }
    }

    /// Authorises voter `h` if the rules allow it.
    pub(crate) fn authorise(&mut self, h: usize) -> bool {
        let committed = self.check.model.last;
        let qualifies = |grant: Grant| {
            grant.voter == h || grant.revoked_at.is_some_and(|(zxid, _)| committed > zxid)
        };
        if self.detector.is_none() || !self.check.grant.is_none_or(qualifies) {
            return false;
        }

        self.check.grant = Some(Grant {
            voter: h,
            revoked_at: None,
        });
        self.write_oracle(h, &GRANTS);
        true
    }

    fn deny(&mut self, h: usize) {
        let proposed = self.check.last_proposed();
        let accepted = self.hosts[h]
            .running
            .as_ref()
            .map_or(Epoch(0), |running| running.durable.accepted);
        if let Some(grant) = self.check.grant.as_mut().filter(|grant| grant.voter == h) {
            grant.revoked_at.get_or_insert((proposed, accepted));
        }
        self.write_oracle(h, &DENIALS);
    }

    fn write_oracle(&mut self, h: usize, choices: &[OracleFile]) {
        let file = *self
            .detector
            .as_mut()
            .expect("the run has an oracle")
            .random
            .pick(choices);
        self.trace
            .note(self.now, Actor::Server(h), "oracle", &[], || {
                format!("{file:?}")
            });
        machine::with(|kernel| kernel.oracle_files.insert(h, file));
    }
}
