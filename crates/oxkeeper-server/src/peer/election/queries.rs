//! Incident queries between members, each on a connection of its own to the election port, with the
//! port's TLS and SASL.
//!
//! The greeting is a request for lost transactions with the impossible range [`RANGE`]. The
//! responder sends [`READY`], and then each side sends one frame of JSON. Older releases send
//! something else or close the connection.

use crate::peer::address::PeerAddress;
use crate::peer::shared::PeerShared;
use oxkeeper_machine::net::TcpStream;
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_peer::dial::connect;
use oxkeeper_proto::election::write_lost;
use oxkeeper_proto::extension::query::{BUSY, RANGE, READY};
use oxkeeper_proto::frame;
use oxkeeper_types::ServerId;
use std::io::{self, ErrorKind, Read, Write};
use std::net::SocketAddr;

/// A frozen member delays a command by this much. Clients ping after a third of their session
/// timeout.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(2);
const QUERY_BYTES_MAX: usize = 1 << 20;

/// The sessions of some 300,000 connections.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// Fails with [`ErrorKind::Unsupported`] if the member runs ZooKeeper or an older release, or has
/// `incidentCommands=false`.
pub(crate) fn query(shared: &PeerShared, member: ServerId, query: &[u8]) -> io::Result<Vec<u8>> {
    // ZooKeeper logs an error for each query, and its votes carry no status.
    if shared.server.history.member.was_opaque(member) == Some(true) {
        return Err(ErrorKind::Unsupported.into());
    }

    let mut response = Err(ErrorKind::NotFound.into());
    for endpoint in shared.directory.get().election_places(member) {
        response = response.or_else(|_| query_at(shared, &endpoint, query));
    }
    response
}

fn query_at(shared: &PeerShared, endpoint: &PeerAddress, query: &[u8]) -> io::Result<Vec<u8>> {
    let deadline = Instant::now() + TIMEOUT;
    let (socket, _) = connect(shared.options.tls.as_ref(), endpoint, deadline)?;

    let mut greeting = Vec::new();
    let mut ready = [0; READY.len()];
    write_lost(shared.options.me, RANGE.0, RANGE.1, &mut greeting);
    shared.auth.initiate(
        &socket,
        &greeting,
        &endpoint.host,
        &shared.directory.get().addresses(),
        deadline,
    )?;

    set_timeouts(&socket, TIMEOUT)?;
    match (&socket).read_exact(&mut ready) {
        Ok(()) if ready == READY => {
            write_frame(&socket, query).and_then(|()| read_frame(&socket, RESPONSE_BYTES_MAX))
        }
        Ok(()) if ready == BUSY => Err(io::Error::other("it has too many queries in progress")),
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
            Err(error)
        }
        _ => Err(ErrorKind::Unsupported.into()),
    }
}

/// Serves a query on a new thread.
pub(crate) fn respond(shared: &PeerShared, socket: TcpStream, address: SocketAddr) {
    let incidents = &shared.core.incidents;
    let Some(service) = incidents.service() else {
        return;
    };

    let socket = std::sync::Arc::new(socket);
    let served = socket.clone();
    let exchange = move || {
        served.set_nonblocking(false)?;
        served.set_nodelay(true)?;
        set_timeouts(&served, TIMEOUT)?;
        (&*served).write_all(&READY)?;
        write_frame(
            &served,
            &service.respond_to_peer(&read_frame(&served, QUERY_BYTES_MAX)?),
        )
    };

    let work =
        move || exchange().unwrap_or_else(|error| tracing::debug!("query of {address}: {error}"));
    if !incidents.peer_queries.spawn(&shared.core.supervisor, work) {
        // The socket does not block. If the write fails, the peer sees a closed connection.
        let _ = (&*socket).write_all(&BUSY);
    }
}

pub(super) fn set_timeouts(socket: &TcpStream, timeout: Duration) -> io::Result<()> {
    socket.set_read_timeout(Some(timeout))?;
    socket.set_write_timeout(Some(timeout))
}

pub(crate) fn write_frame(mut socket: &TcpStream, body: &[u8]) -> io::Result<()> {
    let mut framed = Vec::new();
    frame::append(&mut framed, |framed| framed.extend_from_slice(body));
    socket.write_all(&framed).and_then(|()| socket.flush())
}

pub(super) fn read_frame(mut socket: &TcpStream, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    let mut body = Vec::new();
    socket.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length) as usize;

    if length > bytes_max {
        return Err(io::Error::other(format!(
            "a message of {length} bytes exceeds the limit of {bytes_max}"
        )));
    }

    if socket.take(length as u64).read_to_end(&mut body)? < length {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    Ok(body)
}
