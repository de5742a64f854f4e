//! Keys for client connections.

use super::shorthand::*;

pub(super) const ROWS: &[OptionDef] = &[
    d(
        "jute.maxbuffer",
        int(Unit::Bytes, 1, 1_048_575),
        "Maximum request size, which limits node data. Use one value on all servers and clients.",
    ),
    g(
        "jute.maxbuffer.extrasize",
        int_unset(Unit::Bytes, 1024, "jute.maxbuffer"),
        "Allowance above jute.maxbuffer for log records and quorum packets; at least 1024.",
    )
    .clamped(),
    d(
        "readonlymode.enabled",
        flag(false),
        "Serve read-only clients while there is no quorum.",
    ),
    z(
        "localSessionsEnabled",
        flag(false),
        "In an ensemble, keep new sessions on their own server, unreplicated.",
    ),
    z(
        "localSessionsUpgradingEnabled",
        flag(false),
        "Make a local session global at its first ephemeral node.",
    ),
    g(
        "extendedTypesEnabled",
        flag(false),
        "Enable TTL nodes. Server IDs must then be at most 254.",
    ),
    g(
        "keeperExtensions",
        flag(false),
        "Offer ClickHouse Keeper's protocol extensions to clients that ask for them. Difference: \
         Oxkeeper only.",
    ),
    g(
        "emulate353TTLNodes",
        flag(false),
        "Read TTL nodes created by ZooKeeper 3.5.3.",
    ),
    d(
        "znode.container.checkIntervalMs",
        int(Unit::Ms, 1, 60_000),
        "Interval between scans for empty containers and expired TTL nodes.",
    ),
    d(
        "znode.container.maxPerMinute",
        int(Unit::Count, 1, 10_000),
        "Maximum container and TTL nodes deleted per minute.",
    ),
    d(
        "znode.container.maxNeverUsedIntervalMs",
        long(Unit::Ms, 0, 0),
        "Age at which a container that never had a child is deleted; 0 disables it. Difference: \
         ZooKeeper ignores it in zoo.cfg, and 3.10 defaults to 300000.",
    ),
    g(
        "multiRead.maxOps",
        int(Unit::Count, MIN_INT, 0),
        "Maximum reads in one multiRead; 0 is unlimited. Difference: ZooKeeper has it from 3.9.7 \
         on, with a default of 1000.",
    ),
    g(
        "multiRead.maxResponseBytes",
        long(Unit::Bytes, i64::MIN, 0),
        "Maximum data and child names in the response to a multiRead; 0 leaves the built-in limit \
         of 128 MiB. Difference: ZooKeeper has it from 3.9.7 on, with a default of 64 MiB.",
    ),
    g(
        "enforceQuota",
        flag(false),
        "Reject writes that exceed a hard quota.",
    ),
    g(
        "maxResponseCacheSize",
        int(Unit::Count, MIN_INT, 400),
        "Size of the cache of data replies.",
    )
    .jvm(),
    g(
        "maxGetChildrenResponseCacheSize",
        int(Unit::Count, MIN_INT, 400),
        "Size of the cache of children replies.",
    )
    .jvm(),
    g("watchManagerName", TEXT, "Class that keeps the watches.").jvm(),
    g(
        "watcherCleanThreadsNum",
        int(Unit::Count, MIN_INT, 2),
        "Threads that clean up watches.",
    )
    .jvm(),
    g(
        "watcherCleanThreshold",
        int(Unit::Count, MIN_INT, 1000),
        "Dead watchers before a clean-up.",
    )
    .jvm(),
    g(
        "watcherCleanIntervalInSeconds",
        int(Unit::Seconds, MIN_INT, 600),
        "Time between clean-ups of watches.",
    )
    .jvm(),
    g(
        "maxInProcessingDeadWatchers",
        int(Unit::Count, MIN_INT, -1),
        "Dead watchers that may wait for the clean-up.",
    )
    .jvm(),
    g(
        "bitHashCacheSize",
        int(Unit::Count, MIN_INT, 10),
        "Cache of a set of watches.",
    )
    .jvm(),
    g(
        "connection_throttle_tokens",
        int(Unit::Count, MIN_INT, 0),
        "Size of the token bucket for new connections; 0 disables throttling.",
    ),
    g(
        "connection_throttle_fill_time",
        int(Unit::Ms, 1, 1),
        "Time between refills of the bucket.",
    ),
    g(
        "connection_throttle_fill_count",
        int(Unit::Count, 0, 1),
        "Tokens that a refill adds.",
    ),
    g(
        "connection_throttle_freeze_time",
        int(Unit::Ms, MIN_INT, -1),
        "Interval between adjustments of the drop probability; -1 disables random drops.",
    ),
    g(
        "connection_throttle_drop_increase",
        Kind::Float {
            min: 0.0,
            max: 1.0,
            default: 0.02,
        },
        "Step by which the drop probability rises.",
    ),
    g(
        "connection_throttle_drop_decrease",
        Kind::Float {
            min: 0.0,
            max: 1.0,
            default: 0.002,
        },
        "Step by which the drop probability falls.",
    ),
    g(
        "connection_throttle_decrease_ratio",
        Kind::Float {
            min: 0.0,
            max: 1.0,
            default: 0.0,
        },
        "Bucket fill ratio above which the drop probability falls.",
    ),
    g(
        "connection_throttle_weight_enabled",
        flag(false),
        "Charge tokens by session type.",
    ),
    g(
        "connection_throttle_global_session_weight",
        int(Unit::Count, 1, 3),
        "Tokens for a new global session.",
    ),
    g(
        "connection_throttle_local_session_weight",
        int(Unit::Count, 1, 1),
        "Tokens for a new local session.",
    ),
    g(
        "connection_throttle_renew_session_weight",
        int(Unit::Count, 1, 2),
        "Tokens for a reconnecting session.",
    ),
    g(
        "request_throttle_max_requests",
        int(Unit::Count, MIN_INT, 0),
        "Requests in flight before new ones are stalled; 0 is unlimited. \
         Difference: Reads are neither counted nor stalled.",
    ),
    g(
        "request_throttle_stall_time",
        int(Unit::Ms, 0, 100),
        "Time before a stalled request is retried.",
    ),
    g(
        "request_throttle_drop_stale",
        flag(true),
        "Drop stalled requests that have become stale.",
    ),
    g(
        "request_stale_latency_check",
        flag(false),
        "A request is stale once its session's timeout has passed.",
    ),
    g(
        "request_stale_connection_check",
        flag(true),
        "A request is stale once its connection is closed.",
    ),
    g(
        "request_throttler.shutdownTimeout",
        int(Unit::Ms, 0, 10_000),
        "Shutdown timeout of the throttler thread, once client connections are closed.",
    )
    .jvm(),
    g(
        "throttled_op_wait_time",
        int(Unit::Ms, MIN_INT, 0),
        "Queue time after which a request fails as throttled; 0 disables it.",
    ),
    g(
        "largeRequestThreshold",
        int(Unit::Bytes, MIN_INT, -1),
        "Size threshold for large requests; -1 disables their limit.",
    ),
    g(
        "largeRequestMaxBytes",
        int(Unit::Bytes, 1, 104_857_600),
        "Maximum total size of large requests in flight.",
    ),
    g(
        "clientTcpKeepAlive",
        flag(false),
        "TCP keep-alive on client connections.",
    ),
    g(
        "skipACL",
        Kind::Word {
            word: "yes",
            sets: true,
        },
        "`yes` disables all ACL checks.",
    ),
    g(
        "enableEagerACLCheck",
        flag(false),
        "Check ACLs before a write goes to the leader.",
    ),
    g(
        "4lw.commands.whitelist",
        Kind::List { default: "srvr" },
        "Enabled four-letter words, separated by commas, or `*` for all. `srvr` is always enabled.",
    ),
    g(
        "allowSaslFailedClients",
        flag(false),
        "Keep a connection whose SASL exchange failed.",
    ),
    g(
        "nio.numSelectorThreads",
        int_unset(Unit::Count, 1, "by cores"),
        "The most client I/O threads; the server uses as many as the load needs. Difference: They \
         also serve reads, and the default differs.",
    ),
    g(
        "nio.numWorkerThreads",
        int_unset(Unit::Count, 0, "2 x cores"),
        "Number of client I/O worker threads.",
    )
    .jvm(),
    g(
        "nio.directBufferBytes",
        int(Unit::Bytes, MIN_INT, 65536),
        "Buffers outside the Java heap.",
    )
    .jvm(),
    g(
        "nio.shutdownTimeout",
        long(Unit::Ms, i64::MIN, 5000),
        "Shutdown timeout of the worker threads.",
    )
    .jvm(),
    g(
        "intBufferStartingSizeBytes",
        int(Unit::Bytes, 32, 1024),
        "Initial size of serialisation buffers.",
    )
    .jvm(),
    g(
        "netty.advancedFlowControl.enabled",
        flag(false),
        "Netty flow control.",
    )
    .jvm(),
    g(
        "nio.sessionlessCnxnTimeout",
        int(Unit::Ms, 1, 10_000),
        "How long a connection may take to open a session.",
    ),
    g(
        "serverCnxnFactory",
        TEXT,
        "Selects NIO or Netty. Oxkeeper supports TLS with any value.",
    )
    .jvm(),
    g(
        "netty.server.outstandingHandshake.limit",
        int(Unit::Count, MIN_INT, -1),
        "Maximum concurrent TLS handshakes; -1 is unlimited.",
    ),
    g(
        "netty.server.earlyDropSecureConnectionHandshakes",
        flag(false),
        "Drop TLS connections before the handshake while the server is not serving.",
    ),
    g(
        "pathStats.enabled",
        flag(false),
        "Periodically log the most read and most written paths.",
    ),
    g(
        "pathStats.slotCapacity",
        int(Unit::Count, 1, 60),
        "Slots of the statistics.",
    ),
    g(
        "pathStats.slotDuration",
        int(Unit::Seconds, 1, 15),
        "Length of a slot.",
    ),
    g(
        "pathStats.maxDepth",
        int(Unit::Count, 1, 6),
        "Depth of the paths counted; the log shows at most 4 levels.",
    ),
    g(
        "pathStats.topPathMax",
        int(Unit::Count, 1, 20),
        "Paths shown.",
    ),
    g(
        "pathStats.sampleRate",
        Kind::Float {
            min: 0.0,
            max: 1.0,
            default: 0.1,
        },
        "Share of the requests counted.",
    ),
    g(
        "pathStats.initialDelay",
        long(Unit::Minutes, 0, 5),
        "Time before the first output.",
    ),
    g(
        "pathStats.delay",
        long(Unit::Minutes, 0, 5),
        "Time between outputs.",
    ),
];
