//! Plain data about the server, for four-letter words, metrics and the log.

use crate::interface::output::Mode;
use crate::observability::namespaces::{NamespaceFigures, Namespaces};
use oxkeeper_types::{Millis, OpCode, SessionId, Zxid};
use oxkeeper_zab::ZabReport;
use std::fmt;

/// Monotonic counters that only the core updates. A reset subtracts a baseline.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counters {
    /// Requests that entered prep.
    pub prepared: u64,
    /// Refused with an error transaction.
    pub refused: u64,
    pub applied: u64,
    pub sessions_expired: u64,
    pub sessions_created: u64,
    pub sessions_resumed: u64,
    /// Handshakes refused: unknown session or wrong password.
    pub handshakes_refused: u64,
    pub containers_reaped: u64,
    pub snapshots_started: u64,
    /// Due while another one was still being written.
    pub snapshots_skipped: u64,
    pub watch_events: crate::watch::Fired,
    /// Transactions after which the tree's digest was not the one that the leader had computed.
    pub digest_mismatches: u64,
}

/// The core's status at one point in time.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Report {
    pub counters: Counters,
    /// Prepared and not applied yet.
    pub in_flight: usize,
    pub last_prepared: Zxid,
    /// Expiry buckets: deadline on the monotonic clock, sessions in order.
    pub expiry: Vec<(Millis, Vec<SessionId>)>,
    pub sessions: usize,
    /// The zxid of the last snapshot that was written since the start.
    pub last_snapshot: Option<Zxid>,
    pub mode: Mode,
    /// `None` on a standalone server.
    pub zab: Option<ZabReport>,
    /// Bytes written (paths and data), by first-level node, sorted.
    pub writes: Vec<(Box<str>, NamespaceFigures)>,
}

impl Report {
    pub(crate) fn sorted(namespaces: &Namespaces) -> Vec<(Box<str>, NamespaceFigures)> {
        let mut all: Vec<_> = namespaces
            .iter()
            .map(|(name, stats)| (name.into(), *stats))
            .collect();
        all.sort_unstable_by(|(a, _): &(Box<str>, _), (b, _)| a.cmp(b));
        all
    }
}

/// Statistics of the transactions applied since start-up, in addition to those in [`Report`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct WriteStats {
    pub namespaces: Namespaces,
    pub ttl_nodes_created: u64,
    pub ttl_nodes_deleted: u64,
}

/// A write that exceeded a quota. It is refused if the limit is hard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QuotaExceeded {
    /// The node that carries the quota.
    pub prefix: String,
    /// The first-level node that the write is under.
    pub namespace: String,
    pub kind: QuotaKind,
    pub is_hard: bool,
    /// The usage including this write.
    pub used: i64,
    pub limit: i64,
}

/// What a quota counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum QuotaKind {
    Count,
    Bytes,
}

/// The text matches ZooKeeper's log message.
impl fmt::Display for QuotaExceeded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (what, limit) = match self.kind {
            QuotaKind::Count => ("count", "Count"),
            QuotaKind::Bytes => ("bytes", "Byte"),
        };
        let hardness = if self.is_hard { "hard" } else { "soft" };
        let prefix = &self.prefix;
        let used = self.used;
        let max = self.limit;
        write!(
            f,
            "Quota exceeded: {prefix} [current {what}={used}, {hardness}{limit}Limit={max}]"
        )
    }
}

/// After a transaction, the tree's digest differs from the one that the transaction carries
/// (DK071).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DigestMismatch {
    pub zxid: Zxid,
    pub op: OpCode,
    pub expected: u64,
    pub actual: u64,
}
