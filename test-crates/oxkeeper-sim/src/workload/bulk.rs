//! Requests on a given node, for faults and drills that need a known load.

use super::client::state::BlockingSocket;
use super::requests::Operation;
use crate::world::World;
use oxkeeper_client::core::call;
use oxkeeper_types::{CreateMode, acl};

impl World {
    pub(crate) fn submit_create(&mut self, c: usize, path: &str, data: Vec<u8>) {
        let call = call::create(path, Some(&data), &acl::open_acl(), CreateMode::Persistent);
        let operation = Operation::Create {
            path: path.into(),
            data,
            sequential: false,
        };
        self.submit(c, operation, call.request);
        self.flush_client(c);
    }

    pub(crate) fn submit_set(&mut self, c: usize, path: &str, data: Vec<u8>) {
        let request = call::set_data(path, Some(&data), -1).request;
        let path = path.into();
        self.submit(c, Operation::Set { path, data }, request);
        self.flush_client(c);
    }

    pub(crate) fn submit_get(&mut self, c: usize, path: &str, watch: bool) {
        let request = call::get_data(path, watch).request;
        let path = path.into();
        self.submit(c, Operation::Get { path, watch }, request);
        self.flush_client(c);
    }

    pub(crate) fn submit_delete(&mut self, c: usize, path: &str) {
        let request = call::delete(path, -1).request;
        let path = path.into();
        self.submit(c, Operation::Delete { path }, request);
        self.flush_client(c);
    }

    /// Moves the client to a server, where it does or does not block while sending.
    pub(crate) fn reconnect_as(&mut self, c: usize, server: usize, blocks: bool) {
        self.client_goes_to(c, server);
        self.clients[c].blocking = blocks.then(BlockingSocket::default);
    }
}
