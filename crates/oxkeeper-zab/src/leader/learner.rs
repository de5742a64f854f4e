//! The leader's state for one learner: its phase, and its outstanding ACKs and PING responses.

use std::collections::VecDeque;

use oxkeeper_types::{Millis, ServerId, Zxid};

use crate::misbehaved::Misbehaved;

/// How long a link counts as unread after this leader has last held it up.
const UNREAD_MAX: Millis = Millis(10_000);

#[derive(Clone, Debug)]
pub(super) struct Learner {
    pub id: ServerId,
    pub observer: bool,
    /// See [`crate::TRUNCATES_ACROSS_EPOCHS`].
    pub truncates_across_epochs: bool,
    /// The time of the last packet or change of state.
    pub heard: Millis,
    /// See [`crate::LEASES`].
    pub has_leases: bool,
    /// When LEADERINFO was sent.
    pub offered_at: Millis,
    /// The learner still followed this leader at this time. It counts from a packet of ours,
    /// because the learner's can be delayed for any time. `None` until ACKEPOCH.
    pub followed_at: Option<Millis>,
    pub unread: Option<Unread>,
    /// It has been catching up for longer than ZooKeeper allows, and has no leases to show that it is
    /// alive. It keeps its link, but not an established leader in office.
    pub is_overdue: bool,
    /// The highest ACK, which covers all earlier proposals. ZooKeeper 3.8 acknowledges outstanding
    /// proposals before NEWLEADER and does not repeat that. Such ACKs count from UPTODATE on
    /// ([`Learner::acked_as_voter`]).
    pub acked: Zxid,
    pub state: State,
}

/// Input that this leader has left waiting.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unread {
    /// What the learner has sent before this time has been read.
    pub since: Millis,
    /// When this leader last held up the link.
    pub until: Millis,
}

#[derive(Clone, Debug)]
pub(super) enum State {
    /// FOLLOWERINFO or OBSERVERINFO has arrived. Until the epoch is chosen and durable here.
    Introduced,
    /// LEADERINFO is sent. Until ACKEPOCH.
    EpochSent,
    /// ACKEPOCH has arrived. Until a quorum has sent it and, for an observer, a sync slot is free
    /// (QP080).
    EpochAcked { last: Zxid },
    /// The log on disk is read.
    Reading { last: Zxid },
    /// The replica freezes the tree.
    Freezing,
    /// NEWLEADER is sent, and everything since then. Until its ACK.
    Syncing(Sending),
    /// NEWLEADER is acknowledged. Until a quorum has done so.
    Synced,
    /// UPTODATE is sent.
    Broadcast(Progress),
}

/// What precedes NEWLEADER.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Sending {
    Transactions,
    /// A snapshot in flight. The I/O layer monitors its progress.
    Snapshot,
    /// A snapshot that has been sent completely.
    SnapshotSent,
}

/// A learner in the broadcast phase. Invariant: `ping_responses <= pings_sent`.
#[derive(Clone, Default, Debug)]
pub(super) struct Progress {
    pings_sent: u64,
    ping_responses: u64,
    /// The PING that belongs to the open confirmation round.
    round_ping: u64,
    /// The number and send time of each periodic PING that has no response yet.
    timed_pings: VecDeque<(u64, Millis)>,
    /// The last proposal that was queued for it.
    proposed: Zxid,
    /// Since when it has owed an ACK without sending a new one. A proposal's own age would include
    /// its time in the send queue, which ZooKeeper's `SyncLimitCheck` does not count either.
    awaited_since: Option<Millis>,
}

impl Learner {
    pub(crate) fn new(id: ServerId, observer: bool, now: Millis) -> Learner {
        Learner {
            id,
            observer,
            truncates_across_epochs: false,
            heard: now,
            has_leases: false,
            offered_at: now,
            followed_at: None,
            unread: None,
            is_overdue: false,
            acked: Zxid::ZERO,
            state: State::Introduced,
        }
    }

    /// Whether it receives live proposals and commits.
    pub(crate) fn is_forwarded_to(&self) -> bool {
        matches!(
            self.state,
            State::Syncing(_) | State::Synced | State::Broadcast(_)
        )
    }

    pub(crate) fn is_synced(&self) -> bool {
        matches!(self.state, State::Broadcast(_))
    }

    /// A follower that owes no ACK has acknowledged its history with NEWLEADER.
    pub(crate) fn has_acknowledged(&self, zxid: Zxid) -> bool {
        let State::Broadcast(progress) = &self.state else {
            return false;
        };

        self.acked >= zxid || progress.awaited_since.is_none()
    }

    pub(crate) fn is_catching_up(&self) -> bool {
        matches!(self.state, State::Syncing(_))
    }

    /// Its highest ACK, if that counts towards commits.
    pub(crate) fn acked_as_voter(&self) -> Option<Zxid> {
        (!self.observer && self.is_synced()).then_some(self.acked)
    }

    /// The latest time at which it is known to have followed. A voter without leases counts as in
    /// ZooKeeper: from any packet, because its PINGs wait behind proposals, and during its
    /// synchronisation, in which it sends nothing, until it is overdue.
    pub(crate) fn evidence(&self, now: Millis) -> Option<Millis> {
        let followed_at = self.followed_at.filter(|_| !self.observer)?;

        if self.has_leases {
            Some(followed_at)
        } else if self.is_synced() {
            Some(self.heard)
        } else {
            (!self.is_overdue).then_some(now)
        }
    }

    /// The learner has responded to a PING that was sent at this time.
    pub(crate) fn on_timed_ping(&mut self, sent: Millis) {
        self.followed_at = self.followed_at.max(Some(sent));

        self.unread.take_if(|unread| sent >= unread.until);
        if let Some(unread) = &mut self.unread {
            unread.since = unread.since.max(sent);
        }
    }

    pub(crate) fn enter(&mut self, state: State, now: Millis) {
        self.heard = now;
        self.state = state;
        self.is_overdue &= !self.is_synced();
    }

    /// Applies the timeouts that do not close the link.
    pub(crate) fn review(&mut self, now: Millis, init: Millis, sync: Millis) {
        // ZooKeeper's limit for a whole synchronisation (`LearnerHandler.synced`). A snapshot that
        // is still moving may exceed it.
        let takes_too_long =
            !self.is_synced() && now >= self.offered_at + init + sync && now >= self.heard + sync;
        self.is_overdue = !self.has_leases && (takes_too_long || self.is_late(now, init, sync));

        // The PING that would end it can wait for long behind a lagging learner's backlog.
        self.unread
            .take_if(|unread| now >= unread.until + UNREAD_MAX);
    }

    /// Whether the learner has timed out: `init` in the handshake, `sync` in broadcast. It cannot
    /// while it waits for the leader.
    pub(crate) fn is_late(&self, now: Millis, init: Millis, sync: Millis) -> bool {
        match &self.state {
            State::Introduced
            | State::EpochAcked { .. }
            | State::Reading { .. }
            | State::Freezing
            | State::Syncing(Sending::Snapshot)
            | State::Synced => false,
            State::EpochSent | State::Syncing(_) => now >= self.heard + init,
            State::Broadcast(progress) => {
                now >= self.heard + sync
                    || progress
                        .awaited_since
                        .is_some_and(|since| now >= since + sync)
            }
        }
    }

    pub(crate) fn on_proposed(&mut self, zxid: Zxid, now: Millis) {
        if let State::Broadcast(progress) = &mut self.state {
            progress.proposed = zxid;
            progress.awaited_since.get_or_insert(now);
        }
    }

    /// Records an ACK. A new one restarts the timeout for the proposals that are still
    /// unacknowledged.
    pub(crate) fn on_ack(&mut self, zxid: Zxid, now: Millis) {
        if zxid <= self.acked {
            return;
        }

        self.acked = zxid;
        if let State::Broadcast(progress) = &mut self.state {
            progress.awaited_since = (zxid < progress.proposed).then_some(now);
        }
    }
}

impl Progress {
    /// Counts a PING. `at` is set for a periodic one.
    pub(crate) fn ping_sent(&mut self, at: Option<Millis>) {
        self.pings_sent += 1;
        self.timed_pings.extend(at.map(|at| (self.pings_sent, at)));
    }

    /// Returns when the PING was sent, if it was a periodic one.
    pub(crate) fn on_ping(&mut self) -> Result<Option<Millis>, Misbehaved> {
        if self.ping_responses == self.pings_sent {
            return Err(Misbehaved::UnsolicitedPing);
        }

        self.ping_responses += 1;
        let is_timed = self
            .timed_pings
            .front()
            .is_some_and(|(number, _)| *number == self.ping_responses);
        if !is_timed {
            return Ok(None);
        }

        Ok(self.timed_pings.pop_front().map(|(_, sent)| sent))
    }

    pub(crate) fn unanswered_pings(&self) -> u64 {
        self.pings_sent - self.ping_responses
    }

    /// Marks the last PING as the one for a new confirmation round.
    pub(crate) fn round_begins(&mut self) {
        self.round_ping = self.pings_sent;
    }

    /// Each PING gets one response, in order, so counting identifies them. For a learner that
    /// joined after the round began, any response counts.
    pub(crate) fn has_responded_in_round(&self) -> bool {
        self.ping_responses >= self.round_ping.max(1)
    }
}
