//! Many sessions that each overwrite one node, for the drills of flow control.
//!
//! They are bare connections without the client library. Their responses are not decoded, but the
//! model and the rules for connections check their writes.

use super::crowd::{CROWD_GENERATION, append_handshake, append_request};
use crate::network::{ConnKey, Message};
use crate::world::World;
use oxkeeper_client::core::call::{self, Request};
use oxkeeper_proto::client::XID_PING;
use oxkeeper_types::OpCode;

/// The longest session that a simulated server grants with any tick.
const TIMEOUT_MS: i32 = 20_000;

pub(crate) struct Writer {
    key: ConnKey,
    /// The number of requests sent after the handshake.
    sent: i32,
}

impl World {
    /// Begins to open `count` sessions on a server.
    pub(crate) fn open_writers(&mut self, server: usize, count: u64) -> Vec<Writer> {
        let mut writers = Vec::new();
        for n in 0..count {
            let Some(key) = self.accept_client(server, 0, CROWD_GENERATION + n) else {
                continue;
            };

            let mut bytes = Vec::new();
            append_handshake(&mut bytes, TIMEOUT_MS);
            self.net.send(self.now, key, 0, Message::Bytes(bytes));
            writers.push(Writer { key, sent: 0 });
        }
        writers
    }

    /// Whether the writer has a session, and a response to everything that it has sent.
    pub(crate) fn is_writer_idle(&self, writer: &Writer) -> bool {
        self.last_xid_answered(writer.key) == Some(writer.sent)
    }

    pub(crate) fn write_as(&mut self, writer: &mut Writer, path: &str, bytes: usize) {
        let request = call::set_data(path, Some(&vec![b'w'; bytes]), -1).request;
        self.send_as(writer, &request);
    }

    pub(crate) fn ping_as(&mut self, writer: &Writer) {
        let request = call::raw(OpCode::Ping, "", Vec::new()).request;
        self.send_with_xid(writer, XID_PING.0, &request);
    }

    pub(crate) fn has_ping_response(&self, writer: &Writer) -> bool {
        let connection = self.client_connection(writer.key);
        connection.is_some_and(|connection| connection.has_ping_response)
    }

    /// Closes the socket, and leaves the session to expire.
    pub(crate) fn give_up_as(&mut self, writer: &Writer) {
        self.net.close(self.now, writer.key, 0);
    }

    pub(crate) fn close_session_as(&mut self, writer: &mut Writer) {
        let request = call::raw(OpCode::CloseSession, "", Vec::new()).request;
        self.send_as(writer, &request);
    }

    fn send_as(&mut self, writer: &mut Writer, request: &Request) {
        writer.sent += 1;
        self.send_with_xid(writer, writer.sent, request);
    }

    fn send_with_xid(&mut self, writer: &Writer, xid: i32, request: &Request) {
        let mut bytes = Vec::new();
        append_request(&mut bytes, xid, request);
        self.net
            .send(self.now, writer.key, 0, Message::Bytes(bytes));
    }
}
