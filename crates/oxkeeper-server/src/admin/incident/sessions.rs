//! `sessions`, `session` and `kill-session`: the replicated sessions, joined with every member's
//! connections.

use super::members::{Query, Response};
use super::parameters::Parameters;
use super::{Error, ErrorKind, Notes, Result, SLICE_ITEMS, Service};
use crate::observability::audit_log::{AdminOperation, AdminRequest};
use crate::observability::journal::Kind;
use crate::shared::incidents::{Caller, address_text};
use crate::util::clock::Clock;
use crate::util::lock::lock;
use oxkeeper_export::internal::{SessionRow, SessionsSummary, encode_result};
use oxkeeper_incident::records::ClientRecord;
use oxkeeper_incident::time::parse_hex;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_replica::Event;
use oxkeeper_tree::{ListCursor, Tree, View, ViewNode};
use oxkeeper_types::{Perms, ServerId, SessionId};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

/// Of a session's ephemeral nodes and watches.
const PATHS_MAX: usize = 200;
const KILL_TIMEOUT: Duration = Duration::from_secs(4);
const KILL_RETRY: Duration = Duration::from_secs(1);
const KILL_POLL: Duration = Duration::from_millis(5);

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Connections {
    open: Vec<Connection>,
    records: Vec<ClientRecord>,
}

#[derive(Default, PartialEq, Debug, Serialize, Deserialize)]
struct Connection {
    session: i64,
    address: String,
    identity: Option<String>,
    connected_ms: Option<i64>,
    timeout_ms: i64,
    received: Option<u64>,
    sent: Option<u64>,
    watches: Option<u64>,
    /// Only if a single session was requested.
    watched_paths: Vec<String>,
}

#[derive(Default)]
pub(super) struct Session {
    /// `None` for a local session.
    global_timeout_ms: Option<i64>,
    ephemerals: u64,
    /// With its server.
    connection: Option<(i64, Connection)>,
    last_known: Option<ClientRecord>,
}

impl Session {
    fn is_open(&self) -> bool {
        self.global_timeout_ms.is_some() || self.connection.is_some()
    }

    fn address(&self) -> Option<&str> {
        self.connection
            .as_ref()
            .map(|(_, open)| &*open.address)
            .or(self.last_known.as_ref().map(|record| &*record.address))
    }

    fn identity(&self) -> Option<&str> {
        self.connection.as_ref().map_or_else(
            || self.last_known.as_ref()?.identity.as_deref(),
            |(_, open)| open.identity.as_deref(),
        )
    }

    fn open(&self) -> Option<&Connection> {
        self.connection.as_ref().map(|(_, open)| open)
    }

    pub(crate) fn to_row(&self, id: i64) -> SessionRow {
        let open = self.open();
        SessionRow {
            session: SessionId(id).to_string().into(),
            server: self.connection.as_ref().map(|(server, _)| *server).into(),
            address: self.address().into(),
            identity: self.identity().into(),
            connected_ms: open.and_then(|open| open.connected_ms).into(),
            timeout_ms: open
                .map(|open| open.timeout_ms)
                .or(self.global_timeout_ms)
                .into(),
            ephemerals: self.ephemerals.into(),
            watches: open.and_then(|open| open.watches).into(),
            received: open.and_then(|open| open.received).into(),
            sent: open.and_then(|open| open.sent).into(),
            ..SessionRow::default()
        }
    }
}

impl Service {
    pub(super) fn local_connections(&self, wanted: Option<&BTreeSet<i64>>) -> Connections {
        let links = Vec::from_iter(lock(&self.reporter.port.links).values().cloned());
        let mut open = Vec::new();
        for link in links {
            let stats = &link.figures;
            let session = link.figures.session.load(Relaxed);
            if session == 0 || wanted.is_some_and(|wanted| !wanted.contains(&session)) {
                continue;
            }

            let identity = lock(&link.client)
                .as_ref()
                .and_then(|client| client.identity.clone());
            let paths_max = if wanted.is_some_and(|wanted| wanted.len() == 1) {
                PATHS_MAX
            } else {
                0
            };
            self.server().yield_to_waiters();
            let watches = self.reporter.watches();
            open.push(Connection {
                session,
                address: address_text(link.peer),
                identity,
                connected_ms: Some(stats.established.load(Relaxed)),
                timeout_ms: stats.timeout_ms.load(Relaxed).into(),
                received: Some(stats.received.load(Relaxed)),
                sent: Some(stats.sent.load(Relaxed)),
                watches: Some(watches.watched_path_count(link.conn) as u64),
                watched_paths: watches
                    .watched_paths(link.conn)
                    .take(paths_max)
                    .map(str::to_owned)
                    .collect(),
            });
        }

        let absent = wanted
            .map(|wanted| wanted - &open.iter().map(|connection| connection.session).collect());
        Connections {
            records: absent
                .filter(|absent| !absent.is_empty())
                .map(|absent| self.local_clients(&absent))
                .unwrap_or_default(),
            open,
        }
    }

    /// All open sessions, or the `wanted` ones whether or not they are open.
    pub(super) fn gather(
        &self,
        wanted: Option<BTreeSet<i64>>,
        notes: &mut Notes,
    ) -> BTreeMap<i64, Session> {
        let mut sessions =
            BTreeMap::from_iter(wanted.iter().flatten().map(|id| (*id, Session::default())));
        let is_listing = wanted.is_none();

        for (server, Connections { open, records }) in self.query_all(
            &Query::Connections { sessions: wanted },
            (notes, "connections"),
            parse_cons,
        ) {
            for connection in open {
                let id = connection.session;
                let session = if is_listing {
                    Some(sessions.entry(id).or_default())
                } else {
                    sessions.get_mut(&id)
                };
                // The old connection of a session that has moved may still be open.
                if let Some(session) = session.filter(|known| {
                    known
                        .open()
                        .is_none_or(|old| old.connected_ms < connection.connected_ms)
                }) {
                    session.connection = Some((server, connection));
                }
            }

            for record in records {
                let is_newer = |known: &&mut Session| {
                    known
                        .last_known
                        .as_ref()
                        .is_none_or(|old| old.after <= record.after)
                };
                if let Some(session) = sessions.get_mut(&record.session).filter(is_newer) {
                    session.last_known = Some(record);
                }
            }
        }

        let global = Vec::from_iter(self.state().tree.sessions().iter());
        for (SessionId(id), timeout) in global {
            let session = if is_listing {
                Some(sessions.entry(id).or_default())
            } else {
                sessions.get_mut(&id)
            };
            if let Some(session) = session {
                session.global_timeout_ms = Some(timeout.0);
            }
        }

        self.for_each(&mut sessions, |tree, (id, session)| {
            session.ephemerals = tree.ephemerals_count_of(SessionId(*id)) as u64
        });
        sessions
    }

    pub(super) fn sessions(
        &self,
        _: &Caller,
        parameters: &mut Parameters,
        notes: &mut Notes,
    ) -> Result {
        let sort = parameters.choice(
            "sort",
            &["session", "ephemerals", "watches", "received", "sent"],
        )?;
        let text = parameters
            .text("q")
            .unwrap_or_default()
            .trim()
            .to_lowercase();
        let offset = parameters.number("offset", 0, 0..=u32::MAX as usize)?;
        let limit = parameters.number("limit", 100, 1..=100_000)?;
        parameters.finish()?;

        let host = text.parse::<IpAddr>().ok();
        let matches = |(id, session): &(i64, Session)| {
            if host.is_some() {
                return session
                    .address()
                    .and_then(|address| address.parse::<SocketAddr>().ok())
                    .map(|peer| peer.ip())
                    == host;
            }
            let id = SessionId(*id).to_string();
            [Some(&*id), session.address(), session.identity()]
                .into_iter()
                .flatten()
                .any(|field| field.to_lowercase().contains(&text))
        };

        let mut sessions = Vec::from_iter(self.gather(None, notes).into_iter().filter(matches));
        sessions.sort_by_key(|(_, session)| {
            Reverse(match sort {
                "ephemerals" => Some(session.ephemerals),
                "watches" => session.open().and_then(|open| open.watches),
                "received" => session.open().and_then(|open| open.received),
                "sent" => session.open().and_then(|open| open.sent),
                _ => None,
            })
        });

        // Sessions may have ended since the previous page.
        let offset = offset.min(sessions.len().saturating_sub(1) / limit * limit);
        let rows = sessions
            .iter()
            .skip(offset)
            .take(limit)
            .map(|(id, session)| session.to_row(*id));
        let summary = SessionsSummary {
            total: sessions.len().into(),
            offset: offset.into(),
        };
        Ok(encode_result(rows, summary))
    }

    fn open_session(&self, id: SessionId, notes: &mut Notes) -> Result<Session> {
        let session = self
            .gather(Some(BTreeSet::from([id.0])), notes)
            .remove(&id.0)
            .unwrap_or_default();
        let reason = match (session.address(), session.identity()) {
            _ if session.is_open() => return Ok(session),
            (Some(address), None) => {
                format!("has closed or expired; it was connected from {address}")
            }
            (Some(address), Some(identity)) => {
                format!("has closed or expired; it was connected from {address} as {identity}")
            }
            (None, _) => {
                "is unknown: it ended long ago or never existed; `sessions` lists the open ones"
                    .to_owned()
            }
        };

        let caveats = notes.texts.iter().map(|note| format!(". Note: {note}"));
        Err(Error(
            ErrorKind::NotFound,
            format!("session {id} {reason}{}", caveats.collect::<String>()),
        ))
    }

    fn describe(&self, caller: &Caller, id: SessionId, session: &Session) -> Value {
        let since_ms = session
            .open()
            .and_then(|open| open.connected_ms)
            .unwrap_or(0);
        let visible = |paths: Vec<String>| {
            let mut shown = BTreeSet::new();
            self.for_each(paths, |tree, path| {
                if self.visible_length(caller, tree, &path, since_ms) == path.len() {
                    shown.insert(path);
                }
            });
            Vec::from_iter(shown).into()
        };

        let ephemerals = self
            .state()
            .tree
            .ephemerals_of(id)
            .take(PATHS_MAX)
            .collect();
        let mut row = session.to_row(id.0);
        row.ephemeral_paths = visible(ephemerals);
        row.watched_paths = visible(
            session
                .open()
                .map(|open| open.watched_paths.clone())
                .unwrap_or_default(),
        );
        encode_result([row], ())
    }

    pub(super) fn session(
        &self,
        caller: &Caller,
        parameters: &mut Parameters,
        notes: &mut Notes,
    ) -> Result {
        let id = parameters.session()?;
        parameters.finish()?;

        let session = self.open_session(id, notes)?;
        if session.connection.is_none() && !notes.is_partial {
            notes.add(
                "it is not connected, and expires unless its client returns within the timeout",
            );
        }
        Ok(self.describe(caller, id, &session))
    }

    /// Visits a list of nodes as it was at one time.
    pub(super) fn visit_list(
        &self,
        list: impl FnOnce(&Tree) -> Result<ListCursor>,
        mut visit: impl FnMut(View, ViewNode),
    ) -> Result<()> {
        let (pin, mut cursor) = {
            let state = self.state();
            (
                self.reporter.port.views.pin(&state.tree),
                list(&state.tree)?,
            )
        };

        while cursor.remaining() > 0 {
            let state = self.state();
            let replaced = || {
                Error(
                    ErrorKind::Unavailable,
                    "the leader has replaced this server's data; try again".into(),
                )
            };
            let view = state.tree.view(pin.id).ok_or_else(replaced)?;
            std::iter::from_fn(|| view.next(&mut cursor))
                .take(SLICE_ITEMS)
                .for_each(|node| visit(view, node));
        }
        Ok(())
    }

    pub(super) fn kill_session(&self, caller: &Caller, mut parameters: Parameters) -> Result {
        let id = parameters
            .session()
            .and_then(|id| parameters.finish().map(|()| id));
        let target = id.as_ref().ok().copied();
        let result = id.and_then(|id| self.kill(caller, id));
        self.audit_kill(caller, target, result.is_ok());
        result
    }

    pub(super) fn audit_kill(&self, caller: &Caller, target: Option<SessionId>, succeeded: bool) {
        if let Some(audit) = &self.audit {
            let session = caller.session;
            let auth = caller.ids.clone();
            let operation = AdminOperation::KillSession { target };
            audit.put_admin(
                Clock::wall(),
                AdminRequest {
                    session,
                    auth,
                    operation,
                    succeeded,
                },
            );
        }
    }

    fn kill(&self, caller: &Caller, id: SessionId) -> Result {
        if caller.session == Some(id) {
            return Err(Error(
                ErrorKind::Invalid,
                format!("{id} is your own session; use `close` to end it"),
            ));
        }

        let mut notes = Notes::default();
        let session = self.open_session(id, &mut notes)?;
        self.check_may_delete_ephemerals(caller, id)?;
        let description = self.describe(caller, id, &session);

        let is_gone = match session
            .connection
            .as_ref()
            .filter(|_| session.global_timeout_ms.is_none())
        {
            Some((server, _)) => {
                let response = self.query_member(
                    ServerId(*server),
                    &Query::KillLocalSession { session: id.0 },
                );
                if let Response::Unsupported(_) = response {
                    let reason = format!(
                        "session {id} is local to server {server}, which cannot end it; stop its \
                         client instead"
                    );
                    return Err(Error(ErrorKind::Invalid, reason));
                }
                matches!(response, Response::Json(Value::Bool(true)))
            }
            // Without a leader the tree may hold uncommitted transactions.
            None => self.kill_until(id, KILL_TIMEOUT, || {
                !self.state().tree.sessions().contains(id) && self.has_leader()
            }),
        };

        let verb = if is_gone { "ended" } else { "tried to end" };
        let victim = session.address().unwrap_or("an unknown address");
        let text = format!(
            "{} {verb} session {id} of {victim}",
            self.caller_text(caller)
        );
        tracing::warn!("kill-session: {}", text.escape_debug());
        self.journal().note(Kind::KillSession, text);

        if !is_gone {
            let reason = "the leader or the session's server did not confirm it in time; check \
                          with `session`, and try again";
            return Err(Error(
                ErrorKind::Unavailable,
                format!("session {id} may still be open: {reason}"),
            ));
        }

        // The session has ended, so the result is complete even if a member did not respond.
        Ok(Notes {
            is_partial: false,
            ..notes
        }
        .attach(description))
    }

    /// Ending a session must not delete what the ACLs protect from the caller.
    fn check_may_delete_ephemerals(&self, caller: &Caller, id: SessionId) -> Result<()> {
        let mut parents = BTreeSet::new();
        let mut node = String::new();
        let ephemerals = |tree: &Tree| Ok(tree.ephemerals_cursor(id));
        self.visit_list(ephemerals, |view, ephemeral| {
            view.write_path(ephemeral, &mut node);
            parents.insert(node[..node.rfind('/').unwrap_or(0).max(1)].to_owned());
        })?;

        let mut denied = None;
        self.for_each(parents, |tree, parent| {
            if tree
                .node(&parent)
                .is_some_and(|node| !self.may(caller, Perms::DELETE, node))
            {
                denied = Some(parent[..self.visible_length(caller, tree, &parent, 0)].to_owned());
            }
        });

        let refusal = |path| {
            format!(
                "session {id} has an ephemeral node below {path} that you lack DELETE permission \
                 for"
            )
        };
        denied.map_or(Ok(()), |path| {
            Err(Error(ErrorKind::Forbidden, refusal(path)))
        })
    }

    /// Global sessions are refused: they end through consensus, on the member that checked the
    /// caller.
    pub(super) fn kill_local_session(&self, session: i64) -> bool {
        let is_connected = || {
            lock(&self.reporter.port.links)
                .values()
                .any(|link| link.figures.session.load(Relaxed) == session)
        };
        let is_local = session != 0 && !self.state().tree.sessions().contains(SessionId(session));
        is_local && self.kill_until(SessionId(session), KILL_RETRY, || !is_connected())
    }

    /// The core ignores the request during a change of leader, so it is repeated.
    fn kill_until(&self, id: SessionId, timeout: Duration, is_gone: impl Fn() -> bool) -> bool {
        let start = Instant::now();
        let mut attempts = 0;
        loop {
            if start.elapsed() >= KILL_RETRY * attempts {
                attempts += 1;
                self.reporter.core.enqueue(Event::KillSession(id));
            }

            let is_running = self.reporter.core.supervisor.sleep(KILL_POLL);
            if is_gone() {
                return true;
            }
            if !is_running || start.elapsed() >= timeout {
                return false;
            }
        }
    }
}

/// `None` if the member does not allow `cons`, or is not serving.
fn parse_cons(text: &str) -> Option<Connections> {
    let open = text.lines().filter_map(parse_connection).collect();
    text.starts_with(" /").then_some(Connections {
        open,
        records: Vec::new(),
    })
}

/// `None` for a connection without a session.
fn parse_connection(line: &str) -> Option<Connection> {
    let (peer, fields) = line.strip_suffix(')')?.split_once('(')?;
    let field = |name| fields.split(',').find_map(|field| field.strip_prefix(name));
    Some(Connection {
        session: parse_hex(field("sid=")?)?,
        timeout_ms: field("to=")?.parse().ok()?,
        address: peer.split_once('/')?.1.rsplit_once('[')?.0.to_owned(),
        connected_ms: field("est=")?.parse().ok(),
        received: field("recved=")?.parse().ok(),
        sent: field("sent=")?.parse().ok(),
        ..Connection::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zookeepers_cons_is_read() {
        let text = " /10.0.0.7:50412[0](queued=0,recved=1,sent=0)\n \
                    /[0:0:0:0:0:0:0:1]:4711[1](queued=0,recved=7,sent=8,sid=0xff00000a1b2c0001,lop=PING,est=1700000000000,to=30000,lcxid=0x2,lzxid=0x5,lresp=9,llat=0)\n\n";
        let expected = Connection {
            session: 0xff00_000a_1b2c_0001_u64.cast_signed(),
            address: "[0:0:0:0:0:0:0:1]:4711".into(),
            connected_ms: Some(1_700_000_000_000),
            timeout_ms: 30_000,
            received: Some(7),
            sent: Some(8),
            ..Connection::default()
        };
        assert_eq!(parse_cons(text).unwrap().open, [expected]);
        assert!(parse_cons("cons is not executed because it is not in the whitelist.\n").is_none());
    }
}
