//! Tells a voter that has died from one that is replacing its election connection.
//!
//! A closed connection proves nothing: ZooKeeper closes a working one whenever a server with a
//! smaller ID dials it. For the same reason, an immediate redial could destroy the replacement. So
//! a voter first gets time to reconnect, is then redialled, and counts as lost only if that fails.
//! A slow dial is left to its own timeout.

use std::collections::BTreeMap;

use oxkeeper_types::{Millis, ServerId};

/// A proxy in front of a dead server accepts each dial, and then closes the connection.
const ACCEPTED_REDIALS_MAX: u32 = 2;

/// The voters that have sent no notification since their connection closed.
#[derive(Clone, Debug, Default)]
pub(super) struct Outages {
    voters: BTreeMap<ServerId, Outage>,
}

#[derive(Clone, Debug)]
struct Outage {
    state: State,
    redials: u32,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Closed { redial_at: Millis },
    Redialling,
    Reconnected,
    Lost,
}

impl Outages {
    /// The connection was closed, or a dial failed.
    pub(super) fn on_down(&mut self, voter: ServerId, redial_at: Millis) {
        let closed = State::Closed { redial_at };
        let outage = self.voters.entry(voter).or_insert(Outage {
            state: closed,
            redials: 0,
        });

        outage.state = match outage.state {
            State::Closed { .. } => outage.state,
            State::Reconnected if outage.redials < ACCEPTED_REDIALS_MAX => closed,
            State::Reconnected | State::Redialling | State::Lost => State::Lost,
        };
    }

    pub(super) fn on_up(&mut self, voter: ServerId) {
        if let Some(outage) = self.voters.get_mut(&voter) {
            outage.state = State::Reconnected;
        }
    }

    pub(super) fn on_notification(&mut self, voter: ServerId) {
        self.voters.remove(&voter);
    }

    pub(super) fn is_lost(&self, voter: ServerId) -> bool {
        self.voters
            .get(&voter)
            .is_some_and(|outage| outage.state == State::Lost)
    }

    pub(super) fn next_redial(&self) -> Option<Millis> {
        let due = |outage: &Outage| match outage.state {
            State::Closed { redial_at } => Some(redial_at),
            State::Redialling | State::Reconnected | State::Lost => None,
        };

        self.voters.values().filter_map(due).min()
    }

    /// Returns the voters that the caller must dial now.
    pub(super) fn start_redials(&mut self, now: Millis) -> Vec<ServerId> {
        let mut due = Vec::new();

        for (voter, outage) in &mut self.voters {
            if matches!(outage.state, State::Closed { redial_at } if redial_at <= now) {
                outage.state = State::Redialling;
                outage.redials += 1;
                due.push(*voter);
            }
        }

        due
    }
}
