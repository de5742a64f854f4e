//! Deep pipelines: now and then a client sends dozens of requests at once. It sends fewer
//! afterwards, so a run costs no more.

use crate::swarm::RunOptions;
use oxkeeper_types::internal::Rng;

const EXTRA_MIN: u64 = 16;
const EXTRA_MAX: u64 = 96;

pub(super) struct Depth {
    random: Rng,
    is_enabled: bool,
    /// The extra requests that the client has yet to make up for.
    debt: usize,
}

impl Depth {
    pub(crate) fn new(client: usize, options: &RunOptions) -> Depth {
        let random = Rng::named(options.seed ^ (client as u64 + 1) << 40, "pipeline depth");
        Depth {
            random,
            is_enabled: options.pipeline > 1,
            debt: 0,
        }
    }

    /// How many requests to send in place of `count`.
    pub(crate) fn adjust(&mut self, count: usize) -> usize {
        if self.is_enabled && count > 0 && self.debt == 0 && self.random.chance(3) {
            self.debt = self.random.between(EXTRA_MIN, EXTRA_MAX) as usize;
            return count + self.debt;
        }

        let repaid = self.debt.min(count.saturating_sub(1));
        self.debt -= repaid;
        count - repaid
    }
}
