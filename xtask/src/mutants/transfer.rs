//! Mutants of leader transfer.

use super::Mutant;

pub(crate) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "transfer-replays-backwards",
        what: "requests held during a leader transfer are replayed newest first",
        like: "",
        edits: &[(
            "replica/src/clients/held.rs",
            "self.inputs.push_back(input);",
            "self.inputs.push_front(input);",
        )],
    },
    Mutant {
        name: "transfer-without-drain",
        what: "servers switch to the new leader with requests in flight",
        like: "",
        edits: &[
            (
                "replica/src/ensemble/transfer/protocol.rs",
                "«flight.is_empty()» && !clients",
                "true",
            ),
            (
                "replica/src/clients/mod.rs",
                "!self.forwarded.is_empty()",
                "false",
            ),
            (
                "replica/src/ensemble/transfer/attempt.rs",
                "progress.drained.is_some_and(|applied| applied >= last)",
                "true",
            ),
            (
                "replica/src/ensemble/transfer/attempt.rs",
                "Stage::Drain { is_flight_empty } => «is_flight_empty»",
                "true",
            ),
        ],
    },
    Mutant {
        name: "transfer-never-resumes",
        what: "learners keep holding writes after a cancelled leader transfer",
        like: "",
        edits: &[(
            "replica/src/ensemble/transfer/attempt.rs",
            "Message::Resume.send(*link, out)",
            "()",
        )],
    },
    Mutant {
        name: "transfer-told-to-all",
        what: "transfer and failover messages also go to peers without the capability flag",
        like: "",
        edits: &[("replica/src/consensus.rs", "flags.any_in(*version)", "true")],
    },
    Mutant {
        name: "transfer-keeps-stale-connection",
        what: "a connection whose session has moved survives a leader transfer",
        like: "710",
        edits: &[(
            "replica/src/ensemble/transfer/attempt.rs",
            "owner != here",
            "false",
        )],
    },
    Mutant {
        name: "transfer-holds-strangers",
        what: "a paused leader holds the requests of a peer that has not joined",
        like: "seed 1530",
        edits: &[(
            "replica/src/ensemble/leader_change.rs",
            "if «self.is_from_non_learner(&input)» {\n            return Some(input);",
            "false",
        )],
    },
    Mutant {
        name: "held-request-not-touched",
        what: "a held request does not count as session activity",
        like: "seed 11104",
        edits: &[(
            "replica/src/clients/mod.rs",
            "= &input {\n            «self.touch(request.session, now);»",
            "",
        )],
    },
];
