//! Mutants of the quorum oracle.

use super::Mutant;

pub(crate) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "oracle-grant-kept",
        what: "a lone voter keeps its grant after the oracle has revoked it",
        like: "QP126",
        edits: &[(
            "zab/src/zab/oracle.rs",
            "is_granted && !is_early",
            "(is_granted || self.core.quorums().waiver().is_some()) && !is_early",
        )],
    },
    Mutant {
        name: "bad-oracle-file-grants",
        what: "an unreadable or malformed oracle file authorises the server",
        like: "CF115",
        edits: &[(
            "server/src/peer/oracle.rs",
            "outcome == Ok(true)",
            "outcome != Ok(false)",
        )],
    },
];
