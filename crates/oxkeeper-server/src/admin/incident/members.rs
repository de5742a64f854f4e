//! The queries between members, and how a query reaches all of them.

use super::{Notes, Service};
use crate::admin::four_letter;
use crate::peer::address::PeerAddress;
use crate::peer::election::queries::{self, TIMEOUT};
use crate::shared::limits::Entry;
use oxkeeper_machine::sync::mpsc::channel;
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_proto::frame::FourLetterWord;
use oxkeeper_types::ServerId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};

/// A member responds with `null` to a query that it does not know.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Query {
    /// The responses to these four-letter words.
    Srvr,
    Dirs,
    /// The URL of the web console, or an empty string.
    Console,
    Events,
    Status,
    /// With the growth of the subtrees below a path, to a depth.
    Traffic {
        growth: Option<(String, usize)>,
    },
    /// All connections, or those of some sessions together with their records.
    Connections {
        sessions: Option<BTreeSet<i64>>,
    },
    Clients {
        sessions: BTreeSet<i64>,
    },
    /// Whether the session is gone.
    KillLocalSession {
        session: i64,
    },
    /// The member adopts the newer entries, and responds with its table.
    Limits {
        entries: Vec<Entry>,
    },
}

pub(crate) enum Response {
    Json(Value),
    /// From ZooKeeper or an older release, with its output for the query's four-letter word if
    /// there is one.
    Unsupported(Option<io::Result<String>>),
    Unreachable(io::Error),
}

impl Query {
    fn four_letter_word(&self) -> Option<&'static str> {
        match self {
            Query::Srvr | Query::Status => Some("srvr"),
            Query::Dirs => Some("dirs"),
            Query::Connections { .. } => Some("cons"),
            _ => None,
        }
    }
}

impl Service {
    pub(super) fn local_response(&self, query: &Query) -> Value {
        let word =
            |word| four_letter::respond_unrestricted(&self.reporter, &self.info, word, None).into();
        match query {
            Query::Srvr => word(FourLetterWord::Srvr),
            Query::Dirs => word(FourLetterWord::Dirs),
            Query::Console => self.console_url().unwrap_or_default().into(),
            Query::Events => json!(self.journal().events()),
            Query::Status => json!(self.local_status()),
            Query::Traffic { growth } => json!(self.local_traffic(growth.as_ref())),
            Query::Connections { sessions } => json!(self.local_connections(sessions.as_ref())),
            Query::Clients { sessions } => json!(self.local_clients(sessions)),
            Query::KillLocalSession { session } => self.kill_local_session(*session).into(),
            Query::Limits { entries } => json!(self.local_limits(entries)),
        }
    }

    fn console_url(&self) -> Option<String> {
        let (scheme, port) = *self.console.get()?;
        let host = self.info.ensemble.as_ref()?.directory.get().own[0]
            .host
            .clone();
        Some(format!("{scheme}://{}/ui/", PeerAddress { host, port }))
    }

    pub(super) fn query_member(&self, member: ServerId, query: &Query) -> Response {
        let Some(peers) = self.peers.as_ref().filter(|_| member.0 != self.own_id()) else {
            return Response::Json(self.local_response(query));
        };

        let response = queries::query(peers, member, json!(query).to_string().as_bytes());
        match response.map(|json| serde_json::from_slice(&json)) {
            Ok(Ok(Value::Null) | Err(_)) => Response::Unsupported(None),
            Ok(Ok(value)) => Response::Json(value),
            Err(error) if error.kind() == ErrorKind::Unsupported => Response::Unsupported(
                query
                    .four_letter_word()
                    .and_then(|word| self.send_four_letter_word(member, word)),
            ),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                Response::Unreachable(ErrorKind::TimedOut.into())
            }
            Err(error) => Response::Unreachable(error),
        }
    }

    /// Queries the other members in parallel, and runs `meanwhile`.
    pub(crate) fn query_others(
        &self,
        query: &Query,
        meanwhile: impl FnOnce(),
    ) -> BTreeMap<ServerId, Response> {
        self.query_selected(query, |_| true, meanwhile)
    }

    /// Like [`Service::query_others`], for some of them.
    pub(super) fn query_selected(
        &self,
        query: &Query,
        is_selected: impl Fn(ServerId) -> bool,
        meanwhile: impl FnOnce(),
    ) -> BTreeMap<ServerId, Response> {
        let deadline = Instant::now() + TIMEOUT + Duration::from_millis(500);
        let members = self
            .peers
            .iter()
            .flat_map(|peers| Vec::from_iter(peers.directory.get().members.keys().copied()));

        let mut responses = BTreeMap::new();
        let (sender, received) = channel();
        for member in members.filter(|member| member.0 != self.own_id() && is_selected(*member)) {
            let service = self.this.upgrade().expect("it is in use");
            let query = query.clone();
            let sender = sender.clone();
            // A thread each, because a name lookup cannot be cancelled.
            let work = move || drop(sender.send((member, service.query_member(member, &query))));
            let started = self.reporter.core.supervisor.spawn("query-peer", work);
            responses.insert(
                member,
                Response::Unreachable(started.err().unwrap_or(ErrorKind::TimedOut.into())),
            );
        }
        drop(sender);

        meanwhile();
        while let Ok((member, response)) =
            received.recv_timeout(deadline.saturating_duration_since(Instant::now()))
        {
            responses.insert(member, response);
        }
        responses
    }

    /// The responses of all members, including this one, by ID. `missing` names what a silent
    /// member leaves out. `fallback` reads the output of the query's four-letter word.
    pub(super) fn query_all<T: DeserializeOwned>(
        &self,
        query: &Query,
        (notes, missing): (&mut Notes, &str),
        fallback: impl Fn(&str) -> Option<T>,
    ) -> BTreeMap<i64, T> {
        let mut own = Value::Null;
        let mut responses = self.query_others(query, || own = self.local_response(query));
        responses.insert(ServerId(self.own_id()), Response::Json(own));

        let mut decoded = BTreeMap::new();
        for (ServerId(id), response) in responses {
            let older = format!(
                "server {id} runs ZooKeeper or an older release, or has incidentCommands=false"
            );
            let value = match response {
                Response::Json(json) => serde_json::from_value(json).map_err(|_| older),
                Response::Unsupported(None) => Err(older),
                Response::Unsupported(Some(Err(error))) => Err(format!(
                    "{older}, and its client port is unreachable ({error})"
                )),
                Response::Unsupported(Some(Ok(text))) => match fallback(&text) {
                    Some(value) => {
                        notes.lack(format!("{older}; it reports no identities or watches"));
                        Ok(value)
                    }
                    None => Err(format!(
                        "{older}, and is not serving or does not allow {} (4lw.commands.whitelist)",
                        query.four_letter_word().unwrap_or_default()
                    )),
                },
                Response::Unreachable(error) => Err(format!(
                    "server {id} is unreachable on its election port ({error})"
                )),
            };

            match value {
                Ok(value) => drop(decoded.insert(id, value)),
                Err(reason) => notes.lack(format!("{reason}: its {missing} are missing")),
            }
        }

        decoded
    }
}
