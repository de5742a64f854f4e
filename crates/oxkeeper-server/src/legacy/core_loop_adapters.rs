//! The released interface between the core and the replica.

use super::core_events::flatten_all;
use crate::core::event_loop::{CoreShare, EventLoop};
use crate::core::replica::CoreReplica;
use crate::peer::outputs::Peers;
use crate::persistence::snapshot_thread::SnapshotJobs;
use crate::shared::core_message::RoundHandler;
use crate::shared::core_queue::{Core, CoreEvent, QueuedEvent};
use oxkeeper_replica::report::{Report, WriteStats};
use oxkeeper_replica::session::ExpiryBuckets;
use oxkeeper_replica::space::Shortage;
use oxkeeper_replica::transfer::{FinishedCommand, TransferError, TransferEvent, TransferGoal};
use oxkeeper_replica::{Effects, Event, Input, Now, Outputs, Replica, State, WatchTable};
use oxkeeper_types::{Millis, ServerId};

#[doc(hidden)]
#[deprecated(note = "use core::replica")]
pub mod state_machine {
    pub use super::StateMachine;
}

#[doc(hidden)]
#[deprecated(note = "use core::replica::CoreReplica")]
pub trait StateMachine: Send {
    fn start(&mut self, state: &State, now: Now, out: &mut Outputs);
    fn step(&mut self, state: &State, now: Now, input: Input, out: &mut Outputs);

    /// A wrapper must forward this if it is used with `oraclePath`.
    fn consult_oracle(
        &mut self,
        _state: &State,
        _now: Now,
        _ask: &mut dyn FnMut() -> bool,
        _out: &mut Outputs,
    ) {
    }

    fn has_committed(&self) -> bool;

    fn apply_committed(
        &mut self,
        state: &mut State,
        watches: &mut WatchTable,
        now: Now,
        out: &mut Outputs,
    );

    fn next_deadline(&self) -> Millis;
    fn report(&self) -> Report;

    fn write_stats(&self) -> WriteStats {
        WriteStats::default()
    }

    fn transfer_leadership(
        &mut self,
        _: Now,
        _: TransferGoal,
        _: &mut Outputs,
    ) -> Option<Result<ServerId, TransferError>> {
        Some(Err(TransferError::Unsupported))
    }

    fn next_transfer_event(&mut self) -> Option<TransferEvent> {
        None
    }

    fn next_finished_command(&mut self) -> Option<FinishedCommand> {
        None
    }

    fn local_sessions(&self) -> Option<ExpiryBuckets> {
        None
    }

    /// Takes the events that have no method here. Without them a diverged member is not repaired,
    /// and a full disk stalls writes instead of refusing them.
    fn handle_other(&mut self, _state: &State, _now: Now, _event: Event, _effects: &mut Effects) {}

    fn refuses_growth(&self) -> bool {
        false
    }
}

impl StateMachine for Replica {
    fn start(&mut self, state: &State, now: Now, out: &mut Outputs) {
        self.start(state, now, out);
    }

    fn step(&mut self, state: &State, now: Now, input: Input, out: &mut Outputs) {
        self.step(state, now, input, out);
    }

    fn consult_oracle(
        &mut self,
        state: &State,
        now: Now,
        ask: &mut dyn FnMut() -> bool,
        out: &mut Outputs,
    ) {
        self.consult_oracle(state, now, ask, out);
    }

    fn has_committed(&self) -> bool {
        self.has_committed()
    }

    fn apply_committed(
        &mut self,
        state: &mut State,
        watches: &mut WatchTable,
        now: Now,
        out: &mut Outputs,
    ) {
        self.apply_committed(state, watches, now, out);
    }

    fn next_deadline(&self) -> Millis {
        self.next_deadline()
    }

    fn report(&self) -> Report {
        self.report()
    }

    fn write_stats(&self) -> WriteStats {
        self.write_stats().clone()
    }

    fn transfer_leadership(
        &mut self,
        now: Now,
        goal: TransferGoal,
        out: &mut Outputs,
    ) -> Option<Result<ServerId, TransferError>> {
        self.transfer_leadership(now, goal, out)
    }

    fn next_transfer_event(&mut self) -> Option<TransferEvent> {
        self.next_transfer_event()
    }

    fn next_finished_command(&mut self) -> Option<FinishedCommand> {
        self.next_finished_command()
    }

    fn local_sessions(&self) -> Option<ExpiryBuckets> {
        self.local_sessions()
    }

    fn handle_other(&mut self, state: &State, now: Now, event: Event, effects: &mut Effects) {
        self.handle(state, now, event, effects);
    }

    fn refuses_growth(&self) -> bool {
        self.refuses_growth()
    }
}

/// A replica from a released program, which may match on [`Event::Input`].
pub(super) struct NestedEvents<R>(pub R);

impl<R: CoreReplica> CoreReplica for NestedEvents<R> {
    fn handle(&mut self, state: &State, now: Now, event: Event, effects: &mut Effects) {
        self.0.handle(state, now, event.nest(), effects);
    }

    fn apply(
        &mut self,
        state: &mut State,
        watches: &mut WatchTable,
        now: Now,
        effects: &mut Effects,
    ) {
        self.0.apply(state, watches, now, effects);
    }

    fn has_committed(&self) -> bool {
        self.0.has_committed()
    }

    fn next_deadline(&self) -> Millis {
        self.0.next_deadline()
    }

    fn refuses_growth(&self) -> bool {
        self.0.refuses_growth()
    }

    fn shortage(&self) -> Shortage {
        self.0.shortage()
    }

    fn report(&self) -> Report {
        self.0.report()
    }

    fn write_stats(&self) -> WriteStats {
        self.0.write_stats()
    }

    fn local_sessions(&self) -> Option<ExpiryBuckets> {
        self.0.local_sessions()
    }

    fn serves_reads(&self) -> bool {
        self.0.serves_reads()
    }

    fn observe_transfer(&self, event: TransferEvent) {
        self.0.observe_transfer(event);
    }
}

pub(crate) struct Adapter<R>(pub R);

impl<R: StateMachine> Adapter<R> {
    /// The released interface cannot signal an oracle query, so it is offered a response in every
    /// round.
    fn poll(&mut self, Effects { signals, .. }: &mut Effects) {
        signals.query_oracle = true;
        signals
            .finished_commands
            .extend(std::iter::from_fn(|| self.0.next_finished_command()));
        signals
            .transfer_events
            .extend(std::iter::from_fn(|| self.0.next_transfer_event()));
    }
}

impl<R: StateMachine> CoreReplica for Adapter<R> {
    fn serves_reads(&self) -> bool {
        false
    }

    fn handle(&mut self, state: &State, now: Now, event: Event, effects: &mut Effects) {
        let out = &mut effects.io;
        match event.nest() {
            Event::Input(input) => self.0.step(state, now, input, out),
            Event::Start => self.0.start(state, now, out),
            Event::Oracle { is_granted } => {
                self.0.consult_oracle(state, now, &mut || is_granted, out)
            }
            Event::TransferLeadership(goal) => {
                effects.signals.transfer_result = self.0.transfer_leadership(now, goal, out)
            }
            event => self.0.handle_other(state, now, event, effects),
        }
        self.poll(effects);
    }

    fn apply(
        &mut self,
        state: &mut State,
        watches: &mut WatchTable,
        now: Now,
        effects: &mut Effects,
    ) {
        self.0.apply_committed(state, watches, now, &mut effects.io);
        self.poll(effects);
    }

    fn has_committed(&self) -> bool {
        self.0.has_committed()
    }

    fn next_deadline(&self) -> Millis {
        self.0.next_deadline()
    }

    fn refuses_growth(&self) -> bool {
        self.0.refuses_growth()
    }

    fn report(&self) -> Report {
        self.0.report()
    }

    fn write_stats(&self) -> WriteStats {
        self.0.write_stats()
    }

    fn local_sessions(&self) -> Option<ExpiryBuckets> {
        self.0.local_sessions()
    }
}

#[doc(hidden)]
#[deprecated(note = "start a whole server")]
pub struct CoreLoop<R = Replica>(EventLoop<Adapter<R>>);

impl<R: StateMachine + 'static> CoreLoop<R> {
    pub fn new(
        share: CoreShare,
        replica: R,
        snapshots: SnapshotJobs,
        peers: Option<Peers>,
    ) -> CoreLoop<R> {
        CoreLoop(EventLoop::new(share, Adapter(replica), snapshots, peers))
    }

    pub fn run(self) {
        self.0.run();
    }
}

impl<R: StateMachine + 'static> Core for CoreLoop<R> {
    fn round(&mut self, events: &mut Vec<CoreEvent>) -> bool {
        self.0.round(&mut flatten_all(events))
    }

    fn round_queued(&mut self, events: &mut Vec<QueuedEvent>) -> bool {
        self.0.round(&mut flatten_all(events))
    }

    fn next_deadline(&self) -> Millis {
        self.0.next_deadline()
    }
}
