//! The handle of an embedded server.

use super::builder::Launched;
use super::{Error, ServerBuilder, wait_for};
use crate::admin::prometheus;
use crate::shared::server_state::ServerState;
use crate::startup::{Instance, Leadership, StartError};
use crate::util::supervisor::Failure;
use oxkeeper_client::blocking::{Client, Options};
use oxkeeper_client::{ClientError, SessionId};
use oxkeeper_machine::sync::Arc;
use oxkeeper_replica::output::Mode;
use oxkeeper_storage::DirLock;
use std::fmt;
use std::io::ErrorKind::AddrInUse;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

/// A server that runs on its own threads in this process. Dropping it stops it.
///
/// It never exits the process, and installs no signal handler, panic hook or `tracing` subscriber.
/// All methods block, and none needs an async runtime. The [crate documentation](crate) has an
/// example.
pub struct Server {
    builder: ServerBuilder,
    running: Option<(Instance, Option<DirLock>)>,
    client_address: Option<SocketAddr>,
    secure_client_address: Option<SocketAddr>,
    /// The failure of the last run, once it is stopped.
    failure: Option<Failure>,
    warnings: Vec<String>,
}

const REBIND_RETRIES: u32 = 100;
const REBIND_PAUSE: Duration = Duration::from_millis(20);

/// The role of a running server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Role {
    /// Not a member of an ensemble.
    Standalone,
    /// Leads a quorum.
    Leader,
    /// A voter that is synchronised with the leader.
    Follower,
    /// A non-voting member that is synchronised with the leader.
    Observer,
    /// Has no leader, and serves only read-only clients.
    ReadOnly,
    /// Has no leader, or is still synchronising.
    Looking,
}

impl Server {
    /// The options of a standalone server in memory, on a free loopback port.
    pub fn builder() -> ServerBuilder {
        ServerBuilder::default()
    }

    /// `host:port` for any ZooKeeper client. It names the TLS port if there is no other.
    pub fn connect_string(&self) -> String {
        let Some(mut address) = self.client_address.or(self.secure_client_address) else {
            return String::new();
        };
        if address.ip().is_unspecified() {
            address.set_ip(IpAddr::V4(Ipv4Addr::LOCALHOST));
        }
        address.to_string()
    }

    /// The address that `clientPort` was bound to at the last start.
    pub fn client_address(&self) -> Option<SocketAddr> {
        self.client_address
    }

    /// The address that `secureClientPort` was bound to at the last start.
    pub fn secure_client_address(&self) -> Option<SocketAddr> {
        self.secure_client_address
    }

    /// The configuration's warnings at the last start, such as unknown keys.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// The port of the AdminServer, while it runs. As in ZooKeeper, a server starts without it if
    /// its port is in use.
    pub fn admin_port(&self) -> Option<u16> {
        self.instance().ok()?.admin_port()
    }

    /// Waits until the server is serving, and opens a session with a blocking client, without TLS
    /// or credentials.
    pub fn connect(&self) -> Result<Client, Error> {
        self.wait_until_serving()?;
        Ok(Client::connect(&self.connect_string(), Options::default())?)
    }

    /// `None` if the server is stopped or has failed.
    pub fn role(&self) -> Option<Role> {
        Some(match self.instance().ok()?.state().role() {
            Mode::Standalone => Role::Standalone,
            Mode::Leader => Role::Leader,
            Mode::Follower => Role::Follower,
            Mode::Observer => Role::Observer,
            Mode::ReadOnly => Role::ReadOnly,
            Mode::Looking => Role::Looking,
        })
    }

    /// Whether the server accepts sessions.
    pub fn is_serving(&self) -> bool {
        self.instance()
            .is_ok_and(|instance| instance.state().is_serving())
    }

    /// Waits up to 30 seconds until the server accepts sessions.
    pub fn wait_until_serving(&self) -> Result<(), Error> {
        wait_for("the server to join a quorum", || {
            Ok(self.instance()?.state().is_serving().then_some(()))
        })
    }

    /// Ends a session as its timeout would: its ephemeral nodes are deleted, and its client learns
    /// of the expiry when it reconnects.
    ///
    /// This resumes the session on a second connection and closes it, so the client port must work
    /// without TLS or credentials. It does nothing if the session has already ended.
    pub fn expire_session(&self, session: SessionId) -> Result<(), Error> {
        if session == SessionId::NONE {
            return Ok(());
        }

        wait_for("the session to expire", || {
            self.wait_until_serving()?;
            let resume = Some((session, self.instance()?.session_passwords.issue(session)));
            // The owner may take the session back before the close arrives, so only a refused
            // resume proves the expiry.
            match Client::connect(
                &self.connect_string(),
                Options {
                    resume,
                    ..Options::default()
                },
            )
            .and_then(|client| client.close())
            {
                Err(ClientError::SessionExpired { .. }) => Ok(Some(())),
                Ok(()) | Err(ClientError::ConnectionLost { .. } | ClientError::Server { .. }) => {
                    Ok(None)
                }
                Err(error) => Err(error.into()),
            }
        })
    }

    /// Why the server stopped by itself since its last start, if it did.
    ///
    /// A failed server acknowledges no further write and closes its ports.
    /// [`restart`](Self::restart) starts it again.
    pub fn failure(&self) -> Option<Failure> {
        self.running
            .as_ref()
            .map_or_else(|| self.failure.clone(), |(instance, _)| instance.failure())
    }

    /// Stops cleanly, as on SIGTERM: a leader transfers its role, and the log is flushed. Sessions
    /// survive in the log.
    ///
    /// It returns when all threads have ended and the tree is freed, with the
    /// [`failure`](Self::failure) if there was one. It does nothing to a stopped server.
    pub fn stop(&mut self) -> Result<(), Failure> {
        self.end(Instance::stop);
        self.failure.clone().map_or(Ok(()), Err)
    }

    /// Stops abruptly, as on SIGKILL: there is no leader transfer, and writes that are still queued
    /// are dropped.
    pub fn kill(&mut self) {
        self.end(Instance::kill);
    }

    /// Starts again with the same data and ports, after a clean stop if the server is running. A
    /// port that you set to 0 may change.
    pub fn restart(&mut self) -> Result<(), Error> {
        self.end(Instance::stop);

        // A child process that another thread has just forked holds the old listener until its
        // `exec`.
        let mut retries = if self.client_address.or(self.secure_client_address).is_some() {
            REBIND_RETRIES
        } else {
            0
        };
        loop {
            match self.builder.launch() {
                Err(Error::Start(StartError::Listen { error, .. }))
                    if error.kind() == AddrInUse && retries > 0 =>
                {
                    retries -= 1;
                    oxkeeper_machine::thread::sleep(REBIND_PAUSE);
                }
                launched => return launched.map(|launched| self.attach(launched)),
            }
        }
    }

    pub(super) fn new(builder: ServerBuilder) -> Server {
        Server {
            builder,
            running: None,
            client_address: None,
            secure_client_address: None,
            failure: None,
            warnings: Vec::new(),
        }
    }

    pub(super) fn attach(
        &mut self,
        Launched {
            instance,
            lock,
            warnings,
        }: Launched,
    ) {
        self.warnings = warnings;
        self.client_address = instance.client_address;
        self.secure_client_address = instance.secure_client_address;
        self.running = Some((instance, lock));
        self.failure = None;
    }

    fn end(&mut self, stop: fn(Instance) -> Option<Failure>) {
        if let Some((instance, _lock)) = self.running.take() {
            self.failure = stop(instance);
        }
    }

    pub(crate) fn instance(&self) -> Result<&Instance, Error> {
        match (self.failure(), &self.running) {
            (Some(failure), _) => Err(failure.into()),
            (None, Some((instance, _))) => Ok(instance),
            (None, None) => Err(Error::Stopped),
        }
    }
}

/// For the binary and the simulator, on a server that they have not stopped.
#[doc(hidden)]
impl Server {
    pub fn state(&self) -> &Arc<ServerState> {
        self.started().state()
    }

    pub fn leadership(&self) -> Leadership {
        self.started().leadership()
    }

    /// Limits the memory of watches whatever the memory limit. 0 ends that.
    pub fn limit_watch_memory(&self, bytes: u64) {
        self.started().limit_watch_memory(bytes);
    }

    /// The bytes in the ledger for data, writes, buffers, snapshots and caches. Not API.
    #[doc(hidden)]
    pub fn ledger(&self) -> [u64; 5] {
        self.started().ledger()
    }

    pub fn log_slow_requests(&self, threshold: Duration) {
        self.started().log_slow_requests(threshold);
    }

    /// A function that returns the metrics in Prometheus's format, or `None` if the core does not
    /// respond.
    pub fn metrics_reader(&self) -> Box<dyn Fn() -> Option<String> + Send + Sync> {
        let service = self.started().incidents.clone();
        Box::new(move || prometheus::render(&service.reporter, &service.info, &[]))
    }

    /// Flushes the log as `stop` does, and leaves the helper threads and the memory to the
    /// process's exit.
    pub fn stop_before_exit(mut self) {
        self.running
            .take()
            .into_iter()
            .for_each(|(instance, _)| instance.stop_before_exit());
    }

    /// Frees a server whose threads the simulator has killed.
    pub fn abandon(mut self) {
        self.running
            .take()
            .into_iter()
            .for_each(|(instance, _)| instance.abandon());
    }

    fn started(&self) -> &Instance {
        &self.running.as_ref().expect("the server is running").0
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // The simulator drops a server only when it kills its process, and then no thread can be
        // waited for.
        if !oxkeeper_machine::is_simulated() {
            self.end(Instance::stop);
        }
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server")
            .field("address", &self.connect_string())
            .field("role", &self.role())
            .finish_non_exhaustive()
    }
}
