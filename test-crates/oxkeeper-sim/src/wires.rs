//! Taps a server's connections, so that the checkers know when commits and client requests arrived
//! and when the responses left.

pub(crate) mod wire;

use crate::check::{Arrival, Connection};
use crate::machine;
use crate::network::{ConnKey, Kind, Side};
use crate::world::World;
use bytes::BytesMut;
use oxkeeper_proto::client::keeper::Extension;
use oxkeeper_proto::client::{ConnectResponse, ReplyHeader, XID_PING, XID_SET_WATCHES};
use oxkeeper_proto::frame::{self, Frame};
use oxkeeper_proto::internal::Permit;
use oxkeeper_proto::jute::Reader;
use oxkeeper_proto::quorum::{Packet, PacketRead, SNAP_SIGNATURE, read};
use oxkeeper_replica::output::Mode;
use oxkeeper_replica::pipeline::route::{Route, route};
use oxkeeper_types::{OpCode, SessionId, Zxid};
use wire::{ClientWire, Wire};

/// Removes the complete frames, and passes each with whether it is the handshake.
fn frames(bytes: &mut Vec<u8>, greeted: &mut bool, mut each: impl FnMut(&[u8], bool)) {
    let mut at = 0;
    while let Frame::Whole { body, consumed } = frame::next(&bytes[at..], usize::MAX >> 1) {
        each(body, !std::mem::replace(greeted, true));
        at += consumed;
    }
    bytes.drain(..at);
}

fn int(body: &[u8], at: usize) -> i32 {
    body.get(at..at + 4).map_or(0, |bytes| {
        i32::from_be_bytes(bytes.try_into().expect("4 bytes"))
    })
}

/// The packets of a link, without the snapshots between them.
fn packets(bytes: &mut BytesMut, in_snapshot: &mut bool) -> Vec<Packet> {
    let mut packets = Vec::new();
    loop {
        if *in_snapshot {
            let signature = SNAP_SIGNATURE.as_bytes();
            let Some(at) = bytes
                .windows(signature.len())
                .position(|part| part == signature)
            else {
                let _ = bytes.split_to(bytes.len().saturating_sub(signature.len()));
                return packets;
            };
            let _ = bytes.split_to(at + signature.len());
            *in_snapshot = false;
        }

        let whole = bytes.split().freeze();
        match read(&whole, usize::MAX >> 1) {
            Ok(PacketRead::Whole { packet, consumed }) => {
                bytes.extend_from_slice(&whole[consumed..]);
                *in_snapshot = matches!(packet, Packet::Snap { .. });
                packets.push(packet);
            }
            // Only a faulty peer sends malformed bytes, and the server detects that itself.
            Ok(PacketRead::Partial) | Err(_) => {
                bytes.extend_from_slice(&whole);
                return packets;
            }
        }
    }
}

impl World {
    /// Bytes have arrived at a socket of this server.
    pub(crate) fn note_arrival(&mut self, h: usize, kind: Kind, socket: u64, new: &[u8]) {
        match self.wires.get_mut(&socket) {
            Some(Wire::Leader {
                leader,
                bytes,
                in_snapshot,
            }) if kind == Kind::Quorum => {
                bytes.extend_from_slice(new);
                let leads = self.hosts[*leader]
                    .running
                    .as_ref()
                    .is_some_and(|running| running.mode == Mode::Leader);
                for packet in packets(bytes, in_snapshot) {
                    if Permit::decode(&packet) == Some(Permit::Given) && !self.faults_ended {
                        self.check.count("permits under faults");
                    }

                    self.check.on_commit_notice(h, &packet);
                    if leads {
                        self.check.on_commit_notice(*leader, &packet);
                    }
                }
            }
            // The checkers assume one history, which ends with the operator's phase.
            Some(Wire::Client(wire)) if self.operator.is_none() => {
                let running = self.hosts[h].running.as_ref();
                let arrived = Arrival {
                    commit: self.check.arrived(h),
                    synced: running.map_or(Zxid::ZERO, |running| running.durable.log),
                };
                let check = &mut self.check;
                wire.inbound.extend_from_slice(new);
                let ClientWire {
                    inbound,
                    greeted: [greeted, _],
                    reads,
                    pings,
                    connection,
                    ..
                } = &mut **wire;

                frames(inbound, greeted, |body, is_handshake| {
                    let (xid, op) = if is_handshake {
                        (0, OpCode::CreateSession.number())
                    } else {
                        (int(body, 0), int(body, 4))
                    };
                    let op = match Extension::from_number(op) {
                        Some(extension) if extension.is_write() => OpCode::Multi.number(),
                        Some(_) => OpCode::GetChildren2.number(),
                        None => op,
                    };

                    check.on_request_arrived(connection, xid, OpCode::from_number(op));
                    if xid == XID_PING.0 {
                        pings.push_back(arrived);
                    } else if matches!(route(op), Route::Read(_)) {
                        reads.push_back((xid, arrived));
                    }
                });
            }
            _ => {}
        }
    }

    /// The session that a client connection's handshake has established.
    pub(crate) fn session_of(&self, key: ConnKey) -> Option<SessionId> {
        self.client_connection(key)?.session
    }

    pub(crate) fn last_xid_answered(&self, key: ConnKey) -> Option<i32> {
        self.client_connection(key)?.last_xid_answered
    }

    pub(crate) fn client_connection(&self, key: ConnKey) -> Option<&Connection> {
        match self.wires.get(&self.net.conn(key)?.names[1])? {
            Wire::Client(wire) => Some(&wire.connection),
            Wire::Leader { .. } => None,
        }
    }

    /// A server closes a connection.
    pub(crate) fn note_closing(&mut self, key: ConnKey, side: Side) {
        let wire = self
            .net
            .conn(key)
            .and_then(|conn| self.wires.get(&conn.names[side]));
        if let Some(Wire::Client(wire)) = wire
            && wire.connection.has_restored_in_part()
        {
            self.check.count("watches restored in part");
        }
    }

    /// The peer's FIN has arrived at this socket.
    pub(crate) fn note_closed(&mut self, socket: u64) {
        if let Some(Wire::Client(wire)) = self.wires.remove(&socket) {
            self.check.check_progress(&wire.connection);
        }
    }

    /// Bytes leave a server.
    pub(crate) fn note_sent(&mut self, key: ConnKey, side: Side, new: &[u8]) {
        let Some(conn) = self
            .net
            .conn(key)
            .filter(|conn| conn.kind == Kind::Client && side == 1)
        else {
            return;
        };

        let [node, h] = conn.ends;
        let [generation, socket] = conn.names;
        let applied = self.applied(h);
        let (Some(Wire::Client(wire)), None) = (self.wires.get_mut(&socket), &self.operator) else {
            return;
        };

        wire.outbound.extend_from_slice(new);
        let ClientWire {
            outbound,
            greeted: [_, greeted],
            reads,
            pings,
            connection,
            ..
        } = &mut **wire;
        connection.is_blocked = machine::with(|kernel| kernel.is_blocked(socket));
        let check = &mut self.check;
        let host = &self.hosts[h];

        // The client reports frames that cannot be decoded.
        frames(outbound, greeted, |body, is_handshake| {
            let reader = &mut Reader::unbounded(body);
            if is_handshake {
                ConnectResponse::read(reader)
                    .iter()
                    .for_each(|response| check.on_handshake_sent(connection, response));
            } else if let Ok(header) = ReplyHeader::read(reader) {
                let arrived = if connection.is_overtaking_ping(header) {
                    // Any of them may be meant. The others keep the earliest arrivals.
                    pings.pop_back();
                    None
                } else if header.xid == XID_PING {
                    pings.pop_front()
                } else {
                    let read = reads.pop_front_if(|(xid, _)| *xid == header.xid.0);
                    read.map(|(_, arrived)| arrived)
                };

                if let Some(arrived) = arrived {
                    // That response repeats the client's zxid, so only the server shows its state.
                    let state = applied.filter(|_| header.xid == XID_SET_WATCHES);
                    check.on_read_response(h, host, arrived, state.unwrap_or(header.zxid));
                }
                check.on_response_sent(connection, header);
            }
        });

        let client = &mut self.clients[node - self.hosts.len()];
        if client.generation == generation {
            client
                .contact
                .on_sent(new.len(), connection.served_request_at);
        }
    }
}
