//! The servers that may be responding to clients under a long lease, as release 0.1.2 does, and the
//! sessions that each may hold.
//!
//! A session cannot expire until each of its holders has reported the activity that would have kept
//! it alive. A holder that falls silent keeps its sessions until its lease ends. They then get one
//! full timeout, in which their clients can move.

use hashbrown::HashSet;
use oxkeeper_types::{Millis, ServerId, SessionId};
use oxkeeper_zab::LinkId;
use std::collections::BTreeMap;

#[derive(Debug)]
struct Holder {
    server: Option<ServerId>,
    end: Millis,
    /// It has passed its lease on, so that the lease may outlive its process.
    has_observers: bool,
    /// All activity before this time has been reported.
    reported: Millis,
    /// Includes those that have since moved, because a delayed handshake can make it unclear where
    /// a client is.
    sessions: HashSet<SessionId, foldhash::fast::FixedState>,
}

#[derive(Debug, Default)]
pub(crate) struct LongLeases {
    /// By link, which may have closed. `None` stands for all servers that hold a lease of an
    /// earlier leader.
    holders: BTreeMap<Option<LinkId>, Holder>,
}

impl LongLeases {
    /// On a new leader: the leases of earlier ones may cover `sessions` until `end`.
    pub(crate) fn inherit(&mut self, sessions: impl Iterator<Item = SessionId>, end: Millis) {
        self.holders.insert(
            None,
            Holder {
                server: None,
                end,
                has_observers: false,
                reported: Millis(i64::MIN),
                sessions: sessions.collect(),
            },
        );
    }

    /// Every member has left the earlier leaders.
    pub(crate) fn end_inherited(&mut self, now: Millis) {
        self.holders
            .entry(None)
            .and_modify(|holder| holder.end = now);
    }

    /// Records a lease until `end` for the learner on `link`, which has reported all activity
    /// before `reported`. Neither time moves back.
    pub(crate) fn renew(
        &mut self,
        link: LinkId,
        server: Option<ServerId>,
        now: Millis,
        end: Millis,
        reported: Millis,
    ) {
        let new = || Holder {
            server,
            end,
            has_observers: false,
            reported: now,
            sessions: HashSet::default(),
        };
        let holder = self.holders.entry(Some(link)).or_insert_with(new);

        holder.end = holder.end.max(end);
        holder.reported = holder.reported.max(reported.min(now));
    }

    pub(crate) fn on_observer_joined(&mut self, master: LinkId) {
        self.holders
            .entry(Some(master))
            .and_modify(|holder| holder.has_observers = true);
    }

    /// `server` runs a later release now, so the process that held its long leases has ended.
    pub(crate) fn on_upgraded(&mut self, server: ServerId, now: Millis) {
        for holder in self
            .holders
            .values_mut()
            .filter(|holder| holder.server == Some(server) && !holder.has_observers)
        {
            holder.end = holder.end.min(now);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.holders.is_empty()
    }

    pub(crate) fn has_holder(&self, link: LinkId) -> bool {
        self.holders.contains_key(&Some(link))
    }

    /// Records that the learner may serve the session. Does nothing for one without a long lease,
    /// such as ZooKeeper.
    pub(crate) fn hold(&mut self, link: LinkId, session: SessionId) {
        if let Some(holder) = self.holders.get_mut(&Some(link)) {
            holder.sessions.insert(session);
        }
    }

    /// The learner has reconnected, and has reported what its earlier links did not. So these no
    /// longer hold the session.
    pub(crate) fn take_over(&mut self, link: LinkId, session: SessionId) {
        let Some(server) = self
            .holders
            .get(&Some(link))
            .and_then(|holder| holder.server)
        else {
            return;
        };

        for holder in self
            .holders
            .values_mut()
            .filter(|holder| holder.server == Some(server))
        {
            holder.sessions.remove(&session);
        }
        self.hold(link, session);
    }

    pub(crate) fn forget(&mut self, session: SessionId) {
        for holder in self.holders.values_mut() {
            holder.sessions.remove(&session);
        }
    }

    /// Whether the client of a session that is due at `deadline` may still get responses. It gives
    /// up after two thirds of its timeout and a response may take a quarter, so only the last
    /// twelfth needs no report.
    ///
    /// Take a session of 12 s that is due at 12 s. Once its holder has reported up to 11 s without
    /// any activity, it may expire.
    pub(crate) fn protects(&self, session: SessionId, deadline: Millis, timeout: Millis) -> bool {
        let needed = deadline - Millis(timeout.0 / 12);
        self.holders
            .values()
            .any(|holder| holder.reported < needed && holder.sessions.contains(&session))
    }

    /// The time before which all holders have reported their activity.
    pub(crate) fn reported(&self) -> Millis {
        self.holders
            .values()
            .map(|holder| holder.reported)
            .min()
            .unwrap_or(Millis(i64::MAX))
    }

    pub(crate) fn next_end(&self) -> Option<Millis> {
        self.holders.values().map(|holder| holder.end).min()
    }

    /// Removes the holders whose lease has ended, and returns their sessions.
    pub(crate) fn take_ended(&mut self, now: Millis) -> Vec<SessionId> {
        let mut sessions = Vec::new();
        self.holders.retain(|_, holder| {
            if holder.end <= now {
                sessions.extend(holder.sessions.drain());
            }
            holder.end > now
        });
        sessions
    }
}
