//! Orders the requests of one connection. Pure: no sockets, clocks or threads.
//!
//! Requests for the core (writes, sync, the handshake) are submitted at once, in order, and so are
//! most reads that follow them. All others are served by the I/O thread and must not overtake them:
//! such a request, and every later one, waits until the core has responded. A client therefore
//! reads its own writes and gets responses in request order, as with the per-session queue of
//! ZooKeeper's `CommitProcessor`.

use oxkeeper_types::limits::CONNECTION_REQUESTS_MAX;
use oxkeeper_types::{Millis, OpCode, Xid};
use std::collections::VecDeque;

/// Where a request is served.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Class {
    /// On the I/O thread: reads, pings, auth.
    Here,
    /// In the core, in submission order.
    Core,
}

/// A request in flight in the core.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct InCore {
    pub xid: Xid,
    /// The opcode, for statistics.
    pub op: i32,
    /// The arrival time, on the monotonic clock.
    pub since: Millis,
    /// Bytes charged to the large-request budget; 0 for a small request.
    pub large_bytes: u32,
}

impl InCore {
    #[inline]
    pub(crate) fn is_read(&self) -> bool {
        OpCode::from_number(self.op).is_some_and(OpCode::is_read)
    }
}

/// A connection's requests in flight in the core, oldest first.
#[derive(Debug, Default)]
pub struct Order {
    /// Each with its size.
    in_core: VecDeque<(InCore, u32)>,
    bytes: usize,
    /// How many of them are reads, and their part of `bytes`.
    reads: usize,
    read_bytes: usize,
}

/// A queue that has grown beyond this is freed when it becomes empty.
const KEPT_REQUESTS_MAX: usize = 16;

impl Order {
    /// Whether the next request may start. `saturated` restricts the connection to one request in
    /// flight, as when it has its share of an exhausted `globalOutstandingLimit`.
    pub fn may_take(&self, class: Class, saturated: bool) -> bool {
        match class {
            Class::Here => self.in_core.is_empty(),
            Class::Core if self.in_core.is_empty() => true,
            Class::Core => !saturated && self.in_core.len() < CONNECTION_REQUESTS_MAX,
        }
    }

    /// Records a request that was submitted to the core.
    pub fn submitted(&mut self, request: InCore) {
        self.submitted_with_size(request, 0);
    }

    pub(crate) fn submitted_with_size(&mut self, request: InCore, bytes: usize) {
        assert!(
            self.in_core.len() < CONNECTION_REQUESTS_MAX,
            "{} requests in the core",
            self.in_core.len()
        );

        self.in_core.push_back((
            request,
            u32::try_from(bytes).expect("frames are below 2 GiB"),
        ));
        self.bytes += bytes;
        if request.is_read() {
            self.reads += 1;
            self.read_bytes += bytes;
        }
    }

    /// Removes the oldest request, to which the core has responded.
    pub(crate) fn complete_oldest(&mut self) -> InCore {
        let (request, bytes) = self
            .in_core
            .pop_front()
            .expect("a response has a request in flight");
        self.bytes -= bytes as usize;
        if request.is_read() {
            self.reads -= 1;
            self.read_bytes -= bytes as usize;
        }

        if self.in_core.is_empty() && self.in_core.capacity() > KEPT_REQUESTS_MAX {
            self.in_core = VecDeque::new();
        }
        request
    }

    /// The number of requests in flight.
    pub fn outstanding(&self) -> usize {
        self.in_core.len()
    }

    /// When the oldest of them arrived.
    pub(crate) fn oldest_since(&self) -> Option<Millis> {
        self.in_core.front().map(|(request, _)| request.since)
    }

    /// How many of them are writes, syncs or the handshake.
    pub(crate) fn writes(&self) -> usize {
        self.in_core.len() - self.reads
    }

    pub(crate) fn has_reads(&self) -> bool {
        self.reads > 0
    }

    /// The total size of the requests in flight. That of a read includes its expected response.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn read_bytes(&self) -> usize {
        self.read_bytes
    }

    /// Removes all requests, when the connection closes.
    pub fn abandon(&mut self) -> impl Iterator<Item = InCore> {
        std::mem::take(self)
            .in_core
            .into_iter()
            .map(|(request, _)| request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(xid: i32) -> InCore {
        InCore {
            xid: Xid(xid),
            op: 1,
            since: Millis(0),
            large_bytes: 0,
        }
    }

    #[test]
    fn read_waits_for_a_write_in_flight() {
        let mut order = Order::default();
        assert!(order.may_take(Class::Here, false));
        order.submitted(request(1));
        assert!(!order.may_take(Class::Here, false));
        assert_eq!(order.complete_oldest().xid, Xid(1));
        assert!(order.may_take(Class::Here, false));
    }

    #[test]
    fn writes_are_pipelined() {
        let mut order = Order::default();
        for xid in 1..=3 {
            assert!(order.may_take(Class::Core, false));
            order.submitted(request(xid));
        }
        assert_eq!(order.outstanding(), 3);

        for xid in 1..=3 {
            assert!(
                !order.may_take(Class::Here, false),
                "before the response to {xid}"
            );
            assert_eq!(order.complete_oldest().xid, Xid(xid));
        }
        assert!(order.may_take(Class::Here, false));
    }

    #[test]
    fn one_connection_cannot_fill_the_core() {
        let mut order = Order::default();
        for xid in 0..CONNECTION_REQUESTS_MAX {
            assert!(order.may_take(Class::Core, false));
            order.submitted(request(xid as i32));
        }
        assert!(!order.may_take(Class::Core, false));
        order.complete_oldest();
        assert!(order.may_take(Class::Core, false));
    }

    #[test]
    fn saturated_server_allows_one_request_per_connection() {
        let mut order = Order::default();
        assert!(order.may_take(Class::Core, true));
        order.submitted(request(1));
        assert!(!order.may_take(Class::Core, true));
        order.complete_oldest();
        assert!(order.may_take(Class::Core, true));
    }

    #[test]
    fn abandon_returns_the_requests_in_flight() {
        let mut order = Order::default();
        order.submitted(request(1));
        order.submitted(request(2));
        assert_eq!(order.abandon().count(), 2);
        assert_eq!(order.outstanding(), 0);
    }
}
