//! Decides how far a connection reads ahead of a stalled request, and whether the pings in that input
//! overtake it.

use crate::shared::memory::WINDOW_BYTES_MAX;
use crate::shared::write_queue::Room;
use oxkeeper_types::Millis;

/// Requests that take this long count as stalled. The Go and C clients wait about a second for the
/// response to a closeSession.
pub(in crate::client) const STALL: Millis = Millis(250);

/// ZooKeeper reads this many requests by default. Each renews its session when its turn comes, so
/// more of them, or more bytes than one window, would keep the locks of a client that has frozen.
/// Silence does not identify such a client: the C client sends no ping while it awaits a response.
pub(in crate::client) const STALL_REQUESTS_MAX: usize = 1000;
pub(in crate::client) const STALL_BYTES_MAX: usize = WINDOW_BYTES_MAX;

/// Linux wakes a blocked sender once a third of its buffer of up to 4 MiB is free.
pub(in crate::client) const SEND_WAKING_BYTES: usize = 2 << 20;

/// See [`sunk_level`].
const SINKING_DIVISOR: usize = 4;

/// More than a connect string is likely to list.
const SERVERS_MAX: i64 = 12;

/// kazoo gives up on a blocked send after its session timeout divided by the number of servers.
pub(in crate::client) fn stall_period(timeout: Millis) -> Millis {
    Millis((timeout.0 / SERVERS_MAX).max(1))
}

/// An excess of input ahead is refilled only in part, so that it ends while the client's send still moves.
pub(in crate::client) fn sunk_level(level: usize, used: usize) -> usize {
    level.saturating_sub(used / SINKING_DIVISOR)
}

/// What the read-ahead depends on. Sizes are those of all the input that it would then hold.
#[derive(Clone, Copy, Debug)]
pub(in crate::client) struct ReadAhead {
    /// What it has held before. The client's send would block for as long as that drained.
    pub level: usize,
    pub room_at_once: usize,
    pub room: usize,
    /// The next [`STALL_REQUESTS_MAX`] requests, if it has as many.
    pub within_count: Option<usize>,
    pub to_wake_sender: usize,
    /// Up to a ping with which the client has ended its batch. 0 if there is none in the socket.
    pub through_ping: usize,
    /// `globalOutstandingLimit` holds the connection back, and the queue of writes does not. ZooKeeper
    /// would then read only as fast as it serves.
    pub is_at_limit: bool,
    /// How many [periods](stall_period) have passed since a request last proceeded.
    pub stuck_periods: usize,
}

impl ReadAhead {
    /// Quick reads make the kernel enlarge the socket's buffer to megabytes, which ZooKeeper's rarely do.
    /// A ping must not wait for all of that.
    pub(in crate::client) fn bytes(self) -> usize {
        let for_sender = if self.is_at_limit {
            0
        } else {
            self.for_sender()
        };
        for_sender
            .max(self.level)
            .max(self.through_ping)
            .min(self.room)
    }

    /// ZooKeeper would have read these requests. A client that leaves loses those that are still in
    /// its own socket, such as its closeSession, so a part of the room is used at once. The rest keeps
    /// the send moving.
    fn for_sender(self) -> usize {
        let within_count = self.within_count.unwrap_or(usize::MAX);
        let at_once = self.room_at_once.min(within_count).min(STALL_BYTES_MAX);

        // Only a connection that stands still may grow beyond the count. One that advances would add
        // to the excess for as long as its client sends.
        let most = within_count.saturating_add(self.stuck_periods * SEND_WAKING_BYTES);
        self.to_wake_sender.clamp(at_once, most)
    }
}

/// A ping behind requests that wait for commits. kazoo gives up on it even while earlier writes get
/// responses, and the read-ahead puts more requests before it than ZooKeeper would.
#[derive(Clone, Copy, Debug)]
pub(in crate::client) struct Ping {
    pub has_recent_response: bool,
    /// The next request is in the queue of writes, and that has recently admitted some.
    pub is_in_moving_queue: bool,
    /// This server is the leader or standalone.
    pub is_primary: bool,
    /// Further writes follow the one in the queue.
    pub has_backlog: bool,
    pub room: Room,
    pub blocked_for: Millis,
    pub timeout: Millis,
}

impl Ping {
    /// A response keeps the client on this server, which is wrong if another would serve it better.
    /// A queue that stands still may be cut off, and a learner's own link may be the slow one.
    pub(in crate::client) fn overtakes(self) -> bool {
        // That response keeps the client here anyway.
        if self.has_recent_response {
            return true;
        }

        // If only memory limits the window, the link is fast, and batches take turns at a slow
        // disk's commits. Clients ping after a third of the timeout.
        let awaits_turn = self.has_backlog
            && self.room.to_commit > self.room.in_memory
            && self.blocked_for < Millis(self.timeout.0 / 3);

        self.is_in_moving_queue && (self.is_primary || awaits_turn)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Row<Facts, Expected> = (&'static str, fn(&mut Facts), Expected);

    const MIB: usize = 1 << 20;

    #[test]
    fn the_read_ahead_grows_only_to_the_count_unless_the_connection_stands_still() {
        let rows: [Row<ReadAhead, usize>; _] = [
            ("few large requests", |_| {}, 16 * MIB),
            ("at the limit", |it| it.is_at_limit = true, 0),
            (
                "a ping behind the limit",
                |it| (it.is_at_limit, it.through_ping) = (true, 3 * MIB),
                3 * MIB,
            ),
            ("little memory", |it| it.room_at_once = MIB, MIB),
            (
                "an earlier level at the limit",
                |it| (it.is_at_limit, it.level) = (true, 8 * MIB),
                8 * MIB,
            ),
            (
                "an earlier level beyond the count",
                |it| (it.within_count, it.level) = (Some(MIB), 5 * MIB),
                5 * MIB,
            ),
            ("many requests", |it| it.within_count = Some(MIB), MIB),
            (
                "a blocked sender of large requests",
                |it| it.to_wake_sender = 18 * MIB,
                18 * MIB,
            ),
            (
                "a blocked sender without room",
                |it| it.to_wake_sender = 101 * MIB,
                100 * MIB,
            ),
            (
                "a blocked sender that advances",
                |it| (it.within_count, it.to_wake_sender) = (Some(MIB), 9 * MIB),
                MIB,
            ),
            (
                "a blocked sender that stands still",
                |it| {
                    (it.within_count, it.to_wake_sender) = (Some(MIB), 9 * MIB);
                    it.stuck_periods = 2;
                },
                5 * MIB,
            ),
        ];

        for (name, change, expected) in rows {
            let mut read_ahead = ReadAhead {
                level: 0,
                room_at_once: 50 * MIB,
                room: 100 * MIB,
                within_count: None,
                to_wake_sender: 0,
                through_ping: 0,
                is_at_limit: false,
                stuck_periods: 0,
            };
            change(&mut read_ahead);
            assert_eq!(read_ahead.bytes(), expected, "{name}");
        }
    }

    #[test]
    fn a_ping_overtakes_writes_unless_its_client_should_move() {
        let rows: [Row<Ping, bool>; _] = [
            ("a single write on a learner", |_| {}, false),
            ("on the leader", |it| it.is_primary = true, true),
            ("a batch awaits its turn", |it| it.has_backlog = true, true),
            (
                "a batch on a slow link",
                |it| (it.has_backlog, it.room.to_commit) = (true, 0),
                false,
            ),
            (
                "a batch is stuck",
                |it| (it.has_backlog, it.blocked_for) = (true, Millis(4000)),
                false,
            ),
        ];

        for (name, change, expected) in rows {
            let mut ping = Ping {
                has_recent_response: false,
                is_in_moving_queue: true,
                is_primary: false,
                has_backlog: false,
                room: Room {
                    to_commit: MIB,
                    in_memory: 0,
                },
                blocked_for: Millis(3999),
                timeout: Millis(12_000),
            };
            change(&mut ping);
            assert_eq!(ping.overtakes(), expected, "{name}");

            ping.is_in_moving_queue = false;
            assert!(!ping.overtakes(), "{name}, while nothing moves");
            ping.has_recent_response = true;
            assert!(ping.overtakes(), "{name}, after a response");
        }
    }
}
