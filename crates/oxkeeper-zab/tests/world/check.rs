//! Invariants across servers: agreement on the committed sequence, and one leader per epoch
//! (sections 3 and 4 of the paper).

use std::collections::BTreeMap;

use oxkeeper_types::{Epoch, ServerId, Zxid};

use super::Txn;

#[derive(Default)]
pub(crate) struct Check {
    pub committed: Vec<Txn>,
    leaders: BTreeMap<Epoch, ServerId>,
}

impl Check {
    /// Agreement and total order: every server delivers a prefix of one sequence.
    pub(crate) fn on_commit(
        &mut self,
        server: ServerId,
        through: Zxid,
        applied: &[Txn],
        checked: &mut usize,
    ) {
        for (at, delivered) in applied.iter().enumerate().skip(*checked) {
            match self.committed.get(at) {
                Some(txn) => assert_eq!(
                    delivered, txn,
                    "{server:?} delivers something else at index {at}"
                ),
                None => {
                    let last = self.committed.last().map_or(Zxid::ZERO, |(zxid, _)| *zxid);
                    assert!(
                        delivered.0.follows(last),
                        "{server:?} delivers {delivered:?} after {last}"
                    );
                    self.committed.push(*delivered);
                }
            }
        }

        assert!(applied.last().is_none_or(|(zxid, _)| *zxid == through));
        *checked = applied.len();
    }

    /// Leadership, and primary integrity: a new leader has everything that was committed.
    pub(crate) fn on_established(&mut self, server: ServerId, epoch: Epoch, applied: &[Txn]) {
        if let Some(other) = self.leaders.insert(epoch, server) {
            panic!("{other:?} and {server:?} both lead epoch {epoch:?}");
        }
        assert!(
            applied.len() >= self.committed.len(),
            "{server:?} leads without {:?}",
            self.committed.last()
        );
        assert_eq!(
            applied[..self.committed.len()],
            self.committed,
            "{server:?} leads with another history"
        );
    }

    pub(crate) fn highest_established(&self) -> Epoch {
        self.leaders.keys().next_back().copied().unwrap_or_default()
    }

    pub(crate) fn epochs_established(&self) -> usize {
        self.leaders.len()
    }
}
