//! The raw client for comparing servers: a closed or silent connection is a result here, not an
//! error.

use oxkeeper_launcher::wire::{self, Handshake};
use oxkeeper_proto::client::{ConnectResponse, XID_EVENT};
use oxkeeper_proto::jute::Reader;
use oxkeeper_types::{SessionId, Xid, Zxid};
use std::io::{ErrorKind, Write};
use std::net::{SocketAddr, TcpStream};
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

/// The fields of a connect request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hello {
    pub session: SessionId,
    pub password: Vec<u8>,
    pub timeout_ms: i32,
    pub last_zxid: Zxid,
    pub read_only: Option<bool>,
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

    pub fn send_hello(&mut self, hello: &Hello) {
        let handshake = Handshake {
            last_zxid: hello.last_zxid.0,
            timeout_ms: hello.timeout_ms,
            session: hello.session.0,
            password: &hello.password,
            read_only: hello.read_only,
        };
        self.send_bytes(&handshake.encode());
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

    /// Sends a connect request and waits for the response.
    pub fn handshake(&mut self, hello: &Hello) -> Option<ConnectResponse> {
        self.send_hello(hello);
        match self.receive() {
            Received::Frame(body) => ConnectResponse::read(&mut Reader::unbounded(&body)).ok(),
            _ => None,
        }
    }
}

/// Appends a whole request frame.
pub fn append_request(xid: Xid, op: i32, body: &[u8], out: &mut Vec<u8>) {
    out.extend(wire::request(xid.0, op, body));
}

/// Whether a frame is a watch event.
pub fn is_event(frame: &[u8]) -> bool {
    frame
        .first_chunk::<4>()
        .is_some_and(|xid| i32::from_be_bytes(*xid) == XID_EVENT.0)
}
