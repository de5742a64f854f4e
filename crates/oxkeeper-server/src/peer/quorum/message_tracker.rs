//! Remembers the last packets of a quorum connection, and logs them when it ends
//! (`messageTracker.*`).

use crate::util::lock::lock;
use oxkeeper_machine::sync::Mutex;
use oxkeeper_machine::time::Instant;
use oxkeeper_proto::quorum::Packet;
use std::collections::VecDeque;
use std::fmt::Display;

#[derive(Clone, Copy)]
pub(super) enum Direction {
    Sent,
    Received,
}

pub(super) struct MessageTracker {
    capacity: usize,
    /// By direction, newest first.
    packets: [Mutex<VecDeque<(Instant, &'static str)>>; 2],
}

impl MessageTracker {
    pub(crate) fn new(capacity: usize) -> MessageTracker {
        MessageTracker {
            capacity,
            packets: Default::default(),
        }
    }

    #[cold]
    pub(crate) fn record(&self, direction: Direction, packet: &Packet) {
        let mut packets = lock(&self.packets[direction as usize]);
        packets.push_front((Instant::now(), packet.name()));
        packets.truncate(self.capacity);
    }

    pub(crate) fn log(&self, peer: impl Display) {
        for (packets, direction) in self.packets.iter().zip(["sent to", "received from"]) {
            let describe = |(at, name): &(Instant, &str)| {
                format!("{name} {} ms ago", at.elapsed().as_millis())
            };
            let packets: Vec<_> = lock(packets).iter().rev().map(describe).collect();
            if !packets.is_empty() {
                tracing::warn!(
                    "last {} packets {direction} {peer}: {}",
                    packets.len(),
                    packets.join(", ")
                );
            }
        }
    }
}
