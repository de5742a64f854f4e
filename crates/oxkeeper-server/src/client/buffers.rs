//! Bounds the memory that all connections hold together.
//!
//! From half of the limit, a client must read its responses before it gets more. Beyond the limit, the connections that have held
//! the most for longest are closed. Their sessions survive.

use super::connection::Connection;
use super::large_read::LargeRead;
use super::port::ClientPort;
use crate::shared::connection::handle::{ConnectionHandle, Notice};
use crate::shared::state::Waiting;
use crate::util::lock::lock;
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_types::Id;
use oxkeeper_types::limits::OUTBOX_BYTES_HIGH;
use std::cmp::Reverse;

/// A smaller outbox is about to be drained, and is not worth counting.
const SMALL_OUTPUT_BYTES: usize = 16 << 10;
/// Identities up to this size are part of an idle connection's cost.
const SMALL_IDENTITIES_BYTES: usize = 1 << 10;

impl ClientPort {
    /// The caller holds the outbox's lock. Returns whether it has grown.
    #[inline]
    pub(crate) fn count_outbox(&self, link: &ConnectionHandle, waiting: &Waiting<Notice>) -> bool {
        let bytes = waiting.bytes.capacity();
        bytes > SMALL_OUTPUT_BYTES && link.buffered.set_outbox(&self.core.memory, bytes, || self.serving.clock.micros())
    }

    /// Returns all connections that have been chosen to close and are still open.
    pub(crate) fn evict_if_short(&self) -> Vec<Arc<ConnectionHandle>> {
        let memory = &self.core.memory;
        if !memory.are_buffers_above(1) {
            return Vec::new();
        }
        let holders = Vec::from_iter(lock(&self.links).values().filter(|link| link.buffered.bytes() > 0).cloned());
        let (mut evicted, mut others): (Vec<_>, Vec<_>) =
            holders.into_iter().partition(|link| link.buffered.is_evicted.load(Relaxed));
        let mut bytes: u64 = others.iter().map(|link| link.buffered.bytes() as u64).sum();
        let (now, bytes_max) = (self.serving.clock.micros(), memory.buffers_max());
        if bytes <= bytes_max {
            return evicted;
        }
        others.sort_by_cached_key(|link| Reverse(link.buffered.weight(now)));
        for link in others {
            // Some slack, so that the next request does not repeat this scan.
            if bytes <= bytes_max / 8 * 7 {
                break;
            }
            bytes = bytes.saturating_sub(link.buffered.bytes() as u64);
            link.buffered.is_evicted.store(true, Relaxed);
            self.discard_outbox(&link);
            self.io[link.thread].tell(&mut vec![link.conn]);
            evicted.push(link);
        }
        evicted
    }

    /// Nothing is added afterwards.
    fn discard_outbox(&self, link: &ConnectionHandle) {
        link.outbox.put(|waiting| {
            (waiting.bytes, waiting.overflowed) = (Vec::new(), true);
            link.buffered.set_outbox(&self.core.memory, 0, || 0);
        });
    }
}

pub(super) fn identity_bytes(ids: &[Id]) -> usize {
    let bytes: usize = ids.iter().map(|id| size_of::<Id>() + id.scheme.len() + id.id.len()).sum();
    bytes.saturating_sub(SMALL_IDENTITIES_BYTES)
}

impl Connection {
    /// Whether the client must read some of its output before it is served further.
    #[inline]
    pub(super) fn has_too_much_output(&self, port: &ClientPort) -> bool {
        let bytes = self.sender.waiting();
        bytes > SMALL_OUTPUT_BYTES && (bytes > OUTBOX_BYTES_HIGH || port.core.memory.are_buffers_above(2))
    }

    /// Call this after each turn. Returns whether the connection holds more than before.
    #[inline]
    pub(super) fn count_buffers(&self, port: &ClientPort, input_bytes: usize) -> bool {
        let (buffered, memory, now) = (&self.link.buffered, &port.core.memory, || port.serving.clock.micros());
        if buffered.has_outbox() {
            self.link.outbox.inspect(|waiting| {
                let bytes = if waiting.bytes.is_empty() { 0 } else { waiting.bytes.capacity() };
                buffered.set_outbox(memory, bytes, now);
            });
        }
        let read_bytes = if let LargeRead::Running(running) = &self.large_read { running.bytes() } else { 0 };
        buffered.set_own(memory, input_bytes + self.sender.memory() + read_bytes + self.identity_bytes, now)
    }

    pub(super) fn release_buffers(&self, port: &ClientPort) {
        port.discard_outbox(&self.link);
        self.link.buffered.set_own(&port.core.memory, 0, || 0);
        port.core.memory.connections.fetch_sub(1, Relaxed);
    }
}
