//! Keeps the votes, epochs and handshakes of another history away from consensus.
//!
//! [`oxkeeper_storage::recovery::decision`] decides. This module applies the result and logs it.

use super::link::{PeerLink, Side};
use super::shared::PeerShared;
use crate::observability::journal::Kind;
use crate::shared::core_queue::CoreEvent;
use crate::shared::member_history::{MemberState, Repair};
use crate::util::lock::lock;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_proto::election::{Notification, PeerState};
use oxkeeper_proto::quorum::Packet;
use oxkeeper_replica::Input;
use oxkeeper_storage::recovery::decision::{self, Distrust, Relation, Tail};
use oxkeeper_tree::Tree;
use oxkeeper_types::ensemble::{Ensemble, MemberRules};
use oxkeeper_types::history::MemberStatus;
use oxkeeper_types::limits::ELECTION_STRANGERS_MAX;
use oxkeeper_types::{Epoch, ServerId, Zxid};
use oxkeeper_zab::quorum::Quorums;
use std::collections::{BTreeMap, BTreeSet};

const ADVICE: &str = "No data was changed. Check the data volume and the server lines of both. To keep the other one's \
                      history, stop the server whose data you give up and run `oxkeeper rejoin ZOO_CFG` there, which moves \
                      its files aside";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    Admit,
    Other(Relation),
    /// One of the two has been in a later epoch than the working quorum of the other.
    LaterEpoch,
    /// It reports no status, and its epoch may come from another ensemble.
    Unexplained(Epoch),
    Distrusted(Distrust),
}

#[derive(Default)]
pub(crate) struct HistoryGate {
    /// The peers that are not admitted.
    verdicts: BTreeMap<ServerId, Verdict>,
    /// What was last logged about each.
    logged: BTreeMap<ServerId, Verdict>,
    /// For peers without a status: the highest `currentEpoch` that their votes allow.
    epochs: BTreeMap<ServerId, Epoch>,
    /// The connected members whose last status was not ahead of this server's.
    not_ahead: BTreeSet<ServerId>,
}

impl PeerShared {
    pub(super) fn status_for(&self, peer: ServerId) -> MemberStatus {
        self.with_history(|state, tree| state.status(tree, peer))
    }

    pub(super) fn with_history<T>(&self, work: impl FnOnce(&mut MemberState, &Tree) -> T) -> T {
        let replicated = self.server.handover.read();
        self.server.history.member.update(|state| work(state, &replicated.tree))
    }

    /// Has the core give up this server's data, and logs why.
    pub(super) fn repair(&self, repair: Repair, why: &str, advice: &str) -> bool {
        let is_new = self.server.history.member.update(|state| state.request_repair(repair, why));
        if is_new {
            tracing::error!("{why}. {advice}");
            self.server.history.incidents.journal.note(Kind::Repair, format!("{why}. {advice}"));
            self.core.put_one(CoreEvent::Input(Input::Tick));
        }
        is_new
    }

    /// Records a peer's status, and decides whether to admit the peer.
    pub(super) fn check_peer(&self, peer: ServerId, status: Option<&MemberStatus>) -> Verdict {
        let is_member = self.directory.get().is_member(peer);
        let (own, verdict) = self.with_history(|state, tree| {
            let own = state.status(tree, peer);
            let is_not_ahead = is_member && status.is_some_and(|status| !decision::is_ahead(status, &own));
            let has_latest = lock(&self.gate).has_latest(state, peer, is_not_ahead) || own.is_serving;
            let unexplained =
                lock(&self.gate).epochs.get(&peer).copied().filter(|epoch| decision::is_unexplained(*epoch, &own));
            let verdict = match status {
                Some(status) => verdict(&own, status, has_latest),
                None => unexplained.map_or(Verdict::Admit, Verdict::Unexplained),
            };
            if verdict != Verdict::Admit {
                state.peers.remove(&peer);
                // The evidence must outlast the quorum that is serving now.
                if unexplained.is_some() && own.remembered.is_none_or(|directory| directory == 0) {
                    state.remember(peer, decision::STRAY_DIRECTORY);
                }
                if own.is_serving && !lock(&self.gate).logged.contains_key(&peer) {
                    state.remember_committed(own.committed);
                }
            } else if is_member {
                state.peers.insert(peer, status.cloned());
                // Another directory replaces the remembered one only once it has served.
                if own.remembered.is_none() || status.is_none_or(|status| status.is_trusted) {
                    state.remember(peer, status.map_or(0, |status| status.directory));
                }
            }
            (own, verdict)
        });
        let is_new = lock(&self.gate).record(peer, verdict);
        if let Verdict::Unexplained(epoch) = verdict {
            self.on_unexplained(peer, epoch, &own, is_new);
        }
        let Some(status) = status else { return verdict };
        if verdict != Verdict::Admit {
            self.on_refused(peer, verdict, &own, status, is_new);
        }
        if matches!(verdict, Verdict::Admit | Verdict::Distrusted(_)) && is_member {
            self.check_own_data(peer, &own, status);
        }
        verdict
    }

    fn on_unexplained(&self, peer: ServerId, epoch: Epoch, own: &MemberStatus, is_new: bool) {
        self.server.history.member.refused_messages.fetch_add(1, Relaxed);
        if is_new {
            tracing::error!(
                "server {} runs ZooKeeper or an older release in epoch {}, and this server has {}. Its data may be \
                 another ensemble's, so this server follows it only once it has a quorum. {ADVICE}",
                peer.0,
                epoch.0,
                describe(own)
            );
        }
    }

    fn on_refused(&self, peer: ServerId, verdict: Verdict, own: &MemberStatus, status: &MemberStatus, is_new: bool) {
        let member = &self.server.history.member;
        let both = format!("server {} has {}, and this server has {}", peer.0, describe(status), describe(own));
        let text = match verdict {
            Verdict::Admit | Verdict::Unexplained(_) => return,
            Verdict::Distrusted(_) if !is_new => return,
            Verdict::Distrusted(why) => {
                return tracing::warn!(
                    "ignoring the votes of server {} until a leader has repaired it: {}. If too few other servers are \
                     left to elect one, stop it and run `oxkeeper verify --accept-data-loss-after ZXID ZOO_CFG` there",
                    peer.0,
                    reason(why)
                );
            }
            // A leader that has lost its quorum, or a learner that missed an election, looks like this for a moment.
            Verdict::LaterEpoch if own.confirmed().is_some() && own.identity == status.identity => return,
            Verdict::LaterEpoch => {
                format!("{both}. The later epoch is not from the ensemble that is serving. {ADVICE}")
            }
            Verdict::Other(Relation::Ancestor | Relation::Descendant) => format!(
                "{both}. One began with a restore, a membership override or an empty start. The older or empty history \
                 follows the other once that has a quorum, and keeps a copy of its files. {ADVICE}"
            ),
            Verdict::Other(_) => {
                format!("{both}. The two histories are incompatible, so they ignore each other. {ADVICE}")
            }
        };
        member.refused_messages.fetch_add(1, Relaxed);
        if !own.is_serving && verdict != Verdict::Other(Relation::Ancestor) {
            member.is_excluded.store(true, Relaxed);
        }
        if is_new {
            tracing::error!("{text}");
        }
    }

    /// Acts on what a peer of the same history shows about this server's data.
    fn check_own_data(&self, peer: ServerId, own: &MemberStatus, status: &MemberStatus) {
        let why =
            |distrust| format!("by the evidence of server {}, this server cannot vote: {}", peer.0, reason(distrust));
        match decision::distrust(own, status) {
            Some(Distrust::Emptied) => {
                let advice = "A leader will repair it. If too few servers have data to elect one, stop this server, run \
                              `oxkeeper verify --accept-data-loss-after 0 ZOO_CFG` and start it again";
                self.repair(Repair::Degrade, &why(Distrust::Emptied), advice);
            }
            Some(Distrust::Standalone) => {
                if self.repair(Repair::Degrade, &why(Distrust::Standalone), KEEPS_A_COPY) {
                    self.server.history.member.divergences.fetch_add(1, Relaxed);
                }
            }
            // The witness may be the one that is out of date, so this server keeps its vote until it meets a leader.
            Some(Distrust::Unknown) | None => {}
        }
        if !own.is_degraded && decision::agrees(&decision::positions(own), status) == Some(false) {
            self.suspect_digest(!own.is_serving);
        }
    }

    /// Call this before [`PeerShared::check_peer`]. A server never votes for one whose epoch is below its own.
    pub(super) fn note_epoch(&self, from: ServerId, vote: &Notification) {
        let is_member = self.directory.get().is_member(from);
        let epochs = &mut lock(&self.gate).epochs;
        if vote.leader == from && is_member {
            epochs.insert(from, vote.peer_epoch);
        } else if let Some(epoch) = epochs.get_mut(&from) {
            *epoch = vote.peer_epoch.min(*epoch);
        }
    }

    /// The notification as consensus may see it.
    pub(super) fn filter_vote(&self, verdict: Verdict, vote: Notification) -> Option<Notification> {
        let has_leader = self.server.history.member.state().leader.is_some();
        let gate = lock(&self.gate);
        let is_looking = vote.state == PeerState::Looking;
        match verdict {
            Verdict::Admit if !is_looking || !gate.verdicts.contains_key(&vote.leader) => Some(vote),
            // Consensus follows it only if its supporters are a quorum of this server's own membership.
            Verdict::Other(Relation::Descendant) | Verdict::Unexplained(_) if !is_looking => {
                Some(Notification { config: None, ..vote })
            }
            // A learner that missed an election still serves in the old epoch, and must learn that the voters have left its
            // leader. While a server has a leader, consensus uses a notification for nothing else.
            Verdict::LaterEpoch if !is_looking && has_leader => Some(Notification { config: None, ..vote }),
            Verdict::Admit | Verdict::Other(Relation::Ancestor) | Verdict::Distrusted(_) | Verdict::LaterEpoch
                if is_looking && has_leader =>
            {
                Some(Notification { config: None, ..without_vote(vote) })
            }
            _ => None,
        }
    }

    /// Checks a packet of the quorum port. The error is the reason to close the connection.
    pub(super) fn check_handshake(&self, link: &PeerLink, packet: &Packet, bytes: &[u8]) -> Result<(), String> {
        let status = || oxkeeper_proto::status::of_handshake(packet, bytes);
        match (packet, link.side) {
            (Packet::FollowerInfo { info, .. } | Packet::ObserverInfo { info, .. }, Side::Leader) => {
                info.server.map_or(Ok(()), |learner| self.check_learner(learner, status()))
            }
            (Packet::LeaderInfo { epoch, .. }, Side::Learner(leader)) if link.is_open() => {
                self.check_leader(leader, *epoch, status())
            }
            // Creating a node needs a committed session, so only a leader that never had this history requests this.
            (Packet::Trunc { zxid }, Side::Learner(_)) if zxid.counter() == 0 => {
                self.refuse_emptying(|old| decision::oldest_node(old).is_some_and(|(created, _)| created > *zxid))
            }
            (Packet::NewLeader { epoch, config: Some(text) }, Side::Learner(_)) => {
                if let Ok(members) = Ensemble::from_text(text, MemberRules { multi_address: true }) {
                    self.server.history.member.state().on_leader_voters(*epoch, Quorums::of(&members).voters());
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn check_learner(&self, learner: ServerId, status: Option<MemberStatus>) -> Result<(), String> {
        let verdict = self.check_peer(learner, status.as_ref());
        let voted_epoch = lock(&self.gate).epochs.get(&learner).copied().filter(|_| status.is_none());
        let mut state = self.server.history.member.state();
        match verdict {
            Verdict::Admit if state.is_serving && voted_epoch > Some(state.current_epoch) => {
                Err("it has been in a later epoch than this ensemble; check its data volume".into())
            }
            Verdict::Admit => {
                if state.peers.contains_key(&learner) {
                    state.learners.insert(learner);
                }
                Ok(())
            }
            // It may be repaired, but it must not help to establish the epoch.
            Verdict::Other(Relation::Ancestor) | Verdict::Distrusted(_) if state.is_serving => Ok(()),
            _ => Err("its data does not belong to this server's history".into()),
        }
    }

    fn check_leader(&self, leader: ServerId, epoch: Epoch, status: Option<MemberStatus>) -> Result<(), String> {
        let had_repair = self.server.history.member.state().wants_snapshot;
        let (verdict, own) = (self.check_peer(leader, status.as_ref()), self.status_for(leader));
        if let Some(status) = &status {
            let tail = decision::tail(&own.terms, own.position.zxid, &status.terms);
            let why = format!("leader {} has {}, and this server has {}", leader.0, describe(status), describe(&own));
            // After a truncation, no transaction may follow whose digest would show that the rest differs too.
            let is_unverified = self.server.history.member.state().is_unverified();
            let has_other_nodes = own.confirmed().is_some()
                && status.confirmed().is_none()
                && own.oldest_node.is_some_and(|node| Some(node) != status.oldest_node);
            let repair = match (verdict, tail) {
                (Verdict::Other(Relation::Descendant), Tail::Unknown | Tail::Conflicting(_)) => Some(Repair::Degrade),
                (Verdict::Admit, Tail::Conflicting(_)) => Some(Repair::Resync),
                (Verdict::Admit, _) if is_unverified && own.position.zxid > status.position.zxid => {
                    Some(Repair::Resync)
                }
                // Its transactions may not belong on top of this server's.
                (Verdict::Admit, Tail::Unknown) if has_other_nodes => Some(Repair::Resync),
                (Verdict::Admit, _) => decision::distrust(&own, status).map(|_| Repair::Resync),
                (Verdict::Other(Relation::Descendant), _) => None,
                _ => return Err("its data does not belong to this server's history".into()),
            };
            if let Some(repair) = repair.filter(|_| !own.is_empty) {
                self.repair(repair, &format!("{why}, which the leader's does not continue"), KEEPS_A_COPY);
            }
        }
        self.server.history.member.update(|state| {
            if state.wants_snapshot && !had_repair {
                return Err("reconnecting to request a snapshot".into());
            }
            state.on_offer(epoch, status.as_ref(), &own);
            Ok(())
        })
    }

    pub(super) fn check_snapshot(&self, new: &Tree) -> Result<(), String> {
        self.refuse_emptying(|old| decision::is_pristine(new) && !decision::is_pristine(old))
    }

    /// A leader that reports no identity may have started on an empty disk.
    fn refuse_emptying(&self, would_empty: impl FnOnce(&Tree) -> bool) -> Result<(), String> {
        if !self.with_history(|state, old| !state.leader_has_identity() && would_empty(old)) {
            return Ok(());
        }
        self.server.history.member.refused_messages.fetch_add(1, Relaxed);
        if lock(&self.gate).record(self.options.me, Verdict::Other(Relation::Ancestor)) {
            tracing::error!("the leader would leave this server without any of its nodes. {ADVICE}");
        }
        Err("an empty tree must not replace this server's data".into())
    }
}

pub(super) const KEEPS_A_COPY: &str =
    "This server will copy the leader's data and keep its own files in a replaced-* directory";

impl HistoryGate {
    /// Returns whether this verdict has not been logged yet.
    fn record(&mut self, peer: ServerId, verdict: Verdict) -> bool {
        if verdict == Verdict::Admit {
            self.verdicts.remove(&peer);
            self.logged.remove(&peer);
            return false;
        }
        if self.logged.len() >= ELECTION_STRANGERS_MAX {
            (self.verdicts, self.logged) = Default::default();
        }
        self.verdicts.insert(peer, verdict);
        self.logged.insert(peer, verdict) != Some(verdict)
    }

    /// Records `peer`'s position, and returns whether no voter can be ahead of this server.
    fn has_latest(&mut self, state: &MemberState, peer: ServerId, is_not_ahead: bool) -> bool {
        if is_not_ahead {
            self.not_ahead.insert(peer);
        } else {
            self.not_ahead.remove(&peer);
        }
        state.voters().iter().all(|voter| *voter == state.me || self.not_ahead.contains(voter))
    }

    /// The next connection under this ID may come from another process.
    pub(super) fn forget(&mut self, peer: ServerId) {
        self.not_ahead.remove(&peer);
        self.verdicts.remove(&peer);
    }
}

fn verdict(own: &MemberStatus, peer: &MemberStatus, has_latest: bool) -> Verdict {
    let is_later =
        |a: &MemberStatus, b: &MemberStatus| b.is_serving && a.current_epoch > b.current_epoch && !a.is_empty;
    match decision::relation(own, peer) {
        Relation::Same if !own.is_degraded && !peer.is_degraded && (is_later(own, peer) || is_later(peer, own)) => {
            Verdict::LaterEpoch
        }
        Relation::Same if !has_latest && decision::is_copy_on_new_disk(peer, own) => {
            Verdict::Distrusted(Distrust::Unknown)
        }
        Relation::Same => decision::distrust(peer, own).map_or(Verdict::Admit, Verdict::Distrusted),
        other => Verdict::Other(other),
    }
}

/// With its vote removed, a LOOKING notification only queries the leader's identity.
pub(super) fn without_vote(vote: Notification) -> Notification {
    Notification { leader: ServerId(i64::MIN), zxid: Zxid::NONE, peer_epoch: Epoch(i64::MIN), ..vote }
}

fn reason(distrust: Distrust) -> &'static str {
    match distrust {
        Distrust::Emptied => "its data directory is empty, and it had another one before",
        Distrust::Unknown => "its data directory was replaced by one of unknown origin",
        Distrust::Standalone => "it took writes as a standalone server while the ensemble took others",
    }
}

fn describe(status: &MemberStatus) -> String {
    let history =
        status.identity.map_or("a history without an ID".to_owned(), |identity| format!("history {}", identity.id));
    let content = match status.position.zxid {
        _ if status.is_empty => "no data".to_owned(),
        Zxid::NONE => "damaged or rolled-back files".to_owned(),
        zxid => format!("zxid {zxid}"),
    };
    format!("{history} ({content}, epoch {})", status.current_epoch.0)
}
