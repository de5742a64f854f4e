//! The listeners of the election and quorum ports, on all of this server's current addresses.

use super::address::{PeerAddress, listen_address};
use super::directory::Directory;
use super::options::PeerOptions;
use super::own_names::OwnAddress;
use oxkeeper_machine::net::TcpListener;
use oxkeeper_machine::time::Duration;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;

pub(super) const BACKLOG: i32 = 128;

/// The pause between attempts to bind a port that is in use (EL018).
pub const BIND_PAUSE: Duration = Duration::from_secs(1);

/// One of the two peer ports.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Port {
    Election,
    Quorum,
}

impl Port {
    pub(super) fn name(self) -> &'static str {
        match self {
            Port::Election => "election",
            Port::Quorum => "quorum",
        }
    }
}

pub struct Listeners(BTreeMap<(Port, SocketAddr), TcpListener>);

impl Listeners {
    /// Binds both ports on all their addresses, with up to `electionPortBindRetry` attempts. One
    /// address per port is enough, since the others may be unavailable (ZooKeeper's
    /// `QuorumCnxManager.Listener` and `Leader.createServerSocket`).
    pub fn bind(options: &PeerOptions) -> io::Result<Listeners> {
        let mut listeners = Listeners(BTreeMap::new());
        for port in [Port::Election, Port::Quorum] {
            let mut tries = 0;
            loop {
                let mut failed = listeners.open(port, &options.directory, options);
                tries += 1;
                let is_closed = !listeners.0.keys().any(|(of, _)| *of == port);
                let may_retry = is_closed
                    || failed
                        .iter()
                        .any(|error| error.kind() == ErrorKind::AddrInUse);
                if failed.is_empty()
                    || !may_retry
                    || options.bind_retries_max.is_some_and(|max| tries >= max)
                {
                    if is_closed {
                        return Err(failed.swap_remove(0));
                    }
                    failed.iter().for_each(|error| {
                        tracing::warn!("{error}; continuing with the other addresses")
                    });
                    break;
                }
                failed
                    .iter()
                    .for_each(|error| tracing::warn!("{error}; trying again"));
                oxkeeper_machine::thread::sleep(BIND_PAUSE);
            }
        }
        Ok(listeners)
    }

    /// Closes the listeners whose addresses are no longer this server's, since they may conflict
    /// with new ones.
    pub fn leave_others(&mut self, directory: &Directory, options: &PeerOptions) {
        let wanted = |port: Port| {
            let places = directory.own_places(port == Port::Election).into_iter();
            places.filter_map(move |place| {
                Some((port, listen_address(&place, options.listen_on_all).ok()?))
            })
        };
        let wanted: Vec<(Port, SocketAddr)> = [Port::Election, Port::Quorum]
            .into_iter()
            .flat_map(wanted)
            .collect();
        self.0.retain(|place, _| wanted.contains(place));
    }

    /// Opens the missing listeners of both ports, and returns the failures.
    pub fn open_all(&mut self, directory: &Directory, options: &PeerOptions) -> Vec<io::Error> {
        [Port::Election, Port::Quorum]
            .into_iter()
            .flat_map(|port| self.open(port, directory, options))
            .collect()
    }

    /// Moves the listeners whose names resolve to other addresses now. Returns whether any has
    /// moved, and the failures. The old ones stay open until every name has a listener, because DNS
    /// can be wrong or unavailable.
    pub(super) fn follow(&mut self, addresses: &[OwnAddress]) -> (bool, Vec<io::Error>) {
        let mut has_moved = false;
        let mut failed = Vec::new();
        for OwnAddress { port, place, found } in addresses {
            if place.literal().is_some() || found.iter().any(|address| self.has(&(*port, *address)))
            {
                continue;
            }
            // The same choice as at start-up.
            let Some(&address) = found.iter().min_by_key(|address| address.is_ipv6()) else {
                continue;
            };
            match self.open_at(*port, address) {
                Ok(()) => {
                    tracing::warn!(
                        "this server's address {place} now resolves to {address}; moving the {} \
                         port",
                        port.name()
                    );
                    has_moved = true;
                }
                Err(error) => {
                    failed.push(io::Error::new(error.kind(), format!("{place}: {error}")))
                }
            }
        }
        if failed.is_empty() && addresses.iter().all(|own| !own.found.is_empty()) {
            self.0.retain(|(port, address), _| {
                addresses
                    .iter()
                    .any(|own| own.port == *port && own.found.contains(address))
            });
        }
        (has_moved, failed)
    }

    /// Opens the missing listeners of one port, and returns the failures.
    fn open(&mut self, port: Port, directory: &Directory, options: &PeerOptions) -> Vec<io::Error> {
        let places = directory.own_places(port == Port::Election);
        places
            .iter()
            .filter_map(|place| self.open_one(port, place, options).err())
            .collect()
    }

    fn open_one(
        &mut self,
        port: Port,
        place: &PeerAddress,
        options: &PeerOptions,
    ) -> io::Result<()> {
        self.open_at(port, listen_address(place, options.listen_on_all)?)
    }

    fn open_at(&mut self, port: Port, address: SocketAddr) -> io::Result<()> {
        if self.has(&(port, address)) {
            return Ok(());
        }
        let listener = TcpListener::listen(address, BACKLOG).map_err(|error| {
            io::Error::new(
                error.kind(),
                format!(
                    "cannot listen on the {} port {address}: {error}",
                    port.name()
                ),
            )
        })?;
        self.0.insert((port, address), listener);
        Ok(())
    }

    pub fn iter(&self) -> impl Iterator<Item = (&(Port, SocketAddr), &TcpListener)> {
        self.0.iter()
    }

    pub fn get(&self, place: &(Port, SocketAddr)) -> Option<&TcpListener> {
        self.0.get(place)
    }

    pub fn has(&self, place: &(Port, SocketAddr)) -> bool {
        self.0.contains_key(place)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_follows_its_name_only_to_a_usable_address() {
        let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let [old, new] =
            ["127.0.0.1:0", "127.0.0.2:0"].map(|text| text.parse::<SocketAddr>().unwrap());
        let mut listeners = Listeners(BTreeMap::new());
        listeners.open_at(Port::Election, old).unwrap();
        let mut follow = |found: &[SocketAddr]| {
            let place = PeerAddress {
                host: "zk1".into(),
                port: 0,
            };
            let (has_moved, failed) = listeners.follow(&[OwnAddress {
                port: Port::Election,
                place,
                found: found.to_vec(),
            }]);
            (
                has_moved,
                failed.len(),
                listeners
                    .iter()
                    .map(|((_, address), _)| *address)
                    .collect::<Vec<_>>(),
            )
        };
        assert_eq!(follow(&[]), (false, 0, vec![old]), "the lookup failed");
        assert_eq!(
            follow(&[new, old]),
            (false, 0, vec![old]),
            "the name still includes the address"
        );
        assert_eq!(
            follow(&[taken.local_addr().unwrap()]),
            (false, 1, vec![old])
        );
        assert_eq!(follow(&[new]), (true, 0, vec![new]));
    }
}
