//! The two released halves of [`ZabSettings`].

use oxkeeper_types::ensemble::Ensemble;
use oxkeeper_types::{Millis, ServerId, Zxid};

use crate::election::Election;
use crate::{Durable, Zab, ZabSettings};

/// A fixed subset of [`ZabSettings`], which documents the fields. Convert it with `into`.
// Not deprecated, because the server's `EnsembleSettings` has it as a public field.
#[derive(Clone, Debug)]
pub struct ZabOptions {
    pub me: ServerId,
    pub ensemble: Ensemble,
    pub last_seen: Option<Ensemble>,
    pub outdated_before: Zxid,
    pub tick: Millis,
    pub init_limit: u32,
    pub sync_limit: u32,
    pub notification_min: Millis,
    pub notification_max: Millis,
    pub finalize_wait: Millis,
    pub epoch_wait_max: Option<Millis>,
    pub commit_log_count: usize,
    pub counter_initial: u32,
    pub counter_max: u32,
    pub force_snapshot_sync: bool,
    pub sync_from_disk: bool,
    pub snapshot_syncs_max: u32,
    pub diff_syncs_max: u32,
    pub observer_election_delay: Millis,
    pub seed: u64,
    pub reconfig_enabled: bool,
}

#[doc(hidden)]
#[deprecated(note = "use `ZabSettings`")]
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Features {
    pub oracle: bool,
    pub observer_master_bytes: Option<usize>,
    pub history_bytes_max: Option<usize>,
}

impl ZabOptions {
    pub fn new(me: ServerId, ensemble: Ensemble) -> ZabOptions {
        let (options, _) = ZabSettings::new(me, ensemble).split();
        options
    }

    /// The inverse of [`ZabSettings::split`]. Not API.
    #[doc(hidden)]
    pub fn join(self, features: Features) -> ZabSettings {
        ZabSettings {
            me: self.me,
            ensemble: self.ensemble,
            last_seen: self.last_seen,
            outdated_before: self.outdated_before,
            tick: self.tick,
            init_limit: self.init_limit,
            sync_limit: self.sync_limit,
            notification_min: self.notification_min,
            notification_max: self.notification_max,
            finalize_wait: self.finalize_wait,
            epoch_wait_max: self.epoch_wait_max,
            commit_log_count: self.commit_log_count,
            counter_initial: self.counter_initial,
            counter_max: self.counter_max,
            force_snapshot_sync: self.force_snapshot_sync,
            sync_from_disk: self.sync_from_disk,
            snapshot_syncs_max: self.snapshot_syncs_max,
            diff_syncs_max: self.diff_syncs_max,
            observer_election_delay: self.observer_election_delay,
            seed: self.seed,
            reconfig_enabled: self.reconfig_enabled,
            oracle: features.oracle,
            observer_master_bytes: features.observer_master_bytes,
            history_bytes_max: features.history_bytes_max,
        }
    }
}

impl From<ZabOptions> for ZabSettings {
    fn from(options: ZabOptions) -> ZabSettings {
        options.join(Features::default())
    }
}

impl ZabSettings {
    /// The form that released programs receive. Not API.
    #[doc(hidden)]
    pub fn split(self) -> (ZabOptions, Features) {
        let options = ZabOptions {
            me: self.me,
            ensemble: self.ensemble,
            last_seen: self.last_seen,
            outdated_before: self.outdated_before,
            tick: self.tick,
            init_limit: self.init_limit,
            sync_limit: self.sync_limit,
            notification_min: self.notification_min,
            notification_max: self.notification_max,
            finalize_wait: self.finalize_wait,
            epoch_wait_max: self.epoch_wait_max,
            commit_log_count: self.commit_log_count,
            counter_initial: self.counter_initial,
            counter_max: self.counter_max,
            force_snapshot_sync: self.force_snapshot_sync,
            sync_from_disk: self.sync_from_disk,
            snapshot_syncs_max: self.snapshot_syncs_max,
            diff_syncs_max: self.diff_syncs_max,
            observer_election_delay: self.observer_election_delay,
            seed: self.seed,
            reconfig_enabled: self.reconfig_enabled,
        };
        let features = Features {
            oracle: self.oracle,
            observer_master_bytes: self.observer_master_bytes,
            history_bytes_max: self.history_bytes_max,
        };

        (options, features)
    }
}

impl Zab {
    #[doc(hidden)]
    #[deprecated(note = "use `with_settings`")]
    pub fn new(options: ZabOptions, durable: Durable, now: Millis) -> Zab {
        Zab::with_settings(options.into(), durable, now)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `with_settings`")]
    pub fn with_features(
        options: ZabOptions,
        features: Features,
        durable: Durable,
        now: Millis,
    ) -> Zab {
        Zab::with_settings(options.join(features), durable, now)
    }
}

impl Election {
    #[doc(hidden)]
    #[deprecated(note = "use `with_settings`")]
    pub fn new(options: &ZabOptions) -> Election {
        Election::with_settings(&options.clone().into())
    }
}
