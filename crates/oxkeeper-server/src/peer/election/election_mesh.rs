//! The election connections: one for each pair of servers, opened by the one with the larger ID,
//! as in ZooKeeper.
//!
//! Sending to a member without a connection dials it at once. A server with a smaller ID only sends
//! its greeting, closes the connection and is dialled back. Each member's queue holds only the
//! newest message, and the last one sent is repeated on a new connection. Zab is notified
//! at once when a connection opens or closes, and when a dial to a previously connected server
//! fails.
//!
//! Runs on [`crate::peer::poll_thread`], and does not interpret votes.

mod liveness;
mod statuses;

use super::election_auth::{Exchanges, Purpose};
use super::election_link::{ElectionLink, Heard, Stage};
use crate::peer::address::{PeerAddress, Resolved, list};
use crate::peer::catch_up::lost_txns;
use crate::peer::shared::PeerShared;
use crate::shared::core_message::CoreMessage;
use crate::shared::core_queue::to_core;
use liveness::put_notification;
use oxkeeper_machine::net::{Registry, TcpStream};
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_proto::election::{Greeting, OBSERVER_WITHOUT_ID};
use oxkeeper_types::ServerId;
use oxkeeper_types::limits::{ELECTION_HANDSHAKES_MAX, ELECTION_STRANGERS_MAX};
use oxkeeper_zab::Event;
use slab::Slab;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};

/// The backoff for redialling a member that has a message queued.
const REDIAL_MIN: Duration = Duration::from_millis(50);
const REDIAL_MAX: Duration = Duration::from_secs(2);

/// How long a member with a larger id may take to dial back.
const DIAL_BACK_WAIT: Duration = Duration::from_secs(1);

/// The connection state for one other server.
#[derive(Default)]
struct Peer {
    /// The slot of the open connection.
    link: Option<usize>,
    /// The next message.
    queued: Option<Vec<u8>>,
    /// The last message sent.
    sent: Option<Vec<u8>>,
    dial: Option<Dial>,
    /// The peer has been sent a greeting, and should dial back by this time.
    dial_back_by: Option<Instant>,
    /// Failed dials since the last open connection.
    failures: u32,
    /// The peer has been connected before.
    was_connected: bool,
    redial_at: Option<Instant>,
    /// The addresses in its greeting, used if it is not in the membership.
    greeting_addresses: Vec<PeerAddress>,
    /// The last address from which it connected with a certificate that lacks that address.
    uncertified_address: Option<IpAddr>,
}

/// A dial in progress, to all of a member's addresses in parallel. The first connection wins.
struct Dial {
    /// Identifies the dial, so that a late result of an earlier one is ignored.
    number: u64,
    /// The slots of the connections that are being established.
    links: Vec<usize>,
    /// Pending name lookups.
    names: usize,
    last_error: String,
}

pub struct Mesh {
    shared: Arc<PeerShared>,
    /// All connections. A connection's slot is also its poll token.
    links: Slab<ElectionLink>,
    peers: BTreeMap<ServerId, Peer>,
    /// The next ID to assign to an observer that has none.
    next_observer_id: i64,
    /// The number of the latest dial.
    dials: u64,
    /// Events for the core, submitted once per wake-up.
    out: Vec<CoreMessage>,
    /// Links with input left over from their last turn.
    unread: Vec<usize>,
    exchanges: Exchanges,
}

impl Mesh {
    pub fn new(shared: Arc<PeerShared>) -> Mesh {
        Mesh {
            shared,
            links: Slab::new(),
            peers: BTreeMap::new(),
            next_observer_id: -1,
            dials: 0,
            out: Vec::new(),
            unread: Vec::new(),
            exchanges: Exchanges::default(),
        }
    }

    fn me(&self) -> ServerId {
        self.shared.options.me
    }

    fn is_member(&self, server: ServerId) -> bool {
        self.shared.directory.get().is_member(server)
    }

    /// Sends a message to a member, replacing any that is still queued.
    pub fn send(&mut self, registry: &Registry, to: ServerId, frame: Vec<u8>) {
        if to == self.me() {
            return;
        }

        let peer = self.peers.entry(to).or_default();
        peer.queued = Some(frame);
        match peer.link {
            Some(slot) => self.flush(registry, slot),
            None => self.dial(registry, to),
        }
    }

    /// Sends a query to a member if its connection is idle, or dials if there is none. A query is
    /// never queued.
    pub fn ask(&mut self, registry: &Registry, to: ServerId, frame: &[u8]) {
        let peer = self.peers.entry(to).or_default();
        match peer.link {
            Some(slot) if peer.queued.is_none() && self.links[slot].is_flushed() => {
                put_notification(&self.shared, &mut self.links[slot], to, frame);
                self.flush(registry, slot);
            }
            Some(_) => {}
            None => self.dial(registry, to),
        }
    }

    /// Handles a new connection on the election port.
    pub fn accepted(&mut self, registry: &Registry, socket: TcpStream, address: SocketAddr) {
        let unidentified = || {
            self.links
                .iter()
                .filter(|(_, link)| link.stage == Stage::Nameless)
        };
        if unidentified().count() + self.exchanges.incoming() >= ELECTION_HANDSHAKES_MAX {
            let oldest = unidentified()
                .min_by_key(|(_, link)| link.since)
                .map(|(slot, _)| slot)
                .expect("SASL exchanges take at most half of the limit");
            self.close(registry, oldest, "too many pending handshakes");
        }

        let deadline = Instant::now() + self.shared.options.greeting_timeout;
        self.register(
            registry,
            ElectionLink::new(socket, address, Stage::Nameless, Some(deadline)),
        );
    }

    /// Adds a link to the table and polls it. Returns its slot, or `None` on failure.
    fn register(&mut self, registry: &Registry, link: ElectionLink) -> Option<usize> {
        let entry = self.links.vacant_entry();
        let slot = entry.key();
        if let Err(error) = registry.register(&link.socket, slot) {
            tracing::warn!(
                "cannot poll the election connection with {}: {error}",
                link.address
            );
            return None;
        }

        entry.insert(link);
        Some(slot)
    }

    /// Handles a poll event.
    pub fn on_event(&mut self, registry: &Registry, slot: usize) {
        let Some(link) = self.links.get_mut(slot) else {
            return;
        };

        match link.stage {
            Stage::Dialling(server) => match link.dialled() {
                None => {}
                Some(Ok(())) => self.on_connected(registry, slot, server),
                Some(Err(error)) => self.on_dial_error(registry, slot, server, &error.to_string()),
            },
            Stage::Nameless => self.read(registry, slot),
            Stage::Open(_) => {
                self.flush(registry, slot);
                self.read(registry, slot);
            }
            Stage::Parting(_) => self.finish_greeting(registry, slot),
        }
    }

    /// Reads for one turn. With SASL, a greeting has no effect until the peer has authenticated.
    fn read(&mut self, registry: &Registry, slot: usize) {
        let Some(link) = self.links.get_mut(slot) else {
            return;
        };

        let received = link.hear();
        if self.shared.auth.is_enabled() && (received.greeting.is_some() || received.lost.is_some())
        {
            let link = self.deregister(registry, slot).expect("it was just read");
            if let Err(error) =
                self.exchanges
                    .start(&self.shared, link, Purpose::Accepted(received))
            {
                tracing::warn!("cannot start a thread to authenticate a peer: {error}");
            }
            return;
        }

        self.on_received(registry, slot, received);
    }

    /// Acts on what one turn of reading has decoded.
    fn on_received(&mut self, registry: &Registry, slot: usize, received: Heard) {
        if received.more {
            self.unread.push(slot);
        }

        if let Some(greeting) = received.greeting {
            return self.on_greeting(registry, slot, greeting);
        }

        if let Some((after, before)) = received.lost {
            if let Some(link) = self.deregister(registry, slot) {
                lost_txns::serve_request(&self.shared, link.socket, link.address, after, before);
            }
            return;
        }

        if let Stage::Open(from) = self.links[slot].stage {
            self.on_messages(slot, from, received.notifications);
        }
        if let Some(reason) = received.end.filter(|_| self.links.contains(slot)) {
            self.close(registry, slot, &reason);
        }
    }

    /// Keeps an accepted connection if the peer has the larger ID. Otherwise closes it and dials
    /// back.
    fn on_greeting(&mut self, registry: &Registry, slot: usize, greeting: Greeting) {
        let mut server = greeting.server;
        if server == OBSERVER_WITHOUT_ID {
            server = ServerId(self.next_observer_id);
            self.next_observer_id -= 1;
        }

        if server == self.me() {
            return self.close(
                registry,
                slot,
                "the peer uses this server's id: two servers have the same myid",
            );
        }

        let directory = self.shared.directory.get();
        if let Err(reason) = directory.check_certificate(server, &self.links[slot].socket) {
            return self.close(registry, slot, &reason.to_string());
        }

        let link = &self.links[slot];
        if directory.is_member(server) && !link.socket.names_client_address(None) {
            let address = link.address.ip().to_canonical();
            let peer = self.peers.entry(server).or_default();
            if peer.uncertified_address.replace(address) != Some(address) {
                crate::peer::certificates::warn_if_elsewhere(&self.shared, server, address);
            }
        }

        let non_members = self
            .peers
            .keys()
            .filter(|id| !directory.is_member(**id))
            .count();
        let is_new_non_member = !directory.is_member(server) && !self.peers.contains_key(&server);
        if is_new_non_member && non_members >= ELECTION_STRANGERS_MAX {
            return self.close(
                registry,
                slot,
                "too many connections from servers outside the membership",
            );
        }

        if server > self.me() {
            return self.open(registry, slot, server);
        }

        // The peer has no connection to this server, so any existing one is stale.
        let endpoints = greeting
            .addresses
            .iter()
            .filter_map(|text| PeerAddress::parse(text));
        let peer = self.peers.entry(server).or_default();
        peer.greeting_addresses = endpoints
            .filter(|endpoint| !endpoint.is_wildcard())
            .collect();
        let old = peer.link.take();
        self.discard(registry, slot);
        if let Some(old) = old {
            self.discard(registry, old);
        }

        self.dial(registry, server);
    }

    /// Makes this the peer's connection for notifications.
    fn open(&mut self, registry: &Registry, slot: usize, server: ServerId) {
        let link = &mut self.links[slot];
        link.stage = Stage::Open(server);
        link.deadline = None;
        tracing::debug!(
            "election connection with server {} at {}",
            server.0,
            link.address
        );
        self.set_socket_options(slot);

        let peer = self.peers.entry(server).or_default();
        let old = peer.link.replace(slot);
        let dial = peer.dial.take();
        peer.failures = 0;
        peer.redial_at = None;
        peer.dial_back_by = None;
        peer.was_connected = true;

        // The last message may have been lost with the previous connection.
        if peer.queued.is_none() {
            peer.queued = peer.sent.clone();
        }

        for other in old
            .into_iter()
            .chain(dial.into_iter().flat_map(|dial| dial.links))
        {
            self.discard(registry, other);
        }

        self.out.push(to_core(Event::ElectionLink {
            peer: server,
            up: true,
        }));
        self.flush(registry, slot);

        if let Some(link) = self.links.get_mut(slot) {
            let rest = link.hear_rest();
            self.on_received(registry, slot, rest);
            // Input that arrived with the greeting raises no further event.
            self.unread.push(slot);
        }
    }

    /// Sends the peer's queued message.
    fn flush(&mut self, registry: &Registry, slot: usize) {
        let Some(link) = self.links.get_mut(slot) else {
            return;
        };
        let Stage::Open(server) = link.stage else {
            return;
        };
        let peer = self
            .peers
            .get_mut(&server)
            .expect("an open connection has a peer");

        let sent = loop {
            match link.flush() {
                Err(error) => break Err(error),
                Ok(()) if !link.is_flushed() => break Ok(()),
                Ok(()) => match peer.queued.take() {
                    None => break Ok(()),
                    Some(frame) => {
                        put_notification(&self.shared, link, server, &frame);
                        peer.sent = Some(frame);
                    }
                },
            }
        };

        if let Err(error) = sent {
            self.close(registry, slot, &format!("write failed: {error}"));
        }
    }

    // ---- dialling

    /// Dials all addresses of a member, unless it is connected or a dial is in progress.
    fn dial(&mut self, registry: &Registry, server: ServerId) {
        let peer = self.peers.entry(server).or_default();
        if peer.link.is_some() || peer.dial.is_some() || peer.dial_back_by.is_some() {
            return;
        }

        peer.redial_at = None;
        self.dials += 1;
        let number = self.dials;

        let mut endpoints = self.shared.directory.get().election_places(server);
        if endpoints.is_empty() {
            endpoints = peer.greeting_addresses.clone();
        }

        let (literal, names): (Vec<_>, Vec<_>) = endpoints
            .into_iter()
            .partition(|endpoint| endpoint.literal().is_some());
        let last_error = "no address is known".to_string();
        peer.dial = Some(Dial {
            number,
            links: Vec::new(),
            names: names.len(),
            last_error,
        });

        for endpoint in names {
            self.look_up(server, number, endpoint);
        }
        for endpoint in &literal {
            let address = endpoint.literal().expect("partitioned above");
            self.connect(registry, server, &endpoint.host, address);
        }

        self.fail_dial_if_exhausted(server);
    }

    /// Resolves on a new thread, because lookups block.
    fn look_up(&self, server: ServerId, dial: u64, endpoint: PeerAddress) {
        let shared = self.shared.clone();
        let host = endpoint.host.clone();
        let work = move || {
            let found = endpoint
                .look_up()
                .map_err(|error| format!("{endpoint}: {error}"));
            shared.tell(|inbox| {
                inbox.resolved.push(Resolved {
                    server,
                    dial,
                    host: endpoint.host,
                    found,
                })
            });
        };

        if let Err(error) = self.shared.core.supervisor.spawn("name-lookup", work) {
            let found = Err(format!("cannot start a thread for the DNS lookup: {error}"));
            self.shared.tell(|inbox| {
                inbox.resolved.push(Resolved {
                    server,
                    dial,
                    host,
                    found,
                })
            });
        }
    }

    /// Continues a dial after its name lookup.
    pub fn on_resolved(&mut self, registry: &Registry, resolved: Resolved) {
        let server = resolved.server;
        let Some(dial) = self
            .peers
            .get_mut(&server)
            .and_then(|peer| peer.dial.as_mut())
        else {
            return;
        };
        if dial.number != resolved.dial {
            return;
        }

        dial.names -= 1;
        match resolved.found {
            Ok(addresses) => {
                addresses
                    .into_iter()
                    .for_each(|address| self.connect(registry, server, &resolved.host, address));
            }
            Err(reason) => dial.last_error = reason,
        }

        self.fail_dial_if_exhausted(server);
    }

    /// Adds a connection attempt to the dial in progress.
    fn connect(&mut self, registry: &Registry, server: ServerId, host: &str, address: SocketAddr) {
        let deadline = Instant::now() + self.shared.options.election_connect_timeout;
        let socket = TcpStream::begin_connect(address);
        let socket =
            socket.and_then(|socket| self.shared.options.protect_dialled(socket, host, address));
        let registered = socket.map(|socket| {
            self.register(
                registry,
                ElectionLink::new(socket, address, Stage::Dialling(server), Some(deadline)),
            )
        });

        let peer = self.peers.get_mut(&server).expect("a dial is in progress");
        let dial = peer.dial.as_mut().expect("a dial is in progress");
        match registered {
            Ok(Some(slot)) => dial.links.push(slot),
            Ok(None) => dial.last_error = format!("{address}: cannot poll the socket"),
            Err(error) => dial.last_error = format!("{address}: {error}"),
        }
    }

    /// Fails a dial that has no pending lookups or connections left.
    fn fail_dial_if_exhausted(&mut self, server: ServerId) {
        let Some(peer) = self.peers.get_mut(&server) else {
            return;
        };
        if peer
            .dial
            .as_ref()
            .is_none_or(|dial| dial.names > 0 || !dial.links.is_empty())
        {
            return;
        }

        let dial = peer.dial.take().expect("checked above");
        if peer.failures == 0 {
            let endpoints = self.shared.directory.get().election_places(server);
            let endpoints = if endpoints.is_empty() {
                &peer.greeting_addresses
            } else {
                &endpoints
            };
            tracing::warn!(
                "Cannot open channel to {} at election address {}: {}",
                server.0,
                list(endpoints),
                dial.last_error
            );
        }

        self.on_unreachable(server);
    }

    /// The member is unreachable, or did not dial back.
    fn on_unreachable(&mut self, server: ServerId) {
        let is_member = self.is_member(server);
        let peer = self.peers.get_mut(&server).expect("it was dialled");
        if peer.was_connected {
            // A server that was never connected may still be starting. Reporting it as down could
            // elect a leader without followers, which would notice only after `initLimit`.
            self.out.push(to_core(Event::ElectionLink {
                peer: server,
                up: false,
            }));
        }

        if !is_member {
            self.peers.remove(&server);
            return;
        }

        let pause = REDIAL_MIN
            .saturating_mul(1 << peer.failures.min(16))
            .min(REDIAL_MAX);
        peer.failures += 1;
        peer.redial_at = peer.queued.is_some().then(|| Instant::now() + pause);
    }

    /// One attempt of a dial has succeeded. Drops the others and sends the greeting, followed by
    /// SASL if that is configured.
    fn on_connected(&mut self, registry: &Registry, slot: usize, server: ServerId) {
        let peer = self.peers.get_mut(&server).expect("a dial is in progress");
        let dial = peer.dial.take().expect("a dialling link belongs to a dial");
        dial.links
            .into_iter()
            .filter(|other| *other != slot)
            .for_each(|other| self.discard(registry, other));

        let mut greeting = Vec::new();
        let addresses = self
            .shared
            .directory
            .get()
            .own_texts(self.shared.options.multi_address);
        Greeting {
            server: self.me(),
            addresses,
        }
        .write(&mut greeting);

        if !self.shared.auth.initiates() {
            self.links[slot].put(&greeting);
            return self.on_introduced(registry, slot, server);
        }

        self.authenticate_dialled(registry, slot, server, greeting);
    }

    /// Hands a dialled connection to a thread that sends the greeting and runs SASL. It comes back
    /// through [`Mesh::on_authenticated`].
    fn authenticate_dialled(
        &mut self,
        registry: &Registry,
        slot: usize,
        server: ServerId,
        greeting: Vec<u8>,
    ) {
        let link = self
            .deregister(registry, slot)
            .expect("it has just connected");
        let peer = self.peers.get_mut(&server).expect("a dial is in progress");
        let endpoints = self.shared.directory.get().election_places(server);
        let host = endpoints
            .first()
            .or(peer.greeting_addresses.first())
            .map(|endpoint| endpoint.host.clone())
            .unwrap_or_default();

        // The dial continues under a new number, so that late name lookups are ignored.
        self.dials += 1;
        peer.dial = Some(Dial {
            number: self.dials,
            links: Vec::new(),
            names: 0,
            last_error: String::new(),
        });

        let purpose = Purpose::Dialled {
            server,
            host,
            greeting,
            dial: self.dials,
        };
        if let Err(error) = self.exchanges.start(&self.shared, link, purpose) {
            self.dial_failed(
                slot,
                server,
                &format!("cannot start a thread for SASL: {error}"),
            );
        }
    }

    /// Takes back a connection whose SASL exchange has ended.
    fn on_authenticated(
        &mut self,
        registry: &Registry,
        purpose: Purpose,
        link: io::Result<ElectionLink>,
    ) {
        match (purpose, link) {
            (Purpose::Accepted(_), Err(error)) => {
                tracing::warn!("closed an election connection of {error}")
            }
            (Purpose::Accepted(received), Ok(link)) => {
                // Exchanges end in any order, and a stale greeting must not replace a newer
                // connection.
                let open = received
                    .greeting
                    .as_ref()
                    .and_then(|greeting| self.peers.get(&greeting.server)?.link);
                let is_newest = open.is_none_or(|open| self.links[open].since <= link.since);
                if is_newest && let Some(slot) = self.register(registry, link) {
                    self.on_received(registry, slot, received);
                }
            }
            (Purpose::Dialled { server, dial, .. }, link) => {
                let current = self
                    .peers
                    .get_mut(&server)
                    .and_then(|peer| peer.dial.take_if(|d| d.number == dial));
                if current.is_none() {
                    return;
                }

                let link = link.inspect_err(|error| {
                    tracing::warn!("Cannot open channel to {} at {error}", server.0)
                });
                let Some(slot) = link.ok().and_then(|link| self.register(registry, link)) else {
                    return self.on_unreachable(server);
                };

                self.links[slot].since = Instant::now();
                self.on_introduced(registry, slot, server);
            }
        }
    }

    /// The greeting is sent or queued. Only the server with the larger ID keeps its connection.
    fn on_introduced(&mut self, registry: &Registry, slot: usize, server: ServerId) {
        if server < self.shared.options.me {
            return self.open(registry, slot, server);
        }

        self.links[slot].stage = Stage::Parting(server);
        let peer = self.peers.get_mut(&server).expect("a dial is in progress");
        peer.dial_back_by = Some(Instant::now() + DIAL_BACK_WAIT);
        self.finish_greeting(registry, slot);
    }

    fn on_dial_error(&mut self, registry: &Registry, slot: usize, server: ServerId, reason: &str) {
        let address = self.links[slot].address;
        self.discard(registry, slot);
        self.dial_failed(slot, server, &format!("{address}: {reason}"));
    }

    /// Records the failure of one attempt, whose link has already been removed.
    fn dial_failed(&mut self, slot: usize, server: ServerId, reason: &str) {
        if let Some(dial) = self
            .peers
            .get_mut(&server)
            .and_then(|peer| peer.dial.as_mut())
        {
            dial.links.retain(|other| *other != slot);
            dial.last_error = reason.to_owned();
        }
        self.fail_dial_if_exhausted(server);
    }

    /// Flushes the greeting to a member with a larger ID, then closes the connection.
    fn finish_greeting(&mut self, registry: &Registry, slot: usize) {
        let Some(link) = self.links.get_mut(slot) else {
            return;
        };
        match link.flush() {
            Ok(()) if !link.is_flushed() => {}
            Ok(()) | Err(_) => self.discard(registry, slot),
        }
    }

    // ---- closing

    /// Closes a link that ended unexpectedly, and logs the reason.
    fn close(&mut self, registry: &Registry, slot: usize, reason: &str) {
        let ElectionLink {
            stage,
            address,
            is_timed_out,
            ..
        } = self.links[slot];
        self.discard(registry, slot);

        match stage {
            Stage::Dialling(server) => {
                self.dial_failed(slot, server, &format!("{address}: {reason}"))
            }
            Stage::Nameless => {
                tracing::info!("closed an election connection of {address}: {reason}")
            }
            Stage::Parting(_) => {}
            Stage::Open(server) => {
                let peer = self
                    .peers
                    .get_mut(&server)
                    .expect("an open connection has a peer");
                if peer.link != Some(slot) {
                    return;
                }
                peer.link = None;

                let text = format!(
                    "closed the election connection with server {} at {address}: {reason}",
                    server.0
                );
                if is_timed_out {
                    // The peer may never notice, so redial until a new connection has replaced its
                    // end too.
                    peer.queued = peer.queued.take().or_else(|| peer.sent.clone());
                    tracing::warn!(
                        "{text}. Reconnecting; if this repeats, check that server and the network"
                    );
                } else {
                    tracing::info!("{text}");
                }

                let must_redial = peer.queued.is_some() || is_timed_out;
                self.out.push(to_core(Event::ElectionLink {
                    peer: server,
                    up: false,
                }));
                if !self.is_member(server) {
                    self.peers.remove(&server);
                } else if must_redial {
                    self.dial(registry, server);
                }
            }
        }
    }

    /// Closes a link without logging it or notifying Zab.
    fn discard(&mut self, registry: &Registry, slot: usize) {
        drop(self.deregister(registry, slot));
    }

    /// Removes a link from the table and the poller.
    fn deregister(&mut self, registry: &Registry, slot: usize) -> Option<ElectionLink> {
        let link = self.links.try_remove(slot)?;
        if let Err(error) = registry.deregister(&link.socket) {
            tracing::debug!("deregistering {}: {error}", link.address);
        }
        Some(link)
    }

    // ---- time

    /// Handles timeouts, redials and deferred work.
    pub fn on_time(&mut self, registry: &Registry, now: Instant) {
        if self.shared.auth.is_enabled() {
            for (purpose, link) in self.exchanges.take_finished() {
                self.on_authenticated(registry, purpose, link);
            }
        }

        for slot in std::mem::take(&mut self.unread) {
            if self.links.contains(slot) {
                self.on_event(registry, slot);
            }
        }

        let due = |at: Option<Instant>| at.is_some_and(|at| at <= now);
        let late: Vec<usize> = self
            .links
            .iter()
            .filter(|(_, l)| due(l.deadline))
            .map(|(slot, _)| slot)
            .collect();
        for slot in late {
            self.on_deadline(registry, slot, now);
        }

        let ids: Vec<ServerId> = self.peers.keys().copied().collect();
        for server in ids {
            let Some(peer) = self.peers.get_mut(&server) else {
                continue;
            };
            if due(peer.dial_back_by) {
                peer.dial_back_by = None;
                self.on_unreachable(server);
            } else if due(peer.redial_at) {
                self.dial(registry, server);
            }
        }

        self.send_statuses(registry);
    }

    /// When [`Mesh::on_time`] must next run.
    pub fn next_time(&self) -> Option<Instant> {
        if !self.unread.is_empty() {
            return Some(Instant::now());
        }

        let links = self.links.iter().filter_map(|(_, link)| link.deadline);
        let peers = self
            .peers
            .values()
            .flat_map(|peer| [peer.dial_back_by, peer.redial_at])
            .flatten();
        links.chain(peers).min()
    }

    /// Submits the pending events to the core.
    pub fn report(&mut self) {
        if !self.out.is_empty() {
            self.shared.core.enqueue_when_room(&mut self.out);
            self.shared.core.help();
        }
    }
}
