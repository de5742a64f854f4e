//! A learner's PINGs, which list its active sessions for a leader that grants no session leases.
//!
//! They normally respond to the leader's. While a slow disk leaves those in the socket, the learner
//! sends them by itself, or the sessions of its clients and observers would expire.

use super::Ensemble;
use crate::interface::step::Step;
use crate::service::Service;
use oxkeeper_proto::extension::capability::TRANSFER;
use oxkeeper_proto::internal::SESSION_LEASES;
use oxkeeper_proto::quorum::Packet;
use oxkeeper_types::{Millis, Zxid};
use oxkeeper_zab::{Event, LinkId, RoleChange};

#[derive(Debug, Default)]
pub(super) struct Pings {
    /// When the leader's last PING was read.
    read_at: Millis,
    /// No PING of this learner's own is due before this time.
    next_own_at: Millis,
}

impl Ensemble {
    pub(super) fn on_leader_ping(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        link: LinkId,
        zxid: Zxid,
    ) {
        self.pings.read_at = cx.now.monotonic;
        send_sessions(cx, service, link, zxid);
        self.long_lease.request_renewal(cx, &service.clients, link);
    }

    /// The I/O layer has left input from the leader or observer master in the socket.
    pub(super) fn on_leader_unread(&mut self, cx: &mut Step, service: &mut Service, link: LinkId) {
        let now = cx.now.monotonic;
        if now < self.pings.next_own_at {
            return;
        }

        self.pings.next_own_at = now + Millis(service.settings.tick.0 / 4);
        self.drive(cx, service, Event::PingObservers);

        // An Oxkeeper leader counts its PINGs' responses, and has the reports of leases instead.
        if self.consensus.supports(link, TRANSFER | SESSION_LEASES) {
            return;
        }

        if self.is_stuck_observer(now) {
            let reason = "this observer is more than syncLimit behind it. Check the disk";
            self.reject(cx, service, link, reason.into());
        } else {
            send_sessions(cx, service, link, self.zab().last_logged());
        }
    }

    /// ZooKeeper keeps an observer's backlog on its heap, and drops only one that is silent. A
    /// follower stays, because the quorum may need it.
    fn is_stuck_observer(&self, now: Millis) -> bool {
        let read_at = self.pings.read_at.max(self.consensus.role_since());
        matches!(self.consensus.role(), RoleChange::Observing { .. })
            && now > read_at + self.failover.sync_time()
    }
}

fn send_sessions(cx: &mut Step, service: &mut Service, link: LinkId, zxid: Zxid) {
    let touched = Some(service.clients.take_touched(cx.tree, cx.now));
    cx.out.send_packet(link, Packet::Ping { zxid, touched });
}
