//! The exception that an oracle makes to the majority of two voters (ZooKeeper's
//! `QuorumOracleMaj`).

use std::collections::BTreeSet;

use oxkeeper_types::{Epoch, ServerId};

use super::{Quorums, Rule};

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Oracle {
    is_enabled: bool,
    waiver: Option<Waiver>,
}

/// `survivor` alone is a quorum of a membership with exactly these two voters.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Waiver {
    pub survivor: ServerId,
    pub absent: ServerId,
}

impl Waiver {
    /// The first epoch from `at_least` that the survivor may start alone. One voter takes odd
    /// epochs and the other even ones, so even a faulty oracle cannot make them give one zxid to
    /// different transactions.
    pub(crate) fn epoch(self, at_least: Epoch) -> Epoch {
        let parity = i64::from(self.survivor < self.absent);
        Epoch(at_least.0 + i64::from(at_least.0 % 2 != parity))
    }
}

impl Quorums {
    pub(crate) fn enable_oracle(&mut self) {
        self.oracle.is_enabled = true;
    }

    pub(crate) fn inherit_oracle(&mut self, previous: &Quorums) {
        self.oracle = previous.oracle;
    }

    /// The active voters, if an oracle decides between them.
    pub(crate) fn oracle_pair(&self) -> Option<&BTreeSet<ServerId>> {
        if self.oracle.is_enabled {
            pair(&self.active)
        } else {
            None
        }
    }

    pub(crate) fn waiver(&self) -> Option<Waiver> {
        self.oracle.waiver
    }

    pub(crate) fn set_waiver(&mut self, waiver: Option<Waiver>) {
        self.oracle.waiver = waiver;
    }

    pub(super) fn is_waived(&self, rule: &Rule, agrees: impl Fn(ServerId) -> bool) -> bool {
        self.oracle
            .waiver
            .is_some_and(|Waiver { survivor, absent }| {
                pair(rule).is_some_and(|pair| pair.contains(&survivor) && pair.contains(&absent))
                    && agrees(survivor)
            })
    }
}

fn pair(rule: &Rule) -> Option<&BTreeSet<ServerId>> {
    Some(rule.voters()).filter(|voters| voters.len() == 2 && matches!(rule, Rule::Majority(_)))
}
