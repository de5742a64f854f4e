//! The listeners of `observerMasterPort`. As in ZooKeeper, they are open only while this server is
//! a follower that serves, so observers are refused by other servers and a leader can share a host
//! with its follower.

use crate::peer::address::{PeerAddress, listen_address};
use crate::peer::listeners::{BACKLOG, BIND_PAUSE};
use crate::peer::shared::PeerShared;
use oxkeeper_machine::net::{Poll, TcpListener};
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_machine::time::Instant;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::net::SocketAddr;

/// The poll token that all of these listeners share.
pub(crate) const TOKEN: usize = usize::MAX - 1;

#[derive(Default)]
pub(crate) struct ObserverPort {
    wanted: Vec<PeerAddress>,
    listeners: BTreeMap<SocketAddr, TcpListener>,
    pub retry_at: Option<Instant>,
}

impl ObserverPort {
    pub(crate) fn listeners(&self) -> impl Iterator<Item = &TcpListener> {
        self.listeners.values()
    }

    /// Replaces the listeners if this server's role or addresses have changed, and retries a failed
    /// bind when that is due.
    pub(crate) fn update(&mut self, shared: &PeerShared, poll: &Poll, now: Instant) {
        let Some(port) = shared.observer_port else {
            return;
        };

        let is_open = shared.is_serving_follower.load(Relaxed) && !shared.is_lagging();
        let own = shared
            .directory
            .get()
            .own_places(false)
            .into_iter()
            .filter(|_| is_open);
        let wanted: Vec<PeerAddress> = own
            .map(|endpoint| PeerAddress { port, ..endpoint })
            .collect();
        if wanted != self.wanted {
            *self = ObserverPort {
                wanted: wanted.clone(),
                ..ObserverPort::default()
            };
        } else if self.retry_at.is_none_or(|at| now < at) {
            return;
        }

        let is_retry = self.retry_at.take().is_some();
        for endpoint in &wanted {
            if let Err(error) = self.open(shared, poll, endpoint) {
                self.retry_at = Some(now + BIND_PAUSE);
                if !is_retry {
                    tracing::error!(
                        "cannot listen on observerMasterPort {endpoint}: {error}. This follower \
                         serves no observers there until the port is available"
                    );
                }
            }
        }
    }

    fn open(&mut self, shared: &PeerShared, poll: &Poll, endpoint: &PeerAddress) -> io::Result<()> {
        let address = listen_address(endpoint, shared.options.listen_on_all)?;
        if let Entry::Vacant(entry) = self.listeners.entry(address) {
            let listener = TcpListener::listen(address, BACKLOG)?;
            poll.registry().register(&listener, TOKEN)?;
            tracing::info!("serving observers at {address}");
            entry.insert(listener);
        }
        Ok(())
    }
}
