//! The messages with which a leader or observer master slows the writers on its learners, and
//! notifies one that it lags.

use super::message::packet;
use crate::quorum::Packet;
use bytes::Bytes;
use oxkeeper_types::Xid;

/// The op of a REQUEST packet that carries a [`WritePause`] as its xid.
const OP: i32 = 0x4f58_0100;
const LAG_OP: i32 = 0x4f58_0200;
const WINDOW_OP: i32 = 0x4f58_1000;
const PERMIT_REQUEST_OP: i32 = 0x4f58_1001;
const PERMIT_OP: i32 = 0x4f58_1002;

/// Which client writes must wait. It is sent only to a learner with
/// [`FLOW_CONTROL`](crate::internal::FLOW_CONTROL), and holds until the next one or the end of
/// the connection.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum WritePause {
    #[default]
    None,
    Large,
    All,
}

impl WritePause {
    /// Indexed by their numbers on the wire.
    pub const LEVELS: [WritePause; 3] = [WritePause::None, WritePause::Large, WritePause::All];

    pub fn encode(self) -> Packet {
        packet(OP, Xid(self as i32), Bytes::new())
    }

    /// `None` for any other packet.
    pub fn decode(packet: &Packet) -> Option<WritePause> {
        match packet {
            Packet::Request { request, .. } if request.op == OP => WritePause::LEVELS
                .into_iter()
                .find(|level| *level as i32 == request.xid.0),
            _ => None,
        }
    }
}

/// Fits a learner's writes to the memory of its leader or observer master. The learner needs
/// [`WRITE_PERMITS`](crate::internal::WRITE_PERMITS).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Permit {
    /// To the learner: the bytes that it may have in flight. A larger write needs a permit.
    Window(usize),
    /// From the learner: its next request counts this much against the window.
    Request(usize),
    /// To the learner: it may send that request.
    Given,
}

impl Permit {
    pub fn encode(self) -> Packet {
        let (op, bytes) = match self {
            Permit::Window(bytes) => (WINDOW_OP, bytes),
            Permit::Request(bytes) => (PERMIT_REQUEST_OP, bytes),
            Permit::Given => (PERMIT_OP, 0),
        };
        packet(op, Xid(bytes.try_into().unwrap_or(i32::MAX)), Bytes::new())
    }

    /// `None` for any other packet.
    #[inline]
    pub fn decode(packet: &Packet) -> Option<Permit> {
        let Packet::Request { request, .. } = packet else {
            return None;
        };

        let bytes = usize::try_from(request.xid.0).unwrap_or(0);
        match request.op {
            WINDOW_OP => Some(Permit::Window(bytes)),
            PERMIT_REQUEST_OP => Some(Permit::Request(bytes)),
            PERMIT_OP => Some(Permit::Given),
            _ => None,
        }
    }
}

/// Tells a learner how to catch up. It overtakes the learner's backlog, and is sent only to one with
/// [`LAG_NOTICES`](crate::internal::LAG_NOTICES).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum LagNotice {
    #[default]
    Current,
    /// It is behind by more than `syncLimit` and the size of the tree, so it requests a snapshot if
    /// the connection ends.
    BeyondTree,
}

impl LagNotice {
    pub fn encode(self) -> Packet {
        packet(LAG_OP, Xid(self as i32), Bytes::new())
    }

    /// `None` for any other packet.
    pub fn decode(packet: &Packet) -> Option<LagNotice> {
        match packet {
            Packet::Request { request, .. } if request.op == LAG_OP => Some(match request.xid.0 {
                1 => LagNotice::BeyondTree,
                _ => LagNotice::Current,
            }),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_levels_are_decoded() {
        for level in WritePause::LEVELS {
            assert_eq!(WritePause::decode(&level.encode()), Some(level));
        }

        assert_eq!(WritePause::decode(&packet(OP, Xid(3), Bytes::new())), None);
        assert_eq!(
            WritePause::decode(&packet(OP + 1, Xid(1), Bytes::new())),
            None
        );
    }
}
