//! The replica's entry points. They route each event to the component that owns the state
//! concerned.
//!
//! On a standalone server a transaction is committed once the disk has synced it. In an ensemble
//! Zab decides.

use crate::clients::{Accepted, Clients, ConnectAction, OwnWrite, Upstream};
use crate::ensemble::Ensemble;
use crate::ensemble::transfer::{TransferError, TransferGoal, TransferResult, command};
use crate::interface::footprint::{Footprint, parts_within};
use crate::interface::input::{Event, Now, Submitted};
use crate::interface::options::{Options, RecoveredState, ReplicaSettings};
use crate::interface::output::{CloseReason, Effects, Outputs, Signals};
use crate::interface::step::Step;
use crate::observability::report::{Report, WriteStats};
use crate::pipeline::flight::{ClientSync, Flight, Origin};
use crate::pipeline::prep::PrepRequest;
use crate::pipeline::writes::Writes;
use crate::service::Service;
use crate::service::reaper::Reaper;
use crate::service::reconfigure;
use crate::service::snapshots::Snapshots;
use crate::service::space::{Shortage, Space, SpaceDecision};
use crate::session::ExpiryBuckets;
use crate::state::State;
use crate::watch::WatchTable;
use bytes::Bytes;
use oxkeeper_proto::client::ConnectRequest;
use oxkeeper_proto::client::keeper::is_envelope;
use oxkeeper_proto::extension::command::MoveLeader;
use oxkeeper_proto::jute::Writer;
use oxkeeper_types::persist::{Persist, Persisted};
use oxkeeper_types::{ConnId, Millis, OpCode, SessionId, Zxid};
use oxkeeper_zab::{Event as ZabEvent, ZabReport};

/// The part of a server's state that only the core touches. The crate's documentation describes how
/// to drive it.
#[derive(Debug)]
pub struct Replica {
    pub(crate) service: Service,
    /// `None` on a standalone server.
    pub(crate) ensemble: Option<Ensemble>,
    /// Signals that callers of the deprecated methods have yet to poll.
    pub(crate) unpolled: Signals,
}

impl Replica {
    /// A replica on a recovered state, in which the whole log is applied. It is an ensemble member
    /// if both [`ReplicaSettings::zab`] and [`RecoveredState::durable`] are set.
    pub fn with_settings(
        settings: ReplicaSettings,
        recovered: RecoveredState,
        state: &State,
        now: Now,
    ) -> Replica {
        let tree = &state.tree;
        assert!(
            settings.apply_batch_max > 0,
            "apply_batch_max must be positive"
        );

        let member = settings.zab.clone().zip(recovered.durable);
        let ensemble = member.map(|(zab, durable)| {
            assert_eq!(
                settings.server, zab.me,
                "the replica and Zab must have the same server ID"
            );
            let zab = reconfigure::reconcile_with_tree(zab, tree);
            Ensemble::new(
                zab,
                durable,
                recovered.admission,
                settings.keep_connections,
                now.monotonic,
            )
        });

        let mut clients = Clients::new(
            &settings,
            settings.session_passwords.clone(),
            ensemble.is_none(),
            tree,
            now,
        );
        if settings.local_sessions {
            clients.enable_local_sessions(settings.local_session_upgrading);
        }
        if settings.keep_connections {
            clients.keep_connections();
        }

        let service = Service {
            clients,
            writes: Writes::new(settings.seed, settings.session_ephemerals_max),
            flight: Flight::new(tree.last_processed()),
            snapshots: Snapshots::new(
                &settings,
                settings.proportional_snapshots,
                recovered.replayed,
                recovered.snapshot_wanted,
            ),
            space: Space::new(),
            is_standalone: ensemble.is_none(),
            reaper: Reaper::new(&settings, now.monotonic),
            settings,
        };
        Replica {
            service,
            ensemble,
            unpolled: Signals::default(),
        }
    }

    /// Handles one event. It needs only the read lock, because it changes nothing that readers see.
    /// A standalone server ignores the events of an ensemble.
    pub fn handle(
        &mut self,
        state: &State,
        now: Now,
        event: impl Into<Event>,
        effects: &mut Effects,
    ) {
        self.on_event(&mut Step::new(&state.tree, now, effects), event.into());
    }

    /// Whether [`Replica::apply`] has work to do.
    pub fn has_committed(&self) -> bool {
        self.service.flight.has_due()
            || self.service.clients.has_due_reads()
            || self.service.snapshots.has_released()
            || self.can_start_snapshot()
            || self
                .ensemble
                .as_ref()
                .is_some_and(Ensemble::needs_write_lock)
    }

    /// Applies up to [`Options::apply_batch_max`] committed transactions. The I/O layer must put
    /// the deliveries into the outboxes before it releases the write lock. In an ensemble there may
    /// be effects for the disk and the peers too.
    pub fn apply(
        &mut self,
        state: &mut State,
        watches: &mut WatchTable,
        now: Now,
        effects: &mut Effects,
    ) {
        if let Some(ensemble) = &mut self.ensemble {
            ensemble.before_apply(&mut state.tree, now, &mut self.service, effects);
        }

        let first_delivery = effects.io.deliveries.len();
        self.service.apply_batch(state, watches, now, effects);
        let has_memory_changed = self.service.space.measure(&state.tree);

        let cx = &mut Step::new(&state.tree, now, effects);
        if let Some(ensemble) = &mut self.ensemble {
            if has_memory_changed {
                ensemble.review_space(cx, &mut self.service);
            }
            if !cx.out.digest_mismatches.is_empty() {
                ensemble.on_digest_mismatch(cx, &mut self.service);
            }
            ensemble.advance_failover(cx, &mut self.service, state, watches);
        }

        for request in self
            .service
            .clients
            .resume_local_requests(cx, first_delivery)
        {
            self.on_request(cx, request);
        }

        let tree = &mut state.tree;
        self.service.snapshots.thaw_released(tree, now.monotonic);
        if let Some(ensemble) = &mut self.ensemble {
            ensemble.after_apply(tree, now, &mut self.service, effects);
        }

        // A snapshot claims to be exact at its zxid.
        let is_fuzzy = tree.is_awaiting_snapshot_digest() && self.service.flight.has_due();
        if self.can_start_snapshot() && !is_fuzzy {
            self.service.snapshots.start(tree, &mut effects.io);
        }
    }

    /// The monotonic time at which the next [`Event::Tick`] is due.
    pub fn next_deadline(&self) -> Millis {
        let Service {
            clients,
            reaper,
            snapshots,
            ..
        } = &self.service;
        let deadline = match &self.ensemble {
            None => reaper.next_deadline(),
            Some(ensemble) if clients.expires_global() => ensemble
                .next_deadline(&self.service)
                .min(reaper.next_deadline()),
            Some(ensemble) => ensemble.next_deadline(&self.service),
        };

        [clients.next_deadline(), snapshots.next_deadline()]
            .into_iter()
            .flatten()
            .fold(deadline, Millis::min)
    }

    pub fn options(&self) -> &Options {
        &self.service.settings
    }

    pub fn report(&self) -> Report {
        let Service {
            clients,
            writes,
            flight,
            snapshots,
            reaper,
            ..
        } = &self.service;
        let sessions = clients.sessions().global();
        let mut counters = snapshots.count(writes.count(clients.counters()));
        counters.containers_reaped = reaper.reaped();

        Report {
            counters,
            in_flight: flight.len(),
            last_prepared: flight.last_prepared(),
            expiry: sessions.buckets().collect(),
            sessions: sessions.len(),
            last_snapshot: snapshots.last(),
            mode: clients.mode(),
            zab: self.zab_report(),
            writes: Report::sorted(&writes.stats().namespaces),
        }
    }

    pub fn write_stats(&self) -> &WriteStats {
        self.service.writes.stats()
    }

    /// `None` on a standalone server.
    pub fn zab_report(&self) -> Option<ZabReport> {
        self.ensemble
            .as_ref()
            .map(|ensemble| ensemble.zab().report())
    }

    /// This server's local sessions, or `None` if they are disabled.
    pub fn local_sessions(&self) -> Option<ExpiryBuckets> {
        self.service.clients.sessions().local_buckets()
    }

    /// The number of inputs that wait for a change of leader to end.
    pub fn held_inputs(&self) -> usize {
        self.service.clients.held().len()
    }

    /// Not API.
    #[doc(hidden)]
    #[inline]
    pub fn footprint(&self) -> Footprint {
        let Service {
            clients, flight, ..
        } = &self.service;
        let in_flight = flight.weights();
        let ensemble = self.ensemble.as_ref();

        Footprint {
            own_requests: in_flight.own_request + clients.unfinished_weight(),
            transactions: in_flight.txn,
            held: clients.suspended_bytes() + clients.held().learner_bytes(),
            history: ensemble.map_or(0, |ensemble| ensemble.zab().history_bytes()),
            is_catching_up: ensemble.is_some_and(Ensemble::is_catching_up),
            zookeeper_patience: ensemble.and_then(Ensemble::zookeeper_patience),
        }
    }

    /// Whether this server's clients are refused writes that add data.
    pub fn refuses_growth(&self) -> bool {
        self.service.is_short()
    }

    /// The shortage for which this server's clients are refused writes that add data.
    pub fn shortage(&self) -> Shortage {
        self.service.shortage()
    }

    /// Until the server is synchronised its tree may hold uncommitted transactions, which no
    /// snapshot may contain.
    fn can_start_snapshot(&self) -> bool {
        self.service.snapshots.can_start() && self.ensemble.as_ref().is_none_or(Ensemble::is_synced)
    }

    /// Where a learner forwards its requests.
    fn upstream(&self) -> Option<Upstream> {
        self.ensemble.as_ref()?.upstream()
    }

    fn on_event(&mut self, cx: &mut Step, event: Event) {
        // Pipelined reads track connections before routing, because a change of leader may hold
        // these events and then replay or drop them.
        match event {
            Event::Connect { conn, .. } => self.service.clients.reads.open(conn),
            Event::Disconnected { conn } => self.service.clients.reads.close(conn),
            _ => {}
        }

        self.route(cx, event);
    }

    /// Passes a new or replayed event to its component, unless it must wait for a change of leader.
    fn route(&mut self, cx: &mut Step, event: Event) {
        let service = &mut self.service;
        let admitted = match &mut self.ensemble {
            Some(ensemble) => ensemble.admit(cx.now, service, event),
            None => Some(event),
        };
        let Some(event) = admitted else { return };

        match (event, &mut self.ensemble) {
            (Event::Tick, _) => self.on_tick(cx),
            (Event::Connect { conn, request }, _) => self.on_connect(cx, conn, &request),
            (Event::Submit(request), _) if request.op == OpCode::Sync => {
                self.on_sync_request(cx, request)
            }
            (Event::Submit(request), _) => self.on_request(cx, request),
            (Event::Touched(sessions), _) => sessions
                .into_iter()
                .for_each(|id| service.clients.touch(id, cx.now)),
            (Event::Disconnected { conn }, _) => {
                // Programs written for earlier releases never drain these.
                cx.signals.leases.connections.remove(&conn);
                cx.signals.denials.remove(&conn);
                service.clients.on_disconnected(conn);
            }
            (Event::SnapshotDone { zxid }, _) => service.snapshots.on_done(zxid),
            (Event::SnapshotWanted, _) => service.snapshots.request(cx.out),
            (Event::Read(read), _) => service.clients.reads.push(*read),
            (Event::TransferLeadership(goal), _) => {
                cx.signals.transfer_result = self.request_transfer(cx.now, goal, None, cx.out)
            }
            (Event::KillSession(session), _) => {
                let upstream = self.upstream();
                if let Some(close) = self.service.clients.kill(cx, session, upstream) {
                    self.propose_own(cx, close);
                }
            }
            (Event::DiskRoom(room), ensemble) => {
                service.space.set_disk_room(room, ensemble.is_none());
                if let Some(ensemble) = ensemble {
                    ensemble.review_space(cx, service);
                }
            }
            (Event::MemoryBudget(budget), ensemble) => {
                service.space.set_memory_budget(budget, cx.tree);
                if let Some(ensemble) = ensemble {
                    ensemble.review_space(cx, service);
                }
            }
            (Event::ImageWritten(mark), _) => service.snapshots.on_written(mark),
            (Event::DiskReserve(bytes), _) => service.space.set_disk_reserve(bytes),
            (Event::MemoryReserve(bytes), _) => service.space.set_memory_reserve(bytes),
            (Event::WritesRoom(bytes), _) => {
                service.clients.writes_room = bytes;
                service.writes.prep_mut().multi_parts_max = parts_within(bytes);
            }
            #[allow(deprecated)]
            (Event::Input(input), _) => self.on_event(cx, input.flatten()),

            // A standalone server commits what is synced, and ignores the rest.
            (Event::Persisted(Persisted::Log { through }), None) => service.flight.release(through),
            (_, None) => {}

            (Event::Persisted(done), Some(ensemble)) => {
                ensemble.drive(cx, service, ZabEvent::Persisted(done))
            }
            (Event::Peer(event), Some(ensemble)) => ensemble.on_peer(cx, service, event),
            (Event::StateReplaced { tree }, Some(ensemble)) => {
                ensemble.on_state_replaced(service, tree)
            }
            (Event::ImageSent { image }, Some(ensemble)) => {
                service.snapshots.release(image);
                ensemble.on_image_sent(cx, service, image);
            }
            (Event::PingsHeldUp { link }, Some(ensemble)) => {
                ensemble.on_pings_held_up(cx, service, link)
            }
            (Event::DropTree, Some(ensemble)) => ensemble.on_drop_tree(),
            (Event::Start, Some(ensemble)) => ensemble.drive(cx, service, ZabEvent::Start),
            (
                Event::HistoryLimit {
                    bytes,
                    observer_master_bytes,
                },
                Some(ensemble),
            ) => {
                ensemble
                    .zab_mut()
                    .limit_history(bytes, observer_master_bytes);
            }
            (Event::Admission(event), Some(ensemble)) => {
                ensemble.on_admission_event(cx, service, event)
            }
            (Event::Lease(event), Some(ensemble)) => ensemble.on_lease_event(cx, service, event),
            (Event::Oracle { is_granted }, Some(ensemble)) => {
                ensemble.drive(cx, service, ZabEvent::Oracle { is_granted })
            }
            (Event::RequestSnapshot { abstain }, Some(ensemble)) => {
                ensemble.drive(cx, service, ZabEvent::RequestSnapshot { abstain });
            }
        }
    }

    /// Runs the timers, replays held events, and expires sessions, containers and TTL nodes.
    fn on_tick(&mut self, cx: &mut Step) {
        self.service.snapshots.on_tick();
        if let Some(ensemble) = &mut self.ensemble {
            ensemble.on_tick(cx, &mut self.service);
        }

        // These events were held during a change of leader, in which their sender may have ceased
        // to be a learner of this server.
        for event in self.service.clients.take_released() {
            let is_stale = self
                .ensemble
                .as_ref()
                .is_some_and(|ensemble| ensemble.is_from_non_learner(&event));
            if !is_stale {
                self.route(cx, event);
            }
        }

        let expires_global = self.service.clients.expires_global();
        for session in self.service.clients.expire(cx) {
            self.propose_own(
                cx,
                OwnWrite::new(session, OpCode::CloseSession, Bytes::new()),
            );
        }

        // The rest is up to the leader or a standalone server.
        if !expires_global {
            return;
        }
        if let Some(ensemble) = &mut self.ensemble {
            ensemble.request_reports(cx, &mut self.service);
        }
        self.reap(cx);
    }

    /// Proposes to delete the empty containers and expired TTL nodes that are due.
    fn reap(&mut self, cx: &mut Step) {
        let Service {
            reaper, settings, ..
        } = &mut self.service;
        for path in reaper.due(cx.tree, settings, cx.now.monotonic, cx.now.wall) {
            let mut body = Vec::new();
            Writer::new(&mut body).string(&path);
            let delete = OwnWrite::new(SessionId::NONE, OpCode::DeleteContainer, body.into());
            self.propose_own(cx, delete);
        }
    }

    /// Handles a connect request, and starts what the connection must wait for: the transaction
    /// that creates or moves the session, or a confirmation of the leadership.
    fn on_connect(&mut self, cx: &mut Step, conn: ConnId, request: &ConnectRequest) {
        // A client that has seen a zxid after `last` is refused. A leader has everything from
        // before its epoch, whatever zxids a server without a quorum may have shown.
        let epoch_began = self
            .ensemble
            .as_ref()
            .and_then(|ensemble| ensemble.zab().epoch_began());
        let last = cx
            .tree
            .last_processed()
            .max(epoch_began.unwrap_or(Zxid::ZERO));

        let upstream = self.upstream();
        let Service {
            clients,
            settings,
            flight,
            ..
        } = &mut self.service;
        let admission = clients.on_connect(cx, settings, (conn, request), (last, flight), upstream);

        match (admission, &mut self.ensemble) {
            (Some(ConnectAction::CreateSession(write)), _) => self.propose_own(cx, write),
            (Some(ConnectAction::MoveRecord { session, origin }), Some(ensemble)) => {
                ensemble.on_own_resumption(session);
                ensemble.record_move(cx, &mut self.service, session, origin);
            }
            (Some(ConnectAction::Confirmation { session, handshake }), Some(ensemble)) => {
                ensemble.on_own_resumption(session);
                ensemble.confirm_resumption(cx, &mut self.service, session, handshake);
            }
            _ => {}
        }
    }

    /// A sync may carry the `move-leader` command.
    fn on_sync_request(&mut self, cx: &mut Step, mut request: Submitted) {
        if let Some(MoveLeader(target)) = MoveLeader::parse(&request.body) {
            let result = match command::authorise(
                cx.tree,
                &self.service.settings,
                &self.service.clients,
                &request,
            ) {
                Ok(()) => self.request_transfer(
                    cx.now,
                    TransferGoal::Server(target),
                    Some(&request),
                    cx.out,
                ),
                Err(error) => Some(Err(error)),
            };
            // Without a result the transfer has started, and the response waits for its end.
            let Some(result) = result else { return };
            command::set_result(&mut request, target, result, cx.signals);
        }

        self.on_request(cx, request);
    }

    /// Starts a leader transfer. Returns its result if that is known at once. `command` is the
    /// client's request for it, if any.
    pub(crate) fn request_transfer(
        &mut self,
        now: Now,
        goal: TransferGoal,
        command: Option<&Submitted>,
        out: &mut Outputs,
    ) -> Option<TransferResult> {
        match &mut self.ensemble {
            Some(ensemble) => ensemble.request_transfer(now, goal, command, out),
            None => Some(Err(TransferError::Standalone)),
        }
    }

    /// Handles a write or sync of this server's client. On a learner, `clients` forwards it.
    /// Otherwise a write is proposed, and a sync is queued after the writes in flight.
    fn on_request(&mut self, cx: &mut Step, mut request: Submitted) {
        // A leader without ClickHouse Keeper's extensions would take their envelope for a malformed
        // multi. The connection is closed, so that its later writes do not overtake this one.
        if is_envelope(request.op, &request.body)
            && self
                .ensemble
                .as_ref()
                .is_some_and(Ensemble::leader_rejects_envelopes)
        {
            self.service.clients.on_disconnected(request.conn);
            return cx.out.close(request.conn, CloseReason::NotServing);
        }

        // A local session may have to be upgraded to a global one first.
        if self.service.clients.is_local(request.session) {
            let upstream = self.upstream();
            let Some((next, upgrade)) =
                self.service.clients.on_local_request(cx, request, upstream)
            else {
                return;
            };
            if let Some(upgrade) = upgrade {
                self.propose_own(cx, upgrade);
            }
            request = next;
        }

        let verdict = if !self.service.is_short() {
            SpaceDecision::Accept
        } else if self.service.clients.sessions().is_ending(request.conn) {
            // The rest of its pipeline would fill the log with errors.
            return;
        } else {
            self.service.ration_own(cx, &request)
        };

        let upstream = self.upstream();
        let clients = &mut self.service.clients;
        let Submitted { conn, xid, .. } = request;
        let accepted = clients.on_request(cx, request, verdict != SpaceDecision::Accept, upstream);
        if verdict == SpaceDecision::Deny {
            clients.sessions_mut().deny(conn, xid);
        }

        match accepted {
            Some(Accepted::Write {
                request,
                origin,
                session_check,
            }) => {
                let Submitted {
                    session,
                    xid,
                    op,
                    ref body,
                    ref auth,
                    ..
                } = request;
                let write = PrepRequest {
                    xid,
                    auth,
                    session_check,
                    ..PrepRequest::own(session, op, body)
                };
                self.propose(cx, origin, &write);
            }
            Some(Accepted::Sync(sync)) => self.order_sync(cx, sync),
            None => {}
        }
    }

    /// Responds to a sync after everything that precedes it. A refused sync keeps its place too,
    /// because the client may be waiting for an earlier write.
    fn order_sync(&mut self, cx: &mut Step, sync: ClientSync) {
        match &mut self.ensemble {
            Some(ensemble) => ensemble.on_client_sync(cx, &mut self.service, sync),
            None if self.service.flight.is_empty() && !self.service.clients.has_due_reads() => {
                self.service.respond_to_sync(cx, &sync)
            }
            None => self.service.flight.push_sync(sync, 0),
        }
    }

    /// Proposes a write that the server itself has initiated.
    fn propose_own(
        &mut self,
        cx: &mut Step,
        OwnWrite {
            origin,
            session,
            op,
            body,
        }: OwnWrite,
    ) {
        self.propose(cx, origin, &PrepRequest::own(session, op, &body));
    }

    /// Prepares a write and passes it to Zab or, on a standalone server, straight to the log.
    fn propose(&mut self, cx: &mut Step, origin: Origin, request: &PrepRequest<'_>) {
        if let Some(ensemble) = &mut self.ensemble {
            return ensemble.propose(cx, &mut self.service, origin, request);
        }

        let zxid = self.service.flight.next_zxid();
        let txn = self.service.prepare(cx, None, zxid, origin, request);
        let bytes = txn.len();
        cx.out.persist.push(Persist::Append { zxid, txn });
        self.service.on_logged(bytes, cx.tree, cx.out);
    }
}
