//! The built-in mutants of holds and session order. Most need to remember something between steps.

use super::kernel::with;
use crate::mutants::Mutant;
use oxkeeper_proto::election::PeerState;
use oxkeeper_proto::quorum::{Packet, SessionTouch};
use oxkeeper_replica::output::PeerOutput;
use oxkeeper_replica::transfer::is_transfer_packet;
use oxkeeper_replica::{Control, Event, Outputs};
use oxkeeper_types::{ConnId, Millis, ServerId, SessionId, Xid};
use oxkeeper_zab::{Event as ZabEvent, RoleChange, ZabReport};
use std::collections::{BTreeMap, BTreeSet};

/// The type of the failover message that lists pairs of session and timeout.
const CLAIM: Xid = Xid(11);

/// The longest hold, in simulated microseconds.
const HOLD_US_MAX: u64 = 2_000_000;

#[derive(Default)]
pub(super) struct TimingMutants {
    /// The last role in which the server served, until it dials again.
    served_as: Option<RoleChange>,
    is_serving: bool,
    leader: Option<ServerId>,
    /// When it lost that role, in simulated microseconds.
    lost_at: u64,
    /// Sessions that were claimed since the last PING response.
    claimed: Vec<SessionId>,
    /// Handshakes of resumed sessions that have no response yet.
    resuming: BTreeMap<ConnId, (SessionId, Millis)>,
    established_early: BTreeSet<ConnId>,
}

impl TimingMutants {
    /// Alters an input. Returns false if it is dropped.
    pub(crate) fn filter(
        &mut self,
        mutant: Mutant,
        input: &mut Event,
        zab: &dyn Fn() -> Option<ZabReport>,
    ) -> bool {
        match (mutant, input) {
            (
                Mutant::LateProbeDropped,
                Event::Peer(ZabEvent::Notification { notification, .. }),
            ) if self.is_serving => {
                return zab().is_none_or(|zab| notification.peer_epoch <= zab.current_epoch);
            }
            (Mutant::RefusalIgnored, Event::Peer(ZabEvent::Notification { notification, .. }))
                if !self.is_serving =>
            {
                let follows = notification.state == PeerState::Following
                    && Some(notification.leader) == self.leader;
                return !follows || with(|kernel| kernel.now) > self.lost_at + HOLD_US_MAX;
            }
            (Mutant::SlowReaderUnheard, Event::Touched(_)) => {
                return !with(|kernel| kernel.has_blocked_client());
            }
            (Mutant::ClaimRenews, Event::Peer(ZabEvent::Packet { packet, .. })) => {
                self.renew_claims(packet)
            }
            (Mutant::ReadOvertakesWrite, Event::Connect { conn, request, .. })
                if request.session != SessionId::NONE =>
            {
                self.resuming
                    .insert(*conn, (request.session, Millis(request.timeout_ms.into())));
            }
            _ => {}
        }

        true
    }

    fn renew_claims(&mut self, packet: &mut Packet) {
        let is_private = is_transfer_packet(packet);
        match packet {
            Packet::Request { request, .. } if is_private && request.xid == CLAIM => {
                let sessions = request
                    .body
                    .chunks(16)
                    .filter_map(|pair| pair.first_chunk());
                self.claimed
                    .extend(sessions.map(|id| SessionId(i64::from_be_bytes(*id))));
            }
            Packet::Ping {
                touched: Some(touched),
                ..
            } => {
                touched.extend(self.claimed.drain(..).map(|session| SessionTouch {
                    session,
                    timeout_ms: 0,
                }));
            }
            _ => {}
        }
    }

    /// Alters a peer output. Returns false if it is dropped.
    pub(crate) fn pass(&mut self, mutant: Mutant, output: &mut PeerOutput) -> bool {
        match output {
            PeerOutput::Role { role, .. } => {
                let is_serving = matches!(
                    role,
                    RoleChange::Following { serving: true, .. }
                        | RoleChange::Observing { serving: true, .. }
                );
                if std::mem::replace(&mut self.is_serving, is_serving) {
                    self.lost_at = with(|kernel| kernel.now);
                }
                self.served_as = is_serving.then_some(*role).or(self.served_as);
            }
            PeerOutput::DialLeader { leader } => {
                self.leader = Some(*leader);
                let has_observed =
                    matches!(self.served_as.take(), Some(RoleChange::Observing { .. }));
                return !(mutant == Mutant::ObserverDialHangs && has_observed);
            }
            _ => {}
        }

        true
    }

    /// Establishes a connection as soon as its handshake has a response. `from` is the offset of
    /// the new controls.
    pub(crate) fn establish_early(&mut self, out: &mut Outputs, from: usize) {
        for control in out.controls.split_off(from) {
            if let Control::Established { conn, .. } | Control::Close { conn, .. } = &control {
                self.resuming.remove(conn);
                if self.established_early.remove(conn)
                    && matches!(control, Control::Established { .. })
                {
                    continue;
                }
            }
            out.controls.push(control);
        }

        for conn in out.deliveries.iter().map(|delivery| delivery.conn) {
            if let Some((session, timeout)) = self.resuming.remove(&conn) {
                self.established_early.insert(conn);
                out.controls.push(Control::Established {
                    conn,
                    session,
                    timeout,
                });
            }
        }
    }
}
