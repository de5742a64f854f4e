//! Options of the client ports and of persistence.

use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::time::Duration;
use oxkeeper_proto::frame::FourLetterWord;
use oxkeeper_storage::Dirs;
use oxkeeper_storage::log::writer::LogOptions;
use oxkeeper_storage::recovery::startup::RecoverOptions;
use oxkeeper_storage::snapshot::writer::SnapshotOptions;
use oxkeeper_tls::Context;
use oxkeeper_types::Millis;
use std::net::SocketAddr;

/// The default for [`FileOptions::image_piece_bytes`]: a few hundred microseconds of work.
pub(crate) const SLICE_BYTES: usize = 256 << 10;

/// Settings of the client ports. The defaults match ZooKeeper's.
#[derive(Clone, Debug)]
pub struct ClientPortOptions {
    /// `clientPortAddress` and `clientPort`; port 0 selects a free port. `None`: no plaintext port.
    pub client_address: Option<SocketAddr>,
    /// `secureClientPortAddress` and `secureClientPort`. `None`: no TLS-only port.
    pub secure_client_address: Option<SocketAddr>,
    /// The TLS configuration; set if either port accepts TLS.
    pub tls: Option<Arc<Context>>,
    /// `client.portUnification`: the plaintext port also accepts TLS.
    pub port_unification: bool,
    /// `netty.server.outstandingHandshake.limit`: concurrent TLS handshakes; `None`: unlimited.
    pub tls_handshakes_max: Option<usize>,
    /// `netty.server.earlyDropSecureConnectionHandshakes`: refuse TLS handshakes while not serving.
    pub drops_early: bool,
    /// `clientPortListenBacklog`; -1: the default.
    pub listen_backlog: i32,
    /// `maxClientCnxns`: connections per address; 0: unlimited.
    pub connections_per_address_max: usize,
    /// `maxCnxns`; 0: unlimited.
    pub connections_max: usize,
    /// `clientTcpKeepAlive`
    pub tcp_keep_alive: bool,
    /// `nio.sessionlessCnxnTimeout`
    pub handshake_timeout: Millis,
    /// `jute.maxbuffer`
    pub frame_bytes_max: usize,
    /// `globalOutstandingLimit`: above it, connections with a request in flight are not read.
    pub outstanding_max: usize,
    /// `largeRequestThreshold`; `None`: no request is large.
    pub large_request_bytes: Option<usize>,
    /// `largeRequestMaxBytes`: the total size of large requests in flight.
    pub large_requests_bytes_max: usize,
    /// `request_throttle_max_requests`: requests stall while this many are in flight; 0: off.
    pub requests_max: usize,
    /// `request_throttle_stall_time`: the retry interval of a stalled request.
    pub stall_time: Millis,
    /// `throttled_op_wait_time`: a request that stalls for longer fails; `None`: off.
    pub throttled_op_wait: Option<Millis>,
    /// `request_throttle_drop_stale`: close the connection of a stalled request that is stale.
    pub drop_stale: bool,
    /// `request_stale_connection_check`: a request is stale once its client has disconnected.
    pub stale_by_connection: bool,
    /// `request_stale_latency_check`: a request is stale once it has waited longer than the session
    /// timeout.
    pub stale_by_latency: bool,
    pub throttle: ThrottleOptions,
    /// The number of I/O threads.
    pub threads: usize,
    /// `4lw.commands.whitelist`
    pub four_letter_words: Vec<FourLetterWord>,
}

/// `connection_throttle_*`.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct ThrottleOptions {
    /// `connection_throttle_tokens`: size of the bucket; 0 switches the throttle off.
    pub tokens: i64,
    /// `connection_throttle_fill_time`, `connection_throttle_fill_count`: the refill interval and
    /// its tokens.
    pub fill_time: Millis,
    pub fill_count: i64,
    /// `connection_throttle_freeze_time`: the update interval of the drop probability; `None`: no
    /// random drops.
    pub freeze_time: Option<Millis>,
    /// `connection_throttle_drop_increase`, `connection_throttle_drop_decrease`: the steps of that
    /// probability.
    pub drop_increase: f64,
    pub drop_decrease: f64,
    /// `connection_throttle_decrease_ratio`: the probability falls while at most this share of the
    /// tokens is used.
    pub decrease_ratio: f64,
    /// `connection_throttle_*_weight`; `None`: every handshake costs one token.
    pub weights: Option<Weights>,
}

/// `connection_throttle_weight_enabled`: the cost of a handshake. Bucket size and refill then count
/// new sessions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Weights {
    pub new_session: i64,
    pub resumed_session: i64,
}

impl Default for ThrottleOptions {
    fn default() -> ThrottleOptions {
        ThrottleOptions {
            tokens: 0,
            fill_time: Millis(1),
            fill_count: 1,
            freeze_time: None,
            drop_increase: 0.02,
            drop_decrease: 0.002,
            decrease_ratio: 0.0,
            weights: None,
        }
    }
}

/// Settings of the log and the snapshots.
#[derive(Clone, Debug)]
pub struct FileOptions {
    pub dirs: Dirs,
    pub log: LogOptions,
    /// False for an observer with `syncEnabled=false`.
    pub keeps_log: bool,
    pub recover: RecoverOptions,
    pub snapshot: SnapshotOptions,
    /// Bytes of a frozen tree that are serialised per acquisition of the read lock. It also bounds
    /// a connection's turn.
    pub image_piece_bytes: usize,
    /// `fsync.warningthresholdms`
    pub slow_sync: Duration,
    pub batching: Batching,
    /// `scrubRateInKb`, in bytes per second; `None`: no scrubbing.
    pub scrub_rate: Option<u64>,
    /// `autopurge.snapRetainCount`
    pub snapshots_kept: usize,
    /// `autopurge.purgeInterval`; `None`: never.
    pub purge_interval: Option<Duration>,
}

/// Group commit settings. By default each sync covers all queued transactions, up to 1000.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Batching {
    /// `maxBatchSize`: transactions per sync.
    pub transactions_max: usize,
    /// `flushDelay`: a batch may grow until this long after the previous sync.
    pub delay: Duration,
    /// `maxWriteQueuePollTime`: how long a growing batch waits for the next transaction.
    pub poll: Duration,
}

impl Default for ClientPortOptions {
    fn default() -> ClientPortOptions {
        ClientPortOptions {
            client_address: Some(SocketAddr::from(([0, 0, 0, 0], 2181))),
            secure_client_address: None,
            tls: None,
            port_unification: false,
            tls_handshakes_max: None,
            drops_early: false,
            listen_backlog: -1,
            connections_per_address_max: 60,
            connections_max: 0,
            tcp_keep_alive: false,
            handshake_timeout: Millis(10_000),
            frame_bytes_max: oxkeeper_types::limits::JUTE_BUFFER_BYTES_MAX,
            outstanding_max: 1000,
            large_request_bytes: None,
            large_requests_bytes_max: 100 << 20,
            requests_max: 0,
            stall_time: Millis(100),
            throttled_op_wait: None,
            drop_stale: true,
            stale_by_connection: true,
            stale_by_latency: false,
            throttle: ThrottleOptions::default(),
            threads: std::thread::available_parallelism().map_or(1, usize::from),
            four_letter_words: vec![FourLetterWord::Srvr],
        }
    }
}
