//! An in-process server on an in-memory disk, and a client that sends raw frames.

pub mod tls;

use oxkeeper_server::Server;
use oxkeeper_storage::Disk;
use oxkeeper_storage::fault_disk::FaultDisk;
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::Arc;

pub use oxkeeper_launcher::{TIMEOUT, eventually};

pub type TestServer = ServerOver<false>;

/// With `IS_TLS`, every connection uses TLS: `connections_tls.rs` reruns the tests of `connections.rs` that way.
pub struct ServerOver<const IS_TLS: bool> {
    server: Server,
    pub address: SocketAddr,
    /// The TLS-only client port.
    pub secure_address: Option<SocketAddr>,
    pub disk: Arc<dyn Disk>,
}

impl<const IS_TLS: bool> ServerOver<IS_TLS> {
    /// `lines` are added to zoo.cfg.
    pub fn start(lines: &str) -> Self {
        Self::start_on(Arc::new(FaultDisk::new()), lines)
    }
    pub fn start_on(disk: Arc<dyn Disk>, lines: &str) -> Self {
        Self::start_with(disk, lines, None)
    }
    /// One of the servers that `lines` names.
    pub fn start_member(disk: Arc<dyn Disk>, lines: &str, my_id: usize) -> Self {
        Self::start_with(disk, lines, Some(my_id as i64))
    }
    fn start_with(disk: Arc<dyn Disk>, lines: &str, my_id: Option<i64>) -> Self {
        let secure = if IS_TLS { tls::port_lines() + "ssl.clientAuth=want\n" } else { String::new() };
        let mut builder = Server::builder()
            .config_text(&format!("dataDir=/data\ntickTime=2000\nmaxClientCnxns=60\n{secure}{lines}\n"))
            .disk(disk.clone())
            // As the binary does; `disk.rs` checks the exit status.
            .on_failure(|failure| std::process::exit(failure.exit_code()));
        if lines.contains("admin.serverPort") {
            builder = builder.set("admin.enableServer", true);
        }
        if let Some(id) = my_id.filter(|_| lines.lines().any(|line| line.trim_start().starts_with("server."))) {
            builder = builder.server_id(id);
        }
        let server = builder.start().unwrap();
        let secure_address = server.secure_client_address();
        let address = if IS_TLS { secure_address } else { server.client_address() };
        let address = SocketAddr::from(([127, 0, 0, 1], address.unwrap().port()));
        Self { server, address, secure_address, disk }
    }
    pub fn stop(mut self) -> Arc<dyn Disk> {
        self.server.stop().unwrap();
        self.disk
    }
    pub fn socket(&self) -> TcpStream {
        let socket = TcpStream::connect(self.address).unwrap();
        let socket = if IS_TLS { tls::relayed(socket, &tls::client(None)) } else { socket };
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        socket.set_nodelay(true).unwrap();
        socket
    }
    pub fn client(&self) -> Client {
        Client::open(self.socket())
    }
    /// The response to a four-letter word.
    pub fn query(&self, word: &str) -> String {
        self.query_bytes(word.as_bytes())
    }
    pub fn query_bytes(&self, bytes: &[u8]) -> String {
        let mut socket = self.socket();
        socket.write_all(bytes).unwrap();
        // Half-closes, as `nc` does.
        socket.shutdown(Shutdown::Write).unwrap();
        let mut response = String::new();
        socket.read_to_string(&mut response).unwrap();
        response
    }
    /// A metric from `mntr`.
    pub fn metric(&self, name: &str) -> String {
        let all = self.query("mntr");
        let line = all.lines().find_map(|l| l.strip_prefix(&format!("zk_{name}\t")));
        line.unwrap_or_else(|| panic!("mntr has no {name}")).to_string()
    }
}

pub fn free_port() -> u16 {
    oxkeeper_launcher::free_port().unwrap()
}

/// The `server.N` lines of three members.
pub fn three_members() -> String {
    (1..=3).map(|id| format!("server.{id}=127.0.0.1:{}:{}\n", free_port(), free_port())).collect()
}

/// Whether the peer has closed or reset the connection.
pub fn is_closed(socket: &mut TcpStream) -> bool {
    let mut byte = [0; 1];
    match socket.read(&mut byte) {
        Ok(n) => n == 0,
        Err(e) => e.kind() == std::io::ErrorKind::ConnectionReset,
    }
}

#[derive(Debug, PartialEq, Eq, Clone)]
pub struct Reply {
    pub xid: i32,
    pub zxid: i64,
    pub error: i32,
    pub body: Vec<u8>,
}

pub struct Client {
    pub socket: TcpStream,
    pub session: i64,
    pub password: Vec<u8>,
    pub timeout: i32,
}

pub fn frame(body: &[u8]) -> Vec<u8> {
    let mut out = (body.len() as i32).to_be_bytes().to_vec();
    out.extend_from_slice(body);
    out
}
pub fn text(value: &str) -> Vec<u8> {
    frame(value.as_bytes())
}
pub fn connect_request(timeout: i32, session: i64, password: &[u8]) -> Vec<u8> {
    let mut b = vec![0; 4 + 8];
    b.extend_from_slice(&timeout.to_be_bytes());
    b.extend_from_slice(&session.to_be_bytes());
    b.extend(frame(password));
    b.push(0);
    frame(&b)
}
pub fn request(xid: i32, op: i32, body: &[u8]) -> Vec<u8> {
    let mut b = xid.to_be_bytes().to_vec();
    b.extend_from_slice(&op.to_be_bytes());
    b.extend_from_slice(body);
    frame(&b)
}
pub fn create(xid: i32, path: &str, data: &[u8], flags: i32) -> Vec<u8> {
    let mut b = text(path);
    b.extend(frame(data));
    b.extend_from_slice(&1i32.to_be_bytes());
    b.extend_from_slice(&31i32.to_be_bytes());
    b.extend(text("world"));
    b.extend(text("anyone"));
    b.extend_from_slice(&flags.to_be_bytes());
    request(xid, 1, &b)
}
pub fn set(xid: i32, path: &str, data: &[u8]) -> Vec<u8> {
    let mut b = text(path);
    b.extend(frame(data));
    b.extend_from_slice(&(-1i32).to_be_bytes());
    request(xid, 5, &b)
}
pub fn get(xid: i32, path: &str, watch: bool) -> Vec<u8> {
    let mut b = text(path);
    b.push(u8::from(watch));
    request(xid, 4, &b)
}
pub const PING: i32 = 11;
pub const CLOSE: i32 = -11;
pub const SASL: i32 = 102;

impl Client {
    pub fn open(socket: TcpStream) -> Client {
        Client::resume(socket, 10_000, 0, &[0; 16])
    }
    pub fn resume(mut socket: TcpStream, timeout: i32, session: i64, password: &[u8]) -> Client {
        socket.write_all(&connect_request(timeout, session, password)).unwrap();
        let response = read_frame(&mut socket);
        let timeout = i32::from_be_bytes(response[4..8].try_into().unwrap());
        let session = i64::from_be_bytes(response[8..16].try_into().unwrap());
        Client { socket, session, password: response[20..36].to_vec(), timeout }
    }
    pub fn send(&mut self, bytes: &[u8]) {
        self.socket.write_all(bytes).unwrap();
    }
    pub fn receive(&mut self) -> Reply {
        let body = read_frame(&mut self.socket);
        Reply {
            xid: i32::from_be_bytes(body[0..4].try_into().unwrap()),
            zxid: i64::from_be_bytes(body[4..12].try_into().unwrap()),
            error: i32::from_be_bytes(body[12..16].try_into().unwrap()),
            body: body[16..].to_vec(),
        }
    }
    pub fn call(&mut self, bytes: &[u8]) -> Reply {
        self.send(bytes);
        self.receive()
    }
}

pub fn read_frame(socket: &mut TcpStream) -> Vec<u8> {
    let mut length = [0; 4];
    socket.read_exact(&mut length).unwrap();
    let mut body = vec![0; i32::from_be_bytes(length) as usize];
    socket.read_exact(&mut body).unwrap();
    body
}
