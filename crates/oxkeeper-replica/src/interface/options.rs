//! The settings that affect the replica's decisions. The I/O layer derives them from the
//! configuration.

use crate::auth::SessionPasswords;
use crate::interface::admission_io::AdmissionSetup;
use oxkeeper_types::limits::RECORD_BYTES_MAX;
use oxkeeper_types::node::OwnerRules;
use oxkeeper_types::{Millis, ServerId};
use oxkeeper_zab::{Durable, ZabSettings};
use std::ops::{Deref, DerefMut};

#[allow(deprecated)]
pub use crate::legacy::setup::Setup;

/// All settings of a replica. New ones belong here.
///
/// It dereferences to [`Options`], so every setting is a direct field, such as `settings.tick`, and
/// `&settings` can be passed to the functions that take `&Options`.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ReplicaSettings {
    pub(crate) options: Options,
    /// `None` for a standalone server.
    pub zab: Option<ZabSettings>,
    /// A large tree gets a snapshot only once the log has grown in proportion to it, however many
    /// transactions that takes.
    pub proportional_snapshots: bool,
    /// By default, ZooKeeper's computable passwords.
    pub session_passwords: SessionPasswords,
    /// `localSessionsEnabled`. As in ZooKeeper, a standalone server ignores it.
    pub local_sessions: bool,
    /// `localSessionsUpgradingEnabled`: an ephemeral create makes its local session global instead
    /// of failing.
    pub local_session_upgrading: bool,
    /// `keepConnectionsOnLeaderLoss`. The I/O layer must then serve no request while the mode is
    /// [`crate::Mode::Looking`].
    pub keep_connections: bool,
    /// `maxSessionEphemerals`
    pub session_ephemerals_max: Option<usize>,
    /// `globalOutstandingLimit`, before it is divided among the followers. Not API.
    #[doc(hidden)]
    pub outstanding_limit: usize,
}

impl ReplicaSettings {
    /// A standalone server without optional features.
    pub fn new(options: Options) -> ReplicaSettings {
        ReplicaSettings {
            options,
            ..ReplicaSettings::default()
        }
    }
}

impl Deref for ReplicaSettings {
    type Target = Options;

    fn deref(&self) -> &Options {
        &self.options
    }
}

impl DerefMut for ReplicaSettings {
    fn deref_mut(&mut self) -> &mut Options {
        &mut self.options
    }
}

/// What recovery found on disk, besides the tree. The default suits a new standalone server.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct RecoveredState {
    /// `None` for a standalone server.
    pub durable: Option<Durable>,
    /// Without it, an ensemble member takes every peer to hold its own history, as ZooKeeper does.
    pub admission: Option<AdmissionSetup>,
    /// Transactions that recovery replayed from the log. They count towards the next snapshot.
    pub replayed: u64,
    /// Take a snapshot as soon as possible.
    pub snapshot_wanted: bool,
}

/// The part of [`ReplicaSettings`] that the core shares with the threads that serve reads. The
/// defaults are ZooKeeper's. It cannot grow, because released programs build it with struct
/// literals.
#[derive(Clone, Debug)]
pub struct Options {
    /// 1 on a standalone server.
    pub server: ServerId,
    pub tick: Millis,
    pub session_timeout_min: Millis,
    pub session_timeout_max: Millis,
    pub owner_rules: OwnerRules,
    /// `digest.enabled`
    pub digest_enabled: bool,
    /// `closeSessionTxn.enabled`
    pub close_session_txn: bool,
    /// `enforceQuota`
    pub enforce_quota: bool,
    /// `skipACL=yes`
    pub skip_acl: bool,
    /// `enableEagerACLCheck`, in an ensemble only. See [`crate::State::refuses_eagerly`].
    pub eager_acl_check: bool,
    /// `reconfigEnabled`
    pub reconfig_enabled: bool,
    /// `standaloneEnabled`: a membership needs at least two voters.
    pub standalone_enabled: bool,
    /// `multiAddress.enabled`
    pub multi_address: bool,
    /// Transactions between snapshots (`snapCount`).
    pub snap_count: u64,
    /// Log bytes between snapshots (`snapSizeLimitInKb`), `None` when off.
    pub snap_size_limit_bytes: Option<u64>,
    /// `znode.container.*`
    pub container_check_interval: Millis,
    pub containers_per_minute_max: u32,
    /// Containers that never had a child are reaped at this age; `None`: never.
    pub container_never_used_max: Option<Millis>,
    /// `readonlymode.enabled`: without a leader, read-only clients are served.
    pub read_only_enabled: bool,
    /// `leaderServes`: a leader has clients of its own.
    pub leader_serves: bool,
    /// The largest log record: `jute.maxbuffer` plus `jute.maxbuffer.extrasize`.
    pub record_bytes_max: usize,
    /// The most transactions applied under one write lock, which bounds the wait of readers. At
    /// least 1.
    pub apply_batch_max: usize,
    pub auth: AuthOptions,
    /// `audit.enable`; see [`crate::audit`].
    pub audit: bool,
    /// Varies snapshot intervals and session IDs between servers. The I/O layer takes it from the
    /// system's entropy.
    pub seed: u64,
}

/// Authentication schemes and their super users.
#[derive(Clone, Debug, Default)]
pub struct AuthOptions {
    /// `DigestAuthenticationProvider.enabled`
    pub digest_enabled: bool,
    /// `DigestAuthenticationProvider.digestAlg`, normalised; SHA1 by default.
    pub digest_algorithm: DigestAlgorithm,
    /// `DigestAuthenticationProvider.superDigest`
    pub super_digest: Option<String>,
    /// `X509AuthenticationProvider.superUser`
    pub x509_super_user: Option<String>,
    /// Whether the x509 and sasl schemes are known at all (TLS port configured, `authProvider.*`).
    pub x509_enabled: bool,
    pub sasl_enabled: bool,
    /// `superUser` and `superUser.*`
    pub sasl_super_users: Vec<String>,
    /// `letAnySaslUserDoX`
    pub let_any_sasl_user_do_x: Option<String>,
    /// Whether the ensemble scheme is known (`authProvider.*`, or a name is configured).
    pub ensemble_enabled: bool,
    /// `ensembleAuthName`: the accepted names. If empty, all clients are accepted.
    pub ensemble_names: Vec<String>,
    /// `enforce.auth.enabled` with `enforce.auth.schemes`; empty when off.
    pub enforced_schemes: Vec<String>,
}

/// The hash function of digest IDs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum DigestAlgorithm {
    #[default]
    Sha1,
    Sha256,
    Sha512,
    Sha3_256,
    Md5,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            server: ServerId(1),
            tick: Millis(3000),
            session_timeout_min: Millis(6000),
            session_timeout_max: Millis(60000),
            owner_rules: OwnerRules::default(),
            digest_enabled: true,
            close_session_txn: true,
            enforce_quota: false,
            skip_acl: false,
            eager_acl_check: false,
            reconfig_enabled: false,
            standalone_enabled: true,
            multi_address: false,
            snap_count: 100_000,
            snap_size_limit_bytes: Some(4 << 30),
            container_check_interval: Millis(60_000),
            containers_per_minute_max: 10_000,
            container_never_used_max: None,
            read_only_enabled: false,
            leader_serves: true,
            record_bytes_max: RECORD_BYTES_MAX,
            apply_batch_max: 512,
            auth: AuthOptions {
                digest_enabled: true,
                ..AuthOptions::default()
            },
            audit: false,
            seed: 0,
        }
    }
}
