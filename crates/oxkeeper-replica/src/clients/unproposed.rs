//! On an observer master: the writes of ZooKeeper observers whose proposals have not arrived yet.

use oxkeeper_types::{SessionId, Xid};
use std::collections::{BTreeMap, VecDeque};

#[derive(Debug, Default)]
pub(crate) struct Unproposed {
    /// Each session's writes with their weights, oldest first. No list is empty.
    sessions: BTreeMap<SessionId, VecDeque<(Xid, usize)>>,
    weight: usize,
}

impl Unproposed {
    pub(crate) fn weight(&self) -> usize {
        self.weight
    }

    pub(crate) fn weight_of(&self, session: SessionId) -> usize {
        let writes = self.sessions.get(&session).into_iter().flatten();
        writes.map(|(_, weight)| weight).sum()
    }

    pub(super) fn push(&mut self, session: SessionId, xid: Xid, weight: usize) {
        let writes = self.sessions.entry(session).or_default();
        writes.push_back((xid, weight));
        self.weight += weight;
    }

    /// The leader proposes in order, so the session's earlier writes are not waiting either.
    pub(super) fn on_proposal(&mut self, session: SessionId, xid: Xid) {
        let Some(writes) = self.sessions.get_mut(&session) else {
            return;
        };
        let Some(at) = writes.iter().position(|write| write.0 == xid) else {
            return;
        };

        self.weight -= writes.drain(..=at).map(|(_, weight)| weight).sum::<usize>();
        if writes.is_empty() {
            self.sessions.remove(&session);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_counts_until_it_or_a_later_one_of_its_session_is_proposed() {
        let (session, other) = (SessionId(1), SessionId(2));
        let mut unproposed = Unproposed::default();
        unproposed.push(other, Xid(2), 1000);
        for (xid, weight) in [(1, 1), (2, 10), (4, 100)] {
            unproposed.push(session, Xid(xid), weight);
        }

        let left = [3, 2, 4].map(|xid| {
            unproposed.on_proposal(session, Xid(xid));
            (unproposed.weight_of(session), unproposed.weight())
        });
        assert_eq!(left, [(111, 1111), (100, 1100), (0, 1000)]);
        assert_eq!(unproposed.sessions.len(), 1);
    }
}
