//! Packet counts of one quorum connection, for the AdminServer's `observers` command.

use super::message_tracker::{Direction, MessageTracker};
use crate::util::clock::Clock;
use oxkeeper_machine::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use oxkeeper_proto::quorum::Packet;
use oxkeeper_types::{Millis, OpCode};

pub(crate) struct LinkStats {
    /// Wall clock.
    pub established: Millis,
    pub sent: AtomicU64,
    pub received: AtomicU64,
    /// Forwarded client requests.
    pub requests: AtomicU64,
    /// The zxid of the last transaction sent to an observer, or -1.
    pub last_informed: AtomicI64,
    pub(super) tracker: Option<MessageTracker>,
}

impl LinkStats {
    pub(crate) fn new() -> LinkStats {
        LinkStats {
            established: Clock::wall(),
            sent: AtomicU64::default(),
            received: AtomicU64::default(),
            requests: AtomicU64::default(),
            last_informed: AtomicI64::new(-1),
            tracker: None,
        }
    }

    pub(crate) fn on_send(&self, packet: &Packet) {
        self.sent.fetch_add(1, Relaxed);
        if let Some(tracker) = &self.tracker {
            tracker.record(Direction::Sent, packet);
        }
        if let Packet::Inform { zxid, .. } | Packet::InformAndActivate { zxid, .. } = packet {
            self.last_informed.store(zxid.0, Relaxed);
        }
    }

    pub(crate) fn on_receive(&self, packet: &Packet) {
        self.received.fetch_add(1, Relaxed);
        if let Some(tracker) = &self.tracker {
            tracker.record(Direction::Received, packet);
        }
        if let Packet::Request { request, .. } = packet
            && OpCode::from_number(request.op).is_some()
        {
            self.requests.fetch_add(1, Relaxed);
        }
    }

    pub(crate) fn reset(&self) {
        [&self.sent, &self.received, &self.requests]
            .iter()
            .for_each(|counter| counter.store(0, Relaxed));
        self.last_informed.store(-1, Relaxed);
    }
}
