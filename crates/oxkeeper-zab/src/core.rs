//! The state that outlives a role: settings, election, epochs, history and pending disk requests.
//!
//! Invariant: a disk request is output, recorded in [`Disk`] and reflected in the history within
//! one call.

use std::collections::BTreeSet;
use std::sync::Arc;

use oxkeeper_proto::txn::proposed_members;
use oxkeeper_types::ensemble::{Ensemble, MemberRules};
use oxkeeper_types::persist::{Persist, TxnBytes};
use oxkeeper_types::{Epoch, Millis, ServerId, Zxid};

use crate::catch_up_limits::CatchUpLimits;
use crate::degraded::Health;
use crate::disk::{Disk, RoleGeneration};
use crate::election::Election;
use crate::epochs::Epochs;
use crate::history::History;
use crate::input::{LinkId, Participation};
use crate::misbehaved::Misbehaved;
use crate::options::{Durable, ZabSettings};
use crate::output::{LinkEnd, Output};
use crate::quorum::Quorums;

/// The shortest silence after which a leader is suspected.
const SUSPICION_MIN: Millis = Millis(1000);

/// The shortest interval between probes ([`crate::Output::Ask`]). Each notification restarts a
/// ZooKeeper server's 200 ms finalize wait, so faster probes would keep it from ever deciding.
const PROBE_INTERVAL_MIN: Millis = Millis(1000);

#[derive(Clone, Debug)]
pub(crate) struct Core {
    pub settings: ZabSettings,
    pub election: Election,
    pub epochs: Epochs,
    pub history: History,
    pub disk: Disk,
    /// Identifies the current role.
    pub generation: RoleGeneration,
    pub health: Health,
    pub catch_up_limits: CatchUpLimits,
    /// When the oracle last responded. `None` while it is not needed.
    pub oracle_responded: Option<Millis>,
    /// The history cannot be truncated as a leader requested, or is wrong. Only a snapshot can
    /// synchronise it.
    pub needs_snapshot: bool,
    /// The same for the current leader only.
    pub expected_snapshot: Option<ExpectedSnapshot>,
    /// See [`crate::Event::PreferSnapshot`].
    pub prefers_snapshot: bool,
    pub participation: Participation,
    /// The highest zxid known to be committed since the process started. Invariant:
    /// `committed <= history.last_logged()`. It decreases only from ⟨e, 0⟩, which names a ZooKeeper
    /// leader's snapshot and is not a transaction, and when a repair discards the history.
    pub committed: Zxid,
    /// As `committed`, but never ⟨e, 0⟩. No snapshot may end before it.
    pub committed_txn: Zxid,
    /// The highest accepted epoch that a learner has reported. Our next epoch must exceed it.
    pub promised_elsewhere: Epoch,
    /// The number of the latest leadership confirmation round.
    pub confirm_number: u64,
    /// Voters that have sent a probe on their current election connection, and so do not run
    /// ZooKeeper.
    pub probers: BTreeSet<ServerId>,
    /// See [`crate::Zab::set_leaves_early`].
    pub leaves_early: bool,
    /// See [`crate::Zab::limit_suspicion_time`].
    pub suspicion_limit: Option<Millis>,
}

/// What a learner reports in ACKEPOCH after [`crate::Event::ExpectSnapshot`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ExpectedSnapshot {
    /// Its real history, which the leader compares with its own.
    ReportingHistory,
    /// An empty history, which is never ahead of the leader's and so always counts.
    DisowningHistory,
}

impl Core {
    pub(crate) fn new(settings: ZabSettings, durable: Durable) -> Core {
        Core {
            election: Election::with_settings(&settings),
            epochs: Epochs::found(durable.accepted_epoch, durable.current_epoch),
            history: History::found(
                durable.last_logged,
                durable.recent_after,
                durable.recent,
                settings.commit_log_count,
            ),
            health: Health::found(durable.is_wounded),
            settings,
            disk: Disk::default(),
            generation: RoleGeneration::default(),
            catch_up_limits: CatchUpLimits::default(),
            oracle_responded: None,
            needs_snapshot: false,
            expected_snapshot: None,
            prefers_snapshot: false,
            participation: Participation::default(),
            committed: Zxid::ZERO,
            committed_txn: Zxid::ZERO,
            promised_elsewhere: Epoch(0),
            confirm_number: 0,
            probers: BTreeSet::new(),
            leaves_early: true,
            suspicion_limit: None,
        }
    }

    pub(crate) fn me(&self) -> ServerId {
        self.settings.me
    }

    pub(crate) fn quorums(&self) -> &Arc<Quorums> {
        self.election.quorums()
    }

    /// How long a server may take for a step of discovery or synchronisation.
    pub(crate) fn init_time(&self) -> Millis {
        Millis(self.settings.tick.0 * i64::from(self.settings.init_limit))
    }

    /// How long `learner` may take to store a DIFF or a snapshot.
    pub(crate) fn catch_up_time(&self, learner: ServerId) -> Millis {
        Millis(
            self.init_time()
                .0
                .saturating_mul(self.catch_up_limits.factor(learner)),
        )
    }

    /// The other voter, if this server is one of two and has an oracle.
    pub(crate) fn oracle_partner(&self) -> Option<ServerId> {
        let pair = self
            .quorums()
            .oracle_pair()
            .filter(|pair| pair.contains(&self.me()))?;
        pair.iter().copied().find(|voter| *voter != self.me())
    }

    /// How long a server in broadcast may be silent.
    pub(crate) fn sync_time(&self) -> Millis {
        Millis(self.settings.tick.0 * i64::from(self.settings.sync_limit))
    }

    /// How long a leader may be silent before its learners probe the voters: a quarter of
    /// `syncLimit`, but at least two missed PINGs.
    pub(crate) fn suspicion_time(&self) -> Millis {
        Millis(self.sync_time().0 / 4)
            .max(Millis(self.settings.tick.0 * 5 / 4))
            .max(SUSPICION_MIN)
    }

    /// The interval between probes of a voter.
    pub(crate) fn probe_interval(&self) -> Millis {
        self.half_tick().max(PROBE_INTERVAL_MIN)
    }

    /// An observer's random pause before an election, below `observer.election.DelayMs` and
    /// different after each role (EL058, ZooKeeper's `Observer.waitForObserverElectionDelay`).
    pub(crate) fn observer_pause(&self) -> Millis {
        let delay = self.settings.observer_election_delay.0.max(0) as u64;
        Millis(
            mixed(self.settings.seed ^ self.generation.0)
                .checked_rem(delay)
                .unwrap_or(0) as i64,
        )
    }

    /// When the local disk counts as hung: after `syncLimit` without a completion.
    pub(crate) fn disk_silent_at(&self) -> Option<Millis> {
        self.disk.silent_at(self.sync_time())
    }

    /// A leader checks its learners twice per tick (QP094).
    pub(crate) fn half_tick(&self) -> Millis {
        Millis((self.settings.tick.0 / 2).max(1))
    }

    /// The last zxid to report in ACKEPOCH. [`Zxid::NONE`], which makes any leader send SNAP, if
    /// the history needs a snapshot or has lost data.
    pub(crate) fn usable_last(&self) -> Zxid {
        let wants_snapshot =
            self.needs_snapshot || self.prefers_snapshot || self.expected_snapshot.is_some();
        if !wants_snapshot && !self.health.is_degraded() {
            self.history.last_logged()
        } else {
            Zxid::NONE
        }
    }

    /// The current epoch to report in ACKEPOCH. `None` keeps the leader from counting this server.
    pub(crate) fn claimed_epoch(&self) -> Option<Epoch> {
        match self.expected_snapshot {
            Some(ExpectedSnapshot::DisowningHistory) => Some(Epoch(0)),
            _ => (!self.health.is_degraded()).then_some(self.epochs.current()),
        }
    }

    /// The real last zxid of an intact history that needs a snapshot. It may hold acknowledged
    /// writes, so a leader must compare it with its own before it counts this server.
    pub(crate) fn unusable_last(&self) -> Option<Zxid> {
        match self.expected_snapshot {
            Some(ExpectedSnapshot::DisowningHistory) => Some(Zxid::ZERO),
            _ => (self.usable_last() == Zxid::NONE && !self.health.is_degraded())
                .then(|| self.history.last_logged()),
        }
    }

    /// Adds a transaction to the history, and requests its write to the log.
    pub(crate) fn append(&mut self, zxid: Zxid, txn: TxnBytes, out: &mut Vec<Output>) {
        self.history.append(zxid, txn.clone());
        self.disk.append(self.generation, zxid);
        out.push(Output::Persist(Persist::Append { zxid, txn }));
    }

    /// On a learner: appends to the log and passes the proposal to the replica.
    pub(crate) fn append_proposed(&mut self, zxid: Zxid, txn: TxnBytes, out: &mut Vec<Output>) {
        self.append(zxid, txn.clone(), out);
        self.note_reconfiguration(&txn);
        out.push(Output::Proposed { zxid, txn });
    }

    /// Commits the log up to and including `through`.
    pub(crate) fn deliver(&mut self, through: Zxid, out: &mut Vec<Output>) {
        assert!(
            through >= self.committed,
            "delivering {through} again: {} was committed before",
            self.committed
        );

        self.history.offer(through);
        self.committed = through;
        // ⟨e, 0⟩ is the start of an epoch, not a transaction.
        if through.counter() != 0 {
            self.committed_txn = through;
        }

        out.push(Output::Commit { through });
    }

    /// Removes the transactions after `zxid` from the history, and requests the same of the log.
    pub(crate) fn truncate(&mut self, zxid: Zxid, out: &mut Vec<Output>) {
        assert!(
            zxid >= self.committed,
            "truncating at {zxid} takes back {}, which is committed",
            self.committed
        );

        self.history.truncate(zxid);
        self.disk.replace(self.generation, zxid);
        out.push(Output::Persist(Persist::TruncateLog { zxid }));
    }

    /// Replaces the history with the leader's snapshot.
    pub(crate) fn install(&mut self, zxid: Zxid, out: &mut Vec<Output>) {
        assert!(
            zxid >= self.committed_txn,
            "a snapshot at {zxid} takes back {}, which is committed",
            self.committed_txn
        );

        // Given the assertion, this lowers `committed` only from ⟨e, 0⟩.
        self.committed = self.committed.min(zxid);
        self.needs_snapshot = false;
        self.prefers_snapshot = false;
        self.expected_snapshot = None;

        self.history.reset(zxid);
        self.disk.replace(self.generation, zxid);
        out.push(Output::Persist(Persist::InstallSnapshot { zxid }));
    }

    pub(crate) fn store_accepted_epoch(&mut self, epoch: Epoch, out: &mut Vec<Output>) {
        self.epochs.request_accepted(epoch);
        self.disk.accepted_epoch(self.generation, epoch);
        out.push(Output::Persist(Persist::AcceptedEpoch(epoch)));
    }

    pub(crate) fn store_current_epoch(&mut self, epoch: Epoch, out: &mut Vec<Output>) {
        self.epochs.request_current(epoch);
        self.disk.current_epoch(self.generation, epoch);
        out.push(Output::Persist(Persist::CurrentEpoch(epoch)));
    }

    /// Removes the degraded marker. Call it once the leader's whole history is queued for the disk;
    /// see [`crate::degraded`].
    pub(crate) fn clear_degraded(&mut self, out: &mut Vec<Output>) {
        if self.health.begin_repair() {
            self.disk.clear_degraded(self.generation);
            out.push(Output::Persist(Persist::Healed));
        }
    }

    /// The versions of the active and the proposed membership.
    pub(crate) fn member_versions(&self) -> (Zxid, Option<Zxid>) {
        (
            self.election.ensemble().version(),
            self.election.proposed().map(Ensemble::version),
        )
    }

    /// From the proposal of a reconfiguration on, a quorum must satisfy both memberships (QP088).
    pub(crate) fn note_reconfiguration(&mut self, txn: &TxnBytes) {
        if let Some(ensemble) = proposed_members(txn).as_deref().and_then(members_of_text) {
            self.note_configuration(ensemble);
        }
    }

    /// Records a newer membership as proposed (QP044). Without `reconfigEnabled` only the local
    /// files count: a remembered membership would stay part of every quorum after a rolling change
    /// (ZOOKEEPER-3814, ZOOKEEPER-3829, ZOOKEEPER-3830, ZOOKEEPER-3842).
    pub(crate) fn note_configuration(&mut self, ensemble: Ensemble) {
        if !self.settings.reconfig_enabled {
            return;
        }

        let known = self
            .election
            .last_seen()
            .map_or(self.election.ensemble().version(), Ensemble::version);
        if ensemble.version() > known {
            let active = self.election.ensemble().clone();
            self.election.reconfigure(active, Some(ensemble));
        }
    }

    /// Adopts the membership in NEWLEADER. It replaces a proposed one that the leader's history
    /// lacks, which can never commit. Unparsable text is ignored, as in ZooKeeper.
    pub(crate) fn accept_configuration(&mut self, text: &str) {
        let Some(ensemble) = members_of_text(text).filter(|_| self.settings.reconfig_enabled)
        else {
            return;
        };

        let active = self.election.ensemble().clone();
        let newer = (ensemble.version() > active.version()).then_some(ensemble);
        self.election.reconfigure(active, newer);
    }

    /// Activates the proposed membership if it is committed by `settled`. Without `reconfigEnabled`
    /// versions never change; otherwise a ZooKeeper leader would refuse this learner for being
    /// ahead (QP028).
    pub(crate) fn activate_configuration(&mut self, settled: Zxid) {
        if let Some(proposed) = self
            .election
            .proposed()
            .filter(|proposed| proposed.version() <= settled)
        {
            let proposed = proposed.clone();
            self.election.reconfigure(proposed, None);
        }
    }
}

fn members_of_text(text: &str) -> Option<Ensemble> {
    Ensemble::from_text(
        text,
        MemberRules {
            multi_address: true,
        },
    )
    .ok()
}

/// The splitmix64 mixing function.
pub(crate) fn mixed(number: u64) -> u64 {
    oxkeeper_types::history::mix(number, 0)
}

/// Whether a role continues after an event.
#[derive(Debug)]
pub(crate) enum RoleOutcome {
    Stay,
    /// The role ends and an election follows. Open links are closed with this reason.
    Over(LinkEnd),
    /// The role ends, and this designated voter leads next. It may be this server.
    Succeeded(ServerId),
}

impl From<Misbehaved> for LinkEnd {
    fn from(violation: Misbehaved) -> LinkEnd {
        LinkEnd::Misbehaved(violation.to_string())
    }
}

impl From<Result<(), LinkEnd>> for RoleOutcome {
    fn from(result: Result<(), LinkEnd>) -> RoleOutcome {
        match result {
            Ok(()) => RoleOutcome::Stay,
            Err(reason) => RoleOutcome::Over(reason),
        }
    }
}

pub(crate) fn send(link: LinkId, packet: oxkeeper_proto::quorum::Packet, out: &mut Vec<Output>) {
    out.push(Output::Send { link, packet });
}
