//! Mutants of observer masters.

use super::Mutant;

pub(crate) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "master-relays-uncommitted",
        what: "an observer master relays outstanding proposals along with each commit",
        like: "",
        edits: &[(
            "zab/src/observer/master.rs",
            "*zxid <= core.committed",
            "true",
        )],
    },
    Mutant {
        name: "master-skips-syncing-observers",
        what: "an observer misses the commits between NEWLEADER and its ACK",
        like: "BG031",
        edits: &[(
            "zab/src/observer/master.rs",
            "o.state.awaits_ack()",
            "false",
        )],
    },
    Mutant {
        name: "master-drops-touches",
        what: "an observer master does not report the active sessions of its observers",
        like: "",
        edits: &[
            (
                "replica/src/clients/relay.rs",
                "self.touched.extend(«touched.iter()».map",
                "touched[..0].iter()",
            ),
            (
                "replica/src/ensemble/leasing.rs",
                "zab.has_observer_link(link)",
                "zab.has_observer_link(link) && !matches!(message, LeaseMessage::Activity { .. })",
            ),
        ],
    },
    Mutant {
        name: "master-misroutes-sync",
        what: "an observer master gives a SYNC to the newest request instead of the oldest",
        like: "",
        edits: &[(
            "replica/src/clients/relay.rs",
            "self.syncs.pop_front()",
            "self.syncs.pop_back()",
        )],
    },
];
