//! One start function for each background component, which hands it only the shared parts that it
//! needs.

use super::Host;
use super::ports::ClientPorts;
use crate::admin::incident;
use crate::admin::report::Reporter;
use crate::admin::{self, EnsembleInfo, ServerInfo};
use crate::client::port::{ClientPort, Command};
use crate::core::event_loop::{CoreShare, EventLoop};
use crate::core::replica::CoreReplica;
use crate::http::Backend;
use crate::observability::audit_log::{AuditLog, AuditOptions, AuditQueue};
use crate::observability::metrics::Metrics;
use crate::observability::pause_monitor::PauseMonitor;
use crate::peer::outputs::Peers;
use crate::peer::shared::PeerShared;
use crate::persistence::disk_thread::{DiskQueue, DiskThread};
use crate::persistence::reserve::{Reserves, Writer};
use crate::persistence::snapshot_thread::{self, SnapshotJobs};
use crate::persistence::{file_watch, scrub_thread, space_thread};
use crate::settings::{EnsembleSettings, Features, ServerSettings};
use crate::shared::connection::handle::ConnectionHandle;
use crate::shared::core_queue::CoreQueue;
use crate::shared::history::{DataFiles, StorageContext};
use crate::shared::options::ClientPortOptions;
use crate::shared::server_state::ServerState;
use crate::shared::state::SharedState;
use crate::util::clock::Clock;
use crate::util::lock::lock;
use crate::util::supervisor::Supervisor;
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_machine::sync::mpsc::{Receiver, channel};
use oxkeeper_machine::thread::Member;
use oxkeeper_proto::frame::FourLetterWord;
use oxkeeper_replica::State;
use oxkeeper_replica::internal::MultiReadLimits;
use oxkeeper_replica::output::Mode;
use oxkeeper_storage::Persister;
use oxkeeper_types::{ConnId, Millis};
use std::io;
use std::path::Path;

/// The state and queues that connect the components.
#[derive(Clone)]
pub(super) struct Context {
    pub server: Arc<ServerState>,
    pub storage: StorageContext,
    pub core: Arc<CoreQueue>,
    pub disk: Arc<DiskQueue>,
    pub metrics: Arc<Metrics>,
    pub io_threads: usize,
    reserves: Arc<Reserves>,
}

impl Context {
    pub(crate) fn new(
        state: State,
        settings: &ServerSettings,
        clock: Clock,
        host: &Host<'_>,
    ) -> Context {
        let files = settings.files.clone();
        let io_threads = settings.client.threads.max(1);
        let role = if settings.ensemble.is_some() {
            Mode::Looking
        } else {
            Mode::Standalone
        };

        let history = Arc::new(DataFiles::default());
        history.synced.store(state.tree.last_processed().0, Relaxed);
        let state = Arc::new(SharedState::new(state));
        let core = CoreQueue::supervised(&host.supervisor);
        let reserves = Reserves::new(host.disk.clone(), files.dirs.clone(), core.space.clone());
        let disk = reserves.disk_for(Writer::Snapshots);

        Context {
            server: Arc::new(ServerState::new(
                state.clone(),
                history.clone(),
                settings.replica.clone(),
                clock,
                role,
            )),
            disk: Arc::new(DiskQueue::with_budget(history.clone(), core.space.clone())),
            core,
            storage: StorageContext {
                handover: state,
                history,
                disk,
                files,
            },
            metrics: Arc::new(Metrics::new(io_threads)),
            io_threads,
            reserves,
        }
    }

    pub(crate) fn supervisor(&self) -> &Supervisor {
        &self.core.supervisor
    }

    /// Halts the server, and joins all its threads.
    pub(crate) fn halt_and_join(&self) {
        // A simulated process is killed as a whole.
        if !oxkeeper_machine::is_simulated() {
            self.supervisor().halt();
            // The snapshot thread ends when the core is dropped, which a core thread that panicked
            // has not done.
            self.core.abandon();
            self.supervisor().join_all();
        }
    }

    pub(crate) fn limit_memory(&self, features: &Features, clients: &ClientPortOptions) {
        if let Some(shares) = features.fixed_shares {
            self.core.memory.fixed_shares.get_or_init(|| shares);
        }

        let budgets = features.budgets();
        lock(&self.server.watches).limits_mut().paths_max = budgets.session_watches_max;
        lock(&self.server.watches).limits_mut().multi_read = MultiReadLimits {
            ops_max: budgets.multi_read_ops_max,
            bytes_max: budgets.multi_read_bytes_max,
        };

        let Some(limit) = features.memory else { return };
        let mib = limit.bytes >> 20;
        let budget = limit.budget() >> 20;
        tracing::info!(
            "the memory limit is {mib} MiB, set by {}; the budget for data is {budget} MiB",
            limit.source
        );
        self.core.memory.set_limit(limit, clients.frame_bytes_max);
        self.server.history.backlog.limit(limit.backlog());
    }

    /// Also starts the space thread, which ends with the disk thread.
    pub(crate) fn start_disk(
        &self,
        mut persister: Persister,
        ensemble: Option<&EnsembleSettings>,
        margin: Option<u64>,
    ) -> io::Result<Member> {
        let Context {
            storage,
            core,
            disk,
            metrics,
            reserves,
            ..
        } = self.clone();
        let storage = StorageContext {
            disk: reserves.disk_for(Writer::Log),
            ..storage
        };
        self.supervisor().on_halt(&disk, DiskQueue::stop);

        let space = space_thread::start(
            self.server.clone(),
            storage.clone(),
            core.clone(),
            (reserves, margin),
            &mut persister,
        )?;

        let server_id = ensemble.map_or(0, |ensemble| ensemble.zab.me.0);
        let thread = DiskThread {
            core,
            metrics,
            server: storage,
            queue: disk,
            persister,
            server_id,
        };
        let supervisor = self.supervisor().clone();
        self.supervisor().spawn("disk", move || {
            thread.run();
            space.into_iter().for_each(|space| supervisor.join(space));
        })
    }

    pub(crate) fn start_snapshots(&self) -> io::Result<(Member, SnapshotJobs)> {
        let Context {
            server,
            storage,
            core,
            metrics,
            ..
        } = self.clone();
        let (sender, jobs) = channel();
        let thread = self.supervisor().spawn("snapshot", move || {
            snapshot_thread::run(storage, &server, core, metrics, jobs)
        })?;
        Ok((thread, SnapshotJobs(sender)))
    }

    pub(crate) fn start_audit_log(&self, options: AuditOptions) -> io::Result<Arc<AuditQueue>> {
        let queue = Arc::new(AuditQueue::new(self.metrics.clone()));
        let log = AuditLog::new(options);
        let entries = queue.clone();
        self.supervisor()
            .spawn("audit", move || log.run(&entries))?;
        self.supervisor().on_halt(&queue, AuditQueue::end);
        Ok(queue)
    }

    pub(crate) fn start_core(
        &self,
        replica: impl CoreReplica + 'static,
        port: &Arc<ClientPort>,
        snapshots: SnapshotJobs,
        peers: Option<&Arc<PeerShared>>,
        audit: Option<&Arc<AuditQueue>>,
    ) -> io::Result<Member> {
        let Context {
            server,
            core,
            disk,
            metrics,
            ..
        } = self.clone();
        let peers = peers.map(|peers| Peers::new(peers.clone(), server.clock));
        let share = CoreShare {
            serving: server,
            port: port.clone(),
            queue: core,
            metrics,
            disk,
            audit: audit.cloned(),
        };

        let core = EventLoop::new(share, replica, snapshots, peers);
        self.supervisor().spawn("core", move || core.run())
    }

    pub(crate) fn start_pause_monitor(&self, monitor: Option<PauseMonitor>) -> io::Result<()> {
        let Some(monitor) = monitor else {
            return Ok(());
        };
        let metrics = Arc::downgrade(&self.metrics);
        let supervisor = self.supervisor().clone();
        self.supervisor()
            .spawn("stall-watch", move || {
                monitor.monitor(&metrics, &supervisor)
            })
            .map(drop)
    }

    pub(crate) fn start_scrubber(&self) -> io::Result<()> {
        let StorageContext { disk, files, .. } = self.storage.clone();
        let Some(rate) = files.scrub_rate.filter(|_| files.keeps_log) else {
            return Ok(());
        };
        let core = Arc::downgrade(&self.core);
        let metrics = Arc::downgrade(&self.metrics);
        self.supervisor()
            .spawn("scrub", move || {
                scrub_thread::run(disk, &files.dirs, core, metrics, rate)
            })
            .map(drop)
    }

    pub(crate) fn start_file_watch(&self) -> io::Result<()> {
        let Context {
            server,
            storage,
            core,
            metrics,
            ..
        } = self.clone();
        if !storage.files.keeps_log {
            return Ok(());
        }

        self.supervisor()
            .spawn("file-watch", move || {
                file_watch::run(&server, storage, core, metrics)
            })
            .map(drop)
    }

    pub(crate) fn incident_service(
        &self,
        port: &Arc<ClientPort>,
        info: &ServerInfo,
        host: &Host<'_>,
        peers: Option<&Arc<PeerShared>>,
        audit: Option<&Arc<AuditQueue>>,
    ) -> Arc<incident::Service> {
        let Context {
            server,
            storage,
            core,
            metrics,
            ..
        } = self.clone();
        let reporter = Arc::new(Reporter {
            serving: server,
            port: port.clone(),
            core,
            metrics,
        });
        incident::Service::new(
            reporter,
            info.clone(),
            (storage, host.disk.clone()),
            peers.cloned(),
            audit.cloned(),
        )
    }

    pub(crate) fn http_backend(
        &self,
        incidents: &Arc<incident::Service>,
        peers: Option<&Arc<PeerShared>>,
        audit: Option<&Arc<AuditQueue>>,
    ) -> Backend {
        let reporter = incidents.reporter.clone();
        let info = incidents.info.clone();
        let incidents = incidents.clone();
        Backend {
            reporter,
            info,
            incidents,
            storage: self.storage.clone(),
            peers: peers.cloned(),
            audit: audit.cloned(),
        }
    }

    pub(crate) fn start_admin(
        &self,
        port: &Arc<ClientPort>,
        info: ServerInfo,
        commands: Receiver<Command>,
    ) -> io::Result<()> {
        let Context {
            server,
            core,
            metrics,
            ..
        } = self.clone();
        let reporter = Reporter {
            serving: server,
            port: port.clone(),
            core,
            metrics,
        };

        // The thread itself keeps its channel open, so only a command can wake it.
        self.supervisor().on_halt(port, |port| {
            let link = Arc::new(ConnectionHandle::new(
                ConnId(0),
                0,
                ([0; 4], 0).into(),
                Millis(0),
            ));
            drop(port.admin.send(Command {
                link,
                word: FourLetterWord::Ruok,
                mask: None,
            }));
        });

        self.supervisor()
            .spawn("admin", move || admin::run(reporter, info, commands))
            .map(drop)
    }
}

/// The configuration as admin commands report it.
pub(super) fn server_info(
    context: &Context,
    clients: &ClientPorts,
    ensemble: Option<(&EnsembleSettings, &Arc<PeerShared>)>,
    audited: bool,
) -> ServerInfo {
    let options = &context.server.options;
    let client_options = &clients.port.options;
    let dirs = &context.storage.files.dirs;
    let absolute = |dir: &Path| std::path::absolute(dir).unwrap_or_else(|_| dir.to_path_buf());

    ServerInfo {
        secure_client_port: clients
            .secure_client_address
            .map_or(-1, |address| i32::from(address.port())),
        data_dir: absolute(&dirs.snapshots),
        data_log_dir: absolute(&dirs.logs),
        listen_backlog: client_options.listen_backlog,
        four_letter_words: client_options.four_letter_words.clone(),
        tick: options.tick,
        session_timeout_min: options.session_timeout_min,
        session_timeout_max: options.session_timeout_max,
        connections_per_address_max: client_options.connections_per_address_max,
        version: oxkeeper_types::release::full_version(),
        ensemble: ensemble.map(|(ensemble, peers)| EnsembleInfo {
            my_id: ensemble.zab.me,
            init_limit: ensemble.zab.init_limit,
            sync_limit: ensemble.zab.sync_limit,
            directory: peers.directory.clone(),
        }),
        audited,
    }
}
