//! Extra time for learners that cannot catch up within `initLimit`.
//!
//! The protocol has no heartbeat in that phase, so a slow disk or link looks like a dead server. With
//! a fixed limit such a learner would be sent the same DIFF or snapshot forever. Each timeout
//! therefore doubles its limit, until it has synchronised.

use std::collections::BTreeMap;

use oxkeeper_types::ServerId;

const FACTOR_MAX: i64 = 64;

/// Learners choose their own IDs, so the table needs a bound.
const LEARNERS_MAX: usize = 1024;

#[derive(Clone, Debug, Default)]
pub(crate) struct CatchUpLimits(BTreeMap<ServerId, i64>);

impl CatchUpLimits {
    /// The learner's limit, as a multiple of `initLimit`.
    pub(crate) fn factor(&self, learner: ServerId) -> i64 {
        self.0.get(&learner).copied().unwrap_or(1)
    }

    pub(crate) fn double(&mut self, learner: ServerId) {
        let factor = FACTOR_MAX.min(2 * self.factor(learner));
        if self.0.len() >= LEARNERS_MAX {
            self.0.pop_first();
        }
        self.0.insert(learner, factor);
    }

    pub(crate) fn reset(&mut self, learner: ServerId) {
        self.0.remove(&learner);
    }
}
