//! The input that has been read ahead of the next request, and how much of it there should be.

use crate::client::gate::stall::{SEND_WAKING_BYTES, sunk_level};
use oxkeeper_machine::net::TcpStream;
use oxkeeper_types::Millis;
use std::collections::VecDeque;
use std::io::{self, Read};

/// The size of one read(2) ahead.
pub(super) const CHUNK_BYTES: usize = 16 << 10;

pub(super) const PING: &[u8] = b"\0\0\0\x08\xff\xff\xff\xfe\0\0\0\x0b";

#[derive(Default)]
pub(in crate::client) struct Ahead {
    pub(super) bytes: VecDeque<u8>,
    goals: Goals,
    owed_since: Millis,
    peeked_at: Millis,
}

/// They end when the input ahead is used up.
#[derive(Default)]
struct Goals {
    level: usize,
    /// What has been used since the level was last reviewed.
    used: usize,
    /// What is still to be read so that the client's send moves.
    owed: usize,
    through_ping: usize,
}

impl Ahead {
    /// The input that it can hold without more memory.
    pub(in crate::client) fn capacity(&self) -> usize {
        self.bytes.capacity()
    }

    pub(super) fn push(&mut self, input: &[u8]) {
        self.bytes.extend(input);
        self.goals.level = self.goals.level.max(self.bytes.len());
        self.goals.owed = self.goals.owed.saturating_sub(input.len());
    }

    pub(super) fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.bytes.read(buffer)?;
        self.goals.used += length;
        self.release_if_empty();
        Ok(length)
    }

    pub(super) fn release_if_empty(&mut self) {
        if self.bytes.is_empty() {
            self.bytes = VecDeque::new();
            self.goals = Goals::default();
        }
    }

    /// The most that it has held since it was last empty. Refilling that takes no more memory. The
    /// level sinks while it holds more than is `wanted`.
    pub(in crate::client) fn review_level(&mut self, wanted: Option<usize>) -> usize {
        let used = std::mem::take(&mut self.goals.used);
        if wanted.is_some_and(|wanted| self.bytes.len() > wanted) {
            self.goals.level = sunk_level(self.goals.level, used);
        }
        self.goals.level
    }

    /// Plans to read enough to wake a blocked sender, at most once per `period`.
    pub(in crate::client) fn plan_to_wake_sender(&mut self, period: Millis, now: Millis) {
        if now - self.owed_since >= period {
            self.goals.owed = SEND_WAKING_BYTES;
            self.owed_since = now;
        }
    }

    /// What it will hold once that has been read.
    pub(in crate::client) fn to_wake_sender(&self) -> usize {
        self.bytes.len() + self.goals.owed
    }

    /// Looks for a ping at the end of the socket, if all the input fits into `room`. That copies the
    /// input, so it does so at most once per `period`. A value that looks like a ping counts too, which
    /// only reads it earlier.
    pub(in crate::client) fn find_final_ping(
        &mut self,
        socket: &TcpStream,
        room: usize,
        period: Millis,
        now: Millis,
    ) {
        if now - self.peeked_at < period {
            return;
        }
        self.peeked_at = now;

        let arrived = socket.arrived();
        let needed = self.bytes.len() + arrived + CHUNK_BYTES;
        let is_found = needed <= room && socket.peek_arrived(arrived).ends_with(PING);
        self.goals.through_ping = if is_found { needed } else { 0 };
    }

    /// What it must hold to include that ping, or 0.
    pub(in crate::client) fn through_ping(&self) -> usize {
        self.goals.through_ping
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_level_sinks_slowly_and_only_while_it_is_too_high() {
        for (wanted, expected) in [(None, 1000), (Some(600), 1000), (Some(599), 900)] {
            let mut it = Ahead::default();
            it.push(&[0; 1000]);
            it.read(&mut [0; 400]).unwrap();

            assert_eq!([(); 2].map(|()| it.review_level(wanted)), [expected; 2]);
        }
    }

    #[test]
    fn a_sender_is_woken_once_per_period_until_the_input_is_used_up() {
        let period = Millis(100);
        let mut it = Ahead::default();
        it.plan_to_wake_sender(period, Millis(100));
        it.push(&[0; 1000]);

        it.plan_to_wake_sender(period, Millis(199));
        assert_eq!(it.to_wake_sender(), SEND_WAKING_BYTES);
        it.plan_to_wake_sender(period, Millis(200));
        assert_eq!(it.to_wake_sender(), SEND_WAKING_BYTES + 1000);

        it.read(&mut [0; 1000]).unwrap();
        assert_eq!((it.to_wake_sender(), it.capacity()), (0, 0));
    }
}
