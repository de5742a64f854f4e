//! The listeners of the client ports.

use crate::shared::options::ClientPortOptions;
use oxkeeper_machine::net::{TcpListener, TcpStream};
use std::io;
use std::net::SocketAddr;

/// The default listen backlog. ZooKeeper's 50 overflows when clients reconnect after an outage, and
/// each dropped SYN costs its client a second.
const BACKLOG: i32 = 4096;

/// The listener of one client port.
pub struct ClientListener {
    /// `None` while the port is moving to a new address.
    pub listener: Option<TcpListener>,
    pub demand: TlsMode,
    /// The last accept failed, so no event will come for connections still in the backlog.
    pub failed: bool,
}

#[doc(hidden)]
pub use {ClientListener as Door, TlsMode as Demand};

impl ClientListener {
    pub fn address(&self) -> io::Result<SocketAddr> {
        self.listener
            .as_ref()
            .ok_or(io::ErrorKind::NotConnected)?
            .local_addr()
    }
}

/// Whether a port uses TLS.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TlsMode {
    /// Plaintext only.
    None,
    /// TLS or plaintext, as the client chooses.
    Either,
    Tls,
}

/// Opens a client port.
pub fn listen(address: SocketAddr, options: &ClientPortOptions) -> io::Result<TcpListener> {
    let backlog = if options.listen_backlog > 0 {
        options.listen_backlog
    } else {
        BACKLOG
    };
    TcpListener::listen(address, backlog)
}

/// Sets the options of an accepted socket. `SO_LINGER` keeps the system's default.
pub fn set_options(socket: &TcpStream, options: &ClientPortOptions) -> io::Result<()> {
    socket.set_nodelay(true)?;
    if options.tcp_keep_alive {
        socket.set_keepalive(true)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use socket2::SockRef;

    #[test]
    fn nodelay_is_always_set_and_keepalive_only_if_configured() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        for tcp_keep_alive in [false, true] {
            let _client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let (socket, _) = listener.accept().unwrap();
            set_options(
                &socket.try_clone().unwrap().into(),
                &ClientPortOptions {
                    tcp_keep_alive,
                    ..ClientPortOptions::default()
                },
            )
            .unwrap();

            assert!(socket.nodelay().unwrap());
            assert_eq!(SockRef::from(&socket).keepalive().unwrap(), tcp_keep_alive);
            assert_eq!(SockRef::from(&socket).linger().unwrap(), None);
        }
    }
}
