//! Publishes and logs that this server is too far behind its leader to serve clients.

use super::link::Side;
use crate::peer::shared::PeerShared;
use crate::util::lock::lock;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_machine::time::Instant;

/// Call this for each grant. While this server lags, the core closes its client connections, and
/// its observers must find another master.
pub(crate) fn publish(shared: &PeerShared, is_lagging: bool) {
    let was_lagging = shared
        .server
        .history
        .member
        .is_lagging
        .swap(is_lagging, Relaxed);
    if was_lagging != is_lagging {
        // The `peers` thread opens or closes the port for observers.
        shared.tell(|_| {});
    }

    match (was_lagging, is_lagging) {
        (false, false) => {}
        (false, true) => begin(shared),
        (true, true) => {
            let is_late = |since: &mut Instant| since.elapsed() > shared.lag_limit;
            if lock(&shared.snapshot_lag_since).take_if(is_late).is_some() {
                warn();
            }
        }
        (true, false) => tracing::info!("this server no longer lags behind a leader"),
    }
}

fn begin(shared: &PeerShared) {
    // A healthy member also lacks some writes after a snapshot, but not for long.
    let has_only_snapshot = shared.server.history.member.has_only_snapshot.load(Relaxed);
    *lock(&shared.snapshot_lag_since) = has_only_snapshot.then(Instant::now);
    if has_only_snapshot {
        tracing::info!("this server admits clients once it has the writes after its snapshot");
    } else {
        warn();
    }

    lock(&shared.links)
        .values()
        .filter(|link| link.side == Side::Leader)
        .for_each(|link| link.shut_down());
}

fn warn() {
    tracing::warn!(
        "this server is more than syncLimit behind the leader, so it closes its client \
         connections until it has caught up. Check its disk, its CPU and the network"
    );
}
