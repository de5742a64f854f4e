//! Logs and counts what a change of leader means for the client connections.

use oxkeeper_machine::sync::atomic::{AtomicU64, Ordering::Relaxed};
use oxkeeper_replica::{DisconnectReason, FailoverEvent};

const RESULTS: [&str; 8] = [
    "kept",
    "disabled",
    "unsupported",
    "timeout",
    "overflow",
    "snapshot",
    "uncertain",
    "not_serving",
];

/// One counter for each of [`RESULTS`].
#[derive(Debug, Default)]
pub(crate) struct FailoverMetrics([AtomicU64; RESULTS.len()]);

impl FailoverMetrics {
    pub(crate) fn record(&self, event: FailoverEvent) {
        let result = match event {
            FailoverEvent::Kept { held, timed_out: 0 } => {
                tracing::info!(
                    "leader change: resumed after {} ms; clients stayed connected",
                    held.0
                );
                "kept"
            }
            FailoverEvent::Kept { held, timed_out } => {
                tracing::warn!(
                    "leader change: resumed after {} ms; closed {timed_out} client connections \
                     that had waited for a quarter of their session timeout",
                    held.0
                );
                "timeout"
            }
            FailoverEvent::Closed { held, reason } => {
                let (result, cause) = describe(reason);
                tracing::warn!(
                    "leader change: closed the client connections after {} ms: {cause}",
                    held.0
                );
                result
            }
            FailoverEvent::LeaseEnded => {
                return tracing::warn!(
                    "closed the client connections: no quorum has confirmed the leader within \
                     syncLimit plus one tick. Check the network between the servers, and whether \
                     this one lags"
                );
            }
            FailoverEvent::Evicted { connections } => {
                return tracing::warn!(
                    "closed {connections} client connections: no quorum has confirmed this server \
                     for half of their session timeout. Check the network between the servers, on \
                     the quorum port and the election port"
                );
            }
            FailoverEvent::LeaseRenewed => {
                return tracing::info!("a quorum has confirmed the leader; serving clients again");
            }
            _ => {
                return tracing::info!(
                    "leader change: holding the client connections until there is a leader"
                );
            }
        };

        let index = RESULTS
            .iter()
            .position(|known| *known == result)
            .expect("every result is listed");
        self.0[index].fetch_add(1, Relaxed);
    }

    pub(crate) fn by_result(&self, emit: &mut dyn FnMut(&str, u64)) {
        RESULTS
            .iter()
            .zip(&self.0)
            .for_each(|(result, count)| emit(result, count.load(Relaxed)));
    }
}

/// The metric's label and the log's text.
fn describe(reason: DisconnectReason) -> (&'static str, &'static str) {
    match reason {
        DisconnectReason::Disabled => ("disabled", "keepConnectionsOnLeaderLoss is false"),
        DisconnectReason::Unsupported => (
            "unsupported",
            "a leader or observer master runs ZooKeeper or an older release, or has \
             keepConnectionsOnLeaderLoss=false",
        ),
        DisconnectReason::Timeout => (
            "timeout",
            "this server cannot find or reach a leader in time",
        ),
        DisconnectReason::Overflow => (
            "overflow",
            "the waiting requests, their responses and the missed transactions take too much memory",
        ),
        DisconnectReason::Snapshot => (
            "snapshot",
            "this server's data is being replaced by a snapshot",
        ),
        DisconnectReason::Uncertain => (
            "uncertain",
            "sessions, requests or the membership may have changed without this server's knowledge",
        ),
        _ => (
            "not_serving",
            "this server is stopping, or leads with leaderServes=no",
        ),
    }
}
