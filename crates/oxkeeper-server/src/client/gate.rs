//! Decides whether a request proceeds, waits or is refused. It decides from plain values, which
//! `connection::waits` collects. [`stall`] decides what happens to the input behind a waiting request.
//!
//! # Deadlines
//!
//! A client gives up on a server that has sent nothing for two thirds of the session timeout, and
//! may have been idle for one third when it sends a request. A wait that the server chooses takes
//! at most half of the third that is left ([`wait_max`]). That also suits the `zookeeper-client`
//! crate, which gives up after two fifths and is idle for one.
//!
//! A write that finds the window or the disk's queue full has no deadline, because those limits
//! bound memory.

pub(super) mod stall;

use crate::observability::metrics::wait::Wait;
use crate::shared::write_queue::Room;
use oxkeeper_proto::internal::WritePause;
use oxkeeper_types::limits::OUTBOX_BYTES_HIGH;
use oxkeeper_types::{Millis, OpCode};

/// A read that has waited for this long goes ahead of newer reads.
const OVERDUE: Millis = Millis(1000);

/// What a request needs from the server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Demand {
    /// A response of the I/O thread that needs no tree, such as that to a login.
    Local,
    /// A read on the I/O thread. Its size is known only once it has been tried.
    Read { is_large: bool },
    /// A read that the core serves between the connection's writes.
    PipelinedRead { is_large: bool },
    /// A write or a sync.
    Write(OpCode),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Decision {
    Proceed,
    Wait(Wait),
    /// It waits for its turn in the queue of writes.
    Queue,
    /// It fails with `ThrottledOp`, because it has waited for `throttled_op_wait_time`.
    Throttled,
    /// Its connection closes for this reason (`request_throttle_drop_stale`).
    Stale(&'static str),
}

/// The longest wait that the server imposes on a request of a session with this timeout.
pub(super) fn wait_max(timeout: Millis) -> Millis {
    Millis(timeout.0 / 6)
}

/// From when a request that waits for buffers closes stuck clients. That is before its wait can end
/// without room, or every later request would wait as long.
pub(super) fn patience(timeout: Millis) -> Millis {
    Millis(OVERDUE.min(wait_max(timeout)).0 / 2)
}

/// What every request depends on.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Basics {
    pub has_outstanding: bool,
    /// There is no leader, or no lease.
    pub lacks_leader: bool,
    pub is_paced: bool,
    /// Earlier responses are postponed.
    pub has_gaps: bool,
}

impl Basics {
    #[inline(always)]
    pub(super) fn wait_of(self, demand: Demand) -> Option<Wait> {
        let needs_all_responses = matches!(demand, Demand::Local | Demand::Read { .. });
        if needs_all_responses && self.has_outstanding {
            Some(Wait::Order)
        } else if self.lacks_leader {
            Some(Wait::Leader)
        } else if self.is_paced {
            Some(Wait::Pace)
        } else {
            let is_read = matches!(demand, Demand::Read { .. } | Demand::PipelinedRead { .. });
            (is_read && self.has_gaps).then_some(Wait::Output)
        }
    }
}

/// What a read depends on. Only reads wait for output: a write's response is smaller than the input
/// that it frees.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Read {
    pub is_large: bool,
    /// The connection's unsent output.
    pub unsent: usize,
    /// How much of that it may have while the buffers are half full.
    pub allowance: usize,
    /// The client has stopped reading while it cannot send, as kazoo does. It is then waiting for
    /// the server, which has no memory left to read its input ahead.
    pub is_client_blocked: bool,
    pub are_buffers_half_full: bool,
    pub are_buffers_nearly_full: bool,
    pub waited: Millis,
    pub wait_max: Millis,
}

impl Read {
    /// Whether a read proceeds whatever the other values are.
    #[inline(always)]
    pub(super) fn is_negligible(is_large: bool, unsent: usize, allowance: usize) -> bool {
        !is_large && unsent <= allowance
    }

    pub(super) fn wait(self) -> Option<Wait> {
        let is_short = self.are_buffers_half_full;
        if self.unsent > OUTBOX_BYTES_HIGH || self.unsent > self.allowance && is_short {
            return (!self.is_client_blocked).then_some(Wait::Output);
        }

        let is_overdue =
            self.waited >= self.wait_max || self.waited >= OVERDUE && !self.are_buffers_nearly_full;
        (self.is_large && is_short && !is_overdue).then_some(Wait::Buffers)
    }
}

/// What a postponed response depends on.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Postponed {
    /// Its `unsent` is the output before the gap.
    pub read: Read,
    /// The output after the gap takes more memory than the response, and is freed only through it.
    pub frees_memory: bool,
    /// The old nodes that views keep have begun to take much memory.
    pub are_views_costly: bool,
    /// All of the connection's postponed responses fit without making the buffers nearly full.
    pub has_room_for_all: bool,
    /// The old nodes take so much that writers must wait.
    pub do_views_pause_writers: bool,
}

impl Postponed {
    pub(super) fn wait(self) -> Option<Wait> {
        // It has passed the gate once, so it goes ahead of newer reads.
        let read = Read {
            is_large: self.read.is_large && !self.frees_memory,
            waited: self.read.waited.max(OVERDUE),
            ..self.read
        };

        let ends_its_view = self.are_views_costly && self.has_room_for_all;
        read.wait().filter(|_| !ends_its_view)
    }

    /// Whether there is room neither for the response nor for its view, while the client has output
    /// to read.
    pub(super) fn evicts(self) -> bool {
        self.do_views_pause_writers && self.wait() == Some(Wait::Output)
    }
}

/// The writes and syncs in flight, which `globalOutstandingLimit` bounds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outstanding {
    pub own: usize,
    pub all: usize,
    pub limit: usize,
    /// With `flushDelay`, the disk waits for `maxBatchSize` writes, by default the whole limit.
    /// Room that is left unused would then make every batch wait for its timer.
    pub must_fill_batches: bool,
}

impl Outstanding {
    /// A pipeline refills the room that its own responses have just freed, so the first to reach
    /// the limit would keep all of it. Each therefore leaves some room, and the deepest leaves the
    /// most, until their shares are equal. A lone writer leaves none.
    #[inline]
    pub(super) fn holds_back(self) -> bool {
        if self.must_fill_batches {
            return self.all > self.limit;
        }

        let others = self.all.saturating_sub(self.own);
        let left_to_others = others.min(self.own / 16);
        self.all + left_to_others > self.limit
    }
}

/// A connection's requests in flight, and the room for more.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pipeline {
    /// By the number of its requests, or of all connections' (`globalOutstandingLimit`).
    pub is_at_limit: bool,
    pub bytes: usize,
    /// The part of `bytes` that the quorum must commit.
    pub write_bytes: usize,
    pub room: Room,
    /// Bounds its reads while output fills the buffers, because the core responds without waiting.
    pub output_share: Option<usize>,
}

impl Pipeline {
    /// A connection may hold as much memory as is still free. That gives each of several pipelines
    /// an equal share, and leaves one more for the connections with nothing in flight. It may take
    /// more of the commit window, which must grow quickly on a long link.
    #[inline]
    fn has_its_share(self, of_commits: bool) -> bool {
        self.bytes > 0 && self.bytes >= self.room.in_memory
            || of_commits && self.write_bytes > 0 && self.write_bytes / 3 >= self.room.to_commit
    }

    /// Whether a read needs the credit of a place in the queue of writes. Below its share of the
    /// memory it is not charged, because its response crosses no link to the quorum.
    #[inline]
    pub(super) fn needs_credit_to_read(self) -> bool {
        self.has_its_share(false)
    }

    /// `has_credit` if the place of an earlier write in the queue of writes has room left.
    #[inline]
    pub(super) fn wait_of_read(self, has_credit: bool) -> Option<Wait> {
        let read_bytes = self.bytes - self.write_bytes;
        let has_its_output = self.output_share.is_some_and(|share| read_bytes > share);

        (self.is_at_limit || has_its_output || self.needs_credit_to_read() && !has_credit)
            .then_some(Wait::Pipeline)
    }
}

/// A write's standing in the queue of writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Queue {
    Empty,
    /// Writes are waiting, possibly this one too, or its batch has been granted room.
    Occupied,
    Granted,
}

/// What a write or a sync depends on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Write {
    /// Why it is stale, if the configuration drops such requests.
    pub stale_reason: Option<&'static str>,
    /// It has waited for longer than `throttled_op_wait_time`.
    pub has_timed_out: bool,
    pub pipeline: Pipeline,
    /// `request_throttle_max_requests` are in flight (ZooKeeper's `RequestThrottler`).
    pub is_throttled: bool,
    pub pause: WritePause,
    pub is_heavy_writer: bool,
    /// It has waited for [`wait_max`].
    pub is_overdue: bool,
    pub is_disk_behind: bool,
    pub queue: Queue,
}

impl Write {
    #[inline(always)]
    pub(super) fn decide(self) -> Decision {
        if let Some(reason) = self.stale_reason {
            return Decision::Stale(reason);
        }
        if self.has_timed_out {
            return Decision::Throttled;
        }

        // While writes are waiting, the queue divides the room.
        let has_its_share = self.queue == Queue::Empty && self.pipeline.has_its_share(true);
        let room = self.pipeline.room;
        let is_full = room.to_commit == 0 || room.in_memory == 0 || self.is_disk_behind;

        if self.pipeline.is_at_limit || has_its_share {
            Decision::Wait(Wait::Pipeline)
        } else if self.is_throttled {
            Decision::Wait(Wait::Throttle)
        } else if self.is_paused() {
            Decision::Wait(Wait::Window)
        } else if self.queue == Queue::Occupied || self.queue == Queue::Empty && is_full {
            Decision::Queue
        } else {
            Decision::Proceed
        }
    }

    /// Whether a backlog holds the write back. The connections that have caused it wait first.
    #[inline]
    fn is_paused(self) -> bool {
        let is_paused = match self.pause {
            WritePause::None => false,
            WritePause::Large => self.is_heavy_writer,
            WritePause::All => true,
        };
        is_paused && !self.is_overdue
    }
}

#[cfg(test)]
mod tests;
