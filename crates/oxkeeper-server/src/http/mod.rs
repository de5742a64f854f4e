//! The AdminServer, the web console and the Prometheus port.
//!
//! One thread runs all HTTP connections. Anything that takes a lock or touches a file runs on a
//! small worker pool, so probes get a response while a slow command is in progress. The simulator
//! never starts this layer.

mod attempts;
mod auth;
mod backup;
mod commands;
mod connection;
mod console;
mod listener;
pub(crate) mod options;
mod response;
mod routes;
mod socket;
mod unsent;

pub(crate) use listener::descriptors_needed;
pub use options::HttpOptions;

use crate::admin::report::Reporter;
use crate::admin::{ServerInfo, incident};
use crate::observability::audit_log::AuditQueue;
use crate::peer::shared::PeerShared;
use crate::shared::history::StorageContext;
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::thread::Member;
use std::io;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc};

/// Commands and scrapes that run at the same time.
const WORKERS: usize = 3;

/// The parts of the server that HTTP requests can reach.
#[derive(Clone)]
pub(crate) struct Backend {
    pub reporter: Arc<Reporter>,
    pub info: ServerInfo,
    pub incidents: Arc<incident::Service>,
    pub storage: StorageContext,
    pub peers: Option<Arc<PeerShared>>,
    pub audit: Option<Arc<AuditQueue>>,
}

/// The state of all request handlers.
struct App {
    backend: Backend,
    options: HttpOptions,
    workers: Arc<Semaphore>,
    backups: backup::Limits,
    failures: attempts::Failures,
    unsent: unsent::Unsent,
}

impl App {
    /// Waits for a worker before it queues `work`, so that abandoned requests leave no backlog.
    async fn on_worker<T: Send + 'static>(
        self: &Arc<App>,
        work: impl FnOnce(&App) -> T + Send + 'static,
    ) -> T {
        let permit = self.workers.clone().acquire_owned().await;
        let app = self.clone();
        blocking(move || {
            let _permit = permit;
            work(&app)
        })
        .await
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    tokio::task::spawn_blocking(work)
        .await
        .expect("an HTTP worker panicked")
}

pub(crate) struct HttpServer {
    stop: Arc<mpsc::UnboundedSender<Workers>>,
    thread: Member,
    pub admin_port: Option<u16>,
}

/// What a stop does with workers that are still busy.
pub(crate) enum Workers {
    Join,
    Detach,
}

impl HttpServer {
    /// A port that cannot be bound is logged and skipped. `restore` is the duration of a restore
    /// that preceded this start.
    pub(crate) fn start(
        options: HttpOptions,
        backend: Backend,
        restore: Option<Duration>,
    ) -> io::Result<HttpServer> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            // One more for a snapshot or restore.
            .max_blocking_threads(WORKERS + 1)
            .thread_name("http-worker")
            .build()?;

        if let Some(seconds) = options.quantile_window_s {
            backend.reporter.metrics.windows.set_length(seconds);
        }
        if let Some(took) = restore {
            backend
                .reporter
                .metrics
                .admin
                .restore_ms
                .add(took.as_millis() as u64);
        }

        let backups = backup::Limits::new(&options, restore.is_some());
        let app = Arc::new(App {
            backend,
            options,
            workers: Arc::new(Semaphore::new(WORKERS)),
            backups,
            failures: attempts::Failures::default(),
            unsent: unsent::Unsent::default(),
        });

        let mut admin_port = None;
        {
            let _runtime = runtime.enter();
            if let Some(endpoint) = &app.options.admin
                && let Some(port) = listener::spawn(&app, endpoint, routes::admin(&app))
            {
                admin_port = Some(port);
                if app.options.console.is_some() {
                    app.backend
                        .incidents
                        .console
                        .get_or_init(|| (if endpoint.plaintext { "http" } else { "https" }, port));
                }
                // ZooKeeper's text, which scripts wait for.
                let host = endpoint.address.host();
                let url = &app.options.commands.command_url;
                tracing::info!(
                    "Started AdminServer on address {host}, port {port} and command URL {url}"
                );
            }
            for endpoint in &app.options.prometheus {
                listener::spawn(&app, endpoint, routes::prometheus(&app));
            }
        }

        let (stop, mut stopped) = mpsc::unbounded_channel();
        let supervisor = &app.backend.reporter.core.supervisor;
        let stop = Arc::new(stop);
        // The thread holds the sender too, so that it outlives a dropped handle as the server's
        // other threads do.
        let sender = stop.clone();
        let thread = supervisor.spawn("http", move || {
            let _sender = sender;
            match runtime.block_on(stopped.recv()) {
                Some(Workers::Detach) => runtime.shutdown_background(),
                Some(Workers::Join) | None => drop(runtime),
            }
        })?;
        supervisor.on_halt(&stop, |stop| drop(stop.send(Workers::Join)));

        Ok(HttpServer {
            stop,
            thread,
            admin_port,
        })
    }

    /// Closes the ports and all connections. Returns the thread to join.
    pub(crate) fn stop(&self, workers: Workers) -> Member {
        // Fails only if the thread has already ended.
        let _ = self.stop.send(workers);
        self.thread
    }
}
