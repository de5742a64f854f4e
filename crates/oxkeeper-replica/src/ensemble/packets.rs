//! Routes incoming quorum packets, and handles those that are not consensus:
//!
//! | Packet | From | Meaning | Response |
//! |---|---|---|---|
//! | REQUEST | learner | A write, a sync, or a session that opens or closes | Its commit, or SYNC |
//! | REVALIDATE | learner | The session is connected here now, if it is alive | REVALIDATE |
//! | PING | leader | Liveness check | PING with the sessions that were active |

use super::Ensemble;
use super::floods::TOO_MANY_REQUESTS;
use crate::clients::Clients;
use crate::consensus::disarm_imitation;
use crate::ensemble::lease::LeaseRole;
use crate::interface::leadership::DisconnectReason;
use crate::interface::output::PeerOutput;
use crate::interface::step::Step;
use crate::service::Service;
use oxkeeper_proto::extension::capability::{FAILOVER, TRANSFER};
use oxkeeper_proto::extension::message::{Message, is_transfer_packet};
use oxkeeper_proto::internal::SESSION_LEASES;
use oxkeeper_proto::jute::DecodeError;
use oxkeeper_proto::quorum::{Packet, Revalidate};
use oxkeeper_proto::txn::{Txn, TxnEntry};
use oxkeeper_types::{Millis, Zxid};
use oxkeeper_zab::{Event, LinkEnd, LinkId};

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

impl Ensemble {
    /// Handles an event from the peer connections. A packet goes to the first of these that takes
    /// it: Oxkeeper's extensions, an observer master's relay, the request path, and Zab.
    #[inline(always)]
    pub(crate) fn on_peer(&mut self, cx: &mut Step, service: &mut Service, mut input: Event) {
        if !self.is_admitted(cx, service, &mut input) {
            return;
        }
        let Event::Packet { link, mut packet } = input else {
            return self.on_link_event(cx, service, input);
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
        } else if matches!(packet, Packet::Request { .. }) && self.is_flooded_by(cx, service, link)
        {
            return self.reject(cx, service, link, TOO_MANY_REQUESTS.into());
        }

        if self.fences.is_waiting() {
            self.review_fences(cx, service, link, &packet);
        }

        if self.zab().is_observer_master() && self.relay(cx, service, link, &mut packet) {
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
                    send_active_sessions(cx, clients, link, zxid);
                    self.long_lease.request_renewal(cx, clients, link);
                }
                self.drive(cx, service, Event::Packet { link, packet });
            }
            Packet::Revalidate(Revalidate::Answer { session, valid }) if from_leader => {
                clients.on_revalidated(cx, session, valid, &mut service.flight);
            }
            // The response to a hold's barrier belongs to no client.
            Packet::Sync { .. } if from_leader && self.failover.on_sync() => {}
            Packet::Sync { .. } if from_leader => {
                if !clients.on_sync(cx, &mut service.flight) {
                    self.reject(cx, service, link, "SYNC without a sync in flight".into());
                }
            }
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

    /// Handles any event from the peer connections but a packet.
    fn on_link_event(&mut self, cx: &mut Step, service: &mut Service, input: Event) {
        match input {
            Event::LinkUnread {
                link,
                is_unread: true,
            } if self.zab().leader_link() == Some(link) && self.is_synced() => {
                self.on_leader_unread(cx, service, link)
            }
            input => self.drive(cx, service, input),
        }
    }

    /// A slow disk leaves the leader's PINGs in the socket. The learner then goes on without them,
    /// or the sessions of its clients and observers would expire.
    fn on_leader_unread(&mut self, cx: &mut Step, service: &mut Service, link: LinkId) {
        let now = cx.now.monotonic;
        if now < self.next_own_ping_at {
            return;
        }

        self.next_own_ping_at = now + Millis(service.settings.tick.0 / 4);
        self.drive(cx, service, Event::PingObservers);

        // An Oxkeeper leader counts its PINGs' responses, and has the reports of leases instead.
        if !self.consensus.supports(link, TRANSFER | SESSION_LEASES) {
            send_active_sessions(cx, &mut service.clients, link, self.zab().last_logged());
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
                if let LeaseRole::Reporter(reporter) = &mut self.lease_role {
                    reporter.on_snapshot();
                }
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
            if self.zab().leader_link() == Some(link) && !self.is_synced() {
                self.has_rejoined = self.zab().report().current_epoch >= *epoch;
            }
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
        let mut misinformed = None;
        if self.zab().is_observer_master() {
            misinformed = service.clients.relay_proposal(&entry);
            self.on_relayed_proposal(cx, service, &entry);
        }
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
    fn relay(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        link: LinkId,
        packet: &mut Packet,
    ) -> bool {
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
                !self.admit_to_relay(cx.now.monotonic, service, link, leader, packet)
                    || service.clients.relay_request(link, leader, packet, cx.out)
            }
            _ => false,
        }
    }

    /// Closes the link of a peer that has violated the protocol or a limit.
    pub(super) fn reject(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        link: LinkId,
        reason: String,
    ) {
        cx.out.peers.push(PeerOutput::CloseLink {
            link,
            why: LinkEnd::Misbehaved(reason),
        });
        self.drive(cx, service, Event::LinkClosed { link });
    }
}

fn send_active_sessions(cx: &mut Step, clients: &mut Clients, link: LinkId, zxid: Zxid) {
    let touched = Some(clients.take_touched(cx.tree, cx.now));
    cx.out.send_packet(link, Packet::Ping { zxid, touched });
}
