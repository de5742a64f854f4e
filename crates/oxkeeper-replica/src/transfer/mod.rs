//! Planned leader transfer, which keeps client connections open. `docs/ZAB.md` gives the protocol and why it is correct.
//!
//! The leader probes its learners, pauses writes everywhere and waits until nothing is in flight (`coordinator`). Then all
//! servers run Zab's ordinary discovery with the designated leader (`participant`) and replay the requests that they held.
//! Decisions and replays happen only on a tick, which every event during a transfer makes due.

mod coordinator;
mod error;
mod message;
mod participant;
mod request;

pub use error::TransferError;
pub use message::is_transfer_packet;

use crate::input::{Input, Now};
use crate::output::Outputs;
use crate::replica::Replica;
use crate::state::State;
use coordinator::Attempt;
use oxkeeper_types::{Epoch, Millis, ServerId, Zxid};
use oxkeeper_zab::{LinkId, ZabOptions};
use request::Waiter;
use std::collections::{BTreeSet, VecDeque};

/// The longest that probing or draining takes. Switching may take twice as long.
const PHASE_TIME_MAX: Millis = Millis(1000);

/// The purpose of a transfer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum TransferGoal {
    /// Make this server the leader.
    Server(ServerId),
    /// The leader is about to stop: choose any follower. On success the old leader stays out of the ensemble.
    Shutdown,
}

/// Progress of a transfer, for the I/O layer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum TransferEvent {
    /// Writes are held. From now on `target` must not turn away learners, which may switch before it does.
    Paused { target: ServerId },
    /// Writes continue, under the old or the new leader.
    Resumed,
    /// The pause ended with all client connections closed, as in an election.
    Disconnected,
    /// The result of [`Replica::transfer_leadership`]: the new leader.
    Finished(Result<ServerId, TransferError>),
}

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Idle,
    /// The leader checks that its learners respond. Writes continue.
    Probing(Attempt),
    /// The leader waits until nothing is in flight.
    Draining(Attempt),
    /// A learner holds writes. `reported` is the zxid of its last `Drained` message.
    Paused { attempt: i64, reported: Option<Zxid> },
    /// Discovery and synchronisation are in progress. Connections survive only if they establish `epoch`.
    Switching { epoch: Epoch, deadline: Millis, has_left_role: bool },
}

#[derive(Debug, Default)]
pub(crate) struct Transfer {
    phase: Phase,
    phase_time: Millis,
    /// Links whose peer understands transfer messages.
    capable: BTreeSet<LinkId>,
    /// Inputs that wait for the pause to end, oldest first.
    held: VecDeque<Input>,
    waiter: Option<Waiter>,
    attempts: i64,
    /// Set when something has happened since the last tick.
    due: Option<Millis>,
    events: VecDeque<TransferEvent>,
}

impl Transfer {
    /// A switching server serves reads without a leader, so it must give up within `syncLimit` like any learner.
    pub(crate) fn new(options: &ZabOptions) -> Transfer {
        let sync_time = options.tick.0 * i64::from(options.sync_limit);
        Transfer { phase_time: PHASE_TIME_MAX.min(Millis(sync_time / 2)), ..Transfer::default() }
    }

    pub(crate) fn is_paused(&self) -> bool {
        !matches!(self.phase, Phase::Idle | Phase::Probing(_))
    }

    #[inline]
    pub(crate) fn is_active(&self) -> bool {
        !matches!(self.phase, Phase::Idle) || !self.held.is_empty() || self.waiter.is_some()
    }

    /// Requests a tick, if a transfer is in progress.
    pub(crate) fn wake(&mut self, now: Now) {
        self.due = self.is_active().then_some(now.monotonic);
    }

    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        let phase = match &self.phase {
            Phase::Probing(attempt) | Phase::Draining(attempt) => Some(attempt.deadline),
            Phase::Switching { deadline, .. } => Some(*deadline),
            Phase::Idle | Phase::Paused { .. } => None,
        };
        [self.due, phase, self.waiter.as_ref().map(|waiter| waiter.deadline)].into_iter().flatten().min()
    }

    /// Returns the input unless it has to wait.
    fn admit(&mut self, now: Now, input: Input) -> Option<Input> {
        self.wake(now);
        let must_wait = match &input {
            Input::Submit(request) if self.waiter.as_mut().is_some_and(|waiter| waiter.queues(request)) => return None,
            Input::Submit(_) | Input::Connect { .. } | Input::Disconnected { .. } => {
                self.is_paused() || !self.held.is_empty()
            }
            Input::Peer(input) => matches!(&self.phase, Phase::Draining(attempt) if attempt.holds(input)),
            _ => false,
        };
        if !must_wait {
            return Some(input);
        }
        self.held.push_back(input);
        None
    }

    fn resume(&mut self) {
        self.phase = Phase::Idle;
        self.events.push_back(TransferEvent::Resumed);
    }
}

impl Replica {
    /// The next event. The I/O layer takes them all before it sends a step's packets.
    pub fn next_transfer_event(&mut self) -> Option<TransferEvent> {
        self.transfer.events.pop_front()
    }

    /// The number of inputs that wait for a transfer to end.
    pub fn held_inputs(&self) -> usize {
        self.transfer.held.len()
    }

    /// Only a synchronised learner's packets are held. Requests from any other peer are refused at once.
    #[cold]
    pub(crate) fn admit_during_transfer(&mut self, now: Now, input: Input) -> Option<Input> {
        if self.is_from_non_learner(&input) {
            self.transfer.wake(now);
            return Some(input);
        }
        // A request keeps its session alive even while it is held.
        if let Input::Submit(request) = &input {
            self.touch(request.session, now);
        }
        self.transfer.admit(now, input)
    }

    fn is_from_non_learner(&mut self, input: &Input) -> bool {
        matches!(input, Input::Peer(oxkeeper_zab::Input::Packet { link, .. }) if self.peers().zab.learner_of(*link).is_none())
    }

    pub(crate) fn tick_transfer(&mut self, state: &State, now: Now, out: &mut Outputs) {
        match self.transfer.phase {
            Phase::Probing(_) | Phase::Draining(_) => self.coordinate(state, now, out),
            Phase::Paused { .. } => self.report_drained(state, out),
            Phase::Switching { deadline, .. } if now.monotonic >= deadline => {
                self.abort_transfer(out);
                self.drive_zab(state, now, out, |zab, out| zab.abandon_switch(now.monotonic, out));
            }
            Phase::Idle | Phase::Switching { .. } => {}
        }
        self.check_waiter(now);
        self.transfer.due = None;
        if !self.transfer.is_paused() {
            for input in std::mem::take(&mut self.transfer.held) {
                self.replay(state, now, input, out);
            }
        }
    }

    fn replay(&mut self, state: &State, now: Now, input: Input, out: &mut Outputs) {
        if !self.is_from_non_learner(&input) {
            self.step(state, now, input, out);
        }
    }
}
