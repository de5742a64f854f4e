//! Remembers what the current verdict rests on. An election reviews it for every notification, and
//! judging compares each pair of members several times.

use super::verdict::Evidence;
use oxkeeper_types::history::MemberStatus;
use oxkeeper_types::{Epoch, ServerId};
use oxkeeper_zab::quorum::Quorums;
use std::collections::BTreeMap;

/// An owned copy of [`Evidence`], whose voters and quorum rule follow from `quorums`.
#[derive(Debug)]
pub(super) struct Judged {
    quorums: Quorums,
    statuses: Vec<(ServerId, MemberStatus)>,
    opaque: BTreeMap<ServerId, Epoch>,
}

impl Judged {
    pub(crate) fn new(quorums: &Quorums, evidence: &Evidence) -> Judged {
        Judged {
            quorums: quorums.clone(),
            statuses: evidence
                .statuses
                .iter()
                .map(|(id, &status)| (*id, status.clone()))
                .collect(),
            opaque: evidence.opaque.clone(),
        }
    }

    /// Whether judging this evidence would give the same verdict again.
    pub(crate) fn matches(&self, quorums: &Quorums, evidence: &Evidence) -> bool {
        // Every field is named, so that a new one cannot be left out of the comparison.
        let Evidence {
            voters: _,
            is_quorum: _,
            statuses,
            opaque,
        } = evidence;
        let judged = self.statuses.iter().map(|(id, status)| (id, status));
        let current = statuses.iter().map(|(id, status)| (id, *status));

        self.quorums == *quorums && self.opaque == *opaque && judged.eq(current)
    }
}
