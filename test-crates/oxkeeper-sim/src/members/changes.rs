//! The progress of the membership changes in a run.

use crate::swarm::RunOptions;
use std::collections::VecDeque;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Joins,
    Leaves,
}

/// The progress of a run's changes.
pub(crate) struct Changes {
    /// The voters of each membership.
    pub(super) lists: Vec<Vec<usize>>,
    /// The membership that is in force or being rolled out.
    pub(super) given: usize,
    /// The servers that have yet to get it, in order.
    pub(super) turns: VecDeque<usize>,
    pub(super) pause_us: u64,
}

impl Changes {
    pub(crate) fn new(options: &RunOptions) -> Changes {
        let lists = options.members.lists(options.voters, options.servers());
        Changes {
            lists,
            given: 0,
            turns: VecDeque::new(),
            pause_us: 0,
        }
    }

    pub(super) fn voters(&self) -> &[usize] {
        &self.lists[self.given]
    }

    pub(super) fn are_done(&self) -> bool {
        self.turns.is_empty() && self.given + 1 == self.lists.len()
    }
}
