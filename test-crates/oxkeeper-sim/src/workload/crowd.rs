//! Load spikes: hundreds of sessions that go idle after their first bytes, and hundreds of requests
//! from one client.
//!
//! Responses to idle sessions are ignored, so each costs little more than its two transactions. The
//! session rules and the model check them.

use super::requests;
use crate::network::Message;
use crate::world::World;
use oxkeeper_client::core::call::{self, Request};
use oxkeeper_proto::client::{ConnectRequest, RequestHeader};
use oxkeeper_proto::frame;
use oxkeeper_proto::jute::Writer;
use oxkeeper_types::internal::Rng;
use oxkeeper_types::{CreateMode, OpCode, SessionId, Xid, Zxid, acl};

/// The number of ephemeral paths that idle sessions compete for.
const EPHEMERAL_PATHS: u64 = 40;

/// Connection generations from here on belong to no client's session, so their responses are
/// dropped.
pub(super) const CROWD_GENERATION: u64 = 1 << 40;

impl World {
    /// Opens sessions from the clients' machines on all servers at once. Returns their timeout in
    /// milliseconds.
    pub(crate) fn open_idle_sessions(&mut self, seed: u64, sessions: u64) -> u64 {
        let r = &mut Rng::named(seed, "crowd");
        let timeout_ms = r.between(
            2 * self.options.tick_ms,
            self.options
                .session_timeout_ms
                .max(2 * self.options.tick_ms),
        );

        for n in 0..sessions {
            let server = r.index(self.hosts.len());
            let client = r.index(self.clients.len());
            let bytes = initial_bytes(r, timeout_ms as i32);
            let Some(key) = self.accept_client(server, client, CROWD_GENERATION + n) else {
                continue;
            };
            self.net.send(self.now, key, 0, Message::Bytes(bytes));
            self.check.counts.crowd += 1;
            if r.chance(30) {
                self.net.close(self.now, key, 0);
            }
        }

        timeout_ms
    }

    pub(crate) fn flood(&mut self, c: usize, seed: u64, requests: u64) {
        let client = &self.clients[c];
        if !client.away && !client.retired && client.session.state().is_connected() {
            self.submit_mixed_requests(c, seed, requests);
        }
    }

    pub(crate) fn submit_mixed_requests(&mut self, c: usize, seed: u64, requests: u64) {
        let r = &mut Rng::named(seed, "flood");
        // A read-only server may show uncommitted state, so the model cannot place its watches.
        let client = &self.clients[c];
        let may_watch = client.session.state().is_connected()
            && !client.is_read_only
            && client.watches.len() < 12;

        for n in 0..requests {
            let (op, request) = match r.below(10) {
                0 => requests::sync(r),
                1 | 2 if may_watch => requests::watch(r),
                1..=3 => requests::read(r),
                _ => requests::write(r, format!("{c}.flood.{n}").into_bytes()),
            };
            self.submit(c, op, request);
        }

        // A sync after writes, because its response can take a different path.
        let (op, request) = requests::sync(r);
        self.submit(c, op, request);
        self.flush_client(c);
    }

    /// A client without a connection sends them once it has one.
    pub(crate) fn sync_and_read(&mut self, c: usize, r: &mut Rng) {
        for (op, request) in [requests::sync(r), requests::read(r)] {
            self.submit(c, op, request);
        }
    }

    pub(crate) fn submit_read(&mut self, c: usize, r: &mut Rng) {
        let (op, request) = requests::read(r);
        self.submit(c, op, request);
        self.flush_client(c);
    }

    /// While a leader is partitioned, its side mostly syncs and reads, and the other side mostly
    /// writes.
    pub(crate) fn submit_on_both_sides(&mut self, seed: u64, leader: usize) {
        let r = &mut Rng::named(seed, "wave");
        for c in 0..self.clients.len() {
            let client = &self.clients[c];
            let Some((_, server)) = client.conn else {
                continue;
            };
            if client.away || client.retired || !client.session.state().is_connected() {
                continue;
            }
            let with_leader = !self.net.is_cut(server, leader);
            if self.now < client.silent_until && !self.check.is_deposed(leader) {
                continue;
            }

            let data = format!("{c}.wave.{seed}").into_bytes();
            if with_leader || r.chance(20) {
                self.sync_and_read(c, r);
            }
            if !with_leader || r.chance(10) {
                let (op, request) = requests::write(r, data);
                self.submit(c, op, request);
            }
            self.flush_client(c);
        }
    }
}

/// The handshake of a new session.
pub(super) fn append_handshake(bytes: &mut Vec<u8>, timeout_ms: i32) {
    let connect = ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: Zxid::ZERO,
        timeout_ms,
        session: SessionId::NONE,
        password: vec![0; 16],
        read_only: Some(false),
    };
    frame::append(bytes, |b| connect.write(&mut Writer::new(b)));
}

pub(super) fn append_request(bytes: &mut Vec<u8>, xid: i32, request: &Request) {
    frame::append(bytes, |b| {
        RequestHeader {
            xid: Xid(xid),
            op: request.op.number(),
        }
        .write(&mut Writer::new(b));
        b.extend_from_slice(&request.body);
    });
}

/// A handshake and pipelined requests: possibly an ephemeral create, and possibly a close followed
/// by a create that comes too late.
fn initial_bytes(r: &mut Rng, timeout_ms: i32) -> Vec<u8> {
    let mut bytes = Vec::new();
    append_handshake(&mut bytes, timeout_ms);

    let mut xid = 0;
    let mut append = |request: Request| {
        xid += 1;
        append_request(&mut bytes, xid, &request);
    };

    let create_ephemeral = |r: &mut Rng| {
        let path = format!("/w{}", r.below(EPHEMERAL_PATHS));
        call::create(&path, None, &acl::open_acl(), CreateMode::Ephemeral).request
    };
    if r.chance(50) {
        append(create_ephemeral(r));
    }
    if r.chance(20) {
        append(call::raw(OpCode::CloseSession, "", Vec::new()).request);
        append(create_ephemeral(r));
    }

    bytes
}
