//! The write half of a connection: its requests in flight, and the bytes the socket has not
//! accepted yet.
//!
//! The I/O thread owns it, and lends it out ([`crate::shared::state::Lent`]) while the connection
//! only waits for the core.

use super::order::Order;
use super::unsent::{COPIED_BYTES_MAX, Unsent, UnsentMemory};
use crate::shared::held_buffers::HeldBuffers;
use crate::shared::memory::Reservation;
use oxkeeper_machine::net::TcpStream;
use oxkeeper_machine::sync::Arc;
use oxkeeper_proto::internal::Splices;
use oxkeeper_types::{ConnId, Millis};
use std::collections::VecDeque;
use std::io::{self, ErrorKind, Write};

/// Bounds the time of one send, because the kernel copies as much as fits in the socket's buffer.
const SEND_BYTES_MAX: usize = 512 << 10;

#[derive(Debug)]
pub struct Sender {
    pub socket: Arc<TcpStream>,
    pub order: Order,
    /// For the pipelined reads in `order`, from the first one on.
    pub(crate) reads: Option<Reservation>,
    /// The output before the first [gap](super::postponed).
    unsent: Unsent,
    /// The output after each gap.
    after_gaps: VecDeque<Unsent>,
    /// The shared buffers of the output that the next [`Sender::send`] gets.
    pub(crate) splices: Splices,
    /// The socket has accepted queued output since this was last cleared.
    pub(crate) has_progressed: bool,
    /// The socket is full, and will raise an event when it has room.
    is_blocked: bool,
    /// The most that one send copies to the socket from shared buffers.
    send_max: usize,
    /// What the socket has accepted since it was last found to have sent everything.
    unmeasured: usize,
    /// A write error that occurred while the sender was lent out.
    failed: Option<io::Error>,
    /// A response came long after its request renewed the session, so the owning thread must renew
    /// it again.
    pub(crate) has_late_response: bool,
    /// When the core last responded, on the monotonic clock.
    pub(crate) responded_at: Millis,
}

impl Sender {
    pub fn new(socket: TcpStream) -> Sender {
        Sender::with_order(Arc::new(socket), Order::default())
    }

    fn with_order(socket: Arc<TcpStream>, order: Order) -> Sender {
        Sender {
            socket,
            order,
            reads: None,
            unsent: Unsent::default(),
            after_gaps: VecDeque::new(),
            splices: Splices::default(),
            has_progressed: false,
            is_blocked: false,
            send_max: usize::MAX,
            unmeasured: 0,
            failed: None,
            has_late_response: false,
            responded_at: Millis(0),
        }
    }

    /// Moves the state into a new sender for lending, and leaves this one empty.
    pub fn lend(&mut self) -> Sender {
        assert!(
            self.has_sent_all(),
            "cannot lend a sender with unsent output"
        );
        Sender {
            send_max: self.send_max,
            unmeasured: self.unmeasured,
            reads: self.reads.take(),
            ..Sender::with_order(self.socket.clone(), std::mem::take(&mut self.order))
        }
    }

    /// Makes the reservation for the pipelined reads follow `order`.
    #[inline]
    pub(crate) fn count_reads(&mut self) {
        if let Some(reads) = &mut self.reads {
            reads.resize(self.order.read_bytes());
        }
    }

    /// The number of unsent bytes before the first gap.
    pub fn waiting(&self) -> usize {
        self.unsent.len()
    }

    #[inline]
    pub(crate) fn has_gaps(&self) -> bool {
        !self.after_gaps.is_empty()
    }

    pub(crate) fn gaps(&self) -> usize {
        self.after_gaps.len()
    }

    pub(crate) fn bytes_after_gaps(&self) -> usize {
        self.after_gaps.iter().map(Unsent::len).sum()
    }

    #[inline]
    pub(crate) fn has_sent_all(&self) -> bool {
        self.unsent.is_empty() && !self.has_gaps() && self.failed.is_none()
    }

    /// Enters the unsent shared buffers in `held`, and measures all unsent output.
    #[inline]
    pub(crate) fn count_memory(&mut self, held: &Arc<HeldBuffers>, conn: ConnId) -> UnsentMemory {
        let mut total = UnsentMemory::default();
        if self.unsent.is_empty() && !self.has_gaps() {
            return total;
        }

        total.private = self.after_gaps.capacity() * size_of::<Unsent>();
        for unsent in std::iter::once(&mut self.unsent).chain(&mut self.after_gaps) {
            let memory = unsent.count(held, conn);
            total.private += memory.private;
            total.newly_shared += memory.newly_shared;
        }
        total
    }

    /// A limit of 0 is only for a socket that is [full](TcpStream::is_full), and so will raise an event.
    pub(crate) fn limit_sends(&mut self, bytes_max: Option<usize>) {
        self.send_max = bytes_max.unwrap_or(usize::MAX);
    }

    /// A socket with any room may take all private output, which only moves there.
    #[inline]
    fn room_for(&self, private_bytes: usize) -> usize {
        match self.send_max {
            0 => 0,
            max => max.max(private_bytes).min(SEND_BYTES_MAX),
        }
    }

    /// The output that the socket has accepted but not sent. Up to `negligible` bytes are not worth a
    /// system call. Under TLS, a write that has blocked keeps more than it reports.
    #[inline]
    pub(crate) fn measure_socket(&mut self, negligible: usize) -> usize {
        if self.unmeasured <= negligible && !self.is_blocked {
            return 0;
        }

        let bytes = self.socket.unsent_bytes();
        if bytes == 0 {
            self.unmeasured = 0;
        }
        bytes
    }

    /// Whether there is unsent output for which no event will come.
    pub(crate) fn can_send_more(&self) -> bool {
        !self.unsent.is_empty() && !self.is_blocked
    }

    /// Discards the unsent bytes before the first gap.
    pub(crate) fn forget_waiting(&mut self) {
        self.unsent = Unsent::default();
    }

    /// Discards the unsent bytes.
    pub fn forget_unsent(&mut self) {
        self.forget_waiting();
        self.after_gaps = VecDeque::new();
    }

    /// Writes a turn's output with one system call, and buffers what the socket does not accept.
    pub fn send(&mut self, out: &mut Vec<u8>) -> io::Result<()> {
        if !self.splices.is_empty() || self.has_gaps() {
            let is_first = self.unsent.is_empty();
            self.queue_last(out);
            return if is_first { self.send_unsent() } else { Ok(()) };
        }

        let mut sent = 0;
        if self.unsent.is_empty() {
            let part = &out[..out.len().min(self.room_for(out.len()))];
            sent = write(&self.socket, part)?;
            self.is_blocked = sent < part.len() || self.send_max == 0;
            self.unmeasured = self.unmeasured.saturating_add(sent);
        }

        if out.len() - sent > COPIED_BYTES_MAX {
            self.unsent.push(std::mem::take(out));
            self.unsent.advance(sent);
        } else if sent < out.len() {
            self.unsent.push(out[sent..].to_vec());
        }
        Ok(())
    }

    /// Moves a turn's output, with its shared buffers and gaps, to the end of the unsent output.
    pub(crate) fn queue_last(&mut self, out: &mut Vec<u8>) {
        let mut start = 0;
        for (offset, buffer) in std::mem::take(&mut self.splices) {
            self.last().push(out[start..offset].to_vec());
            start = offset;

            if buffer.is_empty() {
                self.after_gaps.push_back(Unsent::default());
            } else {
                self.last().push_shared(buffer, None);
            }
        }

        self.last().push(out[start..].to_vec());
        out.clear();
    }

    fn last(&mut self) -> &mut Unsent {
        self.after_gaps.back_mut().unwrap_or(&mut self.unsent)
    }

    /// Lets the output after the first gap follow, once its response has been [queued](Sender::queue).
    pub(crate) fn close_gap(&mut self) {
        let later = self.after_gaps.pop_front().expect("there is a gap");
        self.unsent.append(later);

        if !self.has_gaps() {
            self.after_gaps = VecDeque::new();
        }
    }

    /// Adds output for [`Sender::send_unsent`], before the first gap.
    pub(crate) fn queue(&mut self, bytes: Vec<u8>, splices: Splices) {
        if splices.is_empty() {
            self.unsent.push(bytes)
        } else {
            self.unsent.push_spliced(&bytes, splices)
        }
    }

    pub fn send_unsent(&mut self) -> io::Result<()> {
        if let Some(error) = self.failed.take() {
            return Err(error);
        }

        let mut room = self.room_for(self.unsent.private_bytes());
        self.is_blocked = room == 0;
        while room > 0 && self.can_send_more() {
            match self.socket.send_prefix(&self.unsent.front(room)) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(sent) => {
                    self.unsent.advance(sent);
                    self.has_progressed = true;
                    self.unmeasured = self.unmeasured.saturating_add(sent);
                    room -= sent;
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => self.is_blocked = true,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }

        Ok(())
    }

    /// Sends for a connection whose sender is lent out, and keeps any error for the owning thread.
    /// Returns whether the socket accepted everything.
    pub(crate) fn send_borrowed(&mut self, out: &mut Vec<u8>) -> bool {
        self.failed = self.send(out).err();
        out.clear();
        self.has_sent_all()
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
