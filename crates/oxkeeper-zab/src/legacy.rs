//! Released types and methods, as adapters to their replacements.

#![allow(deprecated)]

pub(crate) mod input;
pub(crate) mod options;

use std::collections::BTreeSet;

use oxkeeper_types::{Millis, ServerId};

use crate::election::Election;
use crate::quorum::{AckSet, Quorums};
use crate::{Event, Input, Output, Outputs, Zab};

impl Zab {
    #[doc(hidden)]
    #[deprecated(note = "use `handle` with `Event::Start`")]
    pub fn start(&mut self, now: Millis, out: &mut Vec<Output>) {
        self.handle_into(now, Event::Start, out);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `handle`")]
    pub fn step(&mut self, now: Millis, input: Input, out: &mut Vec<Output>) {
        self.handle_into(now, Event::Input(input), out);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `handle` with `Event::Oracle`")]
    pub fn on_oracle(&mut self, now: Millis, is_granted: bool, out: &mut Vec<Output>) {
        self.handle_into(now, Event::Oracle { is_granted }, out);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `handle` with `Event::SwitchLeader`")]
    pub fn switch_leader(&mut self, now: Millis, leader: ServerId, out: &mut Vec<Output>) {
        self.handle_into(now, Event::SwitchLeader { leader }, out);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `handle` with `Event::AbandonSwitch`")]
    pub fn abandon_switch(&mut self, now: Millis, out: &mut Vec<Output>) {
        self.handle_into(now, Event::AbandonSwitch, out);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `handle` with `Event::Retire`")]
    pub fn retire(&mut self, now: Millis, out: &mut Vec<Output>) {
        self.handle_into(now, Event::Retire, out);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `ZabSettings::oracle`")]
    pub fn enable_oracle(&mut self) {
        self.core.election.quorums_mut().enable_oracle();
    }

    #[doc(hidden)]
    #[deprecated(note = "use `ZabSettings::observer_master_bytes`")]
    pub fn enable_observer_masters(&mut self, retained_bytes: usize) {
        self.observer_master_bytes = Some(retained_bytes);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `Outputs::query_oracle`")]
    pub fn needs_oracle(&self) -> bool {
        self.depends_on_oracle()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `is_degraded`")]
    pub fn is_wounded(&self) -> bool {
        self.is_degraded()
    }

    fn handle_into(&mut self, now: Millis, event: Event, out: &mut Vec<Output>) {
        let mut outputs = Outputs {
            ordered: std::mem::take(out),
            ..Outputs::default()
        };
        self.handle(now, event, &mut outputs);
        *out = outputs.ordered;
    }
}

impl Election {
    #[doc(hidden)]
    #[deprecated(note = "use `look_without_vote`")]
    pub fn look_wounded(&mut self, now: Millis, out: &mut Vec<Output>) {
        self.look_without_vote(now, out);
    }
}

impl Quorums {
    #[doc(hidden)]
    #[deprecated(note = "use `contains_in_any`")]
    pub fn contains_by_a_list(&self, servers: &BTreeSet<ServerId>) -> bool {
        self.contains_in_any(servers)
    }
}

impl AckSet {
    #[doc(hidden)]
    #[deprecated(note = "use `has_quorum_in_any`")]
    pub fn has_quorum_of_a_list(&self) -> bool {
        self.has_quorum_in_any()
    }
}

#[cfg(test)]
mod tests {
    use oxkeeper_types::Zxid;

    use super::*;
    use crate::testing::{Bench, durable, members};
    use crate::{RoleChange, ZabOptions};

    #[test]
    fn adapters_elect_and_retire_a_lone_voter() {
        let options = ZabOptions::new(ServerId(1), members(&[1, 2], &[], Zxid::ZERO));
        let mut zab = Zab::new(options, durable(3), Millis(0));
        let mut out = Vec::new();

        zab.enable_oracle();
        zab.start(Millis(0), &mut out);
        assert!(zab.needs_oracle() && !zab.is_wounded());
        zab.on_oracle(Millis(1000), true, &mut out);
        zab.step(Millis(1200), Input::Tick, &mut out);
        zab.retire(Millis(1200), &mut out);
        zab.switch_leader(Millis(1200), ServerId(2), &mut out);
        zab.abandon_switch(Millis(1200), &mut out);

        let roles = out.iter().filter_map(|output| {
            if let Output::Role(role) = output {
                Some(*role)
            } else {
                None
            }
        });
        let following = RoleChange::Following {
            leader: ServerId(2),
            serving: false,
        };
        let looking = RoleChange::Looking;
        let preparing = RoleChange::Preparing { epoch: None };
        assert_eq!(
            roles.collect::<Vec<_>>(),
            [looking, preparing, looking, looking, following, looking]
        );
    }

    #[test]
    fn adapter_enables_observer_masters() {
        let mut follower = Bench::following(1, 3);
        follower.zab.enable_observer_masters(0);
        follower.pass(0);
        assert!(follower.zab.is_observer_master());
    }
}
