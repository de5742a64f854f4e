//! Connects the ports and the core to the incident commands, which `admin::incident` implements.

use crate::observability::journal::{Journal, shorten};
use crate::observability::traffic::Client;
use crate::shared::connection::handle::ConnectionHandle;
use crate::shared::server_state::ServerState;
use crate::util::lock::lock;
use crate::util::supervisor::Supervisor;
use oxkeeper_incident::records::ClientRecord;
use oxkeeper_machine::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use oxkeeper_machine::sync::{Arc, Weak};
use oxkeeper_replica::auth::{self, user_names};
use oxkeeper_replica::options::{AuthOptions, Options};
use oxkeeper_types::address::socket_text;
use oxkeeper_types::{Acl, Id, Perms, SessionId};
use std::net::SocketAddr;
use std::sync::OnceLock;

/// For each port.
const QUERY_THREADS_MAX: usize = 8;
const IDENTITY_BYTES_MAX: usize = 256;

/// The sender of a query.
#[derive(Clone)]
pub(crate) struct Caller {
    /// `None` over HTTP.
    pub session: Option<SessionId>,
    pub ids: Arc<[Id]>,
}

pub(crate) trait QueryService: Send + Sync {
    /// Blocks, and returns JSON.
    fn respond_to_client(&self, caller: &Caller, query: &str) -> Vec<u8>;
    /// Gives a connection whose query has a result another turn.
    fn wake(&self, link: &ConnectionHandle);
    /// Blocks, and returns JSON.
    fn respond_to_peer(&self, query: &[u8]) -> Vec<u8>;
    /// Called by the core whenever the server begins to serve. It holds no lock.
    fn on_serving(&self);
}

#[derive(Debug, Default)]
pub(crate) struct Incidents {
    pub journal: Journal,
    /// Unset with `incidentCommands=false`.
    pub service: OnceLock<Weak<dyn QueryService>>,
    pub client_queries: QueryThreads,
    pub peer_queries: QueryThreads,
    pub http_queries: QueryThreads,
}

impl Incidents {
    pub fn service(&self) -> Option<Arc<dyn QueryService>> {
        self.service.get()?.upgrade()
    }
}

#[derive(Debug, Default)]
pub(crate) struct QueryThreads(Arc<AtomicUsize>);

impl QueryThreads {
    /// Returns false if too many queries are in progress.
    pub fn spawn(&self, supervisor: &Supervisor, work: impl FnOnce() + Send + 'static) -> bool {
        let running = self.0.clone();
        let counted = move || {
            work();
            running.fetch_sub(1, Relaxed);
        };
        let is_started = self.0.fetch_add(1, Relaxed) < QUERY_THREADS_MAX && supervisor.spawn("query", counted).is_ok();
        if !is_started {
            self.0.fetch_sub(1, Relaxed);
        }
        is_started
    }
}

pub(crate) const EACH_PERMISSION: [Perms; 5] = [Perms::READ, Perms::WRITE, Perms::CREATE, Perms::DELETE, Perms::ADMIN];

/// What makes an administrator, when `acl` is that of `/`.
pub(crate) fn has_all_permissions(options: &Options, acl: &[Acl], ids: &[Id]) -> bool {
    let grants = |permission| auth::allowed(options, Some(acl), permission, ids);
    EACH_PERMISSION.into_iter().all(grants)
}

/// Such as `digest:ann, sasl:ops`. It leaves out addresses and password hashes.
pub(crate) fn identity_text(options: &AuthOptions, ids: &[Id]) -> Option<String> {
    let named = user_names(options, ids).into_iter().filter(|(scheme, user)| *scheme != "ip" && !user.is_empty());
    let mut text = Vec::from_iter(named.map(|(scheme, user)| format!("{scheme}:{user}"))).join(", ");
    shorten(&mut text, IDENTITY_BYTES_MAX);
    Some(text).filter(|text| !text.is_empty())
}

impl ServerState {
    /// Records who is behind a connection. Call it whenever its session or its identities change.
    pub(crate) fn identify(&self, incidents: &Incidents, link: &ConnectionHandle, session: SessionId, ids: &[Id]) {
        let journal = &incidents.journal;
        if !journal.is_enabled() {
            return;
        }
        let identity = identity_text(&self.options.auth, ids);
        let mut client = lock(&link.client);
        // Repeating an auth packet must not push other clients out of the journal.
        if client.as_ref().is_some_and(|known| known.session == session && known.identity == identity) {
            return;
        }
        *client = Some(Arc::new(Client { session, address: link.peer, identity: identity.clone() }));
        if session != SessionId::NONE {
            let after = self.history.synced.load(Relaxed).max(link.figures.last_zxid.load(Relaxed));
            journal.record_client(ClientRecord {
                session: session.0,
                after,
                address: address_text(link.peer),
                identity,
            });
        }
    }
}

/// The console's sessions have no port.
pub(crate) fn address_text(peer: SocketAddr) -> String {
    if peer.port() == 0 { peer.ip().to_string() } else { socket_text(peer) }
}
