//! Turns the validated configuration into each component's options.

mod features;
mod http;
mod memory;
mod prometheus;
mod sasl;
mod session_secret;
mod tls;

#[doc(hidden)]
pub use crate::legacy::settings::*;
pub use crate::shared::memory::MemoryLimit;
pub(crate) use features::Features;
pub(crate) use memory::SystemLimit;
pub use oxkeeper_peer::dial::QuorumDialer;

use crate::observability::audit_log::AuditOptions;
use crate::observability::pause_monitor::PauseMonitor;
use crate::peer::PeerOptions;
use crate::peer::address::resolve;
use crate::shared::options::{Batching, ClientPortOptions, FileOptions, ThrottleOptions, Weights};
use oxkeeper_config::{
    Compression as ConfigCompression, Configuration, ConnectionThrottle, EnsembleConfig, Security,
};
use oxkeeper_machine::time::Duration;
use oxkeeper_peer::tls::PeerTls;
use oxkeeper_proto::frame::FourLetterWord;
use oxkeeper_replica::Options;
use oxkeeper_replica::options::{AuthOptions, DigestAlgorithm};
use oxkeeper_storage::log::writer::LogOptions;
use oxkeeper_storage::recovery::startup::RecoverOptions;
use oxkeeper_storage::snapshot::writer::SnapshotOptions;
use oxkeeper_storage::{Compression, Dirs};
use oxkeeper_tree::TreeOptions;
use oxkeeper_types::ensemble::Role;
use oxkeeper_types::node::OwnerRules;
use oxkeeper_types::{Millis, ServerId};
use oxkeeper_zab::ZabOptions;
use oxkeeper_zab::quorum::Quorums;
use std::io;

/// The options of all components of one server.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ServerSettings {
    pub replica: Options,
    pub client: ClientPortOptions,
    pub files: FileOptions,
    /// `jvm.pause.monitor`
    pub pause_monitor: Option<PauseMonitor>,
    /// `None` for a standalone server.
    pub ensemble: Option<EnsembleSettings>,
    /// `audit.enable`
    pub audit: Option<AuditOptions>,
    pub(crate) features: Features,
}

/// The additional settings of an ensemble member.
#[derive(Clone, Debug)]
pub struct EnsembleSettings {
    pub zab: ZabOptions,
    pub peers: PeerOptions,
}

impl ServerSettings {
    /// `seed` should differ for each start. Fails if a client address does not resolve or
    /// credentials cannot be loaded.
    pub fn from_configuration(config: &Configuration, seed: u64) -> io::Result<ServerSettings> {
        let settings = ServerSettings::basic(config, seed)?;
        Ok(ServerSettings {
            features: Features::new(config)?,
            ..settings
        })
    }

    /// For the simulator: the bytes that a second tree and the saved nodes of snapshots may take.
    /// Not API.
    #[doc(hidden)]
    pub fn set_memory_shares(&mut self, second_tree: u64, saved: u64) {
        self.features.fixed_shares =
            Some(crate::shared::memory::FixedShares { second_tree, saved });
    }

    /// For a server that has its process to itself, so that all resident memory counts against its
    /// limit. `purge` returns the allocator's free pages to the system, and `on_resize` receives
    /// each new limit in bytes. Not API.
    #[doc(hidden)]
    pub fn with_own_heap(mut self, purge: fn(), on_resize: fn(u64)) -> ServerSettings {
        self.features.heap = Some(features::Heap { purge, on_resize });
        self
    }

    /// Leaves all [`Features`] off.
    pub(crate) fn basic(config: &Configuration, seed: u64) -> io::Result<ServerSettings> {
        Ok(ServerSettings {
            ensemble: config
                .ensemble
                .as_ref()
                .map(|of| ensemble(config, of, seed))
                .transpose()?,
            replica: replica(config, seed),
            client: client_ports(config)?,
            files: FileOptions::from_configuration(config, seed),
            pause_monitor: pause_monitor(config),
            audit: audit(config),
            features: Features::default(),
        })
    }
}

fn ensemble(
    config: &Configuration,
    of: &EnsembleConfig,
    seed: u64,
) -> io::Result<EnsembleSettings> {
    let peers = PeerOptions::from_configuration(config).expect("the configuration has an ensemble");
    let peers = PeerOptions {
        tls: PeerTls::from_configuration(config, of)?,
        ..peers
    };
    Ok(EnsembleSettings {
        zab: zab(config, of, seed),
        peers,
    })
}

fn zab(config: &Configuration, of: &EnsembleConfig, seed: u64) -> ZabOptions {
    let storage = &config.storage;
    ZabOptions {
        last_seen: of.last_seen.clone(),
        tick: millis(config.sessions.tick_time_ms),
        init_limit: of.init_limit_ticks,
        sync_limit: of.sync_limit_ticks,
        notification_min: millis(of.election.notification_ms_min),
        notification_max: millis(of.election.notification_ms_max),
        epoch_wait_max: of.epoch_wait_ms_max.map(millis),
        counter_initial: of.counter_initial,
        commit_log_count: storage.commit_log_count as usize,
        force_snapshot_sync: storage.force_snapshot_sync,
        sync_from_disk: storage.snapshot_size_factor.is_some(),
        snapshot_syncs_max: of.snapshot_syncs_max,
        diff_syncs_max: of.diff_syncs_max,
        observer_election_delay: millis(of.observer_election_delay_ms),
        seed,
        reconfig_enabled: config.reconfig_enabled,
        ..ZabOptions::new(of.my_id, of.members.clone())
    }
}

fn pause_monitor(config: &Configuration) -> Option<PauseMonitor> {
    let detector = &config.stall_detector;
    detector.enabled.then(|| PauseMonitor {
        sleep: Duration::from_millis(detector.sleep_ms),
        info: Duration::from_millis(detector.info_threshold_ms),
        warn: Duration::from_millis(detector.warn_threshold_ms),
    })
}

fn audit(config: &Configuration) -> Option<AuditOptions> {
    let file = config.audit.file.clone()?;
    Some(AuditOptions {
        file,
        auth: auth(&config.security),
    })
}

fn millis(ms: impl Into<u64>) -> Millis {
    Millis(i64::try_from(ms.into()).unwrap_or(i64::MAX))
}

fn owner_rules(config: &Configuration) -> OwnerRules {
    let tree = &config.tree;
    OwnerRules {
        extended_types: tree.extended_types,
        emulate_353_ttl: tree.emulate_353_ttl_nodes,
    }
}

fn replica(config: &Configuration, seed: u64) -> Options {
    let sessions = &config.sessions;
    let storage = &config.storage;
    let tree = &config.tree;
    let keeps_files = keeps_files(config);

    Options {
        // A standalone server is server 1 regardless of myid (ZooKeeper's
        // `ZooKeeperServer.createSessionTracker`).
        server: config
            .ensemble
            .as_ref()
            .map_or(ServerId(1), |ensemble| ensemble.my_id),
        tick: millis(sessions.tick_time_ms),
        session_timeout_min: millis(sessions.timeout_min_ms),
        session_timeout_max: millis(sessions.timeout_max_ms),
        owner_rules: owner_rules(config),
        digest_enabled: tree.digest_enabled,
        close_session_txn: tree.close_session_txn,
        enforce_quota: tree.enforce_quota,
        skip_acl: tree.skip_acl,
        // In ZooKeeper, only the request processors of ensemble members make this check.
        eager_acl_check: config.ensemble.is_some() && config.tree.eager_acl_check,
        reconfig_enabled: config.reconfig_enabled,
        standalone_enabled: config.standalone_enabled,
        multi_address: config
            .ensemble
            .as_ref()
            .is_some_and(|ensemble| ensemble.multi_address),
        snap_count: if keeps_files {
            storage.snap_count.into()
        } else {
            u64::MAX
        },
        snap_size_limit_bytes: storage.snap_size_limit_bytes.filter(|_| keeps_files),
        container_check_interval: millis(tree.container_check_interval_ms),
        containers_per_minute_max: tree.containers_per_minute_max,
        container_never_used_max: tree.container_never_used_ms_max.map(millis),
        read_only_enabled: config.client.read_only_mode,
        leader_serves: config
            .ensemble
            .as_ref()
            .is_none_or(|ensemble| ensemble.leader_serves),
        record_bytes_max: config.client.record_bytes_max as usize,
        auth: auth(&config.security),
        audit: config.audit.file.is_some(),
        seed,
        ..Options::default()
    }
}

fn auth(security: &Security) -> AuthOptions {
    let mut enforced = security.enforced_schemes.clone().unwrap_or_default();
    if security.session_requires_sasl && !enforced.iter().any(|s| s == "sasl") {
        enforced.push("sasl".into());
    }

    AuthOptions {
        digest_enabled: security.digest_enabled,
        digest_algorithm: digest_algorithm(&security.digest_algorithm),
        super_digest: security
            .super_digest
            .as_ref()
            .map(|s| s.reveal().to_owned()),
        x509_super_user: security.x509_super_user.clone(),
        x509_enabled: security.knows_scheme("x509"),
        sasl_enabled: security.knows_scheme("sasl"),
        sasl_super_users: security.sasl_super_users.clone(),
        let_any_sasl_user_do_x: security.let_any_sasl_user_do_x.clone(),
        ensemble_enabled: security.knows_scheme("ensemble"),
        ensemble_names: security.ensemble_names.clone(),
        enforced_schemes: enforced,
    }
}

/// Takes the names of Java's `MessageDigest`. The configuration has rejected unknown ones.
fn digest_algorithm(name: &str) -> DigestAlgorithm {
    match name.to_ascii_uppercase().replace('-', "").as_str() {
        "SHA256" => DigestAlgorithm::Sha256,
        "SHA512" => DigestAlgorithm::Sha512,
        "SHA3256" => DigestAlgorithm::Sha3_256,
        "MD5" => DigestAlgorithm::Md5,
        _ => DigestAlgorithm::Sha1,
    }
}

fn client_ports(config: &Configuration) -> io::Result<ClientPortOptions> {
    let client = &config.client;
    let limits = &config.limits;
    let defaults = ClientPortOptions::default();
    let words = FourLetterWord::ALL
        .iter()
        .copied()
        .filter(|w| client.four_letter_words.allows(w.text()))
        .collect();

    Ok(ClientPortOptions {
        client_address: client
            .client_address
            .as_ref()
            .map(|at| resolve("clientPortAddress", at))
            .transpose()?,
        secure_client_address: client
            .secure_client_address
            .as_ref()
            .map(|at| resolve("secureClientPortAddress", at))
            .transpose()?,
        tls: tls::of_clients(config)?,
        port_unification: client.port_unification,
        tls_handshakes_max: client.handshakes_max.map(|max| max as usize),
        drops_early: client.early_drop_handshakes,
        listen_backlog: client.listen_backlog.map_or(-1, |n| n as i32),
        connections_per_address_max: client.connections_per_address_max.unwrap_or(0) as usize,
        connections_max: client.connections_max.unwrap_or(0) as usize,
        tcp_keep_alive: client.tcp_keep_alive,
        handshake_timeout: millis(client.handshake_timeout_ms),
        frame_bytes_max: client.request_bytes_max as usize,
        outstanding_max: outstanding_max(config),
        large_request_bytes: limits.large_request_bytes.map(|n| n as usize),
        large_requests_bytes_max: limits.large_requests_bytes_max as usize,
        requests_max: limits
            .request_throttle
            .requests_max
            .map_or(0, |max| max as usize),
        stall_time: millis(limits.request_throttle.stall_time_ms),
        throttled_op_wait: limits.request_throttle.throttled_op_wait_ms.map(millis),
        drop_stale: limits.request_throttle.drop_stale,
        stale_by_connection: limits.request_throttle.stale_by_connection,
        stale_by_latency: limits.request_throttle.stale_by_latency,
        throttle: throttle(&client.throttle),
        threads: client.io_threads.map_or(defaults.threads, |n| n as usize),
        four_letter_words: words,
    })
}

/// On a voter, `globalOutstandingLimit` is divided among the followers. ZooKeeper's observers do
/// not override `getGlobalOutstandingLimit`.
fn outstanding_max(config: &Configuration) -> usize {
    let voters = config
        .ensemble
        .as_ref()
        .filter(|it| it.members.voters().any(|voter| voter.id == it.my_id))
        .map_or(1, |ensemble| ensemble.members.voters().count());
    let share = if voters > 2 { voters - 1 } else { 1 };
    config.limits.requests_outstanding_max as usize / share
}

fn throttle(config: &ConnectionThrottle) -> ThrottleOptions {
    ThrottleOptions {
        tokens: config.tokens.unwrap_or(0).into(),
        fill_time: millis(config.fill_time_ms),
        fill_count: config.fill_count.into(),
        freeze_time: config.freeze_time_ms.map(millis),
        drop_increase: config.drop_increase,
        drop_decrease: config.drop_decrease,
        decrease_ratio: config.decrease_ratio,
        weights: config.weight_enabled.then(|| Weights {
            new_session: config.global_session_weight.into(),
            resumed_session: config.renew_session_weight.into(),
        }),
    }
}

/// With `syncEnabled=false` an observer writes no log and no snapshots, unless a
/// reconfiguration could make it a voter.
fn keeps_files(config: &Configuration) -> bool {
    let skips = |of: &EnsembleConfig| {
        !of.sync_enabled && of.role == Role::Observer && !config.reconfig_enabled
    };
    !config.ensemble.as_ref().is_some_and(skips)
}

impl FileOptions {
    /// The storage options, which are also all that an offline tool needs.
    pub fn from_configuration(config: &Configuration, seed: u64) -> FileOptions {
        let storage = &config.storage;
        let separate_log_dir =
            (storage.data_log_dir != storage.data_dir).then_some(storage.data_log_dir.as_path());
        let snapshot = SnapshotOptions {
            compression: match storage.compression {
                ConfigCompression::None => Compression::None,
                ConfigCompression::Gzip => Compression::Gzip,
                ConfigCompression::Snappy => Compression::Snappy,
            },
            digest: config.tree.digest_enabled,
            last_processed: storage.serialize_last_processed_zxid,
        };

        FileOptions {
            dirs: Dirs::new(&storage.data_dir, separate_log_dir),
            log: LogOptions {
                preallocate_bytes: storage.log_allocation_bytes,
                file_bytes_max: storage.log_size_limit_bytes,
                force_sync: storage.force_sync,
                record_bytes_max: config.client.record_bytes_max as usize,
                ..LogOptions::default()
            },
            keeps_log: keeps_files(config),
            recover: RecoverOptions {
                tree: TreeOptions {
                    digest_enabled: config.tree.digest_enabled,
                    owner_rules: owner_rules(config),
                    hash_seed: seed,
                },
                snapshot,
                trust_empty_snapshot: storage.trust_empty_snapshot,
                database_autocreate: storage.database_autocreate,
                in_service: false,
                directory_autocreate: storage.data_dir_autocreate,
                epochs: config.ensemble.is_some(),
                heals: config.ensemble.as_ref().is_some_and(others_can_repair),
                recent_max: if config.ensemble.is_some() {
                    storage.commit_log_count as usize
                } else {
                    0
                },
                record_bytes_max: config.client.record_bytes_max as usize,
            },
            snapshot,
            image_piece_bytes: crate::shared::options::SLICE_BYTES,
            slow_sync: Duration::from_millis(storage.fsync_warning_threshold_ms),
            batching: Batching {
                transactions_max: storage
                    .batch_transactions_max
                    .map_or(usize::MAX, |n| n as usize),
                delay: Duration::from_millis(storage.flush_delay_ms),
                poll: Duration::from_millis(storage.write_queue_poll_ms_max),
            },
            scrub_rate: storage.scrub_bytes_per_second,
            snapshots_kept: storage.snap_retain_count as usize,
            purge_interval: storage.purge_interval_ms.map(Duration::from_millis),
        }
    }
}

/// Whether the other voters form a quorum. If not, they cannot establish what this server
/// acknowledged.
fn others_can_repair(of: &EnsembleConfig) -> bool {
    let quorums = Quorums::of(&of.members);
    !quorums.is_voter(of.my_id) || quorums.contains_where(|voter| voter != of.my_id)
}

#[cfg(test)]
mod tests;
