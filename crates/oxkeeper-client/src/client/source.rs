//! Chooses the next server from a fixed list or from SRV records, which are resolved periodically
//! and when all servers have failed.

use super::connection::Server;
use super::srv::{SrvLookup, SrvRecord};
use crate::core::hosts::{Hosts, Servers};
use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

const REFRESH_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Source {
    /// `None` until the first SRV lookup has succeeded.
    hosts: Option<Hosts>,
    service: Option<Service>,
    /// Results of the background lookups, which end when this is dropped.
    refreshed: watch::Receiver<Vec<Server>>,
}

#[derive(Clone)]
struct Service {
    name: String,
    lookup: Arc<dyn SrvLookup>,
    in_order: bool,
}

/// An SRV lookup that yielded no server.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LookupError {
    #[error("dns-srv://{name}: {error}")]
    Failed { name: String, error: io::Error },
    #[error("dns-srv://{name}: lookup timed out after {} ms", .limit.as_millis())]
    TimedOut { name: String, limit: Duration },
    #[error("dns-srv://{name}: there is no server in the SRV records of this name")]
    NoServers { name: String },
}

impl Source {
    pub(crate) fn new(
        servers: &Servers,
        in_order: bool,
        lookup: Arc<dyn SrvLookup>,
        refresh: Duration,
    ) -> Source {
        let (sender, refreshed) = watch::channel(Vec::new());
        match servers {
            Servers::Hosts(list) => Source {
                hosts: Some(hosts(list.clone(), in_order)),
                service: None,
                refreshed,
            },
            Servers::Srv(name) => {
                let service = Service {
                    name: name.clone(),
                    lookup,
                    in_order,
                };
                if !refresh.is_zero() {
                    tokio::spawn(service.clone().refresh(refresh, sender));
                }
                Source {
                    hosts: None,
                    service: Some(service),
                    refreshed,
                }
            }
        }
    }

    /// Returns the next server and the milliseconds to wait first, or why none is known. `limit`
    /// bounds an SRV lookup.
    pub(crate) async fn next(&mut self, limit: Duration) -> Result<(Server, i64), LookupError> {
        if let (Some(hosts), Ok(true)) = (&mut self.hosts, self.refreshed.has_changed()) {
            let found = self.refreshed.borrow_and_update();
            // An unchanged list must not restart the round.
            if BTreeSet::from_iter(found.iter()) != BTreeSet::from_iter(hosts.all()) {
                hosts.replace(found.clone());
            }
        }

        let needs_lookup = self.hosts.as_ref().is_none_or(Hosts::is_between_rounds);
        if needs_lookup && let Some(service) = &self.service {
            match service.find(limit).await {
                Ok(found) => match &mut self.hosts {
                    Some(hosts) => hosts.replace(found),
                    None => self.hosts = Some(Hosts::in_order(found)),
                },
                // The previous list may still be valid.
                Err(error) if self.hosts.is_none() => return Err(error),
                Err(_) => {}
            }
        }

        Ok(self
            .hosts
            .as_mut()
            .expect("the list is fixed, or a lookup has succeeded")
            .next_server())
    }

    /// Whether every server has been tried since the last working connection.
    pub(crate) fn is_between_rounds(&self) -> bool {
        self.hosts.as_ref().is_some_and(Hosts::is_between_rounds)
    }

    /// The current server list.
    pub(crate) fn hosts(&mut self) -> &mut Hosts {
        self.hosts
            .as_mut()
            .expect("a connection implies a server list")
    }
}

impl Service {
    /// Runs as its own task, so that a slow resolver does not delay a reconnect.
    async fn refresh(self, interval: Duration, results: watch::Sender<Vec<Server>>) {
        while timeout(interval, results.closed()).await.is_err() {
            if let Ok(found) = self.find(REFRESH_TIMEOUT).await {
                results.send_replace(found);
            }
        }
    }

    /// Returns at least one server, by ascending priority and shuffled within each. Weights are
    /// ignored, as in Java's `DnsSrvHostProvider`.
    async fn find(&self, limit: Duration) -> Result<Vec<Server>, LookupError> {
        let name = self.name.clone();
        let mut found = match timeout(limit, self.lookup.lookup(&self.name)).await {
            Ok(Ok(found)) => found,
            Ok(Err(error)) => return Err(LookupError::Failed { name, error }),
            Err(_) => return Err(LookupError::TimedOut { name, limit }),
        };

        found.retain(|record| record.port != 0 && !record.host.is_empty());
        if found.is_empty() {
            return Err(LookupError::NoServers { name });
        }

        if !self.in_order {
            let random = RandomState::new();
            found.sort_by_cached_key(|record| random.hash_one((&record.host, record.port)));
        }
        found.sort_by_key(|record| record.priority);

        Ok(found
            .into_iter()
            .map(|SrvRecord { host, port, .. }| (host, port))
            .collect())
    }
}

fn hosts(list: Vec<Server>, in_order: bool) -> Hosts {
    let seed = RandomState::new().hash_one(&list);
    if in_order {
        Hosts::in_order(list)
    } else {
        Hosts::shuffled(list, seed)
    }
}
