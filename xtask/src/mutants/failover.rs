//! Mutants of the hold that keeps connections open through a change of leader.

use super::Mutant;

pub(crate) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "failover-replays-twice",
        what: "a write in flight is replayed although the new leader's history has it",
        like: "",
        edits: &[(
            "replica/src/clients/suspension.rs",
            "self.forwarded.claim(entry)",
            "Origin::Elsewhere",
        )],
    },
    Mutant {
        name: "failover-without-barrier",
        what: "a learner resumes without waiting for what its leader has already proposed",
        like: "",
        edits: &[(
            "replica/src/ensemble/failover.rs",
            "hold.stage = «Stage::Claimed»",
            "Stage::Settled",
        )],
    },
    Mutant {
        name: "failover-drops-write",
        what: "the oldest request without a response is not replayed",
        like: "",
        edits: &[(
            "replica/src/clients/suspension.rs",
            "self.sessions.take_outstanding()",
            "self.sessions.take_outstanding().into_iter().skip(1).collect::<Vec<_>>()",
        )],
    },
    Mutant {
        name: "failover-replays-stale",
        what: "move records are ignored, so the writes of an abandoned connection are replayed",
        like: "417",
        edits: &[(
            "replica/src/clients/sessions.rs",
            "old.resumed_at < zxid",
            "false",
        )],
    },
    Mutant {
        name: "failover-move-not-logged",
        what: "a leader announces that it logs session moves, and does not",
        like: "417",
        edits: &[(
            "replica/src/ensemble/sessions.rs",
            "self.failover.logs_moves() && is_newest",
            "false",
        )],
    },
    Mutant {
        name: "failover-responds-leaderless",
        what: "a server responds to pings and reads during a hold",
        like: "",
        edits: &[(
            "server/src/client/port.rs",
            "self.serving.role() == Mode::Looking",
            "false",
        )],
    },
    Mutant {
        name: "failover-events-lost",
        what: "transactions that are applied during a hold fire no watches",
        like: "",
        edits: &[(
            "replica/src/service.rs",
            "&deferred.changes",
            "&deferred.changes[..0]",
        )],
    },
    Mutant {
        name: "failover-publishes-truncated",
        what: "deferred watch events and responses survive the truncation of their transactions",
        like: "2845",
        edits: &[(
            "replica/src/clients/suspension.rs",
            "deferred.proposed.prepared.entry.header.zxid <= last",
            "true",
        )],
    },
    Mutant {
        name: "failover-ignores-session-timeout",
        what: "a connection with a short session timeout is held as long as any other",
        like: "",
        edits: &[(
            "replica/src/clients/suspension.rs",
            "at: now + Millis(«timeout.0 / TIMEOUT_DIVISOR»)",
            "600_000",
        )],
    },
    Mutant {
        name: "failover-hides-membership",
        what: "connections are kept although the new leader has changed the membership without a \
               transaction",
        like: "",
        edits: &[(
            "replica/src/ensemble/failover.rs",
            "members != self.members",
            "false",
        )],
    },
    Mutant {
        name: "failover-always-closes",
        what: "a learner closes its connections when it has synchronised with the next leader",
        like: "",
        edits: &[(
            "replica/src/ensemble/failover.rs",
            "leader.is_none() && !options.leader_serves",
            "leader.is_some() || !options.leader_serves",
        )],
    },
];
