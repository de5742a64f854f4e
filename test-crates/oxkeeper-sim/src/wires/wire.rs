//! What has passed over each connection.

use crate::check::{Arrival, Connection};
use bytes::BytesMut;
use std::collections::{BTreeMap, VecDeque};

/// By the receiving server's socket.
pub(crate) type Wires = BTreeMap<u64, Wire>;

pub(crate) enum Wire {
    /// From this leader to a learner.
    Leader {
        leader: usize,
        bytes: BytesMut,
        in_snapshot: bool,
    },
    Client(Box<ClientWire>),
}

/// Both directions of a client connection.
#[derive(Default)]
pub(crate) struct ClientWire {
    pub(super) inbound: Vec<u8>,
    pub(super) outbound: Vec<u8>,
    /// By direction: whether the handshake has passed.
    pub(super) greeted: [bool; 2],
    /// Pending reads, by xid.
    pub(super) reads: VecDeque<(i32, Arrival)>,
    /// Pending pings, which may overtake the reads.
    pub(super) pings: VecDeque<Arrival>,
    pub(super) connection: Connection,
}

impl Wire {
    pub(crate) fn of_leader(leader: usize) -> Wire {
        Wire::Leader {
            leader,
            bytes: BytesMut::new(),
            in_snapshot: false,
        }
    }

    pub(crate) fn of_client(server: usize, socket: u64) -> Wire {
        Wire::Client(Box::new(ClientWire {
            connection: Connection::new(server, socket),
            ..ClientWire::default()
        }))
    }
}
