//! Mutants of the reads that the core serves between a connection's writes.

use super::Mutant;

pub(crate) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "sync-overtakes-read",
        what: "the reads before a sync are not served before its response",
        like: "",
        edits: &[(
            "replica/src/clients/reads.rs",
            "return self.serve_reads_of(step, sync.request.conn, budget);",
            "",
        )],
    },
    Mutant {
        name: "write-overtakes-unserved-read",
        what: "a write gets its response although an earlier read has none",
        like: "",
        edits: &[("replica/src/clients/reads.rs", "return «false»;", "true")],
    },
    Mutant {
        name: "sliced-read-sees-batch",
        what: "a batch goes on to change the tree after a sliced read has begun",
        like: "",
        edits: &[(
            "replica/src/read/pipelined.rs",
            "view }, «usize::MAX»)",
            "0",
        )],
    },
    Mutant {
        name: "output-overtakes-sliced-read",
        what: "responses and events do not wait for an earlier sliced read",
        like: "",
        edits: &[(
            "server/src/shared/connection/sender.rs",
            "if !self.splices.is_empty() || «self.has_gaps()» {",
            "false",
        )],
    },
    Mutant {
        name: "postponed-read-sees-batch",
        what: "a response is built again after its batch has changed the tree",
        like: "",
        edits: &[
            (
                "replica/src/service.rs",
                "read.is_reducible()",
                "read.is_reducible() && false",
            ),
            (
                "replica/src/read/pipelined.rs",
                "self.zxid != state.tree.last_processed()",
                "false",
            ),
        ],
    },
    Mutant {
        name: "deferred-read-without-watch",
        what: "a read that is evaluated during a hold sets no watch",
        like: "",
        edits: &[("replica/src/clients/reads.rs", "noted.0.take()", "None")],
    },
    Mutant {
        name: "deferred-read-survives-truncation",
        what: "a read keeps the response that it got from transactions that are then truncated",
        like: "2845",
        edits: &[(
            "replica/src/clients/reads.rs",
            "deferred.before <= last",
            "true",
        )],
    },
    Mutant {
        name: "deferred-sync-ahead-of-read",
        what: "a sync whose response was lost reports the zxid of the write after it",
        like: "",
        edits: &[(
            "replica/src/clients/reads.rs",
            "ClientSync::confirmed(request), «write.previous»",
            "write.proposed.prepared.entry.header.zxid",
        )],
    },
];
