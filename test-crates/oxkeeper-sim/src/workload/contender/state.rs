//! A client's progress towards its lock.

use crate::check::LOCK_DIR;
use crate::mutants::Mutant;
use crate::swarm::RunOptions;
use oxkeeper_client::ClientError;
use oxkeeper_recipes::core::{
    Ask, Input, Leave, Machine, Placed, Rule, Step, Turn, Vigil, protection,
};
use oxkeeper_types::Millis;
use oxkeeper_types::internal::Rng;

/// The text between a node's prefix and its sequence number.
pub(super) const KIND: &str = "lock-";

pub(super) enum Phase {
    Resting,
    InLine(Turn),
    Holding {
        turn: Turn,
        placed: Placed,
        vigil: Vigil,
        lost: bool,
    },
    Leaving(Leave),
}

/// What the phase's state machine waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Next {
    Nothing,
    /// A connection on which to send its request.
    Ask,
    /// The response to this ticket.
    Response(u64),
    Event,
}

pub struct Contender {
    index: usize,
    pub(super) random: Rng,
    /// The number of protection IDs used.
    ids: u64,
    pub(super) prefix: String,
    /// Reuse the last ID, like a program that keeps waiting with a new session.
    same_id: bool,
    pub(super) phase: Phase,
    /// When the pause, the wait or the hold ends, in simulated microseconds.
    pub(super) until: u64,
    pub(super) next: Next,
    pub(super) ask: Option<Ask>,
    pub(super) watched: String,
    /// The last lock held: another thread of the program may still write under it.
    pub(super) left: Option<Placed>,
    /// The ticket of a fenced write in flight.
    pub(super) writing: Option<u64>,
    /// It has held the lock since the faults ended. Always true with short epochs, where sessions
    /// may never expire because each new leader resets their timeouts.
    pub had_turn: bool,
    pub(super) mutant: Option<Mutant>,
    /// For the `lock-while-closing` mutant: `lives_until` before the close began.
    pub(super) lived_until: Millis,
}

impl Contender {
    pub fn new(index: usize, options: &RunOptions) -> Contender {
        Contender {
            index,
            random: Rng::named(options.seed ^ (index as u64 + 1) << 40, "contender"),
            ids: 0,
            prefix: String::new(),
            same_id: false,
            phase: Phase::Resting,
            until: 0,
            next: Next::Nothing,
            ask: None,
            watched: String::new(),
            left: None,
            writing: None,
            had_turn: options.counter_max().is_some(),
            mutant: options.mutant,
            lived_until: Millis(0),
        }
    }

    /// The session has ended, possibly with its program.
    pub(crate) fn session_is_over(&mut self) {
        // Never after holding the lock: a recreated parent can reuse sequence numbers, and a write
        // for the old node would succeed under the new one.
        let goes_on = !matches!(self.phase, Phase::Resting) && self.random.chance(40);
        self.same_id = goes_on && matches!(self.phase, Phase::InLine(_));
        self.rest(0);
    }

    pub(super) fn rest(&mut self, until: u64) {
        self.phase = Phase::Resting;
        self.next = Next::Nothing;
        self.ask = None;
        self.writing = None;
        self.until = until;
    }

    pub(super) fn enter_line(&mut self, now: u64, faults_ended: bool) {
        if !self.same_id {
            self.ids += 1;
            self.prefix = protection(&format!("{}.{}", self.index, self.ids));
        }
        self.same_id = false;
        self.watched.clear();
        self.phase = Phase::InLine(Turn::new(LOCK_DIR, &self.prefix, KIND, b"", Rule::First(1)));

        let gives_up = !faults_ended && self.random.chance(20);
        self.until = if gives_up {
            now + self.random.below(1_000_000)
        } else {
            u64::MAX
        };
        self.advance(Input::Begin);
    }

    pub(super) fn hold(&mut self, turn: Turn, placed: Placed, now: u64, faults_ended: bool) {
        let long = !faults_ended && self.random.chance(15);
        let us = if long {
            self.random.between(1_000_000, 6_000_000)
        } else {
            self.random.below(400_000)
        };

        let vigil = Vigil::new(&placed.node, placed.fence);
        self.phase = Phase::Holding {
            turn,
            placed,
            vigil,
            lost: false,
        };
        self.until = now + us;
        self.advance(Input::Begin);
    }

    pub(super) fn leave(&mut self, leave: Leave) {
        self.phase = Phase::Leaving(leave);
        self.advance(Input::Begin);
    }

    /// Steps the phase's state machine. Returns its result once it has finished.
    pub(super) fn advance(&mut self, input: Input) -> Option<Result<Option<Placed>, ClientError>> {
        let step = match &mut self.phase {
            Phase::Resting => return None,
            Phase::InLine(turn) => turn.step(input).map(|step| step.map(Some)),
            Phase::Holding { vigil, .. } => vigil.step(input).map(|step| step.map(|()| None)),
            Phase::Leaving(leave) => leave.step(input).map(|step| step.map(|()| None)),
        };

        self.next = Next::Nothing;
        self.ask = None;
        match step {
            Ok(Step::Ask(ask)) => {
                if let Ask::Exists { path, watch: true } = &ask {
                    self.watched.clone_from(path);
                }
                self.next = Next::Ask;
                self.ask = Some(ask);
                None
            }
            Ok(Step::Wait) => {
                self.next = Next::Event;
                None
            }
            Ok(Step::Done(output)) => Some(Ok(output)),
            Err(error) => Some(Err(error)),
        }
    }
}
