//! The input of a connection that has not been processed yet.
//!
//! While a request waits, later input normally stays in the socket, which slows the client down. If
//! the end of the wait depends on the client, or the wait is long, the input is read ahead instead.

mod ahead;

use ahead::Ahead;
use oxkeeper_machine::net::TcpStream;
use oxkeeper_types::OpCode;
use std::io::{self, ErrorKind, Read};
use std::ops::RangeInclusive;

/// The size of one read(2). Larger frames accumulate in the connection's buffer.
pub const READ_BYTES: usize = 128 << 10;

/// A request of up to this size never waits for room.
const SMALL_REQUEST_BYTES: usize = 4 << 10;

const PREFIX_BYTES: usize = 4;
const XID_BYTES: usize = 4;

/// mimalloc keeps blocks between these sizes on pages of 4 MiB, with a dozen size classes. A freed
/// block stays resident until its whole page is free, and no account sees it.
const POOLED_BYTES: RangeInclusive<usize> = 64 << 10..=512 << 10;

/// A large request gets all its room at once, up to this many times what has arrived.
const GROWTH_MAX: usize = 16;

#[derive(Default)]
pub(super) struct Input {
    /// Begins with the next request.
    pub pending: Vec<u8>,
    /// Follows `pending`.
    pub ahead: Ahead,
    /// How many of the newest bytes in `pending` and `ahead` have not been searched for pings.
    unsearched: usize,
    /// More may follow `pending` without an event.
    pub is_readable: bool,
    /// The client has closed its side. No further event will come, so reading must continue to the
    /// end of the stream.
    pub has_ended: bool,
    /// A reset that reading ahead has met. The kernel reports it only once.
    reset_ahead: Option<io::Error>,
    /// The client has left, and a closeSession was among its last requests.
    has_final_close: bool,
    has_new_bytes: bool,
    /// The rest of the next request stays in the socket until there is memory for it.
    pub lacks_room: bool,
    /// The read-ahead has left a full socket, behind which the client holds an unknown amount.
    pub is_backed_up: bool,
}

/// The result of [`Input::read_ahead`].
#[derive(Default)]
pub(super) struct ReadAhead {
    pub bytes: usize,
    /// It stopped for lack of memory.
    pub is_full: bool,
    /// It stopped because the turn is over.
    pub has_more: bool,
}

impl Input {
    pub(super) fn memory(&self) -> usize {
        self.pending.capacity() + self.ahead.capacity()
    }

    /// Whether `pending` starts with a complete frame.
    pub(super) fn has_whole_request(&self) -> bool {
        complete_frame(self.pending.iter()).is_some()
    }

    /// What the incomplete request in `pending` still lacks, if its size is known.
    pub(super) fn missing_bytes(&self) -> usize {
        let bytes = announced_frame(self.pending.iter()).unwrap_or(0);
        bytes.saturating_sub(self.pending.len())
    }

    /// How much input follows `pending`.
    pub(super) fn unread(&self, socket: &TcpStream) -> usize {
        self.ahead.bytes.len()
            + if self.is_readable {
                socket.arrived()
            } else {
                0
            }
    }

    /// The further memory that a large request needs once its beginning is in `pending`.
    #[inline]
    pub(super) fn growth(&self) -> Option<usize> {
        let capacity = self.pending.capacity();
        announced_frame(self.pending.iter())
            .filter(|bytes| *bytes > capacity.max(SMALL_REQUEST_BYTES))
            .map(|bytes| capacity_for(bytes) - capacity)
    }

    /// Appends to `pending`.
    pub(super) fn keep(&mut self, input: &[u8]) {
        let needed = self.pending.len() + input.len();
        if needed > self.pending.capacity() {
            let frame = announced_frame(self.pending.iter().chain(input))
                .filter(|_| needed >= *POOLED_BYTES.start());
            let bytes = frame.unwrap_or(0).clamp(needed, GROWTH_MAX * needed);
            self.pending
                .reserve_exact(capacity_for(bytes) - self.pending.len());
        }

        self.pending.extend_from_slice(input);
    }

    /// Frees what an earlier, larger request has left unused. A pipeline's input is rarely empty.
    pub(super) fn shrink(&mut self) {
        let bytes = capacity_for(self.pending.len() + self.missing_bytes());
        if bytes < self.pending.capacity() / 2 {
            self.pending.shrink_to(bytes);
        }
    }

    /// Whether the socket has had input since the last call.
    pub(super) fn take_has_new_bytes(&mut self) -> bool {
        std::mem::take(&mut self.has_new_bytes)
    }

    /// Reads what follows `pending`.
    #[inline]
    pub(super) fn read(&mut self, mut socket: &TcpStream, buffer: &mut [u8]) -> io::Result<usize> {
        if !self.ahead.bytes.is_empty() {
            return self.ahead.read(buffer);
        }

        let length = socket.read(buffer).inspect_err(|error| {
            self.is_readable &= error.kind() != ErrorKind::WouldBlock;
        })?;
        self.has_new_bytes = true;
        self.unsearched = usize::MAX;
        // A short read means that the socket is empty; more input will raise an event.
        self.is_readable = !socket.is_emptied(length, buffer.len()) || self.has_ended;
        Ok(length)
    }

    /// How much of the input ahead belongs to the next `count` requests. `None` if it has fewer.
    pub(super) fn ahead_within(&self, count: usize) -> Option<usize> {
        let mut rest = self.pending.iter().chain(&self.ahead.bytes);
        let mut bytes = 0;
        for _ in 0..count {
            let length = announced_frame(rest.clone())?;
            rest.nth(length - 1)?;
            bytes += length;
        }
        Some(bytes.saturating_sub(self.pending.len()))
    }

    /// Moves up to `turn_bytes` from the socket into memory, until `bytes_max` are held there.
    pub(super) fn read_ahead(
        &mut self,
        mut socket: &TcpStream,
        bytes_max: usize,
        turn_bytes: usize,
    ) -> ReadAhead {
        let mut buffer = [0; ahead::CHUNK_BYTES];
        let mut result = ReadAhead::default();

        while self.is_readable {
            result.is_full = self.ahead.bytes.len() + buffer.len() > bytes_max;
            result.has_more = !result.is_full && result.bytes >= turn_bytes;
            if result.is_full || result.has_more {
                break;
            }

            match socket.read(&mut buffer) {
                Ok(length @ 1..) => {
                    self.push(&buffer[..length]);
                    result.bytes += length;
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::ConnectionReset => {
                    self.reset_ahead = Some(error);
                    break;
                }
                // `is_readable` stays set, so that the ordinary read finds the end of the stream.
                _ => break,
            }
        }

        result
    }

    pub(super) fn take_error(&mut self, socket: &TcpStream) -> Option<io::Error> {
        self.reset_ahead
            .take()
            .or_else(|| socket.take_error().ok().flatten())
    }

    /// After the client has left: returns whether a closeSession is waiting, or `None` if some input
    /// could not be searched. It reads ahead up to `kept_max`, and peeks at up to `peeked_max` more.
    pub(super) fn find_final_close(
        &mut self,
        socket: &TcpStream,
        kept_max: usize,
        peeked_max: usize,
    ) -> Option<bool> {
        if self.has_final_close {
            return Some(true);
        }

        self.has_ended = true;
        self.is_readable = true;
        self.read_ahead(socket, kept_max, usize::MAX);
        let peeked = socket.peek_arrived(peeked_max);
        self.has_final_close = self.holds_close(&peeked);

        let is_known = self.has_final_close || peeked.len() >= socket.arrived();
        is_known.then_some(self.has_final_close)
    }

    fn holds_close(&self, peeked: &[u8]) -> bool {
        let close = OpCode::CloseSession.number().to_be_bytes();
        let mut rest = self.pending.iter().chain(&self.ahead.bytes).chain(peeked);

        while let Some(length) = announced_frame(rest.clone()) {
            let opcode = rest.clone().take(length).skip(PREFIX_BYTES + XID_BYTES);
            if opcode.take(close.len()).eq(&close) {
                return true;
            }
            rest.nth(length - 1);
        }
        false
    }

    fn push(&mut self, input: &[u8]) {
        self.ahead.push(input);
        self.unsearched = self.unsearched.saturating_add(input.len());
        self.has_new_bytes = true;
    }

    /// Removes the pings that follow the complete request at the start of `pending`, and returns
    /// their number.
    pub(super) fn take_pings(&mut self) -> usize {
        let Some(position) = self.find_ping() else {
            return 0;
        };

        // Only what follows the first ping is moved, because `pending` keeps its memory.
        for byte in self.pending.drain(position.min(self.pending.len())..).rev() {
            self.ahead.bytes.push_front(byte);
            self.is_readable = true;
        }

        let input = Vec::from(self.ahead.bytes.split_off(position - self.pending.len()));
        let mut rest = &input[..];
        let mut pings = 0;
        while let Some(length) = complete_frame(rest.iter()) {
            if is_ping(rest[PREFIX_BYTES..length].iter()) {
                pings += 1;
            } else {
                self.ahead.bytes.extend(&rest[..length]);
            }
            rest = &rest[length..];
        }

        self.ahead.bytes.extend(rest);
        self.unsearched = rest.len();
        self.ahead.release_if_empty();
        pings
    }

    /// Continues the search for such a ping. Its position counts from the start of `pending`.
    fn find_ping(&mut self) -> Option<usize> {
        let waiting_bytes = complete_frame(self.pending.iter())?;
        let total_bytes = self.pending.len() + self.ahead.bytes.len();
        self.unsearched = self.unsearched.min(total_bytes - waiting_bytes);

        let mut rest = self.pending.iter().chain(&self.ahead.bytes);
        rest.nth(total_bytes - self.unsearched - 1);
        loop {
            let length =
                announced_frame(rest.clone()).filter(|length| *length <= self.unsearched)?;
            if is_ping(rest.clone().take(length).skip(PREFIX_BYTES)) {
                return Some(total_bytes - self.unsearched);
            }
            rest.nth(length - 1);
            self.unsearched -= length;
        }
    }
}

/// Large buffers take few different sizes, so that the allocator can reuse what closed connections
/// have freed.
fn capacity_for(bytes: usize) -> usize {
    if bytes <= *POOLED_BYTES.end() {
        bytes.next_power_of_two()
    } else {
        // The last read may bring the start of the next request.
        bytes + READ_BYTES
    }
}

/// The length of the first frame with its prefix, if all of it has arrived.
fn complete_frame<'a>(input: impl ExactSizeIterator<Item = &'a u8>) -> Option<usize> {
    let arrived = input.len();
    announced_frame(input).filter(|length| *length <= arrived)
}

/// The length of the first frame with its prefix. `None` if the prefix is incomplete or negative.
fn announced_frame<'a>(mut input: impl Iterator<Item = &'a u8>) -> Option<usize> {
    let mut prefix = [0; PREFIX_BYTES];
    for byte in &mut prefix {
        *byte = *input.next()?;
    }

    let length = usize::try_from(i32::from_be_bytes(prefix)).ok()?;
    Some(PREFIX_BYTES + length)
}

fn is_ping<'a>(request: impl Iterator<Item = &'a u8>) -> bool {
    let op = OpCode::Ping.number().to_be_bytes();
    request.skip(XID_BYTES).eq(&op)
}

#[cfg(test)]
mod tests {
    use super::ahead::PING;
    use super::*;

    #[test]
    fn a_large_request_takes_one_pooled_size_however_it_arrives() {
        for (length, expected) in [(100_000_i32, 128 << 10), (400_000, 512 << 10)] {
            let frame = [&length.to_be_bytes()[..], &vec![0; length as usize]].concat();
            for chunk_bytes in [1448, 30_000, 70_000] {
                let mut it = Input::default();
                for chunk in frame.chunks(chunk_bytes) {
                    it.keep(chunk);
                    assert!(it.memory() <= 64 << 10 || it.memory() == expected);
                }
                assert_eq!(it.pending, frame);
            }
        }
    }

    #[test]
    fn a_pipeline_does_not_keep_the_memory_of_its_largest_request() {
        let large = [&1_000_000_i32.to_be_bytes()[..], &vec![0; 1_000_000]].concat();
        for (next, expected) in [(&PING[..6], 16), (&large[..6], large.len() + READ_BYTES)] {
            let mut it = Input::default();
            it.keep(&large);
            it.keep(next);
            it.pending.drain(..large.len());

            it.shrink();
            assert_eq!((it.memory(), &it.pending[..]), (expected, next));
        }
    }

    #[test]
    fn requests_are_counted_across_both_buffers() {
        let input = PING.repeat(4);
        let mut it = Input::default();
        it.keep(&input[..14]);
        it.push(&input[14..47]);

        let bytes = [1, 2, 3, 4].map(|count| it.ahead_within(count));
        assert_eq!(bytes, [Some(0), Some(10), Some(22), None]);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_reset_is_reported_once_although_reading_ahead_has_met_it() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let socket = TcpStream::from(listener.accept().unwrap().0);
        socket2::SockRef::from(&client)
            .set_linger(Some(std::time::Duration::ZERO))
            .unwrap();
        drop(client);

        // This socket blocks until the reset has arrived.
        let mut it = Input {
            is_readable: true,
            ..Input::default()
        };
        it.read_ahead(&socket, usize::MAX, usize::MAX);

        let errors = [(); 2].map(|()| it.take_error(&socket).map(|error| error.kind()));
        assert_eq!(errors, [Some(ErrorKind::ConnectionReset), None]);
    }

    #[test]
    fn a_prefix_alone_reserves_nothing() {
        let mut it = Input::default();
        it.keep(&1_000_000_i32.to_be_bytes());
        assert!(it.memory() < 100);
    }

    #[test]
    fn a_close_is_found_only_as_a_request_of_its_own() {
        const CLOSE: &[u8] = b"\0\0\0\x08\0\0\0\x07\xff\xff\xff\xf5";
        let wrapped: &[u8] = &[b"\0\0\0\x0c", CLOSE].concat();
        let cases = [
            ([wrapped, CLOSE, PING], true),
            ([PING, wrapped, CLOSE], true),
            ([PING, PING, wrapped], false),
            ([PING, PING, &CLOSE[..11]], false),
            ([PING, b"\xff\xff\xff\xff", CLOSE], false),
        ];

        for (requests, expected) in cases {
            let input = requests.concat();
            for split in 0..input.len() {
                let (read, peeked) = input.split_at(split);
                let mut it = Input::default();
                it.keep(&read[..split / 2]);
                it.push(&read[split / 2..]);
                assert_eq!(it.holds_close(peeked), expected, "{requests:?} at {split}");
            }
        }
    }

    #[test]
    fn the_last_input_ahead_frees_its_buffer_also_as_a_ping() {
        let mut it = Input::default();
        it.keep(PING);
        it.push(PING);

        assert_eq!(it.take_pings(), 1);
        assert_eq!(it.ahead.capacity(), 0);
    }

    #[test]
    fn a_search_that_finds_no_ping_takes_no_memory() {
        let request: &[u8] = &[b"\0\0\0\x0c", PING].concat();
        let mut it = Input {
            pending: request.repeat(100),
            unsearched: usize::MAX,
            ..Input::default()
        };

        assert_eq!(it.take_pings(), 0);
        assert_eq!(it.ahead.capacity(), 0);
    }

    #[test]
    fn only_pings_are_removed_wherever_the_input_is_split() {
        // Its body looks like a ping.
        let request: &[u8] = &[b"\0\0\0\x0c", PING].concat();
        let input = [request, PING, request, PING, PING, request].concat();

        for direct in request.len()..input.len() {
            for chunk_bytes in 1..20 {
                let mut it = Input {
                    pending: input[..direct].to_vec(),
                    unsearched: usize::MAX,
                    ..Input::default()
                };

                let mut pings = 0;
                for chunk in input[direct..].chunks(chunk_bytes) {
                    it.push(chunk);
                    pings += it.take_pings();

                    let mut buffer = [0; 5];
                    let length = it.ahead.read(&mut buffer).unwrap();
                    it.pending.extend(&buffer[..length]);
                }

                it.pending.extend(it.ahead.bytes);
                assert_eq!(it.pending, request.repeat(3));
                assert_eq!(pings, 3);
            }
        }
    }
}
