//! Outgoing connections to a member.

use crate::address::{PeerAddress, is_loop};
use crate::auth::PeerAuth;
use crate::tls::PeerTls;
use oxkeeper_config::Configuration;
use oxkeeper_machine::net::TcpStream;
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_types::ensemble::MemberAddress;
use std::io;
use std::net::SocketAddr;

/// Resolves the host and connects to the first address that accepts, with TLS if `sslQuorum` is
/// set.
pub fn connect(
    tls: Option<&PeerTls>,
    peer: &PeerAddress,
    deadline: Instant,
) -> io::Result<(TcpStream, SocketAddr)> {
    let handshake = |socket, address| {
        let socket = secure(tls, socket, &peer.host, address)?;
        socket.finish_handshake(
            deadline
                .saturating_duration_since(Instant::now())
                .max(Duration::from_millis(1)),
        )?;
        Ok(socket)
    };

    let mut last_error = io::Error::new(io::ErrorKind::NotFound, "no address");
    let addresses = peer.look_up()?;
    for (tried, &address) in addresses.iter().enumerate() {
        // An address that drops packets must leave time for the others.
        let timeout =
            deadline.saturating_duration_since(Instant::now()) / (addresses.len() - tried) as u32;
        if timeout.is_zero() {
            return Err(io::ErrorKind::TimedOut.into());
        }

        match TcpStream::connect_timeout(&address, timeout) {
            Ok(socket) if is_loop(socket.local_addr(), address) => {
                last_error = io::ErrorKind::ConnectionRefused.into()
            }
            Ok(socket) => match handshake(socket, address) {
                Ok(socket) => return Ok((socket, address)),
                Err(error) => last_error = error,
            },
            Err(error) => last_error = error,
        }
    }

    Err(last_error)
}

/// Wraps an outgoing socket in TLS, if configured, without performing the handshake.
pub fn secure(
    tls: Option<&PeerTls>,
    socket: TcpStream,
    host: &str,
    address: SocketAddr,
) -> io::Result<TcpStream> {
    let Some(tls) = tls.filter(|tls| tls.dials) else {
        return Ok(socket);
    };

    // Strip the scope of a link-local address.
    let host = host.split('%').next().unwrap_or(host);
    socket.securing(&tls.context, host, address.ip())
}

/// Lets a tool connect to quorum ports with the credentials in a member's configuration.
pub struct QuorumDialer {
    tls: Option<PeerTls>,
    auth: PeerAuth,
    members: Vec<Vec<MemberAddress>>,
}

impl QuorumDialer {
    /// Fails for a standalone server, and if the credentials cannot be loaded. Not API.
    #[doc(hidden)]
    pub fn from_configuration(config: &Configuration) -> io::Result<QuorumDialer> {
        let Some(ensemble) = &config.ensemble else {
            return Err(io::Error::other("a standalone server has no quorum port"));
        };

        let members = [&ensemble.members]
            .into_iter()
            .chain(&ensemble.last_seen)
            .flat_map(|all| all.members().values());
        let members = members.map(|member| member.addresses.clone()).collect();
        Ok(QuorumDialer {
            tls: PeerTls::from_configuration(config, ensemble)?,
            auth: PeerAuth::from_configuration(config)?,
            members,
        })
    }

    /// Returns a connection that is ready for the first packet.
    pub fn connect(&self, peer: &PeerAddress, timeout: Duration) -> io::Result<TcpStream> {
        let deadline = Instant::now() + timeout;
        let (socket, _) = connect(self.tls.as_ref(), peer, deadline)?;

        let members: Vec<_> = self.members.iter().map(Vec::as_slice).collect();
        self.auth
            .initiate(&socket, &[], &peer.host, &members, deadline)?;
        Ok(socket)
    }
}
