//! Records this member's view of elections and membership changes in the journal. `admin::incident`
//! combines all members' views.

use crate::observability::journal::{Event, Kind};
use crate::peer::shared::PeerShared;
use crate::util::lock::lock;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_machine::time::Instant;
use oxkeeper_types::ensemble::Ensemble;
use oxkeeper_types::{Epoch, ServerId, Zxid};
use oxkeeper_zab::quorum::Quorums;
use oxkeeper_zab::{LinkEnd, RoleChange};

pub(crate) struct RoleEvents {
    me: ServerId,
    /// `None` while this server does not serve.
    leader: Option<(ServerId, Epoch)>,
    stopped_serving: Instant,
    /// Why a link was closed, among the outputs that are being executed.
    pub link_end: Option<LinkEnd>,
    membership: Zxid,
}

impl RoleEvents {
    /// `membership` is the version with which the server has started.
    pub(crate) fn new(me: ServerId, membership: Zxid) -> RoleEvents {
        RoleEvents {
            me,
            leader: None,
            stopped_serving: Instant::now(),
            link_end: None,
            membership,
        }
    }

    pub(crate) fn on_link_closed(&mut self, reason: &LinkEnd) {
        if !matches!(reason, LinkEnd::RoleOver | LinkEnd::Replaced) {
            self.link_end = Some(reason.clone());
        }
    }

    pub(crate) fn on_role(&mut self, shared: &PeerShared, role: RoleChange) {
        match role {
            RoleChange::Leading { epoch } => self.on_serving(shared, self.me, epoch),
            RoleChange::Following {
                leader,
                serving: true,
            }
            | RoleChange::Observing {
                leader,
                serving: true,
            } => {
                let epoch = lock(&shared.server.history.member.status)
                    .as_ref()
                    .map_or(Epoch(0), |status| status.current_epoch);
                self.on_serving(shared, leader, epoch);
            }
            _ => self.on_not_serving(shared),
        }
    }

    /// Records the loss of the leader, if this server was serving.
    fn on_not_serving(&mut self, shared: &PeerShared) {
        let Some((leader, epoch)) = self.leader.take() else {
            return;
        };
        self.stopped_serving = Instant::now();

        // ZooKeeper gives up one zxid earlier.
        let last = Zxid(shared.server.history.synced.load(Relaxed));
        let is_rollover = last.epoch() == epoch && last.counter() >= u32::MAX - 1;
        let text = if is_rollover {
            format!(
                "epoch {} used up its zxids, which forces an election (rollover)",
                epoch.0
            )
        } else {
            self.cause(leader)
        };

        shared.core.incidents.journal.record(Event {
            leader: Some(leader.0),
            is_rollover,
            ..Event::now(Kind::LeaderLost, text)
        });
    }

    /// Records the election and the length of the outage, unless this server was serving already.
    fn on_serving(&mut self, shared: &PeerShared, leader: ServerId, epoch: Epoch) {
        if self.leader.replace((leader, epoch)).is_none() {
            let text = format!("server {} leads epoch {}", leader.0, epoch.0);
            let joined = Event::lasting(
                Kind::Election,
                self.stopped_serving.elapsed().as_millis() as i64,
                text,
            );
            shared.core.incidents.journal.record(Event {
                leader: Some(leader.0),
                epoch: Some(epoch.0),
                ..joined
            });
        }
    }

    fn cause(&self, ServerId(leader): ServerId) -> String {
        let ServerId(me) = self.me;
        match &self.link_end {
            Some(LinkEnd::DiskSilent) => {
                format!("the disk of server {me} did not respond for syncLimit ticks")
            }
            Some(LinkEnd::Misbehaved(reason)) => {
                format!("a peer of server {me} violated the protocol: {reason}")
            }
            _ if leader == me => format!("leader {me} lost its quorum or stepped down"),
            Some(LinkEnd::Silent | LinkEnd::Unheard) => {
                format!("leader {leader} stopped responding to server {me}")
            }
            _ => format!("the connection of server {me} to leader {leader} closed"),
        }
    }

    pub(crate) fn on_membership(&mut self, shared: &PeerShared, active: &Ensemble) {
        // A new leader gives a configured membership the first zxid of its epoch.
        if active.version() > self.membership && active.version().counter() > 0 {
            self.membership = active.version();
            let voters = Quorums::of(active).voters();
            let observers = Vec::from_iter(
                active
                    .members()
                    .keys()
                    .filter(|id| !voters.contains(id))
                    .map(|id| id.0),
            );

            let version = active.version();
            let voters = Vec::from_iter(voters.iter().map(|id| id.0));
            let text = format!(
                "the membership changed at {version}: voters {voters:?}, observers {observers:?}"
            );
            shared.core.incidents.journal.note(Kind::Membership, text);
        }
    }
}
