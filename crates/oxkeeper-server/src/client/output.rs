//! The sending side of a connection while its I/O thread has it: who holds the sender, and how much
//! the socket may keep.

use super::port::ClientPort;
use crate::observability::metrics::wait::Wait;
use crate::shared::connection::handle::ConnectionHandle;
use crate::shared::connection::sender::Sender;
use crate::shared::memory::{CONNECTION_BYTES, SMALL_OUTPUT_BYTES};
use oxkeeper_machine::net::TcpStream;
use oxkeeper_types::Millis;

/// How soon a socket with unsent output is measured again. The longer it has had some, the later.
const REMEASURE_MS_MIN: i64 = 5;
const REMEASURE_MS_MAX: i64 = 1000;

pub(super) struct Output {
    pub sender: Sender,
    /// While set, the core may send directly.
    is_lent: bool,
    /// The connection closes without waiting for the client to read its output.
    pub drops_backlog: bool,
    /// The unsent output that the socket may hold; 0 where that is neither bounded nor counted.
    socket_unsent_max: usize,
    /// What it may hold in addition, while it fills a long link.
    socket_unsent_extra: usize,
    /// Its [share](crate::shared::memory::MemoryState::output_share) as of this turn.
    pub share: Option<usize>,
    /// The output that it may always have waiting, and that one turn may always add.
    pub allowance: usize,
    /// What the socket holds, if that leaves no room in the share.
    in_full_socket: usize,
    /// A larger response waits for room. It is at least what an idle connection takes.
    small_bytes: usize,
}

impl Output {
    pub(super) fn new(socket: TcpStream, unsent_max: u32) -> Output {
        let is_bounded = socket.limit_unsent(unsent_max);
        Output {
            sender: Sender::new(socket),
            is_lent: false,
            drops_backlog: false,
            socket_unsent_max: if is_bounded { unsent_max as usize } else { 0 },
            socket_unsent_extra: 0,
            share: None,
            allowance: SMALL_OUTPUT_BYTES,
            in_full_socket: 0,
            small_bytes: SMALL_OUTPUT_BYTES,
        }
    }

    #[inline]
    pub(super) fn lend(&mut self, link: &ConnectionHandle) {
        link.sender.lend(self.sender.lend());
        self.is_lent = true;
    }

    #[inline]
    pub(super) fn take_back(&mut self, link: &ConnectionHandle) {
        if std::mem::take(&mut self.is_lent) {
            self.sender = link.sender.take_back().expect("the sender was lent out");
        }
    }

    /// Bounds this turn's output.
    #[inline]
    pub(super) fn fit_to_share(&mut self, port: &ClientPort, wait: Option<Wait>) {
        let memory = &port.core.memory;
        let share = memory.output_share(|| {
            let waits = matches!(wait, Some(Wait::Output | Wait::Buffers));
            self.share.is_some() && (waits || self.backlog() > 0)
        });

        if share.is_some() || self.share.is_some() {
            self.set_share(share);
            self.small_bytes = if memory.are_buffers_nearly_full() {
                self.allowance.max(CONNECTION_BYTES as usize)
            } else {
                SMALL_OUTPUT_BYTES
            };
        }
    }

    #[cold]
    fn set_share(&mut self, share: Option<usize>) {
        self.share = share;
        self.in_full_socket = 0;
        self.allowance = share
            .map_or(usize::MAX, |share| share / 2)
            .min(SMALL_OUTPUT_BYTES);
        if self.socket_unsent_max == 0 {
            return;
        }

        let room = share.map(|share| self.room_in_socket(share));
        self.sender.limit_sends(room);
        if share.is_none() {
            self.limit_socket(self.socket_unsent_max + self.socket_unsent_extra);
        }
    }

    /// The kernel's bound alone is too coarse for a crowd, because a write first fills a segment of up
    /// to 64 KiB. It still provides the event when half of the share is free.
    fn room_in_socket(&mut self, share: usize) -> usize {
        let in_socket = self.sender.measure_socket(self.allowance);
        if in_socket <= share / 2 {
            return share - in_socket;
        }

        self.limit_socket(share);
        if !self.sender.socket.is_full() {
            return share / 2;
        }

        self.in_full_socket = in_socket;
        0
    }

    fn limit_socket(&self, bytes: usize) {
        self.sender
            .socket
            .limit_unsent(u32::try_from(bytes).unwrap_or(u32::MAX));
    }

    /// The output that the client must read before it gets more. An event follows when it has.
    #[inline]
    pub(super) fn backlog(&self) -> usize {
        self.sender.waiting() + self.in_full_socket
    }

    #[inline]
    pub(super) fn is_large(&self, bytes: usize) -> bool {
        bytes > self.small_bytes
    }

    /// The memory that the response at `start` of the turn's output takes, and that other responses do
    /// not hold already.
    #[inline]
    pub(super) fn response_cost(&self, port: &ClientPort, out: &[u8], start: usize) -> usize {
        let memory = &port.core.memory;
        let mut bytes = out.len() - start;
        if !self.sender.splices.is_empty() && memory.are_buffers_half_full() {
            // Each socket makes its own copy of a shared buffer.
            let shared = || self.sender.splices.since(start);
            let copied: usize = shared().map(|buffer| buffer.len()).sum();
            bytes += copied.min(memory.held().cost(shared()) + self.socket_unsent_max);
        }
        bytes
    }

    /// Counts the socket's unsent output after each turn. Returns whether that has grown, and how
    /// soon it must be measured again if no event will come.
    #[inline]
    pub(super) fn count_socket(
        &mut self,
        port: &ClientPort,
        link: &ConnectionHandle,
    ) -> (bool, Option<Millis>) {
        if self.socket_unsent_max == 0 {
            return (false, None);
        }

        let negligible = port.core.memory.unmeasured_max().min(self.allowance);
        let bytes = self.sender.measure_socket(negligible);
        if (bytes > 0 || self.socket_unsent_extra > 0) && self.share.is_none() {
            self.fit_socket_to_link(bytes);
        }

        let now = || port.serving.clock.micros();
        let has_grown = link
            .buffered
            .set_in_socket(&port.core.memory.ledger, bytes, now);

        // Only a write that has blocked gets an event when the socket drains.
        let delay = (bytes > 0 && self.sender.waiting() == 0).then(|| {
            let age_ms = (link.buffered.age(now()) / 1000) as i64;
            Millis((age_ms / 2).clamp(REMEASURE_MS_MIN, REMEASURE_MS_MAX))
        });
        (has_grown, delay)
    }

    fn fit_socket_to_link(&mut self, unsent: usize) {
        let extra = self.sender.socket.unsent_needed(unsent);
        if std::mem::replace(&mut self.socket_unsent_extra, extra) != extra {
            self.limit_socket(self.socket_unsent_max + extra);
        }
    }
}
