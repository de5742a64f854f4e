//! Keeps a free loopback port for a server that binds it later, or again after a restart.

use socket2::{Domain, Protocol, Socket, Type};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};

/// A socket that is bound but never listens.
///
/// Linux does not pick its port for another socket and refuses connections to it, yet lets a
/// listener with `SO_REUSEADDR` bind it. Other systems allow no second bind, so there the port is
/// only known to have been free.
#[derive(Debug)]
pub struct ReservedPort {
    port: u16,
    _socket: Option<Socket>,
}

impl ReservedPort {
    pub fn new() -> io::Result<ReservedPort> {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, Some(Protocol::TCP))?;
        socket.set_reuse_address(true)?;
        socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into())?;

        let port = socket
            .local_addr()?
            .as_socket()
            .expect("a TCP socket has an IP address")
            .port();
        Ok(ReservedPort {
            port,
            _socket: cfg!(target_os = "linux").then_some(socket),
        })
    }

    pub fn port(&self) -> u16 {
        self.port
    }
}
