//! Decides which members may elect and follow each other after an operator has replaced, emptied or
//! mixed up their files.
//!
//! Zab assumes that no operator does, and cannot notice it, because every ensemble counts the same
//! zxids. So members exchange a [`MemberStatus`]. A message that is not admitted is dropped, which
//! Zab tolerates.
//!
//! | Module | Job |
//! |---|---|
//! | `lineage` | Compares two histories |
//! | `verdict` | The rule: which voters take part in an election, given all statuses |
//! | `judged` | Whether the last verdict is still current |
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
use ledger::{Cohort, Ledger};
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
    /// This server has logged that the peer holds another history.
    is_logged: bool,
}

/// How this server takes part in quorums while a snapshot replaces its diverged data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Repair {
    Voting,
    /// It is degraded until the repair completes.
    Abstaining,
}

/// The next request for statuses.
#[derive(Clone, Copy, Debug)]
struct Poll {
    due: Millis,
    /// The time between the previous request and `due`.
    pause: Millis,
}

#[derive(Debug)]
struct CurrentAdvice {
    advice: Advice,
    /// When to give it. `None` once it has been given.
    due: Option<Millis>,
}

#[derive(Debug)]
pub(crate) struct Admission {
    me: ServerId,
    /// The other voters are a quorum without this one.
    can_abstain: bool,
    /// This server may restart with its rolled-back files if they win.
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
    /// A repair that Zab has yet to start.
    repair: Option<Repair>,
    /// Set until a snapshot has replaced data that has diverged.
    has_diverged: bool,
    /// The epoch whose leader sent the last snapshot.
    snapshot_epoch: Option<Epoch>,
    /// The epoch in the last LEADERINFO that was admitted.
    offered_epoch: Option<Epoch>,
    /// The refusal of a leader's empty tree is reported only once.
    has_refused_emptying: bool,
    /// What was last published to the other threads.
    condition: Condition,
    advice: Option<CurrentAdvice>,
    poll: Option<Poll>,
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

    /// What this server reports to its peers.
    fn status(&self, cx: &Step, zab: &Zab) -> MemberStatus {
        let is_degraded = zab.is_degraded() || self.repair == Some(Repair::Abstaining);
        let mut status = self
            .ledger
            .status(cx.tree, (!is_degraded).then(|| zab.last_logged()));

        // A serving member has applied only what is committed.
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

    /// Attaches this server's status to a handshake packet. LEADERINFO also announces the new term.
    fn on_handshake_sent(&mut self, cx: &mut Step, zab: &Zab, link: LinkId, packet: &Packet) {
        let mut own = self.status(cx, zab);
        if let Packet::LeaderInfo { epoch, .. } = packet {
            self.with_cohort(zab, &own.clone(), |ledger, cohort| {
                ledger.announce(&mut own, *epoch, cohort)
            });
        }
        cx.signals.admission.handshakes.push((link, own));
    }

    /// Keeps the record in step with an epoch or history that Zab is about to store.
    fn on_persist(&mut self, cx: &mut Step, zab: &Zab, request: &Persist) {
        match *request {
            Persist::CurrentEpoch(epoch) => {
                let own = self.status(cx, zab);
                let effects = &mut cx.signals.admission;
                self.with_cohort(zab, &own, |ledger, cohort| {
                    ledger.on_current_epoch(&own, epoch, cohort, effects)
                });
            }
            Persist::TruncateLog { zxid } => {
                self.ledger.on_replacement(zxid, &mut cx.signals.admission)
            }
            Persist::InstallSnapshot { zxid } => {
                // This snapshot does not count for a repair that has yet to start.
                self.has_diverged = self.repair.is_some();
                self.snapshot_epoch = self.offered_epoch;
                self.may_resume = false;
                self.ledger.on_replacement(zxid, &mut cx.signals.admission);
            }
            _ => {}
        }
    }

    fn on_role(&mut self, cx: &mut Step, zab: &Zab, role: RoleChange) {
        self.leader = match role {
            RoleChange::Looking => None,
            RoleChange::Preparing { .. } | RoleChange::Leading { .. } => Some(self.me),
            RoleChange::Following { leader, .. } | RoleChange::Observing { leader, .. } => {
                Some(leader)
            }
        };
        self.is_serving = match role {
            RoleChange::Looking | RoleChange::Preparing { .. } => false,
            RoleChange::Leading { .. } => true,
            RoleChange::Following { serving, .. } | RoleChange::Observing { serving, .. } => {
                serving
            }
        };

        self.auditor.on_role(self.is_serving);
        self.poll = None;
        self.is_due = true;
        if role == RoleChange::Looking {
            self.learners.clear();
        }

        if self.is_serving {
            self.on_serving(cx, zab);
        } else {
            self.may_have_lost = self.verdict.may_lose();
        }
    }

    /// This server has begun to serve, as the leader or as a learner.
    fn on_serving(&mut self, cx: &mut Step, zab: &Zab) {
        let actions = &mut cx.signals.admission.actions;

        let may_have_lost = std::mem::take(&mut self.may_have_lost) || self.verdict.may_lose();
        if may_have_lost && self.leader == Some(self.me) {
            let text = format!(
                "this server leads with the data up to zxid {}. Later writes may have been lost \
                 with the data of other servers, or were given up by the operator",
                zab.last_logged()
            );
            actions.push(Action::Report(Finding::PossibleLoss, text));
        }

        // Peers that wait for a quorum may now join this one, or must raise the alert.
        if self.verdict != Verdict::default() {
            actions.extend(self.reporting_peers().map(gate::send_status));
        }

        self.ledger.on_serving();
        self.ledger
            .record
            .directories
            .retain(|peer, _| zab.quorums().is_voter(*peer));
    }

    /// A transaction's digest differs from the tree's, which calls for an audit.
    pub(crate) fn on_digest_mismatch(&mut self) {
        if self.auditor.on_mismatch() {
            // The tree is not what the terms describe, so they must not justify deleting its files.
            self.ledger.record.terms.clear();
            self.is_due = true;
        }

        // Every later transaction may mismatch too, so those wait for a review that is scheduled.
        self.is_due |= self.deadline.is_none();
    }

    /// Zab has started the repair that was requested. A snapshot that was requested for another
    /// reason does not replace a repair in which this server must abstain.
    pub(crate) fn on_repair_started(&mut self, is_degraded: bool) {
        if is_degraded || self.repair == Some(Repair::Voting) {
            self.repair = None;
        }
    }

    #[inline]
    pub(crate) fn deadline(&self) -> Option<Millis> {
        self.deadline
    }

    /// A server that is not serving reviews on every tick, because the quorum oracle may have
    /// changed.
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
        if !zab.is_degraded() {
            self.ledger.rolled_back_to = None;
        }

        // The status reports the operator's choice, so a choice that has lapsed must go first.
        self.review_decision(cx, zab);
        let mut own = self.status(cx, zab);
        let mut condition = self.review_verdict(cx, zab, &own);
        let polled = self.review_identity(cx, zab, &own);
        self.review_digests(cx, zab, &own);
        self.poll_peers(cx, polled);

        let effects = &mut cx.signals.admission;
        self.ledger.store(When::Soon, None, effects);
        own.is_doubtful = condition.is_doubtful;
        effects.status = Some(own);
        self.deadline = self.next_deadline();

        condition.is_withheld = self.auditor.is_withheld;
        if self.condition != condition {
            self.condition = condition.clone();
            effects.actions.push(Action::Publish(condition));
        }
    }

    /// Works towards a confirmed identity while serving. Returns the peers whose status that needs.
    fn review_identity(&mut self, cx: &mut Step, zab: &Zab, own: &MemberStatus) -> Servers {
        let Some(leader) = self.leader.filter(|_| self.is_serving) else {
            return Servers::new();
        };

        let polled = self.with_cohort(zab, own, |ledger, cohort| {
            ledger.advance_identity(cx.tree, leader, cohort, &mut cx.signals.admission)
        });
        polled.into_iter().collect()
    }

    /// Requests the statuses of `polled`, or of all peers during an audit or a restricted election.
    /// The requests back off, and a pending repair is retried on the same schedule.
    fn poll_peers(&mut self, cx: &mut Step, mut polled: Servers) {
        let is_waiting =
            !self.is_serving && (self.verdict != Verdict::default() || self.advice.is_some());
        if self.auditor.is_running() || is_waiting {
            polled.extend(self.reporting_peers());
        }

        let is_polling = !polled.is_empty() || self.auditor.is_running() || self.repair.is_some();
        if !is_polling {
            self.poll = None;
            return;
        }

        let now = cx.now.monotonic;
        let pause = match self.poll {
            Some(poll) if now < poll.due => return,
            Some(poll) => Millis(2 * poll.pause.0).min(POLL_MAX),
            None => POLL_MIN,
        };
        self.poll = Some(Poll {
            due: now + pause,
            pause,
        });

        for to in polled {
            cx.signals.admission.actions.push(Action::SendStatus {
                to,
                wants_response: true,
            });
        }

        // Zab declines while the disk is finishing an earlier repair.
        if let Some(repair) = self.repair {
            self.for_zab.push(Event::RequestSnapshot {
                abstain: repair == Repair::Abstaining,
            });
        }
    }

    /// When to review again if nothing happens before.
    fn next_deadline(&self) -> Option<Millis> {
        let timers = [
            self.poll.map(|poll| poll.due),
            self.advice.as_ref().and_then(|current| current.due),
            self.auditor.next_deadline(),
        ];
        let expiries = self.peers.values().map(|peer| peer.expires);

        timers.into_iter().chain(expiries).flatten().min()
    }

    /// Brings the verdict up to date and acts on it. Returns the condition that follows from it.
    fn review_verdict(&mut self, cx: &mut Step, zab: &Zab, own: &MemberStatus) -> Condition {
        let (verdict, advice) = self.judge_and_advise(zab, own);
        self.adopt_verdict(cx, verdict);

        // Doubt and exclusion last until this server serves, even if the peers that showed them
        // leave.
        let mut condition = if self.is_serving {
            Condition::default()
        } else {
            self.condition.clone()
        };
        condition.is_doubtful |=
            !self.is_serving && !own.is_degraded && self.verdict.doubtful.contains(&self.me);
        condition.is_excluded |= matches!(advice, Some(Advice::OtherHistory(_)));

        condition.opaque = self
            .peers
            .iter()
            .filter(|(_, peer)| peer.status.is_none())
            .map(|(id, _)| *id)
            .collect();
        condition.present = self.peers.keys().copied().collect();
        condition.advice = self.give_advice(cx, advice);
        condition
    }

    /// The verdict on the current statuses of the voters whose votes count, and what the operator
    /// should know about it.
    fn judge_and_advise(&mut self, zab: &Zab, own: &MemberStatus) -> (Verdict, Option<Advice>) {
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

        let is_unchanged = self
            .judged
            .as_ref()
            .is_some_and(|judged| judged.matches(quorums, &evidence));
        let verdict = if is_unchanged {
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

        (verdict, advice.or_else(|| self.pending_choice(own)))
    }

    /// Reminds the operator of a `resolve --keep` that has not taken effect yet.
    fn pending_choice(&self, own: &MemberStatus) -> Option<Advice> {
        if !own.is_chosen || self.leader.is_some() {
            return None;
        }

        let text = pending_decision(self.ledger.record.chosen_at, &self.config_file);
        Some(Advice::Waiting(text))
    }

    /// Notifies Zab of a changed verdict, and requests a restart, once, if this server's
    /// rolled-back files have won.
    fn adopt_verdict(&mut self, cx: &mut Step, verdict: Verdict) {
        if verdict != self.verdict {
            self.for_zab.push(Event::Participate(verdict.part(self.me)));
            self.poll = None;
        }

        let should_resume = verdict.resumes() == Some(self.me) && self.leader.is_none();
        if should_resume && self.may_resume {
            self.may_resume = false;
            let resume = self.ledger.rolled_back_to.map(Action::Resume);
            cx.signals.admission.actions.extend(resume);
        }

        self.verdict = verdict;
    }

    /// Logs the advice once it has held for [`ADVICE_DELAY`], and returns its text from then on.
    fn give_advice(&mut self, cx: &mut Step, advice: Option<Advice>) -> Option<String> {
        let Some(advice) = advice else {
            self.advice = None;
            return None;
        };

        let now = cx.now.monotonic;
        let mut due = match &self.advice {
            Some(current) if advice.repeats(&current.advice) => current.due,
            _ => Some(now + ADVICE_DELAY),
        };
        if due.is_some_and(|at| at <= now) {
            due = None;
            let report = Action::Report(Finding::OtherHistory, advice.text().to_owned());
            cx.signals.admission.actions.push(report);
        }

        let given = due.is_none().then(|| advice.text().to_owned());
        self.advice = Some(CurrentAdvice { advice, due });
        given
    }

    /// Advances the audit, and acts if it shows that this server has diverged.
    fn review_digests(&mut self, cx: &mut Step, zab: &Zab, own: &MemberStatus) {
        // A snapshot will replace this tree anyway.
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

        // A new audit needs statuses at once, and a repair starts with the next poll.
        let has_begun = !was_running && self.auditor.is_running();
        if has_begun || outcome.is_some() {
            self.poll = None;
        }

        if let Some(outcome) = outcome {
            self.on_divergence(cx, zab, own, outcome);
        }
    }

    /// Reports that this server has diverged, and schedules a repair if one can help.
    fn on_divergence(&mut self, cx: &mut Step, zab: &Zab, own: &MemberStatus, outcome: Outcome) {
        let effects = &mut cx.signals.admission;
        let evidence = match outcome {
            Outcome::Degrade => "a quorum of voters agrees on another",
            Outcome::Resync => "the leader has another",
            Outcome::BeyondRepair => {
                let text = "this server's tree differs from its quorum's again after a repair, so \
                            it refuses clients. Check its memory, and compare its configuration \
                            with the leader's";
                effects
                    .actions
                    .push(Action::Report(Finding::Divergence, text.into()));
                return;
            }
        };

        let reason = format!(
            "this server has diverged: at zxid {} it has one digest, and {evidence}",
            own.position.zxid
        );
        let text = format!("{reason}. {}", gate::KEEPS_A_COPY);
        effects
            .actions
            .push(Action::Report(Finding::Divergence, text));

        // The stored reason marks this server as degraded, so it still abstains after a restart.
        let abstains =
            outcome == Outcome::Degrade && self.can_abstain && zab.quorums().is_voter(self.me);
        self.ledger
            .store(When::Soon, abstains.then_some(reason), effects);
        self.repair = Some(if abstains {
            Repair::Abstaining
        } else {
            Repair::Voting
        });
        self.has_diverged = true;
    }

    /// The peers that exchange statuses, which ZooKeeper and release 0.1.0 do not.
    fn reporting_peers(&self) -> impl Iterator<Item = ServerId> {
        self.peers
            .iter()
            .filter(|(_, peer)| peer.status.is_some())
            .map(|(id, _)| *id)
    }

    /// Runs `work` on the ledger, with the peers that share this server's history.
    fn with_cohort<T>(
        &mut self,
        zab: &Zab,
        own: &MemberStatus,
        work: impl FnOnce(&mut Ledger, &Cohort) -> T,
    ) -> T {
        let statuses = self
            .peers
            .iter()
            .filter_map(|(id, peer)| Some((*id, peer.status.as_ref()?)));
        let cohort = Cohort {
            me: self.me,
            statuses: statuses
                .filter(|(_, status)| lineage::relation(own, status) == Relation::Shared)
                .collect(),
            learners: &self.learners,
            is_quorum: &|servers| zab.quorums().contains(servers),
        };

        work(&mut self.ledger, &cohort)
    }
}
