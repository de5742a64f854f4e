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

    /// Settings that neither half has get their defaults. Not API.
    #[doc(hidden)]
    pub fn join(self, features: Features) -> ZabSettings {
        ZabSettings::new(self.me, self.ensemble.clone()).updated(self, features)
    }
}

/// Implements the conversions from one list of the released fields.
macro_rules! conversions {
    (options: $($option:ident),+; features: $($feature:ident),+;) => {
        impl ZabSettings {
            /// The form that released programs receive. Not API.
            #[doc(hidden)]
            pub fn split(self) -> (ZabOptions, Features) {
                let options = ZabOptions { $($option: self.$option),+ };
                (options, Features { $($feature: self.$feature),+ })
            }

            /// Replaces the released fields, and keeps all others. Not API.
            #[doc(hidden)]
            pub fn updated(mut self, options: ZabOptions, features: Features) -> ZabSettings {
                $(self.$option = options.$option;)+
                $(self.$feature = features.$feature;)+
                self
            }
        }
    };
}

conversions! {
    options: me, ensemble, last_seen, outdated_before, tick, init_limit, sync_limit,
        notification_min, notification_max, finalize_wait, epoch_wait_max, commit_log_count,
        counter_initial, counter_max, force_snapshot_sync, sync_from_disk, snapshot_syncs_max,
        diff_syncs_max, observer_election_delay, seed, reconfig_enabled;
    features: oracle, observer_master_bytes, history_bytes_max;
}

impl From<ZabOptions> for ZabSettings {
    fn from(options: ZabOptions) -> ZabSettings {
        options.join(Features::default())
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
