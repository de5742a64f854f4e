//! Decides which members may elect and follow each other after an operator has replaced, emptied or
//! mixed up their files.
//!
//! Zab assumes that nobody does, and cannot notice it, because every ensemble counts the same
//! zxids. So members exchange a [`MemberStatus`]. A message that is not admitted is dropped, which
//! Zab tolerates.
//!
//! | Module | Job |
//! |---|---|
//! | `lineage` | Compares two histories |
//! | `verdict` | The rule: which voters take part in an election, given all statuses |
//! | `decision` | When the operator's choice of this history lapses |
//! | `joining` | Whether a learner follows its leader, and whether it needs a snapshot |
//! | `gate` | Applies the verdict to notifications and handshakes |
//! | `ledger` | This server's own record and status |
//! | `retention` | What a learner copies before its data is replaced |
//! | `audit` | Compares digests with the voters |
//! | `advice` | The texts for the operator |

mod advice;
mod audit;
mod decision;
mod gate;
mod joining;
mod judged;
mod ledger;
mod lineage;
#[cfg(test)]
mod model;
mod retention;
#[cfg(test)]
mod tests;
mod verdict;

pub(crate) use gate::Refusal;

use crate::interface::admission_io::{Action, AdmissionSetup, Condition, Finding, When};
use crate::interface::step::Step;
use advice::Advice;
use audit::{Auditor, Outcome, Panel};
use judged::Judged;
use ledger::{Company, Ledger};
use lineage::Relation;
use oxkeeper_proto::quorum::Packet;
use oxkeeper_types::history::MemberStatus;
use oxkeeper_types::internal::pending_decision;
use oxkeeper_types::persist::Persist;
use oxkeeper_types::{Epoch, Millis, ServerId};
use oxkeeper_zab::{Event, LinkId, Output, RoleChange, Zab};
use std::collections::BTreeMap;
use verdict::{Evidence, Servers, Verdict};

/// The pause between two requests for statuses doubles within these limits.
const POLL_MIN: Millis = Millis(10);
const POLL_MAX: Millis = Millis(2000);

/// Advice is given only if it holds for this long, because members start one after the other.
const ADVICE_DELAY: Millis = Millis(1000);

/// What a connected member has last reported.
#[derive(Debug, Default)]
struct Peer {
    /// `None` for ZooKeeper and release 0.1.0.
    status: Option<MemberStatus>,
    /// For those: the highest current epoch that their votes allow.
    epoch: Option<Epoch>,
    /// Set if this server has closed the connection. The status then counts until this time.
    expires: Option<Millis>,
    is_logged: bool,
}

#[derive(Debug)]
pub(crate) struct Admission {
    me: ServerId,
    can_abstain: bool,
    may_resume: bool,
    config_file: String,
    ledger: Ledger,
    peers: BTreeMap<ServerId, Peer>,
    /// The statuses that came with the next notification and the next handshake packet.
    with_vote: Option<(ServerId, MemberStatus)>,
    with_handshake: Option<(LinkId, MemberStatus)>,
    verdict: Verdict,
    judged: Option<Judged>,
    /// [`Verdict::may_lose`] when this server was elected. Its learners are repaired by the time it
    /// serves.
    may_have_lost: bool,
    leader: Option<ServerId>,
    is_serving: bool,
    /// The servers that have connected since this one was elected.
    learners: Servers,
    auditor: Auditor,
    /// A repair that Zab has yet to start, and whether it costs the vote.
    repair: Option<bool>,
    /// Set until a snapshot has replaced data that has diverged.
    has_diverged: bool,
    /// The epoch whose leader sent the last snapshot.
    snapshot_epoch: Option<Epoch>,
    offered_epoch: Option<Epoch>,
    has_refused_emptying: bool,
    condition: Condition,
    /// The current advice, and when to give it.
    advice: Option<(Advice, Option<Millis>)>,
    /// When to request statuses next, and the pause before that.
    poll: Option<(Millis, Millis)>,
    /// Events for Zab, which precede the input that is being admitted.
    for_zab: Vec<Event>,
    /// [`Admission::review`] has work to do.
    is_due: bool,
    deadline: Option<Millis>,
}

impl Admission {
    pub(crate) fn new(setup: AdmissionSetup, zab: &Zab) -> Admission {
        let report = zab.report();
        Admission {
            me: report.me,
            can_abstain: setup.can_abstain,
            may_resume: setup.may_resume,
            ledger: Ledger::new(&setup, report.current_epoch),
            config_file: setup.config_file,
            peers: BTreeMap::new(),
            with_vote: None,
            with_handshake: None,
            verdict: Verdict::default(),
            judged: None,
            may_have_lost: false,
            leader: None,
            is_serving: false,
            learners: Servers::new(),
            auditor: Auditor::default(),
            repair: None,
            has_diverged: false,
            snapshot_epoch: None,
            offered_epoch: None,
            has_refused_emptying: false,
            condition: Condition::default(),
            advice: None,
            poll: None,
            for_zab: Vec::new(),
            is_due: true,
            deadline: None,
        }
    }

    fn status(&self, cx: &Step, zab: &Zab) -> MemberStatus {
        let is_degraded = zab.is_degraded() || self.repair == Some(true);
        let mut status = self
            .ledger
            .status(cx.tree, (!is_degraded).then(|| zab.last_logged()));
        if self.is_serving && !is_degraded {
            status.committed = cx.tree.last_processed();
        }
        status.is_serving = self.is_serving;
        status.is_doubtful = self.condition.is_doubtful && !self.is_serving;
        status.can_abstain = self.can_abstain;
        status
    }

    /// Sees each of Zab's outputs before it is dispatched.
    #[inline]
    pub(crate) fn on_output(&mut self, cx: &mut Step, zab: &Zab, output: &Output) {
        match output {
            Output::Notify { .. } | Output::Ask { .. } | Output::Members(_) => self.is_due = true,
            Output::Commit { through } if self.is_serving => self.ledger.committed = *through,
            Output::Send { link, packet } if oxkeeper_proto::status::is_handshake(packet) => {
                self.on_handshake_sent(cx, zab, *link, packet)
            }
            Output::Persist(Persist::Append { txn, .. }) => self.ledger.on_append(txn),
            Output::Persist(request) => self.on_persist(cx, zab, request),
            Output::Role(role) => self.on_role(cx, zab, *role),
            _ => {}
        }
    }

    fn on_handshake_sent(&mut self, cx: &mut Step, zab: &Zab, link: LinkId, packet: &Packet) {
        let mut own = self.status(cx, zab);
        if let Packet::LeaderInfo { epoch, .. } = packet {
            self.with_company(zab, &own.clone(), |ledger, company| {
                ledger.announce(&mut own, *epoch, company)
            });
        }
        cx.signals.admission.handshakes.push((link, own));
    }

    fn on_persist(&mut self, cx: &mut Step, zab: &Zab, request: &Persist) {
        match *request {
            Persist::CurrentEpoch(epoch) => {
                let own = self.status(cx, zab);
                let effects = &mut cx.signals.admission;
                self.with_company(zab, &own, |ledger, company| {
                    ledger.on_current_epoch(&own, epoch, company, effects)
                });
            }
            Persist::TruncateLog { zxid } => {
                self.ledger.on_replacement(zxid, &mut cx.signals.admission)
            }
            Persist::InstallSnapshot { zxid } => {
                (self.has_diverged, self.snapshot_epoch) =
                    (self.repair.is_some(), self.offered_epoch);
                self.may_resume = false;
                self.ledger.on_replacement(zxid, &mut cx.signals.admission);
            }
            _ => {}
        }
    }

    fn on_role(&mut self, cx: &mut Step, zab: &Zab, role: RoleChange) {
        (self.leader, self.is_serving) = match role {
            RoleChange::Looking => (None, false),
            RoleChange::Preparing { .. } => (Some(self.me), false),
            RoleChange::Leading { .. } => (Some(self.me), true),
            RoleChange::Following { leader, serving }
            | RoleChange::Observing { leader, serving } => (Some(leader), serving),
        };
        self.auditor.on_role(self.is_serving);
        self.poll = None;
        self.is_due = true;
        if role == RoleChange::Looking {
            self.learners.clear();
        }
        if !self.is_serving {
            self.may_have_lost = self.verdict.may_lose;
            return;
        }
        let actions = &mut cx.signals.admission.actions;
        if (std::mem::take(&mut self.may_have_lost) || self.verdict.may_lose)
            && self.leader == Some(self.me)
        {
            let text = format!(
                "this server leads with the data up to zxid {}. Later writes may have been lost \
                 with the data of other servers, or were given up by the operator",
                zab.last_logged()
            );
            actions.push(Action::Report(Finding::PossibleLoss, text));
        }
        // Those that wait for a quorum may now join this one, or must raise the alert.
        let is_waiting = self.verdict != Verdict::default();
        let reporting = self
            .peers
            .iter()
            .filter(|(_, peer)| is_waiting && peer.status.is_some());
        actions.extend(reporting.map(|(to, _)| Action::SendStatus {
            to: *to,
            wants_response: false,
        }));
        self.ledger.on_serving();
        self.ledger
            .record
            .directories
            .retain(|peer, _| zab.quorums().is_voter(*peer));
    }

    pub(crate) fn on_digest_mismatch(&mut self) {
        if self.auditor.on_mismatch() {
            // The tree is not what the terms describe, so they must not justify deleting its files.
            self.ledger.record.terms.clear();
            self.is_due = true;
        }
        self.is_due |= self.deadline.is_none();
    }

    /// Zab has started the repair that was requested. A snapshot that was requested for another
    /// reason does not replace a repair in which this server must abstain.
    pub(crate) fn on_repair_started(&mut self, is_degraded: bool) {
        self.repair.take_if(|abstain| is_degraded || !*abstain);
    }

    #[inline]
    pub(crate) fn deadline(&self) -> Option<Millis> {
        self.deadline
    }

    /// The quorum oracle may have changed too.
    pub(crate) fn on_tick(&mut self, now: Millis) {
        self.is_due |= !self.is_serving || self.deadline.is_some_and(|at| at <= now);
    }

    #[inline]
    pub(crate) fn has_work(&self) -> bool {
        self.is_due || !self.for_zab.is_empty()
    }

    /// Returns the events that Zab must handle next.
    pub(crate) fn take_events(&mut self, cx: &mut Step, zab: &Zab) -> Vec<Event> {
        if self.is_due {
            self.review(cx, zab);
        }
        std::mem::take(&mut self.for_zab)
    }

    /// Draws all conclusions from the current statuses.
    fn review(&mut self, cx: &mut Step, zab: &Zab) {
        let now = cx.now.monotonic;
        self.is_due = false;
        self.peers
            .retain(|_, peer| peer.expires.is_none_or(|at| now < at));
        self.ledger.rolled_back_to.take_if(|_| !zab.is_degraded());
        self.review_decision(cx, zab);
        let mut own = self.status(cx, zab);
        let mut condition = self.review_verdict(cx, zab, &own);
        let mut polled = Servers::new();
        if let Some(leader) = self.leader.filter(|_| self.is_serving) {
            let tree = cx.tree;
            let effects = &mut cx.signals.admission;
            polled.extend(self.with_company(zab, &own, |ledger, peers| {
                ledger.advance_identity(tree, leader, peers, effects)
            }));
        }
        self.review_digests(cx, zab, &own);
        if self.auditor.is_running()
            || (!self.is_serving && (self.verdict != Verdict::default() || self.advice.is_some()))
        {
            polled.extend(
                self.peers
                    .iter()
                    .filter(|(_, peer)| peer.status.is_some())
                    .map(|(id, _)| *id),
            );
        }
        let effects = &mut cx.signals.admission;
        let is_polling = !polled.is_empty() || self.auditor.is_running() || self.repair.is_some();
        self.poll = self.poll.filter(|_| is_polling);
        if is_polling && self.poll.is_none_or(|(at, _)| at <= now) {
            let pause = self
                .poll
                .map_or(POLL_MIN, |(_, pause)| Millis(2 * pause.0).min(POLL_MAX));
            self.poll = Some((now + pause, pause));
            effects
                .actions
                .extend(polled.into_iter().map(|to| Action::SendStatus {
                    to,
                    wants_response: true,
                }));
            // Zab declines while the disk is finishing an earlier repair.
            self.for_zab.extend(
                self.repair
                    .map(|abstain| Event::RequestSnapshot { abstain }),
            );
        }
        self.ledger.store(When::Soon, None, effects);
        (condition.is_withheld, own.is_doubtful) =
            (self.auditor.is_withheld, condition.is_doubtful);
        effects.status = Some(own);
        let times = [
            self.poll.map(|(at, _)| at),
            self.advice.as_ref().and_then(|(_, at)| *at),
            self.auditor.next_deadline(),
        ];
        self.deadline = times
            .into_iter()
            .chain(self.peers.values().map(|peer| peer.expires))
            .flatten()
            .min();
        if self.condition != condition {
            self.condition = condition.clone();
            effects.actions.push(Action::Publish(condition));
        }
    }

    fn review_verdict(&mut self, cx: &mut Step, zab: &Zab, own: &MemberStatus) -> Condition {
        let quorums = zab.quorums();
        let voters: Servers = quorums
            .voters()
            .into_iter()
            .filter(|voter| quorums.counts(*voter))
            .collect();
        let peers = || self.peers.iter().filter(|(id, _)| voters.contains(id));
        let statuses = peers().filter_map(|(id, peer)| Some((*id, peer.status.as_ref()?)));
        let opaque = peers().filter(|(_, peer)| peer.status.is_none());
        let evidence = Evidence {
            voters: &voters,
            is_quorum: &|servers| quorums.contains(servers),
            statuses: statuses
                .chain(voters.contains(&self.me).then_some((self.me, own)))
                .collect(),
            opaque: opaque
                .map(|(id, peer)| (*id, peer.epoch.unwrap_or_default()))
                .collect(),
        };

        let verdict = if self
            .judged
            .as_ref()
            .is_some_and(|judged| judged.matches(quorums, &evidence))
        {
            self.verdict.clone()
        } else {
            self.judged = Some(Judged::new(quorums, &evidence));
            verdict::judge(&evidence)
        };

        let advice = if self.is_serving {
            None
        } else {
            advice::advise(self.me, own, &evidence, &verdict, &self.config_file)
        };
        let pending = || {
            Advice::Waiting(pending_decision(
                self.ledger.record.chosen_at,
                &self.config_file,
            ))
        };
        let advice = advice.or_else(|| (own.is_chosen && self.leader.is_none()).then(pending));

        let actions = &mut cx.signals.admission.actions;
        if verdict != self.verdict {
            self.for_zab.push(Event::Participate(verdict.part(self.me)));
            self.poll = None;
        }
        if verdict.resumes == Some(self.me)
            && self.leader.is_none()
            && std::mem::take(&mut self.may_resume)
        {
            actions.extend(self.ledger.rolled_back_to.map(Action::Resume));
        }
        let mut condition = if self.is_serving {
            Condition::default()
        } else {
            self.condition.clone()
        };
        condition.is_doubtful |=
            !self.is_serving && !own.is_degraded && verdict.doubtful.contains(&self.me);
        condition.is_excluded |= matches!(advice, Some(Advice::OtherHistory(_)));
        condition.opaque = self
            .peers
            .iter()
            .filter(|(_, peer)| peer.status.is_none())
            .map(|(id, _)| *id)
            .collect();
        condition.present = self.peers.keys().copied().collect();
        self.verdict = verdict;

        let now = cx.now.monotonic;
        // The other side's zxid keeps changing while it serves.
        let kind = |advice: &Advice| {
            (
                std::mem::discriminant(advice),
                matches!(advice, Advice::Waiting(_)).then(|| advice.clone()),
            )
        };
        let is_same =
            self.advice.as_ref().map(|(advice, _)| kind(advice)) == advice.as_ref().map(kind);
        let mut due = if is_same {
            self.advice.as_ref().and_then(|(_, at)| *at)
        } else {
            Some(now + ADVICE_DELAY)
        };
        let text = advice
            .clone()
            .map(|(Advice::OtherHistory(text) | Advice::Waiting(text))| text);
        if due.take_if(|at| *at <= now).is_some() {
            actions.extend(
                text.clone()
                    .map(|text| Action::Report(Finding::OtherHistory, text)),
            );
        }
        condition.advice = text.filter(|_| due.is_none());
        self.advice = advice.map(|advice| (advice, due));
        condition
    }

    fn review_digests(&mut self, cx: &mut Step, zab: &Zab, own: &MemberStatus) {
        if self.has_diverged || own.is_degraded {
            return self.auditor.conclude(cx.now.monotonic);
        }
        // Whatever their trees hold, members that serve under one leader must agree.
        let is_comparable = |status: &MemberStatus| {
            let has_same_term =
                status.is_serving && own.is_serving && status.current_epoch == own.current_epoch;
            (has_same_term && !lineage::is_other_cluster(own, status))
                || lineage::relation(own, status) == Relation::Shared
        };
        let voters = self.peers.iter().filter(|(id, peer)| {
            zab.quorums().is_voter(**id)
                && !self.verdict.doubtful.contains(id)
                && peer.status.as_ref().is_none_or(is_comparable)
        });
        let panel = Panel {
            me: self.me,
            voters: voters
                .map(|(id, peer)| (*id, peer.status.as_ref()))
                .collect(),
            is_quorum: &|servers| zab.quorums().contains(servers),
            leader: self.leader.filter(|leader| *leader != self.me),
            epoch: own.current_epoch,
            has_snapshot: self.snapshot_epoch >= Some(own.current_epoch),
        };
        let was_running = self.auditor.is_running();
        let outcome = self.auditor.review(cx.now.monotonic, cx.tree, &panel);
        if outcome.is_some() || (!was_running && self.auditor.is_running()) {
            self.poll = None;
        }
        let evidence = match outcome {
            None => return,
            Some(Outcome::BeyondRepair) => {
                let text = "this server's tree differs from its quorum's again after a repair, so \
                            it refuses clients. Check its memory, and compare its configuration \
                            with the leader's";
                return cx
                    .signals
                    .admission
                    .actions
                    .push(Action::Report(Finding::Divergence, text.into()));
            }
            Some(Outcome::Degrade) => "a quorum of voters agrees on another",
            Some(Outcome::Resync) => "the leader has another",
        };
        let why = format!(
            "this server has diverged: at zxid {} it has one digest, and {evidence}",
            own.position.zxid
        );
        let abstains = outcome == Some(Outcome::Degrade)
            && self.can_abstain
            && zab.quorums().is_voter(self.me);
        cx.signals.admission.actions.push(Action::Report(
            Finding::Divergence,
            format!("{why}. {}", gate::KEEPS_A_COPY),
        ));
        self.ledger.store(
            When::Soon,
            abstains.then_some(why),
            &mut cx.signals.admission,
        );
        self.repair = Some(abstains);
        self.has_diverged = true;
    }

    fn with_company<T>(
        &mut self,
        zab: &Zab,
        own: &MemberStatus,
        work: impl FnOnce(&mut Ledger, &Company) -> T,
    ) -> T {
        let statuses = self
            .peers
            .iter()
            .filter_map(|(id, peer)| Some((*id, peer.status.as_ref()?)));
        let company = Company {
            me: self.me,
            statuses: statuses
                .filter(|(_, status)| lineage::relation(own, status) == Relation::Shared)
                .collect(),
            learners: &self.learners,
            is_quorum: &|servers| zab.quorums().contains(servers),
        };
        work(&mut self.ledger, &company)
    }
}
