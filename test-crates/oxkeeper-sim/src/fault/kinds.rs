//! Every kind of fault, as plain data.

use crate::foreign::Release;
use crate::network::ConnKey;
use crate::swarm::RunOptions;
use oxkeeper_storage::fault_disk::Loss;
use oxkeeper_types::internal::Rng;

/// A fixed server, or the leader at the time of the fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Target {
    Server(usize),
    Leader,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Fault {
    Kill {
        target: Target,
        restart_us: u64,
    },
    PowerLoss {
        target: Target,
        loss: Loss,
        restart_us: u64,
    },
    /// All servers at once, with staggered restarts.
    PowerLossOfAll {
        seed: u64,
        restart_us: u64,
    },
    /// A crash at the nth pass of a named point.
    Failpoint {
        target: Target,
        point: &'static str,
        nth: u32,
    },
    /// As by SIGSTOP and SIGCONT.
    Pause {
        target: Target,
        us: u64,
    },
    /// Servers and clients on two sides.
    Partition {
        side: u64,
        us: u64,
    },
    /// Cut off in both directions.
    Isolate {
        target: Target,
        us: u64,
    },
    /// Cut off in one direction: inbound if `deaf`.
    OneWay {
        target: Target,
        deaf: bool,
        us: u64,
    },
    /// Two halves that share one server.
    Bridge {
        middle: usize,
        us: u64,
    },
    /// Every link is cut at random.
    Swiss {
        seed: u64,
        us: u64,
    },
    Slow {
        target: Target,
        extra_us: u64,
        us: u64,
    },
    ResetConnections {
        percent: u64,
    },
    ClockJump {
        target: Target,
        ms: i64,
    },
    ClockRate {
        target: Target,
        rate_ppm: i64,
        us: u64,
    },
    DiskSlow {
        target: Target,
        times: u64,
        us: u64,
    },
    /// A clean shutdown and a restart.
    OrderlyStop {
        target: Target,
    },
    /// An operator asks one server to move the leader to another.
    Transfer {
        via: Target,
        to: usize,
    },
    /// Syncs of one kind of file are slower by a factor.
    FilesSlow {
        target: Target,
        kind: usize,
        times: u64,
        us: u64,
    },
    /// Syncs block until the fault ends.
    DiskHangs {
        target: Target,
        us: u64,
    },
    /// The nth modifying call fails once.
    DiskFails {
        target: Target,
        nth: u64,
    },
    DiskFull {
        target: Target,
        us: u64,
    },
    Fill(Fill),
    WatchBudget(WatchBudget),
    /// A restart under an unknown address: the server can connect to others, but not they to it.
    WrongAddress {
        target: Target,
        us: u64,
    },
    /// Links fail one by one and return in another order.
    Swizzle {
        target: Target,
        seed: u64,
    },
    /// A rolling restart.
    Rolling {
        pause_us: u64,
    },
    /// A synced file is corrupted or deleted: while the server runs or, with `restart_us`, while it
    /// is down.
    Corruption {
        server: usize,
        seed: u64,
        restart_us: Option<u64>,
    },
    /// An observer restarts with an empty disk.
    Wipe {
        server: usize,
    },
    /// An impostor connects to the quorum port as a member that has accepted this epoch.
    Impostor {
        target: Target,
        epoch: i64,
        member: usize,
    },
    /// A leader's disk dies while a learner installs its snapshot, and stays dead until the others
    /// serve.
    LeaderLeavesHalf,
    /// The next membership is rolled out by editing each server's files.
    NextList {
        pause_us: u64,
        seed: u64,
    },
    Strain(Strain),
    Transport(Transport),
    /// A member is replaced by Oxkeeper or by this ZooKeeper release, which takes over its files.
    Replaced {
        server: usize,
        by: Option<Release>,
    },
    /// A faulty peer violates the protocol.
    Protocol(ProtocolFault),
    /// Not a failure: many clients submit requests to one server at once.
    Burst(Burst),
    /// Not a failure: all clients write large values to servers with a memory limit.
    LargeValues {
        seed: u64,
    },
    ClientMoves {
        client: usize,
    },
    /// The lock holder, or `client` if there is none, is isolated and keeps the lock for that long.
    HolderAlone {
        client: usize,
        us: u64,
    },
    ClientVanishes {
        client: usize,
        politely: bool,
        us: u64,
    },
}

/// The end of a fault, or its next step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Undo {
    Network,
    /// One direction of one path.
    Cut(usize, usize, bool),
    Address(usize),
    /// The next server of a rolling restart.
    Stop(usize),
    ClockRate(usize),
    DiskSlow(usize),
    DiskHangs(usize),
    FilesSlow(usize),
    DiskFull(usize),
    WatchBudget(usize),
    /// The next step of [`Fault::WatchBudget`].
    WatchBudgetStep(WatchBudget),
    Client(usize),
    /// The next step of [`Fault::LeaderLeavesHalf`].
    SnapshotAbort(SnapshotAbort),
    /// The next step of a [`Strain`].
    Strain(Strain),
    /// The next step of a [`Transport`] fault.
    Transport(Transport),
    /// With the `stranger-believed` mutant, the impostor returns.
    Impostor {
        epoch: i64,
        member: usize,
    },
    ImpostorLeaves(ConnKey),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Strain {
    /// Prepares to partition the leader, some clients and possibly a few servers. The others elect
    /// and write, and clients query both sides.
    Deposed { seed: u64, us: u64 },
    /// The partition begins.
    Cut { seed: u64, us: u64, leader: usize },
    /// Clients on both sides submit requests.
    Wave { seed: u64, leader: usize },
    /// Some clients move to the deposed leader, with the zxids that they have seen.
    Cross { seed: u64, leader: usize },
    /// The leader's clock returns to its normal rate.
    Over { leader: usize },
    /// Opens idle sessions. With `falls`, the leader is killed as they expire.
    Crowd {
        seed: u64,
        sessions: u64,
        falls: bool,
    },
    /// One client submits this many requests at once.
    Flood {
        client: usize,
        seed: u64,
        requests: u64,
    },
    /// Kills the leader.
    Fall,
    /// A client switches servers `left` more times, leaving requests that reach the leader late.
    Hops { client: usize, seed: u64, left: u64 },
    /// The client leaves its server.
    Left { client: usize, seed: u64, left: u64 },
}

/// The seed chooses the servers and clients when the fault begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Transport {
    /// The leader or another server, alone or with a minority, loses its peers but not its clients.
    /// One link may last longer.
    StaggeredCut { seed: u64, us: u64 },
    /// All links of one server or client are this slow.
    Bandwidth {
        seed: u64,
        bytes_per_second: u64,
        us: u64,
    },
    /// Some connections are reset at one end only.
    OneSidedResets { seed: u64 },
    /// The leader resets one server's connections, and refuses new ones.
    Refusals { seed: u64, us: u64 },
    /// A client dies without a FIN, and its server's link to the leader is then reset periodically.
    DeadClient { seed: u64, period_us: u64, us: u64 },
    /// The next of those resets.
    ResetLink { server: usize },
    /// A running server gets a new address: its connections stay silent for ever, and new ones
    /// work.
    NewAddress { seed: u64 },
    /// All disks stall while a client has writes in flight.
    StalledWrites { seed: u64, us: u64 },
    /// That client reconnects, mostly to the same server, and reads.
    Reconnect { client: usize, seed: u64 },
}

/// The steps of [`Fault::LeaderLeavesHalf`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SnapshotAbort {
    /// The learner is down: the other two begin a new epoch without it.
    NewEpoch { learner: usize },
    /// That epoch's leader is cut off from the other voter, and goes on logging.
    Alone { learner: usize },
    /// The learner comes back to the leader alone, and is given its history; while it is being
    /// installed, the leader's disk dies.
    Rejoin { learner: usize, leader: usize },
}

/// Another program fills or frees one volume of some servers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Fill {
    /// One bit for each machine.
    pub(super) servers: u64,
    pub(super) is_log_volume: bool,
    /// The free bytes that it leaves, or `None` if it removes its files.
    pub(super) leaves: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WatchBudget {
    /// One bit for each machine.
    pub(super) servers: u64,
    pub(super) bytes: u64,
    pub(super) us: u64,
    /// The server whose clients have to move.
    pub(super) deserted: Target,
    /// That server is killed. Otherwise its clients merely leave.
    pub(super) is_killed: bool,
    pub(super) step: BudgetStep,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum BudgetStep {
    Watch,
    Limit,
    Move,
}

#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// Most clients submit a few requests.
    Load,
    /// A client leaves writes on a connection that it abandons without a FIN. They can reach the
    /// leader only after `stuck_us`.
    Abandon { stuck_us: u64 },
    /// Resets the leader's quorum connections, which loses the proposals in flight.
    ResetLinks,
    /// Kills the server that is being established as leader, or has just been.
    KillSuccessor,
}

/// One burst, at a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Burst {
    pub server: usize,
    pub seed: u64,
    /// The number of repetitions, in quick succession.
    pub waves: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProtocolFault {
    /// Connects to the quorum port as a learner.
    Learner { target: Target, seed: u64 },
    /// Intercepts the next learner's connection to its leader.
    Leader { seed: u64 },
    /// Sends a vote to the election port under a voter's ID.
    Vote { target: Target, seed: u64 },
}

pub(super) fn target(r: &mut Rng, options: &RunOptions) -> Target {
    if r.chance(35) {
        Target::Leader
    } else {
        Target::Server(r.index(options.servers()))
    }
}
