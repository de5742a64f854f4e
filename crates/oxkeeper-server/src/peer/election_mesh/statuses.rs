//! Sends this server's status on the election port, and passes on only the notifications that the gate admits.

use super::Mesh;
use crate::peer::history_gate::Verdict;
use crate::peer::shared::PeerShared;
use crate::shared::core_queue::to_core;
use oxkeeper_machine::net::Registry;
use oxkeeper_machine::time::Instant;
use oxkeeper_proto::election::Notification;
use oxkeeper_proto::status;
use oxkeeper_storage::recovery::decision::Relation;
use oxkeeper_types::ServerId;
use oxkeeper_zab::Input;

/// The status is added at the last moment, because a notification may wait for a connection or be sent again.
pub(super) fn with_status(shared: &PeerShared, to: ServerId, frame: &[u8]) -> Vec<u8> {
    let mut extended = Vec::new();
    status::add_to_frame(frame, &shared.status_for(to), &mut extended);
    extended
}

impl Mesh {
    pub(super) fn on_messages(&mut self, registry: &Registry, slot: usize, from: ServerId, votes: Vec<Notification>) {
        let link = &mut self.links[slot];
        let (statuses, exchange) = (std::mem::take(&mut link.statuses), link.exchange.take());
        link.reports_status |= exchange.is_some() || statuses.iter().any(Option::is_some);
        let mut responds = exchange.as_ref().is_some_and(|(_, wants_response)| *wants_response);
        let with_votes = votes.into_iter().map(Some).zip(statuses);
        let mut verdict = Verdict::Admit;
        for (vote, status) in with_votes.chain(exchange.map(|(status, _)| (None, Some(status)))) {
            vote.iter().for_each(|vote| self.shared.note_epoch(from, vote));
            verdict = self.shared.check_peer(from, status.as_ref());
            if let Some(vote) = vote {
                // The peer needs this server's status to see why its vote is refused.
                responds |= verdict != Verdict::Admit && status.is_some();
                let admitted = self.shared.filter_vote(verdict, vote);
                self.out.extend(admitted.map(|notification| to_core(Input::Notification { from, notification })));
            }
            if let Some(status) = status.filter(|_| verdict == Verdict::Admit) {
                self.auditor.on_status(from, status);
            }
        }
        if responds {
            self.send_status(registry, slot, from, false);
        }
        // It may have displaced the connection of the real member with this ID.
        if verdict == Verdict::Other(Relation::Foreign) && self.links.contains(slot) {
            self.close(registry, slot, "it holds another history");
        }
    }

    pub(super) fn exchange_statuses(&mut self, registry: &Registry, now: Instant) {
        let connected = self.peers.iter().filter(|(_, peer)| peer.link.is_some()).map(|(id, _)| *id).collect();
        for server in self.auditor.poll(&self.shared, &connected, now) {
            match self.peers.get(&server).and_then(|peer| peer.link) {
                Some(slot) => self.send_status(registry, slot, server, true),
                None => self.dial(registry, server),
            }
        }
    }

    /// Dropped if the peer is not reading: a later status replaces it.
    fn send_status(&mut self, registry: &Registry, slot: usize, to: ServerId, wants_response: bool) {
        if self.links.get(slot).is_some_and(|link| link.is_flushed()) {
            let mut frame = Vec::new();
            status::write_frame(&self.shared.status_for(to), wants_response, &mut frame);
            self.links[slot].put(&frame);
            self.flush(registry, slot);
        }
    }
}
