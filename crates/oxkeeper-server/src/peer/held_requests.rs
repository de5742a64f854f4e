//! The requests that a learner holds back while its connection to the leader is congested.
//!
//! ACKs and PINGs overtake them, as in ZooKeeper, where other threads send those. Otherwise a burst
//! of forwarded writes would make the learner appear silent. All other packets keep their order.

use oxkeeper_proto::quorum::Packet;
use std::collections::VecDeque;

/// Requests are held once this much precedes them.
pub(super) const AHEAD_BYTES_MAX: usize = 256 << 10;

#[derive(Default)]
pub(super) struct HeldRequests {
    /// Encoded.
    packets: VecDeque<Vec<u8>>,
    bytes: usize,
}

impl HeldRequests {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Takes the packet if it must wait. `ahead` is the number of unsent bytes that are not held.
    pub(crate) fn hold(&mut self, packet: &Packet, ahead: usize) -> bool {
        let must_wait = match packet {
            Packet::Ack { .. } | Packet::Ping { .. } => false,
            Packet::Request { .. } if ahead >= AHEAD_BYTES_MAX => true,
            _ => !self.packets.is_empty(),
        };

        if must_wait {
            let mut encoded = Vec::new();
            packet.write(&mut encoded);
            encoded.shrink_to_fit();
            self.bytes += encoded.len();
            self.packets.push_back(encoded);
        }
        must_wait
    }

    /// Takes the oldest packets, for one write.
    pub(crate) fn release(&mut self) -> Option<Vec<u8>> {
        let mut released = self.packets.pop_front()?;
        while released.len() < AHEAD_BYTES_MAX
            && let Some(packet) = self.packets.pop_front()
        {
            released.extend(packet);
        }

        self.bytes -= released.len();
        Some(released)
    }
}
