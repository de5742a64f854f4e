//! What a replica holds in memory besides the tree, for the I/O layer's flow control.

/// The memory of a request or transaction, apart from its body.
const OVERHEAD_BYTES: usize = 256;

/// What a request or a transaction with a body of this size counts for.
#[inline]
pub fn weight(body_bytes: usize) -> usize {
    body_bytes + OVERHEAD_BYTES
}

/// Sums of [`weight`]s. They do not depend on whether the requests' connections are still open.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Footprint {
    /// The unfinished writes and syncs of this server's clients.
    pub own_requests: usize,
    /// The transactions that are not applied yet, whichever member they came from.
    pub transactions: usize,
    /// What waits for the end of a change of leader.
    pub held: usize,
    /// The encoded transactions that Zab keeps for learners, including those in flight.
    pub history: usize,
}
