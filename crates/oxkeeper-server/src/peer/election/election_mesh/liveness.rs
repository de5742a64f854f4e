//! Replaces election connections that have died silently, as after a partition or a change of
//! address.
//!
//! A LOOKING notification starts a deadline, which any input ends. A live peer need not respond to
//! every vote, so halfway through it gets a probe that it always responds to. The kernel watches
//! idle connections with keep-alives.

use super::Mesh;
use super::statuses::with_status;
use crate::peer::election::election_link::{ElectionLink, Stage};
use crate::peer::shared::PeerShared;
use oxkeeper_machine::net::Registry;
use oxkeeper_machine::time::Instant;
use oxkeeper_proto::election::{Notification, PeerState, next_frame};
use oxkeeper_proto::frame::Frame;
use oxkeeper_proto::status;
use oxkeeper_types::{Epoch, ServerId, Zxid};

/// Queues a notification on an open connection, and starts the deadline if it calls for a response.
pub(super) fn put_notification(
    shared: &PeerShared,
    link: &mut ElectionLink,
    to: ServerId,
    frame: &[u8],
) {
    link.put(&with_status(shared, to, frame));

    if link.deadline.is_none()
        && let Frame::Whole { body, .. } = next_frame(frame)
        && let Ok(Some(
            vote @ Notification {
                state: PeerState::Looking,
                ..
            },
        )) = Notification::read(body)
    {
        link.deadline = Some(Instant::now() + shared.options.silence_limit() / 2);
        link.unprobed = Some(vote);
    }
}

impl Mesh {
    pub(super) fn set_socket_options(&self, slot: usize) {
        let socket = &self.links[slot].socket;
        let limit = self.shared.options.silence_limit();
        if let Err(error) = socket
            .set_nodelay(true)
            .and_then(|()| socket.set_silence_limit(limit))
        {
            tracing::debug!("socket options of {}: {error}", self.links[slot].address);
        }
    }

    /// Handles the deadline of a link in any stage. An open link is probed at its first deadline,
    /// and closed at its second.
    pub(super) fn on_deadline(&mut self, registry: &Registry, slot: usize, now: Instant) {
        let Some(link) = self.links.get_mut(slot) else {
            return;
        };
        let Stage::Open(server) = link.stage else {
            return self.close(registry, slot, "handshake timed out");
        };

        let limit = self.shared.options.silence_limit();
        let Some(vote) = link.unprobed.take() else {
            link.is_timed_out = true;
            return self.close(
                registry,
                slot,
                &format!("no response for {} ms", limit.as_millis()),
            );
        };

        link.deadline = Some(now + limit / 2);
        let mut probe = Vec::new();
        if let Some(status) = self
            .shared
            .server
            .history
            .member
            .status_for(server)
            .filter(|_| link.reports_status)
        {
            // Unlike a LOOKING notification, this does not suggest that this server has lost its
            // leader.
            status::write_frame(&status, true, &mut probe);
            link.put(&probe);
        } else {
            // ZooKeeper responds to a LOOKING server from an earlier round in every state
            // (`WorkerReceiver.run`).
            let leader = self.shared.options.me;
            let zxid = Zxid::NONE;
            let peer_epoch = Epoch(i64::MIN);
            Notification {
                round: 0,
                leader,
                zxid,
                peer_epoch,
                ..vote
            }
            .write_frame(&mut probe);
            link.put(&with_status(&self.shared, server, &probe));
        }

        self.flush(registry, slot);
    }
}
