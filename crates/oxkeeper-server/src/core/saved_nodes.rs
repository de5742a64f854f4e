//! Pauses writers while the snapshots in progress work off the nodes that were saved for them.
//!
//! Writers wait only while that makes progress. A stalled snapshot therefore reaches its limit, and
//! is abandoned.

use oxkeeper_proto::internal::WritePause;
use oxkeeper_types::Millis;

const STALL_MAX: Millis = Millis(1000);

pub(super) struct SavedNodesPause {
    /// At most a tick, so that neither a session nor a quorum connection times out.
    stall_max: Millis,
    saved: u64,
    /// When the pause began, or last made progress.
    progress_at: Option<Millis>,
    deadline: Option<Millis>,
}

impl SavedNodesPause {
    pub(crate) fn new(tick: Millis) -> SavedNodesPause {
        SavedNodesPause {
            stall_max: STALL_MAX.min(tick),
            saved: 0,
            progress_at: None,
            deadline: None,
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        self.deadline
    }

    /// Returns the `needed` pause, or none if the `saved` bytes have not fallen for `stall_max`.
    pub(crate) fn decide(&mut self, needed: WritePause, saved: u64, now: Millis) -> WritePause {
        if needed == WritePause::None {
            self.progress_at = None;
        } else if saved < self.saved || self.progress_at.is_none() {
            self.progress_at = Some(now);
        }
        self.saved = saved;

        self.deadline = self
            .progress_at
            .map(|at| at + self.stall_max)
            .filter(|deadline| now < *deadline);
        if self.deadline.is_some() {
            needed
        } else {
            WritePause::None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writers_wait_only_while_saved_nodes_are_freed() {
        let mut pause = SavedNodesPause::new(Millis(2000));
        assert_eq!(
            pause.decide(WritePause::Large, 100, Millis(0)),
            WritePause::Large
        );
        assert_eq!(
            pause.decide(WritePause::Large, 90, Millis(900)),
            WritePause::Large
        );
        assert_eq!(
            pause.decide(WritePause::All, 120, Millis(1800)),
            WritePause::All
        );
        assert_eq!(pause.next_deadline(), Some(Millis(1900)));

        assert_eq!(
            pause.decide(WritePause::All, 120, Millis(1900)),
            WritePause::None
        );
        assert_eq!(pause.next_deadline(), None);
    }
}
