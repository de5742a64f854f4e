//! Built-in mutants: deliberate bugs that show that the checkers work.
//!
//! They are injected in the simulator, at a server's disk, links and settings, so that production
//! code contains none of them.

use bytes::Bytes;
use oxkeeper_proto::txn::{Txn, TxnEntry};
use oxkeeper_types::persist::{Persist, Persisted};

macro_rules! mutants {
    ($($variant:ident = $name:literal, $what:literal, $like:literal;)*) => {
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Mutant { $(#[doc = $what] $variant,)* }

        impl Mutant {
            pub const ALL: &[Mutant] = &[$(Mutant::$variant,)*];
            pub fn name(self) -> &'static str {
                match self { $(Mutant::$variant => $name,)* }
            }
            pub fn what(self) -> &'static str {
                match self { $(Mutant::$variant => $what,)* }
            }
            /// Similar real bugs: ZOOKEEPER ticket numbers, or issues of the named project.
            pub fn like(self) -> &'static str {
                match self { $(Mutant::$variant => $like,)* }
            }
        }
    };
}

mutants! {
    AckBeforeSync = "ack-before-sync",
        "the disk confirms a request before it writes", "4646, etcd 14370";
    DiffAckedBeforeSync = "diff-acked-before-sync",
        "the same, but only while a learner synchronises", "3911, 4646, 4785";
    ForceSyncOff = "force-sync-off", "transactions are written and never synced", "forceSync=no";
    SyncErrorSwallowed = "sync-error-swallowed",
        "a failed write or sync is reported as successful", "fsyncgate";
    FullDiskUnnoticed = "full-disk-unnoticed",
        "the server does not look at the free space, and writes until that fails", "1621, 3701";
    MemoryBudgetIgnored = "memory-budget-ignored",
        "the replica never learns of its memory budget", "";
    AcceptedEpochNotWritten = "accepted-epoch-not-written",
        "acceptedEpoch is confirmed and not written", "";
    CurrentEpochNotWritten = "current-epoch-not-written",
        "currentEpoch is confirmed and not written", "";
    EpochBeforeLog = "epoch-before-log",
        "epochs of a batch are written before its transactions", "4643";
    LostTruncation = "lost-truncation", "TRUNC leaves the log as it is", "2845, 3023";
    TruncatesTooMuch = "truncates-too-much", "TRUNC removes one transaction too many", "";
    SnapshotBesideLog = "snapshot-beside-log",
        "a leader's snapshot is installed and the old log stays", "etcd 13766";
    SnapshotNamedTooLate = "snapshot-named-too-late",
        "a snapshot is named for the transaction after its last", "etcd 14685";
    HistoryWithHole = "history-with-hole",
        "a learner is sent the log without its second transaction", "4925";
    DiffForSnapshot = "diff-for-snapshot",
        "a learner that needs a snapshot gets an empty DIFF", "4352";
    RecoveryForgets = "recovery-forgets", "a start drops the last transaction of the log", "4685";
    EmptyLogRefused = "empty-log-refused",
        "a log with an incomplete header fails the start", "1621, 2332";
    LongRecordRefused = "long-record-refused",
        "the log is read back with a smaller limit than it is written with", "pravega 477";
    WatchAfterReply = "watch-after-reply", "responses overtake earlier watch events", "etcd 15220";
    EventLost = "event-lost", "every twentieth watch event is lost", "etcd 17529";
    EventTwice = "event-twice", "every twentieth watch event is sent twice", "etcd 18089";
    MultiEventLost = "multi-event-lost",
        "of several events of one transaction only the first is sent", "zookeeper-client-rust 82";
    ReplyLost = "reply-lost", "every fiftieth response is lost", "";
    ServesWhileLooking = "serves-while-looking",
        "connections stay and are read from while there is no leader", "4712";
    SyncOvertaken = "sync-overtaken",
        "a leader's SYNC is sent after the COMMITs of the same step", "";
    SyncAtApply = "sync-at-apply",
        "a leader's SYNC is sent only after it has applied what was proposed before the sync", "";
    WallClockTimeouts = "wall-clock-timeouts", "timeouts are measured with the wall clock", "1366";
    TimerFiresEarly = "timer-fires-early",
        "a timer fires a millisecond before its work is due, so the core spins", "";
    ProposalLost = "proposal-lost", "every fiftieth PROPOSAL is lost on its link", "2355";
    CloseAltered = "close-altered",
        "a learner deletes all but one ephemeral of a closed session", "1208, ClickHouse 65198";
    CommitLost = "commit-lost", "every fiftieth COMMIT is lost on its link", "";
    CommitWithProposal = "commit-with-proposal",
        "COMMIT is sent with the PROPOSAL, before a quorum has it", "4394";
    AckTooFar = "ack-too-far",
        "a learner acknowledges one transaction more than it has", "ClickHouse 102629";
    QuorumMiscounted = "quorum-miscounted",
        "a server counts its own vote for as much as all others", "3829";
    VoteWithoutZxid = "vote-without-zxid", "notifications omit the candidate's zxid", "";
    UpToDateEarly = "uptodate-early", "a learner gets UPTODATE instead of NEWLEADER", "4643";
    LimitNotPassedOn = "limit-not-passed-on",
        "Zab ignores syncLimit for its disk and its peers", "";
    EarlyAckForgotten = "early-ack-forgotten",
        "a leader forgets what was acknowledged before NEWLEADER", "3911";
    StrangerBelieved = "stranger-believed", "an impostor's epoch deposes every leader", "";
    OldListKept = "old-list-kept",
        "the first membership still counts after file-based changes", "3814, 3829, 3830, 3842";
    PromiseNotCounted = "promise-not-counted",
        "an ACKEPOCH that requests a snapshot omits its history, so it is not counted", "";
    UsedUpEpochRefused = "used-up-epoch-refused",
        "a start refuses a log that continues after an exhausted epoch", "1277";
    PassedEpochRefused = "passed-epoch-refused",
        "a standalone server refuses a log in which 0x100000000 follows 0xffffffff", "1277";
    LockByName = "lock-by-name",
        "a contender claims a node by its name, whichever session owns it", "Curator 1018";
    LockForever = "lock-forever",
        "a holder assumes the lock until its session is known to have ended", "Curator 980";
    LockWhileClosing = "lock-while-closing",
        "a holder assumes the lock until its close is acknowledged", "";
    LockFenceOfName = "lock-fence-of-name", "the fence is the number in the node's name", "";
    LockAfterEvent = "lock-after-event",
        "a contender takes the lock when its predecessor goes, without listing the queue again", "";
    LockUnwatched = "lock-unwatched", "a contender does not watch its predecessor", "";
    LockSecondNode = "lock-second-node", "a contender's duplicate node is not removed", "";
    LockLateWrite = "lock-late-write", "a write under a lock does not check the lock's node", "";
    AckOnceForMany = "ack-once-for-many",
        "of several transactions that are logged at once the last one is acknowledged", "";
    PingWithoutTable = "ping-without-table",
        "a learner responds to a PING without a list of sessions", "";
    PingAnsweredEarly = "ping-answered-early",
        "a learner responds to PINGs before it has acknowledged NEWLEADER", "";
    TruncBesideLog = "trunc-beside-log",
        "a leader truncates a learner's log at a transaction that this log does not have", "";
    AcksBackwards = "acks-backwards",
        "of several transactions that are logged at once the last one is acknowledged first", "";
    LiarKept = "liar-kept", "a link over which the protocol was broken stays open", "";
    MessagesOvertake = "messages-overtake",
        "every hundredth packet of a link overtakes the one before it", "";
    LeaderOutlastsLease = "leader-outlasts-lease",
        "a leader serves its clients without evidence of a quorum", "";
    LearnerWithoutLease = "learner-without-lease", "learners serve without a lease", "";
    ReadOvertakesWrite = "read-overtakes-write",
        "a resumed session is served before its earlier writes are applied", "";
    PipelinedReadEarly = "pipelined-read-early",
        "a pipelined read does not wait for the write before it", "ClickHouse 100415";
    PipelinedReadLate = "pipelined-read-late",
        "a pipelined read sees the later writes of its batch", "";
    PipelinedWatchLost = "pipelined-watch-lost", "a pipelined read sets no watch", "";
    PipelinedReadBeforeEvent = "pipelined-read-before-event",
        "a pipelined read overtakes earlier watch events", "etcd 15220";
    LateProbeDropped = "late-probe-dropped",
        "a learner ignores the notifications of a later epoch until its role ends", "";
    SlowReaderUnheard = "slow-reader-unheard",
        "pings do not count while the server cannot send to a client", "";
    ClaimRenews = "claim-renews", "a claim after a hold counts as session activity", "";
    DeadElectionLinkKept = "dead-election-link-kept",
        "an election connection that has died silently is never replaced", "";
    ObserverDialHangs = "observer-dial-hangs",
        "an observer's first dial after losing its master waits for initLimit", "";
    RefusalIgnored = "refusal-ignored",
        "a server holds its clients although its live leader refuses it", "";
    ElectionDelaysExpiry = "election-delays-expiry",
        "a new leader starts the session timeouts a second late", "";
    ExpiryWithoutQuorum = "expiry-without-quorum",
        "a leader takes each learner's last report for current", "";
    LeaseBehindBacklog = "lease-behind-backlog", "lease messages use only the quorum link", "";
}

impl Mutant {
    pub fn of_name(name: &str) -> Option<Mutant> {
        Mutant::ALL
            .iter()
            .copied()
            .find(|mutant| mutant.name() == name)
    }

    /// Alters a batch of disk requests. Returns forged confirmations for those that it drops.
    pub(crate) fn tamper_with_batch(self, batch: &mut Vec<Persist>) -> Vec<Persisted> {
        let mut forged = Vec::new();
        match self {
            Mutant::AcceptedEpochNotWritten => batch.retain(|request| match request {
                Persist::AcceptedEpoch(epoch) => {
                    forged.push(Persisted::AcceptedEpoch(*epoch));
                    false
                }
                _ => true,
            }),
            Mutant::CurrentEpochNotWritten => batch.retain(|request| match request {
                Persist::CurrentEpoch(epoch) => {
                    forged.push(Persisted::CurrentEpoch(*epoch));
                    false
                }
                _ => true,
            }),
            Mutant::EpochBeforeLog => {
                batch.sort_by_key(|request| matches!(request, Persist::Append { .. }))
            }
            Mutant::TruncatesTooMuch => batch.iter_mut().for_each(|request| {
                if let Persist::TruncateLog { zxid } = request
                    && zxid.counter() > 1
                {
                    zxid.0 -= 1;
                }
            }),
            _ => {}
        }

        forged
    }

    /// Removes the last ephemeral node from a closeSession transaction.
    pub(crate) fn alter_close(bytes: &Bytes) -> Bytes {
        let Ok(mut entry) = TxnEntry::read(bytes) else {
            return bytes.clone();
        };
        let Txn::CloseSession { paths: Some(paths) } = &mut entry.txn else {
            return bytes.clone();
        };

        paths.pop();
        let mut altered = Vec::new();
        entry.write(&mut altered);
        altered.into()
    }

    /// Confirms a batch before it is written.
    pub(crate) fn forged_confirmations(batch: &[Persist]) -> Vec<Persisted> {
        batch
            .iter()
            .filter_map(|request| match request {
                Persist::Append { zxid, .. } => Some(Persisted::Log { through: *zxid }),
                Persist::AcceptedEpoch(epoch) => Some(Persisted::AcceptedEpoch(*epoch)),
                Persist::CurrentEpoch(epoch) => Some(Persisted::CurrentEpoch(*epoch)),
                Persist::RollLog
                | Persist::TruncateLog { .. }
                | Persist::InstallSnapshot { .. }
                | Persist::Healed => None,
            })
            .collect()
    }
}
