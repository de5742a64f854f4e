//! Mutants of local sessions.

use super::Mutant;

const LOCAL: &str = "replica/src/session/local.rs";

pub const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "local-session-not-upgraded",
        what: "an ephemeral create does not upgrade its session",
        like: "",
        edits: &[(LOCAL, "is_ephemeral && self.local.upgrading", "false")],
    },
    Mutant {
        name: "local-close-overtakes",
        what: "closing a local session overtakes its writes",
        like: "",
        edits: &[(LOCAL, "in_flight.close = Some(request)", "self.close_local_session(state, &request, out)")],
    },
    Mutant {
        name: "local-request-overtakes",
        what: "a request overtakes those that wait for the probe of the leader",
        like: "",
        edits: &[(LOCAL, "|_| «self.local.held.is_empty()»", "true")],
    },
    Mutant {
        name: "local-session-not-expired",
        what: "an expired local session keeps its connection",
        like: "",
        edits: &[(LOCAL, "self.end_session(session, false, out);", "")],
    },
    Mutant {
        name: "local-session-not-touched",
        what: "reads and pings do not keep a local session alive",
        like: "",
        edits: &[(
            "replica/src/replica.rs",
            "self.tracker_of(session).touch(session, now.monotonic);",
            "self.tracker.touch(session, now.monotonic);",
        )],
    },
];
