//! What an ensemble member has in addition to a standalone server. It drives Zab, dispatches Zab's
//! outputs to the [`Service`], and handles the quorum packets that are not consensus:
//!
//! | Packet | From | Meaning | Response |
//! |---|---|---|---|
//! | REQUEST | learner | A client's write or sync, or a session that opens or closes | The commit of its transaction, or SYNC |
//! | REVALIDATE | learner | The session is connected here now, if it is alive | REVALIDATE |
//! | PING | leader | Liveness check | PING with the sessions that were active |

mod admission;
mod admitting;
mod extension;
mod failover;
mod leader_change;
mod lease;
mod leasing;
mod sessions;
pub mod transfer;

use crate::clients::{MOVED, Upstream};
use crate::consensus::{Consensus, disarm_imitation, leader_accepts_envelopes};
use crate::ensemble::admission::Admission;
use crate::ensemble::failover::Failover;
use crate::ensemble::lease::LeaseRole;
use crate::ensemble::lease::long::LongLease;
use crate::ensemble::transfer::Transfer;
use crate::interface::admission_io::AdmissionSetup;
use crate::interface::input::Now;
use crate::interface::leadership::DisconnectReason;
use crate::interface::lease_io::{ServerLease, UNLIMITED};
use crate::interface::output::{CloseReason, Effects, Mode, Outputs, PeerOutput};
use crate::interface::step::Step;
use crate::pipeline::flight::{ClientSync, Flight, MOVE_XID, Origin, Proposed};
use crate::pipeline::prep::{PrepRequest, Prepared};
use crate::service::Service;
use crate::session::Speaker;
use oxkeeper_proto::extension::capability::{FAILOVER, TRANSFER};
use oxkeeper_proto::extension::message::{Message, is_transfer_packet};
use oxkeeper_proto::jute::DecodeError;
use oxkeeper_proto::quorum::{Forwarded, Packet, Revalidate};
use oxkeeper_proto::txn::{Txn, TxnEntry, TxnHeader};
use oxkeeper_tree::{ImageId, Tree};
use oxkeeper_types::persist::TxnBytes;
use oxkeeper_types::{ErrorCode, Id, Millis, OpCode, SessionId, Xid, Zxid};
use oxkeeper_zab::{Durable, Event, LinkEnd, LinkId, Output, RoleChange, Zab, ZabSettings};
use sessions::{NO_ROUND, WaitingHandshake};
use std::collections::{BTreeMap, VecDeque};

/// The time without a leader after which read-only clients are served, or one tick if that is
/// longer (ZooKeeper's `QuorumPeer`).
const READ_ONLY_GRACE: Millis = Millis(2000);

/// Why a learner refuses to log a transaction from its leader.
#[derive(Debug, thiserror::Error)]
enum InvalidProposal {
    #[error(
        "transaction {zxid} cannot be read ({source}): if the leader is of a newer release, \
         upgrade this server; if not, its bytes are damaged"
    )]
    Unreadable { zxid: Zxid, source: DecodeError },
    #[error("the proposal for transaction {expected} contains transaction {found}")]
    WrongZxid { expected: Zxid, found: Zxid },
}

#[derive(Debug)]
pub(crate) struct Ensemble {
    consensus: Consensus,
    admission: Option<Box<Admission>>,
    transfer: Transfer,
    failover: Failover,
    lease_role: LeaseRole,
    long_lease: LongLease,
    /// By due time.
    handshakes: VecDeque<WaitingHandshake>,
    /// The leader's proposals, decoded on arrival, until Zab has logged them.
    proposals: VecDeque<TxnEntry>,
    /// A tree that replaces ours under the next write lock.
    replacement: Option<Box<Tree>>,
    /// The tree must make room for its replacement.
    is_drop_due: bool,
    /// Learners that wait for an image of the tree.
    freezes: Vec<LinkId>,
    /// Images that are being sent to learners.
    images: BTreeMap<ImageId, LinkId>,
    /// `/zookeeper/config` must be written under the next write lock.
    is_config_due: bool,
    /// Reused by every Zab step.
    outputs: oxkeeper_zab::Outputs,
}

impl Ensemble {
    pub(crate) fn new(
        settings: ZabSettings,
        durable: Durable,
        admission: Option<AdmissionSetup>,
        keep_connections: bool,
        now: Millis,
    ) -> Ensemble {
        let transfer = Transfer::new(&settings);
        let failover = Failover::new(keep_connections, &settings);
        let long_lease = LongLease::new(&settings);
        let zab = Zab::with_settings(settings, durable, now);

        Ensemble {
            admission: admission.map(|setup| Box::new(Admission::new(setup, &zab))),
            transfer,
            failover,
            lease_role: LeaseRole::None,
            long_lease,
            handshakes: VecDeque::new(),
            consensus: Consensus::new(zab, now),
            proposals: VecDeque::new(),
            replacement: None,
            is_drop_due: false,
            freezes: Vec::new(),
            images: BTreeMap::new(),
            is_config_due: true,
            outputs: oxkeeper_zab::Outputs::default(),
        }
    }

    pub(crate) fn zab(&self) -> &Zab {
        self.consensus.zab()
    }

    /// For changing Zab's features after construction.
    pub(crate) fn zab_mut(&mut self) -> &mut Zab {
        self.consensus.zab_mut()
    }

    pub(crate) fn is_synced(&self) -> bool {
        self.consensus.is_synced()
    }

    #[inline]
    pub(crate) fn upstream(&self) -> Option<Upstream> {
        self.consensus.upstream()
    }

    /// Whether a write that uses Keeper's extensions would go to a leader that lacks them.
    pub(crate) fn leader_rejects_envelopes(&self) -> bool {
        leader_accepts_envelopes(&self.consensus) == Some(false)
    }

    // Time

    pub(crate) fn next_deadline(&self, service: &Service) -> Millis {
        let lease = self
            .next_lease_deadline()
            .into_iter()
            .chain(self.long_lease.next_deadline(&service.clients))
            .min();
        let handshake = self.handshakes.front().map(|h| h.due);
        let transfer = self.transfer.next_deadline();
        let admission = self.admission.as_ref().and_then(|a| a.deadline());

        [
            self.read_only_at(service),
            transfer,
            self.failover.next_deadline(),
            lease,
            handshake,
            admission,
        ]
        .into_iter()
        .flatten()
        .fold(self.zab().next_deadline(), Millis::min)
    }

    /// When read-only mode starts, unless a leader is found first. A degraded server has no
    /// consistent tree to offer, and neither has one whose tree is being replaced.
    fn read_only_at(
        &self,
        Service {
            settings, clients, ..
        }: &Service,
    ) -> Option<Millis> {
        let is_idle = clients.mode() == Mode::Looking && !clients.is_suspended();
        let is_possible = settings.read_only_enabled
            && is_idle
            && !self.zab().is_degraded()
            && !self.zab().is_replacing();

        self.consensus
            .looking_since()
            .filter(|_| is_possible)
            .map(|since| since + READ_ONLY_GRACE.max(settings.tick))
    }

    pub(crate) fn on_tick(&mut self, cx: &mut Step, service: &mut Service) {
        if let Some(admission) = &mut self.admission {
            admission.on_tick(cx.now.monotonic);
        }
        self.drive(cx, service, Event::Tick);
        self.on_lease_tick(cx, service);

        if let Err(reason) =
            self.failover
                .check(cx.now.monotonic, &self.consensus, &service.clients)
        {
            self.disconnect(cx, service, reason);
        }
        self.respond_to_waiting_handshakes(cx, service);

        if self
            .read_only_at(service)
            .is_some_and(|at| cx.now.monotonic >= at)
        {
            // Read-only mode needs no quorum, so no lease limits it.
            cx.signals.lease_end = Some(UNLIMITED);
            service.clients.set_lease(cx, ServerLease::UNLIMITED);
            service.clients.serve(Mode::ReadOnly, cx.out);
        }

        if let Some(action) =
            self.transfer
                .on_tick(cx, &self.consensus, &mut service.clients, &service.flight)
        {
            self.perform(cx, service, action);
        }
        self.transfer
            .end_tick(cx, &self.consensus, &mut service.clients);
    }

    // Zab's outputs

    /// Passes an event to Zab and dispatches its outputs in order.
    pub(crate) fn drive(&mut self, cx: &mut Step, service: &mut Service, event: Event) {
        self.consensus
            .zab_mut()
            .handle(cx.now.monotonic, event, &mut self.outputs);
        cx.signals.query_oracle |= std::mem::take(&mut self.outputs.query_oracle);
        cx.signals.is_role_ending = self.zab().is_role_ending();

        // Dispatching needs `self`, so the buffer is taken out, and put back to keep its capacity.
        let mut ordered = std::mem::take(&mut self.outputs.ordered);
        ordered
            .drain(..)
            .for_each(|output| self.dispatch(cx, service, output));
        self.outputs.ordered = ordered;

        if std::mem::take(&mut self.outputs.repair_started) {
            cx.signals.repair_started = true;
            if let Some(admission) = &mut self.admission {
                admission.on_repair_started(self.consensus.zab().is_degraded());
            }
            self.disconnect(cx, service, DisconnectReason::Snapshot);
        }
        self.advance_admission(cx, service);
    }

    /// Turns one of Zab's outputs into packets, disk requests or progress of the writes in flight.
    fn dispatch(&mut self, cx: &mut Step, service: &mut Service, output: Output) {
        if let Some(admission) = &mut self.admission {
            admission.on_output(cx, self.consensus.zab(), &output);
        }

        let out = &mut *cx.out;
        let flight = &mut service.flight;
        match output {
            Output::Notify { to, notification } => {
                out.peers.push(PeerOutput::Notify { to, notification })
            }
            Output::Ask { to, notification } => {
                out.peers.push(PeerOutput::Ask { to, notification })
            }
            Output::DialLeader { leader } => out.peers.push(PeerOutput::DialLeader { leader }),
            Output::Send { link, mut packet } => {
                self.consensus.advertise_capabilities(&mut packet);
                send_syncs_before(&packet, flight, out);
                if let Packet::NewLeader { .. } = packet {
                    self.failover.announce(&self.consensus, link, out);
                }
                out.send_packet(link, packet);
            }
            Output::CloseLink { link, why } => {
                self.freezes.retain(|waiting| *waiting != link);
                out.peers.push(PeerOutput::CloseLink { link, why });
            }
            Output::Persist(request) => out.persist.push(request),
            Output::Proposed { zxid, txn } => {
                let prepared = Prepared::of_leader(self.take_proposal(zxid));
                flight.push(Proposed {
                    prepared,
                    origin: Origin::Elsewhere,
                });
                service.on_logged(txn.len(), cx.tree, out);
            }
            Output::Commit { through } => {
                if self.consensus.is_leading() {
                    // A learner that responds to a client is notified last, so that the client's
                    // next read is unlikely to reach another server before the commit does.
                    flight
                        .asked_by(through)
                        .for_each(|link| out.send_last_to(link));
                }
                flight.release(through);
                send_syncs(through, flight, out);
            }
            Output::FreezeImage { link } => self.freezes.push(link),
            Output::ReadHistory { link, after } => {
                out.peers.push(PeerOutput::ReadHistory { link, after })
            }
            Output::Members(members) => {
                self.long_lease.on_members_changed(cx.now.monotonic);
                out.members = Some(members);
            }
            Output::Tell(notice) => out.peers.push(PeerOutput::Tell(notice)),
            Output::LeadershipConfirmed { number } => {
                flight.confirm(number);
                send_syncs(flight.released(), flight, out);
                service.clients.on_leadership_confirmed(number, cx.now, out);
            }
            Output::Role(role) => self.enter(cx, service, role),
        }
    }

    /// Takes the decoded transaction that Zab has just logged. It skips earlier proposals, which a
    /// snapshot already contained.
    fn take_proposal(&mut self, zxid: Zxid) -> TxnEntry {
        let entry = std::iter::from_fn(|| self.proposals.pop_front())
            .find(|entry| entry.header.zxid == zxid);
        entry.unwrap_or_else(|| panic!("{zxid} was logged without a proposal"))
    }

    /// Passes a role change to each component.
    fn enter(&mut self, cx: &mut Step, service: &mut Service, role: RoleChange) {
        self.consensus.set_role(role, cx.now.monotonic);
        cx.out.peers.push(PeerOutput::Role {
            role,
            epoch_began: self.zab().epoch_began(),
        });

        // Failover comes first: without its hold, the loss of a leader closes the connections
        // below.
        if let Err(reason) = self.failover.on_role(
            cx,
            &self.consensus,
            &service.settings,
            &mut service.clients,
            &service.flight,
            self.long_lease.hold_limit(),
        ) {
            self.disconnect(cx, service, reason);
        }

        // Only a server that would hold its connections leaves a silent leader before `syncLimit`.
        // Otherwise a leader's short pause would disconnect clients that ZooKeeper keeps.
        self.consensus
            .zab_mut()
            .set_leaves_early(self.failover.would_hold());

        self.transfer
            .on_role(cx, &self.consensus, &mut service.clients);
        service.clients.on_role(cx, role);
        self.enter_lease_role(cx, service);

        self.is_config_due |= self.is_synced();
        if self.is_synced()
            && let Some(accepts) = leader_accepts_envelopes(&self.consensus)
        {
            cx.signals.keeper_writes = Some(accepts);
        }

        if role == RoleChange::Looking {
            self.freezes.clear();
            self.handshakes.clear();
            self.proposals.clear();
            service.flight.give_up();
            service.writes.clear_pending();
        } else if self.consensus.is_leading() {
            assert!(
                service.flight.is_empty(),
                "a new leader has {} transactions in flight",
                service.flight.len()
            );
            service.reaper.restart(&service.settings, cx.now.monotonic);
        }
    }

    // Ordering requests on the leader

    /// `None` once the epoch's counter is exhausted. The leader then steps down, and clients retry
    /// under the next one.
    fn next_zxid(&mut self, cx: &mut Step, service: &mut Service) -> Option<Zxid> {
        let zxid = self.zab().next_zxid();
        if zxid.is_none() {
            self.drive(cx, service, Event::Tick);
        }
        zxid
    }

    /// On the leader: turns a write into the next transaction, and broadcasts it.
    pub(crate) fn propose(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        origin: Origin,
        request: &PrepRequest<'_>,
    ) {
        let Some(zxid) = self.next_zxid(cx, service) else {
            // A hold replays requests, but finds a new session's handshake only by its transaction.
            if let Origin::Handshake { conn, .. } = origin {
                service.clients.on_disconnected(conn);
                cx.out.close(conn, CloseReason::NotServing);
            }
            return;
        };

        let txn = service.prepare(cx, Some(self.zab()), zxid, origin, request);
        self.broadcast(cx, service, zxid, txn);
    }

    /// Proposes an error transaction in place of a learner's request.
    fn propose_refusal(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        session: SessionId,
        xid: Xid,
        code: ErrorCode,
    ) {
        self.propose_error(cx, service, Origin::Elsewhere, session, xid, code);
    }

    /// Logs that the session has a new connection, so that every later leader's history shows which
    /// ones are stale. Returns false if the epoch has no zxid left.
    pub(crate) fn record_move(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        session: SessionId,
        origin: Origin,
    ) -> bool {
        let is_logged = self.propose_error(
            cx,
            service,
            origin,
            session,
            MOVE_XID,
            ErrorCode::SessionMoved,
        );
        if is_logged {
            self.note_waiting_handshake(
                cx.now.monotonic,
                session,
                service.flight.last_prepared(),
                NO_ROUND,
            );
        }
        is_logged
    }

    /// Proposes a transaction that changes nothing. Returns false if the epoch has no zxid left.
    fn propose_error(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        origin: Origin,
        session: SessionId,
        xid: Xid,
        code: ErrorCode,
    ) -> bool {
        let Some(zxid) = self.next_zxid(cx, service) else {
            return false;
        };

        let prepared = Prepared::refusal(
            TxnHeader {
                session,
                cxid: xid.0,
                zxid,
                time: cx.now.wall.0,
            },
            code,
        );
        let txn = service.enqueue(Proposed { prepared, origin });
        self.broadcast(cx, service, zxid, txn);
        true
    }

    fn broadcast(&mut self, cx: &mut Step, service: &mut Service, zxid: Zxid, txn: TxnBytes) {
        let bytes = txn.len();
        self.drive(cx, service, Event::Propose { zxid, txn });
        service.on_logged(bytes, cx.tree, cx.out);
    }

    /// Asks a quorum to confirm that this server still leads, and returns the round that a sync
    /// must wait for.
    ///
    /// If the epoch has no zxid left, the sync is dropped: an earlier write may have got no
    /// transaction, and the sync's response would be taken for that write's.
    fn confirm_leadership(&mut self, cx: &mut Step, service: &mut Service) -> Option<u64> {
        self.next_zxid(cx, service)?;
        self.drive(cx, service, Event::ConfirmLeadership);
        Some(self.zab().confirm_number())
    }

    pub(crate) fn on_client_sync(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        sync: ClientSync,
    ) {
        if let Some(round) = self.confirm_leadership(cx, service) {
            service.flight.push_sync(sync, round);
        }
    }

    /// On the leader: orders a forwarded request. Every request gets a transaction or a SYNC, even
    /// if it fails, because the learner waits for one.
    fn on_learner_request(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        link: LinkId,
        request: Forwarded,
        auth: &[Id],
    ) {
        let Forwarded {
            session,
            xid,
            op,
            ref body,
        } = request;
        let sessions = service.clients.sessions_mut();
        sessions.touch_global(session, cx.now.monotonic);

        let op = match OpCode::from_number(op) {
            Some(OpCode::Sync) => {
                let Some(round) = self.confirm_leadership(cx, service) else {
                    return;
                };
                service.flight.push_learner_sync(link, round);
                return send_syncs(service.flight.released(), &mut service.flight, cx.out);
            }
            // An observer master sends this in place of a write from a stale connection.
            Some(OpCode::Delete) if body == MOVED => {
                return self.propose_refusal(cx, service, session, xid, ErrorCode::SessionMoved);
            }
            Some(OpCode::CreateSession) => {
                // The learner has clamped the timeout.
                let timeout = Millis(
                    body.first_chunk()
                        .map_or(0, |ms| i32::from_be_bytes(*ms))
                        .into(),
                );
                sessions.assign(
                    session,
                    timeout,
                    Some(Speaker::Learner(link)),
                    cx.now.monotonic,
                );
                OpCode::CreateSession
            }
            // Only the leader deletes containers, and a check outside a multi has no
            // transaction (ZOOKEEPER-2623).
            Some(op) if op.is_write() && op != OpCode::DeleteContainer => op,
            _ => return self.propose_refusal(cx, service, session, xid, ErrorCode::Unimplemented),
        };

        let session_check = sessions.check_forwarded(session, link);
        let request = PrepRequest {
            xid,
            auth,
            session_check,
            ..PrepRequest::own(session, op, body)
        };
        if session_check.is_ok()
            && service.is_short()
            && let Some(code) = service.refusal_of_forwarded(cx, &request)
        {
            return self.propose_refusal(cx, service, session, xid, code);
        }

        self.propose(cx, service, Origin::Learner(link), &request);
    }

    // Packets

    /// Handles an event from the peer connections. A packet goes to the first of these that takes
    /// it: Oxkeeper's extensions, an observer master's relay, the request path, and Zab.
    pub(crate) fn on_peer(&mut self, cx: &mut Step, service: &mut Service, mut input: Event) {
        if !self.is_admitted(cx, service, &mut input) {
            return;
        }
        let Event::Packet { link, mut packet } = input else {
            return self.drive(cx, service, input);
        };

        disarm_imitation(&self.consensus, link, &mut packet);
        if self.on_extension(cx, service, link, &packet) {
            return;
        }

        let from_leader = self.zab().leader_link() == Some(link);
        if from_leader {
            self.failover.on_leader_packet(cx.now.monotonic);
            if let Err(error) = self.decode_proposal(cx, service, &packet) {
                return self.reject(cx, service, link, error.to_string());
            }
        }

        if self.zab().is_observer_master() && self.relay(cx, service, link, &packet) {
            return;
        }

        let clients = &mut service.clients;
        match packet {
            Packet::Ping { zxid, ref touched } => {
                if !from_leader {
                    // A learner's response lists the sessions that were active there.
                    let sessions = clients.sessions_mut();
                    touched
                        .iter()
                        .flatten()
                        .for_each(|touch| sessions.touch_global(touch.session, cx.now.monotonic));
                } else if self.is_synced() {
                    // Before UPTODATE, a ZooKeeper leader expects only acknowledgements.
                    let touched = Some(clients.take_touched(cx.tree, cx.now));
                    cx.out.send_packet(link, Packet::Ping { zxid, touched });
                    self.long_lease.request_renewal(cx, clients, link);
                }
                self.drive(cx, service, Event::Packet { link, packet });
            }
            Packet::Revalidate(Revalidate::Answer { session, valid }) if from_leader => {
                clients.on_revalidated(cx, session, valid, &mut service.flight);
            }
            // The response to a hold's barrier belongs to no client.
            Packet::Sync { .. } if from_leader && self.failover.on_sync() => {}
            Packet::Sync { .. } if from_leader => match clients.take_forwarded_sync() {
                Some(request) => service.flight.push_answered_sync(request),
                None => self.reject(cx, service, link, "SYNC without a sync in flight".into()),
            },
            Packet::Request { request, auth } if self.consensus.serves_learner(link) => {
                self.on_learner_request(cx, service, link, request, &auth);
            }
            Packet::Revalidate(Revalidate::Ask {
                session,
                timeout_ms,
            }) if self.consensus.serves_learner(link) => {
                self.on_revalidate(cx, service, link, session, Millis(timeout_ms.into()));
            }
            Packet::Request { .. } | Packet::Revalidate(_) | Packet::Sync { .. } => {
                let reason = format!("{} from a peer whose role does not allow it", packet.name());
                self.reject(cx, service, link, reason);
            }
            packet => self.drive(cx, service, Event::Packet { link, packet }),
        }
    }

    /// Handles Oxkeeper's protocol extensions. Returns true if it has consumed the packet.
    #[inline]
    fn on_extension(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        link: LinkId,
        packet: &Packet,
    ) -> bool {
        match packet {
            Packet::FollowerInfo { info, .. } | Packet::ObserverInfo { info, .. } => {
                self.on_peer_handshake(cx, service, link, packet, info.protocol_version);
                false
            }
            Packet::LeaderInfo {
                protocol_version, ..
            } => {
                self.on_peer_handshake(cx, service, link, packet, *protocol_version);
                false
            }
            // A snapshot fires no watches and does not show which requests it contains.
            Packet::Snap { .. } if self.zab().leader_link() == Some(link) => {
                self.disconnect(cx, service, DisconnectReason::Snapshot);
                false
            }
            Packet::Request { request, .. }
                if is_transfer_packet(packet)
                    && self.consensus.supports(link, TRANSFER | FAILOVER) =>
            {
                let is_accepted = Message::decode(request)
                    .is_some_and(|message| self.on_message(cx, service, link, message));
                if !is_accepted {
                    let reason = format!(
                        "malformed or unexpected leader transfer message of type {}",
                        request.xid.0
                    );
                    self.reject(cx, service, link, reason);
                }
                self.transfer.wake(cx.now, &service.clients);
                true
            }
            Packet::Request { request, .. } if service.space.accepts(link, packet) => {
                if let Err(error) = service.space.on_report(link, request) {
                    self.reject(cx, service, link, error.to_string());
                }
                self.review_space(cx, service);
                true
            }
            _ => false,
        }
    }

    /// Notes the capability flags in the `version` of a peer's first packet.
    fn on_peer_handshake(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        link: LinkId,
        packet: &Packet,
        version: i32,
    ) {
        self.consensus.on_handshake(link, version);
        self.long_lease
            .on_leader_info(cx.now.monotonic, &self.consensus, link);
        if let Packet::LeaderInfo { epoch, .. } = packet {
            self.begin_reporting(cx, service, link, *epoch);
        }
        service.space.on_handshake(self.zab(), link, version);
    }

    /// Decodes a proposed transaction before Zab logs it, so that an invalid one only costs the
    /// link.
    fn decode_proposal(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        packet: &Packet,
    ) -> Result<(), InvalidProposal> {
        let (Packet::Proposal { zxid, txn }
        | Packet::Inform { zxid, txn }
        | Packet::InformAndActivate { zxid, txn, .. }) = packet
        else {
            return Ok(());
        };

        let entry = TxnEntry::read(txn).map_err(|source| InvalidProposal::Unreadable {
            zxid: *zxid,
            source,
        })?;
        if entry.header.zxid != *zxid {
            return Err(InvalidProposal::WrongZxid {
                expected: *zxid,
                found: entry.header.zxid,
            });
        }

        if let Txn::CreateSession { .. } = entry.txn {
            service.clients.note_session_id(entry.header.session);
        }

        // An observer master replaces a stale write with one that fails. Under ZooKeeper it fails
        // with the wrong error, which must not reach the observer's client.
        let misinformed = self
            .zab()
            .is_observer_master()
            .then(|| service.clients.relay_proposal(&entry))
            .flatten();
        self.proposals.push_back(entry);
        if let Some(observer) = misinformed {
            let reason = "it sent a write of a session that has moved, which this leader cannot \
                          report; it will reconnect";
            self.reject(cx, service, observer, reason.into());
        }
        Ok(())
    }

    /// On an observer master: passes on a packet between an observer and the leader. Returns false
    /// if it is for this server.
    fn relay(&self, cx: &mut Step, service: &mut Service, link: LinkId, packet: &Packet) -> bool {
        let zab = self.zab();
        match zab.leader_link() {
            // The commits that precede a SYNC have already been relayed, so it keeps its place
            // among them.
            Some(leader) if leader == link => {
                let Some(observer) = service.clients.relay_response(packet, cx.out) else {
                    return false;
                };
                if zab.serves_observer(observer) {
                    cx.out.send_packet(observer, packet.clone());
                }
                true
            }
            Some(leader) if zab.serves_observer(link) => {
                service.clients.relay_request(link, leader, packet, cx.out)
            }
            _ => false,
        }
    }

    /// Closes the link of a peer that has violated the protocol.
    fn reject(&mut self, cx: &mut Step, service: &mut Service, link: LinkId, reason: String) {
        cx.out.peers.push(PeerOutput::CloseLink {
            link,
            why: LinkEnd::Misbehaved(reason),
        });
        self.drive(cx, service, Event::LinkClosed { link });
    }

    // Work that needs the write lock

    pub(crate) fn needs_write_lock(&self) -> bool {
        self.replacement.is_some()
            || self.is_drop_due
            || !self.freezes.is_empty()
            || self.is_config_due
            || self.failover.is_due()
    }

    /// Until the replacement, this server does not serve, vote, log or take snapshots, so nothing
    /// needs the nodes.
    pub(crate) fn on_drop_tree(&mut self) {
        assert!(
            self.zab().is_replacing() && !self.is_synced(),
            "a tree that is in use was dropped"
        );
        self.is_drop_due = true;
    }

    pub(crate) fn on_state_replaced(&mut self, service: &Service, tree: Box<Tree>) {
        assert!(
            service.clients.mode() != Mode::Leader,
            "a leader's tree was replaced"
        );
        self.replacement = Some(tree);
    }

    /// Installs a replacement tree and writes `/zookeeper/config`.
    pub(crate) fn before_apply(
        &mut self,
        tree: &mut Tree,
        now: Now,
        service: &mut Service,
        effects: &mut Effects,
    ) {
        self.transfer.wake(now, &service.clients);

        if let Some(mut replacement) = self.replacement.take() {
            replacement.succeed(tree);
            *tree = *replacement;
            tree.sessions()
                .iter()
                .for_each(|(session, _)| service.clients.note_session_id(session));

            let last = tree.last_processed();
            service.flight = Flight::new(last);
            self.is_config_due = true;

            let cx = &mut Step::new(tree, now, effects);
            // Held connections cannot continue if their clients have seen more than the new tree
            // has.
            if !service.clients.truncate(last) {
                self.disconnect(cx, service, DisconnectReason::Snapshot);
            }
            self.drive(cx, service, Event::StateReplaced { last });
        }

        if std::mem::take(&mut self.is_config_due) {
            let config = self.zab().ensemble();
            tree.write_config(&config.to_string(), config.version(), now.wall);
        }
    }

    /// Drops the tree or freezes images for learners, but only once all commits are applied. The
    /// transactions after an image are sent from memory, which holds only the last
    /// `commitLogCount`.
    pub(crate) fn after_apply(
        &mut self,
        tree: &mut Tree,
        now: Now,
        service: &mut Service,
        effects: &mut Effects,
    ) {
        if service.flight.has_due() {
            return;
        }

        if std::mem::take(&mut self.is_drop_due) {
            tree.reduce_to_outline();
        }

        for link in std::mem::take(&mut self.freezes) {
            let image = tree.freeze();
            let zxid = tree.last_processed();

            // If the learner has left, the I/O layer discards both and reports the image as sent.
            effects.io.send_packet(link, Packet::Snap { zxid });
            effects.io.peers.push(PeerOutput::SendImage { link, image });
            self.images.insert(image, link);
            self.drive(
                &mut Step::new(tree, now, effects),
                service,
                Event::ImageFrozen { link, zxid },
            );
        }
    }

    pub(crate) fn on_image_sent(&mut self, cx: &mut Step, service: &mut Service, image: ImageId) {
        if let Some(link) = self.images.remove(&image) {
            self.drive(cx, service, Event::ImageSent { link });
        }
    }
}

/// Sends the SYNCs and REVALIDATEs that are due when learners are notified of the commits through
/// `reached`.
fn send_syncs(reached: Zxid, flight: &mut Flight, out: &mut Outputs) {
    while let Some((link, packet)) = flight.pop_learner_response(reached) {
        out.send_packet(link, packet);
    }
}

/// Sends the SYNCs that must precede this packet.
fn send_syncs_before(packet: &Packet, flight: &mut Flight, out: &mut Outputs) {
    use Packet::{Commit, CommitAndActivate, Inform, InformAndActivate};
    if let Commit { zxid }
    | CommitAndActivate { zxid, .. }
    | Inform { zxid, .. }
    | InformAndActivate { zxid, .. } = packet
    {
        send_syncs(*zxid, flight, out);
    }
}
