//! Mutants of the protections against overload.

use super::Mutant;

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "restore-advances-zxid",
        what: "the response to one of several setWatches packets advances the client's zxid",
        like: "a Java client that moves to a member that is short of memory",
        edits: &[(
            "server/src/client/restore.rs",
            "i64::from_be_bytes(*zxid).min(relative)",
            "i64::from_be_bytes(*zxid)",
        )],
    },
    Mutant {
        name: "denial-without-fence",
        what: "the writes that follow a learner's denied write take effect",
        like: "ZOOKEEPER-417",
        edits: &[(
            "replica/src/ensemble/ordering.rs",
            "service.clients.sessions_mut().deny_forwarded(session);",
            "",
        )],
    },
    Mutant {
        name: "sender-left-blocked",
        what: "input stays unread until the client has read its output",
        like: "kazoo, which reads nothing while it sends",
        edits: &[
            (
                "server/src/client/waiting.rs",
                "port.core.memory.read_ahead_max()",
                "0",
            ),
            (
                "server/src/client/gate.rs",
                "!self.is_client_blocked()",
                "true",
            ),
        ],
    },
    Mutant {
        name: "quiet-writer-waits",
        what: "a backlog holds back every writer, for half of its session timeout",
        like: "a lock holder that writes alongside a bulk load",
        edits: &[
            (
                "server/src/peer/link.rs",
                "_ => «WritePause::None»",
                // A pause that ended just below its threshold would be too short to harm.
                "{ let was_paused = queue.announced == Some(WritePause::Large); \
                 let threshold = if was_paused { 0 } else { 500_000 }; \
                 WritePause::LEVELS[usize::from(queue.lag.bytes() > threshold)] }",
            ),
            (
                "server/src/client/gate.rs",
                "self.flow.is_heavy_writer(self.now)",
                "true",
            ),
            (
                "server/src/client/gate.rs",
                "link.timeout().0 / 6",
                "link.timeout().0 / 2",
            ),
        ],
    },
    Mutant {
        name: "logged-commit-overtakes",
        what: "a COMMIT that is sent from the log precedes its PROPOSAL",
        like: "",
        edits: &[(
            "server/src/peer/logged_run.rs",
            "self.commits.start < self.txns.start",
            "self.commits.start <= self.txns.start",
        )],
    },
];
