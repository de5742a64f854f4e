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
use crate::http::{self, HttpOptions, HttpServer};
use crate::observability::audit_log::ServerEvent;
use crate::persistence::recovery::{self, Classified, Loaded};
use crate::settings::ServerSettings;
use crate::shared::options::FileOptions;
use crate::util::clock::Clock;
use crate::util::lock::lock;
use crate::util::supervisor::Supervisor;
use components::{Context, server_info};
use oxkeeper_machine::sync::Arc;
use oxkeeper_replica::output::Mode;
use oxkeeper_replica::{Now, RecoveredState, ReplicaSettings, State};
use oxkeeper_storage::{DirLock, Disk};
use ports::{ClientPorts, PeerPorts};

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
    let mut created = None;
    let result = start_components(settings, http, host, build, &mut created);
    if let (Err(_), Some(context)) = (&result, created) {
        context.halt_and_join();
    }
    result
}

/// Sets `created` as soon as there is a context, so that the caller can join its threads after a
/// failure.
fn start_components<R: CoreReplica + 'static>(
    settings: ServerSettings,
    http: Option<HttpOptions>,
    host: &Host<'_>,
    build: impl FnOnce(ReplicaSettings, RecoveredState, &State, Now) -> R,
    created: &mut Option<Context>,
) -> Result<Instance, StartError> {
    crate::persistence::resolve::finish(&host.disk, &settings.files);
    let restored = if http.is_some() {
        restore::finish(&settings, &host.disk, host.is_interrupted)?
    } else {
        None
    };

    let http = http.filter(|http| http.ports() > 0);
    let ServerSettings {
        replica: options,
        client: client_options,
        files,
        pause_monitor,
        ensemble,
        audit,
        features,
    } = settings;

    let clock = Clock::default();
    let me = ensemble.as_ref().map(|of| of.zab.me);
    let (loaded, classified) = recovery::load_and_classify(host.disk.clone(), &files, me)?;
    let Loaded {
        state,
        persister,
        replayed,
        snapshot_wanted,
        durable,
        hole,
        took,
    } = loaded;
    let Classified {
        replay_time,
        history,
        admission,
    } = classified;

    let mut recovered = RecoveredState::default();
    recovered.durable = durable;
    recovered.admission = Some(admission);
    recovered.replayed = replayed;
    recovered.snapshot_wanted = snapshot_wanted;

    let mut settings = ReplicaSettings::new(options.clone());
    settings.zab = ensemble.as_ref().map(|of| of.zab.clone().into());
    features.configure_replica(&mut settings);
    let replica = build(settings, recovered, &state, clock.now());

    let ensemble = ensemble.as_ref();
    let role = if ensemble.is_some() {
        Mode::Looking
    } else {
        Mode::Standalone
    };
    let context = Context::new(
        state,
        role,
        options,
        clock,
        host,
        files,
        client_options.threads.max(1),
    );

    *created = Some(context.clone());
    *lock(&context.storage.history.member.stored) = Some(history);
    context.metrics.recovered(took, replay_time, replayed);
    context.limit_memory(&features, &client_options);
    if features.has_null_metrics {
        context.metrics.use_null_provider();
    }

    // Binding the peer ports may take retries. Until it succeeds, clients are refused instead of
    // left waiting.
    let peer_ports = ensemble
        .map(|ensemble| PeerPorts::bind(&context, ensemble, &features))
        .transpose()?;
    let peers = peer_ports.as_ref().map(|ports| &ports.shared);

    let http_descriptors = http.as_ref().map_or(0, http::descriptors_needed);
    let (client_ports, commands) = ClientPorts::bind(
        &context,
        client_options,
        features.client_sasl.clone(),
        http_descriptors,
    )?;
    let ClientPorts {
        client_address,
        secure_client_address,
        ..
    } = client_ports;
    features.configure_ports(&client_ports.port, peers)?;
    let info = server_info(
        &context,
        &client_ports,
        ensemble.zip(peers),
        audit.is_some(),
    );

    let disk_thread =
        context.start_disk(persister, ensemble, features.budgets.disk_margin_bytes)?;
    let (snapshot_thread, snapshots) = context.start_snapshots()?;
    let audit = audit
        .map(|options| context.start_audit_log(options))
        .transpose()?;
    let incidents =
        context.incident_service(&client_ports.port, &info, host, peers, audit.as_ref());
    if features.incident_commands {
        incidents.start()?;
    }

    let core_thread = context.start_core(
        replica,
        &client_ports.port,
        snapshots,
        peers,
        audit.as_ref(),
    )?;
    context.start_pause_monitor(pause_monitor)?;
    context.start_scrubber()?;
    memory::start(&context, &features)?;

    let backend = || context.http_backend(&incidents, peers, audit.as_ref());
    let http = http
        .map(|options| HttpServer::start(options, backend(), restored))
        .transpose()?;
    context.start_admin(&client_ports.port, info, commands)?;

    // Before the I/O threads, so that this record precedes those of clients.
    if let Some(audit) = &audit {
        audit.tell(Clock::wall(), ServerEvent::Started);
    }
    let (port, io_threads) = client_ports.start()?;
    let peers = peer_ports.map(|ports| ports.start(hole)).transpose()?;

    Ok(Instance {
        context,
        port,
        io_threads,
        peers,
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
    Ok(DirLock::for_dirs(dirs, recover.directory_autocreate)?)
}
