//! Bursts: several sessions on one server submit syncs and writes at once, some then close, and all
//! other clients write elsewhere. Violations of LearnerOrder need this, and independent clients
//! rarely produce it.

use super::requests::{self, Operation};
use crate::fault::kinds::Burst;
use crate::world::{Event, World};
use oxkeeper_client::core::call::{self, Request};
use oxkeeper_types::OpCode;
use oxkeeper_types::internal::Rng;

/// Time for the clients to move to the server.
const GATHER_US: u64 = 1_000_000;

/// The most requests per client and wave.
const REQUESTS_MAX: u64 = 6;

impl World {
    /// Moves most clients to the server, and schedules the waves.
    pub(crate) fn schedule_burst(&mut self, burst: Burst) {
        let r = &mut Rng::named(burst.seed, "gather");
        for c in 0..self.clients.len() {
            let stays = self.clients[c]
                .conn
                .is_none_or(|(_, server)| server == burst.server);
            if !stays && r.chance(70) {
                self.clients[c].next_is(burst.server, self.hosts.len());
                self.client_disconnects(c, true);
            }
        }

        for wave in 0..burst.waves {
            let us = GATHER_US + wave * r.below(4 * self.options.network_delay_us);
            let wave = Burst {
                seed: r.draw(),
                ..burst
            };
            self.after(us, Event::Burst(wave));
        }
    }

    pub(crate) fn burst(&mut self, burst: Burst) {
        let r = &mut Rng::named(burst.seed, "burst");
        for c in 0..self.clients.len() {
            let client = &self.clients[c];
            let here = client
                .conn
                .is_some_and(|(_, server)| server == burst.server);
            if client.away || client.retired || !client.session.state().is_connected() {
                continue;
            }

            for _ in 0..r.between(1, REQUESTS_MAX) {
                let (op, request) = draw(
                    r,
                    here,
                    format!("{c}.burst.{}", r.clone().draw()).into_bytes(),
                );
                self.submit(c, op, request);
            }
            if here && r.chance(15) {
                self.submit(
                    c,
                    Operation::Close,
                    call::raw(OpCode::CloseSession, "", Vec::new()).request,
                );
            }

            self.flush_client(c);
        }
    }
}

/// Syncs and writes on the burst's server, writes elsewhere.
fn draw(r: &mut Rng, here: bool, data: Vec<u8>) -> (Operation, Request) {
    if here && r.chance(45) {
        requests::sync(r)
    } else {
        requests::write(r, data)
    }
}
