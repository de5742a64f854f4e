//! One server's state machine for leader transfers. It only reads Zab's state; its owner performs
//! the [`Action`]s.
//!
//! ```text
//! Old leader                         Learner
//! Probing    ------- Probe ------->  Idle
//!            <------ Alive --------
//! Draining   ------- Pause ------->  Paused
//!            <- Connected, Drained -
//! Switching  --- Moved, Switch --->  Switching
//! ```
//!
//! Each server returns to `Idle` once it is synchronised in its new role. A leader that cancels the
//! drain sends `Resume` instead of `Switch`.

use super::attempt::{Attempt, Ready, Stage};
use super::{TransferError, TransferEvent, TransferGoal, TransferResult, command};
use crate::clients::Clients;
use crate::consensus::Consensus;
use crate::ensemble::extension::{SendMessage, send_sessions};
use crate::interface::input::{Event, Now, Submitted};
use crate::interface::output::Outputs;
use crate::interface::step::Step;
use crate::pipeline::flight::Flight;
use oxkeeper_proto::extension::capability::TRANSFER;
use oxkeeper_proto::extension::message::{Message, is_transfer_packet};
use oxkeeper_proto::quorum::{Packet, Revalidate};
use oxkeeper_types::{Millis, ServerId, SessionId, Zxid};
use oxkeeper_zab::{LinkId, Zab, ZabSettings};

/// The longest that probing, draining or reaching the target takes.
const PHASE_TIME_MAX: Millis = Millis(1000);

/// The longest wait for a result. It covers all phases, and an election if the transfer falls back
/// to one.
const WAIT_MAX: Millis = Millis(10_000);

#[derive(Debug)]
pub(crate) enum Action {
    /// Join this leader without an election.
    Switch { leader: ServerId, is_drained: bool },
    /// Elect a leader, unless the target has been reached by now.
    AbandonSwitch,
    /// Leave the ensemble for good.
    Retire,
    /// Pass the observers' held requests on to the leader, which commits them or cancels the
    /// transfer at its own limit.
    RelayHeld,
}

/// The sender's role or the current phase does not allow the message.
pub(crate) struct Unexpected;

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Idle,
    /// The leader checks that its learners respond. Writes continue.
    Probing(Attempt),
    /// The leader waits until nothing is in flight.
    Draining(Attempt),
    /// A learner holds writes. `reported` is the zxid of its last `Drained` message.
    Paused {
        attempt: i64,
        reported: Option<Zxid>,
    },
    /// The old role is over, and the connections are held. `outcome` is reported if they survive.
    Switching {
        abandon_at: Option<Millis>,
        outcome: TransferEvent,
    },
}

/// A request to this server that waits for the transfer's result.
#[derive(Debug)]
struct Waiter {
    goal: TransferGoal,
    deadline: Millis,
    has_role_changed: bool,
    /// A client's command and its later requests, which must not overtake it. Empty if the I/O
    /// layer is waiting.
    requests: Vec<Submitted>,
}

#[derive(Debug, Default)]
pub(crate) struct Transfer {
    /// Changed through `set_phase`, except between the two phases that do not pause.
    phase: Phase,
    phase_time: Millis,
    waiter: Option<Waiter>,
    attempts: i64,
    /// Set when something has happened since the last tick.
    due: Option<Millis>,
}

impl Transfer {
    pub(crate) fn new(settings: &ZabSettings) -> Transfer {
        let sync_time = settings.tick.0 * i64::from(settings.sync_limit);
        Transfer {
            phase_time: PHASE_TIME_MAX.min(Millis(sync_time / 2)),
            ..Transfer::default()
        }
    }

    fn is_paused(&self) -> bool {
        !matches!(self.phase, Phase::Idle | Phase::Probing(_))
    }

    /// Starts or ends the hold on clients accordingly. Returns the previous phase.
    fn set_phase(&mut self, phase: Phase, clients: &mut Clients) -> Phase {
        let previous = std::mem::replace(&mut self.phase, phase);
        clients.set_paused(self.is_paused());
        previous
    }

    /// Whether inputs must pass through [`Transfer::admit`]. That includes a failover's hold.
    #[inline]
    pub(crate) fn is_active(&self, clients: &Clients) -> bool {
        !matches!(self.phase, Phase::Idle)
            || clients.is_holding()
            || !clients.held().is_empty()
            || self.waiter.is_some()
    }

    /// Requests a tick, if a transfer or a hold is in progress.
    pub(crate) fn wake(&mut self, now: Now, clients: &Clients) {
        self.due = self.is_active(clients).then_some(now.monotonic);
    }

    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        let phase = match &self.phase {
            Phase::Probing(attempt) | Phase::Draining(attempt) => Some(attempt.deadline()),
            Phase::Switching { abandon_at, .. } => *abandon_at,
            Phase::Idle | Phase::Paused { .. } => None,
        };
        [
            self.due,
            phase,
            self.waiter.as_ref().map(|waiter| waiter.deadline),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Returns the input unless it has to wait.
    #[cold]
    pub(crate) fn admit(
        &mut self,
        now: Now,
        zab: &Zab,
        clients: &mut Clients,
        input: Event,
    ) -> Option<Event> {
        if self.holds(&input, zab, clients) {
            // The packet counts as activity now, because it is dropped if its link closes.
            if let Some(session) = session_of(&input).filter(|_| zab.leader_link().is_none()) {
                clients.sessions_mut().touch_global(session, now.monotonic);
            }
            clients.hold(input);
            return None;
        }

        match (input, &mut self.waiter) {
            // A request must not overtake the command that waits on the same connection.
            (Event::Submit(request), Some(Waiter { requests, .. }))
                if requests
                    .first()
                    .is_some_and(|command| command.conn == request.conn) =>
            {
                clients.touch(request.session, now);
                requests.push(request);
                None
            }
            (input, _) => clients.admit(now, input),
        }
    }

    /// Whether this is a learner's packet that the leader or an observer master holds.
    fn holds(&self, input: &Event, zab: &Zab, clients: &Clients) -> bool {
        let Event::Peer(oxkeeper_zab::Event::Packet { link, packet }) = input else {
            return false;
        };
        let is_holding = match &self.phase {
            Phase::Draining(attempt) => attempt.holds(*link),
            Phase::Paused { .. } => true,
            // A master resumes on a message but replays on the next tick. Nothing may overtake in
            // between.
            Phase::Idle => zab.is_observer_master() && clients.held().has_learner_packets(),
            Phase::Probing(_) | Phase::Switching { .. } => false,
        };

        // Transfer messages travel as requests too, and must get through.
        let is_for_client = matches!(packet, Packet::Request { .. } | Packet::Revalidate(_))
            && !is_transfer_packet(packet);
        is_holding && is_for_client
    }

    // Requests and results

    /// Starts a transfer for an authorised caller. Returns the result, or `None` if it will follow.
    pub(crate) fn request(
        &mut self,
        now: Now,
        consensus: &Consensus,
        goal: TransferGoal,
        command: Option<&Submitted>,
        out: &mut Outputs,
    ) -> Option<TransferResult> {
        let zab = consensus.zab();
        if self.waiter.is_some() || self.is_paused() {
            return Some(Err(TransferError::InProgress));
        }
        if !consensus.is_synced() {
            return Some(Err(TransferError::NoLeader));
        }
        if let TransferGoal::Server(target) = goal
            && zab.report().leader == Some(target)
        {
            return Some(Ok(target));
        }

        // The leader runs the transfer, so a learner forwards the request.
        let started = match (goal, zab.leader_link()) {
            (_, None) => self.begin(now, consensus, goal, None, out),
            (TransferGoal::Server(target), Some(link)) if consensus.supports(link, TRANSFER) => {
                Message::Request { target }.send(link, out);
                Ok(())
            }
            (TransferGoal::Server(_), Some(_)) => Err(TransferError::LeaderUnsupported),
            (TransferGoal::Shutdown, Some(_)) => Err(TransferError::Interrupted),
        };
        if let Err(error) = started {
            return Some(Err(error));
        }

        self.waiter = Some(Waiter {
            goal,
            deadline: now.monotonic + WAIT_MAX,
            has_role_changed: false,
            requests: command.into_iter().cloned().collect(),
        });
        None
    }

    /// Delivers the result, if a request to this server waits for this goal.
    fn finish(
        &mut self,
        cx: &mut Step,
        clients: &mut Clients,
        goal: TransferGoal,
        result: TransferResult,
    ) {
        let Some(mut waiter) = self.waiter.take_if(|waiter| waiter.goal == goal) else {
            return;
        };

        match (waiter.requests.first_mut(), goal) {
            (Some(request), TransferGoal::Server(target)) => {
                command::set_result(request, target, result, cx.signals)
            }
            _ => cx
                .signals
                .transfer_events
                .push(TransferEvent::Finished(result)),
        }

        // The command and the requests after it are replayed in order, like any held input.
        for request in waiter.requests {
            clients.hold(Event::Submit(request));
        }
    }

    // Ticks

    /// Advances the current phase. The owner performs the action, and then calls
    /// [`Transfer::end_tick`].
    pub(crate) fn on_tick(
        &mut self,
        cx: &mut Step,
        consensus: &Consensus,
        clients: &mut Clients,
        flight: &Flight,
    ) -> Option<Action> {
        match self.phase {
            Phase::Probing(_) | Phase::Draining(_) => {
                self.coordinate(cx, consensus.zab(), clients, flight)
            }
            Phase::Paused { .. } => {
                self.report_drained(cx, consensus.zab(), clients, flight);
                clients.held().is_overloaded().then_some(Action::RelayHeld)
            }
            Phase::Switching {
                ref mut abandon_at, ..
            } => abandon_at
                .take_if(|at| cx.now.monotonic >= *at)
                .map(|_| Action::AbandonSwitch),
            Phase::Idle => None,
        }
    }

    /// Runs after the tick's action. A transfer has succeeded once this server is in sync under the
    /// target.
    pub(crate) fn end_tick(&mut self, cx: &mut Step, consensus: &Consensus, clients: &mut Clients) {
        self.due = None;
        let Some(Waiter {
            goal,
            deadline,
            has_role_changed,
            ..
        }) = self.waiter
        else {
            return;
        };

        let has_new_leader = has_role_changed && consensus.is_synced();
        if has_new_leader || cx.now.monotonic >= deadline {
            let leader = consensus.zab().report().leader;
            let target =
                leader.filter(|leader| has_new_leader && goal == TransferGoal::Server(*leader));
            self.finish(cx, clients, goal, target.ok_or(TransferError::Interrupted));
        }
    }

    // Messages

    /// Handles a learner's message on the leader, or the leader's on a learner.
    pub(crate) fn on_message(
        &mut self,
        cx: &mut Step,
        consensus: &Consensus,
        clients: &mut Clients,
        flight: &Flight,
        link: LinkId,
        message: Message,
    ) -> Result<Option<Action>, Unexpected> {
        let zab = consensus.zab();
        let from_learner = consensus.serves_learner(link);
        let from_leader = zab.leader_link() == Some(link);

        // The link is closed already, or a new membership is about to end this role.
        if !zab.has_link(link) || (from_leader && !consensus.is_synced()) {
            return Ok(None);
        }

        let is_paused = from_leader && matches!(self.phase, Phase::Paused { .. });
        match message {
            Message::Request { target } if from_learner => {
                if let Err(error) = self.begin(
                    cx.now,
                    consensus,
                    TransferGoal::Server(target),
                    Some(link),
                    cx.out,
                ) {
                    Message::Refused { target, error }.send(link, cx.out);
                }
            }
            Message::Alive { attempt } if from_learner => self.on_response(link, attempt, None),
            Message::Drained { attempt, applied } if from_learner => {
                self.on_response(link, attempt, Some(applied))
            }
            Message::Connected(sessions) if from_learner => {
                self.on_connected(cx.now, clients, link, &sessions)
            }
            Message::Refused { target, error } if from_leader => {
                self.finish(cx, clients, TransferGoal::Server(target), Err(error));
            }
            // A degraded server counts for no quorum.
            Message::Probe { .. } if from_leader && zab.is_degraded() => {}
            Message::Probe { attempt } if from_leader => {
                Message::Alive { attempt }.send(link, cx.out)
            }
            Message::Pause { attempt, target } if from_leader && !is_paused => {
                self.set_phase(
                    Phase::Paused {
                        attempt,
                        reported: None,
                    },
                    clients,
                );
                cx.signals
                    .transfer_events
                    .push(TransferEvent::Paused { target });
            }
            Message::Resume if is_paused => self.resume(cx, clients, TransferEvent::Cancelled),
            Message::Moved(sessions) if is_paused => {
                clients.sessions_mut().close_moved(&sessions, cx.out)
            }
            Message::Switch { target } if is_paused => {
                return Ok(Some(self.switch(cx, clients, flight, target)));
            }
            _ => return Err(Unexpected),
        }
        Ok(None)
    }

    // The old leader

    /// Starts the probe. `requester` is the learner that forwarded the request, if any.
    pub(crate) fn begin(
        &mut self,
        now: Now,
        consensus: &Consensus,
        goal: TransferGoal,
        requester: Option<LinkId>,
        out: &mut Outputs,
    ) -> Result<(), TransferError> {
        if !matches!(self.phase, Phase::Idle) {
            return Err(TransferError::InProgress);
        }

        self.attempts += 1;
        let deadline = now.monotonic + self.phase_time;
        let attempt = Attempt::start(self.attempts, goal, requester, deadline, consensus, out)?;
        self.phase = Phase::Probing(attempt);
        Ok(())
    }

    fn on_response(&mut self, link: LinkId, number: i64, drained: Option<Zxid>) {
        if let Phase::Probing(attempt) | Phase::Draining(attempt) = &mut self.phase {
            attempt.on_response(link, number, drained);
        }
    }

    /// Before the switch, the list serves to find stale connections. After it, a leader that logs
    /// no moves learns the sessions' owners and timeouts from it.
    fn on_connected(
        &mut self,
        now: Now,
        clients: &mut Clients,
        link: LinkId,
        connected: &[(SessionId, Millis)],
    ) {
        clients
            .sessions_mut()
            .claim(link, connected, now.monotonic, |_| false);
        if let Phase::Draining(attempt) = &mut self.phase {
            for &(session, _) in connected {
                attempt.on_connected(link, session);
            }
        }
    }

    /// Moves on from probing or draining, if the attempt is ready or has failed.
    fn coordinate(
        &mut self,
        cx: &mut Step,
        zab: &Zab,
        clients: &mut Clients,
        flight: &Flight,
    ) -> Option<Action> {
        let is_flight_empty = flight.is_empty();
        let (attempt, stage) = match &mut self.phase {
            Phase::Probing(attempt) => (attempt, Stage::Probe),
            Phase::Draining(attempt) => (attempt, Stage::Drain { is_flight_empty }),
            _ => return None,
        };

        let decision = if clients.held().is_overloaded() {
            Err(TransferError::Overloaded)
        } else {
            attempt.decide(zab, cx.now.monotonic, stage)
        };
        // Without a decision, the phase continues.
        let decision = decision.transpose()?;

        let (Phase::Probing(attempt) | Phase::Draining(attempt)) =
            self.set_phase(Phase::Idle, clients)
        else {
            unreachable!("matched above")
        };
        match (decision, stage) {
            (Err(error), _) => {
                self.cancel(cx, clients, &attempt, stage, error);
                None
            }
            (Ok(ready), Stage::Probe) => {
                self.begin_drain(cx, clients, attempt, ready);
                None
            }
            (Ok(ready), Stage::Drain { .. }) => {
                Some(self.hand_over(cx, clients, flight, &attempt, ready.target))
            }
        }
    }

    /// Lets writes continue under this leader, and reports the error where the request came from.
    fn cancel(
        &mut self,
        cx: &mut Step,
        clients: &mut Clients,
        attempt: &Attempt,
        stage: Stage,
        error: TransferError,
    ) {
        if let Stage::Drain { .. } = stage {
            attempt.resume(cx.out);
            self.resume(cx, clients, TransferEvent::Cancelled);
        }

        let was_forwarded = attempt.refuse(error, cx.out);
        if !was_forwarded {
            self.finish(cx, clients, attempt.goal(), Err(error));
        }
    }

    /// Pauses writes here and on the learners that have responded to the probe.
    fn begin_drain(
        &mut self,
        cx: &mut Step,
        clients: &mut Clients,
        mut attempt: Attempt,
        ready: Ready,
    ) {
        let Ready { target, links } = ready;
        attempt.pause(target, &links, cx.now.monotonic + self.phase_time, cx.out);
        self.set_phase(Phase::Draining(attempt), clients);
        cx.signals
            .transfer_events
            .push(TransferEvent::Paused { target });
    }

    /// Sends the learners to `target`. This server follows it too, unless it is stopping.
    fn hand_over(
        &mut self,
        cx: &mut Step,
        clients: &mut Clients,
        flight: &Flight,
        attempt: &Attempt,
        target: ServerId,
    ) -> Action {
        attempt.order_switch(target, clients, cx.out);

        if attempt.goal() == TransferGoal::Shutdown {
            self.finish(cx, clients, TransferGoal::Shutdown, Ok(target));
            Action::Retire
        } else {
            self.switch(cx, clients, flight, target)
        }
    }

    // Every participant

    /// On a paused learner: tells the leader once nothing is in flight here. It repeats the report
    /// whenever other learners' last writes have moved the zxid.
    fn report_drained(&mut self, cx: &mut Step, zab: &Zab, clients: &Clients, flight: &Flight) {
        let Phase::Paused { attempt, reported } = &mut self.phase else {
            return;
        };

        let applied = cx.tree.last_processed();
        if !is_drained(clients, flight) || *reported == Some(applied) {
            return;
        }

        let link = zab.leader_link().expect("losing the leader ends the pause");
        let is_first_report = reported.replace(applied).is_none();
        if is_first_report {
            send_sessions(Message::Connected, clients, link, cx.out);
        }
        Message::Drained {
            attempt: *attempt,
            applied,
        }
        .send(link, cx.out);
    }

    /// Leaves the current role for one under `leader`, which gets one phase's time to respond.
    fn switch(
        &mut self,
        cx: &mut Step,
        clients: &mut Clients,
        flight: &Flight,
        leader: ServerId,
    ) -> Action {
        let abandon_at = Some(cx.now.monotonic + self.phase_time);
        let outcome = TransferEvent::Completed;
        self.set_phase(
            Phase::Switching {
                abandon_at,
                outcome,
            },
            clients,
        );
        Action::Switch {
            leader,
            is_drained: is_drained(clients, flight),
        }
    }

    /// Sees each role change after `failover` has decided whether the connections stay open.
    pub(crate) fn on_role(&mut self, cx: &mut Step, consensus: &Consensus, clients: &mut Clients) {
        // A stopping leader that is still waiting has no leadership left to transfer.
        self.finish(
            cx,
            clients,
            TransferGoal::Shutdown,
            Err(TransferError::Interrupted),
        );
        if let Some(waiter) = &mut self.waiter {
            waiter.has_role_changed = true;
        }

        match self.phase {
            Phase::Idle | Phase::Probing(_) => self.phase = Phase::Idle,
            // The role has ended before the switch, so this is now an ordinary failover.
            Phase::Draining(_) | Phase::Paused { .. } => {
                self.phase = Phase::Switching {
                    abandon_at: None,
                    outcome: TransferEvent::Cancelled,
                };
            }
            Phase::Switching { outcome, .. } if consensus.is_synced() => {
                self.resume(cx, clients, outcome)
            }
            Phase::Switching { .. } => {}
        }

        if !clients.is_suspended() {
            self.on_disconnect(cx, clients);
        }
    }

    fn resume(&mut self, cx: &mut Step, clients: &mut Clients, outcome: TransferEvent) {
        self.set_phase(Phase::Idle, clients);
        cx.signals
            .transfer_events
            .extend([outcome, TransferEvent::Resumed]);
    }

    /// The connections are closed after all.
    pub(crate) fn on_disconnect(&mut self, cx: &mut Step, clients: &mut Clients) {
        if let Phase::Switching { .. } = self.phase {
            cx.signals.transfer_events.push(TransferEvent::Disconnected);
            self.set_phase(Phase::Idle, clients);
        }
    }
}

/// Whether every logged transaction is applied, and every request that is not held has its
/// response.
fn is_drained(clients: &Clients, flight: &Flight) -> bool {
    flight.is_empty() && !clients.awaits_leader()
}

/// The session for which a learner has sent this packet.
fn session_of(input: &Event) -> Option<SessionId> {
    let Event::Peer(oxkeeper_zab::Event::Packet { packet, .. }) = input else {
        return None;
    };
    match packet {
        Packet::Request { request, .. } => Some(request.session),
        Packet::Revalidate(Revalidate::Ask { session, .. }) => Some(*session),
        _ => None,
    }
}
