//! Resolves this server's own host names periodically, so that its listeners can follow a change of
//! its IP address.

use super::address::PeerAddress;
use super::listeners::Port;
use super::shared::PeerShared;
use crate::util::lock::lock;
use oxkeeper_machine::sync::{Arc, Mutex};
use oxkeeper_machine::time::Instant;
use std::net::SocketAddr;

/// One of this server's addresses in the membership, and what it resolves to: nothing if the lookup
/// failed.
pub(super) struct OwnAddress {
    pub port: Port,
    pub endpoint: PeerAddress,
    pub found: Vec<SocketAddr>,
}

pub(super) struct OwnNames {
    /// When the next lookup starts; `None` while one is in progress.
    pub due: Option<Instant>,
    finished: Arc<Mutex<Option<Vec<OwnAddress>>>>,
}

impl OwnNames {
    pub(crate) fn new(shared: &PeerShared) -> OwnNames {
        OwnNames {
            due: Some(Instant::now() + shared.options.silence_limit()),
            finished: Arc::default(),
        }
    }

    /// Starts a lookup if one is due, and returns the result of one that has finished.
    pub(crate) fn poll(
        &mut self,
        shared: &Arc<PeerShared>,
        now: Instant,
    ) -> Option<Vec<OwnAddress>> {
        let next = now + shared.options.silence_limit();
        match self.due {
            None => {
                let addresses = lock(&self.finished).take()?;
                self.due = Some(next);

                // A reconfiguration may have replaced the names meanwhile.
                let is_current = addresses
                    .iter()
                    .map(|own| (own.port, own.endpoint.clone()))
                    .eq(own_endpoints(shared));
                is_current.then_some(addresses)
            }
            Some(due) if due <= now => {
                let has_started = self.start(shared);
                self.due = if has_started { None } else { Some(next) };
                None
            }
            Some(_) => None,
        }
    }

    /// Resolves on a new thread, because lookups block. Returns false if there is nothing to
    /// resolve, or no thread.
    fn start(&self, shared: &Arc<PeerShared>) -> bool {
        let endpoints = own_endpoints(shared);
        let is_fixed = endpoints
            .iter()
            .all(|(_, endpoint)| endpoint.literal().is_some());
        if is_fixed
            || shared.options.listen_on_all
            || endpoints.iter().any(|(_, endpoint)| endpoint.is_wildcard())
        {
            return false;
        }

        let woken = shared.clone();
        let finished = self.finished.clone();
        let work = move || {
            let resolve = |(port, endpoint): (Port, PeerAddress)| OwnAddress {
                port,
                found: endpoint.look_up().unwrap_or_default(),
                endpoint,
            };
            let addresses = endpoints.into_iter().map(resolve).collect();
            *lock(&finished) = Some(addresses);
            woken.tell(|_| {});
        };
        shared.core.supervisor.spawn("name-lookup", work).is_ok()
    }
}

fn own_endpoints(shared: &PeerShared) -> Vec<(Port, PeerAddress)> {
    let directory = shared.directory.get();
    let of_port = |port| {
        directory
            .own_places(port == Port::Election)
            .into_iter()
            .map(move |endpoint| (port, endpoint))
    };
    [Port::Election, Port::Quorum]
        .into_iter()
        .flat_map(of_port)
        .collect()
}
