//! Mutants of the defences against operators' mistakes.

use super::Mutant;

pub(crate) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "replaced-data-deleted",
        what: "a snapshot installation or truncation keeps no copy",
        like: "",
        edits: &[(
            "server/src/persistence/replacement.rs",
            "retention.kept_after_with(old, snapshot, new_last, compare)",
            "None",
        )],
    },
    Mutant {
        name: "restart-proves-uncommitted",
        what: "a leader that was elected after restarts counts as proof that a learner's surplus \
               was never committed",
        like: "",
        edits: &[(
            "types/src/history/tail.rs",
            "next.kind == TermKind::Failover",
            "true",
        )],
    },
    Mutant {
        name: "identity-ignored",
        what: "peers without a common term are taken to hold the same history",
        like: "",
        edits: &[(
            "replica/src/ensemble/admission/lineage.rs",
            "without_common_term(a, b)",
            "Relation::Shared",
        )],
    },
    Mutant {
        name: "digests-not-compared",
        what: "a member serves although its quorum has another digest",
        like: "",
        edits: &[(
            "replica/src/ensemble/admission/audit.rs",
            "audit(&digests, panel.is_quorum)",
            "Audit::Passed",
        )],
    },
    Mutant {
        name: "emptied-member-votes",
        what: "a member votes although its peers knew it with another data directory",
        like: "261",
        edits: &[(
            "replica/src/ensemble/admission/verdict.rs",
            "witnesses().any(is_replaced)",
            "false",
        )],
    },
    Mutant {
        name: "starts-without-its-logs",
        what: "a server starts, and writes, although its dataLogDir is not mounted",
        like: "",
        edits: &[(
            "storage/src/recovery/pairing.rs",
            "expects_log_dir(disk, dirs, record.as_ref())?",
            "false",
        )],
    },
    Mutant {
        name: "restore-keeps-identity",
        what: "a restore continues its parent's history",
        like: "",
        edits: &[(
            "types/src/history.rs",
            "parent.unwrap_or(HistoryId::new(cause.into_iter().fold(0, mix))).descendant(cause)",
            "parent.unwrap_or(HistoryId::new(0))",
        )],
    },
    Mutant {
        name: "archive-adopts-any-ensemble",
        what: "a backup continues its archive from an ensemble with another identity",
        like: "",
        edits: &[(
            "backup/src/backup/recorder.rs",
            "served.descends_from(archived)",
            "true",
        )],
    },
];
