//! Checks at the end of a run: every server has the model's tree, and no ephemeral node outlives
//! its session.

use super::Checks;
use oxkeeper_tree::Tree;
use oxkeeper_types::{SessionId, Zxid};
use std::collections::BTreeMap;

impl Checks {
    /// Compares a server's whole tree with the model.
    pub fn compare_tree(&mut self, h: usize, tree: &Tree) {
        let mut seen: BTreeMap<String, ()> = BTreeMap::new();
        let mut wrong = None;
        tree.visit_all(|node| {
            let path = if node.name().is_empty() {
                String::new()
            } else {
                node.path()
            };
            let expected = self.model.node(&path, Zxid(i64::MAX));
            let same = expected.is_some_and(|expected| {
                node.data() == expected.data.as_deref()
                    && node.stat_persisted() == expected.stat
                    && **node.acl() == *expected.acl
            });

            // The server writes below /zookeeper without transactions.
            if !same && !path.starts_with("/zookeeper") {
                wrong.get_or_insert(format!(
                    "{path:?} is {:?} on server {}",
                    node.stat_persisted(),
                    h + 1
                ));
            }

            seen.insert(path, ());
        });

        if let Some(missing) = self
            .model
            .paths()
            .map(|(path, _)| path)
            .find(|path| !seen.contains_key(*path))
        {
            wrong.get_or_insert(format!("{missing:?} is missing on server {}", h + 1));
        }

        let sessions: BTreeMap<SessionId, _> = tree.sessions().iter().collect();
        if sessions != self.model.sessions {
            wrong.get_or_insert(format!(
                "server {} knows the sessions {:?}, the model {:?}",
                h + 1,
                sessions.keys(),
                self.model.sessions.keys()
            ));
        }

        if let Some(text) = wrong {
            self.fail("Agreement", text);
        }
    }

    /// Only the sessions in `living` have been active after `since` (simulated microseconds). Every
    /// other older session must have ended.
    pub fn check_live_sessions(&mut self, living: &[SessionId], since: u64) {
        if let Some(left) = self.dead_session(living, since) {
            self.fail(
                "SessionExpiry",
                format!("session {left} has not expired after a long time without activity"),
            );
        }
    }

    /// An open session from before `since` that is not in `living`.
    pub(crate) fn dead_session(&self, living: &[SessionId], since: u64) -> Option<SessionId> {
        let old = |session: &SessionId| {
            self.created
                .get(session)
                .is_some_and(|(created, _)| *created < since)
        };
        self.model
            .sessions
            .keys()
            .copied()
            .filter(old)
            .find(|session| !living.contains(session))
    }

    /// The session's client disappeared long ago.
    pub fn check_session_closed(&mut self, client: usize, session: SessionId) {
        if self.model.sessions.contains_key(&session) {
            let text = format!(
                "session {session} of client {}, which vanished, still lives",
                client + 1
            );
            self.fail("SessionExpiry", text);
        }

        if let Some(left) = self.model.ephemerals_of(session).first() {
            let text = format!(
                "{left} has outlived session {session} of client {}",
                client + 1
            );
            self.fail("Ephemerals", text);
        }
    }
}
