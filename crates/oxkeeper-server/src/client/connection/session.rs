//! Renews a connection's session by the rules of [`crate::client::activity`].

use super::Connection;
use crate::client::port::ClientPort;
use crate::client::scratch::Buffers;
use crate::observability::metrics::wait::Wait;
use oxkeeper_types::Millis;

impl Connection {
    /// Adds the session to the thread's next report to the core.
    #[inline]
    pub(super) fn touch(&mut self, scratch: &mut Buffers) {
        if !std::mem::replace(&mut self.touched, true) {
            scratch.touched.push(self.protocol.session());
        }
    }

    /// The thread has reported its active sessions.
    pub(in crate::client) fn on_reported(&mut self, now: Millis) {
        if std::mem::take(&mut self.touched) {
            self.activity.reported_at = now;
        }
    }

    /// When the session is about to expire for lack of activity.
    pub(in crate::client) fn silent_at(&self) -> Option<Millis> {
        let timeout = self.link.timeout().0;
        (self.has_session() && !self.touched)
            .then(|| self.activity.reported_at + Millis(timeout * 11 / 12))
    }

    /// Whether the client's packets are lost, although ours may arrive. A watch event then keeps it
    /// from timing out, so it needs a reset before its session expires.
    pub(in crate::client) fn is_one_way(&self, now: Millis) -> bool {
        self.silent_at().is_some_and(|at| at <= now)
            && self.output.sender.socket.is_retransmitting()
    }

    /// Whether the client has neither sent nor awaited anything for `grace` beyond its timeout. Its
    /// session then lives on another server, and no expiry will close this connection.
    pub(in crate::client) fn is_abandoned(&self, now: Millis, grace: Millis) -> bool {
        let sender = &self.output.sender;
        let has_input = || {
            self.input.has_whole_request()
                || self.input.unread(&sender.socket) + sender.socket.arrived() > 0
        };

        // Requests behind unread output wait for the client, not for this server.
        self.silent_at().is_some()
            && now - self.activity.reported_at > self.link.timeout() + grace
            && sender.order.outstanding() == 0
            && (self.flow.reason() == Some(Wait::Output) || !has_input())
    }

    /// Renews the session if the client was active in a turn that began with `unsent_bytes` of
    /// output.
    #[inline]
    pub(super) fn touch_if_active(
        &mut self,
        port: &ClientPort,
        scratch: &mut Buffers,
        unsent_bytes: usize,
    ) {
        if std::mem::take(&mut self.output.sender.has_late_response) {
            self.activity.on_late_response();
        }

        let unread_bytes = || {
            if self.input.is_readable {
                self.output.sender.socket.arrived()
            } else {
                0
            }
        };
        let is_active = self
            .activity
            .end_turn(self.output.sender.waiting() < unsent_bytes, unread_bytes);

        if is_active
            && !self.touched
            && self.has_session()
            && self.protocol.is_authorised(&port.serving.options.auth)
        {
            self.touch(scratch);
        }
    }
}
