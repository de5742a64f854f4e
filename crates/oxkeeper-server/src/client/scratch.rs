//! What an I/O thread lends to the connection whose turn it is.

use super::large_read::LargeReads;
use super::read_metrics::ReadMetrics;
use crate::observability::traffic::Sampler;
use crate::shared::core_message::CoreMessage;
use oxkeeper_types::arena::Arena;
use oxkeeper_types::{ConnId, Millis, SessionId};
use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

/// Per-thread buffers that each connection uses during its turn.
#[derive(Default)]
pub(crate) struct Buffers {
    pub read: Vec<u8>,
    pub write: Vec<u8>,
    /// Events for the core, submitted once per wake-up.
    pub submitted: Vec<CoreMessage>,
    /// Sessions that were active since the last report to the core.
    pub touched: Vec<SessionId>,
    /// Packs the bodies of submitted requests.
    pub bodies: Arena,
    pub large_reads: LargeReads,
    pub read_metrics: ReadMetrics,
    pub sampler: Sampler,
    /// Closed connections whose watches are removed in slices.
    pub unwatching: VecDeque<ConnId>,
    /// When to give a waiting connection its next turn.
    pub timers: BinaryHeap<Reverse<(Millis, ConnId)>>,
    /// The connection that had its turn holds more memory than before.
    pub have_grown: bool,
}
