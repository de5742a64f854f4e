//! A learner's side of the lease protocol of release 0.1.2. It is used only while the leader, or
//! one of the learner's observers, runs that release.

use crate::clients::Clients;
use crate::ensemble::extension::SendMessage;
use crate::interface::step::Step;
use crate::session::timing::at_least;
use oxkeeper_proto::extension::message::Message;
use oxkeeper_types::Millis;
use oxkeeper_types::limits::TOUCH_DELAY_MS_MAX;
use oxkeeper_zab::LinkId;
use std::collections::VecDeque;

/// A follower that is synchronising sends [`Message::StillFollowing`]. The leader may need it for
/// its own lease, however long the synchronisation takes.
#[derive(Debug)]
pub(super) struct Joining {
    link: LinkId,
    /// When LEADERINFO arrived.
    since: Millis,
    pub next_report: Millis,
}

impl Joining {
    pub(super) fn new(link: LinkId, now: Millis, tick: Millis) -> Joining {
        Joining {
            link,
            since: now,
            next_report: now + Millis(tick.0 / 2),
        }
    }

    pub(super) fn report_if_due(&mut self, cx: &mut Step, tick: Millis) {
        let now = cx.now.monotonic;
        if now >= self.next_report {
            self.next_report = now + Millis((tick.0 / 2).max(1));
            Message::StillFollowing(at_least(now - self.since)).send(self.link, cx.out);
        }
    }
}

/// A synchronised learner requests its leases with [`Message::Renew`].
#[derive(Debug)]
pub(super) struct Renewal {
    /// Limits the requests, because the leader also sends a PING for each `sync`.
    next_request: Millis,
    /// The grantor's clock minus ours at the last grant, which errs towards earlier times there.
    clock_offset: Option<Millis>,
    /// On an observer: when the requests that have no grant yet were sent.
    pending: Option<VecDeque<Millis>>,
}

impl Renewal {
    /// Sends the first request.
    pub(super) fn begin(cx: &mut Step, link: LinkId, is_observer: bool) -> Renewal {
        let mut renewal = Renewal {
            next_request: cx.now.monotonic,
            clock_offset: None,
            pending: is_observer.then(VecDeque::new),
        };
        renewal.send_request(cx, link, Millis(i64::MIN));
        renewal
    }

    pub(super) fn request_if_due(
        &mut self,
        cx: &mut Step,
        clients: &Clients,
        link: LinkId,
        tick: Millis,
    ) {
        let now = cx.now.monotonic;
        if now < self.next_request {
            return;
        }

        self.next_request = now + Millis(tick.0 / 8);

        // All activity before this time has been reported, including that of our observers. The
        // grantor needs it on its own clock.
        let reported = clients
            .long_leases()
            .reported()
            .min(now - Millis(TOUCH_DELAY_MS_MAX));
        let reported = self.clock_offset.map_or(Millis(i64::MIN), |offset| {
            Millis(reported.0.saturating_add(offset.0))
        });
        self.send_request(cx, link, reported);
    }

    fn send_request(&mut self, cx: &mut Step, link: LinkId, reported: Millis) {
        let sent = cx.now.monotonic;
        if let Some(pending) = &mut self.pending {
            pending.push_back(sent);
        }
        Message::Renew { sent, reported }.send(link, cx.out);
    }

    /// `sent` is on the grantor's clock.
    pub(super) fn on_grant(&mut self, now: Millis, sent: Millis) {
        if let Some(pending) = &mut self.pending {
            pending.pop_front();
        }
        self.clock_offset = Some(Millis(sent.0.saturating_sub(now.0)));
    }

    /// Whether grants are queued behind a backlog while PINGs still arrive. Such an observer serves
    /// as in ZooKeeper, since its clients would lose their sessions otherwise. A follower that lags
    /// so much is disconnected.
    pub(super) fn is_lagging(&self, now: Millis, lease_length: Millis, tick: Millis) -> bool {
        let Some((&first, &last)) = self
            .pending
            .as_ref()
            .and_then(|sent| sent.front().zip(sent.back()))
        else {
            return false;
        };

        let is_grant_overdue = now - first >= Millis(lease_length.0 / 2);
        // Each later request was prompted by a PING.
        let has_had_pings = last - first >= Millis(tick.0 / 2);
        is_grant_overdue && has_had_pings
    }
}
