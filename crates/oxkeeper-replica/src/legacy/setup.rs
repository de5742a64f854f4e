//! The released mixture of [`ReplicaSettings`] and [`RecoveredState`].

use crate::auth::SessionPasswords;
use crate::interface::admission_io::AdmissionSetup;
use crate::{Now, Options, RecoveredState, Replica, ReplicaSettings, State};
use oxkeeper_zab::{Durable, Features, ZabOptions, ZabSettings};

#[doc(hidden)]
#[deprecated(note = "use `ReplicaSettings` and `RecoveredState`")]
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Setup {
    pub options: Options,
    pub ensemble: Option<(ZabOptions, Durable)>,
    pub zab_features: Features,
    pub admission: Option<AdmissionSetup>,
    pub replayed: u64,
    pub snapshot_wanted: bool,
    pub proportional_snapshots: bool,
    pub session_passwords: SessionPasswords,
    pub local_sessions: bool,
    pub local_session_upgrading: bool,
    pub keep_connections: bool,
    pub session_ephemerals_max: Option<usize>,
    /// Supplies the settings that have no field above, so that none is lost in a conversion.
    pub(super) joined: ReplicaSettings,
}

impl Setup {
    pub fn new(options: Options) -> Setup {
        Setup {
            options,
            ..Setup::default()
        }
    }

    /// The form that released programs receive. Not API.
    #[doc(hidden)]
    pub fn join(settings: ReplicaSettings, recovered: RecoveredState) -> Setup {
        let joined = settings.clone();
        let (zab, features) = settings.zab.map(ZabSettings::split).unzip();

        Setup {
            options: settings.options,
            ensemble: zab.zip(recovered.durable),
            zab_features: features.unwrap_or_default(),
            admission: recovered.admission,
            replayed: recovered.replayed,
            snapshot_wanted: recovered.snapshot_wanted,
            proportional_snapshots: settings.proportional_snapshots,
            session_passwords: settings.session_passwords,
            local_sessions: settings.local_sessions,
            local_session_upgrading: settings.local_session_upgrading,
            keep_connections: settings.keep_connections,
            session_ephemerals_max: settings.session_ephemerals_max,
            joined,
        }
    }
}

impl Replica {
    #[doc(hidden)]
    #[deprecated(note = "use `Replica::with_settings`")]
    pub fn with_setup(setup: Setup, state: &State, now: Now) -> Replica {
        let (zab, durable) = setup.ensemble.unzip();
        let zab = zab.map(|options| match setup.joined.zab {
            Some(joined) => joined.updated(options, setup.zab_features),
            None => options.join(setup.zab_features),
        });
        let settings = ReplicaSettings {
            options: setup.options,
            zab,
            proportional_snapshots: setup.proportional_snapshots,
            session_passwords: setup.session_passwords,
            local_sessions: setup.local_sessions,
            local_session_upgrading: setup.local_session_upgrading,
            keep_connections: setup.keep_connections,
            session_ephemerals_max: setup.session_ephemerals_max,
            ..setup.joined
        };
        let recovered = RecoveredState {
            durable,
            admission: setup.admission,
            replayed: setup.replayed,
            snapshot_wanted: setup.snapshot_wanted,
        };

        Replica::with_settings(settings, recovered, state, now)
    }
}
