//! Connects to the leader's quorum port, with retries and an overall deadline (QP031). A role
//! change cancels the dial.

use super::address::{PeerAddress, list};
use super::link::Side;
use super::link_threads;
use super::shared::PeerShared;
use crate::shared::core_queue::to_core;
use crate::util::lock::lock;
use oxkeeper_machine::net::TcpStream;
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::mpsc::{Sender, channel};
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_peer::dial::connect;
use oxkeeper_types::ServerId;
use oxkeeper_zab::Event;
use std::net::SocketAddr;

/// As in ZooKeeper's `Learner.connectToLeader`.
const TRIES_MAX: u32 = 5;

/// The first deadline for reaching an observer master, which leaves time for another one within a
/// failover's hold.
const MASTER_CONNECT_LIMIT_MIN: Duration = Duration::from_secs(1);

/// The dial of an observer master.
#[derive(Clone, Copy)]
pub(super) struct MasterDial {
    pub port: u16,
    /// Dials since this observer last served. Each doubles the deadline, so that a distant master
    /// is reached too.
    pub failures: u32,
}

/// Starts the dial on new threads.
pub fn begin(shared: &Arc<PeerShared>, leader: ServerId, pause: Duration) {
    begin_at(shared, leader, None, pause);
}

/// With `master`, `leader` is a follower.
pub(super) fn begin_at(
    shared: &Arc<PeerShared>,
    leader: ServerId,
    master: Option<MasterDial>,
    pause: Duration,
) {
    let number = {
        let mut dial = lock(&shared.dial);
        *dial += 1;
        *dial
    };
    let limit = master.map_or(Duration::MAX, |master| {
        MASTER_CONNECT_LIMIT_MIN * (1 << master.failures.min(16))
    });
    let observer_port = master.map(|master| master.port);
    let limit = limit.min(shared.options.leader_connect_limit);
    let dial = Dial {
        shared: shared.clone(),
        leader,
        observer_port,
        limit,
        number,
    };
    let unreachable = shared.clone();
    let spawned = shared
        .core
        .supervisor
        .spawn(format!("dial-{}", leader.0), move || dial.run(pause));
    if let Err(error) = spawned {
        tracing::error!("cannot start a thread to connect to the leader: {error}");
        unreachable
            .core
            .enqueue(to_core(Event::LeaderUnreachable { leader }));
    }
}

/// Cancels the dial in progress.
pub fn give_up(shared: &PeerShared) {
    *lock(&shared.dial) += 1;
}

#[derive(Clone)]
struct Dial {
    shared: Arc<PeerShared>,
    leader: ServerId,
    observer_port: Option<u16>,
    /// For all attempts, including TLS and SASL.
    limit: Duration,
    number: u64,
}

impl Dial {
    fn is_wanted(&self) -> bool {
        *lock(&self.shared.dial) == self.number
    }

    fn run(self, pause: Duration) {
        if !self.shared.core.supervisor.sleep(pause) {
            return;
        }
        let mut places = self.shared.directory.get().quorum_places(self.leader);
        places
            .iter_mut()
            .for_each(|place| place.port = self.observer_port.unwrap_or(place.port));
        let (found, connected) = channel();
        // All addresses are dialled in parallel and the first connection wins, because one of them
        // may drop packets.
        for place in &places {
            let dial = self.clone();
            let place = place.clone();
            let found = found.clone();
            let work = move || dial.try_address(&place, &found);
            if let Err(error) = self
                .shared
                .core
                .supervisor
                .spawn(format!("dial-{}", self.leader.0), work)
            {
                tracing::warn!("cannot start a thread for one of the leader's addresses: {error}");
            }
        }
        drop(found);
        match connected.recv() {
            Ok((socket, address)) => self.connected(socket, address),
            Err(_) if self.is_wanted() => {
                let (role, port) = self.observer_port.map_or(("leader", "quorum port"), |_| {
                    ("follower", "observerMasterPort")
                });
                tracing::warn!(
                    "cannot connect to {role} {} at {}; restarting the election. If this repeats, \
                     check its {port} and certificate",
                    self.leader.0,
                    list(&places)
                );
                self.shared.core.enqueue(to_core(Event::LeaderUnreachable {
                    leader: self.leader,
                }));
            }
            Err(_) => {}
        }
    }

    /// Makes all attempts for one address, and sends the socket to `found` on success.
    fn try_address(&self, place: &PeerAddress, found: &Sender<(TcpStream, SocketAddr)>) {
        let options = &self.shared.options;
        let end = Instant::now() + self.limit;
        for tries in 0..TRIES_MAX {
            if !self.is_wanted() {
                return;
            }
            let log_in = |(socket, address)| {
                self.shared.auth.initiate(
                    &socket,
                    &[],
                    &place.host,
                    &self.shared.directory.get().addresses(),
                    end,
                )?;
                Ok((socket, address))
            };
            match connect(options.tls.as_ref(), place, end).and_then(log_in) {
                Ok(connected) => {
                    // If another address was faster, the receiver is gone and this socket is
                    // closed.
                    let _ = found.send(connected);
                    return;
                }
                Err(error) => {
                    let left = end.saturating_duration_since(Instant::now());
                    let role = if self.observer_port.is_some() {
                        "observer master"
                    } else {
                        "leader"
                    };
                    tracing::info!(
                        "no connection to the {role} at {place}, try {} of {TRIES_MAX}: {error}",
                        tries + 1
                    );
                    if tries + 1 == TRIES_MAX || left <= options.leader_retry_delay {
                        return;
                    }
                }
            }
            if !self
                .shared
                .core
                .supervisor
                .sleep(options.leader_retry_delay)
            {
                return;
            }
        }
    }

    /// Holds the dial lock until the link is registered, so that a cancellation cannot race with
    /// it.
    fn connected(&self, socket: TcpStream, address: SocketAddr) {
        let shared = &self.shared;
        let wanted = lock(&shared.dial);
        if *wanted != self.number {
            return;
        }
        let link = shared.next_link();
        let side = Side::Learner(self.leader);
        let started = socket
            .set_nodelay(shared.options.learner_no_delay)
            .and_then(|()| {
                link_threads::start(shared, link, socket, address, side, || {
                    shared
                        .core
                        .enqueue(to_core(Event::LeaderConnected { link }));
                })
            });
        drop(wanted);
        if let Err(error) = started {
            tracing::warn!("cannot set up the connection with the leader at {address}: {error}");
            shared.core.enqueue(to_core(Event::LeaderUnreachable {
                leader: self.leader,
            }));
        }
    }
}
