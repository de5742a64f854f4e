//! The interface through which the core drives a [`Replica`], so that the simulator can wrap it.

use oxkeeper_replica::internal::Footprint;
use oxkeeper_replica::report::{Report, WriteStats};
use oxkeeper_replica::session::ExpiryBuckets;
use oxkeeper_replica::space::Shortage;
use oxkeeper_replica::transfer::TransferEvent;
use oxkeeper_replica::{Effects, Event, Now, Replica, State, WatchTable};
use oxkeeper_types::Millis;

/// The methods mirror those of [`Replica`]. Only `handle` and `apply` change it.
pub trait CoreReplica: Send {
    fn handle(&mut self, state: &State, now: Now, event: Event, effects: &mut Effects);

    fn apply(
        &mut self,
        state: &mut State,
        watches: &mut WatchTable,
        now: Now,
        effects: &mut Effects,
    );

    fn has_committed(&self) -> bool;
    fn next_deadline(&self) -> Millis;
    fn refuses_growth(&self) -> bool;

    fn shortage(&self) -> Shortage {
        if self.refuses_growth() {
            Shortage::Disk
        } else {
            Shortage::None
        }
    }

    fn report(&self) -> Report;
    fn write_stats(&self) -> WriteStats;
    fn local_sessions(&self) -> Option<ExpiryBuckets>;

    /// Whether it takes pipelined reads. If not, a read that waits for a write holds up the
    /// connection's later requests.
    fn serves_reads(&self) -> bool {
        true
    }

    /// Without it, writes count as finished as soon as the replica has taken them. Not API.
    #[doc(hidden)]
    fn footprint(&self) -> Footprint {
        Footprint::default()
    }

    /// Lets a wrapper observe the moment at which the core acts on a transfer event.
    fn observe_transfer(&self, _event: TransferEvent) {}
}

impl CoreReplica for Replica {
    fn handle(&mut self, state: &State, now: Now, event: Event, effects: &mut Effects) {
        self.handle(state, now, event, effects);
    }

    fn apply(
        &mut self,
        state: &mut State,
        watches: &mut WatchTable,
        now: Now,
        effects: &mut Effects,
    ) {
        self.apply(state, watches, now, effects);
    }

    fn has_committed(&self) -> bool {
        self.has_committed()
    }

    fn next_deadline(&self) -> Millis {
        self.next_deadline()
    }

    fn refuses_growth(&self) -> bool {
        self.refuses_growth()
    }

    fn shortage(&self) -> Shortage {
        self.shortage()
    }

    fn report(&self) -> Report {
        self.report()
    }

    fn write_stats(&self) -> WriteStats {
        self.write_stats().clone()
    }

    fn local_sessions(&self) -> Option<ExpiryBuckets> {
        self.local_sessions()
    }

    #[inline]
    fn footprint(&self) -> Footprint {
        self.footprint()
    }
}
