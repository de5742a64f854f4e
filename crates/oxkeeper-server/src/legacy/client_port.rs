//! The released names of the client port's functions.

use crate::client::admission::ConnectionCounts;
use crate::client::port::{ClientPort, Command};
use crate::client::sender::send_directly;
use crate::shared::connection::handle::{ConnectionHandle, ConnectionStats};
use crate::shared::connection::order::{InCore, Order};
use oxkeeper_types::Millis;
use std::net::IpAddr;

#[doc(hidden)]
#[deprecated(note = "start a whole server")]
pub fn answer(link: &ConnectionHandle, port: &ClientPort, out: &mut Vec<u8>) -> bool {
    send_directly(link, port, out)
}

pub use crate::client::admission::ConnectionCounts as Admission;

impl ConnectionCounts {
    #[doc(hidden)]
    #[deprecated(note = "start a whole server")]
    pub fn enter(
        &mut self,
        address: IpAddr,
        total_max: usize,
        per_address_max: usize,
    ) -> Result<(), String> {
        self.admit(address, total_max, per_address_max)
            .map_err(|limit| limit.to_string())
    }
}

impl ClientPort {
    #[doc(hidden)]
    #[deprecated(note = "start a whole server")]
    pub fn answer(&self, command: Command, text: &str) {
        self.respond(command, text);
    }
}

impl ConnectionStats {
    #[doc(hidden)]
    #[deprecated(note = "start a whole server")]
    pub fn answered(&self, op: i32, xid: i32, latency: i64, wall: Millis) {
        self.record_response(op, xid, latency, wall);
    }

    #[doc(hidden)]
    #[deprecated(note = "start a whole server")]
    pub fn answers(&self, op: i32, xid: i32) {
        self.record_last_op(op, xid);
    }

    #[doc(hidden)]
    #[deprecated(note = "start a whole server")]
    pub fn answered_many(&self, count: u64, latency: i64, wall: Millis) {
        self.record_latencies(count, latency, wall);
    }
}

impl Order {
    #[doc(hidden)]
    #[deprecated(note = "start a whole server")]
    pub fn answered(&mut self) -> InCore {
        self.complete_oldest()
    }
}
