//! The client and peer ports. They are bound before any component starts, and served after all the
//! others run.

use super::StartError;
use super::components::Context;
use crate::client::accept::{ClientListener, TlsMode, listen};
use crate::client::io_thread::{self, IoThread};
use crate::client::port::{ClientPort, Command, IoHandle};
use crate::client::sasl::ClientSasl;
use crate::http::{self, HttpOptions};
use crate::observability::path_stats::PathStats;
use crate::peer::catch_up::lost_txns;
use crate::peer::listeners::Listeners;
use crate::peer::poll_thread::{self, PollThread};
use crate::peer::shared::PeerShared;
use crate::settings::{EnsembleSettings, Features, ServerSettings};
use crate::shared::options::ClientPortOptions;
use crate::util::lock::lock;
use oxkeeper_config::Configuration;
use oxkeeper_machine::descriptors;
use oxkeeper_machine::net::{Poll, Waker};
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_machine::sync::mpsc::{Receiver, channel};
use oxkeeper_machine::sync::{Arc, Mutex};
use oxkeeper_machine::thread::Member;
use oxkeeper_storage::recovery::gap::Hole;
use oxkeeper_types::address::listener_text;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

pub(super) struct Ports {
    pub clients: ClientPorts,
    pub peers: Option<PeerPorts>,
    /// The four-letter words that arrive on the client ports.
    pub commands: Receiver<Command>,
}

impl Ports {
    /// Leaves enough file descriptors for the ports in `http`, which its own server binds.
    pub(super) fn bind(
        context: &Context,
        settings: &ServerSettings,
        http: Option<&HttpOptions>,
    ) -> Result<Ports, StartError> {
        let features = &settings.features;

        // Binding the peer ports may take retries. Until it succeeds, clients are refused instead
        // of left waiting.
        let peers = settings
            .ensemble
            .as_ref()
            .map(|ensemble| PeerPorts::bind(context, ensemble, features))
            .transpose()?;
        let (clients, commands) = ClientPorts::bind(
            context,
            settings.client.clone(),
            features.client_sasl.clone(),
            http.map_or(0, http::descriptors_needed),
        )?;

        let has_flush_delay = !settings.files.batching.delay.is_zero();
        clients.port.has_flush_delay.store(has_flush_delay, Relaxed);
        if let Some(config) = &features.config {
            configure_clients(&clients.port, config)?;
        }
        Ok(Ports {
            clients,
            peers,
            commands,
        })
    }
}

/// The plain and secure client ports, bound but not accepting yet.
pub(super) struct ClientPorts {
    pub port: Arc<ClientPort>,
    pub client_address: Option<SocketAddr>,
    pub secure_client_address: Option<SocketAddr>,
    listeners: Vec<ClientListener>,
    polls: Vec<Poll>,
}

impl ClientPorts {
    /// Also returns the channel on which four-letter words arrive.
    fn bind(
        context: &Context,
        options: ClientPortOptions,
        sasl: Option<ClientSasl>,
        http_descriptors: u64,
    ) -> Result<(ClientPorts, Receiver<Command>), StartError> {
        let Context {
            server,
            core,
            metrics,
            io_threads,
            ..
        } = context.clone();
        let pollers = (0..io_threads)
            .map(|_| io_poller())
            .collect::<io::Result<_>>();
        let (polls, handles) = pollers.map_err(|error| {
            let text = format!(
                "cannot set up {io_threads} I/O threads: {error}. Lower nio.numSelectorThreads or \
                 raise ulimit -n"
            );
            io::Error::new(error.kind(), text)
        })?;

        let plain_mode = if options.port_unification {
            TlsMode::Either
        } else {
            TlsMode::None
        };
        let plain = bind_listener(&options, options.client_address, plain_mode)?;
        let secure = bind_listener(&options, options.secure_client_address, TlsMode::Tls)?;
        let client_address = plain.as_ref().map(ClientListener::address).transpose()?;
        let secure_client_address = secure.as_ref().map(ClientListener::address).transpose()?;
        let listeners = plain.into_iter().chain(secure).collect();

        let (admin, commands) = channel();
        let mut port = ClientPort::new(server, core, metrics, options, handles, admin);
        port.turn_work_max = context.storage.files.image_piece_bytes;
        port.descriptors.set_aside(http_descriptors);
        port.sasl = sasl
            .inspect(|sasl| tracing::info!("clients can log in with SASL {}", sasl.mechanism()));
        let port = Arc::new(port);

        context.supervisor().on_halt(&port, |port| {
            port.serving.stopping.store(true, Relaxed);
            port.io.iter().for_each(IoHandle::wake);
            port.sasl_workers.stop();
        });

        // Keep the configured IP, so that a membership with the same address does not move the
        // port.
        let addresses = port.options.client_address.zip(client_address);
        port.listens_at(
            addresses.map(|(configured, bound)| SocketAddr::new(configured.ip(), bound.port())),
        );
        if let Some(limit) = descriptors::limit() {
            let max = port.descriptors.connections_max(limit);
            tracing::info!("the open file limit of {limit} allows up to {max} client connections");
        }

        Ok((
            ClientPorts {
                port,
                client_address,
                secure_client_address,
                listeners,
                polls,
            },
            commands,
        ))
    }

    /// Starts the I/O threads. The first one owns the listeners.
    pub(crate) fn start(mut self) -> io::Result<(Arc<ClientPort>, Vec<Member>)> {
        self.port.start_sasl_workers()?;
        let mut threads = Vec::new();
        for (index, poll) in self.polls.into_iter().enumerate() {
            let thread = IoThread::new(
                self.port.clone(),
                index,
                poll,
                std::mem::take(&mut self.listeners),
            )?;
            threads.push(
                self.port
                    .core
                    .supervisor
                    .spawn(format!("io-{index}"), move || thread.run())?,
            );
        }
        Ok((self.port, threads))
    }
}

/// Binds every port and releases it again. Listening during a long recovery would leave clients and
/// peers waiting, where a refusal sends them to another server.
pub(super) fn check_free(settings: &ServerSettings) -> Result<(), StartError> {
    let peers = settings
        .ensemble
        .as_ref()
        .map(|ensemble| Listeners::bind(&ensemble.peers));
    let _peers = peers.transpose().map_err(StartError::PeerPort)?;

    let options = &settings.client;
    let bind =
        |address| listen(address, options).map_err(|error| StartError::Listen { address, error });
    options
        .client_address
        .into_iter()
        .chain(options.secure_client_address)
        .map(bind)
        .collect::<Result<Vec<_>, _>>()?;
    Ok(())
}

fn io_poller() -> io::Result<(Poll, IoHandle)> {
    let poll = Poll::new(io_thread::EVENTS_MAX)?;
    let waker = Waker::new(poll.registry(), io_thread::WAKER)?;
    Ok((
        poll,
        IoHandle {
            inbox: Mutex::default(),
            waker,
        },
    ))
}

fn bind_listener(
    options: &ClientPortOptions,
    address: Option<SocketAddr>,
    mode: TlsMode,
) -> Result<Option<ClientListener>, StartError> {
    let Some(address) = address else {
        return Ok(None);
    };
    let listener =
        listen(address, options).map_err(|error| StartError::Listen { address, error })?;

    let suffix = match mode {
        TlsMode::None => "",
        TlsMode::Either => ", with TLS and without",
        TlsMode::Tls => ", with TLS",
    };
    tracing::info!(
        "binding to port {}{suffix}",
        listener_text(listener.local_addr()?)
    );
    Ok(Some(ClientListener {
        listener: Some(listener),
        demand: mode,
        failed: false,
    }))
}

/// The election and quorum ports, bound but not accepting yet.
pub(super) struct PeerPorts {
    pub shared: Arc<PeerShared>,
    thread: PollThread,
}

impl PeerPorts {
    fn bind(
        context: &Context,
        ensemble: &EnsembleSettings,
        features: &Features,
    ) -> Result<PeerPorts, StartError> {
        let options = ensemble.peers.clone();
        let Context {
            storage,
            core,
            metrics,
            ..
        } = context.clone();
        let listeners = Listeners::bind(&options).map_err(StartError::PeerPort)?;
        let poll = Poll::new(poll_thread::EVENTS_MAX)?;
        let waker = Waker::new(poll.registry(), poll_thread::WAKER)?;

        let mut shared = PeerShared::new(options, core, metrics, storage, waker);
        shared.first_membership = ensemble.zab.ensemble.version();
        shared.auth = features.peer_auth.clone();
        if let Some(config) = &features.config {
            configure_peers(&mut shared, config);
        }
        let shared = Arc::new(shared);
        context.supervisor().on_halt(&shared, PeerShared::stop);

        let thread = PollThread::new(shared.clone(), poll, listeners)?;
        Ok(PeerPorts { shared, thread })
    }

    /// Starts accepting peers. If recovery found a `hole` in the log, also starts fetching it from
    /// them.
    pub(crate) fn start(self, hole: Option<Hole>) -> io::Result<(Arc<PeerShared>, Member)> {
        let PeerPorts { shared, thread } = self;
        let thread = shared
            .core
            .supervisor
            .spawn("peers", move || thread.run())?;

        if let Some(hole) = hole {
            let peers = Arc::downgrade(&shared);
            shared
                .core
                .supervisor
                .spawn("lost-txns", move || lost_txns::fetch(&peers, &hole))?;
        }
        Ok((shared, thread))
    }
}

fn configure_clients(port: &ClientPort, config: &Configuration) -> io::Result<()> {
    if config.keeper_extensions {
        port.keeper.enable();
    }
    if config.sessions.local_sessions && config.ensemble.is_some() {
        let weight = config.client.throttle.local_session_weight;
        lock(&port.throttle)
            .throttle
            .set_local_session_weight(weight);
    }
    if let Some(options) = config.path_stats.clone() {
        let stats = PathStats::start(options, &port.core.supervisor)?;
        port.path_stats.get_or_init(|| stats);
    }
    Ok(())
}

fn configure_peers(peers: &mut PeerShared, config: &Configuration) {
    if let Some(count) = config.tracked_messages {
        peers.tracked_messages.get_or_init(|| count);
    }
    if let Some(ensemble) = &config.ensemble {
        let tick = Duration::from_millis(config.sessions.tick_time_ms.into());
        peers.lag_limit = tick * ensemble.sync_limit_ticks;
        peers.ping_interval = tick / 2;
        peers.server.history.backlog.set_sync_limit(peers.lag_limit);
        peers.observer_port = ensemble.observer_master_port;
        peers.oracle_path.clone_from(&config.oracle_path);
    }
}
