//! Starts a server's components in order. [`crate::Server`] is the public interface.

mod components;
mod error;
mod instance;
mod memory;
mod ports;
mod restore;

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::legacy::startup::{
    Running, lock_directory, reserve, start, start_extended, start_watched, start_watched_extended,
    start_with_http,
};
pub use crate::shared::transfer::Leadership;
pub use error::StartError;
pub(crate) use instance::Instance;

use crate::core::replica::CoreReplica;
use crate::http::{HttpOptions, HttpServer};
use crate::observability::audit_log::ServerEvent;
use crate::persistence::recovery;
use crate::settings::ServerSettings;
use crate::shared::options::FileOptions;
use crate::util::clock::Clock;
use crate::util::lock::lock;
use crate::util::supervisor::Supervisor;
use components::{Context, server_info};
use oxkeeper_config::MetricsProvider;
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::time::Duration;
use oxkeeper_replica::{Now, RecoveredState, ReplicaSettings, State};
use oxkeeper_storage::recovery::gap::Hole;
use oxkeeper_storage::{DirLock, Disk, Persister};
use ports::Ports;

/// What the host program provides.
pub(crate) struct Host<'a> {
    pub disk: Arc<dyn Disk>,
    pub supervisor: Supervisor,
    /// Makes the start fail while a restore waits for the other voters.
    pub is_interrupted: &'a dyn Fn() -> bool,
}

/// Recovers the state, opens the ports and starts the threads. A failed start leaves no thread
/// running.
///
/// With `http`, it first completes a pending `restore` command. `build` constructs the replica,
/// which the simulator wraps.
pub(crate) fn launch<R: CoreReplica + 'static>(
    settings: ServerSettings,
    http: Option<HttpOptions>,
    host: &Host<'_>,
    build: impl FnOnce(ReplicaSettings, RecoveredState, &State, Now) -> R,
) -> Result<Instance, StartError> {
    crate::persistence::resolve::finish(&host.disk, &settings.files);
    let restored = if http.is_some() {
        restore::finish(&settings, &host.disk, host.is_interrupted)?
    } else {
        None
    };
    let http = http.filter(|http| http.ports() > 0);

    let (context, recovered) = recover(&settings, host, build)?;
    Ports::bind(&context, &settings, http.as_ref())
        .and_then(|ports| {
            start_components(&context, settings, host, recovered, ports, http, restored)
        })
        .inspect_err(|_| context.halt_and_join())
}

/// What recovery hands to the threads.
struct Recovered<R> {
    replica: R,
    persister: Persister,
    /// A gap in the log, which another member may be able to fill.
    hole: Option<Hole>,
}

/// Loads the data, and builds the replica and the shared state from it. Starts no thread.
fn recover<R>(
    settings: &ServerSettings,
    host: &Host<'_>,
    build: impl FnOnce(ReplicaSettings, RecoveredState, &State, Now) -> R,
) -> Result<(Context, Recovered<R>), StartError> {
    let clock = Clock::default();
    let zab = settings.ensemble.as_ref().map(|ensemble| &ensemble.zab);
    let (mut loaded, mut classified) =
        recovery::load_and_classify(host.disk.clone(), &settings.files, zab.map(|zab| zab.me))?;
    recovery::limit_needed_logs(&host.disk, &settings.files, &mut loaded, &mut classified);

    let mut initial = RecoveredState::default();
    initial.durable = loaded.durable;
    initial.admission = Some(classified.admission);
    initial.replayed = loaded.replayed;
    initial.snapshot_wanted = loaded.snapshot_wanted;

    let mut replica_settings = ReplicaSettings::new(settings.replica.clone());
    replica_settings.zab = zab.map(|zab| zab.clone().into());
    settings.features.configure_replica(&mut replica_settings);
    let replica = build(replica_settings, initial, &loaded.state, clock.now());

    let context = Context::new(loaded.state, settings, clock, host);
    *lock(&context.storage.history.member.stored) = Some(classified.history);
    *lock(&context.storage.history.needed) = classified.needed;
    context
        .metrics
        .recovered(loaded.took, classified.replay_time, loaded.replayed);
    context.limit_memory(&settings.features, &settings.client);
    if let Some(config) = &settings.features.config {
        let metrics = &context.metrics;
        metrics
            .slow_log
            .set_threshold(config.slow_request_threshold);
        if config.metrics.provider == MetricsProvider::Null {
            metrics.use_null_provider();
        }
    }

    let recovered = Recovered {
        replica,
        persister: loaded.persister,
        hole: loaded.hole,
    };
    Ok((context, recovered))
}

/// Starts the threads. Those that serve the client and peer ports come last.
fn start_components<R: CoreReplica + 'static>(
    context: &Context,
    settings: ServerSettings,
    host: &Host<'_>,
    recovered: Recovered<R>,
    ports: Ports,
    http: Option<HttpOptions>,
    restored: Option<Duration>,
) -> Result<Instance, StartError> {
    let features = settings.features;
    let ensemble = settings.ensemble.as_ref();
    let port = &ports.clients.port;
    let peers = ports.peers.as_ref().map(|peers| &peers.shared);
    let is_audited = settings.audit.is_some();
    let info = server_info(context, &ports.clients, ensemble.zip(peers), is_audited);

    let disk_margin = features.budgets().disk_margin_bytes;
    let disk_thread = context.start_disk(recovered.persister, ensemble, disk_margin)?;
    let (snapshot_thread, snapshots) = context.start_snapshots()?;
    let audit = settings
        .audit
        .map(|options| context.start_audit_log(options))
        .transpose()?;
    let incidents = context.incident_service(port, &info, host, peers, audit.as_ref());
    if let Some(config) = &features.config
        && config.incident_commands
    {
        incidents.start()?;
    }

    let core_thread =
        context.start_core(recovered.replica, port, snapshots, peers, audit.as_ref())?;
    context.start_pause_monitor(settings.pause_monitor)?;
    context.start_scrubber()?;
    context.start_file_watch()?;
    memory::start(context, &features)?;

    let backend = || context.http_backend(&incidents, peers, audit.as_ref());
    let http = http
        .map(|options| HttpServer::start(options, backend(), restored))
        .transpose()?;
    context.start_admin(port, info, ports.commands)?;

    // Before the I/O threads, so that this record precedes those of clients.
    if let Some(audit) = &audit {
        audit.tell(Clock::wall(), ServerEvent::Started);
    }
    let client_address = ports.clients.client_address;
    let secure_client_address = ports.clients.secure_client_address;
    let (port, io_threads) = ports.clients.start()?;
    let peers = ports.peers.map(|peers| peers.start(recovered.hole));

    Ok(Instance {
        context: context.clone(),
        port,
        io_threads,
        peers: peers.transpose()?,
        core_thread,
        disk_thread,
        snapshot_thread,
        audit,
        incidents,
        http,
        session_passwords: features.session_passwords,
        client_address,
        secure_client_address,
    })
}

/// Checks that no other server has these ports or directories, and locks the directories. Call it
/// before anything is written, and hold the lock while the server runs.
pub fn lock_resources(settings: &ServerSettings) -> Result<DirLock, StartError> {
    let FileOptions { dirs, recover, .. } = &settings.files;
    // The lock's error is the clearer one if both are taken.
    if !dirs.snapshots.parent().is_some_and(DirLock::is_taken) {
        ports::check_free(settings)?;
    }

    let lock = DirLock::for_dirs(dirs, recover.directory_autocreate)?;
    for (dir, cause) in lock.unlocked() {
        tracing::warn!(
            "cannot lock {}: {cause}. Serving without a lock, as ZooKeeper does. Make sure that no \
             other server uses this directory, and stop this one before you run `oxkeeper \
             resolve` or `rejoin`",
            dir.display()
        );
    }
    Ok(lock)
}
