//! The state of a server in an election, including learners that finished theirs first and have
//! already connected.

use std::collections::{BTreeMap, BTreeSet};

use oxkeeper_proto::election::Notification;
use oxkeeper_proto::quorum::Packet;
use oxkeeper_types::{Millis, ServerId};

use crate::input::LinkId;
use crate::misbehaved::unexpected;
use crate::output::{LinkEnd, Output};

#[derive(Clone, Debug)]
pub(crate) struct Looking {
    pub since: Millis,
    /// `Some` until the election starts: not before this time, and not until the disk is ready.
    pub begins: Option<Millis>,
    /// When the election restarts with all candidates, see [`crate::failed_leaders`].
    pub exclusion_ends: Option<Millis>,
    /// Learners that connected before our election ended. ZooKeeper does not listen yet, so its
    /// learners redial every 100 ms.
    pub early: BTreeMap<LinkId, Early>,
    /// Voters that follow this server from another round, because it has since stepped down or
    /// restarted. They would wait for `initLimit` although this round needs them, so their
    /// connections are refused, as in ZooKeeper.
    pub strays: BTreeSet<ServerId>,
    /// The leader of each voter whose last notification named one.
    pub leaders: BTreeMap<ServerId, ServerId>,
    /// Each voter's last vote before the election starts, and when it arrived. ZooKeeper does not
    /// respond to a worse vote in the same round, and repeats its own ever more rarely.
    pub early_votes: BTreeMap<ServerId, (Millis, Notification)>,
}

#[derive(Clone, Debug)]
pub(crate) struct Early {
    pub since: Millis,
    pub hello: Option<Packet>,
}

impl Looking {
    pub(crate) fn new(since: Millis, begins: Millis) -> Looking {
        Looking {
            since,
            begins: Some(begins),
            exclusion_ends: None,
            early: BTreeMap::new(),
            strays: BTreeSet::new(),
            leaders: BTreeMap::new(),
            early_votes: BTreeMap::new(),
        }
    }

    /// Records whether `from` follows this server from another round. If so, closes its link so
    /// that it rejoins the election.
    pub(crate) fn on_peer_state(&mut self, from: ServerId, is_astray: bool, out: &mut Vec<Output>) {
        if !is_astray {
            self.strays.remove(&from);
            return;
        }

        self.strays.insert(from);
        let is_from_stray =
            |early: &Early| early.hello.as_ref().and_then(introduced_as) == Some(from);
        let links: Vec<LinkId> = self
            .early
            .iter()
            .filter(|(_, early)| is_from_stray(early))
            .map(|(link, _)| *link)
            .collect();

        for link in links {
            self.close(link, LinkEnd::RoleOver, out);
        }
    }

    /// Holds an early learner's first packet until the election ends.
    pub(crate) fn on_packet(&mut self, link: LinkId, packet: Packet, out: &mut Vec<Output>) {
        let Some(early) = self.early.get_mut(&link) else {
            return;
        };

        if early.hello.is_some() {
            let violation = unexpected("no packet before the leader's response", &packet);
            self.close(link, violation.into(), out);
        } else if introduced_as(&packet).is_some_and(|server| self.strays.contains(&server)) {
            self.close(link, LinkEnd::RoleOver, out);
        } else {
            early.hello = Some(packet);
        }
    }

    /// Closes the links of the early learners that connected at `cutoff` or before.
    pub(crate) fn close_expired(&mut self, cutoff: Millis, out: &mut Vec<Output>) {
        let expired: Vec<LinkId> = self
            .early
            .iter()
            .filter(|(_, early)| early.since <= cutoff)
            .map(|(link, _)| *link)
            .collect();

        for link in expired {
            self.close(link, LinkEnd::Silent, out);
        }
    }

    fn close(&mut self, link: LinkId, reason: LinkEnd, out: &mut Vec<Output>) {
        self.early.remove(&link);
        out.push(Output::CloseLink { link, why: reason });
    }
}

/// The server ID in a FOLLOWERINFO.
fn introduced_as(hello: &Packet) -> Option<ServerId> {
    match hello {
        Packet::FollowerInfo { info, .. } => info.server,
        _ => None,
    }
}
