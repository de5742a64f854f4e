//! The configurable limits of reads.

/// The operator's limits. A multiRead beyond them fails with `BadArguments`, as in ZooKeeper 3.9.7.
#[derive(Clone, Copy, Debug, Default)]
pub struct MultiReadLimits {
    /// `multiRead.maxOps`
    pub ops_max: Option<usize>,
    /// `multiRead.maxResponseBytes`. It replaces the built-in limits.
    pub bytes_max: Option<usize>,
}
