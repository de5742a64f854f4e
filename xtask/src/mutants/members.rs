//! Mutants of membership changes.

use super::Mutant;

pub(crate) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "new-list-does-not-count",
        what: "a proposed membership is ignored until it is committed",
        like: "",
        edits: &[(
            "zab/src/quorum/mod.rs",
            "last_seen.filter(|seen| seen.version() > active.version()).map(Rule::of)",
            "None::<Rule>",
        )],
    },
    Mutant {
        name: "one-list-is-enough",
        what: "during a reconfiguration, a quorum of either membership is enough",
        like: "",
        edits: &[
            (
                "zab/src/quorum/mod.rs",
                "self.rules().all(|rule| rule.contains_where(&agrees) || self.is_waived(rule, \
                 &agrees))",
                "self.rules().any(|rule| rule.contains_where(&agrees))",
            ),
            (
                "zab/src/quorum/mod.rs",
                "self.rules().all(|rule| rule.contains(servers) || self.is_waived(rule, |id| \
                 servers.contains(&id)))",
                "self.rules().any(|rule| rule.contains(servers))",
            ),
        ],
    },
    Mutant {
        name: "list-committed-like-others",
        what: "transactions after a reconfiguration are committed with it, under the old \
               membership",
        like: "",
        edits: &[(
            "zab/src/leader/broadcast.rs",
            "reconfiguration.unwrap_or(through)",
            "through",
        )],
    },
    Mutant {
        name: "two-lists-at-once",
        what: "a reconfiguration is proposed before the previous one is committed",
        like: "",
        edits: &[(
            "replica/src/service/reconfigure.rs",
            "zab.proposed_ensemble().is_some()",
            "false",
        )],
    },
    Mutant {
        name: "list-without-a-quorum",
        what: "a membership is proposed although no quorum of it is connected",
        like: "",
        edits: &[(
            "replica/src/service/reconfigure.rs",
            "!zab.has_synced(&members)",
            "false",
        )],
    },
    Mutant {
        name: "newer-list-welcome",
        what: "a leader accepts learners that have a newer membership",
        like: "QP028",
        edits: &[(
            "zab/src/leader/mod.rs",
            "info.config_version > ours",
            "false",
        )],
    },
    Mutant {
        name: "leaders-list-ignored",
        what: "a learner ignores the membership in NEWLEADER",
        like: "",
        edits: &[(
            "zab/src/follower/sync.rs",
            "core.accept_configuration(&text);",
            "",
        )],
    },
    Mutant {
        name: "lost-list-counts",
        what: "a proposed membership still counts although the new leader's history lacks it",
        like: "",
        edits: &[(
            "zab/src/core.rs",
            "(ensemble.version() > active.version()).then_some(ensemble)",
            "self.election.proposed().cloned().or((ensemble.version() > \
             active.version()).then_some(ensemble))",
        )],
    },
    Mutant {
        name: "proposed-list-not-noted",
        what: "a follower does not record a proposed membership",
        like: "",
        edits: &[("zab/src/core.rs", "self.note_reconfiguration(&txn);", "")],
    },
    Mutant {
        name: "leads-without-a-vote",
        what: "a leader keeps leading after a reconfiguration removes its vote",
        like: "",
        edits: &[(
            "zab/src/leader/broadcast.rs",
            "is_voter(me) && keeps_address",
            "true",
        )],
    },
    Mutant {
        name: "follows-who-has-left",
        what: "a server follows a leader that is not a voter in NEWLEADER's membership",
        like: "",
        edits: &[(
            "zab/src/follower/mod.rs",
            "core.quorums().is_voter(self.leader)",
            "true",
        )],
    },
    Mutant {
        name: "role-of-the-old-list",
        what: "a learner keeps its role after a reconfiguration promotes or demotes it",
        like: "",
        edits: &[(
            "zab/src/follower/mod.rs",
            "leader != self.leader || core.election.observes() != self.observer",
            "leader != self.leader",
        )],
    },
    Mutant {
        name: "new-voter-not-counted",
        what: "a voter of only the proposed membership does not count for a new epoch",
        like: "",
        edits: &[(
            "zab/src/leader/mod.rs",
            "core.election.is_to_vote(learner)",
            "false",
        )],
    },
    Mutant {
        name: "votes-of-the-old-list",
        what: "an election keeps its votes after it learns of a newer membership",
        like: "EL052",
        edits: &[("zab/src/election/mod.rs", "news == News::Members", "false")],
    },
    Mutant {
        name: "list-not-written",
        what: "a new membership is not stored",
        like: "",
        edits: &[(
            "zab/src/zab.rs",
            "versions != self.members_reported",
            "false",
        )],
    },
    Mutant {
        name: "membership-write-error-ignored",
        what: "a server that cannot store a new membership logs the error and continues",
        like: "",
        edits: &[(
            "server/src/peer/members_file.rs",
            "supervisor.fail(FailureKind::Membership, message);",
            "",
        )],
    },
    Mutant {
        name: "list-of-the-tree-unread",
        what: "startup ignores a membership in the tree that is newer than the files",
        like: "",
        edits: &[(
            "replica/src/service/reconfigure.rs",
            "list.version() > newest",
            "false",
        )],
    },
    Mutant {
        name: "outdated-list-returns",
        what: "any versioned membership overrides an operator's unversioned one",
        like: "seed 3012791",
        edits: &[(
            "zab/src/election/electorate.rs",
            "newer.version() < self.outdated_before",
            "false",
        )],
    },
    Mutant {
        name: "cut-at-an-epoch",
        what: "a leader sends TRUNC to the start of an epoch, which is not a transaction",
        like: "seed 3032457, BG029",
        edits: &[("zab/src/sync_plan.rs", "zxid.counter() > 0", "true")],
    },
];
