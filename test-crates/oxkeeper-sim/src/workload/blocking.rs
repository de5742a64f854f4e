//! Clients that block while sending, as kazoo does: once they have begun to write a request, they
//! read nothing until the socket has taken all of it.

use super::client::state::BlockingSocket;
use crate::machine;
use crate::network::{ConnKey, Message};
use crate::world::{ClientEvent, World};

/// How often a blocked client looks for room.
const POLL_US: u64 = 2000;

impl World {
    /// Sends whole requests, or keeps them until there is room.
    pub(super) fn send_blocking(&mut self, c: usize, key: ConnKey, requests: Vec<u8>) {
        let socket = self.blocking_socket(c);
        socket.unsent.extend(requests);
        if !socket.is_blocked {
            self.write_some(c, key);
            self.poll_if_blocked(c);
        }
    }

    pub(super) fn on_client_writable(&mut self, c: usize) {
        let Some((key, _)) = self.clients[c].conn else {
            return;
        };
        self.write_some(c, key);

        let socket = self.blocking_socket(c);
        if socket.left == 0 {
            let generation = self.clients[c].generation;
            for bytes in std::mem::take(&mut self.blocking_socket(c).unread) {
                self.on_client_message(c, generation, self.read_by_client(key, bytes));
            }
            if self.clients[c].generation != generation {
                return;
            }
            self.write_some(c, key);
        }

        self.poll_if_blocked(c);
    }

    /// Returns the bytes if the client reads them now.
    pub(crate) fn offer_to_client(
        &mut self,
        c: usize,
        generation: u64,
        key: ConnKey,
        bytes: Vec<u8>,
    ) -> Option<Message> {
        let client = &mut self.clients[c];
        let is_current = client.generation == generation;
        match &mut client.blocking {
            Some(socket) if is_current && socket.left > 0 => {
                socket.unread.push(bytes);
                self.check.count("input for a blocked sender");
                None
            }
            _ => Some(self.read_by_client(key, bytes)),
        }
    }

    /// Reopens the server's window.
    fn read_by_client(&self, key: ConnKey, bytes: Vec<u8>) -> Message {
        if let Some(conn) = self.net.conn(key) {
            machine::with(|kernel| kernel.was_read(conn.names[1], bytes.len()));
        }
        Message::Bytes(bytes)
    }

    fn write_some(&mut self, c: usize, key: ConnKey) {
        // A server whose socket is gone reads no more.
        let server_socket = self.net.conn(key).map(|conn| conn.names[1]);
        let read = server_socket.and_then(|id| machine::with(|kernel| kernel.bytes_read(id)));
        let Some(read) = read else { return };

        let bytes = self.blocking_socket(c).take(read);
        if !bytes.is_empty() {
            self.net.send(self.now, key, 0, Message::Bytes(bytes));
        }
    }

    fn poll_if_blocked(&mut self, c: usize) {
        let socket = self.blocking_socket(c);
        socket.is_blocked = !socket.unsent.is_empty();
        if socket.is_blocked {
            self.client_after(POLL_US, c, ClientEvent::Writable);
        }
    }

    fn blocking_socket(&mut self, c: usize) -> &mut BlockingSocket {
        let socket = self.clients[c].blocking.as_mut();
        socket.expect("only a blocking client gets here")
    }
}
