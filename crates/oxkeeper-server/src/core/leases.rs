//! Publishes the replica's leases to the I/O threads.

use crate::core::probe::Connections;
use crate::shared::connection::handle::ConnectionHandle;
use crate::shared::server_state::ServerState;
use oxkeeper_machine::sync::atomic::Ordering::SeqCst;
use oxkeeper_replica::Signals;
use oxkeeper_replica::internal::ServerLease;
use oxkeeper_types::Millis;

/// Stores the new leases, and wakes the connections whose requests may have waited for them.
pub(super) fn publish(
    signals: &mut Signals,
    server: &ServerState,
    connections: &Connections,
    mut wake: impl FnMut(&ConnectionHandle),
) {
    // The clock is read after each store, so a thread that saw the old lease end has read it
    // earlier.
    let has_ended = |previous: Millis| previous <= server.clock.monotonic();

    while let Some((conn, end)) = signals.leases.connections.pop_first() {
        if let Some(connection) = connections.get(&conn)
            && has_ended(Millis(connection.lease_end.swap(end.0, SeqCst)))
        {
            wake(connection);
        }
    }

    if let Some(has_only_snapshot) = signals.leases.has_only_snapshot.take() {
        let published = &server.history.member.has_only_snapshot;
        published.store(has_only_snapshot, SeqCst);
    }

    let mut wakes_all = signals
        .lease_end
        .take()
        .is_some_and(|end| has_ended(server.mode.set_lease_end(end)));
    if let Some(lease) = signals.leases.server.take() {
        wakes_all |=
            has_ended(server.mode.set_session_lease(lease).base) || lease == ServerLease::UNLIMITED;
    }
    if wakes_all {
        connections
            .iter()
            .for_each(|(_, connection)| wake(connection));
    }
}
