//! The variants of a run that `RunOptions` chooses among.

/// How the voters of a run change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Members {
    Same,
    /// Clients send `reconfig` at any time ([`crate::workload::requests::members`]).
    Asked,
    /// Two join.
    Grow,
    /// One joins, the oldest leaves; twice.
    Exchange,
    /// Two join, the two oldest leave.
    Replace,
    /// The two oldest leave.
    Retire,
}

/// Which voters stay down after the faults.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LeftDead {
    None,
    /// Prefers servers that were down, then the leader. The others do not need them if they kept
    /// every acknowledged write.
    Failed,
    Any,
}

/// Whether clients of a run contend for a lock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Locks {
    None,
    /// With any session timeout, under any fault.
    Any,
}

/// The kinds of simulated peers in a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Others {
    /// ZooKeeper members.
    pub members: bool,
    pub faulty_peers: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum Overload {
    /// Pipelines meet a tree that has used up its memory.
    FullTree,
    /// Clients restore their watches on servers with little memory for them.
    Watches,
    /// A client writes back large results, and reads nothing while it sends.
    BlockedSender,
    /// A quiet client writes alongside a bulk writer while followers are slow.
    BulkWriter,
    /// One client pipelines more than the equally slow followers receive in `syncLimit`.
    SlowQuorum,
    /// Clients give up on their writes while the quorum is slow.
    AbandonedWrites,
    /// A quiet client writes alongside many that each keep one write in flight.
    Crowd,
    /// A follower on a slow link needs a snapshot of a nearly full tree.
    SlowSnapshot,
    /// Ten observers and the spare followers lag at once.
    LaggingMembers,
    /// A client of each voter and of ten observers writes the largest values.
    LargeWrites,
    /// The servers have a memory limit throughout, and large writes are in flight during the faults.
    LimitedMemory,
    /// A client writes, singly and in a batch, alongside a fleet that keeps the queue full.
    FairShare,
    /// A client pings behind a pipeline that takes many seconds.
    PingBehindBatch,
}
