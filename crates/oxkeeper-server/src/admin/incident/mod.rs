//! The incident commands: `top clients`, `top paths`, `sessions`, `session`, `owner`,
//! `kill-session`, `limit`, `changes`, `events` and `status`.
//!
//! The client port, the AdminServer and the console all pass a name and URL-encoded parameters to
//! [`Service::run`]. It checks the caller's rights, queries every member, and combines the
//! responses. The result is a JSON object with `rows`, `notes` and `partial`.

mod changes;
mod events;
pub(crate) mod four_letter_client;
mod growth;
mod limit;
pub(crate) mod members;
mod owner;
mod parameters;
mod recorder;
mod scans;
mod sessions;
mod status;
mod timeline;
mod top;

pub use events::{StoredEventsError, stored_events};

use super::ServerInfo;
use super::report::Reporter;
use crate::observability::audit_log::AuditQueue;
use crate::observability::journal::Journal;
use crate::peer::shared::PeerShared;
use crate::shared::connection::handle::ConnectionHandle;
use crate::shared::history::StorageContext;
use crate::shared::incidents::{
    Caller, QueryService, has_all_permissions, identity_text, reads_everything,
};
use crate::shared::server_state::ServerState;
use oxkeeper_export::internal::{Rejection, Remarks, encode};
use oxkeeper_machine::sync::{Arc, Mutex, RwLockReadGuard, Weak};
use oxkeeper_replica::output::Mode;
use oxkeeper_replica::{State, auth};
use oxkeeper_storage::Disk;
use oxkeeper_tree::{Node, Tree};
use oxkeeper_types::{Perms, SessionId, Zxid};
use parameters::Parameters;
use serde_json::Value;
use std::sync::OnceLock;

/// The items that a command visits per acquisition of the read lock.
const SLICE_ITEMS: usize = 500;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ErrorKind {
    Invalid,
    Forbidden,
    NotFound,
    Unavailable,
}

#[derive(Debug)]
pub(crate) struct Error(pub ErrorKind, pub String);

type Result<T = Value> = std::result::Result<T, Error>;

/// The notes that a command collects for its result.
#[derive(Default)]
struct Notes {
    texts: Vec<String>,
    is_partial: bool,
}

impl Notes {
    fn add(&mut self, text: impl Into<String>) {
        self.texts.push(text.into());
    }

    /// Adds the reason why the result is incomplete.
    fn lack(&mut self, text: impl Into<String>) {
        self.add(text);
        self.is_partial = true;
    }

    /// `fields` must be an object.
    fn attach(self, fields: Value) -> Value {
        Remarks::new(self.texts, self.is_partial).attach(fields)
    }
}

pub(crate) struct Service {
    pub reporter: Arc<Reporter>,
    pub info: ServerInfo,
    storage: StorageContext,
    peers: Option<Arc<PeerShared>>,
    audit: Option<Arc<AuditQueue>>,
    /// Without access to the space reserve.
    disk: Arc<dyn Disk>,
    /// The scheme and port of this server's web console, if it has one.
    pub console: OnceLock<(&'static str, u16)>,
    growth: Mutex<growth::Baselines>,
    scans: scans::Scans,
    /// Held while the journal is stored. True after a failure, so that it is logged once.
    storing: Mutex<bool>,
    probe_tls: four_letter_client::ProbeTls,
    this: Weak<Service>,
}

impl Service {
    /// It serves only the console's status page until [`Service::start`].
    pub(crate) fn new(
        reporter: Arc<Reporter>,
        info: ServerInfo,
        (storage, disk): (StorageContext, Arc<dyn Disk>),
        peers: Option<Arc<PeerShared>>,
        audit: Option<Arc<AuditQueue>>,
    ) -> Arc<Service> {
        Arc::new_cyclic(|this| Service {
            reporter,
            info,
            storage,
            peers,
            audit,
            disk,
            console: OnceLock::new(),
            growth: Mutex::default(),
            scans: scans::Scans::default(),
            storing: Mutex::default(),
            probe_tls: four_letter_client::ProbeTls::default(),
            this: this.clone(),
        })
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.journal().is_enabled()
    }

    /// Runs a command. It blocks for a few seconds at most.
    pub(crate) fn run(&self, caller: &Caller, name: &str, query: &str) -> Result {
        self.check(caller, name, query)?;

        let mut parameters = Parameters::new(query);
        match name {
            "kill_session" => return self.kill_session(caller, parameters),
            "limit" => return self.limit(caller, query),
            _ => {}
        }

        let mut notes = Notes::default();
        if !self.has_leader() && !works_without_quorum(name) {
            notes.lack(format!(
                "server {} has no leader, so its data may be out of date",
                self.own_id()
            ));
        }

        let command = match name {
            "top_clients" => Service::top_clients,
            "top_paths" => Service::top_paths,
            "sessions" => Service::sessions,
            "session" => Service::session,
            "owner" => Service::owner,
            "events" => Service::events,
            "limits" => Service::limits,
            "status" => Service::status,
            "changes" => Service::changes,
            "export_before" => Service::export_before,
            _ => {
                return Err(Error(
                    ErrorKind::NotFound,
                    format!("this server has no command {name:?}; it may need an upgrade"),
                ));
            }
        };
        let fields = command(self, caller, &mut parameters, &mut notes)?;
        Ok(notes.attach(fields))
    }

    /// Whether the caller may run this command. It does not block, and it audits a refused change.
    pub(crate) fn check(&self, caller: &Caller, name: &str, query: &str) -> Result<()> {
        if !self.is_enabled() {
            return Err(Error(
                ErrorKind::Unavailable,
                "disabled by incidentCommands=false".into(),
            ));
        }
        self.authorise(caller, name)
            .inspect_err(|_| self.audit_refusal(caller, name, query))
    }

    pub(crate) fn audit_refusal(&self, caller: &Caller, name: &str, query: &str) {
        match name {
            "kill_session" => self.audit_kill(caller, Parameters::new(query).session().ok(), false),
            "limit" => self.audit_limit(caller, query, false),
            _ => {}
        }
    }

    /// Such as `10.0.3.7 as digest:ops`.
    fn caller_text(&self, caller: &Caller) -> String {
        let address = caller
            .ids
            .iter()
            .find(|id| id.scheme == "ip")
            .map_or("an unknown address", |id| &id.id);
        let identity = identity_text(&self.server().options.auth, &caller.ids)
            .map(|text| format!(" as {text}"));
        format!("{address}{}", identity.unwrap_or_default())
    }

    fn authorise(&self, caller: &Caller, name: &str) -> Result<()> {
        let server = self.server();
        // Read the flag first: it is set after the tree is synchronised. Before that the ACL may be
        // empty or outdated.
        let is_current = server.mode.has_synchronised();
        if !works_without_quorum(name) {
            if caller.session == Some(SessionId::NONE) {
                return Err(Error(
                    ErrorKind::Invalid,
                    "only `events` and `status` work without a session".into(),
                ));
            } else if !is_current {
                let reason = "this server cannot check the ACL of / until it has synchronised \
                              with a leader; query another member";
                return Err(Error(ErrorKind::Unavailable, reason.into()));
            }
        }

        let state = server.handover.read();
        // The open ACL of an emptied or degraded member proves nothing.
        let oldest = if is_current { Zxid::ZERO } else { Zxid(1) };
        let Some(root) = state
            .tree
            .node("/")
            .filter(|_| state.tree.last_processed() >= oldest)
        else {
            let reason = "this server has no data to check the ACL of / against, so it admits \
                          only the super user; query another member, or run `oxkeeper events \
                          ZOO_CFG` on its host";
            let is_super = reads_everything(&server.options, &caller.ids);
            return if is_super && works_without_quorum(name) {
                Ok(())
            } else {
                Err(Error(ErrorKind::Forbidden, reason.into()))
            };
        };

        if has_all_permissions(&server.options, root.acl(), &caller.ids) {
            return Ok(());
        }
        Err(Error(
            ErrorKind::Forbidden,
            "this needs all permissions (cdrwa) on /; authenticate as an administrator".into(),
        ))
    }

    fn server(&self) -> &ServerState {
        &self.reporter.serving
    }

    fn has_leader(&self) -> bool {
        !matches!(self.server().role(), Mode::Looking | Mode::ReadOnly)
    }

    fn journal(&self) -> &Journal {
        &self.reporter.core.incidents.journal
    }

    /// 0 on a standalone server.
    pub(crate) fn own_id(&self) -> i64 {
        self.info
            .ensemble
            .as_ref()
            .map_or(0, |ensemble| ensemble.my_id.0)
    }

    /// The read lock, for work that takes it again and again.
    fn state(&self) -> RwLockReadGuard<'_, State> {
        self.server().yield_to_waiters();
        self.server().handover.read()
    }

    /// The tree may change between any two items.
    fn for_each<T>(&self, items: impl IntoIterator<Item = T>, mut visit: impl FnMut(&Tree, T)) {
        let mut items = items.into_iter().peekable();
        while items.peek().is_some() {
            let state = self.state();
            items
                .by_ref()
                .take(SLICE_ITEMS)
                .for_each(|item| visit(&state.tree, item));
        }
    }

    fn may(&self, caller: &Caller, perms: Perms, node: Node) -> bool {
        auth::allowed(&self.server().options, Some(node.acl()), perms, &caller.ids)
    }

    /// The length of the longest prefix of `path` that the caller may see. The path was in use at
    /// `since_ms` or later.
    ///
    /// The ACL of a missing node is unknown, so the names below it stay hidden. Its own name is
    /// shown only if its parent has existed all that time: the caller may have recreated a
    /// protected parent.
    fn visible_length(&self, caller: &Caller, tree: &Tree, path: &str, since_ms: i64) -> usize {
        if reads_everything(&self.server().options, &caller.ids) {
            return path.len();
        }

        let mut parent = tree.node("/");
        let mut length = 0;
        for name in path.split('/').skip(1) {
            let Some(node) = parent.filter(|node| self.may(caller, Perms::READ, *node)) else {
                break;
            };
            parent = node.child(name);
            if parent.is_none() && node.stat().ctime >= since_ms {
                break;
            }
            length += 1 + name.len();
        }

        length.max(1).min(path.len())
    }
}

/// The commands that change something.
pub(crate) fn is_change(name: &str) -> bool {
    matches!(name, "kill_session" | "limit")
}

/// The commands that explain a lost quorum. They accept the ACL of `/` in the member's own files.
pub(crate) fn works_without_quorum(name: &str) -> bool {
    matches!(name, "events" | "status")
}

fn to_bytes(result: Result) -> Vec<u8> {
    result
        .unwrap_or_else(|Error(_, text)| encode(Rejection { error: text.into() }))
        .to_string()
        .into_bytes()
}

impl QueryService for Service {
    fn refusal(&self, caller: &Caller, query: &str) -> Option<Vec<u8>> {
        let (name, parameters) = query.split_once('?').unwrap_or((query, ""));
        self.check(caller, name, parameters)
            .err()
            .map(|error| to_bytes(Err(error)))
    }

    fn respond_to_client(&self, caller: &Caller, query: &str) -> Vec<u8> {
        let (name, parameters) = query.split_once('?').unwrap_or((query, ""));
        to_bytes(self.run(caller, name, parameters))
    }

    fn wake(&self, link: &ConnectionHandle) {
        self.reporter.port.io[link.thread].tell(&mut vec![link.conn]);
    }

    fn respond_to_peer(&self, query: &[u8]) -> Vec<u8> {
        serde_json::from_slice(query)
            .map_or(Value::Null, |query| self.local_response(&query))
            .to_string()
            .into_bytes()
    }

    fn on_serving(&self) {
        self.record_first_baseline();
        self.synchronise_limits();
    }
}
