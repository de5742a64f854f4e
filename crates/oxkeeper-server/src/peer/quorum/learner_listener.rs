//! Incoming connections on the quorum port. A leader serves them; a learner closes them at once.
//!
//! The port is always open. During an election, a learner that finished counting votes first is
//! held for a short time, because a refusal would delay it until its next attempt, 100 ms later.

use super::link::Side;
use super::link_threads;
use crate::peer::shared::{PeerShared, Stage};
use crate::shared::core_queue::to_core;
use crate::util::lock::lock;
use oxkeeper_machine::net::TcpStream;
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::atomic::Ordering::SeqCst;
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_types::limits::{EARLY_LEARNERS_MAX, LEARNER_HANDSHAKES_MAX};
use oxkeeper_zab::Event;
use std::net::SocketAddr;

/// How long a learner is held while this server's election is undecided.
const EARLY_WAIT: Duration = Duration::from_secs(1);

/// A learner that connected before the election was decided.
struct Early {
    socket: TcpStream,
    address: SocketAddr,
    until: Instant,
}

pub struct Learners {
    shared: Arc<PeerShared>,
    stage: Stage,
    early: Vec<Early>,
}

impl Learners {
    pub fn new(shared: Arc<PeerShared>) -> Learners {
        Learners {
            shared,
            stage: Stage::default(),
            early: Vec::new(),
        }
    }

    /// Handles a role change.
    pub fn enter(&mut self, stage: Stage) {
        self.stage = stage;
        if stage == Stage::Looking {
            return;
        }

        for early in std::mem::take(&mut self.early) {
            self.accepted(early.socket, early.address);
        }
    }

    /// Handles a new connection on the quorum port.
    pub fn accepted(&mut self, socket: TcpStream, address: SocketAddr) {
        // The target of a leader transfer is about to lead, so it holds learners as in an election.
        let is_next_leader =
            self.stage == Stage::Learning && self.shared.core.transfer.is_target.load(SeqCst);
        let stage = if is_next_leader {
            Stage::Looking
        } else {
            self.stage
        };

        match stage {
            Stage::Leading => self.serve(socket, address),
            Stage::Learning => {
                tracing::info!(
                    "closed the connection of learner {address}: this server is not the leader"
                )
            }
            Stage::Looking if self.early.len() >= EARLY_LEARNERS_MAX => {
                tracing::info!(
                    "closed the connection of learner {address}: too many are waiting for the \
                     election"
                );
            }
            Stage::Looking => self.early.push(Early {
                socket,
                address,
                until: Instant::now() + EARLY_WAIT,
            }),
        }
    }

    /// Starts a link with a learner, as its leader or observer master.
    pub(crate) fn serve(&self, socket: TcpStream, address: SocketAddr) {
        let options = &self.shared.options;
        self.make_room();

        let tuned = socket
            .set_nonblocking(false)
            .and_then(|()| socket.set_nodelay(options.leader_no_delay));
        let link = self.shared.next_link();
        let started = tuned.and_then(|()| {
            link_threads::start(&self.shared, link, socket, address, Side::Leader, || {
                self.shared
                    .core
                    .enqueue(to_core(Event::LearnerConnected { link }));
            })
        });
        if let Err(error) = started {
            tracing::warn!("cannot set up the connection of learner {address}: {error}");
        }
    }

    /// Bounds the unidentified connections, because each takes two threads.
    fn make_room(&self) {
        let links = lock(&self.shared.links);
        let unidentified = || links.values().filter(|link| link.is_nameless());
        if unidentified().count() >= LEARNER_HANDSHAKES_MAX
            && let Some(oldest) = unidentified().min_by_key(|link| link.id)
        {
            oldest.make_room();
        }
    }

    /// Closes held connections that have timed out, so that those learners return to the election.
    pub fn on_time(&mut self, now: Instant) {
        self.early.retain(|early| {
            if early.until <= now {
                tracing::info!(
                    "closed the connection of learner {}: no leader is elected yet",
                    early.address
                );
            }
            early.until > now
        });
    }

    pub fn next_time(&self) -> Option<Instant> {
        self.early.iter().map(|early| early.until).min()
    }
}
