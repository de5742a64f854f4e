//! An in-process server on an in-memory disk.

pub(crate) mod tls;

use oxkeeper_server::Server;
use oxkeeper_storage::Disk;
use oxkeeper_storage::fault_disk::FaultDisk;
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::Arc;

pub(crate) use oxkeeper_launcher::wire::*;
pub(crate) use oxkeeper_launcher::{TIMEOUT, eventually};

pub(crate) type TestServer = ServerOver<false>;

/// With `IS_TLS`, every connection uses TLS: `connections_tls.rs` reruns the tests of
/// `connections.rs` that way.
pub(crate) struct ServerOver<const IS_TLS: bool> {
    server: Server,
    pub address: SocketAddr,
    /// The TLS-only client port.
    pub secure_address: Option<SocketAddr>,
    pub disk: Arc<dyn Disk>,
}

impl<const IS_TLS: bool> ServerOver<IS_TLS> {
    /// `lines` are added to zoo.cfg.
    pub(crate) fn start(lines: &str) -> Self {
        Self::start_on(Arc::new(FaultDisk::new()), lines)
    }

    pub(crate) fn start_on(disk: Arc<dyn Disk>, lines: &str) -> Self {
        Self::start_with(disk, lines, None)
    }

    /// One of the servers that `lines` names.
    pub(crate) fn start_member(disk: Arc<dyn Disk>, lines: &str, my_id: usize) -> Self {
        Self::start_with(disk, lines, Some(my_id as i64))
    }

    fn start_with(disk: Arc<dyn Disk>, lines: &str, my_id: Option<i64>) -> Self {
        let secure = if IS_TLS {
            tls::port_lines() + "ssl.clientAuth=want\n"
        } else {
            String::new()
        };
        let mut builder = Server::builder()
            .config_text(&format!(
                "dataDir=/data\ntickTime=2000\nmaxClientCnxns=60\n{secure}{lines}\n"
            ))
            .disk(disk.clone())
            // As the binary does; `disk.rs` checks the exit status.
            .on_failure(|failure| std::process::exit(failure.exit_code()));
        if lines.contains("admin.serverPort") {
            builder = builder.set("admin.enableServer", true);
        }
        if let Some(id) = my_id.filter(|_| {
            lines
                .lines()
                .any(|line| line.trim_start().starts_with("server."))
        }) {
            builder = builder.server_id(id);
        }

        let server = builder.start().unwrap();
        let secure_address = server.secure_client_address();
        let address = if IS_TLS {
            secure_address
        } else {
            server.client_address()
        };
        let address = SocketAddr::from(([127, 0, 0, 1], address.unwrap().port()));

        Self {
            server,
            address,
            secure_address,
            disk,
        }
    }

    pub(crate) fn stop(mut self) -> Arc<dyn Disk> {
        self.server.stop().unwrap();
        self.disk
    }

    pub(crate) fn socket(&self) -> TcpStream {
        let socket = TcpStream::connect(self.address).unwrap();
        let socket = if IS_TLS {
            tls::relayed(socket, &tls::client(None))
        } else {
            socket
        };
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        socket.set_nodelay(true).unwrap();
        socket
    }

    pub(crate) fn client(&self) -> Client {
        Client::open(self.socket())
    }

    /// The response to a four-letter word.
    pub(crate) fn query(&self, word: &str) -> String {
        self.query_bytes(word.as_bytes())
    }

    pub(crate) fn query_bytes(&self, bytes: &[u8]) -> String {
        let mut socket = self.socket();
        socket.write_all(bytes).unwrap();
        // Half-closes, as `nc` does.
        socket.shutdown(Shutdown::Write).unwrap();
        let mut response = String::new();
        socket.read_to_string(&mut response).unwrap();
        response
    }

    pub(crate) fn wait_for_metric(&self, name: &str, value: &str) {
        eventually(&format!("{name} {value}"), || self.metric(name) == value);
    }

    /// A metric from `mntr`.
    pub(crate) fn metric(&self, name: &str) -> String {
        let all = self.query("mntr");
        oxkeeper_launcher::metric(&all, name).expect(name).into()
    }
}

pub(crate) fn free_port() -> u16 {
    oxkeeper_launcher::free_port().unwrap()
}

/// The `server.N` lines of three members.
pub(crate) fn three_members() -> String {
    (1..=3)
        .map(|id| format!("server.{id}=127.0.0.1:{}:{}\n", free_port(), free_port()))
        .collect()
}
