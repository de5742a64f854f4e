//! Mutants of local sessions.

use super::Mutant;

const LOCAL: &str = "replica/src/clients/requests.rs";
const CLIENTS: &str = "replica/src/clients/liveness.rs";

pub(crate) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "local-session-not-upgraded",
        what: "an ephemeral create does not upgrade its session",
        like: "",
        edits: &[(LOCAL, "is_ephemeral && self.upgrades_local", "false")],
    },
    Mutant {
        name: "local-close-overtakes",
        what: "closing a local session overtakes its writes",
        like: "",
        edits: &[(LOCAL, "self.local.on_close(request)?", "request")],
    },
    Mutant {
        name: "local-request-overtakes",
        what: "a request overtakes those that wait for the probe of the leader",
        like: "",
        edits: &[(LOCAL, "|_| «!self.local.has_waiting()»", "true")],
    },
    Mutant {
        name: "local-session-not-expired",
        what: "an expired local session keeps its connection",
        like: "",
        edits: &[(
            CLIENTS,
            "self.sessions.end(*session, CloseReason::SessionExpired, cx.out)",
            "()",
        )],
    },
    Mutant {
        name: "local-session-not-touched",
        what: "reads and pings do not keep a local session alive",
        like: "",
        edits: &[(
            "replica/src/clients/sessions.rs",
            "self.tracker_of(session).touch(session, now);",
            "self.global.touch(session, now);",
        )],
    },
];
