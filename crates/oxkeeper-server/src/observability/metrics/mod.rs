//! Counters and summaries. Each thread writes its own, and readers add them up.
//!
//! A counter that one thread owns is bumped without a locked instruction ([`bump`]).

mod failover;
pub(crate) mod groups;
pub(crate) mod histogram;
pub(crate) mod send_queue;
mod summary;
mod transfers;
pub(crate) mod wait;
pub(crate) mod window;

pub use summary::{Summary, SummaryView};

use super::slow_log::SlowLog;
use super::traffic::Traffic;
use crate::util::lock::lock;
use oxkeeper_machine::sync::Mutex;
use oxkeeper_machine::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use oxkeeper_machine::time::Duration;
use oxkeeper_replica::namespaces::Namespaces;
use oxkeeper_types::limits::NAMESPACES_MAX;
use std::collections::BTreeMap;

/// All metrics of a server. Programs may construct this struct and the next three, so new metrics
/// go in `groups`.
#[derive(Debug, Default)]
pub struct Metrics {
    /// By I/O thread; the last counts the responses that the core sends directly.
    pub io: Vec<IoMetrics>,
    pub core: CoreMetrics,
    /// Unused on a standalone server.
    pub peers: PeerMetrics,
    /// How long the pause monitor's thread overslept.
    pub stall_ms: Summary,
    /// Records that the audit log lost.
    pub audit_lines_dropped: AtomicU64,
    pub pipeline: groups::PipelineMetrics,
    pub quorum: groups::QuorumMetrics,
    pub disk: groups::DiskMetrics,
    pub admin: groups::AdminMetrics,
    pub slow_log: SlowLog,
    pub(crate) traffic: Traffic,
    pub windows: window::QuantileWindows,
}

impl Metrics {
    pub(crate) fn damaged_files(&self) -> u64 {
        self.core.rotten_files.load(Relaxed) + self.disk.deleted_files.load(Relaxed)
    }

    pub fn new(io_threads: usize) -> Metrics {
        Metrics {
            io: (0..=io_threads).map(|_| IoMetrics::default()).collect(),
            ..Metrics::default()
        }
    }

    /// Records the start-up's recovery, of which `replay` went into `transactions` from the log.
    pub(crate) fn recovered(&self, total: Duration, replay: Duration, transactions: u64) {
        self.core.startup_ms.add(total.as_millis() as u64);
        self.disk
            .snapshot_load_ms
            .add(total.saturating_sub(replay).as_millis() as u64);
        self.disk.replay_ms.add(replay.as_millis() as u64);
        self.disk.replayed.add(transactions);
    }

    pub(crate) fn use_null_provider(&self) {
        self.admin.has_null_provider.store(true, Relaxed);
    }

    /// The counters of the thread that runs the core.
    pub fn of_core(&self) -> &IoMetrics {
        self.io.last().expect("the core has an entry")
    }

    /// Latency of all requests in milliseconds.
    pub fn latency(&self) -> SummaryView {
        self.io.iter().fold(SummaryView::empty(), |sum, io| {
            sum.merge(&io.read_latency.view())
                .merge(&io.update_latency.view())
        })
    }

    /// TLS handshakes in progress.
    pub fn tls_handshakes(&self) -> u64 {
        // Read in this order, so that every settled handshake is also counted as accepted.
        let settled = self.total(|m| &m.tls_settled);
        self.total(|m| &m.tls_accepted).saturating_sub(settled)
    }

    /// Sums over the I/O threads.
    pub fn total(&self, field: impl Fn(&IoMetrics) -> &AtomicU64) -> u64 {
        self.io
            .iter()
            .map(|io| field(io).load(Relaxed))
            .fold(0, u64::wrapping_add)
    }
}

/// One I/O thread's metrics, on separate cache lines.
#[derive(Debug, Default)]
#[repr(align(128))]
pub struct IoMetrics {
    pub packets_received: AtomicU64,
    pub packets_sent: AtomicU64,
    pub bytes_received: AtomicU64,
    pub response_bytes: AtomicU64,
    pub connections_rejected: AtomicU64,
    pub connections_dropped: AtomicU64,
    pub connect_requests: AtomicU64,
    pub handshakes_expired: AtomicU64,
    /// Connections that may use TLS: those accepted, those whose handshake has ended, and those
    /// where it failed.
    pub tls_accepted: AtomicU64,
    pub tls_settled: AtomicU64,
    pub tls_failed: AtomicU64,
    /// Refused because too many handshakes were in progress.
    pub tls_exceeded: AtomicU64,
    /// Plaintext connections to a server with TLS, from this host and from others.
    pub plain_local: AtomicU64,
    pub plain_remote: AtomicU64,
    pub large_requests_rejected: AtomicU64,
    pub auth_failed: AtomicU64,
    pub throttle_waits: AtomicU64,
    pub throttled_ops: AtomicU64,
    pub stale_requests: AtomicU64,
    pub stale_requests_dropped: AtomicU64,
    /// Responses that took longer than the session timeout.
    pub stale_replies: AtomicU64,
    /// Bytes of the last, smallest and largest response to a read; 0: none yet.
    pub response_last: AtomicU64,
    pub response_min: AtomicU64,
    pub response_max: AtomicU64,
    /// Milliseconds from a request's arrival to its response.
    pub read_latency: Summary,
    pub update_latency: Summary,
    /// Bytes read by first-level node. Locked once for all requests of a buffer; only `mntr` ever
    /// waits for it.
    pub reads: Mutex<Namespaces>,
    pub requests: groups::RequestMetrics,
}

/// Written by the core and the disk thread.
#[derive(Debug, Default)]
pub struct CoreMetrics {
    pub sync_ms: Summary,
    pub batch_size: Summary,
    pub prep_ms: Summary,
    pub snapshot_ms: Summary,
    pub startup_ms: Summary,
    pub slow_syncs: AtomicU64,
    pub snapshot_errors: AtomicU64,
    /// Corrupt files found in the last round of [`crate::persistence::scrub_thread`].
    pub rotten_files: AtomicU64,
    /// Sizes of this server's proposals as a leader.
    pub proposals: Sizes,
    /// Responses whose connection had already closed.
    pub stale_replies: AtomicU64,
    /// Writes refused by a hard quota, by first-level node.
    pub quota_refusals: Mutex<BTreeMap<String, u64>>,
}

impl CoreMetrics {
    /// Tracks at most [`NAMESPACES_MAX`] namespaces.
    pub fn quota_refused(&self, namespace: String) {
        let mut refusals = lock(&self.quota_refusals);
        if refusals.len() < NAMESPACES_MAX || refusals.contains_key(&namespace) {
            *refusals.entry(namespace).or_default() += 1;
        }
    }
}

/// Written by the peer threads and the core.
#[derive(Debug, Default)]
pub struct PeerMetrics {
    pub looking: AtomicU64,
    pub diffs: AtomicU64,
    pub snapshots: AtomicU64,
    pub proposals: AtomicU64,
    pub commits: AtomicU64,
    pub proposals_received: AtomicU64,
    pub commits_received: AtomicU64,
    pub election_ms: Summary,
    /// When this server became the leader, in monotonic milliseconds; 0 if it is not the leader.
    pub leading_since: AtomicI64,
    /// The zxid with which the epoch began, if it is reported (`Zab::epoch_began`); otherwise 0.
    pub epoch_began: AtomicI64,
}

/// The last, smallest and largest size; -1 before the first (ZooKeeper's `BufferStats`).
#[derive(Debug)]
pub struct Sizes {
    last: AtomicI64,
    min: AtomicI64,
    max: AtomicI64,
}

impl Default for Sizes {
    fn default() -> Sizes {
        Sizes {
            last: AtomicI64::new(-1),
            min: AtomicI64::new(-1),
            max: AtomicI64::new(-1),
        }
    }
}

impl Sizes {
    /// Only one thread may call it.
    pub fn add(&self, size: usize) {
        let size = size as i64;
        self.last.store(size, Relaxed);
        if size < self.min() || self.min() < 0 {
            self.min.store(size, Relaxed);
        }
        if size > self.max() {
            self.max.store(size, Relaxed);
        }
    }

    pub fn reset(&self) {
        [&self.last, &self.min, &self.max]
            .into_iter()
            .for_each(|size| size.store(-1, Relaxed));
    }

    pub fn last(&self) -> i64 {
        self.last.load(Relaxed)
    }

    pub fn min(&self) -> i64 {
        self.min.load(Relaxed)
    }

    pub fn max(&self) -> i64 {
        self.max.load(Relaxed)
    }
}

/// Adds to a counter that only the calling thread writes, which needs no atomic read-modify-write.
pub fn bump(counter: &AtomicU64, by: u64) {
    counter.store(counter.load(Relaxed).wrapping_add(by), Relaxed);
}

impl IoMetrics {
    pub fn received(&self, bytes: usize) {
        bump(&self.packets_received, 1);
        bump(&self.bytes_received, bytes as u64);
    }

    /// Counts a response to a read.
    pub fn responded(&self, bytes: usize) {
        let bytes = bytes as u64;
        bump(&self.response_bytes, bytes);
        self.response_last.store(bytes, Relaxed);
        let min = self.response_min.load(Relaxed);
        if min == 0 || bytes < min {
            self.response_min.store(bytes, Relaxed);
        }
        if bytes > self.response_max.load(Relaxed) {
            self.response_max.store(bytes, Relaxed);
        }
    }

    /// `srst`: resets the latencies and packet counts (ZooKeeper's `ServerStats.reset`).
    pub fn reset(&self) {
        self.packets_received.store(0, Relaxed);
        self.packets_sent.store(0, Relaxed);
        for size in [&self.response_last, &self.response_min, &self.response_max] {
            size.store(0, Relaxed);
        }
        self.read_latency.reset();
        self.update_latency.reset();
    }
}
