//! Encodes and decodes the byte streams of simulated peers.

use super::Release;
use bytes::{Bytes, BytesMut};
use oxkeeper_proto::election::{Greeting, GreetingRead, Notification, next_frame};
use oxkeeper_proto::frame::Frame;
use oxkeeper_proto::jute::Writer;
use oxkeeper_proto::quorum::{Packet, PacketRead, SNAP_SIGNATURE, read};
use oxkeeper_types::ServerId;

const PACKET_BYTES_MAX: usize = 16 << 20;

/// Notifications of 3.4 end after the version.
const OLD_NOTIFICATION_BYTES: usize = 40;

/// An item received on a quorum link.
pub enum Received {
    Packet(Packet),
    /// The snapshot after a SNAP.
    Image(Bytes),
}

#[derive(Default)]
pub struct Link {
    bytes: BytesMut,
    in_snapshot: bool,
}

impl Link {
    /// Returns all complete items, or an error for malformed bytes.
    pub fn take(&mut self, new: &[u8]) -> Result<Vec<Received>, String> {
        self.bytes.extend_from_slice(new);

        let mut received = Vec::new();
        loop {
            if self.in_snapshot {
                let signature = SNAP_SIGNATURE.as_bytes();
                let Some(at) = self
                    .bytes
                    .windows(signature.len())
                    .position(|part| part == signature)
                else {
                    return Ok(received);
                };
                // The signature is preceded by its length.
                let image = self.bytes.split_to(at - 4).freeze();
                let _ = self.bytes.split_to(4 + signature.len());
                self.in_snapshot = false;
                received.push(Received::Image(image));
            }

            let whole = self.bytes.split().freeze();
            match read(&whole, PACKET_BYTES_MAX) {
                Ok(PacketRead::Whole { packet, consumed }) => {
                    self.bytes.extend_from_slice(&whole[consumed..]);
                    self.in_snapshot = matches!(packet, Packet::Snap { .. });
                    received.push(Received::Packet(packet));
                }
                Ok(PacketRead::Partial) => {
                    self.bytes.extend_from_slice(&whole);
                    return Ok(received);
                }
                Err(fault) => return Err(fault.to_string()),
            }
        }
    }
}

/// The decoder of an election connection.
#[derive(Default)]
pub struct Ballots {
    bytes: Vec<u8>,
    /// The peer: known at once on an outbound connection, and from the handshake on an inbound one.
    pub peer: Option<ServerId>,
}

impl Ballots {
    /// For an outbound connection.
    pub fn with(peer: ServerId) -> Ballots {
        Ballots {
            bytes: Vec::new(),
            peer: Some(peer),
        }
    }

    pub fn take(&mut self, new: &[u8]) -> Vec<Notification> {
        self.bytes.extend_from_slice(new);
        if self.peer.is_none() {
            match Greeting::read(&self.bytes) {
                Ok(GreetingRead::Whole { greeting, consumed }) => {
                    self.peer = Some(greeting.server);
                    self.bytes.drain(..consumed);
                }
                _ => return Vec::new(),
            }
        }

        let mut received = Vec::new();
        while let Frame::Whole { body, consumed } = next_frame(&self.bytes) {
            received.extend(Notification::read(body).ok().flatten());
            self.bytes.drain(..consumed);
        }
        received
    }
}

pub fn packet(packet: &Packet) -> Vec<u8> {
    let mut bytes = Vec::new();
    packet.write(&mut bytes);
    bytes
}

/// A snapshot and its signature.
pub fn image(image: &Bytes) -> Vec<u8> {
    let mut bytes = image.to_vec();
    Writer::new(&mut bytes).string(SNAP_SIGNATURE);
    bytes
}

/// The election handshake. 3.4 sends only its ID.
pub fn greeting(server: ServerId, release: Release) -> Vec<u8> {
    if release == Release::V34 {
        return server.0.to_be_bytes().to_vec();
    }

    let mut bytes = Vec::new();
    Greeting {
        server,
        addresses: vec![format!("10.0.0.{}:3888", server.0)],
    }
    .write(&mut bytes);
    bytes
}

pub fn notification(notification: &Notification) -> Vec<u8> {
    let mut bytes = Vec::new();
    notification.write_frame(&mut bytes);
    if notification.version < 2 {
        bytes.truncate(4 + OLD_NOTIFICATION_BYTES);
        bytes[..4].copy_from_slice(&(OLD_NOTIFICATION_BYTES as i32).to_be_bytes());
        bytes[OLD_NOTIFICATION_BYTES..].copy_from_slice(&1_i32.to_be_bytes());
    }
    bytes
}
