//! Mutants of the server's threads: wake-ups, read barriers and output order.

use super::Mutant;

pub(crate) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "core-not-woken",
        what: "a submitting thread does not wake the core",
        like: "",
        edits: &[(
            "server/src/shared/combiner.rs",
            "drop(queue);\n            self.wake.notify_one();",
            "",
        )],
    },
    Mutant {
        name: "core-left-lying",
        what: "the combiner releases its role without rechecking the queue",
        like: "",
        edits: &[(
            "server/src/shared/combiner.rs",
            "queue.state = if queue.events.is_empty() { State::Free } else { State::Reserved };",
            "queue.state = State::Free;",
        )],
    },
    Mutant {
        name: "disk-not-woken",
        what: "the disk thread is not woken",
        like: "",
        edits: &[(
            "server/src/persistence/disk_queue.rs",
            "if sleeping {\n            self.wake.notify_one();\n        }",
            "",
        )],
    },
    Mutant {
        name: "links-writer-not-woken",
        what: "a link's writer is not woken after a partial write",
        like: "",
        edits: &[(
            "server/src/peer/quorum/link.rs",
            "            self.shut_down();\n        }\n        «self.wake.notify_one();»",
            "",
        )],
    },
    Mutant {
        name: "read-before-apply",
        what: "reads do not wait until the commits that have arrived are applied",
        like: "",
        edits: &[(
            "server/src/client/connection/reads.rs",
            "self.reads.waits_for.is_none()",
            "true",
        )],
    },
    Mutant {
        name: "read-without-look",
        what: "reads are served before the leader's socket is read",
        like: "",
        edits: &[(
            "server/src/client/connection/reads.rs",
            "matches!(mode, Mode::Follower | Mode::Observer)",
            "false",
        )],
    },
    Mutant {
        name: "read-overtakes-write",
        what: "reads do not wait for the writes before them",
        like: "ClickHouse 100415",
        edits: &[(
            "server/src/shared/connection/order.rs",
            "Class::Here => «self.in_core.is_empty()»,",
            "true",
        )],
    },
    Mutant {
        name: "leader-reads-too-early",
        what: "a leader's commits count for its own reads from the next round on",
        like: "",
        edits: &[(
            "server/src/core/event_loop.rs",
            "self.share.queue.rounds.committed_here();",
            "",
        )],
    },
    Mutant {
        name: "round-of-before",
        what: "new input is counted for the current round, which has already taken its events",
        like: "",
        edits: &[(
            "server/src/shared/read_barrier.rs",
            "self.wanted.fetch_max(self.begun.load(Ordering::Relaxed) + 1, Ordering::AcqRel);",
            "self.wanted.fetch_max(self.begun.load(Ordering::Relaxed), Ordering::AcqRel);",
        )],
    },
    Mutant {
        name: "events-behind-the-lock",
        what: "the core releases the state lock before it queues a change's watch events",
        like: "etcd 15220",
        edits: &[(
            "server/src/core/event_loop.rs",
            "self.deliver(Some(&state), locked.micros);\n        drop(state);",
            "drop(state);\n        self.deliver(None, locked.micros);",
        )],
    },
    Mutant {
        name: "outbox-before-the-state",
        what: "a connection drains its outbox before it takes the read lock",
        like: "",
        edits: &[(
            "server/src/shared/state.rs",
            "let state = self.read();\n        let drained = outbox.drain(out);\n        (state, \
             drained)",
            "let drained = outbox.drain(out);\n        (self.read(), drained)",
        )],
    },
    Mutant {
        name: "cut-before-the-log",
        what: "a truncation overtakes earlier appends",
        like: "",
        edits: &[(
            "server/src/persistence/disk_thread.rs",
            "self.persist(&mut persists)?;\n                        self.truncate(request)?;",
            "self.truncate(request)?;\n                        self.persist(&mut persists)?;",
        )],
    },
    Mutant {
        name: "packets-within-a-snapshot",
        what: "packets go out while a snapshot is being written to the same connection",
        like: "",
        edits: &[(
            "server/src/peer/quorum/link.rs",
            "queue.items.is_empty() && !queue.writing",
            "queue.items.is_empty()",
        )],
    },
    Mutant {
        name: "rest-of-a-packet-lost",
        what: "the first part of a split packet is dropped",
        like: "",
        edits: &[(
            "server/src/peer/quorum/intake.rs",
            "self.buffer.extend_from_slice(rest);",
            "",
        )],
    },
    Mutant {
        name: "frame-in-pieces-lost",
        what: "the first part of a split request is dropped",
        like: "",
        edits: &[(
            "server/src/client/connection.rs",
            "self.input.keep(&bytes[consumed..]);",
            "",
        )],
    },
    Mutant {
        name: "last-vote-not-repeated",
        what: "a new election connection does not carry the last message again",
        like: "",
        edits: &[(
            "server/src/peer/election/election_mesh.rs",
            "peer.queued = peer.sent.clone();",
            "",
        )],
    },
    Mutant {
        name: "old-dial-taken",
        what: "an abandoned connection attempt to the leader is used when it succeeds",
        like: "",
        edits: &[(
            "server/src/peer/quorum/learner_dial.rs",
            "*wanted != self.number",
            "false",
        )],
    },
    Mutant {
        name: "stop-without-the-disk",
        what: "a clean shutdown does not wait for pending writes",
        like: "",
        edits: &[(
            "server/src/startup/instance.rs",
            "supervisor.join(self.disk_thread);",
            "",
        )],
    },
];
