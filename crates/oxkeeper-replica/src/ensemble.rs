//! What an ensemble member has in addition to a standalone server. It drives Zab, and dispatches
//! Zab's outputs to the [`Service`]. Incoming packets start in [`packets`], and the leader's
//! proposals in [`ordering`].

pub(crate) mod admission;
mod admitting;
mod extension;
mod failover;
mod fences;
mod floods;
mod leader_change;
mod lease;
mod leasing;
mod ordering;
mod packets;
mod sessions;
pub mod transfer;
mod zookeeper_observers;

use crate::clients::Upstream;
use crate::consensus::{Consensus, leader_accepts_envelopes};
use crate::ensemble::admission::Admission;
use crate::ensemble::failover::Failover;
use crate::ensemble::fences::Fences;
use crate::ensemble::floods::Floods;
use crate::ensemble::lease::LeaseRole;
use crate::ensemble::lease::long::LongLease;
use crate::ensemble::transfer::Transfer;
use crate::ensemble::zookeeper_observers::Unproposed;
use crate::interface::admission_io::AdmissionSetup;
use crate::interface::input::Now;
use crate::interface::leadership::DisconnectReason;
use crate::interface::lease_io::{ServerLease, UNLIMITED};
use crate::interface::output::{Effects, Mode, Outputs, PeerOutput};
use crate::interface::step::Step;
use crate::pipeline::flight::{Flight, Origin, Proposed};
use crate::pipeline::prep::Prepared;
use crate::service::Service;
use crate::service::write_load::weights_of;
use oxkeeper_proto::quorum::Packet;
use oxkeeper_proto::txn::TxnEntry;
use oxkeeper_tree::{ImageId, Tree};
use oxkeeper_types::{Millis, Zxid};
use oxkeeper_zab::{Durable, Event, LinkId, Notice, Output, RoleChange, Zab, ZabSettings};
use sessions::WaitingHandshake;
use std::collections::{BTreeMap, VecDeque};

/// The time without a leader after which read-only clients are served, or one tick if that is
/// longer (ZooKeeper's `QuorumPeer`).
const READ_ONLY_GRACE: Millis = Millis(2000);

#[derive(Debug)]
pub(crate) struct Ensemble {
    consensus: Consensus,
    admission: Option<Box<Admission>>,
    transfer: Transfer,
    failover: Failover,
    lease_role: LeaseRole,
    long_lease: LongLease,
    /// On a learner whose link is unread: its next PING is not due before this time.
    next_own_ping_at: Millis,
    /// On a learner: it has served this leader's epoch before, on another link or before a restart.
    has_rejoined: bool,
    fences: Fences,
    floods: Floods,
    unproposed: Unproposed,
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
            next_own_ping_at: now,
            has_rejoined: false,
            fences: Fences::default(),
            floods: Floods::new(),
            unproposed: Unproposed::default(),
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
    pub(crate) fn is_catching_up(&self) -> bool {
        self.consensus.is_learner() && !self.is_synced()
    }

    /// ZooKeeper drops a follower whose ACK takes `syncLimit` from when it could send the proposal.
    /// It expects none of an observer.
    #[inline]
    pub(crate) fn zookeeper_patience(&self) -> Option<Millis> {
        if !self.consensus.follows_zookeeper() {
            None
        } else if self.consensus.is_observer() {
            Some(Millis(i64::MAX))
        } else {
            Some(self.failover.sync_time())
        }
    }

    #[inline]
    pub(crate) fn upstream(&self) -> Option<Upstream> {
        self.consensus
            .upstream(self.has_rejoined && !self.failover.are_moves_logged())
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
            self.fences.next_deadline(),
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
        self.probe_fenced_links(cx, service);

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
                let origin = Origin::Elsewhere;
                flight.push_weighed(Proposed { prepared, origin }, weights_of(&txn, 0));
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
            Output::Tell(notice) => {
                if let Notice::PassedOver { .. } = notice {
                    service.clients.on_transaction_skipped();
                }
                out.peers.push(PeerOutput::Tell(notice));
            }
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
            self.fences = Fences::default();
            self.floods.clear();
            self.unproposed = Unproposed::default();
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
