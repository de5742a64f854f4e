//! Carries the members' statuses on the election port. A status describes a member's history, and
//! travels at the end of a notification or in a frame of its own.

use super::Mesh;
use crate::peer::shared::{PeerShared, StatusRequest};
use crate::shared::core_queue::to_core;
use crate::util::lock::lock;
use oxkeeper_machine::net::Registry;
use oxkeeper_proto::election::Notification;
use oxkeeper_proto::status;
use oxkeeper_replica::Event;
use oxkeeper_replica::admission_io::AdmissionEvent;
use oxkeeper_types::ServerId;
use oxkeeper_zab::Event as ZabEvent;

/// The status is added at the last moment, because a notification may wait for a connection or be
/// sent again.
pub(super) fn with_status(shared: &PeerShared, to: ServerId, frame: &[u8]) -> Vec<u8> {
    let Some(status) = shared.server.history.member.status_for(to) else {
        return frame.to_vec();
    };

    let mut extended = Vec::new();
    status::add_to_frame(frame, &status, &mut extended);
    extended
}

impl Mesh {
    /// Queues the received votes for the core, each after the status that came with it.
    pub(super) fn on_messages(&mut self, slot: usize, peer: ServerId, votes: Vec<Notification>) {
        let link = &mut self.links[slot];
        let statuses = std::mem::take(&mut link.statuses);
        let exchange = link.exchange.take();
        link.reports_status |= exchange.is_some() || statuses.iter().any(Option::is_some);

        for (notification, status) in votes.into_iter().zip(statuses) {
            let status = status.map(|status| AdmissionEvent::VoteStatus {
                peer,
                status: status.into(),
            });
            self.out
                .extend(status.map(|event| Event::Admission(event).into()));
            self.out.push(to_core(ZabEvent::Notification {
                from: peer,
                notification,
            }));
        }

        if let Some((status, wants_response)) = exchange {
            let event = AdmissionEvent::Status {
                peer,
                status: status.into(),
                wants_response,
            };
            self.out.push(Event::Admission(event).into());
        }
    }

    /// Carries out the core's requests to send a status, to disconnect or to redial.
    pub(super) fn send_statuses(&mut self, registry: &Registry) {
        let requests = std::mem::take(&mut *lock(&self.shared.status_requests));
        for (server, request) in requests {
            match (request, self.peers.get(&server).and_then(|peer| peer.link)) {
                // Dropped if the peer is not reading: a later status replaces it.
                (StatusRequest::Send { wants_response }, Some(slot))
                    if self.links[slot].is_flushed() =>
                {
                    let mut frame = Vec::new();
                    let own = self.shared.server.history.member.status_for(server);
                    if let Some(status) = &own {
                        status::write_frame(status, wants_response, &mut frame);
                    }
                    self.links[slot].put(&frame);
                    self.flush(registry, slot);
                }
                (
                    StatusRequest::Send {
                        wants_response: true,
                    },
                    None,
                ) => self.dial(registry, server),
                (StatusRequest::Disconnect, Some(slot)) => {
                    self.close(registry, slot, "it holds another history")
                }
                (StatusRequest::Redial, Some(slot)) => {
                    self.peers.entry(server).and_modify(|peer| peer.link = None);
                    self.discard(registry, slot);
                    self.dial(registry, server);
                }
                _ => {}
            }
        }
    }
}
