//! The checkers. The first violation ends the run.
//!
//! Every rule refers to one sequence: the transactions that serving servers have applied
//! ([`Checks::commit`]), which the model applies too. Protocol rules are in `zab` and
//! `learner_order`, client rules in `client`, `connection`, `holes`, `progress` and `watch`, and
//! the others in `hold`, `lease`, `lock`, `session`, `told` and `final_state`.

mod arrival;
mod client;
mod connection;
mod final_state;
mod foreign;
pub(crate) mod heap;
mod hold;
mod holes;
mod learner_order;
mod lease;
mod local;
mod lock;
mod majority;
mod progress;
mod refusal;
mod session;
mod told;
mod transfer;
mod watch;
mod zab;

pub use crate::machine::observation::LearnerRequest;
pub(crate) use crate::machine::observation::LeaseObservation;
pub use crate::machine::observation::SessionActivity;
pub(crate) use arrival::Arrival;
pub(crate) use connection::Connection;
pub(crate) use holes::Fate;
pub use lock::{Holder, LOCK_DIR, STORE};
pub(crate) use told::Contact;
pub use watch::{ClientWatches, Watching};

use crate::clock::Clock;
use crate::model::Model;
use crate::swarm::RunOptions;
use bytes::Bytes;
use oxkeeper_proto::txn::TxnEntry;
use oxkeeper_types::ensemble::Ensemble;
use oxkeeper_types::{Epoch, Millis, SessionId, Zxid};
use oxkeeper_zab::LinkId;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;

/// A violated rule.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    pub rule: &'static str,
    pub text: String,
    /// Simulated microseconds.
    pub at: u64,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} at {}.{:06}: {}",
            self.rule,
            self.at / 1_000_000,
            self.at % 1_000_000,
            self.text
        )
    }
}

/// A transaction that was broadcast.
struct Broadcast {
    txn: Bytes,
    by: usize,
    /// Simulated microseconds.
    at: u64,
}

/// An established leader.
struct Leadership {
    by: usize,
    life: u64,
    /// The end of its history when it was established.
    history: Zxid,
}

pub struct Checks {
    pub now: u64,
    pub violation: Option<Violation>,
    pub model: Model,
    /// What was delivered, by zxid.
    pub committed: BTreeMap<Zxid, TxnEntry>,
    broadcast: BTreeMap<Zxid, Broadcast>,
    leaders: BTreeMap<Epoch, Leadership>,
    /// By server and link: the learner's pending requests, oldest first.
    learner_queues: BTreeMap<(usize, LinkId), VecDeque<learner_order::Awaited>>,
    /// By server.
    ledger_differs_since: BTreeMap<usize, u64>,
    /// By server: the most that the rule Leak allows.
    idle_ledgers_max: BTreeMap<usize, heap::Ledger>,
    /// Transactions first broadcast in the current step.
    fresh: Vec<Zxid>,
    /// The undelivered transactions in each snapshot that a leader has sent, by the snapshot's
    /// zxid.
    sent: BTreeMap<Zxid, Vec<Zxid>>,
    /// By server: the number of process starts.
    lives: Vec<u64>,
    /// By server: when it was elected, until it is established.
    elected_at: Vec<Option<u64>>,
    /// The latest write acknowledged to any client.
    pub acked_max: Zxid,
    /// The latest transaction that any client has read.
    pub read_max: Zxid,
    /// By server: the latest commit that it has received or sent.
    arrived: Vec<Zxid>,
    is_ensemble: bool,
    /// Copies of the servers' clocks, unaffected by mutants.
    pub clocks: Vec<Clock>,
    session_views: Vec<session::SessionView>,
    /// The last server of each session.
    homes: BTreeMap<SessionId, usize>,
    /// The xid of each session's last successful write.
    last_xids: BTreeMap<SessionId, i32>,
    /// When each session was created, in simulated microseconds, and by which transaction.
    created: BTreeMap<SessionId, (u64, Zxid)>,
    /// By server: the start of the current disk operation, and when the checker first saw it, by
    /// the server's clock.
    jobs: Vec<(u64, Millis)>,
    apply_batch_max: i64,
    tick: Millis,
    /// In ticks.
    sync_limit: i64,
    /// The run has impostors or faulty peers.
    pub has_faulty_peers: bool,
    /// Some members are simulated ZooKeeper servers.
    pub is_mixed: bool,
    /// One of them has led. A deposed ZooKeeper leader responds to `sync` with stale state
    /// (ZOOKEEPER-1675).
    has_foreign_led: bool,
    /// `None` if local sessions are off.
    local: Option<local::LocalSessions>,
    upgrades_sessions: bool,
    locks: lock::Locks,
    transfers: transfer::Transfers,
    ledger: connection::Ledger,
    progress: progress::Progress,
    holds: Vec<hold::HoldView>,
    majority: majority::Majority,
    /// The oracle's latest grant, and the transactions that were delivered under a grant from one
    /// voter's disk.
    pub(crate) grant: Option<crate::oracle::Grant>,
    pub(crate) lone_commits: u64,
    /// The earliest time at which each session may expire, given its responses, in simulated
    /// microseconds. `None`: its client has closed it.
    alive: BTreeMap<SessionId, Option<u64>>,
    /// Subtracted from that time. `None` if pauses void the guarantee.
    expiry_slack_us: Option<u64>,
    /// The share of the timeout that is guaranteed, as clocks may run fast.
    expiry_percent: u64,
    /// The sessions whose expiry is committed, and those among them whose clients are yet to be
    /// checked.
    expired: BTreeSet<SessionId>,
    pub(crate) unchecked_expiries: Vec<SessionId>,
    conditions: told::Conditions,
    /// By server, on its current link.
    last_acks: BTreeMap<usize, Zxid>,
    /// `None` disables ExpiryWithoutQuorum.
    fixed_membership: Option<Ensemble>,
    counter_max: Option<u32>,
    pub counts: Counts,
    /// Counts that only [`crate::coverage`] reads, by their names there.
    pub(crate) named_counts: BTreeMap<&'static str, u64>,
}

/// How much a run has checked, so that a checker cannot silently become vacuous.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counts {
    pub delivered: u64,
    pub trees_compared: u64,
    pub writes_acked: u64,
    pub reads_checked: u64,
    /// Reads that reached an ensemble member after a commit did.
    pub reads_arrived: u64,
    pub syncs_checked: u64,
    /// Reads after a sync.
    pub linearizable_reads: u64,
    pub events_checked: u64,
    /// COMMITs, INFORMs and SYNCs that responded to a learner's request.
    pub learner_responses: u64,
    /// Requests that an observer master passed to the leader.
    pub requests_relayed: u64,
    pub leaders: u64,
    pub expired: u64,
    /// Expiries, each checked against the expiring server's clock.
    pub expiries: u64,
    /// Active sessions that a learner reported to its leader.
    pub sessions_reported: u64,
    /// Sessions that moved to another server.
    pub moves: u64,
    pub local_sessions: u64,
    pub session_upgrades: u64,
    /// Sessions that stayed idle after their first bytes.
    pub crowd: u64,
    /// Syncs sent to a deposed leader after its successor acknowledged a write.
    pub deposed_syncs: u64,
    /// Responses from read-only servers.
    pub read_only: u64,
    /// Apply batches of the maximum size.
    pub full_batches: u64,
    /// Clean shutdowns.
    pub orderly_stops: u64,
    /// Servers that kept their clients through a leader transfer, and those that fell back to
    /// disconnecting them.
    pub transfers_kept: u64,
    pub transfers_aborted: u64,
    /// Files that were corrupted or deleted, and degraded servers that were repaired.
    pub damages: u64,
    pub repairs: u64,
    /// Restarts after a server filled a gap in its log from a peer.
    pub gaps_filled: u64,
    /// SNAPs sent.
    pub snapshots_sent: u64,
    /// Failed truncations while one of three voters was permanently down.
    pub failed_truncations: u64,
    /// Servers that stayed down after the faults ended.
    pub left_dead: u64,
    /// Epochs led by a ZooKeeper member.
    pub foreign_leaders: u64,
    /// Snapshots that such leaders have sent.
    pub foreign_snapshots: u64,
    /// ACKs from ZooKeeper members, and those that an Oxkeeper leader needed for a quorum.
    pub foreign_acks: u64,
    pub foreign_acks_needed: u64,
    /// Members that were replaced by the other implementation, keeping their files.
    pub replaced: u64,
    /// Protocol faults injected, and links that were closed because of one.
    pub protocol_faults: u64,
    pub protocol_faults_refused: u64,
    /// Lock acquisitions.
    pub holds: u64,
    /// Acquisitions for which exclusion is checked in real time.
    pub certain_holds: u64,
    /// Writes committed under a lock.
    pub fenced_writes: u64,
    /// File-based memberships that had to serve after the faults ended.
    pub memberships_checked: u64,
    /// Simulated milliseconds that elected servers waited for a quorum that never formed.
    pub elected_in_vain_ms: u64,
    /// Simulated milliseconds from the end of the faults until every client was served.
    pub recovery_ms: u64,
}

impl Checks {
    /// Expiry times are checked only if [`crate::fault::times_are_kept`].
    pub fn new(options: &RunOptions, times_are_kept: bool) -> Checks {
        Checks {
            now: 0,
            violation: None,
            model: Model::at(options.begins_at),
            committed: BTreeMap::new(),
            broadcast: BTreeMap::new(),
            leaders: BTreeMap::new(),
            learner_queues: BTreeMap::new(),
            ledger_differs_since: BTreeMap::new(),
            idle_ledgers_max: BTreeMap::new(),
            fresh: Vec::new(),
            sent: BTreeMap::new(),
            lives: vec![0; options.machines()],
            elected_at: vec![None; options.machines()],
            acked_max: Zxid::ZERO,
            read_max: Zxid::ZERO,
            arrived: vec![Zxid::ZERO; options.machines()],
            is_ensemble: options.servers() > 1,
            clocks: Vec::new(),
            session_views: (0..options.machines())
                .map(|_| session::SessionView::default())
                .collect(),
            homes: BTreeMap::new(),
            last_xids: BTreeMap::new(),
            created: BTreeMap::new(),
            jobs: vec![(0, Millis(0)); options.machines()],
            apply_batch_max: options.knobs.apply_batch_max as i64,
            tick: Millis(options.tick_ms as i64),
            sync_limit: i64::from(options.sync_limit),
            is_mixed: false,
            has_faulty_peers: false,
            has_foreign_led: false,
            local: options
                .local_sessions
                .map(|_| local::LocalSessions::default()),
            upgrades_sessions: options.local_sessions == Some(true),
            locks: lock::Locks::default(),
            transfers: transfer::Transfers::default(),
            ledger: connection::Ledger::new(options),
            progress: progress::Progress::new(options),
            holds: (0..options.machines())
                .map(|_| hold::HoldView::default())
                .collect(),
            majority: majority::Majority::new(options),
            grant: None,
            lone_commits: 0,
            alive: BTreeMap::new(),
            expiry_percent: if options.clock_faults { 80 } else { 100 },
            expiry_slack_us: times_are_kept
                .then(|| options.tick_ms * 1000 * u64::from(options.sync_limit + 2) + 200_000),
            expired: BTreeSet::new(),
            unchecked_expiries: Vec::new(),
            conditions: told::Conditions::default(),
            last_acks: BTreeMap::new(),
            fixed_membership: lease::fixed_membership(options),
            counter_max: options.counter_max(),
            counts: Counts::default(),
            named_counts: BTreeMap::new(),
        }
    }

    pub(crate) fn count(&mut self, name: &'static str) {
        *self.named_counts.entry(name).or_default() += 1;
    }

    pub(crate) fn counted(&self, name: &str) -> u64 {
        self.named_counts.get(name).copied().unwrap_or(0)
    }

    /// Records the first violation only.
    pub fn fail(&mut self, rule: &'static str, text: String) {
        if self.violation.is_none() {
            self.violation = Some(Violation {
                rule,
                text,
                at: self.now,
            });
        }
    }
}
