//! Connects the ports and the core to the incident commands, which `admin::incident` implements.

use crate::observability::journal::{Journal, shorten};
use crate::observability::traffic::Client;
use crate::shared::connection::handle::ConnectionHandle;
use crate::shared::limits::Limits;
use crate::shared::server_state::ServerState;
use crate::util::lock::lock;
use crate::util::log_text::write_within_line;
use crate::util::supervisor::Supervisor;
use oxkeeper_incident::records::ClientRecord;
use oxkeeper_machine::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use oxkeeper_machine::sync::{Arc, Weak};
use oxkeeper_replica::auth;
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
    /// `None` over HTTP, and [`SessionId::NONE`] on a connection without a session.
    pub session: Option<SessionId>,
    pub ids: Arc<[Id]>,
}

pub(crate) trait QueryService: Send + Sync {
    /// The JSON for a caller without the rights, who must not occupy a thread. It takes the read
    /// lock.
    fn refusal(&self, caller: &Caller, query: &str) -> Option<Vec<u8>>;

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
    pub limits: Limits,
    /// Unset with `incidentCommands=false`.
    pub service: OnceLock<Weak<dyn QueryService>>,
    pub client_queries: QueryThreads,
    pub peer_queries: QueryThreads,
    pub http_queries: QueryThreads,
}

impl Incidents {
    pub(crate) fn service(&self) -> Option<Arc<dyn QueryService>> {
        self.service.get()?.upgrade()
    }
}

#[derive(Debug, Default)]
pub(crate) struct QueryThreads(Arc<AtomicUsize>);

impl QueryThreads {
    /// Runs `work` on a new thread. Returns false if too many queries are in progress.
    pub(crate) fn spawn(
        &self,
        supervisor: &Supervisor,
        work: impl FnOnce() + Send + 'static,
    ) -> bool {
        let running = self.0.clone();
        let counted = move || {
            work();
            running.fetch_sub(1, Relaxed);
        };

        let is_started = self.0.fetch_add(1, Relaxed) < QUERY_THREADS_MAX
            && supervisor.spawn("query", counted).is_ok();
        if !is_started {
            self.0.fetch_sub(1, Relaxed);
        }
        is_started
    }
}

pub(crate) const EACH_PERMISSION: [Perms; 5] = [
    Perms::READ,
    Perms::WRITE,
    Perms::CREATE,
    Perms::DELETE,
    Perms::ADMIN,
];

/// What makes an administrator, when `acl` is that of `/`.
pub(crate) fn has_all_permissions(options: &Options, acl: &[Acl], ids: &[Id]) -> bool {
    let grants = |permission| auth::allowed(options, Some(acl), permission, ids);
    EACH_PERMISSION.into_iter().all(grants)
}

/// Whether no ACL can keep these identities from reading, as for the super user.
pub(crate) fn reads_everything(options: &Options, ids: &[Id]) -> bool {
    auth::allowed(
        options,
        Some(&[Acl::new(Perms(0), Id::anyone())]),
        Perms::READ,
        ids,
    )
}

/// One line such as `digest:ann, sasl:ops`. It leaves out addresses, passwords and their hashes.
pub(crate) fn identity_text(options: &AuthOptions, ids: &[Id]) -> Option<String> {
    let mut text = String::new();
    for id in ids.iter().filter(|id| id.scheme != "ip") {
        let user = auth::public_user_name(options, id);
        if !user.is_empty() {
            text += &format!("{}{}:", if text.is_empty() { "" } else { ", " }, id.scheme);
            write_within_line(user, &mut text).expect("writing to a string cannot fail");
        }
    }

    shorten(&mut text, IDENTITY_BYTES_MAX);
    Some(text).filter(|text| !text.is_empty())
}

impl ServerState {
    /// Records a connection's client. Call it whenever its session or its identities change.
    pub(crate) fn identify(
        &self,
        incidents: &Incidents,
        link: &ConnectionHandle,
        session: SessionId,
        ids: &[Id],
    ) {
        let journal = &incidents.journal;
        if !journal.is_enabled() {
            return;
        }

        let identity = identity_text(&self.options.auth, ids);
        let mut client = lock(&link.client);
        // Repeating an auth packet must not push other clients out of the journal.
        if client
            .as_ref()
            .is_some_and(|known| known.session == session && known.identity == identity)
        {
            return;
        }

        *client = Some(Arc::new(Client {
            session,
            address: link.peer,
            identity: identity.clone(),
        }));
        if session != SessionId::NONE {
            let after = self
                .history
                .synced
                .load(Relaxed)
                .max(link.figures.last_zxid.load(Relaxed));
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
    if peer.port() == 0 {
        peer.ip().to_string()
    } else {
        socket_text(peer)
    }
}
