//! The threads of a started server, and the order in which they stop.

use super::Leadership;
use super::components::Context;
use crate::admin::incident;
use crate::client::port::ClientPort;
use crate::http::{HttpServer, Workers};
use crate::observability::audit_log::{AuditQueue, ServerEvent};
use crate::peer::shared::PeerShared;
use crate::shared::core_message::CoreMessage;
use crate::shared::server_state::ServerState;
use crate::util::clock::Clock;
use crate::util::supervisor::Failure;
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_machine::thread::Member;
use oxkeeper_machine::time::Duration;
use oxkeeper_replica::Event;
use oxkeeper_replica::admission_io::AdmissionEvent;
use oxkeeper_replica::auth::SessionPasswords;
use oxkeeper_replica::internal::LeaseEvent;
use oxkeeper_replica::output::Mode;
use std::net::SocketAddr;

/// One run of a server. Dropping it leaves the threads running.
pub(crate) struct Instance {
    pub(super) context: Context,
    pub(super) port: Arc<ClientPort>,
    pub(super) io_threads: Vec<Member>,
    pub(super) peers: Option<(Arc<PeerShared>, Member)>,
    pub(super) core_thread: Member,
    pub(super) disk_thread: Member,
    pub(super) snapshot_thread: Member,
    pub(super) audit: Option<Arc<AuditQueue>>,
    pub incidents: Arc<incident::Service>,
    pub(super) http: Option<HttpServer>,
    pub session_passwords: SessionPasswords,
    pub client_address: Option<SocketAddr>,
    pub secure_client_address: Option<SocketAddr>,
}

impl Instance {
    pub(crate) fn state(&self) -> &Arc<ServerState> {
        &self.context.server
    }

    pub(crate) fn limit_watch_memory(&self, bytes: u64) {
        let fixed = &self.context.core.memory.fixed_watches_max;
        fixed.store(bytes, oxkeeper_machine::sync::atomic::Ordering::Relaxed);
    }

    pub(crate) fn ledger(&self) -> [u64; 5] {
        let ledger = &self.context.core.memory.ledger;
        crate::shared::memory::Use::ALL.map(|by| ledger.used_by(by))
    }

    pub(crate) fn leadership(&self) -> Leadership {
        Leadership(self.context.core.clone())
    }

    pub(crate) fn admin_port(&self) -> Option<u16> {
        self.http.as_ref()?.admin_port
    }

    pub(crate) fn failure(&self) -> Option<Failure> {
        self.context.supervisor().failure()
    }

    pub(crate) fn log_slow_requests(&self, threshold: Duration) {
        self.context.metrics.slow_log.set_threshold(threshold);
    }

    /// Breaks the reference cycles of a server whose threads were killed from outside, as the
    /// simulator does.
    pub(crate) fn abandon(self) {
        self.context.core.abandon();
    }

    /// Stops cleanly and joins all threads.
    pub(crate) fn stop(self) -> Option<Failure> {
        self.drain(Workers::Join);
        self.kill()
    }

    /// Stops without draining the core or closing the log, and joins all threads.
    pub(crate) fn kill(self) -> Option<Failure> {
        self.context.halt_and_join();
        self.failure()
    }

    /// Stops cleanly, but does not wait for helper threads, which may be stuck in a name lookup or
    /// a connect.
    pub(crate) fn stop_before_exit(self) {
        self.drain(Workers::Detach);
        // Freeing millions of znodes takes seconds. A simulated exit frees nothing by itself.
        if !oxkeeper_machine::is_simulated() {
            std::mem::forget(self);
        }
    }

    /// Stops taking requests, drains the core, then flushes the log. Sessions survive in the log.
    /// A leader first tries to transfer its role, for at most three seconds.
    fn drain(&self, workers: Workers) {
        let supervisor = self.context.supervisor();
        if supervisor.is_halted() {
            return;
        }

        self.incidents.on_stopping();
        if self.context.server.role() == Mode::Leader {
            self.leadership().transfer_before_stop();
        }

        self.context.server.stopping.store(true, Relaxed);
        if let Some(audit) = &self.audit {
            audit.tell(Clock::wall(), ServerEvent::Stopping);
        }
        if let Some(http) = &self.http {
            supervisor.join(http.stop(workers));
        }

        self.port.io.iter().for_each(|io| io.wake());
        self.io_threads
            .iter()
            .for_each(|thread| supervisor.join(*thread));
        self.port.sasl_workers.stop();

        if let Some((peers, thread)) = &self.peers {
            self.context
                .core
                .run_to_completion(Event::Lease(LeaseEvent::Stopping));
            peers.stop();
            supervisor.join(*thread);
            self.context
                .core
                .enqueue(Event::Admission(AdmissionEvent::Stopping));
        }

        self.context.core.enqueue(CoreMessage::Stop);
        supervisor.join(self.core_thread);
        // After a panic the core still exists, and would keep the snapshot thread waiting.
        if supervisor.is_halted() {
            return;
        }

        self.context.disk.stop();
        supervisor.join(self.disk_thread);
        // Its job channel closed when the core ended.
        supervisor.join(self.snapshot_thread);

        self.incidents.store_journal();
        if let Some(audit) = &self.audit {
            audit.end();
        }
    }
}
