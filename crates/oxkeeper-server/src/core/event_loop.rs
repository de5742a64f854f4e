//! The core's loop: passes queued events to the replica and dispatches its effects. It makes no
//! decisions.

use crate::client::port::ClientPort;
use crate::client::sender::send_directly;
use crate::core::budgets::Budgets;
use crate::core::in_flight::InFlight;
use crate::core::leases;
use crate::core::outboxes::Outboxes;
use crate::core::probe::{Connections, Probe};
use crate::core::replica::CoreReplica;
use crate::core::saved_nodes::SavedNodesPause;
use crate::core::transfer::Transfers;
use crate::observability::audit_log::AuditQueue;
use crate::observability::metrics::Metrics;
use crate::peer::outputs::Peers;
use crate::persistence::disk_thread::DiskQueue;
use crate::persistence::snapshot_thread::SnapshotJobs;
use crate::shared::connection::handle::Notice;
use crate::shared::core_message::{CoreMessage, RoundHandler};
use crate::shared::core_queue::CoreQueue;
use crate::shared::history::ReceivedSnapshot;
use crate::shared::server_state::ServerState;
use crate::util::clock::{Moment, millis_between};
use crate::util::lock::lock;
use crate::util::rate_log::RateLog;
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_replica::internal::request_weight;
use oxkeeper_replica::output::Mode;
use oxkeeper_replica::report::DigestMismatch;
use oxkeeper_replica::space::Shortage;
use oxkeeper_replica::{Control, Effects, Event, Now, Replica, State};
use oxkeeper_types::persist::Persist;
use oxkeeper_types::{ConnId, Millis, Zxid};
use std::collections::VecDeque;
use std::mem::take;

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::legacy::core_loop_adapters::CoreLoop;

/// The interval between identical quota warnings (ZooKeeper's `ZooKeeperServer.RATE_LOGGER`).
const QUOTA_LOG_INTERVAL: Millis = Millis(100);

/// The interval between digest mismatch messages after the first (ZooKeeper's
/// `DataTree.RATE_LOGGER`).
const DIGEST_LOG_INTERVAL: Millis = Millis(900_000);

/// The most connections to which the core sends directly.
const DIRECT_SENDS_MAX: usize = 2;

/// The state that the core shares with other threads.
pub struct CoreShare {
    pub serving: Arc<ServerState>,
    pub port: Arc<ClientPort>,
    pub queue: Arc<CoreQueue>,
    pub metrics: Arc<Metrics>,
    pub disk: Arc<DiskQueue>,
    /// `None` if auditing is disabled.
    pub audit: Option<Arc<AuditQueue>>,
}

pub(crate) struct EventLoop<R = Replica> {
    share: CoreShare,
    replica: R,
    snapshots: SnapshotJobs,
    links: Connections,
    outboxes: Outboxes,
    probe: Probe,
    transfers: Transfers,
    /// `None` on a standalone server.
    peers: Option<Peers>,
    /// Snapshots from a leader that wait for the disk thread.
    received: VecDeque<Box<ReceivedSnapshot>>,
    effects: Effects,
    /// Connections with something new in their outboxes, by I/O thread.
    dirty: Vec<Vec<ConnId>>,
    /// A reused buffer for direct sends.
    sending: Vec<u8>,
    quota_log: RateLog,
    digest_log: RateLog,
    /// The first transaction after which the digest differed.
    first_mismatch: Option<Zxid>,
    budgets: Budgets,
    in_flight: InFlight,
    /// When the current round began.
    round_began: Millis,
    saved_pause: SavedNodesPause,
    /// In the current round.
    began_serving: bool,
    /// This member is too far behind, and has sent its clients away.
    is_shedding: bool,
}

impl<R: CoreReplica + 'static> EventLoop<R> {
    pub(crate) fn new(
        share: CoreShare,
        replica: R,
        snapshots: SnapshotJobs,
        peers: Option<Peers>,
    ) -> EventLoop<R> {
        share
            .port
            .pipelines_reads
            .store(replica.serves_reads(), Relaxed);
        EventLoop {
            replica,
            snapshots,
            links: Connections::default(),
            outboxes: Outboxes::new(share.port.clone()),
            probe: Probe::new(
                share.metrics.clone(),
                share.serving.clock,
                share.serving.role(),
            ),
            peers,
            transfers: Transfers::default(),
            received: VecDeque::new(),
            effects: Effects::default(),
            dirty: share.port.io.iter().map(|_| Vec::new()).collect(),
            sending: Vec::new(),
            quota_log: RateLog::new(QUOTA_LOG_INTERVAL),
            digest_log: RateLog::new(DIGEST_LOG_INTERVAL),
            first_mismatch: None,
            budgets: Budgets::default(),
            in_flight: InFlight::new(&share.queue.memory),
            round_began: Millis(0),
            saved_pause: SavedNodesPause::new(share.serving.options.tick),
            began_serving: false,
            is_shedding: false,
            share,
        }
    }

    /// Runs the core thread until a stop event, and dispatches everything queued before it.
    /// Submitting threads may run rounds in between ([`crate::shared::combiner`]).
    pub(crate) fn run(mut self) {
        let serving = self.share.serving.clone();
        let queue = self.share.queue.clone();
        if self.peers.is_some() {
            self.replica.handle(
                &serving.handover.read(),
                serving.clock.now(),
                Event::Start,
                &mut self.effects,
            );
            self.probe.stepped(&self.effects.io, &self.links);
            self.dispatch();
        }

        queue.run_rounds(Box::new(self), serving.clock);
    }

    /// The first half of a round: passes `events` to the replica under the read lock, and carries
    /// out its effects. The prepared writes go to the disk as one batch. Returns whether the core
    /// was told to stop.
    fn step_all(&mut self, events: &mut Vec<CoreMessage>) -> bool {
        let serving = self.share.serving.clone();
        let state = serving.handover.read();
        let began = serving.clock.moment();
        let now = began.now;
        self.round_began = now.monotonic;
        self.probe.begin_round(began);
        self.begin_round(&state, now);

        let mut submitted_bytes = 0;
        let mut is_last = false;
        for message in events.drain(..) {
            match message {
                CoreMessage::Opened(link, request) => {
                    let conn = link.conn;
                    if self.is_shedding {
                        self.share.port.shed(&link);
                    }
                    self.links.insert(conn, link);
                    self.step(&state, now, Event::Connect { conn, request });
                }
                CoreMessage::Replica(event) => {
                    match &event {
                        Event::Disconnected { conn } => drop(self.links.remove(conn)),
                        Event::Tick => self.open_mailboxes(&state, now),
                        Event::Submit(request) => {
                            submitted_bytes += request.body.len();
                            self.in_flight.taken +=
                                request_weight(request.op, &request.body, &request.auth);
                        }
                        _ => {}
                    }
                    self.step(&state, now, event);
                }
                CoreMessage::SnapshotReceived { link, snapshot } => {
                    let before = self.effects.io.persist.len();
                    let event = Event::Peer(oxkeeper_zab::Event::SnapshotReceived { link });
                    self.step(&state, now, event);
                    // Zab ignores the snapshot of a closed link.
                    let is_wanted = self.effects.io.persist[before..]
                        .iter()
                        .any(|p| matches!(p, Persist::InstallSnapshot { .. }));
                    if is_wanted {
                        self.received.push_back(snapshot);
                    }
                }
                CoreMessage::Report(to) => {
                    self.publish_metrics();
                    // The requester may have timed out.
                    drop(to.send(self.replica.report()));
                }
                CoreMessage::Stop => is_last = true,
            }
        }

        // The tick follows the inputs, so that a late wake-up does not expire sessions or peers
        // that were active meanwhile.
        if now.monotonic >= self.replica.next_deadline() {
            self.replica
                .handle(&state, now, Event::Tick, &mut self.effects);
        }
        drop(state);

        // A COMMIT is about to be sent. A client that sees it on a learner must also see it when it
        // reads here.
        if self.peers.is_some() && self.replica.has_committed() {
            self.share.queue.rounds.committed_here();
        }

        self.probe.stepped(&self.effects.io, &self.links);
        if let Some(peers) = &self.peers {
            self.probe.record_losses(peers);
        }

        // The disk first: it takes longest.
        self.dispatch_to_disk();
        // The disk queue accounts for these bytes from here on.
        serving.history.backlog.shrink(submitted_bytes);

        self.transfers
            .take_events(&self.share, &self.replica, &mut self.effects.signals, now);
        self.log_quotas(now.monotonic);
        self.publish_shortage(now.monotonic);
        self.review_snapshot_pause(now.monotonic);

        self.deliver(None, began.micros);
        self.dispatch();
        self.probe.dispatched();
        self.transfers.report();
        is_last
    }

    fn publish_shortage(&mut self, now: Millis) {
        let queue = &self.share.queue;
        let shortage = self.replica.shortage();
        self.budgets
            .log_refusals(shortage, &queue.incidents.journal, now);

        let is_learner = matches!(self.share.serving.role(), Mode::Follower | Mode::Observer);
        let logs_failures = is_learner && shortage == Shortage::Disk;
        if queue.logs_failures_on_full_disk.load(Relaxed) != logs_failures {
            queue
                .logs_failures_on_full_disk
                .store(logs_failures, Relaxed);
        }
    }

    /// Copies the metrics that only the core has to where a scrape reads them.
    fn publish_metrics(&self) {
        if let Some(peers) = &self.peers {
            self.probe.publish(peers);
            *lock(&self.share.metrics.quorum.local_sessions) = self.replica.local_sessions();
        }
        *lock(&self.share.metrics.pipeline.writes) = Arc::new(self.replica.write_stats());
        lock(&self.share.metrics.of_core().reads)
            .clone_from(&self.effects.signals.reads.namespaces);
    }

    /// Takes the operators' requests, for which other threads queue a tick.
    fn open_mailboxes(&mut self, state: &State, now: Now) {
        let EventLoop {
            replica,
            effects,
            transfers,
            share,
            ..
        } = self;
        transfers.start(&share.queue.transfer, replica, state, now, effects);
    }

    /// Passes the events that precede a round's inputs. The oracle is read only now, after those
    /// inputs have arrived, so that a process that was paused cannot act on a revoked
    /// authorisation.
    fn begin_round(&mut self, state: &State, now: Now) {
        let EventLoop {
            replica,
            effects,
            peers,
            share,
            budgets,
            ..
        } = self;

        if take(&mut effects.signals.query_oracle)
            && let Some(oracle) = peers.as_mut().and_then(|peers| peers.oracle.as_mut())
        {
            replica.handle(
                state,
                now,
                Event::Oracle {
                    is_granted: oracle.is_granted(),
                },
                effects,
            );
        }

        let memory = &share.queue.memory;
        if budgets.is_due(now.monotonic) {
            budgets.measure(
                memory,
                &state.tree,
                &mut lock(&share.serving.watches),
                now.monotonic,
            );
            budgets.resend();
        }
        budgets.warn_if_low(memory, &share.queue.incidents.journal);
        if let Some(budget) = budgets.take_change(memory, peers.is_some()) {
            replica.handle(state, now, Event::MemoryBudget(Some(budget)), effects);
            replica.handle(
                state,
                now,
                Event::MemoryReserve(memory.write_reserve()),
                effects,
            );
        }
        if let Some(room) = budgets.take_writes_room(memory) {
            replica.handle(state, now, Event::WritesRoom(room), effects);
        }
        budgets.warn_if_resident(memory, now.monotonic);

        if let Some(bytes) = share.queue.space.take_write_reserve() {
            replica.handle(state, now, Event::DiskReserve(bytes), effects);
        }
        replica.handle(
            state,
            now,
            Event::DiskRoom(share.queue.space.room()),
            effects,
        );
    }

    /// Passes one event to the replica, and measures it.
    #[inline]
    fn step(&mut self, state: &State, now: Now, event: Event) {
        self.probe.input(&event, &self.links);
        let is_vote = matches!(event, Event::Peer(oxkeeper_zab::Event::Notification { .. }));
        let before = self.effects.io.peers.len();
        let relay_ms = self.share.metrics.quorum.relay_summary(&event);
        let relay_ms =
            relay_ms.filter(|_| self.peers.as_ref().is_some_and(Peers::is_observer_master));
        let timer = relay_ms.map(|summary| (summary, self.share.serving.clock.micros()));

        self.replica.handle(state, now, event, &mut self.effects);
        if let Some((summary, began)) = timer {
            summary.add(millis_between(began, self.share.serving.clock.micros()));
        }
        if is_vote {
            self.probe.vote_processed(&self.effects.io.peers[before..]);
        }
    }

    /// Runs at the end of a round, without a lock.
    fn report_incidents(&mut self) {
        let incidents = &self.share.queue.incidents;

        if self.effects.signals.sessions_expired > 0 {
            incidents
                .journal
                .expired
                .fetch_add(take(&mut self.effects.signals.sessions_expired), Relaxed);
        }

        if let Some((session, bytes)) = self.effects.signals.unloggable_multi.take() {
            tracing::info!(
                "session {session}: refused a multi of {bytes} bytes with MarshallingError: it is \
                 malformed, or too large once its `auth` ACLs are expanded. Send smaller batches, \
                 or raise jute.maxbuffer on all servers"
            );
        }

        if let Some((session, bytes)) = self.effects.signals.multi_without_memory.take() {
            self.budgets
                .log_refused_multi(session, bytes, self.round_began);
        }

        if let Some(session) = self.effects.signals.overrun_by.take() {
            self.budgets.log_overrun(session, self.round_began);
            let count = take(&mut self.effects.signals.overruns);
            self.share.metrics.quorum.overruns.fetch_add(count, Relaxed);
        }

        if take(&mut self.began_serving)
            && let Some(service) = incidents.service()
        {
            service.on_serving();
        }
    }

    fn log_quotas(&mut self, now: Millis) {
        for exceeded in self.effects.io.quotas_exceeded.drain(..) {
            self.quota_log
                .log(exceeded.to_string(), now, |line| tracing::warn!("{line}"));
            if exceeded.is_hard {
                self.share.metrics.core.quota_refused(exceeded.namespace);
            }
        }
    }

    /// Logs the first mismatch in full and rate-limits the rest (ZooKeeper's
    /// `DataTree.compareDigest`). The server continues.
    fn log_digest_mismatches(&mut self, now: Millis) {
        for DigestMismatch {
            zxid,
            op,
            expected,
            actual,
        } in self.effects.io.digest_mismatches.drain(..)
        {
            let first = *self.first_mismatch.get_or_insert_with(|| {
                tracing::error!(
                    "First digest mismatch on txn: {} at zxid {zxid}, expected digest is \
                     {expected:#x}, actual digest is {actual:#x}: this server's tree differs from \
                     that of the server that created the transaction. In an ensemble the voters \
                     now compare digests, and a server that differs from its quorum repairs itself",
                    op.name()
                );
                zxid
            });

            let text = format!("Digests are not matching. The first mismatch was at zxid {first}.");
            self.digest_log
                .log(text, now, |line| tracing::error!("{line}"));
        }
    }

    /// The second half of a round: applies one batch of committed transactions.
    fn apply(&mut self) {
        let (locked, applied, dropped_bytes) = self.apply_under_write_lock();
        let now = locked.now;

        if self
            .share
            .queue
            .memory
            .held()
            .on_tree_changed(dropped_bytes)
        {
            self.share.port.evict_if_short();
        }

        self.probe
            .applied(locked, applied, &self.effects.io, &self.links);
        if let Some(audit) = &self.share.audit {
            audit.put(now.wall, &mut self.effects.io.audited);
        }
        self.log_digest_mismatches(now.monotonic);

        self.review_snapshot_pause(now.monotonic);
        self.dispatch();
    }

    /// Responses and watch events reach their outboxes before the lock is released. Returns when
    /// the lock was taken, the last zxid, and the bytes that the tree and its views have dropped.
    /// `bench/ceiling.py` looks for this frame in its samples.
    #[inline(never)]
    fn apply_under_write_lock(&mut self) -> (Moment, Zxid, usize) {
        let serving = self.share.serving.clone();
        let mut state = serving.handover.write();
        let saved_before = self.share.queue.memory.saved();
        self.share.port.views.preserve(&mut state.tree);
        state
            .tree
            .trim_listings(self.share.queue.memory.listings_max());

        let mut watches = lock(&serving.watches);
        let locked = serving.clock.moment();
        let now = locked.now;
        self.replica
            .apply(&mut state, &mut watches, now, &mut self.effects);
        if let Some(overrun) = watches.take_overrun() {
            self.outboxes.evict(&self.links, &overrun);
        }

        self.budgets.measure(
            &self.share.queue.memory,
            &state.tree,
            &mut watches,
            now.monotonic,
        );

        if self.share.queue.memory.has_saved_too_much() {
            tracing::warn!(
                "abandoning a snapshot or a large read: memory is short, and it does not keep up \
                 with the writes"
            );
        }
        while self.share.queue.memory.has_saved_too_much() {
            state.tree.abandon_largest_reader();
            self.budgets.measure(
                &self.share.queue.memory,
                &state.tree,
                &mut watches,
                now.monotonic,
            );
        }
        drop(watches);

        let applied = state.tree.last_processed();
        let unsaved = saved_before.saturating_sub(self.share.queue.memory.saved());
        let dropped_bytes = state
            .tree
            .take_dropped_bytes()
            .saturating_add(unsaved as usize);
        self.deliver(Some(&state), locked.micros);
        drop(state);
        (locked, applied, dropped_bytes)
    }

    /// The next apply would do that too, but writers may be waiting for this memory.
    #[cold]
    fn drop_unused_views(&mut self) {
        let serving = self.share.serving.clone();
        let mut state = serving.handover.write();
        self.share.port.views.preserve(&mut state.tree);

        let memory = &self.share.queue.memory;
        let saved_before = memory.saved();
        let now = self.round_began;
        self.budgets
            .measure(memory, &state.tree, &mut lock(&serving.watches), now);
        drop(state);

        let unsaved = saved_before.saturating_sub(memory.saved());
        if memory.held().on_tree_changed(unsaved as usize) {
            self.share.port.evict_if_short();
        }
        self.review_snapshot_pause(now);
        self.dispatch();
    }

    /// Pauses or resumes writers, by the memory of the nodes that are saved for snapshots.
    fn review_snapshot_pause(&mut self, now: Millis) {
        let CoreQueue {
            memory,
            write_pause,
            ..
        } = &*self.share.queue;
        let pause = self
            .saved_pause
            .decide(memory.pause_for_saved(), memory.saved(), now);
        if pause == memory.snapshot_pause.get() {
            return;
        }

        memory.snapshot_pause.set(pause);
        // In an ensemble, flow control combines it with the other reasons for a pause.
        if self.peers.is_none() {
            write_pause.set(pause);
        }
    }

    /// Dispatches the outputs for the disk and the peers.
    fn dispatch(&mut self) {
        self.dispatch_to_disk();
        if let Some(peers) = &mut self.peers {
            peers.carry_out_leases(&mut self.effects.signals.leases);

            let was_looking = peers.is_looking();
            peers.carry_out(&mut self.effects.io.peers, &self.effects.io.last);
            // The election waits for the log, so `flushDelay` and `maxBatchSize` must not slow it.
            if peers.is_looking() && !was_looking {
                self.share.disk.hurry();
            }

            let was_shedding = std::mem::replace(&mut self.is_shedding, peers.is_lagging());
            if self.is_shedding && !was_shedding {
                self.links
                    .iter()
                    .for_each(|(_, link)| self.share.port.shed(link));
            }
        }
        self.effects.io.clear();
    }

    /// Queues the pending disk requests.
    fn dispatch_to_disk(&mut self) {
        // A new membership must be durable before anything is logged or sent under it.
        if let Some(members) = self.effects.io.members.take()
            && let Some(peers) = &mut self.peers
            && let Some(client_address) = peers.keep(*members)
        {
            self.share.port.move_by_list(client_address);
        }

        if self.share.queue.supervisor.is_halted() {
            return self.effects.io.clear();
        }

        if let Some(peers) = &mut self.peers
            && !self.effects.signals.admission.is_empty()
        {
            peers.carry_out_admission(&mut self.effects.signals.admission, &self.share.disk);
        }

        self.count_proposals();
        self.share
            .disk
            .put(&mut self.effects.io.persist, &mut self.received);
    }

    fn count_proposals(&self) {
        if self.share.serving.role() == Mode::Leader {
            for request in &self.effects.io.persist {
                if let Persist::Append { txn, .. } = request {
                    self.share.metrics.core.proposals.add(txn.len());
                }
            }
        }
    }

    /// Carries out the effects on clients: responses, watch events, leases, closes and changes of
    /// role. It also starts snapshots. `began` is when the work on them began, in microseconds.
    fn deliver(&mut self, state: Option<&State>, began: u64) {
        let EventLoop {
            effects: Effects {
                io: out, signals, ..
            },
            links,
            dirty,
            share,
            outboxes,
            ..
        } = self;

        if signals.is_role_ending {
            share.serving.mode.set(Mode::Looking);
        }
        if !signals.denials.is_empty() {
            outboxes.restrict(links, &mut signals.denials);
        }
        outboxes.deliver(links, out, &mut signals.reads.served, state, began, dirty);

        if let Some(accepts_writes) = signals.keeper_writes.take() {
            share.port.on_new_leader(accepts_writes);
        }
        leases::publish(signals, &share.serving, links, |link| {
            dirty[link.thread].push(link.conn)
        });

        for control in &out.controls {
            let (conn, notice) = match *control {
                Control::Established {
                    conn,
                    session,
                    timeout,
                } => (conn, Notice::Established { session, timeout }),
                Control::Close { conn, reason } => (conn, Notice::Close(reason)),
                Control::Serve { .. } if signals.is_role_ending => continue,
                Control::Serve { mode } => {
                    self.share.serving.mode.set(mode);
                    self.began_serving = !matches!(mode, Mode::Looking | Mode::ReadOnly);
                    self.share.metrics.core.proposals.reset();
                    // Connections wait while there is no leader.
                    links
                        .iter()
                        .for_each(|(conn, link)| dirty[link.thread].push(*conn));
                    continue;
                }
                Control::Snapshot { image, zxid } => {
                    self.snapshots
                        .begin(image, zxid, self.share.serving.history.generation());
                    continue;
                }
            };

            // Notices after a close are dropped.
            let link = if matches!(notice, Notice::Close(_)) {
                links.remove(&conn)
            } else {
                links.get(&conn).cloned()
            };
            if let Some(link) = link {
                link.outbox.put(|waiting| waiting.notices.push(notice));
                // Even if the outbox was not empty: a blocked connection leaves bytes there, but
                // must see every notice.
                dirty[link.thread].push(conn);
            }
        }
    }

    /// Sends a few responses directly, which is cheaper than waking a thread. More are left to the
    /// I/O threads, each woken at most once per round.
    fn wake_connections(&mut self) {
        if self.dirty.iter().map(Vec::len).sum::<usize>() <= DIRECT_SENDS_MAX {
            let EventLoop {
                dirty,
                links,
                share,
                sending,
                ..
            } = self;
            for dirty in dirty {
                dirty.retain(|conn| {
                    !links
                        .get(conn)
                        .is_some_and(|link| send_directly(link, &share.port, sending))
                });
            }
        }

        for (handle, dirty) in self.share.port.io.iter().zip(&mut self.dirty) {
            handle.tell(dirty);
        }
    }
}

impl<R: CoreReplica + 'static> RoundHandler for EventLoop<R> {
    fn round(&mut self, events: &mut Vec<CoreMessage>) -> bool {
        let is_last = self.step_all(events);
        while self.replica.has_committed() && !self.share.queue.supervisor.is_halted() {
            self.apply();
            if self.replica.has_committed() {
                self.share.serving.yield_to_waiters();
            }
        }
        if self.share.queue.supervisor.is_halted() {
            return true;
        }

        if self.share.queue.memory.saved() > 0 && self.share.port.views.has_unused() {
            self.drop_unused_views();
        }

        for event in self.effects.signals.failover_events.drain(..) {
            self.share.metrics.quorum.failovers.record(event);
        }
        self.report_incidents();

        self.share
            .queue
            .rounds
            .end(|(thread, conn)| self.dirty[thread].push(conn));
        self.in_flight.report(
            &self.share.queue,
            self.replica.footprint(),
            &self.share.serving.history.backlog,
            self.round_began,
        );
        self.wake_connections();
        self.share.port.admit_writes();
        is_last
    }

    fn next_deadline(&self) -> Millis {
        let others = [
            self.peers.as_ref().and_then(Peers::next_deadline),
            self.saved_pause.next_deadline(),
        ];
        others
            .into_iter()
            .flatten()
            .fold(self.replica.next_deadline(), Millis::min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::connection::handle::ConnectionHandle;
    use crate::shared::history::DataFiles;
    use crate::shared::options::ClientPortOptions;
    use crate::shared::state::SharedState;
    use crate::util::clock::Clock;
    use oxkeeper_machine::sync::mpsc::channel;
    use oxkeeper_machine::time::Duration;
    use oxkeeper_proto::client::ConnectRequest;
    use oxkeeper_replica::{Options, RecoveredState, ReplicaSettings};
    use oxkeeper_tree::{Tree, TreeOptions};
    use oxkeeper_types::SessionId;
    use oxkeeper_types::limits::TOUCH_DELAY_MS_MAX;
    use oxkeeper_types::persist::Persisted;
    use std::net::SocketAddr;

    /// A standalone server's core, without the other threads.
    fn core(options: Options) -> EventLoop {
        let clock = Clock::default();
        let state = State {
            tree: Tree::new(TreeOptions::default()),
        };
        let replica = Replica::with_settings(
            ReplicaSettings::new(options.clone()),
            RecoveredState::default(),
            &state,
            clock.now(),
        );

        let history = Arc::new(DataFiles::default());
        let queue = Arc::new(CoreQueue::default());
        let metrics = Arc::new(Metrics::new(1));
        let handover = Arc::new(SharedState::new(state));
        let serving = Arc::new(ServerState::new(
            handover,
            history.clone(),
            options,
            clock,
            Mode::Standalone,
        ));
        let client = ClientPortOptions::default();
        let port = ClientPort::new(
            serving.clone(),
            queue.clone(),
            metrics.clone(),
            client,
            Vec::new(),
            channel().0,
        );

        let disk = Arc::new(DiskQueue::new(history));
        let share = CoreShare {
            serving,
            port: Arc::new(port),
            queue,
            metrics,
            disk,
            audit: None,
        };
        let mut core = EventLoop::new(share, replica, SnapshotJobs(channel().0), None);
        core.dirty.push(Vec::new());
        core
    }

    #[test]
    fn queued_activity_prevents_expiry_after_late_wake_up() {
        let mut core = core(Options {
            tick: Millis(1),
            session_timeout_min: Millis(2),
            session_timeout_max: Millis(60_000),
            ..Options::default()
        });
        let link = ConnectionHandle::new(
            ConnId(1),
            0,
            SocketAddr::from(([127, 0, 0, 1], 1)),
            Millis(0),
        );
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: Zxid::ZERO,
            timeout_ms: 50,
            session: SessionId::NONE,
            password: vec![0; 16],
            read_only: None,
        };

        let mut events = vec![CoreMessage::Opened(Arc::new(link), request)];
        core.step_all(&mut events);
        events.push(Event::Persisted(Persisted::Log { through: Zxid(1) }).into());
        core.step_all(&mut events);
        core.apply();
        let (deadline, sessions) = core.replica.report().expiry.remove(0);

        // The session's deadline passes while its activity report waits in the queue.
        while core.share.serving.clock.monotonic() < deadline + Millis(2 * TOUCH_DELAY_MS_MAX) {
            oxkeeper_machine::thread::sleep(Duration::from_millis(10));
        }

        events.push(Event::Touched(sessions).into());
        core.step_all(&mut events);
        assert_eq!(core.replica.report().counters.sessions_expired, 0);
    }
}
