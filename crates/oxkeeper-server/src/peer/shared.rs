//! The state shared by the threads that communicate with other servers.

use super::address::Resolved;
use super::auth::PeerAuth;
use super::directory::CurrentDirectory;
use super::election::lease_connections::table::LeaseConnections;
use super::options::PeerOptions;
use super::quorum::link::PeerLink;
use crate::observability::metrics::Metrics;
use crate::shared::core_queue::CoreQueue;
use crate::shared::history::StorageContext;
use crate::util::lock::lock;
use hashbrown::HashMap;
use oxkeeper_machine::net::Waker;
use oxkeeper_machine::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use oxkeeper_machine::sync::{Arc, Mutex};
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_types::{ServerId, Zxid};
use oxkeeper_zab::{LinkId, RoleChange};
use std::collections::BTreeMap;

pub(super) type Links = HashMap<LinkId, Arc<PeerLink>, foldhash::fast::FixedState>;

pub struct PeerShared {
    pub options: PeerOptions,
    pub(crate) auth: PeerAuth,
    pub directory: CurrentDirectory,
    pub core: Arc<CoreQueue>,
    pub server: StorageContext,
    pub metrics: Arc<Metrics>,
    /// Open connections of the quorum port.
    pub links: Mutex<Links>,
    links_made: AtomicU64,
    /// How far a learner may lag and still serve clients: `syncLimit`.
    pub(crate) lag_limit: Duration,
    /// Half a tick.
    pub(crate) ping_interval: Duration,
    /// When this server began to lag after a snapshot, unless it has warned of that.
    pub(super) snapshot_lag_since: Mutex<Option<Instant>>,
    /// The size of the snapshots that are being sent from temporary files.
    pub(super) spooled_bytes: AtomicU64,
    /// A link has had a message of flow control, or has ended.
    pub(super) has_flow_news: AtomicBool,
    /// `observerMasterPort`
    pub(crate) observer_port: Option<u16>,
    pub(crate) is_serving_follower: AtomicBool,
    /// `oraclePath`
    pub(crate) oracle_path: Option<std::path::PathBuf>,
    /// `messageTracker.BufferSize`, if the tracker is enabled.
    pub(crate) tracked_messages: std::sync::OnceLock<usize>,
    pub(super) status_requests: Mutex<Vec<(ServerId, StatusRequest)>>,
    pub(super) lease_connections: LeaseConnections,
    /// Work for the `peers` thread.
    pub inbox: Mutex<PollInbox>,
    pub waker: Waker,
    /// The number of the current dial to a leader. Incrementing it cancels earlier dials.
    pub dial: Mutex<u64>,
    /// A repair request is being served. Only one runs at a time, because it reads the log.
    pub is_answering: AtomicBool,
    /// The version of the membership with which the server has started.
    pub(crate) first_membership: Zxid,
}

/// What the core requests of an election connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum StatusRequest {
    Send {
        wants_response: bool,
    },
    Disconnect,
    /// Replace it, without reporting the peer as down.
    Redial,
}

/// Work that other threads queue for the `peers` thread.
#[derive(Default)]
pub struct PollInbox {
    /// The newest notification for each member, encoded.
    pub frames: BTreeMap<ServerId, Vec<u8>>,
    /// See [`super::election::election_mesh::Mesh::ask`].
    pub questions: BTreeMap<ServerId, Vec<u8>>,
    /// Completed name lookups.
    pub resolved: Vec<Resolved>,
    /// This server's role has changed.
    pub stage: Option<Stage>,
    /// This server's addresses have changed.
    pub moved: bool,
    pub stopping: bool,
}

impl PeerShared {
    pub fn new(
        options: PeerOptions,
        core: Arc<CoreQueue>,
        metrics: Arc<Metrics>,
        server: StorageContext,
        waker: Waker,
    ) -> PeerShared {
        PeerShared {
            directory: CurrentDirectory::new(options.directory.clone()),
            options,
            auth: PeerAuth::default(),
            core,
            server,
            metrics,
            links: Mutex::default(),
            tracked_messages: Default::default(),
            links_made: AtomicU64::new(0),
            lag_limit: Duration::MAX,
            ping_interval: Duration::MAX,
            snapshot_lag_since: Mutex::default(),
            spooled_bytes: AtomicU64::new(0),
            has_flow_news: AtomicBool::new(false),
            observer_port: None,
            is_serving_follower: AtomicBool::new(false),
            oracle_path: None,
            status_requests: Mutex::default(),
            lease_connections: LeaseConnections::default(),
            inbox: Mutex::default(),
            waker,
            dial: Mutex::new(0),
            is_answering: AtomicBool::new(false),
            first_membership: Zxid::ZERO,
        }
    }

    pub(super) fn is_lagging(&self) -> bool {
        self.server.history.member.is_lagging.load(Relaxed)
    }

    /// The backlog beyond which a lagging learner should request a snapshot. `None` if ZooKeeper
    /// may lead next, because it does not count such a learner towards its quorum.
    pub(super) fn snapshot_request_bytes(&self) -> Option<u64> {
        (!self.server.history.member.has_opaque_voter()).then(|| self.core.memory.used())
    }

    pub fn next_link(&self) -> LinkId {
        LinkId(self.links_made.fetch_add(1, Relaxed) + 1)
    }

    /// Updates the inbox of the `peers` thread, and wakes it.
    pub fn tell(&self, change: impl FnOnce(&mut PollInbox)) {
        change(&mut lock(&self.inbox));
        if let Err(error) = self.waker.wake() {
            // The poll has a timeout, so the work is only delayed.
            tracing::warn!("cannot wake the thread of the election port: {error}");
        }
    }

    /// Ends the threads of the ports and of all links.
    pub fn stop(&self) {
        *lock(&self.dial) += 1;
        self.tell(|inbox| inbox.stopping = true);
        let links: Vec<_> = lock(&self.links).values().cloned().collect();
        links.iter().for_each(|link| link.shut_down());
    }
}

/// This server's role, as far as it decides how to treat a learner that connects.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Stage {
    /// No leader is known.
    #[default]
    Looking,
    /// This server leads.
    Leading,
    /// Another server leads.
    Learning,
}

impl Stage {
    pub fn of(role: RoleChange) -> Stage {
        match role {
            RoleChange::Looking => Stage::Looking,
            RoleChange::Preparing { .. } | RoleChange::Leading { .. } => Stage::Leading,
            RoleChange::Following { .. } | RoleChange::Observing { .. } => Stage::Learning,
        }
    }
}
