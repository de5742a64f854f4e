//! Carries lease messages on connections of their own to the election port, with its TLS and SASL.
//!
//! They exist only while a quorum link is congested or down. Each request is one frame, and so is
//! its response. A connection that stalls is replaced instead of waited for, because TCP's backoff
//! would make an outage last up to twice as long.

pub(crate) mod table;

use super::queries::{read_frame, set_timeouts, write_frame};
use crate::peer::address::PeerAddress;
use crate::peer::outputs::Peers;
use crate::peer::quorum::link::Side;
use crate::peer::shared::{PeerShared, StatusRequest};
use crate::util::lock::lock;
use oxkeeper_machine::net::TcpStream;
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_machine::sync::mpsc::{Receiver, channel};
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_peer::dial::{connect, secure};
use oxkeeper_proto::election::write_lost;
use oxkeeper_proto::internal::lease::{LeaseMessage, RANGE, READY, decode_all, encode_all};
use oxkeeper_replica::Event;
use oxkeeper_replica::internal::{LeaseEffects, LeaseEvent};
use oxkeeper_types::ServerId;
use std::io::{self, ErrorKind, Read, Write};
use std::net::SocketAddr;
use table::ACCEPTED_MAX;

/// Bounds the time from the end of an outage to the next attempt.
const DIAL_TIMEOUT: Duration = Duration::from_millis(500);

/// For the handshake, and for each read and write.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The activity of about a million sessions.
const FRAME_BYTES_MAX: usize = 16 << 20;

impl Peers {
    pub(crate) fn carry_out_leases(&self, effects: &mut LeaseEffects) {
        while let Some((member, messages)) = effects.requests.pop_first() {
            submit(&self.shared, member, messages);
        }

        for (connection, response) in effects.responses.drain(..) {
            if let Some(thread) = lock(&self.shared.lease_connections.accepted).get(&connection) {
                // The thread may have timed out.
                drop(thread.send(response));
            }
        }

        if let Some(is_behind) = effects.is_behind.take() {
            crate::peer::quorum::own_lag::publish(&self.shared, is_behind);
        }

        if std::mem::take(&mut effects.redial_elections) {
            for member in self.shared.directory.get().members.keys() {
                self.request(*member, StatusRequest::Redial);
            }
        }
    }
}

/// Replaces the unsent request to `member`, and starts that member's thread if it has none.
fn submit(shared: &Arc<PeerShared>, member: ServerId, messages: Vec<LeaseMessage>) {
    // ZooKeeper would log an error for each connection.
    if shared.server.history.member.was_opaque(member) == Some(true) {
        return;
    }

    let connections = &shared.lease_connections;
    let has_thread = lock(&connections.dialled)
        .insert(member, Some(messages))
        .is_some();
    if has_thread {
        return connections.request_added.notify_all();
    }

    let owned = shared.clone();
    if let Err(error) = shared
        .core
        .supervisor
        .spawn("lease-out", move || send_requests(&owned, member))
    {
        tracing::warn!(
            "cannot start a thread for a lease connection to server {}: {error}",
            member.0
        );
        lock(&connections.dialled).remove(&member);
    }
}

/// The thread for one member. After a failure, the next request dials again.
fn send_requests(shared: &PeerShared, member: ServerId) {
    let mut socket = None;
    let mut dial_timeout = DIAL_TIMEOUT;

    while shared.lease_connections.await_request(member) {
        let received = packets_from_leader(shared);
        match exchange(shared, member, socket.take(), dial_timeout) {
            Ok(working) => socket = Some(working),
            Err(error) => tracing::debug!("lease connection to server {}: {error}", member.0),
        }

        // That is congestion and no outage, and the network's queue may outlast the short timeout.
        let is_receiving = packets_from_leader(shared) > received;
        dial_timeout = if is_receiving { TIMEOUT } else { DIAL_TIMEOUT };
    }
}

fn packets_from_leader(shared: &PeerShared) -> u64 {
    let links = lock(&shared.links);
    let uplinks = links.values().filter(|link| link.side != Side::Leader);
    uplinks.map(|link| link.stats.received.load(Relaxed)).sum()
}

/// Uses up a request even if the dial fails, so that the core's requests pace the attempts.
fn exchange(
    shared: &PeerShared,
    member: ServerId,
    socket: Option<TcpStream>,
    dial_timeout: Duration,
) -> io::Result<TcpStream> {
    let request = shared
        .lease_connections
        .take_request(member)
        .unwrap_or_default();
    let socket = socket.map_or_else(|| dial(shared, member, dial_timeout), Ok)?;

    write_frame(&socket, &encode_all(&request))?;
    if let Some(response) = read_messages(&socket)?.pop() {
        shared
            .core
            .enqueue(Event::Lease(LeaseEvent::Response(response)));
    }
    Ok(socket)
}

fn dial(shared: &PeerShared, member: ServerId, timeout: Duration) -> io::Result<TcpStream> {
    let mut dialled = Err(ErrorKind::NotFound.into());
    for endpoint in shared.directory.get().election_places(member) {
        dialled = dialled.or_else(|_| dial_at(shared, &endpoint, timeout));
    }
    dialled
}

/// The greeting is a request for lost transactions with the reserved range [`RANGE`]. A member that
/// supports lease connections responds with [`READY`].
fn dial_at(
    shared: &PeerShared,
    endpoint: &PeerAddress,
    timeout: Duration,
) -> io::Result<TcpStream> {
    let (socket, address) = connect(None, endpoint, Instant::now() + timeout)?;
    socket.set_nodelay(true)?;

    // TLS takes further round trips, which the dial's short timeout must not include.
    let socket = secure(shared.options.tls.as_ref(), socket, &endpoint.host, address)?;
    socket.finish_handshake(TIMEOUT)?;

    let mut greeting = Vec::new();
    write_lost(shared.options.me, RANGE.0, RANGE.1, &mut greeting);
    let directory = shared.directory.get();
    shared.auth.initiate(
        &socket,
        &greeting,
        &endpoint.host,
        &directory.addresses(),
        Instant::now() + TIMEOUT,
    )?;

    let mut ready = [0; READY.len()];
    set_timeouts(&socket, TIMEOUT)?;
    (&socket).read_exact(&mut ready)?;
    if ready == READY {
        Ok(socket)
    } else {
        Err(ErrorKind::Unsupported.into())
    }
}

/// Serves a connection on a new thread. The election port has authenticated it.
pub(crate) fn accept(shared: &Arc<PeerShared>, socket: TcpStream, address: SocketAddr) {
    let connections = &shared.lease_connections;
    if lock(&connections.accepted).len() >= ACCEPTED_MAX {
        return tracing::info!(
            "closed a lease connection of {address}: {ACCEPTED_MAX} are open already"
        );
    }

    let id = connections.next_accepted.fetch_add(1, Relaxed);
    let (sender, responses) = channel();
    lock(&connections.accepted).insert(id, sender);

    let owned = shared.clone();
    let work = move || {
        let Err(error) = serve(&owned, id, &socket, &responses);
        tracing::debug!("lease connection of {address}: {error}");
        lock(&owned.lease_connections.accepted).remove(&id);
    };
    if let Err(error) = shared.core.supervisor.spawn("lease-in", work) {
        tracing::warn!("cannot start a thread for the lease connection of {address}: {error}");
        lock(&connections.accepted).remove(&id);
    }
}

/// Passes each request to the core and sends its response, until the connection fails or is idle.
fn serve(
    shared: &PeerShared,
    connection: u64,
    mut socket: &TcpStream,
    responses: &Receiver<Option<LeaseMessage>>,
) -> io::Result<std::convert::Infallible> {
    socket.set_nonblocking(false)?;
    socket.set_nodelay(true)?;
    set_timeouts(socket, TIMEOUT)?;
    socket.write_all(&READY)?;

    loop {
        let messages = read_messages(socket)?;
        shared.core.enqueue(Event::Lease(LeaseEvent::Request {
            connection,
            messages,
        }));

        let response = responses
            .recv_timeout(TIMEOUT)
            .map_err(|_| ErrorKind::TimedOut)?;
        write_frame(socket, &encode_all(response.as_slice()))?;
    }
}

fn read_messages(socket: &TcpStream) -> io::Result<Vec<LeaseMessage>> {
    decode_all(&read_frame(socket, FRAME_BYTES_MAX)?)
        .ok_or_else(|| io::Error::other("malformed lease message"))
}
