//! The state shared by the I/O threads, and the handles through which other threads reach them.

use super::admission::{ConnectionCounts, ConnectionLimit};
use super::descriptor_budget::DescriptorBudget;
use super::keeper::KeeperSupport;
use super::sasl::{ClientSasl, Workers};
use super::throttle::Gate;
use crate::observability::metrics::Metrics;
use crate::observability::path_stats::PathStats;
use crate::peer::address::resolve;
use crate::shared::connection::handle::{ConnectionHandle, Notice};
use crate::shared::core_queue::CoreQueue;
use crate::shared::options::{ClientPortOptions, SLICE_BYTES};
use crate::shared::server_state::ServerState;
use crate::shared::views::Views;
use crate::util::lock::lock;
use hashbrown::HashMap;
use oxkeeper_machine::net::{TcpStream, Waker};
use oxkeeper_machine::sync::atomic::{AtomicBool, AtomicUsize};
use oxkeeper_machine::sync::mpsc::Sender;
use oxkeeper_machine::sync::{Arc, Mutex};
use oxkeeper_proto::frame::FourLetterWord;
use oxkeeper_replica::output::Mode;
use oxkeeper_types::ConnId;
use oxkeeper_types::ensemble::HostPort;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::OnceLock;

/// Work that other threads queue for an I/O thread.
#[derive(Default)]
pub struct Inbox {
    /// Accepted by another thread, to be served by this one.
    pub accepted: Vec<(TcpStream, SocketAddr)>,
    /// Connections whose outboxes have become non-empty.
    pub dirty: Vec<ConnId>,
    /// The client port has a new address.
    pub moved: bool,
    /// The thread is blocked in its poll and must be woken.
    sleeps: bool,
}

/// Other threads' handle to an I/O thread.
pub struct IoHandle {
    pub inbox: Mutex<Inbox>,
    pub waker: Waker,
}

impl IoHandle {
    /// Notifies the thread that these connections have new output.
    pub fn tell(&self, dirty: &mut Vec<ConnId>) {
        if dirty.is_empty() {
            return;
        }
        self.put(|inbox| inbox.dirty.append(dirty));
    }

    pub fn give(&self, socket: TcpStream, peer: SocketAddr) {
        self.put(|inbox| inbox.accepted.push((socket, peer)));
    }

    /// Wakes the thread only if it sleeps; otherwise it checks the inbox before its next poll.
    fn put(&self, fill: impl FnOnce(&mut Inbox)) {
        let mut inbox = lock(&self.inbox);
        fill(&mut inbox);
        let sleeps = std::mem::take(&mut inbox.sleeps);
        drop(inbox);
        if sleeps {
            self.wake();
        }
    }

    /// For the I/O thread, before it polls. Returns false if the inbox has work.
    pub fn may_sleep(&self) -> bool {
        let mut inbox = lock(&self.inbox);
        inbox.sleeps = inbox.dirty.is_empty() && inbox.accepted.is_empty() && !inbox.moved;
        inbox.sleeps
    }

    /// For the I/O thread: empties the inbox.
    pub fn take(&self) -> Inbox {
        std::mem::take(&mut *lock(&self.inbox))
    }

    pub fn wake(&self) {
        if let Err(error) = self.waker.wake() {
            // The poll has a timeout, so the work is only delayed.
            tracing::warn!("cannot wake an I/O thread: {error}");
        }
    }
}

/// A four-letter word for the admin thread.
pub struct Command {
    pub link: Arc<ConnectionHandle>,
    pub word: FourLetterWord,
    /// The eight-byte argument of `stmk`.
    pub mask: Option<i64>,
}

/// The client port.
pub struct ClientPort {
    pub serving: Arc<ServerState>,
    pub core: Arc<CoreQueue>,
    pub metrics: Arc<Metrics>,
    pub options: ClientPortOptions,
    pub io: Vec<IoHandle>,
    /// The current or pending address of the plaintext port.
    address: Mutex<Option<SocketAddr>>,
    pub admission: Mutex<ConnectionCounts>,
    pub(crate) descriptors: DescriptorBudget,
    pub(crate) sasl: Option<ClientSasl>,
    pub(crate) sasl_workers: Workers,
    pub throttle: Mutex<Gate>,
    pub(crate) path_stats: OnceLock<Arc<PathStats>>,
    pub(crate) keeper: KeeperSupport,
    pub(crate) views: Views,
    /// The work that a connection may do before the others get their turn; see
    /// [`oxkeeper_replica::read`].
    pub(crate) turn_work_max: usize,
    /// Whether the core takes pipelined reads.
    pub(crate) pipelines_reads: AtomicBool,
    /// Whether some large read holds the `Precedence`, and so may outgrow its share of the buffers.
    pub(super) is_precedence_taken: Arc<AtomicBool>,
    /// The admin thread's queue.
    pub admin: Sender<Command>,
    /// Every open connection, for `cons`.
    pub links: Mutex<HashMap<ConnId, Arc<ConnectionHandle>, foldhash::fast::FixedState>>,
    /// Requests in flight in the core, over all connections.
    pub outstanding: AtomicUsize,
    pub(crate) has_flush_delay: AtomicBool,
    /// Bytes of large requests in flight.
    pub large_bytes: AtomicUsize,
}

impl ClientPort {
    /// Closes a connection, so that its session moves to another server.
    pub(crate) fn shed(&self, link: &ConnectionHandle) {
        link.outbox
            .put(|waiting| waiting.notices.push(Notice::Done));
        self.io[link.thread].tell(&mut vec![link.conn]);
    }

    pub fn new(
        serving: Arc<ServerState>,
        core: Arc<CoreQueue>,
        metrics: Arc<Metrics>,
        options: ClientPortOptions,
        io: Vec<IoHandle>,
        admin: Sender<Command>,
    ) -> ClientPort {
        let gate = Gate::new(options.throttle, serving.started, serving.options.seed);
        ClientPort {
            descriptors: DescriptorBudget::new(serving.role() != Mode::Standalone),
            keeper: KeeperSupport::new(serving.role() == Mode::Standalone),
            serving,
            core,
            metrics,
            options,
            io,
            address: Mutex::default(),
            path_stats: OnceLock::new(),
            views: Views::default(),
            turn_work_max: SLICE_BYTES,
            pipelines_reads: AtomicBool::new(false),
            is_precedence_taken: Arc::default(),
            admission: Mutex::default(),
            sasl: None,
            sasl_workers: Workers::default(),
            throttle: Mutex::new(gate),
            admin,
            links: Mutex::default(),
            outstanding: AtomicUsize::new(0),
            has_flush_delay: AtomicBool::new(false),
            large_bytes: AtomicUsize::new(0),
        }
    }

    /// Counts a new connection against the limits, or returns the limit that refuses it.
    pub(super) fn admit(&self, client: IpAddr) -> Result<(), ConnectionLimit> {
        let mut admission = lock(&self.admission);
        self.descriptors.check(admission.total)?;
        if !admission.has_room_for(client, self.core.memory.admits_connection()) {
            return Err(ConnectionLimit::Memory {
                max: admission.total,
            });
        }

        admission.admit(
            client,
            self.options.connections_max,
            self.options.connections_per_address_max,
        )
    }

    /// Whether connections are held open while the ensemble elects a leader. Without a leader no
    /// request gets a response, so that no client trusts its session for longer than with ZooKeeper.
    /// The core closes or wakes the connection when the hold ends.
    #[inline]
    pub(super) fn is_held(&self) -> bool {
        self.serving.role() == Mode::Looking
    }

    /// Wakes the waiting writes for which there is room now.
    #[inline]
    pub(crate) fn admit_writes(&self) {
        let CoreQueue { writes, memory, .. } = &*self.core;
        if writes.has_waiters() {
            let now = self.serving.clock.monotonic();
            for (thread, conn) in writes.grant(memory, &self.serving.history.backlog, now) {
                self.io[thread].tell(&mut vec![conn]);
            }
        }
    }

    /// Starts the `sasl-N` threads if the port's mechanism needs them.
    pub(crate) fn start_sasl_workers(self: &Arc<ClientPort>) -> io::Result<()> {
        let Some(sasl) = self
            .sasl
            .as_ref()
            .filter(|sasl| sasl.mechanism().may_block())
        else {
            return Ok(());
        };

        for index in 0..self.io.len().min(Workers::THREADS_MAX) {
            let port = self.clone();
            let acceptor = sasl.acceptor.clone();
            self.core
                .supervisor
                .spawn(format!("sasl-{index}"), move || {
                    let wake = |thread: usize, conn| port.io[thread].tell(&mut vec![conn]);
                    port.sasl_workers.run(&acceptor, wake);
                })?;
        }
        Ok(())
    }

    /// [`ClientSasl::verify_password`] for logins over HTTP. `None` if SASL is off.
    pub fn verify_sasl_password(&self, user: &str, password: &str) -> Option<String> {
        self.sasl.as_ref()?.verify_password(user, password)
    }

    /// If the write extensions are lost, wakes all connections, so that those which rely on them
    /// close.
    pub(crate) fn on_new_leader(&self, accepts_writes: bool) {
        if self.keeper.on_new_leader(accepts_writes) {
            self.wake_all();
        }
    }

    /// Gives every connection a turn.
    pub(crate) fn wake_all(&self) {
        let mut connections: Vec<_> = lock(&self.links)
            .values()
            .map(|link| (link.thread, link.conn))
            .collect();
        connections.sort_unstable();
        connections
            .into_iter()
            .for_each(|(thread, conn)| self.io[thread].tell(&mut vec![conn]));
    }

    /// Removes one slice of a closed connection's watches. Returns whether they are all gone.
    pub(crate) fn close_watches(&self, conn: ConnId) -> bool {
        const WATCH_WORK: usize = 256;
        lock(&self.serving.watches).close_within(conn, self.turn_work_max.div_ceil(WATCH_WORK))
    }

    pub fn address(&self) -> Option<SocketAddr> {
        *lock(&self.address)
    }

    pub fn listens_at(&self, address: Option<SocketAddr>) {
        *lock(&self.address) = address;
    }

    /// Moves the port to its address in a new membership, and keeps existing connections
    /// (ZooKeeper's `ServerCnxnFactory.reconfigure`). It uses a new thread, because name resolution
    /// may block.
    pub fn move_by_list(self: &Arc<ClientPort>, to: HostPort) {
        let port = self.clone();
        let work = move || match resolve("client address", &to) {
            Ok(address) => port.move_to(address),
            Err(error) => tracing::error!(
                "cannot move the client port to its address in the new membership, keeping the \
                 old one: {error}"
            ),
        };

        if let Err(error) = self.core.supervisor.spawn("client-port", work) {
            tracing::error!(
                "cannot start a thread to move the client port: {error}. Restart the server to \
                 move it."
            );
        }
    }

    fn move_to(&self, address: SocketAddr) {
        if self.address() != Some(address) {
            self.listens_at(Some(address));
            self.io[0].put(|inbox| inbox.moved = true);
        }
    }

    /// Sends the complete response to a command, then closes the connection.
    pub(crate) fn respond(&self, command: Command, text: &str) {
        let link = command.link;
        let was_empty = link.outbox.put(|waiting| {
            waiting.bytes.extend_from_slice(text.as_bytes());
            waiting.notices.push(Notice::Done);
        });
        if was_empty {
            self.io[link.thread].tell(&mut vec![link.conn]);
        }
    }
}
