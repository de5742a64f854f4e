//! Connects to the leader's quorum port, with retries and an overall deadline. A role
//! change cancels the dial.

use super::link::Side;
use super::link_threads;
use crate::peer::address::{PeerAddress, list};
use crate::peer::shared::PeerShared;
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
const TRIES_MIN: u128 = 5;

/// ZooKeeper opens its quorum port only after the finalize wait, which each late vote restarts. This
/// server may have skipped that wait. If it gave up first, the leader could lack a quorum until
/// `initLimit`.
const LEADER_DELAY: Duration = Duration::from_millis(600);

/// The shortest pause between the tries that wait for [`LEADER_DELAY`].
const RETRY_DELAY_MIN: Duration = Duration::from_millis(100);

/// The first deadline for reaching an observer master, which leaves time for another one within a
/// failover's hold.
const MASTER_CONNECT_LIMIT_MIN: Duration = Duration::from_secs(1);

/// The dial of an observer master.
#[derive(Clone, Copy)]
pub(crate) struct MasterDial {
    pub port: u16,
    /// Dials since this observer last served. Each doubles the deadline, so that a distant master
    /// is reached too.
    pub failures: u32,
}

/// Starts the dial on new threads.
pub fn begin(shared: &Arc<PeerShared>, leader: ServerId, pause: Duration) {
    begin_at(shared, leader, None, pause);
}

/// Cancels any earlier dial, and starts one after `pause`. With `master`, `leader` is the follower
/// that serves as the observer master.
pub(crate) fn begin_at(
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

    let spawned = shared
        .core
        .supervisor
        .spawn(format!("dial-{}", leader.0), move || dial.run(pause));
    if let Err(error) = spawned {
        tracing::error!("cannot start a thread to connect to the leader: {error}");
        shared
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
    /// False once a later dial or [`give_up`] has cancelled this one.
    fn is_wanted(&self) -> bool {
        *lock(&self.shared.dial) == self.number
    }

    fn tries_max(&self) -> u128 {
        if self.observer_port.is_some() {
            return TRIES_MIN;
        }

        let pause = self.shared.options.leader_retry_delay.max(RETRY_DELAY_MIN);
        TRIES_MIN + LEADER_DELAY.as_millis() / pause.as_millis()
    }

    /// Reports `LeaderConnected` or `LeaderUnreachable` to the core, unless the dial is cancelled.
    fn run(self, pause: Duration) {
        if !self.shared.core.supervisor.sleep(pause) {
            return;
        }

        let mut endpoints = self.shared.directory.get().quorum_places(self.leader);
        endpoints
            .iter_mut()
            .for_each(|endpoint| endpoint.port = self.observer_port.unwrap_or(endpoint.port));

        let (found, connected) = channel();
        // All addresses are dialled in parallel and the first connection wins, because one of them
        // may drop packets.
        for endpoint in &endpoints {
            let dial = self.clone();
            let endpoint = endpoint.clone();
            let found = found.clone();
            let work = move || dial.try_address(&endpoint, &found);
            if let Err(error) = self
                .shared
                .core
                .supervisor
                .spawn(format!("dial-{}", self.leader.0), work)
            {
                tracing::warn!("cannot start a thread for one of the leader's addresses: {error}");
            }
        }

        // `recv` fails once every thread has given up and dropped its sender.
        drop(found);

        match connected.recv() {
            Ok((socket, address)) => self.connected(socket, address),
            Err(_) if self.is_wanted() => {
                let (role, port) = match self.observer_port {
                    Some(_) => ("follower", "observerMasterPort"),
                    None => ("leader", "quorum port"),
                };
                tracing::warn!(
                    "cannot connect to {role} {} at {}; restarting the election. If this repeats, \
                     check its {port} and certificate",
                    self.leader.0,
                    list(&endpoints)
                );
                self.shared.core.enqueue(to_core(Event::LeaderUnreachable {
                    leader: self.leader,
                }));
            }
            Err(_) => {}
        }
    }

    /// Makes all attempts for one address, and sends the socket to `found` on success.
    fn try_address(&self, endpoint: &PeerAddress, found: &Sender<(TcpStream, SocketAddr)>) {
        let options = &self.shared.options;
        let end = Instant::now() + self.limit;
        let tries_max = self.tries_max();

        for tries in 0..tries_max {
            if !self.is_wanted() {
                return;
            }

            let mut pause = options.leader_retry_delay;
            if tries + 1 >= TRIES_MIN {
                pause = pause.max(RETRY_DELAY_MIN);
            }

            let log_in = |(socket, address)| {
                self.shared.auth.initiate(
                    &socket,
                    &[],
                    &endpoint.host,
                    &self.shared.directory.get().addresses(),
                    end,
                )?;
                Ok((socket, address))
            };
            match connect(options.tls.as_ref(), endpoint, end).and_then(log_in) {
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
                        "no connection to the {role} at {endpoint}, try {} of {tries_max}: {error}",
                        tries + 1
                    );
                    if tries + 1 == tries_max || left <= pause {
                        return;
                    }
                }
            }

            if !self.shared.core.supervisor.sleep(pause) {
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
