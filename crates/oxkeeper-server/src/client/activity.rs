//! Decides when a connection renews (touches) its session.
//!
//! ZooKeeper reads requests however much output is queued, and touches the session for each
//! (`ZooKeeperServer.touch`). This server bounds its buffers by leaving input unread, so processing
//! a request is not the only activity:
//!
//! - **Input counts when it arrives**, whether or not it is read. A client whose input fills the
//!   socket cannot send, so its reading of the backlog counts instead.
//! - **A late response counts**, because a client trusts its session for two thirds of the timeout
//!   from then on.
//!
//! Watch events never count: they would keep a dead client's session for ever.

use oxkeeper_types::Millis;

/// With this much unread input the receive window may be closed. Linux's default buffer holds at
/// least four times as much.
const WINDOW_BYTES_MIN: usize = 16 << 10;

/// What has happened on a connection since its last turn ended.
#[derive(Default)]
pub(super) struct Activity {
    is_active: bool,
    /// The socket raised an event, which only a packet from the client causes.
    has_event: bool,
    /// The input in the socket that has already counted.
    unread_bytes: usize,
    /// When the session was last reported as active, or the connection was opened.
    pub reported_at: Millis,
}

impl Activity {
    pub(crate) fn new(now: Millis) -> Activity {
        Activity {
            reported_at: now,
            ..Activity::default()
        }
    }

    pub(crate) fn on_event(&mut self) {
        self.has_event = true;
    }

    /// Under TLS the size of a read does not tell how much has left the socket, so the count starts
    /// again.
    pub(crate) fn on_read(&mut self) {
        self.is_active = true;
        self.unread_bytes = 0;
    }

    pub(crate) fn on_late_response(&mut self) {
        self.is_active = true;
    }

    /// Ends a turn and returns whether there was activity. `unread_bytes` is called only after an
    /// event.
    #[inline]
    pub(super) fn end_turn(
        &mut self,
        has_backlog_shrunk: bool,
        unread_bytes: impl FnOnce() -> usize,
    ) -> bool {
        if std::mem::take(&mut self.has_event) {
            let before = std::mem::replace(&mut self.unread_bytes, unread_bytes());
            let has_new_input = self.unread_bytes > before;
            let may_be_unable_to_send = self.unread_bytes >= WINDOW_BYTES_MIN;
            self.is_active |= has_new_input || (has_backlog_shrunk && may_be_unable_to_send);
        }
        std::mem::take(&mut self.is_active)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_event(activity: &mut Activity, has_backlog_shrunk: bool, unread_bytes: usize) -> bool {
        activity.on_event();
        activity.end_turn(has_backlog_shrunk, || unread_bytes)
    }

    #[test]
    fn unread_input_counts_once() {
        let activity = &mut Activity::default();
        assert!(after_event(activity, false, 12));
        assert!(!after_event(activity, true, 12));
        assert!(after_event(activity, false, 24));
    }

    #[test]
    fn output_counts_only_if_a_client_that_cannot_send_has_read_it() {
        let activity = &mut Activity::default();
        assert!(!after_event(activity, true, 0));
        assert!(after_event(activity, false, WINDOW_BYTES_MIN));
        assert!(!after_event(activity, false, WINDOW_BYTES_MIN));
        assert!(!activity.end_turn(true, || unreachable!("there was no event")));
        assert!(after_event(activity, true, WINDOW_BYTES_MIN));
    }
}
