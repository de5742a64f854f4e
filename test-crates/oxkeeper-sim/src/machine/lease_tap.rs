//! Extracts from a replica's inputs what the checkers need to know about leases.

use super::kernel::with;
use crate::check::LeaseObservation;
use oxkeeper_proto::extension::capability::LEASES;
use oxkeeper_proto::extension::message::{Message, is_transfer_packet};
use oxkeeper_proto::internal::lease::LeaseMessage;
use oxkeeper_proto::quorum::Packet;
use oxkeeper_replica::internal::LeaseEvent;
use oxkeeper_replica::{Event, FailoverEvent};
use oxkeeper_types::{Epoch, Millis, ServerId};
use oxkeeper_zab::{Event as ZabEvent, LinkId};
use std::collections::BTreeMap;

#[derive(Clone, Copy)]
struct Learner {
    server: ServerId,
    has_leases: bool,
    /// Its reports count towards a quorum only after ACKEPOCH. Until then it has not promised to
    /// follow and gets no proposals, so it could not help to commit an expiry.
    has_acked_epoch: bool,
}

pub(super) struct LeaseTap {
    machine: usize,
    learners: BTreeMap<LinkId, Learner>,
    /// The newest that a learner has acknowledged to this server.
    epoch: Option<Epoch>,
}

pub(super) fn lease_message(packet: &Packet) -> Option<LeaseMessage> {
    let Packet::Request { request, .. } = packet else {
        return None;
    };

    match is_transfer_packet(packet).then(|| Message::decode(request))?? {
        Message::Lease(message) => Some(message),
        _ => None,
    }
}

impl LeaseTap {
    pub(crate) fn new(machine: usize) -> LeaseTap {
        LeaseTap {
            machine,
            learners: BTreeMap::new(),
            epoch: None,
        }
    }

    pub(crate) fn on_event(&mut self, now: Millis, event: &Event) {
        match event {
            Event::Peer(ZabEvent::Packet { link, packet }) => self.on_packet(now, *link, packet),
            Event::Lease(LeaseEvent::Request { messages, .. }) => {
                messages
                    .iter()
                    .for_each(|message| self.on_message(now, message.clone()));
            }
            _ => {}
        }
    }

    pub(crate) fn on_failover_events(&self, events: &[FailoverEvent]) {
        if events
            .iter()
            .any(|event| matches!(event, FailoverEvent::LeaseRenewed))
        {
            self.observe(LeaseObservation::QuorumReturned);
        }
    }

    fn on_packet(&mut self, now: Millis, link: LinkId, packet: &Packet) {
        if let Packet::FollowerInfo { info, .. } | Packet::ObserverInfo { info, .. } = packet
            && let Some(server) = info.server
        {
            let has_leases = LEASES.any_in(info.protocol_version);
            self.learners.insert(
                link,
                Learner {
                    server,
                    has_leases,
                    has_acked_epoch: false,
                },
            );
        }

        let Some(learner) = self.learners.get_mut(&link) else {
            return;
        };
        learner.has_acked_epoch |= matches!(packet, Packet::AckEpoch(_));
        if let Packet::Ack { zxid } = packet {
            self.epoch = self.epoch.max(Some(zxid.epoch()));
        }

        let Learner {
            server,
            has_leases,
            has_acked_epoch,
        } = *learner;
        self.observe(LeaseObservation::Heard(server));
        if !has_leases && matches!(packet, Packet::Ping { .. }) {
            self.observe(LeaseObservation::Followed {
                server,
                age: Millis(0),
            });
        }

        let Some(message) = lease_message(packet) else {
            return;
        };
        if let LeaseMessage::Report(report) = &message
            && report.holder.server == server
            && has_acked_epoch
        {
            self.observe(LeaseObservation::Followed {
                server,
                age: now - report.followed_at,
            });
        }
        self.on_message(now, message);
    }

    fn on_message(&self, now: Millis, message: LeaseMessage) {
        match message {
            LeaseMessage::Activity { holder, sessions } => {
                self.observe(LeaseObservation::Activity { holder, sessions })
            }
            LeaseMessage::Report(report) => {
                self.observe(LeaseObservation::Heard(report.holder.server));

                // The time in a report for an earlier epoch is on the clock of an earlier leadership,
                // so it shows this one nothing. Its holder counts as silent, which delays an expiry
                // by at most a sixth of the timeout and 17/16 of the grace period.
                if Some(report.epoch) >= self.epoch {
                    self.observe(LeaseObservation::Report {
                        holder: report.holder,
                        age: now - report.followed_at,
                    });
                }
            }
            _ => {}
        }
    }

    fn observe(&self, seen: LeaseObservation) {
        with(|kernel| kernel.seen_leases.push((self.machine, seen)));
    }
}
