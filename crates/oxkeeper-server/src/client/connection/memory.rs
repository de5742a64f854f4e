//! Enters what a connection holds into the ledger after each turn.

use super::Connection;
use crate::client::large_read::LargeRead;
use crate::client::port::ClientPort;
use crate::client::scratch::Buffers;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;

impl Connection {
    #[inline]
    pub(super) fn count_socket(&mut self, port: &ClientPort, scratch: &mut Buffers) {
        let (has_grown, delay) = self.output.count_socket(port, &self.link);
        scratch.have_grown |= has_grown;

        if let Some(delay) = delay {
            let now = port.serving.clock.monotonic();
            self.flow.retry_within(scratch, self.link.conn, delay, now);
        }
    }

    /// Records after each turn whether the client has read output or sent input, so that an
    /// eviction can tell which clients are stuck. One that waits for the server is not stuck.
    #[inline]
    pub(super) fn note_progress(&mut self, port: &ClientPort, has_input_changed: bool) {
        let buffered = &self.link.buffered;
        let has_unsent = self.output.sender.waiting() > 0 || buffered.in_socket() > 0;
        buffered.has_unsent.store(has_unsent, Relaxed);
        buffered
            .is_backlogged
            .store(self.flow.is_backlogged(), Relaxed);

        let waits = self.input.has_whole_request()
            || self.input.lacks_room
            || self.is_reading_in_slices()
            || self.output.sender.has_gaps();
        let has_progressed = std::mem::take(&mut self.output.sender.has_progressed)
            || !has_unsent && has_input_changed;

        if waits && !has_unsent {
            // It may get no further turn until the wait ends.
            buffered.progress_at.store(u64::MAX, Relaxed);
        } else if has_progressed || buffered.progress_at.load(Relaxed) == u64::MAX {
            buffered
                .progress_at
                .store(port.serving.clock.micros(), Relaxed);
        }
    }

    /// Updates the connection's memory account after each turn. Returns whether it holds more than
    /// before.
    #[inline]
    pub(super) fn count_buffers(&mut self, port: &ClientPort) -> bool {
        let buffered = &self.link.buffered;
        let memory = &port.core.memory;
        let now = || port.serving.clock.micros();

        port.recount_outbox(&self.link);

        let running_bytes = match (&self.reads.large_read, &self.reads.gap) {
            (LargeRead::Running(running), _) => running.read.bytes(),
            (_, Some(gap)) => gap.postponed.read.bytes(),
            _ => 0,
        };
        let read_bytes = running_bytes + self.link.postponed.bytes();
        let unsent = self
            .output
            .sender
            .count_memory(memory.held(), self.link.conn);
        let input_bytes = self.input.memory() + self.login.identity_bytes;
        let has_grown = buffered.set_input(&memory.ledger, input_bytes, now)
            | buffered.set_own(&memory.ledger, unsent.private + read_bytes, now);

        has_grown || unsent.newly_shared > 0
    }

    pub(super) fn release_buffers(&mut self, port: &ClientPort) {
        self.output.sender.forget_unsent();
        port.discard_outbox(&self.link);
        self.link.postponed.truncate(0);

        let (buffered, ledger) = (&self.link.buffered, &port.core.memory.ledger);
        buffered.set_input(ledger, 0, || 0);
        buffered.set_own(ledger, 0, || 0);
        buffered.set_in_socket(ledger, 0, || 0);
    }
}
