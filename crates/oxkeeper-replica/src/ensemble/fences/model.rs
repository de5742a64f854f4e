//! Plays random interleavings of a ZooKeeper learner's clients against the fences. Its queue is short,
//! so that a fence often lifts by the count of requests, which takes thousands in the simulator.

use super::{Fences, Revalidation};
use oxkeeper_types::internal::Rng;
use oxkeeper_types::{Millis, SessionId};
use oxkeeper_zab::LinkId;
use std::collections::{BTreeSet, VecDeque};

const LINK: LinkId = LinkId(1);
const QUEUED_MAX: usize = 6;
const CLIENTS: usize = 3;

#[derive(Clone, Copy, Default)]
struct Client {
    /// The number of its newest connection to the learner.
    connection: u64,
    is_connected: bool,
    /// The leader takes the learner for its session's owner.
    is_owned: bool,
}

#[derive(Default)]
struct World {
    fences: Fences,
    keeps_order: bool,
    clients: [Client; CLIENTS],
    /// The client and the connection of each write that the learner has yet to forward.
    queue: VecDeque<(usize, u64)>,
    denied: BTreeSet<(usize, u64)>,
    lifts: usize,
}

fn session_of(client: usize) -> SessionId {
    SessionId(client as i64)
}

impl World {
    fn write(&mut self, client: usize) {
        if self.clients[client].is_connected && self.queue.len() < QUEUED_MAX {
            let connection = self.clients[client].connection;
            self.queue.push_back((client, connection));
        }
    }

    /// Its REVALIDATE overtakes the queue.
    fn reconnect(&mut self, client: usize) {
        self.clients[client].connection += 1;
        self.clients[client].is_connected = false;

        let revalidation = Revalidation {
            session: session_of(client),
            timeout: Millis(4000),
            is_superseded: false,
        };
        if !self.fences.hold(LINK, revalidation, self.keeps_order) {
            self.revalidate(revalidation);
        }
    }

    fn move_away(&mut self, client: usize) {
        self.fences.supersede(session_of(client), None);
        self.clients[client].is_connected = false;
        self.clients[client].is_owned = false;
    }

    fn revalidate(&mut self, revalidation: Revalidation) {
        let client = &mut self.clients[revalidation.session.0 as usize];
        client.is_connected = true;
        client.is_owned |= !revalidation.is_superseded;
    }

    /// Returns false if a write passes after an earlier one of its connection was denied.
    fn forward(&mut self, lacks_room: bool) -> bool {
        let Some(write @ (client, _)) = self.queue.pop_front() else {
            return true;
        };

        let released = self.fences.on_request(LINK, session_of(client), 0, &[]);
        self.lifts += usize::from(!released.is_empty());
        for revalidation in released {
            self.revalidate(revalidation);
        }

        if !self.clients[client].is_owned {
            return true;
        }
        if !lacks_room {
            return !self.denied.contains(&write);
        }

        self.denied.insert(write);
        self.clients[client].is_owned = false;
        self.fences
            .raise(LINK, session_of(client), QUEUED_MAX, |_, _| true);
        true
    }
}

#[test]
fn no_write_passes_after_a_denied_one_of_its_connection() {
    let mut lifts = 0;

    for seed in 0..3000 {
        let mut r = Rng::named(seed, "fences");
        let mut world = World {
            keeps_order: r.chance(50),
            ..World::default()
        };

        for _ in 0..500 {
            let client = r.index(CLIENTS);
            match r.weighted(&[50, 30, 6, 1]) {
                0 => world.write(client),
                1 => assert!(world.forward(r.chance(10)), "seed {seed}"),
                2 => world.reconnect(client),
                _ => world.move_away(client),
            }
        }
        lifts += world.lifts;
    }

    assert!(lifts > 3000, "fences lifted only {lifts} times");
}
