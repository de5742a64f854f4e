//! What a connection does when its output cannot be sent.
//!
//! The Go and C clients wait only about a second for the response to their closeSession, and then
//! close the socket. If that request is behind writes that wait, the responses to earlier writes
//! fail before it is taken. ZooKeeper would have read it already, so it must still take effect.
//!
//! A connection whose input is known to hold no closeSession ends at once. Its requests would renew
//! a dead client's session, and it would count against `maxClientCnxns` while a live client
//! reconnects. A closeSession that is still in the client's socket is lost.

use super::{Connection, Phase};
use crate::client::port::ClientPort;
use crate::observability::metrics::wait::Wait;
use std::io::{self, ErrorKind};

impl Connection {
    /// A writer that waits for its turn sends nothing, so no write would report a reset. After an
    /// orderly close the error is `BrokenPipe`, and the writer keeps that turn.
    #[inline]
    pub(super) fn check_reset(&mut self) -> io::Result<()> {
        if self.input.has_ended
            && matches!(self.flow.reason(), Some(Wait::Window | Wait::Pipeline))
            && let Some(error) = self.input.take_error(&self.output.sender.socket)
            && error.kind() == ErrorKind::ConnectionReset
        {
            return Err(error);
        }
        Ok(())
    }

    /// Returns whether the connection goes on with the input that has arrived.
    #[cold]
    pub(super) fn survives_write_error(&mut self, port: &ClientPort, error: &io::Error) -> bool {
        let has_client_left = matches!(
            error.kind(),
            ErrorKind::BrokenPipe | ErrorKind::ConnectionReset
        );
        if has_client_left
            && self.protocol.phase() == Phase::Established
            && self.may_have_close(port)
        {
            self.output.sender.forget_waiting();
            return true;
        }

        if !self.is_closing() {
            self.log_close(&format!("write failed: {error}"));
        }
        false
    }

    /// Whether a closeSession has arrived, or may be in a writer's input that cannot be searched.
    fn may_have_close(&mut self, port: &ClientPort) -> bool {
        let sender = &self.output.sender;
        let is_writer = sender.order.writes() > 0 || self.flow.is_stalled();
        let memory = &port.core.memory;

        // The copy of what stays in the socket is freed within this turn.
        let peeked_max = memory.buffers_half() as usize;
        self.input
            .find_final_close(&sender.socket, memory.read_ahead_max(), peeked_max)
            .unwrap_or(is_writer)
    }
}
