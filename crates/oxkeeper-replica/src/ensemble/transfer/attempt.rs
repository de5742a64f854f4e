//! The old leader's record of one transfer: it validates the target, tracks the learners and
//! decides when a phase ends.

use super::{TransferError, TransferGoal};
use crate::clients::Clients;
use crate::consensus::Consensus;
use crate::ensemble::extension::SendMessage;
use crate::interface::output::Outputs;
use crate::session::Speaker;
use oxkeeper_proto::extension::capability::TRANSFER;
use oxkeeper_proto::extension::message::{Message, SESSIONS_PER_MESSAGE};
use oxkeeper_types::{Millis, ServerId, SessionId, Zxid};
use oxkeeper_zab::{LearnerReport, LinkId, Zab};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug)]
pub(super) struct Attempt {
    /// Distinguishes its responses from those to a cancelled attempt.
    number: i64,
    goal: TransferGoal,
    /// For a shutdown, chosen when the probe ends.
    target: Option<ServerId>,
    /// The learner that forwarded the request.
    requester: Option<LinkId>,
    /// The last proposal before the probe, which the target must acknowledge before writes are
    /// paused.
    probed_at: Zxid,
    learners: BTreeMap<LinkId, Progress>,
    /// Of the current phase.
    deadline: Millis,
}

/// The phase whose end [`Attempt::decide`] considers.
#[derive(Clone, Copy, Debug)]
pub(super) enum Stage {
    /// Writes continue while the learners respond and the target catches up.
    Probe,
    /// Writes are paused. `is_flight_empty` is true once the leader itself has none in flight.
    Drain { is_flight_empty: bool },
}

/// The result of a phase that has succeeded.
#[derive(Debug)]
pub(super) struct Ready {
    pub target: ServerId,
    /// The learners that still take part.
    pub links: Vec<LinkId>,
}

/// What one learner has reported in this attempt.
#[derive(Debug, Default)]
struct Progress {
    is_alive: bool,
    /// The zxid at which the learner last had nothing in flight.
    drained: Option<Zxid>,
    /// The sessions that have a connection to the learner.
    sessions: BTreeSet<SessionId>,
}

impl Attempt {
    /// Validates the goal and probes the learners that support transfers.
    pub(crate) fn start(
        number: i64,
        goal: TransferGoal,
        requester: Option<LinkId>,
        deadline: Millis,
        consensus: &Consensus,
        out: &mut Outputs,
    ) -> Result<Attempt, TransferError> {
        let target = if let TransferGoal::Server(target) = goal {
            Some(target)
        } else {
            None
        };

        let zab = consensus.zab();
        let synced = zab
            .report()
            .learners
            .into_iter()
            .filter(|learner| zab.learner_of(learner.link).is_some());
        let capable = synced
            .map(|learner| learner.link)
            .filter(|link| consensus.supports(*link, TRANSFER));
        let learners = capable.map(|link| (link, Progress::default())).collect();
        let attempt = Attempt {
            number,
            goal,
            target,
            requester,
            probed_at: zab.last_logged(),
            learners,
            deadline,
        };

        let (me, capable) = attempt.validate(zab)?;
        // The synchronised learners would do, so any shortfall is of those that support transfers.
        let has_candidate = capable.iter().any(|learner| attempt.can_lead(zab, learner));
        if !has_candidate || !attempt.has_quorum(zab, me, &capable) {
            return Err(TransferError::Unsupported);
        }

        for learner in &capable {
            Message::Probe { attempt: number }.send(learner.link, out);
        }
        Ok(attempt)
    }

    pub(crate) fn goal(&self) -> TransferGoal {
        self.goal
    }

    pub(crate) fn deadline(&self) -> Millis {
        self.deadline
    }

    /// Whether the leader holds this learner's requests during the drain. Learners that take no
    /// part keep forwarding requests, and so do observer masters that are at their limit or run an
    /// older release.
    pub(crate) fn holds(&self, link: LinkId) -> bool {
        self.learners
            .get(&link)
            .is_none_or(|progress| progress.drained.is_some())
    }

    /// Whether the next leader would have a quorum of these learners and this server, which does
    /// not count if it is stopping.
    fn has_quorum(&self, zab: &Zab, me: ServerId, learners: &[LearnerReport]) -> bool {
        let stays = |server| server == me && self.goal != TransferGoal::Shutdown;
        let follows = |server| {
            learners
                .iter()
                .any(|learner| learner.server == server && !learner.observer)
        };
        zab.quorum_rules()
            .contains_where(|server| stays(server) || follows(server))
    }

    /// This server and the learners that take part, or the reason why the transfer cannot succeed.
    fn validate(&self, zab: &Zab) -> Result<(ServerId, Vec<LearnerReport>), TransferError> {
        if zab.is_reconfiguring() {
            return Err(TransferError::Reconfiguring);
        }

        let report = zab.report();
        let mut learners = report.learners;
        if let Some(target) = self.target {
            validate_target(zab, target, &learners)?;
        }

        learners.retain(|learner| learner.synced);
        if !self.has_quorum(zab, report.me, &learners) {
            return Err(TransferError::NoQuorum);
        }

        learners.retain(|learner| self.learners.contains_key(&learner.link));
        Ok((report.me, learners))
    }

    fn can_lead(&self, zab: &Zab, learner: &LearnerReport) -> bool {
        let is_wanted = self.target.is_none_or(|target| target == learner.server);
        is_wanted && !learner.observer && zab.quorum_rules().counts(learner.server)
    }

    /// Records a learner's response to the probe, or the zxid at which it has `drained`.
    pub(crate) fn on_response(&mut self, link: LinkId, number: i64, drained: Option<Zxid>) {
        if number == self.number
            && let Some(progress) = self.learners.get_mut(&link)
        {
            progress.is_alive = true;
            progress.drained = drained;
        }
    }

    pub(crate) fn on_connected(&mut self, link: LinkId, session: SessionId) {
        if let Some(progress) = self.learners.get_mut(&link) {
            progress.sessions.insert(session);
        }
    }

    /// Ends the phase once all learners are ready, or at its deadline without those that are not.
    /// Returns the target and the learners that remain, or `None` to keep waiting.
    pub(crate) fn decide(
        &mut self,
        zab: &Zab,
        now: Millis,
        stage: Stage,
    ) -> Result<Option<Ready>, TransferError> {
        // The log keeps growing during the probe, so the target only has to reach a fixed point.
        let last = match stage {
            Stage::Probe => self.probed_at,
            Stage::Drain { .. } => zab.last_logged(),
        };
        let (me, learners) = self.validate(zab)?;
        let (ready, late): (Vec<_>, Vec<_>) = learners
            .into_iter()
            .partition(|learner| self.is_ready(learner.link, stage, last));

        let is_leader_ready = match stage {
            Stage::Probe => true,
            Stage::Drain { is_flight_empty } => is_flight_empty,
        };
        let target = match self.choose_target(zab, &ready, last) {
            Some(target) if is_leader_ready && self.has_quorum(zab, me, &ready) => Ok(target),
            Some(_) => Err(TransferError::NoQuorum),
            None => Err(TransferError::Lagging),
        };

        let are_all_ready = target.is_ok() && late.is_empty();
        if !are_all_ready && now < self.deadline {
            return Ok(None);
        }

        // Late learners drop out, and find the new leader by election.
        let target = target?;
        let links: Vec<_> = ready.iter().map(|learner| learner.link).collect();
        self.learners.retain(|link, _| links.contains(link));
        Ok(Some(Ready { target, links }))
    }

    /// Whether the learner has completed the stage. One that drained at zxid 7 is no longer ready
    /// once another learner's last write makes `last` 8. It reports again when it has applied that.
    fn is_ready(&self, link: LinkId, stage: Stage, last: Zxid) -> bool {
        let progress = &self.learners[&link];
        match stage {
            Stage::Probe => progress.is_alive,
            Stage::Drain { .. } => progress.drained.is_some_and(|applied| applied >= last),
        }
    }

    /// The highest ID among the candidates that have acknowledged `last`. Rolling restarts usually
    /// begin with the highest ID, so that server is the least likely to stop next.
    fn choose_target(&self, zab: &Zab, ready: &[LearnerReport], last: Zxid) -> Option<ServerId> {
        ready
            .iter()
            .filter(|learner| self.can_lead(zab, learner))
            .filter(|learner| zab.has_acknowledged(learner.link, last))
            .map(|learner| learner.server)
            .max()
    }

    /// Starts the drain, which fixes the target.
    pub(crate) fn pause(
        &mut self,
        target: ServerId,
        ready: &[LinkId],
        deadline: Millis,
        out: &mut Outputs,
    ) {
        for link in ready {
            Message::Pause {
                attempt: self.number,
                target,
            }
            .send(*link, out);
        }

        self.target = Some(target);
        self.deadline = deadline;
    }

    /// Cancels the drain on the learners.
    pub(crate) fn resume(&self, out: &mut Outputs) {
        for link in self.learners.keys() {
            Message::Resume.send(*link, out);
        }
    }

    /// Reports the failure to the learner that requested the transfer. Returns false if it was
    /// requested here.
    pub(crate) fn refuse(&self, error: TransferError, out: &mut Outputs) -> bool {
        let Some((link, target)) = self.requester.zip(self.target) else {
            return false;
        };
        Message::Refused { target, error }.send(link, out);
        true
    }

    /// Tells the learners to follow `target`.
    ///
    /// A session that has moved may still have its old connection. Only this leader knows which one
    /// is the owner, so it has all others closed first.
    pub(crate) fn order_switch(&self, target: ServerId, clients: &mut Clients, out: &mut Outputs) {
        let sessions = clients.sessions_mut();
        let is_elsewhere = |session: SessionId, here: Speaker| {
            sessions
                .global()
                .get(session)
                .and_then(|live| live.speaker)
                .is_some_and(|owner| owner != here)
        };

        for (&link, progress) in &self.learners {
            let connected = progress.sessions.iter().copied();
            let moved: Vec<_> = connected
                .filter(|session| is_elsewhere(*session, Speaker::Learner(link)))
                .collect();
            for chunk in moved.chunks(SESSIONS_PER_MESSAGE) {
                Message::Moved(chunk.to_vec()).send(link, out);
            }
            Message::Switch { target }.send(link, out);
        }

        let own = sessions.connected().into_iter();
        let moved: Vec<_> = own
            .filter(|c| is_elsewhere(c.session, Speaker::Conn(c.conn)))
            .map(|c| c.session)
            .collect();
        sessions.close_moved(&moved, out);
    }
}

/// Checks that the membership allows `target` to lead, and that it is a synchronised follower.
fn validate_target(
    zab: &Zab,
    target: ServerId,
    learners: &[LearnerReport],
) -> Result<(), TransferError> {
    if zab.ensemble().member(target).is_none() {
        return Err(TransferError::UnknownServer);
    }
    if !zab.quorum_rules().is_voter(target) {
        return Err(TransferError::Observer);
    }
    if !zab.quorum_rules().counts(target) {
        return Err(TransferError::ZeroWeight);
    }

    match learners.iter().find(|learner| learner.server == target) {
        None => Err(TransferError::Down),
        Some(learner) if learner.observer => Err(TransferError::Observer),
        Some(learner) if !learner.synced => Err(TransferError::Lagging),
        Some(_) => Ok(()),
    }
}
