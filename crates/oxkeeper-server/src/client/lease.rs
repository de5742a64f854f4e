//! Enforces the leases on a connection's requests. The I/O thread does that itself, because the
//! core may be blocked.

use super::connection::Connection;
use super::port::ClientPort;
use super::requests::is_held;
use oxkeeper_machine::sync::atomic::Ordering::{Relaxed, SeqCst};
use oxkeeper_replica::internal::{LeaseEvent, Permit};
use oxkeeper_replica::{Event, Mode};
use oxkeeper_types::Millis;

impl Connection {
    /// Whether the leases let this connection's requests proceed now, or what they must wait for.
    #[inline]
    pub(super) fn permit(&self, port: &ClientPort, now: Millis) -> Permit {
        let mode = &port.serving.mode;
        if !mode.has_long_lease(now) {
            return Permit::AfterRenewal;
        }

        let timeout = Millis(self.link.figures.timeout_ms.load(Relaxed).into());
        let own_end = Millis(self.link.lease_end.load(SeqCst));
        mode.session_lease()
            .permit(now, mode.get() == Mode::Leader, timeout, own_end)
    }

    /// Requests the session's own lease, if that is what the connection lacks. The core wakes the
    /// connection when it renews a lease that has ended, or else closes it.
    #[cold]
    pub(super) fn await_lease(&self, port: &ClientPort, permit: Permit) {
        if permit == Permit::AfterReport && !is_held(port) {
            port.core
                .enqueue(Event::Lease(LeaseEvent::Wanted(self.protocol.session())));
        }
    }
}
