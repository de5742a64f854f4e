//! A client that sends raw frames, including invalid ones. It does not use `oxkeeper-proto`, so
//! that it shares no encoding mistake with the server.

use crate::TIMEOUT;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

pub const PING: i32 = 11;
pub const CLOSE: i32 = -11;
pub const SASL: i32 = 102;

/// Larger than any response in a test.
const FRAME_BYTES_MAX: usize = 256 << 20;

/// Opens a connection whose reads fail after `timeout`.
pub fn connect(address: SocketAddr, timeout: Duration) -> io::Result<TcpStream> {
    let socket = TcpStream::connect_timeout(&address, timeout)?;
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(timeout))?;
    Ok(socket)
}

/// Connects to a loopback port, which must be open.
#[track_caller]
pub fn dial(port: u16) -> TcpStream {
    connect((Ipv4Addr::LOCALHOST, port).into(), TIMEOUT).unwrap()
}

/// Reads the body of the next frame. An impossible length is [`ErrorKind::InvalidData`].
pub fn read_frame(socket: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut prefix = [0; 4];
    socket.read_exact(&mut prefix)?;

    let length = u32::from_be_bytes(prefix) as usize;
    if length > FRAME_BYTES_MAX {
        return Err(io::Error::new(
            ErrorKind::InvalidData,
            format!("a frame of {length} bytes"),
        ));
    }

    let mut body = vec![0; length];
    socket.read_exact(&mut body)?;
    Ok(body)
}

/// Whether the peer closes or resets the connection before it sends anything more.
pub fn is_closed(socket: &mut TcpStream) -> bool {
    match socket.read(&mut [0]) {
        Ok(count) => count == 0,
        Err(error) => error.kind() == ErrorKind::ConnectionReset,
    }
}

pub fn int(value: i32) -> Vec<u8> {
    value.to_be_bytes().to_vec()
}

/// Prefixes the length, as frames and buffers do.
pub fn frame(body: &[u8]) -> Vec<u8> {
    [&int(body.len() as i32), body].concat()
}

pub fn text(value: &str) -> Vec<u8> {
    frame(value.as_bytes())
}

/// The fields of a connect request.
#[derive(Debug)]
pub struct Handshake<'a> {
    pub last_zxid: i64,
    pub timeout_ms: i32,
    pub session: i64,
    pub password: &'a [u8],
    /// Old clients omit this field.
    pub read_only: Option<bool>,
}

impl Handshake<'_> {
    pub fn encode(&self) -> Vec<u8> {
        const PROTOCOL_VERSION: i32 = 0;

        let mut body = int(PROTOCOL_VERSION);
        body.extend(self.last_zxid.to_be_bytes());
        body.extend(int(self.timeout_ms));
        body.extend(self.session.to_be_bytes());
        body.extend(frame(self.password));
        body.extend(self.read_only.map(u8::from));
        frame(&body)
    }
}

pub fn connect_request(timeout_ms: i32, session: i64, password: &[u8]) -> Vec<u8> {
    Handshake {
        last_zxid: 0,
        timeout_ms,
        session,
        password,
        read_only: Some(false),
    }
    .encode()
}

pub fn request(xid: i32, op: i32, body: &[u8]) -> Vec<u8> {
    frame(&[&int(xid), &int(op), body].concat())
}

/// An ACL that grants everyone `perms`.
pub fn world_acl(perms: i32) -> Vec<u8> {
    [int(1), int(perms), text("world"), text("anyone")].concat()
}

pub fn create(xid: i32, path: &str, data: &[u8], flags: i32) -> Vec<u8> {
    request(
        xid,
        1,
        &[text(path), frame(data), world_acl(31), int(flags)].concat(),
    )
}

pub fn set(xid: i32, path: &str, data: &[u8]) -> Vec<u8> {
    request(xid, 5, &[text(path), frame(data), int(-1)].concat())
}

pub fn get(xid: i32, path: &str, watch: bool) -> Vec<u8> {
    request(xid, 4, &[text(path), vec![watch.into()]].concat())
}

#[derive(Debug, PartialEq, Eq, Clone)]
pub struct Reply {
    pub xid: i32,
    pub zxid: i64,
    pub error: i32,
    pub body: Vec<u8>,
}

/// A connection after its handshake. Every I/O error panics.
#[derive(Debug)]
pub struct Client {
    pub socket: TcpStream,
    pub session: i64,
    pub password: Vec<u8>,
    pub timeout: i32,
}

impl Client {
    pub fn open(socket: TcpStream) -> Client {
        Client::resume(socket, 10_000, 0, &[0; 16])
    }

    pub fn resume(socket: TcpStream, timeout: i32, session: i64, password: &[u8]) -> Client {
        Client::try_resume(socket, timeout, session, password).unwrap()
    }

    pub fn try_resume(
        mut socket: TcpStream,
        timeout: i32,
        session: i64,
        password: &[u8],
    ) -> io::Result<Client> {
        socket.write_all(&connect_request(timeout, session, password))?;

        let response = read_frame(&mut socket)?;
        let timeout = i32::from_be_bytes(response[4..8].try_into().unwrap());
        let session = i64::from_be_bytes(response[8..16].try_into().unwrap());
        Ok(Client {
            socket,
            session,
            password: response[20..36].to_vec(),
            timeout,
        })
    }

    #[track_caller]
    pub fn send(&mut self, bytes: &[u8]) {
        self.socket.write_all(bytes).unwrap();
    }

    #[track_caller]
    pub fn receive(&mut self) -> Reply {
        let body = read_frame(&mut self.socket).unwrap();
        Reply {
            xid: i32::from_be_bytes(body[0..4].try_into().unwrap()),
            zxid: i64::from_be_bytes(body[4..12].try_into().unwrap()),
            error: i32::from_be_bytes(body[12..16].try_into().unwrap()),
            body: body[16..].to_vec(),
        }
    }

    #[track_caller]
    pub fn call(&mut self, bytes: &[u8]) -> Reply {
        self.send(bytes);
        self.receive()
    }
}
