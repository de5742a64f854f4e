//! A client transport whose connections can be cut, without a proxy in the network.

use oxkeeper_client::{Connecting, Connection, Transport};
use std::io;
use tokio::io::{copy_bidirectional, duplex};
use tokio::net::TcpStream;
use tokio::sync::watch;

/// The buffer size in each direction.
const PIPE_BYTES: usize = 64 << 10;

/// Clones are cut together.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    is_cut: watch::Sender<bool>,
}

impl Link {
    pub(crate) fn new() -> Link {
        Link {
            is_cut: watch::Sender::new(false),
        }
    }

    /// Closes every connection and refuses new ones.
    pub(crate) fn cut(&self) {
        self.is_cut.send_replace(true);
    }

    pub(crate) fn restore(&self) {
        self.is_cut.send_replace(false);
    }
}

impl Transport for Link {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> Connecting<'a> {
        Box::pin(async move {
            let mut cut = self.is_cut.subscribe();
            if *cut.borrow() {
                return Err(io::Error::new(
                    io::ErrorKind::ConnectionRefused,
                    "the link is cut",
                ));
            }

            let mut server = TcpStream::connect((host, port)).await?;
            server.set_nodelay(true)?;
            let (client, mut ours) = duplex(PIPE_BYTES);
            tokio::spawn(async move {
                tokio::select! {
                    // Either way, both sides see the connection close.
                    _ = copy_bidirectional(&mut ours, &mut server) => {}
                    _ = cut.wait_for(|is_cut| *is_cut) => {}
                }
            });
            Ok(Box::new(client) as Box<dyn Connection>)
        })
    }
}
