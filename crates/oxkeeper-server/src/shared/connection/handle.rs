//! A client connection as other threads see it: its outbox, its sender while lent out, and
//! statistics for `cons`.

use super::postponed::PostponedReads;
use super::restriction::AtomicRestriction;
use super::sender::Sender;
use crate::observability::traffic::Client;
use crate::shared::memory::Buffered;
use crate::shared::state::{Lent, Outbox};
use oxkeeper_machine::sync::atomic::{
    AtomicBool, AtomicI32, AtomicI64, AtomicU32, AtomicU64, Ordering::Relaxed,
};
use oxkeeper_machine::sync::{Arc, Mutex};
use oxkeeper_replica::CloseReason;
use oxkeeper_replica::internal::UNLIMITED;
use oxkeeper_types::{ConnId, Millis, SessionId};
use std::net::SocketAddr;

/// A change of a connection's state, delivered through its outbox.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Notice {
    Established {
        session: SessionId,
        timeout: Millis,
    },
    /// Flush the output, then close.
    Close(CloseReason),
    /// Flush the output, then close without logging: a four-letter word is complete.
    Done,
}

/// The shared part of one connection.
#[derive(Debug)]
pub struct ConnectionHandle {
    pub conn: ConnId,
    /// The I/O thread that owns it.
    pub thread: usize,
    pub peer: SocketAddr,
    /// The server's port; only known if there is a secure client port.
    pub(crate) local_port: Option<u16>,
    /// `None` before the handshake, and with `incidentCommands=false`.
    pub(crate) client: Mutex<Option<Arc<Client>>>,
    pub(crate) buffered: Buffered,
    pub(crate) postponed: PostponedReads,
    pub(crate) restriction: AtomicRestriction,
    /// The end of its own session lease, on the monotonic clock.
    pub(crate) lease_end: AtomicI64,
    pub outbox: Outbox<Notice>,
    pub sender: Lent<Sender>,
    pub figures: ConnectionStats,
}

impl ConnectionHandle {
    /// The negotiated session timeout, or 0 before the handshake.
    #[inline]
    pub(crate) fn timeout(&self) -> Millis {
        Millis(self.figures.timeout_ms.load(Relaxed).into())
    }

    /// `now` is the time of the accept, on the wall clock.
    pub fn new(conn: ConnId, thread: usize, peer: SocketAddr, now: Millis) -> ConnectionHandle {
        ConnectionHandle {
            conn,
            thread,
            peer,
            local_port: None,
            client: Mutex::default(),
            buffered: Buffered::default(),
            postponed: PostponedReads::default(),
            restriction: AtomicRestriction::default(),
            lease_end: AtomicI64::new(UNLIMITED.0),
            outbox: Outbox::default(),
            sender: Lent::default(),
            figures: ConnectionStats::new(now),
        }
    }
}

/// Written by the thread that holds the sender (zxid and error by the core) and read by admin
/// commands. The values are independent, so relaxed ordering suffices.
#[derive(Debug)]
pub struct ConnectionStats {
    pub established: AtomicI64,
    pub received: AtomicU64,
    pub sent: AtomicU64,
    /// Requests in flight.
    pub outstanding: AtomicU32,
    pub session: AtomicI64,
    pub timeout_ms: AtomicI32,
    pub last_op: AtomicI32,
    /// Whether the core's last response was an error.
    pub refused: AtomicBool,
    pub last_xid: AtomicI64,
    pub last_zxid: AtomicI64,
    /// The wall-clock time of the last response, and its latency.
    pub last_response: AtomicI64,
    pub last_latency: AtomicI64,
    pub latency_min: AtomicI64,
    pub latency_max: AtomicI64,
    pub latency_sum: AtomicI64,
    pub latency_count: AtomicI64,
    pub arrival: Arrival,
}

/// Tells the core when a connection's submitted requests arrived, in microseconds. Pipelined
/// batches that wait in the core's queue together get the time of the oldest or the newest of them.
#[derive(Debug, Default)]
pub struct Arrival {
    /// Zero once the core has taken it.
    oldest: AtomicU64,
    newest: AtomicU64,
}

impl Arrival {
    pub(crate) fn note(&self, micros: u64) {
        self.newest.store(micros, Relaxed);
        if self.oldest.load(Relaxed) == 0 {
            self.oldest.store(micros, Relaxed);
        }
    }

    pub(crate) fn take(&self) -> u64 {
        match self.oldest.swap(0, Relaxed) {
            0 => self.newest.load(Relaxed),
            oldest => oldest,
        }
    }
}

impl ConnectionStats {
    pub fn new(established: Millis) -> ConnectionStats {
        ConnectionStats {
            established: AtomicI64::new(established.0),
            received: AtomicU64::new(0),
            sent: AtomicU64::new(0),
            outstanding: AtomicU32::new(0),
            session: AtomicI64::new(0),
            timeout_ms: AtomicI32::new(0),
            last_op: AtomicI32::new(0),
            refused: AtomicBool::new(false),
            last_xid: AtomicI64::new(-1),
            last_zxid: AtomicI64::new(-1),
            last_response: AtomicI64::new(0),
            last_latency: AtomicI64::new(0),
            latency_min: AtomicI64::new(i64::MAX),
            latency_max: AtomicI64::new(0),
            latency_sum: AtomicI64::new(0),
            latency_count: AtomicI64::new(0),
            arrival: Arrival::default(),
        }
    }

    /// Records a response from the core.
    pub(crate) fn record_response(&self, op: i32, xid: i32, latency: i64, wall: Millis) {
        self.record_last_op(op, xid);
        self.record_latencies(1, latency, wall);
    }

    /// Records the last operation. Negative xids are reserved, and ZooKeeper does not report them.
    pub(crate) fn record_last_op(&self, op: i32, xid: i32) {
        self.last_op.store(op, Relaxed);
        if xid >= 0 {
            self.last_xid.store(i64::from(xid), Relaxed);
        }
    }

    /// Records `count` responses, each with `latency` milliseconds.
    pub(crate) fn record_latencies(&self, count: u64, latency: i64, wall: Millis) {
        self.last_response.store(wall.0, Relaxed);
        self.last_latency.store(latency, Relaxed);
        self.latency_count
            .store(self.latency_count.load(Relaxed) + count as i64, Relaxed);
        self.latency_sum.store(
            self.latency_sum.load(Relaxed) + latency * count as i64,
            Relaxed,
        );
        if latency < self.latency_min.load(Relaxed) {
            self.latency_min.store(latency, Relaxed);
        }
        if latency > self.latency_max.load(Relaxed) {
            self.latency_max.store(latency, Relaxed);
        }
    }

    /// For `crst`. Resets the same statistics as ZooKeeper's `ServerCnxn.resetStats`.
    pub fn reset(&self) {
        for counter in [&self.received, &self.sent] {
            counter.store(0, Relaxed);
        }

        self.latency_min.store(i64::MAX, Relaxed);
        for value in [
            &self.latency_max,
            &self.latency_sum,
            &self.latency_count,
            &self.last_response,
            &self.last_latency,
        ] {
            value.store(0, Relaxed);
        }

        self.last_op.store(0, Relaxed);
        self.last_xid.store(-1, Relaxed);
        self.last_zxid.store(-1, Relaxed);
    }
}
