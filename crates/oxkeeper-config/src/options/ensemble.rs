//! Ensemble keys.

use super::shorthand::*;

pub(super) const ROWS: &[OptionDef] = &[
    m(
        "server.*",
        "An ensemble member: \
         `server.ID=host:quorumPort:electionPort[:role][;[address:]clientPort]`.",
    ),
    m(
        "group.*",
        "Server IDs of a hierarchical quorum group, separated by colons.",
    ),
    m("weight.*", "The weight of a server's vote."),
    m("version", "Membership version, in hexadecimal."),
    z(
        "dynamicConfigFile",
        path(),
        "File that holds the membership; reconfiguration updates this key.",
    ),
    z(
        "initLimit",
        int_unset(Unit::Ticks, 0, "required in an ensemble"),
        "Time for a learner (a follower or observer) to connect to the leader and catch up.",
    ),
    z(
        "syncLimit",
        int_unset(Unit::Ticks, 0, "required in an ensemble"),
        "Heartbeat timeout between the leader and a learner.",
    ),
    z(
        "connectToLearnerMasterLimit",
        int_unset(Unit::Ticks, 0, "initLimit"),
        "Time for a learner to connect.",
    ),
    z(
        "electionAlg",
        Kind::Int {
            unit: Unit::Count,
            min: 3,
            max: 3,
            default: Some(3),
            unset: "",
        },
        "Election algorithm; only 3 is valid.",
    ),
    z(
        "peerType",
        Kind::Choice {
            allowed: &["participant", "observer"],
            default: "participant",
        },
        "This server's role; its server.N line takes precedence.",
    ),
    z(
        "quorumListenOnAllIPs",
        flag(false),
        "Bind the quorum and election ports to all addresses.",
    ),
    z(
        "standaloneEnabled",
        flag(true),
        "Run in standalone mode when at most one voter is configured.",
    ),
    z(
        "reconfigEnabled",
        flag(false),
        "Allow membership changes at run time. Difference: The directory of zoo.cfg must be \
         writable.",
    ),
    g(
        "leaderServes",
        Kind::Word {
            word: "no",
            sets: false,
        },
        "`no` makes the leader refuse client sessions.",
    ),
    g(
        "keepConnectionsOnLeaderLoss",
        flag(true),
        "Keep client connections open while a new leader is elected. Difference: Oxkeeper only; \
         ZooKeeper closes them.",
    ),
    g(
        "cnxTimeout",
        int(Unit::Ms, 1, 5000),
        "Connect timeout of election connections.",
    ),
    g(
        "quorumCnxnTimeoutMs",
        int(Unit::Ms, MIN_INT, -1),
        "Time for a greeting or a response on an election connection; -1 means tickTime x \
         syncLimit.",
    ),
    g(
        "electionPortBindRetry",
        int(Unit::Count, 0, 3),
        "Attempts to bind the election port; 0 is unlimited.",
    ),
    g(
        "tcpKeepAlive",
        flag(false),
        "No effect: election connections always use TCP keep-alive.",
    ),
    z(
        "quorum.cnxn.threads.size",
        int(Unit::Count, MIN_INT, 20),
        "Threads that open election connections.",
    )
    .jvm(),
    g(
        "fastleader.minNotificationInterval",
        int(Unit::Ms, 1, 200),
        "Initial interval for resending votes.",
    ),
    g(
        "fastleader.maxNotificationInterval",
        int(Unit::Ms, 1, 60_000),
        "Maximum interval for resending votes.",
    ),
    g(
        "leader.maxTimeToWaitForEpoch",
        int(Unit::Ms, MIN_INT, -1),
        "How long a leader waits for a quorum; -1 is initLimit.",
    ),
    g(
        "leader.ackLoggingFrequency",
        int(Unit::Count, 1, 1000),
        "Sampling interval for acknowledgement metrics.",
    )
    .jvm(),
    g(
        "leader.maxConcurrentSnapSyncs",
        int(Unit::Count, 1, 10),
        "Maximum concurrent snapshot syncs of observers. \
         Difference: Further observers wait instead of being disconnected.",
    ),
    g(
        "leader.maxConcurrentDiffSyncs",
        int(Unit::Count, 1, 100),
        "Maximum concurrent diff syncs of observers. \
         Difference: Further observers wait instead of being disconnected.",
    ),
    g(
        "leaderConnectDelayDuringRetryMs",
        int(Unit::Ms, 0, 100),
        "Delay between attempts to connect to the leader.",
    ),
    g(
        "learner.asyncSending",
        flag(false),
        "Send to the leader from another thread.",
    )
    .jvm()
    .also(&["learner.asyncSending"]),
    g(
        "learner.closeSocketAsync",
        flag(false),
        "Close connections from another thread.",
    )
    .jvm()
    .also(&["learner.closeSocketAsync"]),
    g(
        "leader.closeSocketAsync",
        flag(false),
        "Close connections from another thread.",
    )
    .jvm()
    .also(&["leader.closeSocketAsync"]),
    g(
        "forward_learner_requests_to_commit_processor_disabled",
        flag(false),
        "Forwarded requests bypass the leader's commit processor.",
    )
    .jvm(),
    g(
        "follower.skipLearnerRequestToNextProcessor",
        flag(false),
        "Observers' requests bypass a follower's commit processor.",
    )
    .jvm(),
    g(
        "commitProcessor.numWorkerThreads",
        int_unset(Unit::Count, 0, "cores"),
        "Number of commit processor threads.",
    )
    .jvm(),
    g(
        "commitProcessor.maxReadBatchSize",
        int(Unit::Count, MIN_INT, -1),
        "Reads between commits.",
    )
    .jvm(),
    g(
        "commitProcessor.maxCommitBatchSize",
        int(Unit::Count, 1, 1),
        "Commits between reads.",
    )
    .jvm(),
    g(
        "commitProcessor.shutdownTimeout",
        long(Unit::Ms, i64::MIN, 5000),
        "Shutdown timeout of the commit processor.",
    )
    .jvm(),
    g(
        "observerMaster.sizeLimit",
        int(Unit::Bytes, 1, 33_554_432),
        "Commits that a follower keeps in memory for observers, at most 48 MiB.",
    ),
    g(
        "observer.reconnectDelayMs",
        long(Unit::Ms, 0, 0),
        "Delay before an observer reconnects.",
    ),
    g(
        "testingonly.initialZxid",
        // Leaves one zxid before the last.
        Kind::Int {
            unit: Unit::Count,
            min: 0,
            max: 0xffff_fffd,
            default: Some(0),
            unset: "",
        },
        "Initial zxid counter of a new epoch. For tests only.",
    ),
    g(
        "observer.election.DelayMs",
        long(Unit::Ms, 0, 200),
        "Delay before a disconnected observer looks for the leader.",
    ),
    z(
        "multiAddress.enabled",
        flag(false),
        "Allow several quorum and election addresses per server.",
    )
    .also(&["zookeeper.multiAddress.enabled"]),
    z(
        "multiAddress.reachabilityCheckEnabled",
        flag(true),
        "Find out which address of a server works.",
    )
    .jvm()
    .also(&["zookeeper.multiAddress.reachabilityCheckEnabled"]),
    z(
        "multiAddress.reachabilityCheckTimeoutMs",
        int(Unit::Ms, 1, 1000),
        "Timeout of the reachability check.",
    )
    .jvm()
    .also(&["zookeeper.multiAddress.reachabilityCheckTimeoutMs"]),
    z(
        "oraclePath",
        path(),
        "File that lets one of two voters serve alone while it starts with 1.",
    ),
    g(
        "messageTracker.Enabled",
        flag(false),
        "Log the last packet types when a quorum connection ends.",
    ),
    g(
        "messageTracker.BufferSize",
        int(Unit::Count, 1, 10),
        "Packets kept per connection and direction.",
    ),
    d(
        "leader.nodelay",
        flag(true),
        "TCP_NODELAY on the leader's connections.",
    ),
    d(
        "follower.nodelay",
        flag(true),
        "TCP_NODELAY on a learner's connection.",
    ),
    g(
        "ensembleAuthName",
        Kind::List { default: "" },
        "Names accepted by the `ensemble` authentication scheme. Difference: Setting it also \
         enables the scheme.",
    ),
];
