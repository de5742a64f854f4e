//! Accounts for responses from the core, and sends them directly where that saves waking an I/O
//! thread.

use super::port::ClientPort;
#[doc(hidden)]
#[allow(deprecated)]
pub use crate::legacy::client_port::answer;
use crate::observability::metrics::{IoMetrics, bump};
use crate::shared::connection::handle::{ConnectionHandle, ConnectionStats};
#[doc(hidden)]
pub use crate::shared::connection::sender::Sender;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_types::OpCode;
use oxkeeper_types::limits::TOUCH_DELAY_MS_MAX;

impl Sender {
    /// Accounts for outgoing frames, of which `replies` are responses to the oldest requests in
    /// flight.
    pub fn account(
        &mut self,
        port: &ClientPort,
        metrics: &IoMetrics,
        stats: &ConnectionStats,
        (frames, replies): (usize, usize),
    ) {
        if frames > 0 {
            bump(&stats.sent, frames as u64);
            bump(&metrics.packets_sent, frames as u64);
        }
        if replies == 0 {
            return;
        }

        let now = port.serving.clock.now();
        self.responded_at = now.monotonic;
        let writes_before = self.order.writes();
        for _ in 0..replies {
            let request = self.order.complete_oldest();
            let latency = (now.monotonic - request.since).0.max(0);
            self.has_late_response |= latency > TOUCH_DELAY_MS_MAX;

            // ZooKeeper counts whatever has no transaction as a read.
            let is_read = request.op == OpCode::Sync.number() || request.is_read();
            let summary = if is_read {
                &metrics.read_latency
            } else {
                &metrics.update_latency
            };
            summary.add(latency as u64);
            if port.options.stale_by_latency && latency > i64::from(stats.timeout_ms.load(Relaxed))
            {
                bump(&metrics.stale_replies, 1);
            }

            stats.record_response(request.op, request.xid.0, latency, now.wall);
            if request.large_bytes > 0 {
                port.large_bytes
                    .fetch_sub(request.large_bytes as usize, Relaxed);
            }
        }

        port.outstanding
            .fetch_sub(writes_before - self.order.writes(), Relaxed);
        self.count_reads();
        stats
            .outstanding
            .store(self.order.outstanding() as u32, Relaxed);
    }
}

/// For the core: sends the connection's outbox through its lent sender. Returns false if the I/O
/// thread must be notified. `out` is a scratch buffer, empty before and after.
pub(crate) fn send_directly(link: &ConnectionHandle, port: &ClientPort, out: &mut Vec<u8>) -> bool {
    let all_sent = link.sender.with(|sender| {
        if link.outbox.is_urgent() {
            return false;
        }

        let drained = link.outbox.drain_spliced(out, &mut sender.splices);
        port.recount_outbox(link);
        sender.account(
            port,
            port.metrics.of_core(),
            &link.figures,
            (drained.frames, drained.replies),
        );
        sender.send_borrowed(out) && !sender.has_late_response
    });
    all_sent == Some(true)
}
