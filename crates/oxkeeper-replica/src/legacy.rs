//! Adapters that keep released programs working. New code must not use them.

#![allow(deprecated)]

pub(crate) mod input;
pub(crate) mod setup;

use crate::auth::SessionPasswords;
use crate::ensemble::transfer::{FinishedCommand, TransferEvent, TransferGoal, TransferResult};
use crate::pipeline::flight::Flight;
use crate::session::connect::{self, ConnectOutcome};
use crate::{Effects, Event, Input, Now, Options, Outputs, Replica, Setup, State, WatchTable};
use oxkeeper_proto::client::ConnectRequest;
use oxkeeper_types::Zxid;
use oxkeeper_zab::{Durable, LinkId, ZabOptions};
use std::mem::take;

pub use crate::session::connect::ConnectOutcome as Verdict;

#[doc(hidden)]
#[deprecated(note = "use `Replica::handle`, which also knows the session secret")]
pub fn judge(options: &Options, request: &ConnectRequest, last: Zxid) -> ConnectOutcome {
    connect::decide(&SessionPasswords::default(), options, request, last)
}

impl Flight {
    #[doc(hidden)]
    #[deprecated(note = "use `Replica::handle`")]
    pub fn pop_learner_sync(&mut self, reached: Zxid) -> Option<LinkId> {
        self.pop_learner_response(reached).map(|(link, _)| link)
    }
}

fn pop_first<T>(queue: &mut Vec<T>) -> Option<T> {
    (!queue.is_empty()).then(|| queue.remove(0))
}

impl Replica {
    /// Keeps the signals in the replica, for the polling methods.
    fn adapt(&mut self, out: &mut Outputs, run: impl FnOnce(&mut Replica, &mut Effects)) {
        let mut effects = Effects {
            io: take(out),
            signals: take(&mut self.unpolled),
        };
        run(self, &mut effects);
        effects.signals.failover_events.clear();
        *out = effects.io;
        self.unpolled = effects.signals;
    }

    #[doc(hidden)]
    #[deprecated(note = "use `Replica::with_settings`")]
    pub fn new(
        options: Options,
        state: &State,
        replayed: u64,
        snapshot_wanted: bool,
        now: Now,
    ) -> Replica {
        Replica::with_setup(
            Setup {
                replayed,
                snapshot_wanted,
                ..Setup::new(options)
            },
            state,
            now,
        )
    }

    #[doc(hidden)]
    #[deprecated(note = "use `Replica::with_settings`")]
    pub fn of_ensemble(
        options: Options,
        zab: ZabOptions,
        durable: Durable,
        state: &State,
        replayed: u64,
        snapshot_wanted: bool,
        now: Now,
    ) -> Replica {
        let setup = Setup {
            ensemble: Some((zab, durable)),
            replayed,
            snapshot_wanted,
            ..Setup::new(options)
        };
        Replica::with_setup(setup, state, now)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `ReplicaSettings::local_sessions`")]
    pub fn enable_local_sessions(&mut self, upgrading: bool) {
        self.service.clients.enable_local_sessions(upgrading);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `ReplicaSettings::zab`")]
    pub fn enable_observer_masters(&mut self, retained_bytes: usize) {
        if let Some(ensemble) = &mut self.ensemble {
            ensemble.zab_mut().enable_observer_masters(retained_bytes);
        }
    }

    #[doc(hidden)]
    #[deprecated(note = "use `ReplicaSettings::zab`")]
    pub fn enable_oracle(&mut self) {
        if let Some(ensemble) = &mut self.ensemble {
            ensemble.zab_mut().enable_oracle();
        }
    }

    #[doc(hidden)]
    #[deprecated(note = "use `Event::Start`")]
    pub fn start(&mut self, state: &State, now: Now, out: &mut Outputs) {
        self.adapt(out, |replica, effects| {
            replica.handle(state, now, Event::Start, effects)
        });
    }

    #[doc(hidden)]
    #[deprecated(note = "use `Replica::handle`")]
    pub fn step(&mut self, state: &State, now: Now, input: Input, out: &mut Outputs) {
        self.adapt(out, |replica, effects| {
            replica.handle(state, now, input, effects)
        });
    }

    #[doc(hidden)]
    #[deprecated(note = "use `Replica::apply`")]
    pub fn apply_committed(
        &mut self,
        state: &mut State,
        watches: &mut WatchTable,
        now: Now,
        out: &mut Outputs,
    ) {
        self.adapt(out, |replica, effects| {
            replica.apply(state, watches, now, effects)
        });
    }

    #[doc(hidden)]
    #[deprecated(note = "use `Signals::query_oracle` and `Event::Oracle`")]
    pub fn consult_oracle(
        &mut self,
        state: &State,
        now: Now,
        ask: &mut dyn FnMut() -> bool,
        out: &mut Outputs,
    ) {
        if self
            .ensemble
            .as_ref()
            .is_some_and(|ensemble| ensemble.zab().needs_oracle())
        {
            let event = Event::Oracle { is_granted: ask() };
            self.adapt(out, |replica, effects| {
                replica.handle(state, now, event, effects)
            });
        }
    }

    #[doc(hidden)]
    #[deprecated(note = "use `Event::TransferLeadership`")]
    pub fn transfer_leadership(
        &mut self,
        now: Now,
        goal: TransferGoal,
        out: &mut Outputs,
    ) -> Option<TransferResult> {
        self.request_transfer(now, goal, None, out)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `Signals::transfer_events`")]
    pub fn next_transfer_event(&mut self) -> Option<TransferEvent> {
        pop_first(&mut self.unpolled.transfer_events)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `Signals::finished_commands`")]
    pub fn next_finished_command(&mut self) -> Option<FinishedCommand> {
        pop_first(&mut self.unpolled.finished_commands)
    }
}
