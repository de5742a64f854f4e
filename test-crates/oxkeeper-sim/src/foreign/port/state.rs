//! The foreign members, their connections and their events.

use crate::foreign::faulty_peer::FaultyPeer;
use crate::foreign::wire::{Ballots, Link};
use crate::foreign::{Database, Peer, Release};
use crate::network::{ConnKey, Side};
use oxkeeper_proto::election::Notification;
use oxkeeper_types::ServerId;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// An event of a simulated peer.
pub enum PortEvent {
    Wake,
    Written,
    LeaderDialled {
        number: u64,
        attempt: u32,
    },
    ElectionDialled {
        peer: ServerId,
    },
    /// Checks that the server has closed a faulty peer's link.
    CheckClosed(CloseCheck),
}

#[derive(Clone, Copy, Debug)]
pub struct CloseCheck {
    pub faulty_peer: u64,
    pub life: u64,
    /// On the server's monotonic clock.
    pub due_on_server_us: u64,
}

/// A host that runs ZooKeeper.
pub(super) struct ForeignHost {
    pub(super) release: Release,
    /// While no process runs.
    pub(super) history: Database,
    pub(super) life: u64,
    pub(super) member: Option<Member>,
}

/// A running ZooKeeper process.
pub(super) struct Member {
    pub(super) peer: Peer,
    /// The latest notification for each peer.
    pub(super) last: BTreeMap<ServerId, Notification>,
    pub(super) election: BTreeMap<ServerId, u64>,
    pub(super) dialling: BTreeSet<ServerId>,
    pub(super) dial: Option<(ServerId, u64)>,
    pub(super) wake_at: u64,
}

/// A ZooKeeper member's end of a connection.
pub(super) struct End {
    pub(super) h: usize,
    pub(super) key: ConnKey,
    pub(super) side: Side,
    pub(super) received: Stream,
}

pub(super) enum Stream {
    Link(Link),
    Ballots(Ballots),
}

#[derive(Default)]
pub struct ForeignPeers {
    pub(super) hosts: BTreeMap<usize, ForeignHost>,
    pub(super) ends: BTreeMap<u64, End>,
    pub(super) faulty_peers: BTreeMap<u64, FaultyLink>,
    /// Seeds of the faulty leaders that intercept the next learners' connections.
    pub(super) faulty_leaders: VecDeque<u64>,
    /// Seeds of forged votes, sent when their server next looks for a leader.
    pub(super) forged_votes: Vec<(usize, u64)>,
}

impl ForeignPeers {
    pub fn is_foreign(&self, server: ServerId) -> bool {
        self.hosts
            .contains_key(&(server.0 as usize).wrapping_sub(1))
    }
}

/// A faulty peer's link to an Oxkeeper server.
pub(super) struct FaultyLink {
    pub peer: FaultyPeer,
    pub of: usize,
    pub key: ConnKey,
    pub side: Side,
    pub(super) received: Link,
}
