//! Basic and storage keys.

use super::shorthand::*;

pub(super) const ROWS: &[OptionDef] = &[
    z(
        "clientPort",
        port_unset(),
        "Plaintext client port; 0 picks a free port.",
    ),
    z(
        "clientPortAddress",
        Kind::Host {
            default: "all addresses",
        },
        "Address that clientPort binds to.",
    ),
    z(
        "secureClientPort",
        port_unset(),
        "TLS client port; 0 picks a free port.",
    ),
    z(
        "secureClientPortAddress",
        Kind::Host {
            default: "all addresses",
        },
        "Address that secureClientPort binds to.",
    ),
    z(
        "observerMasterPort",
        Kind::Int {
            unit: Unit::Port,
            min: MIN_INT,
            max: 65535,
            default: Some(0),
            unset: "",
        },
        "Port on which followers serve observers; 0 disables it. Difference: An observer that \
         reaches no follower uses the leader.",
    ),
    z(
        "clientPortListenBacklog",
        int(Unit::Count, -1, -1),
        "Accept backlog of the client ports; -1 uses the default.",
    ),
    z(
        "dataDir",
        Kind::Path { unset: "required" },
        "Directory for snapshots and myid. Difference: Locked against a second Oxkeeper server.",
    ),
    z(
        "dataLogDir",
        Kind::Path { unset: "dataDir" },
        "Directory for transaction logs.",
    ),
    z(
        "tickTime",
        int(Unit::Ms, 1, 3000),
        "Length of a tick, the unit of heartbeats and timeouts.",
    ),
    z(
        "minSessionTimeout",
        int_unset(Unit::Ms, -1, "2 x tickTime"),
        "Lowest session timeout that a client can negotiate.",
    ),
    z(
        "maxSessionTimeout",
        int_unset(Unit::Ms, -1, "20 x tickTime"),
        "Highest session timeout that a client can negotiate.",
    ),
    z(
        "maxClientCnxns",
        int(Unit::Count, MIN_INT, 60),
        "Maximum connections per client IP address; 0 is unlimited.",
    ),
    g(
        "maxCnxns",
        int(Unit::Count, MIN_INT, 0),
        "Maximum client connections in total; 0 is unlimited.",
    ),
    g(
        "globalOutstandingLimit",
        int(Unit::Count, 1, 1000),
        "Requests in flight before clients are throttled; on a voter, divided among the followers.",
    ),
    g(
        "preAllocSize",
        long(Unit::Kib, 0, 65536),
        "Step by which a transaction log is preallocated; 0 disables it.",
    ),
    g(
        "snapCount",
        int(Unit::Count, 2, 100_000),
        "Transactions between snapshots, randomised between half and all of this value. Unless \
         this key or `snapSizeLimitInKb` is set, a large tree also waits until the log has grown \
         to over half the snapshot's size.",
    )
    .clamped(),
    g(
        "snapSizeLimitInKb",
        long(Unit::Kib, i64::MIN, 4_194_304),
        "Log growth that triggers a snapshot; 0 or less disables it.",
    ),
    g(
        "txnLogSizeLimitInKb",
        long(Unit::Kib, i64::MIN, -1),
        "Size at which the transaction log rolls over without a snapshot.",
    ),
    g(
        "commitLogCount",
        int(Unit::Count, 1, 500),
        "Committed transactions kept in memory to catch up followers and observers. \
         Difference: Also limited to 32 MiB.",
    ),
    g(
        "fsync.warningthresholdms",
        long(Unit::Ms, 0, 1000),
        "Log a warning when an fsync takes longer than this.",
    )
    .also(&["fsync.warningthresholdms"]),
    z(
        "autopurge.snapRetainCount",
        int(Unit::Count, 3, 3),
        "Snapshots that a purge keeps, with their logs; at least 3.",
    )
    .clamped(),
    z(
        "autopurge.purgeInterval",
        Kind::Hours { default_ms: 0 },
        "Hours between purges of old files; 0 disables them. Difference: Also accepts a unit: ms, \
         s, m, h or d.",
    ),
    g(
        "memoryLimitInMb",
        int_unset(Unit::Count, 0, "the cgroup's limit, else the host's memory"),
        "Memory that the server stays within, in MiB or with a unit (512m, 2Gi): at least 32, or \
         0 for no limit. Near it, writes that grow the tree are refused. Difference: Oxkeeper \
         only.",
    )
    .strict(),
    g(
        "diskMarginInMb",
        int_unset(Unit::Count, 1, "by the size of the data"),
        "Free disk space, in MiB or with a unit, below which creates and updates are refused. \
         Difference: Oxkeeper only.",
    )
    .strict(),
    g(
        "maxSessionWatches",
        int(Unit::Count, 0, 0),
        "Paths that one session may watch; 0 is unlimited. Difference: Oxkeeper only.",
    ),
    g(
        "maxSessionEphemerals",
        int(Unit::Count, 0, 0),
        "Ephemeral nodes that one session may own; 0 is unlimited. The leader's value applies. \
         Difference: Oxkeeper only.",
    ),
    g(
        "scrubRateInKb",
        long(Unit::Kib, 0, 1024),
        "Data read per second by the background corruption scan; 0 disables it. Also accepts a \
         unit (4m). Difference: Oxkeeper only.",
    ),
    g(
        "snapshot.compression.method",
        Kind::Choice {
            allowed: &["", "gz", "snappy"],
            default: "",
        },
        "Compression of snapshots.",
    ),
    g(
        "snapshot.trust.empty",
        flag(false),
        "Allow a start from transaction logs without a snapshot, as left by ZooKeeper 3.4.",
    ),
    g(
        "snapshotSizeFactor",
        Kind::Float {
            min: f64::MIN,
            max: 1.0,
            default: 0.33,
        },
        "Catch up a learner from on-disk logs up to this fraction of the data's size; negative \
         disables it.",
    ),
    g(
        "forceSnapshotSync",
        flag(false),
        "Always send learners a snapshot; for tests.",
    ),
    g(
        "serializeLastProcessedZxid.enabled",
        flag(true),
        "End snapshots with the last zxid.",
    ),
    g(
        "digest.enabled",
        flag(true),
        "Maintain a digest of the data tree to detect divergence.",
    ),
    g(
        "closeSessionTxn.enabled",
        flag(true),
        "List the deleted paths in the transaction that closes a session.",
    ),
    g(
        "datadir.autocreate",
        flag(true),
        "Create missing data directories.",
    ),
    g(
        "db.autocreate",
        flag(true),
        "Treat an empty data directory as a valid empty database, without an `initialize` file.",
    ),
    z(
        "syncEnabled",
        flag(true),
        "Observers write logs and snapshots. Here the property overrides zoo.cfg. \
         Difference: Always on with reconfigEnabled.",
    )
    .also(&["zookeeper.observer.syncEnabled"]),
    g(
        "forceSync",
        Kind::Word {
            word: "no",
            sets: false,
        },
        "Fsync the log before acknowledging a write; `no` risks data loss.",
    ),
    g(
        "flushDelay",
        long(Unit::Ms, 0, 0),
        "Maximum delay of an fsync to batch more transactions; 0 adapts the delay to the disk.",
    ),
    g(
        "maxWriteQueuePollTime",
        Kind::Int {
            unit: Unit::Ms,
            min: 0,
            max: i64::MAX,
            default: None,
            unset: "flushDelay / 3",
        },
        "Idle time after which a delayed batch is flushed.",
    ),
    g(
        "maxBatchSize",
        int(Unit::Count, 0, 1000),
        "Maximum transactions per fsync, except in elections and stops, or while syncs take 50 ms; \
         0 is unlimited.",
    ),
    d(
        "java.net.preferIPv4Stack",
        flag(false),
        "Resolve names to IPv4 addresses only, and make the wildcard address IPv4 only.",
    ),
    d(
        "java.net.preferIPv6Addresses",
        Kind::Choice {
            allowed: &["false", "true", "system"],
            default: "false",
        },
        "Prefer the IPv6 address of a name that has both kinds; `system` keeps the resolver's \
         order.",
    ),
    d(
        "jdk.net.hosts.file",
        path(),
        "Resolve the names of servers from this file only, which has the format of /etc/hosts.",
    ),
    d(
        "user.timezone",
        TEXT,
        "Time zone of the server and audit logs; overrides TZ. Difference: A named zone needs the \
         system's time zone database.",
    ),
];
