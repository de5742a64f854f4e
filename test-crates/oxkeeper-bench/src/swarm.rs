//! Many connections on one epoll loop.

use crate::conn::Conn;
use mio::{Events, Interest, Poll, Token};
use oxkeeper_tls::rustls::{ClientConfig, ClientConnection};
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long a server may take to accept all connections, or to complete the requests in flight.
const TIMEOUT: Duration = Duration::from_secs(60);

pub struct Swarm {
    poll: Poll,
    events: Events,
    tls: Option<Arc<ClientConfig>>,
    pub conns: Vec<Conn>,
}

/// Adds the connection's index to its error.
fn failed(index: usize, error: io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("connection {index}: {error}"))
}

impl Swarm {
    pub fn new() -> io::Result<Swarm> {
        Ok(Swarm {
            poll: Poll::new()?,
            events: Events::with_capacity(4096),
            tls: None,
            conns: Vec::new(),
        })
    }

    /// Connections use TLS if `ca`, a PEM file, is given.
    pub fn trusting(ca: Option<&Path>) -> io::Result<Swarm> {
        Ok(Swarm {
            tls: ca.map(crate::tls::config).transpose()?,
            ..Swarm::new()?
        })
    }

    /// `count` connections, spread over the servers, each with its session.
    pub fn connect(addresses: &[SocketAddr], count: usize) -> io::Result<Swarm> {
        Swarm::new()?.with_sessions(addresses, count)
    }

    pub fn with_sessions(mut self, addresses: &[SocketAddr], count: usize) -> io::Result<Swarm> {
        for i in 0..count {
            self.add(addresses[i % addresses.len()])?;
        }
        self.until(
            |s| s.conns.iter().all(|c| c.ready),
            "not every session was established",
        )?;
        Ok(self)
    }

    pub fn add(&mut self, address: SocketAddr) -> io::Result<()> {
        let mut conn = Conn::open(address)?;
        if let Some(config) = &self.tls {
            let mut session = ClientConnection::new(config.clone(), address.ip().into())
                .map_err(io::Error::other)?;
            session.set_buffer_limit(None);
            conn.tls = Some(Box::new(session));
        }

        let token = Token(self.conns.len());
        self.poll.registry().register(
            &mut conn.socket,
            token,
            Interest::READABLE | Interest::WRITABLE,
        )?;
        self.conns.push(conn);
        Ok(())
    }

    /// Polls for at most `timeout`, and calls `on_response` with the connection, its index, the
    /// error code and the due time.
    pub fn step(
        &mut self,
        timeout: Duration,
        mut on_response: impl FnMut(&mut Conn, usize, i32, Instant),
    ) -> io::Result<()> {
        self.poll.poll(&mut self.events, Some(timeout))?;

        for event in &self.events {
            let i = event.token().0;
            let conn = &mut self.conns[i];
            if event.is_writable() {
                if !conn.connected {
                    conn.connected = true;
                    conn.socket.set_nodelay(true)?;
                }
                conn.flush().map_err(|e| failed(i, e))?;
            }

            if event.is_readable() || event.is_read_closed() {
                conn.pump(|conn, error, due| on_response(conn, i, error, due))
                    .map_err(|e| failed(i, e))?;
                conn.flush().map_err(|e| failed(i, e))?;
            }
        }

        Ok(())
    }

    pub fn flush(&mut self) -> io::Result<()> {
        for (i, conn) in self.conns.iter_mut().enumerate() {
            conn.flush().map_err(|e| failed(i, e))?;
        }
        Ok(())
    }

    /// Sends the queued requests and waits for all responses.
    pub fn drain(&mut self) -> io::Result<()> {
        self.flush()?;
        self.until(
            |s| s.conns.iter().all(|c| c.in_flight() == 0),
            "not every request got a response",
        )
    }

    /// Steps until `done`, and fails with `complaint` when that takes too long.
    pub fn until(&mut self, done: impl Fn(&Swarm) -> bool, complaint: &str) -> io::Result<()> {
        let start = Instant::now();
        while !done(self) {
            self.step(Duration::from_millis(50), |_, _, _, _| {})?;
            if start.elapsed() > TIMEOUT {
                return Err(io::Error::other(format!(
                    "{complaint} within {} s",
                    TIMEOUT.as_secs()
                )));
            }
        }

        Ok(())
    }
}
