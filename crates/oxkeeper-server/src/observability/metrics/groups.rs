//! Measurements grouped by the component that writes them. The catalogue's help texts say what each
//! one means.

use super::histogram::{Histogram, OpHistograms};
use super::{Summary, SummaryView};
use crate::observability::metrics::wait::Wait;
use crate::util::clock::Clock;
use oxkeeper_machine::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use oxkeeper_machine::sync::{Arc, Mutex};
use oxkeeper_proto::quorum::Packet;
use oxkeeper_replica::Event;
use std::collections::BTreeMap;
use std::sync::OnceLock;

/// Written by one I/O thread.
#[derive(Debug, Default)]
pub struct RequestMetrics {
    pub(crate) duration: OpHistograms,
    pub(crate) read_wait_ms: Summary,
    pub(crate) read_serve_ms: Summary,
    pub(crate) read_batch: Summary,
    pub(crate) delayed_read_batch: Summary,
    pub(crate) connection_backlog: Summary,
    pub(crate) throttle_wait_ms: Summary,
    pub(crate) token_deficit: Summary,
    pub(crate) waits: [AtomicU64; Wait::LABELS.len()],
    pub(crate) resume_requests: AtomicU64,
    pub(crate) closed_not_serving: AtomicU64,
    pub(crate) ensemble_auth_passed: AtomicU64,
    pub(crate) ensemble_auth_failed: AtomicU64,
    pub(crate) ensemble_auth_skipped: AtomicU64,
}

/// The stages of a request that goes through the core, in order.
pub(crate) const STAGES: [&str; 4] = ["queue", "prepare", "commit", "apply"];

/// Written by the core.
#[derive(Debug, Default)]
#[repr(align(128))]
pub struct PipelineMetrics {
    pub(crate) stages: [Histogram; STAGES.len()],
    /// As of the last report.
    pub(crate) writes: Mutex<Arc<oxkeeper_replica::report::WriteStats>>,
    pub(crate) prep_queue_ms: Summary,
    pub(crate) prep_batch: Summary,
    pub(crate) forward_batch: Summary,
    pub(crate) close_session_prep_ms: Summary,
    pub(crate) propose_ms: Summary,
    pub(crate) logged: AtomicU64,
    pub(crate) log_ms: Summary,
    pub(crate) commit_wait_ms: Summary,
    pub(crate) awaiting_commit: Summary,
    pub(crate) committed: AtomicU64,
    pub(crate) changes_removed: AtomicU64,
    pub(crate) lock_wait_ms: Summary,
    pub(crate) local_committed_ms: Summary,
    pub(crate) remote_committed_ms: Summary,
    pub(crate) apply_batch: Summary,
    pub(crate) apply_batch_ms: Summary,
    pub(crate) apply_ms: Summary,
    // The age of a transaction at each step, by the timestamp that the leader gave it.
    pub(crate) age_received_ms: Summary,
    pub(crate) age_logged_ms: Summary,
    pub(crate) age_quorum_ms: Summary,
    pub(crate) age_commit_received_ms: Summary,
    pub(crate) age_applied_ms: Summary,
}

/// Written by the core of an ensemble member.
#[derive(Debug, Default)]
pub struct QuorumMetrics {
    /// As of the last report; `None` if local sessions are off.
    pub(crate) local_sessions: Mutex<Option<oxkeeper_replica::session::ExpiryBuckets>>,
    /// Forwarded writes for which there was no memory.
    pub(crate) overruns: AtomicU64,
    pub(crate) unavailable_ms: Summary,
    pub(crate) leader_unavailable_ms: Summary,
    pub(crate) follower_sync_ms: Summary,
    pub(crate) observer_sync_ms: Summary,
    pub(crate) diffs_in_flight: Summary,
    pub(crate) snapshots_in_flight: Summary,
    pub(crate) socket_close_ms: Summary,
    pub(crate) relay_proposal_ms: Summary,
    pub(crate) relay_commit_ms: Summary,
    /// The ID of the leader or observer master that was dialled last.
    pub(crate) dialled: AtomicI64,
    pub(crate) revalidations: AtomicU64,
    pub(crate) failovers: super::failover::FailoverMetrics,
    pub(crate) transfers: super::transfers::TransferMetrics,
    pub(crate) abandoned_by_voter: AtomicU64,
    /// By server ID. The core refreshes it for each report.
    pub(crate) learners: Mutex<BTreeMap<i64, LearnerView>>,
    pub(crate) tls: OnceLock<Arc<oxkeeper_tls::Context>>,
}

impl QuorumMetrics {
    /// Where an observer master records the time that it spends on `input`.
    pub(crate) fn relay_summary(&self, input: &Event) -> Option<&Summary> {
        let Event::Peer(oxkeeper_zab::Event::Packet { packet, .. }) = input else {
            return None;
        };
        match packet {
            Packet::Proposal { .. } => Some(&self.relay_proposal_ms),
            Packet::Commit { .. } => Some(&self.relay_commit_ms),
            _ => None,
        }
    }
}

/// A synchronised follower or observer, as its leader sees it.
#[derive(Clone, Debug)]
pub(crate) struct LearnerView {
    pub is_follower: bool,
    pub lag_transactions: u64,
    pub lag_micros: u64,
    pub pending_syncs: u64,
    pub ack_ms: SummaryView,
    pub queue_size: SummaryView,
    pub queue_ms: SummaryView,
}

/// Written by recovery and then by the disk thread.
#[derive(Debug, Default)]
#[repr(align(128))]
pub struct DiskMetrics {
    pub(crate) snapshot_load_ms: Summary,
    pub(crate) replay_ms: Summary,
    pub(crate) replayed: Summary,
    pub(crate) fsync: Histogram,
    pub(crate) queue_size: Summary,
    pub(crate) queue_ms: Summary,
    pub(crate) flush_ms: Summary,
    pub(crate) append_ms: Summary,
    /// Files that recovery needed and that were recently deleted. The file watch writes it.
    pub(crate) deleted_files: AtomicU64,
    clock: Clock,
    /// Zero while idle.
    busy_since: AtomicU64,
}

impl DiskMetrics {
    /// Runs `write` and returns its start and end. Meanwhile [`DiskMetrics::busy_micros`] grows,
    /// which exposes a hung disk.
    pub(crate) fn timed<T>(&self, write: impl FnOnce() -> T) -> (T, u64, u64) {
        let start = self.clock.micros();
        self.busy_since.store(start.max(1), Relaxed);
        let result = write();
        self.busy_since.store(0, Relaxed);
        (result, start, self.clock.micros())
    }

    pub(crate) fn busy_micros(&self) -> u64 {
        match self.busy_since.load(Relaxed) {
            0 => 0,
            start => self.clock.micros().saturating_sub(start),
        }
    }
}

/// Written by the AdminServer's threads.
#[derive(Debug, Default)]
pub struct AdminMetrics {
    /// `NullMetricsProvider` is configured. Set at start-up.
    pub(crate) has_null_provider: AtomicBool,
    pub(crate) snapshot_errors: AtomicU64,
    pub(crate) snapshot_rate_limited: AtomicU64,
    pub(crate) restore_errors: AtomicU64,
    pub(crate) restore_rate_limited: AtomicU64,
    pub(crate) insecure_connections: AtomicU64,
    pub(crate) failed_handshakes: AtomicU64,
    pub(crate) failed_logins: AtomicU64,
    pub(crate) restore_ms: Summary,
}
