//! The write half of a connection: its requests in flight, and the bytes the socket has not accepted yet.
//!
//! The I/O thread owns it, and lends it out ([`crate::shared::state::Lent`]) while the connection only waits for the core.

use super::order::Order;
use oxkeeper_machine::net::TcpStream;
use oxkeeper_machine::sync::Arc;
use std::collections::VecDeque;
use std::io::{self, ErrorKind, Write};

/// Bounds the time of one send, because the kernel copies as much as fits in the socket's buffer.
const SEND_BYTES_MAX: usize = 512 << 10;
/// Unsent output up to this size is copied and coalesced. Larger buffers are kept as they are.
const COPIED_BYTES_MAX: usize = 64 << 10;

#[derive(Debug)]
pub struct Sender {
    pub socket: Arc<TcpStream>,
    pub order: Order,
    /// Output that the socket has not accepted yet.
    unsent: VecDeque<Vec<u8>>,
    /// How much of the first buffer it has accepted.
    offset: usize,
    unsent_bytes: usize,
    /// The socket is full, and will raise an event when it has room.
    is_blocked: bool,
    /// A write error that occurred while the sender was lent out.
    failed: Option<io::Error>,
    /// A response came long after its request renewed the session, so the owning thread must renew it again.
    pub(crate) has_late_response: bool,
}

impl Sender {
    pub fn new(socket: TcpStream) -> Sender {
        Sender::with_order(Arc::new(socket), Order::default())
    }

    fn with_order(socket: Arc<TcpStream>, order: Order) -> Sender {
        Sender {
            socket,
            order,
            unsent: VecDeque::new(),
            offset: 0,
            unsent_bytes: 0,
            is_blocked: false,
            failed: None,
            has_late_response: false,
        }
    }

    /// Moves the state into a new sender for lending, and leaves this one empty.
    pub fn lend(&mut self) -> Sender {
        assert!(self.unsent.is_empty() && self.failed.is_none(), "cannot lend a sender with unsent output");
        Sender::with_order(self.socket.clone(), std::mem::take(&mut self.order))
    }

    /// The number of unsent bytes.
    pub fn waiting(&self) -> usize {
        self.unsent_bytes
    }
    /// The memory of the unsent bytes. A large buffer is kept whole until its last byte is sent.
    #[inline]
    pub(crate) fn memory(&self) -> usize {
        if self.unsent_bytes == 0 { 0 } else { self.unsent.iter().map(Vec::capacity).sum() }
    }
    /// Whether there is unsent output for which no event will come.
    pub(crate) fn can_send_more(&self) -> bool {
        self.unsent_bytes > 0 && !self.is_blocked
    }
    /// Discards the unsent bytes.
    pub fn forget_unsent(&mut self) {
        (self.unsent, self.offset, self.unsent_bytes) = (VecDeque::new(), 0, 0);
    }

    /// Writes a turn's output with one write(2), and buffers what the socket does not accept.
    pub fn send(&mut self, out: &mut Vec<u8>) -> io::Result<()> {
        let mut sent = 0;
        if self.unsent.is_empty() {
            let part = &out[..out.len().min(SEND_BYTES_MAX)];
            sent = write(&self.socket, part)?;
            self.is_blocked = sent < part.len();
        }
        if out.len() - sent > COPIED_BYTES_MAX {
            self.queue(std::mem::take(out));
            (self.offset, self.unsent_bytes) = (self.offset + sent, self.unsent_bytes - sent);
        } else if sent < out.len() {
            self.queue(out[sent..].to_vec());
        }
        Ok(())
    }

    /// Adds output for [`Sender::send_unsent`].
    pub(crate) fn queue(&mut self, bytes: Vec<u8>) {
        self.unsent_bytes += bytes.len();
        match self.unsent.back_mut() {
            Some(last) if last.len() + bytes.len() <= COPIED_BYTES_MAX => last.extend_from_slice(&bytes),
            _ if bytes.is_empty() => {}
            _ => self.unsent.push_back(bytes),
        }
    }

    pub fn send_unsent(&mut self) -> io::Result<()> {
        if let Some(error) = self.failed.take() {
            return Err(error);
        }
        let mut room = SEND_BYTES_MAX;
        self.is_blocked = false;
        while let Some(first) = self.unsent.front().filter(|_| room > 0 && !self.is_blocked) {
            let part = &first[self.offset..first.len().min(self.offset + SEND_BYTES_MAX)];
            let sent = write(&self.socket, part)?;
            self.is_blocked = sent < part.len();
            (self.offset, self.unsent_bytes, room) =
                (self.offset + sent, self.unsent_bytes - sent, room.saturating_sub(sent));
            if self.unsent_bytes == 0 {
                self.forget_unsent();
            } else if self.offset == first.len() {
                self.unsent.pop_front();
                self.offset = 0;
            }
        }
        Ok(())
    }

    /// Sends for a connection whose sender is lent out, and keeps any error for the owning thread.
    /// Returns whether the socket accepted everything.
    pub(crate) fn send_borrowed(&mut self, out: &mut Vec<u8>) -> bool {
        self.failed = self.send(out).err();
        out.clear();
        self.unsent.is_empty() && self.failed.is_none()
    }
}

/// Writes until done or until the socket would block.
fn write(mut socket: &TcpStream, bytes: &[u8]) -> io::Result<usize> {
    let mut sent = 0;
    while sent < bytes.len() {
        match socket.write(&bytes[sent..]) {
            Ok(0) => return Err(ErrorKind::WriteZero.into()),
            Ok(n) => sent += n,
            Err(error) if error.kind() == ErrorKind::WouldBlock => break,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(sent)
}
