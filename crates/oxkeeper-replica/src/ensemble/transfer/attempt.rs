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

#[derive(Debug, Default)]
struct Progress {
    is_alive: bool,
    /// The zxid at which the learner last had nothing in flight.
    drained: Option<Zxid>,
    sessions: BTreeSet<SessionId>,
}

impl Attempt {
    /// Validates the goal and probes the learners that support transfers.
    pub(crate) fn start(
        number: i64,
        (goal, requester): (TransferGoal, Option<LinkId>),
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
        if !capable.iter().any(|learner| attempt.can_lead(zab, learner))
            || !attempt.has_quorum(zab, me, &capable)
        {
            return Err(TransferError::Unsupported);
        }
        capable
            .iter()
            .for_each(|learner| Message::Probe { attempt: number }.send(learner.link, out));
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
        let require = |holds: bool, error| if holds { Ok(()) } else { Err(error) };
        let report = zab.report();
        let mut learners = report.learners;
        require(!zab.is_reconfiguring(), TransferError::Reconfiguring)?;
        if let Some(target) = self.target {
            require(
                zab.ensemble().member(target).is_some(),
                TransferError::UnknownServer,
            )?;
            require(zab.quorum_rules().is_voter(target), TransferError::Observer)?;
            require(zab.quorum_rules().counts(target), TransferError::ZeroWeight)?;
            let learner = learners
                .iter()
                .find(|learner| learner.server == target)
                .ok_or(TransferError::Down)?;
            require(!learner.observer, TransferError::Observer)?;
            require(learner.synced, TransferError::Lagging)?;
        }
        learners.retain(|learner| learner.synced);
        require(
            self.has_quorum(zab, report.me, &learners),
            TransferError::NoQuorum,
        )?;
        learners.retain(|learner| self.learners.contains_key(&learner.link));
        Ok((report.me, learners))
    }

    fn can_lead(&self, zab: &Zab, learner: &LearnerReport) -> bool {
        let is_wanted = self.target.is_none_or(|target| target == learner.server);
        is_wanted && !learner.observer && zab.quorum_rules().counts(learner.server)
    }

    pub(crate) fn on_response(&mut self, link: LinkId, number: i64, drained: Option<Zxid>) {
        if let Some(progress) = self
            .learners
            .get_mut(&link)
            .filter(|_| self.number == number)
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
        is_draining: bool,
        is_flight_empty: bool,
    ) -> Result<Option<(ServerId, Vec<LinkId>)>, TransferError> {
        let last = if is_draining {
            zab.last_logged()
        } else {
            self.probed_at
        };
        let (me, learners) = self.validate(zab)?;
        let (ready, late): (Vec<_>, Vec<_>) = learners.into_iter().partition(|learner| {
            let progress = &self.learners[&learner.link];
            if is_draining {
                progress.drained.is_some_and(|applied| applied >= last)
            } else {
                progress.is_alive
            }
        });
        let candidates = ready
            .iter()
            .filter(|l| self.can_lead(zab, l) && zab.has_acknowledged(l.link, last));
        let is_drained = !is_draining || is_flight_empty;
        // Rolling restarts usually begin with the highest ID, so that server is the least likely to
        // stop next.
        let target = match candidates.map(|learner| learner.server).max() {
            Some(target) if is_drained && self.has_quorum(zab, me, &ready) => Ok(target),
            Some(_) => Err(TransferError::NoQuorum),
            None => Err(TransferError::Lagging),
        };
        if now < self.deadline && (target.is_err() || !late.is_empty()) {
            return Ok(None);
        }
        let target = target?;
        let ready: Vec<_> = ready.iter().map(|learner| learner.link).collect();
        self.learners.retain(|link, _| ready.contains(link));
        Ok(Some((target, ready)))
    }

    pub(crate) fn pause(
        &mut self,
        target: ServerId,
        ready: &[LinkId],
        deadline: Millis,
        out: &mut Outputs,
    ) {
        ready.iter().for_each(|link| {
            Message::Pause {
                attempt: self.number,
                target,
            }
            .send(*link, out)
        });
        self.target = Some(target);
        self.deadline = deadline;
    }

    pub(crate) fn resume(&self, out: &mut Outputs) {
        self.learners
            .keys()
            .for_each(|link| Message::Resume.send(*link, out));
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

    /// Only this leader knows which connection owns each session, so all other connections are
    /// closed before it leaves.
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
            moved
                .chunks(SESSIONS_PER_MESSAGE)
                .for_each(|chunk| Message::Moved(chunk.to_vec()).send(link, out));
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
