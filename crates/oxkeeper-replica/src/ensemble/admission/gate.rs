//! Records the peers' statuses, and keeps the notifications and handshakes that the verdict
//! excludes away from Zab.
//!
//! Refusing is always safe, because Zab sees only a lost message or a closed connection. A peer
//! without a status is *opaque*: it runs ZooKeeper or release 0.1.0.

use super::Admission;
use super::joining::{self, Plan};
use super::lineage::{Relation, is_other_cluster, lost_after, may_join, relation};
use super::review::POLL_MAX;
use super::verdict::OPAQUE_DIRECTORY;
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
use std::fmt;

pub(super) const KEEPS_A_COPY: &str =
    "This server will copy the leader's data and keep its own files in a replaced-* directory";

/// Remembered as the directory of a member that has none, once it has shown an epoch that this
/// ensemble never had.
pub const STRAY_DIRECTORY: u64 = u64::MAX;

/// How long the status of another ensemble's server counts after this server has disconnected it.
const FOREIGN_STATUS_LIFETIME: Millis = Millis(5 * POLL_MAX.0);

/// What happens to an input that does not reach Zab.
pub(crate) enum Refusal {
    /// The notification is ignored.
    Drop,
    /// The quorum connection is closed, and the reason is logged.
    Close(LinkId, LinkRefusal),
}

/// Why a quorum connection is closed. In the texts, "it" is the peer.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LinkRefusal {
    OtherHistory,
    LaterEpoch,
    ExcludedByVerdict,
    EmptyTree,
}

impl fmt::Display for LinkRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            LinkRefusal::OtherHistory => "its data does not belong to this server's history",
            LinkRefusal::LaterEpoch => {
                "it has been in a later epoch than this ensemble; check its data volume"
            }
            LinkRefusal::ExcludedByVerdict => {
                "it cannot help to establish this server as the leader"
            }
            LinkRefusal::EmptyTree => "an empty tree must not replace this server's data",
        })
    }
}

impl Admission {
    /// Handles an event from the I/O layer. A status that came with a message is kept until
    /// [`Admission::admit`] sees that message.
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
                if wants_response {
                    cx.signals.admission.actions.push(send_status(peer));
                }
                self.on_status(cx, zab, peer, Some(&status));
            }
            AdmissionEvent::Stored(identity) => {
                self.ledger.stored_identity = identity;
                self.is_due = true;
            }
            AdmissionEvent::EmptySnapshot { link }
                if zab.leader_link() == Some(link) && !is_pristine(cx.tree) =>
            {
                return self.refuse_emptying(cx, link);
            }
            AdmissionEvent::EmptySnapshot { .. } => {}
            AdmissionEvent::Stopping => {
                let committed = self.status(cx, zab).committed;
                self.ledger
                    .on_stopping(committed, &mut cx.signals.admission);
            }
        }
        Ok(())
    }

    /// Sees each input from a peer before Zab does.
    #[inline(always)]
    pub(crate) fn admit(
        &mut self,
        cx: &mut Step,
        zab: &Zab,
        input: &mut Event,
    ) -> Result<(), Refusal> {
        // Each write brings several of these, which must not pay for the call.
        if let Event::Packet { packet, .. } = input
            && let Packet::Request { .. }
            | Packet::Proposal { .. }
            | Packet::Ack { .. }
            | Packet::Commit { .. } = packet
        {
            return Ok(());
        }
        self.check_input(cx, zab, input)
    }

    #[inline(never)]
    fn check_input(&mut self, cx: &mut Step, zab: &Zab, input: &mut Event) -> Result<(), Refusal> {
        match input {
            Event::Packet {
                link,
                packet: Packet::FollowerInfo { info, .. } | Packet::ObserverInfo { info, .. },
            } => {
                let status = self.take_handshake_status(*link);
                let Some(learner) = info.server.filter(|_| zab.leader_link() != Some(*link)) else {
                    return Ok(());
                };
                self.check_learner(cx, zab, learner, status.as_ref())
                    .map_err(|reason| refuse(cx, *link, reason))
            }
            Event::Packet {
                link,
                packet: Packet::LeaderInfo { epoch, .. },
            } if zab.leader_link() == Some(*link) => {
                let status = self.take_handshake_status(*link);
                self.check_leader(cx, zab, *epoch, status.as_ref())
                    .map_err(|reason| refuse(cx, *link, reason))
            }
            // Creating a node needs a committed session, so only a leader that never had this
            // history truncates all nodes away, back to the start of an epoch.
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

    fn take_handshake_status(&mut self, link: LinkId) -> Option<MemberStatus> {
        self.with_handshake
            .take_if(|(of, _)| *of == link)
            .map(|(_, status)| status)
    }

    /// Records what `id` has reported, if it is another member, and brings the verdict up to date.
    /// Returns this server's own status.
    fn on_status(
        &mut self,
        cx: &mut Step,
        zab: &Zab,
        id: ServerId,
        status: Option<&MemberStatus>,
    ) -> MemberStatus {
        let own = self.status(cx, zab);

        let mut memberships = [zab.ensemble()].into_iter().chain(zab.proposed_ensemble());
        let is_peer = id != self.me && memberships.any(|members| members.member(id).is_some());
        if is_peer {
            self.record_status(cx, id, status, &own);
            self.review(cx, zab);
            self.remember_directory(zab, id, status, &own);
        }

        self.is_due = true;
        own
    }

    /// Stores a peer's status, and reacts if it shows another digest or another history.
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

        // Release 0.1.1 reports only the directory that it remembers for the recipient.
        if let Some(directory) = status.remembered {
            status.directories.insert(self.me, directory);
        }
        self.auditor.on_status(id);

        let has_begun_serving = status.is_serving && !was_serving;
        if has_begun_serving && self.verdict.part(self.me) == Abstainer {
            // This server may have last asked for a leader long ago, so it asks again.
            self.for_zab.push(Event::Participate(Abstainer));
        }

        let relation = relation(own, status);
        let is_comparable = relation == Relation::Shared && !own.is_degraded;
        if is_comparable && agrees(&positions(own), status) == Some(false) {
            self.auditor.suspect(!own.is_serving);
        }

        // Being behind is not enough: a deposed leader is behind a member that has been in a later
        // epoch of the same history.
        let cannot_join = own.is_serving && relation == Relation::Behind && !may_join(status, own);
        let is_other_history = relation == Relation::Forked || cannot_join;

        // A serving member logs it once, and again only if it has ceased in between.
        let was_logged = std::mem::replace(&mut peer.is_logged, is_other_history && own.is_serving);
        if !is_other_history {
            return;
        }

        let actions = &mut cx.signals.admission.actions;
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

        // It may have displaced the election connection of the real member with this ID.
        if is_other_cluster(own, status) {
            peer.expires = Some(cx.now.monotonic + FOREIGN_STATUS_LIFETIME);
            actions.extend([send_status(id), Action::Disconnect(id)]);
        }
        actions.push(Action::Refused);
    }

    /// Remembers a voter's directory ID, so that a replaced volume makes that voter doubtful.
    fn remember_directory(
        &mut self,
        zab: &Zab,
        id: ServerId,
        status: Option<&MemberStatus>,
        own: &MemberStatus,
    ) {
        let directory = match status {
            Some(status) => self
                .accepts_directory(id, status, own)
                .then_some(status.directory),
            None => self.directory_of_opaque(id, own),
        };

        if let Some(directory) = directory
            && zab.quorums().is_voter(id)
        {
            self.ledger.record.directories.insert(id, directory);
        }
    }

    /// Whether to remember the directory in `status`. It replaces another only once it has served
    /// in this history, because until then the old ID is the evidence against the voter.
    fn accepts_directory(&self, id: ServerId, status: &MemberStatus, own: &MemberStatus) -> bool {
        let is_first = !self.ledger.record.directories.contains_key(&id);
        if is_first {
            return relation(own, status) != Relation::Forked;
        }

        status.is_trusted
            && !self.verdict.doubtful.contains(&id)
            && relation(own, status) == Relation::Shared
    }

    /// The directory to remember for an opaque peer, or `None` to change nothing. With any but
    /// [`OPAQUE_DIRECTORY`], the peer is doubtful while its epoch is later than the other voters'.
    fn directory_of_opaque(&self, id: ServerId, own: &MemberStatus) -> Option<u64> {
        // A server that has just lost its quorum may not know of the next epoch yet.
        let next_epoch = Epoch(own.current_epoch.0.saturating_add(1));
        let is_stray = own.is_serving && self.opaque_epoch(id) > Some(next_epoch);
        if is_stray {
            return match self.ledger.record.directories.get(&id) {
                None | Some(&OPAQUE_DIRECTORY) => Some(STRAY_DIRECTORY),
                Some(&known) => Some(known),
            };
        }

        let is_doubtful = self.verdict.doubtful.contains(&id);
        (!is_doubtful).then_some(OPAQUE_DIRECTORY)
    }

    /// The highest current epoch that an opaque peer's votes allow.
    fn opaque_epoch(&self, id: ServerId) -> Option<Epoch> {
        self.peers.get(&id).and_then(|peer| peer.epoch)
    }

    /// A vote has the candidate's epoch. A vote for another server still bounds the sender's,
    /// because a server never votes for one whose epoch is below its own.
    fn infer_opaque_epoch(&mut self, from: ServerId, vote: &Notification) {
        let peer = self.peers.entry(from).or_default();
        peer.epoch = if vote.leader == from {
            Some(vote.peer_epoch)
        } else {
            peer.epoch.map(|epoch| epoch.min(vote.peer_epoch))
        };
    }

    /// Records the sender's status, and decides whether Zab sees its notification, and the
    /// membership in it.
    fn check_notification(
        &mut self,
        cx: &mut Step,
        zab: &Zab,
        from: ServerId,
        vote: &mut Notification,
    ) -> Result<(), Refusal> {
        let attached = self.with_vote.take_if(|(of, _)| *of == from);
        let status = attached.as_ref().map(|(_, status)| status);

        let is_opaque_voter = status.is_none() && from != self.me && zab.quorums().is_voter(from);
        if is_opaque_voter && names_candidate(vote) {
            self.infer_opaque_epoch(from, vote);
        }
        let own = self.on_status(cx, zab, from, status);

        let relation = status.map_or(Relation::Shared, |status| relation(&own, status));
        if status.is_some_and(|sender| !accepts_membership(&own, sender, relation)) {
            vote.config = None;
        }

        if self.admits_vote(&own, from, status, relation, vote) {
            return Ok(());
        }

        // The peer needs this server's status to see why.
        if status.is_some() {
            cx.signals.admission.actions.push(send_status(from));
        }
        Err(Refusal::Drop)
    }

    /// Whether Zab may see `vote`. `relation` is that of this server's history to the sender's.
    fn admits_vote(
        &self,
        own: &MemberStatus,
        from: ServerId,
        sender: Option<&MemberStatus>,
        relation: Relation,
        vote: &Notification,
    ) -> bool {
        // With a leader, Zab only responds, and learns whether the voters have left that leader.
        if self.leader.is_some() {
            return relation != Relation::Forked
                || sender.is_some_and(|sender| may_join(sender, own));
        }

        // Searching for an existing leader, or pointing to one, is not part of an election.
        let is_looking = vote.state == PeerState::Looking;
        if is_looking && !names_candidate(vote) {
            return true;
        }
        if !is_looking {
            match sender {
                None => return true,
                Some(sender) if sender.is_serving => return may_join(own, sender),
                // Its leader may not be established yet, so the verdict still applies.
                Some(_) => {}
            }
        }

        // Votes cross a fork only if the verdict has made one side give up its history.
        let parts = [self.verdict.part(self.me), self.verdict.part(from)];
        if relation == Relation::Forked && !parts.contains(&Supporter) {
            return false;
        }

        !parts.contains(&Abstainer) && self.verdict.part(vote.leader) == Candidate
    }

    /// Decides whether to accept the learner that has sent FOLLOWERINFO or OBSERVERINFO.
    fn check_learner(
        &mut self,
        cx: &mut Step,
        zab: &Zab,
        id: ServerId,
        status: Option<&MemberStatus>,
    ) -> Result<(), LinkRefusal> {
        let own = self.on_status(cx, zab, id, status);

        if own.is_serving {
            self.check_joining_learner(id, status, &own)?;
        } else {
            self.check_electing_learner(id, status, &own)?;
        }

        if self.peers.contains_key(&id) {
            self.learners.insert(id);
        }
        Ok(())
    }

    /// A serving quorum accepts any learner, unless that may hold another quorum's commits.
    fn check_joining_learner(
        &self,
        id: ServerId,
        status: Option<&MemberStatus>,
        own: &MemberStatus,
    ) -> Result<(), LinkRefusal> {
        match status {
            None if self.opaque_epoch(id) > Some(own.current_epoch) => Err(LinkRefusal::LaterEpoch),
            Some(status) if !may_join(status, own) => Err(LinkRefusal::OtherHistory),
            _ => Ok(()),
        }
    }

    /// This learner may count towards the quorum of a new epoch. The verdict is checked again,
    /// because it may have changed since the votes were admitted.
    fn check_electing_learner(
        &self,
        id: ServerId,
        status: Option<&MemberStatus>,
        own: &MemberStatus,
    ) -> Result<(), LinkRefusal> {
        let part = self.verdict.part(id);
        if part == Abstainer || self.verdict.part(self.me) != Candidate {
            return Err(LinkRefusal::ExcludedByVerdict);
        }

        // Only a supporter gives up a forked history.
        let is_forked = status.is_some_and(|status| relation(own, status) == Relation::Forked);
        if is_forked && part != Supporter {
            return Err(LinkRefusal::OtherHistory);
        }

        Ok(())
    }

    /// Decides whether to follow the leader whose LEADERINFO offers `epoch`, and prepares Zab and
    /// the ledger for the synchronisation.
    fn check_leader(
        &mut self,
        cx: &mut Step,
        zab: &Zab,
        epoch: Epoch,
        status: Option<&MemberStatus>,
    ) -> Result<(), LinkRefusal> {
        // Zab rejects a second LEADERINFO.
        let Some(leader) = self.leader.filter(|_| zab.report().epoch.is_none()) else {
            return Ok(());
        };

        // An observer master's status must not be taken for its leader's.
        let is_voter = zab.quorums().is_voter(self.me);
        let mut own = if is_voter {
            self.on_status(cx, zab, leader, status)
        } else {
            self.status(cx, zab)
        };

        // An opaque leader synchronises this server by zxids alone.
        let mut plan = Plan::default();
        if let Some(status) = status {
            self.ledger.add_installed_term(&mut own, status);

            let is_unverified = self.ledger.record.unverified_after.is_some();
            plan = joining::plan(
                &self.verdict,
                (self.me, &own),
                (leader, status),
                is_unverified,
            )
            .ok_or(LinkRefusal::OtherHistory)?;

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

            // A leader that is not serving yet reports the loss itself.
            if let Some(shared) = lost_after(&own, status).filter(|_| status.is_serving) {
                let text = format!(
                    "the serving quorum lacks the writes after zxid {shared} that this server \
                     knows to be committed, up to zxid {}. Clients will no longer see them",
                    own.committed
                );
                cx.signals
                    .admission
                    .actions
                    .push(Action::Report(Finding::PossibleLoss, text));
            }
        }

        if plan.needs_snapshot {
            self.for_zab.push(Event::ExpectSnapshot {
                disown: plan.disowns,
            });
        }

        let replaces = plan.needs_snapshot || self.has_diverged;
        self.ledger.on_offer(epoch, status, &own, replaces);
        self.offered_epoch = Some(epoch);
        Ok(())
    }

    /// The leader is about to remove all of this server's nodes. That is refused if it reports no
    /// terms, because it may have started on an empty disk.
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

        Err(refuse(cx, link, LinkRefusal::EmptyTree))
    }
}

/// A server that votes for no candidate sends a negative zxid.
fn names_candidate(vote: &Notification) -> bool {
    vote.zxid >= Zxid::ZERO
}

/// Whether Zab may adopt the sender's membership. That of a history which has forked or lost must
/// not replace this one's. `relation` is that of `own` to `sender`.
fn accepts_membership(own: &MemberStatus, sender: &MemberStatus, relation: Relation) -> bool {
    match relation {
        Relation::Shared | Relation::Behind => true,
        // A serving quorum is not deposed, so this server may have to join it after all.
        Relation::Ahead | Relation::Forked => sender.is_serving && may_join(own, sender),
    }
}

/// Sends this server's status without requesting the peer's.
pub(super) fn send_status(to: ServerId) -> Action {
    Action::SendStatus {
        to,
        wants_response: false,
    }
}

fn refuse(cx: &mut Step, link: LinkId, reason: LinkRefusal) -> Refusal {
    cx.signals.admission.actions.push(Action::Refused);
    Refusal::Close(link, reason)
}
