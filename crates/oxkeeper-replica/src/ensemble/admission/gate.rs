//! Records the peers' statuses, and keeps the notifications and handshakes that the verdict
//! excludes away from Zab.

use super::joining::{self, Plan};
use super::lineage::{Relation, is_other_cluster, may_join, relation};
use super::{Admission, POLL_MAX};
use crate::interface::admission_io::{Action, AdmissionEvent, Finding};
use crate::interface::step::Step;
use oxkeeper_proto::election::{Notification, PeerState};
use oxkeeper_proto::quorum::Packet;
use oxkeeper_tree::content_proof::{is_pristine, oldest_node};
use oxkeeper_types::history::MemberStatus;
use oxkeeper_types::history::audit::{agrees, positions};
use oxkeeper_types::internal::describe;
use oxkeeper_types::{Epoch, Millis, ServerId, Zxid};
use oxkeeper_zab::Participation::{Abstainer, Candidate, Supporter};
use oxkeeper_zab::{Event, LinkId, Zab};

pub(super) const KEEPS_A_COPY: &str =
    "This server will copy the leader's data and keep its own files in a replaced-* directory";

const OTHER_HISTORY: &str = "its data does not belong to this server's history";

/// Remembered as the directory of a member that has none, once it has shown an epoch that this
/// ensemble never had.
const STRAY_DIRECTORY: u64 = u64::MAX;

/// Why an input does not reach Zab.
pub(crate) enum Refusal {
    Drop,
    Close(LinkId, &'static str),
}

impl Admission {
    pub(crate) fn on_event(
        &mut self,
        cx: &mut Step,
        zab: &Zab,
        event: AdmissionEvent,
    ) -> Result<(), Refusal> {
        match event {
            AdmissionEvent::VoteStatus { peer, status } => self.with_vote = Some((peer, *status)),
            AdmissionEvent::HandshakeStatus { link, status } => {
                self.with_handshake = Some((link, *status))
            }
            AdmissionEvent::Status {
                peer,
                status,
                wants_response,
            } => {
                let reply = Action::SendStatus {
                    to: peer,
                    wants_response: false,
                };
                cx.signals
                    .admission
                    .actions
                    .extend(wants_response.then_some(reply));
                self.on_status(cx, zab, peer, Some(&status));
            }
            AdmissionEvent::Stored(identity) => {
                (self.ledger.stored_identity, self.is_due) = (identity, true)
            }
            AdmissionEvent::EmptySnapshot { link }
                if zab.leader_link() == Some(link) && !is_pristine(cx.tree) =>
            {
                return self.refuse_emptying(cx, link);
            }
            AdmissionEvent::EmptySnapshot { .. } => {}
        }
        Ok(())
    }

    /// Sees each input from a peer before Zab does.
    #[inline]
    pub(crate) fn admit(
        &mut self,
        cx: &mut Step,
        zab: &Zab,
        input: &mut Event,
    ) -> Result<(), Refusal> {
        match input {
            Event::Packet {
                link,
                packet: Packet::FollowerInfo { info, .. } | Packet::ObserverInfo { info, .. },
            } => {
                let status = self
                    .with_handshake
                    .take_if(|(of, _)| of == link)
                    .map(|(_, status)| status);
                let Some(learner) = info.server.filter(|_| zab.leader_link() != Some(*link)) else {
                    return Ok(());
                };
                self.check_learner(cx, zab, learner, status.as_ref())
                    .map_err(|why| refuse(cx, *link, why))
            }
            Event::Packet {
                link,
                packet: Packet::LeaderInfo { epoch, .. },
            } if zab.leader_link() == Some(*link) => {
                let status = self
                    .with_handshake
                    .take_if(|(of, _)| of == link)
                    .map(|(_, status)| status);
                self.check_leader(cx, zab, *epoch, status.as_ref())
                    .map_err(|why| refuse(cx, *link, why))
            }
            // Creating a node needs a committed session, so only a leader that never had this
            // history requests this.
            Event::Packet {
                link,
                packet: Packet::Trunc { zxid },
            } if zxid.counter() == 0 => {
                let would_empty = oldest_node(cx.tree).is_some_and(|(created, _)| created > *zxid);
                if would_empty && zab.leader_link() == Some(*link) {
                    self.refuse_emptying(cx, *link)
                } else {
                    Ok(())
                }
            }
            Event::Notification { from, notification } => {
                self.check_notification(cx, zab, *from, notification)
            }
            Event::ElectionLink { peer, .. } => {
                // The next connection under this ID may come from another process.
                self.peers
                    .retain(|id, known| id != peer || known.expires.is_some());
                self.is_due = true;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Returns this server's own status. The verdict is current afterwards.
    fn on_status(
        &mut self,
        cx: &mut Step,
        zab: &Zab,
        id: ServerId,
        status: Option<&MemberStatus>,
    ) -> MemberStatus {
        let own = self.status(cx, zab);
        let lists = [zab.ensemble()].into_iter().chain(zab.proposed_ensemble());
        if id != self.me && lists.into_iter().any(|list| list.member(id).is_some()) {
            self.record_status(cx, id, status, &own);
            self.review(cx, zab);
            self.remember_directory(zab, id, status, &own);
        }
        self.is_due = true;
        own
    }

    fn record_status(
        &mut self,
        cx: &mut Step,
        id: ServerId,
        status: Option<&MemberStatus>,
        own: &MemberStatus,
    ) {
        let peer = self.peers.entry(id).or_default();
        let was_serving = peer.status.as_ref().is_some_and(|status| status.is_serving);
        peer.status = status.cloned();
        peer.expires = None;
        let Some(status) = &mut peer.status else {
            return;
        };
        status
            .directories
            .extend(status.remembered.map(|directory| (self.me, directory)));
        self.auditor.on_status(id);
        let actions = &mut cx.signals.admission.actions;
        let relation = relation(own, status);
        if status.is_serving && !was_serving && self.verdict.part(self.me) == Abstainer {
            // It may have asked for a leader long ago.
            self.for_zab.push(Event::Participate(Abstainer));
        }
        if relation == Relation::Shared
            && !own.is_degraded
            && agrees(&positions(own), status) == Some(false)
        {
            self.auditor.suspect(!own.is_serving);
        }
        // A deposed leader is behind a member that has been in a later epoch of the same history.
        let is_other = relation == Relation::Forked
            || (own.is_serving && relation == Relation::Behind && !may_join(status, own));
        let was_logged = std::mem::replace(&mut peer.is_logged, is_other && own.is_serving);
        if peer.is_logged && !was_logged {
            // The evidence must outlast the quorum that is serving now.
            self.ledger.record.committed = own.committed;
            let theirs = describe(status);
            let ours = describe(own);
            let text = format!(
                "server {} has {theirs}, and this server has {ours}. See that server's log",
                id.0
            );
            actions.push(Action::Report(Finding::OtherHistory, text));
        }
        if is_other && is_other_cluster(own, status) {
            peer.expires = Some(cx.now.monotonic + Millis(5 * POLL_MAX.0));
            actions.extend([
                Action::SendStatus {
                    to: id,
                    wants_response: false,
                },
                Action::Disconnect(id),
            ]);
        }
        actions.extend(is_other.then_some(Action::Refused));
    }

    /// Another directory replaces the remembered one only once it has served.
    fn remember_directory(
        &mut self,
        zab: &Zab,
        id: ServerId,
        status: Option<&MemberStatus>,
        own: &MemberStatus,
    ) {
        let known = self.ledger.record.directories.get(&id);
        let is_doubtful = self.verdict.doubtful.contains(&id);
        // A server that has just lost its quorum may not know of the next epoch yet.
        let is_stray =
            |epoch: Epoch| own.is_serving && epoch.0 > own.current_epoch.0.saturating_add(1);
        let directory = match status {
            None if self
                .peers
                .get(&id)
                .and_then(|peer| peer.epoch)
                .is_some_and(is_stray) =>
            {
                Some(
                    known
                        .copied()
                        .filter(|known| *known != 0)
                        .unwrap_or(STRAY_DIRECTORY),
                )
            }
            None => (!is_doubtful).then_some(0),
            Some(status) if known.is_none() => {
                (relation(own, status) != Relation::Forked).then_some(status.directory)
            }
            Some(status) => {
                (status.is_trusted && !is_doubtful && relation(own, status) == Relation::Shared)
                    .then_some(status.directory)
            }
        };
        self.ledger.record.directories.extend(
            directory
                .filter(|_| zab.quorums().is_voter(id))
                .map(|dir| (id, dir)),
        );
    }

    fn check_notification(
        &mut self,
        cx: &mut Step,
        zab: &Zab,
        from: ServerId,
        vote: &mut Notification,
    ) -> Result<(), Refusal> {
        let status = self
            .with_vote
            .take_if(|(of, _)| *of == from)
            .map(|(_, status)| status);
        if status.is_none()
            && from != self.me
            && zab.quorums().is_voter(from)
            && vote.zxid >= Zxid::ZERO
        {
            // A server never votes for one whose epoch is below its own.
            let epoch = &mut self.peers.entry(from).or_default().epoch;
            *epoch = if vote.leader == from {
                Some(vote.peer_epoch)
            } else {
                epoch.map(|e| e.min(vote.peer_epoch))
            };
        }
        let own = self.on_status(cx, zab, from, status.as_ref());
        let relation = status
            .as_ref()
            .map_or(Relation::Shared, |status| relation(&own, status));
        let is_looking = vote.state == PeerState::Looking;
        let is_admitted = match &status {
            // With a leader, Zab only responds, and learns whether the voters have left that
            // leader.
            _ if self.leader.is_some() => {
                relation != Relation::Forked || status.as_ref().is_some_and(|s| may_join(s, &own))
            }
            Some(status) if status.is_serving && !is_looking => may_join(&own, status),
            None if !is_looking => true,
            _ if is_looking && vote.zxid < Zxid::ZERO => true,
            _ if relation == Relation::Forked
                && self.verdict.part(self.me) != Supporter
                && self.verdict.part(from) != Supporter =>
            {
                false
            }
            _ => {
                let takes_part = |server| self.verdict.part(server) != Abstainer;
                takes_part(from)
                    && takes_part(self.me)
                    && self.verdict.part(vote.leader) == Candidate
            }
        };
        let adopts = status
            .as_ref()
            .is_none_or(|status| status.is_serving && may_join(&own, status));
        if matches!(relation, Relation::Forked | Relation::Ahead)
            && !(adopts && relation == Relation::Ahead)
        {
            // The membership of another history must not replace this one's.
            vote.config = None;
        }
        if is_admitted {
            return Ok(());
        }
        // The peer needs this server's status to see why.
        cx.signals
            .admission
            .actions
            .extend(status.map(|_| Action::SendStatus {
                to: from,
                wants_response: false,
            }));
        Err(Refusal::Drop)
    }

    fn check_learner(
        &mut self,
        cx: &mut Step,
        zab: &Zab,
        id: ServerId,
        status: Option<&MemberStatus>,
    ) -> Result<(), &'static str> {
        let own = self.on_status(cx, zab, id, status);
        let epoch = self.peers.get(&id).and_then(|peer| peer.epoch);
        match status {
            None if own.is_serving && epoch > Some(own.current_epoch) => {
                return Err(
                    "it has been in a later epoch than this ensemble; check its data volume",
                );
            }
            Some(status) if own.is_serving && !may_join(status, &own) => return Err(OTHER_HISTORY),
            _ if own.is_serving => {}
            _ if self.verdict.part(id) == Abstainer || self.verdict.part(self.me) != Candidate => {
                return Err("it cannot help to establish this server as the leader");
            }
            Some(status)
                if self.verdict.part(id) != Supporter
                    && relation(&own, status) == Relation::Forked =>
            {
                return Err(OTHER_HISTORY);
            }
            _ => {}
        }
        self.learners
            .extend(self.peers.contains_key(&id).then_some(id));
        Ok(())
    }

    fn check_leader(
        &mut self,
        cx: &mut Step,
        zab: &Zab,
        epoch: Epoch,
        status: Option<&MemberStatus>,
    ) -> Result<(), &'static str> {
        // Zab rejects a second LEADERINFO.
        let Some(leader) = self.leader.filter(|_| zab.report().epoch.is_none()) else {
            return Ok(());
        };
        // An observer master's status must not be taken for its leader's.
        let is_voter = zab.quorums().is_voter(self.me);
        let own = if is_voter {
            self.on_status(cx, zab, leader, status)
        } else {
            self.status(cx, zab)
        };
        let mut plan = Plan::default();
        if let Some(status) = status {
            let is_unverified = self.ledger.record.unverified_after.is_some();
            plan = joining::plan(
                &self.verdict,
                (self.me, &own),
                (leader, status),
                is_unverified,
            )
            .ok_or(OTHER_HISTORY)?;
            if plan.needs_snapshot && !own.is_empty && !own.is_degraded {
                let theirs = describe(status);
                let ours = describe(&own);
                let text = format!(
                    "leader {} has {theirs}, and this server has {ours}. {KEEPS_A_COPY}",
                    leader.0
                );
                cx.signals
                    .admission
                    .actions
                    .push(Action::Report(Finding::Divergence, text));
            }
        }
        self.for_zab
            .extend(plan.needs_snapshot.then_some(Event::ExpectSnapshot {
                disown: plan.disowns,
            }));
        self.ledger.on_offer(
            epoch,
            status,
            &own,
            plan.needs_snapshot || self.has_diverged,
        );
        self.offered_epoch = Some(epoch);
        Ok(())
    }

    /// A leader that reports no terms may have started on an empty disk.
    fn refuse_emptying(&mut self, cx: &mut Step, link: LinkId) -> Result<(), Refusal> {
        if self.ledger.leader_has_terms() {
            return Ok(());
        }
        if !std::mem::replace(&mut self.has_refused_emptying, true) {
            let text = format!(
                "the leader would leave this server without any of its nodes, so this server \
                 stays out. Check the data volumes. To give up this server's data, run `oxkeeper \
                 resolve --discard {}`, which keeps a copy",
                self.config_file
            );
            cx.signals
                .admission
                .actions
                .push(Action::Report(Finding::OtherHistory, text));
        }
        Err(refuse(
            cx,
            link,
            "an empty tree must not replace this server's data",
        ))
    }
}

fn refuse(cx: &mut Step, link: LinkId, why: &'static str) -> Refusal {
    cx.signals.admission.actions.push(Action::Refused);
    Refusal::Close(link, why)
}
