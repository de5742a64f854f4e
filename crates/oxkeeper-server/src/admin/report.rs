//! Gathers the server's status from all its threads as plain values, independent of any output
//! format.

use crate::client::port::{ClientPort, Command};
use crate::observability::metrics::{Metrics, SummaryView};
use crate::shared::connection::handle::ConnectionHandle;
use crate::shared::core_message::CoreMessage;
use crate::shared::core_queue::CoreQueue;
use crate::shared::server_state::ServerState;
use crate::util::lock::lock;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_machine::sync::mpsc::channel;
use oxkeeper_machine::sync::{Arc, MutexGuard};
use oxkeeper_machine::time::Duration;
use oxkeeper_replica::namespaces::NamespaceFigures;
use oxkeeper_replica::output::Mode;
use oxkeeper_replica::report::Report as CoreReport;
use oxkeeper_replica::session::ExpiryBuckets;
use oxkeeper_replica::{Now, WatchTable};
use oxkeeper_tree::{QuotaTotals, Tree};
use oxkeeper_types::{Millis, OpCode, SessionId, Zxid};
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// How long to wait for the core, which responds between two batches.
const CORE_TIMEOUT: Duration = Duration::from_secs(10);

/// The nodes or watches that a report copies per acquisition of a lock.
const SLICE_ITEMS: usize = 1000;

/// The sources of all reports.
pub struct Reporter {
    pub serving: Arc<ServerState>,
    pub port: Arc<ClientPort>,
    pub core: Arc<CoreQueue>,
    /// The counters, which can be read directly.
    pub metrics: Arc<Metrics>,
}

/// The statistics of one connection.
#[derive(Clone, Copy, Debug)]
pub struct Connection {
    pub peer: SocketAddr,
    /// 0 without a session.
    pub session: i64,
    pub timeout_ms: i32,
    /// Wall clock.
    pub established: i64,
    pub received: u64,
    pub sent: u64,
    /// Requests in flight.
    pub outstanding: u32,
    pub last_op: i32,
    /// -1 before the first request.
    pub last_xid: i64,
    pub last_zxid: i64,
    /// The wall-clock time of the last response, and its latency.
    pub last_response: i64,
    pub last_latency: i64,
    pub latency_min: i64,
    pub latency_mean: i64,
    pub latency_max: i64,
}

/// The summary that `srvr` reports.
#[derive(Debug)]
pub struct Status {
    pub mode: Mode,
    /// The latency of all requests, in milliseconds.
    pub latency: SummaryView,
    pub packets_received: u64,
    pub packets_sent: u64,
    pub connections: usize,
    pub outstanding: usize,
    pub zxid: Zxid,
    pub nodes: usize,
}

/// Sessions and their ephemeral nodes.
#[derive(Debug)]
pub struct Sessions {
    pub core: CoreReport,
    pub now: Now,
    pub timeouts: BTreeMap<SessionId, Millis>,
    pub ephemerals: Vec<(SessionId, Vec<String>)>,
}

/// The values that take a lock or a query to the core. Plain counters are in [`Reporter::metrics`].
#[derive(Debug)]
pub struct MetricsSnapshot {
    pub core: CoreReport,
    pub status: Status,
    pub tree: TreeFigures,
    /// The connection throttle's drop probability.
    pub drop_chance: f64,
    pub watches: usize,
    /// Milliseconds since start-up, and since this server became the leader.
    pub uptime: i64,
    pub leader_uptime: i64,
    pub reads: BTreeMap<Box<str>, NamespaceFigures>,
    pub quota_refusals: BTreeMap<String, u64>,
}

#[doc(hidden)]
pub use MetricsSnapshot as Figures;

#[derive(Debug)]
pub struct TreeFigures {
    pub approximate_data_size: i64,
    pub ephemerals: usize,
    pub sessions: usize,
    pub digest_mismatches: u64,
    pub quotas: BTreeMap<String, QuotaTotals>,
}

impl Reporter {
    pub(crate) fn recovery_mismatch(&self) -> Option<Zxid> {
        self.serving.handover.read().tree.recovery_mismatch()
    }

    /// What an operator must know about a server that serves nevertheless.
    pub(crate) fn warning(&self) -> Option<String> {
        let zxid = self.recovery_mismatch()?;
        Some(format!(
            "its data does not match its digests from zxid {zxid} on, so writes may be missing"
        ))
    }

    pub fn is_serving(&self) -> bool {
        self.serving.is_serving()
    }

    pub fn mode(&self) -> Mode {
        self.serving.role()
    }

    /// Queries the core. `None` if it has stopped or does not respond in time.
    pub(crate) fn core(&self) -> Option<CoreReport> {
        let (to, from) = channel();
        self.core.enqueue(CoreMessage::Report(to));
        from.recv_timeout(CORE_TIMEOUT).ok()
    }

    /// As of the last query to the core; `None` if local sessions are off.
    pub(crate) fn local_sessions(&self) -> Option<ExpiryBuckets> {
        lock(&self.metrics.quorum.local_sessions).clone()
    }

    /// All connections, ordered by connection ID.
    pub fn connections(&self) -> Vec<Connection> {
        self.links().iter().map(|link| connection(link)).collect()
    }

    /// The connections of the plaintext port and of the TLS port.
    pub(crate) fn connections_by_port(&self, info: &super::ServerInfo) -> [Vec<Connection>; 2] {
        let mut by_port = [Vec::new(), Vec::new()];
        for link in self.links() {
            let is_secure = link.local_port.map(i32::from) == Some(info.secure_client_port);
            by_port[usize::from(is_secure)].push(connection(&link));
        }
        by_port
    }

    /// Resets the connection statistics, for `crst`.
    pub fn reset_connections(&self) {
        self.links().iter().for_each(|link| link.figures.reset());
    }

    /// Resets the server statistics, for `srst`.
    pub fn reset_figures(&self) {
        self.metrics.io.iter().for_each(|io| io.reset());
    }

    fn links(&self) -> Vec<Arc<ConnectionHandle>> {
        let mut links: Vec<Arc<ConnectionHandle>> =
            lock(&self.port.links).values().cloned().collect();
        links.sort_by_key(|link| link.conn);
        links
    }

    pub fn status(&self) -> Status {
        let mode = self.mode();
        let latency = self.metrics.latency();
        let metrics = &self.metrics;

        // A leader reports its epoch's first zxid, which no transaction has
        // (`Leader.startZkServer`), as do learners that get its snapshot. ZooKeeper also sets it on
        // the tree and sends it in responses, so other followers refuse a client that has seen it
        // until the next write. Here it appears only in reports.
        let began = metrics.peers.epoch_began.load(Relaxed);
        let state = self.serving.handover.read();

        Status {
            mode,
            latency,
            packets_received: metrics.total(|m| &m.packets_received),
            packets_sent: metrics.total(|m| &m.packets_sent),
            // Includes connections without a session, such as this command's.
            connections: lock(&self.port.links).len(),
            outstanding: self.port.outstanding.load(Relaxed),
            zxid: state.tree.last_processed().max(Zxid(began)),
            nodes: state.tree.node_count(),
        }
    }

    /// `None` during shutdown, or if the leader replaces the tree meanwhile.
    pub fn sessions(&self) -> Option<Sessions> {
        let core = self.core()?;
        let (view, timeouts, owners) = {
            let tree = &self.serving.handover.read().tree;
            let owners: Vec<_> = tree
                .sessions_with_ephemerals()
                .map(|id| (id, tree.ephemerals_cursor(id)))
                .collect();
            (
                self.port.views.pin(tree),
                tree.sessions().iter().collect::<Vec<_>>(),
                owners,
            )
        };

        let mut ephemerals = Vec::new();
        for (owner, mut cursor) in owners {
            let mut paths = Vec::with_capacity(cursor.remaining());
            while cursor.remaining() > 0 {
                self.serving.yield_to_waiters();
                let state = self.serving.handover.read();
                let tree = state.tree.view(view.id)?;
                for node in std::iter::from_fn(|| tree.next(&mut cursor)).take(SLICE_ITEMS) {
                    let mut path = String::new();
                    tree.write_path(node, &mut path);
                    paths.push(path);
                }
            }
            ephemerals.push((owner, paths));
        }

        Some(Sessions {
            core,
            now: self.serving.clock.now(),
            timeouts: timeouts.into_iter().collect(),
            ephemerals,
        })
    }

    /// Like [`WatchTable::by_path`], in slices. A watch that is set or fires meanwhile may or may
    /// not be listed.
    pub(crate) fn watches_by_path(&self) -> Vec<(String, Vec<SessionId>)> {
        let slots = self.watches().path_slot_count();
        let mut all = Vec::new();
        let mut slot = 0;

        while slot < slots {
            self.serving.yield_to_waiters();
            all.reserve(SLICE_ITEMS);
            let table = self.watches();
            let mut items = 0;
            while slot < slots && items < SLICE_ITEMS {
                let entry = table.data_watchers_in_slot(slot);
                slot += 1;
                items += entry.as_ref().map_or(1, |(_, sessions)| sessions.len());
                all.extend(entry.map(|(path, sessions)| (path.to_owned(), sessions)));
            }
        }

        all.sort_unstable();
        // A path that was watched anew may have moved to a later slot.
        all.dedup_by(|later, earlier| later.0 == earlier.0);
        all
    }

    /// The same for [`WatchTable::by_session`].
    pub(crate) fn watches_by_session(&self) -> BTreeMap<SessionId, Vec<String>> {
        let mut all: BTreeMap<_, _> = self
            .watches()
            .listed_sessions()
            .map(|session| (session, Vec::new()))
            .collect();
        for (path, sessions) in self.watches_by_path() {
            sessions
                .into_iter()
                .for_each(|session| all.entry(session).or_default().push(path.clone()));
        }
        all
    }

    /// `None` during shutdown.
    pub fn figures(&self) -> Option<MetricsSnapshot> {
        let core = self.core()?;
        let status = self.status();
        let now = self.serving.clock.monotonic();

        // One lock at a time: a reading connection takes the state lock, its thread's statistics,
        // then the watches.
        let tree = tree_stats(&self.serving.handover.read().tree);
        let drop_chance = lock(&self.port.throttle).throttle.drop_chance();
        let watches = self.watches().count();
        let quota_refusals = lock(&self.metrics.core.quota_refusals).clone();

        Some(MetricsSnapshot {
            core,
            status,
            tree,
            drop_chance,
            watches,
            uptime: (now - self.serving.started).0,
            leader_uptime: now.0 - self.metrics.peers.leading_since.load(Relaxed),
            reads: self.reads(),
            quota_refusals,
        })
    }

    /// All threads' reads by namespace.
    fn reads(&self) -> BTreeMap<Box<str>, NamespaceFigures> {
        let mut all: BTreeMap<Box<str>, NamespaceFigures> = BTreeMap::new();
        for io in &self.metrics.io {
            for (name, stats) in lock(&io.reads).iter() {
                all.entry(name.into())
                    .and_modify(|sum| sum.merge(stats))
                    .or_insert(*stats);
            }
        }
        all
    }

    /// The digests of recent transactions.
    pub fn digests(&self) -> Vec<(Zxid, u64)> {
        self.serving.handover.read().tree.digest_log().collect()
    }

    /// The content of `/zookeeper/config`.
    pub fn members_text(&self) -> Vec<u8> {
        let state = self.serving.handover.read();
        let config = state
            .tree
            .node(oxkeeper_types::path::CONFIG)
            .and_then(|node| node.data().map(<[u8]>::to_vec));
        config.unwrap_or_default()
    }

    /// The bound plaintext client port, or -1 if there is none.
    pub fn client_port(&self) -> i32 {
        self.port
            .address()
            .map_or(-1, |address| i32::from(address.port()))
    }

    /// Locks the watch table, which blocks clients that use watches.
    pub fn watches(&self) -> MutexGuard<'_, WatchTable> {
        lock(&self.serving.watches)
    }

    /// Sends the response to a command.
    pub(crate) fn respond(&self, command: Command, text: &str) {
        self.port.respond(command, text);
    }
}

fn connection(link: &ConnectionHandle) -> Connection {
    let stats = &link.figures;
    let count = stats.latency_count.load(Relaxed);
    let or_zero = |value: i64| if count == 0 { 0 } else { value };
    Connection {
        peer: link.peer,
        session: stats.session.load(Relaxed),
        timeout_ms: stats.timeout_ms.load(Relaxed),
        established: stats.established.load(Relaxed),
        received: stats.received.load(Relaxed),
        sent: stats.sent.load(Relaxed),
        outstanding: stats.outstanding.load(Relaxed),
        last_op: last_op(stats),
        last_xid: stats.last_xid.load(Relaxed),
        last_zxid: stats.last_zxid.load(Relaxed),
        last_response: stats.last_response.load(Relaxed),
        last_latency: stats.last_latency.load(Relaxed),
        latency_min: or_zero(stats.latency_min.load(Relaxed)),
        latency_mean: or_zero(stats.latency_sum.load(Relaxed) / count.max(1)),
        latency_max: stats.latency_max.load(Relaxed),
    }
}

/// ZooKeeper reports no name for a failed write (`FinalRequestProcessor`). Opcode 0 has none here
/// either.
fn last_op(stats: &crate::shared::connection::handle::ConnectionStats) -> i32 {
    let number = stats.last_op.load(Relaxed);
    let is_write = OpCode::from_number(number).is_some_and(OpCode::is_write);
    if is_write && stats.refused.load(Relaxed) {
        0
    } else {
        number
    }
}

fn tree_stats(tree: &Tree) -> TreeFigures {
    TreeFigures {
        approximate_data_size: tree.approximate_data_size(),
        ephemerals: tree.ephemerals_count(),
        sessions: tree.sessions().len(),
        digest_mismatches: tree.digest_mismatches(),
        quotas: tree.quota_totals(),
    }
}
