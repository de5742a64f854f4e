//! The state of the [postponed](crate::shared::connection::postponed) read that is next in a
//! connection's output.

use super::large_read::Precedence;
use crate::observability::metrics::wait::Wait;
use crate::shared::connection::postponed::PostponedRead;
use oxkeeper_types::Millis;

pub(super) struct Gap {
    pub postponed: PostponedRead,
    pub stage: Stage,
    pub precedence: Precedence,
    /// Why it waits, and since when.
    pub wait: Option<(Wait, Millis)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    New,
    /// It has had to wait for another connection's large read.
    Queued,
    /// It has been its thread's large read since this time, in microseconds.
    Running(u64),
}

impl Gap {
    pub(super) fn new(postponed: PostponedRead) -> Gap {
        Gap {
            postponed,
            stage: Stage::New,
            precedence: Precedence::default(),
            wait: None,
        }
    }

    pub(super) fn reason(&self) -> Option<Wait> {
        self.wait.map(|(reason, _)| reason)
    }

    /// For how long it has waited for the server. The client's timeout starts again with any output.
    pub(super) fn waited(&self, now: Millis) -> Millis {
        match self.wait {
            None | Some((Wait::Output, _)) => Millis(0),
            Some((_, since)) => now - since,
        }
    }

    /// Returns whether the reason is new.
    pub(super) fn begin_wait(&mut self, reason: Wait, now: Millis) -> bool {
        let is_new = self.reason() != Some(reason);
        self.wait = Some((reason, now - self.waited(now)));
        is_new
    }
}
