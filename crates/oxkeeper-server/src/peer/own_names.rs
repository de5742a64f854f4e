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
    pub place: PeerAddress,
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
                    .map(|own| (own.port, own.place.clone()))
                    .eq(own_places(shared));
                is_current.then_some(addresses)
            }
            Some(due) if due <= now => {
                self.due = (!self.start(shared)).then_some(next);
                None
            }
            Some(_) => None,
        }
    }

    /// Resolves on a new thread, because lookups block. Returns false if there is nothing to
    /// resolve, or no thread.
    fn start(&self, shared: &Arc<PeerShared>) -> bool {
        let places = own_places(shared);
        let is_fixed = places.iter().all(|(_, place)| place.literal().is_some());
        if is_fixed
            || shared.options.listen_on_all
            || places.iter().any(|(_, place)| place.is_wildcard())
        {
            return false;
        }
        let woken = shared.clone();
        let finished = self.finished.clone();
        let work = move || {
            let resolve = |(port, place): (Port, PeerAddress)| OwnAddress {
                port,
                found: place.look_up().unwrap_or_default(),
                place,
            };
            let addresses = places.into_iter().map(resolve).collect();
            *lock(&finished) = Some(addresses);
            woken.tell(|_| {});
        };
        shared.core.supervisor.spawn("name-lookup", work).is_ok()
    }
}

fn own_places(shared: &PeerShared) -> Vec<(Port, PeerAddress)> {
    let directory = shared.directory.get();
    let of_port = |port| {
        directory
            .own_places(port == Port::Election)
            .into_iter()
            .map(move |place| (port, place))
    };
    [Port::Election, Port::Quorum]
        .into_iter()
        .flat_map(of_port)
        .collect()
}
