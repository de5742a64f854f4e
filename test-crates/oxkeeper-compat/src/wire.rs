//! The raw client for comparing servers: a closed or silent connection is a result here, not an
//! error.

use oxkeeper_launcher::wire;
use oxkeeper_proto::client::{ConnectResponse, XID_EVENT};
use oxkeeper_proto::jute::Reader;
use oxkeeper_types::Xid;
use std::io::{ErrorKind, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::time::Duration;

/// The result of a read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Received {
    /// The body of a frame.
    Frame(Vec<u8>),
    Closed,
    /// The read timed out.
    Silence,
}

#[derive(Debug)]
pub struct Connection {
    stream: TcpStream,
}

impl Connection {
    pub fn open(address: SocketAddr, timeout: Duration) -> std::io::Result<Connection> {
        let stream = wire::connect(address, timeout)?;
        stream.set_write_timeout(Some(timeout))?;
        Ok(Connection { stream })
    }

    /// Sends bytes as they are. A failure shows at the next read: the server has closed.
    pub fn send_bytes(&mut self, bytes: &[u8]) {
        let _ = self.stream.write_all(bytes);
    }

    pub fn send_request(&mut self, xid: Xid, op: i32, body: &[u8]) {
        self.send_bytes(&wire::request(xid.0, op, body));
    }

    /// The next frame, whatever it is.
    pub fn receive(&mut self) -> Received {
        match wire::read_frame(&mut self.stream) {
            Ok(body) => Received::Frame(body),
            Err(error) => match error.kind() {
                ErrorKind::WouldBlock | ErrorKind::TimedOut => Received::Silence,
                // An impossible length must not pass for the other server's close.
                ErrorKind::InvalidData => Received::Frame(error.to_string().into_bytes()),
                _ => Received::Closed,
            },
        }
    }

    /// Closes it, and waits until the server has closed its end.
    pub(crate) fn close(mut self) {
        let _ = self.stream.shutdown(Shutdown::Write);
        let _ = std::io::copy(&mut self.stream, &mut std::io::sink());
    }

    /// Sends a connect request and waits for the response.
    pub fn handshake(&mut self, request: &[u8]) -> Option<ConnectResponse> {
        self.send_bytes(request);
        match self.receive() {
            Received::Frame(body) => ConnectResponse::read(&mut Reader::unbounded(&body)).ok(),
            _ => None,
        }
    }
}

/// Whether a frame is a watch event.
pub fn is_event(frame: &[u8]) -> bool {
    frame
        .first_chunk::<4>()
        .is_some_and(|xid| i32::from_be_bytes(*xid) == XID_EVENT.0)
}
