//! The released start functions. They have no way to report a failure, so they keep their released
//! effects on the process: they raise the open file limit, and exit or re-execute when the server
//! fails.

use super::core_loop_adapters::{Adapter, NestedEvents, StateMachine};
use super::settings::{Extensions, Settings};
use crate::core::replica::CoreReplica;
use crate::http::HttpOptions;
use crate::observability::metrics::Metrics;
use crate::observability::pause_monitor::PauseMonitor;
use crate::peer::members_file::MembersFile;
use crate::settings::ServerSettings;
use crate::shared::options::FileOptions;
use crate::shared::server_state::ServerState;
use crate::startup::{Host, Instance, Leadership, StartError, launch, lock_resources};
use crate::util::supervisor::{Failure, FailureKind, Supervisor};
use crate::{Server, ServerBuilder};
use oxkeeper_machine::sync::{Arc, Weak};
use oxkeeper_machine::time::Duration;
use oxkeeper_machine::{descriptors, process};
use oxkeeper_replica::{Now, RecoveredState, Replica, ReplicaSettings, Setup, State};
use oxkeeper_storage::{DirLock, Disk};
use std::net::SocketAddr;

#[doc(hidden)]
#[deprecated(note = "use Failure::exit_code")]
pub const EXIT_DISK_FAILED: i32 = 1;
#[doc(hidden)]
#[deprecated(note = "use Failure::exit_code")]
pub const EXIT_TRUNCATE_FAILED: i32 = 13;

#[doc(hidden)]
#[deprecated(note = "use Server")]
pub struct Running {
    instance: Instance,
    pub client_address: Option<SocketAddr>,
    pub secure_client_address: Option<SocketAddr>,
}

impl Running {
    pub fn serving(&self) -> &Arc<ServerState> {
        self.instance.state()
    }

    pub fn leadership(&self) -> Leadership {
        self.instance.leadership()
    }

    pub fn log_slow_requests(&self, threshold: Duration) {
        self.instance.log_slow_requests(threshold);
    }

    pub fn abandon(self) {
        self.instance.abandon();
    }

    pub fn stop(self) {
        self.instance.stop();
    }
}

#[doc(hidden)]
#[deprecated(note = "use Server::builder")]
pub fn start(settings: Settings, disk: Arc<dyn Disk>) -> Result<Running, StartError> {
    run(
        settings.upgrade(Extensions::default()),
        None,
        disk,
        &|| false,
        Replica::with_settings,
    )
}

#[doc(hidden)]
#[deprecated(note = "use Server::builder")]
pub fn start_with_http(
    settings: Settings,
    http: HttpOptions,
    disk: Arc<dyn Disk>,
    is_interrupted: &dyn Fn() -> bool,
) -> Result<Running, StartError> {
    start_extended(settings, Extensions::default(), http, disk, is_interrupted)
}

#[doc(hidden)]
#[deprecated(note = "use Server::builder")]
pub fn start_extended(
    settings: Settings,
    extensions: Extensions,
    http: HttpOptions,
    disk: Arc<dyn Disk>,
    is_interrupted: &dyn Fn() -> bool,
) -> Result<Running, StartError> {
    run(
        settings.upgrade(extensions),
        Some(http),
        disk,
        is_interrupted,
        Replica::with_settings,
    )
}

#[doc(hidden)]
#[deprecated(note = "use Server::builder")]
pub fn start_watched<R: StateMachine + 'static>(
    settings: Settings,
    disk: Arc<dyn Disk>,
    watch: impl FnOnce(Replica, &State) -> R,
) -> Result<Running, StartError> {
    start_watched_extended(settings, Extensions::default(), disk, watch)
}

#[doc(hidden)]
#[deprecated(note = "use Server::builder")]
pub fn start_watched_extended<R: StateMachine + 'static>(
    settings: Settings,
    extensions: Extensions,
    disk: Arc<dyn Disk>,
    watch: impl FnOnce(Replica, &State) -> R,
) -> Result<Running, StartError> {
    run(
        settings.upgrade(extensions),
        None,
        disk,
        &|| false,
        |settings, recovered, state, now| {
            Adapter(watch(
                Replica::with_settings(settings, recovered, state, now),
                state,
            ))
        },
    )
}

fn run<R: CoreReplica + 'static>(
    settings: ServerSettings,
    http: Option<HttpOptions>,
    disk: Arc<dyn Disk>,
    is_interrupted: &dyn Fn() -> bool,
    build: impl FnOnce(ReplicaSettings, RecoveredState, &State, Now) -> R,
) -> Result<Running, StartError> {
    if let Err(error) = descriptors::raise_limit() {
        tracing::warn!(
            "cannot raise the open file limit: {error}. Set it with ulimit -n or LimitNOFILE."
        );
    }

    let instance = launch(
        settings,
        http,
        &Host {
            disk,
            supervisor: exiting_supervisor(),
            is_interrupted,
        },
        build,
    )?;
    let Instance {
        client_address,
        secure_client_address,
        ..
    } = instance;
    Ok(Running {
        instance,
        client_address,
        secure_client_address,
    })
}

fn exiting_supervisor() -> Supervisor {
    Supervisor::new(Some(Arc::new(|failure: &Failure| match failure.kind() {
        FailureKind::Panic => {}
        FailureKind::RestartRequired => process::restart(),
        _ => process::exit(failure.exit_code()),
    })))
}

#[doc(hidden)]
#[deprecated(note = "Server::builder locks the directories")]
pub fn reserve(settings: &Settings) -> Result<DirLock, StartError> {
    lock_resources(&settings.clone().upgrade(Extensions::default()))
}

#[doc(hidden)]
#[deprecated(note = "Server::builder locks the directories")]
pub fn lock_directory(files: &FileOptions) -> Result<Option<DirLock>, StartError> {
    Ok(Some(DirLock::for_dirs(
        &files.dirs,
        files.recover.directory_autocreate,
    )?))
}

impl ServerBuilder {
    #[doc(hidden)]
    #[deprecated(note = "use ServerBuilder::start")]
    pub fn start_with<R: CoreReplica + 'static>(
        self,
        settings: ServerSettings,
        http: Option<HttpOptions>,
        is_interrupted: &dyn Fn() -> bool,
        build: impl FnOnce(Setup, &State, Now) -> R,
    ) -> Result<Server, StartError> {
        let build = |settings, recovered, state: &State, now| {
            NestedEvents(build(Setup::join(settings, recovered), state, now))
        };
        self.start_with_replica(settings, http, is_interrupted, build)
    }
}

impl MembersFile {
    #[doc(hidden)]
    #[deprecated(note = "the server stores its membership itself")]
    pub fn begin(self: &Arc<MembersFile>, members: oxkeeper_zab::Members) {
        self.store(&members, &exiting_supervisor());
    }
}

impl PauseMonitor {
    #[doc(hidden)]
    #[deprecated(note = "set jvm.pause.monitor=true")]
    pub fn run(&self, metrics: &Weak<Metrics>) {
        self.monitor(metrics, &Supervisor::default());
    }
}
