//! The requests that a learner holds back while its connection to the leader is congested, or a
//! large write waits for its [permit](super::permits).
//!
//! ACKs and PINGs overtake them, as in ZooKeeper, where other threads send those. Otherwise a burst
//! of forwarded writes would make the learner appear silent. So do lease reports, or it would appear
//! to lag. All other packets keep their order.

use oxkeeper_proto::internal::Permit;
use oxkeeper_proto::internal::lease::is_report_packet;
use oxkeeper_proto::quorum::Packet;
use oxkeeper_replica::internal::request_weight;
use oxkeeper_types::OpCode;
use std::collections::VecDeque;

/// Requests are held once this much precedes them.
pub(super) const AHEAD_BYTES_MAX: usize = 256 << 10;

/// A request of this size never needs a permit, which costs a round trip.
pub(super) const UNPERMITTED_BYTES_MAX: usize = 64 << 10;

#[derive(Default)]
pub(super) struct HeldRequests {
    /// Encoded.
    packets: VecDeque<(Vec<u8>, Clearance)>,
    bytes: usize,
    /// What the leader or observer master has announced.
    pub window: Option<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Clearance {
    NeedsPermit { weight: usize },
    AwaitsPermit,
    Free,
}

impl HeldRequests {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Takes the packet if it must wait. `ahead` is the number of unsent bytes that are not held.
    pub(crate) fn hold(&mut self, packet: &Packet, ahead: usize) -> bool {
        let clearance = self.clearance(packet);
        let must_wait = match packet {
            Packet::Ack { .. } | Packet::Ping { .. } => false,
            _ if is_report_packet(packet) => false,
            Packet::Request { .. } if ahead >= AHEAD_BYTES_MAX => true,
            _ => clearance != Clearance::Free || !self.packets.is_empty(),
        };

        if must_wait {
            let mut encoded = Vec::new();
            packet.write(&mut encoded);
            encoded.shrink_to_fit();
            self.bytes += encoded.len();
            self.packets.push_back((encoded, clearance));
        }
        must_wait
    }

    fn clearance(&self, packet: &Packet) -> Clearance {
        // Control messages and a `sync` leave nothing in the leader's memory.
        if let Packet::Request { request, auth } = packet
            && request.body.len() > UNPERMITTED_BYTES_MAX
            && let Some(op) = OpCode::from_number(request.op).filter(|op| op.is_write())
            && let weight = request_weight(op, &request.body, auth)
            && self.window.is_some_and(|window| weight > window)
        {
            return Clearance::NeedsPermit { weight };
        }
        Clearance::Free
    }

    pub(crate) fn on_permit(&mut self) {
        if let Some((_, clearance @ Clearance::AwaitsPermit)) = self.packets.front_mut() {
            *clearance = Clearance::Free;
        }
    }

    /// What to write next: the oldest packets, or the request for the first one's permit.
    pub(crate) fn release(&mut self) -> Option<Vec<u8>> {
        let (_, clearance) = self.packets.front_mut()?;
        match *clearance {
            Clearance::AwaitsPermit => return None,
            Clearance::NeedsPermit { weight } => {
                *clearance = Clearance::AwaitsPermit;
                let mut request = Vec::new();
                Permit::Request(weight).encode().write(&mut request);
                return Some(request);
            }
            Clearance::Free => {}
        }

        let (mut released, _) = self.packets.pop_front()?;
        while released.len() < AHEAD_BYTES_MAX
            && let Some((_, Clearance::Free)) = self.packets.front()
            && let Some((packet, _)) = self.packets.pop_front()
        {
            released.extend(packet);
        }

        self.bytes -= released.len();
        Some(released)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_proto::extension::message::Message;
    use oxkeeper_proto::internal::lease::{HolderId, LeaseMessage};
    use oxkeeper_proto::quorum::Forwarded;
    use oxkeeper_replica::internal::weight;
    use oxkeeper_types::{ServerId, SessionId, Xid};

    fn write_of(bytes: usize) -> Packet {
        forwarded(OpCode::SetData, vec![0; bytes])
    }

    fn forwarded(op: OpCode, body: Vec<u8>) -> Packet {
        let request = Forwarded {
            session: SessionId(1),
            xid: Xid(1),
            op: op.number(),
            body: body.into(),
        };
        let auth = [].into();
        Packet::Request { request, auth }
    }

    fn encoded(packets: &[&Packet]) -> Vec<u8> {
        let mut bytes = Vec::new();
        packets.iter().for_each(|packet| packet.write(&mut bytes));
        bytes
    }

    #[test]
    fn a_write_beyond_the_window_waits_for_its_permit_and_keeps_its_place() {
        let (small, large) = (write_of(10), write_of(100_001));
        let mut held = HeldRequests::default();
        assert!(!held.hold(&large, 0));

        held.window = Some(weight(100_000));
        assert!(!held.hold(&write_of(100_000), 0));
        assert!([&large, &small, &large].iter().all(|it| held.hold(it, 0)));

        let request = encoded(&[&Permit::Request(weight(100_001)).encode()]);
        assert_eq!(
            [held.release(), held.release()],
            [Some(request.clone()), None]
        );
        held.on_permit();
        assert_eq!(held.release(), Some(encoded(&[&large, &small])));
        assert_eq!(held.release(), Some(request));
    }

    #[test]
    fn a_permit_is_for_the_memory_that_a_write_takes() {
        let delete = b"\0\0\0\x02\0\xff\xff\xff\xff\0\0\0\x02/a\xff\xff\xff\xff";
        let body = delete.repeat(5000);
        let expected = Permit::Request(body.len() + 5001 * weight(0));

        let mut held = HeldRequests {
            window: Some(10 * body.len()),
            ..HeldRequests::default()
        };
        assert!(held.hold(&forwarded(OpCode::Multi, body), 0));
        assert_eq!(held.release(), Some(encoded(&[&expected.encode()])));
    }

    #[test]
    fn a_report_overtakes_requests_and_a_release_does_not() {
        let holder = HolderId {
            server: ServerId(1),
            token: 0,
        };
        let activity = LeaseMessage::Activity {
            holder,
            sessions: Vec::new(),
        };

        let mut held = HeldRequests::default();
        let mut hold = |message| held.hold(&Message::Lease(message).encode(), AHEAD_BYTES_MAX);
        assert!(hold(LeaseMessage::Release(holder)));
        assert!(!hold(activity));
    }
}
