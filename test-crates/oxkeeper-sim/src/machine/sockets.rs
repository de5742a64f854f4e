//! TCP sockets as a program sees them: two byte streams with a window each, shutdown and refused
//! connections.
//!
//! Latency and loss are in [`crate::network`].

use super::kernel::{Kernel, Order};
use crate::network::{ConnKey, Side};
use oxkeeper_machine::simulation::Event;
use std::collections::{BTreeMap, VecDeque};
use std::io::ErrorKind;
use std::net::SocketAddr;

/// The client, quorum and election ports.
pub const SERVER_PORTS: [u16; 3] = [2181, 2888, 3888];

#[derive(Default)]
pub(crate) struct Sockets {
    pub all: BTreeMap<u64, Socket>,
    pub polls: BTreeMap<u64, Poll>,
    /// By machine and port.
    listeners: BTreeMap<(usize, u16), u64>,
    /// The limit on bytes in flight or unread by the peer.
    pub window: usize,
}

pub(crate) struct Socket {
    pub machine: usize,
    pub own: SocketAddr,
    pub peer: Option<SocketAddr>,
    pub conn: Option<(ConnKey, Side)>,
    /// The peer's socket, if it belongs to a server.
    pub other: Option<u64>,
    pub input: VecDeque<u8>,
    /// Bytes that the program has taken from `input`.
    pub read: usize,
    /// End of stream follows `input`.
    pub ended: bool,
    /// Nothing more may be sent.
    pub shut: bool,
    pub error: Option<ErrorKind>,
    /// On a listener: connections not yet accepted.
    pub backlog: VecDeque<(u64, SocketAddr)>,
    /// Bytes that the other program has not read.
    pub unread: usize,
    /// A send had no room.
    pub blocked: bool,
    pub watched: Option<(u64, usize)>,
    pub waiting: Vec<u64>,
}

#[derive(Default)]
pub(crate) struct Poll {
    pub machine: usize,
    pub events: Vec<Event>,
    pub waiting: Option<u64>,
}

impl Socket {
    pub(crate) fn new(machine: usize, own: SocketAddr) -> Socket {
        Socket {
            machine,
            own,
            peer: None,
            conn: None,
            other: None,
            input: VecDeque::new(),
            read: 0,
            ended: false,
            shut: false,
            error: None,
            backlog: VecDeque::new(),
            unread: 0,
            blocked: false,
            watched: None,
            waiting: Vec::new(),
        }
    }

    /// The free part of the window.
    pub(crate) fn room(&self, window: usize) -> usize {
        window.saturating_sub(self.unread)
    }
}

impl Sockets {
    pub(crate) fn with_windows(window: usize) -> Sockets {
        Sockets {
            window,
            ..Sockets::default()
        }
    }

    /// Removes a machine's sockets. Returns its connections.
    pub(crate) fn forget(&mut self, machine: usize) -> Vec<(ConnKey, Side)> {
        let mut conns = Vec::new();
        self.all.retain(|_, socket| {
            let stays = socket.machine != machine;
            conns.extend(socket.conn.filter(|_| !stays));
            stays
        });

        self.polls.retain(|_, poll| poll.machine != machine);
        self.listeners.retain(|(of, _), _| *of != machine);
        conns
    }
}

impl Kernel {
    pub(super) fn listen(&mut self, machine: usize, address: SocketAddr) -> u64 {
        let id = self.name();
        self.sockets.all.insert(id, Socket::new(machine, address));
        self.sockets.listeners.insert((machine, address.port()), id);
        id
    }

    pub fn listens(&self, machine: usize, port: u16) -> bool {
        self.sockets.listeners.contains_key(&(machine, port))
    }

    /// An inbound connection. Returns the server's socket if the port is listening.
    pub fn arrive(&mut self, machine: usize, port: u16, from: SocketAddr) -> Option<u64> {
        let listener = *self.sockets.listeners.get(&(machine, port))?;
        let id = self.name();
        let own = self.sockets.all[&listener].own;
        let socket = Socket {
            peer: Some(from),
            ..Socket::new(machine, own)
        };
        self.sockets.all.insert(id, socket);

        self.sockets
            .all
            .get_mut(&listener)
            .expect("it listens")
            .backlog
            .push_back((id, from));
        self.notify(listener, true, false);
        Some(id)
    }

    /// Binds a socket to its network connection. `other` is the peer's socket.
    pub fn joined(&mut self, socket: u64, conn: (ConnKey, Side), other: Option<u64>) {
        if let Some(socket) = self.sockets.all.get_mut(&socket) {
            socket.conn = Some(conn);
            socket.other = other;
        }
    }

    /// Completes an outbound connection attempt.
    pub fn dialled(&mut self, socket: u64, result: Result<SocketAddr, ErrorKind>) {
        let Some(dialling) = self.sockets.all.get_mut(&socket) else {
            return;
        };

        match result {
            Ok(peer) => dialling.peer = Some(peer),
            Err(error) => dialling.error = Some(error),
        }
        self.notify(socket, result.is_err(), result.is_err());
    }

    pub fn is_open(&self, socket: u64) -> bool {
        self.sockets.all.contains_key(&socket)
    }

    /// `None` if the socket is closed.
    pub(crate) fn bytes_read(&self, socket: u64) -> Option<usize> {
        Some(self.sockets.all.get(&socket)?.read)
    }

    /// Whether the socket's window is full.
    pub(crate) fn is_blocked(&self, socket: u64) -> bool {
        self.sockets
            .all
            .get(&socket)
            .is_some_and(|socket| socket.room(self.sockets.window) == 0)
    }

    /// Whether the running thread's server has a client connection whose window is full.
    pub(super) fn has_blocked_client(&self) -> bool {
        let is_own = |socket: &Socket| {
            Some(socket.machine) == self.machine() && socket.own.port() == SERVER_PORTS[0]
        };
        self.sockets
            .all
            .values()
            .filter(|socket| socket.blocked)
            .any(is_own)
    }

    /// Delivers bytes, or end of stream for `None`.
    pub fn deliver(&mut self, id: u64, bytes: Option<&[u8]>) {
        let Some(socket) = self.sockets.all.get_mut(&id) else {
            return;
        };
        match bytes {
            Some(bytes) => socket.input.extend(bytes),
            None => socket.ended = true,
        }
        self.notify(id, true, bytes.is_none());
    }

    /// The peer has read this many of the bytes that the socket sent.
    pub fn was_read(&mut self, id: u64, bytes: usize) {
        let Some(socket) = self.sockets.all.get_mut(&id) else {
            return;
        };
        socket.unread = socket.unread.saturating_sub(bytes);
        if std::mem::take(&mut socket.blocked) {
            self.notify(id, false, false);
        }
    }

    /// Wakes the socket's poller and blocked threads.
    pub(super) fn notify(&mut self, id: u64, readable: bool, closed: bool) {
        let Some(socket) = self.sockets.all.get_mut(&id) else {
            return;
        };

        let waiting = std::mem::take(&mut socket.waiting);
        if let Some((poll, token)) = socket.watched {
            self.post_event(
                poll,
                Event {
                    token,
                    readable,
                    closed,
                },
            );
        }
        waiting.into_iter().for_each(|thread| self.unpark(thread));
    }

    pub(super) fn post_event(&mut self, poll: u64, event: Event) {
        let Some(poll) = self.sockets.polls.get_mut(&poll) else {
            return;
        };

        match poll
            .events
            .iter_mut()
            .find(|known| known.token == event.token)
        {
            Some(known) => {
                known.readable |= event.readable;
                known.closed |= event.closed;
            }
            None => poll.events.push(event),
        }

        if let Some(thread) = poll.waiting.take() {
            self.unpark(thread);
        }
    }

    /// Shuts down the sending side.
    pub(super) fn end(&mut self, id: u64) {
        let Some(socket) = self.sockets.all.get_mut(&id) else {
            return;
        };
        if !std::mem::replace(&mut socket.shut, true)
            && let Some((key, side)) = socket.conn
        {
            self.orders.push(Order::Close { key, side });
        }
    }

    pub(super) fn close(&mut self, id: u64) {
        self.end(id);
        if let Some(socket) = self.sockets.all.remove(&id) {
            let listener = (socket.machine, socket.own.port());
            if self.sockets.listeners.get(&listener) == Some(&id) {
                self.sockets.listeners.remove(&listener);
            }
            for (waiting, _) in socket.backlog {
                self.close(waiting);
            }
        }
    }
}
