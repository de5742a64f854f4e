//! A replica under observation: the checkers see all its inputs and outputs in order, and each
//! output is a crash point.

use super::deadlines::Deadlines;
use super::disk::pass_point;
use super::fault_injector::FaultInjector;
use super::heap;
use super::kernel::with;
use super::lease_mutants::LeaseMutants;
use super::lease_tap::LeaseTap;
use super::read_mutants;
use crate::check::{LOCK_DIR, LearnerRequest, SessionActivity};
use crate::fault::memory::Budget;
use crate::mutants::Mutant;
use crate::old_learner::{OldLearner, Sent};
use crate::points;
use crate::swarm::RunOptions;
use bytes::Bytes;
use oxkeeper_proto::quorum::{Packet, Revalidate};
use oxkeeper_replica::internal::{Footprint, Response};
use oxkeeper_replica::output::PeerOutput;
use oxkeeper_replica::report::{Report, WriteStats};
use oxkeeper_replica::session::ExpiryBuckets;
use oxkeeper_replica::space::Shortage;
use oxkeeper_replica::transfer::TransferEvent;
use oxkeeper_replica::{
    Control, Effects, Event, Now, Outputs, RecoveredState, Replica, ReplicaSettings, State,
    WatchTable,
};
use oxkeeper_server::core::replica::CoreReplica;
use oxkeeper_types::persist::Persist;
use oxkeeper_types::{Millis, OpCode, SessionId, Zxid};
use oxkeeper_zab::{Event as ZabEvent, LinkId};

use super::observation::Observation;

pub struct Watched {
    replica: Replica,
    machine: usize,
    /// The trace is printed.
    readable: bool,
    counter_max: Option<u32>,
    /// The link to the leader, if this learner imitates ZooKeeper 3.8.
    old_learner: Option<(LinkId, OldLearner)>,
    old_learners: bool,
    fault_injector: FaultInjector,
    mutant: Option<Mutant>,
    lease_tap: LeaseTap,
    lease_mutants: Option<LeaseMutants>,
    budget: Option<Budget>,
    deadlines: Deadlines,
    /// The sessions of the inputs that the replica holds.
    held_sessions: Vec<SessionId>,
}

impl Observation {
    /// Copies the transactions, because the checkers keep them for longer than the server does.
    fn detach(&mut self) {
        let detach_persist = |request: &mut Persist| {
            if let Persist::Append { txn, .. } = request {
                *txn = Bytes::copy_from_slice(txn);
            }
        };

        match self {
            Observation::Persist(request) => detach_persist(request),
            Observation::Request { persists, .. } => persists.iter_mut().for_each(detach_persist),
            Observation::Peer(PeerOutput::Send {
                packet: Packet::Proposal { txn, .. } | Packet::Inform { txn, .. },
                ..
            }) => *txn = Bytes::copy_from_slice(txn),
            _ => {}
        }
    }
}

fn observe(machine: usize, mut seen: Observation) {
    if heap::is_measuring() {
        heap::unmeasured(|| seen.detach());
    }
    with(|kernel| kernel.seen.push((machine, seen)));
}

impl Watched {
    pub fn new(
        mut settings: ReplicaSettings,
        recovered: RecoveredState,
        state: &State,
        now: Now,
        machine: usize,
        options: &RunOptions,
        readable: bool,
    ) -> Watched {
        if let Some(upgrading) = options.local_sessions {
            settings.local_sessions = true;
            settings.local_session_upgrading = upgrading;
        }
        let replica = Replica::with_settings(settings, recovered, state, now);

        let zab = replica.zab_report();
        let epochs = zab.map(|zab| (zab.accepted_epoch, zab.current_epoch));
        let last = state.tree.last_processed();
        let digest = state.tree.digest();
        observe(
            machine,
            Observation::Started {
                last,
                digest,
                epochs,
            },
        );

        Watched {
            replica,
            machine,
            readable,
            counter_max: options.counter_max(),
            old_learner: None,
            old_learners: options.old_learners,
            fault_injector: FaultInjector::new(options.mutant),
            mutant: options.mutant,
            lease_tap: LeaseTap::new(machine),
            lease_mutants: options.mutant.map(LeaseMutants::new),
            budget: Budget::of(options, machine),
            deadlines: Deadlines::default(),
            held_sessions: Vec::new(),
        }
    }

    fn observe(&self, seen: Observation) {
        observe(self.machine, seen);
    }

    fn announce(&mut self, input: &Event) {
        self.observe(Observation::Step(if self.readable {
            points::input_text(input)
        } else {
            String::new()
        }));

        if let Some(activity) = SessionActivity::of(input) {
            let link = match input {
                Event::Peer(ZabEvent::Packet { link, .. }) => Some(*link),
                _ => None,
            };
            self.observe(Observation::Heard(activity, link));
        }

        match input {
            Event::StateReplaced { tree } => {
                self.observe(Observation::Replaced(tree.last_processed()))
            }
            Event::Peer(ZabEvent::LinkClosed { link }) => {
                self.observe(Observation::LinkClosed(*link))
            }
            Event::Peer(ZabEvent::LeaderConnected { link }) if self.old_learners => {
                self.old_learner = Some((*link, OldLearner::default()));
            }
            Event::Peer(ZabEvent::Packet {
                packet: Packet::LeaderInfo { epoch, .. },
                ..
            }) => {
                self.observe(Observation::Offered(*epoch));
            }
            _ => {}
        }
    }

    /// Steps the replica with one input, and observes the result.
    fn take(&mut self, state: &State, now: Now, input: Event, effects: &mut Effects) {
        if let (Some((of, old)), Event::Peer(ZabEvent::Packet { link, packet })) =
            (&mut self.old_learner, &input)
            && of == link
            && !old.hears(packet)
        {
            return;
        }

        self.announce(&input);
        let request = LearnerRequest::of(&input);
        let acked = ack_of(&input).map(|acked| (acked, self.committed()));
        let [persists, peers, controls] = lengths(&effects.io);
        let held = self.replica.held_inputs();
        let session = session_of(&input);
        self.count_lock_in_shortage(&input);

        self.replica.handle(state, now, input, effects);
        self.observe_replay(held, session);
        self.observe_denials(effects);

        if let Some(budget) = &self.budget
            && let Err(how) = budget.check(&state.tree, &effects.io.persist[persists..], || {
                self.replica.report().mode
            })
        {
            self.observe(Observation::OverBudget(how));
        }

        let out = &mut effects.io;
        if let Some(request) = request
            .as_ref()
            .filter(|_| self.replica.held_inputs() > held)
        {
            self.observe(Observation::Held(request.link()));
        }
        if let Some(request) = request.filter(|_| !self.is_used_up()) {
            let closes = |output: &PeerOutput| match output {
                PeerOutput::CloseLink { link, .. } => *link == request.link(),
                _ => false,
            };
            let is_closed = out.peers[peers..].iter().any(closes);
            self.observe(Observation::Request {
                request,
                persists: out.persist[persists..].to_vec(),
                is_closed,
            });
        }

        let up_to_date = self.pass_old_learner(out, peers);
        self.report_outputs(out, [persists, peers, controls]);
        self.observe_ack(acked);

        if let Some(link) = up_to_date {
            let packet = Packet::UpToDate { zxid: Zxid::NONE };
            self.announce(&Event::Peer(ZabEvent::Packet {
                link,
                packet: packet.clone(),
            }));
            let from = lengths(out);
            self.replica.handle(
                state,
                now,
                Event::Peer(ZabEvent::Packet { link, packet }),
                effects,
            );
            self.pass_old_learner(&mut effects.io, from[1]);
            self.report_outputs(&mut effects.io, from);
        }
    }

    fn count_lock_in_shortage(&self, input: &Event) {
        let Event::Submit(request) = input else {
            return;
        };

        // The path follows its length.
        let is_lock_node = request.op == OpCode::Create2
            && (request.body.get(4..)).is_some_and(|path| path.starts_with(LOCK_DIR.as_bytes()));
        let name = match self.replica.shortage() {
            Shortage::Memory if is_lock_node => "lock nodes in a full tree",
            Shortage::Disk if is_lock_node => "lock nodes on a full disk",
            _ => return,
        };
        self.observe(Observation::Counted(name));
    }

    /// A held request or handshake renews its session again when it is replayed. `held` is the
    /// count before the step.
    fn observe_replay(&mut self, held: usize, session: Option<SessionId>) {
        match self.replica.held_inputs() {
            0 => {
                for session in std::mem::take(&mut self.held_sessions) {
                    self.observe(Observation::Heard(SessionActivity::Resumed(session), None));
                }
            }
            count if count > held => self.held_sessions.extend(session),
            _ => {}
        }
    }

    fn dispatch(&mut self, state: &State, now: Now, event: Event, effects: &mut Effects) {
        if !event.is_out_of_band() {
            return self.step(state, now, event, effects);
        }

        match event {
            Event::DropTree => self.observe(Observation::Counted("dropped trees")),
            Event::ImageWritten(_) => {
                self.observe(Observation::Counted("saved nodes written first"))
            }
            _ => {}
        }

        // This one comes in every round and rarely has an effect.
        let is_routine = matches!(event, Event::DiskRoom(_));
        if is_routine {
            with(|kernel| kernel.core_rounds[self.machine] += 1);
        }

        let from = lengths(&effects.io);
        if let Some(budget) = &mut self.budget
            && let Some(bytes) = budget.advance(with(|kernel| kernel.now), &state.tree)
        {
            self.replica
                .handle(state, now, Event::MemoryReserve(budget.reserve), effects);
            self.replica
                .handle(state, now, Event::MemoryBudget(bytes), effects);
        }

        self.replica.handle(state, now, event, effects);
        if !is_routine || effects.io.peers.len() > from[1] {
            self.pass_old_learner(&mut effects.io, from[1]);
            self.report_outputs(&mut effects.io, from);
        }
    }

    fn step(&mut self, state: &State, now: Now, input: Event, effects: &mut Effects) {
        if let Event::Persisted(done) = &input {
            self.observe(Observation::Durable(*done));
        }

        let acked = ack_of(&input);
        let zab = || self.replica.zab_report();
        let Some(input) = self.fault_injector.filter_input(input, zab) else {
            return self.observe_ack(acked.map(|acked| (acked, self.committed())));
        };

        self.take(state, now, input, effects);
        while let Some(forged) = self.fault_injector.next_forged_input() {
            self.take(state, now, forged, effects);
        }
    }

    /// The replica records verdicts from the first call on, which precedes any write.
    fn observe_denials(&self, effects: &mut Effects) {
        for (session, xid, denial) in effects.signals.verdicts.get_or_insert_default().drain(..) {
            self.observe(Observation::Verdict(session, xid, denial));
        }

        effects
            .signals
            .denials
            .keys()
            .for_each(|conn| self.observe(Observation::Denied(*conn)));
    }

    fn committed(&self) -> Zxid {
        self.replica
            .zab_report()
            .map_or(Zxid::NONE, |zab| zab.last_committed)
    }

    fn observe_ack(&self, acked: Option<((LinkId, Zxid), Zxid)>) {
        if let Some(((link, zxid), committed)) = acked
            && let Some(zab) = self.replica.zab_report()
        {
            self.observe(Observation::Acked {
                link,
                zxid,
                committed,
                zab: Box::new(zab),
            });
        }
    }

    /// A leader with an exhausted epoch accepts no requests, and closes its links once its
    /// proposals are committed.
    fn is_used_up(&self) -> bool {
        self.counter_max.is_some_and(|max| {
            let report = self.replica.report();
            let epoch = report.zab.and_then(|zab| zab.epoch);
            epoch.is_some_and(|epoch| report.last_prepared == Zxid::new(epoch, max))
        })
    }

    /// Reorders outputs as a ZooKeeper 3.8 learner would. Returns the link on which to inject
    /// UPTODATE now.
    fn pass_old_learner(&mut self, out: &mut Outputs, from: usize) -> Option<LinkId> {
        let (of, old) = self.old_learner.as_mut()?;
        let mut up_to_date = None;
        for output in out.peers.split_off(from) {
            match output {
                PeerOutput::Send { link, packet } if link == *of => match old.sends(packet) {
                    Sent::All(packets) => {
                        out.peers.extend(
                            packets
                                .into_iter()
                                .map(|packet| PeerOutput::Send { link, packet }),
                        );
                    }
                    Sent::UpToDateNow => up_to_date = Some(link),
                },
                output => out.peers.push(output),
            }
        }

        up_to_date
    }

    /// Observes the outputs from the given offsets on.
    fn report_outputs(&mut self, out: &mut Outputs, [persists, peers, controls]: [usize; 3]) {
        self.fault_injector.tamper(out, [persists, peers, controls]);

        for request in &out.persist[persists..] {
            self.passes(points::of_persist(request));
            self.observe(Observation::Persist(request.clone()));
        }
        for control in &out.controls[controls..] {
            self.passes(points::of_control(control));
            self.observe(Observation::Control(control.clone()));
        }
        for output in &out.peers[peers..] {
            self.passes(points::of_peer(output));
            self.observe(Observation::Peer(output.clone()));
            if matches!(output, PeerOutput::SendImage { .. }) {
                self.observe(Observation::Counted("snapshots begun"));
            }
        }
        if let Some(members) = &out.members {
            self.observe(Observation::Members((**members).clone()));
        }

        self.observe(Observation::EndOfStep);
    }

    /// An output's crash points: before it takes effect, or shortly after.
    fn passes(&self, (before, after): (&'static str, &'static str)) {
        with(|kernel| {
            if kernel.point(before) {
                kernel.crash_after(0);
            } else if kernel.point(after) {
                let length = 1 + kernel.random().below(points::fuse_max(after)) as u32;
                kernel.crash_after(length);
            }
        });
    }
}

/// The session of a request or handshake.
fn session_of(input: &Event) -> Option<SessionId> {
    match input {
        Event::Submit(request) => Some(request.session),
        Event::Connect { request, .. } => Some(request.session),
        Event::Peer(ZabEvent::Packet {
            packet: Packet::Request { request, .. },
            ..
        }) => Some(request.session),
        Event::Peer(ZabEvent::Packet {
            packet: Packet::Revalidate(Revalidate::Ask { session, .. }),
            ..
        }) => Some(*session),
        _ => None,
    }
}

fn ack_of(input: &Event) -> Option<(LinkId, Zxid)> {
    match input {
        Event::Peer(ZabEvent::Packet {
            link,
            packet: Packet::Ack { zxid },
        }) => Some((*link, *zxid)),
        _ => None,
    }
}

fn lengths(out: &Outputs) -> [usize; 3] {
    [out.persist.len(), out.peers.len(), out.controls.len()]
}

impl CoreReplica for Watched {
    fn handle(&mut self, state: &State, now: Now, mut event: Event, effects: &mut Effects) {
        self.lease_tap.on_event(now.monotonic, &event);
        if let Some(mutants) = &mut self.lease_mutants {
            mutants.alter_event(&mut event);
            if let Some(forged) = mutants.forge(state, now.monotonic, &event) {
                self.replica.handle(state, now, forged, effects);
            }
        }

        if let (Some(mutant), Event::Read(read)) = (self.mutant, &mut event) {
            read_mutants::alter_read(mutant, read);
        }

        let is_tick = matches!(event, Event::Tick);
        if !is_tick && !matches!(event, Event::DiskRoom(_)) {
            self.deadlines.on_other_input();
        }

        self.dispatch(state, now, event, effects);

        if is_tick
            && let Err(how) = self
                .deadlines
                .after_tick(now.monotonic, self.next_deadline())
        {
            self.observe(Observation::PastDeadline(how));
        }

        self.lease_tap
            .on_failover_events(&effects.signals.failover_events);
        if let Some(mutants) = &mut self.lease_mutants {
            mutants.alter_effects(now.monotonic, self.replica.report().mode, effects);
        }
    }

    fn apply(
        &mut self,
        state: &mut State,
        watches: &mut WatchTable,
        now: Now,
        effects: &mut Effects,
    ) {
        pass_point("before an apply");
        let from = lengths(&effects.io);
        self.replica.apply(state, watches, now, effects);
        self.observe_denials(effects);

        self.observe(Observation::Applied {
            last: state.tree.last_processed(),
            digest: state.tree.digest(),
        });

        self.passes(("before a delivery", "after an apply"));
        self.pass_old_learner(&mut effects.io, from[1]);

        for (_, served) in &effects.signals.reads.served {
            let is_deferred = effects
                .io
                .controls
                .iter()
                .any(|control| matches!(control, Control::Serve { .. }));
            self.observe(Observation::Counted(match served.response {
                Response::Sliced { .. } => "pipelined reads in slices",
                Response::Complete { .. } if is_deferred => "pipelined reads through a hold",
                Response::Complete { .. } => "pipelined reads",
            }));
        }

        if let Some(mutant) = self.mutant {
            read_mutants::alter_responses(mutant, state, self.replica.options(), effects);
        }
        self.fault_injector.tamper_with_deliveries(&mut effects.io);
        self.report_outputs(&mut effects.io, from);
    }

    fn has_committed(&self) -> bool {
        self.replica.has_committed()
    }

    fn next_deadline(&self) -> Millis {
        self.fault_injector
            .alter_deadline(self.replica.next_deadline())
    }

    fn refuses_growth(&self) -> bool {
        self.replica.refuses_growth()
    }

    fn report(&self) -> Report {
        self.replica.report()
    }

    fn write_stats(&self) -> WriteStats {
        self.replica.write_stats().clone()
    }

    fn local_sessions(&self) -> Option<ExpiryBuckets> {
        self.replica.local_sessions()
    }

    fn footprint(&self) -> Footprint {
        self.replica.footprint()
    }

    fn observe_transfer(&self, event: TransferEvent) {
        self.observe(Observation::Transfer(event));
    }
}
