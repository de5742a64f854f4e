//! A blocking socket with one deadline for a whole handshake, which a peer cannot extend by sending
//! byte after byte.

use oxkeeper_machine::net::TcpStream;
use oxkeeper_machine::time::{Duration, Instant};
use std::io::{self, ErrorKind, Read, Write};

pub struct Handshake<'a> {
    socket: &'a TcpStream,
    pub deadline: Instant,
    /// Received but not consumed.
    pub input: Vec<u8>,
    /// Sent by the next flush.
    pub output: Vec<u8>,
}

impl<'a> Handshake<'a> {
    pub fn new(socket: &'a TcpStream, deadline: Instant) -> Handshake<'a> {
        Handshake {
            socket,
            deadline,
            input: Vec::new(),
            output: Vec::new(),
        }
    }

    /// The next byte, or `None` at the end of the stream.
    pub fn peek(&mut self) -> io::Result<Option<u8>> {
        if self.input.is_empty() {
            let mut byte = Vec::new();
            self.take(1).read_to_end(&mut byte)?;
            self.input = byte;
        }
        Ok(self.input.first().copied())
    }

    /// Clears the socket's timeouts and returns the input that belongs to the next protocol.
    pub fn finish(self) -> io::Result<Vec<u8>> {
        self.socket.set_read_timeout(None)?;
        self.socket.set_write_timeout(None)?;
        Ok(self.input)
    }

    fn time_left(&self) -> io::Result<Duration> {
        let left = self.deadline.saturating_duration_since(Instant::now());
        // A timeout that rounds to zero would mean none.
        if left < Duration::from_millis(1) {
            Err(ErrorKind::TimedOut.into())
        } else {
            Ok(left)
        }
    }
}

fn would_block_to_timed_out(error: io::Error) -> io::Error {
    if error.kind() == ErrorKind::WouldBlock {
        ErrorKind::TimedOut.into()
    } else {
        error
    }
}

impl Read for Handshake<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if !self.input.is_empty() {
            let count = self.input.as_slice().read(into)?;
            self.input.drain(..count);
            return Ok(count);
        }

        self.socket.set_read_timeout(Some(self.time_left()?))?;
        self.socket.read(into).map_err(would_block_to_timed_out)
    }
}

impl Write for Handshake<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.output.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.socket.set_write_timeout(Some(self.time_left()?))?;
        self.socket
            .write_all(&std::mem::take(&mut self.output))
            .map_err(would_block_to_timed_out)
    }
}
